//! Privileges on built-in functions and languages. The first role owns them. Everybody may use one,
//! until a database records other grants for it.

use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::grants::first_grants;
use super::privileges::Need;
use super::{Access, AccessDef, BuiltIn, FIRST, Grant, On, Rights, Sort, denied, granted};
use crate::built_in::{PG_LANGUAGE, PG_PROC, Row};
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

/// The ids by which a [`Need`] names built-in functions count from here, by their oids. No object
/// gets such an id.
const FUNCTION_IDS: u64 = 1 << 61;

/// The same for languages.
const LANGUAGE_IDS: u64 = FUNCTION_IDS + (1 << 32);

impl BuiltIn {
    /// The function of a row of `pg_proc`.
    pub fn function(row: Row) -> Self {
        Self::Function {
            name: row.text("proname").to_owned(),
            inputs: row.oids("proargtypes"),
            extension: row.extension().map(str::to_owned),
        }
    }

    /// The language of a row of `pg_language`.
    pub fn language(row: Row) -> Self {
        Self::Language(row.text("lanname").to_owned())
    }

    /// The object of an id that [`Self::id`] has given.
    pub fn of_id(id: ObjectId) -> Option<Self> {
        let oid = |first: u64| u32::try_from(id.0.checked_sub(first)?).ok();
        match oid(FUNCTION_IDS) {
            Some(oid) => PG_PROC.get(oid).map(Self::function),
            None => oid(LANGUAGE_IDS).and_then(|oid| PG_LANGUAGE.get(oid)).map(Self::language),
        }
    }

    /// An id that no other object has.
    pub fn id(&self) -> ObjectId {
        let (first, row) = match self {
            Self::Function { name, .. } => {
                (FUNCTION_IDS, PG_PROC.named(name).find(|row| Self::function(*row) == *self))
            }
            Self::Language(name) => (LANGUAGE_IDS, PG_LANGUAGE.named(name).next()),
        };
        ObjectId(first + u64::from(row.map_or(0, Row::oid)))
    }

    /// The name.
    pub fn name(&self) -> &str {
        let (Self::Function { name, .. } | Self::Language(name)) = self;
        name
    }

    /// The extension that the object belongs to.
    pub fn extension(&self) -> Option<&str> {
        match self {
            Self::Function { extension, .. } => extension.as_deref(),
            Self::Language(_) => None,
        }
    }

    /// The object's kind in messages.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Function { .. } => "function",
            Self::Language(_) => "language",
        }
    }

    /// The sort whose privileges the object has. A language has those of a type.
    pub const fn sort(&self) -> Sort {
        match self {
            Self::Function { .. } => Sort::Routine,
            Self::Language(_) => Sort::Type,
        }
    }

    /// What a statement needs that uses the object.
    pub fn need(&self) -> Need {
        Need::of(self.id(), Rights::EXECUTE, None)
    }

    /// The grants of a database that has recorded none.
    pub fn first_grants(&self) -> Vec<Grant> {
        first_grants(FIRST, self.sort(), self.sort().of_everybody())
    }
}

impl CatalogSnapshot {
    /// The grants that the database has recorded for a built-in object.
    pub fn grants_on(&self, object: &BuiltIn) -> Option<&[Grant]> {
        let found = self.built_in_grants().iter().find(|entry| entry.object == *object);
        found.map(|entry| entry.grants.as_slice())
    }

    /// The roles, with the privileges on a built-in object under its [id](BuiltIn::id).
    pub fn access_with(&self, object: &BuiltIn) -> Access {
        let on = On::Object(object.id());
        let grants = self.grants_on(object).map_or_else(|| object.first_grants(), <[_]>::to_vec);
        let mut access = Access::clone(self.access());
        let def = AccessDef { grants: Some(grants), ..access.row_of(on) };
        access.set_rights(on, Some(def));
        access
    }

    /// Checks that a role has not lost a built-in object whose grants an older catalog does not
    /// record. Statements that are bound in that one do not tell whether they use it.
    ///
    /// # Errors
    /// `40001`
    pub fn check_unrestricted_since(&self, older: &Self, who: ObjectId) -> SqlResult<()> {
        let mut all = self.built_in_grants().iter().map(|entry| &entry.object);
        let is_lost = |object: &&BuiltIn| {
            older.grants_on(object).is_none()
                && !self.access().is_superuser(who)
                && self.check_built_in(who, object).is_err()
        };
        let Some(object) = all.find(is_lost) else { return Ok(()) };
        let word = object.word();
        let name = object.name();
        let message = format!("{word} {name} was revoked while the transaction was running");
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
            .with_hint("The transaction might succeed if retried."))
    }

    /// Checks that a role, which is no superuser, may use a built-in object.
    pub(super) fn check_built_in(&self, who: ObjectId, object: &BuiltIn) -> SqlResult<()> {
        let Some(grants) = self.grants_on(object) else { return Ok(()) };
        let roles = self.access().with_memberships(who, true);
        match granted(grants, &roles, |grant| grant.rights).any() {
            true => Ok(()),
            false => Err(denied(object.word(), object.name())),
        }
    }
}
