//! The bodies in SQL that release 0.1.0 stored without their form. They all become texts.
//!
//! That release stored `RETURN x` as `SELECT x`, so such a body may or may not be meant to follow
//! its caller's search path. It gets a path of its own if it has the layout that the release gave
//! standard bodies, and if a caller's names could gain rights or break a rule in it. Releases up to
//! 0.15.0 resolved those bodies instead.
//!
//! In all bodies of that release, a call of a user's routine gets its schema if a built-in function
//! has taken the name since.

use std::collections::BTreeSet;

use quorate_catalog::expressions::may_contain;
use quorate_catalog::names::{TEMPORARY, is_temporary};
use quorate_catalog::roles::On;
use quorate_catalog::routines::{BodyForm, Language, RoutineDef, Volatility};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, Referrer};
use quorate_ddl::routines::bind::own_path;
use quorate_syntax::deparse;
use quorate_syntax::names::folded;
use quorate_syntax::tokens::{is_word, tokenize};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::PUBLIC;
use sqlparser::tokenizer::Token;

use crate::hidden::{hidden_since, may_call, unqualified_calls};

/// The format of release 0.1.0.
const FORMAT: u32 = 23;

/// Gives the resolved bodies of a database their written text back. A row that was stored beside
/// nodes of 0.1.0 has that as its body, and no form.
pub(crate) fn restore(catalog: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    let has_two_bodies =
        |def: &RoutineDef| def.written.is_some() && def.form != Some(BodyForm::Text);
    for def in catalog.routines().filter(|def| has_two_bodies(def)) {
        let mut new = RoutineDef { form: Some(BodyForm::Text), ..RoutineDef::clone(def) };
        if let Some(written) = new.written.take().filter(|_| def.form.is_some()) {
            new.body = written;
        }
        change.notices.extend(set_path(&mut new, catalog));
        change.writes.push(codec::put_routine(&new)?);
    }
    Ok(())
}

/// Whether a routine's owner may rely on an object: it is its own, or a superuser's.
fn is_trusted(catalog: &CatalogSnapshot, def: &RoutineDef, id: ObjectId) -> bool {
    let owner = |id| catalog.access().owner(On::Object(id));
    owner(id) == owner(def.id) || catalog.access().is_superuser(owner(id))
}

/// The schemas of the trusted relations, types and routines that a body may name without one.
fn named_schemas<'c>(catalog: &'c CatalogSnapshot, def: &RoutineDef) -> BTreeSet<&'c str> {
    let tokens = tokenize(&def.body).unwrap_or_default();
    let mut names = BTreeSet::new();
    for (at, token) in tokens.iter().enumerate().skip(1) {
        let before = &tokens[at - 1];
        let is_named = before.token == Token::DoubleColon
            || ["from", "join", "into", "update"].iter().any(|of| is_word(Some(before), of))
            || tokens.get(at + 1).is_some_and(|next| next.token == Token::LParen);
        if let Token::Word(word) = &token.token
            && is_named
            && before.token != Token::Period
        {
            names.insert(folded(&word.to_ident(token.span)));
        }
    }
    let all = catalog.tables().map(|def| (def.id, &def.name));
    let all = all.chain(catalog.views().map(|def| (def.id, &def.name)));
    let all = all.chain(catalog.types().map(|def| (def.id, &def.name)));
    let all = all.chain(catalog.routines().map(|def| (def.id, &def.name)));
    let named =
        all.filter(|(id, name)| names.contains(name.local()) && is_trusted(catalog, def, *id));
    named.map(|(_, name)| name.schema()).filter(|schema| !is_temporary(schema)).collect()
}

/// Gives a routine its own schema and `public` as its path, unless another schema has an object
/// that the body may mean. With a path, it could use the wrong one of them. If such a routine
/// may run with an owner's rights, it is marked to refuse the paths of other schemas.
fn set_path(def: &mut RoutineDef, catalog: &CatalogSnapshot) -> Option<SqlError> {
    let named = named_schemas(catalog, def);
    let is_exposed = def.properties.is_security_definer || !named.is_empty();
    if !is_exposed || own_path(def, catalog).is_some() {
        return None;
    }
    let routine = format!("{} {}", def.kind.word(), def.name.sql());
    let mut path = vec![def.name.schema(), PUBLIC, TEMPORARY];
    path.dedup();
    // Indexes and checks rely on one meaning of an immutable routine.
    let may_follow = def.properties.volatility != Volatility::Immutable;
    if let Some(other) = named.iter().find(|schema| may_follow && !path.contains(*schema)) {
        let definers = catalog.routines().filter(|def| def.properties.is_security_definer);
        let definers = Vec::from_iter(definers.map(|def| def.id));
        if catalog.with_callees(&definers).iter().any(|callee| callee.id == def.id) {
            def.written = Some(def.body.clone());
            let message = format!("{routine} refuses a search path that may lead to {other}");
            return Some(crate::warning(message).with_hint("Give it SET search_path."));
        }
        let message = format!("{routine} follows the search path, which may lead to {other}");
        let hint = "Give it SET search_path, unless its callers may choose its objects.";
        return Some(crate::warning(message).with_hint(hint));
    }
    let path = Vec::from_iter(path.into_iter().map(deparse::name)).join(", ");
    def.properties.settings.push((String::from("search_path"), path));
    let message = format!("{routine} no longer follows the search path");
    let hint = "To have it follow its caller's path, use ALTER ROUTINE … RESET search_path.";
    Some(crate::warning(message).with_hint(hint))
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
pub(crate) fn convert(catalog: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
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
            change.notices.extend(set_path(&mut new, catalog));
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
    let mut notices = Vec::new();
    for name in BTreeSet::from_iter(hidden.iter().map(|callee| callee.name.local())) {
        let calls = unqualified_calls(&def.body, name);
        let callees = hidden
            .iter()
            .filter(|callee| callee.name.local() == name && is_trusted(catalog, def, callee.id));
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
            notices.push(crate::warning(message));
        }
        notices.extend(may_call(&def.body, name).then(|| taken_over(def, name)));
    }
    notices
}

fn taken_over(def: &RoutineDef, callee: &str) -> SqlError {
    let name = def.name.sql();
    let message = format!("{} {name} may call the built-in {callee}", def.kind.word());
    crate::warning(message).with_detail(
        "Release 0.1.0 called the user's routine of that name. To call it, add its schema.",
    )
}
