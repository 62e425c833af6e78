//! Columns that a scan does not decode. It passes on the row's stored value instead.

use quorate_bind::tree::Col;
use quorate_catalog::TableDef;
use quorate_catalog::row::{Decoding, RowLayout};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

/// The undecoded columns of a table. They are NULL in the statement's rows.
pub(crate) struct Undecoded {
    /// For each column of the table, whether it is one of them.
    pub by_place: Vec<bool>,
    /// The statement's column that holds the stored value.
    pub stored: Col,
    decoding: Decoding,
}

impl Undecoded {
    /// None of the columns may be part of the primary key.
    pub fn new(table: &TableDef, by_place: Vec<bool>, stored: Col) -> SqlResult<Self> {
        let columns = table.columns.iter().zip(&by_place).filter(|(_, is_one)| **is_one);
        let layout = RowLayout::new(table, &Vec::from_iter(columns.map(|(column, _)| column.id)))?;
        Ok(Self { by_place, stored, decoding: Decoding::new(layout) })
    }

    /// Fills in the columns, for an error that shows the whole row.
    pub fn decode_into(&self, row: &mut [Datum<'static>], stored: &[u8]) -> SqlResult<()> {
        let places = Vec::from_iter((0..self.by_place.len()).filter(|place| self.by_place[*place]));
        self.decoding.decode(&[], stored, |at, value| {
            row[places[at]].assign(value);
            Ok(())
        })
    }
}
