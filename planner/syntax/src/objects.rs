//! The names of relations and types in a syntax tree.

use std::ops::ControlFlow;

use sqlparser::ast::{
    self, ArrayElemTypeDef, BinaryOperator, DataType, Expr, Ident, ObjectName, TableFactor, Value,
    VisitMut, VisitorMut,
};

use crate::names::folded;
use crate::{deparse, tokens, walk};

/// What a name refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A table, view, sequence or index.
    Relation,
    /// A type, which may be that of a relation's rows.
    Type,
    /// A function.
    Function,
    /// A collation.
    Collation,
    /// A user's operator: its stored name, its schema and its symbol.
    Operator,
}

/// Shows each name of an object to `each`, which may change its parts. That includes the names in
/// `regclass` and `regtype` literals. A name is not shortened to that of a `WITH` query.
pub fn visit_mut(tree: &mut impl VisitMut, each: &mut dyn FnMut(Kind, &mut Vec<String>)) {
    let _ = walk::visit_mut(tree, &mut Names { each, queries: Vec::new() });
}

struct Names<'f> {
    each: &'f mut dyn FnMut(Kind, &mut Vec<String>),
    /// The names of the `WITH` queries so far.
    queries: Vec<String>,
}

/// A name of these parts.
pub fn name_of(parts: &[String]) -> ObjectName {
    parts.iter().map(|part| Ident::with_quote('"', part)).collect::<Vec<_>>().into()
}

/// The operator of these parts. All but the last one are names.
pub fn operator_of(parts: &[String]) -> BinaryOperator {
    match parts {
        [names @ .., symbol] if !names.is_empty() => {
            let names = names.iter().map(|name| deparse::name(name));
            BinaryOperator::PGCustomBinaryOperator(names.chain([symbol.clone()]).collect())
        }
        _ => BinaryOperator::Custom(parts.concat()),
    }
}

/// The names and the symbol in `OPERATOR(…)`, which sqlparser leaves as they were written.
pub fn parts_of_operator(written: &[String]) -> Vec<String> {
    let plain = |part: &String| match part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
    {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => part.to_lowercase(),
    };
    written.iter().map(plain).collect()
}

impl Names<'_> {
    fn name(&mut self, kind: Kind, name: &mut ObjectName) {
        let before: Vec<String> = name.0.iter().filter_map(|p| p.as_ident()).map(folded).collect();
        let is_query = |parts: &[String], queries: &[String]| {
            kind == Kind::Relation && matches!(parts, [only] if queries.contains(only))
        };
        if !is_query(&before, &self.queries) {
            let mut parts = before.clone();
            (self.each)(kind, &mut parts);
            if parts != before && !is_query(&parts, &self.queries) {
                *name = name_of(&parts);
            }
        }
    }

    fn data_type(&mut self, ty: &mut DataType) {
        match ty {
            DataType::Custom(name, _) => self.name(Kind::Type, name),
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => self.data_type(element),
            _ => {}
        }
    }

    fn literal(&mut self, kind: Kind, text: &mut String) {
        let Ok(all) = tokens::tokenize(text) else { return };
        let word = |token: &sqlparser::tokenizer::TokenWithSpan| match &token.token {
            sqlparser::tokenizer::Token::Word(word) => Some(folded(&word.to_ident(token.span))),
            _ => None,
        };
        let is_dotted = all.iter().skip(1).step_by(2).all(|dot| dot.token.to_string() == ".");
        let parts: Option<Vec<String>> = all.iter().step_by(2).map(word).collect();
        if let Some(before) = parts.filter(|parts| is_dotted && !parts.is_empty()) {
            let mut parts = before.clone();
            (self.each)(kind, &mut parts);
            // The stored name of a sequence can be a keyword without quotes.
            if parts != before || kind == Kind::Relation {
                *text = parts.iter().map(|part| deparse::name(part)).collect::<Vec<_>>().join(".");
            }
        }
    }
}

impl VisitorMut for Names<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<()> {
        if let ast::Statement::Insert(insert) = statement
            && let ast::TableObject::TableName(name) = &mut insert.table
        {
            self.name(Kind::Relation, name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let named = query.with.iter().flat_map(|with| &with.cte_tables);
        self.queries.extend(named.map(|query| folded(&query.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.name(Kind::Relation, name),
            TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
                self.name(Kind::Function, name);
                let columns = alias.iter_mut().flat_map(|alias| &mut alias.columns);
                columns.flat_map(|column| &mut column.data_type).for_each(|ty| self.data_type(ty));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => self.name(Kind::Function, &mut call.name),
            Expr::BinaryOp { op, .. }
            | Expr::AnyOp { compare_op: op, .. }
            | Expr::AllOp { compare_op: op, .. } => {
                if let BinaryOperator::PGCustomBinaryOperator(written) = op
                    && written.len() == 3
                {
                    let mut parts = parts_of_operator(written);
                    (self.each)(Kind::Operator, &mut parts);
                    *op = operator_of(&parts);
                }
            }
            Expr::Collate { collation, .. } => self.name(Kind::Collation, collation),
            Expr::Cast { expr, data_type, .. } => {
                let kind = match data_type.to_string().to_lowercase().as_str() {
                    "regclass" => Some(Kind::Relation),
                    "regtype" => Some(Kind::Type),
                    _ => None,
                };
                if let (Some(kind), Expr::Value(value)) = (kind, &mut **expr)
                    && let Value::SingleQuotedString(text) = &mut value.value
                {
                    self.literal(kind, text);
                }
                self.data_type(data_type);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
