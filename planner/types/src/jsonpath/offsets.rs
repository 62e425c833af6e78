//! Where the objects of a document stand in PostgreSQL's binary form of `jsonb`. `keyvalue()`
//! returns these offsets as ids.

use std::collections::HashMap;

use crate::json::Json;
use crate::numeric::Numeric;

/// The offset of each object, by its address.
pub(super) type Offsets = HashMap<*const Json, usize>;

pub(super) fn of_objects(root: &Json) -> Offsets {
    let mut offsets = Offsets::new();
    end_of(root, 0, &mut offsets);
    offsets
}

/// The end of a value that follows an offset. A container has a header, an entry for each key and
/// value, then the keys, then the values.
#[recursive::recursive]
fn end_of(value: &Json, after: usize, offsets: &mut Offsets) -> usize {
    let start = after.next_multiple_of(4);
    match value {
        Json::Null | Json::Bool(_) | Json::Moment(_) => after,
        Json::String(text) => after + text.len(),
        Json::Number(number) => start + size_of_number(number),
        Json::Array(items) => {
            let first = start + 4 + 4 * items.len();
            items.iter().fold(first, |end, item| end_of(&item.value, end, offsets))
        }
        Json::Object(members) => {
            offsets.insert(value, start);
            let first = start + 4 + members.iter().map(|(key, _)| 8 + key.len()).sum::<usize>();
            members.iter().fold(first, |end, (_, member)| end_of(&member.value, end, offsets))
        }
    }
}

/// A number has a length, a short or a long header, and its digits in groups of four.
fn size_of_number(number: &Numeric) -> usize {
    let mut text = Vec::new();
    number.write(&mut text);
    let text = String::from_utf8_lossy(&text);
    let digits = text.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let whole_groups = whole.len().div_ceil(4);
    let padding = 4 * whole_groups - whole.len();
    let places = (padding..).zip(whole.bytes().chain(fraction.bytes()));
    let mut groups = places.filter(|(_, digit)| *digit != b'0').map(|(place, _)| place / 4);
    let first = groups.next();
    let count = first.map_or(0, |first| groups.last().unwrap_or(first) + 1 - first);
    let is_short = fraction.len() < 64 && whole_groups <= 64;
    4 + if is_short { 2 } else { 4 } + 2 * count
}
