//! `regproc`, `regrole` and their kin: the oid of an object, shown as its name. A value is the
//! oid's four bytes.

use super::{Functions, Io, Kind, Order, Record, Simple, damaged, plain, procedure};
use crate::array::element_of;
use crate::error::{SqlError, SqlResult};
use crate::relations::{self, Named, Reg};
use crate::{PgType, RowType};

impl Reg {
    /// The type.
    pub const fn ty(self) -> PgType {
        PgType::Simple(Simple::Reg(self))
    }

    /// The kind of a type, if it is one of these.
    pub fn of(ty: PgType) -> Option<Self> {
        if let PgType::Simple(Simple::Reg(kind)) = ty { Some(kind) } else { None }
    }
}

impl Named {
    /// What the values of a type stand for, or the elements of an array.
    pub fn of(ty: PgType) -> Option<Self> {
        match element_of(ty).unwrap_or(ty) {
            PgType::RegClass => Some(Self::Relation),
            PgType::RegType => Some(Self::Type),
            ty => Reg::of(ty).map(Self::Object),
        }
    }

    /// Whether the values of a type name objects, or their elements or fields do.
    pub fn is_within(ty: PgType) -> bool {
        Self::of(ty).is_some()
            || RowType::within(ty).is_some_and(|row| row.types().any(Self::is_within))
    }
}

macro_rules! record {
    ($kind:ident, $name:literal, $oids:expr) => {
        Record {
            ty: Simple::Reg(Reg::$kind),
            name: $name,
            array: concat!("_", $name),
            sql_names: ($name, concat!($name, "[]")),
            oids: $oids,
            length: 4,
            kind: Kind::Own,
            order: Order::ByBytes,
            io: Io::Own(Functions {
                parse: |text| parse(Reg::$kind, text),
                write: |bytes, out| write(Reg::$kind, bytes, out),
                receive: |bytes| (bytes.len() == 4).then(|| bytes.to_vec()),
                send: plain,
            }),
        }
    };
}

pub(super) const PROC: Record = record!(Proc, "regproc", (24, 1008));
pub(super) const PROCEDURE: Record = record!(Procedure, "regprocedure", (2202, 2207));
pub(super) const OPER: Record = record!(Oper, "regoper", (2203, 2208));
pub(super) const OPERATOR: Record = record!(Operator, "regoperator", (2204, 2209));
pub(super) const NAMESPACE: Record = record!(Namespace, "regnamespace", (4089, 4090));
pub(super) const ROLE: Record = record!(Role, "regrole", (4096, 4097));
pub(super) const COLLATION: Record = record!(Collation, "regcollation", (4191, 4192));
pub(super) const DICTIONARY: Record = record!(Dictionary, "regdictionary", (3769, 3770));

/// What an oid is kept as.
pub fn bytes_of(oid: u32) -> Vec<u8> {
    oid.to_be_bytes().to_vec()
}

/// The oid that is kept as these bytes.
pub fn oid_of(bytes: &[u8]) -> SqlResult<u32> {
    bytes.try_into().map(u32::from_be_bytes).map_err(|_| damaged(Simple::Reg(Reg::Proc)))
}

/// The oid that a text has in the place of a name.
pub fn written_oid(text: &str) -> Option<u32> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number).or((text == "-").then_some(0))
}

/// Reads what needs no catalog.
fn parse(kind: Reg, text: &str) -> SqlResult<Vec<u8>> {
    match (written_oid(text), kind) {
        (Some(oid), _) => Ok(bytes_of(oid)),
        (None, Reg::Proc) => procedure::only_oid(text).map(bytes_of),
        (None, _) => Err(SqlError::unsupported(format_args!("a name as {} here", kind.ty()))
            .with_hint("Cast it from text.")),
    }
}

fn write(kind: Reg, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let oid = oid_of(bytes)?;
    let built_in = || procedure::name_of(oid).filter(|_| kind == Reg::Proc);
    let name = relations::find(Named::Object(kind), oid).or_else(built_in);
    plain(name.unwrap_or_else(|| relations::nameless(oid)).as_bytes(), out)
}
