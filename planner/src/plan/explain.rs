//! The options of `EXPLAIN`.

use quorate_rows::explain::{Format, Options};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use sqlparser::ast;

use super::OutColumn;

/// PostgreSQL's options that have nothing to show here.
const WITHOUT_EFFECT: [&str; 4] = ["buffers", "memory", "settings", "wal"];

fn format_named(name: &str) -> SqlResult<Format> {
    match name.to_lowercase().as_str() {
        "text" => Ok(Format::Text),
        "json" => Ok(Format::Json),
        "yaml" => Ok(Format::Yaml),
        "xml" => Ok(Format::Xml),
        other => {
            let message = format!("unrecognized value for EXPLAIN option \"format\": \"{other}\"");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// The options if a statement is an `EXPLAIN`, and the statement to plan.
pub(super) fn options_of(
    statement: &ast::Statement,
) -> SqlResult<(Option<Options>, &ast::Statement)> {
    use ast::AnalyzeFormatKind::{Assignment, Keyword};
    #[rustfmt::skip]
    let ast::Statement::Explain {
        statement: inner, analyze, verbose, format, options: listed, describe_alias: _,
        query_plan: _, estimate: _,
    } = statement else {
        return Ok((None, statement));
    };
    let format = match format {
        Some(Keyword(name) | Assignment(name)) => format_named(&name.to_string())?,
        None => Format::Text,
    };
    let (analyze, verbose, mut summary) = (*analyze, *verbose, None);
    let mut options = Options {
        analyze,
        verbose,
        costs: true,
        timing: true,
        summary: false,
        generic: false,
        format,
    };
    for ast::UtilityOption { name, arg } in listed.iter().flatten() {
        let name = name.value.to_lowercase();
        let text = arg.as_ref().map_or_else(|| String::from("on"), ToString::to_string);
        let text = text.trim_matches(['\'', '"']);
        let flag = || match from_text(text, PgType::Bool) {
            Ok(value) => Ok(value == Datum::Bool(true)),
            Err(_) => Err(SqlError::syntax(format!("{name} requires a Boolean value"))),
        };
        match name.as_str() {
            "analyze" | "analyse" => options.analyze = flag()?,
            "verbose" => options.verbose = flag()?,
            "costs" => options.costs = flag()?,
            "timing" => options.timing = flag()?,
            "generic_plan" => options.generic = flag()?,
            "summary" => summary = Some(flag()?),
            "format" => options.format = format_named(text)?,
            "serialize" => {}
            _ if WITHOUT_EFFECT.contains(&name.as_str()) => drop(flag()?),
            _ => return Err(SqlError::syntax(format!("unrecognized EXPLAIN option \"{name}\""))),
        }
    }
    Ok((Some(Options { summary: summary.unwrap_or(options.analyze), ..options }), inner))
}

/// The column of the output.
pub(super) fn columns(options: Options) -> Vec<OutColumn> {
    let ty = if options.format == Format::Json { PgType::Json } else { PgType::Text };
    vec![OutColumn::new("QUERY PLAN", ty)]
}
