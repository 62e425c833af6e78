//! Finds routines and their types by what a statement writes, and prints their signatures.

use std::sync::Arc;

use quorate_functions::REGISTRY;
use quorate_functions::resolve::postgres;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, Simple};
use sqlparser::ast::{ArrayElemTypeDef, DataType};

use super::{Argument, Mode, RoutineDef, RoutineKind, RoutineType};
use crate::built_in::{PG_PROC, PG_TYPE, Row, catalog_first};
use crate::ids::ObjectId;
use crate::names::Names;
use crate::names::objects::Objects;
use crate::names::syntax::object_name;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::columns::{ColumnDef, DomainUse};
use crate::types::undefined_type;
use crate::types::written::NewType;

/// A type as the statements on routines write it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum WrittenType {
    /// The name of a type or of a relation.
    Plain(NewType),
    /// A pseudo-type.
    Pseudo(Pseudo),
    /// `relation.column%TYPE`
    OfColumn(QualifiedName, String),
}

impl WrittenType {
    /// Looks up the written names.
    pub fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        let ty = match self {
            Self::Plain(ty) => ty,
            Self::Pseudo(_) => return Ok(()),
            Self::OfColumn(relation, _) => {
                return names.resolve(relation).map(|name| *relation = name);
            }
        };
        let Err(error) = ty.resolve_names(names) else { return Ok(()) };
        // A routine may also take the rows of a view.
        let NewType::Written(written) = ty else { return Err(error) };
        let (element, array) = match &**written {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => (&**element, true),
            plain => (plain, false),
        };
        let DataType::Custom(name, _) = element else { return Err(error) };
        let name = object_name(name, names)?;
        names.catalog().and_then(|catalog| catalog.row_type(&name)).ok_or(error)?;
        *ty = NewType::Named { name, array };
        Ok(())
    }

    /// The type that is meant.
    ///
    /// # Errors
    /// `42704`; `42P01` or `42703` for `%TYPE`.
    pub fn resolve(&self, catalog: &CatalogSnapshot) -> SqlResult<RoutineType> {
        match self {
            Self::Pseudo(pseudo) => Ok(RoutineType::Pseudo(*pseudo)),
            Self::Plain(NewType::Known(ty)) => Ok(RoutineType::of(*ty)),
            Self::Plain(ty @ (NewType::Collated(..) | NewType::Written(_))) => {
                Ok(RoutineType::of(ty.resolve(catalog)?.0))
            }
            Self::Plain(NewType::Named { name, array }) => {
                let id = catalog.id_of_type(name).ok_or_else(|| undefined_type(name))?;
                let ty = RoutineType::Defined { id, is_array: *array };
                ty.values(catalog).map(|_| ty)
            }
            Self::OfColumn(relation, name) => {
                let column = catalog.column_of(relation, name)?;
                let of_domain = |DomainUse { oid, is_array, .. }| {
                    Some(RoutineType::Defined { id: ObjectId::of_oid(oid)?, is_array })
                };
                Ok(column.domain.and_then(of_domain).unwrap_or(RoutineType::of(column.ty)))
            }
        }
    }
}

impl RoutineType {
    /// The declaration for values of a type.
    pub fn of(ty: PgType) -> Self {
        let element = element_of(ty).unwrap_or(ty);
        match ObjectId::of_oid(element.oid()).filter(|_| element.is_of_a_user()) {
            Some(id) => Self::Defined { id, is_array: element != ty },
            None => Self::BuiltIn(ty.without_modifier()),
        }
    }

    /// The type of the values; `None` if only a call or a value can tell.
    ///
    /// # Errors
    /// `42704` if the definition is gone.
    pub fn values(self, catalog: &CatalogSnapshot) -> SqlResult<Option<PgType>> {
        match self {
            Self::BuiltIn(ty) => Ok(Some(ty)),
            Self::Pseudo(Pseudo::RefCursor) => Ok(Some(PgType::Simple(Simple::RefCursor))),
            Self::Pseudo(Pseudo::EventTrigger) => Ok(Some(PgType::Void)),
            Self::Pseudo(_) => Ok(None),
            Self::Defined { id, is_array } => {
                let name = catalog
                    .name_by_id(id)
                    .ok_or_else(|| undefined_type(&QualifiedName::unqualified("")))?;
                let defined = catalog.type_by_id(id).map(|def| def.ty());
                let ty = defined.or_else(|| Some(catalog.row_type(name)?.ty()));
                let ty = ty.ok_or_else(|| undefined_type(name))?;
                if is_array { array_of(ty).map(Some) } else { Ok(Some(ty)) }
            }
        }
    }

    /// Whether the arguments of a call decide the type.
    pub fn is_polymorphic(self) -> bool {
        matches!(self, Self::Pseudo(pseudo) if pseudo.is_polymorphic())
    }

    /// `pg_type.oid`
    pub fn oid(self, catalog: &CatalogSnapshot) -> u32 {
        match self {
            Self::BuiltIn(ty) => ty.oid(),
            Self::Pseudo(pseudo) => pseudo.oid(),
            Self::Defined { id, is_array: false } => id.oid(),
            Self::Defined { id, .. } if catalog.type_by_id(id).is_some() => id.oid() + 1,
            Self::Defined { .. } => self.values(catalog).ok().flatten().map_or(0, |ty| ty.oid()),
        }
    }

    /// The type in SQL, with its schema unless that is in `path`.
    pub fn sql(self, catalog: &CatalogSnapshot, path: &[String]) -> String {
        match self {
            Self::BuiltIn(ty) => {
                let name = ty.sql_name();
                match PG_TYPE.get(ty.oid()) {
                    Some(row) => Objects { catalog, path }.qualified(row, name),
                    None => name.to_owned(),
                }
            }
            Self::Pseudo(pseudo) => pseudo.name().to_owned(),
            Self::Defined { id, is_array } => {
                let name =
                    catalog.name_by_id(id).map(|name| visible_name(name, path)).unwrap_or_default();
                if is_array { name + "[]" } else { name }
            }
        }
    }
}

/// A name in SQL, with its schema unless that is in `path`.
pub fn visible_name(full: &QualifiedName, path: &[String]) -> String {
    let schema = full.schema();
    let name = full.local();
    let name = quorate_syntax::deparse::name(name);
    match path.iter().any(|searched| searched == schema) {
        true => name,
        false => format!("{}.{name}", quorate_syntax::deparse::name(schema)),
    }
}

impl RoutineDef {
    /// The error for a statement that needs a plain function, and has named this aggregate.
    pub fn is_aggregate_error(&self) -> SqlError {
        let message = format!("\"{}\" is an aggregate function", self.name.local());
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
    }

    /// The name and the types of the inputs, as `regprocedure` shows them.
    pub fn signature(&self, catalog: &CatalogSnapshot, path: &[String]) -> String {
        let types: Vec<_> = self.inputs().map(|argument| argument.ty.sql(catalog, path)).collect();
        format!("{}({})", visible_name(&self.name, path), types.join(","))
    }

    /// The routine as messages call it.
    pub fn described(&self, catalog: &CatalogSnapshot) -> String {
        format!("function {}", self.signature(catalog, &[PUBLIC.to_owned()]))
    }

    /// The name by which a stored text calls the routine. Its first part, in the place of a
    /// database, marks the overload.
    pub fn stored_name(&self) -> [String; 3] {
        let schema = self.name.schema();
        let name = self.name.local();
        [format!("#{}", self.overload), schema.to_owned(), name.to_owned()]
    }
}

/// The overload that the first part of a [`RoutineDef::stored_name`] marks.
pub fn marked_overload(parts: &[String]) -> Option<u32> {
    let [mark, _, _] = parts else { return None };
    mark.strip_prefix('#')?.parse().ok()
}

/// A stored expression as messages show it: without the marks of overloads, and without `public`
/// before a routine.
pub fn without_marks(sql: &str) -> String {
    let Some(mut expr) = (sql.contains("\"#") || sql.contains("OPERATOR("))
        .then(|| quorate_syntax::tree::expression(sql).ok())
        .flatten()
    else {
        return sql.to_owned();
    };
    quorate_syntax::objects::visit_mut(&mut expr, &mut |kind, parts| {
        if kind == quorate_syntax::objects::Kind::Operator || marked_overload(parts).is_some() {
            parts.drain(..=usize::from(parts[1] == PUBLIC));
        }
    });
    quorate_syntax::deparse::expression(&expr, quorate_syntax::deparse::Brackets::Needed)
}

/// An existing routine as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RoutineName {
    /// The parts of the name as they were written.
    pub written: Vec<String>,
    /// The qualified names that it may stand for, in the order of the search path. Until names are
    /// resolved, the written one.
    pub candidates: Vec<QualifiedName>,
    /// The arguments, if they were written.
    pub arguments: Option<Vec<Argument<WrittenType>>>,
    /// The kind that the statement is for; `None` for `ROUTINE`.
    pub kind: Option<RoutineKind>,
}

impl RoutineName {
    /// Looks up the written names. After `IF EXISTS`, the schema may be missing.
    pub fn resolve_names(&mut self, names: Names<'_>, if_exists: bool) -> SqlResult<()> {
        if let Some(name) = self.candidates.pop() {
            self.candidates = match names.routines(&name) {
                Err(_) if if_exists => Vec::new(),
                found => found?,
            };
        }
        let mut arguments = self.arguments.iter_mut().flatten();
        match arguments.try_for_each(|argument| argument.ty.resolve_names(names)) {
            // A built-in function may take types that no routine of a user can take.
            Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {
                self.candidates.clear();
                self.arguments = None;
                Ok(())
            }
            resolved => resolved,
        }
    }

    /// The word of the statement.
    pub fn word(&self) -> &'static str {
        self.kind.map_or("routine", RoutineKind::word)
    }

    /// Whether the name may be that of a function of PostgreSQL or of a built-in extension.
    pub fn is_built_in(&self) -> bool {
        match self.written.as_slice() {
            [.., schema, _] if schema != "pg_catalog" && schema != PUBLIC => false,
            [.., name] => postgres::knows(name) || !REGISTRY.named(name).is_empty(),
            [] => false,
        }
    }

    /// The built-in functions that the name means: one, or all overloads if it has no arguments.
    pub fn built_in_rows(&self, catalog: &CatalogSnapshot) -> Vec<Row> {
        let Some((name, qualifiers)) = self.written.split_last() else { return Vec::new() };
        // A user's routine yields only to a function of `pg_catalog` that Quorate has.
        let is_taken = self.find(catalog).is_ok();
        let is_meant = |row: &Row| {
            let is_in_schema = qualifiers.last().is_none_or(|schema| {
                schema == catalog.schema_of(*row) || catalog.qualifies(schema, row.extension())
            });
            is_in_schema && (!is_taken || row.extension().is_none() && self.is_implemented())
        };
        let oid = |argument: &Argument<WrittenType>| {
            argument.ty.resolve(catalog).map_or(0, |ty| ty.oid(catalog))
        };
        let inputs = self.arguments.as_ref().map(|arguments| {
            Vec::from_iter(arguments.iter().filter(|argument| argument.mode.is_input()).map(oid))
        });
        let has_inputs =
            |row: &Row| inputs.as_ref().is_none_or(|inputs| row.oids("proargtypes") == *inputs);
        catalog_first(PG_PROC.named(name).filter(is_meant).filter(has_inputs).collect())
    }

    /// Whether Quorate has a scalar or set-returning function with the last part of the name.
    pub fn is_implemented(&self) -> bool {
        self.written.last().is_some_and(|name| {
            !REGISTRY.named(name).is_empty() || super::built_in::named(name).next().is_some()
        })
    }

    /// The routine.
    ///
    /// # Errors
    /// `42883` if there is none, `42725` if there are several, `42809` for one of another kind.
    pub fn find<'c>(&self, catalog: &'c CatalogSnapshot) -> SqlResult<&'c Arc<RoutineDef>> {
        let name = self.written.join(".");
        let mut all = catalog.visible_routines(&self.candidates);
        let Some(arguments) = &self.arguments else {
            all.retain(|def| self.kind.is_none_or(|kind| kind.includes(def.kind)));
            return match all.as_slice() {
                [only] => Ok(only),
                [] => {
                    let word = self.kind.unwrap_or(RoutineKind::Function).word();
                    let message = format!("could not find a {word} named \"{name}\"");
                    Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
                }
                _ => {
                    let word = self.word();
                    let message = format!("{word} name \"{name}\" is not unique");
                    let hint =
                        format!("Specify the argument list to select the {word} unambiguously.");
                    Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message).with_hint(hint))
                }
            };
        };
        let inputs = arguments.iter().filter(|argument| argument.mode.is_input());
        let types: Vec<_> =
            inputs.map(|argument| argument.ty.resolve(catalog)).collect::<SqlResult<_>>()?;
        // A procedure may also be named by the types of all its arguments.
        let has_all = |def: &RoutineDef| {
            def.kind == RoutineKind::Procedure
                && arguments.iter().all(|argument| argument.mode == Mode::In)
                && def.arguments.iter().map(|argument| &argument.ty).eq(&types)
        };
        let path = [PUBLIC.to_owned()];
        let shown: Vec<_> = types.iter().map(|ty| ty.sql(catalog, &path)).collect();
        let call = format!("{name}({})", shown.join(", "));
        let word = self.word();
        match all.into_iter().find(|def| def.input_types() == types || has_all(def)) {
            Some(def) if self.kind.is_none_or(|kind| kind.includes(def.kind)) => Ok(def),
            Some(_) => {
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{call} is not a {word}")))
            }
            None => {
                let word = self.kind.unwrap_or(RoutineKind::Function).word();
                let message = format!("{word} {call} does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
            }
        }
    }

    /// The routine; `None` for a built-in function, whose owner and comment are fixed.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_defined<'c>(
        &self,
        catalog: &'c CatalogSnapshot,
    ) -> SqlResult<Option<&'c Arc<RoutineDef>>> {
        match self.find(catalog) {
            Err(_) if self.is_built_in() => Ok(None),
            found => found.map(Some),
        }
    }
}

impl CatalogSnapshot {
    /// The routines of some qualified names. An earlier one hides a later one with the same inputs.
    pub fn visible_routines(&self, names: &[QualifiedName]) -> Vec<&Arc<RoutineDef>> {
        let mut all: Vec<&Arc<RoutineDef>> = Vec::new();
        for def in names.iter().flat_map(|name| self.routines_named(name)) {
            if all.iter().all(|earlier| earlier.input_types() != def.input_types()) {
                all.push(def);
            }
        }
        all
    }

    /// The routine of a [`RoutineDef::stored_name`].
    pub fn stored_routine(&self, parts: &[String]) -> Option<&Arc<RoutineDef>> {
        let overload = marked_overload(parts)?;
        self.routines_named(&QualifiedName::new(&parts[1], &parts[2]))
            .find(|def| def.overload == overload)
    }

    /// A column of a relation, or a field of a composite type.
    ///
    /// # Errors
    /// `42P01`, `42703`
    pub fn column_of(&self, relation: &QualifiedName, name: &str) -> SqlResult<ColumnDef> {
        let columns = match (self.id_of_relation(relation), self.row_type(relation)) {
            (Some(id), _) => self.columns_by_id(id),
            (_, Some(row)) => ColumnDef::of_fields(&row.def()),
            _ => self.expect_table(relation).map(|_| Vec::new())?,
        };
        columns.into_iter().find(|column| column.name == name).ok_or_else(|| {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", relation.local());
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    }
}
