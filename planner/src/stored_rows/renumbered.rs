//! Rewrites the copied rows that name objects, because the copies of those have other oids.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::references::new_oids::NewOids;
use quorate_catalog::row::Encoding;
use quorate_catalog::{ColumnDef, IndexId, TableDef};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::relations::Named;

use super::backfill::{Decoder, Page};

/// Gives the rows of a copied table the new oids.
#[derive(Debug)]
pub struct Renumbered {
    table: TableDef,
    oids: Arc<NewOids>,
    decoder: Decoder,
    encoding: Encoding,
}

impl Renumbered {
    /// `None` if no column of the table names objects.
    ///
    /// # Errors
    /// `0A000` if the new values could belong to another partition.
    pub fn new(table: &TableDef, oids: &Arc<NewOids>) -> SqlResult<Option<Self>> {
        let names_objects = |column: &&ColumnDef| Named::is_within(column.ty);
        let columns = Vec::from_iter(table.columns.iter().filter(names_objects));
        if columns.is_empty() {
            return Ok(None);
        }
        let key = table.partition_of.as_ref().map_or(&[][..], |of| &of.columns);
        if let Some(column) = columns.iter().find(|column| key.contains(&column.id)) {
            let what = format!("renumbering the partition key {}.{}", table.name, column.name);
            return Err(SqlError::unsupported(what)
                .with_detail("The column has oids of objects, and their copies get new ones.")
                .with_hint("Copy the table with pg_dump."));
        }
        Ok(Some(Self {
            table: table.clone(),
            oids: Arc::clone(oids),
            decoder: Decoder::new(table)?,
            encoding: Encoding::of(table)?,
        }))
    }

    /// The rows of a page with the new oids. Their keys may change too.
    ///
    /// # Errors
    /// A row is damaged.
    pub fn rows(&self, rows: &Page) -> SqlResult<Vec<(Bytes, Bytes)>> {
        let mut row = Vec::new();
        let renumbered = |stored| {
            self.decoder.read(stored, &mut row)?;
            for (value, column) in row.iter_mut().zip(&self.table.columns) {
                self.oids.apply(value, column.ty)?;
            }
            let mut key = Vec::new();
            self.encoding.append_key(&row, &mut key)?;
            let mut value = Vec::new();
            self.encoding.append_value(&row, &mut value)?;
            Ok((self.table.stored_key(IndexId::PRIMARY, key.into())?, value.into()))
        };
        rows.iter().map(renumbered).collect()
    }
}
