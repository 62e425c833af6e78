//! Resolves the bodies in SQL that release 0.1.0 stored without their form.
//!
//! That release stored `RETURN x` as `SELECT x`, so such a body may also have been a text that is
//! meant to follow its caller's search path. A body is resolved only if it has the layout that the
//! release gave standard bodies, and if a caller's names could gain rights or break a rule in it.
//!
//! In all bodies of that release, a call of a user's routine gets its schema if a built-in function
//! has taken the name since.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_catalog::expressions::may_contain;
use quorate_catalog::roles::On;
use quorate_catalog::routines::{BodyForm, Language, RoutineDef, Volatility};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, Referrer};
use quorate_ddl::bind::Build;
use quorate_ddl::routines::bind::own_path;
use quorate_syntax::deparse;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;

use crate::hidden::{hidden_since, may_call, unqualified_calls};

/// The format of release 0.1.0.
const FORMAT: u32 = 23;

/// Exchanges the two bodies of a routine that a later release has resolved beside nodes of 0.1.0.
/// Its row has the written text as its body, and no form.
pub(crate) fn take_resolved(whole: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    for def in whole.routines().filter(|def| def.form.is_none()) {
        if let Some(body) = def.written.clone() {
            let written = Some(def.body.clone());
            let form = Some(BodyForm::Converted);
            let new = RoutineDef { body, written, form, ..RoutineDef::clone(def) };
            change.writes.push(codec::put_routine(&new)?);
        }
    }
    Ok(())
}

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
pub(crate) fn convert(
    catalog: &Arc<CatalogSnapshot>,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if !catalog.routines().any(|def| def.lacks_form()) {
        return Ok(());
    }
    let relied_on = relied_on(catalog);
    let hidden = hidden_since(catalog, FORMAT);
    for def in catalog.routines().filter(|def| def.lacks_form()) {
        let mut new = RoutineDef { form: Some(BodyForm::Text), ..RoutineDef::clone(def) };
        let home = || [def.name.schema(), PUBLIC].map(String::from).into();
        let path = own_path(def, catalog).unwrap_or_else(home);
        change.notices.extend(qualify_calls(&mut new, &hidden, &path, catalog));
        if relied_on.contains(&def.id) && may_be_standard(def) {
            let author = Some(catalog.access().owner(On::Object(def.id)));
            let build = Build { author, ..Build::stored(catalog, &path, system) };
            match build.resolver().body(&new) {
                Ok(body) => {
                    change.notices.push(bound_names(def));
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

/// Writes the schema before each call of a hidden routine: the first on a path, or else the only
/// one that has the name. A routine of another ordinary role is never chosen, because it would run
/// with the rights of the body.
fn qualify_calls(
    def: &mut RoutineDef,
    hidden: &[&RoutineDef],
    path: &[String],
    catalog: &CatalogSnapshot,
) -> Vec<SqlError> {
    let owner = |id| catalog.access().owner(On::Object(id));
    let author = owner(def.id);
    let is_trusted = |id| owner(id) == author || catalog.access().is_superuser(owner(id));
    let mut notices = Vec::new();
    for name in BTreeSet::from_iter(hidden.iter().map(|callee| callee.name.local())) {
        let calls = unqualified_calls(&def.body, name);
        let callees =
            hidden.iter().filter(|callee| callee.name.local() == name && is_trusted(callee.id));
        let schemas = BTreeSet::from_iter(callees.map(|callee| callee.name.schema()));
        let on_path = path.iter().map(String::as_str).find(|schema| schemas.contains(schema));
        let schema = on_path.or(schemas.first().copied().filter(|_| schemas.len() == 1));
        if let Some(schema) = schema.filter(|_| !calls.is_empty()) {
            let prefix = format!("{}.", deparse::name(schema));
            calls.iter().rev().for_each(|call| def.body.insert_str(call.start, &prefix));
            let message = format!(
                "{} {} now calls {prefix}{name}, because a built-in function has that name",
                def.kind.word(),
                def.name.sql()
            );
            notices.push(SqlError::new(SqlState::WARNING, message));
        }
        notices.extend(may_call(&def.body, name).then(|| taken_over(def, name)));
    }
    notices
}

fn bound_names(def: &RoutineDef) -> SqlError {
    let name = def.name.sql();
    let message = format!("{} {name} no longer follows the search path", def.kind.word());
    SqlError::new(SqlState::WARNING, message)
        .with_detail("To have it follow its caller's path, repeat its CREATE OR REPLACE.")
}

fn taken_over(def: &RoutineDef, callee: &str) -> SqlError {
    let name = def.name.sql();
    let message = format!("{} {name} may call the built-in {callee}", def.kind.word());
    SqlError::new(SqlState::WARNING, message).with_detail(
        "Release 0.1.0 called the user's routine of that name. To call it, add its schema.",
    )
}

fn warning(def: &RoutineDef, error: &SqlError) -> SqlError {
    let kind = def.kind.word();
    let name = def.name.sql();
    let message = format!("the body of {kind} {name} cannot be resolved: {}", error.message);
    SqlError::new(SqlState::WARNING, message)
        .with_detail("Each call still looks its names up along the caller's search path.")
        .with_hint("Create it again with CREATE OR REPLACE, or give it SET search_path.")
}
