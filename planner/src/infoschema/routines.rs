//! The functions and procedures of users in `pg_catalog`.

use quorate_catalog::built_in::{PG_LANGUAGE, PG_PROC, Row};
use quorate_catalog::names::Names;
use quorate_catalog::roles::On;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::routines::{Argument, Mode, RoutineDef};
use quorate_ddl::print::Shown;
use quorate_types::array::element_of;

use super::about::About;
use super::relation::{Relation, row, unless_empty};

/// The oid of a routine's language.
pub(super) fn language_oid(def: &RoutineDef) -> u32 {
    let name = if def.aggregate.is_some() { "internal" } else { def.language.name() };
    PG_LANGUAGE.named(name).next().map_or(0, Row::oid)
}

/// The oid of a function of an aggregate whose state has a type.
pub(super) fn support_oid(function: &SupportFunction, state: u32) -> u32 {
    match function {
        SupportFunction::Routine(id) => id.oid(),
        SupportFunction::BuiltIn(name) => {
            let takes_state = |row: &Row| row.oids("proargtypes").first() == Some(&state);
            let found = PG_PROC.named(name).find(takes_state);
            found.or_else(|| PG_PROC.named(name).next()).map_or(0, Row::oid)
        }
    }
}

pub(super) fn pg_aggregate(about: &About<'_>, out: &mut Relation) {
    for routine in about.routines() {
        let Some(def) = &routine.aggregate else { continue };
        let state = def.state.oid(about.catalog);
        out.add(row! {
            aggfnoid: routine.id.oid(),
            aggkind: 'n',
            aggtransfn: support_oid(&def.step, state),
            aggfinalfn: def.finish.as_ref().map_or(0, |finish| support_oid(finish, state)),
            aggfinalextra: def.has_extra_arguments,
            aggfinalmodify: 'r',
            aggmfinalmodify: 'r',
            aggtranstype: state,
            agginitval: def.initial.as_ref(),
        });
    }
}

pub(super) fn pg_proc(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    for def in about.routines() {
        let properties = &def.properties;
        let arguments = &def.arguments;
        let number = |digits: &Option<String>, default: f32| {
            digits.as_ref().and_then(|digits| digits.parse().ok()).unwrap_or(default)
        };
        let has_modes = arguments.iter().any(|argument| argument.mode != Mode::In);
        let variadic = arguments.iter().find(|argument| argument.mode == Mode::Variadic);
        let element = variadic.and_then(|argument| element_of(argument.ty.values(catalog).ok()??));
        let type_oid = |argument: &Argument| argument.ty.oid(catalog);
        let mode = |argument: &Argument| ["i", "o", "b", "v", "t"][argument.mode as usize];
        let names = arguments.iter().map(|argument| argument.name.clone().unwrap_or_default());
        let shown = Shown { path: &[], ..about.shown() };
        let defaults: Vec<&str> = def.defaults().collect();
        let settings = properties.settings.iter().map(|(name, value)| format!("{name}={value}"));
        out.add(row! {
            oid: def.id.oid(),
            proname: def.name.local(),
            pronamespace: about.namespace(&def.name),
            proowner: about.owner(On::Object(def.id)),
            prolang: language_oid(def),
            procost: number(&properties.cost, if def.aggregate.is_some() { 1.0 } else { 100.0 }),
            prorows: number(&properties.rows, if def.returns_set { 1000.0 } else { 0.0 }),
            provariadic: element.map_or(0, |ty| ty.oid()),
            prokind: &def.kind.word()[..1],
            prosecdef: properties.is_security_definer,
            proleakproof: properties.is_leakproof,
            proisstrict: properties.is_strict,
            proretset: def.returns_set,
            provolatile: match def.aggregate {
                Some(_) => "i",
                None => ["i", "s", "v"][properties.volatility as usize],
            },
            proparallel: ["u", "r", "s"][properties.parallel as usize],
            pronargs: def.inputs().count(),
            pronargdefaults: defaults.len(),
            prorettype: def.result.oid(catalog),
            proargtypes: Vec::from_iter(def.inputs().map(type_oid)),
            proallargtypes: has_modes.then(|| Vec::from_iter(arguments.iter().map(type_oid))),
            proargmodes: has_modes.then(|| Vec::from_iter(arguments.iter().map(mode))),
            proargnames: arguments.iter().any(|of| of.name.is_some())
                .then(|| Vec::from_iter(names)),
            proargdefaults: unless_empty(defaults).map(|all| all.join(", ")),
            prosrc: source(shown, def),
            prosqlbody: shown.standard_body(def),
            proconfig: unless_empty(settings.collect()),
            proacl: about.rights(On::Object(def.id)),
        });
    }
}

/// `pg_proc.prosrc`
pub(super) fn source(shown: Shown<'_>, def: &RoutineDef) -> String {
    match def.aggregate {
        Some(_) => String::from("aggregate_dummy"),
        None if def.has_standard_body() => String::new(),
        None => shown.source(def),
    }
}

/// Whether a call without a schema finds a routine.
pub(crate) fn is_visible(def: &RoutineDef, shown: Shown<'_>) -> bool {
    let names = Names::new(shown.catalog, shown.path);
    let candidates = names.of_routine(&[def.name.local().to_owned()]).unwrap_or_default();
    shown.catalog.visible_routines(&candidates).iter().any(|found| found.id == def.id)
}
