//! Creates, alters and drops sequences.

use std::cell::Cell;

use quorate_catalog::expressions::{self, may_contain, parts_of_name, rename_sequences};
use quorate_catalog::kv::{Span, WriteOp};
use quorate_catalog::store::{self, codec};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnId, ObjectId, SequenceDef, TableDef};
use quorate_syntax::print::literal;
use quorate_txn::sequence::SequenceState;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{SequenceOp, SequenceOptions};
use crate::messages::{exists, missing, no_column, shortened};
use crate::subjects::{Subject, Subjects};

impl SequenceOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        ids: &mut dyn FnMut() -> u64,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { name, if_not_exists, options } => {
                create(catalog, name, *if_not_exists, options, ObjectId(ids()).unmarked(), change)
            }
            Self::Alter { name, if_exists, options } => {
                alter(catalog, subjects.get(name), *if_exists, options, change)
            }
            Self::Drop { names, if_exists, .. } => names
                .iter()
                .try_for_each(|name| drop(catalog, subjects.get(name), *if_exists, change)),
        }
    }
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn bounds(ty: PgType) -> (i64, i64) {
    match ty {
        PgType::Int2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
        PgType::Int4 => (i64::from(i32::MIN), i64::from(i32::MAX)),
        _ => (i64::MIN, i64::MAX),
    }
}

impl SequenceOptions {
    /// Applies the options to a sequence.
    ///
    /// # Errors
    /// `22023` for values that conflict.
    pub fn apply(&self, mut def: SequenceDef, is_new: bool) -> SqlResult<SequenceDef> {
        if let Some(ty) = self.ty {
            if !ty.is_integer() {
                let message = "sequence type must be smallint, integer, or bigint";
                return Err(invalid(message.into()));
            }
            let before = bounds(def.ty);
            let (least, greatest) = bounds(ty);
            def.max = if def.max == before.1 { greatest } else { def.max };
            def.min = if def.min == before.0 { least } else { def.min };
            def.ty = ty;
        }
        def.increment = self.increment.unwrap_or(def.increment);
        if def.increment == 0 {
            return Err(invalid("INCREMENT must not be zero".into()));
        }
        let (least, greatest) = bounds(def.ty);
        let (min, max) = if def.increment > 0 { (1, greatest) } else { (least, -1) };
        let again = is_new || self.ty.is_some();
        def.min = self.min.map_or(if is_new { min } else { def.min }, |given| given.unwrap_or(min));
        def.max = self.max.map_or(if is_new { max } else { def.max }, |given| given.unwrap_or(max));
        if again && (def.max > greatest || def.min < least) {
            let (end, value) =
                if def.max > greatest { ("MAXVALUE", def.max) } else { ("MINVALUE", def.min) };
            let ty = def.ty.sql_name();
            return Err(invalid(format!(
                "{end} ({value}) is out of range for sequence data type {ty}"
            )));
        }
        if def.min >= def.max {
            let min = def.min;
            let max = def.max;
            return Err(invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
        }
        let first = if def.increment > 0 { def.min } else { def.max };
        def.start = self.start.unwrap_or(if is_new { first } else { def.start });
        if !(def.min..=def.max).contains(&def.start) {
            let (word, end, value) = match def.start < def.min {
                true => ("less", "MINVALUE", def.min),
                false => ("greater", "MAXVALUE", def.max),
            };
            let start = def.start;
            return Err(invalid(format!(
                "START value ({start}) cannot be {word} than {end} ({value})"
            )));
        }
        def.cycle = self.cycle.unwrap_or(def.cycle);
        def.cache = self.cache.unwrap_or(def.cache);
        if def.cache < 1 {
            return Err(invalid(format!("CACHE ({}) must be greater than zero", def.cache)));
        }
        Ok(def)
    }

    /// A new sequence.
    ///
    /// # Errors
    /// As [`SequenceOptions::apply`].
    pub fn create(&self, id: ObjectId, name: QualifiedName) -> SqlResult<SequenceDef> {
        let ty = self.ty.unwrap_or(PgType::Int8);
        let start = 1;
        let increment = 1;
        let min = 1;
        let max = bounds(ty).1;
        let cycle = false;
        let cache = 1;
        let owner = None;
        let new = SequenceDef {
            id,
            name,
            ty,
            start,
            increment,
            min,
            max,
            cycle,
            cache,
            owner,
            generation: 0,
        };
        self.apply(new, true)
    }

    fn owner(&self, catalog: &CatalogSnapshot) -> SqlResult<Option<Option<(ObjectId, ColumnId)>>> {
        let Some(owner) = &self.owner else { return Ok(None) };
        let Some((table, column)) = owner else { return Ok(Some(None)) };
        let table = catalog.expect_table(table)?;
        let found = table.column_named(column).ok_or_else(|| no_column(column, &table.name))?;
        Ok(Some(Some((table.id, found.id))))
    }
}

/// `CREATE SEQUENCE`
pub(crate) fn create(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    if_not_exists: bool,
    options: &SequenceOptions,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = shortened(name);
    if catalog.is_taken(&name) {
        return exists(&name, if_not_exists, change);
    }
    let mut def = options.create(id, name)?;
    def.owner = options.owner(catalog)?.flatten();
    change.writes.push(codec::put_sequence(&def)?);
    Ok(())
}

/// `ALTER SEQUENCE`
pub(crate) fn alter(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    if_exists: bool,
    options: &SequenceOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let Some(before) = subject.sequence(catalog) else {
        return missing("relation", name, if_exists, change);
    };
    let mut def = options.apply(before.clone(), false)?;
    if let Some(owner) = options.owner(catalog)? {
        def.owner = owner;
    }
    if let Some(restart) = options.restart {
        let last = restart.unwrap_or(def.start);
        if !(def.min..=def.max).contains(&last) {
            let min = def.min;
            let max = def.max;
            let message = format!("RESTART value ({last}) must be between {min} and {max}");
            return Err(invalid(message));
        }
        let state = SequenceState { last, called: false };
        change.writes.push(WriteOp::put(def.key(), state.encode()));
    }
    if *options != SequenceOptions::default() {
        change.sequences.push(def.id);
        def.generation += u64::from(before.cache > 1);
    }
    change.writes.push(codec::put_sequence(&def)?);
    Ok(())
}

/// Updates the defaults that call a renamed sequence.
pub(crate) fn renamed_in_defaults(
    catalog: &CatalogSnapshot,
    from: &QualifiedName,
    to: &QualifiedName,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for table in catalog.tables() {
        let mut table = TableDef::clone(table);
        if rename_in(&mut table, from, to) {
            store::change::changed(table, change)?;
        }
    }
    Ok(())
}

/// Renames a sequence in a table's defaults. Returns whether any of them changed.
pub fn rename_in(table: &mut TableDef, from: &QualifiedName, to: &QualifiedName) -> bool {
    let mut names = false;
    for default in table.columns.iter_mut().filter_map(|column| column.default.as_mut()) {
        if let Some(sql) = renamed(&default.sql, from, to) {
            default.sql = sql;
            names = true;
        }
    }
    names
}

/// The default of a serial or identity column.
pub fn next_value_of(sequence: &QualifiedName) -> String {
    format!("nextval({}::regclass)", literal(&sequence.sql()))
}

/// A default with another name for a sequence; `None` if it does not name that.
fn renamed(default: &str, from: &QualifiedName, to: &QualifiedName) -> Option<String> {
    if !may_contain(default, from.local()) {
        return None;
    }
    let mut expr = expressions::parse(default).ok()?;
    let found = Cell::new(false);
    rename_sequences(&mut expr, |text| {
        let name = match parts_of_name(text).ok()?.as_slice() {
            [.., schema, name] => QualifiedName::new(schema, name),
            alone => QualifiedName::public(&alone.concat()),
        };
        (name == *from).then(|| to.sql()).inspect(|_| found.set(true))
    });
    found.get().then(|| expressions::printed(&expr))
}

/// `DROP SEQUENCE`
pub(crate) fn drop(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let Some(def) = subject.sequence(catalog) else {
        return missing("sequence", name, if_exists, change);
    };
    forget(def, change);
    Ok(())
}

/// Takes a sequence out of the catalog, and its value out of the store.
pub(crate) fn forget(def: &SequenceDef, change: &mut CatalogChange) {
    let prefix = quorate_txn::keys::table_prefix(def.id.0);
    let end = quorate_txn::keys::prefix_end(&prefix);
    change.garbage.push(Span::new(prefix, end));
    change.sequences.push(def.id);
    change.writes.push(WriteOp::delete(codec::sequence_key(def.id)));
}

/// The sequences of a table, or of one of its columns.
pub(crate) fn owned(
    catalog: &CatalogSnapshot,
    table: ObjectId,
    column: Option<ColumnId>,
) -> impl Iterator<Item = &SequenceDef> {
    let all = catalog.sequences_of(table);
    all.filter(move |def| column.is_none_or(|id| def.owner == Some((table, id))))
}
