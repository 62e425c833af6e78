//! Names: identifiers as they are looked up, names of result columns as PostgreSQL gives them, and
//! names that several parts of the planner must agree on.

use sqlparser::ast::{self, Expr as SqlExpr, Ident, SelectItem, SetExpr};

/// The function that reports the outcome of a commit token.
pub const TXN_STATUS: &str = "txn_status";

/// What PostgreSQL calls a result column of an expression without alias.
pub fn column_name(expr: &SqlExpr) -> String {
    figured(expr).map_or_else(|| "?column?".to_owned(), |(name, _)| name)
}

/// The name that an expression gives to its column, and whether it is kept within a cast or a CASE
/// (PostgreSQL's `FigureColnameInternal`).
fn figured(expr: &SqlExpr) -> Option<(String, bool)> {
    let strong = |name: &str| Some((name.to_owned(), true));
    match expr {
        SqlExpr::Identifier(ident) => Some((folded(ident), true)),
        SqlExpr::CompoundIdentifier(idents) => idents.last().map(|ident| (folded(ident), true)),
        SqlExpr::Function(call) => {
            let last = call.name.0.last().and_then(|part| part.as_ident());
            last.map(|ident| (folded(ident).trim_start_matches("pg_standard_").to_owned(), true))
        }
        SqlExpr::Cast { expr, data_type, .. } => match figured(expr) {
            Some((name, true)) => Some((name, true)),
            _ => Some((type_name(data_type), false)),
        },
        SqlExpr::TypedString(typed) => Some((type_name(&typed.data_type), false)),
        SqlExpr::Interval(_) => Some(("interval".into(), false)),
        SqlExpr::Nested(inner) => figured(inner),
        SqlExpr::Collate { expr, .. } => figured(expr),
        SqlExpr::Case { else_result, .. } => match else_result.as_deref().and_then(figured) {
            Some((name, true)) => Some((name, true)),
            _ => Some(("case".into(), false)),
        },
        SqlExpr::Exists { negated: false, .. } => strong("exists"),
        SqlExpr::BinaryOp { op: ast::BinaryOperator::Overlaps, .. } => strong("overlaps"),
        SqlExpr::Array(_) => strong("array"),
        SqlExpr::Tuple(_) => strong("row"),
        SqlExpr::Extract { .. } => strong("extract"),
        SqlExpr::Substring { shorthand: true, .. } => strong("substr"),
        SqlExpr::Substring { .. } => strong("substring"),
        SqlExpr::Trim { trim_where, .. } => strong(match trim_where {
            Some(ast::TrimWhereField::Leading) => "ltrim",
            Some(ast::TrimWhereField::Trailing) => "rtrim",
            Some(ast::TrimWhereField::Both) | None => "btrim",
        }),
        SqlExpr::Position { .. } => strong("position"),
        SqlExpr::Ceil { .. } => strong("ceil"),
        SqlExpr::Floor { .. } => strong("floor"),
        SqlExpr::Overlay { .. } => strong("overlay"),
        SqlExpr::AtTimeZone { .. } => strong("timezone"),
        SqlExpr::Subquery(query) => Some((first_column_name(&query.body), true)),
        SqlExpr::CompoundFieldAccess { root, access_chain } => match access_chain
            .iter()
            .rfind(|part| matches!(part, ast::AccessExpr::Dot(_)))
        {
            None => figured(root),
            Some(ast::AccessExpr::Dot(SqlExpr::Identifier(field))) => Some((folded(field), true)),
            _ => None,
        },
        _ => None,
    }
}

fn first_column_name(body: &SetExpr) -> String {
    let first = match body {
        SetExpr::Select(select) => select.projection.first(),
        SetExpr::SetOperation { left, .. } => return first_column_name(left),
        SetExpr::Query(query) => return first_column_name(&query.body),
        SetExpr::Values(_) => return "column1".into(),
        _ => None,
    };
    match first {
        Some(SelectItem::UnnamedExpr(expr)) => column_name(expr),
        Some(SelectItem::ExprWithAlias { alias, .. }) => folded(alias),
        _ => "?column?".into(),
    }
}

fn type_name(ty: &ast::DataType) -> String {
    // An array's column is called like its elements.
    if let ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) = ty {
        return type_name(element);
    }
    if let ast::DataType::Custom(name, _) = ty
        && let Some(last) = name.0.last().and_then(|part| part.as_ident())
        && (name.0.len() > 1 || last.quote_style.is_some())
    {
        return folded(last);
    }
    let text = ty.to_string().to_lowercase();
    let bare = text.split('(').next().unwrap_or(&text).trim().to_owned();
    quorate_types::PgType::by_name(&bare).map_or(bare, |ty| ty.typname().to_owned())
}

/// An identifier as it is looked up: in lower case unless quoted.
pub fn folded(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// Whether an expression is `t.*` or `(row).*`.
pub fn is_star(expr: &SqlExpr) -> bool {
    match expr {
        SqlExpr::CompoundFieldAccess { access_chain, .. } => {
            let Some(ast::AccessExpr::Dot(last)) = access_chain.last() else { return false };
            matches!(last, SqlExpr::Identifier(name) if name.value == "*")
        }
        other => matches!(other, SqlExpr::QualifiedWildcard(..)),
    }
}
