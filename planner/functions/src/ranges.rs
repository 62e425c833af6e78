//! Functions and operators of ranges and multiranges.

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::simple::range::{Cut, RangeSet, Subtype, inclusive};
use quorate_types::{PgType, Simple, UserRange};

use crate::call::{Arg, Call, Resolved};
use crate::names::ROWS_OF;
pub use crate::range_model::subtype_of;
use crate::range_model::{has_model, instance};
use crate::registry::{Overload, REGISTRY, Registry};
use crate::resolve::common::{Choice, choose};
use crate::resolve::target_type;

/// Ranges that the constructor of a multirange takes.
const RANGES_MAX: usize = 16;

/// The constructor of a user's ranges and multiranges. Its first argument is the type's tag.
pub const CONSTRUCTOR: &str = "pg_user_range";

pub(crate) fn define(all: &mut Registry) {
    all.rule(format!("{CONSTRUCTOR} nonstrict"), types_of_constructor, construct_for_user);
    for of in Subtype::ALL {
        let [range, multi] = [Simple::Range(of), Simple::Multirange(of)].map(|ty| ty.record().name);
        let bound = of.ty().typname();
        all.add(format!("{range}({bound}, {bound}) {range} nonstrict"), construct);
        all.add(format!("{range}({bound}, {bound}, text) {range} nonstrict"), construct);
        all.add(format!("multirange({range}) {multi}"), combine);
        for count in 0..=RANGES_MAX {
            let (args, nulls) =
                (vec![range; count].join(","), if count > 1 { " nonstrict" } else { "" });
            all.add(format!("{multi}({args}) {multi}{nulls}"), combine);
        }
        all.add(format!("range_merge({range}, {range}) {range}"), combine);
        all.add(format!("range_merge({multi}) {range}"), combine);
        all.add(format!("{ROWS_OF}unnest({multi}) {range}[]"), spans);
        for ty in [range, multi] {
            all.add(format!("lower|upper({ty}) {bound}"), describe);
            all.add(
                format!("isempty|lower_inc|upper_inc|lower_inf|upper_inf({ty}) bool"),
                describe,
            );
            all.add(format!("pg_add|pg_sub|pg_mul({ty}, {ty}) {ty}"), combine);
            all.add(format!("pg_contains({ty}, {bound}) bool"), relate);
            all.add(format!("pg_contained({bound}, {ty}) bool"), relate);
            for other in [range, multi] {
                let names = "pg_contains|pg_contained|pg_overlaps|pg_adjacent|pg_shl|pg_shr";
                all.add(format!("{names}|pg_overleft|pg_overright({ty}, {other}) bool"), relate);
            }
        }
    }
}

/// The types of a call that takes a user's ranges.
pub(crate) fn resolve_for_user(name: &str, args: &[Arg], is_operator: bool) -> Option<Resolved> {
    let of = Subtype::User(args.iter().find_map(|arg| UserRange::in_type(arg.ty))?.0);
    let for_user = |Overload { args, ret }: &Overload| Overload {
        args: args.iter().map(|ty| instance(*ty, of)).collect(),
        ret: instance(*ret, of),
    };
    let is_general =
        |overload: &&Overload| has_model(&overload.args) && overload.ret.typname() != name;
    let all = Vec::from_iter(REGISTRY.overloads(name).filter(is_general).map(for_user));
    let Choice::One(found) = choose(args, is_operator, all.iter()) else { return None };
    Some(Resolved { args: found.args.clone(), ret: found.ret })
}

fn types_of_constructor(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let Some((tag, values)) = args.split_first() else { return Ok(None) };
    let ret = target_type(tag)?;
    let wanted = match (UserRange::in_type(ret), values.len()) {
        (Some((range, true)), count) => vec![range.ty(false); count],
        (Some((range, false)), count @ (2 | 3)) => {
            let bound = range.def().subtype;
            [bound, bound, PgType::Text][..count].to_vec()
        }
        _ => return Ok(None),
    };
    let overload = Overload { args: wanted, ret };
    Ok(matches!(choose(values, false, [&overload].into_iter()), Choice::One(_))
        .then(|| Resolved { args: [&[PgType::Text], &overload.args[..]].concat(), ret }))
}

fn construct_for_user(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let call = Call { types: &call.types[1..], ..*call };
    match (call.ret, &v[1..]) {
        (PgType::Simple(Simple::Range(_)), values) => construct(&call, values),
        (_, [Datum::Null]) => Ok(Datum::Null),
        (_, ranges) => combine(&call, ranges),
    }
}

fn subtype(call: &Call<'_>) -> SqlResult<Subtype> {
    let found = call.types.iter().copied().chain([call.ret]).find_map(subtype_of);
    found.ok_or_else(|| SqlError::internal("a function of ranges without one"))
}

/// The arguments; a single value is the set of that value.
fn sets(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Vec<RangeSet>> {
    let of = subtype(call)?;
    let set = |(value, ty): (&Datum<'_>, &PgType)| {
        let cut = |behind| Cut::new(of, owned(value.clone()), behind);
        match subtype_of(*ty) {
            Some(_) => RangeSet::from_bytes(of, value.bytes()?),
            None => Ok(RangeSet(vec![(cut(false)?, cut(true)?)])),
        }
    };
    v.iter().zip(call.types).map(set).collect()
}

fn construct(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v.get(2) == Some(&Datum::Null) {
        let message = "range constructor flags argument must not be null";
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    let [opens @ (b'[' | b'('), closes @ (b']' | b')')] =
        *v.get(2).map_or(Ok(&b"[)"[..]), Datum::bytes)?
    else {
        return Err(SqlError::syntax("invalid range bound flags")
            .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."));
    };
    let (of, bounds) = (subtype(call)?, [0, 1].map(|at| owned(v[at].clone())));
    Ok(RangeSet::between(of, bounds, [opens == b'[', closes == b']'])?.to_bytes(of)?.into())
}

fn combine(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v.contains(&Datum::Null) {
        let message = "multirange values cannot contain null members";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    let sets = sets(call, v)?;
    let union = || RangeSet::union_of(sets.iter().rev().flat_map(|set| set.0.clone()).collect());
    let set = match call.name {
        "pg_sub" => sets[0].without(&sets[1]),
        "pg_mul" => sets[0].intersection(&sets[1]),
        "range_merge" => RangeSet(union().hull().into_iter().collect()),
        _ => union(),
    };
    if set.0.len() > 1 && matches!(call.ret, PgType::Simple(Simple::Range(_))) {
        let what = if call.name == "pg_sub" { "difference" } else { "union" };
        let message = format!("result of range {what} would not be contiguous");
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    Ok(set.to_bytes(subtype(call)?)?.into())
}

fn spans(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let of = subtype(call)?;
    let range = |span| RangeSet(vec![span]).to_bytes(of).map(Datum::from);
    let ranges = RangeSet::from_bytes(of, v[0].bytes()?)?.0.into_iter().map(range);
    PgArray::of(ranges.collect::<SqlResult<_>>()?).datum(element_of(call.ret).unwrap_or(call.ret))
}

fn describe(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Some(hull) = sets(call, v)?[0].hull() else {
        return Ok(if call.ret == PgType::Bool {
            Datum::Bool(call.name == "isempty")
        } else {
            Datum::Null
        });
    };
    Ok(Datum::Bool(match call.name {
        "lower" => return Ok(hull.0.value),
        "upper" => return Ok(hull.1.value),
        "lower_inc" => inclusive(&hull)[0],
        "upper_inc" => inclusive(&hull)[1],
        "lower_inf" => hull.0.is_infinite(),
        "upper_inf" => hull.1.is_infinite(),
        _ => false,
    }))
}

fn relate(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let sets = sets(call, v)?;
    let (a, b) = (&sets[0], &sets[1]);
    Ok(Datum::Bool(match (call.name, a.hull().zip(b.hull())) {
        ("pg_contains", _) => b.without(a).0.is_empty(),
        ("pg_contained", _) => a.without(b).0.is_empty(),
        (_, None) => false,
        ("pg_overlaps", _) => !a.intersection(b).0.is_empty(),
        ("pg_shl", Some((a, b))) => a.1 <= b.0,
        ("pg_shr", Some((a, b))) => a.0 >= b.1,
        ("pg_overleft", Some((a, b))) => a.1 <= b.1,
        ("pg_overright", Some((a, b))) => a.0 >= b.0,
        (_, Some((a, b))) => a.1 == b.0 || b.1 == a.0,
    }))
}
