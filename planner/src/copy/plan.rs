//! What a `COPY` reads, and where its rows go.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use quorate_batch::guard::guarded;
use quorate_bind::copy::options::CopyOptions;
use quorate_bind::copy::{Copy, Of};
use quorate_catalog::expressions::quoted;
use quorate_catalog::kv::Span;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef, with_types_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{FormatSettings, PgType, full_name, style};

use super::rows::RowMaker;
use crate::dml::foreign::Touched;
use crate::dml::plan::copied_rows;
use crate::dml::run::{DmlContext, write_rows};
use crate::dml::{DmlKind, DmlPlan};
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
    let own = table.visible_columns().filter(|column| column.generated.is_none());
    let columns: Vec<String> = match columns.as_slice() {
        [] => own.map(|column| quoted(&column.name)).collect(),
        names => names.iter().map(|name| quoted(name)).collect(),
    };
    Ok(format!("SELECT {} FROM {}", columns.join(", "), full_name::sql_with_schema(name)))
}

/// A planned `COPY FROM`.
pub struct CopyIn {
    table: Arc<TableDef>,
    /// The insert plan of the table, or one for each of its partitions.
    plans: Vec<DmlPlan>,
    columns: Vec<(String, PgType)>,
    options: CopyOptions,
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
        let plan = |name: &str, condition: Option<&str>| {
            let plan = || {
                let mut build = self.build(catalog);
                build.fills = settings.fills;
                copied_rows(&mut build, name, columns, condition)
            };
            let plan = || guarded(|| with_types_of(catalog, plan)).and_then(|planned| planned);
            style::with(settings.style, plan)
        };
        let table = catalog.table(name).filter(|table| table.partitioning.is_some());
        let planned = match table {
            Some(table) => {
                if copy.condition.is_some() {
                    return Err(SqlError::unsupported("COPY … WHERE into a partitioned table"));
                }
                let all = catalog.with_partitions(table);
                let leaves = all.iter().filter(|table| table.partitioning.is_none());
                let plans = leaves.map(|leaf| {
                    let condition = catalog.partition_condition(leaf).unwrap_or_default();
                    plan(&leaf.name, Some(&condition)).map_err(|error| match error.sqlstate {
                        SqlState::UNDEFINED_COLUMN if !columns.is_empty() => SqlError::unsupported(
                            "COPY into a partitioned table without its partition key",
                        ),
                        _ => error,
                    })
                });
                plans.collect::<SqlResult<Vec<_>>>()?
            }
            None => vec![plan(name, copy.condition.as_deref())?],
        };
        let Some((first, places)) = planned.first() else {
            return Err(no_partition(name));
        };
        let own = places.iter().map(|place| &first.table.columns[*place]);
        let own = own.map(|column| (column.name.clone(), column.ty.without_modifier()));
        Ok(CopyIn {
            columns: own.collect(),
            table: table.unwrap_or(&first.table).clone(),
            plans: planned.into_iter().map(|(plan, _)| plan).collect(),
            options: copy.options.clone(),
        })
    }
}

impl CopyIn {
    /// The table.
    pub fn table(&self) -> ObjectId {
        debug_assert!(self.plans.iter().all(|own| own.kind == DmlKind::Insert), "rows are added");
        self.table.id
    }

    /// The tables that store the rows: the target table, or its partitions.
    pub fn tables(&self) -> impl Iterator<Item = ObjectId> {
        self.plans.iter().map(|plan| plan.table.id)
    }

    /// The keys of the table's rows and indexes.
    pub fn span(&self) -> Span {
        let prefix = self.table.prefix();
        let end = quorate_txn::keys::prefix_end(&prefix);
        Span::new(prefix, end)
    }

    /// Whether the rows cannot be hidden from readers until all are written: referenced rows might
    /// be deleted, and partitions would become visible one by one.
    pub fn refers(&self) -> bool {
        !self.table.foreign_keys.is_empty()
            || self.table.partitioning.is_some()
            || self.table.indexes.iter().any(|index| index.deferred.is_some())
    }

    /// The keys of the table's rows, without those of its other indexes.
    pub fn rows_span(&self) -> Span {
        let start = self.table.index_prefix(quorate_catalog::IndexId::PRIMARY);
        Span::new(start.clone(), quorate_txn::keys::prefix_end(&start))
    }

    /// How many columns the file has.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// The format of the file.
    pub fn options(&self) -> &CopyOptions {
        &self.options
    }

    /// Makes rows of the bytes of the file.
    ///
    /// # Errors
    /// A column that cannot be read.
    pub fn rows(&self, style: FormatSettings) -> SqlResult<RowMaker> {
        RowMaker::new(&self.table.name, self.columns.clone(), &self.options, style)
    }

    /// Writes rows and returns their number. Foreign keys are checked when all rows are written.
    ///
    /// # Errors
    /// A constraint is violated.
    pub async fn write(
        &self,
        rows: RecordBatch,
        context: &DmlContext,
        touched: &mut Vec<Touched>,
    ) -> SqlResult<usize> {
        touched.resize_with(self.plans.len(), Touched::default);
        let (given, mut written) = (rows.num_rows(), 0);
        for (plan, touched) in self.plans.iter().zip(touched) {
            let (count, new) = write_rows(plan, context, vec![rows.clone()]).await?;
            touched.add(new);
            written += count;
        }
        if self.table.partitioning.is_some() && written < given {
            return Err(no_partition(&self.table.name));
        }
        Ok(written)
    }

    /// Checks the foreign keys of all written rows.
    ///
    /// # Errors
    /// `23503`
    pub async fn finish(&self, context: &DmlContext, touched: Vec<Touched>) -> SqlResult<()> {
        for (plan, touched) in self.plans.iter().zip(touched) {
            touched.settle(plan, context).await?;
        }
        Ok(())
    }
}

fn no_partition(table: &str) -> SqlError {
    let table = full_name::local(table);
    let message = format!("no partition of relation \"{table}\" found for row");
    SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(table)
}
