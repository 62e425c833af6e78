//! Policies in `pg_catalog`.

use std::sync::Arc;

use quorate_catalog::TableDef;
use quorate_catalog::policies::PolicyDef;
use quorate_catalog::roles::role_oid;
use quorate_ddl::print::Shown;
use quorate_syntax::deparse::Brackets;
use quorate_types::Element;
use quorate_types::PgType::{self, Bool, Byte, Name, Oid, Text};
use quorate_types::array::PgArray;
use quorate_types::keyenc::Datum;

use super::{About, Relation, boolean, oid, text, texts};

/// Each policy with its oid and its table.
pub(super) fn all<'a>(
    tables: impl Iterator<Item = &'a Arc<TableDef>>,
) -> impl Iterator<Item = (u32, &'a TableDef, &'a PolicyDef)> {
    tables.flat_map(|table| table.rules.policies.iter().map(|def| (def.id.oid(), &**table, def)))
}

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    match name {
        "pg_policy" => Some(pg_policy(about)),
        "pg_policies" => Some(pg_policies(about)),
        _ => None,
    }
}

fn pg_policy(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("polname", Name),
        ("polrelid", Oid),
        ("polcmd", Byte),
        ("polpermissive", Bool),
        ("polroles", PgType::Array(Element::Oid)),
        ("polqual", Text),
        ("polwithcheck", Text),
    ]);
    for (id, table, def) in all(about.tables()) {
        let roles = def.roles.iter().map(|role| oid(role_oid(*role)));
        let roles = roles.chain(def.roles.is_empty().then(|| oid(0)));
        out.push(vec![
            oid(id),
            text(&def.name),
            oid(table.id.oid()),
            text(["*", "r", "a", "w", "d"][def.command as usize]),
            boolean(!def.is_restrictive),
            PgArray::of(roles.collect()).datum(Oid).unwrap_or(Datum::Null),
            def.using.as_ref().map_or(Datum::Null, text),
            def.check.as_ref().map_or(Datum::Null, text),
        ]);
    }
    out
}

fn pg_policies(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("schemaname", Name),
        ("tablename", Name),
        ("policyname", Name),
        ("permissive", Text),
        ("roles", PgType::Array(Element::Text)),
        ("cmd", Text),
        ("qual", Text),
        ("with_check", Text),
    ]);
    let shown = Shown { catalog: about.catalog, path: about.path, brackets: Brackets::All };
    let condition =
        |sql: &Option<String>| sql.as_ref().map_or(Datum::Null, |sql| text(shown.expression(sql)));
    for (_, table, def) in all(about.tables()) {
        let mut roles =
            Vec::from_iter(def.roles.iter().map(|id| about.catalog.access().name_of(*id)));
        roles.extend(def.roles.is_empty().then_some("public"));
        roles.sort_unstable();
        roles.dedup();
        out.push(vec![
            text(table.name.schema()),
            text(table.name.local()),
            text(&def.name),
            text(if def.is_restrictive { "RESTRICTIVE" } else { "PERMISSIVE" }),
            texts(roles.into_iter().map(str::to_owned)),
            text(def.command.word()),
            condition(&def.using),
            condition(&def.check),
        ]);
    }
    out
}
