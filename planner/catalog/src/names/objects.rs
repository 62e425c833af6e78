//! The names of objects by their oids, and their oids by their names, as `regtype`, `regproc` and
//! their kin read and show them.

use quorate_functions::text::strings::format_type;
use quorate_syntax::capitals::with_quotes;
use quorate_types::collation::Collation;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{QualifiedName, identifier_sql};
use quorate_types::relations::Named;
use quorate_types::simple::{object_ids, procedure};
use quorate_types::{PgType, Reg};

use super::{Names, is_temporary};
use crate::built_in::{self, PG_COLLATION, PG_OPERATOR, PG_PROC, PG_TS_DICT, PG_TYPE, Row};
use crate::expressions::parts_of_name;
use crate::ids::ObjectId;
use crate::listed::ListedKind;
use crate::roles::DATABASE_OWNER;
use crate::routines::syntax::routine_named;
use crate::schemas::PG_CATALOG;
use crate::store::snapshot::CatalogSnapshot;
use crate::types::syntax::type_oid;

/// The objects of a database, as a session with a search path sees them.
#[derive(Debug, Clone, Copy)]
pub struct Objects<'a> {
    /// The catalog.
    pub catalog: &'a CatalogSnapshot,
    /// The search path.
    pub path: &'a [String],
}

/// The name of a type.
#[derive(Debug, Clone)]
pub struct TypeName {
    /// The name; for an array, that of its elements.
    pub name: QualifiedName,
    /// Whether the type is an array.
    pub is_array: bool,
}

impl TypeName {
    /// `pg_type.typname`
    pub fn typname(&self) -> String {
        let name = format!("{}{}", if self.is_array { "_" } else { "" }, self.name.local());
        quorate_types::text::cut_name(&name).to_owned()
    }
}

impl CatalogSnapshot {
    /// The name of the type that has an oid.
    pub fn type_name(&self, oid: u32) -> Option<TypeName> {
        if let Some(row) = PG_TYPE.get(oid) {
            let element = PG_TYPE.get(row.number("typelem"));
            let element = element.filter(|element| element.number::<u32>("typarray") == oid);
            let local = element.unwrap_or(row).text("typname");
            let name = QualifiedName::new(self.schema_of(row), local);
            return Some(TypeName { name, is_array: element.is_some() });
        }
        let defined = |oid, is_array| {
            let def = self.type_by_id(ObjectId::of_oid(oid)?)?;
            Some(TypeName { name: def.name.clone(), is_array })
        };
        let of_relation = || {
            let (id, is_array) = ObjectId::of_row_type_oid(oid)?;
            let table = self.table_by_id(id).map(|table| &table.name);
            let name = table.or_else(|| Some(&self.view_by_id(id)?.name))?.clone();
            Some(TypeName { name, is_array })
        };
        defined(oid, false).or_else(of_relation).or_else(|| defined(oid.checked_sub(1)?, true))
    }
}

/// A name, and the types in the brackets after it.
fn with_types(text: &str) -> SqlResult<(&str, Vec<&str>)> {
    let invalid = |message| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let mut is_quoted = false;
    let mut is_outside = |letter: char| {
        is_quoted ^= letter == '"';
        !is_quoted
    };
    let open = text.find(|letter| is_outside(letter) && letter == '(');
    let (name, list) = text.split_at(open.ok_or_else(|| invalid("expected a left parenthesis"))?);
    let list = list[1..].trim_end().strip_suffix(')');
    let list = list.ok_or_else(|| invalid("expected a right parenthesis"))?;
    let mut depth = 0;
    let is_comma = |letter: char| {
        let counts = is_outside(letter);
        depth += i32::from(counts && letter == '(') - i32::from(counts && letter == ')');
        counts && depth == 0 && letter == ','
    };
    Ok((name.trim(), list.split(is_comma).map(str::trim).filter(|ty| !ty.is_empty()).collect()))
}

fn undefined(what: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{what} \"{name}\" does not exist"))
}

impl Objects<'_> {
    /// Whether a name is found without its schema. `exists` tells which names of its kind do.
    fn finds(self, name: &QualifiedName, exists: impl Fn(&QualifiedName) -> bool) -> bool {
        let schemas = self.path.iter().map(String::as_str);
        let temporary = schemas.clone().filter(|schema| is_temporary(schema));
        let others = schemas;
        let system = Some(PG_CATALOG).filter(|_| !self.path.iter().any(|s| s == PG_CATALOG));
        let mut all = temporary.chain(system).chain(others);
        all.find(|schema| *schema == name.schema() || exists(&name.with_schema(schema)))
            == Some(name.schema())
    }

    /// Whether a relation is found without its schema.
    pub fn finds_relation(self, name: &QualifiedName) -> bool {
        self.finds(name, |name| self.catalog.oid_of_relation(name).is_some())
    }

    /// Whether a type is found without its schema.
    pub fn finds_type(self, name: &QualifiedName) -> bool {
        self.finds(name, |name| {
            let is_there = |row: Row| {
                row.extension().is_none_or(|extension| self.catalog.extension(extension).is_some())
                    && self.catalog.schema_of(row) == name.schema()
            };
            PG_TYPE.named(name.local()).any(is_there) || self.catalog.id_of_type(name).is_some()
        })
    }

    /// Whether a built-in object is found without its schema.
    pub fn finds_built_in(self, row: Row) -> bool {
        let schema = self.catalog.schema_of(row);
        schema == PG_CATALOG || self.path.iter().any(|listed| listed == schema)
    }

    /// The name of a built-in object, with its schema where that is needed.
    pub fn qualified(self, row: Row, name: &str) -> String {
        match self.finds_built_in(row) {
            true => name.to_owned(),
            false => format!("{}.{name}", identifier_sql(self.catalog.schema_of(row))),
        }
    }

    /// A type as `format_type` shows it.
    pub fn ty(self, oid: u32, typmod: Option<i64>) -> Option<String> {
        let row = PG_TYPE.get(oid);
        if let Some(row) = row.filter(|_| PgType::by_oid(oid).is_some()) {
            return Some(self.qualified(row, &format_type(oid, typmod)));
        }
        let TypeName { name, is_array } = self.catalog.type_name(oid)?;
        let is_found = self.finds_type(&name);
        let name = if is_found { identifier_sql(name.local()) } else { name.sql_with_schema() };
        Some(if is_array { name + "[]" } else { name })
    }

    fn types(self, oids: impl IntoIterator<Item = u32>) -> String {
        let name = |oid| self.ty(oid, None).unwrap_or_else(|| String::from("NONE"));
        oids.into_iter().map(name).collect::<Vec<_>>().join(",")
    }

    /// A built-in object by its name alone, with its schema if others have the name too.
    fn overloaded(self, row: Row, name: String, count: usize) -> String {
        match count {
            1 => self.qualified(row, &name),
            _ => format!("{}.{name}", identifier_sql(self.catalog.schema_of(row))),
        }
    }

    fn function(self, oid: u32, has_types: bool) -> Option<String> {
        if let Some(def) = ObjectId::of_oid(oid).and_then(|id| self.catalog.routine_by_id(id)) {
            if has_types {
                return Some(def.signature(self.catalog, self.path));
            }
            let local = identifier_sql(def.name.local());
            let is_found = self.oid(Reg::Proc, &local) == Ok(oid);
            return Some(if is_found { local } else { def.name.sql_with_schema() });
        }
        let row = PG_PROC.get(oid)?;
        let name = identifier_sql(row.text("proname"));
        if has_types {
            let types = self.types(row.oids("proargtypes"));
            return Some(format!("{}({types})", self.qualified(row, &name)));
        }
        Some(self.overloaded(row, name, self.rivals(row, PG_PROC.named(row.text("proname")))))
    }

    fn user_operator(self, oid: u32, has_types: bool) -> Option<String> {
        let (def, operator) = self.catalog.operators().find(|(def, _)| def.oid == oid)?;
        let schema = def.name.schema();
        let mut name = operator.symbol.clone();
        if !self.path.iter().any(|searched| searched == schema) {
            name = format!("{}.{name}", identifier_sql(schema));
        }
        let types = self.types(operator.operand_oids(self.catalog));
        Some(if has_types { format!("{name}({types})") } else { name })
    }

    /// How many of the objects that have the name of one compete with it.
    fn rivals(self, row: Row, named: impl Iterator<Item = Row>) -> usize {
        let is_found = |other: &Row, name| {
            self.catalog.extension(name).is_some() && self.finds_built_in(*other)
        };
        let competes = |other: &Row| {
            other.extension() == row.extension()
                || other.extension().is_none_or(|name| is_found(other, name))
        };
        named.filter(competes).count()
    }

    fn collation(self, oid: u32) -> Option<String> {
        let mut made = self.catalog.collations();
        if let Some(def) = made.find(|def| def.collation().oid() == oid) {
            let exists = |name: &QualifiedName| self.catalog.collation_named(name).is_some();
            return Some(match self.finds(&def.name, exists) {
                true => identifier_sql(def.name.local()),
                false => def.name.sql_with_schema(),
            });
        }
        let of_icu = || self.catalog.collations_of_icu().into_iter().find(|of| of.oid() == oid);
        let built_in = PG_COLLATION.get(oid).map(|row| identifier_sql(row.text("collname")));
        built_in.or_else(|| Some(identifier_sql(&of_icu()?.name)))
    }

    /// The name that stands for an oid.
    pub fn name(self, kind: Named, oid: u32) -> Option<String> {
        match kind {
            _ if oid == 0 => Some(String::from("-")),
            Named::Relation => self.catalog.relation_name(oid).map(|name| {
                let is_found = self.finds_relation(&name);
                if is_found { identifier_sql(name.local()) } else { name.sql_with_schema() }
            }),
            // The process may know the oid as that of a type in another database.
            Named::Type => {
                self.ty(oid, None).or_else(|| ObjectId::of_oid(oid).map(|_| oid.to_string()))
            }
            Named::Object(Reg::Proc) => self.function(oid, false),
            Named::Object(Reg::Procedure) => self.function(oid, true),
            Named::Object(kind @ (Reg::Oper | Reg::Operator))
                if let Some(name) = self.user_operator(oid, kind == Reg::Operator) =>
            {
                Some(name)
            }
            Named::Object(Reg::Oper) => PG_OPERATOR.get(oid).map(|row| {
                let symbol = row.text("oprname");
                self.overloaded(row, symbol.to_owned(), self.rivals(row, PG_OPERATOR.named(symbol)))
            }),
            Named::Object(Reg::Operator) => PG_OPERATOR.get(oid).map(|row| {
                let types = self.types([row.number("oprleft"), row.number("oprright")]);
                format!("{}({types})", self.qualified(row, row.text("oprname")))
            }),
            Named::Object(Reg::Namespace) => self.catalog.schema_name(oid).map(identifier_sql),
            Named::Object(Reg::Role) => {
                let role = self.catalog.access().all_roles().find(|role| role.oid() == oid);
                let owner = (oid == DATABASE_OWNER.0).then_some(DATABASE_OWNER.1);
                role.map(|role| role.name.as_str()).or(owner).map(identifier_sql)
            }
            Named::Object(Reg::Collation) => self.collation(oid),
            Named::Object(Reg::Dictionary) => {
                let mut named = self.catalog.search_names(ListedKind::Dictionary, self.path);
                named.retain(|(_, def)| def.oid == oid);
                let built_in = |row: Row| self.qualified(row, row.text("dictname"));
                named.pop().map(|(name, _)| name).or_else(|| PG_TS_DICT.get(oid).map(built_in))
            }
        }
    }

    /// The built-in objects that a name stands for. PostgreSQL's own hide those of extensions.
    fn built_in(self, table: &'static built_in::Table, parts: &[String]) -> Vec<Row> {
        let Some((local, schemas)) = parts.split_last() else { return Vec::new() };
        let is_meant = |row: &Row| match schemas.last() {
            Some(schema) => schema == self.catalog.schema_of(*row),
            None => self.finds_built_in(*row),
        };
        table.named(local).filter(is_meant).collect()
    }

    fn function_oid(self, text: &str, has_types: bool) -> SqlResult<u32> {
        let names = Names::new(self.catalog, self.path);
        let (name, types) = if has_types { with_types(text)? } else { (text, Vec::new()) };
        let types = types.iter().map(|ty| type_oid(ty, names)).collect::<SqlResult<Vec<_>>>()?;
        let parts = parts_of_name(name)?;
        let mut rows = self.built_in(&PG_PROC, &parts);
        rows.retain(|row| !has_types || row.oids("proargtypes") == types);
        let defined = routine_named(text, names).and_then(|name| name.find(self.catalog).cloned());
        // Extensions are not checked for overloads: a database has few of them.
        let core = Vec::from_iter(rows.iter().filter(|row| row.extension().is_none()));
        match (core.as_slice(), defined, rows.as_slice()) {
            ([row], ..) if has_types => Ok(row.oid()),
            ([], Ok(def), _) => Ok(def.id.oid()),
            (_, Err(error), _) if error.sqlstate == SqlState::AMBIGUOUS_FUNCTION => {
                Err(procedure::ambiguous(text))
            }
            ([row], Err(_), _) => Ok(row.oid()),
            (_, Err(_), [row]) => Ok(row.oid()),
            (_, _, []) => procedure::only_oid(name)
                .ok()
                .filter(|oid| PG_PROC.get(*oid).is_none())
                .ok_or_else(|| procedure::missing(text)),
            _ => Err(procedure::ambiguous(text)),
        }
    }

    fn operator_oid(self, text: &str, has_types: bool) -> SqlResult<u32> {
        let names = Names::new(self.catalog, self.path);
        let (name, types) = if has_types { with_types(text)? } else { (text, Vec::new()) };
        let operand = |ty: &&str| match ty.eq_ignore_ascii_case("none") {
            true => Ok(0),
            false => type_oid(ty, names),
        };
        let types = types.iter().map(operand).collect::<SqlResult<Vec<_>>>()?;
        let mut rows =
            self.built_in(&PG_OPERATOR, &Vec::from_iter(name.split('.').map(String::from)));
        rows.retain(|row| {
            !has_types || types == [row.number::<u32>("oprleft"), row.number("oprright")]
        });
        let written = match name.rsplit_once('.') {
            Some((schema, symbol)) => QualifiedName::new(&parts_of_name(schema)?.concat(), symbol),
            None => QualifiedName::unqualified(name),
        };
        let mut defined = self.catalog.visible_operators(&written, self.path);
        defined.retain(|(_, operator)| !has_types || types == operator.operand_oids(self.catalog));
        let oids = rows.iter().map(|row| row.oid()).chain(defined.iter().map(|(def, _)| def.oid));
        match Vec::from_iter(oids).as_slice() {
            [oid] => Ok(*oid),
            [] => {
                let message = format!("operator does not exist: {text}");
                Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
            }
            _ => {
                let message = format!("more than one operator named {text}");
                Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message))
            }
        }
    }

    /// The oid that a text stands for.
    ///
    /// # Errors
    /// There is no such object, or there are several.
    pub fn oid(self, kind: Reg, text: &str) -> SqlResult<u32> {
        if let Some(oid) = object_ids::written_oid(text) {
            return Ok(oid);
        }
        let text = &*with_quotes(text);
        let plain = || match <[String; 1]>::try_from(parts_of_name(text)?) {
            Ok([name]) => Ok(name),
            Err(_) => Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")),
        };
        match kind {
            Reg::Proc | Reg::Procedure => self.function_oid(text, kind == Reg::Procedure),
            Reg::Oper | Reg::Operator => self.operator_oid(text, kind == Reg::Operator),
            Reg::Namespace => {
                let name = plain()?;
                self.catalog.schema_oid(&name).ok_or_else(|| super::no_schema(&name))
            }
            Reg::Role => match plain()? {
                name if name == DATABASE_OWNER.1 => Ok(DATABASE_OWNER.0),
                name => Ok(self.catalog.access().expect_role(&name)?.oid()),
            },
            Reg::Collation => {
                let names = Names::new(self.catalog, self.path);
                let name = names.of_collation(&parts_of_name(text)?)?;
                let collation = self.catalog.collation(&name)?;
                Ok(collation.as_ref().map_or(built_in::collation_oid(name.local()), Collation::oid))
            }
            Reg::Dictionary => {
                let written = super::syntax::written(&parts_of_name(text)?)?;
                let name = self.catalog.dictionary_name(&written, self.path);
                let found = name.map(|name| self.catalog.dictionary_oid(&name));
                found.ok_or_else(|| undefined(ListedKind::Dictionary.words(), text))
            }
        }
    }
}
