//! A transaction's own writes, held at the gateway until commit and visible to its own reads.
//!
//! Each write carries the id of its command. A mark or a view starts a new command,
//! and a key keeps an earlier value only while one of them needs it.

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_catalog::kv::{CommandId, Span, WriteOp};
use quorate_proto::{Timestamp, pb};
use quorate_types::error::{SqlError, SqlState};

/// The most bytes that a transaction may buffer before `54000`. All writes may belong to one range,
/// and the commit is then a single message and a single log entry.
pub const BUFFER_BYTES_MAX: usize = 48 << 20;
const _: () = assert!(
    BUFFER_BYTES_MAX <= quorate_proto::client::MESSAGE_BYTES_MAX / 4 * 3,
    "what can be buffered can be committed"
);

/// The memory that an entry takes besides its key and value.
pub(super) const ENTRY_OVERHEAD: usize = 64;

/// Checks that a transaction of this size can be committed.
///
/// # Errors
/// `54000` if it is too large.
pub fn check_size(bytes: usize) -> Result<(), SqlError> {
    if bytes <= BUFFER_BYTES_MAX {
        return Ok(());
    }
    let limit = BUFFER_BYTES_MAX >> 20;
    let message = format!("the transaction writes and locks more than {limit} MiB");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_hint("Split it into several transactions."))
}

/// The value that a command has given a key; `None` if it has deleted the key.
#[derive(Debug)]
struct Version {
    command: CommandId,
    value: Option<Bytes>,
}

/// The writes to one key, with the precondition of the first.
#[derive(Debug)]
struct Buffered {
    last: Version,
    /// The versions that a mark or a view may need, the oldest first.
    earlier: Vec<Version>,
    /// The first write of this key was an insert that expects no row.
    must_be_absent: bool,
    /// The read timestamp when the key was first written (rule P14).
    read_at: Timestamp,
}

/// The writes of a transaction.
///
/// # Invariants
/// * The anchor is the first key that was written and not rolled back. (Nothing has been sent yet;
///   P12 concerns what a commit sends.)
/// * A key's precondition on the committed state is fixed by its first write.
/// * For each live view and each mark, a key keeps the last version from before it.
/// * Each key that has a version from after a mark is in `log`, at or after the mark's place.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    writes: BTreeMap<Bytes, Buffered>,
    command: CommandId,
    views: Vec<Weak<CommandId>>,
    /// The marks, the oldest first.
    marks: Vec<Marked>,
    /// The keys that were written since the oldest mark.
    log: Vec<Bytes>,
    anchor: Option<Bytes>,
    bytes: usize,
}

/// The state of the buffer at a mark.
#[derive(Debug)]
struct Marked {
    command: CommandId,
    logged: usize,
    anchor: Option<Bytes>,
}

/// A reader that sees the writes of the commands before this one.
#[derive(Debug, Clone)]
pub struct View(Arc<CommandId>);

/// The writes that a reader sees.
#[derive(Debug, Clone, Copy)]
pub struct Written<'a> {
    writes: &'a BTreeMap<Bytes, Buffered>,
    before: CommandId,
}

impl Version {
    fn cost(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len) + ENTRY_OVERHEAD
    }
}

impl Buffered {
    fn cost(&self, key: &Bytes) -> usize {
        // The record of a commit in several ranges names each key once more.
        2 * key.len() + self.earlier.iter().chain([&self.last]).map(Version::cost).sum::<usize>()
    }

    /// The last version from before a command.
    fn before(&self, command: CommandId) -> Option<&Version> {
        self.earlier.iter().chain([&self.last]).rfind(|version| version.command < command)
    }

    /// The place in `earlier` of the first version from a command or a later one.
    fn place_of(&self, command: CommandId) -> usize {
        self.earlier.partition_point(|version| version.command < command)
    }

    /// Drops the earlier versions from `since` on that no view sees, and returns their cost.
    fn prune(&mut self, since: CommandId, views: &[Weak<CommandId>]) -> usize {
        let first = self.place_of(since);
        if first == self.earlier.len() {
            return 0;
        }
        // The views are in the order of their commands, and older ones see none of these versions.
        let newer = views.iter().rev().filter_map(Weak::upgrade).take_while(|view| **view > since);
        let seen = newer.filter_map(|view| Some(self.before(*view)?.command));

        let seen: Vec<CommandId> = seen.filter(|command| *command != self.last.command).collect();
        let unseen = self.earlier.extract_if(first.., |version| !seen.contains(&version.command));
        unseen.map(|version| version.cost()).sum()
    }
}

impl WriteBuffer {
    /// Adds a write at the transaction's current read timestamp.
    pub fn add(&mut self, WriteOp { key, value, must_be_absent }: WriteOp, read_at: Timestamp) {
        self.anchor.get_or_insert_with(|| key.clone());
        let version = Version { command: self.command, value };
        self.bytes += version.cost();
        let Some(buffered) = self.writes.get_mut(&key) else {
            self.bytes += 2 * key.len();
            if !self.marks.is_empty() {
                self.log.push(key.clone());
            }
            self.writes.insert(
                key,
                Buffered { last: version, earlier: Vec::new(), must_be_absent, read_at },
            );
            return;
        };
        let replaced = std::mem::replace(&mut buffered.last, version);
        if replaced.command == self.command {
            self.bytes -= replaced.cost();
            return;
        }
        let newest_mark = self.marks.last().map(|mark| mark.command).unwrap_or_default();
        if replaced.command < newest_mark {
            self.log.push(key);
        }
        buffered.earlier.push(replaced);
        self.bytes -= buffered.prune(newest_mark, &self.views);
    }

    /// Removes and returns the writes in a span. The buffer must have no marks.
    pub fn take(&mut self, span: &Span) -> Vec<WriteOp> {
        let mut taken = self.writes.split_off(&span.start);
        self.writes.append(&mut taken.split_off(&span.end));
        if self.anchor.as_ref().is_some_and(|anchor| span.contains(anchor)) {
            self.anchor = self.writes.keys().next().cloned();
        }
        let op = |(key, own): (Bytes, Buffered)| {
            self.bytes -= own.cost(&key);
            WriteOp { key, value: own.last.value, must_be_absent: own.must_be_absent }
        };
        taken.into_iter().map(op).collect()
    }

    /// Sets a mark to roll back to, and returns the first command after it.
    pub fn mark(&mut self) -> CommandId {
        self.command.0 += 1;
        let (command, logged) = (self.command, self.log.len());
        self.marks.push(Marked { command, logged, anchor: self.anchor.clone() });
        command
    }

    fn place_of_mark(&self, command: CommandId) -> usize {
        let place = self.marks.binary_search_by_key(&command, |mark| mark.command);
        place.expect("a mark is not used after its release")
    }

    /// Undoes every write since a mark, also for the views that were made since. The mark stays
    /// valid, and later ones are released.
    pub fn roll_back(&mut self, command: CommandId) {
        let place = self.place_of_mark(command);
        self.marks.truncate(place + 1);
        for key in self.log.drain(self.marks[place].logged..) {
            while let Some(buffered) = self.writes.get_mut(&key)
                && buffered.last.command >= command
            {
                self.bytes -= buffered.last.cost();
                if let Some(before) = buffered.earlier.pop() {
                    buffered.last = before;
                } else {
                    self.bytes -= 2 * key.len();
                    self.writes.remove(&key);
                }
            }
        }
        self.anchor.clone_from(&self.marks[place].anchor);
    }

    /// Releases a mark and all later ones, and drops the versions that only they needed.
    pub fn release(&mut self, command: CommandId) {
        let place = self.place_of_mark(command);
        let written_since = self.log.split_off(self.marks[place].logged);
        self.marks.truncate(place);
        let outer_mark = self.marks.last().map(|mark| mark.command);
        for key in written_since {
            let Some(buffered) = self.writes.get_mut(&key) else { continue };
            let previous = buffered.before(command).map(|version| version.command);
            self.bytes -= buffered.prune(outer_mark.unwrap_or_default(), &self.views);
            // A key that was also written between the two marks is in the log already.
            if previous < outer_mark {
                self.log.push(key);
            }
        }
    }

    /// A reader that does not see what is written from now on.
    pub fn view(&mut self) -> View {
        self.command.0 += 1;
        let view = Arc::new(self.command);
        self.views.retain(|own| own.strong_count() > 0);
        self.views.push(Arc::downgrade(&view));
        View(view)
    }

    /// The writes that a view sees; without one, all of them.
    pub fn seen_by(&self, view: Option<&View>) -> Written<'_> {
        Written { writes: &self.writes, before: view.map_or(CommandId(u64::MAX), |own| *own.0) }
    }

    /// All writes so far.
    pub fn written(&self) -> Written<'_> {
        self.seen_by(None)
    }

    /// Whether the transaction changes an existing row in a span.
    pub fn has_changed(&self, span: &Span) -> bool {
        within(&self.writes, span).any(|(_, buffered)| !buffered.must_be_absent)
    }

    /// Whether a key has a write that a view does not see.
    pub fn is_written_since(&self, key: &[u8], view: &View) -> bool {
        self.writes.get(key).is_some_and(|buffered| buffered.last.command >= *view.0)
    }

    /// Whether the transaction has inserted the row.
    pub fn is_new(&self, key: &[u8]) -> bool {
        self.writes.get(key).is_some_and(|buffered| buffered.must_be_absent)
    }

    /// The keys of existing rows that the transaction changes.
    pub fn changed_keys(&self) -> Vec<Bytes> {
        let changed = self.writes.iter().filter(|(_, buffered)| !buffered.must_be_absent);
        changed.map(|(key, _)| key.clone()).collect()
    }

    /// The first written key.
    pub fn anchor(&self) -> Option<&Bytes> {
        self.anchor.as_ref()
    }

    /// The approximate memory of the writes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of written keys.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// All writes in the form that the commit sends.
    pub fn to_writes(&self) -> Vec<pb::Write> {
        let write = |(key, buffered): (&Bytes, &Buffered)| pb::Write {
            key: key.clone(),
            delete: buffered.last.value.is_none(),
            value: buffered.last.value.clone().unwrap_or_default(),
            read_at: buffered.read_at.0,
            must_be_absent: buffered.must_be_absent,
        };
        self.writes.iter().map(write).collect()
    }
}

fn within<'a>(writes: &'a BTreeMap<Bytes, Buffered>, span: &Span) -> Range<'a, Bytes, Buffered> {
    let end = if span.is_empty() { &span.start } else { &span.end };
    writes.range::<[u8], _>((Bound::Included(span.start.as_ref()), Bound::Excluded(end.as_ref())))
}

impl Written<'_> {
    /// The transaction's write to this key; `Some(None)` is a delete.
    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        Some(self.writes.get(key)?.before(self.before)?.value.clone())
    }

    /// Whether any key of the span was written.
    pub fn touches(&self, span: &Span) -> bool {
        self.in_span(span).next().is_some()
    }

    fn in_span(&self, span: &Span) -> impl Iterator<Item = (&Bytes, &Version)> {
        within(self.writes, span).filter_map(|(key, own)| Some((key, own.before(self.before)?)))
    }

    /// Overlays the transaction's writes on rows read from storage. `covered` is the span that
    /// `rows` cover, and `rows` are in scan order.
    pub fn overlay(
        &self,
        rows: Vec<(Bytes, Bytes)>,
        covered: &Span,
        reverse: bool,
    ) -> Vec<(Bytes, Bytes)> {
        let mut merged: BTreeMap<Bytes, Bytes> = rows.into_iter().collect();
        for (key, buffered) in self.in_span(covered) {
            match &buffered.value {
                Some(value) => merged.insert(key.clone(), value.clone()),
                None => merged.remove(key),
            };
        }
        if reverse { merged.into_iter().rev().collect() } else { merged.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(n: u64) -> Timestamp {
        Timestamp(n)
    }

    #[test]
    fn an_insert_after_an_own_delete_expects_what_the_delete_expected() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::delete("k"), ts(1));
        buffer.add(WriteOp::insert("k", "v"), ts(2));
        let writes = buffer.to_writes();
        assert_eq!(writes.len(), 1);
        assert!(!writes[0].must_be_absent && !writes[0].delete);
        assert_eq!(writes[0].read_at, 1);
    }

    #[test]
    fn a_delete_after_an_own_insert_still_expects_absence() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::insert("k", "v"), ts(1));
        buffer.add(WriteOp::delete("k"), ts(1));
        let writes = buffer.to_writes();
        assert!(writes[0].must_be_absent && writes[0].delete);
        assert_eq!(buffer.written().get(b"k"), Some(None));
    }

    #[test]
    fn own_writes_lie_over_stored_rows_in_both_directions() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::put("b", "new"), ts(1));
        buffer.add(WriteOp::delete("c"), ts(1));
        buffer.add(WriteOp::put("z", "outside"), ts(1));
        let stored =
            || ["a", "c", "d"].map(|k| (Bytes::from(k), Bytes::from("old"))).into_iter().collect();
        let span = Span::new("a", "m");
        let keys = |rows: Vec<(Bytes, Bytes)>| {
            rows.into_iter()
                .map(|(k, _)| String::from_utf8(k.to_vec()).unwrap())
                .collect::<String>()
        };
        assert_eq!(keys(buffer.written().overlay(stored(), &span, false)), "abd");
        assert_eq!(keys(buffer.written().overlay(stored(), &span, true)), "dba");
    }

    #[test]
    fn a_view_does_not_see_later_commands() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::put("k", "1"), ts(1));
        let first = buffer.view();
        let mark = buffer.mark();
        buffer.add(WriteOp::put("k", "2"), ts(1));
        let second = buffer.view();
        buffer.add(WriteOp::delete("k"), ts(1));
        buffer.add(WriteOp::put("l", "3"), ts(1));
        let seen =
            |buffer: &WriteBuffer, view| [b"k", b"l"].map(|key| buffer.seen_by(view).get(key));
        assert_eq!(seen(&buffer, Some(&first)), [Some(Some("1".into())), None]);
        assert_eq!(seen(&buffer, Some(&second)), [Some(Some("2".into())), None]);
        assert_eq!(seen(&buffer, None), [Some(None), Some(Some("3".into()))]);
        buffer.roll_back(mark);
        buffer.add(WriteOp::put("k", "4"), ts(1));
        buffer.release(mark);
        assert_eq!(seen(&buffer, Some(&first)), [Some(Some("1".into())), None]);
    }

    #[test]
    fn a_view_costs_only_the_values_that_are_replaced_while_it_lives() {
        let mut buffer = WriteBuffer::default();
        for i in 0..1_000_u32 {
            buffer.add(WriteOp::put(i.to_be_bytes().to_vec(), ""), ts(1));
        }
        buffer.add(WriteOp::put("k", ""), ts(1));
        let (before, _lasting) = (buffer.bytes(), buffer.view());
        for _ in 0..1_000 {
            let _passing = buffer.view();
            buffer.add(WriteOp::put("k", ""), ts(1));
        }
        assert_eq!(buffer.bytes(), before + 2 * ENTRY_OVERHEAD);
    }

    #[test]
    fn a_released_mark_costs_nothing_also_inside_a_savepoint() {
        let mut buffer = WriteBuffer::default();
        let savepoint = buffer.mark();
        buffer.add(WriteOp::put("k", ""), ts(1));
        let before = (buffer.bytes(), buffer.log.len());
        for _ in 0..1_000 {
            let statement = buffer.mark();
            buffer.add(WriteOp::put("k", ""), ts(1));
            buffer.release(statement);
        }
        assert_eq!((buffer.bytes(), buffer.log.len()), before);
        buffer.roll_back(savepoint);
        assert_eq!((buffer.len(), buffer.bytes()), (0, 0));
    }

    #[test]
    fn the_anchor_is_the_first_written_key() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::put("m", "1"), ts(1));
        buffer.add(WriteOp::put("a", "1"), ts(1));
        assert_eq!(buffer.anchor(), Some(&Bytes::from("m")));
    }

    #[test]
    fn what_was_written_since_a_mark_is_taken_back() {
        let mut buffer = WriteBuffer::default();
        let first = buffer.mark();
        buffer.add(WriteOp::put("m", "1"), ts(1));
        let (writes, bytes) = (buffer.to_writes(), buffer.bytes());
        let second = buffer.mark();
        for _ in 0..2 {
            buffer.add(WriteOp::put("m", "22"), ts(2));
            buffer.add(WriteOp::insert("a", "1"), ts(2));
            buffer.add(WriteOp::delete("m"), ts(2));
            buffer.roll_back(second);
            assert_eq!((buffer.to_writes(), buffer.bytes()), (writes.clone(), bytes));
            assert_eq!(buffer.anchor(), Some(&Bytes::from("m")));
        }
        buffer.roll_back(first);
        assert_eq!((buffer.len(), buffer.bytes(), buffer.anchor()), (0, 0, None));
        buffer.add(WriteOp::put("z", "1"), ts(3));
        buffer.release(first);
        assert_eq!((buffer.bytes(), buffer.anchor()), (3 + ENTRY_OVERHEAD, Some(&"z".into())));
    }

    #[test]
    fn bytes_are_accounted_when_a_value_is_replaced() {
        let mut buffer = WriteBuffer::default();
        buffer.add(WriteOp::put("k", vec![0; 100]), ts(1));
        buffer.add(WriteOp::put("k", vec![0; 10]), ts(1));
        assert_eq!(buffer.bytes(), 2 + 10 + ENTRY_OVERHEAD);
    }
}
