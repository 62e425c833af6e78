//! Constants and types as syntax.

use quorate_catalog::names::objects::Objects;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_syntax::deparse;
use quorate_syntax::objects::name_of;
use quorate_types::array::element_of;
use quorate_types::relations::Named;
use quorate_types::simple::object_ids;
use quorate_types::text::to_text;
use quorate_types::{FormatSettings, PgType, Reg, Simple, style};
use sqlparser::ast::{self, ArrayElemTypeDef, DataType, Ident, Value};

use crate::tree::Expr;

pub(super) fn cast(operand: ast::Expr, data_type: DataType) -> ast::Expr {
    let kind = ast::CastKind::DoubleColon;
    let expr = Box::new(operand);
    ast::Expr::Cast { kind, expr, data_type, array: false, format: None }
}

pub(super) fn number(digits: impl ToString) -> ast::Expr {
    ast::Expr::value(Value::Number(digits.to_string(), false))
}

/// The name of a user's type, or of a relation as a type.
pub(super) fn user_type(id: ObjectId, catalog: &CatalogSnapshot) -> Option<DataType> {
    Some(DataType::Custom(name_by_id(id, catalog)?, Vec::new()))
}

pub(super) fn array_of(element: DataType) -> DataType {
    DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(element), None))
}

/// The name of an object, with its schema.
pub(super) fn name_by_id(id: ObjectId, catalog: &CatalogSnapshot) -> Option<ast::ObjectName> {
    let name = catalog.name_by_id(id)?;
    Some(name_of(&[name.schema(), name.local()].map(String::from)))
}

/// The name of a type; `None` for a row without one.
pub(super) fn data_type(ty: PgType, catalog: &CatalogSnapshot) -> Option<DataType> {
    match element_of(ty) {
        Some(element) if is_named(element) => data_type(element, catalog).map(array_of),
        _ if is_named(ty) => user_type(ObjectId::of_oid(ty.oid())?, catalog),
        _ if quorate_types::RowType::in_type(element_of(ty).unwrap_or(ty)).is_some() => None,
        _ => Some(DataType::Custom(vec![Ident::new(ty.to_string())].into(), Vec::new())),
    }
}

/// Whether a user has created a type, or that of its elements.
fn is_named(ty: PgType) -> bool {
    let ty = element_of(ty).unwrap_or(ty);
    ty.is_of_a_user() && ObjectId::of_oid(ty.oid()).is_some()
}

/// A constant as every session reads it; `None` if it must stay as it was written.
pub(super) fn value_of(constant: &Expr, catalog: &CatalogSnapshot) -> Option<Value> {
    let value = constant.as_const()?;
    if value.is_null() {
        return Some(Value::Null);
    }
    let text = match element_of(constant.ty).unwrap_or(constant.ty) {
        PgType::RegClass | PgType::RegType => {
            let id = ObjectId::of_oid(u32::try_from(value.int().ok()?).ok()?)?;
            let name = catalog.name_by_id(id)?;
            format!("{}.{}", deparse::name(name.schema()), deparse::name(name.local()))
        }
        PgType::Simple(Simple::Reg(kind @ (Reg::Proc | Reg::Procedure))) => {
            let oid = object_ids::oid_of(value.bytes().ok()?).ok()?;
            Objects { catalog, path: &[] }.name(Named::Object(kind), oid)?
        }
        PgType::Simple(Simple::Reg(_)) => return None,
        _ => {
            let ty = catalog.type_like(constant.ty);
            style::with(FormatSettings::default(), || to_text(value, ty)).ok()??
        }
    };
    Some(Value::SingleQuotedString(text))
}

/// Whether a literal of this type is the name of an object.
pub(super) fn names_object(ty: PgType) -> bool {
    matches!(ty, PgType::RegClass | PgType::RegType | PgType::Simple(Simple::Reg(_)))
}

/// Whether the meaning of a literal of this type depends on a setting or on the catalog.
pub(super) fn is_unstable(ty: PgType) -> bool {
    is_named(ty) || names_object(ty) || !crate::settings::of_input(ty).is_empty()
}

/// A constant that PostgreSQL shows without quotes and without its type.
pub(super) fn unquoted(value: &Value, ty: PgType) -> Option<ast::Expr> {
    let Value::SingleQuotedString(text) = value else { return None };
    let is_positive = text.starts_with(|first: char| first.is_ascii_digit());
    match ty {
        PgType::Bool => Some(ast::Expr::value(Value::Boolean(text == "t"))),
        PgType::Int4 if is_positive => Some(number(text)),
        PgType::Numeric(_) if is_positive && text.contains('.') => Some(number(text)),
        _ => None,
    }
}
