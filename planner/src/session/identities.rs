//! `pg_describe_object`, `pg_identify_object` and their kin: objects of any kind by the oids with
//! which `pg_depend` refers to them.

use quorate_bind::Context;
use quorate_catalog::built_in::{self, PG_CLASS, PG_PROC, PG_TYPE};
use quorate_catalog::names::Names;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{ObjectId, type_oid};
use quorate_functions::call::Call;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::identifier_sql;
use quorate_types::relations::Named;
use quorate_types::{PgType, Reg};

use super::relations::relation_oid;
use super::{SessionValues, oid, oid_of, record, text, text_of};
use crate::infoschema::lookup::Entry;
use crate::infoschema::{System, texts};

/// The kinds of objects that have a plain name: the word, the catalog and the name's column.
const PLAIN: [(&str, &str, &str); 8] = [
    ("schema", "pg_namespace", "nspname"),
    ("extension", "pg_extension", "extname"),
    ("role", "pg_authid", "rolname"),
    ("database", "pg_database", "datname"),
    ("tablespace", "pg_tablespace", "spcname"),
    ("language", "pg_language", "lanname"),
    ("access method", "pg_am", "amname"),
    ("publication", "pg_publication", "pubname"),
];

/// The kinds of objects that are known within a relation: the word, the catalog and the relation's
/// column.
const PARTS: [(&str, &str, &str); 4] = [
    ("table constraint", "pg_constraint", "conrelid"),
    ("trigger", "pg_trigger", "tgrelid"),
    ("policy", "pg_policy", "polrelid"),
    ("rule", "pg_rewrite", "ev_class"),
];

/// The words for the values of `relkind`.
const RELATIONS: [(&str, &str); 6] = [
    ("rp", "table"),
    ("iI", "index"),
    ("S", "sequence"),
    ("v", "view"),
    ("m", "materialized view"),
    ("c", "composite type"),
];

/// The built-in types that are written without a schema even in an identity.
const SQL_TYPES: &str = "bit boolean character real double smallint integer bigint numeric \
    interval time timestamp";

/// An object as the functions show it.
#[derive(Default)]
pub(super) struct Identity {
    pub kind: String,
    pub schema: Option<String>,
    /// The name, if it identifies the object within its schema.
    pub name: Option<String>,
    /// The full name, whatever the search path is.
    pub identity: String,
    /// The kind and the name as the session sees it.
    pub description: String,
    pub names: Vec<String>,
    pub arguments: Vec<String>,
}

pub(super) struct Finder<'a> {
    pub context: Context<'a>,
    pub objects: Objects<'a>,
}

fn dotted(names: &[String]) -> String {
    Vec::from_iter(names.iter().map(|name| identifier_sql(name))).join(".")
}

impl Finder<'_> {
    fn full_type(&self, oid: u32) -> String {
        let name = Objects { path: &[], ..self.objects }.ty(oid, None).unwrap_or_default();
        let first = name.split([' ', '[']).next().unwrap_or_default();
        let is_bare = PG_TYPE.get(oid).is_some() && !name.contains('.');
        match is_bare && !SQL_TYPES.split_whitespace().any(|word| word == first) {
            true => format!("{PG_CATALOG}.{name}"),
            false => name,
        }
    }

    /// An object that is known by its schema and its name.
    fn in_schema(&self, kind: &str, entry: &Entry, shown: Option<String>) -> Option<Identity> {
        let schema = self.objects.catalog.schema_name(entry.number("namespace"))?.to_owned();
        let name = entry.text("name").to_owned();
        let names = vec![schema.clone(), name.clone()];
        Some(Identity {
            kind: kind.to_owned(),
            description: format!("{kind} {}", shown.unwrap_or_else(|| identifier_sql(&name))),
            identity: dotted(&names),
            schema: Some(schema),
            name: Some(name),
            names,
            arguments: Vec::new(),
        })
    }

    fn relation(&self, oid: u32, column: u32) -> Option<Identity> {
        let entry = Entry::of(&self.context, "pg_class", oid)?;
        let (_, kind) = RELATIONS.iter().find(|(all, _)| all.contains(entry.text("relkind")))?;
        let mut found = self.in_schema(kind, &entry, self.objects.name(Named::Relation, oid))?;
        if column != 0 {
            let all = Entry::all(&self.context, "pg_attribute", "attrelid", &super::oid(Some(oid)));
            let name = all.iter().find(|entry| entry.number("attnum") == column)?.text("attname");
            found.names.push(name.to_owned());
            found.kind.push_str(" column");
            found.description = format!("column {name} of {}", found.description);
            found.identity = dotted(&found.names);
        }
        Some(found)
    }

    fn routine(&self, entry: &Entry, oid: u32) -> Option<Identity> {
        let catalog = self.objects.catalog;
        let types = match ObjectId::of_oid(oid).and_then(|id| catalog.routine_by_id(id)) {
            Some(def) => def.inputs().map(|argument| argument.ty.oid(catalog)).collect(),
            None => PG_PROC.get(oid)?.oids("proargtypes"),
        };
        let shown = self.objects.name(Named::Object(Reg::Procedure), oid);
        let found = self.in_schema("function", entry, shown)?;
        let kind = match entry.text("prokind") {
            "a" => "aggregate",
            "p" => "procedure",
            _ => "function",
        };
        let arguments = Vec::from_iter(types.into_iter().map(|ty| self.full_type(ty)));
        let identity = format!("{}({})", found.identity, arguments.join(","));
        Some(Identity { kind: kind.to_owned(), name: None, identity, arguments, ..found })
    }

    fn operator(&self, entry: &Entry) -> Option<Identity> {
        let found = self.in_schema("operator", entry, None)?;
        let sides = ["oprleft", "oprright"].map(|side| entry.number(side));
        let written = |ty| if ty == 0 { String::from("NONE") } else { self.full_type(ty) };
        let signature = format!("{}({})", entry.text("name"), sides.map(written).join(","));
        Some(Identity {
            name: None,
            identity: format!("{}.{signature}", identifier_sql(found.schema.as_deref()?)),
            description: format!("operator {signature}"),
            arguments: sides.into_iter().filter(|ty| *ty != 0).map(written).collect(),
            ..found
        })
    }

    fn cast(&self, entry: &Entry) -> Identity {
        let types = ["castsource", "casttarget"].map(|side| entry.number(side));
        let [from, to] = types.map(|ty| self.objects.ty(ty, None).unwrap_or_default());
        let [source, target] = types.map(|ty| self.full_type(ty));
        Identity {
            kind: String::from("cast"),
            identity: format!("({source} AS {target})"),
            description: format!("cast from {from} to {to}"),
            names: vec![source],
            arguments: vec![target],
            ..Identity::default()
        }
    }

    fn part(&self, kind: &str, entry: &Entry, relation: u32) -> Option<Identity> {
        let name = entry.text("name");
        let mut found = self.relation(relation, 0)?;
        found.names.push(name.to_owned());
        Some(Identity {
            kind: kind.to_owned(),
            schema: found.schema.filter(|_| kind.ends_with("constraint")),
            name: None,
            identity: format!("{} on {}", identifier_sql(name), found.identity),
            description: format!("{} {name} on {}", kind.rsplit(' ').next()?, found.description),
            ..found
        })
    }

    pub fn identity(&self, class: &str, oid: u32, column: u32) -> SqlResult<Option<Identity>> {
        let Some(entry) = Entry::of(&self.context, class, oid) else { return Ok(None) };
        let name = entry.text("name").to_owned();
        Ok(match class {
            "pg_class" => self.relation(oid, column),
            "pg_proc" => self.routine(&entry, oid),
            "pg_operator" => self.operator(&entry),
            "pg_cast" => Some(self.cast(&entry)),
            "pg_ts_config" => self.in_schema("text search configuration", &entry, None),
            "pg_ts_dict" => self.in_schema("text search dictionary", &entry, None),
            "pg_type" => {
                self.in_schema("type", &entry, self.objects.ty(oid, None)).map(|found| Identity {
                    identity: self.full_type(oid),
                    names: vec![self.full_type(oid)],
                    ..found
                })
            }
            "pg_collation" => {
                let shown = self.objects.name(Named::Object(Reg::Collation), oid);
                let found = self.in_schema("collation", &entry, shown);
                found.map(|found| Identity { name: Some(name), ..found })
            }
            "pg_attrdef" => {
                self.relation(entry.number("adrelid"), entry.number("adnum")).map(|found| {
                    Identity {
                        kind: String::from("default value"),
                        identity: format!("for {}", found.identity),
                        description: format!("default value for {}", found.description),
                        names: found.names,
                        ..Identity::default()
                    }
                })
            }
            "pg_constraint" if entry.number("conrelid") == 0 => {
                let domain = self.full_type(entry.number("contypid"));
                self.in_schema("constraint", &entry, Some(name.clone())).map(|found| Identity {
                    kind: String::from("domain constraint"),
                    name: None,
                    identity: format!("{} on {domain}", identifier_sql(&name)),
                    names: vec![domain],
                    arguments: vec![name],
                    ..found
                })
            }
            _ if let Some((kind, _, of)) = PARTS.iter().find(|part| part.1 == class) => {
                self.part(kind, &entry, entry.number(of))
            }
            _ if let Some((kind, ..)) = PLAIN.iter().find(|plain| plain.1 == class) => {
                Some(Identity {
                    kind: (*kind).to_owned(),
                    identity: identifier_sql(&name),
                    description: format!("{kind} {name}"),
                    names: vec![name.clone()],
                    name: Some(name),
                    ..Identity::default()
                })
            }
            _ => return Err(SqlError::unsupported(format_args!("naming an object of {class}"))),
        })
    }

    /// The catalog, the oid and the column of the object with an address.
    fn find(&self, kind: &str, names: &[String], arguments: &[String]) -> SqlResult<Option<Found>> {
        let Some((last, outer)) = names.split_last() else { return Ok(None) };
        let relation = |names| Ok::<_, SqlError>(oid(relation_oid(self.objects, &dotted(names))?));
        let named = |table, column, value: Datum<'_>, name: &str| {
            let all = Entry::all(&self.context, table, column, &value);
            all.into_iter().find(|entry| entry.text("name") == name)
        };
        let ty = || type_oid(last, Names::new(self.objects.catalog, self.objects.path));
        let whole = |class, entry: Option<Entry>| entry.map(|of| (class, of.number("oid"), 0));
        Ok(match kind {
            "type" => Some(("pg_type", ty()?, 0)),
            "function" | "procedure" | "aggregate" | "routine" => {
                let signature = format!("{}({})", dotted(names), arguments.join(","));
                Some(("pg_proc", self.objects.oid(Reg::Procedure, &signature)?, 0))
            }
            "collation" => {
                Some(("pg_collation", self.objects.oid(Reg::Collation, &dotted(names))?, 0))
            }
            "domain constraint" => {
                let name = arguments.first().map_or("", String::as_str);
                whole("pg_constraint", named("pg_constraint", "contypid", oid(Some(ty()?)), name))
            }
            "table column" | "default value" => {
                let column = named("pg_attribute", "attrelid", relation(outer)?, last);
                let column = column.map(|of| (of.number("attrelid"), of.number("attnum")));
                let Some((table, number)) = column else { return Ok(None) };
                let defaults =
                    Entry::all(&self.context, "pg_attrdef", "adrelid", &oid(Some(table)));
                let default = defaults.into_iter().find(|entry| entry.number("adnum") == number);
                match kind {
                    "default value" => whole("pg_attrdef", default),
                    _ => Some(("pg_class", table, number)),
                }
            }
            _ if RELATIONS.iter().any(|(_, word)| *word == kind) => {
                let is_kind = |oid: &u32| self.relation(*oid, 0).is_some_and(|of| of.kind == kind);
                oid_of(&relation(names)?).filter(is_kind).map(|oid| ("pg_class", oid, 0))
            }
            _ if let Some((_, class, of)) = PARTS.iter().find(|part| part.0 == kind) => {
                whole(class, named(class, of, relation(outer)?, last))
            }
            _ if let Some((_, class, column)) = PLAIN.iter().find(|plain| plain.0 == kind) => {
                whole(class, named(class, column, text(last), last))
            }
            _ => return Err(SqlError::unsupported(format_args!("the object type \"{kind}\""))),
        })
    }
}

type Found = (&'static str, u32, u32);

fn strings(array: &Datum<'_>) -> SqlResult<Vec<String>> {
    let array = PgArray::from_bytes(array.bytes()?, PgType::Text)?;
    Ok(array.items.iter().map(|item| text_of(item).to_owned()).collect())
}

pub(super) fn call(
    session: &SessionValues,
    call: &Call<'_>,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let (catalog, path) = session.names();
    let context = Context { catalog, path, database: &session.database, system: &System };
    let finder = Finder { context, objects: session.objects() };
    if call.name == "pg_get_object_address" {
        let kind = text_of(&args[0]);
        let names = strings(&args[1])?;
        let Some((class, object, column)) = finder.find(kind, &names, &strings(&args[2])?)? else {
            let message = format!("{kind} \"{}\" does not exist", names.join("."));
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        };
        let class = built_in::relation_oid(PG_CATALOG, class);
        return record(call.ret, &[oid(class), oid(Some(object)), oid(Some(column))]);
    }
    let [class, object, column] = [0, 1, 2].map(|place| oid_of(&args[place]).unwrap_or(0));
    let class = PG_CLASS.get(class).map_or("", |row| row.text("relname"));
    let found = finder.identity(class, object, column)?;
    let quoted =
        |name: Option<String>| name.map_or(Datum::Null, |name| identifier_sql(&name).into());
    match (call.name, found) {
        (_, None) => Ok(Datum::Null),
        ("pg_describe_object", Some(found)) => Ok(found.description.into()),
        ("pg_identify_object", Some(Identity { kind, schema, name, identity, .. })) => {
            record(call.ret, &[kind.into(), quoted(schema), quoted(name), identity.into()])
        }
        (_, Some(Identity { kind, names, arguments, .. })) => {
            record(call.ret, &[kind.into(), texts(names), texts(arguments)])
        }
    }
}
