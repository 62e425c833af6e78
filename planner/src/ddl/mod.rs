//! What a change of the catalog needs the binder for.
//!
//! This module settles defaults, conditions and index expressions before the change is made, and
//! `texts` gives them their stored form; `bounds` does so for partitions and `views` for queries.
//! `renames` keeps stored texts up to date, and `conversion` and `old_bodies` resolve those of
//! earlier releases. [`validate`] and [`backfill`] work on the rows that a table already has.
//! [`locks`] finds the locks that a change needs.

pub mod backfill;
mod bounds;
mod conversion;
pub mod locks;
mod new_texts;
mod old_bodies;
mod policies;
pub mod reindex;
mod renames;
pub(crate) mod routines;
mod texts;
pub mod validate;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_bind::resolve::Resolver;
use quorate_bind::tree::Expr;
use quorate_bind::{Binder, Context, Definition, Purpose};
use quorate_catalog::after::{after, finished};
use quorate_catalog::alter_table::drop_column;
use quorate_catalog::databases::kept_in;
use quorate_catalog::expressions::columns_of;
use quorate_catalog::indexes::NewIndex;
use quorate_catalog::named::Path;
use quorate_catalog::operations::{Alteration, CatalogChange};
use quorate_catalog::privileges::check_needs;
use quorate_catalog::routines::Volatility;
use quorate_catalog::routines::changes::RoutineOp;
use quorate_catalog::texts::Role;
use quorate_catalog::triggers::{TriggerAction, TriggerOp};
use quorate_catalog::type_ddl::{NewKind, TypeAlteration};
use quorate_catalog::{
    CatalogSnapshot, ColumnDef, DdlOp, DefaultExpr, NewColumn, ObjectId, TableDef, Work, codec,
    expressions,
};
use quorate_functions::REGISTRY;
use quorate_proto::Timestamp;
use quorate_rows::plan::simplify;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::value::value_bytes;
use quorate_types::{PgType, full_name};
use sqlparser::ast;
use std::ops::ControlFlow;

use self::backfill::Copying;
use self::bounds::settle_bound;
use crate::infoschema::System;

/// What the expressions of a definition are bound in.
#[derive(Clone, Copy)]
pub(crate) struct Build<'a> {
    pub catalog: &'a Arc<CatalogSnapshot>,
    pub path: &'a Path,
    pub database: &'a str,
    /// The role that has written the texts; `None` for stored ones.
    pub author: Option<ObjectId>,
}

impl<'a> Build<'a> {
    /// For texts that are stored already.
    pub fn stored(catalog: &'a Arc<CatalogSnapshot>, path: &'a Path, database: &'a str) -> Self {
        Self { catalog, path, database, author: None }
    }

    pub fn binder(&self, purpose: Purpose, params: Vec<Option<PgType>>) -> Binder<'a> {
        let Self { catalog, path, database, .. } = *self;
        Binder::new(Context { catalog, path, database, system: &System }, purpose, params)
    }

    fn plain(&self) -> Binder<'a> {
        self.binder(Purpose::default(), Vec::new())
    }

    pub fn resolver(&self) -> Resolver<'a> {
        let Self { catalog, path, database, author } = *self;
        let context = Context { catalog, path, database, system: &System };
        Resolver { context, renamed: None, simplify: &simplify, author, variables: None }
    }

    /// Checks that the author may execute the functions of a definition.
    fn check_calls<T>(&self, definition: &Definition<T>) -> SqlResult<()> {
        self.author.map_or(Ok(()), |author| check_needs(self.catalog, author, &definition.needs))
    }

    /// The same with another catalog.
    fn of<'b>(&self, catalog: &'b Arc<CatalogSnapshot>) -> Build<'b>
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

    /// The type of an expression over a table's rows that must be immutable.
    fn type_of(
        &self,
        table: &TableDef,
        (sql, place): (&str, &'static str),
        not_immutable: &str,
    ) -> SqlResult<PgType> {
        let own = self.plain().over_row(table, &[(sql, None)], place)?;
        let value = &own.bound.1[0];
        if own.has_moments || value.volatility() != Volatility::Immutable {
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, not_immutable));
        }
        Ok(value.ty)
    }
}

const INDEX: &str = "index expressions";
const NOT_IMMUTABLE: &str = "functions in index expression must be marked IMMUTABLE";

/// The whole effect of a statement on a catalog: [`DdlOp::apply`], and the definitions that name
/// what it renames.
pub fn apply(
    op: &DdlOp,
    catalog: &CatalogSnapshot,
    ids: &mut dyn FnMut() -> u64,
    now: Timestamp,
) -> SqlResult<CatalogChange> {
    let mut change = op.apply(catalog, ids, now)?;
    match op {
        // Queries see the columns of a table that is copied only when the copy is complete.
        DdlOp::Finish(work)
            if catalog.table_by_id(work.table()).is_some_and(|table| table.is_copied()) =>
        {
            let seen = Arc::new(catalog.clone()).around(work.table());
            let mut finishing = op.apply(&seen, ids, now)?;
            let known = finishing.writes.len();
            renames::follow(&seen, &mut finishing)?;
            let home = seen.home().clone().filter(|_| catalog.home().is_none());
            change.writes.extend(kept_in(&home, finishing.writes.split_off(known))?);
        }
        DdlOp::Convert => conversion::convert(catalog, &mut change)?,
        _ if op.is_of_all() => {}
        _ => {
            let notices = texts::settings_notices(&new_texts::new_texts(op, &change, catalog));
            change.notices.extend(notices);
            policies::protect_columns(op, catalog, &mut change)?;
            renames::follow(catalog, &mut change)?;
        }
    }
    Ok(change)
}

/// The same change with its defaults settled.
pub(crate) fn settle(op: &DdlOp, build: &Build<'_>) -> SqlResult<DdlOp> {
    let mut op = op.checked_against_partitions(build.catalog)?;
    match &mut op {
        DdlOp::CreateTable { name, columns, partition_of, .. } => {
            if let Some((parent, bound)) = partition_of.as_deref_mut() {
                settle_bound(bound, (parent, full_name::local(name)), build)?;
            }
            columns.iter_mut().try_for_each(|column| settle_column(column, build).map(drop))?;
        }
        DdlOp::CreateType { kind: NewKind::Domain { ty, default, checks, .. }, .. } => {
            let (ty, _) = ty.resolve(build.catalog)?;
            default
                .iter_mut()
                .try_for_each(|it| settle_default(it, "value", ty, build).map(drop))?;
            let role = Role::DomainCheck(ty);
            checks.iter_mut().try_for_each(|check| build.resolve(&mut check.sql, None, &role))?;
            return Ok(op);
        }
        DdlOp::AlterTable { table, alterations, .. } => {
            for alteration in alterations.iter_mut() {
                if let Alteration::Attach(parent, bound) = alteration {
                    settle_bound(bound, (parent, full_name::local(table)), build)?;
                }
            }
            let table = build.catalog.table(table).cloned();
            settle_alterations(alterations, table.as_deref(), build)?;
            if let Some(table) = table {
                *alterations = with_generated_columns(std::mem::take(alterations), &table);
                settle_dependents(alterations, &table, build)?;
            }
        }
        DdlOp::AlterType { name, alteration, .. } => settle_domain(name, alteration, build)?,
        DdlOp::AlterRelation { name, alterations, .. } => {
            if let ([Alteration::SetViewOptions(options)], Some(view)) =
                (&alterations[..], build.catalog.view(name))
            {
                views::check_options(build.catalog, options, (&view.sql, &view.reads))?;
            }
        }
        DdlOp::Policy(new) => return policies::settle(new, build).map(|()| op),
        DdlOp::Trigger(TriggerOp { table, action: TriggerAction::Create(new), .. }) => {
            if let Some((sql, table)) = new.def.condition.as_mut().zip(build.catalog.table(table)) {
                build.resolve(sql, Some(table), &Role::Trigger)?;
            }
            return Ok(op);
        }
        DdlOp::Routine(RoutineOp::Create(new)) => return routines::settle(new, build).map(|()| op),
        DdlOp::CreateIndex(new) => {
            // Without the table it is refused when it is done.
            if let Some(table) = build.catalog.table(&new.table).cloned() {
                settle_index(new, &table, build)?;
                new.check_classes(build.catalog, &table)?;
            }
            return Ok(op);
        }
        DdlOp::CreateOf(new) => {
            views::settle(new, build)?;
            views::check_options(build.catalog, &new.options, (&new.query.sql, &new.query.reads))?;
            if new.replace {
                views::refuse_circle(build.catalog, &new.name, &new.query.reads)?;
            }
            return Ok(op);
        }
        _ => return Ok(op),
    }
    settle_texts(op, build)
}

/// Resolves the expressions of a statement against the table that it makes or changes.
fn settle_texts(mut op: DdlOp, build: &Build<'_>) -> SqlResult<DdlOp> {
    let mut catalog = Arc::clone(build.catalog);
    for step in op.cascaded(build.catalog) {
        catalog = Arc::new(after(&catalog, &apply(&step, &catalog, &mut || 0, Timestamp::ZERO)?)?);
    }
    let build = build.of(&catalog);
    if let Some(table) = resulting_table(&op, &catalog)? {
        texts::of_table(&mut op, &table, &build)?;
        if let DdlOp::CreateTable { exclusions, .. } = &mut op {
            let mut indexes = exclusions.iter_mut().map(|new| &mut new.index);
            indexes.try_for_each(|index| settle_index_expressions(index, &table, &build))?;
        }
    }
    try_conditions(&op, &build)?;
    Ok(op)
}

/// Applies a statement with ids that no object has. `None` if it fails: that is reported when it is
/// executed, because the catalog may be another one then.
fn trial(
    apply: impl FnOnce(&mut dyn FnMut() -> u64) -> SqlResult<CatalogChange>,
) -> Option<CatalogChange> {
    apply(&mut unused_ids()).ok()
}

/// No object has an id from this one on.
pub const FIRST_UNUSED_ID: u64 = 1 << 32;

/// A source of ids that no object has.
fn unused_ids() -> impl FnMut() -> u64 {
    let mut unused = FIRST_UNUSED_ID..;
    move || unused.next().unwrap_or(u64::MAX)
}

/// The last version of a table that a change writes.
fn written_table(change: &CatalogChange, id: ObjectId) -> SqlResult<Option<TableDef>> {
    let write = change.writes.iter().rfind(|write| write.key == codec::table_key(id));
    write.and_then(|write| write.value.as_ref()).map(|def| codec::decode_table(def)).transpose()
}

/// The table that a `CREATE TABLE` or `ALTER TABLE` would give.
fn resulting_table(op: &DdlOp, catalog: &CatalogSnapshot) -> SqlResult<Option<TableDef>> {
    let (DdlOp::CreateTable { name, .. } | DdlOp::AlterTable { table: name, .. }) = op else {
        return Ok(None);
    };
    let Some(change) = trial(|ids| op.apply(catalog, ids, Timestamp::ZERO)) else {
        return Ok(None);
    };
    let id = catalog.table(name).map(|table| table.id).or(change.tables.first().copied());
    id.map_or(Ok(None), |id| written_table(&change, id))
}

fn settle_domain(name: &str, alteration: &mut TypeAlteration, build: &Build<'_>) -> SqlResult<()> {
    let Some(ty) = build.catalog.user_type(name).map(|def| def.ty()) else { return Ok(()) };
    match alteration {
        TypeAlteration::SetDefault(Some(new)) => settle_default(new, "value", ty, build).map(drop),
        TypeAlteration::AddCheck(new) => build.resolve(&mut new.sql, None, &Role::DomainCheck(ty)),
        _ => Ok(()),
    }
}

/// The alterations, with the generated columns that `DROP COLUMN … CASCADE` takes along.
fn with_generated_columns(alterations: Vec<Alteration>, table: &TableDef) -> Vec<Alteration> {
    let mut all = Vec::new();
    for alteration in alterations {
        if let Alteration::DropColumn { name, cascade: Some(_), .. } = &alteration {
            let reads_it = |sql: &String| columns_of(sql).contains(name);
            for column in table.columns.iter().filter(|it| it.generated.iter().any(reads_it)) {
                let (name, cascade) = (column.name.clone(), Some(Vec::new()));
                all.push(Alteration::DropColumn { name, if_exists: true, cascade });
            }
        }
        all.push(alteration);
    }
    all
}

/// Finds the views that go with dropped columns, and the new types of expressions in indexes.
fn settle_dependents(
    alterations: &mut Vec<Alteration>,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    let (mut retyped, mut defaults) = (table.clone(), Vec::new());
    let place = |name: &str| table.position(table.column_named(name)?.id);
    for alteration in alterations.iter_mut() {
        match alteration {
            Alteration::DropColumn { name, cascade: Some(views), .. } => {
                let mut change = CatalogChange::default();
                let mut left = table.clone();
                // Earlier alterations drop the generated columns that read this one.
                left.columns.iter_mut().for_each(|column| column.generated = None);
                drop_column(build.catalog, &mut left, name, true, &mut change)?;
                change.writes.push(codec::put_table(&left)?);
                renames::follow(build.catalog, &mut change)?;
                let broken = views::broken_by(&change, build)?;
                *views = broken.iter().map(|view| view.name.clone()).collect();
            }
            Alteration::SetType(name, ty, using) if let Some(at) = place(name) => {
                retyped.columns[at].ty = ty.resolve(build.catalog)?.0;
                texts::of_conversion(using, retyped.columns[at].clone(), table, build)?;
            }
            // The statement decides the default itself.
            Alteration::SetDefault(name, _) if let Some(at) = place(name) => {
                defaults.push(at);
            }
            _ => {}
        }
    }
    if retyped == *table {
        return Ok(());
    }
    defaults.into_iter().for_each(|at| retyped.columns[at].default = None);
    alterations.extend(texts::after_retyping(&mut retyped, table, build)?);
    for part in &retyped.computed {
        let ty = build.type_of(&retyped, (&part.name, INDEX), NOT_IMMUTABLE)?;
        if ty != part.ty && table.partitioning.is_some() {
            return Err(SqlError::unsupported("another type in the index of a partitioned table"));
        }
        alterations.extend((ty != part.ty).then_some(Alteration::RetypeExpression(part.id, ty)));
    }
    Ok(())
}

/// Defaults of columns that are added or get another one.
fn settle_alterations(
    alterations: &mut [Alteration],
    table: Option<&TableDef>,
    build: &Build<'_>,
) -> SqlResult<()> {
    // Types change before defaults do, wherever they stand.
    let retyped = |alteration: &Alteration| match alteration {
        Alteration::SetType(name, ty, _) => Some((name.clone(), ty.resolve(build.catalog).ok()?.0)),
        _ => None,
    };
    let retyped: BTreeMap<String, PgType> = alterations.iter().filter_map(retyped).collect();
    for alteration in alterations {
        match alteration {
            Alteration::AddColumn { column, value, computed, .. } => {
                *value = settle_column(column, build)?;
                // The default is evaluated for the rows that are there.
                if let Some(default) = column.default.clone() {
                    let target =
                        texts::column_of(&column.name, column.ty.resolve(build.catalog)?.0);
                    let target = ColumnDef { default: Some(default), ..target };
                    build.check_calls(&build.plain().default(&target)?)?;
                }
                let default = column.default.as_ref();
                *computed = default.is_some_and(|own| changes_each_time(&own.sql, build.catalog));
            }
            Alteration::SetDefault(name, Some(default)) => {
                let found = table.and_then(|table| table.column_named(name));
                let Some(found) = found else { continue };
                let ty = retyped.get(name).copied().unwrap_or(found.ty);
                settle_default(default, name, ty, build)?;
            }
            Alteration::AddExclusion(new) if let Some(table) = table => {
                settle_index_expressions(&mut new.index, table, build)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Finds out the types of the expressions of an index.
fn settle_index(new: &mut NewIndex, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    match settle_index_expressions(new, table, build) {
        // An index on a function that Quorate lacks is recorded, so that a schema still loads.
        Err(error)
            if error.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE
                && new.inverted.take().is_some() =>
        {
            Ok(())
        }
        other => other,
    }
}

fn settle_index_expressions(
    new: &mut NewIndex,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    const PREDICATE: &str = "functions in index predicate must be marked IMMUTABLE";
    for part in &mut new.parts {
        part.drop_idle_collation(build.catalog, table)?;
    }
    if new.noted.is_none() || new.inverted.is_some() {
        texts::of_index(new, table, build)?;
    }
    let condition = new.predicate.as_ref().map(|own| own.sql.clone());
    for expression in new.expressions() {
        let is_condition = condition.as_ref() == Some(&expression.sql);
        let message = if is_condition { PREDICATE } else { NOT_IMMUTABLE };
        let ty = build.type_of(
            table,
            (&expression.sql, if is_condition { "index predicates" } else { INDEX }),
            message,
        )?;
        if is_condition && ty != PgType::Bool {
            let message =
                format!("argument of WHERE must be type boolean, not type {}", ty.sql_name());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        expression.ty = Some(ty);
    }
    Ok(())
}

/// Settles the default of a column; its value in rows that are there already, if that is known.
fn settle_column(column: &mut NewColumn, build: &Build<'_>) -> SqlResult<Option<Vec<u8>>> {
    let (ty, _) = column.ty.resolve(build.catalog)?;
    let Some(default) = &mut column.default else { return Ok(None) };
    let expr = settle_default(default, &column.name, ty, build)?;
    let Some(value) = expr.as_const().filter(|value| !value.is_null()) else { return Ok(None) };
    let mut bytes = Vec::new();
    value_bytes(value, ty, &mut bytes)?;
    Ok(Some(bytes))
}

/// Gives a default its stored form, and returns its value as far as that is constant.
fn settle_default(
    default: &mut DefaultExpr,
    column: &str,
    ty: PgType,
    build: &Build<'_>,
) -> SqlResult<Expr> {
    let column = texts::column_of(column, ty);
    build.resolve(&mut default.sql, None, &Role::Default(column.clone()))?;
    build.default_of(&ColumnDef { default: Some(default.clone()), ..column })
}

/// Plans the conditions that the tables of a change would have.
fn try_conditions(op: &DdlOp, build: &Build<'_>) -> SqlResult<()> {
    let Some(change) = trial(|ids| apply(op, build.catalog, ids, Timestamp::ZERO)) else {
        return Ok(());
    };
    if let DdlOp::AlterTable { table: name, .. }
    | DdlOp::AlterRelation { name, .. }
    | DdlOp::AlterType { name, .. } = op
        && let Some(view) = views::broken_by(&change, build)?.first()
    {
        let retypes = |alteration: &Alteration| matches!(alteration, Alteration::SetType(..));
        if matches!(op, DdlOp::AlterTable { alterations, .. } if alterations.iter().any(retypes)) {
            let message = "cannot alter type of a column used by a view or rule";
            let detail = format!("view {} depends on it", view.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        return Err(views::in_the_way(&format!("alter {name} like this"), view));
    }
    if let DdlOp::AlterType { .. } = op {
        // Conditions are planned with the types of the catalog before.
        return Ok(());
    }
    for id in &change.tables {
        if let Some(table) = written_table(&change, *id)? {
            // A definition of an earlier release that has lost its meaning blocks no other change.
            let before = build.catalog.table_by_id(*id);
            if before.is_none_or(|before| build.plain().table(before).is_ok()) {
                check_generated(build, &table)?;
                let table = Arc::new(table.clone());
                if let Err(error) = build.plain().table(&table) {
                    // Its texts may have the new name of a relation.
                    let changed = Arc::new(after(build.catalog, &change)?);
                    build.of(&changed).plain().table(&table).map_err(|_| error)?;
                }
            }
            if table.is_copied() {
                let begun = after(build.catalog, &change)?;
                let done = Arc::new(finished(&begun, Work::Table(table.id), Timestamp::ZERO)?);
                let gone = || SqlError::internal("the table is gone");
                let finished = done.table_by_id(table.id).ok_or_else(gone)?;
                let copying = Copying::plan(&build.of(&done), &table, finished)?;
                build.author.map_or(Ok(()), |author| copying.check_calls(author))?;
            }
        }
    }
    Ok(())
}

/// Generated columns are computed of others that are not.
fn check_generated(build: &Build<'_>, table: &TableDef) -> SqlResult<()> {
    for column in &table.columns {
        let Some(sql) = &column.generated else { continue };
        let refused =
            |message: String| Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        let of = |name: &String| table.column_named(name).filter(|c| c.generated.is_some());
        if let Some(other) = expressions::columns_of(sql).iter().find_map(of) {
            let name = &other.name;
            let message =
                format!("cannot use generated column \"{name}\" in column generation expression");
            return refused(message);
        }
        if column.default.is_some() {
            let (name, of) = (&column.name, &table.name);
            let message = format!(
                "both default and generation expression specified for column \"{name}\" of table \
                 \"{of}\""
            );
            return Err(SqlError::syntax(message));
        }
        build.type_of(
            table,
            (sql, "column generation expressions"),
            "generation expression is not immutable",
        )?;
    }
    Ok(())
}

/// A default of a new column that has to be computed for the rows that are there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenDefault {
    /// The expression.
    pub sql: String,
    /// What it is brought to.
    pub ty: PgType,
}

/// The defaults of new columns that are no constants, in their order.
///
/// # Errors
/// A type that is gone.
pub fn open_defaults(op: &DdlOp, catalog: &CatalogSnapshot) -> SqlResult<Vec<OpenDefault>> {
    let mut open = Vec::new();
    for (column, value) in new_columns(op) {
        let Some(default) = column.default.as_ref().filter(|_| value.is_none()) else { continue };
        if default.sql.eq_ignore_ascii_case("null") {
            continue;
        }
        if changes_each_time(&default.sql, catalog) {
            continue;
        }
        let (ty, _) = column.ty.resolve(catalog)?;
        open.push(OpenDefault { sql: default.sql.clone(), ty });
    }
    Ok(open)
}

fn new_columns(op: &DdlOp) -> impl Iterator<Item = (&NewColumn, &Option<Vec<u8>>)> {
    let alterations = match op {
        DdlOp::AlterTable { alterations, .. } => alterations.as_slice(),
        _ => &[],
    };
    alterations.iter().filter_map(|alteration| match alteration {
        Alteration::AddColumn { column, value, .. } => Some((column, value)),
        _ => None,
    })
}

/// The change with the values of its open defaults, in their order; `None` for NULL.
///
/// # Errors
/// A value that is none of its type.
pub fn with_values(mut op: DdlOp, values: Vec<(PgType, Datum<'static>)>) -> SqlResult<DdlOp> {
    let mut values = values.into_iter();
    let DdlOp::AlterTable { alterations, .. } = &mut op else { return Ok(op) };
    for alteration in alterations {
        let Alteration::AddColumn { column, value, computed: false, .. } = alteration else {
            continue;
        };
        let open = column.default.as_ref().is_some_and(|d| !d.sql.eq_ignore_ascii_case("null"));
        if value.is_some() || !open {
            continue;
        }
        let Some((ty, computed)) = values.next() else { break };
        if !computed.is_null() {
            let mut bytes = Vec::new();
            value_bytes(&computed, ty, &mut bytes)?;
            *value = Some(bytes);
        }
    }
    Ok(op)
}

fn changes_each_time(sql: &str, catalog: &CatalogSnapshot) -> bool {
    let mut routines = catalog.named_in(sql).into_iter().filter_map(|id| catalog.routine_by_id(id));
    if routines.any(|def| def.properties.volatility == Volatility::Volatile) {
        return true;
    }
    let Ok(expr) = expressions::parse(sql) else { return true };
    let volatile = walk::expressions(&expr, |part| match part {
        ast::Expr::Function(call)
            if REGISTRY.is_evaluated_each_time(&call.name.to_string().to_lowercase()) =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    volatile.is_break()
}
