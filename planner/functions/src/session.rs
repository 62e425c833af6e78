//! Functions that read or change the session. They are evaluated where the plan is executed
//! (`quorate_planner::session`).

use quorate_types::array::element_of;
use quorate_types::relations::Named;
use quorate_types::{Element, PgType, Reg, Simple};

use crate::advisory::Function;
use crate::call::{Arg, Resolved};
use crate::registry::{Code, Registry};

/// Reads a setting.
pub const CURRENT_SETTING: &str = "current_setting";
/// Reads a setting in a statement that changes settings.
pub const CHANGED_SETTING: &str = "pg_changed_setting";
/// Returns `current_user` in a statement that changes settings.
pub const CHANGED_USER: &str = "pg_changed_user";
/// Returns `session_user` in such a statement.
pub const CHANGED_SESSION_USER: &str = "pg_changed_session_user";
/// Returns `current_schema()` in such a statement.
pub const CHANGED_SCHEMA: &str = "pg_changed_schema";
/// Returns the client's encoding.
pub const CLIENT_ENCODING: &str = "pg_client_encoding";
/// Changes a setting.
pub const SET_CONFIG: &str = "set_config";

/// Finds a type by its name, for drivers that ask at the start.
pub const TO_REGTYPE: &str = "to_regtype";

/// Returns the oid of a type that must exist, given its name or oid.
pub const TYPE_OID: &str = "pg_type_oid";

/// Returns the next value of a sequence.
pub const NEXTVAL: &str = "nextval";
/// Returns the next value of an identity column's sequence, for which no privilege is needed.
pub const NEXT_IDENTITY: &str = "pg_next_identity";
/// Returns this session's last value of a sequence.
pub const CURRVAL: &str = "currval";
/// Returns this session's last value of any sequence.
pub const LASTVAL: &str = "lastval";
/// Sets the value from which a sequence continues.
pub const SETVAL: &str = "setval";

/// Returns a sequence's `last_value` or `is_called`, for a query of its relation.
pub const SEQUENCE_PLACE: &str = "pg_sequence_place";

/// Returns the name that a `regclass` or one of its kin stands for, or an array of such names.
pub const OBJECT_NAME: &str = "pg_object_name";
/// Returns the oid of a relation, given its name.
pub const RELATION_OID: &str = "pg_relation_oid";
/// Returns the oid of an object other than a relation, given its name.
pub const OBJECT_OID: &str = "pg_object_oid";
/// A stored expression as the session sees it.
pub const EXPRESSION: &str = "pg_get_expr";
/// `format_type` with the schemas that the search path does not supply.
pub const QUALIFIED_TYPE: &str = "pg_qualified_type";
/// Returns the oid of a relation, or NULL if there is none of that name.
pub const TO_REGCLASS: &str = "to_regclass";
/// Whether a relation is found without its schema.
pub const IS_VISIBLE: &str = "pg_table_is_visible";
/// Returns the definition of an index, or of one of its columns.
pub const INDEX: &str = "pg_get_indexdef";
/// Returns the definition of a constraint.
pub const CONSTRAINT: &str = "pg_get_constraintdef";
/// Returns the query of a view.
pub const VIEW: &str = "pg_get_viewdef";
/// Returns the rule that a view is.
pub const RULE: &str = "pg_get_ruledef";
/// Returns a table's partition key.
pub const PARTITION_KEY: &str = "pg_get_partkeydef";
/// Returns the condition that a partition's rows satisfy.
pub const PARTITION: &str = "pg_get_partition_constraintdef";
/// Returns an array of a partition and the tables above it.
pub const ANCESTORS: &str = "pg_rows_of_pg_partition_ancestors";
/// Returns an array of the channels that the session listens on.
pub const CHANNELS: &str = "pg_rows_of_pg_listening_channels";
/// The sequence of a column.
pub const SERIAL: &str = "pg_get_serial_sequence";
/// Returns the comment on an object.
pub const COMMENT: &str = "obj_description";
/// Returns the comment on a role or a database.
pub const SHARED_COMMENT: &str = "shobj_description";
/// Returns the comment on a column.
pub const COLUMN_COMMENT: &str = "col_description";

/// Cancels another session's statement.
pub const CANCEL: &str = "pg_cancel_backend";
/// The sessions that one waits for.
pub const BLOCKING_PIDS: &str = "pg_blocking_pids";
/// Terminates another session.
pub const TERMINATE: &str = "pg_terminate_backend";

/// The rows of a relation according to its statistics; NULL without them.
pub const ESTIMATED_ROWS: &str = "pg_estimated_rows";
/// Resets the statement statistics.
pub const RESET_STATEMENTS: &str = "pg_stat_statements_reset";

/// Sends a notification to a channel's listeners.
pub const NOTIFY: &str = "pg_notify";

/// Returns the time of the call.
pub const CLOCK: &str = "clock_timestamp";
/// Returns the size of a database.
pub const DATABASE_SIZE: &str = "pg_database_size";
/// Functions that return the size of a relation or of its indexes.
pub const RELATION_SIZES: [&str; 4] =
    ["pg_table_size", "pg_relation_size", "pg_total_relation_size", "pg_indexes_size"];

/// Whether a type is found without its schema.
pub const TYPE_IS_VISIBLE: &str = "pg_type_is_visible";
/// Returns the oid of the session's temporary schema, or 0.
pub const TEMPORARY_SCHEMA: &str = "pg_my_temp_schema";
/// Whether a schema is the temporary one of another session.
pub const IS_OTHER_TEMPORARY: &str = "pg_is_other_temp_schema";

/// Returns the privileges that a new object of some kind and owner has.
pub const DEFAULT_RIGHTS: &str = "acldefault";
/// Whether the role has any privilege on a relation, or on a column if one is named.
pub const IS_ACCESSIBLE: &str = "pg_is_accessible";
/// In place of that column, asks for the rights of the owner.
pub const AS_OWNER: &str = "\u{1}owner";

/// Returns the name of an object of text search, if the role may look into its schema.
pub const PERMITTED_NAME: &str = "pg_permitted_name";

/// Returns the name of a role.
pub const USER_BY_ID: &str = "pg_get_userbyid";
/// Returns whether a relation is a permanent table of a user.
pub const IS_PUBLISHABLE: &str = "pg_relation_is_publishable";
/// Returns whether a role may act as another.
pub const HAS_ROLE: &str = "pg_has_role";
/// Whether a routine is found without its schema.
pub const ROUTINE_IS_VISIBLE: &str = "pg_function_is_visible";
/// Returns the arguments of a routine with their defaults.
pub const ROUTINE_ARGUMENTS: &str = "pg_get_function_arguments";
/// Returns the arguments of a routine without their defaults.
pub const ROUTINE_IDENTITY: &str = "pg_get_function_identity_arguments";
/// Returns the result type of a function.
pub const ROUTINE_RESULT: &str = "pg_get_function_result";
/// Returns the body of a routine after `RETURN` or `BEGIN ATOMIC`.
pub const ROUTINE_BODY: &str = "pg_get_function_sqlbody";
/// Returns the default of an argument.
pub const ARGUMENT_DEFAULT: &str = "pg_get_function_arg_default";

/// The kind of object that a function such as `to_regproc` finds by its name.
pub fn found_by(function: &str) -> Option<Reg> {
    Reg::of(PgType::by_name(function.strip_prefix("to_")?)?)
}

/// Returns the definition of a trigger.
pub const TRIGGER: &str = "pg_get_triggerdef";
/// Returns the number of triggers that are running.
pub const TRIGGER_DEPTH: &str = "pg_trigger_depth";

/// Functions that look up a routine in the catalog.
pub const OF_ROUTINES: &[&str] = &[
    ROUTINE_IS_VISIBLE,
    ROUTINE_ARGUMENTS,
    ROUTINE_IDENTITY,
    ROUTINE_RESULT,
    ROUTINE_BODY,
    ARGUMENT_DEFAULT,
    "pg_get_functiondef",
    TRIGGER,
];

/// Whether the policies of a table bind the current role.
pub const ROW_SECURITY: &str = "row_security_active";

/// Functions that report on roles and their privileges.
pub const OF_RIGHTS: &[&str] = &[
    ROW_SECURITY,
    USER_BY_ID,
    HAS_ROLE,
    "has_table_privilege",
    "has_schema_privilege",
    "has_database_privilege",
    "has_sequence_privilege",
    "has_type_privilege",
    "has_column_privilege",
    "has_any_column_privilege",
    "has_function_privilege",
    "has_language_privilege",
    "has_parameter_privilege",
    "has_tablespace_privilege",
    "has_server_privilege",
    "has_foreign_data_wrapper_privilege",
];

/// Functions that look up relations and other objects in the catalog.
pub const OF_RELATIONS: &[&str] = &[
    TO_REGTYPE,
    TYPE_OID,
    OBJECT_OID,
    EXPRESSION,
    QUALIFIED_TYPE,
    OBJECT_NAME,
    RELATION_OID,
    TO_REGCLASS,
    IS_VISIBLE,
    INDEX,
    CONSTRAINT,
    VIEW,
    RULE,
    PARTITION_KEY,
    PARTITION,
    SERIAL,
    COMMENT,
    SHARED_COMMENT,
    COLUMN_COMMENT,
    ANCESTORS,
];

/// The types of a call; `None` if there is no such function with these arguments.
fn types(name: &str, args: &[Arg]) -> Option<Resolved> {
    use PgType::{Bool, Int4, Int8, Oid, Text};
    // A sequence by its name, or by the oid that the name was found to have.
    let of = if args.first().is_some_and(|arg| arg.ty.is_oid()) { Oid } else { Text };
    let advisory = Function::named(name);
    let wanted: Vec<PgType> = match (name, args.len()) {
        (OBJECT_NAME, 1) => {
            let ty = args[0].ty;
            let ret = element_of(ty).map_or(Text, |_| PgType::Array(Element::Text));
            return Named::of(ty).map(|_| Resolved { args: vec![ty], ret });
        }
        ("pg_sleep", 1) => vec![PgType::Float8],
        ("pg_sleep_for", 1) => vec![PgType::Interval],
        ("pg_sleep_until", 1) => vec![PgType::TimestampTz],
        _ if advisory == Some(Function::Sleep) => return None,
        (_, 0) if advisory == Some(Function::UnlockAll) => vec![],
        (_, 1) if advisory.is_some() => vec![Int8],
        (_, 2) if advisory.is_some() => vec![Int4, Int4],
        (CURRENT_SETTING | CHANGED_SETTING | TO_REGTYPE, 1) => vec![Text],
        (VIEW, 2) if args[1].ty.is_integer() => vec![Oid, Int4],
        (CURRENT_SETTING | CHANGED_SETTING, 2) => vec![Text, Bool],
        (SET_CONFIG, 3) => vec![Text, Text, Bool],
        (RELATION_OID | TO_REGCLASS | PERMITTED_NAME, 1) => vec![Text],
        (SERIAL | OBJECT_OID, 2) => vec![Text, Text],
        (SHARED_COMMENT | SERIAL, 1) => return None,
        (COMMENT | SHARED_COMMENT, 2) => vec![Oid, Text],
        (TYPE_OID, 1) if args[0].ty.is_oid() || args[0].ty.is_integer() => vec![Oid],
        (TYPE_OID, 1) => vec![Text],
        (EXPRESSION, 2) => vec![Text, Oid],
        (EXPRESSION, 3) => vec![Text, Oid, Bool],
        (QUALIFIED_TYPE, 2) => vec![Oid, Int4],
        (ARGUMENT_DEFAULT, 1) => return None,
        (COLUMN_COMMENT | ARGUMENT_DEFAULT, 2) => vec![Oid, Int4],
        (INDEX, 3) => vec![Oid, Int4, Bool],
        (CONSTRAINT | VIEW | RULE | PARTITION | TRIGGER, 2) => vec![Oid, Bool],
        (name, 1) if found_by(name).is_some() => vec![Text],
        (name, 1) if OF_ROUTINES.contains(&name) && args[0].ty == Text => vec![Text],
        (name, 1) if OF_RELATIONS.contains(&name) || OF_ROUTINES.contains(&name) => vec![Oid],
        (CANCEL | TERMINATE | BLOCKING_PIDS, 1) => vec![Int4],
        (USER_BY_ID | ESTIMATED_ROWS, 1) => vec![Oid],
        (NOTIFY, 2) => vec![Text, Text],
        (RESET_STATEMENTS | CLIENT_ENCODING, 0) => vec![],
        ("has_column_privilege", 2) | (ROW_SECURITY, 2..) => return None,
        (ROW_SECURITY, 1) => vec![if args[0].ty.is_integer() { Oid } else { of }],
        (name, 2 | 3) | (name @ "has_column_privilege", 4) if OF_RIGHTS.contains(&name) => {
            let named = |arg: &Arg| match arg.ty {
                ty if ty.is_oid() || ty.is_integer() || Reg::of(ty).is_some() => Oid,
                _ => Text,
            };
            let mut wanted: Vec<PgType> = args.iter().map(named).collect();
            // The number of a system column is negative.
            if name == "has_column_privilege" && args[args.len() - 2].ty.is_integer() {
                wanted[args.len() - 2] = Int8;
            }
            wanted
        }
        (LASTVAL | TRIGGER_DEPTH, 0) => vec![],
        (CHANGED_USER | CHANGED_SESSION_USER | CHANGED_SCHEMA, 0) => vec![],
        (CLOCK | TEMPORARY_SCHEMA | CHANNELS, 0) => vec![],
        (name, 0) if name.starts_with("inet_") => vec![],
        (DATABASE_SIZE, 1) => vec![if args[0].ty.is_integer() { Oid } else { of }],
        (name, 1) if RELATION_SIZES.contains(&name) => vec![Oid],
        ("pg_relation_size" | IS_ACCESSIBLE, 2) => vec![Oid, Text],
        (TYPE_IS_VISIBLE | IS_OTHER_TEMPORARY | IS_PUBLISHABLE, 1) => vec![Oid],
        (DEFAULT_RIGHTS, 2) => vec![PgType::Byte, Oid],
        (NEXTVAL | NEXT_IDENTITY | CURRVAL, 1) => vec![of],
        (SEQUENCE_PLACE, 2) => vec![of, Bool],
        (SETVAL, 2) => vec![of, Int8],
        (SETVAL, 3) => vec![of, Int8, Bool],
        _ => return None,
    };
    args.iter().zip(&wanted).all(fits).then(|| Resolved { args: wanted, ret: result_type(name) })
}

fn fits((arg, wanted): (&Arg, &PgType)) -> bool {
    use PgType::{Int4, Int8, Oid, Text, Unknown};
    arg.ty == *wanted
        || arg.ty == Unknown
        || (matches!(*wanted, Text | PgType::Byte) && arg.ty.is_string())
        || (*wanted == Int8 && arg.ty.is_integer())
        || (*wanted == Int4 && arg.ty == PgType::Int2)
        || (*wanted == Oid && (arg.ty.is_integer() || arg.ty.is_oid()))
        || (*wanted == Oid && Reg::of(arg.ty).is_some())
        || (*wanted == PgType::Float8 && arg.ty.is_number())
}

fn result_type(name: &str) -> PgType {
    use PgType::{Bool, Int8, Oid, Text};
    let advisory = Function::named(name);
    match name {
        _ if advisory.is_some_and(Function::answers) || name == IS_PUBLISHABLE => Bool,
        _ if advisory.is_some() || name == NOTIFY || name == RESET_STATEMENTS => PgType::Void,
        TO_REGTYPE => PgType::by_name("regtype").unwrap_or(PgType::Oid),
        NEXTVAL | NEXT_IDENTITY | CURRVAL | LASTVAL | SETVAL | SEQUENCE_PLACE | DATABASE_SIZE => {
            Int8
        }
        name if RELATION_SIZES.contains(&name) => Int8,
        CLOCK => PgType::TimestampTz,
        ESTIMATED_ROWS => Int8,
        BLOCKING_PIDS => PgType::Array(Element::Int4),
        ANCESTORS => PgType::Array(Element::RegClass),
        "inet_client_addr" | "inet_server_addr" => PgType::Simple(Simple::Inet),
        "inet_client_port" | "inet_server_port" => PgType::Int4,
        DEFAULT_RIGHTS => PgType::Array(Element::Simple(Simple::AclItem)),
        CHANNELS => PgType::Array(Element::Text),
        TEMPORARY_SCHEMA => Oid,
        TYPE_IS_VISIBLE | IS_OTHER_TEMPORARY | IS_ACCESSIBLE => Bool,
        RELATION_OID | TO_REGCLASS => PgType::RegClass,
        OBJECT_OID | TYPE_OID => Oid,
        IS_VISIBLE | ROUTINE_IS_VISIBLE | CANCEL | TERMINATE => Bool,
        name if let Some(kind) = found_by(name) => kind.ty(),
        TRIGGER_DEPTH => PgType::Int4,
        USER_BY_ID | CLIENT_ENCODING => PgType::Name,
        CHANGED_USER | CHANGED_SESSION_USER | CHANGED_SCHEMA => PgType::Name,
        name if OF_RIGHTS.contains(&name) => Bool,
        _ => Text,
    }
}

/// A value that the session fixes before a statement runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SessionValue {
    /// `now()`
    TxnTime,
    /// `statement_timestamp()`
    StatementTime,
    /// `pg_postmaster_start_time()`
    NodeStart,
    /// `current_date`
    CurrentDate,
    /// `localtimestamp`
    LocalTimestamp,
    /// `localtime`
    LocalTime,
    /// `current_time`
    CurrentTime,
    /// `session_user`
    SessionUser,
    /// `current_user`
    User,
    /// `current_database()`
    Database,
    /// `pg_backend_pid()`
    BackendPid,
    /// `current_schema()`
    Schema,
    /// The `xmin` of the rows that the transaction updates
    RowVersion,
}

/// The values that `set_config` can change, with the functions that read them afterwards.
pub const CHANGEABLE: [(SessionValue, &str); 3] = [
    (SessionValue::User, CHANGED_USER),
    (SessionValue::SessionUser, CHANGED_SESSION_USER),
    (SessionValue::Schema, CHANGED_SCHEMA),
];

pub(crate) fn define(all: &mut Registry) {
    all.of_session(
        [
            "pg_stat_statements_reset|pg_cancel_backend|pg_blocking_pids volatile",
            "pg_terminate_backend|nextval|currval|lastval|setval|pg_sequence_place volatile",
            "pg_advisory_lock|pg_advisory_lock_shared|pg_advisory_xact_lock volatile",
            "pg_advisory_xact_lock_shared|pg_try_advisory_lock volatile",
            "pg_try_advisory_lock_shared|pg_try_advisory_xact_lock volatile",
            "pg_try_advisory_xact_lock_shared|pg_advisory_unlock volatile",
            "pg_advisory_unlock_shared|pg_advisory_unlock_all|pg_sleep|pg_sleep_for volatile",
            "pg_sleep_until|pg_next_identity|clock_timestamp|pg_database_size volatile",
            "pg_table_size|pg_relation_size|pg_total_relation_size|pg_indexes_size volatile",
            "inet_client_addr|inet_client_port|inet_server_addr|inet_server_port stable",
            "pg_type_is_visible|pg_my_temp_schema|pg_is_other_temp_schema stable",
            "acldefault|pg_is_accessible|pg_rows_of_pg_partition_ancestors stable",
            "pg_changed_setting|pg_changed_user|pg_changed_session_user|pg_changed_schema volatile",
            "pg_estimated_rows|pg_rows_of_pg_listening_channels stable",
            "pg_get_userbyid|pg_has_role|has_table_privilege|has_schema_privilege stable",
            "has_database_privilege|has_sequence_privilege|has_type_privilege stable",
            "has_column_privilege|has_any_column_privilege|pg_object_oid stable",
            "has_function_privilege|has_language_privilege|has_parameter_privilege stable",
            "has_tablespace_privilege|has_server_privilege|row_security_active stable",
            "has_foreign_data_wrapper_privilege|pg_relation_is_publishable stable",
            "pg_get_expr|pg_object_name|shobj_description stable",
            "pg_relation_oid|to_regclass|pg_table_is_visible|pg_get_indexdef stable",
            "pg_get_constraintdef|pg_get_viewdef|pg_get_ruledef|pg_get_partkeydef stable",
            "pg_get_partition_constraintdef|pg_get_serial_sequence|obj_description stable",
            "col_description|pg_type_oid|pg_client_encoding|current_setting|to_regtype stable",
            "pg_function_is_visible|pg_get_function_arguments|pg_get_function_result stable",
            "pg_get_function_sqlbody|pg_permitted_name stable",
            "pg_get_function_identity_arguments|pg_get_function_arg_default stable",
            "pg_get_functiondef|to_regproc|to_regprocedure stable",
            "to_regcollation|to_regnamespace|to_regoper|to_regoperator|to_regrole stable",
            "pg_get_triggerdef|pg_trigger_depth stable",
            "set_config|pg_notify volatile nonstrict",
            "pg_qualified_type stable nonstrict",
        ],
        |name, args| Ok(types(name, args)),
    );
    for (signature, value) in [
        ("now|current_timestamp|transaction_timestamp() timestamptz", SessionValue::TxnTime),
        ("statement_timestamp() timestamptz", SessionValue::StatementTime),
        ("pg_postmaster_start_time|pg_conf_load_time() timestamptz", SessionValue::NodeStart),
        ("current_date() date", SessionValue::CurrentDate),
        ("localtimestamp() timestamp", SessionValue::LocalTimestamp),
        ("localtime() time", SessionValue::LocalTime),
        ("current_time() timetz", SessionValue::CurrentTime),
        ("current_user|user|current_role() name", SessionValue::User),
        ("session_user() name", SessionValue::SessionUser),
        ("current_database|current_catalog() name", SessionValue::Database),
        ("pg_backend_pid() int4", SessionValue::BackendPid),
        ("current_schema() name", SessionValue::Schema),
    ] {
        all.define(format!("{signature} stable"), None, &Code::SessionValue(value));
    }
}
