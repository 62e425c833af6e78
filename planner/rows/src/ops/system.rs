//! The rows of a system table.

use std::sync::Arc;
use std::task::{Context, ready};

use futures::future::BoxFuture;
use quorate_bind::tree::{Col, Expr, KeyedRows, Op, Rows, SystemRows, SystemTable};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::{Boxed, Builder, Next, Operator, Reset, finish, row};
use crate::eval::Program;
use crate::plan::SystemKey;
use crate::{Frame, Slot};

/// The values that the wanted rows have in some columns.
struct Key {
    columns: Vec<(SystemKey, Slot)>,
    program: Program,
}

struct System {
    table: Arc<SystemTable>,
    columns: Vec<(usize, Col)>,
    key: Option<Key>,
    rows: Option<Rows>,
    /// The session's rows while they are on their way.
    waiting: Option<BoxFuture<'static, SqlResult<Vec<Vec<Datum<'static>>>>>>,
    at: usize,
}

impl Builder<'_> {
    pub(super) fn system(&mut self, op: &Op, keys: &[(SystemKey, Expr)]) -> SqlResult<Boxed> {
        let Op::System(table, columns) = op else {
            return Err(SqlError::internal("a search in something else than a system table"));
        };
        let key = (!keys.is_empty()).then(|| {
            let (program, slots) = self.program(keys.iter().map(|(_, value)| value))?;
            let columns = keys.iter().map(|(column, _)| *column).zip(slots).collect();
            SqlResult::Ok(Key { columns, program })
        });
        let (table, columns) = (Arc::clone(table), columns.clone());
        Ok(Box::new(System {
            table,
            columns,
            key: key.transpose()?,
            rows: None,
            waiting: None,
            at: 0,
        }))
    }
}

/// The only text that a regular expression like `^(name)$` matches.
fn literal_of(pattern: &[u8]) -> Option<&[u8]> {
    let name = pattern.strip_prefix(b"^(")?.strip_suffix(b")$")?;
    name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').then_some(name)
}

fn search(source: &dyn KeyedRows, key: &Key, frame: &Frame) -> Rows {
    let value = |(column, slot): &(SystemKey, Slot)| {
        let value = match column.is_pattern {
            true => Datum::Bytes(literal_of(frame[*slot].bytes().ok()?)?.into()),
            false => frame[*slot].borrowed(),
        };
        Some((column.place, value))
    };
    let values = Vec::from_iter(key.columns.iter().filter_map(value));
    source.with_keys(&Vec::from_iter(values.iter().map(|(place, value)| (*place, value))))
}

impl Operator for System {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        ready!(frame.tick(cx))?;
        let rows = match (&self.rows, &self.table.rows, &mut self.key) {
            (Some(rows), ..) | (_, SystemRows::Fixed(rows), _) => rows,
            (None, SystemRows::Keyed(source), None) => self.rows.insert(source.all()),
            (None, SystemRows::Keyed(source), Some(key)) => {
                ready!(key.program.poll(frame, cx))?;
                self.rows.insert(search(&**source, key, frame))
            }
            (None, SystemRows::Live, _) => {
                if self.waiting.is_none() {
                    self.waiting = Some(frame.run()?.session.clone().rows_of(self.table.clone()));
                }
                self.rows.insert(Arc::new(ready!(finish(&mut self.waiting, cx))?))
            }
        };
        let Some(values) = rows.get(self.at) else { return row(false) };
        self.columns
            .iter()
            .for_each(|(place, col)| frame[Slot::from(*col)].assign(&values[*place]));
        self.at += 1;
        row(true)
    }

    fn reset(&mut self, how: Reset) {
        (self.at, self.waiting) = (0, None);
        self.rows.take_if(|_| how == Reset::Release || self.key.is_some());
        self.key.iter_mut().for_each(|key| key.program.reset(how));
    }
}
