//! `has_table_privilege` and related functions, called by way of `session_calls`: a role's
//! privileges and name.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use datafusion::arrow::datatypes::{DataType, UInt32Type};
use quorate_catalog::expressions::parts_of_name;
use quorate_catalog::roles::{On, RIGHTS, Rights, Sort, role_oid};
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_functions::session::{HAS_ROLE, USER_BY_ID};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{PUBLIC, in_schema};

use super::run::SessionValues;
use crate::infoschema::definitions::of;
use crate::infoschema::{DATABASE_OWNER_OID, PG_CATALOG_OID, PUBLIC_OID};

/// What an argument names.
enum Named<'a> {
    Oid(u32),
    Text(&'a str),
}

fn named(arg: &dyn Array, row: usize) -> Named<'_> {
    match arg.data_type() {
        DataType::UInt32 => Named::Oid(arg.as_primitive::<UInt32Type>().value(row)),
        _ => Named::Text(arg.as_string::<i32>().value(row)),
    }
}

/// What a statement runs with.
struct Asked<'a> {
    catalog: &'a Arc<CatalogSnapshot>,
    path: &'a [String],
    own: ObjectId,
}

impl Asked<'_> {
    /// A role; everybody is none.
    fn role(&self, named: &Named<'_>) -> SqlResult<ObjectId> {
        let access = self.catalog.access();
        match named {
            Named::Oid(oid) => {
                let found = access.roles().find(|role| role.oid() == *oid);
                Ok(found.map_or(ObjectId(u64::MAX), |role| role.id))
            }
            Named::Text("public") => Ok(ObjectId(u64::MAX)),
            Named::Text(name) => access.expect_role(name).map(|role| role.id),
        }
    }

    /// An object; `None` for one of the system, which everybody may read and use.
    fn object(&self, name: &str, named: &Named<'_>) -> SqlResult<Option<(On, Sort)>> {
        let sort = match name {
            "has_schema_privilege" => Sort::Schema,
            "has_database_privilege" => Sort::Database,
            "has_sequence_privilege" => Sort::Sequence,
            "has_type_privilege" => Sort::Type,
            _ => Sort::Table,
        };
        let database = self.catalog.database();
        let (On::Object(home) | On::Database(home) | On::Public(home)) = database;
        let found = match (sort, named) {
            (Sort::Database, _) => Some(database),
            (Sort::Schema, Named::Oid(PUBLIC_OID)) => Some(On::Public(home)),
            (Sort::Schema, Named::Oid(PG_CATALOG_OID)) => None,
            (Sort::Schema, Named::Text(name)) if name.starts_with("pg_") => None,
            (Sort::Schema, Named::Text("information_schema")) => None,
            (Sort::Schema, Named::Text(name)) => Some(self.catalog.object(sort, name)?),
            (_, Named::Oid(oid)) => {
                const FIRST_USER_OID: u32 = 16_384;
                let id = oid.checked_sub(FIRST_USER_OID);
                id.map(|id| On::Object(ObjectId(u64::from(id))))
            }
            (_, Named::Text(text)) => {
                let parts = parts_of_name(text)?;
                let known = of(self.catalog, self.path.iter().any(|own| own == PUBLIC));
                let is_system =
                    |name: &str| known.oids.contains_key(&in_schema("pg_catalog", name));
                let find = |schema: &str, name: &str| {
                    self.catalog.object(sort, &in_schema(schema, name)).ok()
                };
                match parts.as_slice() {
                    [name] => {
                        let found = self.path.iter().find_map(|schema| find(schema, name));
                        match found {
                            None if is_system(name) => None,
                            None => return Err(missing(text)),
                            found => found,
                        }
                    }
                    [.., schema, _] if schema == "pg_catalog" => None,
                    [.., schema, name] => Some(find(schema, name).ok_or_else(|| missing(text))?),
                    [] => return Err(missing(text)),
                }
            }
        };
        Ok(found.map(|on| (on, sort)))
    }

    /// What a role was granted on a column of a table, by its name or number, or on any.
    fn of_columns(
        &self,
        who: ObjectId,
        table: ObjectId,
        column: Option<Named<'_>>,
    ) -> SqlResult<Rights> {
        let Some(def) = self.catalog.table_by_id(table) else { return Ok(Rights::default()) };
        let meant = (1..).zip(def.visible_columns()).filter(|(number, own)| match column {
            Some(Named::Oid(wanted)) => wanted == *number,
            Some(Named::Text(name)) => name == own.name,
            None => true,
        });
        let rights = meant.map(|(_, own)| self.catalog.access().column_rights(who, table, own.id));
        match (rights.reduce(Rights::and), &column) {
            (None, Some(Named::Text(name))) => {
                let message =
                    format!("column \"{name}\" of relation \"{}\" does not exist", def.name);
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
            (rights, _) => Ok(rights.unwrap_or_default()),
        }
    }

    /// Whether a role has one of the rights in a list.
    fn has(
        &self,
        who: ObjectId,
        on: Option<(On, Sort)>,
        of_columns: Rights,
        list: &str,
    ) -> SqlResult<bool> {
        let mut any = false;
        for wanted in list.split(',') {
            let wanted = wanted.trim().to_uppercase();
            let (wanted, option) = match wanted.strip_suffix(" WITH GRANT OPTION") {
                Some(wanted) => (wanted.to_owned(), true),
                None => (wanted, false),
            };
            let name = if wanted == "TEMP" { "TEMPORARY" } else { wanted.as_str() };
            let known = RIGHTS.iter().find(|(.., own)| *own == name);
            let (right, ..) = known.ok_or_else(|| {
                let message = format!("unrecognized privilege type: \"{wanted}\"");
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            })?;
            let access = self.catalog.access();
            any |= match on {
                None => !option && Rights::SELECT.and(Rights::USAGE).has(*right),
                Some((on, sort)) if option => access.options(who, on, sort).has(*right),
                Some((on, sort)) => access.rights(who, on, sort).and(of_columns).has(*right),
            };
        }
        Ok(any)
    }
}

fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}

/// Evaluates one of the functions for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let Some((catalog, path)) = &session.names else {
        return Err(SqlError::unsupported("a role's rights here"));
    };
    let asked = Asked { catalog, path, own: session.role };
    let given = |row: usize| args.iter().all(|arg| arg.is_valid(row));
    let access = catalog.access();
    if name == USER_BY_ID {
        let called = |row: usize| {
            let oid = args[0].as_primitive::<UInt32Type>().value(row);
            let known = access.roles().find(|role| role_oid(role.id) == oid);
            given(row).then(|| match known {
                Some(role) => role.name.clone(),
                None if oid == DATABASE_OWNER_OID => String::from("pg_database_owner"),
                None => format!("unknown (OID={oid})"),
            })
        };
        return Ok(Arc::new((0..rows).map(called).collect::<StringArray>()));
    }
    let answer = |row: usize| -> SqlResult<Option<bool>> {
        if !given(row) {
            return Ok(None);
        }
        let mut args: Vec<&ArrayRef> = args.iter().collect();
        let column =
            (name == "has_column_privilege").then(|| named(args.remove(args.len() - 2), row));
        // Without a role argument, the session's own role is meant.
        let (who, what, list) = match args[..] {
            [what, list] => (asked.own, what, list),
            [who, what, list] => (asked.role(&named(who, row))?, what, list),
            _ => return Err(SqlError::internal("a right of too few arguments")),
        };
        let (what, list) = (named(what, row), list.as_string::<i32>().value(row));
        if name == HAS_ROLE {
            let other = asked.role(&what)?;
            return Ok(Some(match list.to_uppercase().contains("USAGE") {
                true => access.has_rights_of(who, other),
                false => access.may_become(who, other),
            }));
        }
        let on = asked.object(name, &what)?;
        let of_columns = match on {
            Some((On::Object(table), _)) if name.contains("column") => {
                asked.of_columns(who, table, column)?
            }
            _ => Rights::default(),
        };
        asked.has(who, on, of_columns, list).map(Some)
    };
    let answers = (0..rows).map(answer).collect::<SqlResult<Vec<_>>>()?;
    Ok(Arc::new(BooleanArray::from(answers)))
}
