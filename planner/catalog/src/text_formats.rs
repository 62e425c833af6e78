//! The cluster format that a stored text needs. Every node binds the text, so it may use only what
//! the oldest one knows.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use sqlparser::ast::{self, BinaryOperator, Expr, Visitor};

use crate::change::CatalogChange;
use crate::codec::{Definition, definition_in};
use crate::defs::ObjectId;
use crate::expressions::WITH_SETTINGS;
use crate::formats::{INVERTED_FORMAT, POLICY_FORMAT, RESOLVED_FORMAT};
use crate::operations::{Alteration, DdlOp};
use crate::snapshot::CatalogSnapshot;

/// The functions that a release has added, with the first format whose nodes all have them.
const FUNCTIONS: [(u32, &str); 3] = [
    (
        INVERTED_FORMAT,
        "cidr current_schemas jsonb_concat jsonb_contained jsonb_contains jsonb_delete \
         jsonb_delete_path macaddr macaddr8 money oidvectortypes regclass timetz",
    ),
    (RESOLVED_FORMAT, "pg_listening_channels"),
    (POLICY_FORMAT, "hstore text2ltree unaccent"),
];

/// The newest format that a part of a tree needs.
struct Needed(u32);

impl Needed {
    fn resolved_if(&mut self, is_new: bool) -> ControlFlow<()> {
        self.0 = self.0.max(if is_new { RESOLVED_FORMAT } else { 0 });
        ControlFlow::Continue(())
    }
}

impl Visitor for Needed {
    type Break = ();

    /// Nodes of formats 13 to 15 ignore `QUALIFY`.
    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        self.resolved_if(select.qualify.is_some())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => {
                let name = call.name.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                let added = FUNCTIONS.iter().find(|(_, all)| all.split(' ').any(|it| it == name));
                self.0 = self.0.max(added.map_or(0, |(format, _)| *format));
                self.resolved_if(name == WITH_SETTINGS || call.null_treatment.is_some())
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                self.resolved_if(matches!(compare_op, BinaryOperator::Custom(_)))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// The format that a stored expression or query needs; 0 if every release can bind it.
pub fn format_of_text(sql: &str) -> u32 {
    let mut needed = Needed(0);
    if let Ok(query) = tree::query(sql) {
        let _ = walk::visit(&*query, &mut needed);
    } else if let Ok(expr) = tree::expression(sql) {
        let _ = walk::visit(&expr, &mut needed);
    }
    needed.0
}

impl CatalogSnapshot {
    fn texts_of(&self, id: ObjectId) -> Vec<&str> {
        let of_table = self.table_by_id(id).into_iter().flat_map(|table| table.texts());
        let of_type = self.type_by_id(id).into_iter().flat_map(|def| def.texts());
        of_table.chain(of_type).chain(self.view_by_id(id).map(|view| &*view.sql)).collect()
    }
}

impl DdlOp {
    /// Whether the statement itself has texts to store.
    pub fn writes_texts(&self) -> bool {
        match self {
            Self::AlterTable { alterations, .. } => alterations.iter().any(|alteration| {
                use Alteration::{AddCheck, AddColumn, SetDefault};
                matches!(alteration, AddColumn { .. } | AddCheck(..) | SetDefault(..))
            }),
            Self::AlterType { domain, .. } => *domain,
            Self::CreateTable { .. } | Self::CreateIndex(_) => true,
            Self::CreateOf(_) | Self::CreateType { .. } => true,
            _ => false,
        }
    }
}

impl CatalogChange {
    /// The texts that the change adds to the definitions of a catalog.
    pub fn new_texts(&self, before: &CatalogSnapshot) -> Vec<String> {
        let mut all = Vec::new();
        for definition in self.writes.iter().filter_map(|write| definition_in(write).ok()?) {
            let (id, texts) = match &definition {
                Definition::Table(table) => (table.id, table.texts().collect()),
                Definition::Type(def) => (def.id, def.texts()),
                Definition::View(view) => (view.id, vec![&*view.sql]),
                Definition::Routine(def) => (def.id, def.texts().collect()),
                Definition::Sequence(_) | Definition::Schema(_) => continue,
            };
            let known = before.texts_of(id);
            all.extend(texts.into_iter().filter(|sql| !known.contains(sql)).map(String::from));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_needs_the_format_of_its_newest_part() {
        for (sql, format) in [
            ("lower(a) = ANY (ARRAY['x'::text])", 0),
            ("jsonb_contains(a, '{}'::jsonb)", INVERTED_FORMAT),
            ("with_settings((a)::date, 'TimeZone=UTC')", RESOLVED_FORMAT),
            ("a @> ANY (b)", RESOLVED_FORMAT),
            ("SELECT 1 FROM t QUALIFY rank() OVER () = 1", RESOLVED_FORMAT),
        ] {
            assert_eq!(format_of_text(sql), format, "{sql}");
        }
    }
}
