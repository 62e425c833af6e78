//! A user's type that was older than a built-in one of its name, such as `point`, used to hide that
//! under any search path. Now it needs its schema, which stored texts get here.

use quorate_catalog::built_in::PG_PROC;
use quorate_catalog::names::is_temporary;
use quorate_catalog::references::Text;
use quorate_catalog::roles::On;
use quorate_catalog::routines::RoutineType;
use quorate_catalog::{CatalogSnapshot, TypeDef};
use quorate_ddl::routines::bind::own_path;
use quorate_syntax::deparse;
use quorate_syntax::names::folded;
use quorate_syntax::tokens::is_word;
use quorate_types::error::SqlError;
use quorate_types::names::PUBLIC;
use quorate_types::simple::Simple;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::Holder;

/// The first format with resolved texts.
const RESOLVED: u32 = 17;
/// The first format with `xml` and the geometric types.
const GEOMETRY: u32 = 43;

/// Whether a user's type may be older than the built-in one of this name.
fn is_recent(name: &str, is_resolved: bool) -> bool {
    use Simple::{AclItem, Figure, Lsn, RefCursor, Reg, Tid, Xid, Xml};
    match Simple::by_name(name) {
        // Earlier releases have stored such a name without its schema.
        Some(Tid | Reg(_) | AclItem | Xid | Lsn | RefCursor) => true,
        Some(Figure(_) | Xml) => !is_resolved,
        _ => false,
    }
}

/// Whether a use of a type can run code that an ordinary role has chosen.
fn runs_foreign_code(def: &TypeDef, catalog: &CatalogSnapshot) -> bool {
    let access = catalog.access();
    let casts = catalog.casts().flat_map(|(_, cast)| &cast.types);
    let operands = catalog.operators().flat_map(|(_, of)| &of.operands);
    // With the type, such a routine would hide the built-in function.
    let rivals = catalog.routines().filter(|of| PG_PROC.named(of.name.local()).next().is_some());
    let arguments = rivals.flat_map(|of| &of.arguments).map(|argument| &argument.ty);
    let mut served = casts.chain(operands).chain(arguments);
    let has_code = def.domain().is_some()
        || served.any(|ty| matches!(ty, RoutineType::Defined { id, .. } if *id == def.id));
    has_code && !access.is_superuser(access.owner(On::Object(def.id)))
}

/// The word before the bracket that is open at the end of some tokens.
fn callee(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    let mut depth = 1;
    let open = tokens.iter().rposition(|token| {
        depth += i32::from(token.token == Token::RParen) - i32::from(token.token == Token::LParen);
        depth == 0
    })?;
    tokens.get(open.checked_sub(1)?)
}

/// Whether a word is the whole name of a type: in a cast, before a literal, or in a declaration.
fn is_type(tokens: &[TokenWithSpan], at: usize) -> bool {
    let before = |steps: usize| at.checked_sub(steps).map(|place| &tokens[place]);
    let is = |token: Option<&TokenWithSpan>, kind: Token| token.is_some_and(|of| of.token == kind);
    let next = tokens.get(at + 1);
    if is(before(1), Token::Period) || is(next, Token::Period) || is(next, Token::Mod) {
        return false;
    }
    let is_declared = || {
        let mut words = tokens[..at].iter().rev().map(Some);
        let section = words.find(|word| is_word(*word, "declare") || is_word(*word, "begin"));
        is_word(section.flatten(), "declare")
            && (is_word(before(1), "constant")
                || is_word(before(2), "declare")
                || is(before(2), Token::SemiColon) && !is_word(before(1), "declare"))
    };
    is(before(1), Token::DoubleColon)
        || is_word(before(1), "as") && is_word(callee(&tokens[..at]), "cast")
        || next.is_some_and(|next| matches!(next.token, Token::SingleQuotedString(_)))
        || is_declared()
}

/// The types of a database that hid built-in ones.
pub(super) struct HidingTypes<'a> {
    catalog: &'a CatalogSnapshot,
    origin: u32,
    types: Vec<&'a TypeDef>,
}

impl<'a> HidingTypes<'a> {
    pub fn of(catalog: &'a CatalogSnapshot, origin: u32) -> Self {
        let hides = |def: &&TypeDef| {
            is_recent(def.name.local(), false)
                && !def.yields_name
                && !is_temporary(def.name.schema())
                && !runs_foreign_code(def, catalog)
        };
        Self { catalog, origin, types: catalog.types().map(|def| &**def).filter(hides).collect() }
    }

    /// A warning for each of them.
    pub fn warnings(&self) -> impl Iterator<Item = SqlError> {
        self.types.iter().map(|def| {
            let message = format!("type {} no longer hides the built-in one", def.name.sql());
            crate::warning(message)
                .with_detail(
                    "Casts and declarations that its owner has stored now name its schema.",
                )
                .with_hint("Write its schema in programs, and in the routines of other roles.")
        })
    }

    /// Whether a text may name one of them.
    pub fn may_be_in(&self, sql: &str) -> bool {
        self.types.iter().any(|def| sql.to_ascii_lowercase().contains(def.name.local()))
    }

    /// The name with its schema, if the token at a place names one of them.
    pub fn qualified(
        &self,
        tokens: &[TokenWithSpan],
        at: usize,
        holder: Holder<'_>,
        text: &Text,
    ) -> Option<String> {
        let Token::Word(word) = &tokens[at].token else { return None };
        let name = folded(&word.to_ident(tokens[at].span));
        let named = Vec::from_iter(self.types.iter().filter(|def| def.name.local() == name));
        let is_written = holder.is_written_body(text) || self.origin < RESOLVED;
        let is_resolved = !is_written && self.origin >= GEOMETRY;
        if named.is_empty() || !is_recent(&name, is_resolved) || !is_type(tokens, at) {
            return None;
        }
        let in_schema = |schema: &str| named.iter().find(|def| def.name.schema() == schema);
        let def = match holder.routine.and_then(|def| own_path(def, self.catalog)) {
            _ if !is_written => in_schema(PUBLIC),
            Some(path) => path.iter().find_map(|schema| in_schema(schema)),
            // The callers' paths are unknown, but there was no built-in type to mean.
            None => in_schema(holder.name.schema())
                .or_else(|| in_schema(PUBLIC))
                .or(named.first().filter(|_| named.len() == 1 && self.origin < GEOMETRY)),
        }?;
        // Another role could later give its type code, which would run with the text's rights.
        let access = self.catalog.access();
        let owner = access.owner(On::Object(def.id));
        let is_trusted = access.is_superuser(owner) || owner == access.owner(On::Object(holder.id));
        let was_only = self.origin < GEOMETRY && !is_recent(&name, true);
        (is_trusted || was_only).then(|| format!("{}.{word}", deparse::name(def.name.schema())))
    }
}
