//! The range types of users. A [`PgType`] is copied everywhere, so it has only the number of a
//! definition, which stays for the life of the process.

use std::collections::HashMap;
use std::sync::LazyLock;

use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::range::Subtype;
pub use super::range::UserRange;
use super::{Io, Kind, Order, Record, Simple};
use crate::names::QualifiedName;
use crate::{Element, PgType};

/// What begins the tag of such a type.
const TAG: &str = "quorate_range ";

/// The oids of a definition: those of its ranges and its multiranges, each followed by that of
/// their arrays.
pub const OIDS: u32 = 4;

/// A type of ranges, and that of its multiranges.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeDef {
    /// The first of its [`OIDS`].
    pub oid: u32,
    /// The names of the two types.
    pub names: [QualifiedName; 2],
    /// The type of the bounds.
    pub subtype: PgType,
    /// A collation that orders by bytes. Only the system tables show it.
    pub collation: Option<String>,
    /// The built-in function of `SUBTYPE_DIFF`. Only the system tables show it.
    pub difference: Option<String>,
}

struct Entry {
    def: RangeDef,
    records: [Record; 2],
}

#[derive(Default)]
struct Known {
    entries: Vec<&'static Entry>,
    by_def: HashMap<&'static RangeDef, UserRange>,
    /// The latest type for each oid.
    by_oid: HashMap<u32, PgType>,
}

static KNOWN: LazyLock<RwLock<Known>> = LazyLock::new(RwLock::default);

/// Whether a type can be that of bounds. An exclusion constraint reads them back from their keys.
pub fn can_be_bound(ty: PgType) -> bool {
    use PgType::{Bytea, Date, Interval, Text, Time, Timestamp, TimestampTz, Uuid, Varchar};
    use Simple::{Cidr, Inet, Lsn, MacAddr, MacAddr8, Money, TimeTz, VarBit};
    ty.is_number()
        || matches!(
            ty,
            Text | Varchar(_)
                | Bytea
                | Date
                | Time
                | Timestamp
                | TimestampTz
                | Interval
                | Uuid
                | PgType::Simple(
                    Inet | Cidr | MacAddr | MacAddr8 | TimeTz | Money | Lsn | VarBit(_)
                )
        )
}

impl UserRange {
    /// The number of a definition.
    pub fn of(def: RangeDef) -> Self {
        let mut known = KNOWN.write();
        if let Some(range) = known.by_def.get(&def) {
            return *range;
        }
        let range = Self(known.entries.len() as u32);
        let records = [false, true].map(|is_multi| range.new_record(&def, is_multi));
        let entry: &Entry = Box::leak(Box::new(Entry { def, records }));
        for Record { ty, oids, .. } in &entry.records {
            known.by_oid.insert(oids.0, PgType::Simple(*ty));
            known.by_oid.insert(oids.1, PgType::Array(Element::Simple(*ty)));
        }
        known.entries.push(entry);
        known.by_def.insert(&entry.def, range);
        range
    }

    fn new_record(self, def: &RangeDef, is_multi: bool) -> Record {
        let name = &def.names[usize::from(is_multi)];
        let oid = def.oid.saturating_add(2 * u32::from(is_multi));
        let sql_name: &str = name.sql().leak();
        Record {
            ty: self.simple(is_multi),
            name: name.to_string().leak(),
            array: format!("_{name}").leak(),
            sql_names: (sql_name, format!("{sql_name}[]").leak()),
            oids: (oid, oid.saturating_add(1)),
            length: -1,
            kind: Kind::Own,
            order: Order::ByKey(super::key_of_parts),
            io: Io::Ranges(Subtype::User(self), is_multi),
        }
    }

    fn entry(self) -> &'static Entry {
        KNOWN.read().entries[self.0 as usize]
    }

    /// The definition.
    pub fn def(self) -> &'static RangeDef {
        &self.entry().def
    }

    pub(super) fn record(self, is_multi: bool) -> &'static Record {
        &self.entry().records[usize::from(is_multi)]
    }

    fn simple(self, is_multi: bool) -> Simple {
        let of = Subtype::User(self);
        if is_multi { Simple::Multirange(of) } else { Simple::Range(of) }
    }

    /// The type of the ranges, or of the multiranges.
    pub fn ty(self, is_multi: bool) -> PgType {
        PgType::Simple(self.simple(is_multi))
    }

    /// The definition that a type belongs to, and whether it is that of the multiranges.
    pub fn in_type(ty: PgType) -> Option<(Self, bool)> {
        match ty {
            PgType::Simple(Simple::Range(Subtype::User(range))) => Some((range, false)),
            PgType::Simple(Simple::Multirange(Subtype::User(range))) => Some((range, true)),
            _ => None,
        }
    }

    /// The tag that identifies a type in Arrow field metadata.
    pub fn tag(self, is_multi: bool) -> String {
        format!("{TAG}{} {is_multi}", self.0)
    }

    /// The type of a tag.
    pub fn tagged(tag: &str) -> Option<PgType> {
        let (number, is_multi) = tag.strip_prefix(TAG)?.split_once(' ')?;
        let number =
            number.parse().ok().filter(|at: &u32| KNOWN.read().entries.len() > *at as usize)?;
        Some(Self(number).ty(is_multi.parse().ok()?))
    }

    /// The type that has an oid.
    pub fn by_oid(oid: u32) -> Option<PgType> {
        KNOWN.read().by_oid.get(&oid).copied()
    }
}

impl Serialize for UserRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.def().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for UserRange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RangeDef::deserialize(deserializer).map(Self::of)
    }
}
