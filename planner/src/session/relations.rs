//! Functions that return the name or definition of a relation by oid. They use the statement's
//! catalog.

use quorate_catalog::expressions::parts_of_name;
use quorate_catalog::names::{self, Names};
use quorate_catalog::routines::lookup::visible_name;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, ObjectId, type_oid};
use quorate_ddl::print::Shown;
use quorate_functions::session::{
    ANCESTORS, COLUMN_COMMENT, COMMENT, CONSTRAINT, EXPRESSION, INDEX, IS_OTHER_TEMPORARY,
    IS_VISIBLE, OBJECT_NAME, OBJECT_OID, PARTITION, PARTITION_KEY, QUALIFIED_TYPE, RELATION_NAME,
    RELATION_OID, SERIAL, TEMPORARY_SCHEMA, TO_REGCLASS, TO_REGTYPE, TYPE_OID, VIEW,
};
use quorate_functions::text::strings::format_type;
use quorate_syntax::deparse::Brackets;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::simple::procedure;
use quorate_types::text::to_text;
use quorate_types::{PgType, Simple};

use super::{SessionValues, oid, oid_of, text_of};
use crate::infoschema::definitions::{Definitions, is_visible};

/// What a statement runs with.
struct Asked<'a> {
    catalog: &'a CatalogSnapshot,
    known: Definitions<'a>,
    path: &'a [String],
}

impl Asked<'_> {
    /// The name of a type, schema-qualified if it is user-defined.
    fn ty(&self, oid: u32, typmod: Option<i32>) -> SqlResult<String> {
        for def in self.catalog.types() {
            let name = || def.name.sql_with_schema();
            if def.id.oid() == oid {
                return Ok(name());
            } else if def.id.oid() + 1 == oid {
                return Ok(name() + "[]");
            }
        }
        if let Some((id, is_array)) = ObjectId::of_row_type_oid(oid)
            && let Some(table) = self.catalog.table_by_id(id)
        {
            return Ok(table.name.sql_with_schema() + if is_array { "[]" } else { "" });
        }
        let name = format_type(oid, typmod.map(i64::from));
        // An extension has its types in `public`.
        Ok(if quorate_types::simple::is_of_extension(&name) {
            format!("public.{name}")
        } else {
            name
        })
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
        let found = |schema: &str, name: &str| {
            self.known.oid_of_relation(&QualifiedName::new(schema, name))
        };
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
        let undefined = || SqlError::undefined_written_relation(table);
        let oid = self.oid(table)?.ok_or_else(undefined)?;
        let found = ObjectId::of_oid(oid).and_then(|id| self.catalog.table_by_id(id));
        let found = found.ok_or_else(undefined)?;
        let Some(column) = found.column_named(column) else {
            let of = found.name.local();
            let message = format!("column \"{column}\" of relation \"{of}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let owner = Some((found.id, column.id));
        let def = self.catalog.sequences_of(found.id).find(|def| def.owner == owner);
        Ok(def.map(|def| def.name.sql_with_schema()))
    }
}

pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let (catalog, path) = session.names();
    let first = oid_of(&args[0]);
    let text = text_of(&args[0]);
    if args[0].is_null() || name == TYPE_OID && first.is_some() {
        return Ok(oid(first));
    }
    if name == TO_REGTYPE || name == TYPE_OID {
        let found = type_oid(text, Names::new(catalog, path));
        return Ok(oid(if name == TO_REGTYPE { found.ok() } else { Some(found?) }));
    }
    let asked = Asked { catalog, known: Definitions(catalog), path };
    Ok(match name {
        RELATION_NAME if first.is_none() => {
            let mut array = PgArray::from_bytes(args[0].bytes()?, PgType::RegClass)?;
            for item in &mut array.items {
                *item = oid_of(item)
                    .map_or(Datum::Null, |number| asked.known.relation(number, path).into());
            }
            array.datum(PgType::Text)?
        }
        IS_VISIBLE => first
            .and_then(|oid| asked.known.qualified_name(oid))
            .map_or(Datum::Null, |name| Datum::Bool(is_visible(&name, path))),
        OBJECT_OID => oid(Some(asked.known.oid(text, text_of(&args[1]))?)),
        TO_REGCLASS => oid(asked.oid(text)?),
        ANCESTORS => {
            let table = first.and_then(ObjectId::of_oid).and_then(|id| catalog.table_by_id(id));
            let table =
                table.filter(|table| table.partitioning.is_some() || table.partition_of.is_some());
            let all = std::iter::successors(table, |table| {
                catalog.table_by_id(table.partition_of.as_ref()?.parent)
            });
            let oids = quorate_types::array::PgArray::of(
                all.map(|table| oid(Some(table.id.oid()))).collect(),
            );
            oids.to_bytes(PgType::RegClass)?.into()
        }
        RELATION_OID => {
            let missing = || SqlError::undefined_written_relation(text);
            oid(Some(asked.oid(text)?.ok_or_else(missing)?))
        }
        _ => description(&asked, name, args)?.map_or(Datum::Null, Datum::from),
    })
}

/// The result of a function that depends on the search path.
pub(super) fn of_path(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let (catalog, path) = session.names();
    let wanted = args.first().and_then(oid_of);
    let temporary = || catalog.schemas().filter(|def| names::is_temporary(&def.name.local));
    Ok(match name {
        TEMPORARY_SCHEMA => oid(Some(
            temporary().find(|def| path.contains(&def.name.local)).map_or(0, |def| def.id.oid()),
        )),
        IS_OTHER_TEMPORARY => Datum::Bool(
            temporary().any(|def| Some(def.id.oid()) == wanted && !path.contains(&def.name.local)),
        ),
        _ => {
            // The oid after that of a type is that of its arrays.
            let def = catalog
                .types()
                .find(|def| [def.id.oid(), def.id.oid() + 1].map(Some).contains(&wanted));
            Datum::Bool(def.is_none_or(|def| is_visible(&def.name, path)))
        }
    })
}

/// The result of `pg_get_expr`, `pg_get_viewdef` and their like.
fn definition(asked: &Asked<'_>, name: &str, args: &[Datum<'_>]) -> Option<String> {
    let number = args.get(1).and_then(|arg| usize::try_from(arg.int().ok()?).ok());
    // A number after a view is the width of a pretty text.
    let is_pretty = args.last() == Some(&Datum::Bool(true)) || name == VIEW && number.is_some();
    let brackets = if is_pretty { Brackets::Needed } else { Brackets::All };
    let (catalog, shown) =
        (asked.catalog, Shown { catalog: asked.catalog, path: asked.path, brackets });
    if name == EXPRESSION {
        return Some(shown.expression(text_of(&args[0])));
    }
    let oid = oid_of(&args[0])?;
    let table = || catalog.table_by_id(ObjectId::of_oid(oid)?);
    match name {
        INDEX => {
            let (table, index) = asked.known.index(oid)?;
            let Some(place) = number.and_then(|number| number.checked_sub(1)) else {
                return Some(shown.index(table, index));
            };
            let mut all = index.columns.iter().map(|part| &part.column).chain(&index.include);
            Some(all.nth(place).map(|id| shown.index_part(table, *id)).unwrap_or_default())
        }
        CONSTRAINT => asked.known.constraint(oid, shown),
        PARTITION_KEY => Some(shown.partition_key(table()?.partitioning.as_ref()?)),
        PARTITION => Some(shown.expression(&catalog.partition_condition(table()?)?)),
        _ => {
            let view = catalog.view_by_id(ObjectId::of_oid(oid)?).map(|view| &view.sql);
            Some(shown.query(view.or_else(|| Some(&table()?.materialized.as_ref()?.sql))?))
        }
    }
}

/// The result of a function that returns a name, a definition or a comment.
fn description(asked: &Asked<'_>, name: &str, args: &[Datum<'_>]) -> SqlResult<Option<String>> {
    let oid = oid_of(&args[0]).unwrap_or(0);
    let text = |place: usize| text_of(&args[place]);
    let number = args.get(1).and_then(|value| value.int().ok()).map(|number| number as i32);
    let comment = |class: Option<&str>, part: i32| asked.known.comment(oid, class, part);
    Ok(match name {
        QUALIFIED_TYPE => Some(asked.ty(oid, number)?),
        OBJECT_NAME if oid_of(&args[0]).is_none() => Some(text(0).to_owned()),
        OBJECT_NAME if text(1).starts_with("regproc") => {
            let def = ObjectId::of_oid(oid).and_then(|id| asked.catalog.routine_by_id(id));
            match def {
                Some(def) if text(1) == "regproc" => Some(visible_name(&def.name, asked.path)),
                Some(def) => Some(def.signature(asked.catalog, asked.path)),
                None => to_text(&procedure::bytes_of(oid).into(), PgType::Simple(Simple::RegProc))?,
            }
        }
        OBJECT_NAME => Some(asked.known.name(oid, text(1))),
        RELATION_NAME => Some(asked.known.relation(oid, asked.path)),
        EXPRESSION | INDEX | CONSTRAINT | VIEW | PARTITION_KEY | PARTITION => {
            definition(asked, name, args)
        }
        SERIAL => asked.sequence(text(0), text(1))?,
        COMMENT => comment(args.get(1).map(text_of), 0),
        COLUMN_COMMENT => comment(Some("pg_class"), number.unwrap_or(0)),
        _ => return Err(SqlError::internal(format!("{name} tells nothing of a relation"))),
    })
}
