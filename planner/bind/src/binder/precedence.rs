//! Decides between a user's routine and the built-in functions of the same name, by their rows in
//! `pg_proc`. A routine that wins wrongly runs with the rights of everybody who calls the function.

use quorate_catalog::built_in::{PG_OPERATOR, PG_PROC, PG_TYPE, Row, catalog_first, type_named};
use quorate_catalog::listed::operators::Operator;
use quorate_catalog::names::Names;
use quorate_catalog::roles::On;
use quorate_catalog::routines::{RoutineType, built_in};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_functions::REGISTRY;
use quorate_functions::call::Arg;
use quorate_functions::cast::{Context, allowed};
use quorate_functions::resolve::{self, postgres};
use quorate_types::array::element_of;
use quorate_types::simple::procedure;
use quorate_types::{PgType, Simple};

use super::calls::has_function;
use super::overloads::{Arguments, Candidate, chosen};
use crate::tree::Expr;

/// A call by a name without a schema, and the routine of a user that fits it best.
pub(super) struct Contest<'a> {
    pub catalog: &'a CatalogSnapshot,
    pub path: &'a [String],
    pub name: &'a str,
    pub written: &'a Arguments,
    /// The domain of each argument that has one.
    pub domains: &'a [Option<ObjectId>],
    pub routine: &'a Candidate,
}

/// How well parameters fit a call. The fields are the steps of PostgreSQL's
/// `func_select_candidate`, and count arguments.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    exact: usize,
    exact_or_preferred: usize,
    untyped_as_strings: usize,
    untyped_as_preferred: usize,
}

impl Contest<'_> {
    /// Whether the call means a built-in function.
    pub fn built_in_wins(&self) -> bool {
        if self.is_cast() {
            return true;
        }
        let access = self.catalog.access();
        // A superuser may supply a function of PostgreSQL that Quorate lacks.
        let is_trusted = access.is_superuser(access.owner(On::Object(self.routine.def.id)));
        let fit_of = |parameters: &[u32]| fit(self.catalog, self.written, parameters);
        let rivals = PG_PROC.named(self.name).filter_map(|row| {
            Some((fit_of(&parameters_of(row, self.written)?), self.comes_first(row)?))
        });
        let Some(best) = rivals.max() else {
            return self.is_added_function() || !is_trusted && self.is_of_lacking_type();
        };
        let parameters = self.parameters_of_routine();
        let is_better = best > (fit_of(&parameters), false) && !self.names_domains(&parameters);
        is_better && (!is_trusted || self.is_implemented())
    }

    /// Whether the call is the name of a built-in type with an untyped literal, as in `date('…')`.
    fn is_cast(&self) -> bool {
        matches!(&self.written.positional[..], [value] if value.ty == PgType::Unknown)
            && self.written.named.is_empty()
            && PgType::by_name(self.name).is_some()
            && type_named(PG_CATALOG, self.name).is_some_and(|row| row.extension().is_none())
    }

    /// Whether PostgreSQL has a function that takes the routine's parameters, and that has no row
    /// because it needs a type which Quorate lacks.
    fn is_of_lacking_type(&self) -> bool {
        let as_arg = |ty: &PgType| Arg { ty: *ty, literal: None };
        procedure::exists(self.name)
            && PG_PROC.named(self.name).next().is_none()
            && postgres::has(self.name, &Vec::from_iter(self.routine.wanted.iter().map(as_arg)))
    }

    /// Whether a function's schema is searched before the routine's; `None` if it is not searched.
    fn comes_first(&self, row: Row) -> Option<bool> {
        let names = Names::new(self.catalog, self.path);
        let schema = self.routine.def.name.schema();
        match row.extension() {
            None => names.is_searched_first(self.catalog.schema_of(row), schema),
            extension => names.comes_first(extension, schema),
        }
    }

    /// The declared type for each written argument. A polymorphic one matches no argument exactly.
    fn parameters_of_routine(&self) -> Vec<u32> {
        let Candidate { def, places, wanted, .. } = self.routine;
        let declared = |(place, wanted): (&usize, &PgType)| match def.arguments[*place].ty {
            ty @ RoutineType::Pseudo(_) => ty.oid(self.catalog),
            _ if self.routine.is_element(*place) => wanted.oid(),
            ty => ty.oid(self.catalog),
        };
        places.iter().zip(wanted).map(declared).collect()
    }

    /// Whether the parameters are exactly the types of the arguments, among which is a domain.
    fn names_domains(&self, parameters: &[u32]) -> bool {
        let given = self.written.values().zip(self.domains);
        let given = given.map(|(value, domain)| domain.map_or(value.ty.oid(), |id| id.oid()));
        self.domains.iter().any(Option::is_some) && given.eq(parameters.iter().copied())
    }

    /// The types that the function of the registry takes for the arguments. One that a release has
    /// added does not count, so that it takes over no call of a routine.
    fn registered(&self) -> Option<Vec<PgType>> {
        let first = REGISTRY.named(self.name).first()?;
        let args = Vec::from_iter(self.written.values().map(Expr::as_arg));
        let types = resolve::function(first.name, &args).ok()?.args;
        REGISTRY.find(self.name, &types)?.since.is_none().then_some(types)
    }

    fn is_implemented(&self) -> bool {
        match REGISTRY.named(self.name).is_empty() || !self.written.named.is_empty() {
            true => has_function(self.name) && !REGISTRY.is_added(self.name),
            false => self.registered().is_some(),
        }
    }

    /// Whether the call means a function that has no row: a helper of those in PL/pgSQL, or a
    /// further overload of one of PostgreSQL's.
    fn is_added_function(&self) -> bool {
        let in_plpgsql = Vec::from_iter(built_in::named(self.name));
        if matches!(chosen(&in_plpgsql, (self.name, self.written), self.catalog), Ok(Some(_))) {
            return PG_PROC.named(self.name).all(|row| row.extension().is_none());
        }
        let is_exact = |types: &[PgType]| {
            self.written.values().map(|value| value.ty.oid()).eq(types.iter().map(PgType::oid))
        };
        postgres::knows(self.name)
            && self.written.named.is_empty()
            && !self.written.is_variadic
            && self.registered().is_some_and(|to| is_exact(&to) || !is_exact(&self.routine.wanted))
    }
}

/// The built-in functions that a call may mean: those that fit it best, or all of its name if none
/// declares parameters for it.
pub(super) fn meant_rows(catalog: &CatalogSnapshot, name: &str, written: &Arguments) -> Vec<Row> {
    let fit_of = |row: Row| Some(fit(catalog, written, &parameters_of(row, written)?));
    let best = PG_PROC.named(name).map(fit_of).max().flatten();
    catalog_first(PG_PROC.named(name).filter(|row| fit_of(*row) == best).collect())
}

/// The types of a built-in operator's one or two operands.
pub(super) fn operands_of(row: Row) -> Vec<u32> {
    let sides = ["oprleft", "oprright"].map(|side| row.number::<u32>(side));
    sides.into_iter().filter(|oid| *oid != 0).collect()
}

/// Whether built-in operators take the operands too, but a user's operator fits them better.
pub(super) fn beats_built_in_operators(
    catalog: &CatalogSnapshot,
    operator: &Operator,
    written: &Arguments,
) -> bool {
    let given = Vec::from_iter(written.values().map(|value| value.ty));
    let takes_all = |types: &Vec<u32>| {
        types.len() == given.len() && types.iter().zip(&given).all(|(to, ty)| takes(*to, *ty))
    };
    let rivals = PG_OPERATOR.named(&operator.symbol).map(operands_of).filter(takes_all);
    let rivals = Vec::from_iter(rivals);
    // A literal is first taken for a value of the other operand's type.
    let is_typed = |ty: &&PgType| **ty != PgType::Unknown;
    let typed = given.iter().find(is_typed).unwrap_or(&PgType::Unknown);
    let assumed = given.iter().map(|ty| if is_typed(&ty) { ty.oid() } else { typed.oid() });
    let declared = Vec::from_iter(operator.operands.iter().map(|ty| ty.oid(catalog)));
    let best = rivals.iter().map(|types| fit(catalog, written, types)).max();
    !rivals.contains(&assumed.collect())
        && best.is_some_and(|best| fit(catalog, written, &declared) > best)
}

/// The type that a function takes for each written argument; `None` if it cannot take them.
fn parameters_of(row: Row, written: &Arguments) -> Option<Vec<u32>> {
    let Arguments { positional, named, is_variadic } = written;
    let mut declared = row.oids("proargtypes");
    let required = declared.len().saturating_sub(row.number("pronargdefaults"));
    let element: u32 = row.number("provariadic");
    if element != 0 && !is_variadic && named.is_empty() && positional.len() >= declared.len() {
        declared.pop();
        declared.resize(positional.len(), element);
    }
    let mut places = Vec::from_iter(0..positional.len());
    for (name, _) in named {
        places.push(row.list("proargnames").position(|known| known == name)?);
    }
    let types = places.iter().map(|place| declared.get(*place).copied());
    let types: Vec<u32> = types.collect::<Option<_>>()?;
    let takes_all = written.values().zip(&types).all(|(value, to)| takes(*to, value.ty));
    (takes_all && (0..required).all(|place| places.contains(&place))).then_some(types)
}

fn fit(catalog: &CatalogSnapshot, written: &Arguments, parameters: &[u32]) -> Fit {
    // A domain has the category of its base type, and is never preferred.
    let category = |oid: u32| {
        let domain = ObjectId::of_oid(oid).and_then(|id| catalog.type_by_id(id));
        let base = domain.map_or(oid, |def| def.ty().oid());
        PG_TYPE.get(base).map(|row| row.text("typcategory"))
    };
    let mut fit = Fit::default();
    for (value, to) in written.values().zip(parameters.iter().copied()) {
        let is_preferred = PG_TYPE.get(to).is_some_and(|row| row.is("typispreferred"));
        let from = value.ty.oid();
        if value.ty == PgType::Unknown {
            fit.untyped_as_strings += usize::from(category(to) == Some("S"));
            fit.untyped_as_preferred += usize::from(is_preferred);
        } else {
            fit.exact += usize::from(from == to);
            fit.exact_or_preferred +=
                usize::from(from == to || is_preferred && category(to) == category(from));
        }
    }
    fit
}

/// Whether a parameter of the type with this oid takes a value without a cast.
pub(super) fn takes(parameter: u32, ty: PgType) -> bool {
    let is_array = element_of(ty).is_some();
    match PG_TYPE.get(parameter).map_or("", |row| row.text("typname")) {
        _ if ty == PgType::Unknown || ty.oid() == parameter => true,
        "any" | "anyelement" | "anycompatible" => true,
        "anyarray" | "anycompatiblearray" => is_array,
        "anynonarray" | "anycompatiblenonarray" => !is_array,
        "anyenum" => matches!(ty, PgType::Enum(_)),
        "anyrange" | "anycompatiblerange" => matches!(ty, PgType::Simple(Simple::Range(_))),
        "anymultirange" | "anycompatiblemultirange" => {
            matches!(ty, PgType::Simple(Simple::Multirange(_)))
        }
        "record" => matches!(ty, PgType::Simple(Simple::Row(_))),
        _ => PgType::by_oid(parameter).is_some_and(|to| allowed(ty, to) == Some(Context::Implicit)),
    }
}
