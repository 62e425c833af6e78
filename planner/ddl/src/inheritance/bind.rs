//! Binds a statement on a parent or a child: compares their checks, and adds the alterations of the
//! descendants.

use std::sync::Arc;

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::names::public_alone;
use quorate_catalog::store::change::after;
use quorate_catalog::{CatalogSnapshot, CheckDef, TableDef};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::change::descendants;
use super::descent::Descent;
use crate::apply::unused_ids;
use crate::bind::Build;
use crate::statement::DdlOp;
use crate::tables::bind::{
    resulting_table, settle_dependents, try_conditions, with_generated_columns,
};
use crate::tables::work::finished;
use crate::tables::{Alteration, Inheritable, TableOp};

/// Checks that a child's constraint can stand for another one with its name: a condition, and
/// whether that is valid. `state` is the SQLSTATE if they differ.
pub(super) fn check_stands_for(
    build: &Build<'_>,
    (child, check): (&TableDef, &CheckDef),
    (sql, is_valid): (&str, bool),
    state: SqlState,
) -> SqlResult<()> {
    let name = &check.name;
    let of = child.name.local();
    let conflict = |kind| {
        let message =
            format!("constraint \"{name}\" conflicts with {kind} constraint on relation \"{of}\"");
        Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
    };
    if !build.means_alike(child, &check.sql, sql) {
        let message = format!(
            "child table \"{of}\" has different definition for check constraint \"{name}\""
        );
        Err(SqlError::new(state, message))
    } else if check.no_inherit {
        conflict("non-inherited")
    } else if is_valid && !check.valid && !child.valid_then.contains(name) {
        conflict("NOT VALID")
    } else {
        Ok(())
    }
}

/// Compares the checks of a table with those of its new parents.
fn compare_checks(build: &Build<'_>, table: &TableDef) -> SqlResult<()> {
    let (known, state) = match build.catalog.table_by_id(table.id) {
        Some(before) => (&before.parents[..], SqlState::DATATYPE_MISMATCH),
        None => (&[][..], SqlState::DUPLICATE_OBJECT),
    };
    let parents = build.catalog.parents(table).filter(|parent| !known.contains(&parent.id));
    for expected in parents.flat_map(|parent| parent.inheritable_checks()) {
        if let Some(check) = table.checks.iter().find(|check| check.name == expected.name) {
            check_stands_for(build, (table, check), (&expected.sql, expected.valid), state)?;
        }
    }
    Ok(())
}

/// A child may declare a check that it has only inherited so far.
fn declare_inherited(build: &Build<'_>, table: &TableDef, one: &mut Alteration) -> SqlResult<()> {
    let Alteration::AddCheck(new, not_valid) = one else { return Ok(()) };
    let is_it = |check: &&CheckDef| Some(&check.name) == new.name.as_ref();
    let Some(check) = table.checks.iter().find(is_it).filter(|check| check.is_only_inherited)
    else {
        return Ok(());
    };
    let mut sql = new.sql.clone();
    build.resolve(&mut sql, Some(table), &Role::Check)?;
    let declared = CheckDef { no_inherit: new.no_inherit, ..check.clone() };
    check_stands_for(build, (table, &declared), (&sql, !*not_valid), SqlState::DUPLICATE_OBJECT)?;
    *one = Alteration::SetInherited(Inheritable::Check(check.name.clone()), false);
    Ok(())
}

impl DdlOp {
    /// Whether the statement's table has or gets a parent, or has a child.
    pub(crate) fn concerns_inheritance(&self, catalog: &CatalogSnapshot) -> bool {
        match self {
            Self::Table(TableOp::Create { parents, .. }) => !parents.is_empty(),
            Self::Table(TableOp::Alter { table, alterations, .. })
                if let Some(table) = catalog.table(table) =>
            {
                !table.parents.is_empty()
                    || catalog.children(table.id).next().is_some()
                    || alterations.iter().any(|one| matches!(one, Alteration::Inherit(_)))
            }
            _ => false,
        }
    }

    /// The catalog after the statement without its later parts; `None` if it fails.
    fn tried(&self, build: &Build<'_>) -> Option<Arc<CatalogSnapshot>> {
        let mut catalog = CatalogSnapshot::clone(build.catalog);
        let mut ids = unused_ids();
        for step in self.cascaded(build.catalog).iter().chain([self]) {
            let change = step.apply(&catalog, build.system, &mut ids, Timestamp::ZERO).ok()?;
            catalog = after(&catalog, &change).ok()?;
            if let Some(work) = change.work {
                catalog = finished(&catalog, work, Timestamp::ZERO).ok()?;
            }
        }
        Some(Arc::new(catalog))
    }

    /// [`Self::bound_to_result`] for a statement that [`Self::concerns_inheritance`].
    pub(crate) fn bound_with_relatives(
        mut self,
        written: &Self,
        build: &Build<'_>,
    ) -> SqlResult<Self> {
        if let Self::Table(TableOp::Alter { table, alterations, .. }) = &mut self {
            let table = build.catalog.expect_table(table)?;
            alterations.iter_mut().try_for_each(|one| declare_inherited(build, table, one))?;
        }
        let mut op = self.bound_to_result(build)?;
        if let Some(table) = resulting_table(&op, build.catalog)? {
            compare_checks(build, &table)?;
        }
        let below = op.alterations_below(written, build)?;
        if let Self::Table(TableOp::Alter { alterations, .. }) = &mut op {
            alterations.extend(below);
        }
        Ok(op)
    }

    fn alterations_below(&self, written: &Self, build: &Build<'_>) -> SqlResult<Vec<Alteration>> {
        let (
            Self::Table(TableOp::Alter { table, alterations, .. }),
            Self::Table(TableOp::Alter { alterations: written, .. }),
        ) = (self, written)
        else {
            return Ok(Vec::new());
        };
        let root = build.catalog.expect_table(table)?;
        if build.catalog.children(root.id).next().is_none() {
            return Ok(Vec::new());
        }
        // The error is reported when the statement runs. It must not succeed instead.
        let Some(catalog) = self.tried(build) else {
            return Ok(vec![Alteration::Descendants(Vec::new())]);
        };
        let stored = Build { catalog: &catalog, path: &public_alone(), author: None, ..*build };
        // A new type may bring a new text for a default. Each table repairs its own.
        let is_written = |one: &&Alteration| match one {
            Alteration::SetDefault(name, _) => (written.iter())
                .any(|other| matches!(other, Alteration::SetDefault(of, _) if of == name)),
            _ => true,
        };
        let alterations = Vec::from_iter(alterations.iter().filter(is_written).cloned());
        let mut all = vec![Alteration::Descendants(descendants(build.catalog, root.id))];
        for (child, passed) in Descent::of((build.catalog, root), &stored, &alterations)? {
            let mut alterations = with_generated_columns(passed.clone(), child);
            settle_dependents(&mut alterations, child, &stored)?;
            // The parent's conversions have their stored form already.
            let is_conversion = |one: &Alteration| matches!(one, Alteration::SetType(..));
            let conversions = alterations.iter_mut().filter(|one| is_conversion(one));
            conversions.zip(passed.into_iter().filter(is_conversion)).for_each(|(a, b)| *a = b);
            alterations.push(Alteration::Only);
            let table = child.name.clone();
            let op = Self::Table(TableOp::Alter { table, if_exists: false, alterations });
            if op.cascaded(&catalog).is_empty() {
                try_conditions(&op, &stored)?;
            }
            all.push(Alteration::Then(Box::new(op)));
        }
        Ok(all)
    }

    /// Whether a later part of the statement drops a column of a child.
    pub(crate) fn drops_below(&self, child: &TableDef, column: &str) -> bool {
        let Self::Table(TableOp::Alter { table, alterations, .. }) = self else { return false };
        alterations.iter().any(|one| match one {
            Alteration::DropColumn { name, .. } => *table == child.name && name == column,
            Alteration::Then(op) => op.drops_below(child, column),
            _ => false,
        })
    }
}
