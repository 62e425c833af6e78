//! Words that are not ordinary names.

/// Functions that SQL calls without brackets, and that sqlparser reads as names.
pub const VALUE_FUNCTIONS: [&str; 6] =
    ["current_role", "current_schema", "current_catalog", "current_user", "session_user", "user"];

/// Whether PostgreSQL or sqlparser may read a name without quotes as something else.
pub fn needs_quotes(name: &str) -> bool {
    use sqlparser::keywords::{ALL_KEYWORDS, ALL_KEYWORDS_INDEX, RESERVED_FOR_TABLE_ALIAS};
    let place = || ALL_KEYWORDS.binary_search(&name.to_ascii_uppercase().as_str()).ok();
    quorate_types::keywords::is_quoted(name)
        || place()
            .is_some_and(|place| RESERVED_FOR_TABLE_ALIAS.contains(&ALL_KEYWORDS_INDEX[place]))
}
