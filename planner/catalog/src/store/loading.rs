//! Makes a catalog from its rows, or from an earlier catalog and the rows that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;

use super::codec::{RowChange, object_in};
use super::damage::BadRow;
use super::objects::{Link, Object, links_of};
use super::snapshot::CatalogSnapshot;

/// The catalog as the rows of [`catalog_span`](crate::catalog_span) store it, which may have yet to
/// be lifted. A definition that cannot be used gets a stand-in (rule D8).
///
/// # Errors
/// `XX001` if the version, the first role or the cluster's settings cannot be read.
pub fn decode_catalog<'a>(
    rows: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> SqlResult<CatalogSnapshot> {
    let empty = CatalogSnapshot::default();
    let mut catalog = CatalogSnapshot::default();
    let mut objects = Vec::new();
    let mut bad = Vec::new();
    for (key, value) in rows {
        match RowChange::of(&empty, key, Some(value)) {
            Ok(change) => {
                objects.extend(catalog.apply(change).1.map(|object| (object, key, value)))
            }
            Err(error) if object_in(key).is_some() => {
                bad.push(BadRow::new(key, value, error.message.clone()));
            }
            Err(error) => {
                tracing::error!(%error, "a role, a placement or the rights on an object are lost");
                catalog.apply(RowChange::denying(key).ok_or(error)?);
            }
        }
    }
    let mut clashing = Vec::new();
    for (object, key, value) in objects {
        if bad.iter().any(|copy| copy.has_overwritten(&object)) {
            clashing.push(BadRow::overwritten(key, value));
        } else if let Some(reason) = catalog.obstacle_to(&object) {
            clashing.push(BadRow::new(key, value, reason));
        } else {
            catalog.insert(object)?;
        }
    }
    for row in bad.into_iter().chain(clashing) {
        catalog.insert(Object::Table(Arc::new(row.stand_in(&catalog))))?;
    }
    Ok(catalog)
}

/// A catalog after some rows were written, before the objects of those rows are added.
struct Loaded {
    next: CatalogSnapshot,
    removed: Vec<Object>,
    added: Vec<Object>,
}

impl CatalogSnapshot {
    /// Applies a change, unless it is one of an object. That is returned as it was, and as it is.
    fn apply(&mut self, change: RowChange) -> (Option<Object>, Option<Object>) {
        match change {
            RowChange::Version(version) => self.version = version,
            RowChange::Level(level) => self.level = level,
            RowChange::Object(old, new) => return (old, new),
            RowChange::Role(id, def) => Arc::make_mut(&mut self.access).set_role(id, def),
            RowChange::Rights(on, def) => Arc::make_mut(&mut self.access).set_rights(on, def),
            RowChange::System(settings) => Arc::make_mut(&mut self.access).system = settings,
            RowChange::Placement(storage, Some(kept)) => {
                self.kept_placements.insert_mut(storage, Arc::new(kept));
            }
            RowChange::Placement(storage, None) => _ = self.kept_placements.remove_mut(&storage),
        }
        (None, None)
    }

    fn load<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> SqlResult<Loaded> {
        let mut next = self.clone();
        let mut removed = Vec::new();
        let mut added = Vec::new();
        let mut last_values = BTreeMap::<&[u8], _>::new();
        last_values.extend(rows);
        for (key, value) in last_values {
            let (old, new) = next.apply(RowChange::of(self, key, value)?);
            removed.extend(old);
            added.extend(new);
        }
        // Objects may exchange their names, so all are removed before any is added.
        removed.iter().for_each(|object| next.remove(object));
        Ok(Loaded { next, removed, added })
    }

    /// The catalog after some rows were written or deleted. The last value of a key counts.
    ///
    /// # Errors
    /// `XX001` if a row is damaged, or if two objects have one name.
    pub fn with_rows<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> SqlResult<Self> {
        let Loaded { mut next, removed, added } = self.load(rows)?;
        added.iter().try_for_each(|object| next.insert(object.clone()))?;
        next.update_databases(&removed, &added)?;
        Ok(next)
    }

    /// Checks rows before they are committed to this whole catalog (rule D8): every gateway can
    /// load them, no storage gets two owners, and no reference loses its object.
    ///
    /// # Errors
    /// `XX000`
    pub fn check_rows<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> SqlResult<()> {
        let refusal = |why: String| {
            SqlError::internal("the change is refused, because it would damage the catalog")
                .with_detail(why)
        };
        let blame =
            |name: &QualifiedName, why: &str| refusal(format!("\"{}\": {why}.", name.dotted()));
        let Loaded { mut next, removed, added } =
            self.load(rows).map_err(|error| refusal(error.message.clone()))?;
        for object in &added {
            if let Some(why) = next.obstacle_to(object) {
                return Err(blame(&object.name(), &why));
            }
            next.insert(object.clone())?;
        }
        let exists = |id| next.table_by_id(id).is_some() || next.routine_by_id(id).is_some();
        // A reference that dangles already does not block other changes.
        let mut known: BTreeSet<Link> = removed.iter().flat_map(Object::links).collect();
        for object in &removed {
            if let Object::Table(def) = object {
                known.extend(def.before.iter().flat_map(|before| links_of(before)));
            }
            let links = Link::all_to(object.id()).into_iter().filter(|_| !exists(object.id()));
            let is_sound =
                |id: &_| next.table_by_id(*id).is_none_or(|table| table.damage.is_none());
            if links.flat_map(|link| next.linked(link)).any(|id| is_sound(&id)) {
                return Err(blame(&object.name(), "another object still refers to it"));
            }
        }
        let dangles =
            |link: &Link| link.target().is_some_and(|id| !exists(id)) && !known.contains(link);
        match added.iter().find(|object| object.links().iter().any(dangles)) {
            Some(object) => {
                Err(blame(&object.name(), "it refers to an object that does not exist"))
            }
            None => Ok(()),
        }
    }
}
