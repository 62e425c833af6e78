//! The catalog: the definitions of all objects at one version, and their rows in the system
//! keyspace. The statements that change them are in `quorate-ddl`.
//!
//! Each kind of object has a module: [`tables`], [`indexes`], [`partitions`], [`views`],
//! [`sequences`], [`types`], [`collations`], [`routines`], [`triggers`], [`policies`],
//! [`listed`], [`schemas`], [`databases`] and [`roles`]. The other modules serve all kinds:
//!
//! * [`built_in`]: the types, functions and other objects that every database has.
//! * [`store`]: the rows of the catalog, its snapshots and its changes.
//! * [`names`]: name resolution along the search path, and generated names.
//! * [`expressions`]: the SQL texts that definitions contain.
//! * [`references`]: what each definition needs of others.
//! * [`features`]: what a change or a value needs of the cluster's format.
//! * [`meanings`]: the functions whose results differ between releases.
//! * [`row`]: rows as keys and values; [`sharding`]: their buckets; [`kv`]: transactions.

pub mod built_in;
pub mod collations;
pub mod databases;
pub mod expressions;
pub mod extensions;
pub mod features;
mod ids;
pub mod indexes;
pub mod kv;
pub mod listed;
pub mod meanings;
pub mod names;
pub mod partitions;
pub mod policies;
pub mod references;
pub mod roles;
pub mod routines;
pub mod row;
pub mod schemas;
pub mod sequences;
pub mod sharding;
pub mod store;
pub mod stream_records;
pub mod tables;
pub mod triggers;
pub mod types;
pub mod views;

pub use ids::{ColumnId, IndexId, ObjectId};
pub use indexes::{IndexColumn, IndexDef, IndexState};
pub use names::syntax::{object_name, object_named, user_type_name};
pub use references::Referrer;
pub use row::describe::{KeyDescription, describe_bound, describe_key};
pub use sequences::{SequenceDef, SequenceState};
pub use store::change::{CatalogChange, Work};
pub use store::codec::{catalog_span, decode_table, decode_version, table_key, version_key};
pub use store::kept_placement::KeptPlacement;
pub use store::loading::decode_catalog;
pub use store::objects::Link;
pub use store::snapshot::CatalogSnapshot;
pub use tables::TableDef;
pub use tables::columns::{CheckDef, ColumnDef, DefaultExpr, DomainUse};
pub use types::syntax::{new_type, pg_type, qualified_user_type, type_named, type_oid};
pub use types::written::NewType;
pub use types::{TypeDef, TypeKind};
