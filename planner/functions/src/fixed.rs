//! Functions that return the same value for any arguments.

use quorate_types::keyenc::Datum;

use crate::registry::Registry;

/// What `version()` and `server_version` report: the protocol and dialect are PostgreSQL 15's.
pub const SERVER_VERSION: &str = "15.0";

pub(crate) fn define(all: &mut Registry) {
    let version = format!("PostgreSQL {SERVER_VERSION} (Quorate {})", env!("CARGO_PKG_VERSION"));
    all.constant("version() text", version.into());
    all.constant("pg_is_in_recovery() bool", Datum::Bool(false));
    all.constant("inet_client_addr|inet_server_addr() inet", Datum::Null);
    all.constant("inet_client_port|inet_server_port() int4", Datum::Null);
    all.constant("pg_trigger_depth() int4", Datum::Int(0));
    all.constant("pg_my_temp_schema() oid", Datum::Int(0));
    all.constant("acldefault(...) text[]", Datum::Null);
    all.constant("pg_char_to_encoding(...) int4", Datum::Int(6));
    all.constant("pg_encoding_to_char(...) name", String::from("UTF8").into());
    all.constant("pg_tablespace_location(...) text", String::new().into());
    // Tools ask about kinds of objects that Quorate lacks. All of them are permitted and visible.
    all.constant(
        [
            "has_foreign_data_wrapper_privilege|has_function_privilege(...) bool",
            "has_language_privilege|has_parameter_privilege|has_server_privilege(...) bool",
            "has_tablespace_privilege|pg_conversion_is_visible(...) bool",
            "pg_operator_is_visible|pg_opfamily_is_visible(...) bool",
            "pg_statistics_obj_is_visible|pg_ts_config_is_visible(...) bool",
            "pg_ts_dict_is_visible|pg_ts_parser_is_visible(...) bool",
            "pg_ts_template_is_visible|pg_type_is_visible(...) bool",
            "pg_relation_is_publishable|pg_function_is_visible(...) bool",
            "pg_collation_is_visible|pg_opclass_is_visible(...) bool",
        ],
        Datum::Bool(true),
    );
    all.constant(
        [
            "pg_is_other_temp_schema|pg_is_wal_replay_paused|pg_jit_available(...) bool",
            "row_security_active(...) bool",
        ],
        Datum::Bool(false),
    );
    all.constant(
        [
            "pg_collation_actual_version|pg_database_collation_actual_version(...) text",
            "pg_get_function_arg_default|pg_get_function_identity_arguments(...) text",
            "pg_get_function_sqlbody|pg_get_functiondef|pg_get_ruledef(...) text",
            "pg_get_statisticsobjdef|shobj_description|pg_get_function_result(...) text",
            "pg_get_function_arguments|pg_get_statisticsobjdef_columns(...) text",
        ],
        Datum::Null,
    );
    // The planner does not know how large a table is.
    all.constant(
        [
            "pg_table_size|pg_relation_size|pg_total_relation_size|pg_indexes_size(...) int8",
            "pg_database_size(...) int8",
        ],
        Datum::Null,
    );
}
