//! Views over functions that return the rows of a relation or of a composite type. The stored query
//! names the fields of such rows by their places.

use std::ops::ControlFlow;

use quorate_catalog::names::syntax::parts;
use quorate_catalog::routines::RoutineType;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, TypeKind};
use quorate_syntax::walk;
use sqlparser::ast::{TableFactor, Visitor};

/// The built-in functions that return rows of the type of an argument.
const POLYMORPHIC: [&str; 6] = [
    "json_populate_record",
    "json_populate_recordset",
    "jsonb_populate_record",
    "jsonb_populate_recordset",
    "populate_record",
    "unnest",
];

/// The functions whose rows a change of the schema may reshape.
pub(super) struct RowFunctions<'c>(Vec<RowFunction<'c>>);

struct RowFunction<'c> {
    name: &'c str,
    /// The relation or the type whose rows the function returns.
    rows_of: ObjectId,
    /// Whether it returns them only in a query that names that object.
    is_polymorphic: bool,
}

impl RowFunction<'_> {
    fn may_be_in(&self, sql: &str, catalog: &CatalogSnapshot) -> bool {
        let is_cast = || {
            let name = catalog.name_by_id(self.rows_of);
            name.is_some_and(|name| sql.contains(&format!("::{}", name.sql_with_schema())))
        };
        sql.contains(self.name) && (!self.is_polymorphic || is_cast())
    }
}

/// Finds a call of a function whose alias names the field at a place.
struct Naming<'a> {
    function: &'a str,
    place: usize,
}

impl Visitor for Naming<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let alias = match factor {
            TableFactor::Table { name, args: Some(_), alias, .. }
            | TableFactor::Function { name, alias, .. } => {
                let last = parts(name).ok().and_then(|mut all| all.pop());
                alias.as_ref().filter(|_| last.as_deref() == Some(self.function))
            }
            TableFactor::UNNEST { alias, .. } if self.function == "unnest" => alias.as_ref(),
            _ => None,
        };
        match alias.is_some_and(|alias| alias.columns.len() > self.place) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}

/// The place of the first field that the rows of an object lose between two catalogs.
fn lost_place(id: ObjectId, old: &CatalogSnapshot, new: &CatalogSnapshot) -> Option<usize> {
    let fields = |catalog: &CatalogSnapshot| match catalog.type_by_id(id).map(|def| &def.kind) {
        Some(TypeKind::Composite(row)) => ColumnDef::of_fields(&row.def()),
        _ => catalog.columns_by_id(id),
    };
    let before = fields(old);
    let after = fields(new);
    if old.table_by_id(id).is_some() {
        return before.iter().position(|was| after.iter().all(|is| is.id != was.id));
    }
    // The fields of a type have no lasting ids. One that is renamed stays in its place.
    let place = before.iter().position(|was| after.iter().all(|is| is.name != was.name))?;
    let has_moved = after.get(place).is_none_or(|is| before.iter().any(|was| was.name == is.name));
    has_moved.then_some(place)
}

impl<'c> RowFunctions<'c> {
    /// The functions that may return the rows of some of these objects.
    pub fn of(catalog: &'c CatalogSnapshot, objects: &[ObjectId]) -> Self {
        let defined = catalog.routines().filter_map(|def| match def.result {
            RoutineType::Defined { id, .. } if objects.contains(&id) => {
                Some(RowFunction { name: def.name.local(), rows_of: id, is_polymorphic: false })
            }
            _ => None,
        });
        let existing = objects.iter().filter(|id| catalog.name_by_id(**id).is_some());
        let built_in = existing.flat_map(|id| {
            POLYMORPHIC.map(|name| RowFunction { name, rows_of: *id, is_polymorphic: true })
        });
        Self(defined.chain(built_in).collect())
    }

    /// The views, materialized or not, that may call one of the functions.
    pub fn callers(&self, catalog: &CatalogSnapshot) -> Vec<ObjectId> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let views = catalog.views().map(|view| (view.id, &view.sql));
        let materialized = catalog
            .tables()
            .filter_map(|table| Some((table.id, &table.materialized.as_ref()?.sql)));
        let calls = |sql: &str| self.0.iter().any(|function| function.may_be_in(sql, catalog));
        views.chain(materialized).filter(|(_, sql)| calls(sql)).map(|(id, _)| id).collect()
    }

    /// Whether a query would give the name of a dropped field to a later one.
    pub fn shift_columns(&self, sql: &str, old: &CatalogSnapshot, new: &CatalogSnapshot) -> bool {
        self.0.iter().filter(|function| function.may_be_in(sql, old)).any(|function| {
            let Some(place) = lost_place(function.rows_of, old, new) else { return false };
            let mut naming = Naming { function: function.name, place };
            let query = quorate_syntax::tree::query(sql);
            query.is_ok_and(|query| walk::visit(&*query, &mut naming).is_break())
        })
    }
}
