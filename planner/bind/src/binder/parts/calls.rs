//! The parts of a call.

use quorate_syntax::lacking::refuse_present;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, FunctionArg, FunctionArgumentClause, FunctionArguments};

/// A call of a function of any kind.
pub struct Call<'q> {
    pub name: &'q ast::ObjectName,
    pub args: &'q [FunctionArg],
    /// A query in the place of the arguments, as in `ARRAY(SELECT …)`.
    pub query: Option<&'q ast::Query>,
    pub is_distinct: bool,
    pub ignores_nulls: bool,
    pub order: &'q [ast::OrderByExpr],
    pub within_group: &'q [ast::OrderByExpr],
    pub filter: Option<&'q ast::Expr>,
    pub over: Option<&'q ast::WindowType>,
}

impl<'q> Call<'q> {
    pub fn of(call: &'q ast::Function) -> SqlResult<Self> {
        #[rustfmt::skip]
        let ast::Function {
            name, args, within_group, filter, over, null_treatment, parameters, uses_odbc_syntax: _,
        } = call;
        refuse_present(&[(
            !matches!(parameters, FunctionArguments::None),
            "a second list of arguments",
        )])?;
        let mut call = Self {
            name,
            args: &[],
            query: None,
            is_distinct: false,
            ignores_nulls: *null_treatment == Some(ast::NullTreatment::IgnoreNulls),
            order: &[],
            within_group,
            filter: filter.as_deref(),
            over: over.as_ref(),
        };
        match args {
            FunctionArguments::None => {}
            FunctionArguments::Subquery(query) => call.query = Some(query),
            FunctionArguments::List(list) => call.take_list(list)?,
        }
        Ok(call)
    }

    fn take_list(&mut self, list: &'q ast::FunctionArgumentList) -> SqlResult<()> {
        let ast::FunctionArgumentList { duplicate_treatment, args, clauses } = list;
        self.args = args;
        self.is_distinct = *duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        for clause in clauses {
            match clause {
                FunctionArgumentClause::OrderBy(order) => self.order = order,
                other => return Err(SqlError::unsupported(format_args!("{other} in a call"))),
            }
        }
        Ok(())
    }

    /// The call if it consists of an unquoted word and its arguments, as `ROW(…)` does.
    pub fn of_keyword(call: &'q ast::Function, word: &str) -> Option<Self> {
        let call = Self::of(call).ok()?;
        let is_word = matches!(call.name.0.as_slice(), [ast::ObjectNamePart::Identifier(name)]
            if name.quote_style.is_none() && name.value.eq_ignore_ascii_case(word));
        (is_word && call.over.is_none() && call.aggregate_clause().is_none()).then_some(call)
    }

    /// Whether the only argument is `*`.
    pub fn has_star(&self) -> bool {
        matches!(self.args, [FunctionArg::Unnamed(ast::FunctionArgExpr::Wildcard)])
    }

    /// The first clause that only an aggregate may have.
    pub fn aggregate_clause(&self) -> Option<&'static str> {
        let clauses = [
            (self.is_distinct, "DISTINCT"),
            (!self.within_group.is_empty(), "WITHIN GROUP"),
            (!self.order.is_empty(), "ORDER BY"),
            (self.filter.is_some(), "FILTER"),
            (self.ignores_nulls, "IGNORE NULLS"),
        ];
        clauses.into_iter().find_map(|(is_present, clause)| is_present.then_some(clause))
    }
}
