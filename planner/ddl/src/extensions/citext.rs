//! `citext` ignores case by Unicode's default rules, so a database with other rules refuses it.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::types::written::NewType;
use quorate_types::array::element_of;
use quorate_types::collation::CaseRules;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, Simple};

use super::ExtensionOp;
use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};

fn is_citext(ty: &NewType) -> bool {
    matches!(ty, NewType::Known(ty)
        if element_of(*ty).unwrap_or(*ty) == PgType::Simple(Simple::Citext))
}

impl DdlOp {
    fn adds_citext(&self, catalog: &CatalogSnapshot) -> bool {
        match self {
            Self::Extension(ExtensionOp::Create(new)) => new.name == "citext",
            Self::Table(TableOp::Create { name, columns, .. }) => {
                columns.iter().any(|column| is_citext(&column.ty)) && !catalog.is_taken(name)
            }
            Self::Table(TableOp::Alter { alterations, .. }) => {
                alterations.iter().any(|alteration| match alteration {
                    Alteration::AddColumn { column, .. } => is_citext(&column.ty),
                    Alteration::SetType(_, ty, _) => is_citext(ty),
                    _ => false,
                })
            }
            _ => false,
        }
    }

    /// Refuses the extension, and a new column of its type, where other letters would be equal.
    /// A database that has the extension goes on using it.
    pub(crate) fn check_citext(&self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let has_other_rules = matches!(
            CaseRules::of_database(catalog.locale()),
            CaseRules::Ascii | CaseRules::Turkic | CaseRules::Icu("az" | "lt" | "tr")
        );
        if has_other_rules && catalog.extension("citext").is_none() && self.adds_citext(catalog) {
            return Err(SqlError::unsupported("citext under the case rules of this database")
                .with_hint(
                    "Create the database with LC_CTYPE 'C.UTF-8', or use text with an index on \
                     lower().",
                ));
        }
        Ok(())
    }
}
