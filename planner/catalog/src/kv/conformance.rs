//! The rules of marks and views, as a test that runs on every implementation of [`KvTxn`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::error::SqlResult;

use super::{KvTxn, Mark, ScanRequest, Span, WriteOp};

/// The keys of a test are the single bytes below this one.
const KEYS: u8 = 4;

type Rows = BTreeMap<Bytes, Bytes>;

/// A transaction beside a model of it, in which a mark or a view is a copy of all rows.
struct Mirrored<'a> {
    txn: &'a dyn KvTxn,
    rows: Rows,
    marks: Vec<(Mark, Rows)>,
    /// Each view with the number of marks that were set before it.
    views: Vec<(Arc<dyn KvTxn>, usize, Rows)>,
}

fn key(number: u8) -> Bytes {
    Bytes::from(vec![b'a' + number])
}

impl Mirrored<'_> {
    fn apply(&mut self, step: usize, operation: u8, choice: u8) -> SqlResult<()> {
        let chosen_mark = usize::from(choice).checked_rem(self.marks.len());
        match (operation % 9, chosen_mark) {
            (0, _) => self.marks.push((self.txn.mark(), self.rows.clone())),
            (1, Some(place)) => {
                self.marks.truncate(place + 1);
                self.txn.roll_back(self.marks[place].0);
                self.rows = self.marks[place].1.clone();
                // A rollback closes the cursors that were opened after its savepoint.
                self.views.retain(|(_, marks_before, _)| *marks_before <= place);
            }
            (2, Some(place)) => {
                self.txn.release(self.marks[place].0);
                self.marks.truncate(place);
                for (_, marks_before, _) in &mut self.views {
                    *marks_before = place.min(*marks_before);
                }
            }
            (3, _) => self.views.push((self.txn.view(), self.marks.len(), self.rows.clone())),
            (4, _) if !self.views.is_empty() => {
                self.views.remove(usize::from(choice) % self.views.len());
            }
            (5, _) => {
                self.rows.remove(&key(choice % KEYS));
                self.txn.write(WriteOp::delete(key(choice % KEYS)))?;
            }
            (operation, _) => {
                let value = Bytes::from(step.to_string());
                self.rows.insert(key(choice % KEYS), value.clone());
                let view = self.views.first().filter(|_| operation == 6);
                let writer = view.map_or(self.txn, |(view, ..)| view.as_ref());
                writer.write(WriteOp::put(key(choice % KEYS), value))?;
            }
        }
        Ok(())
    }
}

async fn scanned(txn: &dyn KvTxn) -> SqlResult<Rows> {
    let (mut rows, mut left) = (Rows::new(), Some(Span::new(key(0), key(KEYS))));
    while let Some(span) = left {
        let page = txn.scan(ScanRequest::all(span)).await?;
        rows.extend(page.rows);
        left = page.resume;
    }
    Ok(rows)
}

async fn assert_reads(txn: &dyn KvTxn, expected: &Rows, step: usize) -> SqlResult<()> {
    assert_eq!(&scanned(txn).await?, expected, "a scan after step {step}");
    let values: Vec<_> = (0..KEYS).map(|number| expected.get(&key(number)).cloned()).collect();
    assert_eq!(txn.get((0..KEYS).map(key).collect()).await?, values, "keys after step {step}");
    Ok(())
}

/// Turns any bytes into writes, marks, rollbacks, releases and views of the keys `a` to `d`.
///
/// # Panics
/// The transaction or one of its views reads other rows than the model has.
pub async fn check_marks_and_views(txn: &dyn KvTxn, script: &[(u8, u8)]) -> SqlResult<()> {
    let rows = scanned(txn).await?;
    let mut mirrored = Mirrored { txn, rows, marks: Vec::new(), views: Vec::new() };
    for (step, (operation, choice)) in script.iter().enumerate() {
        mirrored.apply(step, *operation, *choice)?;
        assert_reads(txn, &mirrored.rows, step).await?;
        for (view, _, rows) in &mirrored.views {
            assert_reads(view.as_ref(), rows, step).await?;
        }
    }
    Ok(())
}
