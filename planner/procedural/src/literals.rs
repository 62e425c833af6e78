//! Commands take no parameters, so the variables in their queries are written as literals.

use quorate_bind::Variables;
use quorate_commands::{Statement, StatementKind};
use quorate_ddl::DdlOp;
use quorate_ddl::views::{RelationKind, ViewOp};
use quorate_syntax::print::{literal, quoted};
use quorate_types::array::element_of;
use quorate_types::collation::CollationId;
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::text::to_text;
use quorate_types::{FormatSettings, PgType, RowType, style};

use crate::Host;
use crate::plans::{binder, parsed};
use crate::values::Value;

/// The query at the end of a `CREATE TABLE … AS` or an `EXPLAIN`.
fn query_in(statement: &Statement) -> Option<&str> {
    match &statement.kind {
        StatementKind::Ddl(DdlOp::View(ViewOp::Create(new))) if new.kind == RelationKind::Table => {
            Some(&new.query.sql)
        }
        StatementKind::Plan => {
            let tokens = quorate_syntax::tokens::tokenize(&statement.text).ok()?;
            let begins = |token| {
                ["select", "with", "insert", "update", "delete", "merge"]
                    .iter()
                    .any(|word| quorate_syntax::tokens::is_word(Some(token), word))
            };
            let first = tokens.iter().position(begins)?;
            Some(quorate_syntax::tokens::text_of(&statement.text, &tokens[first..]))
        }
        _ => None,
    }
}

/// A literal in a type and a collation. The subquery makes the collation implicit, as that of a
/// variable is.
fn typed(value: &str, ty: PgType, collation: CollationId) -> String {
    let cast = format!("CAST({value} AS {ty})");
    let base = element_of(ty).unwrap_or(ty).uncollated();
    let is_text = matches!(base, PgType::Text | PgType::Varchar(_) | PgType::Char(_));
    match CollationId::in_type(ty).unwrap_or(collation) {
        collation if is_text && collation != CollationId::Default => {
            format!("CAST((SELECT {cast} COLLATE {}) AS {ty})", quoted(collation.name()))
        }
        _ => cast,
    }
}

/// A command with the current values in the place of its variables.
pub(crate) fn with_values(
    statement: &Statement,
    variables: &dyn Variables,
    values: &[Value],
    host: &dyn Host,
) -> SqlResult<Statement> {
    let Some((sql, start)) =
        query_in(statement).and_then(|sql| Some((sql, statement.text.rfind(sql)?)))
    else {
        return Ok(statement.clone());
    };
    let tree = parsed(sql).and_then(|query| query.tree_with_literals());
    let places = match tree
        .and_then(|tree| binder(host).with_variables(variables).places_of_inputs(&tree))
    {
        Err(error) if error.sqlstate == SqlState::AMBIGUOUS_COLUMN => return Err(error),
        // The command reports any other error itself.
        places => places.unwrap_or_default(),
    };
    let has_values = !places.is_empty();
    let mut text = statement.text.to_string();
    for (place, input) in places {
        let field = RowType::in_type(input.ty)
            .zip(input.field)
            .map(|(row, place)| row.def().fields[place].1);
        let ty = field.unwrap_or(if input.ty == PgType::Unknown { PgType::Text } else { input.ty });
        let value = values[input.variable].datum(input.field)?;
        // Other styles drop digits, or write the abbreviation of a zone.
        let value = style::with(FormatSettings::default(), || to_text(&value, ty))?;
        let value = value.map_or(String::from("NULL"), |value| literal(&value));
        let collation = match RowType::in_type(input.ty).zip(input.field) {
            Some((row, place)) => {
                let bytewise = host.context().catalog.bytewise_field(row, place);
                bytewise.map_or(CollationId::Default, CollationId::Bytewise)
            }
            None => variables.collation_of(input.variable),
        };
        text.replace_range(start + place.start..start + place.end, &typed(&value, ty, collation));
    }
    let mut command = parsed(&text)?;
    if has_values
        && let StatementKind::Ddl(DdlOp::View(ViewOp::Create(new))) = &mut command.kind
        && let Ok(tree) = parsed(sql).and_then(|query| query.tree_with_literals())
        && let Ok(bound) = binder(host).with_variables(variables).statement(&tree)
    {
        // A variable gives its name to a column, which its literal does not.
        let names = bound.results.iter().flatten().skip(new.columns.len());
        new.columns.extend(names.map(|column| column.name.clone()));
    }
    Ok(command)
}
