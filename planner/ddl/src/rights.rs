//! The rights that a statement needs. Each kind of object lists them in its `rights`, by the ids of
//! what the statement names, and `Requirement::check` alone decides whether a role has them.
//!
//! An object that does not exist needs no right: its absence is reported when the statement is
//! applied.

use quorate_catalog::databases::MAIN;
use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::privileges::{Need, check_needs, relation};
use quorate_catalog::roles::{Access, On, Rights, Sort, denied, not_owner};
use quorate_catalog::schemas::SYSTEM_SCHEMAS;
use quorate_catalog::{CatalogSnapshot, NewType, ObjectId};
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::statement::DdlOp;

/// Where a statement comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A user has written it.
    Written,
    /// The statement follows from one whose rights have been checked. The owner of a table may take
    /// such a step for the table's partitions, and in their schemas.
    Derived,
}

/// Something that a role may have. A superuser has all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Right {
    /// Privileges on an object.
    Privileges(On, Sort, Rights),
    /// The rights of an object's owner.
    Owns(On),
    /// Being this role.
    Is(ObjectId),
    /// The rights of this role, without `SET ROLE`.
    Inherits(ObjectId),
    /// `SET ROLE` to this role.
    MayBecome(ObjectId),
    /// `ADMIN OPTION` for this role.
    Administers(ObjectId),
    /// `CREATEROLE`
    CreatesRoles,
    /// `CREATEDB`
    CreatesDatabases,
}

impl Right {
    fn is_held(&self, access: &Access, role: ObjectId) -> bool {
        let attributes = access.role(role).map(|def| def.can).unwrap_or_default();
        match *self {
            Self::Privileges(on, sort, rights) => access.rights(role, on, sort).has(rights),
            Self::Owns(on) => access.has_rights_of(role, access.owner(on)),
            Self::Is(other) => role == other,
            Self::Inherits(other) => access.has_rights_of(role, other),
            Self::MayBecome(other) => access.may_become(role, other),
            Self::Administers(other) => access.administers(role, other),
            Self::CreatesRoles => attributes.create_role,
            Self::CreatesDatabases => attributes.create_db,
        }
    }
}

/// A condition on the role that runs a statement.
#[derive(Debug, Clone)]
pub(crate) enum Requirement {
    /// One of these rights, or else the error.
    AnyOf(Vec<Right>, SqlError),
    /// What a query would need of a table's columns or of a routine.
    AsInQuery(Need),
}

impl Requirement {
    /// Checks a role that is no superuser.
    pub fn check(&self, catalog: &CatalogSnapshot, role: ObjectId) -> SqlResult<()> {
        match self {
            Self::AnyOf(rights, _)
                if rights.iter().any(|right| right.is_held(catalog.access(), role)) =>
            {
                Ok(())
            }
            Self::AnyOf(_, refusal) => Err(refusal.clone()),
            Self::AsInQuery(need) => check_needs(catalog, role, std::slice::from_ref(need)),
        }
    }
}

/// Checks that a role owns a relation or an index, if that exists.
///
/// # Errors
/// `42501`
pub fn check_owner(
    catalog: &CatalogSnapshot,
    role: ObjectId,
    name: &QualifiedName,
) -> SqlResult<()> {
    Needs::check(catalog, role, |needs| {
        needs.owns(Sort::Table, name);
        needs.owns_index(name);
    })
}

/// Checks that a role may create an object of this name.
///
/// # Errors
/// `42501`
pub fn check_creates(
    catalog: &CatalogSnapshot,
    role: ObjectId,
    name: &QualifiedName,
) -> SqlResult<()> {
    Needs::check(catalog, role, |needs| needs.creates(name))
}

/// Collects the requirements of a statement, in the order in which they are checked.
pub(crate) struct Needs<'a> {
    pub catalog: &'a CatalogSnapshot,
    pub origin: Origin,
    all: Vec<Requirement>,
}

impl<'a> Needs<'a> {
    /// The requirements that `list` adds. A superuser has none.
    pub fn of(
        catalog: &'a CatalogSnapshot,
        role: ObjectId,
        list: impl FnOnce(&mut Self),
    ) -> Vec<Requirement> {
        let mut needs = Self { catalog, origin: Origin::Written, all: Vec::new() };
        if !catalog.access().is_superuser(role) {
            list(&mut needs);
        }
        needs.all
    }

    fn check(
        catalog: &'a CatalogSnapshot,
        role: ObjectId,
        list: impl FnOnce(&mut Self),
    ) -> SqlResult<()> {
        Self::of(catalog, role, list).iter().try_for_each(|need| need.check(catalog, role))
    }

    pub fn statement(&mut self, op: &DdlOp, origin: Origin) {
        self.origin = origin;
        match op {
            DdlOp::Table(op) => self.table(op),
            DdlOp::Index(op) => self.index(op),
            DdlOp::View(op) => self.view(op),
            DdlOp::Sequence(op) => self.sequence(op),
            DdlOp::Type(op) => self.user_type(op),
            DdlOp::Collation(op) => self.collation(op),
            DdlOp::Extension(op) => self.extension(op),
            DdlOp::Listed(op) => self.listed(op),
            DdlOp::Schema(op) => self.schema(op),
            DdlOp::Routine(op) => self.routine(op),
            DdlOp::Trigger(op) => self.trigger(op),
            DdlOp::Policy(op) => self.owns(Sort::Table, &op.table),
            DdlOp::Database(op) => self.database(op),
            DdlOp::Comment { on, .. } => self.comment(on),
            DdlOp::Role(op) => self.role(op),
            DdlOp::Access(op) => self.access(op),
        }
    }

    /// One of some rights.
    pub fn any_of(&mut self, rights: impl IntoIterator<Item = Right>, refusal: SqlError) {
        self.all.push(Requirement::AnyOf(rights.into_iter().collect(), refusal));
    }

    /// What only a superuser may do.
    pub fn superuser(&mut self, message: &str) {
        self.any_of([], refusal(message));
    }

    pub fn as_in_query(&mut self, need: Need) {
        self.all.push(Requirement::AsInQuery(need));
    }

    /// The requirements that `list` adds, unless the role owns the schema.
    pub fn unless_owner_of(&mut self, schema: &str, list: impl FnOnce(&mut Self)) {
        let known = self.all.len();
        list(self);
        let Ok(schema) = self.catalog.schema_object(schema) else { return };
        for requirement in &mut self.all[known..] {
            if let Requirement::AnyOf(rights, _) = requirement {
                rights.push(Right::Owns(schema));
            }
        }
    }

    pub fn in_schema(&mut self, schema: &str, rights: Rights) {
        // The system's schemas have no grants. Only superusers add to them.
        if SYSTEM_SCHEMAS.contains(&schema) && rights.has(Rights::CREATE) {
            self.any_of([], denied("schema", schema));
        } else if let Ok(on) = self.catalog.schema_object(schema) {
            self.any_of([Right::Privileges(on, Sort::Schema, rights)], denied("schema", schema));
        }
    }

    /// Creating an object of this name.
    pub fn creates(&mut self, name: &QualifiedName) {
        if !is_temporary(name.schema()) {
            return self.in_schema(name.schema(), Rights::CREATE);
        }
        let right = Right::Privileges(self.catalog.database(), Sort::Database, Rights::TEMPORARY);
        self.any_of(
            [right],
            refusal("permission denied to create temporary tables in this database"),
        );
    }

    /// Creating an index or a sequence for a table, in that table's schema.
    pub fn creates_beside(&mut self, table: &QualifiedName) {
        if self.origin == Origin::Written && self.catalog.table(table).is_some() {
            self.creates(table);
        }
    }

    /// Creating an index for a table and, unless it `is_only` for that, for its partitions.
    pub fn creates_indexes(&mut self, name: &QualifiedName, is_only: bool) {
        self.creates_beside(name);
        let catalog = self.catalog;
        let Some(table) = catalog.table(name).filter(|_| !is_only) else { return };
        for partition in catalog.with_partitions(table).iter().skip(1) {
            self.creates_beside(&partition.name);
        }
    }

    /// Creating schemas and publications in the database.
    pub fn creates_in_database(&mut self) {
        let right = Right::Privileges(self.catalog.database(), Sort::Database, Rights::CREATE);
        self.any_of([right], denied("database", self.catalog.home().as_deref().unwrap_or(MAIN)));
    }

    /// Giving an object in a schema to another role, which must be allowed to create it there.
    pub fn gives_in_schema(&mut self, schema: &str, owner: ObjectId, to: &str) {
        let catalog = self.catalog;
        let access = catalog.access();
        if let Some(role) = access.role_named(to).filter(|role| role.id != owner)
            && !is_temporary(schema)
            && let Ok(on) = catalog.schema_object(schema)
            && !access.rights(role.id, on, Sort::Schema).has(Rights::CREATE)
        {
            self.any_of([], denied("schema", schema));
        }
    }

    /// Looking a name up in its schema. That of a schema or a database has none.
    pub fn names(&mut self, name: &QualifiedName) {
        if !name.is_unqualified() && !is_temporary(name.schema()) {
            self.in_schema(name.schema(), Rights::USAGE);
        }
    }

    /// Owning an object. For a derived step, a table that it is a partition of counts too.
    pub fn owns(&mut self, sort: Sort, name: &QualifiedName) {
        let catalog = self.catalog;
        let Ok(on) = catalog.object(sort, name) else { return };
        self.names(name);
        let id = if let On::Object(id) = on { Some(id) } else { None };
        let parents = id
            .filter(|_| self.origin == Origin::Derived)
            .and_then(|id| catalog.table_by_id(id))
            .into_iter()
            .flat_map(|table| catalog.ancestors(table));
        let owned = parents.map(|parent| On::Object(parent.id)).chain([on]);
        let word = id.and_then(|id| relation(catalog, id)).map_or(sort.word(), |(_, word, _)| word);
        self.any_of(owned.map(Right::Owns), not_owner(word, name.local()));
    }

    /// Owning a schema or a database.
    pub fn owns_unqualified(&mut self, sort: Sort, name: &str) {
        self.owns(sort, &QualifiedName::unqualified(name));
    }

    /// Dropping objects, which their owners and the owners of their schemas may.
    pub fn drops(&mut self, sort: Sort, names: &[QualifiedName]) {
        for name in names {
            self.unless_owner_of(name.schema(), |needs| needs.owns(sort, name));
        }
    }

    /// Owning the table of an index.
    pub fn owns_index(&mut self, name: &QualifiedName) {
        let Some((table, _)) = self.catalog.index(name) else { return };
        let known = self.all.len();
        self.owns(Sort::Table, &table.name);
        for requirement in &mut self.all[known..] {
            if let Requirement::AnyOf(_, refusal) = requirement {
                *refusal = not_owner("index", name.local());
            }
        }
    }

    /// Privileges on a relation.
    pub fn may(&mut self, name: &QualifiedName, rights: Rights) {
        let Ok(on) = self.catalog.object(Sort::Table, name) else { return };
        self.names(name);
        self.any_of([Right::Privileges(on, Sort::Table, rights)], denied("table", name.local()));
    }

    /// Naming a type, and using it.
    pub fn uses(&mut self, ty: &NewType) {
        match ty {
            NewType::Named { name, .. } => {
                self.names(name);
                self.catalog.user_type(name).into_iter().for_each(|def| self.uses_type(def.id));
            }
            NewType::Collated(base, collation) => {
                self.uses(base);
                self.names_collation(collation);
            }
            NewType::Known(_) | NewType::Written(_) => {}
        }
    }

    /// Using the type of a column that is copied from a query or from another table.
    pub fn copies_column(&mut self, ty: PgType, domain: Option<ObjectId>) {
        let element = element_of(ty).unwrap_or(ty);
        let defined = ObjectId::of_oid(element.oid()).filter(|_| element.is_of_a_user());
        domain.or(defined).into_iter().for_each(|id| self.uses_type(id));
    }

    /// Using a type of a user.
    pub fn uses_type(&mut self, id: ObjectId) {
        let Some(def) = self.catalog.type_by_id(id) else { return };
        let right = Right::Privileges(On::Object(id), Sort::Type, Rights::USAGE);
        self.any_of([right], denied("type", &def.name.sql()));
    }

    /// Naming a collation, if it is a user's.
    pub fn names_collation(&mut self, name: &QualifiedName) {
        self.catalog.made_collation(name).into_iter().for_each(|def| self.names(&def.name));
    }

    /// Naming a routine, and executing it.
    pub fn calls(&mut self, routine: ObjectId) {
        for rights in [Rights::default(), Rights::EXECUTE] {
            self.as_in_query(Need::of(routine, rights, None));
        }
    }

    /// Giving an object to a role, which needs the right to become that role.
    pub fn gives_to(&mut self, name: &str) {
        if let Some(role) = self.catalog.access().role_named(name) {
            self.any_of(
                [Right::MayBecome(role.id)],
                refusal(&format!("must be able to SET ROLE \"{name}\"")),
            );
        }
    }
}

/// `42501`
pub(crate) fn refusal(message: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}
