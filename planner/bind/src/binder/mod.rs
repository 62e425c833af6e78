//! The binder: from sqlparser's tree to the [bound tree](crate::tree), by PostgreSQL's rules.
//!
//! * The fields of sqlparser's nodes: `parts`.
//! * Names: `items`, `scope`; relations and privileges: `relations`, `access`, `policies`; joins:
//!   `from`.
//! * Expressions: `expr`, `operators`, `calls`, `casts`, `domains`, `literals`, `aggregates`,
//!   `hypothetical`, `windows`.
//! * Collations: `derivation`, `collations`, `locale`, `letter_case`.
//! * Users' routines: `routines`, `overloads`, `inlining`; the names in their bodies: `variables`.
//! * Users' other objects: `user_operators`, `implied_operators`, `user_ranges`.
//! * Queries: `query`, `select`, `grouping`, `qualify`, `with`, `walks`.
//! * Writes: `modify`, `insert`, `merge`, `triggers`; definitions: `stored`, `partitions`, `notes`.

mod access;
mod aggregates;
mod built_in_rights;
mod calls;
mod casts;
mod catalog_operators;
mod collations;
mod derivation;
mod domains;
mod expr;
mod folds;
mod from;
mod grouping;
mod hypothetical;
mod implied_operators;
mod in_lists;
mod inheritance;
mod inlining;
mod insert;
mod items;
mod letter_case;
mod listed_types;
mod literals;
mod locale;
mod merge;
mod modify;
mod notes;
mod object_names;
mod operators;
mod overloads;
mod partitions;
mod parts;
mod policies;
mod precedence;
mod qualify;
mod query;
mod relations;
mod routines;
mod row_ids;
mod scope;
mod search;
mod select;
mod sharing;
mod standard_json;
mod standard_xml;
mod stored;
mod strictness;
mod table_functions;
mod tablefunc;
mod triggers;
mod updatable;
mod user_operators;
mod user_ranges;
mod variables;
mod versions;
mod views;
mod violations;
mod walks;
mod windows;
mod with;

use std::collections::BTreeMap;
use std::sync::Arc;

use access::{Access, Reader};
pub use calls::has_function;
pub(crate) use casts::has_moment;
pub use casts::is_moment;
pub use derivation::is_collatable;
pub(crate) use inlining::Inputs;
pub(crate) use items::{At, Source};
use items::{Level, Named, Output};
pub(crate) use literals::signed_number;
pub use modify::Referring;
pub(crate) use notes::{ItemNote, Notes};
use quorate_catalog::names::{self, Path};
use quorate_catalog::policies::Viewer;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::views::{Reads, Uses};
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_syntax::locking::LockStrength;
use quorate_types::collation::{Collated, Derived};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::simple::composite::Lease;
use quorate_types::{FormatSettings, PgType, RowType};
use sqlparser::ast;
use sqlparser::tokenizer::Location;
pub use stored::Definition;
pub use updatable::ViewBase;
pub use user_operators::has_operator;
pub use variables::{BoundValue, Declared, Precedence, Variables};
pub use violations::Violation;

use crate::tree::{
    Body, Bound, Calls, Col, Cols, ColumnInfo, Cte, CteId, Expr, Input, Kind, Modify, OutColumn,
    Query, SystemTable,
};

/// The tables of `pg_catalog` and `information_schema`.
pub trait SystemTables {
    /// The table of a name, with the rows that it has for a catalog.
    fn table(
        &self,
        schema: &str,
        name: &str,
        context: &Context<'_>,
    ) -> SqlResult<Option<Arc<SystemTable>>>;

    /// The query of a system view that is defined by one.
    fn view(&self, schema: &str, name: &str) -> Option<String>;
}

/// What the names of a statement refer to.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The catalog.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// The schemas in which unqualified names are looked up.
    pub path: &'a Path,
    /// `current_database()`
    pub database: &'a str,
    /// The system tables.
    pub system: &'a dyn SystemTables,
}

/// What a statement is bound for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Purpose {
    /// The statement reads at a past timestamp, when newer indexes did not exist.
    pub past: bool,
    /// The statement fills a materialized view.
    pub fills: bool,
    /// The statement is the stored query of a materialized view, whose names have been checked.
    pub refreshes: bool,
    /// The statement is the query of a cursor.
    pub cursor: bool,
    /// The statement applies a subscription's change as the table's owner. It may set identity
    /// columns and name any type, and `FORCE ROW LEVEL SECURITY` does not bind it.
    pub replicates: bool,
    /// The statement fires no statement triggers.
    pub fires_only_for_rows: bool,
    /// The role whose policies apply; `None` for definitions and constraints, which see all rows.
    pub viewer: Option<Viewer>,
}

/// What the binder knows of a column beyond [`ColumnInfo`].
#[derive(Debug, Clone)]
struct Facts {
    /// The query level whose rows have the column.
    level: usize,
    /// The type that a client receives, which has a modifier only if a user declared one.
    declared: PgType,
    /// The oid of the table and the number of the column, if it is a table's.
    origin: (u32, i16),
    /// For a column that `USING` computes: the columns of the sides that it is computed from.
    merges: Cols,
    /// The collation of its texts.
    collation: Derived,
    /// Whether a `COLLATE` gives it that collation.
    is_collated: bool,
    /// Whether the sides of a `UNION ALL` give it different collations.
    is_indeterminate: bool,
    /// Whether its values are `xmin`, or are computed from it.
    has_versions: bool,
    /// Whether its type may be a domain in PostgreSQL, even if no domain is known.
    may_have_domain: bool,
}

/// The state of binding one statement.
pub struct Binder<'a> {
    context: Context<'a>,
    purpose: Purpose,
    /// The collation that orders texts which have none of their own.
    locale: Option<Collated>,
    /// Whether a `COLLATE` has been bound.
    has_explicit_collation: bool,
    /// The format in which the values of a stored expression were computed.
    computed_in: u32,
    columns: Vec<ColumnInfo>,
    facts: Vec<Facts>,
    params: Vec<Option<PgType>>,
    param_domains: BTreeMap<usize, u32>,
    /// Where each parameter first stands in the text, and whether it also stands elsewhere.
    first_uses: BTreeMap<usize, (Location, bool)>,
    /// The enclosing queries, the innermost last.
    levels: Vec<Level>,
    /// Whose definition is being bound, and so whose names and privileges apply.
    reader: Reader,
    accesses: Vec<Access>,
    /// The accesses through which writes read their own tables.
    target_reads: Vec<usize>,
    /// The tables in the statement whose policies apply, by the columns of their keys.
    secured_rows: BTreeMap<Col, policies::Secured>,
    /// The tables that are read together with their children, by the column of the rows' keys.
    families: BTreeMap<Col, inheritance::Family>,
    /// The user's operator that the expression which is being bound has turned out to be.
    used_operator: Option<ObjectId>,
    /// The tables whose policies enclose the text.
    in_policies_of: Vec<ObjectId>,
    /// Whether the statement uses a table with row-level security.
    is_for_viewer: bool,
    /// Whether a client has sent the statement, which is not stored.
    is_for_client: bool,
    /// The next `WHERE` clause stands for the condition of a policy.
    filter_is_policy: bool,
    reads: Reads,
    /// What the text refers to, if it is to be stored.
    notes: Option<Box<Notes>>,
    ctes: Vec<Option<Cte>>,
    /// The `WITH` queries in scope, the innermost last.
    named: Vec<Named>,
    writes: Vec<(CteId, Modify)>,
    locks: Option<LockStrength>,
    current_of: Option<(String, Arc<TableDef>)>,
    has_moments: bool,
    /// What `'now'` means in the text whose notes are taken, if that text is new.
    written_at_us: Option<i64>,
    /// The settings under which the statement was prepared, if they have changed since.
    literal_style: Option<FormatSettings>,
    /// The `WITH` queries that took their reader's place.
    inlined: usize,
    waits: bool,
    shows_statistics: bool,
    /// What the statement has called so far.
    calls: Calls,
    versions: versions::Versions,
    /// The first parameter that stands for a literal.
    first_lifted: usize,
    /// The parameters that stand for strings, ascending.
    lifted_strings: Vec<usize>,
    /// The value of `merge_action()`, within the `RETURNING` list of a `MERGE`.
    merge_action: Option<Expr>,
    /// The variables of the routine whose body is being bound.
    variables: Option<&'a dyn Variables>,
    inputs: Vec<Input>,
    /// Where each of them stands in the text.
    input_places: Vec<(std::ops::Range<usize>, usize)>,
    /// The routines whose bodies enclose the text, because they are being inlined.
    inlining: Vec<ObjectId>,
    /// The tables with domains whose row types the statement has named. Such a type is anonymous.
    row_tables: Vec<(RowType, &'a TableDef)>,
    /// What keeps the statement's anonymous row types; `None` if they are to be permanent.
    leases: Option<Vec<Lease>>,
}

/// An error with a code and a message.
fn error<T>(state: SqlState, message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(state, message))
}

impl<'a> Binder<'a> {
    /// A binder for a statement whose parameters have these types, as far as they are known.
    pub fn new(context: Context<'a>, purpose: Purpose, params: Vec<Option<PgType>>) -> Self {
        Self {
            context,
            purpose,
            columns: Vec::new(),
            locale: context.catalog.default_order(),
            has_explicit_collation: false,
            computed_in: quorate_catalog::meanings::CURRENT,
            facts: Vec::new(),
            params: params.into_iter().map(|ty| ty.filter(|ty| *ty != PgType::Unknown)).collect(),
            param_domains: BTreeMap::new(),
            first_uses: BTreeMap::new(),
            levels: Vec::new(),
            reader: Reader::of_statement(context.path),
            accesses: Vec::new(),
            target_reads: Vec::new(),
            secured_rows: BTreeMap::new(),
            families: BTreeMap::new(),
            used_operator: None,
            in_policies_of: Vec::new(),
            is_for_viewer: false,
            is_for_client: false,
            filter_is_policy: false,
            reads: Vec::new(),
            notes: None,
            ctes: Vec::new(),
            named: Vec::new(),
            writes: Vec::new(),
            locks: None,
            current_of: None,
            has_moments: false,
            written_at_us: None,
            literal_style: None,
            inlined: 0,
            waits: false,
            shows_statistics: false,
            calls: Calls::default(),
            versions: versions::Versions::default(),
            first_lifted: usize::MAX,
            lifted_strings: Vec::new(),
            merge_action: None,
            variables: None,
            inputs: Vec::new(),
            input_places: Vec::new(),
            inlining: Vec::new(),
            row_tables: Vec::new(),
            leases: None,
        }
    }

    /// Binds a statement whose anonymous row types last only as long as its [`Bound::leases`], or
    /// as the column of a result that has such a type.
    #[must_use]
    pub fn leasing_row_types(mut self) -> Self {
        self.leases = Some(Vec::new());
        self
    }

    /// Binds as the query of a stored view, which does not see columns that are younger than it.
    #[must_use]
    pub fn within_view(mut self, reads: &Reads) -> Self {
        self.reader.known.clone_from(reads);
        self
    }

    /// Looks names up as for a stored definition, which does not depend on the session's path.
    pub(crate) fn without_path(mut self) -> Self {
        self.reader.path = names::public_alone();
        self.reader.is_resolved = true;
        self
    }

    /// Reads a literal such as `'today'` as the constant that it is at this time.
    pub(crate) fn written_at(mut self, now_us: Option<i64>) -> Self {
        self.written_at_us = now_us;
        self
    }

    /// Binds a query or a command that writes rows.
    pub fn statement(mut self, statement: &ast::Statement) -> SqlResult<Bound> {
        let (modify, outputs) = match statement {
            ast::Statement::Query(query) if modify::written_by(&query.body).is_none() => {
                let bound = self.typed_query(query)?;
                return self.top_query(bound);
            }
            ast::Statement::Call(call) => return self.call_statement(call),
            ast::Statement::Query(query) => self.modifying_query(query)?,
            other => self.modify(other)?,
        };
        let results = modify.returning.is_some().then(|| self.results(&outputs));
        self.finish(Body::Modify(Box::new(modify)), results, None)
    }

    /// Binds the query of a definition, and tells what its text refers to and what it needs.
    pub(crate) fn noted_query(mut self, query: &ast::Query) -> SqlResult<(Bound, Notes, Uses)> {
        self.notes = Some(Box::default());
        let bound = self.typed_query(query)?;
        let notes = *self.notes.take().unwrap_or_default();
        let direct = self.accesses.iter().filter(|access| access.through.is_none());
        let columns = direct.flat_map(|Access { need, .. }| {
            need.columns.iter().flatten().map(|column| (need.relation, *column))
        });
        let uses = Uses { columns: columns.collect(), keys: notes.keys.clone() };
        Ok((self.top_query(bound)?, notes, uses))
    }

    /// Binds a statement of a routine's body, and tells what its text refers to and what it needs.
    pub(crate) fn noted_statement(
        mut self,
        statement: &ast::Statement,
    ) -> SqlResult<(Notes, Vec<Need>)> {
        self.notes = Some(Box::default());
        self.bind_only(statement)?;
        Ok((*self.notes.take().unwrap_or_default(), self.needs()))
    }

    /// Binds a query or a write for what the binder finds out on the way.
    fn bind_only(&mut self, statement: &ast::Statement) -> SqlResult<()> {
        match statement {
            ast::Statement::Query(query) if modify::written_by(&query.body).is_none() => {
                self.typed_query(query).map(drop)
            }
            ast::Statement::Query(query) => self.modifying_query(query).map(drop),
            other => self.modify(other).map(drop),
        }
    }

    fn top_query(mut self, mut bound: query::Bound) -> SqlResult<Bound> {
        let results = self.results(&bound.outputs);
        let mut outputs = self.as_declared(std::mem::take(&mut bound.outputs))?;
        let keyed = bound.only_table().filter(|_| self.purpose.cursor);
        outputs.extend(keyed.map(|(_, key)| self.column(key)));
        let body = Body::Query(Query { rel: bound.rel, outputs });
        self.finish(body, Some(results), keyed.map(|(table, _)| table))
    }

    fn results(&self, outputs: &[Output]) -> Vec<OutColumn> {
        let column = |Output { name, expr }: &Output| {
            let facts = expr.as_column().map(|col| &self.facts[col.index()]);
            let (table_oid, column_no) = facts.map_or((0, 0), |facts| facts.origin);
            let column = OutColumn::new(name, self.declared_type(expr));
            let domain = self.domain_of(expr);
            let collation = self.kept_collation(expr);
            let may_have_domain = self.may_have_domain(expr);
            OutColumn { table_oid, column_no, domain, may_have_domain, collation, ..column }
        };
        outputs.iter().map(column).collect()
    }

    /// The values of a result in the types that are described to the client.
    fn as_declared(&mut self, outputs: Vec<Output>) -> SqlResult<Vec<Expr>> {
        let value = |Output { expr, .. }| match self.declared_type(&expr) {
            PgType::Wide(..) => Ok(expr),
            ty => self.convert(expr, ty, false),
        };
        outputs.into_iter().map(value).collect()
    }

    /// PostgreSQL's `exprTypmod`. Other modifiers only describe how a value is represented.
    #[recursive::recursive]
    fn declared_type(&self, expr: &Expr) -> PgType {
        let agreed = |branches: &mut dyn Iterator<Item = &Expr>| {
            let is_same = branches.map(|expr| self.declared_type(expr)).all(|ty| ty == expr.ty);
            if is_same { expr.ty } else { expr.ty.without_modifier() }
        };
        match &expr.kind {
            _ if expr.ty == PgType::Unknown => PgType::Text,
            Kind::Column(col) => self.facts[col.index()].declared,
            Kind::Cast { .. } | Kind::Field(_) | Kind::Operand(..) => expr.ty,
            Kind::Collate(_) => self.declared_type(&expr.args[0]),
            Kind::Subquery(subquery) if subquery.value.ty == expr.ty => {
                self.declared_type(&subquery.value)
            }
            Kind::Call(call) if call.0.name == casts::FIT_NUMERIC => {
                let number =
                    |at: usize| expr.args[at].as_const().and_then(|value| value.int().ok());
                let digits =
                    [number(1), number(2)].map(|digits_given| digits_given.unwrap_or(i64::MAX));
                PgType::with_modifiers("numeric", &digits)
                    .ok()
                    .flatten()
                    .filter(|ty| ty.plain() == expr.ty)
                    .unwrap_or(expr.ty)
            }
            Kind::Coalesce => agreed(&mut expr.args.iter()),
            Kind::Call(function) if matches!(function.0.name, "greatest" | "least") => {
                agreed(&mut expr.args.iter())
            }
            Kind::Call(function)
                if matches!(function.0.name, "pg_subscript" | "pg_slice" | "pg_domain") =>
            {
                expr.ty
            }
            Kind::Case => agreed(&mut expr.args.iter().skip(1).step_by(2).chain(expr.args.last())),
            Kind::Let(_) => expr.args.last().map_or(expr.ty, |body| self.declared_type(body)),
            _ => expr.ty.without_modifier(),
        }
    }

    fn finish(
        self,
        body: Body,
        results: Option<Vec<OutColumn>>,
        keyed_by: Option<ObjectId>,
    ) -> SqlResult<Bound> {
        Ok(Bound {
            body,
            results,
            keyed_by,
            needs: self.needs(),
            viewer: self.purpose.viewer.filter(|_| self.is_for_viewer),
            ctes: self.ctes,
            writes: self.writes,
            columns: self.columns,
            // A parameter that nothing has given a type is text.
            params: self.params.iter().map(|ty| ty.unwrap_or(PgType::Text)).collect(),
            param_domains: self.param_domains,
            reads: self.reads,
            locks: self.locks,
            current_of: self.current_of,
            has_moments: self.has_moments,
            waits: self.waits,
            shows_statistics: self.shows_statistics,
            calls: self.calls,
            inputs: self.inputs,
            procedure: None,
            leases: self.leases.unwrap_or_default(),
        })
    }

    /// A new column of the current query level.
    fn new_column(&mut self, name: &str, ty: PgType) -> Col {
        let col = Col(u32::try_from(self.columns.len()).expect("a text has fewer names"));
        self.columns.push(ColumnInfo {
            name: name.to_owned(),
            ty: Expr::null(ty).ty,
            domain: None,
        });
        let level = self.levels.len().saturating_sub(1);
        let collation = self.result_collation(ty, &[]);
        self.facts.push(Facts {
            level,
            declared: ty.without_modifier(),
            origin: (0, 0),
            merges: Cols::new(),
            is_collated: false,
            is_indeterminate: false,
            has_versions: false,
            may_have_domain: true,
            collation,
        });
        col
    }

    /// A new column that holds the value of an expression.
    fn column_for(&mut self, name: &str, expr: &Expr) -> Col {
        let col = self.new_column(name, expr.ty);
        let origin = expr.as_column().map_or((0, 0), |col| self.facts[col.index()].origin);
        let declared = self.declared_type(expr);
        self.columns[col.index()].domain = self.domain_of(expr);
        let derived = self.collation_of(expr);
        let is_indeterminate = self.is_indeterminate(expr);
        self.facts[col.index()].has_versions = self.has_versions(expr);
        self.facts[col.index()].may_have_domain = self.may_have_domain(expr);
        let facts = &mut self.facts[col.index()];
        facts.collation = derived.of_column();
        facts.is_collated = derived.origin == quorate_types::collation::Origin::Explicit;
        facts.is_indeterminate = is_indeterminate;
        (facts.declared, facts.origin) = (declared, origin);
        col
    }

    /// A new column for the result of a function of some operands.
    fn result_column(&mut self, name: &str, ty: PgType, operands: &[Expr]) -> Col {
        let col = self.new_column(name, ty);
        self.facts[col.index()].collation = self.result_collation(ty, operands);
        self.facts[col.index()].has_versions =
            name != "count" && operands.iter().any(|operand| self.has_versions(operand));
        col
    }

    fn column(&self, col: Col) -> Expr {
        Expr::column(col, self.columns[col.index()].ty)
    }
}
