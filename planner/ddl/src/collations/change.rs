//! Creates and drops collations.

use quorate_catalog::collations::{CollationDef, missing};
use quorate_catalog::names::reader::DropOptions;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::PgType;
use quorate_types::collation::{BYTEWISE, Bytewise, CaseRules, Collated, Collation, language_tag};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{CollationOp, NewCollation};
use crate::messages::note;
use crate::types::change::{ColumnBasis, drop_each};

impl CollationOp {
    /// Checks that a new collation obeys all its options.
    ///
    /// # Errors
    /// `0A000`
    pub fn check_options(&self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        match self {
            Self::Create { name, new, .. } if catalog.collation_named(name).is_none() => {
                new.text(catalog, name).map_or(Ok(()), |text| text.collation().check_options())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { name, if_not_exists, .. } if catalog.collation_named(name).is_some() => {
                let error = |message| SqlError::new(SqlState::DUPLICATE_OBJECT, message);
                let message = format!("collation \"{name}\" already exists");
                if !if_not_exists {
                    return Err(error(message));
                }
                change.notices.push(error(message + ", skipping"));
                Ok(())
            }
            Self::Create { name, new, .. } => {
                let id = ObjectId(ids()).unmarked();
                let text = new.text(catalog, name)?;
                let def = CollationDef { id, name: name.clone(), text };
                change.writes.push(codec::put_collation(&def)?);
                Ok(())
            }
            Self::Drop { names, if_exists, cascade } => {
                let id_of = |name: &QualifiedName| catalog.collation_named(name).map(|def| def.id);
                drop_each(catalog, names, id_of, change, |left, name, change| {
                    drop(
                        left,
                        name,
                        DropOptions { if_exists: *if_exists, cascade: *cascade },
                        change,
                    )
                })
            }
        }
    }
}

impl NewCollation {
    /// The type `text` with the new collation.
    fn text(&self, catalog: &CatalogSnapshot, name: &QualifiedName) -> SqlResult<Collated> {
        let name = name.local();
        let collation = match self {
            Self::Of(locale, is_deterministic) => {
                Collation::new(name, locale.as_deref(), *is_deterministic)?
            }
            Self::Like(other) => match catalog.collation(other)? {
                Some(other) => Collation { name: name.to_owned(), ..other },
                None => {
                    let ctype = Bytewise::named(other.local());
                    let ctype = ctype.filter(|ctype| ctype.case_rules() != CaseRules::Ascii);
                    Collation { ctype, ..Collation::new(name, None, true)? }
                }
            },
        };
        check_name(&collation)?;
        Ok(Collated::of(PgType::Text, &collation))
    }
}

/// The name of a built-in collation always means that one, so it cannot stand for other rules.
fn check_name(new: &Collation) -> SqlResult<()> {
    let rules = |collation: &Collation| {
        (collation.locale.as_deref().map(language_tag), collation.is_deterministic)
    };
    let bytewise = BYTEWISE.contains(&&*new.name).then_some((None, true));
    match bytewise.or_else(|| Collation::of_icu(&new.name).as_ref().map(rules)) {
        Some(built_in) if built_in != rules(new) => Err(SqlError::unsupported(format_args!(
            "a collation with the name of the built-in \"{}\" and other rules",
            new.name
        ))),
        _ => Ok(()),
    }
}

fn drop(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    DropOptions { if_exists, cascade }: DropOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    match catalog.collation_named(name) {
        Some(def) => ColumnBasis::Collation(def).drop(catalog, cascade, change),
        None if if_exists => {
            note(change, format!("collation \"{name}\" does not exist, skipping"));
            Ok(())
        }
        None => Err(missing(name)),
    }
}
