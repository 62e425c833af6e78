//! Errors on their way from a task to the gateway.

use datafusion::common::DataFusionError;
use quorate_types::error::{SqlError, SqlState};

use crate::error::from_datafusion;

/// Marks the text of an error that another node has sent.
const MARK: &str = "quorate: ";

type Fields = (String, String, Option<String>, Option<String>);

/// Whether running a query in another way would give the same error, since its values cause it.
pub fn is_final(error: &SqlError) -> bool {
    error.sqlstate.code().starts_with("22")
}

/// An error in a form that survives the network.
pub fn sent(error: DataFusionError) -> DataFusionError {
    let error = received(error);
    let fields = (error.sqlstate.code(), &error.message, &error.detail, &error.hint);
    DataFusionError::Execution(format!("{MARK}{}", serde_json::json!(fields)))
}

fn parsed(text: &str) -> Option<SqlError> {
    let (code, message, detail, hint): Fields =
        serde_json::from_str(text.strip_prefix(MARK)?).ok()?;
    let mut error = SqlError::new(SqlState::parse(&code)?, message);
    error.detail = detail;
    error.hint = hint;
    Some(error)
}

/// The error that a client receives for one of this node or of another.
pub fn received(error: DataFusionError) -> SqlError {
    match error.find_root() {
        DataFusionError::Execution(text) if let Some(error) = parsed(text) => error,
        DataFusionError::External(cause) if SqlError::carried_by(&error).is_none() => {
            let message = "a node that ran a part of the query has stopped answering";
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
                .with_detail(cause.to_string())
                .with_hint("The query might succeed if it is run again.")
        }
        _ => from_datafusion(error),
    }
}
