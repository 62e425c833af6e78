//! Turns the text of a definition into its stored form, which means the same in every session and
//! after other objects have changed (`docs/decisions/2026-12-28-resolved-definitions.md`).
//!
//! The binder takes notes while it binds the text. `rewrite` writes them into the syntax tree, with
//! the help of `naming`, `constants` and `casts`, and the tree is printed. The result is bound
//! again, and kept only if `comparing` finds the same tree. Otherwise a form with less detail is
//! tried. `policies` and `bodies` apply this to the texts of policies and routines.
//! `operators` prepares a stored text for printing.

mod bodies;
mod casts;
pub(crate) mod comparing;
mod constants;
mod moments;
mod naming;
mod operators;
mod policies;
mod rewrite;
mod user_operators;
mod writes;

use std::sync::Arc;

use comparing::{meaning, normalized};
pub use policies::policy_query;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::{Need, check_needs, check_schema, check_schema_of_id};
use quorate_catalog::views::{Reads, Uses};
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::print::{ToSql, literal};
use quorate_syntax::tree;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{FormatSettings, PgType, style};
use rewrite::{Detail, Rewriter};
use sqlparser::ast;

use crate::binder::{Binder, Context, Notes, Purpose, Variables};
use crate::implication::bare;
use crate::settings;
use crate::settings::WITH_SETTINGS;
use crate::tree::{Bound, Expr};

/// A query in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedQuery {
    /// The text.
    pub sql: String,
    /// The relations that it reads.
    pub reads: Reads,
    /// The columns and keys that it needs.
    pub uses: Uses,
    /// The names and types of its columns.
    pub columns: Vec<(String, PgType)>,
}

/// Resolves texts. Literals are read with the current [`style`].
#[derive(Clone, Copy)]
pub struct Resolver<'a> {
    /// What the names of a text refer to.
    pub context: Context<'a>,
    /// The catalog after a change that renames objects. The result has their new names.
    pub renamed: Option<&'a Arc<CatalogSnapshot>>,
    /// Folds constants as the planner does.
    pub simplify: &'a dyn Fn(&mut Expr) -> SqlResult<()>,
    /// The role that has written the text, and needs `USAGE` on the schemas of what it names.
    pub author: Option<ObjectId>,
    /// When the author has written it. A literal such as `'today'` is stored as its value then.
    pub now_us: Option<i64>,
    /// The inputs of the routine whose body the text is part of.
    pub variables: Option<&'a dyn Variables>,
}

fn cannot_be_stored() -> SqlError {
    SqlError::unsupported("storing this definition")
        .with_hint("Qualify its names with their schemas, and cast its literals.")
}

fn columns_of(bound: &Bound) -> Vec<(String, PgType)> {
    bound.results.iter().flatten().map(|column| (column.name.clone(), column.ty)).collect()
}

impl<'a> Resolver<'a> {
    fn target(&self) -> &'a Arc<CatalogSnapshot> {
        self.renamed.unwrap_or(self.context.catalog)
    }

    fn binder(&self) -> Binder<'a> {
        let purpose = Purpose { fills: true, ..Purpose::default() };
        let binder = Binder::new(self.context, purpose, Vec::new());
        self.variables.into_iter().fold(binder, Binder::with_variables)
    }

    /// Binds the text that is given. After a rename that is a stored one, which must not come to
    /// mean a cast or a type that has been created since. One that could not be lifted is
    /// unresolved.
    fn given<T>(&self, bind: impl Fn(Binder<'a>) -> SqlResult<T>) -> SqlResult<T> {
        let stored = self.renamed.and_then(|_| bind(self.binder().without_path()).ok());
        let now_us = self.now_us.filter(|_| self.author.is_some() && self.renamed.is_none());
        stored.map_or_else(|| bind(self.binder().written_at(now_us)), Ok)
    }

    fn check_schemas(&self, objects: impl IntoIterator<Item = ObjectId>) -> SqlResult<()> {
        let (Some(author), catalog) = (self.author, self.context.catalog) else { return Ok(()) };
        objects.into_iter().try_for_each(|id| match catalog.name_by_id(id) {
            Some(name) => check_schema(catalog, author, name),
            None => check_schema_of_id(catalog, author, id),
        })
    }

    /// Checks that the author of a new text has `USAGE` on the types that it names.
    fn check_types(&self, types: impl Iterator<Item = ObjectId>) -> SqlResult<()> {
        let (Some(author), None) = (self.author, self.renamed) else { return Ok(()) };
        let catalog = self.context.catalog;
        let defs = types.filter_map(|id| catalog.type_by_id(id));

        let mut needs: Vec<Need> = defs.map(|def| Need::of(def.id, Rights::USAGE, None)).collect();
        needs.sort_by_key(|need| need.relation);
        check_needs(catalog, author, &needs)
    }

    /// Refuses a new query or body that would look a sequence up along its caller's path.
    fn check_sequences(&self, notes: &Notes) -> SqlResult<()> {
        match (&notes.missing_sequence, self.author, self.renamed) {
            (Some(name), Some(_), None) => Err(SqlError::undefined_written_relation(name)),
            _ => Ok(()),
        }
    }

    /// Runs `bind` as a later session would, with other settings and another search path.
    fn later<T>(&self, bind: impl FnOnce(Binder<'_>) -> SqlResult<T>) -> Option<T> {
        let context = Context { catalog: self.target(), ..self.context };
        let binder = Resolver { context, ..*self }.binder().without_path();
        style::with(FormatSettings::default(), || bind(binder)).ok()
    }

    /// Resolves a query that sees its relations as `known` describes them. Its first columns get
    /// the given names.
    ///
    /// # Errors
    /// Those of binding the query.
    pub fn query(&self, sql: &str, known: &Reads, names: &[String]) -> SqlResult<ResolvedQuery> {
        let mut query = tree::query(sql)?;
        let mut length = sql.len();
        if ["json_", "xml"].iter().any(|word| sql.to_ascii_lowercase().contains(word)) {
            // The tokens that spell SQL/JSON and SQL/XML share one place, and notes need one for
            // each.
            let spelled = query.to_sql();
            query = tree::query(&spelled)?;
            length = spelled.len();
        }
        rewrite::prepare(&mut *query, length);
        let (original, notes, _) =
            self.given(|binder| binder.within_view(known).noted_query(&query))?;
        self.check_schemas(notes.objects())?;
        self.check_types(notes.user_types.values().copied())?;
        self.check_sequences(&notes)?;
        let types = |bound: &Bound| -> Vec<_> {
            columns_of(bound).iter().map(|(_, ty)| (ty.oid(), ty.typmod())).collect()
        };
        let wanted_types = types(&original);
        let wanted = meaning(original);
        // Gives the stored form, and whether it has the tree of the original.
        let checked = |sql: String| {
            let (bound, _, uses) = self.later(|binder| binder.noted_query(&*tree::query(&sql)?))?;
            let reads = bound.reads.clone();
            let columns = columns_of(&bound);
            (types(&bound) == wanted_types)
                .then(|| (ResolvedQuery { sql, reads, uses, columns }, meaning(bound) == wanted))
        };
        let printed = |query: &mut ast::Query, detail| {
            Rewriter::new(&notes, self.target(), detail).query(query, names)?;
            checked(deparse::query(query, Brackets::All))
        };
        if self.renamed.is_some() {
            let renamed = printed(&mut query, Detail::Needed);
            return renamed.map(|(resolved, _)| resolved).ok_or_else(cannot_be_stored);
        }
        let same = |(resolved, is_same): (ResolvedQuery, bool)| is_same.then_some(resolved);
        // The types were noted by address, so the casts go into the very tree that was bound.
        let plain = query.clone();
        let typed = |query: &mut ast::Query, detail| {
            let resolved = printed(query, detail).and_then(same)?;
            Rewriter::new(&notes, self.target(), detail).cast_outputs(query);
            let sql = deparse::query(query, Brackets::All);
            let cast = Some(sql).filter(|sql| *sql != resolved.sql).and_then(checked);
            Some(cast.map_or(resolved, |(cast, _)| cast))
        };
        typed(&mut query, Detail::Casts)
            .or_else(|| typed(&mut Box::clone(&plain), Detail::Literals))
            .or_else(|| printed(&mut Box::clone(&plain), Detail::Needed).and_then(same))
            .or_else(|| checked(sql.to_owned()).and_then(same))
            .ok_or_else(cannot_be_stored)
    }

    /// Resolves an expression over the columns of a table.
    ///
    /// # Errors
    /// Those of binding the expression.
    pub fn expression(
        &self,
        sql: &str,
        table: Option<&TableDef>,
        role: &Role,
    ) -> SqlResult<String> {
        self.expression_by(|binder| binder, sql, table, role)
    }

    /// The same for a stored expression, which must not come to mean a later cast or type.
    ///
    /// # Errors
    /// Those of binding the expression.
    pub fn stored_expression(
        &self,
        sql: &str,
        table: Option<&TableDef>,
        role: &Role,
    ) -> SqlResult<String> {
        self.expression_by(Binder::without_path, sql, table, role)
    }

    fn expression_by(
        &self,
        reader: impl Fn(Binder<'a>) -> Binder<'a>,
        sql: &str,
        table: Option<&TableDef>,
        role: &Role,
    ) -> SqlResult<String> {
        let whole = tree::expression(sql)?;
        let (inner, stated) = settings::split(&whole)?;
        let (inner, stated) = if role.is_fixed() { (inner, stated) } else { (&whole, None) };
        let mut expr = inner.clone();
        let settings = stated.unwrap_or_else(style::current);
        rewrite::prepare(&mut expr, sql.len());
        let (original, notes) = style::with(settings, || {
            self.given(|binder| reader(binder).noted(&expr, table, role))
        })?;
        self.check_schemas(notes.objects())?;
        self.check_types(notes.user_types.values().copied())?;
        let read = settings::recorded(&original, role, &settings).into_iter();
        let read: Vec<String> = read.map(|setting| literal(&setting.shown(&settings))).collect();
        // A query finds an index by the very tree of its expression.
        let compared = |mut value: Expr| match role.is_indexed() {
            true => {
                let tree = bare(value.clone());
                (
                    tree,
                    style::with(settings, || (self.simplify)(&mut value))
                        .ok()
                        .map(|()| bare(value)),
                )
            }
            false => (normalized(value), None),
        };
        let wanted = compared(original);
        // Gives the stored form, and whether it has the tree of the original.
        let checked = |sql: String| {
            let bind = |binder: Binder<'_>| binder.noted(&tree::expression(&sql)?, table, role);
            let Some((bound, _)) = self.later(bind) else {
                // The table still has its earlier types.
                return self.renamed.map(|_| (sql, false));
            };
            Some((sql, compared(bound) == wanted))
        };
        let printed = |expr: &mut ast::Expr, detail| {
            Rewriter::new(&notes, self.target(), detail).expression(expr, role)?;
            checked(deparse::expression(expr, Brackets::All))
        };
        let same = |(sql, is_same): (String, bool)| is_same.then_some(sql);
        let plain = expr.clone();
        let resolved = match self.renamed {
            Some(_) => printed(&mut expr, Detail::Needed).map(|(sql, _)| sql),
            None => printed(&mut expr, Detail::Casts)
                .and_then(same)
                .or_else(|| printed(&mut plain.clone(), Detail::Literals).and_then(same))
                .or_else(|| printed(&mut plain.clone(), Detail::Needed).and_then(same))
                .or_else(|| checked(plain.to_sql()).and_then(same)),
        };
        let resolved = resolved.ok_or_else(cannot_be_stored)?;
        Ok(match role.is_fixed() && !read.is_empty() {
            true => format!("{WITH_SETTINGS}({resolved}, {})", read.join(", ")),
            false => resolved,
        })
    }
}
