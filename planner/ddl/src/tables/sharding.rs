//! The storage parameters that put a table into a shard group, or make it a reference table.

use std::sync::Arc;

use quorate_catalog::sharding::group::{comparable, family};
use quorate_catalog::sharding::options::{BOUNDS, BUCKETS, GROUP, KEY, REFERENCE, joined};
use quorate_catalog::sharding::{Buckets, ShardGroup, Sharding};
use quorate_catalog::tables::key_types;
use quorate_catalog::tables::options::invalid;
use quorate_catalog::{CatalogSnapshot, ColumnDef, Link, TableDef};
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::{NAME_BYTES_MAX, from_text};
use quorate_types::{FormatSettings, PgType, style};

use super::options::replace_once;

/// The buckets of a new group. A scan without the shard key seeks once in each.
const BUCKETS_DEFAULT: u16 = 64;

const BUCKETS_MAX: u16 = 4_096;

/// What a statement sets. `Some(None)` resets a parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct ShardOptions {
    key: Option<Option<String>>,
    group: Option<Option<String>>,
    buckets: Option<Option<u16>>,
    bounds: Option<Option<String>>,
    reference: Option<bool>,
}

fn invalid_value(name: &str, text: &str, detail: impl Into<String>) -> SqlError {
    invalid(format!("invalid value for parameter \"{name}\": \"{text}\"")).with_detail(detail)
}

fn bucket_count(text: &str) -> SqlResult<u16> {
    let count = text.trim().parse().ok().filter(|count| (1..=BUCKETS_MAX).contains(count));
    let detail = format!("Valid values are between 1 and {BUCKETS_MAX}.");
    count.ok_or_else(|| invalid_value(BUCKETS, text, detail))
}

pub(super) fn boolean(name: &str, text: &str) -> SqlResult<bool> {
    match from_text(text, PgType::Bool) {
        Ok(value) => Ok(value == Datum::Bool(true)),
        Err(_) => Err(invalid_value(name, text, "Valid values are true and false.")),
    }
}

fn group_name(text: &str) -> SqlResult<String> {
    match (1..=NAME_BYTES_MAX).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => {
            Err(invalid_value(GROUP, text, format!("A name has 1 to {NAME_BYTES_MAX} bytes.")))
        }
    }
}

/// Parses the bounds of ranges. They mean the same in every session.
fn ranges(text: &str, ty: PgType) -> SqlResult<Buckets> {
    use PgType::{Bytea, Date, Int8, Numeric, Text, Timestamp, TimestampTz, Uuid};
    let ty = family(ty);
    if !matches!(ty, Int8 | Numeric(_) | Text | Bytea | Uuid | Date | Timestamp | TimestampTz) {
        return Err(SqlError::unsupported(format_args!("{BOUNDS} for a shard key of type {ty}")));
    }
    style::with(FormatSettings::default(), || {
        let parsed = PgArray::parse(text, ty);
        let items = parsed
            .map_err(|error| invalid_value(BOUNDS, text, format!("{}.", error.message)))?
            .items;
        let keys = items.iter().map(|item| comparable(item, ty)).collect::<SqlResult<Vec<_>>>()?;
        if !(1..usize::from(BUCKETS_MAX)).contains(&keys.len())
            || !keys.is_sorted_by(|a, b| a < b)
            || items.iter().any(|item| item.is_null())
        {
            let detail = format!("It takes 1 to {} ascending values.", BUCKETS_MAX - 1);
            return Err(invalid_value(BOUNDS, text, detail));
        }
        let mut text = Vec::new();
        PgArray::of(items).write(ty, &mut text)?;
        Ok(Buckets::Ranges { text: String::from_utf8_lossy(&text).into_owned(), keys })
    })
}

impl ShardOptions {
    /// Takes a parameter, and returns whether it is one of shard groups.
    ///
    /// # Errors
    /// `22023` for a value that the parameter cannot have.
    pub fn take(&mut self, name: &str, value: Option<&str>) -> SqlResult<bool> {
        match name {
            KEY => replace_once(&mut self.key, name, value.map(str::to_owned))?,
            GROUP => replace_once(&mut self.group, name, value.map(group_name).transpose()?)?,
            BUCKETS => replace_once(&mut self.buckets, name, value.map(bucket_count).transpose()?)?,
            BOUNDS => replace_once(&mut self.bounds, name, value.map(str::to_owned))?,
            REFERENCE => replace_once(
                &mut self.reference,
                name,
                value.map_or(Ok(false), |text| boolean(name, text))?,
            )?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The tables that are in the group that the statement names.
    pub(crate) fn members<'c>(
        &'c self,
        catalog: &'c CatalogSnapshot,
    ) -> impl Iterator<Item = &'c Arc<TableDef>> {
        let named = self.group.iter().flatten();
        named.flat_map(|name| {
            let tables = catalog.linked_tables(Link::Sharded);
            tables.filter(move |table| {
                table.group().is_some_and(|group| group.name.as_ref() == Some(name))
            })
        })
    }

    /// Whether the statement names none of the parameters.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn column<'t>(&self, table: &'t TableDef) -> SqlResult<Option<&'t ColumnDef>> {
        let Some(name) = self.key.as_ref() else { return Ok(table.shard_key()) };
        let Some(name) = name else { return Ok(None) };
        let Some(column) = table.column_named(name) else {
            let message = format!("column \"{name}\" named as shard key does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        if table.partitioning.is_some() || table.materialized.is_some() {
            let kind = if table.materialized.is_some() {
                "materialized view"
            } else {
                "partitioned table"
            };
            return Err(SqlError::unsupported(format_args!("a shard key for a {kind}")));
        }
        key_types::check_type(column.ty).map(|()| Some(column))
    }

    /// The buckets that the statement asks for, if it does.
    fn buckets(&self, ty: PgType) -> SqlResult<Option<Buckets>> {
        Ok(match (self.buckets, &self.bounds) {
            (None, None) => None,
            (Some(Some(_)), Some(Some(_))) => {
                return Err(invalid(format!("cannot set both \"{BUCKETS}\" and \"{BOUNDS}\"")));
            }
            (_, Some(Some(text))) => Some(ranges(text, ty)?),
            (count, _) => Some(Buckets::Hash(count.flatten().unwrap_or(BUCKETS_DEFAULT))),
        })
    }

    /// The buckets that the statement asks for, if they are valid and it asks for nothing else.
    pub(super) fn buckets_alone(&self, ty: PgType) -> Option<Buckets> {
        let is_alone = self.key.is_none() && self.group.is_none() && self.reference.is_none();
        self.buckets(ty).ok()?.filter(|_| is_alone)
    }

    /// Sets the table's sharding. A new group gets its id from `ids`.
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        table: &mut TableDef,
        ids: &mut dyn FnMut() -> u64,
    ) -> SqlResult<()> {
        self.reference.map_or(Ok(()), |is_wanted| table.set_reference(is_wanted))?;
        let Some(column) = self.column(table)? else {
            if let (Some(Some(_)), ..) | (_, Some(Some(_)), _) | (.., Some(Some(_))) =
                (&self.group, self.buckets, &self.bounds)
            {
                return Err(invalid(format!("a shard group needs parameter \"{KEY}\"")));
            }
            table.sharding = None;
            return Ok(());
        };
        if table.is_reference() {
            return Err(invalid(format!("cannot set both \"{KEY}\" and \"{REFERENCE}\"")));
        }
        let name = self.group.clone().unwrap_or_else(|| table.group()?.name.clone());
        let buckets = self.buckets(column.ty)?;
        let group = match table.fellows(catalog, name.as_deref()).next() {
            Some(member) => joined(member, column.ty, buckets.as_ref())?,
            None => {
                let fits = table.shard_key().is_some_and(|old| family(old.ty) == family(column.ty));
                let current = table.group().filter(|_| fits);
                let buckets = buckets.or_else(|| Some(current?.buckets.clone()));
                let buckets = buckets.unwrap_or(Buckets::Hash(BUCKETS_DEFAULT));
                let kept = current.filter(|group| group.name == name && group.buckets == buckets);
                // Two groups with one id would only share ranges: their storages differ.
                let id = kept.map_or_else(|| ids() as u32, |group| group.id);
                ShardGroup { id, name: name.clone(), buckets }
            }
        };
        table.sharding = Some(Sharding { key: column.id, group });
        table.check_group_placement(catalog)
    }
}

/// Refuses a new type for a shard key whose bounds or fellow tables need the present one.
pub fn check_type_change(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    (column, ty): (&ColumnDef, PgType),
) -> SqlResult<()> {
    let Some(Sharding { key, group }) = &table.sharding else { return Ok(()) };
    let is_shared = || table.fellows(catalog, group.name.as_deref()).next().is_some();
    if *key == column.id && family(ty) != family(column.ty) && (group.is_ordered() || is_shared()) {
        let message = format!("cannot change shard key \"{}\" to type {ty}", column.name);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint(format!("Take the table out of its group first, with RESET ({KEY}).")));
    }
    Ok(())
}
