//! Binds the texts of a statement in the session that issues it.

use std::sync::Arc;

use quorate_bind::resolve::Resolver;
use quorate_bind::tree::{Expr, Kind};
use quorate_bind::{Binder, Context, Definition, Purpose, SystemTables};
use quorate_catalog::databases::MAIN;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::names::Path;
use quorate_catalog::roles::privileges::check_needs;
use quorate_catalog::routines::Volatility;
use quorate_catalog::{CatalogSnapshot, ColumnDef, DefaultExpr, ObjectId, TableDef};
use quorate_rows::plan::simplify;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::listed::{ListedAction, ListedOp};
use crate::statement::DdlOp;
use crate::tables::TableOp;
use crate::texts;
use crate::types::TypeOp;

/// What the expressions of a definition are bound in.
#[derive(Clone, Copy)]
pub struct Build<'a> {
    /// The catalog.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// The search path.
    pub path: &'a Path,
    /// `current_database()`
    pub database: &'a str,
    /// The tables of `pg_catalog`.
    pub system: &'a dyn SystemTables,
    /// The role that has written the texts; `None` for stored ones.
    pub author: Option<ObjectId>,
    /// What a literal such as `'now'` means in the author's texts, in microseconds since 1970.
    pub now_us: Option<i64>,
}

impl<'a> Build<'a> {
    /// For texts that are stored already.
    pub fn stored(
        catalog: &'a Arc<CatalogSnapshot>,
        path: &'a Path,
        system: &'a dyn SystemTables,
    ) -> Self {
        let database = catalog.home().as_deref().unwrap_or(MAIN);
        Self { catalog, path, database, system, author: None, now_us: None }
    }

    fn context(&self) -> Context<'a> {
        let Self { catalog, path, database, system, .. } = *self;
        Context { catalog, path, database, system }
    }

    /// A binder for a statement with these parameters.
    pub fn binder(&self, purpose: Purpose, params: Vec<Option<PgType>>) -> Binder<'a> {
        Binder::new(self.context(), purpose, params)
    }

    /// A binder for a text of a definition.
    pub fn plain(&self) -> Binder<'a> {
        self.binder(Purpose::default(), Vec::new())
    }

    /// What gives texts their stored form.
    pub fn resolver(&self) -> Resolver<'a> {
        let context = self.context();
        let Self { author, now_us, .. } = *self;
        Resolver { context, renamed: None, simplify: &simplify, author, now_us, variables: None }
    }

    /// Checks that the author may execute the functions of a definition.
    pub(crate) fn check_calls<T>(&self, definition: &Definition<T>) -> SqlResult<()> {
        self.author.map_or(Ok(()), |author| check_needs(self.catalog, author, &definition.needs))
    }

    /// The same with another catalog.
    pub(crate) fn of<'b>(&self, catalog: &'b Arc<CatalogSnapshot>) -> Build<'b>
    where
        'a: 'b,
    {
        Build { catalog, ..*self }
    }

    /// A column's default, computed as far as it is constant.
    fn default_of(&self, column: &ColumnDef) -> SqlResult<Expr> {
        let mut value = self.plain().default(column)?.bound;
        let mut folded = value.clone();
        // PostgreSQL raises the errors of a default when a row needs it.
        if simplify(&mut folded).is_ok() {
            value = folded;
        }
        Ok(value)
    }

    /// Whether two texts are the same expression over a table's rows, however they are spelled.
    pub(crate) fn means_alike(&self, table: &TableDef, a: &str, b: &str) -> bool {
        let both = || self.plain().over_row(table, &[(a, None), (b, None)], INDEX);
        a == b || both().is_ok_and(|both| both.bound.1[0] == both.bound.1[1])
    }

    /// The type of an expression over a table's rows that must be immutable.
    pub(crate) fn type_of(
        &self,
        table: &TableDef,
        (sql, place): (&str, &'static str),
        not_immutable: &str,
    ) -> SqlResult<PgType> {
        let definition = self.plain().over_row(table, &[(sql, None)], place)?;
        let value = &definition.bound.1[0];
        if definition.has_moments || value.volatility() != Volatility::Immutable {
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, not_immutable));
        }
        Ok(value.ty)
    }
}

pub(crate) const INDEX: &str = "index expressions";

pub(crate) const NOT_IMMUTABLE: &str = "functions in index expression must be marked IMMUTABLE";

/// Gives a default its stored form, and returns its value as far as that is constant.
pub(crate) fn settle_default(
    default: &mut DefaultExpr,
    column: &str,
    ty: PgType,
    build: &Build<'_>,
) -> SqlResult<Expr> {
    let column = texts::column_of(column, ty);
    build.resolve(&mut default.sql, None, &Role::Default(column.clone()))?;
    build.default_of(&ColumnDef { default: Some(default.clone()), ..column })
}

impl DdlOp {
    /// The statement with its texts in their stored form, and with what the binder has found.
    pub fn bind(&self, build: &Build<'_>) -> SqlResult<Self> {
        let mut op = self.checked_against_partitions(build.catalog)?;
        op.check_allowed(build)?;
        match &mut op {
            Self::Table(op) => op.bind(build),
            Self::Index(op) => op.bind(build),
            Self::View(op) => op.bind(build),
            Self::Type(op) => op.bind(build),
            Self::Routine(op) => op.bind(build),
            Self::Trigger(op) => op.bind(build),
            Self::Policy(op) => op.bind(build),
            Self::Extension(op) => {
                op.bind(build);
                Ok(())
            }
            Self::Listed(ListedOp { action: ListedAction::Publish(change), .. }) => {
                change.add_children(build.catalog);
                change.bind_filters(build.catalog, |sql, table| bind_filter(sql, table, build))
            }
            _ => Ok(()),
        }?;
        match op {
            Self::Table(TableOp::Create { .. } | TableOp::Alter { .. })
                if op.concerns_inheritance(build.catalog) =>
            {
                op.bound_with_relatives(self, build)
            }
            Self::Table(
                TableOp::Create { .. } | TableOp::Alter { .. } | TableOp::AlterRelation { .. },
            )
            | Self::Type(TypeOp::Alter { .. }) => op.bound_to_result(build),
            _ => Ok(op),
        }
    }
}

/// Gives a row filter its stored form. The stream computes it without a session.
fn bind_filter(sql: &mut String, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    build.resolve(sql, Some(table), &Role::Predicate).map_err(|mut error| {
        error.message = error.message.replace(Role::Predicate.place(), "publication WHERE");
        error
    })?;
    let bound = build.plain().over_row(table, &[(sql, None)], "publication WHERE")?;
    let is_of_a_user =
        |part: &Expr| matches!(part.kind, Kind::Routine(_)) || part.ty.is_of_a_user();
    let condition = &bound.bound.1[0];
    if condition.ty != PgType::Bool {
        let ty = condition.ty.sql_name();
        let message = format!("argument of PUBLICATION WHERE must be type boolean, not type {ty}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let mut named = build.catalog.named_in(sql).into_iter();
    let detail = if bound.has_moments || condition.volatility() != Volatility::Immutable {
        "Mutable functions are not allowed."
    } else if condition.contains(&is_of_a_user)
        || named.any(|id| build.catalog.listed_by_id(id).is_none())
    {
        "User-defined functions, types and collations are not allowed."
    } else {
        return Ok(());
    };
    let message = "invalid publication WHERE expression";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
}
