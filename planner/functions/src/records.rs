//! Rows as values: reading and changing its fields. And the check of a domain.

use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, RowType, hash};

use crate::call::{Arg, Call, Resolved};
use crate::cast::{Context, allowed, string};
use crate::registry::Registry;

fn name_in(arg: &Arg) -> SqlResult<&str> {
    arg.text().ok_or_else(|| SqlError::unsupported("a field whose name is computed"))
}

/// The place and the type of a field.
fn field(ty: PgType, name: &str) -> SqlResult<(usize, PgType)> {
    let shown = ty.sql_name();
    let Some(row_type) = RowType::in_type(ty) else {
        let message = format!(
            "column notation .{name} applied to type {shown}, which is not a composite type"
        );
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    let def = row_type.def();
    let found = def.fields.iter().enumerate().find(|(_, (field, _))| field == name);
    found.map(|(at, (_, ty))| (at, *ty)).ok_or_else(|| {
        let message = format!("column \"{name}\" not found in data type {shown}");
        SqlError::new(SqlState::UNDEFINED_COLUMN, message).about(Mention::Name, name)
    })
}

/// The type of a part that a value is assigned to, if it can be.
pub fn assigned(value: &Arg, to: PgType) -> SqlResult<PgType> {
    if allowed(value.ty, to).is_some_and(|context| context <= Context::Assignment) {
        return Ok(to);
    }
    let to = to.sql_name();
    let from = value.ty.sql_name();
    let message = format!("assignment requires type {to} but expression is of type {from}");
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
}

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Text};
    let (args, ret) = match (name, args) {
        ("pg_field", [row, name]) => (vec![row.ty, Text], field(row.ty, name_in(name)?)?.1),
        ("pg_set_field", [row, value, name]) => {
            (vec![row.ty, assigned(value, field(row.ty, name_in(name)?)?.1)?, Text], row.ty)
        }
        ("pg_row_hash", [_, keys @ ..]) => (
            [PgType::Int4].into_iter().chain(keys.iter().map(|key| key.ty)).collect(),
            PgType::Int4,
        ),
        ("pg_row_is", [row, _]) => (vec![row.ty, Bool], Bool),
        ("pg_domain", [value, _, _, _]) => (vec![value.ty, Bool, Text, Text], value.ty),
        _ => return Ok(None),
    };
    Ok(Some(Resolved { args, ret }))
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("pg_field_texts stable", types_of_field_texts, field_texts);
    all.rule("pg_field nonstrict", types, |call, v| {
        let (at, _) = field(call.types[0], string(&v[1])?)?;
        Ok(fields(&v[0], call.types[0])?.swap_remove(at))
    });
    all.rule("pg_set_field nonstrict", types, |call, v| {
        let mut all = fields(&v[0], call.ret)?;
        all[field(call.ret, string(&v[2])?)?.0] = owned(v[1].clone());
        Ok(row_type(call.ret)?.pack(&all)?.into())
    });
    all.rule("pg_row_is nonstrict", types, |call, v| {
        let is = |field: &Datum<'_>| Datum::Bool(*field == Datum::Null) == v[1];
        Ok(Datum::Bool(fields(&v[0], call.types[0])?.iter().all(is)))
    });
    all.rule("pg_row_hash nonstrict", types, |call, v| {
        let hash = hash::of_keys(v.iter().zip(call.types.iter().copied()).skip(1))?;
        Ok(Datum::Int((hash % v[0].int()?.max(1) as u64) as i64))
    });
    all.rule("pg_domain nonstrict", types, in_domain);
}

fn row_type(ty: PgType) -> SqlResult<RowType> {
    RowType::in_type(ty).ok_or_else(|| SqlError::internal(format!("{ty} is no composite type")))
}

/// The fields of a row; those of NULL are NULL.
fn fields(row: &Datum<'_>, ty: PgType) -> SqlResult<Vec<Datum<'static>>> {
    match row {
        Datum::Null => Ok(vec![Datum::Null; row_type(ty)?.types().len()]),
        row => row_type(ty)?.unpack(row.bytes()?),
    }
}

fn in_domain(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v[1] != Datum::Bool(false) {
        return Ok(owned(v[0].clone()));
    }
    Err(match (QualifiedName::from_stored(string(&v[2])?), string(&v[3])?) {
        (domain, "") => SqlError::new(
            SqlState::NOT_NULL_VIOLATION,
            format!("domain {domain} does not allow null values"),
        ),
        (domain, check) => {
            let message =
                format!("value for domain {domain} violates check constraint \"{check}\"");
            SqlError::new(SqlState::CHECK_VIOLATION, message).on_constraint(check)
        }
    })
}

fn types_of_field_texts(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let is_row = matches!(args, [row] if RowType::in_type(row.ty).is_some());
    let ret = PgType::Array(quorate_types::Element::Text);
    Ok(is_row.then(|| Resolved { args: vec![args[0].ty], ret }))
}

/// The fields of a row as an array of texts.
fn field_texts(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let row = RowType::in_type(call.types[0]).ok_or_else(|| SqlError::internal("no row"))?;
    let text =
        |(value, ty)| Ok(quorate_types::text::to_text(value, ty)?.map_or(Datum::Null, Datum::from));
    let texts =
        row.unpack(v[0].bytes()?)?.iter().zip(row.types()).map(text).collect::<SqlResult<_>>()?;
    quorate_types::array::PgArray::of(texts).datum(PgType::Text)
}
