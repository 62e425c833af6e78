//! The `FunctionCall` message, with which drivers use large objects. It runs as a prepared `SELECT`
//! whose only value is the answer.

use quorate_planner::catalog::built_in::PG_PROC;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::identifier_sql;

use super::shape::Body;
use super::wire::Wire;
use crate::session::portals::{Binding, Failure, Parameters, violation};
use crate::session::{Request, Session, ends_session};

/// The name of the statement. No client can send it, because names end with a zero byte.
const STATEMENT: &str = "\0function call";

/// The function's oid, and its arguments.
fn read(body: &[u8]) -> Option<(u32, Binding<'_>)> {
    let mut body = Body(body);
    let function = u32::from_be_bytes(body.take(4)?.try_into().ok()?);
    let parameter_formats = body.array(2)?.as_chunks().0;
    let count = body.count()?;
    let values = body.0;
    (0..count).try_for_each(|_| body.value())?;
    let binding = Binding {
        portal: "".into(),
        statement: STATEMENT.into(),
        parameter_formats,
        parameters: Parameters { count, values },
        result_formats: body.take(2)?.as_chunks().0,
        encoding: None,
    };
    body.end().map(|()| (function, binding))
}

async fn run(body: &[u8], session: &mut Session, wire: &mut Wire) -> Result<(), Failure> {
    let (oid, binding) = read(body).ok_or_else(|| violation("malformed function call"))?;
    let Some(function) =
        PG_PROC.get(oid).filter(|row| !row.is("proretset") && row.extension().is_none())
    else {
        let message = format!("function with OID {oid} cannot be called by this message");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).into());
    };
    let types = &function.oids("proargtypes");
    let arguments = Vec::from_iter((1..=types.len()).map(|number| format!("${number}")));
    let name = identifier_sql(function.text("proname"));
    let text = &format!("SELECT pg_catalog.{name}({})", arguments.join(", "));
    let requests = [
        Request::Prepare { name: STATEMENT.to_owned(), text, types },
        Request::Bind(Binding { encoding: wire.encoding(), ..binding }),
        Request::CloseStatement(STATEMENT),
        Request::Execute { portal: "".into(), rows_max: usize::MAX },
    ];
    for request in requests {
        session.execute(request, wire).await?;
    }
    Ok(())
}

/// Answers the message, up to `ReadyForQuery`.
pub(super) async fn answer(
    body: &[u8],
    session: &mut Session,
    wire: &mut Wire,
) -> Result<(), Failure> {
    wire.answers_call = true;
    let done = async {
        match run(body, session, wire).await {
            Err(Failure::Sql(error)) if !ends_session(&error) => {
                session.report(&error, wire)?;
                session.execute(Request::CloseStatement(STATEMENT), wire).await?;
            }
            other => other?,
        }
        session.execute(Request::Sync, wire).await
    };
    let done = done.await;
    wire.answers_call = false;
    done
}
