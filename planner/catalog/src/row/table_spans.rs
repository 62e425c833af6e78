//! Names the tables that have keys in a range.

use quorate_proto::pb::TableSpan;
use quorate_txn::keys::{DB_START, TABLE_TAG};

use crate::kv::Span;
use crate::store::snapshot::CatalogSnapshot;

/// The most names in one text.
const NAMES_MAX: usize = 10;

/// The spans of all tables, ascending. Two spans are equal or do not overlap.
pub fn table_spans(catalog: &CatalogSnapshot) -> Vec<TableSpan> {
    let name = String::from("(system)");
    let mut spans = vec![TableSpan { start: DB_START.into(), end: vec![TABLE_TAG].into(), name }];
    for table in catalog.tables() {
        let stored =
            [Some(Span::of_prefix(table.prefix())), table.group().map(|group| group.span())];
        let named = |Span { start, end }| TableSpan { start, end, name: table.name.dotted() };
        spans.extend(stored.into_iter().flatten().map(named));
    }
    spans.sort_by(|a, b| (&a.start, &a.name).cmp(&(&b.start, &b.name)));
    spans
}

/// The names of the tables whose spans overlap `[start, end)`, as a list.
pub fn tables_between(spans: &[TableSpan], start: &[u8], end: &[u8]) -> String {
    let spans = &spans[spans.partition_point(|span| span.end <= start)..];
    let inside = spans.iter().take_while(|span| end.is_empty() || span.start < end);
    let names = std::collections::BTreeSet::from_iter(inside.map(|span| span.name.as_str()));
    let listed = Vec::from_iter(names.iter().copied().take(NAMES_MAX)).join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
