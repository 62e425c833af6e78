//! The options of SQL/JSON's functions, as the bits of one argument. Definitions store them.

/// `ERROR ON EMPTY`
pub const ERROR_ON_EMPTY: i64 = 1;
/// `ERROR ON ERROR`
pub const ERROR_ON_ERROR: i64 = 2;
/// `WITH WRAPPER`
pub const WRAPPER: i64 = 4;
/// `WITH CONDITIONAL WRAPPER`
pub const CONDITIONAL_WRAPPER: i64 = 8;
/// `OMIT QUOTES`
pub const OMIT_QUOTES: i64 = 16;
/// `ABSENT ON NULL`
pub const ABSENT_ON_NULL: i64 = 32;
/// `WITH UNIQUE KEYS`
pub const UNIQUE_KEYS: i64 = 64;
/// `IS JSON SCALAR`
pub const SCALAR: i64 = 128;
/// `IS JSON ARRAY`
pub const ARRAY: i64 = 256;
/// `IS JSON OBJECT`
pub const OBJECT: i64 = 512;
