//! Suggests shard groups. A table joins a group if a foreign key carries the group's key into one
//! of its columns.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::migrate::error::Outcome;
use crate::migrate::inventory::USER_RELATIONS;
use crate::migrate::servers::Session;

/// The fewest tables for which a group is worth its cost.
const TABLES_MIN: usize = 3;

/// Tables whose rows can be kept together by one key.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Group {
    /// The table whose primary key is the group's key.
    pub root: String,
    /// The statements that make the group.
    pub statements: Vec<String>,
}

/// A table and one of its columns, as names in SQL.
type Place<'r> = (&'r str, &'r str);

/// A column of a foreign key that is never NULL.
struct Reference<'r> {
    child: Place<'r>,
    parent: Place<'r>,
    /// Whether the parent's column is its whole key.
    is_whole_key: bool,
    /// Whether the child's column is in its primary key, which shows that the parent owns the row.
    is_owned: bool,
    /// The parent's estimated rows. More keys spread better.
    parent_rows: u64,
}

/// The tables that the key of a root reaches, each with its column and whether it is owned.
fn reached<'r>(
    root: Place<'r>,
    references: &[&Reference<'r>],
) -> BTreeMap<&'r str, (&'r str, bool)> {
    let mut members = BTreeMap::from([(root.0, (root.1, true))]);
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        for Reference { child, is_owned, .. } in references.iter().filter(|of| of.parent == parent)
        {
            if !members.contains_key(child.0) {
                members.insert(child.0, (child.1, *is_owned));
                parents.push(*child);
            }
        }
    }
    members
}

fn groups(references: &[Reference<'_>]) -> Vec<Group> {
    let mut found = Vec::new();
    let mut left = Vec::from_iter(references);
    left.sort_by_key(|reference| !reference.is_owned);
    loop {
        let roots = left.iter().filter(|of| of.is_whole_key).map(|of| (of.parent, of.parent_rows));
        let roots = BTreeSet::from_iter(roots).into_iter();
        let candidates = roots.map(|(root, rows)| (root.0, reached(root, &left), rows));
        let best = candidates.max_by_key(|(_, members, rows)| {
            (members.len() + members.values().filter(|of| of.1).count(), *rows)
        });
        let Some((root, members, _)) = best.filter(|(_, members, _)| members.len() >= TABLES_MIN)
        else {
            return found;
        };
        let name = root
            .rsplit('.')
            .next()
            .unwrap_or(root)
            .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let alter = |(table, (column, _)): (&&str, &(&str, bool))| {
            format!("ALTER TABLE {table} SET (shard_key = {column}, shard_group = by_{name});")
        };
        found
            .push(Group { root: root.to_owned(), statements: members.iter().map(alter).collect() });
        left.retain(|of| !members.contains_key(of.child.0) && !members.contains_key(of.parent.0));
    }
}

/// The groups that the source's foreign keys suggest, the largest first.
pub(super) async fn suggest(source: &mut Session) -> Outcome<Vec<Group>> {
    let query = format!(
        "SELECT c.oid::regclass, quote_ident(a.attname), p.oid::regclass, quote_ident(b.attname),
             cardinality(k.confkey) = 1, a.attnum = ANY (pk.conkey), p.reltuples::int8
         FROM {USER_RELATIONS} JOIN pg_constraint AS k ON k.conrelid = c.oid AND k.contype = 'f'
         JOIN pg_class AS p ON p.oid = k.confrelid
         CROSS JOIN unnest(k.conkey, k.confkey) AS pair (child, parent)
         JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum = pair.child AND a.attnotnull
         JOIN pg_attribute AS b ON b.attrelid = p.oid AND b.attnum = pair.parent
         LEFT JOIN pg_constraint AS pk ON pk.conrelid = c.oid AND pk.contype = 'p'
         WHERE c.relkind = 'r' AND p.relkind = 'r' ORDER BY c.relname, a.attnum"
    );
    let rows = source.rows(&query).await?;
    let references = rows.iter().map(|row| Reference {
        child: (row.text(0), row.text(1)),
        parent: (row.text(2), row.text(3)),
        is_whole_key: row.is_true(4),
        is_owned: row.is_true(5),
        parent_rows: row.count(6),
    });
    Ok(groups(&Vec::from_iter(references)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_followed_through_composite_foreign_keys() {
        let reference = |child, parent, is_whole_key| Reference {
            child,
            parent,
            is_whole_key,
            is_owned: true,
            parent_rows: 0,
        };
        let references = [
            reference(("invoice", "tenant_id"), ("tenant", "id"), true),
            reference(("line", "tenant_id"), ("invoice", "tenant_id"), false),
            reference(("line", "invoice_id"), ("invoice", "id"), false),
            reference(("line", "product_id"), ("product", "id"), true),
        ];
        let statements = [("invoice", "tenant_id"), ("line", "tenant_id"), ("tenant", "id")].map(
            |(table, key)| {
                format!("ALTER TABLE {table} SET (shard_key = {key}, shard_group = by_tenant);")
            },
        );
        assert_eq!(
            groups(&references),
            [Group { root: "tenant".into(), statements: statements.into() }]
        );
    }
}
