//! Text to statements.
//!
//! A text is cut into tokens once. Commands that sqlparser lacks, or that need no plan, are read
//! from the tokens ([`commands`], [`split`]); DDL is parsed at once; everything else only when a
//! plan is made, which a known fingerprint ([`fingerprint`]) spares.

mod absent;
pub mod aggregates;
mod alterations;
mod asof;
mod assignments;
mod backups;
mod blocks;
mod calls;
mod chains;
mod channels;
mod check;
mod clauses;
mod cluster;
mod collate;
pub mod commands;
mod comments;
mod copying;
mod cursors;
mod databases;
pub(crate) mod ddl_spelling;
pub mod dialect;
mod distinct_on;
mod empty_catalog;
mod expanded;
pub mod fingerprint;
mod having;
mod inference;
mod internal;
mod lacking;
mod likes;
mod locate;
mod maintenance;
pub(crate) mod moments;
pub mod names;
mod offsets;
mod operators;
pub mod ordered_sets;
mod reader;
mod regroup;
pub mod rewrite;
mod roles;
mod rows;
mod schedules;
mod schemas;
pub mod search_path;
mod sequences;
mod series;
pub mod setops;
mod sets;
pub mod spelling;
pub mod split;
mod stand_ins;
mod storage;
pub(crate) mod subqueries;
mod ties;
pub mod tokens;
mod txn_status;
mod user_types;
pub(crate) mod values;
mod views;
mod windows;

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Visitor};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::TokenWithSpan;

use crate::catalog::named::{Path, public_alone, with_names_of};
use crate::catalog::{CatalogSnapshot, DdlOp, create_domain, ddl_op};
use crate::copy::Copy;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::kv::{LockStrength, LockWait};
use crate::print::ToSql;
use crate::types::PgType;
use crate::walk;
use dialect::Postgres;

pub use absent::LockTable;
pub use asof::AsOf;
pub use backups::BackupCommand;
pub use blocks::{DoBlock, Handler, Step};
pub use channels::ChannelCommand;
pub use cluster::{ClusterCommand, JobAction};
pub use commands::{IsolationLevel, TxnModes};
pub use cursors::{Declare, Direction, Fetch};
pub use inference::Inference;
pub use maintenance::Maintenance;
pub use schedules::ScheduleCommand;
pub use search_path::SearchPath;
pub use sets::SetValue;
pub use split::{SplitTarget, key_prefix, split_keys};
pub use txn_status::{TokenSource, TxnStatusCall, TxnStatusQuery};

/// How deep statements may nest.
const DEPTH_MAX: usize = 160;

/// A literal lifted out of a statement: the value of a parameter after the client's own.
#[derive(Debug, Clone, PartialEq)]
pub struct Literal {
    /// Its type; `None` for a string, which gets its type from where it stands.
    pub ty: Option<PgType>,
    /// Its value; of a string, the text.
    pub value: ScalarValue,
    /// Where it stands: a character of the whole text, counted from 1.
    pub position: usize,
}

impl Literal {
    /// The value in the type planning found for it.
    pub fn value_as(&self, ty: PgType) -> SqlResult<ScalarValue> {
        match (&self.ty, &self.value) {
            (None, ScalarValue::Utf8(Some(text))) => {
                crate::types::text::from_text(text, ty).map_err(|error| error.at(self.position))
            }
            _ => Ok(self.value.clone()),
        }
    }
}

/// What kind of statement it is, and all that commands say.
#[derive(Debug, Clone, PartialEq)]
pub enum StatementKind {
    /// `LISTEN`, `UNLISTEN`, `NOTIFY`
    Channel(ChannelCommand),
    /// Nothing but white space and comments.
    Empty,
    /// `SELECT`, `INSERT`, `UPDATE`, `DELETE`, `VALUES`, `EXPLAIN` and whatever else sqlparser
    /// knows: see [`Statement::parse_plan`].
    Plan,
    /// A change of the catalog.
    Ddl(DdlOp),
    /// `BEGIN`, `START TRANSACTION`
    Begin(TxnModes),
    /// `COMMIT`, `END`; `true`: `AND CHAIN`.
    Commit(bool),
    /// `ROLLBACK`, `ABORT`; `true`: `AND CHAIN`.
    Rollback(bool),
    /// `SAVEPOINT`
    Savepoint(String),
    /// `ROLLBACK TO SAVEPOINT`
    RollbackTo(String),
    /// `RELEASE SAVEPOINT`
    Release(String),
    /// `SET TRANSACTION`
    SetTransaction(TxnModes),
    /// `SET SESSION CHARACTERISTICS AS TRANSACTION`
    SetCharacteristics(TxnModes),
    /// `SET`; `true`: `LOCAL`.
    Set(String, SetValue, bool),
    /// `SELECT txn_status('token')` and its kind.
    TxnStatus(TxnStatusCall),
    /// `SHOW`; `None`: `ALL`.
    Show(Option<String>),
    /// `RESET`; `None`: `ALL`.
    Reset(Option<String>),
    /// `DISCARD ALL`
    DiscardAll,
    /// `DISCARD TEMP`
    DiscardTemporary,
    /// `SET CONSTRAINTS`
    SetConstraints {
        /// Which; none: all.
        names: Vec<String>,
        /// Whether they are looked at when the transaction commits.
        deferred: bool,
    },
    /// A command about something of which there is none (cursors, listeners, temporary tables): the
    /// tag to answer.
    Nothing(&'static str),
    /// `DEALLOCATE`; `None`: `ALL`.
    Deallocate(Option<String>),
    /// `PREPARE name (types) AS body`
    Prepare {
        /// Its name.
        name: String,
        /// Types of its parameters, as far as they are said.
        types: Vec<String>,
        /// The statement.
        body: Arc<str>,
        /// Characters of the text before it.
        offset: usize,
    },
    /// `EXECUTE name (arguments)`
    Execute {
        /// The prepared statement.
        name: String,
        /// The text of each argument.
        args: Vec<String>,
    },
    /// `ALTER TABLE … SPLIT AT VALUES`, `ALTER INDEX … SPLIT AT VALUES`
    SplitAt(SplitTarget, Vec<Vec<Option<String>>>),
    /// `ALTER TABLE … UNSPLIT AT VALUES …`, or `ALL`: ranges may be merged there again.
    UnsplitAt(SplitTarget, Option<Vec<Vec<Option<String>>>>),
    /// `BACKUP`, `RESTORE`, `SHOW BACKUPS`
    Backup(BackupCommand),
    /// `DO`
    Do(Box<DoBlock>),
    /// A schedule of backups.
    Schedule(ScheduleCommand),
    /// `SHOW NODES`, `ALTER RANGE`, `DECOMMISSION NODE` and their kind
    Cluster(ClusterCommand),
    /// `COPY`
    Copy(Arc<Copy>),
    /// `DECLARE`
    Declare(Declare),
    /// `FETCH`, `MOVE`
    Fetch(Fetch),
    /// `CLOSE`; `None`: `ALL`.
    CloseCursor(Option<String>),
    /// `VACUUM`, `ANALYZE`
    Maintenance(Maintenance),
    /// There is nothing to do, of which the client is told: the tag to answer, and why.
    Noted(String, Box<SqlError>),
    /// `LOCK TABLE`
    LockTable(LockTable),
}

/// One statement of a text.
#[derive(Debug, Clone)]
pub struct Statement {
    /// Its text, without the semicolon.
    pub text: Arc<str>,
    /// What it is the same plan as: its tokens, literals lifted.
    pub fingerprint: Arc<str>,
    /// The literals that were lifted: parameters after the client's own.
    pub lifted: Vec<Literal>,
    /// The highest `$n` in the text.
    pub params: usize,
    /// What it is.
    pub kind: StatementKind,
    /// The moment of the past it reads.
    pub as_of: Option<AsOf>,
    /// What the client should know of the text up to its end.
    pub notices: Vec<SqlError>,
    /// It is the query of a cursor.
    pub of_cursor: bool,
    tokens: Arc<[TokenWithSpan]>,
    whole: Arc<str>,
}

/// A statement that becomes a plan.
#[derive(Debug, Clone)]
pub struct Parsed {
    /// The syntax tree; lifted literals are placeholders, locking clauses are gone.
    pub statement: ast::Statement,
    /// Row locks by table name or alias; for all tables without a name.
    pub locks: Vec<LockClause>,
    /// Those of subqueries, in the order in which these end; there they are still in the tree.
    pub inner_locks: Vec<Vec<LockClause>>,
    /// `OVERRIDING … VALUE`
    pub overriding: Overriding,
    /// It says `'today'::date` or the like.
    pub has_moments: bool,
}

/// The statements of a text. A text of only white space is one [`StatementKind::Empty`].
pub fn parse(text: &str) -> SqlResult<Vec<Statement>> {
    let tokens = tokens::tokenize(text)?;
    internal::refuse(&tokens)?;
    statements(tokens, text)
}

/// The same for a text that the planner has written. It may call internal functions.
pub(crate) fn parse_generated(text: &str) -> SqlResult<Vec<Statement>> {
    statements(tokens::tokenize(text)?, text)
}

fn statements(mut all: Vec<TokenWithSpan>, text: &str) -> SqlResult<Vec<Statement>> {
    let whole: Arc<str> = text.into();
    let notices = tokens::cut_names(&mut all);
    let mut out = Vec::new();
    for part in tokens::split(all) {
        out.push(statement(&whole, part)?);
    }
    if out.is_empty() {
        out.push(statement(&whole, Vec::new())?);
    }
    out[0].notices = notices;
    Ok(out)
}

fn statement(whole: &Arc<str>, mut tokens: Vec<TokenWithSpan>) -> SqlResult<Statement> {
    chains::check(&tokens)?;
    let text: Arc<str> = tokens::text_of(whole, &tokens).into();
    let kind = commands::command(&tokens, whole)?.unwrap_or(StatementKind::Plan);
    let text = match &kind {
        // Others see what a session runs.
        StatementKind::Ddl(DdlOp::Role(op)) if op.has_password() => {
            Arc::from(fingerprint::without_values(&text))
        }
        // A url may have a secret, and a block a password.
        StatementKind::Backup(_) | StatementKind::Schedule(_) | StatementKind::Do(_) => {
            Arc::from(fingerprint::without_values(&text))
        }
        _ => text,
    };
    let mut statement = Statement {
        text,
        fingerprint: "".into(),
        lifted: Vec::new(),
        params: fingerprint::highest_parameter(&tokens),
        kind,
        as_of: None,
        notices: Vec::new(),
        of_cursor: false,
        tokens: Arc::from([]),
        whole: Arc::clone(whole),
    };
    if statement.kind == StatementKind::Plan {
        if commands::is_ddl(&tokens) {
            let parse = |tokens: &[TokenWithSpan]| ddl(tokens, whole);
            let mut r = reader::Reader::new(&tokens, whole);
            let altered = r.take("alter").then(|| alterations::statement(&mut r, &parse));
            let op = match altered.transpose()?.flatten() {
                None => parse(&tokens)?,
                altered => altered,
            };
            statement.kind = op.map_or(StatementKind::Plan, StatementKind::Ddl);
            statement.tokens = tokens.into();
            statement.fingerprint = Arc::clone(&statement.text);
        } else {
            statement.as_of = asof::take(&mut tokens, whole)?;
            let (tokens, lifted) = fingerprint::lift(tokens, statement.params);
            statement.fingerprint = fingerprint::fingerprint(&tokens, &lifted).into();
            statement.tokens = tokens.into();
            statement.lifted = lifted;
        }
    }
    Ok(statement)
}

/// DDL that sqlparser reads, once what it lacks is taken out; `None` if it is none of ours.
fn ddl(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<Option<DdlOp>> {
    let mut tokens = ddl_spelling::known(tokens, whole)?;
    let identities = sequences::take_identities(&mut tokens, whole)?;
    let likes = likes::take(&mut tokens, whole)?;
    if let Some(rest) = commands::after_create_domain(&tokens) {
        return create_domain(spelling::known(rest)?).map(Some);
    }
    let Some(mut op) = ddl_op(&tree(&tokens, whole)?)? else { return Ok(None) };
    op.identity_options().into_iter().zip(identities).for_each(|(own, given)| *own = given);
    if let DdlOp::CreateTable { likes: own, .. } = &mut op {
        own.extend(likes);
    }
    Ok(Some(op))
}

impl Statement {
    /// The types of the lifted literals, which follow the client's parameters.
    pub fn lifted_types(&self) -> impl Iterator<Item = Option<PgType>> + '_ {
        self.lifted.iter().map(|literal| literal.ty)
    }

    /// The error with the place of the name it is about, if it tells of one.
    pub fn located(&self, error: SqlError) -> SqlError {
        locate::located(error, &self.tokens)
    }

    /// The syntax tree of a statement that becomes a plan.
    pub fn parse_plan(&self) -> SqlResult<Parsed> {
        parsed(&self.tokens, &self.whole)
    }

    /// The same with the literals as they stand in the text.
    pub fn parse_literal(&self) -> SqlResult<Parsed> {
        let mut tokens = tokens::split(tokens::tokenize(&self.text)?).pop().unwrap_or_default();
        tokens::cut_names(&mut tokens);
        asof::take(&mut tokens, &self.text)?;
        parsed(&tokens, &self.text)
    }

    /// The statement with the names of a command looked up in a catalog; those of a plan are when
    /// it is planned.
    ///
    /// # Errors
    /// `3F000` for a schema that is not there.
    pub fn looked_up(self, catalog: &Arc<CatalogSnapshot>, path: &Path) -> SqlResult<Self> {
        let names = matches!(
            self.kind,
            StatementKind::Ddl(_)
                | StatementKind::Copy(_)
                | StatementKind::LockTable(_)
                | StatementKind::Maintenance(_)
                | StatementKind::Cluster(_)
                | StatementKind::SplitAt(..)
                | StatementKind::UnsplitAt(..)
        );
        let plain = *path == public_alone() && !self.text.contains('.');
        // Roles are in no schema, and their passwords not in the text.
        let of_role = matches!(self.kind, StatementKind::Ddl(DdlOp::Role(_)));
        if !names || plain || of_role {
            return Ok(self);
        }
        let mut again = with_names_of(catalog, path, || parse(&self.text))?;
        Ok(Self { notices: self.notices, whole: self.whole, ..again.swap_remove(0) })
    }
}

/// The text of a query with the schemas that a path gives its names.
///
/// # Errors
/// `42P01`
pub fn with_schemas(sql: &str, path: &Path, catalog: &CatalogSnapshot) -> SqlResult<String> {
    let mut tree = tree(&tokens::tokenize(sql)?, sql)?;
    search_path::apply(path, &mut tree, catalog)?;
    Ok(tree.to_sql())
}

/// Parses a query of ours that is made of expressions users wrote: these mean what they mean in a
/// statement.
///
/// # Errors
/// What is wrong with them.
pub fn query_of_expressions(sql: &str) -> SqlResult<ast::Statement> {
    rewritten(Parser::new(&Postgres).try_with_sql(sql)?.parse_statement()?)
}

/// The same for expressions over one row of a table. No rights are checked for them, so they must
/// not read anything else. `place` names them in the error.
///
/// # Errors
/// `0A000` for a subquery.
pub fn query_of_row(sql: &str, place: &str) -> SqlResult<ast::Statement> {
    let query = Parser::new(&Postgres).try_with_sql(sql)?.parse_statement()?;
    if walk::queries(&query) > 1 {
        let message = format!("cannot use subquery in {place}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    rewritten(query)
}

fn rewritten(mut query: ast::Statement) -> SqlResult<ast::Statement> {
    chains::balance(&mut query);
    rewrite::plain(&mut query)?;
    chains::balance(&mut query);
    subqueries::rewrite(&mut query)?;
    subqueries::count_in_lists(&mut query)?;
    rewrite::calls_again(&mut query);
    values::all_to_calls(&mut query)?;
    Ok(query)
}

/// The syntax tree of a plan, in the syntax DataFusion takes.
fn parsed(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<Parsed> {
    let (tokens, overriding) = without_overriding(tokens);
    let tokens = inference::named(tokens, whole)?;
    let tokens = tokens.as_ref();
    let mut statement = tree(tokens, whole)?;
    check::check(&statement)?;
    clauses::refuse(&statement)?;
    clauses::end_recursions(&mut statement)?;
    ties::to_ranks(&mut statement)?;
    expanded::to_columns(&mut statement, tokens)?;
    windows::resolve(&mut statement)?;
    chains::balance(&mut statement);
    chains::check_subqueries(&statement)?;
    chains::check_with(&statement)?;
    empty_catalog::forget_arrays(&mut statement);
    stand_ins::put(&mut statement);

    rewrite::plain(&mut statement)?;
    // What was regrouped is a chain again.
    chains::balance(&mut statement);
    collate::to_keys(&mut statement, tokens)?;
    setops::rewrite(&mut statement)?;
    distinct_on::align(&mut statement)?;
    subqueries::rewrite(&mut statement)?;
    subqueries::count_in_lists(&mut statement)?;
    series::to_from(&mut statement)?;
    rewrite::calls_again(&mut statement);
    rows::of_subqueries(&mut statement);
    let has_moments = moments::into_functions(&mut statement);
    let (locks, inner_locks) = take_locks(&mut statement, tokens)?;
    if let ast::Statement::Explain { analyze, verbose, options, .. } = &mut statement {
        let on = |o: &ast::UtilityOption| {
            o.arg.as_ref().is_none_or(|arg| {
                let word = arg.to_string().to_lowercase();
                matches!(word.trim_matches('\''), "true" | "on" | "1")
            })
        };
        for (name, flag) in [("analyze", analyze), ("verbose", verbose)] {
            let named = |o: &ast::UtilityOption| o.name.value.eq_ignore_ascii_case(name);
            *flag |= options.iter().flatten().any(|o| named(o) && on(o));
        }
    }
    Ok(Parsed { statement, locks, inner_locks, overriding, has_moments })
}

/// Whose value of an identity column does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overriding {
    /// The column says it.
    Nothing,
    /// That of its sequence.
    System,
    /// That of the statement.
    User,
}

/// The tokens of an INSERT without `OVERRIDING … VALUE`, and what that said.
fn without_overriding(tokens: &[TokenWithSpan]) -> (Cow<'_, [TokenWithSpan]>, Overriding) {
    let is = |at: usize, word| tokens::is_word(tokens.get(at), word);
    if !is(0, "insert") {
        return (Cow::Borrowed(tokens), Overriding::Nothing);
    }
    let clause = |at: &usize| {
        is(*at, "overriding") && (is(at + 1, "system") || is(at + 1, "user")) && is(at + 2, "value")
    };
    let Some(at) = (1..tokens.len()).find(clause) else {
        return (Cow::Borrowed(tokens), Overriding::Nothing);
    };
    let left = [&tokens[..at], &tokens[at + 3..]].concat();
    (Cow::Owned(left), if is(at + 1, "system") { Overriding::System } else { Overriding::User })
}

fn tree(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<ast::Statement> {
    let tokens = assignments::to_calls(spelling::known(tokens::plain(tokens))?);
    let mut parser = Parser::new(&Postgres)
        .with_recursion_limit(DEPTH_MAX)
        .with_tokens_with_locations(tokens.clone());
    let error = match (parser.parse_statement(), parser.peek_token()) {
        (Ok(tree), next) if next.token == datafusion::sql::sqlparser::tokenizer::Token::EOF => {
            return Ok(tree);
        }
        (Ok(_), next) => tokens::error_near(&next, whole),
        (Err(error), _) => tokens::syntax_error(&error, &tokens, whole),
    };
    Err(lacking::refusal(&tokens).unwrap_or(error))
}

/// A locking clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockClause {
    /// `OF` this table or alias; without, all tables.
    pub table: Option<String>,
    /// How strong.
    pub strength: LockStrength,
    /// What to do about rows that others hold.
    pub wait: LockWait,
}

/// The locking clauses that sqlparser has read, with what the tokens say of their strength.
fn lock_clauses(
    clauses: Vec<ast::LockClause>,
    strengths: impl IntoIterator<Item = LockStrength>,
) -> SqlResult<Vec<LockClause>> {
    let mut locks = Vec::new();
    for (clause, strength) in clauses.into_iter().zip(strengths) {
        let wait = match clause.nonblock {
            None => LockWait::Block,
            Some(ast::NonBlock::Nowait) => LockWait::NoWait,
            Some(ast::NonBlock::SkipLocked) => LockWait::SkipLocked,
        };
        let table = clause.of.as_ref().map(crate::catalog::object_name).transpose()?;
        locks.push(LockClause { table, strength, wait });
    }
    Ok(locks)
}

/// The locking clauses of a query, which are taken off it, and those of its subqueries.
fn take_locks(
    statement: &mut ast::Statement,
    tokens: &[TokenWithSpan],
) -> SqlResult<(Vec<LockClause>, Vec<Vec<LockClause>>)> {
    let mut strengths = tokens::lock_strengths(tokens);
    let outer = match statement {
        ast::Statement::Query(query) => Some(query.as_mut()),
        ast::Statement::Explain { statement, .. } => match statement.as_mut() {
            ast::Statement::Query(query) => Some(query.as_mut()),
            _ => None,
        },
        _ => None,
    };
    let mut locks = Vec::new();
    if let Some(query) = outer {
        let clauses = std::mem::take(&mut query.locks);
        // Those of subqueries come before.
        let own = strengths.split_off(strengths.len().saturating_sub(clauses.len()));
        locks = lock_clauses(clauses, own)?;
    }
    struct Inner(Vec<Vec<ast::LockClause>>);
    impl Visitor for Inner {
        type Break = ();
        fn post_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            self.0.extend((!query.locks.is_empty()).then(|| query.locks.clone()));
            ControlFlow::Continue(())
        }
    }
    let mut inner = Inner(vec![]);
    let _ = walk::visit(statement, &mut inner);
    let mut strengths = strengths.into_iter();
    let inner = inner.0.into_iter();
    let inner = inner.map(|clauses| {
        let count = clauses.len();
        lock_clauses(clauses, strengths.by_ref().take(count))
    });
    Ok((locks, inner.collect::<SqlResult<_>>()?))
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
