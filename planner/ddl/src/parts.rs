//! Statements that are several changes of the catalog, made in one transaction: what `CASCADE`
//! drops, the tables that a domain's new condition is checked on, the partitions of a table.

use std::sync::Arc;

use quorate_catalog::expressions::with_column_renamed;
use quorate_catalog::names::is_temporary;
use quorate_catalog::partitions::Bound;
use quorate_catalog::partitions::keys::{copy_in, foreign_key_in};
use quorate_catalog::tables::foreign_keys::{key_index, referring};
use quorate_catalog::{CatalogSnapshot, ColumnDef, TableDef, TypeDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::collations::CollationOp;
use crate::constraints::{NewCheck, NewKey};
use crate::indexes::IndexOp;
use crate::messages;
use crate::partitions::attach;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOp;
use crate::statement::DdlOp;
use crate::tables::alter::add_check;
use crate::tables::options::TableOptions;
use crate::tables::{Alteration, TableOp};
use crate::types::change::ColumnBasis;
use crate::types::{TypeAlteration, TypeOp, reshaping};
use crate::views::ViewOp;

fn alter_only(table: &TableDef, alteration: Alteration) -> DdlOp {
    let alterations = vec![Alteration::Only, alteration];
    DdlOp::Table(TableOp::Alter { table: table.name.clone(), if_exists: false, alterations })
}

fn drop_constraint(table: &TableDef, name: String) -> DdlOp {
    alter_only(table, Alteration::DropConstraint { name, if_exists: true, cascade: false })
}

/// A domain's new condition is put on each of its columns, and taken off again. That looks at their
/// rows, and keeps writers away until the transaction ends.
fn trials(
    catalog: &CatalogSnapshot,
    domain: &TypeDef,
    alteration: &TypeAlteration,
) -> SqlResult<Vec<DdlOp>> {
    let mut ops = Vec::new();
    for table in catalog.tables() {
        for column in
            table.columns.iter().filter(|column| column.domain.is_some() && domain.is_of(column))
        {
            let mut above = column.domain.iter().flat_map(|domain| domain.levels());
            let level = above.find(|level| level.is_array || level.oid == domain.id.oid());
            match alteration {
                TypeAlteration::SetNullable(false) | TypeAlteration::AddCheck(_)
                    if level.is_some_and(|level| level.is_array) =>
                {
                    return Err(reshaping::in_use(domain.name.local(), table, column));
                }
                TypeAlteration::SetNullable(false) if column.nullable => {
                    let set = |to| Alteration::SetNullable(column.name.clone(), to);
                    ops.extend([false, true].map(|to| alter_only(table, set(to))));
                }
                TypeAlteration::AddCheck(check) => {
                    let name = messages::short_name(&format!("domain {}", domain.name.local()));
                    let sql = with_column_renamed(&check.sql, "value", &column.name)?;
                    let check = NewCheck {
                        name: Some(name.clone()),
                        sql,
                        columns: vec![],
                        no_inherit: false,
                    };
                    ops.push(alter_only(table, Alteration::AddCheck(check, false)));
                    ops.push(drop_constraint(table, name));
                }
                _ => {}
            }
        }
    }
    Ok(ops)
}

/// The drops of the indexes that partitions have for these indexes of their parents.
fn drops_of_copies(catalog: &CatalogSnapshot, names: &[QualifiedName]) -> Vec<DdlOp> {
    let mut drops = Vec::new();
    for (parent, index) in names.iter().filter_map(|name| catalog.index(name)) {
        for partition in catalog.with_partitions(parent).iter().skip(1) {
            drops.extend(copy_in(partition, (parent, index)).map(|copy| match copy.constraint {
                true => drop_constraint(partition, copy.name.local().to_owned()),
                false => {
                    let names = vec![copy.name.clone()];
                    DdlOp::Index(IndexOp::Drop { names, if_exists: true, cascade: false })
                }
            }));
        }
    }
    drops
}

/// The drops of the foreign keys that need one of these indexes.
fn drops_of_foreign_keys(catalog: &CatalogSnapshot, names: &[QualifiedName]) -> Vec<DdlOp> {
    let mut drops = Vec::new();
    for (table, _) in names.iter().filter_map(|name| catalog.index(name)) {
        let mut left = TableDef::clone(table);
        left.indexes.retain(|index| !names.contains(&index.name));
        for (child, key) in referring(catalog, table.id) {
            let part = drop_constraint(child, key.name.clone());
            if key_index(&left, &key.parent_columns).is_none() && !drops.contains(&part) {
                drops.push(part);
            }
        }
    }
    drops
}

impl Alteration {
    /// The corresponding alteration of a partition; `None` if partitions are not affected.
    fn of_partition(&self, parent: &TableDef, partition: &TableDef) -> Option<Self> {
        let has_name = |table: &TableDef, name: &String| {
            table.checks.iter().any(|check| check.name == *name)
                || table.foreign_keys.iter().any(|key| key.name == *name)
        };
        let unnamed = |key: &NewKey| NewKey { name: None, ignores_deferral: false, ..key.clone() };
        let foreign_key = |name: &String| {
            let original = parent.foreign_keys.iter().find(|key| key.name == *name)?;
            Some(foreign_key_in(partition, (parent, original))?.name.clone())
        };
        Some(match self {
            Self::DropConstraint { name, .. } if let Some(name) = foreign_key(name) => {
                Self::DropConstraint { name, if_exists: true, cascade: false }
            }
            Self::SetDeferral(name, deferred) if let Some(name) = foreign_key(name) => {
                Self::SetDeferral(name, *deferred)
            }
            Self::AddUnique(key) => Self::AddUnique(unnamed(key)),
            Self::AddPrimaryKey(key) => Self::AddPrimaryKey(unnamed(key)),
            Self::AddForeignKey(key, not_valid) => {
                let mut copy = key.clone();
                copy.name = Some(key.named(parent));
                Self::AddForeignKey(copy, *not_valid)
            }
            Self::DropConstraint { name, .. } => {
                // The key of a partition has a name of its own.
                let name = match parent.index_named(name).filter(|key| key.constraint) {
                    Some(key) if !has_name(parent, name) => copy_in(partition, (parent, key))
                        .filter(|index| index.constraint)?
                        .name
                        .local(),
                    _ => Some(name).filter(|name| has_name(partition, name))?,
                };
                Self::DropConstraint { name: name.to_owned(), if_exists: true, cascade: false }
            }
            Self::RenameConstraint(name, _)
                if has_name(parent, name) && has_name(partition, name) =>
            {
                self.clone()
            }
            Self::AddColumn { .. }
            | Self::DropColumn { .. }
            | Self::RenameColumn(..)
            | Self::SetDefault(..)
            | Self::SetNullable(..)
            | Self::SetType(..)
            | Self::DropExpression(..)
            | Self::Rewrite(..)
            | Self::AddCheck(..)
            | Self::SetDeferral(..)
            | Self::Validate(_) => self.clone(),
            _ => return None,
        })
    }
}

impl DdlOp {
    /// The table that the statement attaches as a partition.
    pub fn attached(&self) -> Option<&QualifiedName> {
        let Self::Table(TableOp::Alter { table, alterations, .. }) = self else { return None };
        matches!(alterations.last(), Some(Alteration::Attach(..))).then_some(table)
    }

    /// Whether the session has more to do after the parts, for which it needs their transaction.
    pub fn has_later_work(&self) -> bool {
        match self {
            Self::Schema(SchemaOp::Create { elements, .. }) => !elements.is_empty(),
            _ => self.attached().is_some(),
        }
    }

    /// Checks that a statement within `CREATE SCHEMA` names no other schema for its object.
    ///
    /// # Errors
    /// `42P15`; `42P16` for a temporary object.
    pub fn check_is_element_of(&self, schema: &str) -> SqlResult<()> {
        let name = match self {
            Self::Table(TableOp::Create { name, .. })
            | Self::Sequence(SequenceOp::Create { name, .. }) => name,
            Self::View(ViewOp::Create(new)) => &new.name,
            Self::Index(IndexOp::Create(new)) => &new.table,
            Self::Trigger(op) => &op.table,
            _ => return Ok(()),
        };
        match name.schema() {
            written if written == schema => Ok(()),
            written if is_temporary(written) => {
                let message = "cannot create temporary relation in non-temporary schema";
                Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
            }
            written => {
                let message = format!(
                    "CREATE specifies a schema ({written}) different from the one being created \
                     ({schema})"
                );
                Err(SqlError::new(SqlState::INVALID_SCHEMA_DEFINITION, message))
            }
        }
    }

    /// The changes that the statement is made of, in their order.
    ///
    /// # Errors
    /// A condition that is no expression.
    pub fn parts(&self, catalog: &CatalogSnapshot) -> SqlResult<Vec<DdlOp>> {
        let mut parts = self.cascaded(catalog);
        parts.extend(self.dropped_key_columns(catalog));
        if let Self::Type(TypeOp::Alter { name, alteration, .. }) = self
            && let Some(def) = catalog.user_type(name)
        {
            parts.extend(trials(catalog, def, alteration)?);
        }
        parts.extend(self.with_partitions(catalog));
        parts.extend(self.recordings_of_partitions(catalog));
        parts.extend(self.after_detach(catalog));
        if let Self::Table(TableOp::Create { name, exclusions, .. }) = self
            && !exclusions.is_empty()
            && !catalog.is_taken(&messages::shortened(name))
        {
            let added = exclusions.iter().cloned().map(Box::new).map(Alteration::AddExclusion);
            let table = name.clone();
            let alterations = added.collect();
            parts.push(Self::Table(TableOp::Alter { table, if_exists: false, alterations }));
        }
        let refitted = self.refitted(catalog)?.into_iter();
        parts.extend(refitted.map(|table| alter_only(table, Alteration::Refit)));
        if let Self::Table(TableOp::Alter { alterations, .. })
        | Self::Table(TableOp::AlterRelation { alterations, .. }) = self
        {
            for alteration in alterations {
                let Alteration::Then(op) = alteration else { continue };
                if matches!(**op, Self::Table(TableOp::Alter { .. })) {
                    parts.extend(op.parts(catalog)?);
                    continue;
                }
                parts.push(DdlOp::clone(op));
                if !alterations.contains(&Alteration::Only) {
                    parts.extend(op.recordings_of_partitions(catalog));
                }
            }
        }
        Ok(parts)
    }

    /// `DROP TYPE … CASCADE` and `DROP COLLATION … CASCADE` drop a column of a primary key by an
    /// alteration, which copies the rows. A column of a partition key takes its table along.
    fn dropped_key_columns(&self, catalog: &CatalogSnapshot) -> Vec<DdlOp> {
        let dropped: Vec<ColumnBasis<'_>> = match self {
            Self::Type(TypeOp::Drop { names, mode }) if mode.cascade => {
                let defs = names.iter().filter_map(|name| catalog.user_type(name));
                defs.map(|def| ColumnBasis::Type(def)).collect()
            }
            Self::Collation(CollationOp::Drop { names, cascade: true, .. }) => {
                let defs = names.iter().filter_map(|name| catalog.collation_named(name));
                defs.map(|def| ColumnBasis::Collation(def)).collect()
            }
            _ => return Vec::new(),
        };
        let is_dropped =
            |column: &&ColumnDef| dropped.iter().any(|basis| basis.is_needed_by(column));
        let mut parts = Vec::new();
        let loses_key = |table: &&Arc<TableDef>| {
            let mut key = table.partitioning.iter().flat_map(|by| by.columns());
            key.any(|name| table.column_named(&name).as_ref().is_some_and(is_dropped))
        };
        let names = Vec::from_iter(catalog.tables().filter(loses_key).map(|of| of.name.clone()));
        if !names.is_empty() {
            let part = Self::Table(TableOp::Drop { names, if_exists: true, cascade: true });
            parts.extend(part.with_partitions(catalog));
        }
        for table in catalog.tables().filter(|of| of.partition_of.is_none() && !loses_key(of)) {
            let key = table.primary().columns.iter().filter_map(|part| table.column(part.column));
            for ColumnDef { name, .. } in key.filter(is_dropped) {
                let name = name.clone();
                let cascade = Some(Vec::new());
                let alterations = vec![Alteration::DropColumn { name, if_exists: true, cascade }];
                let table = table.name.clone();
                let if_exists = false;
                let part = Self::Table(TableOp::Alter { table, if_exists, alterations });
                parts.extend(part.cascaded(catalog));
                parts.extend(part.with_partitions(catalog));
            }
        }
        parts
    }

    /// No row may be left that references one in a detached partition.
    fn after_detach(&self, catalog: &CatalogSnapshot) -> Vec<DdlOp> {
        let Self::Table(TableOp::Alter { table, alterations, .. }) = self else {
            return Vec::new();
        };
        let detaches = matches!(alterations.last(), Some(Alteration::Detach(_)));
        let table = catalog.table(table).filter(|_| detaches);
        let above = table.into_iter().flat_map(|table| catalog.ancestors(table));
        let keys = above.flat_map(|parent| referring(catalog, parent.id));
        keys.filter(|(child, _)| child.partitioning.is_none())
            .map(|(child, key)| alter_only(child, Alteration::Revalidate(key.name.clone())))
            .collect()
    }

    /// Drops of the views and foreign keys that go with a column, a constraint or an index.
    pub fn cascaded(&self, catalog: &CatalogSnapshot) -> Vec<DdlOp> {
        if let Self::Index(IndexOp::Drop { names, cascade: true, .. }) = self {
            return drops_of_foreign_keys(catalog, names);
        }
        let Self::Table(TableOp::Alter { table, alterations, .. }) = self else {
            return Vec::new();
        };
        let Some(table) = catalog.table(table) else { return Vec::new() };
        let mut ops = Vec::new();
        for alteration in alterations {
            if let Alteration::DropColumn { cascade: Some(views), .. } = alteration {
                ops.extend(views.iter().map(|name| {
                    let names = vec![name.clone()];
                    let materialized = catalog.view(name).is_none();
                    Self::View(ViewOp::Drop { names, if_exists: true, cascade: true, materialized })
                }));
            }
            let keys = referring(catalog, table.id).filter(|(_, key)| match alteration {
                Alteration::DropColumn { name, cascade: Some(_), .. } => table
                    .column_named(name)
                    .is_some_and(|column| key.parent_columns.contains(&column.id)),
                Alteration::DropConstraint { name, cascade: true, .. } => {
                    let index = key_index(table, &key.parent_columns);
                    index.is_some_and(|index| index.constraint && index.name.local() == name)
                }
                _ => false,
            });
            ops.extend(keys.map(|(child, key)| drop_constraint(child, key.name.clone())));
        }
        ops
    }

    /// What the partitions of a table record when the table does.
    fn recordings_of_partitions(&self, catalog: &CatalogSnapshot) -> Vec<DdlOp> {
        let Self::Table(TableOp::SetOptions { table, options, .. }) = self else {
            return Vec::new();
        };
        let recordings = options.recordings.iter().filter(|one| one.reaches_partitions());
        let recordings = Vec::from_iter(recordings.cloned());
        let parent = catalog.table(table).filter(|_| !options.is_only && !recordings.is_empty());
        let all = parent.map(|parent| catalog.with_descendants(parent)).unwrap_or_default();
        let options = TableOptions { recordings, ..TableOptions::default() };
        let record = |partition: &Arc<TableDef>| {
            let table = partition.name.clone();
            Self::Table(TableOp::SetOptions { table, if_exists: false, options: options.clone() })
        };
        all.into_iter().skip(1).map(record).collect()
    }

    /// The change, and what follows from it for the partitions of its tables.
    fn with_partitions(&self, catalog: &CatalogSnapshot) -> Vec<DdlOp> {
        let inner = |name: &QualifiedName| -> Vec<QualifiedName> {
            let table = catalog.table(name).filter(|table| table.partitioning.is_some());
            let all = table.map(|table| catalog.with_partitions(table)).unwrap_or_default();
            all.iter().skip(1).map(|table| table.name.clone()).collect()
        };
        let all = |names: &[QualifiedName]| {
            let mut all = names.to_vec();
            for name in names.iter().flat_map(inner) {
                if !all.contains(&name) {
                    all.push(name);
                }
            }
            all
        };
        // The default partition must hold no rows that now belong to another partition.
        let default = |parent: &QualifiedName, table: &QualifiedName| {
            let parent = catalog.table(parent)?;
            let is_default = |other: &&Arc<TableDef>| {
                other.partition_of.as_ref().is_some_and(|of| of.bound == Bound::Default)
            };
            let other = catalog.partitions(parent.id).find(is_default)?;
            (other.name != *table).then(|| alter_only(other, Alteration::LookAtBound))
        };
        match self {
            Self::Table(TableOp::Create { name, partition_of: Some(of), .. }) => {
                [self.clone()].into_iter().chain(default(&of.0, name)).collect()
            }
            Self::Table(TableOp::Drop { names, if_exists, cascade }) => {
                let names = all(names);
                vec![Self::Table(TableOp::Drop { names, if_exists: *if_exists, cascade: *cascade })]
            }
            Self::Table(TableOp::Truncate { names, only, restart, cascade }) => {
                let roots = names.iter().filter(|name| !only.contains(name));
                let roots = roots.filter_map(|name| catalog.table(name));
                let mut names = names.clone();
                for table in roots.flat_map(|table| catalog.with_descendants(table)) {
                    names.extend((!names.contains(&table.name)).then(|| table.name.clone()));
                }
                let only = only.clone();
                vec![Self::Table(TableOp::Truncate {
                    names,
                    only,
                    restart: *restart,
                    cascade: *cascade,
                })]
            }
            Self::Index(IndexOp::Create(new)) if !new.only => {
                let mut ops = vec![self.clone()];
                ops.extend(inner(&new.table).into_iter().map(|table| {
                    let mut copy = new.clone();
                    (copy.table, copy.name, copy.only) = (table, None, true);
                    Self::Index(IndexOp::Create(copy))
                }));
                ops
            }
            Self::Table(TableOp::Alter { table, alterations, .. })
                if let [.., Alteration::Attach(parent, _)] = alterations.as_slice() =>
            {
                let keys = attach::missing_keys(catalog, parent, table);
                [self.clone()].into_iter().chain(default(parent, table)).chain(keys).collect()
            }
            Self::Table(TableOp::Alter { table, alterations, .. })
                if !alterations.contains(&Alteration::Only) =>
            {
                let of_partitions = alterations_of_partitions(catalog, table, alterations);
                [self.clone()].into_iter().chain(of_partitions).collect()
            }
            Self::Index(IndexOp::Drop { names, .. }) => {
                [self.clone()].into_iter().chain(drops_of_copies(catalog, names)).collect()
            }
            _ => vec![self.clone()],
        }
    }
}

/// Gives new checks the names that they get in a table, which they have in its partitions too.
pub(crate) fn with_named_checks(table: &TableDef, alterations: &[Alteration]) -> Vec<Alteration> {
    let mut table = table.clone();
    let mut alterations = alterations.to_vec();
    for alteration in &mut alterations {
        match alteration {
            Alteration::DropConstraint { name, .. } => table.checks.retain(|of| of.name != *name),
            // The table's own alteration reports a name that is taken.
            Alteration::AddCheck(check, _) => {
                check.name = add_check(&mut table, check, false).ok().or(check.name.take());
            }
            _ => {}
        }
    }
    alterations
}

/// What the alterations of a table mean for its partitions.
fn alterations_of_partitions(
    catalog: &CatalogSnapshot,
    table: &QualifiedName,
    alterations: &[Alteration],
) -> Vec<DdlOp> {
    let all = catalog.table(table).map(|parent| catalog.with_partitions(parent));
    let Some((parent, partitions)) = all.as_deref().and_then(<[_]>::split_first) else {
        return Vec::new();
    };
    let alterations = with_named_checks(parent, alterations);
    let alter = |partition: &Arc<TableDef>| {
        let of_partition = |alteration: &Alteration| alteration.of_partition(parent, partition);
        let alterations = Vec::from_iter(alterations.iter().filter_map(of_partition));
        let table = Some(partition.name.clone()).filter(|_| !alterations.is_empty())?;
        Some(DdlOp::Table(TableOp::Alter { table, if_exists: false, alterations }))
    };
    partitions.iter().filter_map(alter).collect()
}
