//! Types and collations are stored in rows of one kind. There, the name of a collation has a
//! suffix, so that it differs from that of any type.

use quorate_types::collation::Collated;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use super::codec::Definition;
use crate::collations::CollationDef;
use crate::ids::ObjectId;
use crate::types::{TypeDef, TypeKind};

const SUFFIX: &str = " collation";

/// The name under which a collation is stored.
pub(super) fn name_in_row(collation: &QualifiedName) -> QualifiedName {
    collation.with_local(&format!("{collation}{SUFFIX}"))
}

/// The stored form of a type or a collation.
#[derive(Serialize, Deserialize)]
pub(crate) struct TypeRow {
    pub id: ObjectId,
    name: QualifiedName,
    kind: Kind,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    yields_name: bool,
}

#[derive(Serialize, Deserialize)]
enum Kind {
    Collation(Collated),
    #[serde(untagged)]
    Type(TypeKind),
}

impl From<TypeDef> for TypeRow {
    fn from(TypeDef { id, name, kind, yields_name }: TypeDef) -> Self {
        Self { id, name, kind: Kind::Type(kind), yields_name }
    }
}

impl From<CollationDef> for TypeRow {
    fn from(CollationDef { id, name, text }: CollationDef) -> Self {
        Self { id, name: name_in_row(&name), kind: Kind::Collation(text), yields_name: false }
    }
}

impl From<TypeRow> for Definition {
    fn from(TypeRow { id, name, kind, yields_name }: TypeRow) -> Self {
        match kind {
            Kind::Type(kind) => Self::Type(TypeDef { id, name, kind, yields_name }),
            Kind::Collation(text) => {
                let name =
                    name.with_local(name.local().strip_suffix(SUFFIX).unwrap_or(name.local()));
                Self::Collation(CollationDef { id, name, text })
            }
        }
    }
}
