//! Collations: `CREATE` and `DROP`.

pub mod syntax;

use quorate_catalog::store::codec;
use quorate_catalog::types::collations::MARK;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TypeDef, TypeKind};
use quorate_types::PgType;
use quorate_types::collation::{Collated, Collation};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;

/// What `CREATE COLLATION` says.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum NewCollation {
    /// A locale of ICU or none, and whether the collation is deterministic.
    Of(Option<String>, bool),
    /// `FROM`
    Like(String),
}

impl NewCollation {
    /// `name` ends in [`MARK`].
    pub(crate) fn create(
        &self,
        catalog: &CatalogSnapshot,
        (id, name): (ObjectId, &str),
        if_not_exists: bool,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let plain = local(name).strip_suffix(MARK).unwrap_or(name);
        if catalog.user_type(name).is_some() {
            let message = format!("collation \"{plain}\" already exists");
            let skipped = SqlError::new(SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
            change.notices.push(skipped);
            return if if_not_exists {
                Ok(())
            } else {
                Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
            };
        }
        let (locale, is_deterministic) = match self {
            Self::Of(locale, is_deterministic) => (locale.clone(), *is_deterministic),
            Self::Like(other) => catalog
                .collation(other)?
                .map_or((None, true), |it| (it.locale, it.is_deterministic)),
        };
        let collation = Collation::new(plain, locale.as_deref(), is_deterministic)?;
        collation.check_options()?;
        let kind = TypeKind::Collation(Collated::of(PgType::Text, &collation));
        change.writes.push(codec::put_type(&TypeDef { id, name: name.to_owned(), kind })?);
        Ok(())
    }
}
