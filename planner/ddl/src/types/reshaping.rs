//! Carries a change of a composite type, or of a table whose rows are values, to the copies of its
//! definition.
//!
//! New names are written into all copies at once. When fields are added or dropped, later steps of
//! the same transaction rewrite each table that stores such values ([`Alteration::Refit`]).

use std::sync::Arc;

use quorate_catalog::expressions::quoted;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::tables::foreign_keys::referring;
use quorate_catalog::types::rows::named_rows;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, Link, ObjectId, Referrer, TableDef, TypeDef,
    TypeKind, store,
};
use quorate_types::RowType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{TypeAlteration, TypeOp};
use crate::partitions;
use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};
use crate::types::FieldChange;

/// The columns that store rows of a composite type or of a table.
fn columns_of_rows(
    catalog: &CatalogSnapshot,
    id: ObjectId,
) -> impl Iterator<Item = (&Arc<TableDef>, &ColumnDef)> {
    let columns = catalog.linked_tables(Link::StoresRows).flat_map(|table| {
        table.columns.iter().chain(&table.computed).map(move |column| (table, column))
    });
    columns.filter(move |(_, column)| named_rows(column.ty).contains(&id))
}

/// Refuses a change of a composite type after which a stored text might not be bound: one that
/// selects a lost field, or that lists the fields to make a value while their number changes.
fn check_texts(
    catalog: &CatalogSnapshot,
    id: ObjectId,
    lost: &[&str],
    is_resized: bool,
) -> SqlResult<()> {
    let of_tables =
        catalog.tables().flat_map(|def| def.texts().into_iter().map(|sql| (def.id, sql)));
    let of_views = catalog.views().map(|view| (view.id, view.sql.clone()));
    let of_types = catalog.types().flat_map(|def| def.texts().into_iter().map(|sql| (def.id, sql)));
    let name = catalog.name_by_id(id).map_or("", QualifiedName::local);
    let is_affected = |sql: &str| {
        let tokens = quorate_syntax::tokens::tokenize(sql).unwrap_or_default();
        let words = |at: usize| {
            let words = tokens[at..].iter().map_while(|next| match &next.token {
                Token::Word(word) => Some(word.value.as_str()),
                token => (*token == Token::Period).then_some(""),
            });
            words.filter(|word| !word.is_empty()).take(2)
        };
        (2..tokens.len()).any(|at| match (&tokens[at - 2].token, &tokens[at - 1].token) {
            (Token::RParen | Token::RBracket, Token::Period) => {
                is_resized && tokens[at].token == Token::Mul
                    || words(at).any(|word| lost.contains(&word))
            }
            (_, Token::DoubleColon) => is_resized && words(at).any(|word| word == name),
            (_, Token::Word(word)) if word.value.eq_ignore_ascii_case("as") => {
                is_resized
                    && tokens[at - 2].token != Token::Comma
                    && words(at).any(|word| word == name)
            }
            _ => false,
        })
    };
    let mut texts = of_tables.chain(of_views).chain(of_types);
    let has_values = |relation| {
        catalog.columns_by_id(relation).iter().any(|column| named_rows(column.ty).contains(&id))
    };
    let may_use = |user: ObjectId, sql: &str| {
        let named = catalog.named_in(sql).into_iter().chain([user]);
        let reads = catalog.view_by_id(user).into_iter().flat_map(|view| &view.reads);
        named.chain(reads.map(|read| read.0)).any(|other| {
            let is_made_of =
                catalog.type_by_id(other).map(|def| named_rows(def.ty()).contains(&id));
            other == id
                || has_values(other)
                || is_made_of == Some(true)
                || catalog.routine_by_id(other).is_some()
        })
    };
    let Some((user, _)) = texts.find(|(user, sql)| is_affected(sql) && may_use(*user, sql)) else {
        return Ok(());
    };
    let what = format!("changing the fields of {name} while {} uses them", catalog.described(user));
    Err(SqlError::unsupported(what).with_hint("Drop that use, and add it again afterwards."))
}

/// What a statement does to the fields of a composite type or to the columns of a table.
#[derive(Default)]
pub(crate) struct Reshaping<'a> {
    added: Vec<&'a str>,
    dropped: Vec<&'a str>,
    renamed: Vec<&'a str>,
    /// Whether stored values would need more than a NULL for each new field.
    is_refused: bool,
}

impl<'a> Reshaping<'a> {
    fn of(op: &'a DdlOp, catalog: &CatalogSnapshot) -> Option<(ObjectId, Self)> {
        let mut all = Self::default();
        match op {
            DdlOp::Type(TypeOp::Alter {
                name,
                alteration: TypeAlteration::RenameField(from, _),
                ..
            }) => {
                all.renamed.push(from);
                Some((catalog.user_type(name)?.id, all))
            }
            DdlOp::Type(TypeOp::Alter {
                name,
                alteration: TypeAlteration::Fields(changes),
                ..
            }) => {
                for change in changes {
                    match change {
                        FieldChange::Add(name, _) => all.added.push(name),
                        FieldChange::Drop(name, _) => all.dropped.push(name),
                        FieldChange::SetType(..) => all.is_refused = true,
                    }
                }
                Some((catalog.user_type(name)?.id, all))
            }
            DdlOp::Table(TableOp::Alter { table, alterations, .. }) => {
                for alteration in alterations {
                    match alteration {
                        Alteration::AddColumn { column, .. } => {
                            let def = column.ty.resolve(catalog).ok().and_then(|(_, def)| def);
                            all.is_refused |= def.is_some_and(|def| def.domain().is_some())
                                || column.default.is_some()
                                || column.sequence.is_some()
                                || column.generated.is_some();
                            all.added.push(&column.name);
                        }
                        Alteration::DropColumn { name, .. } => all.dropped.push(name),
                        Alteration::RenameColumn(from, _) => all.renamed.push(from),
                        Alteration::SetType(..) => all.is_refused = true,
                        _ => {}
                    }
                }
                let id = catalog.table(table)?.id;
                catalog.stored_types().any(|ty| named_rows(ty).contains(&id)).then_some((id, all))
            }
            _ => None,
        }
    }
}

impl DdlOp {
    /// The tables that must be rewritten after the statement, because they store rows of a type or
    /// of a table whose fields it adds or drops.
    ///
    /// # Errors
    /// `0A000` for a change that the stored values or texts cannot follow.
    pub(crate) fn refitted<'c>(
        &self,
        catalog: &'c CatalogSnapshot,
    ) -> SqlResult<Vec<&'c TableDef>> {
        let Some((id, change)) = Reshaping::of(self, catalog) else { return Ok(Vec::new()) };
        let is_resized = !change.added.is_empty() || !change.dropped.is_empty();
        check_texts(catalog, id, &[&change.dropped[..], &change.renamed].concat(), is_resized)?;
        // Values are converted by the names of their fields.
        let is_refused = change.is_refused
            || is_resized && !change.renamed.is_empty()
            || change.added.iter().any(|name| change.dropped.contains(name));
        let mut tables: Vec<&TableDef> = Vec::new();
        for (table, column) in columns_of_rows(catalog, id) {
            // The two ends of a key would be converted one after the other.
            let of_table = table.foreign_keys.iter().map(|key| &key.columns);
            let mut keys = of_table
                .chain(referring(catalog, table.id).map(|referrer| &referrer.1.parent_columns));
            if is_refused || is_resized && keys.any(|columns| columns.contains(&column.id)) {
                let name = catalog.name_by_id(id).map_or("", QualifiedName::local);
                return Err(in_use(name, table, column));
            }
            tables.extend(is_resized.then_some(&**table));
        }
        tables.dedup_by_key(|table| table.id);
        Ok(tables)
    }
}

/// What a change may do to the fields of composite types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldEffect {
    /// The statement alters a table or a type, and leaves every field where it is.
    KeepsFields,
    /// The statement may add or drop fields. Its later parts convert the stored values.
    MovesFields,
    /// The statement reaches the fields only as dependents, and converts no values.
    Cascades,
}

impl DdlOp {
    pub(crate) fn field_effect(&self) -> FieldEffect {
        let adds = |alteration: &Alteration| matches!(alteration, Alteration::AddColumn { .. });
        match self {
            Self::Type(TypeOp::Alter { alteration: TypeAlteration::Fields(_), .. }) => {
                FieldEffect::MovesFields
            }
            Self::Table(TableOp::Alter { alterations, .. }) if alterations.iter().any(adds) => {
                FieldEffect::MovesFields
            }
            Self::Type(TypeOp::Alter { .. }) | Self::Table(TableOp::Alter { .. }) => {
                FieldEffect::KeepsFields
            }
            _ => FieldEffect::Cascades,
        }
    }
}

/// Adds to a change the definitions that hold a copy of a composite type which it alters.
///
/// # Errors
/// `42P16` if a type would contain itself; `0A000` if a `CASCADE` drops one of its fields.
pub(crate) fn follow_row_types(
    fields: FieldEffect,
    before: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut is_altered = false;
    let mut is_renaming = true;
    for write in &change.writes {
        let (id, old, new) = match codec::definition_in(write)? {
            Some(Definition::Table(new)) if let Some(old) = before.table_by_id(new.id) => {
                let is_used = |ty| named_rows(ty).contains(&new.id);
                if new.columns.iter().any(|column| is_used(column.ty)) {
                    return Err(contains_itself(&new.name));
                }
                // The views of a refitted table were bound while it had the old definition.
                is_altered |= old.is_copied()
                    && new.columns.iter().any(|column| !named_rows(column.ty).is_empty());
                if old.name == new.name && old.columns == new.columns && !old.is_copied()
                    || !before.stored_types().any(is_used)
                {
                    continue;
                }
                (new.id, old.row_type(), new.row_type())
            }
            Some(Definition::Type(TypeDef { id, kind: TypeKind::Composite(new), .. }))
                if fields != FieldEffect::Cascades
                    && let Some(old) =
                        before.type_by_id(id).and_then(|def| RowType::in_type(def.ty())) =>
            {
                (id, old, new)
            }
            _ => continue,
        };
        if fields == FieldEffect::Cascades && old.types().len() != new.types().len() {
            let what = before.described(id);
            return Err(SqlError::unsupported(format_args!("CASCADE to the row type of {what}")));
        }
        is_altered |= old != new;
        is_renaming &= old.types().eq(new.types());
    }
    if !is_altered {
        return Ok(());
    }
    let with_tables = is_renaming && fields != FieldEffect::MovesFields;
    write_copies(&after(before, change)?, with_tables, change)
}

/// Writes the types and views whose copies of composite types are out of date, and the tables too
/// if their stored values stay as they are.
fn write_copies(
    catalog: &CatalogSnapshot,
    with_tables: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let update = |column: &mut ColumnDef| column.ty = catalog.current(column.ty);
    for old in catalog.types() {
        let mut def = TypeDef::clone(old);
        let ty = catalog.current(old.ty());
        match (&mut def.kind, RowType::in_type(ty)) {
            (TypeKind::Domain(domain), _) => domain.ty = ty,
            (TypeKind::Composite(row), Some(current)) => *row = current,
            _ => {}
        }
        change.writes.extend((def != **old).then(|| codec::put_type(&def)).transpose()?);
    }
    for old in catalog.views() {
        let mut view = ViewDef::clone(old);
        view.columns.iter_mut().for_each(update);
        change.writes.extend((view != **old).then(|| codec::put_view(&view)).transpose()?);
    }
    for old in catalog.linked_tables(Link::StoresRows).filter(|_| with_tables) {
        let mut table = TableDef::clone(old);
        table.columns.iter_mut().chain(&mut table.computed).for_each(update);
        if table != **old {
            store::change::changed(table, change)?;
        }
    }
    Ok(())
}

/// `0A000` for a change of a type that its stored values cannot follow.
pub(crate) fn in_use(name: &str, table: &TableDef, column: &ColumnDef) -> SqlError {
    let table = table.name.local();
    let column = &column.name;
    let message =
        format!("cannot alter type \"{name}\" because column \"{table}.{column}\" uses it");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// Gives the columns of a table the current definitions of their types, and converts their values.
pub(crate) fn refit(catalog: &CatalogSnapshot, table: &mut TableDef) -> SqlResult<()> {
    for place in 0..table.columns.len() {
        let ColumnDef { id, name, ty, .. } = table.columns[place].clone();
        if catalog.current(ty) != ty {
            partitions::change::refuse_key_change(table, &name, "alter")?;
            table.columns[place].ty = catalog.current(ty);
            table.fills.push((id, quoted(&name)));
        }
    }
    match table.computed.iter().find(|part| catalog.current(part.ty) != part.ty) {
        Some(_) => Err(SqlError::unsupported("changing the type of an index's expression")),
        None => Ok(()),
    }
}

pub(super) fn contains_itself(name: &QualifiedName) -> SqlError {
    let message = format!("composite type {} cannot be made a member of itself", name.local());
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}
