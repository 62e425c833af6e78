//! The signatures of functions that ask the catalog about an object, or the node about itself. The
//! session computes them (`quorate_planner::session`).

use quorate_types::array::array_of;
use quorate_types::error::SqlResult;
use quorate_types::{Element, PgType, RowType, Simple};

use crate::call::{Arg, Resolved};
use crate::cast::{Context, allowed};
use crate::registry::{Code, Registry};

/// Returns an array of the privileges in an access control list.
pub const EXPLODED: &str = "pg_rows_of_aclexplode";

/// Functions about access control lists.
pub const OF_LISTS: [&str; 2] = [EXPLODED, "makeaclitem"];

/// Functions that name an object of any kind, or find it by its name.
pub const OF_OBJECTS: [&str; 4] = [
    "pg_describe_object",
    "pg_identify_object",
    "pg_identify_object_as_address",
    "pg_get_object_address",
];

/// Functions that tell whether a name needs no schema, each with the table of its objects.
pub const OF_VISIBILITY: [(&str, &str); 9] = [
    ("pg_collation_is_visible", "pg_collation"),
    ("pg_conversion_is_visible", "pg_conversion"),
    ("pg_opclass_is_visible", "pg_opclass"),
    ("pg_operator_is_visible", "pg_operator"),
    ("pg_opfamily_is_visible", "pg_opfamily"),
    ("pg_ts_config_is_visible", "pg_ts_config"),
    ("pg_ts_dict_is_visible", "pg_ts_dict"),
    ("pg_ts_parser_is_visible", "pg_ts_parser"),
    ("pg_ts_template_is_visible", "pg_ts_template"),
];

/// Functions that tell what can be done with a relation or an access method.
pub const OF_PROPERTIES: [&str; 6] = [
    "pg_partition_root",
    "pg_relation_is_updatable",
    "pg_column_is_updatable",
    "pg_indexam_has_property",
    "pg_index_has_property",
    "pg_index_column_has_property",
];

/// Functions about the server.
pub const OF_SERVER: [&str; 8] = [
    "pg_current_wal_lsn",
    "pg_current_wal_insert_lsn",
    "pg_current_wal_flush_lsn",
    "current_query",
    "pg_reload_conf",
    "pg_settings_get_flags",
    "pg_last_committed_xact",
    "pg_xact_commit_timestamp_origin",
];

const TEXTS: PgType = PgType::Array(Element::Text);
const XID: PgType = PgType::Simple(Simple::Xid);

pub(crate) fn record(fields: &[(&str, PgType)]) -> PgType {
    RowType::anonymous(fields.iter().map(|(name, ty)| ((*name).to_owned(), *ty)).collect()).ty()
}

/// The types of the functions that return records.
fn of_records(name: &'static str, given: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Int4, Oid, Text, TimestampTz};
    let (args, ret): (&[PgType], _) = match name {
        EXPLODED => (
            &[PgType::Array(Element::Simple(Simple::AclItem))],
            array_of(record(&[
                ("grantor", Oid),
                ("grantee", Oid),
                ("privilege_type", Text),
                ("is_grantable", Bool),
            ]))?,
        ),
        "pg_identify_object" => (
            &[Oid, Oid, Int4],
            record(&["type", "schema", "name", "identity"].map(|name| (name, Text))),
        ),
        "pg_identify_object_as_address" => (
            &[Oid, Oid, Int4],
            record(&[("type", Text), ("object_names", TEXTS), ("object_args", TEXTS)]),
        ),
        "pg_get_object_address" => {
            (&[Text, TEXTS, TEXTS], record(&[("classid", Oid), ("objid", Oid), ("objsubid", Int4)]))
        }
        "pg_last_committed_xact" => {
            (&[], record(&[("xid", XID), ("timestamp", TimestampTz), ("roident", Oid)]))
        }
        _ => (&[XID], record(&[("timestamp", TimestampTz), ("roident", Oid)])),
    };
    let fits = |(arg, ty): (&Arg, &PgType)| allowed(arg.ty, *ty) == Some(Context::Implicit);
    let is_meant = given.len() == args.len() && given.iter().zip(args).all(fits);
    Ok(is_meant.then(|| Resolved { args: args.to_vec(), ret }))
}

pub(crate) fn define(all: &mut Registry) {
    all.of_session(
        [
            "pg_rows_of_aclexplode|pg_identify_object|pg_identify_object_as_address stable",
            "pg_get_object_address stable",
            "pg_last_committed_xact|pg_xact_commit_timestamp_origin volatile",
        ],
        of_records,
    );
    let definitions = [
        "makeaclitem(oid, oid, text, bool) aclitem stable",
        "pg_describe_object(oid, oid, int4) text stable",
        "pg_partition_root(regclass) regclass stable",
        "pg_relation_is_updatable(regclass, bool) int4 stable",
        "pg_column_is_updatable(regclass, int2, bool) bool stable",
        "pg_indexam_has_property(oid, text) bool stable",
        "pg_index_has_property(regclass, text) bool stable",
        "pg_index_column_has_property(regclass, int4, text) bool stable",
        "pg_current_wal_lsn|pg_current_wal_insert_lsn|pg_current_wal_flush_lsn() pg_lsn volatile",
        "current_query() text volatile",
        "pg_reload_conf() bool volatile",
        "pg_settings_get_flags(text) text[] stable",
    ];
    all.define(definitions, None, &Code::Session);
    for (name, _) in OF_VISIBILITY {
        all.define(format!("{name}(oid) bool stable"), None, &Code::Session);
    }
}
