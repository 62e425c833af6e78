//! Composite types, both user-defined and anonymous.
//!
//! A [`PgType`] is copied everywhere, so it has only the number of a definition. The types of the
//! catalog are permanent. Any query can make an anonymous one, so a plan holds a [`Lease`] on those
//! that it has made, and the last lease frees the definition. A type keeps those of its fields.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::parts::{self, Reader};
use super::{Io, Kind, Order, Record, Simple};
use crate::array::element_of;
use crate::collation::Bytewise;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::names::QualifiedName;
use crate::{Element, PgType, watchdog};

/// The oids of `record` and of its arrays.
pub const RECORD_OIDS: (u32, u32) = (2249, 2287);
/// What begins the tag of a composite type.
pub const TAG: &str = "quorate_row ";

/// How deep composite types may be nested in each other.
const DEPTH_MAX: usize = 100;
/// The fields of a composite type, with those of the types in it.
const FIELDS_MAX: usize = 100_000;

/// What a composite type is made of.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowDef {
    /// The type's oid, and the oid of its array type.
    pub oids: (u32, u32),
    /// The type's name.
    pub name: QualifiedName,
    /// Name and type of each field.
    pub fields: Vec<(String, PgType)>,
    /// The places of the fields whose collations order by bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<(usize, Bytewise)>,
}

/// A composite type: the number of its definition in this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RowType(u32);

impl RowDef {
    /// A definition whose fields have no collations but those of their types.
    pub fn new(oids: (u32, u32), name: QualifiedName, fields: Vec<(String, PgType)>) -> Self {
        Self { oids, name, fields, collations: Vec::new() }
    }

    /// The same for a row without a name.
    pub fn anonymous(fields: Vec<(String, PgType)>) -> Self {
        Self::new(RECORD_OIDS, QualifiedName::public("record"), fields)
    }

    /// Gives the fields these collations, in their order.
    #[must_use]
    pub fn with_collations(self, collations: impl Iterator<Item = Option<Bytewise>>) -> Self {
        let placed = collations.enumerate().filter_map(|(place, known)| Some((place, known?)));
        Self { collations: placed.collect(), ..self }
    }

    /// The collation of a field, if it orders by bytes.
    pub fn collation(&self, place: usize) -> Option<Bytewise> {
        self.collations.iter().find(|known| known.0 == place).map(|known| known.1)
    }
}

impl RowType {
    /// The type of a definition, which stays for the life of the process.
    pub fn of(def: RowDef) -> Self {
        permanent(def)
    }

    /// The type of a row without a name, which stays for the life of the process.
    pub fn anonymous(fields: Vec<(String, PgType)>) -> Self {
        Self::of(RowDef::anonymous(fields))
    }

    /// The type of a row without a name. It may be used as long as the lease exists.
    pub fn leased(def: RowDef) -> (Self, Option<Lease>) {
        leased(def)
    }

    /// Checks that a composite type may have these fields. Code that handles its values recurses
    /// through the types in it.
    ///
    /// # Errors
    /// `54001`
    pub fn check(fields: &[(String, PgType)]) -> SqlResult<()> {
        let mut level = Vec::from_iter(fields.iter().map(|(_, ty)| *ty));
        let mut count = 0;
        for _ in 0..DEPTH_MAX {
            count += level.len();
            if count > FIELDS_MAX {
                break;
            }
            let rows = Vec::from_iter(level.into_iter().filter_map(Self::within));
            if rows.iter().map(|row| row.types().len()).sum::<usize>() > FIELDS_MAX {
                break;
            }
            level = rows.into_iter().flat_map(Self::types).collect();
            if level.is_empty() {
                return Ok(());
            }
        }
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "composite types are nested too deeply")
            .with_detail(format!("The limits are {DEPTH_MAX} levels and {FIELDS_MAX} fields.")))
    }

    /// The composite type that a type is.
    pub fn in_type(ty: PgType) -> Option<Self> {
        if let PgType::Simple(Simple::Row(row_type)) = ty { Some(row_type) } else { None }
    }

    /// The composite type that a type or its elements are.
    pub fn within(ty: PgType) -> Option<Self> {
        Self::in_type(element_of(ty).unwrap_or(ty))
    }

    /// Converts to the general type.
    pub fn ty(self) -> PgType {
        PgType::Simple(Simple::Row(self))
    }

    /// The type's definition.
    pub fn def(self) -> Arc<RowDef> {
        def_of(self)
    }

    pub(super) fn record(self) -> &'static Record {
        known_record(self)
    }

    /// Whether the type has no name.
    pub fn is_anonymous(self) -> bool {
        self.def().oids == RECORD_OIDS
    }

    /// Whether the fields have these names.
    pub fn has_names<'n>(self, names: impl Iterator<Item = &'n str>) -> bool {
        let def = self.def();
        let mut fields = def.fields.iter();
        names.into_iter().all(|name| fields.next().is_some_and(|(field, _)| field == name))
            && fields.next().is_none()
    }

    /// The types of its fields.
    pub fn types(self) -> impl ExactSizeIterator<Item = PgType> {
        let def = self.def();
        (0..def.fields.len()).map(move |place| def.fields[place].1)
    }

    /// The tag that identifies the type in Arrow field metadata.
    pub fn tag(self) -> String {
        format!("{TAG}{}", self.0)
    }

    /// The type of a tag.
    pub fn tagged(tag: &str) -> Option<Self> {
        Some(Self(tag.strip_prefix(TAG)?.parse().ok()?)).filter(|row| exists(*row))
    }

    /// The type that has an oid, or whose arrays have it.
    pub fn by_oid(oid: u32) -> Option<PgType> {
        by_oid(oid)
    }

    /// The bytes that a row of these values is kept as.
    pub fn pack(self, values: &[Datum<'_>]) -> SqlResult<Vec<u8>> {
        let mut key = Vec::new();
        let mut kept = Vec::new();
        for (value, ty) in values.iter().zip(self.types()) {
            keyenc::encode_part(value, ty, &mut key)?;
            parts::put(value, ty, &mut kept)?;
            watchdog::step();
        }
        Ok(parts::join(key, &kept))
    }

    /// The values of the row that is kept as these bytes.
    pub fn unpack(self, bytes: &[u8]) -> SqlResult<Vec<Datum<'static>>> {
        let mut rest = Reader(parts::split(bytes).1);
        self.types().map(|ty| rest.stored(ty)).collect()
    }

    pub(super) fn parse(self, text: &str) -> SqlResult<Vec<u8>> {
        // The rows of a table have an anonymous type too, but their fields are not numbered.
        let is_numbered = |(at, (name, _)): (u32, &(String, PgType))| *name == format!("f{at}");
        if self.is_anonymous() && (1..).zip(&self.def().fields).all(is_numbered) {
            return Err(SqlError::unsupported("input of anonymous composite types"));
        }
        let malformed = || {
            let message = format!("malformed record literal: \"{text}\"");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        };
        let mut rest = text.trim_ascii().strip_prefix('(').ok_or_else(malformed)?;
        let mut values = Vec::new();
        for ty in self.types() {
            if !values.is_empty() {
                rest = rest.strip_prefix(',').ok_or_else(malformed)?;
            }
            let part = parts::take_text(&mut rest, &[',', ')']).ok_or_else(malformed)?;
            values.push(parts::parse(part, ty)?);
        }
        if rest == ")" { self.pack(&values) } else { Err(malformed()) }
    }

    pub(super) fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        out.push(b'(');
        for (i, (value, ty)) in self.unpack(bytes)?.iter().zip(self.types()).enumerate() {
            out.extend((i > 0).then_some(b','));
            parts::write(value, ty, "()", out)?;
        }
        out.push(b')');
        Ok(())
    }

    pub(super) fn send(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend_from_slice(&(self.types().len() as u32).to_be_bytes());
        for (value, ty) in self.unpack(bytes)?.iter().zip(self.types()) {
            out.extend_from_slice(&ty.oid().to_be_bytes());
            parts::send(value, ty, out)?;
        }
        Ok(())
    }

    pub(super) fn receive(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut rest = Reader(bytes);
        let count = usize::try_from(rest.number().ok()?).ok()?;
        let field = |ty: PgType| {
            rest.number().ok().filter(|oid| *oid as u32 == ty.oid())?;
            rest.received(ty).ok()
        };
        let values: Vec<_> = self.types().map(field).collect::<Option<_>>()?;
        let is_whole = count == values.len() && rest.0.is_empty() && !self.is_anonymous();
        self.pack(&values).ok().filter(|_| is_whole)
    }
}

struct Entry {
    def: Arc<RowDef>,
    record: &'static Record,
    /// The leases and the other types that keep it; `None` if it is permanent.
    holders: Option<usize>,
}

#[derive(Default)]
struct Known {
    entries: HashMap<RowType, Entry>,
    by_def: HashMap<Arc<RowDef>, RowType>,
    /// The latest permanent type for each oid.
    by_oid: HashMap<u32, PgType>,
    /// The number that was given out last.
    last: u32,
}

static KNOWN: LazyLock<RwLock<Known>> = LazyLock::new(RwLock::default);

/// The record of all anonymous types.
static ANONYMOUS: Record = Record {
    ty: Simple::Row(RowType(0)),
    name: "record",
    array: "_record",
    sql_names: ("record", "record[]"),
    oids: RECORD_OIDS,
    length: -1,
    kind: Kind::Own,
    order: Order::ByKey(super::key_of_parts),
    io: Io::Row,
};

fn record_of(row: RowType, def: &RowDef) -> &'static Record {
    if def.oids == RECORD_OIDS {
        return &ANONYMOUS;
    }
    let sql_name: &str = def.name.sql().leak();
    Box::leak(Box::new(Record {
        ty: Simple::Row(row),
        name: def.name.to_string().leak(),
        array: format!("_{}", def.name).leak(),
        sql_names: (sql_name, format!("{sql_name}[]").leak()),
        oids: def.oids,
        length: -1,
        kind: Kind::Own,
        order: Order::ByKey(super::key_of_parts),
        io: Io::Row,
    }))
}

fn rows_in(def: &RowDef) -> impl Iterator<Item = RowType> {
    def.fields.iter().filter_map(|(_, ty)| RowType::within(*ty))
}

impl Known {
    /// The type of a definition. A new one has no holder yet.
    fn intern(&mut self, def: RowDef) -> RowType {
        if let Some(row) = self.by_def.get(&def) {
            return *row;
        }
        self.last = self.last.wrapping_add(1);
        while self.entries.contains_key(&RowType(self.last)) {
            self.last = self.last.wrapping_add(1);
        }
        let row = RowType(self.last);
        let def = Arc::new(def);
        for field in rows_in(&def) {
            self.hold(field);
        }
        self.by_def.insert(Arc::clone(&def), row);
        self.entries.insert(row, Entry { record: record_of(row, &def), def, holders: Some(0) });
        row
    }

    fn holders(&mut self, row: RowType) -> Option<&mut usize> {
        self.entries.get_mut(&row)?.holders.as_mut()
    }

    /// Adds a holder; `None` if the type is permanent.
    fn hold(&mut self, row: RowType) -> Option<RowType> {
        *self.holders(row)? += 1;
        Some(row)
    }

    fn release(&mut self, row: RowType) {
        let mut left = vec![row];
        while let Some(row) = left.pop() {
            let Some(holders) = self.holders(row) else { continue };
            *holders -= 1;
            if *holders == 0
                && let Some(Entry { def, .. }) = self.entries.remove(&row)
            {
                self.by_def.remove(&def);
                left.extend(rows_in(&def));
            }
        }
    }

    fn is_permanent(&self, row: RowType) -> bool {
        self.entries.get(&row).is_some_and(|entry| entry.holders.is_none())
    }

    fn keep(&mut self, row: RowType) {
        let Some(entry) = self.entries.get_mut(&row) else { return };
        if entry.holders.take().is_some() {
            self.by_oid.insert(entry.def.oids.0, row.ty());
            self.by_oid.insert(entry.def.oids.1, PgType::Array(Element::Simple(Simple::Row(row))));
        }
    }
}

/// Keeps an anonymous type from being freed. Leases do not count when their holders are compared.
#[derive(Debug, Clone)]
pub struct Lease(#[expect(dead_code, reason = "it acts when it is dropped")] Arc<Held>);

#[derive(Debug)]
struct Held(RowType);

impl Drop for Held {
    fn drop(&mut self) {
        KNOWN.write().release(self.0);
    }
}

impl PartialEq for Lease {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Lease {}

impl Lease {
    fn of(row: RowType) -> Self {
        Self(Arc::new(Held(row)))
    }

    /// A lease on the row type of a value, or of its elements; `None` if it needs none.
    pub fn on(ty: PgType) -> Option<Self> {
        let row = RowType::within(ty).filter(|row| !KNOWN.read().is_permanent(*row))?;
        KNOWN.write().hold(row).map(Self::of)
    }

    /// Keeps the row type of a value, or of its elements, for the life of the process.
    pub fn forever(ty: PgType) {
        let row = RowType::within(ty).filter(|row| !KNOWN.read().is_permanent(*row));
        row.into_iter().for_each(|row| KNOWN.write().keep(row));
    }
}

fn if_permanent(def: &RowDef) -> Option<RowType> {
    let known = KNOWN.read();
    known.by_def.get(def).copied().filter(|row| known.is_permanent(*row))
}

fn permanent(def: RowDef) -> RowType {
    if_permanent(&def).unwrap_or_else(|| {
        let mut known = KNOWN.write();
        let row = known.intern(def);
        known.keep(row);
        row
    })
}

fn leased(def: RowDef) -> (RowType, Option<Lease>) {
    if let Some(row) = if_permanent(&def) {
        return (row, None);
    }
    let mut known = KNOWN.write();
    let row = known.intern(def);
    (row, known.hold(row).map(Lease::of))
}

const HELD: &str = "whatever uses a row type holds a lease on it";

fn def_of(row: RowType) -> Arc<RowDef> {
    Arc::clone(&KNOWN.read().entries.get(&row).expect(HELD).def)
}

fn known_record(row: RowType) -> &'static Record {
    KNOWN.read().entries.get(&row).map_or(&ANONYMOUS, |entry| entry.record)
}

fn exists(row: RowType) -> bool {
    KNOWN.read().entries.contains_key(&row)
}

fn by_oid(oid: u32) -> Option<PgType> {
    KNOWN.read().by_oid.get(&oid).copied()
}

impl Serialize for RowType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RowDef::serialize(&self.def(), serializer)
    }
}

impl<'de> Deserialize<'de> for RowType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RowDef::deserialize(deserializer).map(Self::of)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_type_goes_with_its_last_holder() {
        let field = |name: &str, ty| vec![(name.to_owned(), ty)];
        let (inner, first) =
            RowType::leased(RowDef::anonymous(field("leased inner", PgType::Int4)));
        let (outer, second) = RowType::leased(RowDef::anonymous(field("leased outer", inner.ty())));
        let third = Lease::on(outer.ty());
        drop((first, second));
        assert!(exists(inner) && exists(outer));
        drop(third);
        assert!(!exists(inner) && !exists(outer));

        let (inner, first) = RowType::leased(RowDef::anonymous(field("kept inner", PgType::Int4)));
        let outer = RowType::anonymous(field("kept outer", inner.ty()));
        drop(first);
        assert!(exists(inner) && Lease::on(outer.ty()).is_none());
    }

    proptest! {
        #[test]
        fn any_texts_come_back(a in r#"[a-cé ,"()\\]{0,6}"#, b in proptest::option::of("[ \"]?")) {
            let fields = vec![("a".into(), PgType::Text), ("b".into(), PgType::Text)];
            let name = QualifiedName::public("pair");
            let ty = RowType::of(RowDef::new((80_000, 80_001), name, fields));
            let text = |text: String| Datum::from(text.into_bytes());
            let bytes = ty.pack(&[text(a), b.map_or(Datum::Null, text)]).unwrap();
            let (mut written, mut sent) = (Vec::new(), Vec::new());
            ty.write(&bytes, &mut written).unwrap();
            ty.send(&bytes, &mut sent).unwrap();
            prop_assert_eq!(ty.parse(std::str::from_utf8(&written).unwrap()).unwrap(), &bytes[..]);
            prop_assert_eq!(ty.receive(&sent), Some(bytes));
        }
    }
}
