//! The types of users, and of the rows of their tables, in `pg_type`, `pg_enum` and `pg_range`.

use quorate_catalog::built_in::{PG_PROC, PG_TYPE, Row, collation_oid, default_class};
use quorate_catalog::names::objects::TypeName;
use quorate_catalog::roles::On;
use quorate_catalog::types::DomainDef;
use quorate_catalog::{ColumnDef, ObjectId, TypeDef, TypeKind};
use quorate_types::array::element_of;
use quorate_types::collation::Collated;
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, UserRange};

use super::about::About;
use super::relation::{Cell, Relation, row};

/// How PostgreSQL would store the values of a type.
#[derive(Debug, Clone, Copy)]
pub(super) struct Traits {
    pub length: i16,
    pub is_by_value: bool,
    pub alignment: &'static str,
    pub storage: &'static str,
    pub category: &'static str,
    pub collation: u32,
}

impl Traits {
    /// The traits of a user's type.
    pub fn of_defined(def: &TypeDef) -> Self {
        let traits = Self::of(def.ty());
        let recorded = def.recorded_collation().as_deref().map(collation_oid);
        Self { collation: recorded.unwrap_or(traits.collation), ..traits }
    }

    const ROW: Self = Self {
        length: -1,
        is_by_value: false,
        alignment: "d",
        storage: "x",
        category: "C",
        collation: 0,
    };
    const LABEL: Self = Self {
        length: 4,
        is_by_value: true,
        alignment: "i",
        storage: "p",
        category: "E",
        collation: 0,
    };

    pub fn of_row(row: Row) -> Self {
        Self {
            length: row.number("typlen"),
            is_by_value: row.is("typbyval"),
            alignment: row.text("typalign"),
            storage: row.text("typstorage"),
            category: row.text("typcategory"),
            collation: row.number("typcollation"),
        }
    }

    pub fn of(ty: PgType) -> Self {
        let traits = match (PG_TYPE.get(ty.oid()), element_of(ty)) {
            (Some(row), _) => Self::of_row(row),
            (_, Some(element)) => Self::of(element).of_arrays(),
            _ if matches!(ty, PgType::Enum(_)) => Self::LABEL,
            _ if let Some((range, _)) = UserRange::in_type(ty) => {
                Self { category: "R", collation: 0, ..Self::of(range.def().subtype).of_arrays() }
            }
            _ => Self::ROW,
        };
        let collated = Collated::in_type(element_of(ty).unwrap_or(ty));
        Self {
            collation: collated.map_or(traits.collation, |text| text.collation().oid()),
            ..traits
        }
    }

    fn of_arrays(self) -> Self {
        let alignment = if self.alignment == "d" { "d" } else { "i" };
        Self { alignment, category: "A", collation: self.collation, ..Self::ROW }
    }

    fn cells(self) -> [Cell; 6] {
        row! {
            typlen: self.length,
            typbyval: self.is_by_value,
            typalign: self.alignment,
            typstorage: self.storage,
            typcategory: self.category,
            typcollation: self.collation,
        }
    }
}

/// The oid that `pg_attribute` gives the type of a column: that of its domain if it has one.
pub fn type_oid(column: &ColumnDef) -> u32 {
    column.domain.as_ref().map_or_else(|| column.ty.oid(), |domain| domain.type_oid())
}

/// Whether a type is a domain, and of what.
pub(super) fn base_of(def: &TypeDef) -> Option<&DomainDef> {
    if let TypeKind::Domain(domain) = &def.kind { Some(domain) } else { None }
}

/// The type that a domain is made of, with its modifier.
pub(super) fn base_type(domain: &DomainDef) -> (u32, i32) {
    match &domain.base {
        Some(inner) => (inner.type_oid(), -1),
        None => (domain.ty.oid(), domain.ty.typmod()),
    }
}

/// Composite types with their fields as columns.
pub(super) fn composites<'a>(about: &About<'a>) -> Vec<(&'a TypeDef, Vec<ColumnDef>)> {
    let columns = |def: &'a std::sync::Arc<TypeDef>| {
        let TypeKind::Composite(row_type) = def.kind else { return None };
        Some((&**def, ColumnDef::of_fields(&row_type.def())))
    };
    about.types().filter_map(columns).collect()
}

fn function(name: &str) -> u32 {
    PG_PROC.named(name).next().map_or(0, Row::oid)
}

/// The functions that read and write the values of a kind of types.
fn functions(kind: &str) -> [Cell; 4] {
    let named = |suffix| function(&format!("{kind}_{suffix}"));
    row! {
        typinput: named("in"),
        typoutput: named("out"),
        typreceive: named("recv"),
        typsend: named("send"),
    }
}

/// Adds the arrays of a type, and then the type itself.
fn add(
    about: &About<'_>,
    out: &mut Relation,
    (id, name): (ObjectId, &QualifiedName),
    (array, traits): (u32, Traits),
) {
    let common = row! {
        typnamespace: about.namespace(name),
        typowner: about.owner(On::Object(id)),
        typisdefined: true,
        typdelim: ',',
        typtypmod: -1,
    };
    out.add(row! {
        oid: array,
        typname: TypeName { name: name.clone(), is_array: true }.typname(),
        typtype: 'b',
        typsubscript: function("array_subscript_handler"),
        typelem: id.oid(),
        typanalyze: function("array_typanalyze"),
    });
    out.amend(
        common.clone().into_iter().chain(traits.of_arrays().cells()).chain(functions("array")),
    );
    out.add(row! { oid: id.oid(), typname: name.local(), typarray: array });
    out.amend(common.into_iter().chain(traits.cells()));
}

fn amend_domain(about: &About<'_>, out: &mut Relation, domain: &DomainDef) {
    let (base, modifier) = base_type(domain);
    let written_by = |column, of_users: &str| match (PG_TYPE.get(domain.ty.oid()), domain.ty) {
        (Some(row), _) => row.number(column),
        (_, PgType::Array(_)) => function(&format!("array_{of_users}")),
        (_, PgType::Enum(_)) => function(&format!("enum_{of_users}")),
        _ => function(&format!("record_{of_users}")),
    };
    let is_array = domain.base.as_ref().map_or(element_of(domain.ty).is_some(), |of| of.is_array);
    let default = domain.default.as_ref().map(|default| default.sql.as_str());
    out.amend(row! {
        typtype: 'd',
        typinput: function("domain_in"),
        typoutput: written_by("typoutput", "out"),
        typreceive: function("domain_recv"),
        typsend: written_by("typsend", "send"),
        typanalyze: written_by("typanalyze", "typanalyze"),
        typnotnull: !domain.nullable,
        typbasetype: base,
        typtypmod: modifier,
        typndims: i32::from(is_array),
        typdefaultbin: default,
        typdefault: default.map(|sql| about.shown().expression(sql)),
    });
}

pub(super) fn pg_type(about: &About<'_>, out: &mut Relation) {
    let of_row = |id: ObjectId| {
        row! { typtype: 'c', typrelid: id.oid() }.into_iter().chain(functions("record"))
    };
    let of_ranges = |letter: char, kind: &str| {
        row! { typtype: letter, typanalyze: function(&format!("{kind}_typanalyze")) }
            .into_iter()
            .chain(functions(kind))
    };
    for def in about.types() {
        add(about, out, (def.id, &def.name), (def.id.oid() + 1, Traits::of_defined(def)));
        out.amend(row! { typacl: about.rights(On::Object(def.id)) });
        match &def.kind {
            TypeKind::Enum(_) => {
                out.amend(row! { typtype: 'e' }.into_iter().chain(functions("enum")))
            }
            TypeKind::Domain(domain) => amend_domain(about, out, domain),
            TypeKind::Composite(_) => out.amend(of_row(def.id)),
            TypeKind::Range(_) => out.amend(of_ranges('r', "range")),
            TypeKind::Multirange(_) => out.amend(of_ranges('m', "multirange")),
        }
    }
    let tables = about.tables().map(|table| (table.id, &table.name));
    for (id, name) in tables.chain(about.views().map(|view| (view.id, &view.name))) {
        add(about, out, (id, name), (id.row_type_oids().1, Traits::ROW));
        out.amend(of_row(id));
    }
}

pub(super) fn pg_enum(about: &About<'_>, out: &mut Relation) {
    for def in about.types() {
        let TypeKind::Enum(enum_type) = def.kind else { continue };
        let labels = &enum_type.def().labels;
        for (order, (place, label)) in enum_type.def().sort_orders().into_iter().zip(labels) {
            out.add(row! {
                // Unique to each label, and stable for as long as the label exists.
                oid: def.id.oid().wrapping_add((place >> 16) as u32) | 1 << 31,
                enumtypid: def.id.oid(),
                enumsortorder: order,
                enumlabel: label,
            });
        }
    }
}

pub(super) fn pg_range(about: &About<'_>, out: &mut Relation) {
    for def in about.types() {
        let TypeKind::Range(range) = def.kind else { continue };
        let bound = range.def().subtype;
        let collation = range.def().collation.as_deref().map(collation_oid);
        let takes_bounds = |row: &Row| row.oids("proargtypes") == [bound.oid(); 2];
        let mut named = range.def().difference.iter().flat_map(|name| PG_PROC.named(name));
        out.add(row! {
            rngtypid: def.id.oid(),
            rngsubtype: bound.oid(),
            rngmultitypid: range.ty(true).oid(),
            rngcollation: collation.unwrap_or(Traits::of(bound).collation),
            rngsubopc: default_class("btree", bound).map_or(0, Row::oid),
            rngsubdiff: named.find(takes_bounds).map_or(0, Row::oid),
        });
    }
}
