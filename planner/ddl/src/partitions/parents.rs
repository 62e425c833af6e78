//! What an `ALTER TABLE` says about a partitioned table: `ONLY`, and the parent of a partition.

use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};
use crate::triggers::{TriggerAction, TriggerOp};

impl DdlOp {
    /// Whether the statement enables or disables triggers.
    pub fn switches_triggers(&self) -> bool {
        matches!(self, Self::Trigger(TriggerOp { action: TriggerAction::Enable(..), .. }))
    }

    /// A client's statement as it is run. `ALTER TABLE IF EXISTS` attaches and detaches nothing if
    /// the parent is missing.
    ///
    /// # Errors
    /// `42P16` if `ONLY` would make a table differ from its partitions.
    pub fn checked_against_partitions(&self, catalog: &CatalogSnapshot) -> SqlResult<Self> {
        let Self::Table(TableOp::Alter { table, if_exists, alterations }) = self else {
            return Ok(self.clone());
        };
        if let [Alteration::Attach(parent, _) | Alteration::Detach(parent)] = &alterations[..] {
            let is_skipped = *if_exists && !catalog.is_taken(parent);
            let (table, alterations) = match is_skipped {
                true => (parent.clone(), vec![Alteration::Nothing]),
                false => (table.clone(), alterations.clone()),
            };
            return Ok(Self::Table(TableOp::Alter { table, if_exists: is_skipped, alterations }));
        }
        if alterations.contains(&Alteration::Only)
            && let Some(parent) = catalog.table(table)
            && catalog.partitions(parent.id).next().is_some()
            && let Some(message) =
                alterations.iter().find_map(|alteration| refusal(catalog, parent, alteration))
        {
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
                .with_hint("Do not specify the ONLY keyword."));
        }
        Ok(self.clone())
    }
}

/// Why an alteration cannot be made to a table without its partitions.
fn refusal(
    catalog: &CatalogSnapshot,
    parent: &TableDef,
    alteration: &Alteration,
) -> Option<String> {
    const ALONE: &str = "from only the partitioned table when partitions exist";
    const NOT_ADDED: &str = "constraint must be added to child tables too";
    let is_column = |name: &str| parent.column_named(name).is_some();
    let is_check = |name: &str| parent.checks.iter().any(|check| check.name == name);
    let is_nullable_below = |name: &str| {
        catalog
            .partitions(parent.id)
            .any(|table| table.column_named(name).is_some_and(|column| column.nullable))
    };
    let is_inherited =
        || !catalog.row_triggers(parent).is_empty() || catalog.has_foreign_keys(parent);
    Some(match alteration {
        Alteration::AddColumn { column, .. } if !is_column(&column.name) => {
            String::from("column must be added to child tables too")
        }
        Alteration::RenameColumn(name, _) if is_column(name) => {
            format!("inherited column \"{name}\" must be renamed in child tables too")
        }
        Alteration::DropColumn { name, .. } if is_column(name) => {
            format!("cannot drop column {ALONE}")
        }
        Alteration::SetType(name, ..) if is_column(name) => {
            format!("type of inherited column \"{name}\" must be changed in child tables too")
        }
        Alteration::Then(op) if op.switches_triggers() && is_inherited() => {
            String::from("triggers must be enabled or disabled in child tables too")
        }
        Alteration::AddCheck(..) => String::from(NOT_ADDED),
        Alteration::SetNullable(name, false) if is_nullable_below(name) => String::from(NOT_ADDED),
        Alteration::AddPrimaryKey(key)
            if key.columns.iter().any(|name| is_nullable_below(name)) =>
        {
            String::from(NOT_ADDED)
        }
        Alteration::SetNullable(name, true) if is_column(name) => {
            format!("cannot remove constraint {ALONE}")
        }
        Alteration::DropConstraint { name, .. } if is_check(name) => {
            format!("cannot remove constraint {ALONE}")
        }
        Alteration::RenameConstraint(name, _) if is_check(name) => {
            format!("inherited constraint \"{name}\" must be renamed in child tables too")
        }
        _ => return None,
    })
}
