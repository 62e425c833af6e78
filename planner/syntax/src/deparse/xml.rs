//! Prints the calls of [`standard_xml`](crate::standard_xml) as the constructs that they are.

use sqlparser::ast::{DataType, Expr, Value};

use super::expr::Binding;
use super::json::constant;
use super::{Printer, name, unnested};
use crate::standard_json::built_in_call;
use crate::standard_xml::{IS_DOCUMENT, PREFIX, unescaped_name};

fn text(expr: &Expr) -> Option<&str> {
    if let Value::SingleQuotedString(text) = constant(expr)? { Some(text) } else { None }
}

fn identifier(expr: &Expr) -> String {
    name(&unescaped_name(text(expr).unwrap_or_default()))
}

fn option(expr: &Expr) -> &'static str {
    if constant(expr) == Some(&Value::Boolean(true)) { "DOCUMENT " } else { "CONTENT " }
}

impl Printer {
    fn named_values(&mut self, all: &[&Expr]) {
        self.list(all.chunks_exact(2), |out, pair| {
            out.expr(pair[1]);
            out.push(&format!(" AS {}", identifier(pair[0])));
        });
    }

    fn further(&mut self, values: &[&Expr]) {
        for value in values {
            self.push(", ");
            self.expr(value);
        }
    }

    fn element(&mut self, tag: &Expr, count: &Expr, rest: &[&Expr]) -> Option<()> {
        let Value::Number(count, _) = constant(count)? else { return None };
        let (attributes, content) =
            rest.split_at_checked(count.parse::<usize>().ok()?.checked_mul(2)?)?;
        self.push(&format!("XMLELEMENT(NAME {}", identifier(tag)));
        if !attributes.is_empty() {
            self.push(", XMLATTRIBUTES");
            self.bracketed(true, |out| out.named_values(attributes));
        }
        self.further(content);
        Some(())
    }

    fn serialized(&mut self, call: &Expr, ty: &DataType) -> Option<()> {
        let (function, args) = built_in_call(unnested(call))?;
        let (Some("xmlserialize"), [value, kind]) = (function.strip_prefix(PREFIX), &args[..])
        else {
            return None;
        };
        self.push(&format!("XMLSERIALIZE({}", option(kind)));
        self.expr(value);
        self.push(" AS ");
        self.data_type(ty);
        self.push(")");
        Some(())
    }

    /// Prints an expression if it is a construct.
    pub(super) fn standard_xml(&mut self, expr: &Expr) -> Option<()> {
        if let Expr::Cast { expr, data_type, .. } = expr {
            return self.serialized(expr, data_type);
        }
        let (function, args) = built_in_call(expr)?;
        match (function.strip_prefix(PREFIX).unwrap_or(&function), &args[..]) {
            ("xmlelement", [tag, count, rest @ ..]) => self.element(tag, count, rest)?,
            ("xmlforest", all) => {
                self.push("XMLFOREST(");
                self.named_values(all);
            }
            ("xmlparse", [value, kind]) => {
                self.push(&format!("XMLPARSE({}", option(kind)));
                self.expr(value);
                self.push(" STRIP WHITESPACE");
            }
            ("xmlpi", [target, data @ ..]) => {
                self.push(&format!("XMLPI(NAME {}", identifier(target)));
                self.further(data);
            }
            ("xmlroot", [value, version, standalone]) => {
                self.push("XMLROOT(");
                self.expr(value);
                self.push(", VERSION ");
                if constant(version) == Some(&Value::Null) {
                    self.push("NO VALUE")
                } else {
                    self.expr(version)
                }
                let words =
                    text(standalone).filter(|words| ["YES", "NO", "NO VALUE"].contains(words));
                words.into_iter().for_each(|words| self.push(&format!(", STANDALONE {words}")));
            }
            ("xmlexists", [path, value]) => {
                self.push("XMLEXISTS(");
                self.bracketed(true, |out| out.expr(path));
                self.push(" PASSING ");
                self.bracketed(true, |out| out.expr(value));
            }
            (IS_DOCUMENT, [value]) => {
                self.push("(");
                self.operand(value, Binding::Whole);
                self.push(" IS DOCUMENT");
            }
            _ => return None,
        }
        self.push(")");
        Some(())
    }
}
