//! Rows through their bytes and back.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::AsArray;
use bytes::Bytes;
use proptest::prelude::*;
use quorate_catalog::row::*;
use quorate_catalog::{CatalogSnapshot, ColumnId, TableDef, decode_catalog};
use quorate_ddl::DdlOp;
use quorate_ddl::constraints::NewKey;
use quorate_ddl::tables::options::TableOptions;
use quorate_ddl::tables::{NewColumn, TableOp};
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::text::from_text;

fn table() -> std::sync::Arc<TableDef> {
    let column =
        |name: &str, ty: PgType, nullable| NewColumn { nullable, ..NewColumn::of(name.into(), ty) };
    let op = DdlOp::Table(TableOp::Create {
        exclusions: Vec::new(),
        name: QualifiedName::public("t"),
        if_not_exists: false,
        likes: vec![],
        partitioning: None,
        partition_of: None,
        parents: vec![],
        columns: vec![
            column("a", PgType::Int4, false),
            column("b", PgType::Numeric(None), false),
            column("c", PgType::Text, true),
            column("d", PgType::Numeric(Some((12, 2))), true),
            column("e", PgType::Char(Some(4)), true),
            column("f", PgType::TimestampTz, true),
            column("g", PgType::Float8, true),
            column("h", PgType::Int8, true),
        ],
        primary_key: Some(NewKey {
            ignores_deferral: false,
            name: None,
            columns: vec!["b".into(), "a".into()],
            nulls_equal: false,
            deferred: None,
            include: vec![],
        }),
        uniques: vec![NewKey {
            ignores_deferral: false,
            name: None,
            columns: vec!["h".into()],
            nulls_equal: false,
            deferred: None,
            include: vec![],
        }],
        checks: vec![],
        foreign_keys: vec![],
        options: TableOptions::default(),
    });
    let change = op
        .direct_change(&CatalogSnapshot::default(), &mut || 7, Timestamp::ZERO)
        .expect("a new table");
    let rows: Vec<_> =
        change.writes.iter().map(|w| (w.key.clone(), w.value.clone().expect("a put"))).collect();
    let catalog =
        decode_catalog(rows.iter().map(|(k, v)| (k.as_ref(), v.as_ref()))).expect("own rows");
    std::sync::Arc::clone(catalog.table(&QualifiedName::public("t")).expect("the table"))
}

fn values(texts: &[Option<&str>]) -> HashMap<ColumnId, Datum<'static>> {
    let table = table();
    table
        .columns
        .iter()
        .zip(texts)
        .map(|(column, text)| {
            let value = match text {
                Some(text) => from_text(text, column.ty).expect("valid"),
                None => Datum::Null,
            };
            (column.id, value)
        })
        .collect()
}

/// The entry of a row.
fn entry(table: &TableDef, row: &HashMap<ColumnId, Datum<'static>>) -> (Bytes, Bytes) {
    let columns = table.columns.iter();
    let cells: Vec<_> = columns.map(|c| row[&c.id].clone()).collect();
    let encoding = Encoding::of(table).expect("a table");
    let (mut key, mut value) = (Vec::new(), Vec::new());
    encoding.append_key(&cells, &mut key).expect("a key");
    encoding.append_value(&cells, &mut value).expect("a value");
    let key = Bytes::from(key);
    assert_eq!(key, primary_key(table, &|id| Ok(row[&id].clone())).expect("a key"));
    (key, value.into())
}

fn decoder_of(layout: RowLayout) -> TableDecoder {
    TableDecoder::new(Arc::new(Decoding::new(layout)), 1).expect("a decoder")
}

const FULL: [Option<&str>; 8] = [
    Some("-5"),
    Some("1.50"),
    Some("text"),
    Some("-12.34"),
    Some("ab"),
    Some("2024-01-01 00:00:00+00"),
    Some("-0"),
    Some("128"),
];

#[test]
fn rows_survive_their_bytes() {
    let table = table();
    let all: Vec<ColumnId> = table.columns.iter().map(|c| c.id).collect();
    let layout = RowLayout::new(&table, &all).expect("a layout");
    for texts in [FULL, [FULL[0], FULL[1], None, None, None, None, None, None]] {
        let row = values(&texts);
        let (key, value) = entry(&table, &row);
        let mut decoder = decoder_of(layout.clone());
        decoder.append(&key, &value).expect("own bytes");
        let batch = decoder.finish().expect("a batch");
        for (i, id) in all.iter().enumerate() {
            let read = Datum::of_cell(batch.column(i), 0).expect("a value");
            assert_eq!(read, row[id], "column {id:?}");
        }
    }
}

#[test]
fn the_key_stands_in_for_a_bpchar_that_is_not_in_the_value() {
    let mut table = TableDef::clone(&table());
    table.columns[1].ty = PgType::Char(None);
    let id = table.columns[1].id;
    let mut row = values(&FULL);
    row.insert(id, String::from("a  ").into());
    let (key, value) = entry(&table, &row);
    let mut decoder = decoder_of(RowLayout::new(&table, &[id]).expect("a layout"));
    decoder.append(&key, &value).expect("own bytes");
    decoder.append(&key, &[value[0], 0]).expect("a value without columns");
    let batch = decoder.finish().expect("a batch");
    let read: Vec<_> = batch.column(0).as_string::<i64>().iter().flatten().collect();
    assert_eq!(read, ["a  ", "a"]);
}

#[test]
fn a_projection_decodes_only_its_columns_in_its_order() {
    let table = table();
    let row = values(&FULL);
    let (key, value) = entry(&table, &row);
    for ids in [vec![4, 1], vec![1], vec![], vec![8, 3]] {
        let ids: Vec<ColumnId> = ids.into_iter().map(ColumnId).collect();
        let layout = RowLayout::new(&table, &ids).expect("a layout");
        let mut decoder = decoder_of(layout);
        decoder.append(&key, &value).expect("own bytes");
        decoder.append(&key, &value).expect("own bytes");
        let batch = decoder.finish().expect("a batch");
        assert_eq!((batch.num_rows(), batch.num_columns()), (2, ids.len()));
    }
}

#[test]
fn an_index_entry_leads_to_its_row() {
    let table = table();
    let index = &table.indexes[1];
    for texts in [FULL, [FULL[0], FULL[1], None, None, None, None, None, None]] {
        let row = values(&texts);
        let value_of = |id: ColumnId| Ok(row[&id].clone());
        let (key, value) = index_entry(&table, index, &value_of).expect("an entry");
        let primary = primary_key(&table, &value_of).expect("a key");
        let found = primary_key_of_entry(&table, index, &key, &value).expect("own bytes");
        assert_eq!(found, primary);
    }
}

#[test]
fn golden_bytes_of_a_value() {
    let table = table();
    let row = values(&[FULL[0], FULL[1], Some("x"), None, None, None, None, Some("-2")]);
    let (_, value) = entry(&table, &row);
    // version, 7 columns, NULLs, 2: numeric 1.50, 3: 'x', 4 to 7: NULL, 8: -2
    let golden = "01 07 3c 02 07 40800110000002 01 01 78 01 01 01 01 01 01 fe";
    assert_eq!(hex::encode(&value), golden.replace(' ', ""));
}

proptest! {
    #[test]
    fn damaged_values_are_errors(at in 0usize..60, byte in any::<u8>()) {
        let table = table();
        let row = values(&FULL);
        let (key, value) = entry(&table, &row);
        let all: Vec<ColumnId> = table.columns.iter().map(|c| c.id).collect();
        let layout = RowLayout::new(&table, &all).expect("a layout");
        let mut decoder = decoder_of(layout.clone());
        let mut damaged = value.to_vec();
        let at = at % damaged.len();
        damaged[at] = byte;
        let _ = decoder.append(&key, &damaged);
        let mut decoder = decoder_of(layout);
        prop_assert!(decoder.append(&key, &value[..at]).is_err());
    }
}
