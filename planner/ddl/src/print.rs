//! Definitions as a session sees them: with the schemas that its search path does not supply.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::Resolver;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, ColumnId, TableDef, built_in, extensions, names};
use quorate_functions::resolve::postgres;
use quorate_syntax::deparse::{self, Brackets, name};
use quorate_syntax::objects::{self, Kind};
use quorate_syntax::{tree, walk};
use quorate_types::keywords::is_quoted;
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::text::{from_text, to_text};
use quorate_types::{FormatSettings, PgType, style};
use sqlparser::ast::{DataType, Expr, TimezoneInfo, Value, VisitMut};

use crate::bind::Build;

/// What the names in an expression refer to.
#[derive(Clone, Copy)]
pub enum Subject<'a> {
    /// Nothing.
    None,
    /// The columns of a table.
    Table(&'a TableDef),
    /// The rows `OLD` and `NEW` of a table.
    Trigger(&'a TableDef),
    /// The `VALUE` of a domain.
    Domain(PgType),
}

/// Prints definitions for one session.
#[derive(Clone, Copy)]
pub struct Shown<'a> {
    /// The catalog.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// The system tables.
    pub system: &'a dyn SystemTables,
    /// The session's search path.
    pub path: &'a [String],
    /// Which brackets are written.
    pub brackets: Brackets,
    /// What the printed expressions are about.
    pub subject: Subject<'a>,
}

fn dotted(parts: &[String]) -> String {
    parts.iter().map(|part| name(part)).collect::<Vec<_>>().join(".")
}

pub(crate) fn columns(table: &TableDef, ids: impl IntoIterator<Item = ColumnId>) -> String {
    let names = ids.into_iter().filter_map(|id| table.column(id)).map(|column| name(&column.name));
    names.collect::<Vec<_>>().join(", ")
}

impl<'a> Shown<'a> {
    /// The names of objects as the session sees them.
    pub fn objects(&self) -> Objects<'a> {
        Objects { catalog: self.catalog, path: self.path }
    }

    /// The same for the expressions of a table.
    pub fn of_table(self, table: &'a TableDef) -> Self {
        Self { subject: Subject::Table(table), ..self }
    }

    fn searches(&self, schema: &str) -> bool {
        schema == PG_CATALOG || self.path.iter().any(|listed| listed == schema)
    }

    /// Lets `qualify` write the schemas of operators, unless the path has all extensions.
    pub(crate) fn with_operators(&self, qualify: impl FnOnce(Resolver<'_>)) {
        let catalog = self.catalog;
        let homes = catalog.extensions().filter_map(|def| catalog.name_of_home(def.home));
        if !homes.chain([PUBLIC]).all(|schema| self.searches(schema)) {
            qualify(Build::stored(catalog, &self.path.into(), self.system).resolver());
        }
    }

    /// The extension whose function or type a stored name stands for.
    fn extension_of(&self, kind: Kind, parts: &[String]) -> Option<&'static str> {
        match (kind, parts) {
            (Kind::Function, [local]) if !is_quoted(local) => extensions::of_function(local),
            (Kind::Function, [schema, local]) if schema == PUBLIC => extensions::of_function(local),
            (Kind::Type, [local]) => extensions::of_type(local),
            (Kind::Relation, [schema, local]) => built_in::relation(schema, local)?.extension(),
            _ => None,
        }
    }

    /// The first schema of the path that has a collation of this name.
    fn schema_of_collation(&self, local: &str) -> Option<&String> {
        self.path.iter().find(|schema| {
            self.catalog.collation_named(&QualifiedName::new(schema, local)).is_some()
        })
    }

    /// Adds or removes the schema of a name.
    fn qualify(&self, kind: Kind, parts: &mut Vec<String>) {
        let exists = |schema: &str, local: &str| {
            let full = QualifiedName::new(schema, local);
            self.catalog.is_taken(&full) || self.catalog.user_type(&full).is_some()
        };
        let is_built_in = |local: &str| kind == Kind::Type && PgType::by_name(local).is_some();
        let first = |local: &str| self.path.iter().find(|schema| exists(schema, local));
        if kind == Kind::Operator {
            let found =
                self.catalog.visible_operators(&QualifiedName::unqualified(&parts[2]), self.path);
            let is_visible =
                !found.is_empty() && found.iter().all(|(def, _)| def.name.schema() == parts[1]);
            return drop(parts.drain(..=usize::from(is_visible)));
        }
        if kind == Kind::Function && self.catalog.stored_routine(parts).is_some() {
            let has_name = |schema: &&String| {
                self.catalog.routines_named(&QualifiedName::new(schema, &parts[2])).next().is_some()
            };
            let is_visible =
                self.path.iter().find(has_name) == Some(&parts[1]) && !postgres::knows(&parts[2]);
            return drop(parts.drain(..=usize::from(is_visible)));
        }
        if let Some(extension) = self.extension_of(kind, parts) {
            let schema = self.catalog.schema_of_extension(extension);
            let written = (!self.searches(schema)).then(|| schema.to_owned());
            return drop(parts.splice(..parts.len() - 1, written));
        }
        let needs_public = match (kind, parts.as_slice()) {
            (Kind::Collation, [schema, local])
                if self.schema_of_collation(local) == Some(schema) =>
            {
                return drop(parts.remove(0));
            }
            (Kind::Collation, _) | (Kind::Function, [_]) => false,
            (Kind::Function, [schema, _]) if schema == PUBLIC && self.searches(PUBLIC) => {
                return drop(parts.remove(0));
            }
            (_, [local]) => {
                !is_built_in(local)
                    && exists(PUBLIC, local)
                    && first(local).is_none_or(|s| s != PUBLIC)
            }
            (Kind::Relation | Kind::Type, [schema, local])
                if schema == PG_CATALOG && first(local).is_none()
                    || first(local) == Some(schema) && !is_built_in(local) =>
            {
                return drop(parts.remove(0));
            }
            _ => false,
        };
        if needs_public {
            parts.insert(0, PUBLIC.to_owned());
        }
    }

    /// A stored expression, or a list of them. Any other text stays as it is.
    pub fn expression(&self, sql: &str) -> String {
        // The bound of a default partition is not the name of a column.
        if sql == "DEFAULT" {
            return sql.to_owned();
        }
        let parsed = tree::expression(sql).map(|expr| vec![expr]).ok().or_else(|| {
            if let Ok(Expr::Tuple(all)) = tree::expression(&format!("({sql})")) {
                Some(all)
            } else {
                None
            }
        });
        let Some(all) = parsed else { return sql.to_owned() };
        all.into_iter().map(|expr| self.printed(expr)).collect::<Vec<_>>().join(", ")
    }

    /// A stored expression of an index, with the implicit casts that PostgreSQL shows. It is stored
    /// without those that would keep a query from finding it.
    pub fn with_casts(&self, sql: &str) -> String {
        let Subject::Table(table) = self.subject else { return sql.to_owned() };
        let path = names::public_alone();
        let resolver = Build::stored(self.catalog, &path, self.system).resolver();
        let is_plain = |sql: &str| !sql.contains(quorate_bind::settings::WITH_SETTINGS);
        let cast = resolver.stored_expression(sql, Some(table), &Role::PartitionKey).ok();
        cast.filter(|cast| is_plain(cast) && is_plain(sql)).unwrap_or_else(|| sql.to_owned())
    }

    /// Writes names and moments as the session does.
    pub(crate) fn localize(&self, tree: &mut impl VisitMut) {
        objects::visit_mut(tree, &mut |kind, parts| self.qualify(kind, parts));
        let _ = walk::expressions_mut(tree, |part| {
            if let Expr::Cast {
                expr,
                data_type: DataType::Timestamp(_, TimezoneInfo::WithTimeZone),
                ..
            } = part
                && let Expr::Value(literal) = &mut **expr
                && let Value::SingleQuotedString(text) = &mut literal.value
                && text.ends_with("+00")
            {
                let local = style::with(FormatSettings::of_zone(style::current().zone), || {
                    to_text(&from_text(text, PgType::TimestampTz)?, PgType::TimestampTz)
                });
                local.into_iter().flatten().for_each(|local| *text = local);
            }
            ControlFlow::<()>::Continue(())
        });
    }

    /// How to bind an expression about the subject. `plain` is the role of a value of any type.
    fn scope(&self, plain: Role) -> (Option<&'a TableDef>, Role) {
        match self.subject {
            Subject::None => (None, plain),
            Subject::Table(table) => (Some(table), plain),
            Subject::Trigger(table) => (Some(table), Role::Trigger),
            Subject::Domain(ty) => (None, Role::DomainCheck(ty)),
        }
    }

    fn printed(&self, mut expr: Expr) -> String {
        let (table, role) = self.scope(Role::IndexPart);
        self.with_operators(|resolver| resolver.operators_of_expression(&mut expr, table, &role));
        self.localize(&mut expr);
        deparse::expression(&expr, self.brackets)
    }

    /// A stored query, as `pg_get_viewdef` shows it.
    pub fn query(&self, sql: &str) -> String {
        let Ok(mut query) = tree::query(sql) else { return format!(" {sql};") };
        self.with_operators(|resolver| resolver.operators_of_query(&mut query));
        self.localize(&mut *query);
        deparse::query(&query, self.brackets) + ";"
    }

    /// The name of a relation, with its schema if that is needed or wanted.
    pub fn relation(&self, name: &QualifiedName, is_qualified: bool) -> String {
        let mut parts = vec![name.schema().to_owned(), name.local().to_owned()];
        if !is_qualified || names::is_temporary(&parts[0]) {
            self.qualify(Kind::Relation, &mut parts);
        }
        dotted(&parts)
    }

    /// An expression in a list of keys, where it needs brackets unless it is a name or a call.
    pub(crate) fn key(&self, sql: &str) -> String {
        let Ok(expr) = tree::expression(sql) else { return format!("({sql})") };
        let is_plain = matches!(
            deparse::unnested(&expr),
            Expr::Identifier(_)
                | Expr::Function(_)
                | Expr::Substring { .. }
                | Expr::Extract { .. }
                | Expr::Trim { .. }
                | Expr::Position { .. }
                | Expr::Ceil { .. }
                | Expr::Floor { .. }
        );
        let text = self.printed(expr);
        if is_plain { text } else { format!("({text})") }
    }
}
