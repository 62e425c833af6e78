//! Repairs the texts that no longer bind, by the fewest edits after which they do. An edit respells
//! a literal, or casts to `text` a value such as a `regproc`, which release 0.1.0 had as a text.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::Resolver;
use quorate_catalog::names::public_alone;
use quorate_catalog::references::Text;
use quorate_catalog::routines::{Language, RoutineDef};
use quorate_catalog::store::change::after;
use quorate_catalog::views::Reads;
use quorate_catalog::{CatalogChange, CatalogSnapshot};
use quorate_ddl::bind::Build;
use quorate_ddl::routines::bind::own_path;
use quorate_syntax::print::literal;
use quorate_syntax::tokens::{tokenize, word};
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::{PgType, Simple};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{Holder, bytes_of, literals, respell_all};

/// The columns of `pg_catalog` that were texts.
const COLUMNS: &str = "aggfinalfn aggfnoid aggtransfn amhandler amproc oprcode oprjoin oprrest \
    prosupport rngcanonical rngsubdiff typanalyze typinput typmodin typmodout typoutput typreceive \
    typsend typsubscript";

/// Each subset of this many edits may be tried.
const EDITS_MAX: usize = 8;

fn was_text(ty: Simple) -> bool {
    matches!(ty, Simple::Reg(_) | Simple::AclItem | Simple::RefCursor)
}

/// The error that a text has; `None` if it binds, or cannot be bound by itself.
fn failure(build: Build<'_>, holder: Holder<'_>, sql: &str, text: &Text) -> Option<SqlState> {
    let path = holder.routine.and_then(|def| own_path(def, build.catalog));
    let build = Build { path: path.as_ref().unwrap_or(build.path), ..build };
    // As for a rename, the text is bound as a stored one, or else along the path.
    let resolver = Resolver { renamed: Some(build.catalog), ..build.resolver() };
    let error = match text {
        Text::Expression(role) => resolver.expression(sql, holder.table, role).err(),
        Text::Policy => resolver.policy(sql, holder.table?).err(),
        Text::Query => resolver.query(sql, &Reads::new(), &[]).err(),
        Text::Body(_) => {
            let def = holder.routine.filter(|def| def.language == Language::Sql)?;
            resolver.body(&RoutineDef { body: sql.to_owned(), ..def.clone() }).err()
        }
        Text::Argument(..) => None,
    };
    error.map(|error| error.sqlstate)
}

/// A text with the fewest of some edits that pass a test.
fn edited(
    sql: &str,
    edits: &[(Range<usize>, String)],
    passes: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut subsets = Vec::from_iter(1..1_u32 << edits.len());
    subsets.sort_by_key(|subset| subset.count_ones());
    subsets.into_iter().find_map(|subset| {
        let mut new = sql.to_owned();
        for (place, (bytes, spelled)) in edits.iter().enumerate().rev() {
            if subset & (1 << place) != 0 {
                new.replace_range(bytes.clone(), spelled);
            }
        }
        passes(&new).then_some(new)
    })
}

/// Repairs such texts in a database.
pub(crate) fn refused(
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let columns = before.tables().flat_map(|table| &table.columns);
    let columns = columns.filter(|column| matches!(column.ty, PgType::Simple(ty) if was_text(ty)));
    let columns: BTreeSet<_> =
        columns.map(|column| column.name.as_str()).chain(COLUMNS.split(' ')).collect();
    let ends_value =
        |name: &str| columns.contains(name) || Simple::by_name(name).is_some_and(was_text);
    let edit = |token: &TokenWithSpan| {
        let spelled = match &token.token {
            Token::SingleQuotedString(text) => literal(&literals::guessed(text)?),
            other => {
                word(token).filter(|name| ends_value(name)).map(|_| format!("{other}::text"))?
            }
        };
        Some((bytes_of(token), spelled))
    };
    let path = public_alone();
    let mut catalog = Arc::new(before.clone());
    // A view binds only after those that it reads.
    loop {
        let count = change.writes.len();
        let build = Build::stored(&catalog, &path, system);
        respell_all(&catalog, change, &|holder, sql, text| {
            let lower = sql.to_lowercase();
            let mut words = lower.split(|sign: char| !sign.is_alphanumeric() && sign != '_');
            if !literals::may_be_in(sql) && !words.any(ends_value) {
                return None;
            }
            failure(build, holder, sql, text).filter(|state| {
                state.code().starts_with("22") || *state == SqlState::UNDEFINED_FUNCTION
            })?;
            let tokens = tokenize(sql).ok()?;
            let edits = Vec::from_iter(tokens.iter().filter_map(edit).take(EDITS_MAX));
            edited(sql, &edits, |new| failure(build, holder, new, text).is_none())
        })?;
        if change.writes.len() == count {
            return Ok(());
        }
        catalog = Arc::new(after(before, change)?);
    }
}
