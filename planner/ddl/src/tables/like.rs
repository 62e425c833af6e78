//! `CREATE TABLE … (LIKE other INCLUDING …)`: copies the columns and selected properties of another
//! table.

use quorate_catalog::names::generated::free_name;
use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::{
    CatalogSnapshot, ColumnDef, ColumnId, IndexDef, IndexId, IndexState, TableDef,
};
use quorate_syntax::tokens::is_word;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{NewColumn, NewSequence};
use crate::constraints::NewKey;
use crate::messages::second_primary_key;
use crate::sequences::SequenceOptions;
use crate::sequences::change::owned;

/// What is copied besides names, types and NOT NULL.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Including {
    /// `COMMENTS`
    pub comments: bool,
    /// `CONSTRAINTS`: CHECK
    pub constraints: bool,
    /// `DEFAULTS`
    pub defaults: bool,
    /// `STORAGE`
    pub storage: bool,
    /// `COMPRESSION`
    pub compression: bool,
    /// `GENERATED`
    pub generated: bool,
    /// `IDENTITY`
    pub identity: bool,
    /// `INDEXES`, with PRIMARY KEY and UNIQUE
    pub indexes: bool,
}

impl Including {
    /// `INCLUDING ALL`
    pub const ALL: Self = Self {
        comments: true,
        constraints: true,
        defaults: true,
        storage: true,
        compression: true,
        generated: true,
        identity: true,
        indexes: true,
    };
}

/// A table that a new one is like.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Like {
    /// The source table's name.
    pub source: QualifiedName,
    /// How many of the new table's own columns stand before its columns.
    pub at: usize,
    /// What else is taken over.
    pub including: Including,
}

/// The columns of a new table with those that it takes over, and its keys.
type Parts = (Vec<NewColumn>, Option<NewKey>, Vec<NewKey>);

/// What a new table is made of.
pub(super) fn parts(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    likes: &[Like],
    (columns, primary, uniques): (&[NewColumn], Option<&NewKey>, &[NewKey]),
) -> SqlResult<Parts> {
    let mut all = columns.to_vec();
    let mut primary = primary.cloned();
    let mut uniques = uniques.to_vec();
    // From the last one on, so that the places of the others stay.
    for like in likes.iter().rev() {
        let source = catalog.expect_table(&like.source)?;
        let columns = source.visible_columns().map(|column| {
            let counts = like.including.identity.then_some(column.identity).flatten();
            let options = match owned(catalog, source.id, Some(column.id)).next() {
                Some(def) if counts.is_some() => SequenceOptions {
                    increment: Some(def.increment),
                    min: Some(Some(def.min)),
                    max: Some(Some(def.max)),
                    start: Some(def.start),
                    cache: Some(def.cache),
                    cycle: Some(def.cycle),
                    ..SequenceOptions::default()
                },
                _ => SequenceOptions::default(),
            };
            NewColumn {
                nullable: column.nullable,
                sequence: counts.map(|always| NewSequence { identity: Some(always), options }),
                ..NewColumn::of(column.name.clone(), column.ty)
            }
        });
        all.splice(like.at..like.at, columns.collect::<Vec<_>>());
        for index in source
            .indexes
            .iter()
            .filter(|index| like.including.indexes && index.constraint && index.exclusion.is_none())
        {
            let names = index.columns.iter().filter_map(|part| source.column(part.column));
            let columns = names.map(|column| column.name.clone()).collect();
            let include = index.include.iter().filter_map(|id| source.column(*id));
            let key = NewKey {
                ignores_deferral: false,
                include: include.map(|column| column.name.clone()).collect(),
                name: None,
                columns,
                nulls_equal: index.nulls_equal,
                deferred: index.deferred,
            };
            match source.is_primary_key(index) {
                true if primary.is_none() => primary = Some(key),
                true => return Err(second_primary_key(name)),
                false => uniques.push(key),
            }
        }
    }
    Ok((all, primary, uniques))
}

impl Like {
    /// Takes the rest over, into a table that has the columns.
    pub(crate) fn complete(
        &self,
        catalog: &CatalogSnapshot,
        table: &mut TableDef,
    ) -> SqlResult<()> {
        let source = catalog.expect_table(&self.source)?;
        let including = self.including;
        for of in source.visible_columns() {
            let Some(at) = table.columns.iter().position(|column| column.name == of.name) else {
                continue;
            };
            let copy = &mut table.columns[at];
            copy.domain.clone_from(&of.domain);
            copy.recorded.collation.clone_from(&of.recorded.collation);
            copy.recorded.storage = of.recorded.storage.filter(|_| including.storage);
            copy.recorded.compression = of.recorded.compression.filter(|_| including.compression);
            if including.comments {
                copy.comment.clone_from(&of.comment);
            }
            if including.generated {
                copy.generated.clone_from(&of.generated);
            }
            let takes_default = including.defaults && of.identity.is_none();
            copy.set_default(of.own_default(catalog).filter(|_| takes_default), catalog);
        }
        if including.constraints {
            let checks = source.checks.iter().cloned();
            table.checks.extend(checks.map(|mut check| {
                check.comment = check.comment.filter(|_| including.comments);
                check.is_only_inherited = false;
                check
            }));
        }
        if including.indexes {
            let indexes = source.indexes.iter();
            let plain = indexes.filter(|index| {
                (!index.constraint || index.exclusion.is_some())
                    && index.id != IndexId::PRIMARY
                    && index.state == IndexState::Public
            });
            for index in plain.filter(|index| index.noted.is_none()) {
                self.add_index(catalog, source, index, table);
            }
        }
        Ok(())
    }

    fn add_index(
        &self,
        catalog: &CatalogSnapshot,
        source: &TableDef,
        index: &IndexDef,
        table: &mut TableDef,
    ) {
        let mut new =
            IndexDef { id: IndexId(table.next_index_id), training: None, ..index.clone() };
        let names = index.columns.iter().filter_map(|part| source.part(part.column));
        let label = |part: &ColumnDef| match &part.generated {
            Some(sql) if part.hidden => {
                let function = sql.split_once('(').map_or("", |(name, _)| name);
                let plain = function.chars().all(|c| c.is_alphanumeric() || c == '_');
                String::from(if plain && !function.is_empty() { function } else { "expr" })
            }
            _ => part.name.clone(),
        };
        let names: Vec<String> = names.map(label).collect();
        new.name = free_name(
            catalog,
            table,
            &names.join("_"),
            if index.constraint { "excl" } else { "idx" },
        );
        new.comment = new.comment.filter(|_| self.including.comments);
        new.recorded = index.recorded.for_copy();
        for part in &mut new.columns {
            part.column = taken_over(source, part.column, table);
        }
        new.predicate = new.predicate.map(|id| taken_over(source, id, table));
        for id in &mut new.include {
            *id = taken_over(source, *id, table);
        }
        table.next_index_id += 1;
        table.indexes.push(new);
    }
}

/// The column of the new table that stands for one of the source, or for a computed part of it.
fn taken_over(source: &TableDef, id: ColumnId, table: &mut TableDef) -> ColumnId {
    let Some(part) = source.part(id) else { return id };
    if !part.hidden {
        return table.column_named(&part.name).map_or(id, |column| column.id);
    }
    let same = |column: &&ColumnDef| column.generated == part.generated && column.ty == part.ty;
    if let Some(known) = table.computed.iter().find(same) {
        return known.id;
    }
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    table.computed.push(ColumnDef { id, ..part.clone() });
    id
}

/// Removes the `LIKE` clauses from a statement and returns them.
pub fn take(tokens: &mut Vec<TokenWithSpan>, text: &str) -> SqlResult<Vec<Like>> {
    let mut likes = Vec::new();
    let create = is_word(tokens.first(), "create");
    let table = tokens.iter().take(5).any(|token| is_word(Some(token), "table"));
    let open = tokens.iter().position(|token| token.token == Token::LParen);
    let (Some(open), true) = (open, create && table) else { return Ok(likes) };
    let mut at = open + 1;
    let mut depth = 0;
    let mut columns = 0;
    let mut begins = true;
    while at < tokens.len() {
        if begins && is_word(tokens.get(at), "like") {
            let mut r = Reader::new(&tokens[at + 1..], text);
            let source = r.object()?;
            let including = including(&mut r)?;
            likes.push(Like { source, at: columns, including });
            let end = tokens.len() - r.rest().len();
            // Remove the comma after the clause too, or the one before it if the clause is last.
            let comma = |i: usize| tokens.get(i).is_some_and(|token| token.token == Token::Comma);
            let (from, to) = match (comma(end), comma(at - 1)) {
                (true, _) => (at, end + 1),
                (false, before) => (at - usize::from(before), end),
            };
            tokens.drain(from..to);
            at = from;
            begins = comma_before(tokens, at);
            continue;
        }
        columns += usize::from(begins && !is_constraint(tokens.get(at)));
        begins = false;
        match tokens[at].token {
            Token::LParen => depth += 1,
            Token::RParen if depth == 0 => break,
            Token::RParen => depth -= 1,
            Token::Comma if depth == 0 => begins = true,
            _ => {}
        }
        at += 1;
    }
    Ok(likes)
}

fn comma_before(tokens: &[TokenWithSpan], at: usize) -> bool {
    at.checked_sub(1).is_some_and(|i| matches!(tokens[i].token, Token::Comma | Token::LParen))
}

fn is_constraint(token: Option<&TokenWithSpan>) -> bool {
    ["constraint", "primary", "unique", "check", "foreign", "exclude"]
        .iter()
        .any(|word| is_word(token, word))
        || token.is_some_and(|token| token.token == Token::RParen)
}

fn including(r: &mut Reader<'_>) -> SqlResult<Including> {
    let mut all = Including::default();
    loop {
        let wanted = r.take("including");
        if !wanted && !r.take("excluding") {
            return Ok(all);
        }
        let error = r.error();
        match r.name()?.as_str() {
            "all" => all = if wanted { Including::ALL } else { Including::default() },
            "comments" => all.comments = wanted,
            "constraints" => all.constraints = wanted,
            "defaults" => all.defaults = wanted,
            "generated" => all.generated = wanted,
            "identity" => all.identity = wanted,
            "indexes" => all.indexes = wanted,
            "compression" => all.compression = wanted,
            "storage" => all.storage = wanted,
            "statistics" => {}
            _ => return Err(error),
        }
    }
}
