//! Expressions that the catalog keeps as SQL text, and the columns they name.

pub mod texts;

use std::ops::ControlFlow;

use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
pub use quorate_syntax::print::quoted;
use quorate_syntax::tokens::{parser_error, tokenize};
use quorate_syntax::walk;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    Value, ValueWithSpan,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Parses a stored expression.
pub fn parse(sql: &str) -> SqlResult<Expr> {
    quorate_syntax::tree::expression(sql)
}

/// The text of an expression as it is stored.
pub fn printed(expr: &Expr) -> String {
    deparse::expression(expr, Brackets::All)
}

/// The construct that attaches settings to a stored expression.
pub const WITH_SETTINGS: &str = "with_settings";

/// The expression within a [`WITH_SETTINGS`], and its assignments.
pub fn with_settings_parts(expr: &Expr) -> Option<(&Expr, Vec<&str>)> {
    let Expr::Function(call) = deparse::unnested(expr) else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    let mut args = list.args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    let inner =
        args.next()?.filter(|_| call.name.to_string().eq_ignore_ascii_case(WITH_SETTINGS))?;
    let assignments = args.map(|arg| match arg? {
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => Some(&**text),
        _ => None,
    });
    Some((inner, assignments.collect::<Option<_>>()?))
}

/// The column that an expression is.
fn column(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}

/// The texts of the operands, if an expression adds a constant interval to a column.
pub fn column_plus(expr: &Expr) -> Option<(String, String)> {
    let Expr::BinaryOp { left, op: BinaryOperator::Plus, right } = deparse::unnested(expr) else {
        return None;
    };
    let interval = printed(right);
    let is_constant = columns_in(right).is_empty() && interval.ends_with("'::interval");
    Some((quoted(&column(left).filter(|_| is_constant)?), interval))
}

/// The form in a call of `normalize`, such as `NFC`.
fn normal_form(expr: &Expr) -> Option<&Expr> {
    let Expr::Function(call) = expr else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    let [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(form @ Expr::Identifier(word)))] =
        &list.args[..]
    else {
        return None;
    };
    let is_form = ["nfc", "nfd", "nfkc", "nfkd"].contains(&&*folded(word));
    let name = call.name.0.last()?.as_ident()?;
    (is_form && folded(name) == "normalize").then_some(form)
}

/// The addresses of the names in an expression that are no columns: the fields, as `x` in `(p).x`,
/// and the keywords that stand for arguments.
fn other_names_in(expr: &Expr) -> Vec<*const Expr> {
    let mut found = Vec::new();
    let _ = walk::expressions(expr, |part| {
        found.extend(normal_form(part).map(std::ptr::from_ref));
        if let Expr::CompoundFieldAccess { access_chain, root } = part
            && !matches!(**root, Expr::Identifier(_))
        {
            found.extend(access_chain.iter().filter_map(|access| match access {
                AccessExpr::Dot(field) => Some(std::ptr::from_ref(field)),
                AccessExpr::Subscript(_) => None,
            }));
        }
        ControlFlow::<()>::Continue(())
    });
    found
}

/// The columns that an expression names, each once.
pub fn columns_in(expr: &Expr) -> Vec<String> {
    let mut found = Vec::new();
    let others = other_names_in(expr);
    let _ = walk::expressions(expr, |part| {
        if let Some(name) = column(part).filter(|name| !found.contains(name))
            && !others.contains(&std::ptr::from_ref(part))
        {
            found.push(name);
        }
        ControlFlow::<()>::Continue(())
    });
    found
}

/// The columns that SQL text names, each once.
pub fn columns_of(sql: &str) -> Vec<String> {
    parse(sql).map(|expr| columns_in(&expr)).unwrap_or_default()
}

/// The expression with another name for a column.
pub fn with_column_renamed(sql: &str, from: &str, to: &str) -> SqlResult<String> {
    with_columns_renamed(sql, |name| (name == from).then(|| to.to_owned()))
}

/// The expression with other names for the columns for which `new` has one.
pub fn with_columns_renamed(sql: &str, new: impl Fn(&str) -> Option<String>) -> SqlResult<String> {
    let mut expr = parse(sql)?;
    rename_columns(&mut expr, |name| new(name).map(|to| Ident::with_quote('"', to)));
    Ok(printed(&expr))
}

/// Renames the columns for which `new` has a name.
pub fn rename_columns(expr: &mut Expr, new: impl Fn(&str) -> Option<Ident>) {
    let others = other_names_in(expr);
    let _ = walk::expressions_mut(expr, |part| {
        if let Some(to) = column(part).and_then(|name| new(&name))
            && !others.contains(&std::ptr::from_ref(part))
        {
            *part = Expr::Identifier(to);
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The expression with untyped literals, and with `IN` for `= ANY` of a list of them. Such a text
/// may still have a meaning after the type of a column has changed.
pub fn loosened(sql: &str) -> SqlResult<String> {
    let mut whole = parse(sql)?;
    let items = |mut array: &Expr| {
        while let Expr::Cast { expr, .. } | Expr::Nested(expr) = array {
            array = expr;
        }
        if let Expr::Array(array) = array { Some(array.elem.clone()) } else { None }
    };
    let _ = walk::expressions_mut(&mut whole, |part| {
        let negated = matches!(part, Expr::AllOp { .. });
        match part {
            Expr::Cast { expr, .. } if matches!(**expr, Expr::Value(_)) => *part = (**expr).clone(),
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
            | Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right }
                if let Some(list) = items(right) =>
            {
                *part = Expr::InList { expr: left.clone(), list, negated };
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(printed(&whole))
}

/// Renames the sequences that an expression calls, as in `nextval('s')`.
pub fn rename_sequences(expr: &mut Expr, rename: impl Fn(&str) -> Option<String>) {
    let _ = walk::expressions_mut(expr, |part| {
        let Expr::Function(call) = part else { return ControlFlow::<()>::Continue(()) };
        let name = call.name.to_string().to_lowercase();
        if ["nextval", "currval", "setval"].contains(&name.trim_start_matches("pg_catalog."))
            && let FunctionArguments::List(list) = &mut call.args
            && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(of))) = list.args.first_mut()
        {
            let of = match of {
                Expr::Cast { expr, .. } => expr.as_mut(),
                of => of,
            };
            if let Expr::Value(value) = of
                && let Value::SingleQuotedString(text) = &mut value.value
                && let Some(name) = rename(text)
            {
                *text = name;
            }
        }
        ControlFlow::Continue(())
    });
}

/// A quick test before parsing: `false` if SQL text cannot contain this name or literal.
pub fn may_contain(sql: &str, value: &str) -> bool {
    let sql = sql.to_lowercase();
    value.to_lowercase().split(['\'', '"']).all(|piece| sql.contains(piece))
}

/// Whether SQL text has an object's name as a word or in a string. This needs no catalog, so it may
/// also be true for a column of that name, or an object in another schema.
pub fn mentions(sql: &str, object: &QualifiedName) -> bool {
    let name = object.local();
    let is_name = |token: TokenWithSpan| match token.token {
        Token::Word(word) => folded(&word.to_ident(token.span)) == name,
        Token::SingleQuotedString(text) => {
            parts_of_name(&text).is_ok_and(|parts| parts.last().is_some_and(|last| last == name))
        }
        _ => false,
    };
    may_contain(sql, name) && tokenize(sql).is_ok_and(|tokens| tokens.into_iter().any(is_name))
}

/// The parts of the name that SQL text has.
///
/// # Errors
/// `42601`
pub fn parts_of_name(text: &str) -> SqlResult<Vec<String>> {
    let name = Parser::new(&Postgres)
        .try_with_sql(text)
        .map_err(parser_error)?
        .parse_object_name(false)
        .map_err(parser_error)?;
    Ok(name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect())
}
