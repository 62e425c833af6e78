//! Resolves the bodies in SQL that release 0.1.0 stored without their form.
//!
//! That release stored `RETURN x` as `SELECT x`, so such a body may also have been a text that is
//! meant to follow its caller's search path. A body is resolved only if it has the layout that the
//! release gave standard bodies, and if a caller's names could gain rights or break a rule in it.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_catalog::expressions::may_contain;
use quorate_catalog::roles::On;
use quorate_catalog::routines::{BodyForm, Language, RoutineDef, Volatility};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, Referrer};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;

use crate::bind::Build;
use crate::routines::bind::own_path;

fn may_be_standard(def: &RoutineDef) -> bool {
    def.language == Language::Sql
        && def.statements().join(";\n") == def.body
        && !def.inputs().any(|argument| argument.ty.is_polymorphic())
}

/// The routines that run as their owner or are immutable, that a definition calls, or that any of
/// these may call.
fn relied_on(catalog: &CatalogSnapshot) -> BTreeSet<ObjectId> {
    let of_tables = catalog.tables().flat_map(|table| table.texts());
    let texts = of_tables.chain(catalog.types().flat_map(|def| def.texts()));
    let texts = texts.chain(catalog.views().map(|view| view.sql.clone()));
    let named: BTreeSet<_> = texts.flat_map(|sql| catalog.named_in(&sql)).collect();
    let (mut callers, mut others): (Vec<_>, Vec<_>) = catalog.routines().partition(|def| {
        def.properties.is_security_definer
            || def.properties.volatility == Volatility::Immutable
            || named.contains(&def.id)
    });
    let mut found = BTreeSet::new();
    while let Some(caller) = callers.pop() {
        found.insert(caller.id);
        callers.extend(others.extract_if(.., |def| may_contain(&caller.body, def.name.local())));
    }
    found
}

/// Gives each such body of a database its form.
pub(super) fn convert(
    catalog: &Arc<CatalogSnapshot>,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if !catalog.routines().any(|def| def.lacks_form()) {
        return Ok(());
    }
    let relied_on = relied_on(catalog);
    for def in catalog.routines().filter(|def| def.lacks_form()) {
        let mut new = RoutineDef { form: Some(BodyForm::Text), ..RoutineDef::clone(def) };
        if relied_on.contains(&def.id) && may_be_standard(def) {
            let home = || [def.name.schema(), PUBLIC].map(String::from).into();
            let path = own_path(def, catalog).unwrap_or_else(home);
            let author = Some(catalog.access().owner(On::Object(def.id)));
            match (Build { author, ..Build::stored(catalog, &path, system) }).resolver().body(def) {
                Ok(body) => {
                    new.written = Some(std::mem::replace(&mut new.body, body));
                    new.form = Some(BodyForm::Converted);
                }
                Err(error) => change.notices.push(warning(def, &error)),
            }
        }
        change.writes.push(codec::put_routine(&new)?);
    }
    Ok(())
}

fn warning(def: &RoutineDef, error: &SqlError) -> SqlError {
    let kind = def.kind.word();
    let name = def.name.sql();
    let message = format!("the body of {kind} {name} cannot be resolved: {}", error.message);
    SqlError::new(SqlState::WARNING, message)
        .with_detail("Each call still looks its names up along the caller's search path.")
        .with_hint("Create it again with CREATE OR REPLACE, or give it SET search_path.")
}
