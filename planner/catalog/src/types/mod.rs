//! Types that users make: enumerated types, domains, composite types and ranges.

pub mod listed;
pub(crate) mod parts;
pub mod rows;
pub(crate) mod syntax;
pub mod written;

use quorate_types::array::element_of;
use quorate_types::enums::EnumDef;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::simple::composite::{RowDef, RowType};
use quorate_types::simple::user_range::{self, RangeDef};
use quorate_types::{EnumType, PgType, UserRange};
use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;
use crate::names::Names;
use crate::tables::columns::{CheckDef, DefaultExpr, DomainUse};

/// Whether a column can have a built-in type of this name.
pub(crate) fn is_built_in_type(name: &str) -> bool {
    PgType::by_name(name).is_some_and(|ty| !matches!(ty, PgType::Unknown | PgType::Void))
}

/// A type that a user made.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TypeDef {
    /// The type's id: what `pg_type.oid` is derived from. The next one is that of its arrays.
    pub id: ObjectId,
    /// The type's name, distinct from those of all tables.
    pub name: QualifiedName,
    /// The kind of type, with its definition.
    pub kind: TypeKind,
    /// A built-in type had the name first. The lift qualifies the name of a type that had it first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub yields_name: bool,
}

/// The kind of a user-defined type.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TypeKind {
    /// `CREATE TYPE … AS ENUM`
    Enum(EnumType),
    /// `CREATE DOMAIN`
    Domain(DomainDef),
    /// `AS (name type, …)`
    Composite(RowType),
    /// `AS RANGE`
    Range(UserRange),
    /// The multiranges of a range type, which come and go with it.
    Multirange(UserRange),
}

/// What a domain adds to the type it is made of.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DomainDef {
    /// The base type.
    pub ty: PgType,
    /// Whether values may be NULL.
    pub nullable: bool,
    /// What a column of it gets where an INSERT names none.
    pub default: Option<DefaultExpr>,
    /// Conditions on `VALUE`.
    pub checks: Vec<CheckDef>,
    /// As [`TableDef::resolved`](crate::TableDef::resolved).
    #[serde(default)]
    pub resolved: bool,
    /// The domain that this one is made of, or of whose arrays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Box<DomainUse>>,
    /// A collation that orders by bytes. It is only [recorded](crate::tables::recorded).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
}

impl TypeDef {
    /// The collation of a domain, if it orders by bytes.
    pub fn recorded_collation(&self) -> Option<String> {
        if let TypeKind::Domain(domain) = &self.kind { domain.collation.clone() } else { None }
    }
}

impl DomainUse {
    /// The domain, and those that it is made of.
    pub fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |level| level.base.as_deref())
    }

    /// The oid of the type: that of the domain, or of its arrays.
    pub fn type_oid(&self) -> u32 {
        self.oid.saturating_add(u32::from(self.is_array))
    }

    /// Whether some value of the base type does not belong to the domain.
    pub fn has_constraints(&self) -> bool {
        self.levels().any(|level| !level.nullable || !level.checks.is_empty())
    }

    /// Whether a value, as opposed to an element of it, must not be NULL.
    pub fn refuses_null(&self) -> bool {
        self.levels().take_while(|level| !level.is_array).any(|level| !level.nullable)
    }

    /// The constraints of each level with the type that they check, for values of type `ty`.
    pub fn checks_mut(&mut self, mut ty: PgType) -> Vec<(&mut Vec<CheckDef>, PgType)> {
        let mut all = Vec::new();
        let mut next = Some(self);
        while let Some(Self { checks, base, is_array, .. }) = next {
            ty = element_of(ty).filter(|_| *is_array).unwrap_or(ty);
            all.push((checks, ty));
            next = base.as_deref_mut();
        }
        all
    }

    /// Takes over another definition of the level with this oid.
    pub(crate) fn replace(&mut self, oid: u32, def: &TypeDef) {
        match (def.domain().filter(|_| self.oid == oid), &mut self.base) {
            (Some(new), _) => *self = Self { is_array: self.is_array, ..new },
            (None, Some(base)) => base.replace(oid, def),
            (None, None) => {}
        }
    }
}

/// The oid of a type's arrays.
pub fn array_oid(id: ObjectId) -> u32 {
    ObjectId(id.0 + 1).oid()
}

impl TypeDef {
    /// A type of any kind.
    pub fn new(id: ObjectId, name: QualifiedName, kind: TypeKind) -> Self {
        Self { id, yields_name: is_built_in_type(name.local()), name, kind }
    }

    /// A composite type with the fields of an anonymous one.
    pub fn of_fields(id: ObjectId, name: &QualifiedName, fields: RowDef) -> Self {
        let def = RowDef { oids: (id.oid(), array_oid(id)), name: name.to_owned(), ..fields };
        Self::new(id, name.to_owned(), TypeKind::Composite(RowType::of(def)))
    }

    /// An enumerated type.
    ///
    /// # Errors
    /// What is wrong with its labels.
    pub fn of_labels(id: ObjectId, name: &QualifiedName, labels: &[String]) -> SqlResult<Self> {
        let def = EnumDef::new((id.oid(), array_oid(id)), name.to_owned(), labels)?;
        Ok(Self::new(id, name.to_owned(), TypeKind::Enum(EnumType::of(def))))
    }

    /// A type of ranges, and that of its multiranges.
    pub fn of_ranges(id: ObjectId, def: RangeDef) -> [Self; 2] {
        let [name, multi_name] = def.names.clone();
        let range = UserRange::of(RangeDef { oid: id.oid(), ..def });
        [
            Self::new(id, name, TypeKind::Range(range)),
            Self::new(ObjectId(id.0 + 2), multi_name, TypeKind::Multirange(range)),
        ]
    }

    /// The type that this one was created with: the range of a multirange, or else itself.
    pub fn principal(&self) -> ObjectId {
        match self.kind {
            TypeKind::Multirange(_) => ObjectId(self.id.0 - 2),
            _ => self.id,
        }
    }

    /// The number of consecutive ids that a principal type takes.
    pub fn id_count(&self) -> u32 {
        if matches!(self.kind, TypeKind::Range(_)) { user_range::OIDS } else { 2 }
    }

    /// What its values are kept as.
    pub fn ty(&self) -> PgType {
        match &self.kind {
            TypeKind::Enum(enum_type) => PgType::Enum(*enum_type),
            TypeKind::Domain(domain) => domain.ty,
            TypeKind::Composite(row_type) => row_type.ty(),
            TypeKind::Range(range) => range.ty(false),
            TypeKind::Multirange(range) => range.ty(true),
        }
    }

    /// What a column of it remembers; `None` for what is no domain.
    pub fn domain(&self) -> Option<DomainUse> {
        let TypeKind::Domain(domain) = &self.kind else { return None };
        let nullable = domain.nullable;
        let checks = domain.checks.clone();
        let oid = self.id.oid();
        let name = self.name.clone();
        let base = domain.base.clone();
        Some(DomainUse { oid, name, nullable, checks, base, is_array: false })
    }

    /// What values of type `ty` remember, which is this type or that of its arrays.
    pub fn domain_of(&self, ty: PgType) -> Option<DomainUse> {
        self.domain().map(|domain| DomainUse { is_array: ty.oid() != self.ty().oid(), ..domain })
    }

    /// A copy of the type under another id, which changes its oid and that of its array type.
    #[must_use]
    pub fn with_id(&self, id: ObjectId) -> Self {
        let kind = match &self.kind {
            TypeKind::Enum(enum_type) => {
                let oid = id.oid();
                let array_oid = array_oid(id);
                TypeKind::Enum(EnumType::of(EnumDef { oid, array_oid, ..enum_type.def().clone() }))
            }
            TypeKind::Domain(_) | TypeKind::Multirange(_) => self.kind.clone(),
            TypeKind::Range(range) => {
                TypeKind::Range(UserRange::of(RangeDef { oid: id.oid(), ..range.def().clone() }))
            }
            TypeKind::Composite(row_type) => {
                let oids = (id.oid(), array_oid(id));
                TypeKind::Composite(RowType::of(RowDef { oids, ..RowDef::clone(&row_type.def()) }))
            }
        };
        Self { id, name: self.name.clone(), kind, yields_name: self.yields_name }
    }

    /// The type's name as messages have it.
    pub fn sql_name(&self) -> String {
        self.name.sql()
    }
}

/// The type that a cast to a user's type gives. A domain's constraints are checked around the cast.
pub fn cast_target(name: &QualifiedName, names: Names<'_>) -> Option<PgType> {
    names.catalog()?.user_type(name).map(|def| def.ty())
}

/// `42704`
pub fn undefined_type(name: &QualifiedName) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
        .about(Mention::Name, name.local())
}

impl crate::CatalogSnapshot {
    /// The type of ranges or multiranges whose constructor has this name.
    pub fn range_type(&self, name: &QualifiedName) -> Option<&TypeDef> {
        let def = self.user_type(name)?;
        matches!(def.kind, TypeKind::Range(_) | TypeKind::Multirange(_)).then_some(def)
    }
}
