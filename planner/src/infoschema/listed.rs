//! The objects that a database lists, in `pg_catalog`.

use quorate_catalog::built_in::{self, PG_PROC, PG_TS_PARSER, PG_TS_TEMPLATE, Row};
use quorate_catalog::listed::Listed;
use quorate_catalog::listed::operators::CastContext;
use quorate_catalog::roles::role_oid;
use quorate_syntax::print::literal;
use quorate_types::names::identifier_sql;

use super::about::About;
use super::relation::{Relation, row};

pub(super) fn pg_ts_config(about: &About<'_>, out: &mut Relation) {
    for def in about.catalog.listed() {
        if let Listed::Configuration(_) = def.body {
            out.add(row! {
                oid: def.oid,
                cfgname: def.name.local(),
                cfgnamespace: about.namespace(&def.name),
                cfgowner: role_oid(about.catalog.owner_of_listed(def)),
                cfgparser: PG_TS_PARSER.rows().next().map(Row::oid),
            });
        }
    }
}

pub(super) fn pg_ts_config_map(about: &About<'_>, out: &mut Relation) {
    for def in about.catalog.listed() {
        let Listed::Configuration(mapping) = &def.body else { continue };
        for (token_type, dictionaries) in (1..).zip(mapping.iter()) {
            for (number, name) in (1..).zip(dictionaries) {
                out.add(row! {
                    mapcfg: def.oid,
                    maptokentype: token_type,
                    mapseqno: number,
                    mapdict: about.catalog.dictionary_oid(name),
                });
            }
        }
    }
}

pub(super) fn pg_ts_dict(about: &About<'_>, out: &mut Relation) {
    for def in about.catalog.listed() {
        let Listed::Dictionary(dictionary, options) = &def.body else { continue };
        let option = |(name, value): &(String, String)| {
            format!("{} = {}", identifier_sql(name), literal(value))
        };
        let options = Vec::from_iter(options.iter().map(option)).join(", ");
        out.add(row! {
            oid: def.oid,
            dictname: def.name.local(),
            dictnamespace: about.namespace(&def.name),
            dictowner: role_oid(about.catalog.owner_of_listed(def)),
            dicttemplate: PG_TS_TEMPLATE.named(dictionary.template()).next().map(Row::oid),
            dictinitoption: Some(options).filter(|options| !options.is_empty()),
        });
    }
}

pub(super) fn pg_event_trigger(about: &About<'_>, out: &mut Relation) {
    for (def, trigger) in about.catalog.event_triggers() {
        out.add(row! {
            oid: def.oid,
            evtname: def.name.local(),
            evtevent: trigger.event.name(),
            evtowner: role_oid(about.catalog.owner_of_listed(def)),
            evtfoid: trigger.function.oid(),
            evtenabled: ["O", "R", "A", "D"][trigger.enabled as usize],
            evttags: Some(trigger.tags.clone()).filter(|tags| !tags.is_empty()),
        });
    }
}

pub(super) fn pg_operator(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    for (def, operator) in catalog.operators() {
        let [left, right] = operator.operand_oids(catalog);
        let [code, result] = operator.function.oids(&operator.operands, catalog);
        let hint =
            |name| operator.hints.iter().find(|(known, _)| known == name).map(|(_, value)| value);
        let related = |name, operands| {
            let symbol = hint(name)?;
            let mut defined = catalog.operators();
            let found = defined.find(|(_, other)| {
                other.symbol == *symbol && other.operand_oids(catalog) == operands
            });
            found.map(|(def, _)| def.oid).or_else(|| built_in::operator(symbol, operands))
        };
        let estimator = |name| PG_PROC.named(hint(name)?).next().map(Row::oid);
        out.add(row! {
            oid: def.oid,
            oprname: &operator.symbol,
            oprnamespace: about.namespace(&def.name),
            oprowner: role_oid(catalog.owner_of_listed(def)),
            oprkind: if left == 0 { 'l' } else { 'b' },
            oprcanmerge: hint("merges").is_some(),
            oprcanhash: hint("hashes").is_some(),
            oprleft: left,
            oprright: right,
            oprresult: result,
            oprcom: related("commutator", [right, left]).unwrap_or(0),
            oprnegate: related("negator", [left, right]).unwrap_or(0),
            oprcode: code,
            oprrest: estimator("restrict").unwrap_or(0),
            oprjoin: estimator("join").unwrap_or(0),
        });
    }
}

pub(super) fn pg_cast(about: &About<'_>, out: &mut Relation) {
    let catalog = about.catalog;
    for (def, cast) in catalog.casts() {
        let function =
            cast.function.as_ref().map(|function| function.oids(&cast.types[..1], catalog)[0]);
        out.add(row! {
            oid: def.oid,
            castsource: cast.types[0].oid(catalog),
            casttarget: cast.types[1].oid(catalog),
            castfunc: function.unwrap_or(0),
            castcontext: match cast.context {
                CastContext::Implicit => 'i',
                CastContext::Assignment => 'a',
                CastContext::Explicit => 'e',
            },
            castmethod: if function.is_some() { 'f' } else { 'i' },
        });
    }
}
