//! What a `COPY` reads, and where its rows go.

use std::sync::Arc;

use quorate_bind::tree::{Body, Calls, OutColumn};
use quorate_catalog::expressions::quoted;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, TableDef};
use quorate_commands::copy::options::CopyOptions;
use quorate_commands::copy::{Copy, Of};
use quorate_functions::cast::keeps_value;
use quorate_rows::eval::cast;
use quorate_rows::guard::guarded;
use quorate_rows::{Demands, Executable, RowBuffer};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::relations::Named;
use quorate_types::{FormatSettings, PgType, style};

use super::object_names::ObjectNames;
use super::rows::RowMaker;
use crate::plan::{Planner, Settings};

/// The query whose rows a `COPY TO` writes.
///
/// # Errors
/// `42809` for a view, `42703` for a column that does not exist.
pub fn query_of(copy: &Copy, catalog: &CatalogSnapshot) -> SqlResult<String> {
    let (name, columns) = match &copy.of {
        Of::Query(sql) => return Ok(sql.clone()),
        Of::Table(name, columns) => (name, columns),
    };
    let wrong = |kind: &str| {
        let message = format!("cannot copy from {kind} \"{name}\"");
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Try the COPY (SELECT ...) TO variant."))
    };
    if catalog.view(name).is_some() {
        return wrong("view");
    }
    let table = catalog.expect_table(name)?;
    if table.materialized.is_some() {
        return wrong("materialized view");
    }
    let stored = table.visible_columns().filter(|column| column.generated.is_none());
    let columns: Vec<String> = match columns.as_slice() {
        [] => stored.map(|column| quoted(&column.name)).collect(),
        names => names.iter().map(|name| quoted(name)).collect(),
    };
    Ok(format!("SELECT {} FROM {}", columns.join(", "), table.sql_without_children()))
}

/// A planned `COPY FROM`.
pub struct CopyIn {
    table: Arc<TableDef>,
    insert: Arc<Executable>,
    columns: Vec<(String, PgType)>,
    /// The types of those columns with their modifiers.
    declared: Vec<PgType>,
    options: CopyOptions,
    names: Option<ObjectNames>,
    /// The privileges to execute the functions of the table's expressions and of the condition.
    calls: Vec<Need>,
    /// A default or the condition has an effect, such as a draw from a sequence.
    is_volatile: bool,
}

impl Planner {
    /// Plans a `COPY FROM`.
    ///
    /// # Errors
    /// A table or column does not exist or cannot be written.
    pub fn copy_in(
        &self,
        copy: &Copy,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
    ) -> SqlResult<CopyIn> {
        let Of::Table(name, columns) = &copy.of else {
            return Err(SqlError::syntax("COPY FROM reads into a table"));
        };
        let table = catalog.expect_table(name)?;
        let plan = || {
            let binder = settings.build(catalog).binder(settings.purpose(), Vec::new());
            let (mut bound, columns) =
                binder.copy_from(table, columns, copy.condition.as_deref())?;
            // A trigger has run for a row before its domains are checked, and a default or a
            // generated value that violates its domain is no fault of the input.
            let is_read = |column: &ColumnDef| columns.iter().any(|read| read.id == column.id);
            let mut with_domain = table.visible_columns().filter(|column| column.domain.is_some());
            let may_skip = !bound.calls.may_write && with_domain.all(is_read);
            if let Body::Modify(modify) = &mut bound.body {
                modify.skips_domain_failures = copy.options.skips_errors && may_skip;
            }
            let calls = Vec::from_iter(bound.needs.iter().filter(|need| need.is_call()).cloned());
            let is_volatile =
                !matches!(&bound.body, Body::Modify(modify) if !modify.source.is_volatile());
            let insert = Executable::new(self.planning(catalog, settings).plan(bound)?)?;
            Ok::<_, SqlError>((insert, columns, calls, is_volatile))
        };
        let (insert, columns, calls, is_volatile) = style::with(settings.style, || guarded(plan))??;
        let names = (columns.iter().any(|column| Named::is_within(column.ty)))
            .then(|| ObjectNames { catalog: Arc::clone(catalog), path: settings.path.clone() });
        let declared = columns.iter().map(|column| column.ty).collect();
        let columns =
            columns.into_iter().map(|column| (column.name, column.ty.without_modifier())).collect();
        let options = copy.options.clone();
        Ok(CopyIn {
            table: Arc::clone(table),
            insert,
            columns,
            declared,
            options,
            names,
            calls,
            is_volatile,
        })
    }
}

impl CopyIn {
    /// Whether writing a row calls routines that may write, as triggers do.
    pub fn calls_routines(&self) -> bool {
        self.insert.planned().calls.may_write
    }

    /// The plan that inserts the rows.
    pub fn executable(&self) -> Arc<Executable> {
        Arc::clone(&self.insert)
    }

    /// The table.
    pub fn table(&self) -> ObjectId {
        self.table.id
    }

    /// What loading rows demands, apart from the privileges on the table.
    pub fn demands(&self) -> Demands {
        let leaves = self.insert.planned().writing().flat_map(|modify| &modify.leaves);
        let tables = leaves.map(|leaf| leaf.def.id).collect();
        let needs = self.calls.clone();
        Demands { needs, command: Some("COPY FROM"), tables, ..Demands::default() }
    }

    /// The relations that loading rows uses.
    pub fn relations(
        &self,
        catalog: &CatalogSnapshot,
    ) -> Vec<(ObjectId, quorate_catalog::kv::TableMode)> {
        quorate_rows::relations::relations_of(catalog, &[], self.insert.planned().writing())
    }

    /// How many columns the file has.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// The format of the file.
    pub fn options(&self) -> &CopyOptions {
        &self.options
    }

    /// Makes rows of the chunks of the file.
    pub fn rows(&self, style: FormatSettings) -> RowMaker {
        let table = self.table.name.local().to_owned();
        let names = self.names.clone();
        RowMaker {
            table,
            columns: self.columns.clone(),
            declared: self.declared.clone(),
            options: self.options.clone(),
            style,
            names,
        }
    }

    /// Whether a row is encoded in the same way before and after the earlier rows are written.
    pub fn has_independent_rows(&self) -> bool {
        let Calls { has_routines, may_write, configures, .. } = self.insert.planned().calls;
        !(self.is_volatile || has_routines || may_write || configures)
    }

    /// The rows of a query with these columns, in the types that [`Self::executable`] takes.
    ///
    /// # Errors
    /// A value that cannot be converted.
    pub fn converted(&self, rows: RowBuffer, columns: &[OutColumn]) -> SqlResult<RowBuffer> {
        let types = || columns.iter().zip(&self.columns).map(|(from, (_, to))| (from.ty, *to));
        if types().all(|(from, to)| keeps_value(from, to)) {
            return Ok(rows);
        }
        let mut converted = RowBuffer::default();
        for place in 0..rows.len() {
            let values = rows.row(place).iter().zip(types());
            let values = values.map(|(value, (from, to))| cast(value, from, to, false));
            converted.push(values.collect::<SqlResult<Vec<_>>>()?);
        }
        Ok(converted)
    }
}
