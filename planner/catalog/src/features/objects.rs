//! The feature that a definition other than a table needs.

use super::{Feature, Needed, newest, tables, types};
use crate::collations::CollationDef;
use crate::listed::{Listed, ListedDef};
use crate::roles::{AccessDef, RoleDef};
use crate::routines::{Language, RoutineDef, RoutineKind, RoutineType};
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::types::{DomainDef, TypeDef, TypeKind};
use crate::views::ViewDef;

#[rustfmt::skip]
pub(super) fn user_type(def: &TypeDef) -> Needed {
    let TypeDef { id: _, name: _, kind, yields_name: _ } = def;
    match kind {
        TypeKind::Domain(DomainDef {
            ty, nullable: _, default: _, checks, resolved: _, base: _, collation: _,
        }) => types::ty(*ty).max(newest(checks, tables::check)),
        TypeKind::Composite(row) => types::ty(row.ty()),
        TypeKind::Enum(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => None,
    }
}

pub(super) fn collation(def: &CollationDef) -> Needed {
    let CollationDef { id: _, name: _, text: _ } = def;
    None
}

#[rustfmt::skip]
pub(super) fn sequence(def: &SequenceDef) -> Needed {
    let SequenceDef {
        id: _, name: _, ty, start: _, increment: _, min: _, max: _, cycle: _, cache: _, owner: _,
        generation: _,
    } = def;
    types::ty(*ty)
}

#[rustfmt::skip]
pub(super) fn view(def: &ViewDef) -> Needed {
    let ViewDef {
        id: _, name: _, columns, sql: _, reads: _, uses: _, comment: _, security_invoker: _,
        security_barrier: _, check_option: _, rules,
    } = def;
    newest(columns, tables::column).max(tables::rules(rules))
}

pub(super) fn schema(def: &SchemaDef) -> Needed {
    let SchemaDef { id: _, name: _, comment: _, locale } = def;
    locale.as_ref()?.language_order().is_none().then_some(Feature::ByteLocales)
}

/// The body is not looked at. A node that cannot compile it fails the call.
#[rustfmt::skip]
pub(super) fn routine(def: &RoutineDef) -> Needed {
    let RoutineDef {
        id: _, name: _, overload: _, arguments, result, returns_set: _, body: _, form: _,
        kind: RoutineKind::Function | RoutineKind::Procedure | RoutineKind::Aggregate,
        language: Language::Sql | Language::PlPgSql, properties: _, comment: _, written: _,
        aggregate: _,
    } = def;
    newest(arguments.iter().map(|argument| &argument.ty).chain([result]), |ty| match ty {
        RoutineType::BuiltIn(ty) => types::ty(*ty),
        RoutineType::Pseudo(_) | RoutineType::Defined { .. } => None,
    })
}

#[rustfmt::skip]
pub(super) fn listed(def: &ListedDef) -> Needed {
    use Listed::{Cast, Configuration, Dictionary, EventTrigger, Extension, Operator, Publication};
    let ListedDef {
        id: _, oid: _, name: _, comment: _,
        body: Configuration(_) | Dictionary(..) | EventTrigger(_) | Publication(_) | Extension(_)
            | Operator(_) | Cast(_),
    } = def;
    None
}

#[rustfmt::skip]
pub(super) fn role(def: &RoleDef) -> Needed {
    let RoleDef {
        id: _, name: _, can: _, sessions_max: _, password: _, valid_until_us: _, member_of: _,
        defaults: _, hides_routines: _, settings: _, comment: _, outlived_others: _,
    } = def;
    None
}

#[rustfmt::skip]
pub(super) fn access(def: &AccessDef) -> Needed {
    let AccessDef {
        on: _, owner: _, was_given: _, grants: _, columns: _, settings: _, defaults: _,
        extensions: _, listed: _, built_in: _, sessions_max: _, comment: _,
    } = def;
    None
}
