//! What tables and indexes there are, at one version: definitions, their rows in the system
//! keyspace, and the changes DDL makes to them.
//!
//! * [`row`]: rows as keys and values; [`kv`]: what SQL asks of a transaction.
//! * [`defs`]: tables, columns, indexes.
//! * [`snapshot`]: all of them at one version, by name and by id.
//! * [`codec`]: the rows they are kept in; `decoded`: what is read from them again and again.
//! * [`operations`]: the statements that change them; `apply`: what those do to a snapshot, and
//!   [`ddl`] to tables.
//! * [`after`]: a snapshot with a change.
//! * [`alter_table`]: the alterations of a table; `alter_relation`, `alter_type`: of the rest.
//! * `steps`: statements that are several changes; `renames`: new names in text that is kept.
//! * [`expressions`]: conditions that are kept as SQL text.
//! * [`ddl_parse`]: those statements from their syntax.
//! * [`indexes`]: those of tables, and their keys.
//! * [`foreign_keys`]: which tables refer to which; [`sequences`]: what counts.
//! * [`describe`]: a key in words, for DETAIL lines.
//! * [`views`]: those, and tables that are made of queries.
//! * [`options`]: storage parameters of tables; [`partitions`]: tables that are divided.
//! * [`use_index`]: an index becomes a constraint.
//! * [`databases`]: those beside the first.
//! * [`roles`]: those, and their rights; [`role_ops`], [`grants`]: the statements that change them;
//!   [`may`]: who may carry out which statement.
//! * [`schemas`]: those; [`named`]: what a name in a statement means.
//! * [`user_types`]: enumerated types and domains; [`type_ddl`]: the statements that change them.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod after;
mod alter_parse;
mod alter_relation;
pub mod alter_table;
mod alter_type;
mod alter_work;
mod apply;
mod attach;
pub mod bounds;
mod change;
pub mod codec;
mod comments;
pub mod databases;
pub mod ddl;
pub mod ddl_parse;
mod decoded;
pub mod defs;
pub mod describe;
pub mod expressions;
pub mod foreign_keys;
pub mod grants;
pub mod hba;
mod index_parse;
pub mod indexes;
pub mod kv;
pub mod like;
pub mod may;
pub mod named;
pub mod operations;
pub mod options;
mod partition_keys;
pub mod partitions;
mod renames;
pub mod role_ops;
pub mod roles;
pub mod row;
pub mod schemas;
pub mod sequences;
pub mod snapshot;
mod steps;
pub mod type_ddl;
pub mod use_index;
pub mod user_types;
pub mod view_options;
pub mod views;

pub use alter_parse::create_domain;
pub use codec::{
    catalog_span, decode_catalog, decode_table, decode_version, table_key, version_key,
};
pub use ddl_parse::{ddl_op, object_name, object_named, pg_type, type_named, type_oid};
pub use defs::{
    CheckDef, ColumnDef, ColumnId, DefaultExpr, DomainUse, IndexColumn, IndexDef, IndexId,
    IndexState, SequenceDef, TableDef, TableId,
};
pub use describe::{KeyDescription, describe_bound, describe_key};
pub use named::with_types_of;
pub use operations::{CatalogChange, Commented, DdlOp, NewColumn, NewKey, NewType, Work};
pub use options::{OnCommit, TableOptions};
pub use sequences::{SequenceOptions, SequenceState};
pub use snapshot::CatalogSnapshot;
pub use user_types::{TypeDef, TypeKind};
