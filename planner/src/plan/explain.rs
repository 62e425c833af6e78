//! The options of `EXPLAIN`.

use quorate_rows::explain::{Format, Options};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast;

use super::OutColumn;

/// The options if a statement is an `EXPLAIN`, and the statement to plan. Options without a meaning
/// here, as `BUFFERS`, are ignored.
pub(super) fn options_of(
    statement: &ast::Statement,
) -> SqlResult<(Option<Options>, &ast::Statement)> {
    let ast::Statement::Explain { statement: inner, analyze, verbose, options, .. } = statement
    else {
        return Ok((None, statement));
    };
    let value = |name: &str| {
        let own =
            options.iter().flatten().rfind(|own| own.name.value.eq_ignore_ascii_case(name))?;
        let text = own.arg.as_ref().map_or_else(|| String::from("on"), ToString::to_string);
        Some(text.trim_matches(['\'', '"']).to_lowercase())
    };
    let flag =
        |name, default| value(name).map_or(default, |own| matches!(&*own, "true" | "on" | "1"));
    let format = match value("format").as_deref() {
        None | Some("text") => Format::Text,
        Some("json") => Format::Json,
        Some("yaml") => Format::Yaml,
        Some("xml") => Format::Xml,
        Some(other) => {
            let message = format!("unrecognized value for EXPLAIN option \"format\": \"{other}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let (analyze, verbose) = (flag("analyze", *analyze), flag("verbose", *verbose));
    let (costs, timing, summary) =
        (flag("costs", true), flag("timing", true), flag("summary", analyze));
    Ok((Some(Options { analyze, verbose, costs, timing, summary, format }), inner))
}

/// The column of the output.
pub(super) fn columns(options: Options) -> Vec<OutColumn> {
    let ty = if options.format == Format::Json { PgType::Json } else { PgType::Text };
    vec![OutColumn::new("QUERY PLAN", ty)]
}
