//! Calls as DataFusion takes them: every argument in its place, whatever it was called by.

use quorate_syntax::names::folded;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr};

/// Functions whose arguments have names, and what stands for one that is left out.
const PARAMETERS: &[(&str, &[&str], Option<&str>)] = &[
    ("make_interval", &["years", "months", "weeks", "days", "hours", "mins", "secs"], Some("0")),
    ("make_date", &["year", "month", "day"], None),
    ("make_timestamp", &["year", "month", "mday", "hour", "min", "sec"], None),
    ("make_timestamptz", &["year", "month", "mday", "hour", "min", "sec", "timezone"], None),
];

/// Puts the arguments of a call in order.
pub(super) fn in_places(expr: &mut Expr) -> SqlResult<()> {
    let Expr::Function(call) = expr else { return Ok(()) };
    let name = call.name.to_string().to_lowercase();
    if !call.within_group.is_empty() && (name.ends_with("rank") || name == "cume_dist") {
        return Err(SqlError::unsupported(format_args!("{name} WITHIN GROUP")));
    }
    let known = PARAMETERS.iter().find(|(function, ..)| *function == name);
    if let (Some((name, names, default)), ast::FunctionArguments::List(list)) =
        (known, &mut call.args)
    {
        list.args = in_order(name, std::mem::take(&mut list.args), names, *default)?;
    }
    Ok(())
}

/// `name := value` is an expression to sqlparser.
fn with_name(arg: FunctionArg) -> FunctionArg {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::BinaryOp {
            left,
            op: ast::BinaryOperator::Assignment,
            right,
        })) => match *left {
            Expr::Identifier(name) => FunctionArg::Named {
                name,
                arg: FunctionArgExpr::Expr(*right),
                operator: ast::FunctionArgOperator::Assignment,
            },
            left => FunctionArg::Unnamed(FunctionArgExpr::Expr(left)),
        },
        arg => arg,
    }
}

fn in_order(
    function: &str,
    args: Vec<FunctionArg>,
    names: &[&str],
    default: Option<&str>,
) -> SqlResult<Vec<FunctionArg>> {
    let undefined = || {
        let message = format!("function {function} does not exist with these arguments");
        SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
    };
    let mut places: Vec<Option<FunctionArgExpr>> = vec![None; names.len()];
    let mut named = false;
    for (i, arg) in args.into_iter().enumerate() {
        let (place, value) = match with_name(arg) {
            FunctionArg::Named { name, arg, .. } => {
                named = true;
                let name = folded(&name);
                (names.iter().position(|n| *n == name), arg)
            }
            FunctionArg::Unnamed(_) if named => {
                return Err(SqlError::syntax("positional argument cannot follow named argument"));
            }
            FunctionArg::Unnamed(value) => (Some(i), value),
            FunctionArg::ExprNamed { .. } => return Err(undefined()),
        };
        let place = place.and_then(|i| places.get_mut(i)).ok_or_else(undefined)?;
        if place.replace(value).is_some() {
            return Err(undefined());
        }
    }
    // What is left out at the end is another way to call it.
    let given = places.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
    if default.is_none() {
        places.truncate(given);
    }
    let number = |n: &str| FunctionArgExpr::Expr(Expr::value(ast::Value::Number(n.into(), false)));
    let filled = places.into_iter().map(|place| {
        let value = place.or_else(|| default.map(number)).ok_or_else(undefined)?;
        Ok(FunctionArg::Unnamed(value))
    });
    filled.collect()
}

#[cfg(test)]
mod tests {
    use crate::parse::Trees as _;
    use quorate_bind::parse;
    use quorate_types::error::SqlState;

    #[test]
    fn arguments_go_to_their_places() {
        let plain = |sql: &str| {
            let parsed = parse(sql).expect("tokens").remove(0).parse_literal();
            parsed.map(|parsed| parsed.statement.to_string())
        };
        for (sql, same) in [
            ("SELECT make_interval(days => 3)", "SELECT make_interval(0, 0, 0, 3, 0, 0, 0)"),
            ("SELECT make_interval(1, secs := 2)", "SELECT make_interval(1, 0, 0, 0, 0, 0, 2)"),
            ("SELECT make_date(day => 3, year => 1, month => 2)", "SELECT make_date(1, 2, 3)"),
        ] {
            assert_eq!(plain(sql).expect(sql), same);
        }
        for (sql, state) in [
            ("SELECT make_interval(day => 3)", SqlState::UNDEFINED_FUNCTION),
            ("SELECT make_date(year => 1, 2, 3)", SqlState::SYNTAX_ERROR),
        ] {
            assert_eq!(plain(sql).expect_err(sql).sqlstate, state);
        }
    }
}
