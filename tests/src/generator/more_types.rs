//! Types beyond numbers, texts and times, a record each: its values, and the templates that give or
//! take one ([`super::templates`] says how they are read).

/// Creates the user-defined types among them.
pub const SET_UP: [&str; 4] = [
    "CREATE EXTENSION IF NOT EXISTS citext",
    "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy', 'a b')",
    "CREATE TYPE pair AS (k int4, w text)",
    "CREATE DOMAIN clock AS time CHECK (VALUE <> '03:00')",
];

/// From here on oids differ from one server to the other; they count as 0.
pub const FIRST_OWN_OID: u32 = 15_900;

/// What the generator knows of a type.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Record {
    /// The type's name in templates, and that of its columns.
    pub slot: &'static str,
    /// The type's name in SQL.
    pub sql: &'static str,
    /// The type's oid.
    pub oid: u32,
    /// Values, the plainest first.
    pub values: &'static [&'static str],
}

const fn record(
    slot: &'static str,
    sql: &'static str,
    oid: u32,
    values: &'static [&'static str],
) -> Record {
    Record { slot, sql, oid, values }
}

/// All records.
#[rustfmt::skip]
pub const RECORDS: &[Record] = &[
    record("ia", "int4[]", 1007, &["{1}", "{}", "{1,2,3}", "{3,NULL}", "{2,1}", "{1,1}",
        "{{1,2},{3,4}}", "[0:1]={1,2}", "{-2147483648,2147483647}"]),
    record("ta", "text[]", 1009, &["{a}", "{}", "{a,b}", "{b,0}", "{1}", "{é,NULL}",
        r#"{"a b","","NULL"}"#]),
    record("jb", "jsonb", 3802, &["1", "{}", r#"{"a": 1, "b": [1, 2.5]}"#, "[1, 2, 3]", "null",
        r#"{"a": {"b": null}}"#, r#""a""#, "[]", "true", r#"["a", {"a": "é"}, [-1]]"#]),
    record("tm", "time", 1083, &["01:00:00", "00:00:00", "12:30:15.5", "23:59:59.999999",
        "24:00:00"]),
    record("tt", "timetz", 1266, &["01:00:00+00", "02:00:00+01", "23:30:00-08",
        "00:00:00.5+05:30"]),
    record("ip", "inet", 869, &["10.0.0.1", "10.0.0.1/8", "10.1.0.0/16", "0.0.0.0/0", "::1",
        "255.255.255.255", "2001:db8::1/64"]),
    record("net", "cidr", 650, &["10.0.0.0/8", "10.1.0.0/16", "0.0.0.0/0", "2001:db8::/32"]),
    record("mac", "macaddr", 829, &["08:00:2b:01:02:03", "00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff"]),
    record("b4", "bit(4)", 1560, &["0001", "0000", "1111", "1010"]),
    record("vb", "varbit", 1562, &["1", "", "0", "10", "1010", "111100001"]),
    record("cash", "money", 790, &["1.00", "0.00", "-2.50", "1234.56", "0.01", "7.00",
        "92233720368547.07"]),
    record("ir", "int4range", 3904, &["[1,3)", "empty", "[3,5)", "(,2)", "[2,)", "(,)", "[0,10]"]),
    record("nr", "numrange", 3906, &["[1,2.5)", "empty", "[2.5,2.5]", "(2.5,7]", "(,1)", "(1,)"]),
    record("dr", "daterange", 3912, &["[2024-01-01,2024-03-01)", "empty", "(2024-02-28,)",
        "[-infinity,infinity]"]),
    record("zr", "tstzrange", 3910, &["[2024-01-01,2024-01-02)", "empty", "(,2024-01-01]",
        "[2024-01-02 12:00+02,infinity)"]),
    record("mr", "int4multirange", 4451, &["{[1,3)}", "{}", "{[1,2),[4,6)}", "{(,0),[3,)}"]),
    record("doc", "tsvector", 3614, &["a", "", "a:1 b:2", "cat:3A,5 dog", "b c"]),
    record("ci", "citext", 0, &["a", "A", "b", "", "Ab", "é"]),
    record("en", "mood", 0, &["ok", "sad", "happy", "a b"]),
    record("pr", "pair", 0, &["(1,a)", "(1,)", "(,)", r#"(2,"a b")"#, r#"(-1,"")"#]),
];

/// Paths into JSON.
#[rustfmt::skip]
pub const PATHS: &[&str] = &[
    "$", "$.a", "strict $.a", "$[*]", "$.*", "$.**", "$.b[last]", "$[0 to 1]", "strict $[1]",
    "$[*] ? (@ > 1)", "$.a == 1", "$.a + 1", "-$[*]", "$.size()", "$.**.type()", "exists($.a.b)",
    "$.b.floor()", r#"$ ? (@ like_regex "^A" flag "i" || @.a starts with "é")"#,
];

/// Queries of text search.
pub const QUERIES: &[&str] = &["a", "a & b", "!a | cat", "a <-> b", "ca:*"];

/// Templates by the slot of their result. An argument that decides which function is meant is cast.
#[rustfmt::skip]
pub const FUNCTIONS: &[(&str, &[&str])] = &[
    ("ia", &["ARRAY[{i4}::int4, {i4}::int4]", "({ia}::int4[] || {ia})",
        "{array_append|array_remove}({ia}::int4[], {small})", "({ia}::int4[])[{small}:{small}]"]),
    ("ta", &["string_to_array({text}, {text})", "({ta}::text[] || {text}::text)", "{ia}::text[]"]),
    ("jb", &["({jb}::jsonb {->|-} {small}::int4)", "({jb}::jsonb -> {text}::text)",
        "({jb}::jsonb || {jb})", "({jb}::jsonb #> {ta})", "jsonb_set({jb}, {ta}, {jb})",
        "jsonb_strip_nulls({jb})", "to_jsonb({pr}::pair)", "to_jsonb({ia}::int4[])",
        "{jsonb_path_query_array|jsonb_path_query_first}({jb}, {path}::jsonpath)"]),
    ("tm", &["({tm}::time {+|-} {iv}::interval)", "{tt}::timetz::time", "{tm}::clock::time"]),
    ("tt", &["({tt}::timetz {+|-} {iv}::interval)", "{tm}::time::timetz"]),
    ("ip", &["({ip}::inet {+|-} {small}::int4)", "{broadcast|netmask}({ip})", "(~ {ip}::inet)"]),
    ("net", &["network({ip})", "inet_merge({ip}, {net})"]),
    ("mac", &["trunc({mac}::macaddr)", "({mac}::macaddr & {mac})"]),
    ("b4", &["({b4}::bit(4) {&|#} {b4})", "({b4}::bit(4) {<<|>>} {small})", "{vb}::bit(4)",
        "{i4}::int4::bit(4)"]),
    ("vb", &["({vb}::varbit || {b4})", "substring({vb}::varbit FROM {small} FOR {count})"]),
    ("cash", &["({cash}::money {+|-} {cash})", "({cash}::money {*|/} {small}::int4)",
        "{i4}::int4::money"]),
    ("ir", &["int4range({small}, {small}, {'[]'|'()'|'(]'})", "({ir}::int4range {+|-|*} {ir})",
        "range_merge({mr}::int4multirange)"]),
    ("nr", &["numrange({small}, {small})", "({nr}::numrange {+|-|*} {nr})"]),
    ("dr", &["daterange({date}::date, {date}::date)", "({dr}::daterange * {dr})"]),
    ("zr", &["tstzrange({tz}, {tz}, '[]')", "range_merge({zr}::tstzrange, {zr})"]),
    ("mr", &["int4multirange({ir}::int4range, {ir})", "({mr}::int4multirange {+|-|*} {mr})"]),
    ("doc", &["({doc}::tsvector || {doc})", "strip({doc})"]),
    ("ci", &["{text}::citext"]),
    ("en", &["{enum_first|enum_last}({en}::mood)"]),
    ("pr", &["ROW({i4}::int4, {text}::text)::pair"]),
    ("bool", &["({ia}::int4[] {@>|<@|&&} {ia})", "({i4}::int4 = {ANY|ALL} ({ia}::int4[]))",
        "({text}::text {= ANY|<> ALL} ({ta}::text[]))", "({i4} = ANY ({ia}::int4[]))",
        "({jb}::jsonb {@>|<@} {jb})", "({jb}::jsonb ? {text})",
        "({jb}::jsonb {@?|@@} {path}::jsonpath)", "({ip}::inet {<<|>>=|&&} {net})",
        "({ir}::int4range {@>|<@|&&|<<|>>|&<|&>} {mr}::int4multirange)",
        "({nr}::numrange -|- {nr})", "({nr}::numrange @> {num}::numeric)",
        "{isempty|lower_inc|upper_inf}({dr}::daterange)", "({doc}::tsvector @@ {query}::tsquery)"]),
    ("i4", &["({ia}::int4[])[{small}]", "cardinality({ta}::text[])", "({pr}::pair).k",
        "{lower|upper}({ir}::int4range)", "masklen({ip})", "{b4}::bit(4)::int4"]),
    ("num", &["{cash}::money::numeric"]),
    ("bool", &["({text}::text COLLATE {\"de-x-icu\"|\"sv-x-icu\"} {<|>=} {text}::text)",
        "({query}::tsquery {@>|<@} {query}::tsquery)"]),
    ("text", &["querytree({query}::tsquery)"]),
    ("text", &["({jb}::jsonb ->> {small}::int4)", "jsonb_typeof({jb})", "host({ip})",
        "array_to_string({ta}::text[], ',')", "({pr}::pair).w"]),
];
