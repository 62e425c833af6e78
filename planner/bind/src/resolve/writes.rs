//! The stored form of a write in a routine's body: its text, with the schemas of all objects and
//! with numbers for the routine's inputs. Columns keep the names that were written.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use quorate_catalog::names::Names;
use quorate_catalog::{CatalogSnapshot, ObjectId, object_name};
use quorate_syntax::deparse::{self, unnested};
use quorate_syntax::offsets::byte_at;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::PgType;
use sqlparser::ast::{self, DataType, Expr, Ident, Statement, TableFactor, Visitor};
use sqlparser::tokenizer::Span;

use super::constants;
use crate::binder::{At, Notes, has_moment};
use crate::places::{at_expr, at_factor, at_name, name_parts};

/// Collects the parts of a text that are replaced.
struct Edits<'a> {
    notes: &'a Notes,
    names: Names<'a>,
    /// The catalog whose names are written.
    renamed: &'a CatalogSnapshot,
    /// Each new text with the end of the old one, by its start.
    all: BTreeMap<usize, (usize, String)>,
}

fn bytes_of(first: Span, last: Span) -> Range<usize> {
    byte_at(first.start)..byte_at(last.end)
}

fn bytes_of_name<'n>(parts: impl Iterator<Item = &'n Ident> + Clone) -> Option<Range<usize>> {
    Some(bytes_of(parts.clone().next()?.span, parts.last()?.span))
}

impl Edits<'_> {
    fn replace(&mut self, bytes: Option<Range<usize>>, text: String) {
        if let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) {
            self.all.entry(bytes.start).or_insert((bytes.end, text));
        }
    }

    fn replace_name(&mut self, name: &ast::ObjectName, text: Option<String>) {
        let bytes = bytes_of_name(name.0.iter().filter_map(|part| part.as_ident()));
        text.into_iter().for_each(|text| self.replace(bytes.clone(), text));
    }

    fn name_sql(&self, id: ObjectId) -> Option<String> {
        Some(self.renamed.name_by_id(id)?.sql_with_schema())
    }

    /// The relation of a name that the binder takes no note of.
    fn target(&self, name: &ast::ObjectName) -> Option<ObjectId> {
        self.names.catalog()?.id_of_relation(&object_name(name, self.names).ok()?)
    }

    /// A renamed relation keeps its earlier name as an alias, because columns may have that.
    fn relation(&mut self, name: &ast::ObjectName, id: Option<ObjectId>, has_alias: bool) {
        let text = id.and_then(|id| {
            let written = name_parts(name).pop()?;
            let full = self.name_sql(id)?;
            Some(match has_alias || written == self.renamed.name_by_id(id)?.local() {
                true => full,
                false => format!("{full} AS {}", deparse::name(&written)),
            })
        });
        self.replace_name(name, text);
    }

    fn routine(&mut self, name: &ast::ObjectName) {
        let id = self.notes.routines.get(&at_name(name));
        let def = id.and_then(|id| self.renamed.routine_by_id(*id));
        let parts = def.map(|def| def.stored_name().map(|part| deparse::name(&part)));
        self.replace_name(name, parts.map(|parts| parts.join(".")));
    }

    /// The name of a type or of a collation.
    fn user_type(&mut self, name: &ast::ObjectName) {
        let id = self.notes.user_types.get(&at_name(name));
        self.replace_name(name, id.and_then(|id| self.name_sql(*id)));
    }

    fn data_type(&mut self, ty: &DataType) {
        match ty {
            DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => {
                self.data_type(element);
            }
            DataType::Custom(name, _) => self.user_type(name),
            _ => {}
        }
    }

    /// A literal that names an object, the label of an enumerated type, or a time such as `today`.
    fn literal(&mut self, written: &ast::ValueWithSpan, is_cast: bool) {
        let noted = self.notes.literals.get(&At(written.span.start.line));
        let Some(constant) = noted.and_then(Option::as_ref) else { return };
        let cast = match constant.ty {
            PgType::RegClass if !is_cast => "::regclass",
            ty if constants::names_object(ty) || matches!(ty, PgType::Enum(_)) => "",
            ty if written.value.clone().into_string().is_some_and(|s| has_moment(&s, ty)) => "",
            _ => return,
        };
        if let Some(value) = constants::value_of(constant, self.renamed) {
            self.replace(Some(bytes_of(written.span, written.span)), value.to_sql() + cast);
        }
    }

    fn input(&mut self, expr: &Expr, parts: &[Ident]) {
        if let Some(input) = self.notes.inputs.get(&at_expr(expr)) {
            self.replace(bytes_of_name(parts.iter()), format!("${}", input + 1));
        }
    }
}

impl Visitor for Edits<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        if let Statement::Insert(insert) = statement
            && let ast::TableObject::TableName(name) = &insert.table
        {
            self.relation(name, self.target(name), insert.table_alias.is_some());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let note = self.notes.items.iter().find(|note| note.at == at_factor(factor));
                let id = note.map_or_else(|| self.target(name), |note| note.relation);
                self.relation(name, id, alias.is_some());
            }
            TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
                self.routine(name);
                let columns = alias.iter().flat_map(|alias| &alias.columns);
                columns.flat_map(|column| &column.data_type).for_each(|ty| self.data_type(ty));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) => self.input(expr, std::slice::from_ref(name)),
            Expr::CompoundIdentifier(parts) => self.input(expr, parts),
            Expr::Function(call) => self.routine(&call.name),
            Expr::Collate { collation, .. } => self.user_type(collation),
            Expr::Value(value) => self.literal(value, false),
            Expr::TypedString(typed) => {
                self.literal(&typed.value, true);
                self.data_type(&typed.data_type);
            }
            Expr::Cast { expr, data_type, .. } => {
                if let Expr::Value(value) = unnested(expr) {
                    self.literal(value, true);
                }
                self.data_type(data_type);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// The text of a statement with what the binder has noted for it, and the names of `renamed`.
pub(super) fn with_qualified_names(
    (sql, statement): (&str, &Statement),
    notes: &Notes,
    names: Names<'_>,
    renamed: &CatalogSnapshot,
) -> Option<String> {
    let mut edits = Edits { notes, names, renamed, all: BTreeMap::new() };
    let _ = walk::visit(statement, &mut edits);
    let mut text = String::new();
    let mut copied = 0;
    for (start, (end, new)) in edits.all {
        text.extend([sql.get(copied..start)?, &new]);
        copied = end;
    }
    Some(text + sql.get(copied..)?)
}
