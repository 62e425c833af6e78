//! The rights that statements on tables need.

use std::collections::BTreeSet;

use quorate_catalog::ObjectId;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::roles::{On, Rights, Sort, not_owner};
use quorate_types::names::QualifiedName;

use super::buckets::BucketChange;
use super::options::TableOptions;
use super::sharding::ShardOptions;
use super::{Alteration, NewColumn, NewSequence, TableOp};
use crate::constraints::foreign_keys::{NewForeignKey, truncated};
use crate::rights::{Needs, Origin, Right};
use crate::sequences::change::owned;
use crate::statement::DdlOp;

/// Whether a column may lose its name, so that a later alteration can add another with it.
fn frees_name(alteration: &Alteration) -> bool {
    matches!(alteration, Alteration::DropColumn { .. } | Alteration::RenameColumn(..))
}

impl Needs<'_> {
    pub(crate) fn table(&mut self, op: &TableOp) {
        match op {
            TableOp::Create {
                name,
                columns,
                foreign_keys,
                likes,
                partition_of,
                parents,
                options,
                ..
            } => {
                self.creates(name);
                self.joins(&options.sharding);
                columns.iter().for_each(|column| self.adds(column));
                foreign_keys.iter().for_each(|key| self.refers(key));
                likes.iter().for_each(|like| self.copies(&like.source));
                partition_of.iter().for_each(|of| self.owns(Sort::Table, &of.0));
                parents.iter().for_each(|parent| self.owns(Sort::Table, parent));
            }
            TableOp::Drop { names, .. } => self.drops(Sort::Table, names),
            TableOp::Truncate { names, only, restart, cascade } => {
                // Other errors are reported when the truncation is applied.
                let all = truncated(self.catalog, names, *cascade, &mut Default::default());
                let all = all.unwrap_or_else(|_| names.clone());
                self.truncates(names, only, &all);
                all.iter().filter(|_| *restart).for_each(|name| self.restarts_sequences(name));
            }
            TableOp::SetOptions { table, options, .. } => self.sets_options(table, options),
            TableOp::Alter { table, alterations, .. }
            | TableOp::AlterRelation { name: table, alterations, .. } => {
                self.owns_index(table);
                match alterations.as_slice() {
                    // A default partition is scanned for rows that belong to another partition.
                    [.., Alteration::LookAtBound] => {}
                    [Alteration::Detach(_)] | [Alteration::Only, Alteration::Detach(_)] => {
                        self.names(table)
                    }
                    _ => self.owns(Sort::Table, table),
                }
                self.alters_partitions(table, alterations);
                let def = self.catalog.table(table);
                let mut left = alterations.iter();
                while let Some(alteration) = left.next() {
                    match alteration {
                        // The column is skipped with its constraints.
                        Alteration::AddColumn { column, constraints, .. }
                            if def.is_some_and(|def| def.column_named(&column.name).is_some())
                                && !alterations.iter().any(frees_name) =>
                        {
                            left.by_ref().take(*constraints).for_each(drop);
                        }
                        _ => {
                            self.alters(table, alteration, alterations.contains(&Alteration::Only))
                        }
                    }
                }
                let regrouped = BucketChange::of_alterations(self.catalog, table, alterations);
                for member in regrouped.iter().flat_map(|change| &change.members) {
                    self.owns(Sort::Table, &member.name);
                }
            }
        }
    }

    /// `LIKE`
    fn copies(&mut self, source: &QualifiedName) {
        self.may(source, Rights::SELECT);
        let catalog = self.catalog;
        let columns = catalog.id_of_relation(source).map(|id| catalog.columns_by_id(id));
        for column in columns.unwrap_or_default() {
            let domain = column.domain.and_then(|domain| ObjectId::of_oid(domain.oid));
            self.copies_column(column.ty, domain);
        }
    }

    /// A change of a table's columns or checks needs the rights of its partitions' owners.
    fn alters_partitions(&mut self, name: &QualifiedName, alterations: &[Alteration]) {
        use Alteration as A;
        let changes_columns = |alteration: &Alteration| {
            matches!(
                alteration,
                A::AddColumn { .. }
                    | A::DropColumn { .. }
                    | A::RenameColumn(..)
                    | A::SetDefault(..)
                    | A::SetNullable(..)
                    | A::SetType(..)
                    | A::AddCheck(..)
            )
        };
        let reaches_them = self.origin == Origin::Written
            && !alterations.contains(&A::Only)
            && alterations.iter().any(changes_columns);
        let catalog = self.catalog;
        let Some(table) = catalog.table(name).filter(|_| reaches_them) else { return };
        for partition in catalog.with_partitions(table).iter().skip(1) {
            let refusal = not_owner("table", partition.name.local());
            self.any_of([Right::Owns(On::Object(partition.id))], refusal);
        }
    }

    fn adds(&mut self, column: &NewColumn) {
        self.uses(&column.ty);
        column.sequence.iter().for_each(|sequence| self.names_sequence(sequence));
    }

    /// `SEQUENCE NAME` may name any schema.
    fn names_sequence(&mut self, sequence: &NewSequence) {
        sequence.options.name.iter().for_each(|name| self.creates(name));
    }

    fn refers(&mut self, key: &NewForeignKey) {
        let Some(parent) = self.catalog.table(&key.parent) else { return };
        let columns = if key.parent_columns.is_empty() {
            let primary = parent.indexes.iter().filter(|index| parent.is_primary_key(index));
            primary.flat_map(|index| &index.columns).map(|part| part.column).collect()
        } else {
            key.parent_columns
                .iter()
                .filter_map(|name| Some(parent.column_named(name)?.id))
                .collect()
        };
        self.as_in_query(Need::of(parent.id, Rights::REFERENCES, Some(columns)));
    }

    /// The privilege on a table covers the partitions and children that are truncated through it,
    /// unless the statement names them too.
    fn truncates(
        &mut self,
        names: &[QualifiedName],
        only: &[QualifiedName],
        all: &[QualifiedName],
    ) {
        let catalog = self.catalog;
        let roots = names.iter().filter(|name| !only.contains(name));
        let mut below = BTreeSet::new();
        for root in roots.filter_map(|name| catalog.table(name)) {
            let ids = catalog.with_descendants(root).into_iter().map(|table| table.id);
            below.extend(ids.filter(|id| *id != root.id));
        }
        for name in all {
            let is_covered = catalog.table(name).is_some_and(|table| {
                below.contains(&table.id)
                    || catalog.ancestors(table).any(|parent| all.contains(&parent.name))
            });
            if !is_covered || self.origin == Origin::Written && names.contains(name) {
                self.may(name, Rights::TRUNCATE);
            }
        }
    }

    /// `RESTART IDENTITY`
    fn restarts_sequences(&mut self, name: &QualifiedName) {
        let catalog = self.catalog;
        let Some(table) = catalog.table(name) else { return };
        for sequence in owned(catalog, table.id, None) {
            let refusal = not_owner("sequence", sequence.name.local());
            self.any_of([Right::Owns(On::Object(sequence.id))], refusal);
        }
    }

    fn alters(&mut self, table: &QualifiedName, alteration: &Alteration, is_only: bool) {
        match alteration {
            Alteration::Attach(parent, _)
            | Alteration::Detach(parent)
            | Alteration::Inherit(parent) => self.owns(Sort::Table, parent),
            Alteration::AddForeignKey(key, _) => self.refers(key),
            Alteration::AddColumn { column, .. } => {
                self.adds(column);
                column.sequence.iter().for_each(|_| self.creates_beside(table));
            }
            Alteration::AddIdentity(_, sequence) => {
                self.names_sequence(sequence);
                self.creates_beside(table);
            }
            Alteration::AddUnique(_)
            | Alteration::AddPrimaryKey(_)
            | Alteration::AddExclusion(_) => self.creates_indexes(table, is_only),
            Alteration::SetType(_, ty, _) => self.uses(ty),
            Alteration::SetSchema(schema) => self.creates(&table.with_schema(schema)),
            Alteration::Rename(_) => self.creates(table),
            Alteration::SetSharding(options) => self.joins(options),
            Alteration::Then(op) if let DdlOp::Table(TableOp::Alter { table, .. }) = &**op => {
                self.owns(Sort::Table, table)
            }
            Alteration::Then(op)
                if let DdlOp::Table(TableOp::SetOptions { options, .. }) = &**op =>
            {
                self.sets_options(table, options)
            }
            _ => {}
        }
    }

    /// The tables of a shard group share their ranges, so joining needs the rights of their owners.
    pub(crate) fn joins(&mut self, options: &ShardOptions) {
        options.members(self.catalog).for_each(|member| self.owns(Sort::Table, &member.name));
    }

    fn sets_options(&mut self, name: &QualifiedName, options: &TableOptions) {
        self.owns_index(name);
        self.owns(Sort::Table, name);
        let places = options.changes_placement();
        let Some(table) = self.catalog.table(name).filter(|_| places) else { return };
        let group = table.group().and_then(|group| group.name.as_deref());
        table.fellows(self.catalog, group).for_each(|fellow| self.owns(Sort::Table, &fellow.name));
    }
}
