//! The definitions that refer to a dropped object. They prevent the drop, or go with it.
//!
//! A resolved text names every type and relation that the binder found in it with its schema, so
//! finding them again needs no binder.

use std::collections::{BTreeMap, BTreeSet};

use quorate_catalog::expressions::may_contain;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::listed::{ListedDef, ListedKind};
use quorate_catalog::references::{Part, Referrer, Target};
use quorate_catalog::store::change::after;
use quorate_catalog::store::{self, codec};
use quorate_catalog::views::ViewDef;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, Link, ObjectId, TableDef, TypeDef, TypeKind, types,
};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;

use crate::collations::CollationOp;
use crate::extensions::{ExtensionOp, uses};
use crate::listed::{ListedAction, ListedOp};
use crate::messages::{has_dependents, note_cascade};
use crate::routines::RoutineOp;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOp;
use crate::statement::DdlOp;
use crate::tables;
use crate::tables::alter::{drop_dependent_column, gone_indexes};
use crate::tables::{Alteration, TableOp};
use crate::types::TypeOp;
use crate::types::change::ColumnBasis;
use crate::views::ViewOp;

/// The search for the dependents of some dropped objects.
struct Search<'a> {
    before: &'a CatalogSnapshot,
    op: &'a DdlOp,
    gone: BTreeSet<ObjectId>,
    /// The extensions among those objects, by their names.
    extensions: BTreeMap<&'a str, ObjectId>,
    /// Each dependent in words, with what it depends on.
    found: Vec<(String, ObjectId)>,
}

impl Search<'_> {
    /// The names that a text has if it names an object. Tenants use the same ones in their schemas.
    fn names_of(&self, id: ObjectId) -> Option<Vec<&str>> {
        let name = self.before.name_by_id(id)?;
        let is_always_qualified =
            self.before.id_of_type(name) == Some(id) && name.schema() != PUBLIC;
        Some([name.local()].into_iter().chain(is_always_qualified.then(|| name.schema())).collect())
    }

    /// A quick test before a text is parsed.
    fn may_name_dropped(&self, sql: &str) -> bool {
        let mut all = self.gone.iter().filter_map(|id| self.names_of(*id));
        all.any(|names| names.iter().all(|name| may_contain(sql, name)))
    }

    fn dropped_in(&self, sql: &str) -> Option<ObjectId> {
        self.may_name_dropped(sql).then_some(())?;
        self.before.named_in(sql).intersection(&self.gone).next().copied()
    }

    fn dropped_extension(&self, used: impl IntoIterator<Item = &'static str>) -> Option<ObjectId> {
        used.into_iter().find_map(|name| self.extensions.get(name).copied())
    }

    /// The dropped extension that a reference needs.
    fn needed_extension(&self, part: Part, target: &Target<'_>) -> Option<ObjectId> {
        match (part, target) {
            _ if self.extensions.is_empty() => None,
            (Part::QueryColumn(column), Target::Object(table)) => {
                let column = self.before.table_by_id(**table)?.column(column)?;
                self.dropped_extension(uses::of_type(column.ty))
            }
            (_, Target::Type(ty, _)) => self.dropped_extension(uses::of_type(**ty)),
            (_, Target::Text(sql, text)) => {
                let pieces = text.binding_pieces(sql).into_iter();
                self.dropped_extension(pieces.flat_map(|sql| uses::in_text(self.before, sql)))
            }
            _ => None,
        }
    }

    /// The dropped table whose rows the values of a type contain.
    fn dropped_rows_in(&self, ty: PgType) -> Option<ObjectId> {
        let mut tables = types::rows::named_rows(ty).into_iter();
        tables.find(|id| self.gone.contains(id) && self.before.table_by_id(*id).is_some())
    }

    /// The dropped object that a reference points at. A statement that drops a type has itself
    /// dealt with the columns and types that are made of it.
    fn dropped_target(&self, part: Part, target: &Target<'_>) -> Option<ObjectId> {
        match (part, target) {
            _ if let Some(id) = self.needed_extension(part, target) => Some(id),
            // A type or a collation takes its columns with it, and thus their readers.
            (Part::QueryColumn(column), Target::Object(table)) => {
                let column = self.before.table_by_id(**table)?.column(column)?;
                let mut bases =
                    self.gone.iter().filter_map(|id| ColumnBasis::by_id(self.before, *id));
                let defined = bases.find(|basis| basis.is_of(column)).map(ColumnBasis::id);
                defined.or_else(|| self.dropped_rows_in(column.ty))
            }
            (_, Target::Object(id)) => self.gone.get(id).copied(),
            (_, Target::Dictionary(_)) => {
                self.before.objects_of(target).intersection(&self.gone).next().copied()
            }
            (_, Target::Type(ty, _)) => self.dropped_rows_in(**ty),
            (_, Target::Text(sql, text)) => {
                self.may_name_dropped(sql).then_some(())?;
                text.binding_pieces(sql).into_iter().find_map(|sql| self.dropped_in(sql))
            }
            (_, Target::Role(_)) => None,
        }
    }

    /// The first dropped object without which a definition cannot exist.
    fn needed_by(&self, id: ObjectId, def: &impl Referrer) -> Option<(ObjectId, ObjectId)> {
        let mut needed = None;
        def.inspect(|part, target| {
            if matches!(part, Part::Whole | Part::Query | Part::QueryColumn(_)) {
                needed = needed.or_else(|| self.dropped_target(part, target));
            }
        });
        needed.filter(|_| !self.gone.contains(&id)).map(|needed| (id, needed))
    }

    /// Drops the views, materialized views, routines and listed objects that depend on dropped
    /// objects, at any depth.
    fn queries(&mut self, change: &mut CatalogChange) {
        let before = self.before;
        loop {
            let views = before.views().filter_map(|def| self.needed_by(def.id, &**def));
            let stored = before
                .linked_tables(Link::Materialized)
                .filter_map(|def| self.needed_by(def.id, &**def));
            let routines = before.routines().filter_map(|def| self.needed_by(def.id, &**def));
            let listed = before.listed().filter_map(|def| self.needed_by(def.id, def));
            let needing = Vec::from_iter(views.chain(stored).chain(routines).chain(listed));
            if needing.is_empty() {
                return;
            }
            for (id, needed) in needing {
                self.gone.insert(id);
                self.found.push((before.described(id), needed));
                match before.table_by_id(id) {
                    Some(table) => tables::change::remove(before, table, change),
                    None if before.routine_by_id(id).is_some() => {
                        change.writes.push(WriteOp::delete(codec::routine_key(id)));
                    }
                    None if before.listed_by_id(id).is_some() => {
                        change.writes.push(WriteOp::delete(codec::listed_key(id)));
                    }
                    None => change.writes.push(WriteOp::delete(codec::view_key(id))),
                }
            }
        }
    }

    /// Removes the parts of a definition that `may_go` and refer to a dropped object. Returns each
    /// with that object.
    fn remove_parts(
        &self,
        def: &mut impl Referrer,
        may_go: impl Fn(Part) -> bool,
    ) -> Vec<(Part, ObjectId)> {
        let mut removed = Vec::new();
        def.references(&mut |part, target| {
            let dropped = may_go(part).then(|| self.dropped_target(part, &target)).flatten();
            removed.extend(dropped.map(|id| (part, id)));
            dropped.is_none()
        });
        removed
    }

    fn table(&mut self, table: &TableDef, change: &mut CatalogChange) -> SqlResult<()> {
        // The next parts of an alteration drop the same column from the partitions.
        let follows =
            table.partition_of.is_some() && matches!(self.op, DdlOp::Table(TableOp::Alter { .. }));
        let may_go = |part| match part {
            Part::Default(place) if self.op.drops_below(table, &table.columns[place].name) => false,
            Part::Default(_) | Part::DomainCopy => !follows,
            // The statement has dealt with the tables that it drops.
            Part::ForeignKey(_) | Part::Parent | Part::TriggerState => false,
            _ => true,
        };
        let mut left = table.clone();
        let of = self.before.described(table.id);
        for (part, needed) in self.remove_parts(&mut left, may_go) {
            let column = |place: usize| format!("column {}", table.columns[place].name);
            let names = match part {
                Part::PartitionKey => {
                    let message =
                        format!("cannot drop an object that the partition key of {of} uses");
                    return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
                }
                Part::Column(place) | Part::Generated(place)
                    if left.column(table.columns[place].id).is_some() =>
                {
                    drop_dependent_column(self.before, &mut left, &table.columns[place], change)?;
                    vec![format!("{} of {of}", column(place))]
                }
                Part::Default(place) => {
                    vec![format!("default value for {} of {of}", column(place))]
                }
                Part::Check(place) => {
                    vec![format!("constraint {} on {of}", table.checks[place].name)]
                }
                Part::Expiry => vec![format!("the expiry of rows in {of}")],
                Part::Trigger(place) => {
                    vec![format!("trigger {} on {of}", table.rules.triggers[place].name)]
                }
                Part::Policy(place) => {
                    vec![format!("policy {} on {of}", table.rules.policies[place].name)]
                }
                Part::IndexExpression(id) => {
                    let indexes = table.indexes.iter().filter(|index| index.uses_part(id));
                    indexes.map(|index| format!("index {}", index.name.local())).collect()
                }
                _ => Vec::new(),
            };
            for name in names {
                if self.found.iter().all(|(known, _)| *known != name) {
                    self.found.push((name, needed));
                }
            }
        }
        for index in table.shown_indexes().filter(|_| !self.extensions.is_empty()) {
            let needed = self.dropped_extension(uses::of_index(table, index));
            if let Some(needed) = needed.filter(|_| left.index(index.id).is_some()) {
                left.indexes.retain(|other| other.id != index.id);
                self.found.push((format!("index {}", index.name.local()), needed));
            }
        }
        left.forget_unused_parts();
        if left == *table {
            return Ok(());
        }
        change.garbage.extend(gone_indexes(table, &left));
        store::change::changed(left, change)
    }

    fn view(&mut self, view: &ViewDef, change: &mut CatalogChange) -> SqlResult<()> {
        let mut left = view.clone();
        let of = self.before.described(view.id);
        let may_go = |part| matches!(part, Part::Trigger(_) | Part::Default(_));
        for (part, needed) in self.remove_parts(&mut left, may_go) {
            let name = match part {
                Part::Trigger(place) => {
                    format!("trigger {} on {of}", view.rules.triggers[place].name)
                }
                Part::Default(place) => {
                    format!("default value for column {} of {of}", view.columns[place].name)
                }
                _ => continue,
            };
            self.found.push((name, needed));
        }
        change.writes.extend((left != *view).then(|| codec::put_view(&left)).transpose()?);
        Ok(())
    }

    fn user_type(&mut self, def: &TypeDef, change: &mut CatalogChange) -> SqlResult<()> {
        let mut left = def.clone();
        let of = self.before.described(def.id);
        for (part, needed) in self.remove_parts(&mut left, |_| true) {
            let name = match (part, &def.kind) {
                (Part::Whole, _) => {
                    let table = self.before.described(needed);
                    let message = format!("cannot drop {table} because {of} depends on it");
                    return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
                }
                (Part::Default(_), _) => format!("default value for {of}"),
                (Part::Check(place), TypeKind::Domain(domain)) => {
                    format!("constraint {} on {of}", domain.checks[place].name)
                }
                _ => continue,
            };
            self.found.push((name, needed));
        }
        change.writes.extend((left != *def).then(|| codec::put_type(&left)).transpose()?);
        Ok(())
    }

    /// Takes a table out of a publication if its row filter names a dropped object.
    fn row_filters(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        for (def, _) in self.before.publications() {
            let mut left = def.clone();
            let may_go =
                |part| matches!(part, Part::RowFilter(table) if !self.gone.contains(&table));
            for (part, needed) in self.remove_parts(&mut left, may_go) {
                let Part::RowFilter(table) = part else { continue };
                let table = self.before.described(table);
                self.found.push((format!("publication of {table} in {}", def.described()), needed));
            }
            change.writes.extend((left != *def).then(|| codec::put_listed(&left)).transpose()?);
        }
        Ok(())
    }

    /// Drops the dependent parts of the views, types and tables that stay.
    fn parts(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        let before = self.before;
        for view in before.views() {
            let has_parts = !view.rules.triggers.is_empty()
                || view.columns.iter().any(|column| column.default.is_some());
            if has_parts && !self.gone.contains(&view.id) {
                self.view(view, change)?;
            }
        }
        let is_left = |id: &ObjectId| !self.gone.contains(id);
        let names = self.gone.iter().filter_map(|id| self.names_of(*id));
        let tables = names.flat_map(|names| before.tables_naming(&names));
        let of_tables = tables.filter(|def| is_left(&def.id)).flat_map(|def| def.texts());
        let of_types = before.types().filter(|def| is_left(&def.id)).flat_map(|def| def.texts());
        if self.extensions.is_empty()
            && !of_tables.chain(of_types).any(|sql| self.dropped_in(&sql).is_some())
            && before.stored_types().all(|ty| self.dropped_rows_in(ty).is_none())
            && self.gone.iter().all(|id| before.linked(Link::Calls(*id)).next().is_none())
        {
            return Ok(());
        }
        let left = after(before, change)?;
        left.types().try_for_each(|def| self.user_type(def, change))?;
        left.tables().try_for_each(|table| self.table(table, change))
    }
}

impl DdlOp {
    /// Whether the statement drops the dependents of what it drops; `None` if it drops nothing that
    /// a text can name.
    pub fn cascades(&self) -> Option<bool> {
        match self {
            Self::Table(TableOp::Drop { cascade, .. })
            | Self::View(ViewOp::Drop { cascade, .. })
            | Self::Sequence(SequenceOp::Drop { cascade, .. })
            | Self::Routine(RoutineOp::Drop { cascade, .. })
            | Self::Collation(CollationOp::Drop { cascade, .. })
            | Self::Listed(ListedOp { action: ListedAction::Drop { cascade, .. }, .. })
            | Self::Schema(SchemaOp::Drop { cascade, .. }) => Some(*cascade),
            Self::Extension(ExtensionOp::Drop { cascade: true, .. }) => Some(true),
            Self::Type(TypeOp::Drop { mode, .. }) => Some(mode.cascade),
            // A column takes its sequence with it.
            Self::Table(TableOp::Alter { alterations, .. }) => {
                Some(alterations.iter().any(|alteration| {
                    matches!(alteration, Alteration::DropColumn { cascade: Some(_), .. })
                }))
            }
            _ => None,
        }
    }

    /// Adds to the statement's change what depends on the objects that it drops.
    ///
    /// # Errors
    /// `2BP01` without `CASCADE`.
    pub(crate) fn drop_dependents(
        &self,
        before: &CatalogSnapshot,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let deleted = change.writes.iter().filter(|write| write.value.is_none());
        let gone = deleted.filter_map(|write| codec::object_in(&write.key));
        let gone: BTreeSet<ObjectId> = gone.filter(|id| before.name_by_id(*id).is_some()).collect();
        let Some(cascades) = self.cascades().filter(|_| !gone.is_empty()) else { return Ok(()) };
        let is_extension = |def: &&ListedDef| def.kind() == ListedKind::Extension;
        let extensions = gone.iter().filter_map(|id| before.listed_by_id(*id).filter(is_extension));
        let extensions = extensions.filter(|_| matches!(self, Self::Extension(_)));
        let extensions = extensions.map(|def| (def.name.local(), def.id)).collect();
        let mut search = Search { before, op: self, gone, extensions, found: Vec::new() };
        search.queries(change);
        search.row_filters(change)?;
        search.parts(change)?;
        if let Some((_, needed)) = search.found.first().filter(|_| !cascades) {
            let lines = search.found.iter();
            let lines =
                lines.map(|(what, on)| format!("{what} depends on {}", before.described(*on)));
            let error = has_dependents(&before.described(*needed), &[]);
            return Err(error.with_detail(Vec::from_iter(lines).join("\n")));
        }
        note_cascade(change, &Vec::from_iter(search.found.into_iter().map(|(what, _)| what)));
        Ok(())
    }
}
