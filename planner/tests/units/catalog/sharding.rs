//! The buckets of values, and the spans that hold the keys of a plain span.

use proptest::prelude::*;
use quorate_catalog::kv::Span;
use quorate_catalog::sharding::{Buckets, ShardGroup, Sharding};
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexId, ObjectId, TableDef};
use quorate_ddl::constraints::NewKey;
use quorate_ddl::tables::{self, NewColumn};
use quorate_txn::keys::{plain, prefix_end};
use quorate_types::PgType;
use quorate_types::keyenc::{self, Datum};
use quorate_types::names::QualifiedName;
use quorate_types::text::from_text;

fn group(buckets: Buckets) -> ShardGroup {
    ShardGroup { id: 9, name: None, buckets }
}

fn number(text: &str, ty: PgType) -> u16 {
    let value = from_text(text, ty).unwrap();
    group(Buckets::Hash(4_096)).bucket_of(&value, ty).unwrap().number
}

/// Stored keys depend on these numbers.
#[test]
fn the_buckets_of_values_never_change() {
    let numbers = [("1", PgType::Int8), ("-7", PgType::Int8), ("acme", PgType::Text)];
    assert_eq!(numbers.map(|(text, ty)| number(text, ty)), [155, 2730, 1294]);
}

#[test]
fn equal_values_have_one_bucket() {
    for (a, b) in [
        (("42", PgType::Int2), ("42", PgType::Int8)),
        (("1.0", PgType::Numeric(None)), ("1.00", PgType::Numeric(None))),
        (("0", PgType::Float8), ("-0", PgType::Float8)),
        (("a ", PgType::Char(None)), ("a", PgType::Text)),
        (("1 day", PgType::Interval), ("24 hours", PgType::Interval)),
    ] {
        assert_eq!(number(a.0, a.1), number(b.0, b.1), "{a:?}");
    }
}

/// An integer as a bound of a bucket.
fn comparable(value: i64) -> Vec<u8> {
    let mut key = Vec::new();
    keyenc::encode(&Datum::Int(value), PgType::Int8, &mut key).unwrap();
    key
}

/// A table with the primary key `(a, b)`.
fn table(key: u32, is_hashed: bool) -> TableDef {
    let columns = ["a", "b"].map(|name| NewColumn::of(name.into(), PgType::Int4));
    let (name, include, nulls_equal, deferred) = Default::default();
    let primary = NewKey {
        name,
        columns: vec!["a".into(), "b".into()],
        include,
        nulls_equal,
        deferred,
        ignores_deferral: false,
    };
    let (catalog, keys) = (CatalogSnapshot::default(), (Some(&primary), &[][..]));
    let table = tables::change::new_table(
        &catalog,
        &QualifiedName::public("t"),
        &columns,
        keys,
        ObjectId(7),
    )
    .unwrap();
    let keys = [254, 256].map(comparable).to_vec();
    let ranges = Buckets::Ranges { text: String::new(), keys };
    let group = group(if is_hashed { Buckets::Hash(5) } else { ranges });
    TableDef { sharding: Some(Sharding { key: ColumnId(key), group }), ..table }
}

fn plain_key(table: &TableDef, values: &[i64]) -> Vec<u8> {
    let mut key = table.index_prefix(IndexId::PRIMARY).to_vec();
    values
        .iter()
        .for_each(|value| keyenc::encode(&Datum::Int(*value), PgType::Int4, &mut key).unwrap());
    key
}

proptest! {
    #[test]
    fn stored_spans_hold_exactly_the_keys_of_their_plain_span(
        (shard_key, is_hashed) in (1..3u32, any::<bool>()),
        edges in [
            (prop::collection::vec(252..258i64, 0..3), any::<bool>()),
            (prop::collection::vec(252..258i64, 0..3), any::<bool>()),
        ],
    ) {
        let table = table(shard_key, is_hashed);
        let [start, end] = edges.map(|(values, is_after)| {
            let key = plain_key(&table, &values);
            if is_after { prefix_end(&key) } else { key.into() }
        });
        let span = Span::new(start, end);
        let spans = table.stored_spans(IndexId::PRIMARY, span.clone());
        for values in (252..258).flat_map(|a| (252..258).map(move |b| [a, b])) {
            let key = plain_key(&table, &values);
            let stored = table.stored_key(IndexId::PRIMARY, key.clone().into()).unwrap();
            prop_assert_eq!(plain(&stored), &key[..]);
            let holding = spans.iter().filter(|span| span.contains(&stored)).count();
            prop_assert_eq!(holding, usize::from(span.contains(&key)));
            prop_assert!(table.spans().iter().any(|span| span.contains(&stored)));
        }
    }
}
