//! `ALTER DEFAULT PRIVILEGES`

use quorate_catalog::roles::defaults::change_entry;
use quorate_catalog::roles::grants::{add_grant, take_grant};
use quorate_catalog::roles::{DefaultPrivileges, Grant, Scope, Sort};
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::messages::no_schema;

/// What one statement grants or revokes.
pub(super) struct Alteration {
    pub sort: Sort,
    pub makers: Vec<ObjectId>,
    pub grants: Vec<Grant>,
    pub revokes: bool,
}

impl Alteration {
    fn change(&self, maker: ObjectId, grants: &mut Vec<Grant>) {
        for grant in self.grants.iter().map(|grant| Grant { by: maker, ..grant.clone() }) {
            match self.revokes {
                // With `CASCADE` it cannot fail.
                true => drop(take_grant(grants, maker, &grant, true)),
                false => add_grant(grants, &grant),
            }
        }
    }

    /// Applies the statement to some schemas, or without any to the database.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        schemas: &[String],
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        if self.grants.iter().any(|grant| !self.sort.all().has(grant.rights)) {
            let message = format!("invalid privilege type for {}", self.sort.word());
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        if self.sort == Sort::Schema && !schemas.is_empty() {
            let message = "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS";
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        let scope = |name: &String| catalog.scope_of(name).ok_or_else(|| no_schema(name));
        let mut scopes: Vec<Scope> = schemas.iter().map(scope).collect::<SqlResult<_>>()?;
        scopes.extend(schemas.is_empty().then_some(Scope::Database));
        let mut row = catalog.access().row_of(catalog.database());
        for (maker, scope) in
            self.makers.iter().flat_map(|id| scopes.iter().map(move |at| (id, at)))
        {
            let entry = (*maker, *scope, self.sort);
            change_entry(&mut row.defaults, entry, |grants| self.change(*maker, grants));
        }
        change.writes.push(codec::put_access(&row)?);
        Ok(())
    }
}

/// Drops the default privileges in the schemas that a change drops.
pub(super) fn forget_dropped_schemas(
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(known) = catalog.access().of(catalog.database()) else { return Ok(()) };
    let is_dropped = |entry: &DefaultPrivileges| {
        let Scope::Schema(id) = entry.scope else { return false };
        let mut deleted = change.writes.iter().filter(|write| write.value.is_none());
        deleted.any(|write| codec::object_in(&write.key) == Some(id))
    };
    if known.defaults.iter().any(is_dropped) {
        // The change may have written the same row.
        let mut row = after(catalog, change)?.access().row_of(catalog.database());
        row.defaults.retain(|entry| !is_dropped(entry));
        change.writes.push(codec::put_access(&row)?);
    }
    Ok(())
}
