//! `TABLESAMPLE`: a subquery that draws each row by itself, for `SYSTEM` too: there are no pages.

use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{
    TableFactor, TableSample, TableSampleKind, TableSampleMethod, TableSampleQuantity,
};

use super::from::new_alias;
use super::query::parse;

/// Puts the subquery in the place of a table that is sampled.
pub(super) fn to_query(factor: &mut TableFactor) -> SqlResult<()> {
    let TableFactor::Table { name, alias, sample: Some(sample), .. } = factor else {
        return Ok(());
    };
    let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) =
        sample;
    let TableSample {
        name: Some(TableSampleMethod::Bernoulli | TableSampleMethod::System),
        quantity: Some(TableSampleQuantity { value: percent, unit: None, .. }),
        seed,
        bucket: None,
        offset: None,
        ..
    } = sample.as_ref()
    else {
        return Err(SqlError::unsupported("TABLESAMPLE other than BERNOULLI (n) and SYSTEM (n)"));
    };
    let draw = match seed {
        Some(seed) => {
            format!("pg_sample_draw(concat({}::float8, quorate_row))", seed.value.to_sql())
        }
        None => String::from("random()"),
    };
    let sql = format!(
        "SELECT * FROM {name} AS quorate_row WHERE {draw} < pg_sample_share({percent})",
        name = name.to_sql(),
        percent = percent.to_sql()
    );
    let called = name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
    let (subquery, alias) = (Box::new(parse(&sql)?), alias.take().or(Some(new_alias(&called))));
    *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
    Ok(())
}
