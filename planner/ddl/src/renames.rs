//! Keeps definitions bound to the same objects when these get other names, labels or columns. Each
//! such text is bound in the catalog before the change, and printed with the names after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::{ResolvedQuery, Resolver};
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{loosened, may_contain};
use quorate_catalog::names::public_alone;
use quorate_catalog::partitions::{Bound, Edge};
use quorate_catalog::references::{Referrer, Text};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::views::lookup::reading;
use quorate_catalog::views::{Reads, ViewDef};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, Link, ObjectId, TableDef, TypeDef, TypeKind, store,
};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use quorate_types::{FormatSettings, style};

use crate::bind::Build;
use crate::texts::column_of;
use crate::{messages, partitions};

/// How a change affects the texts that use an object.
#[derive(Default)]
struct Affected {
    /// The relations whose readers are printed again.
    relations: BTreeSet<ObjectId>,
    /// A text that has none of these words names nothing that has changed.
    words: Vec<String>,
    /// Whether the relations have only gained columns.
    only_adds: bool,
}

impl Affected {
    fn by(change: &CatalogChange, before: &CatalogSnapshot) -> SqlResult<Self> {
        let mut affected = Self { only_adds: true, ..Self::default() };
        for write in &change.writes {
            let (id, name, columns): (_, _, Vec<ColumnDef>) = match codec::definition_in(write)? {
                Some(Definition::Table(def)) => {
                    let def = TableDef::readable(&Arc::from(def));
                    (def.id, def.name.clone(), def.visible_columns().cloned().collect())
                }
                Some(Definition::View(def)) => (def.id, def.name, def.columns),
                Some(Definition::Sequence(def)) => (def.id, def.name, Vec::new()),
                Some(Definition::Routine(def)) => (def.id, def.name, Vec::new()),
                Some(Definition::Type(def)) => {
                    affected.note_type(&def, before);
                    continue;
                }
                Some(Definition::Schema(_) | Definition::Collation(_) | Definition::Listed(_))
                | None => continue,
            };
            let Some(known) = before.name_by_id(id) else { continue };
            let names = |all: &[ColumnDef]| -> Vec<_> {
                all.iter().map(|column| (column.id, column.name.clone())).collect()
            };
            let old = names(&before.columns_by_id(id));
            let new = names(&columns);
            affected.words.extend((*known != name).then(|| known.local().to_owned()));
            affected.relations.extend((*known != name || old != new).then_some(id));
            affected.only_adds &= *known == name && new.starts_with(&old);
        }
        Ok(affected)
    }

    fn note_type(&mut self, def: &TypeDef, before: &CatalogSnapshot) {
        let Some(old) = before.type_by_id(def.id) else { return };
        if old.name != def.name || old.ty() != def.ty() {
            self.only_adds = false;
            self.words.push(old.name.local().to_owned());
            // A text that has not been resolved yet has labels without their type.
            if let TypeKind::Enum(labels) = &old.kind {
                self.words.extend(labels.def().labels.iter().map(|(_, label)| label.clone()));
            }
        }
    }

    fn may_be_named_in(&self, sql: &str) -> bool {
        self.words.iter().any(|word| may_contain(sql, word))
    }

    fn concerns_query(&self, id: ObjectId, sql: &str, reads: &Reads) -> bool {
        let mut relations = reads.iter().map(|(id, _)| *id).chain([id]);
        relations.any(|id| self.relations.contains(&id)) || self.may_be_named_in(sql)
    }
}

/// The views of a catalog, each after those that it reads.
pub fn views_in_order(catalog: &CatalogSnapshot) -> Vec<Arc<ViewDef>> {
    let mut ordered = Vec::new();
    let mut seen = BTreeSet::new();
    let mut stack: Vec<(&Arc<ViewDef>, bool)> = catalog.views().map(|view| (view, false)).collect();
    while let Some((view, is_ready)) = stack.pop() {
        if is_ready {
            ordered.push(Arc::clone(view));
        } else if seen.insert(view.id) {
            stack.push((view, true));
            let read = view.reads.iter().filter_map(|(id, _)| catalog.view_by_id(*id));
            stack.extend(read.map(|view| (view, false)));
        }
    }
    ordered
}

/// Adds to a change the definitions that name what it renames.
///
/// # Errors
/// `55006` if one of them is a table that is being altered.
pub(crate) fn follow(
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let affected = Affected::by(change, before)?;
    let relations = Vec::from_iter(affected.relations.iter().copied());
    let is_query = |id: &ObjectId| {
        before.view_by_id(*id).is_some()
            || before.table_by_id(*id).is_some_and(|table| table.materialized.is_some())
    };
    let has_readers = !relations.is_empty() && !reading(before, &relations).is_empty();
    let has_policies = !relations.is_empty()
        && !affected.only_adds
        && before.linked(Link::Policies).next().is_some();
    let has_bodies = !affected.only_adds && before.routines().any(|def| def.has_standard_body());
    let has_users = has_readers || has_policies || has_bodies || relations.iter().any(is_query);
    if affected.words.is_empty() && !has_users {
        return Ok(());
    }
    let path = &public_alone();
    let catalog = Arc::new(before.clone());
    let build = Build::stored(&catalog, path, system);
    let renamed = Arc::new(after(before, change)?);
    let mut following = Following { build, renamed, affected };
    style::with(FormatSettings::default(), || {
        let known = change.writes.len();
        following.expressions(change)?;
        if change.writes.len() > known {
            following.renamed = Arc::new(after(before, change)?);
        }
        following.queries(change)?;
        if !following.affected.only_adds && before.linked(Link::Policies).next().is_some() {
            following.renamed = Arc::new(after(before, change)?);
            following.policies(change)?;
        }
        if has_bodies {
            following.renamed = Arc::new(after(before, change)?);
            following.bodies(change)?;
        }
        Ok(())
    })
}

struct Following<'a> {
    /// The catalog before the change.
    build: Build<'a>,
    /// The catalog after it, with the texts that have been written so far.
    renamed: Arc<CatalogSnapshot>,
    affected: Affected,
}

impl Following<'_> {
    fn resolver(&self) -> Resolver<'_> {
        Resolver { renamed: Some(&self.renamed), ..self.build.resolver() }
    }

    /// The new text of an expression. `role` has the types after the change.
    fn expression(&self, sql: &str, table: Option<&TableDef>, role: &Role) -> Option<String> {
        let earlier = |ty| self.build.catalog.type_like(ty);
        let column = |column: &ColumnDef| column_of(&column.name, earlier(column.ty));
        let role = match role {
            _ if !self.affected.may_be_named_in(sql) => return None,
            Role::Default(target) => Role::Default(column(target)),
            Role::Generated(target) => Role::Generated(column(target)),
            Role::DomainCheck(ty) => Role::DomainCheck(earlier(*ty)),
            other => other.clone(),
        };
        self.resolver().expression(sql, table, &role).ok()
    }

    fn expressions(&self, change: &mut CatalogChange) -> SqlResult<()> {
        for def in self.renamed.types() {
            let mut new = TypeDef::clone(def);
            new.rewrite(&mut |sql, role| Ok(self.expression(sql, None, role)))?;
            if new != **def {
                change.writes.push(codec::put_type(&new)?);
            }
        }
        for def in self.renamed.routines() {
            let mut new = RoutineDef::clone(def);
            new.rewrite_defaults(&self.renamed, &mut |sql, role| {
                Ok(self.expression(sql, None, role))
            })?;
            change.writes.extend((new != **def).then(|| codec::put_routine(&new)).transpose()?);
        }
        for table in self.renamed.tables().filter(|_| !self.affected.words.is_empty()) {
            let Some(old) = self.build.catalog.table_by_id(table.id) else { continue };
            let mut new = TableDef::clone(table);
            new.rewrite(&mut |sql, role| Ok(self.expression(sql, Some(old), role)))?;
            self.bound(&mut new);
            self.write(new, table, change)?;
        }
        Ok(())
    }

    /// Writes the new labels into the bound of a partition.
    fn bound(&self, table: &mut TableDef) {
        let Some(of) = &mut table.partition_of else { return };
        let Some(parent) = self.build.catalog.table_by_id(of.parent) else { return };
        let values: Vec<(usize, &mut String)> = match &mut of.bound {
            Bound::List(values) => values.iter_mut().map(|value| (0, value)).collect(),
            Bound::Range(from, to) => {
                let edges = from.iter_mut().enumerate().chain(to.iter_mut().enumerate());
                let value = |(key, edge)| match edge {
                    &mut Edge::Value(ref mut value) => Some((key, value)),
                    _ => None,
                };
                edges.filter_map(value).collect()
            }
            Bound::Hash(..) | Bound::Default => return,
        };
        for (key, sql) in values.into_iter().filter(|(_, sql)| self.affected.may_be_named_in(sql)) {
            let Ok(types) = partitions::bind::key_types(parent, &self.build) else { return };
            let role = Role::Default(column_of("bound", types[key]));
            let literal =
                self.resolver().expression(sql, None, &role).and_then(|sql| loosened(&sql));
            literal.into_iter().for_each(|literal| *sql = literal);
        }
    }

    fn write(&self, new: TableDef, table: &TableDef, change: &mut CatalogChange) -> SqlResult<()> {
        match self.build.catalog.table_by_id(table.id) {
            _ if new == *table => Ok(()),
            Some(old) if old.before.is_some() || old.held => Err(messages::under_way(&old.name)),
            _ => store::change::changed(new, change),
        }
    }

    fn policies(&self, change: &mut CatalogChange) -> SqlResult<()> {
        let before = self.build.catalog;
        let relations = &self.affected.relations;
        let names = Vec::from_iter(relations.iter().filter_map(|id| before.name_by_id(*id)));
        for table in self.renamed.linked_tables(Link::Policies) {
            let Some(old) = before.table_by_id(table.id) else { continue };
            let is_affected = |sql: &str| {
                relations.contains(&table.id)
                    || self.affected.may_be_named_in(sql)
                    || names.iter().any(|name| may_contain(sql, name.local()))
            };
            let mut new = TableDef::clone(table);
            new.rewrite_texts(|sql, text| match text {
                Text::Policy if is_affected(sql) => {
                    Ok(self.resolver().policy(sql, old).ok().map(|(sql, _)| sql))
                }
                _ => Ok(None),
            })?;
            self.write(new, table, change)?;
        }
        Ok(())
    }

    fn bodies(&self, change: &mut CatalogChange) -> SqlResult<()> {
        let before = self.build.catalog;
        let relations = self.affected.relations.iter().filter_map(|id| before.name_by_id(*id));
        let names = Vec::from_iter(relations.map(QualifiedName::local));
        for def in self.renamed.routines().filter(|def| def.has_standard_body()) {
            let is_affected = self.affected.may_be_named_in(&def.body)
                || names.iter().any(|name| may_contain(&def.body, name));
            let old =
                before.routine_by_id(def.id).filter(|old| is_affected && old.body == def.body);
            if let Some(body) = old.and_then(|old| self.resolver().body(old).ok())
                && body != def.body
            {
                let new = RoutineDef { body, ..RoutineDef::clone(def) };
                change.writes.push(codec::put_routine(&new)?);
            }
        }
        Ok(())
    }

    /// A query with the new names; `None` if it stays as it is, or no longer has a meaning.
    fn query(&self, id: ObjectId, sql: &str, reads: &Reads) -> Option<ResolvedQuery> {
        let columns = self.renamed.columns_by_id(id);
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        self.affected.concerns_query(id, sql, reads).then_some(())?;
        let resolved = self.resolver().query(sql, reads, &names).ok()?;
        // The readers of a view that shows whole rows rely on their fields.
        let types = resolved.columns.iter().map(|(_, ty)| ty);
        let keeps_types = types.eq(columns.iter().map(|column| &column.ty));
        (keeps_types || !self.affected.only_adds).then_some(resolved)
    }

    fn queries(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        for view in views_in_order(&self.renamed) {
            let Some(old) = self.build.catalog.view_by_id(view.id) else { continue };
            let is_replaced = old.sql != view.sql;
            let Some(query) = self.query(view.id, &view.sql, &view.reads).filter(|_| !is_replaced)
            else {
                continue;
            };
            let mut new = ViewDef { sql: query.sql, reads: query.reads, ..ViewDef::clone(&view) };
            new.uses = new.uses.and(Some(query.uses));
            // The fields of a whole row have the new names too.
            let types = new.columns.iter_mut().zip(query.columns);
            for (column, (_, ty)) in types.filter(|(column, (_, ty))| column.ty.oid() == ty.oid()) {
                column.ty = if ty.is_of_a_user() { ty } else { column.ty };
            }
            if new != *view {
                change.writes.push(codec::put_view(&new)?);
                Arc::make_mut(&mut self.renamed).replace_view(new);
            }
        }
        for table in self.renamed.linked_tables(Link::Materialized) {
            let Some(stored) = &table.materialized else { continue };
            let Some(query) = self.query(table.id, &stored.sql, &stored.reads) else { continue };
            let mut new = TableDef::clone(table);
            if let Some(stored) = &mut new.materialized {
                (stored.sql, stored.reads) = (query.sql.clone(), query.reads.clone());
                stored.uses = stored.uses.take().and(Some(query.uses.clone()));
            }
            self.write(new, table, change)?;
        }
        Ok(())
    }
}
