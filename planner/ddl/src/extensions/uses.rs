//! Finds the extensions that the definitions of a database use. A database has those without
//! `CREATE EXTENSION`, and its dump creates them.

use std::collections::BTreeMap;

use quorate_catalog::built_in::{PG_AM, PG_CLASS, PG_TYPE, Row};
use quorate_catalog::references::{Referrer, Target};
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::routines::RoutineType;
use quorate_catalog::triggers::TriggerFunction;
use quorate_catalog::{CatalogSnapshot, IndexDef, ObjectId, TableDef, extensions};
use quorate_syntax::tokens::{is_space, is_word, tokenize, word};
use quorate_types::PgType;
use quorate_types::names::{PUBLIC, QualifiedName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::indexes::shape::Shape;

/// Each extension with the first object that uses it.
pub type Uses = BTreeMap<&'static str, ObjectId>;

/// The operators that `pg_trgm` has for texts.
const TRIGRAM_OPERATORS: [&str; 10] =
    ["%", "<%", "%>", "<<%", "%>>", "<->", "<<->", "<->>", "<<<->", "<->>>"];

pub(crate) fn of_type(ty: PgType) -> Option<&'static str> {
    PG_TYPE.get(ty.oid())?.extension()
}

/// The extension of the view `pg_stat_statements`.
fn of_view(name: &str) -> Option<&'static str> {
    PG_CLASS.named(name).find_map(Row::extension)
}

/// Whether a text may name an object of an extension.
fn may_use(sql: &str) -> bool {
    let is_known = |word: &str| {
        let word = word.to_ascii_lowercase();
        extensions::of_type(&word).or_else(|| extensions::of_function(&word)).is_some()
            || of_view(&word).is_some()
    };
    sql.contains('%')
        || sql.contains("<->")
        || sql.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(is_known)
}

/// The extension that the token at a place names. The body of a routine is not resolved, so a name
/// counts only where its neighbors allow it, and if no object of a user has it.
fn named_at(
    catalog: &CatalogSnapshot,
    tokens: &[TokenWithSpan],
    at: usize,
) -> Option<&'static str> {
    let token = |place: usize| tokens.get(place).map(|token| &token.token);
    let Some(name) = word(&tokens[at]) else {
        // A resolved text has a cast on each string.
        let is_text = |place: usize| is_word(tokens.get(place), "text");
        let is_beside_text = is_text(at + 3) && token(at + 2) == Some(&Token::DoubleColon)
            || is_text(at.wrapping_sub(1));
        let is_trigram = is_beside_text && TRIGRAM_OPERATORS.contains(&&*token(at)?.to_string());
        return is_trigram.then_some("pg_trgm");
    };
    let is_grouping =
        || name == "cube" && tokens[..at].iter().any(|token| is_word(Some(token), "group"));
    let is_call = token(at + 1) == Some(&Token::LParen) && !is_alias(tokens, at) && !is_grouping();
    let has_namesake = || catalog.routines().any(|def| def.name.local() == name);
    if let Some(extension) = extensions::of_type(&name) {
        let is_declared = matches!(token(at + 1), Some(Token::SemiColon | Token::Assignment))
            && matches!(token(at.wrapping_sub(2)), Some(Token::SemiColon))
            || is_word(tokens.get(at.wrapping_sub(2)), "declare");
        let is_cast = token(at.wrapping_sub(1)) == Some(&Token::DoubleColon)
            || token(at.wrapping_sub(3)) == Some(&Token::DoubleColon)
                && token(at - 1) == Some(&Token::Period);
        let is_qualified = token(at.wrapping_sub(1)) == Some(&Token::Period);
        let schema = tokens.get(at.wrapping_sub(2)).filter(|_| is_qualified).and_then(word);
        let full = QualifiedName::new(schema.as_deref().unwrap_or(PUBLIC), &name);
        let is_named = is_cast || is_declared || is_call && !has_namesake();
        return (is_named && catalog.id_of_type(&full).is_none()).then_some(extension);
    }
    // The functions of an extension with a type need a value of it, and have common names.
    let has_type = |extension: &&str| extensions::of_type(extension).is_some();
    let needs_none = ["text2ltree", "hamming_distance", "jaccard_distance"].contains(&&*name);
    let called = extensions::of_function(&name).filter(|of| !has_type(of) || needs_none);
    called.filter(|_| is_call && !has_namesake()).or_else(|| of_view(&name))
}

/// Whether a name before a parenthesis is that of an item in `FROM` or of a `WITH` query.
fn is_alias(tokens: &[TokenWithSpan], at: usize) -> bool {
    let before = tokens.get(at.wrapping_sub(1));
    let list = tokens.get(at + 2..).unwrap_or_default();
    let names = list.iter().take_while(|part| word(part).is_some() || part.token == Token::Comma);
    let after = &list[names.count()..];
    let is = |place: usize, token: Token| after.get(place).is_some_and(|next| next.token == token);
    let precedes_query = is_word(after.get(1), "as")
        && (is(2, Token::LParen)
            || ["materialized", "not"].iter().any(|w| is_word(after.get(2), w)));
    let follows_item =
        is_word(before, "as") || before.is_some_and(|before| before.token == Token::RParen);
    is(0, Token::RParen) && (follows_item || precedes_query)
}

pub(crate) fn in_text(catalog: &CatalogSnapshot, sql: &str) -> Vec<&'static str> {
    let mut tokens = may_use(sql).then(|| tokenize(sql).ok()).flatten().unwrap_or_default();
    tokens.retain(|token| !is_space(&token.token));
    (0..tokens.len()).filter_map(|at| named_at(catalog, &tokens, at)).collect()
}

/// The extensions whose types or functions a reference names.
fn of_target(catalog: &CatalogSnapshot, target: &Target<'_>) -> Vec<&'static str> {
    match target {
        Target::Type(ty, _) => Vec::from_iter(of_type(**ty)),
        Target::Text(sql, _) => in_text(catalog, sql),
        Target::Object(_) | Target::Role(_) | Target::Dictionary(_) => Vec::new(),
    }
}

/// The extensions whose access method or operator classes an index has.
pub(crate) fn of_index(table: &TableDef, index: &IndexDef) -> Vec<&'static str> {
    let method = index.method();
    let keys = Shape::of(table, index).keys;
    let classes = keys.iter().filter_map(|key| key.class(method));
    classes.chain(PG_AM.named(method)).filter_map(Row::extension).collect()
}

/// The extensions whose types or functions a definition names.
pub fn of(catalog: &CatalogSnapshot, def: &impl Referrer) -> Vec<&'static str> {
    let mut found = Vec::new();
    def.inspect(|_, target| found.extend(of_target(catalog, target)));
    found
}

/// The extensions that the definitions of a database use.
pub fn all(catalog: &CatalogSnapshot) -> Uses {
    let mut uses = Uses::new();
    let mut add = |id: ObjectId, extensions: Vec<&'static str>| {
        extensions.into_iter().for_each(|name| _ = uses.entry(name).or_insert(id));
    };
    for table in catalog.tables() {
        add(table.id, of(catalog, &**table));
        table.shown_indexes().for_each(|index| add(table.id, of_index(table, index)));
        for trigger in &table.rules.triggers {
            if let TriggerFunction::BuiltIn(name) = &trigger.function {
                add(table.id, Vec::from_iter(extensions::of_function(name)));
            }
        }
    }
    catalog.views().for_each(|def| add(def.id, of(catalog, &**def)));
    catalog.types().for_each(|def| add(def.id, of(catalog, &**def)));
    if catalog.removes_accents() {
        add(id_of(catalog.database()), vec!["unaccent"]);
    }
    for def in catalog.routines() {
        let declared = def.arguments.iter().map(|argument| argument.ty).chain([def.result]);
        let of_declared = |ty| if let RoutineType::BuiltIn(ty) = ty { of_type(ty) } else { None };
        add(def.id, declared.filter_map(of_declared).chain(of(catalog, &**def)).collect());
    }
    let of_earth = catalog.extension("earthdistance").map(|created| created.def.id);
    if let Some(user) = of_earth.or(uses.get("earthdistance").copied()) {
        uses.entry("cube").or_insert(user);
    }
    uses
}
