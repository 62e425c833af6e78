//! Functions that return the name or definition of a relation by oid, called through
//! `session_calls`. They use the statement's catalog.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray, UInt32Array};
use datafusion::arrow::datatypes::{DataType, Int32Type, UInt32Type};
use quorate_catalog::expressions::parts_of_name;
use quorate_catalog::named::with_names_of;
use quorate_catalog::{CatalogSnapshot, TypeKind, type_oid};
use quorate_functions::session::{
    COLUMN_COMMENT, COMMENT, CONSTRAINT, INDEX, IS_VISIBLE, OBJECT_NAME, OBJECT_OID, PARTITION,
    PARTITION_KEY, QUALIFIED_EXPR, QUALIFIED_TYPE, RELATION_NAME, RELATION_OID, SERIAL,
    TO_REGCLASS, TO_REGTYPE, TYPE_OID, VIEW,
};
use quorate_functions::text::strings::format_type;
use quorate_types::Element;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{self, PUBLIC, in_schema};

use super::run::SessionValues;
use crate::infoschema::definitions::{Definitions, PG_CATALOG, is_visible, of};
use crate::infoschema::qualify;

/// What a statement runs with.
struct Asked<'a> {
    catalog: &'a CatalogSnapshot,
    known: Arc<Definitions>,
    path: &'a [String],
}

impl Asked<'_> {
    /// The name of a type, schema-qualified if it is user-defined.
    fn ty(&self, oid: u32, typmod: Option<i32>) -> SqlResult<String> {
        for def in self.catalog.types() {
            let array = Element::of(def.ty()).map_or(0, Element::array_oid);
            let name = || full_name::sql_with_schema(&def.name);
            if def.id.oid() == oid {
                return Ok(name());
            } else if array == oid && !matches!(def.kind, TypeKind::Domain(_)) {
                return Ok(name() + "[]");
            }
        }
        Ok(format_type(oid, typmod.map(i64::from)))
    }

    /// The oid of a relation that SQL text names; `None` if there is none.
    fn oid(&self, text: &str) -> SqlResult<Option<u32>> {
        let text = text.trim();
        if text == "-" {
            return Ok(Some(0));
        }
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(text.parse().ok());
        }
        let parts = parts_of_name(text)?;
        let found =
            |schema: &str, name: &str| self.known.oids.get(&in_schema(schema, name)).copied();
        Ok(match parts.as_slice() {
            [name] => {
                let path = self.path.iter().map(String::as_str);
                path.chain([PG_CATALOG]).find_map(|schema| found(schema, name))
            }
            [schema, name] | [_, schema, name] => found(schema, name),
            _ => None,
        })
    }

    /// The sequence that goes with a column.
    fn sequence(&self, table: &str, column: &str) -> SqlResult<Option<String>> {
        let undefined = || {
            let message = format!("relation \"{table}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_TABLE, message)
        };
        let oid = self.oid(table)?.ok_or_else(undefined)?;
        let found = self.catalog.tables().find(|own| own.id.oid() == oid).ok_or_else(undefined)?;
        let Some(column) = found.column_named(column) else {
            let of = full_name::local(&found.name);
            let message = format!("column \"{column}\" of relation \"{of}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let owner = Some((found.id, column.id));
        let def = self.catalog.sequences().find(|def| def.owner == owner);
        Ok(def.map(|def| full_name::sql_with_schema(&def.name)))
    }
}

fn text_at(array: &dyn Array, row: usize) -> &str {
    array.as_string::<i32>().value(row)
}

/// Evaluates the functions that look up a relation or test its visibility.
fn oids_and_visibility(
    asked: &Asked<'_>,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let oid = |row: usize| args[0].as_primitive::<UInt32Type>().value(row);
    let given = |row: usize| args.iter().all(|arg| arg.is_valid(row));
    if name == IS_VISIBLE {
        let visible = |row: usize| {
            let full = given(row).then(|| asked.known.relations.get(&oid(row))).flatten();
            full.map(|full| is_visible(full, asked.path))
        };
        return Ok(Arc::new((0..rows).map(visible).collect::<BooleanArray>()));
    }
    let found = |row: usize| -> SqlResult<Option<u32>> {
        if !given(row) {
            return Ok(None);
        }
        let text = text_at(args[0].as_ref(), row);
        if name == OBJECT_OID {
            return asked.known.oid(text, text_at(args[1].as_ref(), row)).map(Some);
        }
        match asked.oid(text)? {
            None if name == RELATION_OID => {
                let message = format!("relation \"{text}\" does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_TABLE, message))
            }
            found => Ok(found),
        }
    };
    let oids = (0..rows).map(found).collect::<SqlResult<Vec<_>>>()?;
    Ok(Arc::new(UInt32Array::from(oids)))
}

/// Evaluates one of the functions for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let Some((catalog, path)) = &session.names else {
        return Err(SqlError::unsupported("a relation's name here"));
    };
    if name == TYPE_OID && *args[0].data_type() == DataType::UInt32 {
        return Ok(Arc::clone(&args[0]));
    }
    if name == TO_REGTYPE || name == TYPE_OID {
        let found = |row| match type_oid(text_at(args[0].as_ref(), row)) {
            Err(_) if name == TO_REGTYPE => Ok(None),
            found => found.map(Some),
        };
        let found = (0..rows).map(|row| if args[0].is_valid(row) { found(row) } else { Ok(None) });
        let found = with_names_of(catalog, path, || found.collect::<SqlResult<Vec<_>>>())?;
        return Ok(Arc::new(UInt32Array::from(found)));
    }
    let asked = Asked { catalog, known: of(catalog, path.iter().any(|own| own == PUBLIC)), path };
    let oid = |row: usize| args[0].as_primitive::<UInt32Type>().value(row);
    let given = |row: usize| args.iter().all(|arg| arg.is_valid(row));
    if name == IS_VISIBLE || matches!(name, RELATION_OID | TO_REGCLASS | OBJECT_OID) {
        return oids_and_visibility(&asked, name, args, rows);
    }
    let number = |at: usize, row: usize| match args.get(at) {
        Some(arg) if *arg.data_type() == DataType::Int32 => {
            arg.as_primitive::<Int32Type>().value(row)
        }
        _ => 0,
    };
    let texts = &asked.known.texts;
    let known = |kind: &str, row: usize| texts.get(&(oid(row), kind.to_owned())).cloned();
    let comment = |class: Option<&str>, part: i32, row: usize| {
        asked.known.comment(oid(row), class, part).map(str::to_owned)
    };
    let answer = |row: usize| -> SqlResult<Option<String>> {
        if name == QUALIFIED_TYPE && args[0].is_valid(row) {
            let typmod = args[1].is_valid(row).then(|| number(1, row));
            return Ok(Some(asked.ty(oid(row), typmod)?));
        }
        if !given(row) {
            return Ok(None);
        }
        Ok(match name {
            QUALIFIED_EXPR => Some(qualify::expression(text_at(args[0].as_ref(), row), catalog)),
            OBJECT_NAME if *args[0].data_type() == DataType::Utf8 => {
                Some(text_at(args[0].as_ref(), row).to_owned())
            }
            OBJECT_NAME => Some(asked.known.name(oid(row), text_at(args[1].as_ref(), row))),
            RELATION_NAME => Some(asked.known.relation(oid(row), path)),
            INDEX => known(&format!("index {}", number(1, row)), row),
            CONSTRAINT => known("constraint", row),
            VIEW => known("view", row),
            PARTITION_KEY => known("partition key", row),
            PARTITION => known("partition", row),
            SERIAL => {
                asked.sequence(text_at(args[0].as_ref(), row), text_at(args[1].as_ref(), row))?
            }
            COMMENT => comment(args.get(1).map(|class| text_at(class.as_ref(), row)), 0, row),
            COLUMN_COMMENT => comment(Some("pg_class"), number(1, row), row),
            _ => return Err(SqlError::internal(format!("{name} tells nothing of a relation"))),
        })
    };
    let answers = (0..rows).map(answer).collect::<SqlResult<Vec<_>>>()?;
    Ok(Arc::new(StringArray::from(answers)))
}
