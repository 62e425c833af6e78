//! The table: which functions and operators there are, on which types, and what computes them.
//!
//! Whatever is neither here nor among DataFusion's own that are equal as they are
//! ([`EQUAL_AGGREGATES`], [`EQUAL_WINDOWS`], comparisons, `AND`, `OR`, `NOT`, `LIKE`, `CASE`) is
//! refused: `0A000` if PostgreSQL has it ([`super::postgres`]), `42883` if it does not either.

use std::sync::LazyLock;

use super::builtins::BUILTINS;
use super::evaluator::Evaluator;
use super::{
    arrays, bytes, degrees, enumerated, format, json, json_edit, math, network, ops, ordered,
    patterns, records, session, strings, subscripts, text_search, time,
};
use crate::error::{SqlError, SqlResult};
use crate::types::{Element, PgType, Simple};

/// A type in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum T {
    /// `boolean`
    Bool,
    /// `smallint`
    I2,
    /// `integer`
    I4,
    /// `bigint`
    I8,
    /// `real`
    F4,
    /// `double precision`
    F8,
    /// `numeric`
    Num,
    /// `text`
    Text,
    /// `bytea`
    Bytea,
    /// `date`
    Date,
    /// `timestamp`
    Ts,
    /// `timestamptz`
    Tz,
    /// `interval`
    Iv,
    /// `time`
    Time,
    /// `uuid`
    Uuid,
    /// `oid`
    Oid,
    /// `name`
    Name,
    /// `"char"`
    Byte,
    /// `json`
    Json,
    /// `jsonb`
    Jsonb,
    /// `text[]`
    Texts,
    /// `real[]`
    Reals,
    /// `inet`
    Inet,
    /// `cidr`
    Cidr,
    /// `macaddr`
    Mac,
    /// `macaddr8`
    Mac8,
    /// `tsvector`
    Tsv,
    /// `tsquery`
    Tsq,
    /// `regconfig`
    Config,
    /// Any other
    Of(PgType),
}

impl T {
    /// The type without modifier.
    pub fn pg(self) -> PgType {
        match self {
            T::Of(ty) => ty,
            T::Bool => PgType::Bool,
            T::I2 => PgType::Int2,
            T::I4 => PgType::Int4,
            T::I8 => PgType::Int8,
            T::F4 => PgType::Float4,
            T::F8 => PgType::Float8,
            T::Num => PgType::Numeric(None),
            T::Text => PgType::Text,
            T::Bytea => PgType::Bytea,
            T::Date => PgType::Date,
            T::Ts => PgType::Timestamp,
            T::Tz => PgType::TimestampTz,
            T::Iv => PgType::Interval,
            T::Time => PgType::Time,
            T::Uuid => PgType::Uuid,
            T::Oid => PgType::Oid,
            T::Name => PgType::Name,
            T::Byte => PgType::Byte,
            T::Json => PgType::Json,
            T::Jsonb => PgType::Jsonb,
            T::Texts => PgType::Array(Element::Text),
            T::Reals => PgType::Array(Element::Float4),
            T::Inet => PgType::Simple(Simple::Inet),
            T::Cidr => PgType::Simple(Simple::Cidr),
            T::Mac => PgType::Simple(Simple::MacAddr),
            T::Mac8 => PgType::Simple(Simple::MacAddr8),
            T::Tsv => PgType::Simple(Simple::TsVector),
            T::Tsq => PgType::Simple(Simple::TsQuery),
            T::Config => PgType::Simple(Simple::RegConfig),
        }
    }
}

/// One way to call a function.
#[derive(Debug)]
pub struct Overload {
    /// Its name.
    pub name: &'static str,
    /// Types of its arguments.
    pub args: &'static [T],
    /// Type of its result.
    pub ret: T,
}

macro_rules! overloads {
    ($($name:literal ($($arg:ident),*) -> $ret:ident;)*) => {
        /// All functions whose types do not follow a rule of their own.
        pub const OVERLOADS: &[Overload] = &[
            $(Overload { name: $name, args: &[$(T::$arg),*], ret: T::$ret },)*
        ];
    };
}

overloads! {
    "pg_pow"(F8, F8) -> F8; "pg_pow"(Num, Num) -> Num; "pg_like_escape"(Text, Text) -> Text;
    "pg_bitand"(I2, I2) -> I2; "pg_bitand"(I4, I4) -> I4; "pg_bitand"(I8, I8) -> I8;
    "pg_bitor"(I2, I2) -> I2; "pg_bitor"(I4, I4) -> I4; "pg_bitor"(I8, I8) -> I8;
    "pg_bitxor"(I2, I2) -> I2; "pg_bitxor"(I4, I4) -> I4; "pg_bitxor"(I8, I8) -> I8;
    "pg_shl"(I2, I4) -> I2; "pg_shl"(I4, I4) -> I4; "pg_shl"(I8, I4) -> I8;
    "pg_shr"(I2, I4) -> I2; "pg_shr"(I4, I4) -> I4; "pg_shr"(I8, I4) -> I8;
    "length"(Text) -> I4; "length"(Bytea) -> I4;
    "char_length"(Text) -> I4; "character_length"(Text) -> I4;
    "octet_length"(Text) -> I4; "octet_length"(Bytea) -> I4;
    "bit_length"(Text) -> I4; "bit_length"(Bytea) -> I4;
    "upper"(Text) -> Text; "lower"(Text) -> Text; "initcap"(Text) -> Text;
    "substring"(Text, I4) -> Text; "substring"(Text, I4, I4) -> Text;
    "substr"(Text, I4) -> Text; "substr"(Text, I4, I4) -> Text;
    "substring"(Bytea, I4) -> Bytea; "substring"(Bytea, I4, I4) -> Bytea;
    "strpos"(Text, Text) -> I4;
    "btrim"(Text) -> Text; "btrim"(Text, Text) -> Text;
    "trim"(Text) -> Text; "trim"(Text, Text) -> Text;
    "ltrim"(Text) -> Text; "ltrim"(Text, Text) -> Text;
    "rtrim"(Text) -> Text; "rtrim"(Text, Text) -> Text;
    "replace"(Text, Text, Text) -> Text; "translate"(Text, Text, Text) -> Text;
    "left"(Text, I4) -> Text; "right"(Text, I4) -> Text;
    "lpad"(Text, I4) -> Text; "lpad"(Text, I4, Text) -> Text;
    "rpad"(Text, I4) -> Text; "rpad"(Text, I4, Text) -> Text;
    "reverse"(Text) -> Text; "repeat"(Text, I4) -> Text;
    "split_part"(Text, Text, I4) -> Text;
    "ascii"(Text) -> I4; "chr"(I4) -> Text; "md5"(Text) -> Text; "md5"(Bytea) -> Text;
    "to_hex"(I4) -> Text; "to_hex"(I8) -> Text; "starts_with"(Text, Text) -> Bool;
    "quote_ident"(Text) -> Text;
    "overlay"(Text, Text, I4) -> Text; "overlay"(Text, Text, I4, I4) -> Text;
    "encode"(Bytea, Text) -> Text; "decode"(Text, Text) -> Bytea;
    "ceil"(F8) -> F8; "ceil"(Num) -> Num; "ceiling"(F8) -> F8; "ceiling"(Num) -> Num;
    "floor"(F8) -> F8; "floor"(Num) -> Num;
    "round"(F8) -> F8; "round"(Num) -> Num; "round"(Num, I4) -> Num;
    "trunc"(F8) -> F8; "trunc"(Num) -> Num; "trunc"(Num, I4) -> Num;
    "sign"(F8) -> F8; "sign"(Num) -> Num;
    "sqrt"(F8) -> F8; "sqrt"(Num) -> Num; "cbrt"(F8) -> F8;
    "exp"(F8) -> F8; "ln"(F8) -> F8; "log"(F8) -> F8; "log10"(F8) -> F8;
    "exp"(Num) -> Num; "ln"(Num) -> Num; "log"(Num) -> Num; "log10"(Num) -> Num;
    "log"(Num, Num) -> Num; "power"(F8, F8) -> F8; "power"(Num, Num) -> Num;
    "pow"(F8, F8) -> F8; "pow"(Num, Num) -> Num;
    "mod"(I2, I2) -> I2; "mod"(I4, I4) -> I4; "mod"(I8, I8) -> I8; "mod"(Num, Num) -> Num;
    "div"(Num, Num) -> Num; "pi"() -> F8;
    "gcd"(I4, I4) -> I4; "gcd"(I8, I8) -> I8; "lcm"(I4, I4) -> I4; "lcm"(I8, I8) -> I8;
    "gcd"(Num, Num) -> Num; "lcm"(Num, Num) -> Num;
    "sind"(F8) -> F8; "cosd"(F8) -> F8; "tand"(F8) -> F8; "cotd"(F8) -> F8;
    "asind"(F8) -> F8; "acosd"(F8) -> F8; "atand"(F8) -> F8; "atan2d"(F8, F8) -> F8;
    "sin"(F8) -> F8; "cos"(F8) -> F8; "tan"(F8) -> F8; "cot"(F8) -> F8;
    "asin"(F8) -> F8; "acos"(F8) -> F8; "atan"(F8) -> F8; "atan2"(F8, F8) -> F8;
    "sinh"(F8) -> F8; "cosh"(F8) -> F8; "tanh"(F8) -> F8;
    "degrees"(F8) -> F8; "radians"(F8) -> F8;
    "random"() -> F8; "gen_random_uuid"() -> Uuid; "uuid_generate_v4"() -> Uuid;
    "date_trunc"(Text, Ts) -> Ts; "date_trunc"(Text, Tz) -> Tz; "date_trunc"(Text, Iv) -> Iv;
    "make_date"(I4, I4, I4) -> Date; "to_timestamp"(F8) -> Tz;
    "make_timestamp"(I4, I4, I4, I4, I4, F8) -> Ts;
    "to_timestamp"(Text, Text) -> Tz; "to_date"(Text, Text) -> Date;
    "to_char"(Tz, Text) -> Text; "to_char"(Ts, Text) -> Text; "to_char"(I4, Text) -> Text;
    "to_char"(I8, Text) -> Text; "to_char"(Num, Text) -> Text; "to_char"(F4, Text) -> Text;
    "to_char"(F8, Text) -> Text;
    "timezone"(Text, Tz) -> Ts; "timezone"(Text, Ts) -> Tz;
    "timezone"(Iv, Tz) -> Ts; "timezone"(Iv, Ts) -> Tz;
    "age"(Tz, Tz) -> Iv; "age"(Ts, Ts) -> Iv;
    "justify_days"(Iv) -> Iv; "justify_hours"(Iv) -> Iv; "justify_interval"(Iv) -> Iv;
    "pg_bitnot"(I2) -> I2; "pg_bitnot"(I4) -> I4; "pg_bitnot"(I8) -> I8;
    "format_type"(Oid, I4) -> Text;
    "pg_get_expr"(Text, Oid) -> Text; "pg_get_expr"(Text, Oid, Bool) -> Text;

    "pg_similar"(Text, Text) -> Text; "pg_replacement"(Text) -> Text;
    "pg_match"(Text, Text) -> Bool; "pg_imatch"(Text, Text) -> Bool;
    "pg_not_match"(Text, Text) -> Bool; "pg_not_imatch"(Text, Text) -> Bool;
    "similar_to_escape"(Text) -> Text; "similar_to_escape"(Text, Text) -> Text;
    "substring"(Text, Text) -> Text; "substring"(Text, Text, Text) -> Text;
    "regexp_replace"(Text, Text, Text) -> Text;
    "regexp_replace"(Text, Text, Text, Text) -> Text;
    "regexp_replace"(Text, Text, Text, I4) -> Text;
    "regexp_replace"(Text, Text, Text, I4, I4) -> Text;
    "regexp_replace"(Text, Text, Text, I4, I4, Text) -> Text;
    "regexp_match"(Text, Text) -> Texts; "regexp_match"(Text, Text, Text) -> Texts;
    "regexp_split_to_array"(Text, Text) -> Texts;
    "regexp_split_to_array"(Text, Text, Text) -> Texts;
    "regexp_like"(Text, Text) -> Bool; "regexp_like"(Text, Text, Text) -> Bool;
    "regexp_count"(Text, Text) -> I4; "regexp_count"(Text, Text, I4) -> I4;
    "regexp_count"(Text, Text, I4, Text) -> I4;
    "regexp_instr"(Text, Text) -> I4; "regexp_instr"(Text, Text, I4) -> I4;
    "regexp_instr"(Text, Text, I4, I4) -> I4; "regexp_instr"(Text, Text, I4, I4, I4) -> I4;
    "regexp_instr"(Text, Text, I4, I4, I4, Text) -> I4;
    "regexp_instr"(Text, Text, I4, I4, I4, Text, I4) -> I4;
    "regexp_substr"(Text, Text) -> Text; "regexp_substr"(Text, Text, I4) -> Text;
    "regexp_substr"(Text, Text, I4, I4) -> Text;
    "regexp_substr"(Text, Text, I4, I4, Text) -> Text;
    "regexp_substr"(Text, Text, I4, I4, Text, I4) -> Text;
    "convert_to"(Text, Text) -> Bytea; "convert_from"(Bytea, Text) -> Text;
    "convert"(Bytea, Text, Text) -> Bytea;
"sha224"(Bytea) -> Bytea; "sha256"(Bytea) -> Bytea;
    "sha384"(Bytea) -> Bytea; "sha512"(Bytea) -> Bytea;
    "bit_count"(Bytea) -> I8; "get_byte"(Bytea, I4) -> I4; "get_bit"(Bytea, I8) -> I4;
    "set_byte"(Bytea, I4, I4) -> Bytea; "set_bit"(Bytea, I8, I4) -> Bytea;
    "scale"(Num) -> I4; "min_scale"(Num) -> I4; "trim_scale"(Num) -> Num; "factorial"(I8) -> Num;
    "width_bucket"(F8, F8, F8, I4) -> I4; "width_bucket"(Num, Num, Num, I4) -> I4;
    "asinh"(F8) -> F8; "acosh"(F8) -> F8; "atanh"(F8) -> F8;
    "make_time"(I4, I4, F8) -> Time; "pg_size_bytes"(Text) -> I8;
    "unistr"(Text) -> Text; "parse_ident"(Text) -> Texts; "parse_ident"(Text, Bool) -> Texts;
    "normalize"(Text) -> Text; "normalize"(Text, Text) -> Text;
    "is_normalized"(Text) -> Bool; "is_normalized"(Text, Text) -> Bool;
    "overlaps"(Ts, Ts, Ts, Ts) -> Bool; "overlaps"(Ts, Iv, Ts, Iv) -> Bool;
    "overlaps"(Ts, Ts, Ts, Iv) -> Bool; "overlaps"(Ts, Iv, Ts, Ts) -> Bool;
    "overlaps"(Tz, Tz, Tz, Tz) -> Bool; "overlaps"(Tz, Iv, Tz, Iv) -> Bool;
    "overlaps"(Tz, Tz, Tz, Iv) -> Bool; "overlaps"(Tz, Iv, Tz, Tz) -> Bool;
    "overlaps"(Time, Time, Time, Time) -> Bool; "overlaps"(Time, Iv, Time, Iv) -> Bool;
    "overlaps"(Time, Time, Time, Iv) -> Bool; "overlaps"(Time, Iv, Time, Time) -> Bool;
    "date_trunc"(Text, Tz, Text) -> Tz; "make_timestamptz"(I4, I4, I4, I4, I4, F8) -> Tz;
    "make_timestamptz"(I4, I4, I4, I4, I4, F8, Text) -> Tz;
    "make_interval"(I4, I4, I4, I4, I4, I4, F8) -> Iv;
    "date_bin"(Iv, Ts, Ts) -> Ts; "date_bin"(Iv, Tz, Tz) -> Tz;
    "to_char"(Iv, Text) -> Text; "to_number"(Text, Text) -> Num;
    "getdatabaseencoding"() -> Name; "pg_size_pretty"(I8) -> Text;
    "isfinite"(Iv) -> Bool; "isfinite"(Date) -> Bool; "isfinite"(Ts) -> Bool;
    "isfinite"(Tz) -> Bool;

    "host"(Inet) -> Text; "family"(Inet) -> I4; "masklen"(Inet) -> I4; "netmask"(Inet) -> Inet;
    "hostmask"(Inet) -> Inet; "network"(Inet) -> Cidr; "broadcast"(Inet) -> Inet;
    "abbrev"(Inet) -> Text; "abbrev"(Cidr) -> Text; "set_masklen"(Inet, I4) -> Inet;
    "set_masklen"(Cidr, I4) -> Cidr; "inet_same_family"(Inet, Inet) -> Bool;
    "inet_merge"(Inet, Inet) -> Cidr; "pg_shl"(Inet, Inet) -> Bool; "pg_shr"(Inet, Inet) -> Bool;
    "pg_within"(Inet, Inet) -> Bool; "pg_around"(Inet, Inet) -> Bool;
    "pg_overlaps"(Inet, Inet) -> Bool; "pg_overlaps"(Tsq, Tsq) -> Tsq;

    "to_tsvector"(Text) -> Tsv; "to_tsvector"(Config, Text) -> Tsv; "to_tsvector"(Json) -> Tsv;
    "to_tsvector"(Config, Json) -> Tsv; "to_tsvector"(Jsonb) -> Tsv;
    "to_tsvector"(Config, Jsonb) -> Tsv;
    "to_tsquery"(Text) -> Tsq; "to_tsquery"(Config, Text) -> Tsq;
    "plainto_tsquery"(Text) -> Tsq; "plainto_tsquery"(Config, Text) -> Tsq;
    "phraseto_tsquery"(Text) -> Tsq; "phraseto_tsquery"(Config, Text) -> Tsq;
    "websearch_to_tsquery"(Text) -> Tsq; "websearch_to_tsquery"(Config, Text) -> Tsq;
    "pg_ts_match"(Tsv, Tsq) -> Bool; "pg_ts_match"(Tsq, Tsv) -> Bool;
    "pg_ts_match"(Text, Tsq) -> Bool; "pg_ts_match"(Text, Text) -> Bool;
    "pg_ts_not"(Tsq) -> Tsq; "pg_ts_phrase"(Tsq, Tsq) -> Tsq;
    "tsquery_phrase"(Tsq, Tsq) -> Tsq; "tsquery_phrase"(Tsq, Tsq, I4) -> Tsq;
    "setweight"(Tsv, Byte) -> Tsv; "setweight"(Tsv, Byte, Texts) -> Tsv; "strip"(Tsv) -> Tsv;
    "length"(Tsv) -> I4; "numnode"(Tsq) -> I4; "tsvector_to_array"(Tsv) -> Texts;
    "array_to_tsvector"(Texts) -> Tsv; "ts_delete"(Tsv, Text) -> Tsv;
    "ts_delete"(Tsv, Texts) -> Tsv;
    "get_current_ts_config"() -> Config;
    "ts_rank"(Tsv, Tsq) -> F4; "ts_rank"(Tsv, Tsq, I4) -> F4; "ts_rank"(Reals, Tsv, Tsq) -> F4;
    "ts_rank"(Reals, Tsv, Tsq, I4) -> F4;
    "ts_rank_cd"(Tsv, Tsq) -> F4; "ts_rank_cd"(Tsv, Tsq, I4) -> F4;
    "ts_rank_cd"(Reals, Tsv, Tsq) -> F4; "ts_rank_cd"(Reals, Tsv, Tsq, I4) -> F4;
}

/// Those of [`BUILTINS`].
static DEFINED: LazyLock<Vec<Overload>> = LazyLock::new(|| {
    let args = |types: &[PgType]| types.iter().copied().map(T::Of).collect::<Vec<_>>().leak();
    BUILTINS
        .all()
        .map(|(name, own)| Overload { name, args: args(&own.args), ret: T::Of(own.ret) })
        .collect()
});

fn all_overloads() -> impl Iterator<Item = &'static Overload> {
    OVERLOADS.iter().chain(DEFINED.iter())
}

/// Operators and functions whose types follow a rule, see [`super::resolve`].
const BY_RULE: &[&str] = &[
    "pg_cast",
    "pg_assign",
    "pg_eq",
    "pg_using",
    "pg_distinct",
    "pg_same",
    "pg_ne",
    "pg_lt",
    "pg_le",
    "pg_gt",
    "pg_ge",
    "pg_add",
    "pg_sub",
    "pg_mul",
    "pg_div",
    "pg_mod",
    "pg_neg",
    "pg_plus",
    "pg_concat",
    "pg_pad",
    "pg_key",
    "abs",
    "coalesce",
    "greatest",
    "least",
    "nullif",
    "extract",
    "date_part",
    "concat",
    "concat_ws",
    "format",
    "pg_typeof",
    "pg_raw",
    "pg_regexp_replace",
    "quote_literal",
    "quote_nullable",
    "num_nulls",
    "num_nonnulls",
    "pg_label",
    "pg_element",
];

/// Types whose names are functions too: `date(x)` is `x::date`.
pub const CASTS: &[&str] = &[
    "bool",
    "bpchar",
    "bytea",
    "date",
    "float4",
    "float8",
    "int2",
    "int4",
    "int8",
    "name",
    "oid",
    "text",
    "timestamptz",
    "uuid",
];

/// DataFusion's aggregates whose meaning is PostgreSQL's on the types the pass gives them.
pub const EQUAL_AGGREGATES: &[&str] =
    &["count", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor", "grouping"];

/// DataFusion's window functions whose meaning is PostgreSQL's; counts come as unsigned numbers
/// and are brought to `bigint`.
pub const EQUAL_WINDOWS: &[&str] = &[
    "row_number",
    "rank",
    "dense_rank",
    "percent_rank",
    "cume_dist",
    "ntile",
    "lag",
    "lead",
    "first_value",
    "last_value",
    "nth_value",
];

/// Functions that become placeholders or constants before the pass, and parameters.
pub const OUTSIDE: &[&str] = &[
    "quorate_parameter",
    "version",
    "current_schema",
    "pg_is_in_recovery",
    "pg_type_is_visible",
    "shobj_description",
    "acldefault",
    "pg_char_to_encoding",
    "pg_encoding_to_char",
    "pg_relation_is_publishable",
    "pg_function_is_visible",
    "pg_collation_is_visible",
    "pg_opclass_is_visible",
    "pg_table_size",
    "pg_relation_size",
    "pg_total_relation_size",
    "pg_indexes_size",
    "pg_database_size",
    "pg_get_serial_sequence",
    "pg_get_viewdef",
    "pg_tablespace_location",
    "pg_get_function_result",
    "pg_get_function_arguments",
    "pg_get_statisticsobjdef_columns",
    "now",
    "current_timestamp",
    "transaction_timestamp",
    "statement_timestamp",
    "clock_timestamp",
    "current_date",
    "localtimestamp",
    "localtime",
    "current_time",
    "current_user",
    "session_user",
    "user",
    "current_role",
    "current_database",
    "current_catalog",
    "pg_backend_pid",
];

/// Whether a function is one of those.
pub fn is_outside(name: &str) -> bool {
    OUTSIDE.contains(&name) || super::fixed::is_constant(name)
}

/// Names of all functions of ours.
pub fn names() -> Vec<&'static str> {
    let mut names: Vec<_> = all_overloads().map(|o| o.name).chain(by_rule()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Our own name of a function, if it is one of ours.
pub fn known(name: &str) -> Option<&'static str> {
    all_overloads().map(|o| o.name).chain(by_rule()).find(|known| *known == name)
}

fn by_rule() -> impl Iterator<Item = &'static str> {
    {
        let more = arrays::NAMES.iter().chain(json::NAMES).chain(json_edit::NAMES);
        let more = more.chain(ordered::NAMES).chain(enumerated::NAMES);
        let more = more.chain(records::NAMES).chain(subscripts::NAMES);
        BY_RULE.iter().chain(CASTS).chain(session::NAMES).chain(more).copied()
    }
}

/// The name of a function in plans. `regexp_replace` is another one there: in scan programs of
/// version 0.1 it is DataFusion's.
pub fn planned_name(name: &'static str) -> &'static str {
    if name == "regexp_replace" { "pg_regexp_replace" } else { name }
}

/// The name of a function in SQL.
pub fn sql_name(name: &str) -> &str {
    if name == "pg_regexp_replace" { "regexp_replace" } else { name }
}

/// The ways to call a function.
pub fn overloads(name: &str) -> impl Iterator<Item = &'static Overload> + use<'_> {
    let name = sql_name(name);
    all_overloads().filter(move |o| o.name == name)
}

/// The operator a function stands for, as messages name it; empty for functions.
pub fn operator_symbol(name: &str) -> &'static str {
    match name {
        "pg_add" | "pg_plus" => "+",
        "pg_sub" | "pg_neg" => "-",
        "pg_mul" => "*",
        "pg_div" => "/",
        "pg_mod" => "%",
        "pg_pow" => "^",
        "pg_concat" => "||",
        "pg_eq" | "pg_using" => "=",
        "pg_ne" => "<>",
        "pg_lt" => "<",
        "pg_le" => "<=",
        "pg_gt" => ">",
        "pg_ge" => ">=",
        "pg_bitand" => "&",
        "pg_bitor" => "|",
        "pg_bitxor" => "#",
        "pg_shl" => "<<",
        "pg_shr" => ">>",
        "pg_bitnot" | "pg_match" => "~",
        "pg_imatch" => "~*",
        "pg_not_match" => "!~",
        "pg_not_imatch" => "!~*",
        "pg_json_get" => "->",
        "pg_json_text" => "->>",
        "pg_json_path" => "#>",
        "pg_json_path_text" => "#>>",
        "pg_json_delete" => "#-",
        "pg_contains" => "@>",
        "pg_contained" => "<@",
        "pg_json_has" => "?",
        "pg_json_has_any" => "?|",
        "pg_json_has_all" => "?&",
        "pg_overlaps" => "&&",
        "pg_within" => "<<=",
        "pg_around" => ">>=",
        "pg_ts_match" => "@@",
        "pg_ts_not" => "!!",
        "pg_path_exists" => "@?",
        "pg_overleft" => "&<",
        "pg_overright" => "&>",
        "pg_adjacent" => "-|-",
        "pg_ts_phrase" => "<->",
        _ => "",
    }
}

/// Whether each call gives another value.
pub fn is_volatile(name: &str) -> bool {
    matches!(name, "random" | "gen_random_uuid" | "uuid_generate_v4")
        || matches!(name, "uuidv4" | "pg_uuid_at" | "gen_random_bytes" | "gen_salt")
        || session::NAMES.contains(&name)
}

/// Whether a NULL argument makes the result NULL without a look at the others.
pub fn is_strict(name: &str) -> bool {
    if arrays::NOT_STRICT.contains(&name) || json::NOT_STRICT.contains(&name) {
        return false;
    }
    if [enumerated::NAMES, records::NAMES, subscripts::NAMES].iter().any(|own| own.contains(&name))
    {
        return false;
    }
    !matches!(
        name,
        json_edit::SET_LAX
            | "overlaps"
            | "greatest"
            | "least"
            | "concat"
            | "concat_ws"
            | "format"
            | "format_type"
            | "pg_typeof"
            | "set_config"
            | "quote_nullable"
            | "num_nulls"
            | "num_nonnulls"
    )
}

/// What computes a function.
pub fn evaluator(name: &str) -> SqlResult<Evaluator> {
    ops::evaluator(name)
        .or_else(|| strings::evaluator(name))
        .or_else(|| patterns::evaluator(name))
        .or_else(|| bytes::evaluator(name))
        .or_else(|| math::evaluator(name))
        .or_else(|| time::evaluator(name))
        .or_else(|| format::evaluator(name))
        .or_else(|| session::evaluator(name))
        .or_else(|| json::evaluator(name))
        .or_else(|| arrays::evaluator(name))
        .or_else(|| network::evaluator(name))
        .or_else(|| text_search::evaluator(name))
        .or_else(|| json_edit::evaluator(name))
        .or_else(|| ordered::evaluator(name))
        .or_else(|| enumerated::evaluator(name))
        .or_else(|| degrees::evaluator(name))
        .or_else(|| records::evaluator(name))
        .or_else(|| subscripts::evaluator(name))
        .ok_or_else(|| SqlError::internal(format!("{name} has no evaluator")))
}
