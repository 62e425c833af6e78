//! The signatures of the functions of logical replication. The session computes them.

use quorate_types::array::array_of;
use quorate_types::error::SqlResult;
use quorate_types::{Element, PgType, Simple};

use crate::call::{Arg, Resolved};
use crate::cast::{Context, allowed};
use crate::inquiries::record;
use crate::registry::Registry;

/// A function of logical replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Function {
    /// `pg_create_logical_replication_slot`
    CreateSlot,
    /// `pg_drop_replication_slot`
    DropSlot,
    /// `pg_replication_slot_advance`
    AdvanceSlot,
    /// `pg_logical_slot_get_changes` and its kin, as an array.
    Changes {
        /// The slot moves past the changes.
        consumes: bool,
        /// The changes are bytes, not texts.
        is_binary: bool,
    },
    /// `pg_logical_emit_message`
    EmitMessage,
    /// `pg_get_publication_tables`, as an array.
    PublicationTables,
    /// `pg_get_replica_identity_index`
    IdentityIndex,
}

/// The type of a position in the stream.
pub const LSN: PgType = PgType::Simple(Simple::Lsn);

impl Function {
    /// The function of a name in the registry.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "pg_create_logical_replication_slot" => Self::CreateSlot,
            "pg_drop_replication_slot" => Self::DropSlot,
            "pg_replication_slot_advance" => Self::AdvanceSlot,
            "pg_logical_emit_message" => Self::EmitMessage,
            "pg_rows_of_pg_get_publication_tables" => Self::PublicationTables,
            "pg_get_replica_identity_index" => Self::IdentityIndex,
            _ => {
                let variant = name.strip_prefix("pg_rows_of_pg_logical_slot_")?;
                let consumes = variant.starts_with("get");
                Self::Changes { consumes, is_binary: variant.contains("binary") }
            }
        })
    }
}

fn types(name: &'static str, given: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Bytea, Int4, Name, Oid, RegClass, Text};
    let last = given.last().map(|arg| arg.ty);
    let Some(function) = Function::named(name) else { return Ok(None) };
    let (args, ret) = match function {
        Function::CreateSlot => (
            [Name, Name, Bool, Bool][..given.len().clamp(2, 4)].to_vec(),
            record(&[("slot_name", Name), ("lsn", LSN)]),
        ),
        Function::DropSlot => (vec![Name], PgType::Void),
        Function::AdvanceSlot => {
            (vec![Name, LSN], record(&[("slot_name", Name), ("end_lsn", LSN)]))
        }
        Function::Changes { is_binary, .. } => {
            let mut args = vec![Name, LSN, Int4];
            match last {
                Some(PgType::Array(_)) => args.push(PgType::Array(Element::Text)),
                _ => args.resize(given.len().max(3), Text),
            }
            let data = if is_binary { Bytea } else { Text };
            let xid = PgType::Simple(Simple::Xid);
            (args, array_of(record(&[("lsn", LSN), ("xid", xid), ("data", data)]))?)
        }
        Function::EmitMessage => {
            (vec![Bool, Text, last.filter(|ty| *ty == Bytea).unwrap_or(Text)], LSN)
        }
        Function::PublicationTables => {
            let attrs = PgType::by_name("int2vector").unwrap_or(PgType::Array(Element::Int2));
            let qual = PgType::by_name("pg_node_tree").unwrap_or(Text);
            (vec![Text], array_of(record(&[("relid", Oid), ("attrs", attrs), ("qual", qual)]))?)
        }
        Function::IdentityIndex => (vec![RegClass], RegClass),
    };
    let fits = |(arg, ty): (&Arg, &PgType)| allowed(arg.ty, *ty) == Some(Context::Implicit);
    let is_meant = given.len() == args.len() && given.iter().zip(&args).all(fits);
    Ok(is_meant.then_some(Resolved { args, ret }))
}

pub(crate) fn define(all: &mut Registry) {
    all.of_session(
        [
            "pg_create_logical_replication_slot|pg_drop_replication_slot volatile",
            "pg_replication_slot_advance|pg_logical_emit_message volatile",
            "pg_rows_of_pg_logical_slot_get_changes volatile nonstrict",
            "pg_rows_of_pg_logical_slot_peek_changes volatile nonstrict",
            "pg_rows_of_pg_logical_slot_get_binary_changes volatile nonstrict",
            "pg_rows_of_pg_logical_slot_peek_binary_changes volatile nonstrict",
            "pg_rows_of_pg_get_publication_tables|pg_get_replica_identity_index stable",
        ],
        types,
    );
}
