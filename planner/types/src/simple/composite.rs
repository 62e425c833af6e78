//! Composite types, both user-defined and anonymous.
//!
//! A [`PgType`] is copied everywhere, so each distinct definition is interned for the life of the
//! process.

use std::collections::HashMap;
use std::sync::LazyLock;

use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::parts::{self, Reader};
use super::{Kind, Order, Record, Simple};
use crate::array::element_of;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::{Element, PgType, full_name, watchdog};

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
    pub name: String,
    /// Name and type of each field.
    pub fields: Vec<(String, PgType)>,
}

/// A composite type: the place of its definition among those that this process has met.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RowType(u32);

#[derive(Default)]
struct Known {
    all: Vec<(&'static RowDef, &'static Record)>,
    by_def: HashMap<&'static RowDef, RowType>,
    /// The latest type for each oid.
    by_oid: HashMap<u32, PgType>,
}

static KNOWN: LazyLock<RwLock<Known>> = LazyLock::new(RwLock::default);

impl RowType {
    /// The type of a definition.
    pub fn of(def: RowDef) -> Self {
        if let Some(known) = KNOWN.read().by_def.get(&def) {
            return *known;
        }
        let mut known = KNOWN.write();
        let next = Self(u32::try_from(known.all.len()).unwrap_or(u32::MAX));
        let def: &'static RowDef = Box::leak(Box::new(def));
        let own = *known.by_def.entry(def).or_insert(next);
        known.all.push((def, Box::leak(Box::new(record(own, def)))));
        known.by_oid.insert(def.oids.0, own.ty());
        known.by_oid.insert(def.oids.1, PgType::Array(Element::Simple(Simple::Row(own))));
        own
    }

    /// The type of a row without a name.
    pub fn anonymous(fields: Vec<(String, PgType)>) -> Self {
        Self::of(RowDef { oids: RECORD_OIDS, name: String::from("record"), fields })
    }

    /// Checks that a composite type may have these fields. Code that handles its values recurses
    /// through the types in it.
    ///
    /// # Errors
    /// `54001`
    pub fn check(fields: &[(String, PgType)]) -> SqlResult<()> {
        let (mut level, mut count) = (vec![fields], 0);
        for _ in 0..DEPTH_MAX {
            count += level.iter().map(|fields| fields.len()).sum::<usize>();
            if count > FIELDS_MAX {
                break;
            }
            let inner = |(_, ty): &(String, PgType)| {
                Some(Self::in_type(element_of(*ty).unwrap_or(*ty))?.def().fields.as_slice())
            };
            level = level.into_iter().flatten().filter_map(inner).collect();
            if level.is_empty() {
                return Ok(());
            }
        }
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "composite types are nested too deeply")
            .with_detail(format!("The limits are {DEPTH_MAX} levels and {FIELDS_MAX} fields.")))
    }

    /// The composite type that a type is.
    pub fn in_type(ty: PgType) -> Option<Self> {
        if let PgType::Simple(Simple::Row(own)) = ty { Some(own) } else { None }
    }

    /// Converts to the general type.
    pub fn ty(self) -> PgType {
        PgType::Simple(Simple::Row(self))
    }

    /// The type's definition.
    pub fn def(self) -> &'static RowDef {
        KNOWN.read().all[self.0 as usize].0
    }

    pub(super) fn record(self) -> &'static Record {
        KNOWN.read().all[self.0 as usize].1
    }

    /// Whether the type has no name.
    pub fn is_anonymous(self) -> bool {
        self.def().oids == RECORD_OIDS
    }

    /// The names of its fields.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.def().fields.iter().map(|(name, _)| name.as_str())
    }

    /// The types of its fields.
    pub fn types(self) -> impl ExactSizeIterator<Item = PgType> {
        self.def().fields.iter().map(|(_, ty)| *ty)
    }

    /// The tag that identifies the type in Arrow field metadata.
    pub fn tag(self) -> String {
        format!("{TAG}{}", self.0)
    }

    /// The type of a tag.
    pub fn tagged(tag: &str) -> Option<Self> {
        let place: u32 = tag.strip_prefix(TAG)?.parse().ok()?;
        ((place as usize) < KNOWN.read().all.len()).then_some(Self(place))
    }

    /// The type that has an oid, or whose arrays have it.
    pub fn by_oid(oid: u32) -> Option<PgType> {
        KNOWN.read().by_oid.get(&oid).copied()
    }

    /// The bytes that a row of these values is kept as.
    pub fn pack(self, values: &[Datum<'_>]) -> SqlResult<Vec<u8>> {
        let (mut key, mut kept) = (Vec::new(), Vec::new());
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
        if self.is_anonymous() && (1..).zip(self.names()).all(|(at, name)| name == format!("f{at}"))
        {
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

fn record(own: RowType, def: &'static RowDef) -> Record {
    let sql_name: &str = full_name::sql(&def.name).leak();
    Record {
        ty: Simple::Row(own),
        name: &def.name,
        array: full_name::map_local(&def.name, |name| format!("_{name}")).leak(),
        sql_names: (sql_name, format!("{sql_name}[]").leak()),
        oids: def.oids,
        length: -1,
        kind: Kind::Own,
        order: Order::ByKey(super::key_of_parts),
        io: super::Io::Row(own),
    }
}

impl Serialize for RowType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.def().serialize(serializer)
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

    proptest! {
        #[test]
        fn any_texts_come_back(a in r#"[a-cé ,"()\\]{0,6}"#, b in proptest::option::of("[ \"]?")) {
            let fields = vec![("a".into(), PgType::Text), ("b".into(), PgType::Text)];
            let ty = RowType::of(RowDef { oids: (80_000, 80_001), name: "pair".into(), fields });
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
