//! The rights that statements on tables need.

use quorate_catalog::roles::privileges::{Need, check_needs};
use quorate_catalog::roles::{Rights, Sort};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use super::options::TableOptions;
use super::sharding::ShardOptions;
use super::{Alteration, TableOp};
use crate::constraints::foreign_keys::{NewForeignKey, truncated};
use crate::rights::Checked;
use crate::statement::DdlOp;

impl Checked<'_> {
    pub(crate) fn table(&self, op: &TableOp) -> SqlResult<()> {
        match op {
            TableOp::Create {
                name, columns, foreign_keys, likes, partition_of, options, ..
            } => {
                self.creates(name).and(self.joins(&options.sharding))?;
                columns.iter().try_for_each(|column| self.uses(&column.ty))?;
                foreign_keys.iter().try_for_each(|key| self.refers(key))?;
                likes.iter().try_for_each(|like| self.may(&like.source, Rights::SELECT))?;
                partition_of.iter().try_for_each(|of| self.owns(Sort::Table, &of.0))
            }
            TableOp::Drop { names, .. } => self.drops(Sort::Table, names),
            TableOp::Truncate { names, cascade, .. } => {
                // Other errors are reported when the truncation is applied.
                let all = truncated(self.catalog, names, *cascade, &mut Default::default());
                let all = all.unwrap_or_else(|_| names.clone());
                all.iter().try_for_each(|name| self.truncates(name, &all))
            }
            TableOp::SetOptions { table, options, .. } => self.sets_options(table, options),
            TableOp::Alter { table, alterations, .. }
            | TableOp::AlterRelation { name: table, alterations, .. } => {
                self.alters_table(table, alterations)
            }
        }
    }

    fn refers(&self, key: &NewForeignKey) -> SqlResult<()> {
        let Some(parent) = self.catalog.table(&key.parent) else { return Ok(()) };
        let columns = match key.parent_columns.is_empty() {
            true => parent
                .indexes
                .iter()
                .filter(|own| parent.is_primary_key(own))
                .flat_map(|own| &own.columns)
                .map(|own| own.column)
                .collect(),
            false => key
                .parent_columns
                .iter()
                .filter_map(|name| Some(parent.column_named(name)?.id))
                .collect(),
        };
        check_needs(
            self.catalog,
            self.who,
            &[Need::of(parent.id, Rights::REFERENCES, Some(columns))],
        )
    }

    /// The privilege on a table covers the partitions that are truncated with it.
    fn truncates(&self, name: &QualifiedName, all: &[QualifiedName]) -> SqlResult<()> {
        let parent = self
            .catalog
            .table(name)
            .and_then(|own| self.catalog.table_by_id(own.partition_of.as_ref()?.parent));
        if parent.is_some_and(|own| all.contains(&own.name)) {
            Ok(())
        } else {
            self.may(name, Rights::TRUNCATE)
        }
    }

    fn alters(&self, table: &QualifiedName, alteration: &Alteration) -> SqlResult<()> {
        match alteration {
            Alteration::Attach(parent, _) | Alteration::Detach(parent) => {
                self.owns(Sort::Table, parent)
            }
            Alteration::AddForeignKey(key, _) => self.refers(key),
            Alteration::AddColumn { column, .. } => self.uses(&column.ty),
            Alteration::SetType(_, ty, _) => self.uses(ty),
            Alteration::SetSchema(schema) => self.creates(&table.with_schema(schema)),
            Alteration::Rename(_) => self.creates(table),
            Alteration::SetSharding(options) => self.joins(options),
            Alteration::Then(op)
                if let DdlOp::Table(TableOp::SetOptions { options, .. }) = &**op =>
            {
                self.sets_options(table, options)
            }
            _ => Ok(()),
        }
    }

    /// The tables of a shard group share their ranges, so joining needs the rights of their owners.
    pub(crate) fn joins(&self, options: &ShardOptions) -> SqlResult<()> {
        options.members(self.catalog).try_for_each(|member| self.owns(Sort::Table, &member.name))
    }

    fn sets_options(&self, name: &QualifiedName, options: &TableOptions) -> SqlResult<()> {
        self.owns(Sort::Table, name)?;
        let places = options.replicas.is_some() || options.constraints.is_some();
        let Some(table) = self.catalog.table(name).filter(|_| places) else { return Ok(()) };
        let group = table.group().and_then(|group| group.name.as_deref());
        table.fellows(self.catalog, group).try_for_each(|it| self.owns(Sort::Table, &it.name))
    }

    fn alters_table(&self, table: &QualifiedName, alterations: &[Alteration]) -> SqlResult<()> {
        self.owns_index(table)?;
        // A default partition is scanned for rows that belong to another partition.
        if !alterations.contains(&Alteration::LookAtBound) {
            self.owns(Sort::Table, table)?;
        }
        alterations.iter().try_for_each(|alteration| self.alters(table, alteration))
    }
}
