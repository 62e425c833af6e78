//! Binds the defaults and conditions of tables, and tries the result.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{self, columns_of, parse, quoted, with_settings_parts};
use quorate_catalog::names::public_alone;
use quorate_catalog::partitions::key_sql;
use quorate_catalog::routines::Volatility;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, DefaultExpr, ObjectId, Referrer, TableDef,
};
use quorate_functions::REGISTRY;
use quorate_proto::Timestamp;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::value::value_bytes;
use quorate_types::{FormatSettings, PgType, style};
use sqlparser::ast;

use super::alter::drop_column;
use super::copying::CopyPlan;
use super::work::finished;
use super::{Alteration, NewColumn, TableOp};
use crate::apply::trial;
use crate::bind::{Build, INDEX, NOT_IMMUTABLE, settle_default};
use crate::indexes::bind::settle_index_expressions;
use crate::partitions::bind::settle_bound;
use crate::statement::DdlOp;
use crate::types::TypeOp;
use crate::{renames, texts, views};

impl TableOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        match self {
            Self::Create { name, columns, partition_of, .. } => {
                if let Some((parent, bound)) = partition_of.as_deref_mut() {
                    settle_bound(bound, (parent, name.local()), build)?;
                }
                columns.iter_mut().try_for_each(|column| settle_column(column, build).map(drop))
            }
            Self::Alter { table: name, alterations, .. }
            | Self::AlterRelation { name, alterations, .. }
                if let Some(view) = build.catalog.view(name)
                    && alterations.iter().any(|one| matches!(one, Alteration::SetDefault(..))) =>
            {
                settle_alterations(alterations, Some(&view.as_table()), build)
            }
            Self::Alter { table, alterations, .. } => {
                for alteration in alterations.iter_mut() {
                    if let Alteration::Attach(parent, bound) = alteration {
                        settle_bound(bound, (parent, table.local()), build)?;
                    }
                }
                let table = build.catalog.table(table);
                settle_alterations(alterations, table.map(AsRef::as_ref), build)?;
                let Some(table) = table else { return Ok(()) };
                *alterations = with_generated_columns(std::mem::take(alterations), table);
                settle_dependents(alterations, table, build)
            }
            Self::SetOptions { table, options, .. }
                if let Some(table) = build.catalog.table(table) =>
            {
                options.expiry.bind(table, build)
            }
            Self::AlterRelation { name, alterations, .. }
                if let [Alteration::SetViewOptions(options)] = &alterations[..]
                    && let Some(view) = build.catalog.view(name) =>
            {
                views::bind::check_options(build.catalog, options, (&view.sql, &view.reads))
            }
            _ => Ok(()),
        }
    }
}

/// Resolves the expressions over rows that a statement gives a table. `table` is the result of the
/// statement.
fn resolve_expressions(op: &mut DdlOp, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    let mut columns = Vec::new();
    let mut checks = Vec::new();
    let mut keys = Vec::new();
    match op {
        DdlOp::Table(TableOp::Create {
            columns: new,
            checks: conditions,
            partitioning,
            options,
            ..
        }) => {
            // `IF NOT EXISTS` may have skipped the table.
            if build.catalog.table_by_id(table.id).is_none() {
                options.expiry.bind(table, build)?;
            }
            columns.extend(new);
            checks.extend(conditions);
            keys.extend(partitioning.iter_mut().flat_map(|by| &mut by.keys));
        }
        DdlOp::Table(TableOp::Alter { alterations, .. }) => {
            for alteration in alterations {
                match alteration {
                    Alteration::AddColumn { column, .. } => columns.push(column),
                    Alteration::AddCheck(check, _) => checks.push(check),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    // `IF NOT EXISTS` may have skipped a column with its constraints.
    let is_stored = |sql: &str| table.texts().iter().any(|text| text == sql);
    for column in columns {
        if let Some((sql, def)) = column.generated.as_mut().zip(table.column_named(&column.name))
            && is_stored(sql)
        {
            build.resolve(sql, Some(table), &Role::Generated(def.clone()))?;
        }
    }
    for check in checks.into_iter().filter(|check| is_stored(&check.sql)) {
        build.resolve(&mut check.sql, Some(table), &Role::Check)?;
    }
    for key in keys.into_iter().filter(|key| !key.starts_with('"')) {
        // Under a locale, a range of a plain column has the order that the column has declared.
        let keeps_order = |(column, collation): &(&str, QualifiedName)| {
            let Some(column) = table.column_named(column) else { return true };
            let is_bytewise = quorate_catalog::collations::bytewise(collation).is_some();
            table.bound_type(column.ty, is_bytewise)
                == table.bound_type(column.ty, column.is_bytewise())
        };
        if let Some((column, _)) = build.catalog.idly_collated(table, key)?.filter(keeps_order) {
            *key = quoted(column);
            continue;
        }
        build.resolve(key, Some(table), &Role::PartitionKey)?;
        *key = key_sql(&parse(key)?);
    }
    Ok(())
}

/// Resolves the conversion of a column to a new type. Rows are copied in the background, so a
/// conversion that depends on settings gets those of the session.
fn resolve_conversion(
    using: &mut Option<String>,
    column: ColumnDef,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    let mut sql = using.clone().unwrap_or_else(|| quoted(&column.name));
    match build.resolve(&mut sql, Some(table), &Role::Fill(column)) {
        Err(error) if error.sqlstate == SqlState::INSUFFICIENT_PRIVILEGE => return Err(error),
        // The copy would not apply the cast of a user.
        Err(error)
            if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED
                && build.catalog.casts().next().is_some() =>
        {
            return Err(error.with_hint("Write the conversion out: USING column::type."));
        }
        // Other errors are reported when the copy is planned.
        Err(_) => return Ok(()),
        Ok(()) => {}
    }
    if using.is_some() || parse(&sql).is_ok_and(|expr| with_settings_parts(&expr).is_some()) {
        *using = Some(sql);
    }
    Ok(())
}

/// Repairs the expressions that the new types of some columns do not suit, in `retyped` and by the
/// alterations that are returned.
fn after_retyping(
    retyped: &mut TableDef,
    before: &TableDef,
    build: &Build<'_>,
) -> SqlResult<Vec<Alteration>> {
    let scope = retyped.clone();
    let mut alterations = Vec::new();
    let is_retyped = |name: &String| {
        scope.column_named(name).map(|new| new.ty) != before.column_named(name).map(|old| old.ty)
    };
    let build = Build { path: &public_alone(), author: None, ..*build };
    let mut repair = |sql: &str, role: &Role| {
        let is_affected = match role {
            Role::Default(column) => is_retyped(&column.name),
            Role::Check | Role::IndexPart => columns_of(sql).iter().any(is_retyped),
            _ => false,
        };
        if !is_affected || build.resolver().expression(sql, Some(&scope), role).is_ok() {
            return Ok(None);
        }
        let repaired = build.repaired(sql, Some(&scope), role);
        alterations.extend(repaired.clone().map(|new| match role {
            Role::Default(column) => {
                Alteration::SetDefault(column.name.clone(), Some(DefaultExpr { sql: new }))
            }
            _ => Alteration::Rewrite(sql.to_owned(), new),
        }));
        Ok(repaired)
    };
    style::with(FormatSettings::default(), || retyped.rewrite(&mut repair))?;
    Ok(alterations)
}

impl DdlOp {
    /// Resolves the expressions of a statement against the table that it makes or changes.
    pub(crate) fn bound_to_result(mut self, build: &Build<'_>) -> SqlResult<DdlOp> {
        let mut catalog = Arc::clone(build.catalog);
        for step in self.cascaded(build.catalog) {
            catalog = Arc::new(after(
                &catalog,
                &step.apply(&catalog, build.system, &mut || 0, Timestamp::ZERO)?,
            )?);
        }
        let build = build.of(&catalog);
        let result = resulting_table(&self, &catalog)?;
        bind_later_expiry(&mut self, result.as_ref(), &build)?;
        if let Some(table) = result {
            resolve_expressions(&mut self, &table, &build)?;
            if let DdlOp::Table(TableOp::Create { exclusions, .. }) = &mut self {
                let mut indexes = exclusions.iter_mut().map(|new| &mut new.index);
                indexes.try_for_each(|index| settle_index_expressions(index, &table, &build))?;
            }
        }
        try_conditions(&self, &build)?;
        Ok(self)
    }
}

/// Binds an expiry that follows other alterations, which have this result.
fn bind_later_expiry(
    op: &mut DdlOp,
    result: Option<&TableDef>,
    build: &Build<'_>,
) -> SqlResult<()> {
    let (DdlOp::Table(TableOp::Alter { alterations, .. })
    | DdlOp::Table(TableOp::AlterRelation { alterations, .. })) = op
    else {
        return Ok(());
    };
    for alteration in alterations {
        if let Alteration::Then(op) = alteration
            && let DdlOp::Table(TableOp::SetOptions { table, options, .. }) = &mut **op
            && let Some(table) = result.or(build.catalog.table(table).map(AsRef::as_ref))
        {
            options.expiry.bind(table, build)?;
        }
    }
    Ok(())
}

/// The last version of a table that a change writes.
fn written_table(change: &CatalogChange, id: ObjectId) -> SqlResult<Option<TableDef>> {
    let write = change.writes.iter().rfind(|write| write.key == quorate_catalog::table_key(id));
    write
        .and_then(|write| write.value.as_ref())
        .map(|def| quorate_catalog::decode_table(def))
        .transpose()
}

/// The table that a `CREATE TABLE` or `ALTER TABLE` would give.
pub(crate) fn resulting_table(
    op: &DdlOp,
    catalog: &CatalogSnapshot,
) -> SqlResult<Option<TableDef>> {
    let (DdlOp::Table(TableOp::Create { name, .. })
    | DdlOp::Table(TableOp::Alter { table: name, .. })) = op
    else {
        return Ok(None);
    };
    let Some(change) = trial(|ids| op.direct_change(catalog, ids, Timestamp::ZERO)) else {
        return Ok(None);
    };
    let id = catalog.table(name).map(|table| table.id).or(change.tables.first().copied());
    id.map_or(Ok(None), |id| written_table(&change, id))
}

/// The alterations, with the generated columns that `DROP COLUMN … CASCADE` takes along.
pub(crate) fn with_generated_columns(
    alterations: Vec<Alteration>,
    table: &TableDef,
) -> Vec<Alteration> {
    let mut all = Vec::new();
    for alteration in alterations {
        if let Alteration::DropColumn { name, cascade: Some(_), .. } = &alteration {
            let reads_it = |sql: &String| columns_of(sql).contains(name);
            for column in
                table.columns.iter().filter(|column| column.generated.iter().any(reads_it))
            {
                let name = column.name.clone();
                let cascade = Some(Vec::new());
                all.push(Alteration::DropColumn { name, if_exists: true, cascade });
            }
        }
        all.push(alteration);
    }
    all
}

/// Finds the views that go with dropped columns, and the new types of expressions in indexes.
pub(crate) fn settle_dependents(
    alterations: &mut Vec<Alteration>,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    let mut retyped = table.clone();
    let mut defaults = Vec::new();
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
                renames::follow(build.catalog, build.system, &mut change)?;
                let broken = views::bind::broken_by(&change, build)?;
                *views = broken.iter().map(|view| view.name.clone()).collect();
            }
            Alteration::SetType(name, ty, using) if let Some(at) = place(name) => {
                retyped.columns[at].ty = ty.resolve(build.catalog)?.0;
                resolve_conversion(using, retyped.columns[at].clone(), table, build)?;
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
    alterations.extend(after_retyping(&mut retyped, table, build)?);
    if let Some(expiry) = &retyped.expiry {
        super::expiry::check(&expiry.sql, &retyped, build)?;
    }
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
pub(crate) fn settle_alterations(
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
                *computed = default.is_some_and(|expr| changes_each_time(&expr.sql, build.catalog));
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

/// Settles the default of a column; its value in rows that are there already, if that is known.
pub(crate) fn settle_column(
    column: &mut NewColumn,
    build: &Build<'_>,
) -> SqlResult<Option<Vec<u8>>> {
    let (ty, _) = column.ty.resolve(build.catalog)?;
    let Some(default) = &mut column.default else { return Ok(None) };
    let expr = settle_default(default, &column.name, ty, build)?;
    let Some(value) = expr.as_const().filter(|value| !value.is_null()) else { return Ok(None) };
    let mut bytes = Vec::new();
    value_bytes(value, ty, &mut bytes)?;
    Ok(Some(bytes))
}

/// Plans the conditions that the tables of a change would have.
pub(crate) fn try_conditions(op: &DdlOp, build: &Build<'_>) -> SqlResult<()> {
    let Some(change) = trial(|ids| op.apply(build.catalog, build.system, ids, Timestamp::ZERO))
    else {
        return Ok(());
    };
    if let DdlOp::Table(TableOp::Alter { table: name, .. })
    | DdlOp::Table(TableOp::AlterRelation { name, .. })
    | DdlOp::Type(TypeOp::Alter { name, .. }) = op
        && let Some(view) = views::bind::broken_by(&change, build)?.first()
    {
        let retypes = |alteration: &Alteration| matches!(alteration, Alteration::SetType(..));
        if let DdlOp::Table(TableOp::Alter { alterations, .. }) = op
            && alterations.iter().any(retypes)
        {
            let message = "cannot alter type of a column used by a view or rule";
            let detail = format!("view {} depends on it", view.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        return Err(views::bind::in_the_way(&format!("alter {name} like this"), view));
    }
    if let DdlOp::Type(TypeOp::Alter { .. }) = op {
        // Conditions are planned with the types of the catalog before.
        return Ok(());
    }
    for id in &change.tables {
        if let Some(table) = written_table(&change, *id)? {
            // A stored definition that has lost its meaning blocks no other change.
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
                let gone = || SqlError::internal("the table is gone");
                let work = table.alteration().ok_or_else(gone)?;
                let done = Arc::new(finished(&begun, work, Timestamp::ZERO)?);
                let finished = done.table_by_id(table.id).ok_or_else(gone)?;
                let copying = CopyPlan::new(&build.of(&done), &table, finished)?;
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
            let name = &column.name;
            let of = &table.name;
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
    let DdlOp::Table(TableOp::Alter { alterations, .. }) = op else { return Ok(open) };
    for alteration in alterations {
        let Alteration::AddColumn { column, value: None, .. } = alteration else { continue };
        let Some(default) = &column.default else { continue };
        if default.sql.eq_ignore_ascii_case("null") || changes_each_time(&default.sql, catalog) {
            continue;
        }
        let (ty, _) = column.ty.resolve(catalog)?;
        open.push(OpenDefault { sql: default.sql.clone(), ty });
    }
    Ok(open)
}

/// The change with the values of its open defaults, in their order; `None` for NULL.
///
/// # Errors
/// A value that is none of its type.
pub fn with_values(mut op: DdlOp, values: Vec<(PgType, Datum<'static>)>) -> SqlResult<DdlOp> {
    let mut values = values.into_iter();
    let DdlOp::Table(TableOp::Alter { alterations, .. }) = &mut op else { return Ok(op) };
    for alteration in alterations.iter_mut() {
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
    crate::inheritance::descent::share_values(alterations);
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
