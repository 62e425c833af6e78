//! The storage parameters `leaders` and `binding_constraints`, and those of tenants, such as
//! `"leaders.42"`.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::store::codec;
use quorate_catalog::tables::options::{CONSTRAINTS, invalid};
use quorate_catalog::tables::places::{BINDING, LEADERS, Places, TenantPlaces};
use quorate_catalog::{CatalogChange, CatalogSnapshot, KeptPlacement, ObjectId, TableDef};
use quorate_proto::{Locality, NoLocality};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::text::NAME_BYTES_MAX;

use super::options::replace_once;
use super::sharding::boolean;

/// What a statement sets. `Some(None)` resets a parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct PlaceOptions {
    leaders: Option<Option<String>>,
    pub(super) is_binding: Option<bool>,
    tenant_leaders: Vec<(String, Option<String>)>,
    tenant_constraints: Vec<(String, Option<String>)>,
}

/// A locality in its normal form.
pub(super) fn locality(name: &str, text: &str) -> SqlResult<String> {
    let places: Result<Locality, NoLocality> = text.parse();
    places.map(|places| places.to_string()).map_err(|error| {
        invalid(format!("invalid value for parameter \"{name}\": \"{text}\""))
            .with_detail(format!("{error}."))
    })
}

impl PlaceOptions {
    /// Takes a parameter, and returns whether it is one of these.
    pub(super) fn take(&mut self, name: &str, value: Option<&str>) -> SqlResult<bool> {
        let at = || value.map(|text| locality(name, text)).transpose();
        let (kind, tenant) = name.split_once('.').map_or((name, None), |(a, b)| (a, Some(b)));
        match (kind.to_lowercase().as_str(), tenant) {
            (LEADERS, None) => replace_once(&mut self.leaders, name, at()?)?,
            (BINDING, None) => {
                let is_binding = value.map_or(Ok(false), |text| boolean(BINDING, text))?;
                replace_once(&mut self.is_binding, name, is_binding)?;
            }
            // A longer name may have been cut, and `reloptions` ends a name at the first `=`.
            (LEADERS | CONSTRAINTS, Some(_))
                if name.len() >= NAME_BYTES_MAX || name.contains('=') =>
            {
                let detail =
                    format!("It must be shorter than {NAME_BYTES_MAX} bytes, without \"=\".");
                return Err(invalid(format!("invalid parameter \"{name}\"")).with_detail(detail));
            }
            (LEADERS, Some(tenant)) => self.tenant_leaders.push((tenant.to_owned(), at()?)),
            (CONSTRAINTS, Some(tenant)) => self.tenant_constraints.push((tenant.to_owned(), at()?)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn apply(&self, places: &mut Places) {
        places.leaders = self.leaders.clone().unwrap_or_else(|| places.leaders.take());
        places.is_binding = self.is_binding.unwrap_or(places.is_binding);
        for (tenant, at) in &self.tenant_leaders {
            places.tenants.entry(tenant.clone()).or_default().leaders.clone_from(at);
        }
        for (tenant, at) in &self.tenant_constraints {
            places.tenants.entry(tenant.clone()).or_default().constraints.clone_from(at);
        }
        places.tenants.retain(|_, tenant| *tenant != TenantPlaces::default());
    }
}

/// Refuses to copy the rows of a table with binding constraints, except for its first primary key,
/// which a dump adds after the rows.
pub(super) fn check_copy(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    changed: &TableDef,
) -> SqlResult<()> {
    let group = table.group().and_then(|group| group.name.as_deref());
    let mut members = table.fellows(catalog, group).map(|fellow| &**fellow).chain([table]);
    let Some(bound) = members.find(|member| member.places.is_binding) else { return Ok(()) };
    let name = bound.name.local();
    let has_key = |table: &TableDef| table.indexes.iter().any(|index| table.is_primary_key(index));
    if has_key(changed) && !has_key(table) {
        return Ok(());
    }
    Err(SqlError::unsupported("rewriting a table with binding constraints").with_hint(format!(
        "Set {BINDING} = false for table \"{name}\" first, if its rows may leave for a while."
    )))
}

/// Stores the placements that the catalog does not keep yet.
pub(crate) fn keep(
    catalog: &CatalogSnapshot,
    placements: &[KeptPlacement],
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for kept in placements {
        if catalog.kept_placement(kept.storage).is_none_or(|known| **known != *kept) {
            change.writes.push(codec::put_kept_placement(kept)?);
        }
    }
    Ok(())
}

/// Deletes the kept placements of cleared storage, and of storage that a table places.
pub(crate) fn forget(catalog: &CatalogSnapshot, cleared: &[ObjectId], change: &mut CatalogChange) {
    let storages = catalog.kept_placements().map(|kept| kept.storage);
    let spare =
        storages.filter(|id| cleared.contains(id) || catalog.table_of_storage(*id).is_some());
    change.writes.extend(spare.map(|id| WriteOp::delete(codec::kept_placement_key(id))));
}
