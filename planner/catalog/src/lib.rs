//! The catalog: the definitions of all objects at one version, their rows in the system keyspace,
//! and the changes that DDL makes to them.
//!
//! * [`row`]: rows as keys and values; [`kv`]: the interface to transactions.
//! * [`defs`]: definitions of tables, columns, indexes, views, schemas and sequences.
//! * [`snapshot`]: all definitions at one version, by name and by id.
//! * [`codec`]: the rows that store definitions; `loading`: makes a snapshot from them;
//!   [`damage`], [`stand_in`]: the definitions that cannot be used.
//! * [`operations`]: DDL statements as data; [`ddl_parse`], `alter_parse` and `index_parse` build
//!   them from syntax trees.
//! * `apply`: computes a statement's `change`; [`after`]: applies a change to a snapshot.
//! * [`ddl`]: creates, drops and truncates tables; `like`: `CREATE TABLE … LIKE`.
//! * [`alter_table`]: alterations of tables; `alter_work`: their scans of existing rows;
//!   `alter_relation`, `alter_type`: alterations of other objects; `comments`: `COMMENT ON`.
//! * [`features`]: what a change or a value needs of the cluster's format.
//! * `steps`: statements that are several changes; [`rebuilds`]: `REINDEX`.
//! * [`texts`]: where definitions have SQL text; [`expressions`]: what such a text names;
//!   `dependents`: the texts that name a dropped object.
//! * [`indexes`]: indexes and keys; [`use_index`]: turns an index into a constraint.
//! * [`foreign_keys`]: references between tables; [`key_types`]: how their columns are compared.
//! * [`sequences`] has the sequences.
//! * [`describe`]: a key in words, for DETAIL lines.
//! * [`views`]: views and tables created from queries; `view_options`: the options of views.
//! * [`options`]: storage parameters of tables; [`sharding`]: shard groups.
//! * [`partitions`]: partitioned tables, with `bounds`, `partition_keys` and [`attach`].
//! * [`lookups`]: what a plan depends on; [`impact`]: whom a change disturbs, and its locks.
//! * [`databases`]: databases other than the first; [`definitions`]: copies of the objects other
//!   than tables, for backups and new databases.
//! * [`roles`]: roles and privileges; [`role_ops`], [`grants`]: the statements that change them;
//!   [`default_privileges`]: the grants on new objects; `grant_lists`: what both have in common;
//!   [`privileges`]: privilege checks; `hba`: authentication rules.
//! * [`routines`]: functions and procedures; [`rules`]: triggers and policies; [`triggers`]: the
//!   statements on triggers; [`policies`]: row-level security.
//! * [`schemas`]: schemas; [`named`]: name resolution along the search path.
//! * [`user_types`]: enumerated types, domains and composite types; [`type_ddl`]: the statements
//!   that change them; [`row_types`], `reshaping`: the columns that follow a composite type or a
//!   table.

pub mod after;
mod alter_parse;
mod alter_relation;
pub mod alter_table;
mod alter_type;
mod alter_work;
mod apply;
pub mod attach;
pub mod bounds;
mod change;
pub mod codec;
pub mod collations;
mod comments;
pub mod constraint_parse;
pub mod damage;
pub mod databases;
pub mod ddl;
pub mod ddl_parse;
pub mod default_privileges;
pub mod deferrals;
pub mod definitions;
pub mod defs;
mod dependents;
pub mod describe;
pub mod exclusions;
pub mod expressions;
pub mod features;
pub mod foreign_keys;
mod grant_lists;
pub mod grants;
pub mod hba;
pub mod impact;
mod index_parse;
pub mod indexes;
pub mod key_types;
pub mod kv;
pub mod like;
mod loading;
pub mod lookups;
pub mod named;
mod naming;
mod new_type;
mod objects;
pub mod operations;
pub mod options;
mod parents;
pub mod partition_keys;
pub mod partitions;
pub mod policies;
pub mod predefined;
pub mod privileges;
pub mod rebuilds;
mod reshaping;
pub mod role_ops;
pub mod roles;
pub mod routines;
pub mod row;
pub mod row_types;
pub mod rules;
pub mod schemas;
pub mod sequences;
pub mod sharding;
pub mod snapshot;
pub mod stand_in;
mod steps;
mod switches;
pub mod texts;
pub mod triggers;
pub mod type_ddl;
pub mod use_index;
pub mod user_types;
pub mod view_options;
pub mod views;

pub use alter_parse::{create_domain, new_type};
pub use codec::{catalog_span, decode_table, decode_version, table_key, version_key};
pub use ddl_parse::{
    ddl_op, object_name, object_named, pg_type, qualified_user_type, type_named, type_oid,
};
pub use defs::{
    CheckDef, ColumnDef, ColumnId, DefaultExpr, DomainUse, IndexColumn, IndexDef, IndexId,
    IndexState, ObjectId, SequenceDef, TableDef,
};
pub use describe::{KeyDescription, describe_bound, describe_key};
pub use loading::decode_catalog;
pub use objects::Link;
pub use operations::{CatalogChange, Commented, DdlOp, NewColumn, NewKey, NewType, Work};
pub use options::{OnCommit, TableOptions};
pub use sequences::{SequenceOptions, SequenceState};
pub use snapshot::CatalogSnapshot;
pub use user_types::{TypeDef, TypeKind};
