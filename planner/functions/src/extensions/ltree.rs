//! Functions and operators of `ltree`.

use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::simple::ltree::{labels, matches, pack};
use quorate_types::text::from_text;
use quorate_types::watchdog;
use quorate_types::{PgType, Simple};

use crate::call::Call;
use crate::cast::{of_string, string, to_string};
use crate::registry::Registry;

const LTREE: PgType = PgType::Simple(Simple::Ltree);
/// The paths that `lca` takes without an array.
const PATHS_MAX: usize = 8;

pub(super) fn define(all: &mut Registry) {
    for operands in ["ltree, ltree", "ltree[], ltree", "ltree, ltree[]"] {
        all.add(format!("pg_contains|pg_contained({operands}) bool"), relate);
    }
    for paths in ["ltree", "ltree[]"] {
        all.add(format!("pg_match({paths}, lquery) bool"), relate);
        all.add(format!("pg_match(lquery, {paths}) bool"), relate);
        all.add(format!("pg_json_has({paths}, lquery[]) bool"), relate);
    }
    for operands in ["ltree, ltree", "ltree, text", "text, ltree"] {
        all.add(format!("pg_concat({operands}) ltree"), concatenate);
    }
    all.add("text2ltree(text) ltree", |_, v| from_text(string(&v[0])?, LTREE));
    all.add("ltree2text(ltree) text", |_, v| to_string(&v[0], LTREE).map(of_string));
    all.add("nlevel(ltree) int4", |_, v| Ok(Datum::Int(labels(v[0].bytes()?)?.len() as i64)));
    all.add(["subltree|subpath(ltree, int4, int4) ltree", "subpath(ltree, int4) ltree"], part);
    all.add(["index(ltree, ltree) int4", "index(ltree, ltree, int4) int4"], index);
    all.add("lca(ltree[]) ltree", common_ancestor);
    for count in 2..=PATHS_MAX {
        all.add(format!("lca({}) ltree", vec!["ltree"; count].join(",")), common_ancestor);
    }
}

/// The elements of an array, or a single value.
fn each(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<Datum<'static>>> {
    let Some(element) = element_of(ty) else { return Ok(vec![owned(value.borrowed())]) };
    let all = crate::arrays::elements(value, element)?;
    match all.contains(&Datum::Null) {
        true => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
        }
        false => Ok(all),
    }
}

/// An operator holds for an array if it holds for any element.
fn relate(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let first =
        usize::from(call.name == "pg_contains" || call.types[0] == PgType::Simple(Simple::Lquery));
    let (paths, others) =
        (each(&v[first], call.types[first])?, each(&v[1 - first], call.types[1 - first])?);
    for (path, other) in paths.iter().flat_map(|path| others.iter().map(move |value| (path, value)))
    {
        watchdog::step();
        let path = labels(path.bytes()?)?;
        let holds = match call.name {
            "pg_contains" | "pg_contained" => path.starts_with(&labels(other.bytes()?)?),
            _ => matches(&path, string(other)?)?,
        };
        if holds {
            return Ok(Datum::Bool(true));
        }
    }
    Ok(Datum::Bool(false))
}

fn concatenate(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let path = |at: usize| match call.types[at] {
        LTREE => Ok(owned(v[at].borrowed())),
        _ => from_text(string(&v[at])?, LTREE),
    };
    Ok(pack(&[labels(path(0)?.bytes()?)?, labels(path(1)?.bytes()?)?].concat())?.into())
}

fn part(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (path, given) = (labels(v[0].bytes()?)?, v.get(2).map(Datum::int).transpose()?);
    let (count, mut start) = (path.len() as i64, v[1].int()?);
    if call.name == "subpath" && start < 0 {
        start += count;
    }
    let end = match given {
        Some(end) if call.name == "subltree" => end,
        Some(length @ 0..) => start + length,
        back => count + back.unwrap_or(0),
    };
    if start < 0 || start >= count || start > end {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid positions"));
    }
    Ok(pack(&path[start as usize..end.min(count) as usize])?.into())
}

fn index(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (path, part) = (labels(v[0].bytes()?)?, labels(v[1].bytes()?)?);
    let start = v.get(2).map_or(Ok(0), Datum::int)?;
    let start = if start < 0 { (path.len() as i64 + start).max(0) } else { start } as usize;
    let found = (start..path.len()).find(|at| {
        watchdog::progress(size_of_val(&part[..]));
        !part.is_empty() && path[*at..].starts_with(&part)
    });
    Ok(Datum::Int(found.map_or(-1, |at| at as i64)))
}

/// The longest path that is above all paths, and is none of them.
fn common_ancestor(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let paths = v.iter().zip(call.types).map(|(value, ty)| each(value, *ty));
    let (paths, mut common) = (paths.collect::<SqlResult<Vec<_>>>()?.concat(), None::<Vec<&str>>);
    for path in &paths {
        let mut parent = labels(path.bytes()?)?;
        if parent.pop().is_none() {
            return Ok(Datum::Null);
        }
        if let Some(known) = common {
            parent.truncate(known.iter().zip(&parent).take_while(|(a, b)| a == b).count());
        }
        common = Some(parent);
    }
    common.map_or(Ok(Datum::Null), |labels| Ok(pack(&labels)?.into()))
}
