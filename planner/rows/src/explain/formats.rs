//! The nodes that `EXPLAIN` shows, and their four formats.

use std::fmt::Write as _;

use quorate_types::json::write_string;

use super::{Format, Options};
use crate::actual::Counts;
use crate::plan::Cost;

/// The value of a property.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Text(String),
    /// A number or a truth value, as it is written.
    Plain(String),
    List(Vec<String>),
    Group(Properties),
    /// Groups, each with its name in XML.
    Groups(&'static str, Vec<Properties>),
}

pub(super) type Properties = Vec<(&'static str, Value)>;

impl Value {
    pub fn count(count: u64) -> Self {
        Self::Plain(count.to_string())
    }

    pub fn millis(micros: f64) -> Self {
        Self::Plain(format!("{:.3}", micros / 1000.0))
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// A node of the output.
#[derive(Debug, Default)]
pub(super) struct Item {
    /// The node's type, and its name in the text format.
    pub kind: &'static str,
    pub title: String,
    /// The properties that the title states.
    pub identity: Properties,
    /// The properties that have lines of their own.
    pub details: Properties,
    /// The name of a plan that is not an input: `SubPlan 1`.
    pub label: Option<String>,
    pub cost: Cost,
    pub rows: f64,
    pub width: u64,
    pub counts: Counts,
    pub children: Vec<Item>,
}

impl Item {
    pub fn new(kind: &'static str) -> Self {
        Self { kind, title: kind.to_owned(), ..Self::default() }
    }

    /// A sum over all loops as the average of one.
    pub fn per_loop(&self, sum: u64) -> Value {
        Value::Plain(format!("{:.0}", sum as f64 / self.counts.loops.max(1) as f64))
    }

    fn estimates(&self) -> [(&'static str, Value); 4] {
        let Cost { once, startup, total } = self.cost;
        [
            ("Startup Cost", Value::Plain(format!("{:.2}", once + startup))),
            ("Total Cost", Value::Plain(format!("{:.2}", once + total.max(startup)))),
            ("Plan Rows", Value::Plain(format!("{:.0}", self.rows.max(1.0)))),
            ("Plan Width", Value::count(self.width)),
        ]
    }

    fn actuals(&self) -> [(&'static str, Value); 4] {
        let Counts { loops, rows, first_us, total_us, .. } = self.counts;
        let time = |micros: i64| Value::millis(micros as f64 / loops.max(1) as f64);
        [
            ("Actual Startup Time", time(first_us)),
            ("Actual Total Time", time(total_us)),
            ("Actual Rows", self.per_loop(rows)),
            ("Actual Loops", Value::count(loops)),
        ]
    }

    #[recursive::recursive]
    fn properties(&self, options: Options, relationship: Option<&str>) -> Properties {
        let mut all = vec![("Node Type", self.kind.into())];
        all.extend(relationship.map(|name| ("Parent Relationship", name.into())));
        all.extend(self.label.as_deref().map(|label| ("Subplan Name", label.into())));
        all.extend(
            ["Parallel Aware", "Async Capable"].map(|name| (name, Value::Plain(false.to_string()))),
        );
        all.extend(self.identity.iter().cloned());
        all.extend(self.estimates().into_iter().filter(|_| options.costs));
        all.extend(
            self.actuals()
                .into_iter()
                .skip(if options.timing { 0 } else { 2 })
                .filter(|_| options.analyze),
        );
        all.extend(self.details.iter().cloned());
        let has_members =
            self.kind.ends_with("Append") || matches!(self.kind, "BitmapAnd" | "BitmapOr");
        let mut inputs = ["Outer"].into_iter().chain(std::iter::repeat("Inner"));
        let child = |item: &Self| {
            let relationship = match &item.label {
                Some(label) if label.starts_with("SubPlan") => Some("SubPlan"),
                Some(_) => Some("InitPlan"),
                None if has_members => Some("Member"),
                None => inputs.next(),
            };
            item.properties(options, relationship)
        };
        let children: Vec<Properties> = self.children.iter().map(child).collect();
        all.extend((!children.is_empty()).then_some(("Plans", Value::Groups("Plan", children))));
        all
    }

    #[recursive::recursive]
    fn write_text(&self, options: Options, mut indent: usize, lines: &mut Vec<String>) {
        if let Some(label) = &self.label {
            lines.push(format!("{:indent$}{label}", ""));
            indent += 2;
        }
        let arrow = if lines.is_empty() { "" } else { "->  " };
        let mut line = format!("{:indent$}{arrow}{}", "", self.title);
        if options.costs {
            let [startup, total, rows, width] =
                self.estimates().map(|property| text_of(&property.1));
            let _ = write!(line, "  (cost={startup}..{total} rows={rows} width={width})");
        }
        let [first, total, rows, loops] = self.actuals().map(|property| text_of(&property.1));
        let _ = match options.analyze {
            false => Ok(()),
            true if self.counts.loops == 0 => write!(line, " (never executed)"),
            true if options.timing => {
                write!(line, " (actual time={first}..{total} rows={rows} loops={loops})")
            }
            true => write!(line, " (actual rows={rows} loops={loops})"),
        };
        lines.push(line);
        indent += arrow.len() + 2;
        for (name, value) in &self.details {
            if !matches!(value, Value::Plain(text) if text == "0") {
                lines.push(format!("{:indent$}{name}: {}", "", text_of(value)));
            }
        }
        self.children.iter().for_each(|item| item.write_text(options, indent, lines));
    }
}

fn text_of(value: &Value) -> String {
    match value {
        Value::Text(text) | Value::Plain(text) => text.clone(),
        Value::List(all) => all.join(", "),
        Value::Group(all) => {
            let pair = |(name, value): &(&str, Value)| {
                format!("{}={}", name.to_lowercase().replace(' ', "_"), text_of(value))
            };
            all.iter().map(pair).collect::<Vec<_>>().join(", ")
        }
        Value::Groups(..) => String::new(),
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    write_string(text, &mut out);
    out
}

#[recursive::recursive]
fn write_json(value: &Value, indent: usize, out: &mut String) {
    match value {
        Value::Text(text) => write_string(text, out),
        Value::Plain(text) => out.push_str(text),
        Value::List(all) => {
            let _ = write!(
                out,
                "[{}]",
                all.iter().map(|item| quoted(item)).collect::<Vec<_>>().join(", ")
            );
        }
        Value::Group(all) => write_object(all, indent, out),
        Value::Groups(_, all) => {
            for (place, group) in all.iter().enumerate() {
                let _ = write!(out, "{}\n{:indent$}  ", if place == 0 { '[' } else { ',' }, "");
                write_object(group, indent + 2, out);
            }
            let _ = write!(out, "\n{:indent$}]", "");
        }
    }
}

fn write_object(all: &Properties, indent: usize, out: &mut String) {
    for (place, (name, value)) in all.iter().enumerate() {
        let _ = write!(out, "{}\n{:indent$}  \"{name}\": ", if place == 0 { '{' } else { ',' }, "");
        write_json(value, indent + 2, out);
    }
    let _ = write!(out, "\n{:indent$}}}", "");
}

#[recursive::recursive]
fn write_yaml(value: &Value, indent: usize, out: &mut String) {
    let mapping = |all: &Properties, first: &str, out: &mut String| {
        for (place, (name, value)) in all.iter().enumerate() {
            let _ = write!(
                out,
                "\n{:indent$}{:2$}{name}: ",
                "",
                if place == 0 { first } else { "" },
                first.len()
            );
            write_yaml(value, indent + first.len() + 2, out);
        }
    };
    match value {
        Value::Text(_) | Value::Plain(_) => write_json(value, 0, out),
        Value::List(all) => {
            out.extend(all.iter().map(|item| format!("\n{:indent$}- {}", "", quoted(item))))
        }
        Value::Group(all) => mapping(all, "", out),
        Value::Groups(_, all) => all.iter().for_each(|group| mapping(group, "- ", out)),
    }
}

#[recursive::recursive]
fn write_xml(name: &str, value: &Value, indent: usize, out: &mut String) {
    let tag = name.replace(' ', "-");
    let _ = write!(out, "\n{:indent$}<{tag}>", "");
    match value {
        Value::Text(text) | Value::Plain(text) => {
            let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            let _ = write!(out, "{escaped}</{tag}>");
            return;
        }
        Value::List(all) => {
            all.iter().for_each(|item| write_xml("Item", &item.as_str().into(), indent + 2, out))
        }
        Value::Group(all) => {
            all.iter().for_each(|(name, value)| write_xml(name, value, indent + 2, out))
        }
        Value::Groups(name, all) => {
            all.iter()
                .for_each(|group| write_xml(name, &Value::Group(group.clone()), indent + 2, out));
        }
    }
    let _ = write!(out, "\n{:indent$}</{tag}>", "");
}

/// The rows of the output.
pub(super) fn write(
    plan: &Item,
    totals: &[(&'static str, Value)],
    options: Options,
) -> Vec<String> {
    let whole = || [&[("Plan", Value::Group(plan.properties(options, None)))], totals].concat();
    let (mut lines, mut out) = (Vec::new(), String::new());
    match options.format {
        Format::Text => {
            plan.write_text(options, 0, &mut lines);
            let unit = |name: &str| if name.ends_with("Time") { " ms" } else { "" };
            lines.extend(
                totals
                    .iter()
                    .map(|(name, value)| format!("{name}: {}{}", text_of(value), unit(name))),
            );
            return lines;
        }
        Format::Json => write_json(&Value::Groups("Query", vec![whole()]), 0, &mut out),
        Format::Yaml => write_yaml(&Value::Groups("Query", vec![whole()]), 0, &mut out),
        Format::Xml => {
            out.push_str("<explain xmlns=\"http://www.postgresql.org/2009/explain\">");
            write_xml("Query", &Value::Group(whole()), 2, &mut out);
            out.push_str("\n</explain>");
        }
    }
    vec![out.trim_start().to_owned()]
}
