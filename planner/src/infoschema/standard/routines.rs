//! `routines` and `parameters`.

use quorate_catalog::routines::{Language, Mode, RoutineDef, RoutineKind, Volatility};
use quorate_types::names::QualifiedName;

use super::{data_types, named};
use crate::infoschema::about::About;
use crate::infoschema::relation::{Relation, row};
use crate::infoschema::routines::source;

fn specific_name(def: &RoutineDef) -> QualifiedName {
    def.name.with_local(&format!("{}_{}", def.name.local(), def.id.oid()))
}

pub(in crate::infoschema) fn parameters(about: &About<'_>, out: &mut Relation) {
    for def in about.routines() {
        for (number, argument) in (1..).zip(&def.arguments) {
            let (kind, name) = data_types::names(about, argument.ty.oid(about.catalog));
            out.add(named!(about, "specific", &specific_name(def)));
            out.amend(named!(about, "udt", &name));
            out.amend(row! {
                ordinal_position: number,
                parameter_mode: match argument.mode {
                    Mode::In | Mode::Variadic => "IN",
                    Mode::Out | Mode::Table => "OUT",
                    Mode::InOut => "INOUT",
                },
                is_result: false,
                as_locator: false,
                parameter_name: argument.name.as_ref(),
                data_type: kind,
                dtd_identifier: number,
                parameter_default: about.shown().argument_default(argument),
            });
        }
    }
}

pub(in crate::infoschema) fn routines(about: &About<'_>, out: &mut Relation) {
    for def in about.routines() {
        let properties = &def.properties;
        let is_aggregate = def.aggregate.is_some();
        let language = if is_aggregate { "internal" } else { def.language.name() };
        out.add(named!(about, "specific", &specific_name(def)));
        out.amend(named!(about, "routine", &def.name));
        out.amend(row! {
            routine_type: (!is_aggregate).then(|| def.kind.word().to_uppercase()),
            routine_body: if language == Language::Sql.name() { "SQL" } else { "EXTERNAL" },
            routine_definition: source(about.shown(), def),
            external_language: language.to_uppercase(),
            parameter_style: "GENERAL",
            is_deterministic: properties.volatility == Volatility::Immutable || is_aggregate,
            sql_data_access: "MODIFIES",
            schema_level_routine: true,
            max_dynamic_result_sets: 0,
            security_type: if properties.is_security_definer { "DEFINER" } else { "INVOKER" },
            as_locator: false,
            is_udt_dependent: false,
        });
        if def.kind != RoutineKind::Procedure {
            let (kind, name) = data_types::names(about, def.result.oid(about.catalog));
            out.amend(named!(about, "type_udt", &name));
            out.amend(
                row! { data_type: kind, dtd_identifier: 0, is_null_call: properties.is_strict },
            );
        }
    }
}
