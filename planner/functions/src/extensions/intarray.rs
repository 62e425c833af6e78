//! The extension `intarray`. Its `&&`, `@>` and `<@` are those of all arrays.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::integer_query::Condition;

use crate::call::string;
use crate::registry::Registry;
use crate::typed::{Argument, Outcome, functions};

impl Outcome for Vec<i32> {
    fn datum(self) -> SqlResult<Datum<'static>> {
        PgArray::of(self.into_iter().map(|number| Datum::Int(number.into())).collect())
            .datum(PgType::Int4)
    }
}

impl Argument for Condition {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        Self::parse(string(value)?)
    }
}

pub(super) fn define(all: &mut Registry) {
    functions! { all;
        "icount(int4[]) int4" => |array: Elements| array.0;
        "intset(int4) int4[]" => |number: i32| vec![number];
        "sort|sort_asc(int4[]) int4[]" => |array: List| sorted(array.0, "asc");
        "sort_desc(int4[]) int4[]" => |array: List| sorted(array.0, "desc");
        "sort(int4[], text) int4[]" =>
            |array: List, direction: String| sorted(array.0, &direction);
        "uniq(int4[]) int4[]" =>
            |array: List| Vec::from_iter(array.0.chunk_by(i32::eq).map(|run| run[0]));
        "idx(int4[], int4) int4" => |array: Vec<i32>, number: i32| {
            array.iter().position(|item| *item == number).map_or(0, |at| at + 1)
        };
        "subarray(int4[], int4) int4[]" => |array: Vec<i32>, start: i32| part(&array, start, 0);
        "subarray(int4[], int4, int4) int4[]" =>
            |array: Vec<i32>, start: i32, length: i32| part(&array, start, length);
        "intarray_push_elem(int4[], int4) int4[]" =>
            |array: Vec<i32>, number: i32| [array, vec![number]].concat();
        "intarray_push_array(int4[], int4[]) int4[]" => |a: Vec<i32>, b: Vec<i32>| [a, b].concat();
        "intarray_del_elem(int4[], int4) int4[]" => |array: List, number: i32| {
            Vec::from_iter(array.0.into_iter().filter(|item| *item != number))
        };
        "intset_union_elem(int4[], int4) int4[]" =>
            |array: Vec<i32>, number: i32| set([array, vec![number]].concat());
        "_int_union(int4[], int4[]) int4[]" => |a: Vec<i32>, b: Vec<i32>| set([a, b].concat());
        "_int_inter(int4[], int4[]) int4[]" => |a: Vec<i32>, b: Vec<i32>| sifted(a, b, true);
        "intset_subtract(int4[], int4[]) int4[]" => |a: Vec<i32>, b: Vec<i32>| sifted(a, b, false);
        "boolop(int4[], query_int) bool" =>
            |array: Vec<i32>, query: Condition| query.holds(&set(array));
        "rboolop(query_int, int4[]) bool" =>
            |query: Condition, array: Vec<i32>| query.holds(&set(array));
    }
}

/// The number of an array's elements, which may be NULL.
struct Elements(usize);

impl Argument for Elements {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        Ok(Self(PgArray::from_bytes(value.bytes()?, PgType::Int4)?.items.len()))
    }
}

/// The argument of a function whose result would keep the array's shape in PostgreSQL.
struct List(Vec<i32>);

impl Argument for List {
    fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self> {
        match PgArray::from_bytes(value.bytes()?, PgType::Int4)?.dimensions[..] {
            [] | [(_, 1)] => Vec::read(value, ty).map(Self),
            _ => Err(SqlError::unsupported("this function on an array of such a shape")
                .with_hint("Pass one dimension that counts from 1, as subarray(a, 1) gives.")),
        }
    }
}

fn sorted(mut array: Vec<i32>, direction: &str) -> SqlResult<Vec<i32>> {
    array.sort_unstable();
    match direction.to_lowercase().as_str() {
        "asc" => Ok(array),
        "desc" => Ok(array.into_iter().rev().collect()),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "second parameter must be \"ASC\" or \"DESC\"",
        )),
    }
}

fn set(mut array: Vec<i32>) -> Vec<i32> {
    array.sort_unstable();
    array.dedup();
    array
}

/// The integers of one array that another has, or that it lacks.
fn sifted(array: Vec<i32>, other: Vec<i32>, is_there: bool) -> Vec<i32> {
    let other = set(other);
    set(array).into_iter().filter(|item| other.binary_search(item).is_ok() == is_there).collect()
}

/// A negative start or length counts from the end, and the length 0 reaches to it.
fn part(array: &[i32], start: i32, length: i32) -> Vec<i32> {
    let count = array.len() as i64;
    let start = if start < 0 { count + i64::from(start) } else { i64::from(start - 1).max(0) };
    let end = i64::from(length) + if length > 0 { start } else { count };
    array.get(start.max(0) as usize..end.clamp(0, count) as usize).unwrap_or_default().to_vec()
}
