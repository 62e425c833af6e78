//! Functions about the server as a whole.

use futures::FutureExt as _;
use quorate_rows::Reply;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::{SessionValues, text, text_of};
use crate::infoschema::texts;

pub(super) fn call(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> SqlResult<Reply> {
    Ok(Reply::Ready(match name {
        "current_query" => {
            let all = session.activity.iter().flat_map(|access| access.local());
            let mut rows = all.filter(|row| row.pid == session.backend_pid);
            rows.next().map_or(Datum::Null, |row| text(&row.text))
        }
        // `ALTER SYSTEM` takes effect without it.
        "pg_reload_conf" if session.names().0.access().is_superuser(session.context.role) => {
            Datum::Bool(true)
        }
        "pg_reload_conf" => {
            let message = format!("permission denied for function {name}");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        // No setting has a flag.
        "pg_settings_get_flags" => {
            session.setting(text_of(&args[0])).map_or(Datum::Null, |_| texts([]))
        }
        _ if name.ends_with("_lsn") => {
            let node =
                session.node.clone().ok_or_else(|| SqlError::unsupported("a position here"))?;
            let position = node.stream_position();
            return Ok(Reply::Later(
                position.map(|at| Ok(at.to_be_bytes().to_vec().into())).boxed(),
            ));
        }
        _ => return Err(quorate_functions::fixed::no_commit_times()),
    }))
}
