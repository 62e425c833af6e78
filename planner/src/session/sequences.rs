//! `nextval`, `currval`, `lastval` and `setval`.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use quorate_catalog::names::Names;
use quorate_functions::session::{CURRVAL, LASTVAL, NEXT_IDENTITY, NEXTVAL, SEQUENCE_PLACE};
use quorate_rows::Reply;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::{SessionValues, oid_of, text_of};

/// A sequence as a call names it.
#[derive(Debug, Clone, Copy)]
pub enum SequenceName<'a> {
    /// By its oid.
    Oid(u32),
    /// As SQL text has it, with the caller's search path.
    Text(&'a str, Names<'a>),
}

/// A session's access to sequences. Each method finds its sequence before it returns.
pub trait SequenceAccess: fmt::Debug + Send + Sync {
    /// The next value. An identity column needs no privilege for it.
    ///
    /// # Errors
    /// `42P01` if there is no such sequence, `2200H` past its end.
    fn next(self: Arc<Self>, of: SequenceName<'_>, is_identity: bool) -> SqlResult<Reply>;

    /// The value that the session got last.
    ///
    /// # Errors
    /// `55000` if it got none.
    fn current(&self, of: SequenceName<'_>) -> SqlResult<i64>;

    /// The value that the session got last of any sequence.
    ///
    /// # Errors
    /// `55000` if it got none.
    fn last(&self) -> SqlResult<i64>;

    /// The last value, and whether it was given.
    ///
    /// # Errors
    /// `42P01` if there is no such sequence.
    fn place(
        self: Arc<Self>,
        of: SequenceName<'_>,
    ) -> SqlResult<BoxFuture<'static, SqlResult<(i64, bool)>>>;

    /// Sets the last value, or without `called` the next one.
    ///
    /// # Errors
    /// `22003` for a value that the sequence cannot have.
    fn set(self: Arc<Self>, of: SequenceName<'_>, value: i64, called: bool) -> SqlResult<Reply>;

    /// The same access with the privileges of another role.
    fn as_role(&self, role: quorate_catalog::ObjectId) -> Arc<dyn SequenceAccess>;
}

pub(super) fn call(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> SqlResult<Reply> {
    let access =
        session.sequences.clone().ok_or_else(|| SqlError::unsupported("a sequence here"))?;
    let ready = |value| Reply::Ready(Datum::Int(value));
    let (catalog, path) = session.names();
    let by_text = || SequenceName::Text(text_of(&args[0]), Names::new(catalog, path));
    let of = || oid_of(&args[0]).map_or_else(by_text, SequenceName::Oid);
    match name {
        NEXTVAL | NEXT_IDENTITY => access.next(of(), name == NEXT_IDENTITY),
        CURRVAL => access.current(of()).map(ready),
        LASTVAL => access.last().map(ready),
        SEQUENCE_PLACE => {
            let asks_called = args[1] == Datum::Bool(true);
            let value = move |(last, called)| {
                Datum::Int(if asks_called { i64::from(called) } else { last })
            };
            Ok(Reply::Later(access.place(of())?.map_ok(value).boxed()))
        }
        _ => access.set(of(), args[1].int()?, args.get(2) != Some(&Datum::Bool(false))),
    }
}
