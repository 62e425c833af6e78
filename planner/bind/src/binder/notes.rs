//! What the binder finds out about each place in the text of a definition. [`crate::resolve`]
//! writes it into the text.

use std::collections::{BTreeSet, HashMap};

use quorate_catalog::listed::operators::Cast;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::{ColumnId, ObjectId, user_type_name};
use quorate_functions::cast::string;
use quorate_syntax::names::folded;
use quorate_types::PgType;
use quorate_types::datetime::has_relative_word;
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, TableFactor};

use super::Binder;
use super::casts::is_moment;
use super::expr::name_parts;
use super::items::{At, Attribute, Item, Source};
use crate::places::{
    address, address_of_query, alias_of, at_expr, at_factor, at_ident, at_name, at_operands,
    is_table,
};
use crate::tree::{Col, Expr, Kind, Offset};

/// An item of `FROM`.
#[derive(Debug)]
pub(crate) struct ItemNote {
    pub at: At,
    /// The name that qualifies its columns.
    pub name: String,
    /// Whether that name was written as an alias.
    pub has_alias: bool,
    pub relation: Option<ObjectId>,
    /// The schema of a system table.
    pub schema: Option<String>,
    /// The columns as the query names them, with their ids in a relation.
    pub columns: Vec<(String, Option<ColumnId>)>,
    /// The items that were in scope when it was bound.
    pub outer: Vec<At>,
    /// Names of columns by which a join finds them.
    pub pinned: BTreeSet<String>,
}

/// The findings for one text.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The items, each after those in its `outer`.
    pub items: Vec<ItemNote>,
    /// A name in `nextval` or its like that no relation has.
    pub missing_sequence: Option<String>,
    /// What a name refers to.
    pub columns: HashMap<At, Source>,
    /// The item whose whole row a name stands for.
    pub rows: HashMap<At, At>,
    /// The columns that a `*` stands for.
    pub stars: HashMap<At, Vec<(String, Option<Source>)>>,
    /// The columns of a `NATURAL` join, at the first item of its right side.
    pub natural: HashMap<At, Vec<String>>,
    /// The names of join columns that belong to neither side.
    pub merged: BTreeSet<String>,
    /// The place in the select list of an item of `ORDER BY`, `GROUP BY` or `DISTINCT ON`.
    pub listed: HashMap<At, usize>,
    /// The constant that a literal became; `None` if it has no single meaning.
    pub literals: HashMap<At, Option<Expr>>,
    /// The type of each literal such as `'now'` that is read at each use; `None` if it has several.
    pub moments: HashMap<At, Option<PgType>>,
    /// The object that names a type.
    pub user_types: HashMap<At, ObjectId>,
    /// The names of types that have the form `_t`.
    pub array_names: Vec<At>,
    /// The routine that a name calls.
    pub routines: HashMap<At, ObjectId>,
    /// The operator of a user that an operation calls, by the places of its operands.
    pub operators: HashMap<[At; 2], ObjectId>,
    /// The function of a user's cast, by the place of its operand and its written type.
    pub casts: HashMap<(At, String), Option<SupportFunction>>,
    /// The input of a routine that a name stands for.
    pub inputs: HashMap<At, usize>,
    /// The routines that the text calls, and the relations that its literals name.
    pub named: BTreeSet<ObjectId>,
    /// The type of each expression, by its address.
    pub types: HashMap<usize, PgType>,
    /// The types of each query's columns, by its address.
    pub outputs: HashMap<usize, Vec<PgType>>,
    /// The tables whose primary key lets a grouped query read their other columns.
    pub keys: BTreeSet<ObjectId>,
}

impl Notes {
    /// The objects whose names the text has.
    pub fn objects(&self) -> impl Iterator<Item = ObjectId> {
        let relations = self.items.iter().filter_map(|item| item.relation);
        relations.chain(self.user_types.values().chain(&self.named).copied())
    }
}

impl Binder<'_> {
    /// Whether notes are taken for the text that is being bound. Those of other definitions that it
    /// uses are not wanted.
    pub(super) fn takes_notes(&self) -> bool {
        self.notes.is_some() && self.reader.depth == 0
    }

    fn note(&mut self, write: impl FnOnce(&mut Notes)) {
        if self.takes_notes() {
            self.notes.as_deref_mut().map(write);
        }
    }

    /// Notes the type of an expression, and what it refers to if it is a name.
    pub(super) fn note_expr(&mut self, expr: &ast::Expr, bound: &Expr) {
        let operator = self.used_operator.take();
        if !self.takes_notes() {
            return;
        }
        self.note(|notes| {
            notes.operators.extend(operator.and_then(|id| Some((at_operands(expr)?, id))))
        });
        self.note(|notes| _ = notes.types.insert(address(expr), bound.ty));
        let input = match bound.kind {
            Kind::Param(at) => self.inputs.get(at).filter(|input| input.field.is_none()),
            _ => None,
        };
        let input = input.map(|input| input.variable);
        match expr {
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) if input.is_some() => {
                self.note(|notes| notes.inputs.extend(input.map(|input| (at_expr(expr), input))));
            }
            ast::Expr::Identifier(name) => self.note_name(at_ident(name), &[folded(name)]),
            ast::Expr::CompoundIdentifier(parts) => {
                self.note_name(at_ident(&parts[0]), &parts.iter().map(folded).collect::<Vec<_>>());
            }
            _ => {}
        }
    }

    pub(super) fn note_outputs(&mut self, query: &ast::Query, types: impl Iterator<Item = PgType>) {
        self.note(|notes| _ = notes.outputs.insert(address_of_query(query), types.collect()));
    }

    fn note_name(&mut self, at: At, name: &[String]) {
        let Some((last, qualifier)) = name.split_last().filter(|_| self.takes_notes()) else {
            return;
        };
        let column = match qualifier {
            [] => self.find_column(last).ok().flatten(),
            _ => self.item(qualifier).and_then(|item| item.find(last)).ok().flatten().cloned(),
        };
        let row = self.find_item(name).ok().flatten().and_then(|item| item.at);
        self.note(|notes| match column {
            Some(column) => notes.columns.extend(column.source.map(|source| (at, source))),
            None => notes.rows.extend(row.map(|item| (at, item))),
        });
    }

    /// The parts of the qualifier of a `*`, which is noted.
    pub(super) fn starred(&mut self, qualifier: &ast::ObjectName) -> Vec<String> {
        let name = name_parts(qualifier);
        let at = at_name(qualifier);
        if self.takes_notes()
            && let Ok(item) = self.item(&name).cloned()
        {
            self.note(|notes| notes.rows.extend(item.at.map(|item| (at, item))));
            self.note_star(at, &item.columns);
        }
        name
    }

    pub(super) fn note_star(&mut self, at: At, columns: &[Attribute]) {
        let columns = || columns.iter().map(|column| (column.name.clone(), column.source));
        self.note(|notes| _ = notes.stars.insert(at, columns().collect()));
    }

    /// Notes an item of `FROM`, and makes it the source of its columns.
    pub(super) fn note_item(&mut self, factor: &TableFactor, item: &mut Item) {
        if !self.takes_notes() {
            return;
        }
        let at = at_factor(factor);
        let outer = self.levels.iter().flat_map(|level| &level.items).filter_map(|item| item.at);
        let id = |column: &Attribute| column.guard.map(|(_, id)| id);
        let (relation, schema) = item.relation.clone().filter(|_| is_table(factor)).unzip();
        let note = ItemNote {
            at,
            name: item.name.clone().unwrap_or_default(),
            has_alias: alias_of(factor).is_some(),
            relation: relation.flatten(),
            schema,
            columns: item.columns.iter().map(|column| (column.name.clone(), id(column))).collect(),
            outer: outer.collect(),
            pinned: BTreeSet::new(),
        };
        self.note(|notes| notes.items.push(note));
        Self::name_sources(item, at);
    }

    /// Makes an item the source of its columns.
    pub(super) fn name_sources(item: &mut Item, at: At) {
        item.at = Some(at);
        for (place, column) in item.columns.iter_mut().enumerate() {
            column.source = Some(Source { item: at, place: Some(place) });
        }
        for column in &mut item.system {
            column.source = Some(Source { item: at, place: None });
        }
    }

    /// Notes that a join finds columns of these items by name.
    pub(super) fn note_pinned(&mut self, items: &[Item], names: &[String]) {
        self.note(|notes| {
            let is_side = |note: &&mut ItemNote| items.iter().any(|item| item.at == Some(note.at));
            for note in notes.items.iter_mut().filter(is_side) {
                note.pinned.extend(names.iter().cloned());
            }
        });
    }

    pub(super) fn note_natural(&mut self, right: &TableFactor, names: &[String]) {
        self.note(|notes| _ = notes.natural.insert(at_factor(right), names.to_vec()));
    }

    pub(super) fn note_merged(&mut self, name: &str) {
        self.note(|notes| _ = notes.merged.insert(name.to_owned()));
    }

    pub(super) fn note_listed(&mut self, expr: &ast::Expr, place: usize) {
        self.note(|notes| _ = notes.listed.insert(at_expr(expr), place));
    }

    /// Notes that a grouped query reads a column because it depends on a primary key.
    pub(super) fn note_dependent(&mut self, col: Col) {
        let table = ObjectId::of_oid(self.facts[col.index()].origin.0);
        self.note(|notes| notes.keys.extend(table));
    }

    /// Notes a type, or the type of its elements, if it is a user's. Naming one needs `USAGE` on
    /// its schema.
    pub(super) fn note_type(&mut self, ty: &ast::DataType) {
        match ty {
            ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(inner, _)) => {
                self.note_type(inner);
            }
            ast::DataType::Custom(name, _)
                if self.reader.depth == 0
                    && let Some(full) = user_type_name(name, self.names())
                    && let Some(id) = self.context.catalog.id_of_type(&full) =>
            {
                self.note(|notes| _ = notes.user_types.insert(at_name(name), id));
                // A subscription casts to its columns' types, which the write did not name.
                let is_named = self.notes.is_none() && !self.purpose.replicates;
                if is_named && self.context.catalog.type_by_id(id).is_some() {
                    self.require_name(id.oid());
                }
            }
            _ => {}
        }
    }

    pub(super) fn note_array_name(&mut self, ty: &ast::DataType) {
        if let ast::DataType::Custom(name, _) = ty {
            self.note(|notes| notes.array_names.push(at_name(name)));
        }
    }

    pub(super) fn note_collation(&mut self, name: &ast::ObjectName, full: &QualifiedName) {
        let id = self.context.catalog.made_collation(full).map(|def| def.id);
        self.note(|notes| notes.user_types.extend(id.map(|id| (at_name(name), id))));
    }

    pub(super) fn note_cast(&mut self, operand: &ast::Expr, target: &ast::DataType, cast: &Cast) {
        self.note(|notes| {
            _ = notes.casts.insert((at_expr(operand), target.to_string()), cast.function.clone())
        });
    }

    pub(super) fn note_named(&mut self, id: ObjectId) {
        self.note(|notes| _ = notes.named.insert(id));
    }

    pub(super) fn note_routine(&mut self, name: &ast::ObjectName, id: ObjectId) {
        self.note(|notes| _ = notes.routines.insert(at_name(name), id));
    }

    /// A literal without a type remembers its place, until its context gives it one.
    pub(super) fn placed(&self, mut literal: Expr, written: &ast::ValueWithSpan) -> Expr {
        if self.takes_notes() && literal.ty == PgType::Unknown && literal.as_const().is_some() {
            let place = Kind::Written(Offset(written.span.start.line));
            literal.args.push(Expr::new(place, PgType::Unknown, Vec::new()));
        }
        literal
    }

    /// Notes the constant that a literal has become, or that it must stay as it is written.
    pub(super) fn note_literal(&mut self, literal: &Expr, value: Option<&Expr>) {
        let Some(&Kind::Written(Offset(at))) = literal.args.first().map(|place| &place.kind) else {
            return;
        };
        let text = literal.as_const().and_then(|text| string(text).ok()).unwrap_or_default();
        if let Some(value) = value.filter(|_| has_relative_word(text)) {
            let ty = Some(value.ty).filter(|ty| value.as_const().is_none() && is_moment(text, *ty));
            self.note(|notes| {
                notes.moments.entry(At(at)).or_insert(ty).take_if(|known| Some(*known) != ty);
            });
        }
        let value = value.filter(|value| value.as_const().is_some());
        self.note(|notes| {
            let known = notes.literals.entry(At(at)).or_insert_with(|| value.cloned());
            known.take_if(|known| Some(&*known) != value);
        });
    }
}
