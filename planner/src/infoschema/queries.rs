//! The system views that `views.sql` defines as queries.

use std::collections::HashMap;
use std::sync::LazyLock;

use quorate_catalog::expressions::quoted;
use quorate_types::PgType;

use super::layout::Layout;

/// A statement of `views.sql`.
struct Definition {
    /// The columns that the query gives; `None`: all of the layout.
    columns: Option<Vec<&'static str>>,
    query: &'static str,
}

/// The definitions by their schemas and names.
static DEFINITIONS: LazyLock<HashMap<(&str, &str), Definition>> = LazyLock::new(|| {
    let definition = |statement: &'static str| {
        let (name, rest) = statement.split_once(" (")?;
        let (columns, rest) = rest.split_once(") AS\n")?;
        let columns = (columns != "*").then(|| columns.split(',').map(str::trim).collect());
        let name = name.split_once('.').unwrap_or(("pg_catalog", name));
        Some((name, Definition { columns, query: rest.split_once(';')?.0 }))
    };
    include_str!("views.sql").split("CREATE VIEW ").skip(1).filter_map(definition).collect()
});

/// The columns that PostgreSQL has in a view; none for one of ours.
fn columns_of(schema: &str, name: &str) -> &'static [(&'static str, PgType)] {
    Layout::of(schema, name).map_or(&[], |layout| &layout.columns)
}

/// The query of a view, with all the columns of its layout.
pub(super) fn query(schema: &str, name: &str) -> Option<String> {
    let Definition { columns, query } = DEFINITIONS.get(&(schema, name))?;
    let layout = columns_of(schema, name);
    let given = columns.clone().unwrap_or_else(|| layout.iter().map(|(name, _)| *name).collect());
    let output = |(name, ty): &(&str, PgType)| {
        let value = if given.contains(name) { quoted(name) } else { "NULL".to_owned() };
        format!("CAST({value} AS {ty}) AS {}", quoted(name))
    };
    let outputs: Vec<String> = layout.iter().map(output).collect();
    let outputs = if outputs.is_empty() { "*".to_owned() } else { outputs.join(", ") };
    let given: Vec<String> = given.into_iter().map(quoted).collect();
    Some(format!("SELECT {outputs} FROM ({query}) AS given ({})", given.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_definition_is_read_and_names_only_columns_of_its_layout() {
        assert_eq!(DEFINITIONS.len(), include_str!("views.sql").matches("CREATE VIEW").count());
        for ((schema, name), definition) in DEFINITIONS.iter() {
            let layout = columns_of(schema, name);
            for column in definition.columns.iter().flatten() {
                let is_known = layout.iter().any(|(known, _)| known == column);
                assert!(is_known || name.starts_with("quorate_"), "{name}.{column}");
            }
        }
    }
}
