//! Checks that a role may run a statement.

use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::privileges::{Need, check_needs, check_schema, lacks, relation};
use quorate_catalog::roles::{Access, On, Rights, Sort, denied, not_owner};
use quorate_catalog::{CatalogSnapshot, NewType, ObjectId};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use crate::statement::DdlOp;

/// Checks that a role owns a relation, if that exists.
///
/// # Errors
/// `42501`
pub fn check_owner(
    catalog: &CatalogSnapshot,
    who: ObjectId,
    name: &QualifiedName,
) -> SqlResult<()> {
    Checked { catalog, access: catalog.access(), who }.owns(Sort::Table, name)
}

/// Checks that a role may create an object of this name.
///
/// # Errors
/// `42501`
pub fn check_creates(
    catalog: &CatalogSnapshot,
    who: ObjectId,
    name: &QualifiedName,
) -> SqlResult<()> {
    let access = catalog.access();
    if access.is_superuser(who) { Ok(()) } else { Checked { catalog, access, who }.creates(name) }
}

/// A role that wants to change the catalog.
pub(crate) struct Checked<'a> {
    pub catalog: &'a CatalogSnapshot,
    pub access: &'a Access,
    pub who: ObjectId,
}

impl Checked<'_> {
    /// Checks that the role may create an object of this name.
    pub(crate) fn creates(&self, name: &QualifiedName) -> SqlResult<()> {
        let schema = name.schema();
        if is_temporary(schema) {
            let rights = self.access.rights(self.who, self.catalog.database(), Sort::Database);
            return match rights.has(Rights::TEMPORARY) {
                true => Ok(()),
                false => lacks("permission denied to create temporary tables in this database"),
            };
        }
        // A missing schema is reported when the object is created.
        let Ok(on) = self.catalog.schema_object(schema) else { return Ok(()) };
        match self.access.rights(self.who, on, Sort::Schema).has(Rights::CREATE) {
            true => Ok(()),
            false => Err(denied("schema", schema)),
        }
    }

    /// Checks that the role owns the object, or a table that the object is a partition of.
    pub(crate) fn owns(&self, sort: Sort, name: &QualifiedName) -> SqlResult<()> {
        let Ok(on) = self.catalog.object(sort, name) else { return Ok(()) };
        self.names(sort, name)?;
        let own = |on: &On| self.access.has_rights_of(self.who, self.access.owner(*on));
        if self.with_parents(on).iter().any(own) {
            return Ok(());
        }
        let word = match on {
            On::Object(id) => relation(self.catalog, id).map_or(sort.word(), |(_, word, _)| word),
            _ => sort.word(),
        };
        Err(not_owner(word, name.local()))
    }

    /// Checks that the role may use the schema of an object, if it is in one.
    pub(crate) fn names(&self, sort: Sort, name: &QualifiedName) -> SqlResult<()> {
        match sort {
            Sort::Schema | Sort::Database => Ok(()),
            _ => check_schema(self.catalog, self.who, name),
        }
    }

    /// An object, and the tables that it is a partition of.
    fn with_parents(&self, on: On) -> Vec<On> {
        let parent = |on: &On| {
            let On::Object(id) = on else { return None };
            let of = self.catalog.table_by_id(*id)?.partition_of.as_ref()?;
            Some(On::Object(of.parent))
        };
        std::iter::successors(Some(on), parent).collect()
    }

    /// Checks that the role may drop the objects: it owns them or their schema.
    pub(crate) fn drops(&self, sort: Sort, names: &[QualifiedName]) -> SqlResult<()> {
        let drops = |name: &QualifiedName| {
            let schema = self.catalog.schema_object(name.schema()).ok();
            let owner = schema.map(|on| self.access.owner(on));
            match owner.is_some_and(|owner| self.access.has_rights_of(self.who, owner)) {
                true => Ok(()),
                false => self.owns(sort, name),
            }
        };
        names.iter().try_for_each(drops)
    }

    /// Checks that the role owns a schema or a database.
    pub(crate) fn owns_unqualified(&self, sort: Sort, name: &str) -> SqlResult<()> {
        self.owns(sort, &QualifiedName::unqualified(name))
    }

    pub(crate) fn owns_index(&self, name: &QualifiedName) -> SqlResult<()> {
        match self.catalog.index(name) {
            Some((table, _)) => {
                let table = table.name.clone();
                self.owns(Sort::Table, &table).map_err(|_| not_owner("index", name.local()))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn may(&self, name: &QualifiedName, rights: Rights) -> SqlResult<()> {
        let Ok(on) = self.catalog.object(Sort::Table, name) else { return Ok(()) };
        check_schema(self.catalog, self.who, name)?;
        match self.access.rights(self.who, on, Sort::Table).has(rights) {
            true => Ok(()),
            false => Err(denied("table", name.local())),
        }
    }

    pub(crate) fn uses(&self, ty: &NewType) -> SqlResult<()> {
        let name = match ty {
            NewType::Named { name, .. } => name,
            NewType::Collated(base, _) => return self.uses(base),
            NewType::Known(_) => return Ok(()),
        };
        let Ok(on) = self.catalog.object(Sort::Type, name) else { return Ok(()) };
        check_schema(self.catalog, self.who, name)?;
        match self.access.rights(self.who, on, Sort::Type).has(Rights::USAGE) {
            true => Ok(()),
            false => Err(denied("type", &name.sql())),
        }
    }

    /// Checks that the role may name a routine, and execute it.
    pub(crate) fn calls(&self, routine: ObjectId) -> SqlResult<()> {
        let need = |rights| Need::of(routine, rights, None);
        check_needs(self.catalog, self.who, &[Rights::default(), Rights::EXECUTE].map(need))
    }

    /// Checks a transfer of ownership: the role must be able to become the new owner.
    pub(crate) fn gives_to(&self, name: &str) -> SqlResult<()> {
        match self.access.role_named(name) {
            Some(role) if !self.access.may_become(self.who, role.id) => {
                lacks(&format!("must be able to SET ROLE \"{name}\""))
            }
            _ => Ok(()),
        }
    }
}

impl DdlOp {
    /// Refuses what a role has no right to.
    ///
    /// # Errors
    /// `42501`
    pub fn check_rights(&self, catalog: &CatalogSnapshot, who: ObjectId) -> SqlResult<()> {
        let access = catalog.access();
        if access.is_superuser(who) {
            return Ok(());
        }
        let checked = Checked { catalog, access, who };
        match self {
            Self::Table(op) => checked.table(op),
            Self::Index(op) => checked.index(op),
            Self::View(op) => checked.view(op),
            Self::Sequence(op) => checked.sequence(op),
            Self::Type(op) => checked.user_type(op),
            Self::Collation(op) => checked.collation(op),
            Self::Schema(op) => checked.schema(op),
            Self::Routine(op) => checked.routine(op),
            Self::Trigger(op) => checked.trigger(op),
            Self::Policy(op) => checked.owns(Sort::Table, &op.table),
            Self::Database(op) => checked.database(op),
            Self::Comment { on, .. } => checked.comment(on),
            Self::Role(op) => checked.role(op),
            Self::Access(op) => checked.rights(op),
        }
    }
}
