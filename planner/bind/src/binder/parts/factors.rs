//! The parts of the items of `FROM`.

use std::borrow::Cow;

use quorate_syntax::lacking::refuse_present;
use quorate_syntax::only;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, TableFactor};

/// An item of `FROM`, without its alias.
pub enum Factor<'q> {
    Table(TableItem<'q>),
    Function(FunctionItem<'q>),
    Query { query: &'q ast::Query, is_lateral: bool },
    Joins(&'q ast::TableWithJoins),
}

/// A relation by its name.
pub struct TableItem<'q> {
    pub name: &'q ast::ObjectName,
    /// `ONLY`: without the rows of its partitions.
    pub is_only: bool,
    pub sample: Option<Sample<'q>>,
}

/// A function in `FROM`.
pub struct FunctionItem<'q> {
    pub name: Cow<'q, ast::ObjectName>,
    pub args: Cow<'q, [FunctionArg]>,
    /// `WITH ORDINALITY`
    pub is_numbered: bool,
}

/// `TABLESAMPLE`
pub struct Sample<'q> {
    pub percent: &'q ast::Expr,
    pub seed: Option<&'q ast::Value>,
}

/// The alias of an item or of a `WITH` query.
#[derive(Clone)]
pub struct Alias<'q> {
    pub name: &'q ast::Ident,
    pub columns: Vec<&'q ast::Ident>,
    /// The columns that have a type, which define those of a function's records.
    pub defined: Vec<(&'q ast::Ident, &'q ast::DataType)>,
}

impl<'q> Alias<'q> {
    fn with_types(alias: &'q ast::TableAlias) -> SqlResult<Self> {
        let ast::TableAlias { name, columns: listed, at, explicit: _ } = alias;
        refuse_present(&[(at.is_some(), "AT after an alias")])?;
        let (mut columns, mut defined) = (Vec::new(), Vec::new());
        for ast::TableAliasColumnDef { name, data_type } in listed {
            columns.push(name);
            defined.extend(data_type.as_ref().map(|ty| (name, ty)));
        }
        Ok(Self { name, columns, defined })
    }

    /// An alias of anything but a function.
    pub fn of(alias: &'q ast::TableAlias) -> SqlResult<Self> {
        let alias = Self::with_types(alias)?;
        match alias.defined.first() {
            Some((_, ty)) => Err(SqlError::syntax(format!("syntax error at or near \"{ty}\""))),
            None => Ok(alias),
        }
    }
}

impl<'q> Sample<'q> {
    fn of(sample: &'q ast::TableSampleKind) -> SqlResult<Self> {
        use ast::TableSampleMethod::{Bernoulli, System};
        let (ast::TableSampleKind::BeforeTableAlias(sample)
        | ast::TableSampleKind::AfterTableAlias(sample)) = sample;
        let ast::TableSample {
            name: Some(Bernoulli | System),
            quantity: Some(ast::TableSampleQuantity { value, unit: None, parenthesized: _ }),
            seed,
            bucket: None,
            offset: None,
            modifier: _,
        } = &**sample
        else {
            return Err(SqlError::unsupported(
                "TABLESAMPLE other than BERNOULLI (n) and SYSTEM (n)",
            ));
        };
        let seed = seed.as_ref().map(|ast::TableSampleSeed { value, modifier: _ }| &value.value);
        Ok(Self { percent: value, seed })
    }
}

/// `NOLOCK` asks that reading does not wait for writers, and it never does.
fn is_obeyed(hint: &ast::Expr) -> bool {
    only::is_mark(hint) || hint.to_string().eq_ignore_ascii_case("nolock")
}

impl<'q> Factor<'q> {
    pub fn of(factor: &'q TableFactor) -> SqlResult<(Self, Option<Alias<'q>>)> {
        let (factor, alias) = match factor {
            TableFactor::Derived { lateral, subquery, alias, sample } => {
                refuse_present(&[(sample.is_some(), "TABLESAMPLE of a subquery")])?;
                (Self::Query { query: subquery, is_lateral: *lateral }, alias)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                (Self::Joins(table_with_joins), alias)
            }
            // A function may read the items before it, with or without `LATERAL`.
            TableFactor::Function { name, args, alias, with_ordinality, lateral: _ } => {
                (Self::function(Cow::Borrowed(name), args.into(), *with_ordinality), alias)
            }
            TableFactor::UNNEST {
                alias,
                array_exprs,
                with_ordinality,
                with_offset: false,
                with_offset_alias: None,
            } => {
                let name = Cow::Owned(vec![ast::Ident::new("unnest")].into());
                let args = array_exprs.iter().cloned().map(FunctionArgExpr::Expr);
                let args = args.map(FunctionArg::Unnamed).collect();
                (Self::function(name, args, *with_ordinality), alias)
            }
            other => Self::named(other)?,
        };
        let is_function = matches!(factor, Self::Function(_));
        let alias = alias.as_ref().map(if is_function { Alias::with_types } else { Alias::of });
        Ok((factor, alias.transpose()?))
    }

    fn function(
        name: Cow<'q, ast::ObjectName>,
        args: Cow<'q, [FunctionArg]>,
        is_numbered: bool,
    ) -> Self {
        Self::Function(FunctionItem { name, args, is_numbered })
    }

    fn named(factor: &'q TableFactor) -> SqlResult<(Self, &'q Option<ast::TableAlias>)> {
        #[rustfmt::skip]
        let TableFactor::Table {
            name, alias, args, sample, with_hints, with_ordinality, partitions, version: None,
            json_path: None, index_hints: _,
        } = factor else {
            return Err(SqlError::unsupported("this kind of FROM item"));
        };
        refuse_present(&[
            (!with_hints.iter().all(is_obeyed), "this table hint"),
            (!partitions.is_empty(), "PARTITION after a table"),
            (args.is_none() && *with_ordinality, "WITH ORDINALITY of a table"),
            (args.is_some() && sample.is_some(), "TABLESAMPLE of a function"),
        ])?;
        let factor = match args {
            None => Self::Table(TableItem {
                name,
                is_only: with_hints.iter().any(only::is_mark),
                sample: sample.as_ref().map(Sample::of).transpose()?,
            }),
            Some(ast::TableFunctionArgs { args, settings }) => {
                refuse_present(&[(settings.is_some(), "SETTINGS")])?;
                Self::function(Cow::Borrowed(name), args.into(), *with_ordinality)
            }
        };
        Ok((factor, alias))
    }
}
