//! Creates, renames and drops databases.

use quorate_catalog::databases::missing;
use quorate_catalog::databases::scopes::kept_in;
use quorate_catalog::names::reader::DropOptions;
use quorate_catalog::schemas::SchemaDef;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, SchemaName};

use super::DatabaseOp;
use super::locale::agree;
use crate::messages::skip_if;
use crate::{listed, schemas};

pub(super) fn exists(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"))
}

impl DatabaseOp {
    /// Applies the statement to the whole catalog. The caller adds the contents of the template.
    pub(crate) fn apply(
        &self,
        whole: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { name, template, locale, .. } => {
                if whole.databases().any(|known| known == name) {
                    return Err(exists(name));
                }
                let of_template = |name: &String| whole.locale_of(whole.database_id(Some(name)));
                let kept = template.as_ref().map_or(locale.as_ref(), of_template).cloned();
                if locale.is_some() && !agree(kept.as_ref(), locale.as_ref()) {
                    let message = "new locale is incompatible with that of the template database";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                        .with_hint("Leave the locale out, or use template0 as template."));
                }
                let public = SchemaDef::new(id, SchemaName::in_database(Some(name), PUBLIC));
                change.writes.push(codec::put_schema(&SchemaDef { locale: kept, ..public })?);
                Ok(())
            }
            Self::Rename { name, .. } if whole.databases().all(|known| known != name) => {
                Err(missing(name))
            }
            Self::Rename { to, .. } if whole.definitions_in(to).next().is_some() => Err(exists(to)),
            Self::Rename { name, to } => {
                let writes = whole.definitions_in(name).map(|definition| definition.put());
                change.writes =
                    kept_in(&Some(to.as_str().into()), writes.collect::<SqlResult<_>>()?)?;
                Ok(())
            }
            Self::Drop { name, if_exists } => {
                if whole.databases().all(|known| known != name) {
                    return skip_if(*if_exists, missing(name), change);
                }
                let all = whole.kept_schemas().map(|def| def.name.clone());
                let names =
                    Vec::from_iter(all.filter(|schema| schema.database.as_ref() == Some(name)));
                schemas::change::drop(
                    whole,
                    id,
                    &names,
                    DropOptions { if_exists: false, cascade: true },
                    change,
                )?;
                let inside =
                    whole.all_listed().filter(|def| def.name.database() == Some(name.as_str()));
                inside.for_each(|def| listed::change::remove(def, change));
                change.notices.clear();
                Ok(())
            }
        }
    }
}
