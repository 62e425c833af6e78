//! What expressions are made of: one line for each way to use a function or an operator.
//!
//! Braces mark slots: `{i4}` an expression of that type ([`super::types`]), `{T}` and `{U}`
//! expressions of one type drawn for the whole template, `{row}` the name of a relation,
//! `{identity}` the columns that identify a row, `{day|hour}` one of these words, and the names of
//! [`pool`] a constant from it. A template's text names it in reports.

use super::types::Type::{self, *};
use super::{more_types, values};

/// The templates that give a type.
pub fn functions_of(ty: Type) -> Vec<&'static str> {
    let common = FUNCTIONS.iter().filter(|(known, _)| *known == ty).map(|(_, template)| template);
    let more = more_types::FUNCTIONS.iter().filter(|(slot, _)| *slot == ty.slot());
    common.chain(more.flat_map(|(_, templates)| *templates)).copied().collect()
}

/// Functions and operators by the type of their result.
pub const FUNCTIONS: &[(Type, &str)] = &[
    // Arithmetic.
    (Int2, "({i2} + {i2})"),
    (Int2, "({i2} * {i2})"),
    (Int2, "(- {i2})"),
    (Int2, "({i2} % {i2})"),
    (Int4, "({i4} + {i4})"),
    (Int4, "({i4} - {i2})"),
    (Int4, "({i4} * {i4})"),
    (Int4, "({i4} / {i4})"),
    (Int4, "({i4} % {i4})"),
    (Int4, "(- {i4})"),
    (Int4, "abs({i4})"),
    (Int4, "mod({i4}, {i4})"),
    (Int4, "({i4} {&|#} {i4})"),
    (Int4, "({i4} | {i4})"),
    (Int4, "(~ {i4})"),
    (Int4, "({i4} {<<|>>} {count})"),
    (Int4, "{gcd|lcm}({i4}, {i4})"),
    (Int8, "({i8} + {i4})"),
    (Int8, "({i4} - {i8})"),
    (Int8, "({i8} * {i8})"),
    (Int8, "({i8} / {i4})"),
    (Int8, "({i8} % {i8})"),
    (Int8, "(- {i8})"),
    (Int8, "abs({i8})"),
    (Int8, "({i8} & {i4})"),
    (Float4, "({f4} + {f4})"),
    (Float4, "({f4} * {f4})"),
    (Float4, "(- {f4})"),
    (Float4, "abs({f4})"),
    (Float8, "({f8} {+|-|*|/} {f8})"),
    (Float8, "({f8} {+|-|*} {i4})"),
    (Float8, "({f4} {+|-|*} {f8})"),
    (Float8, "({num} {+|-|*} {f8})"),
    (Float8, "(- {f8})"),
    (Float8, "({f8} ^ {small})"),
    (Float8, "{ceil|floor|round|trunc|sign|abs}({f8})"),
    (Float8, "{sqrt|cbrt|exp|ln|log|log10}({f8})"),
    (Float8, "{sin|cos|tan|cot|asin|acos|atan|sinh|cosh|tanh|degrees|radians}({f8})"),
    (Float8, "{power|atan2}({f8}, {f8})"),
    (Numeric, "({num} {+|-|*} {num})"),
    (Numeric, "({num} / {num})"),
    (Numeric, "({num} % {num})"),
    (Numeric, "({num} {+|-|*|/|%} {i4})"),
    (Numeric, "({i8} {+|-|*|/} {num})"),
    (Numeric, "(- {num})"),
    (Numeric, "{ceil|floor|round|trunc|sign|abs}({num})"),
    (Numeric, "{round|trunc}({num}, {small})"),
    (Numeric, "{mod|div}({num}, {num})"),
    (Numeric, "sqrt({num})"),
    (Numeric, "{exp|ln|log}({num})"),
    (Numeric, "power({num}, {num})"),
    (Int4, "{scale|min_scale}({num})"),
    (Numeric, "trim_scale({num})"),
    (Numeric, "factorial({count})"),
    (Int4, "width_bucket({num}, 0, 10, 5)"),
    // Strings.
    (Text, "({text} || {text})"),
    (Text, "({text} || {T})"),
    (Text, "({T} || {varchar})"),
    (Text, "{upper|lower|initcap|reverse|md5}({text})"),
    (Text, "{btrim|ltrim|rtrim}({text})"),
    (Text, "{btrim|ltrim|rtrim}({text}, {text})"),
    (Text, "trim({leading|trailing|both} {text} from {text})"),
    (Text, "trim({leading|trailing|both} from {text})"),
    (Text, "{left|right}({text}, {small})"),
    (Text, "{lpad|rpad}({text}, {small})"),
    (Text, "{lpad|rpad}({text}, {small}, {text})"),
    (Text, "repeat({text}, {small})"),
    (Text, "replace({text}, {text}, {text})"),
    (Text, "translate({text}, {text}, {text})"),
    (Text, "split_part({text}, {text}, {small})"),
    (Text, "substring({text} from {small})"),
    (Text, "substring({text} from {small} for {count})"),
    (Text, "{substr|substring}({text}, {small}, {count})"),
    (Text, "substring({text} from {regex})"),
    (Text, "substring({text}, {regex})"),
    (Text, "overlay({text} placing {text} from {small})"),
    (Text, "overlay({text} placing {text} from {small} for {count})"),
    (Text, "regexp_replace({text}, {regex}, {replacement})"),
    (Text, "regexp_replace({text}, {regex}, {replacement}, '{g|i|gi|n|x|s}')"),
    (Text, "concat({T}, {U})"),
    (Text, "{concat|upper|nosuch}()"),
    (Text, "{upper|nosuch|left}({T})"),
    (Text, "concat_ws({text}, {T}, {U})"),
    (Text, "format('%s|%{L|I|s|5s|-5s}', {T}, {text})"),
    (Text, "{quote_literal|quote_ident|quote_nullable}({text})"),
    (Text, "chr({i4})"),
    (Text, "to_hex({i4})"),
    (Text, "encode({bytea}, '{hex|base64|escape}')"),
    (Text, "pg_typeof({T})::text"),
    (Text, "pg_typeof({T})"),
    (Int4, "{length|char_length|octet_length|bit_length|ascii}({text})"),
    (Int4, "{length|octet_length}({bytea})"),
    (Int4, "length({char})"),
    (Int4, "strpos({text}, {text})"),
    (Int4, "position({text} in {text})"),
    (Bytea, "decode({text}, '{hex|base64|escape}')"),
    (Bytea, "({bytea} || {bytea})"),
    (Bytea, "substring({bytea} from {small} for {count})"),
    (Bytea, "convert_to({text}, 'UTF8')"),
    // Dates and times.
    (Text, "to_char({ts}, {date_format})"),
    (Text, "to_char({tz}, {date_format})"),
    (Text, "to_char({num}, {number_format})"),
    (Text, "to_char({i4}, {number_format})"),
    (Text, "to_char({f8}, {number_format})"),
    (Text, "to_char({iv}, {date_format})"),
    (Numeric, "extract({field} from {ts})"),
    (Numeric, "extract({field} from {tz})"),
    (Numeric, "extract({year|month|day|dow|doy|week|quarter|epoch|isodow|century} from {date})"),
    (Numeric, "extract({year|month|day|hour|minute|second|epoch} from {iv})"),
    (Float8, "date_part('{year|month|day|hour|epoch|dow}', {ts})"),
    (Date, "({date} {+|-} {small})"),
    (Date, "make_date({i4}, {count}, {count})"),
    (Int4, "({date} - {date})"),
    (Timestamp, "({date} {+|-} {iv})"),
    (Timestamp, "({ts} {+|-} {iv})"),
    (Timestamp, "date_trunc('{field}', {ts})"),
    (Timestamp, "({tz} at time zone {zone})"),
    (Timestamptz, "({ts} at time zone {zone})"),
    (Timestamptz, "({tz} {+|-} {iv})"),
    (Timestamptz, "date_trunc('{field}', {tz})"),
    (Timestamptz, "to_timestamp({f8})"),
    (Interval, "({ts} - {ts})"),
    (Interval, "({tz} - {tz})"),
    (Interval, "age({ts}, {ts})"),
    (Interval, "({iv} {+|-} {iv})"),
    (Interval, "(- {iv})"),
    (Interval, "({iv} {*|/} {f8})"),
    (Interval, "({small} * {iv})"),
    (Interval, "{justify_days|justify_hours|justify_interval}({iv})"),
    (Interval, "date_trunc('{field}', {iv})"),
    (Interval, "make_interval(days => {i4})"),
    (Date, "date({ts})"),
    (Bool, "isfinite({ts})"),
    (Bool, "({ts}, {ts}) overlaps ({ts}, {ts})"),
    // Booleans.
    (Bool, "({bool} AND {bool})"),
    (Bool, "({bool} OR {bool})"),
    (Bool, "(NOT {bool})"),
    (Bool, "({bool} IS {TRUE|NOT TRUE|FALSE|NOT FALSE|UNKNOWN|NOT UNKNOWN})"),
    (Bool, "({text} {~|~*|!~|!~*} {regex})"),
    (Bool, "({text} {LIKE|ILIKE|NOT LIKE|NOT ILIKE} {like})"),
    (Bool, "({text} LIKE {like} ESCAPE '{#|\\|}')"),
    (Bool, "({text} {SIMILAR TO|NOT SIMILAR TO} {like})"),
    (Bool, "({char} LIKE {like})"),
    (Bool, "starts_with({text}, {text})"),
    (Bool, "({row} IS {NULL|NOT NULL})"),
    (Text, "{row}::text"),
    (Bool, "({text} COLLATE \"C\" < {text})"),
    // Casts.
    (Bool, "{i4}::bool"),
    (Bool, "{text}::bool"),
    (Int2, "{i4}::int2"),
    (Int2, "{num}::int2"),
    (Int4, "{text}::int4"),
    (Int4, "{i2}::int4"),
    (Int4, "{i8}::int4"),
    (Int4, "{f8}::int4"),
    (Int4, "{num}::int4"),
    (Int4, "{bool}::int4"),
    (Int4, "CAST({f4} AS integer)"),
    (Int8, "{i4}::int8"),
    (Int8, "{num}::int8"),
    (Int8, "{f8}::bigint"),
    (Float4, "{f8}::float4"),
    (Float4, "{num}::real"),
    (Float4, "{i4}::float4"),
    (Float8, "{i8}::float8"),
    (Float8, "{num}::float8"),
    (Float8, "{f4}::float8"),
    (Float8, "{text}::float8"),
    (Numeric, "{i4}::numeric"),
    (Numeric, "{f8}::numeric"),
    (Numeric, "{f4}::numeric(10,3)"),
    (Numeric, "{num}::numeric({10,2|20,0|5,1})"),
    (Numeric, "{text}::numeric"),
    (Text, "{T}::text"),
    (Text, "CAST({T} AS text)"),
    (Varchar, "{T}::varchar"),
    (Varchar, "{text}::varchar(3)"),
    (Char, "{text}::char(5)"),
    (Char, "{text}::bpchar"),
    (Char, "{T}::char(3)"),
    (Date, "{ts}::date"),
    (Date, "{tz}::date"),
    (Timestamp, "{date}::timestamp"),
    (Timestamp, "{tz}::timestamp"),
    (Timestamp, "{ts}::timestamp({0|3})"),
    (Timestamptz, "{ts}::timestamptz"),
    (Timestamptz, "{date}::timestamptz"),
    (Interval, "{text}::interval"),
    (Uuid, "{text}::uuid"),
    (Bytea, "{text}::bytea"),
];

/// What gives the type that it is given.
pub const OF_ANY_TYPE: &[&str] = &[
    "coalesce({T}, {T})",
    "coalesce({T}, {T}, {T})",
    "CASE WHEN {bool} THEN {T} ELSE {T} END",
    "CASE WHEN {bool} THEN {T} WHEN {bool} THEN {T} END",
    "CASE {U} WHEN {U} THEN {T} ELSE {T} END",
    "nullif({T}, {T})",
    "{greatest|least}({T}, {T})",
    "{greatest|least}({T}, {T}, {T})",
];

/// Comparisons of any type.
pub const COMPARISONS: &[&str] = &[
    "({T} {=|<>|<|>|<=|>=} {T})",
    "({T} {=|<>|<|>|<=|>=} {T})",
    "({T} {IS NULL|IS NOT NULL})",
    "({T} {IS DISTINCT FROM|IS NOT DISTINCT FROM} {T})",
    "({T} {BETWEEN|NOT BETWEEN|BETWEEN SYMMETRIC} {T} AND {T})",
    "({T} {IN|NOT IN} ({T}, {T}))",
    "({T} {IN|NOT IN} ({T}, {T}, {T}, NULL))",
    "({T} {=|<>|<|>} {ANY|ALL} (ARRAY[{T}, {T}]))",
    "(({T}, {U}) {=|<>|<|>=} ({T}, {U}))",
    "(({T}, {U}) IN (({T}, {U}), ({T}, {U})))",
];

/// Aggregates by the type of their result. Floats are added where sums are exact: the order in
/// which PostgreSQL adds them is its own.
pub const AGGREGATES: &[(Type, &str)] = &[
    (Int8, "count(*)"),
    (Int8, "count({T})"),
    (Int8, "count({row})"),
    (Int8, "count()"),
    (Int8, "count(DISTINCT {T})"),
    (Int8, "count({T}) FILTER (WHERE {bool})"),
    (Int8, "sum({i4})"),
    (Int8, "sum({i2})"),
    (Int8, "sum(DISTINCT {i4})"),
    (Int8, "regr_count({f8}, {f8})"),
    (Numeric, "sum({i8})"),
    (Numeric, "sum({num})"),
    (Numeric, "sum(DISTINCT {num})"),
    (Numeric, "avg({i4})"),
    (Numeric, "avg({num})"),
    (Numeric, "avg(DISTINCT {i8})"),
    (Numeric, "{stddev|variance|var_pop|stddev_pop|stddev_samp|var_samp}({i4})"),
    (Numeric, "{stddev|var_pop}({num})"),
    (Float8, "{sum|avg}({i4}::float8)"),
    (Float8, "percentile_cont(0.5) WITHIN GROUP (ORDER BY {f8})"),
    (Float4, "sum({i2}::float4)"),
    (Interval, "{sum|avg}({iv})"),
    (Bool, "{bool_and|bool_or|every}({bool})"),
    (Int4, "{bit_and|bit_or|bit_xor}({i4})"),
    (Text, "string_agg({text}, {text} ORDER BY {identity})"),
    (Text, "string_agg({text}, ',' ORDER BY {identity}) FILTER (WHERE {bool})"),
];

/// Aggregates that give the type that they are given.
pub const EXTREMES: &[&str] = &[
    "{min|max}({T})",
    "{min|max}({T}) FILTER (WHERE {bool})",
    "{min|max}(DISTINCT {T})",
    "percentile_disc(0.5) WITHIN GROUP (ORDER BY {T})",
    "mode() WITHIN GROUP (ORDER BY {T})",
];

/// Window functions by the type of their result; those that give the type that they are given
/// have none.
pub const WINDOWS: &[(Option<Type>, &str)] = &[
    (Some(Int8), "{row_number|rank|dense_rank}()"),
    (Some(Float8), "{percent_rank|cume_dist}()"),
    (Some(Int4), "ntile({count})"),
    (Some(Int8), "count(*)"),
    (Some(Int8), "count({T})"),
    (Some(Int8), "sum({i4})"),
    (Some(Numeric), "sum({num})"),
    (Some(Numeric), "avg({i4})"),
    (Some(Int8), "count(*) FILTER (WHERE {bool})"),
    (Some(Bool), "bool_or({bool})"),
    (None, "{lag|lead}({T})"),
    (None, "{lag|lead}({T}, {small})"),
    (None, "{lag|lead}({T}, {small}, {T})"),
    (None, "{first_value|last_value}({T})"),
    (None, "nth_value({T}, {small})"),
    (None, "{min|max}({T})"),
];

/// Constants that fit where an expression would only fail; and their type.
pub fn pool(slot: &str) -> Option<(Type, &'static [&'static str])> {
    let (ty, values): (Type, &'static [&'static str]) = match slot {
        "small" => (Int4, values::SMALL_NUMBERS),
        "count" => (Int4, values::COUNTS),
        "zone" => (Text, values::ZONES),
        "path" => (Text, more_types::PATHS),
        "query" => (Text, more_types::QUERIES),
        "like" => (Text, values::LIKE_PATTERNS),
        "regex" => (Text, values::REGULAR_EXPRESSIONS),
        "replacement" => (Text, values::REPLACEMENTS),
        "date_format" => (Text, values::DATE_FORMATS),
        "number_format" => (Text, values::NUMBER_FORMATS),
        _ => return None,
    };
    Some((ty, values))
}

/// What `extract` and `date_trunc` take.
pub const FIELDS: &[&str] = &[
    "year",
    "month",
    "day",
    "hour",
    "minute",
    "second",
    "week",
    "quarter",
    "decade",
    "century",
    "millennium",
    "milliseconds",
    "microseconds",
    "epoch",
    "dow",
    "isodow",
    "doy",
    "isoyear",
    "julian",
    "months",
    "timezone",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_can_be_filled() {
        let typed =
            AGGREGATES.iter().map(|(_, text)| *text).chain(Type::all().flat_map(functions_of));
        let windows = WINDOWS.iter().map(|(_, text)| *text);
        let others = OF_ANY_TYPE.iter().chain(COMPARISONS).chain(EXTREMES).copied();
        for template in typed.chain(windows).chain(others) {
            for slot in template.split('{').skip(1).map(|rest| rest.split('}').next()) {
                let slot = slot.expect("split gives at least one");
                let is_known = Type::of_slot(slot).is_some()
                    || pool(slot).is_some()
                    || matches!(slot, "T" | "U" | "field" | "row" | "identity")
                    || slot.contains('|');
                assert!(is_known, "{slot} of {template}");
            }
        }
    }
}
