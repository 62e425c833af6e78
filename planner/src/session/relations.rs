//! Functions that return the name or definition of a relation by oid. They use the statement's
//! catalog.

use quorate_catalog::built_in::PG_TYPE;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::names::{self, Names};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{ObjectId, type_oid};
use quorate_ddl::indexes::shape::Shape;
use quorate_ddl::print::{Shown, Subject};
use quorate_functions::call::Call;
use quorate_functions::session::{
    ANCESTORS, COLUMN_COMMENT, COMMENT, CONSTRAINT, EXPRESSION, INDEX, IS_OTHER_TEMPORARY,
    IS_VISIBLE, OBJECT_NAME, OBJECT_OID, PARTITION, PARTITION_KEY, QUALIFIED_TYPE, RELATION_OID,
    RULE, SERIAL, SHARED_COMMENT, TEMPORARY_SCHEMA, TO_REGCLASS, TO_REGTYPE, TYPE_OID, VIEW,
};
use quorate_functions::text::strings::format_type;
use quorate_syntax::deparse::{self, Brackets};
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::relations::Named;
use quorate_types::simple::object_ids;
use quorate_types::text::to_text;
use quorate_types::{PgType, Reg};

use super::{SessionValues, oid, oid_of, text_of};
use crate::infoschema::shown;
use crate::infoschema::views::view_of_rule;
use crate::infoschema::{comments, constraints};

impl SessionValues {
    pub(super) fn objects(&self) -> Objects<'_> {
        let (catalog, path) = self.names();
        Objects { catalog, path }
    }
}

/// The oid of a relation that SQL text names; `None` if there is none.
pub(super) fn relation_oid(
    Objects { catalog, path }: Objects<'_>,
    text: &str,
) -> SqlResult<Option<u32>> {
    let text = text.trim();
    if let Some(oid) = object_ids::written_oid(text) {
        return Ok(Some(oid));
    }
    let found =
        |schema: &str, name: &str| catalog.oid_of_relation(&QualifiedName::new(schema, name));
    Ok(match catalog.parts_of_name(text)?.as_slice() {
        [name] => path
            .iter()
            .map(String::as_str)
            .chain([PG_CATALOG])
            .find_map(|schema| found(schema, name)),
        [schema, name] | [_, schema, name] => found(schema, name),
        _ => None,
    })
}

/// The sequence that goes with a column.
fn sequence(objects: Objects<'_>, table: &str, column: &str) -> SqlResult<Option<String>> {
    let undefined = || SqlError::undefined_written_relation(table);
    let oid = relation_oid(objects, table)?.ok_or_else(undefined)?;
    let found = ObjectId::of_oid(oid).and_then(|id| objects.catalog.table_by_id(id));
    let found = found.ok_or_else(undefined)?;
    let Some(column) = found.column_named(column) else {
        let of = found.name.local();
        let message = format!("column \"{column}\" of relation \"{of}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
    };
    let owner = Some((found.id, column.id));
    let def = objects.catalog.sequences_of(found.id).find(|def| def.owner == owner);
    Ok(def.map(|def| def.name.sql_with_schema()))
}

/// A `regclass` or one of its kin as a text, or an array of them as one of texts.
fn object_name(objects: Objects<'_>, value: &Datum<'_>, ty: PgType) -> SqlResult<Datum<'static>> {
    let (Some(kind), false) = (Named::of(ty), value.is_null()) else { return Ok(Datum::Null) };
    if let Some(element) = element_of(ty) {
        let mut array = PgArray::from_bytes(value.bytes()?, element)?;
        for item in &mut array.items {
            *item = object_name(objects, item, element)?;
        }
        return array.datum(PgType::Text);
    }
    let oid = oid_of(value).map_or_else(|| object_ids::oid_of(value.bytes()?), Ok)?;
    match objects.name(kind, oid) {
        Some(name) => Ok(name.into()),
        None => Ok(to_text(value, ty)?.map_or(Datum::Null, Datum::from)),
    }
}

/// `to_regproc` and its kin: NULL unless a text names exactly one object.
pub(super) fn find_object(
    session: &SessionValues,
    kind: Reg,
    text: &Datum<'_>,
) -> SqlResult<Datum<'static>> {
    match session.objects().oid(kind, text_of(text)) {
        Ok(oid) => Ok(object_ids::bytes_of(oid).into()),
        Err(error)
            if [SqlState::INVALID_NAME, SqlState::INVALID_TEXT_REPRESENTATION]
                .contains(&error.sqlstate) =>
        {
            Err(error)
        }
        Err(_) => Ok(Datum::Null),
    }
}

pub(super) fn call(
    session: &SessionValues,
    call: &Call<'_>,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let objects @ Objects { catalog, path } = session.objects();
    let name = call.name;
    let first = oid_of(&args[0]);
    let text = text_of(&args[0]);
    if args[0].is_null() || name == TYPE_OID && first.is_some() {
        return Ok(oid(first));
    }
    Ok(match name {
        TO_REGTYPE => oid(type_oid(text, Names::new(catalog, path)).ok()),
        TYPE_OID => match object_ids::written_oid(text) {
            None => oid(Some(type_oid(text, Names::new(catalog, path))?)),
            written => oid(written),
        },
        OBJECT_NAME => object_name(objects, &args[0], call.types[0])?,
        IS_VISIBLE => first
            .and_then(|oid| catalog.relation_name(oid))
            .map_or(Datum::Null, |name| Datum::Bool(objects.finds_relation(&name))),
        OBJECT_OID => {
            let kind = PgType::by_name(text_of(&args[1])).and_then(Reg::of);
            oid(kind.map(|kind| objects.oid(kind, text)).transpose()?)
        }
        TO_REGCLASS => oid(relation_oid(objects, text)?),
        ANCESTORS => {
            let table = first.and_then(ObjectId::of_oid).and_then(|id| catalog.table_by_id(id));
            let table =
                table.filter(|table| table.partitioning.is_some() || table.partition_of.is_some());
            let all = std::iter::successors(table, |table| {
                catalog.table_by_id(table.partition_of.as_ref()?.parent)
            });
            PgArray::of(all.map(|table| oid(Some(table.id.oid()))).collect())
                .datum(PgType::RegClass)?
        }
        RELATION_OID => {
            let missing = || SqlError::undefined_written_relation(text);
            oid(Some(relation_oid(objects, text)?.ok_or_else(missing)?))
        }
        _ => description(session, name, args)?.map_or(Datum::Null, Datum::from),
    })
}

/// The result of a function that depends on the search path.
pub(super) fn of_path(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let objects @ Objects { catalog, path } = session.objects();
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
            let built_in =
                wanted.and_then(|oid| PG_TYPE.get(oid)).filter(|row| row.extension().is_some());
            let defined = || Some(objects.finds_type(&catalog.type_name(wanted?)?.name));
            built_in
                .map(|row| objects.finds_built_in(row))
                .or_else(defined)
                .map_or(Datum::Null, Datum::Bool)
        }
    })
}

/// The result of `pg_get_expr`, `pg_get_viewdef` and their like.
fn definition(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> Option<String> {
    let (catalog, path) = session.names();
    let number = args.get(1).and_then(|arg| usize::try_from(arg.int().ok()?).ok());
    // A number after a view is the width of a pretty text.
    let is_pretty = args.last() == Some(&Datum::Bool(true)) || name == VIEW && number.is_some();
    let brackets = if is_pretty { Brackets::Needed } else { Brackets::All };
    let oid = oid_of(args.get(usize::from(name == EXPRESSION))?).unwrap_or(0);
    let table = || catalog.table_by_id(ObjectId::of_oid(oid)?);
    let subject = table().map_or(Subject::None, |table| Subject::Table(table));
    let shown = Shown { brackets, subject, ..shown(catalog, path) };
    match name {
        EXPRESSION => Some(shown.expression(text_of(&args[0]))),
        INDEX => {
            let (table, index) = catalog.index_by_oid(oid)?;
            let Some(place) = number.and_then(|number| number.checked_sub(1)) else {
                return Some(shown.index(table, index));
            };
            let Shape { keys, include, .. } = Shape::of(table, index);
            let included = include.iter().filter_map(|id| table.column(*id));
            let included = included.map(|column| deparse::name(&column.name));
            Some(
                keys.iter()
                    .map(|key| shown.of_table(table).index_part(key))
                    .chain(included)
                    .nth(place)
                    .unwrap_or_default(),
            )
        }
        RULE => {
            let view = catalog.view_by_id(view_of_rule(oid)?)?;
            let name = shown.relation(&view.name, !is_pretty);
            let query = shown.query(&view.sql);
            Some(format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}"))
        }
        CONSTRAINT => constraints::definition(shown, oid),
        PARTITION_KEY => Some(shown.partition_key(table()?.partitioning.as_ref()?)),
        PARTITION => Some(shown.expression(&catalog.partition_condition(table()?)?)),
        _ => {
            let view = catalog.view_by_id(ObjectId::of_oid(oid)?).map(|view| &view.sql);
            Some(shown.query(view.or_else(|| Some(&table()?.materialized.as_ref()?.sql))?))
        }
    }
}

/// The result of a function that returns a name, a definition or a comment.
fn description(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Option<String>> {
    let objects = session.objects();
    let oid = oid_of(&args[0]).unwrap_or(0);
    let number = args.get(1).and_then(|value| value.int().ok());
    let comment = |class, part| comments::find(session.names().0, oid, class, part);
    Ok(match name {
        QUALIFIED_TYPE => objects.ty(oid, number).or_else(|| match ObjectId::of_oid(oid) {
            Some(_) => Some(String::from("???")),
            None => Some(format_type(oid, number)),
        }),
        EXPRESSION | INDEX | CONSTRAINT | VIEW | RULE | PARTITION_KEY | PARTITION => {
            definition(session, name, args)
        }
        SERIAL => sequence(objects, text_of(&args[0]), text_of(&args[1]))?,
        COMMENT => comment(args.get(1).map(text_of), Some(0)),
        SHARED_COMMENT => comment(args.get(1).map(text_of), None),
        COLUMN_COMMENT => comment(Some("pg_class"), Some(number.unwrap_or(0) as i32)),
        _ => return Err(SqlError::internal(format!("{name} tells nothing of a relation"))),
    })
}
