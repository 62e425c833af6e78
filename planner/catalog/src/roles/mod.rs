//! Roles and their privileges on objects.
//!
//! The first role is a built-in superuser, and has a row only once it has been changed. An object
//! without a row belongs to that role and has PostgreSQL's default privileges.

mod built_in;
pub mod defaults;
pub mod grants;
pub mod hba;
pub mod predefined;
pub mod privileges;
pub mod restricted;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

use quorate_types::error::{SqlError, SqlState};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use self::predefined::ROLES;
use crate::ids::{ColumnId, ObjectId};

/// The id of the first role.
pub const FIRST: ObjectId = ObjectId(0);

/// The name of the first role.
pub const FIRST_NAME: &str = "quorate";

/// The oid and the name of the role that owns `public` in a new database. It has no definition.
pub const DATABASE_OWNER: (u32, &str) = (6171, "pg_database_owner");

/// Things that can be done with an object, as PostgreSQL numbers them.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub struct Rights(pub u16);

/// Each right with its letter and its name.
pub const RIGHTS: [(Rights, char, &str); 12] = [
    (Rights::INSERT, 'a', "INSERT"),
    (Rights::SELECT, 'r', "SELECT"),
    (Rights::UPDATE, 'w', "UPDATE"),
    (Rights::DELETE, 'd', "DELETE"),
    (Rights::TRUNCATE, 'D', "TRUNCATE"),
    (Rights::REFERENCES, 'x', "REFERENCES"),
    (Rights::TRIGGER, 't', "TRIGGER"),
    (Rights::EXECUTE, 'X', "EXECUTE"),
    (Rights::USAGE, 'U', "USAGE"),
    (Rights::CREATE, 'C', "CREATE"),
    (Rights::TEMPORARY, 'T', "TEMPORARY"),
    (Rights::CONNECT, 'c', "CONNECT"),
];

impl Rights {
    /// Add rows.
    pub const INSERT: Self = Self(1);

    /// Read rows.
    pub const SELECT: Self = Self(1 << 1);

    /// Update rows.
    pub const UPDATE: Self = Self(1 << 2);

    /// Delete rows.
    pub const DELETE: Self = Self(1 << 3);

    /// Truncate a table.
    pub const TRUNCATE: Self = Self(1 << 4);

    /// Reference a table in a foreign key.
    pub const REFERENCES: Self = Self(1 << 5);

    /// Create triggers.
    pub const TRIGGER: Self = Self(1 << 6);

    /// Call a function or a procedure.
    pub const EXECUTE: Self = Self(1 << 7);

    /// Use a schema, a sequence or a type.
    pub const USAGE: Self = Self(1 << 8);

    /// Create objects in a schema or database.
    pub const CREATE: Self = Self(1 << 9);

    /// Create temporary tables in a database.
    pub const TEMPORARY: Self = Self(1 << 10);

    /// Connect to a database.
    pub const CONNECT: Self = Self(1 << 11);

    /// The union of two sets of privileges.
    #[must_use]
    pub const fn and(self, more: Self) -> Self {
        Self(self.0 | more.0)
    }

    /// These privileges without `less`.
    #[must_use]
    pub const fn without(self, less: Self) -> Self {
        Self(self.0 & !less.0)
    }

    /// Whether these privileges include all of `wanted`.
    pub const fn has(self, wanted: Self) -> bool {
        self.0 & wanted.0 == wanted.0
    }

    /// Whether there are any.
    pub const fn any(self) -> bool {
        self.0 != 0
    }
}

/// Sorts of objects, each with rights of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Sort {
    /// Tables and views.
    Table,
    /// Sequences.
    Sequence,
    /// Types and domains.
    Type,
    /// Schemas.
    Schema,
    /// Databases.
    Database,
    /// Functions and procedures.
    Routine,
    /// Collations, which have only an owner.
    Collation,
}

impl Sort {
    /// All privileges that apply to this sort of object.
    pub const fn all(self) -> Rights {
        match self {
            Self::Table => Rights(0x7f),
            Self::Sequence => Rights::SELECT.and(Rights::UPDATE).and(Rights::USAGE),
            Self::Type => Rights::USAGE,
            Self::Collation => Rights(0),
            Self::Routine => Rights::EXECUTE,
            Self::Schema => Rights::USAGE.and(Rights::CREATE),
            Self::Database => Rights::CREATE.and(Rights::TEMPORARY).and(Rights::CONNECT),
        }
    }

    /// The default privileges of `PUBLIC` on this sort of object.
    pub const fn of_everybody(self) -> Rights {
        match self {
            Self::Table | Self::Sequence | Self::Schema | Self::Collation => Rights(0),
            Self::Type => Rights::USAGE,
            Self::Routine => Rights::EXECUTE,
            Self::Database => Rights::TEMPORARY.and(Rights::CONNECT),
        }
    }

    /// The sort's name in messages.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Sequence => "sequence",
            Self::Type => "type",
            Self::Routine => "function",
            Self::Collation => "collation",
            Self::Schema => "schema",
            Self::Database => "database",
        }
    }
}

/// What rights are on. A database has the id of its schema `public`, the first one 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum On {
    /// Any object that has a definition.
    Object(ObjectId),
    /// A database.
    Database(ObjectId),
    /// A database's schema `public`.
    Public(ObjectId),
}

/// Rights that were given.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// The grantee; `None`: `PUBLIC`.
    pub to: Option<ObjectId>,
    /// The grantor.
    pub by: ObjectId,
    /// The privileges.
    pub rights: Rights,
    /// The privileges held with grant option.
    #[serde(default)]
    pub options: Rights,
}

/// An object's owner and privileges.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AccessDef {
    /// The object.
    pub on: On,
    /// The owner.
    pub owner: ObjectId,
    /// For a schema `public`: whether `OWNER TO` has named the owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_given: bool,
    /// `None`: the owner may do everything, and others what they may with any new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants: Option<Vec<Grant>>,
    /// Rights on single columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<(ColumnId, Vec<Grant>)>,
    /// For a database: the settings that its sessions begin with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<DatabaseSetting>,
    /// For a database: the privileges on the objects that are created in it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<DefaultPrivileges>,
    /// Extensions that only the migration reads. It empties the field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<serde_json::Value>,
    /// Other listed objects that only the migration reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<serde_json::Value>,
    /// For a database: the built-in functions and languages whose privileges it has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub built_in: Vec<BuiltInGrants>,
    /// For a database: `CONNECTION LIMIT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_max: Option<u32>,
    /// The comment on a sequence, a type, a collation or a database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl AccessDef {
    /// The row of an object with the default privileges.
    pub fn new(on: On, owner: ObjectId) -> Self {
        Self {
            on,
            owner,
            was_given: false,
            grants: None,
            columns: Vec::new(),
            settings: Vec::new(),
            defaults: Vec::new(),
            extensions: Vec::new(),
            listed: Vec::new(),
            built_in: Vec::new(),
            sessions_max: None,
            comment: None,
        }
    }
}

/// A built-in object with privileges. It is stored by name, as its oid may change with a release.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BuiltIn {
    /// A function.
    Function {
        /// The name.
        name: String,
        /// The oids of the types of its inputs.
        inputs: Vec<u32>,
        /// The extension, whose function may have the signature of one in `pg_catalog`.
        extension: Option<String>,
    },
    /// A language.
    Language(String),
}

/// The grants on a built-in object in one database.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BuiltInGrants {
    /// The object.
    pub object: BuiltIn,
    /// All grants on it.
    pub grants: Vec<Grant>,
}

/// The part of a database that default privileges apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Scope {
    /// All of it. The grants replace the built-in ones.
    Database,
    /// The schema `public`. The grants are added to those for the database.
    Public,
    /// Another schema.
    Schema(ObjectId),
}

/// What `ALTER DEFAULT PRIVILEGES` has set for one role, scope and sort of object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefaultPrivileges {
    /// The role that creates the objects.
    pub maker: ObjectId,
    /// Where it creates them.
    pub scope: Scope,
    /// Their sort.
    pub sort: Sort,
    /// The grants.
    pub grants: Vec<Grant>,
}

impl DefaultPrivileges {
    /// Whether both are for the same objects.
    pub fn is_for_same(&self, other: &Self) -> bool {
        (self.maker, self.scope, self.sort) == (other.maker, other.scope, other.sort)
    }

    /// The creating role and the grantees.
    pub fn roles(&self) -> impl Iterator<Item = ObjectId> {
        self.grants.iter().filter_map(|grant| grant.to).chain([self.maker])
    }
}

/// What `ALTER DATABASE … SET` or `ALTER ROLE … IN DATABASE … SET` has set.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DatabaseSetting {
    /// The role whose sessions it is for; `None` for those of all roles.
    pub role: Option<ObjectId>,
    /// The setting.
    pub name: String,
    /// The setting's value.
    pub value: String,
}

/// A role's attributes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are the words of CREATE ROLE")]
pub struct Attributes {
    /// `SUPERUSER`: the role may do everything.
    pub superuser: bool,
    /// The role has the rights of roles that it is a member of.
    pub inherit: bool,
    /// The role may create and change roles.
    pub create_role: bool,
    /// The role may create databases.
    pub create_db: bool,
    /// The role may log in.
    pub login: bool,
    /// `REPLICATION`. Stored only for the catalog.
    pub replication: bool,
    /// `BYPASSRLS`
    pub bypass_rls: bool,
}

/// A role is a member of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Membership {
    /// The role that the member belongs to.
    pub of: ObjectId,
    /// Whether the member may add other members.
    pub admin: bool,
}

/// A role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoleDef {
    /// The role's id.
    pub id: ObjectId,
    /// The role's name.
    pub name: String,
    /// The role's attributes.
    pub can: Attributes,
    /// `CONNECTION LIMIT`; `None`: any number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_max: Option<u32>,
    /// The password verifier, as in `pg_authid.rolpassword`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// When the password expires, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until_us: Option<i64>,
    /// The roles that it is a member of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub member_of: Vec<Membership>,
    /// Default privileges that only the migration reads. It empties the field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<serde_json::Value>,
    /// Another default privilege that only the migration reads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_routines: bool,
    /// For the first role: whether another role has ever been dropped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outlived_others: bool,
    /// Settings that its sessions begin with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<(String, String)>,
    /// `COMMENT ON ROLE`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl RoleDef {
    /// A role without a password, memberships or settings.
    pub fn new(id: ObjectId, name: &str, can: Attributes) -> Self {
        Self { id, name: name.to_owned(), can, ..Self::default() }
    }

    /// `pg_roles.oid`
    pub fn oid(&self) -> u32 {
        role_oid(self.id)
    }
}

/// `pg_roles.oid` of a role.
pub fn role_oid(role: ObjectId) -> u32 {
    const FIRST_OID: u32 = 10;
    if role == FIRST { FIRST_OID } else { predefined::oid(role).unwrap_or(role.oid()) }
}

static BEGINNING: LazyLock<Arc<RoleDef>> = LazyLock::new(|| {
    let can = Attributes {
        superuser: true,
        inherit: true,
        create_role: true,
        create_db: true,
        login: true,
        replication: true,
        bypass_rls: true,
    };
    Arc::new(RoleDef::new(FIRST, FIRST_NAME, can))
});

/// What `ALTER SYSTEM` has set, by name: the rules for logins, and what sessions begin with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemSettings(pub BTreeMap<String, String>);

impl SystemSettings {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// All roles, and the owners and privileges of all objects.
///
/// # Invariants
/// * The first role is among them.
#[derive(Debug, Clone)]
pub struct Access {
    roles: BTreeMap<ObjectId, Arc<RoleDef>>,
    names: HashMap<String, ObjectId>,
    objects: RedBlackTreeMapSync<On, Arc<AccessDef>>,
    /// The settings for all roles.
    pub system: SystemSettings,
}

impl Default for Access {
    fn default() -> Self {
        Self::new(Vec::new(), Vec::new())
    }
}

impl Access {
    /// The row of an object, or the row that it would have.
    pub fn row_of(&self, on: On) -> AccessDef {
        self.of(on).map_or_else(|| AccessDef::new(on, self.owner(on)), |def| AccessDef::clone(def))
    }

    /// The settings that a role's sessions in a database begin with. Later ones take precedence.
    pub fn settings(&self, database: On, role: Option<ObjectId>) -> Vec<(&str, &str)> {
        let in_database = |role: Option<ObjectId>| {
            let all = self.of(database).into_iter().flat_map(|def| &def.settings);
            all.filter(move |setting| setting.role == role)
                .map(|setting| (&setting.name, &setting.value))
        };
        let of_role = role
            .and_then(|id| self.role(id))
            .into_iter()
            .flat_map(|role| &role.settings)
            .map(|(name, to)| (name, to));
        let all = self
            .system
            .0
            .iter()
            .chain(in_database(None))
            .chain(of_role)
            .chain(role.into_iter().flat_map(|id| in_database(Some(id))));
        all.map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }

    /// Builds the access data from catalog rows.
    pub fn new(roles: Vec<RoleDef>, objects: Vec<AccessDef>) -> Self {
        let mut known = BTreeMap::from([(FIRST, BEGINNING.clone())]);
        known.extend(roles.into_iter().map(|role| (role.id, Arc::new(role))));
        let objects = objects.into_iter().map(|def| (def.on, Arc::new(def))).collect();
        let names = known.values().map(|role| (role.name.clone(), role.id)).collect();
        Self { roles: known, names, objects, system: SystemSettings::default() }
    }

    /// Replaces or removes a role.
    pub(crate) fn set_role(&mut self, id: ObjectId, def: Option<RoleDef>) {
        if let Some(old) = self.roles.remove(&id)
            && self.names.get(&old.name) == Some(&id)
        {
            self.names.remove(&old.name);
        }
        if let Some(def) = def.map(Arc::new).or_else(|| (id == FIRST).then(|| BEGINNING.clone())) {
            self.names.insert(def.name.clone(), id);
            self.roles.insert(id, def);
        }
    }

    /// Replaces or removes the owner and privileges of an object.
    pub(crate) fn set_rights(&mut self, on: On, def: Option<AccessDef>) {
        match def {
            Some(def) => self.objects.insert_mut(on, Arc::new(def)),
            None => _ = self.objects.remove_mut(&on),
        }
    }

    /// All roles, by id.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<RoleDef>> {
        self.roles.values()
    }

    /// Whether users have set up who may log in: with a role, also one that they have dropped
    /// since, with a password, or with rules.
    pub fn restricts_logins(&self) -> bool {
        self.system.0.contains_key(hba::HBA)
            || self
                .roles()
                .any(|role| role.id != FIRST || role.outlived_others || role.password.is_some())
    }

    /// All roles, the predefined ones too.
    pub fn all_roles(&self) -> impl Iterator<Item = &Arc<RoleDef>> {
        self.roles().chain(&*ROLES)
    }

    /// The recorded owners and privileges of all objects.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<AccessDef>> {
        self.objects.values()
    }

    /// A role.
    pub fn role(&self, id: ObjectId) -> Option<&Arc<RoleDef>> {
        self.roles.get(&id).or_else(|| ROLES.iter().find(|role| role.id == id))
    }

    /// A role by name.
    pub fn role_named(&self, name: &str) -> Option<&Arc<RoleDef>> {
        self.names
            .get(name)
            .map_or_else(|| ROLES.iter().find(|role| role.name == name), |id| self.role(*id))
    }

    /// A role by name, or `42704`.
    ///
    /// # Errors
    /// There is none.
    pub fn expect_role(&self, name: &str) -> Result<&Arc<RoleDef>, SqlError> {
        self.role_named(name).ok_or_else(|| {
            let message = format!("role \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    /// What a role is called.
    pub fn name_of(&self, id: ObjectId) -> &str {
        self.role(id).map_or("?", |role| &role.name)
    }

    /// The recorded owner and privileges of an object.
    pub fn of(&self, on: On) -> Option<&Arc<AccessDef>> {
        self.objects.get(&on)
    }

    /// The owner of an object.
    pub fn owner(&self, on: On) -> ObjectId {
        match (self.of(on), on) {
            (Some(def), _) => def.owner,
            (None, On::Public(database)) => self.owner(On::Database(database)),
            (None, _) => FIRST,
        }
    }

    /// Whether an object is a schema `public` that belongs to the owner of its database.
    pub fn follows_database(&self, on: On) -> bool {
        let On::Public(database) = on else { return false };
        let follows =
            |def: &AccessDef| !def.was_given && def.owner == self.owner(On::Database(database));
        self.of(on).is_none_or(|def| follows(def))
    }

    /// Whether nothing is denied to a role.
    pub fn is_superuser(&self, who: ObjectId) -> bool {
        self.role(who).is_some_and(|role| role.can.superuser)
    }

    /// The role and those it is a direct or indirect member of. With `inherited`, only those whose
    /// privileges it inherits.
    fn with_memberships(&self, who: ObjectId, inherited: bool) -> BTreeSet<ObjectId> {
        let mut found = BTreeSet::new();
        let mut left = vec![who];
        while let Some(id) = left.pop() {
            if !found.insert(id) {
                continue;
            }
            let role = self.role(id).filter(|role| !inherited || role.can.inherit);
            left.extend(role.into_iter().flat_map(|role| &role.member_of).map(|member| member.of));
        }
        found
    }

    /// Whether a role may become another.
    pub fn may_become(&self, who: ObjectId, other: ObjectId) -> bool {
        self.is_superuser(who) || self.is_member(who, other)
    }

    /// Whether a role is another, or a member of it.
    pub fn is_member(&self, who: ObjectId, other: ObjectId) -> bool {
        self.with_memberships(who, false).contains(&other)
    }

    /// Whether a role has all rights of another.
    pub fn has_rights_of(&self, who: ObjectId, other: ObjectId) -> bool {
        self.is_superuser(who) || self.with_memberships(who, true).contains(&other)
    }

    /// Whether a role may make others members of another.
    pub fn administers(&self, who: ObjectId, other: ObjectId) -> bool {
        let admin = |id: &ObjectId| {
            let role = self.role(*id);
            role.is_some_and(|role| role.member_of.iter().any(|m| m.of == other && m.admin))
        };
        self.is_superuser(who) || self.with_memberships(who, true).iter().any(admin)
    }

    /// What a role may do with an object.
    pub fn rights(&self, who: ObjectId, on: On, sort: Sort) -> Rights {
        if self.is_superuser(who) {
            return sort.all();
        }
        let def = self.of(on);
        let roles = self.with_memberships(who, true);
        let granted_rights = match def.and_then(|def| def.grants.as_ref()) {
            Some(grants) => granted(grants, &roles, |grant| grant.rights),
            None if roles.contains(&self.owner(on)) => sort.all(),
            None if matches!(on, On::Public(_)) => Rights::USAGE,
            None => sort.of_everybody(),
        };
        roles.iter().fold(granted_rights, |all, role| all.and(predefined::rights(*role, sort)))
    }

    /// What a role may grant on an object.
    pub fn options(&self, who: ObjectId, on: On, sort: Sort) -> Rights {
        let roles = self.with_memberships(who, true);
        if self.is_superuser(who) || roles.contains(&self.owner(on)) {
            return sort.all();
        }
        let grants = self.of(on).and_then(|def| def.grants.as_ref());
        grants.map_or(Rights::default(), |grants| granted(grants, &roles, |grant| grant.options))
    }

    /// What a role may do with a column, beside what it may with the whole table.
    pub fn column_rights(&self, who: ObjectId, table: ObjectId, column: ColumnId) -> Rights {
        let def = self.of(On::Object(table));
        let entry = def.and_then(|def| def.columns.iter().find(|(id, _)| *id == column));
        let roles = self.with_memberships(who, true);
        entry.map_or(Rights::default(), |(_, grants)| granted(grants, &roles, |grant| grant.rights))
    }
}

fn granted(
    grants: &[Grant],
    roles: &BTreeSet<ObjectId>,
    which: impl Fn(&Grant) -> Rights,
) -> Rights {
    let held = grants.iter().filter(|grant| grant.to.is_none_or(|to| roles.contains(&to)));
    held.fold(Rights::default(), |all, grant| all.and(which(grant)))
}

/// `42501`: a right is missing.
pub fn denied(sort: &str, name: &str) -> SqlError {
    let message = format!("permission denied for {sort} {name}");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// `42501`: the role does not own the object.
pub fn not_owner(sort: &str, name: &str) -> SqlError {
    let message = format!("must be owner of {sort} {name}");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}
