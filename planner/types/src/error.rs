//! The error that a client receives when a statement fails: [`SqlError`] with its SQLSTATE.
//!
//! Errors travel through DataFusion and Arrow as external errors and come out unchanged.

use std::fmt;
use std::ops::{Deref, DerefMut};

use arrow::error::ArrowError;

use crate::names::QualifiedName;
use crate::quotes::Detail;

/// A result whose error is sent to the client.
pub type SqlResult<T> = Result<T, SqlError>;

/// The five characters that sort an error; see the appendix "PostgreSQL Error Codes".
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SqlState([u8; 5]);

macro_rules! states {
    ($($name:ident = $code:literal, $doc:literal;)*) => {
        impl SqlState {
            $(#[doc = concat!("`", $code, "`: ", $doc)] pub const $name: Self = Self::of($code);)*
        }
    };
}

states! {
    BAD_COPY_FILE_FORMAT = "22P04", "a file that COPY cannot read";
    SUCCESSFUL_COMPLETION = "00000", "no error";
    WARNING = "01000", "warning";
    CONNECTION_FAILURE = "08006", "the connection broke";
    PROTOCOL_VIOLATION = "08P01", "a message the protocol does not allow here";
    FEATURE_NOT_SUPPORTED = "0A000", "valid SQL that Quorate refuses";
    CARDINALITY_VIOLATION = "21000", "more than one row from a subquery used as a value";
    STRING_DATA_RIGHT_TRUNCATION = "22001", "a string too long for its column";
    NUMERIC_VALUE_OUT_OF_RANGE = "22003", "a number outside its type's range";
    NULL_VALUE_NOT_ALLOWED = "22004", "NULL where none may be";
    ZERO_LENGTH_CHARACTER_STRING = "2200F", "an empty string where none may be";
    INVALID_DATETIME_FORMAT = "22007", "not a date or time";
    DATETIME_FIELD_OVERFLOW = "22008", "a date or time out of range";
    INVALID_TIME_ZONE_DISPLACEMENT = "22009", "an offset from UTC out of range";
    SUBSTRING_ERROR = "22011", "negative substring length";
    DIVISION_BY_ZERO = "22012", "division by zero";
    INVALID_TABLESAMPLE_ARGUMENT = "2202H", "a sample of no share of a table";
INVALID_ARGUMENT_FOR_NTILE = "22014", "a window cut into no parts";
    INVALID_ARGUMENT_FOR_NTH_VALUE = "22016", "a row counted from zero or less";
    INTERVAL_FIELD_OVERFLOW = "22015", "an interval out of range";
    INVALID_ARGUMENT_FOR_LOGARITHM = "2201E", "logarithm of zero or less";
    INVALID_ARGUMENT_FOR_POWER = "2201F", "a power that is not real";
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET = "2201G", "buckets that cannot be";
    INVALID_ROW_COUNT_IN_LIMIT = "2201W", "a negative LIMIT";
    INVALID_ROW_COUNT_IN_OFFSET = "2201X", "a negative OFFSET";
    CHARACTER_NOT_IN_REPERTOIRE = "22021", "bytes that are no UTF-8, or a zero character";
    INVALID_PARAMETER_VALUE = "22023", "an argument outside what is allowed";
    SEQUENCE_LIMIT_EXCEEDED = "2200H", "a sequence at its end";
    INVALID_USE_OF_ESCAPE = "2200C", "a SIMILAR TO pattern with too many marks";
    INVALID_ESCAPE_SEQUENCE = "22025", "a LIKE pattern that ends in its escape character";
    INVALID_REGULAR_EXPRESSION = "2201B", "not a regular expression";
    INVALID_COLUMN_DEFINITION = "42611", "a column whose definitions conflict";
    NOT_AN_XML_DOCUMENT = "2200L", "XML content where a document is needed";
    INVALID_XML_DOCUMENT = "2200M", "a malformed XML document";
    INVALID_XML_CONTENT = "2200N", "malformed XML content";
    INVALID_XML_COMMENT = "2200S", "a text that cannot be an XML comment";
    INVALID_XML_PROCESSING_INSTRUCTION = "2200T", "a malformed XML processing instruction";
    DATA_EXCEPTION = "22000", "a value that does not fit";
    UNTRANSLATABLE_CHARACTER = "22P05", "a character that an encoding lacks";
    ARRAY_SUBSCRIPT_ERROR = "2202E", "a place outside a value";
    STRING_DATA_LENGTH_MISMATCH = "22026", "a bit string of another length";
    DUPLICATE_JSON_KEY = "22030", "an object with unique keys gets one twice";
    INVALID_JSON_DATETIME_ARGUMENT = "22031", "the method datetime of a path gets no date or time";
    MORE_THAN_ONE_JSON_ITEM = "22034", "a path gives several values and no wrapper is asked for";
    NO_JSON_ITEM = "22035", "a path gives no value";
    JSON_SCALAR_REQUIRED = "2203F", "a path gives an array or an object and not a scalar";
    INVALID_JSON_SUBSCRIPT = "22033", "a path asks for a place that an array has not";
    NON_NUMERIC_JSON_ITEM = "22036", "a method of a path wants a number";
    SINGLETON_JSON_ITEM_REQUIRED = "22038", "a path gives other than the one value wanted";
    JSON_ARRAY_NOT_FOUND = "22039", "a path wants an array";
    JSON_MEMBER_NOT_FOUND = "2203A", "a path asks for a key that is not there";
    JSON_NUMBER_NOT_FOUND = "2203B", "a sign in a path wants a number";
    JSON_OBJECT_NOT_FOUND = "2203C", "a path wants an object";
    EXTERNAL_ROUTINE_EXCEPTION = "39000", "what a function of pgcrypto refuses";
    INVALID_TEXT_REPRESENTATION = "22P02", "text that is no value of the type";
    INVALID_BINARY_REPRESENTATION = "22P03", "bytes that are no value of the type";
    NOT_NULL_VIOLATION = "23502", "NULL in a NOT NULL column";
    FOREIGN_KEY_VIOLATION = "23503", "a reference to a row that is not there";
    UNIQUE_VIOLATION = "23505", "a key that is there already";
    EXCLUSION_VIOLATION = "23P01", "two rows that an exclusion constraint forbids together";
    CHECK_VIOLATION = "23514", "a row that a CHECK refuses";
    WITH_CHECK_OPTION_VIOLATION = "44000", "a row written through a view that does not show it";
    INVALID_CURSOR_STATE = "24000", "a cursor in the wrong state";
    ACTIVE_SQL_TRANSACTION = "25001", "a transaction is open";
    READ_ONLY_SQL_TRANSACTION = "25006", "a write in a read-only transaction";
    IDLE_IN_TRANSACTION_SESSION_TIMEOUT = "25P03", "a block was idle for too long";
    IDLE_SESSION_TIMEOUT = "57P05", "a session was idle for too long";
    INVALID_SAVEPOINT = "3B001", "no such savepoint";
    NO_ACTIVE_SQL_TRANSACTION = "25P01", "no transaction is open";
    IN_FAILED_SQL_TRANSACTION = "25P02", "the transaction failed before";
    INVALID_SQL_STATEMENT_NAME = "26000", "no prepared statement of that name";
    TRIGGERED_DATA_CHANGE_VIOLATION = "27000", "a row that a trigger has changed already";
    INVALID_AUTHORIZATION = "28000", "not allowed in";
    INVALID_PASSWORD = "28P01", "wrong password";
    INVALID_CURSOR_NAME = "34000", "no portal of that name";
    INVALID_CATALOG_NAME = "3D000", "no database of that name";
    INVALID_SCHEMA_NAME = "3F000", "no schema of that name";
    SERIALIZATION_FAILURE = "40001", "run the transaction again";
    STATEMENT_COMPLETION_UNKNOWN = "40003", "whether it was committed is not known";
    DEADLOCK_DETECTED = "40P01", "deadlock";
    SYNTAX_ERROR = "42601", "not SQL";
    INSUFFICIENT_PRIVILEGE = "42501", "not allowed";
    CANNOT_COERCE = "42846", "no cast between the types";
    INDETERMINATE_COLLATION = "42P22", "two columns with different collations";
    COLLATION_MISMATCH = "42P21", "two collations for one comparison";
GROUPING_ERROR = "42803", "a column outside GROUP BY and aggregates";
    WINDOWING_ERROR = "42P20", "a window function where none may be";
    INVALID_RECURSION = "42P19", "a recursion that is not allowed";
    WRONG_OBJECT_TYPE = "42809", "an object of another kind";
    DATATYPE_MISMATCH = "42804", "types that do not agree";
    INDETERMINATE_DATATYPE = "42P18", "a type that cannot be told";
    UNDEFINED_COLUMN = "42703", "no such column";
    UNDEFINED_FUNCTION = "42883", "no such function or operator";
    UNDEFINED_TABLE = "42P01", "no such table";
    UNDEFINED_PARAMETER = "42P02", "no such parameter";
    UNDEFINED_OBJECT = "42704", "no such object";
    DUPLICATE_COLUMN = "42701", "a column twice";
    DUPLICATE_FUNCTION = "42723", "a routine with that name and those arguments exists";
    INVALID_FUNCTION_DEFINITION = "42P13", "a routine that cannot be";
    DUPLICATE_CURSOR = "42P03", "a portal of that name exists";
    DUPLICATE_DATABASE = "42P04", "a database of that name exists";
    DUPLICATE_PREPARED_STATEMENT = "42P05", "a prepared statement of that name exists";
    RESERVED_NAME = "42939", "a name that is reserved";
    INVALID_GRANT_OPERATION = "0LP01", "a grant that makes no sense";
    DUPLICATE_SCHEMA = "42P06", "a schema of that name exists";
    DEPENDENT_OBJECTS_STILL_EXIST = "2BP01", "something needs the object";
    DUPLICATE_TABLE = "42P07", "a relation of that name exists";
    DUPLICATE_ALIAS = "42712", "a table name twice in FROM";
    AMBIGUOUS_ALIAS = "42P09", "a name that fits several tables";
    DUPLICATE_OBJECT = "42710", "an object of that name exists";
    AMBIGUOUS_COLUMN = "42702", "a name that fits several columns";
    AMBIGUOUS_PARAMETER = "42P08", "a parameter with two types";
    TOO_MANY_ARGUMENTS = "54023", "too many arguments";
    INVALID_FRAME_OFFSET = "22013", "a negative offset of a window frame";
    AMBIGUOUS_FUNCTION = "42725", "a call that fits several functions";
    INVALID_COLUMN_REFERENCE = "42P10", "a reference to no column";
    GENERATED_ALWAYS = "428C9", "a value for a column that always has its own";
    INVALID_FOREIGN_KEY = "42830", "a reference to columns that are no key";
    INVALID_SCHEMA_DEFINITION = "42P15", "a schema whose elements contradict it";
    INVALID_TABLE_DEFINITION = "42P16", "a table that cannot be";
    INVALID_OBJECT_DEFINITION = "42P17", "an index or a generated column that cannot be";
    INVALID_NAME = "42602", "not a name";
    NAME_TOO_LONG = "42622", "a name that was cut off";
    INSUFFICIENT_RESOURCES = "53000", "insufficient resources";
    OUT_OF_MEMORY = "53200", "out of memory";
    DISK_FULL = "53100", "the disk is full";
    TOO_MANY_CONNECTIONS = "53300", "too many connections";
    STATEMENT_TOO_COMPLEX = "54001", "a statement nested too deeply";
    TOO_MANY_COLUMNS = "54011", "too many columns";
    PROGRAM_LIMIT_EXCEEDED = "54000", "a limit of the program";
    OBJECT_NOT_IN_PREREQUISITE_STATE = "55000", "an object in the wrong state";
    OBJECT_IN_USE = "55006", "an object in use";
    CANT_CHANGE_RUNTIME_PARAM = "55P02", "a parameter that cannot be changed now";
    LOCK_NOT_AVAILABLE = "55P03", "a lock somebody else holds";
    QUERY_CANCELED = "57014", "cancelled by the user";
    ADMIN_SHUTDOWN = "57P01", "the node stops";
    CANNOT_CONNECT_NOW = "57P03", "the node starts or stops";
    IO_ERROR = "58030", "input or output failed";
    UNDEFINED_FILE = "58P01", "no such file";
    DUPLICATE_FILE = "58P02", "a file of that name exists";
    STACKED_DIAGNOSTICS_WITHOUT_HANDLER = "0Z002", "no exception is being handled";
    INVALID_CURSOR_DEFINITION = "42P11", "a cursor over a statement without rows";
    CASE_NOT_FOUND = "20000", "a CASE statement without a branch for its value";
    ERROR_IN_ASSIGNMENT = "22005", "an assignment to a constant";
    INVALID_TRANSACTION_TERMINATION = "2D000", "COMMIT or ROLLBACK where a routine may not";
    NO_RETURN_STATEMENT = "2F005", "a function ended without RETURN";
    RAISE_EXCEPTION = "P0001", "an error that a routine raised";
    NO_DATA_FOUND = "P0002", "no row for INTO STRICT";
    TOO_MANY_ROWS = "P0003", "several rows for INTO STRICT";
    ASSERT_FAILURE = "P0004", "an ASSERT that is not true";
    INTERNAL_ERROR = "XX000", "a bug";
    DATA_CORRUPTED = "XX001", "bytes that are no row";
}

impl SqlState {
    const fn of(code: &str) -> Self {
        let bytes = code.as_bytes();
        assert!(bytes.len() == 5, "a SQLSTATE has five characters");
        Self([bytes[0], bytes[1], bytes[2], bytes[3], bytes[4]])
    }

    /// A SQLSTATE that came from elsewhere; `None` unless it is five digits or capital letters.
    pub fn parse(code: &str) -> Option<Self> {
        let bytes: [u8; 5] = code.as_bytes().try_into().ok()?;
        bytes.iter().all(|b| b.is_ascii_digit() || b.is_ascii_uppercase()).then_some(Self(bytes))
    }

    /// The five characters.
    pub fn code(&self) -> &str {
        std::str::from_utf8(&self.0).expect("only made of ASCII characters")
    }
}

impl fmt::Display for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

/// Why a statement has failed, for code that must know more than the SQLSTATE. It is not sent to
/// clients or to other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// Another transaction has changed a row or a definition since the snapshot.
    ConcurrentChange,
    /// A write has met this key, in the form `(a, b)=(1, 2)`.
    DuplicateKey(String),
    /// Rows that exist already break a new unique index.
    DuplicateRows,
    /// Something that the statement mentions is at fault.
    Mention(Mention, String),
}

/// What a text of a statement stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mention {
    /// A column, a type or any other plain name.
    Name,
    /// A column with its table: `t.a`.
    QualifiedColumn,
    /// The name before the dot of a column.
    Qualifier,
    /// A table or a view, perhaps with its schema.
    Relation,
    /// A function that is called.
    Function,
    /// The symbol of an operator.
    Operator,
    /// A string literal.
    Literal,
}

/// The fields of an error, as the wire protocol names them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorFields {
    /// What kind of error.
    pub sqlstate: SqlState,
    /// One line, as PostgreSQL words it where it has the same error.
    pub message: String,
    /// More about this case.
    pub detail: Option<String>,
    /// The same with the quotes that not every role may see. They are not sent to other nodes.
    pub quotes: Option<Detail>,
    /// What to do about it.
    pub hint: Option<String>,
    /// Where in the statement: a character, counted from 1.
    pub position: Option<usize>,
    /// Schema of the table.
    pub schema: Option<String>,
    /// Table at fault.
    pub table: Option<String>,
    /// Column at fault.
    pub column: Option<String>,
    /// Type at fault.
    pub data_type: Option<String>,
    /// Constraint that was violated.
    pub constraint: Option<String>,
    /// What was done: a line of a file, for instance.
    pub context: Option<String>,
    /// The place of the row at fault among those that the caller has supplied.
    pub input_row: Option<usize>,
    /// The cause, where code acts on it.
    pub cause: Option<Cause>,
}

/// An error that is sent to the client. Its [`ErrorFields`] are reached as its own fields.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlError(Box<ErrorFields>);

impl SqlError {
    /// An error with a message and nothing more.
    // The compiler then keeps the code for errors apart from the code that usually runs.
    #[cold]
    #[inline(never)]
    pub fn new(sqlstate: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorFields {
            sqlstate,
            message: message.into(),
            detail: None,
            quotes: None,
            hint: None,
            position: None,
            schema: None,
            table: None,
            column: None,
            data_type: None,
            constraint: None,
            context: None,
            input_row: None,
            cause: None,
        }))
    }

    /// `0A000`: valid SQL that is refused.
    pub fn unsupported(what: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// `XX000`: something that should not have happened.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// `XX001`: stored bytes that are not what they should be.
    pub fn corrupt(message: impl Into<String>) -> Self {
        Self::new(SqlState::DATA_CORRUPTED, message)
    }

    /// `42601`
    pub fn syntax(message: impl Into<String>) -> Self {
        Self::new(SqlState::SYNTAX_ERROR, message)
    }

    /// `42P01`. PostgreSQL names the schema only in this message.
    pub fn undefined_relation(name: &QualifiedName) -> Self {
        Self::undefined_written_relation(&name.without_database().dotted())
    }

    /// `42P01` for a name as a statement has it.
    pub fn undefined_written_relation(name: &str) -> Self {
        Self::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
            .about(Mention::Relation, name)
    }

    /// Sets the cause.
    #[must_use]
    pub fn caused_by(mut self, cause: Cause) -> Self {
        self.cause = Some(cause);
        self
    }

    /// Blames a text of the statement, from which the error gets its position.
    #[must_use]
    pub fn about(self, mention: Mention, text: &str) -> Self {
        self.caused_by(Cause::Mention(mention, text.to_owned()))
    }

    /// Adds a DETAIL.
    #[must_use]
    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self.quotes = None;
        self
    }

    /// Adds a HINT.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Adds a POSITION: a character of the statement, counted from 1.
    #[must_use]
    pub fn at(mut self, position: usize) -> Self {
        self.position = Some(position);
        self
    }

    /// Adds a CONTEXT. An earlier context is preserved.
    #[must_use]
    pub fn in_context(mut self, context: impl Into<String>) -> Self {
        self.context.get_or_insert_with(|| context.into());
        self
    }

    /// Sets the type at fault.
    #[must_use]
    pub fn on_type(mut self, ty: &QualifiedName) -> Self {
        self.schema = Some(ty.schema().to_owned());
        self.data_type = Some(ty.local().to_owned());
        self
    }

    /// Sets the table at fault.
    #[must_use]
    pub fn on_table(mut self, table: &QualifiedName) -> Self {
        self.schema = Some(table.schema().to_owned());
        self.table = Some(table.local().to_owned());
        self
    }

    /// The error of ours that a library's error wraps, however deeply.
    pub fn carried_by<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a SqlError> {
        std::iter::successors(Some(error), |error| error.source())
            .find_map(|error| error.downcast_ref::<SqlError>())
    }

    /// Sets the column at fault.
    #[must_use]
    pub fn on_column(mut self, column: impl Into<String>) -> Self {
        self.column = Some(column.into());
        self
    }

    /// Sets the constraint that was violated.
    #[must_use]
    pub fn on_constraint(mut self, constraint: impl fmt::Display) -> Self {
        self.constraint = Some(constraint.to_string());
        self
    }
}

impl Deref for SqlError {
    type Target = ErrorFields;

    fn deref(&self) -> &ErrorFields {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorFields {
        &mut self.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.sqlstate, self.message)
    }
}

impl fmt::Debug for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")?;
        if let Some(detail) = &self.detail {
            write!(f, " DETAIL {detail}")?;
        }
        Ok(())
    }
}

impl std::error::Error for SqlError {}

impl From<SqlError> for ArrowError {
    fn from(error: SqlError) -> Self {
        ArrowError::ExternalError(Box::new(error))
    }
}

impl From<ArrowError> for SqlError {
    fn from(error: ArrowError) -> Self {
        if let Some(carried) = SqlError::carried_by(&error) {
            return carried.clone();
        }
        match error {
            ArrowError::DivideByZero => {
                SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
            }
            ArrowError::ArithmeticOverflow(message) => {
                SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
            }
            other => regular_expression_or_internal(other.to_string()),
        }
    }
}

/// Regular expressions are compiled inside Arrow, which reports an invalid one only by its message.
pub fn regular_expression_or_internal(message: String) -> SqlError {
    if message.to_lowercase().contains("regex") {
        let what = "invalid regular expression";
        return SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, what).with_detail(message);
    }
    SqlError::internal(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sqlstate_is_five_digits_or_capitals() {
        assert_eq!(SqlState::parse("40001"), Some(SqlState::SERIALIZATION_FAILURE));
        assert_eq!(SqlState::parse("4000"), None);
        assert_eq!(SqlState::parse("4000a"), None);
    }
}
