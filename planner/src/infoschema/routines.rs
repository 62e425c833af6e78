//! Functions and procedures in `pg_catalog` and `information_schema`, and their definitions in SQL.

use quorate_catalog::names::Names;
use quorate_catalog::roles::On;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::routines::lookup::visible_name;
use quorate_catalog::routines::{
    Argument, Language, Mode, RoutineDef, RoutineKind, RoutineType, Volatility,
};
use quorate_ddl::print::Shown;
use quorate_syntax::deparse::Brackets;
use quorate_types::PgType::{self, Bool, Byte, Float4, Int2, Name, Oid, Text};
use quorate_types::array::{PgArray, element_of};
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, QualifiedName};

use super::layout::OWNER_OID;
use super::{
    About, OID_VECTOR, OIDS, Relation, TEXTS, array, boolean, float, oid, text, texts, vector, yes,
};
use crate::infoschema;

/// The names and oids of the languages. Users can write in the last two.
const LANGUAGES: [(&str, u32); 4] = [("internal", 12), ("c", 13), ("sql", 14), ("plpgsql", 13_500)];

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    match name {
        "pg_proc" => Some(pg_proc(about)),
        "pg_aggregate" => Some(pg_aggregate(about)),
        "pg_language" => Some(pg_language()),
        _ => None,
    }
}

fn pg_language() -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("lanname", Name),
        ("lanowner", Oid),
        ("lanispl", Bool),
        ("lanpltrusted", Bool),
    ]);
    for (place, (name, id)) in LANGUAGES.into_iter().enumerate() {
        let is_procedural = name == Language::PlPgSql.name();
        let is_trusted = place >= 2;
        out.push(vec![
            oid(id),
            text(name),
            oid(OWNER_OID),
            boolean(is_procedural),
            boolean(is_trusted),
        ]);
    }
    out
}

/// Functions are shown by their names, which pg_dump copies into `CREATE AGGREGATE`.
fn pg_aggregate(about: &About<'_>) -> Relation {
    const COLUMNS: &[(&str, PgType)] = &[
        ("aggfnoid", Oid),
        ("aggkind", Byte),
        ("aggtransfn", Text),
        ("aggfinalfn", Text),
        ("aggfinalextra", Bool),
        ("aggfinalmodify", Byte),
        ("aggmfinalmodify", Byte),
        ("aggtranstype", Oid),
        ("agginitval", Text),
        ("aggcombinefn", Text),
        ("aggserialfn", Text),
        ("aggdeserialfn", Text),
        ("aggmtransfn", Text),
        ("aggminvtransfn", Text),
        ("aggmfinalfn", Text),
    ];
    let mut out = Relation::new(COLUMNS);
    let catalog = about.catalog;
    let function = |function: Option<&SupportFunction>| match function {
        Some(SupportFunction::BuiltIn(name)) => text(name),
        Some(SupportFunction::Routine(id)) => text(
            catalog.name_by_id(*id).map(|name| visible_name(name, about.path)).unwrap_or_default(),
        ),
        None => text("-"),
    };
    for (id, def) in
        catalog.routines().filter_map(|routine| Some((routine.id, routine.aggregate.as_ref()?)))
    {
        let mut row = vec![oid(id.oid()), text("n"), function(Some(&def.step))];
        row.extend([function(def.finish.as_ref()), boolean(def.has_extra_arguments)]);
        row.extend([text("r"), text("r"), oid(def.state.oid(catalog))]);
        row.push(def.initial.as_ref().map_or(Datum::Null, text));
        row.resize(COLUMNS.len(), function(None));
        out.push(row);
    }
    out
}

const PROC_COLUMNS: &[(&str, PgType)] = &[
    ("oid", Oid),
    ("proname", Name),
    ("pronamespace", Oid),
    ("proowner", Oid),
    ("prolang", Oid),
    ("procost", Float4),
    ("prorows", Float4),
    ("provariadic", Oid),
    ("prosupport", Text),
    ("prokind", Byte),
    ("prosecdef", Bool),
    ("proleakproof", Bool),
    ("proisstrict", Bool),
    ("proretset", Bool),
    ("provolatile", Byte),
    ("proparallel", Byte),
    ("pronargs", Int2),
    ("pronargdefaults", Int2),
    ("prorettype", Oid),
    ("proargtypes", OID_VECTOR),
    ("proallargtypes", OIDS),
    ("proargmodes", TEXTS),
    ("proargnames", TEXTS),
    ("proargdefaults", Text),
    ("prosrc", Text),
    ("proconfig", TEXTS),
    ("proacl", TEXTS),
];

fn pg_proc(about: &About<'_>) -> Relation {
    let mut out = Relation::new(PROC_COLUMNS);
    let catalog = about.catalog;
    let brackets = Brackets::All;
    for def in catalog.routines() {
        let properties = &def.properties;
        let arguments = &def.arguments;
        let on = On::Object(def.id);
        let number = |digits: &Option<String>, default| {
            float(digits.as_ref().and_then(|digits| digits.parse().ok()).unwrap_or(default))
        };
        let only_if = |is_set: bool, value| if is_set { value } else { Datum::Null };
        let has_modes = arguments.iter().any(|argument| argument.mode != Mode::In);
        let variadic = arguments.iter().find(|argument| argument.mode == Mode::Variadic);
        let element = variadic.and_then(|argument| element_of(argument.ty.values(catalog).ok()??));
        let all_types = arguments.iter().map(|argument| oid(argument.ty.oid(catalog))).collect();
        let mode = |argument: &Argument| ["i", "o", "b", "v", "t"][argument.mode as usize].into();
        let names = arguments.iter().map(|argument| argument.name.clone().unwrap_or_default());
        let (language, source) = match def.aggregate {
            Some(_) => ("internal", String::from("aggregate_dummy")),
            None => (def.language.name(), Shown { catalog, path: &[], brackets }.source(def)),
        };
        let language = LANGUAGES.iter().find(|(name, _)| *name == language);
        let defaults: Vec<&str> = def.defaults().collect();
        let settings = properties.settings.iter().map(|(name, value)| format!("{name}={value}"));
        out.push(vec![
            oid(def.id.oid()),
            text(def.name.local()),
            about.namespace(&def.name),
            super::roles::owner(about, on),
            oid(language.map_or(0, |(_, id)| *id)),
            number(&properties.cost, 100.0),
            number(&properties.rows, if def.returns_set { 1000.0 } else { 0.0 }),
            oid(element.map_or(0, |ty| ty.oid())),
            text("-"),
            text(&def.kind.word()[..1]),
            boolean(properties.is_security_definer),
            boolean(properties.is_leakproof),
            boolean(properties.is_strict),
            boolean(def.returns_set),
            text(["i", "s", "v"][properties.volatility as usize]),
            text(["u", "r", "s"][properties.parallel as usize]),
            Datum::Int(def.inputs().count() as i64),
            Datum::Int(defaults.len() as i64),
            oid(def.result.oid(catalog)),
            vector(def.inputs().map(|argument| argument.ty.oid(catalog).into()), Oid),
            only_if(has_modes, array(&PgArray::of(all_types), Oid)),
            only_if(has_modes, texts(arguments.iter().map(mode))),
            only_if(arguments.iter().any(|argument| argument.name.is_some()), texts(names)),
            only_if(!defaults.is_empty(), text(defaults.join(", "))),
            text(source),
            only_if(!properties.settings.is_empty(), texts(settings)),
            super::roles::rights(about, on),
        ]);
    }
    out
}

/// `information_schema.routines.specific_name`, with the schema.
fn specific_name(def: &RoutineDef) -> QualifiedName {
    def.name.with_local(&format!("{}_{}", def.name, def.id.oid()))
}

/// `data_type`, `udt_schema` and `udt_name` of a type.
fn type_names(about: &About<'_>, ty: RoutineType) -> [Datum<'static>; 3] {
    let (shown, name) = match ty {
        RoutineType::Pseudo(pseudo) => (pseudo.name(), pseudo.name().to_owned()),
        RoutineType::BuiltIn(ty) => {
            (element_of(ty).map_or(ty.sql_name(), |_| "ARRAY"), ty.typname().to_owned())
        }
        RoutineType::Defined { id, is_array } => {
            let name = about.catalog.name_by_id(id);
            let (schema, name) = name.map_or((PUBLIC, ""), |name| (name.schema(), name.local()));
            return match is_array {
                true => [text("ARRAY"), text(schema), text(format!("_{name}"))],
                false => ["USER-DEFINED", schema, name].map(text),
            };
        }
    };
    [text(shown), text("pg_catalog"), text(name)]
}

/// `information_schema.parameters`
pub(super) fn parameters(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("specific_catalog", Text),
        ("specific_schema", Text),
        ("specific_name", Text),
        ("ordinal_position", PgType::Int4),
        ("parameter_mode", Text),
        ("is_result", Text),
        ("as_locator", Text),
        ("parameter_name", Text),
        ("parameter_default", Text),
        ("udt_catalog", Text),
        ("data_type", Text),
        ("udt_schema", Text),
        ("udt_name", Text),
    ]);
    for def in about.routines() {
        for (position, argument) in (1..).zip(&def.arguments) {
            let mode = match argument.mode {
                Mode::In | Mode::Variadic => "IN",
                Mode::Out | Mode::Table => "OUT",
                Mode::InOut => "INOUT",
            };
            let default = argument.default.as_ref().map(|sql| about.shown().expression(sql));
            let mut row = about.named(&specific_name(def)).to_vec();
            row.extend([infoschema::int(position), text(mode), yes(false), yes(false)]);
            row.extend(
                [argument.name.clone(), default].map(|value| value.map_or(Datum::Null, text)),
            );
            row.push(text(about.database));
            row.extend(type_names(about, argument.ty));
            out.push(row);
        }
    }
    out
}

/// `information_schema.routines`
pub(super) fn information(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("specific_catalog", Text),
        ("specific_schema", Text),
        ("specific_name", Text),
        ("routine_catalog", Text),
        ("routine_schema", Text),
        ("routine_name", Text),
        ("routine_type", Text),
        ("data_type", Text),
        ("type_udt_schema", Text),
        ("type_udt_name", Text),
        ("routine_body", Text),
        ("routine_definition", Text),
        ("external_name", Text),
        ("external_language", Text),
        ("parameter_style", Text),
        ("is_deterministic", Text),
        ("sql_data_access", Text),
        ("is_null_call", Text),
        ("security_type", Text),
    ]);
    for def in about.routines() {
        let properties = &def.properties;
        let of_function =
            |value| if def.kind != RoutineKind::Procedure { value } else { Datum::Null };
        let mut row = about.named(&specific_name(def)).to_vec();
        row.extend(about.named(&def.name));
        let word = def.aggregate.is_none().then(|| def.kind.word().to_uppercase());
        row.push(word.map_or(Datum::Null, text));
        row.extend(type_names(about, def.result).map(of_function));
        row.extend([
            text(if def.language == Language::Sql { "SQL" } else { "EXTERNAL" }),
            text(&def.body),
            Datum::Null,
            text(def.language.name().to_uppercase()),
            text("GENERAL"),
            yes(properties.volatility == Volatility::Immutable),
            text("MODIFIES"),
            of_function(yes(properties.is_strict)),
            text(if properties.is_security_definer { "DEFINER" } else { "INVOKER" }),
        ]);
        out.push(row);
    }
    out
}

/// Whether a call without a schema finds a routine.
pub(crate) fn is_visible(def: &RoutineDef, shown: Shown<'_>) -> bool {
    let names = Names::new(shown.catalog, shown.path);
    let candidates = names.of_routine(&[def.name.local().to_owned()]).unwrap_or_default();
    shown.catalog.visible_routines(&candidates).iter().any(|found| found.id == def.id)
}
