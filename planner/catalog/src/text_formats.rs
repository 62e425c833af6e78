//! The cluster format that a stored text needs. Every node binds the text, so it may use only what
//! the oldest one knows.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::numeric::{Numeric, is_long};
use sqlparser::ast::{self, BinaryOperator, Expr, TypedString, Value, Visitor};

use crate::change::CatalogChange;
use crate::codec::{Definition, definition_in};
use crate::ddl_parse::pg_type;
use crate::defs::ObjectId;
use crate::expressions::WITH_SETTINGS;
use crate::formats::{INVERTED_FORMAT, POLICY_FORMAT, RESOLVED_FORMAT, format_of};
use crate::named::{Names, public_alone};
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
struct Needed<'a> {
    format: u32,
    names: Names<'a>,
}

impl Needed<'_> {
    fn raise_if(&mut self, is_new: bool, format: u32) -> ControlFlow<()> {
        if is_new {
            self.format = self.format.max(format);
        }
        ControlFlow::Continue(())
    }
}

impl Visitor for Needed<'_> {
    type Break = ();

    /// Nodes of formats 13 to 15 ignore `QUALIFY`.
    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        self.raise_if(select.qualify.is_some(), RESOLVED_FORMAT)
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => {
                let name = call.name.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                let added = FUNCTIONS.iter().find(|(_, all)| all.split(' ').any(|it| it == name));
                self.format = self.format.max(added.map_or(0, |(format, _)| *format));
                let is_new = name == WITH_SETTINGS || call.null_treatment.is_some();
                self.raise_if(is_new, RESOLVED_FORMAT)
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                self.raise_if(matches!(compare_op, BinaryOperator::Custom(_)), RESOLVED_FORMAT)
            }
            // Older nodes could compute with the other types before they could store them.
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                let format = pg_type(data_type, self.names).map(format_of);
                self.raise_if(format == Ok(POLICY_FORMAT), POLICY_FORMAT)
            }
            Expr::Value(literal) if let Value::Number(digits, _) = &literal.value => {
                let is_new = Numeric::parse(digits).is_ok_and(|it| is_long(&it.to_bytes()));
                self.raise_if(is_new, POLICY_FORMAT)
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// The format that a stored expression or query needs; 0 if every release can bind it.
pub fn format_of_text(sql: &str, catalog: &CatalogSnapshot) -> u32 {
    let path = public_alone();
    let mut needed = Needed { format: 0, names: Names::new(catalog, &path) };
    if let Ok(query) = tree::query(sql) {
        let _ = walk::visit(&*query, &mut needed);
    } else if let Ok(expr) = tree::expression(sql) {
        let _ = walk::visit(&expr, &mut needed);
    }
    needed.format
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
