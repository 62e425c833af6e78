//! Lists of grants, and the objects that they are on.

use std::collections::BTreeMap;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

use super::{Access, AccessDef, Grant, On, RIGHTS, Rights, Sort};
use crate::collations;
use crate::databases::MAIN;
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

/// The grants on a new object, if `PUBLIC` has these rights on it.
pub fn first_grants(owner: ObjectId, sort: Sort, of_everybody: Rights) -> Vec<Grant> {
    let grant = |to, rights| Grant { to, by: owner, rights, options: Rights::default() };
    let everybody = of_everybody.any().then(|| grant(None, of_everybody));
    everybody.into_iter().chain([grant(Some(owner), sort.all())]).collect()
}

/// Adds a grant, or joins it to one between the same roles.
pub fn add_grant(grants: &mut Vec<Grant>, new: &Grant) {
    match grants.iter_mut().find(|grant| (grant.to, grant.by) == (new.to, new.by)) {
        Some(grant) => {
            grant.rights = grant.rights.and(new.rights);
            grant.options = grant.options.and(new.options);
        }
        None => grants.push(new.clone()),
    }
}

/// The grant options of a role, without those that it has passed on and been granted back.
fn options_from_others(grants: &[Grant], owner: ObjectId, role: ObjectId) -> Rights {
    let passed = || {
        let with_option = grants.iter().filter(|grant| grant.options.any());
        with_option.filter_map(|grant| Some((grant.to.filter(|to| *to != owner)?, grant)))
    };
    // The role and those to whom it has passed an option, with what each has from elsewhere.
    let mut held = BTreeMap::from([(role, Rights::default())]);
    while let Some((to, _)) =
        passed().find(|(to, grant)| held.contains_key(&grant.by) && !held.contains_key(to))
    {
        held.insert(to, Rights::default());
    }
    loop {
        let before = held.clone();
        for (to, grant) in passed() {
            let backed = before.get(&grant.by).map_or(u16::MAX, |options| options.0);
            if let Some(options) = held.get_mut(&to) {
                *options = options.and(Rights(grant.options.0 & backed));
            }
        }
        if held == before {
            return held.get(&role).copied().unwrap_or_default();
        }
    }
}

/// Revokes what one role granted to another. Dependent grants are revoked with `cascade`, and are
/// an error without.
pub fn take_grant(
    grants: &mut Vec<Grant>,
    owner: ObjectId,
    old: &Grant,
    cascade: bool,
) -> SqlResult<()> {
    for grant in grants.iter_mut().filter(|grant| (grant.to, grant.by) == (old.to, old.by)) {
        if !old.options.any() {
            grant.rights = grant.rights.without(old.rights);
        }
        grant.options = grant.options.without(old.rights);
    }
    grants.retain(|grant| grant.rights.any());
    let Some(to) = old.to.filter(|to| *to != owner) else { return Ok(()) };
    let lost = old.rights.without(options_from_others(grants, owner, to));
    let on = grants.iter().filter(|grant| grant.by == to);
    let on = on.map(|grant| Grant {
        rights: Rights(grant.rights.0 & lost.0),
        options: Rights::default(),
        ..grant.clone()
    });
    let on: Vec<Grant> = on.filter(|grant| grant.rights.any()).collect();
    if !on.is_empty() && !cascade {
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            "dependent privileges exist",
        )
        .with_hint("Use CASCADE to revoke them too."));
    }
    on.iter().try_for_each(|grant| take_grant(grants, owner, grant, true))
}

impl CatalogSnapshot {
    /// A schema as something to have rights on.
    pub fn schema_object(&self, name: &str) -> SqlResult<On> {
        self.object(Sort::Schema, &QualifiedName::unqualified(name))
    }

    /// The object of a name. That of a schema or a database is unqualified.
    ///
    /// # Errors
    /// There is none; `0A000` for another database.
    pub fn object(&self, sort: Sort, name: &QualifiedName) -> SqlResult<On> {
        let missing = |state, what: &str| {
            let message = format!("{what} \"{name}\" does not exist");
            Err(SqlError::new(state, message))
        };
        let database = match self.database() {
            On::Object(id) | On::Database(id) | On::Public(id) => id,
        };
        match sort {
            Sort::Table | Sort::Sequence => {
                let table = self.table(name).map(|table| table.id);
                let view = || self.view(name).map(|view| view.id);
                let sequence = || self.sequence(name).map(|def| def.id);
                let found = match sort {
                    Sort::Table => table.or_else(view).or_else(sequence),
                    _ => sequence(),
                };
                found.map_or_else(
                    || Err(SqlError::undefined_relation(name)),
                    |id| Ok(On::Object(id)),
                )
            }
            Sort::Type => match self.user_type(name) {
                Some(def) => Ok(On::Object(def.id)),
                None => missing(SqlState::UNDEFINED_OBJECT, "type"),
            },
            // A name alone does not identify a routine.
            Sort::Routine => missing(SqlState::UNDEFINED_FUNCTION, "function"),
            Sort::Collation => match self.collation_named(name) {
                Some(def) => Ok(On::Object(def.id)),
                None => Err(collations::missing(name)),
            },
            Sort::Schema if name.local() == PUBLIC => Ok(On::Public(database)),
            Sort::Schema => match self.schema(name.local()) {
                Some(def) => Ok(On::Object(def.id)),
                None => missing(SqlState::INVALID_SCHEMA_NAME, "schema"),
            },
            Sort::Database if name.local() == self.home().as_deref().unwrap_or(MAIN) => {
                Ok(On::Database(database))
            }
            Sort::Database if self.home().is_none() && name.local() == "postgres" => {
                Ok(On::Database(database))
            }
            Sort::Database => self.database_named(name.local()),
        }
    }

    /// An object's privileges, with the defaults written out if they were never changed.
    pub fn access_or_new(&self, on: On, sort: Sort) -> AccessDef {
        let mut def = self.access().row_of(on);
        if def.grants.is_none() {
            let of_everybody =
                if let On::Public(_) = on { Rights::USAGE } else { sort.of_everybody() };
            def.grants = Some(first_grants(def.owner, sort, of_everybody));
        }
        def
    }

    /// An object for a message.
    pub fn object_in_words(&self, on: On) -> String {
        let id = match on {
            On::Object(id) => id,
            On::Database(_) => return String::from("a database"),
            On::Public(_) => return String::from("schema public"),
        };
        if let Some(table) = self.table_by_id(id) {
            return format!("table {}", table.name.sql());
        }
        if let Some(def) = self.routine_by_id(id) {
            return def.described(self);
        }
        if let Some(def) = self.listed_by_id(id) {
            return def.described();
        }
        let view = self.view_by_id(id).map(|view| ("view", &view.name));
        let sequence = self.sequence_by_id(id).map(|d| ("sequence", &d.name));
        let ty = self.type_by_id(id).map(|def| ("type", &def.name));
        let collation = self.collation_by_id(id).map(|def| ("collation", &def.name));
        match view.or(sequence).or(ty).or(collation) {
            Some((kind, name)) => format!("{kind} {}", name.sql()),
            None => match self.schema_by_id(id) {
                Some(schema) => format!("schema {}", schema.name),
                None => String::from("an object of another database"),
            },
        }
    }
}

/// The rights on an object as `pg_class.relacl` and its like show them.
pub fn shown(access: &Access, on: On) -> Option<Vec<String>> {
    let def = access.of(on)?;
    Some(def.grants.as_ref()?.iter().map(|grant| grant_shown(access, grant)).collect())
}

/// A grant as an `aclitem`.
pub fn grant_shown(access: &Access, grant: &Grant) -> String {
    let name = |id: ObjectId| {
        let name = access.name_of(id);
        let plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
    };
    let letters = RIGHTS.iter().filter(|(right, ..)| grant.rights.has(*right));
    let letters = letters.map(|(right, letter, _)| {
        if grant.options.has(*right) { format!("{letter}*") } else { letter.to_string() }
    });
    let to = grant.to.map_or_else(String::new, name);
    format!("{to}={}/{}", letters.collect::<String>(), name(grant.by))
}
