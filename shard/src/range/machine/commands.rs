//! Applies one log entry: checks the command's term and epoch (rule L4), then changes the range's
//! state and adds the row changes to the batch.

use bytes::Bytes;
use prost::Message as _;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Feature, OLDEST_FORMAT, Timestamp, pb};
use quorate_txn::apply::{self, Applied, ApplyError, Mutation, tested};
use quorate_txn::injected_bugs::{Bug, is_audited};

use super::Machine;
use super::trust::Trust;
use crate::engine::{Batch, View};
use crate::mvcc::{EngineView, apply_mutations};
use crate::raft::{Effect, Handover, LogEntry};
use crate::range::merge::apply::TakenOver;
use crate::range::replica::{floors_of, format_of, span_of, version_of};
use crate::range::{clear, epoch_rows, errors, merge, meta};

/// A change of bounds.
pub(super) enum Change {
    /// A split: where, if it happened.
    Split(Option<Bytes>),
    /// The range is frozen, or the freeze had no effect.
    Frozen,
    /// The range has merged another one.
    Merged(Box<TakenOver>),
}

/// What an entry does.
pub(super) struct Work {
    pub mutations: Vec<Mutation>,
    pub answer: Answer,
    pub effect: Option<Effect>,
    pub change: Option<Change>,
    pub news: bool,
}

impl Work {
    pub fn answer(answer: Answer) -> Self {
        Self { mutations: Vec::new(), answer, effect: None, change: None, news: false }
    }

    pub fn error(error: pb::RangeError) -> Self {
        Self::answer(Answer::Error(error))
    }
}

impl Machine {
    pub(super) fn run(
        &mut self,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        if let Some(why) = &self.broken {
            return Err(why.clone());
        }
        self.forget_row_locks(entry.term);
        let command = match self.decoded.take() {
            Some((index, command)) if index == entry.index => command,
            _ => command_of(entry).map_err(|e| e.to_string())?,
        };
        let (node, range) = (self.node().id().0, self.replica.range.0);
        let _span = quorate_proto::child_span!(&command.traceparent, "apply", node, range);
        let Some(body) = &command.body else {
            return Err(String::from("a command this release does not know"));
        };
        let descriptor = state.descriptor.as_ref().ok_or("an entry for a range without bounds")?;
        let mut work = if let Some(error) = self.refuses(&command, entry.term, descriptor) {
            Work::error(error)
        } else if state.frozen.is_some() && !concerns_frozen(body) {
            Work::error(errors::unavailable("the range has stopped, to be merged"))
        } else {
            let sum = |piece| self.replica.apply_checksum(piece, entry.index, state);
            let summed = command.checksum.as_ref().map(sum);
            self.unflushed.note(&command);
            self.replica.commit_spans.note(body);
            let work = self.command(body, entry, state, batch)?;
            Work { answer: summed.unwrap_or(work.answer), ..work }
        };
        // The mark on leaving keys is cleared whatever the command's outcome was.
        work.change = work.change.or(match body {
            Command::Split(_) => Some(Change::Split(None)),
            Command::Freeze(_) => Some(Change::Frozen),
            _ => None,
        });
        if work.change.is_some() || matches!(body, Command::ClearSpan(_)) {
            self.trust = Trust::after(entry.index);
        }
        Ok(work)
    }

    /// Rule L4: the error for a command that was proposed in another term, or for other bounds.
    pub(super) fn refuses(
        &self,
        command: &pb::Command,
        term: u64,
        descriptor: &pb::RangeDescriptor,
    ) -> Option<pb::RangeError> {
        let range = self.replica.range;
        if command.term != term && !Bug::TermUnheeded.is_injected() {
            return Some(errors::not_leader(range, None, Some(descriptor.clone())));
        }
        let stale = command.epoch_version != version_of(descriptor);
        (stale && !Bug::EpochUnheeded.is_injected())
            .then(|| errors::stale_route(range, vec![descriptor.clone()]))
    }

    fn command(
        &mut self,
        body: &Command,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        match body {
            Command::Split(split) => Ok(self.split(split, state)),
            Command::LeaseHandover(handover) => {
                self.row_locks = Some((entry.term, handover.clone()));
                let handover = Handover {
                    max_read_ts: Timestamp(handover.max_read_ts),
                    clock: Timestamp(handover.clock),
                };
                let mut work = Work::error(errors::no_lease(self.replica.range));
                work.effect = Some(Effect::HandedOver(handover));
                Ok(work)
            }
            Command::Merge(command) => self.merge(command, state, batch),
            Command::BeginMerge(command) => Ok(changed(merge::apply::begin(command, state))),
            Command::EndMerge(command) => Ok(changed(merge::apply::end(command, state))),
            Command::Freeze(command) => Ok(changed(merge::apply::freeze(command, state))),
            Command::Thaw(command) => Ok(changed(merge::apply::thaw(command, state))),
            Command::KeepApart(command) => {
                state.apart = command.apart;
                Ok(changed(Ok(())))
            }
            Command::ClearSpan(command) => {
                clear::apply(command, state, batch);
                self.all_touched = true;
                self.replica.raise_marks(state);
                Ok(Work::answer(Answer::ClearSpan(pb::ClearSpanResponse::default())))
            }
            Command::Resolve(command) if command.ingests => {
                self.resolve_as_files(command, entry, state, batch)
            }
            Command::Ingest(command) => self.ingest(command, state, batch),
            Command::RaiseFormat(raise) => self.raise_format(raise, state, batch),
            Command::RegisterNode(register)
                if format_of(state) > register.newest_format.max(OLDEST_FORMAT) =>
            {
                // The request was made before the format was raised.
                let known = register.newest_format;
                Ok(Work::error(errors::too_old_a_release(format_of(state), known)))
            }
            Command::MetaReport(_)
            | Command::Allocate(_)
            | Command::RegisterNode(_)
            | Command::SetStanding(_)
            | Command::Epoch(_)
            | Command::SetCluster(_) => {
                let start = state.descriptor.as_ref().map(|d| d.start.clone());
                if !start.unwrap_or_default().is_empty() {
                    return Ok(Work::error(errors::invalid("not the meta range")));
                }
                let snapshot = self.replica.node.engine.snapshot();
                let answer = match body {
                    Command::Epoch(command) => {
                        epoch_rows::apply(command, &*snapshot, batch)?;
                        Answer::Heartbeat(pb::HeartbeatResponse {})
                    }
                    _ => meta::apply(body, &*snapshot, batch)?,
                };
                drop(snapshot);
                self.touched.insert(Bytes::new());
                let mut work = Work::answer(answer);
                work.news = true;
                Ok(work)
            }
            Command::Prepare(_)
            | Command::Commit(_)
            | Command::Seal(_)
            | Command::StoreRowLocks(_)
            | Command::Promise(_)
            | Command::Finish(_)
            | Command::Verdict(_)
            | Command::Close(_)
            | Command::Resolve(_)
            | Command::DropRecord(_)
            | Command::RaiseFloors(_) => self.transaction(body, entry, state, batch),
        }
    }

    fn transaction(
        &mut self,
        body: &Command,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        let Applied { mutations, answer } = self.changes_of(body, entry, state)?;
        apply_mutations(&mutations, state.format, batch);
        self.replica.index_changes(&mutations, batch);
        Ok(Work { mutations, ..Work::answer(answer) })
    }

    /// Applies a transaction's command to all but the engine.
    pub(super) fn changes_of(
        &mut self,
        body: &Command,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
    ) -> Result<Applied, String> {
        let mut floors = floors_of(state);
        let is_trusted = self.trust.holds_for(body);
        let applied = match is_trusted {
            true => tested::apply(body, &floors),
            false => self.look_up_and_apply(body, state, Some(&self.trust)),
        };
        assert!(
            !is_audited() || applied == self.look_up_and_apply(body, state, None),
            "rule P15: look-ups give the same result for {body:?}"
        );
        let applied =
            applied.map_err(|e| format!("entry {} of {}: {e}", entry.index, self.replica.range))?;
        self.trust.note(body, (entry.index, entry.data.len()), &applied.mutations);
        let mut bytes = i128::from(state.bytes);
        for mutation in &applied.mutations {
            floors.absorb(mutation);
            bytes += size_change(mutation);
            self.note_refusal(mutation);
            self.all_touched |= matches!(mutation, Mutation::ClearReserved { .. });
        }
        state.bytes = u64::try_from(bytes.max(0)).unwrap_or(u64::MAX);
        state.safe_point = floors.safe_point.0;
        state.txn_floor = floors.txn_floor.0;
        state.delete_watermark = floors.delete_watermark.0;
        self.replica.note_changes(state, &applied.mutations);
        Ok(applied)
    }

    fn look_up_and_apply(
        &self,
        body: &Command,
        state: &pb::RangeState,
        trust: Option<&Trust>,
    ) -> Result<Applied, ApplyError> {
        let span = state.descriptor.as_ref().map(span_of).unwrap_or_default();
        let engine = &self.replica.node.engine;
        let rows = match trust.is_some_and(|trust| trust.knows_all(body)) {
            true => engine.current(),
            false => View::Snapshot(engine.snapshot()),
        };
        let view = EngineView::new(&*rows, span).with_refusals(!self.refusals.is_empty());
        let view = view.up_to(apply::last_key(body)).with_deletes(&self.replica.deletes);
        let view = view.with_prepared(trust.map(|trust| &trust.prepared));
        apply::apply(body, &floors_of(state), &view)
    }

    fn note_refusal(&mut self, mutation: &Mutation) {
        match mutation {
            Mutation::PutRecord { key, id, record } if record.concerns_writers() => {
                self.refusals.insert((key.clone(), *id));
            }
            Mutation::PutRecord { key, id, .. } | Mutation::RemoveRecord { key, id }
                if !self.refusals.is_empty() =>
            {
                self.refusals.remove(&(key.clone(), *id));
            }
            _ => {}
        }
    }

    /// Drops row locks that were handed over in an earlier term: another leader has taken them.
    fn forget_row_locks(&mut self, term: u64) {
        if self.row_locks.as_ref().is_some_and(|(of_term, _)| *of_term < term)
            && self.replica.core.lock().leader.is_none()
        {
            self.row_locks = None;
        }
    }

    /// Rule N3: later entries are applied in the new format, and no command proposed before it is
    /// applied (L4). The meta range goes first, if no node joined since the others were asked.
    fn raise_format(
        &mut self,
        raise: &pb::RaiseFormatCommand,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        let done = Work::answer(Answer::Heartbeat(pb::HeartbeatResponse {}));
        let mut descriptor = state.descriptor.clone().unwrap_or_default();
        if raise.format <= format_of(state) {
            return Ok(done);
        }
        if descriptor.start.is_empty() {
            let nodes = meta::nodes(&*self.replica.node.engine.snapshot())?;
            let written = |node: &pb::NodeInfo| {
                raise.node_ids.contains(&node.node_id)
                    || node.standing() == pb::NodeStanding::Removed
            };
            if !nodes.iter().all(written) {
                return Ok(Work::error(errors::unavailable("a node has joined meanwhile")));
            }
            if Feature::Epochs.is_in(raise.format) && !Feature::Epochs.is_in(state.format) {
                epoch_rows::introduce(&*self.replica.node.engine.snapshot(), batch)?;
                self.touched.insert(Bytes::new());
            }
        }
        let mut epoch = descriptor.epoch.unwrap_or_default();
        epoch.version += 1;
        descriptor.epoch = Some(epoch);
        state.descriptor = Some(descriptor);
        state.format = raise.format;
        state.origin_format = state.origin_format.max(raise.origin_format);
        Ok(Work { news: true, ..done })
    }

    /// Cuts the range in two; both halves keep floors and watermark (rule L5).
    fn split(&mut self, split: &pb::SplitCommand, state: &mut pb::RangeState) -> Work {
        let left = state.descriptor.clone().unwrap_or_default();
        let inside = split.key > left.start && (left.end.is_empty() || split.key < left.end);
        let stays = state.taking.is_some() || split.right_peer_ids.len() != left.replicas.len();
        if !inside || stays || left.is_joint() {
            return Work::error(errors::stale_route(self.replica.range, vec![left]));
        }
        let mut epoch = left.epoch.unwrap_or_default();
        epoch.version += 1;
        let mut right = left.clone();
        right.range_id = split.right_range_id;
        right.start = split.key.clone();
        right.epoch = Some(epoch);
        for (replica, peer) in right.replicas.iter_mut().zip(&split.right_peer_ids) {
            replica.peer_id = *peer;
        }
        let mut cut = left;
        cut.end = split.key.clone();
        cut.epoch = Some(epoch);
        let right_bytes = split.right_bytes.unwrap_or(state.bytes / 2);
        state.bytes = split.right_bytes.map_or(right_bytes, |_| split.left_bytes);
        state.descriptor = Some(cut.clone());
        let right_state = pb::RangeState {
            descriptor: Some(right.clone()),
            apart: split.apart,
            bytes: right_bytes,
            ..state.clone()
        };
        self.refusals.retain(|(key, _)| *key < split.key);
        let answer = pb::SplitResponse { left: Some(cut), right: Some(right) };
        let mut work = Work::answer(Answer::Split(answer));
        work.effect =
            Some(Effect::Split { right: Box::new(right_state), handover: self.split_handover() });
        work.change = Some(Change::Split(Some(split.key.clone())));
        work.news = true;
        work
    }

    /// No lease read of the right half was served since the split was proposed (rule L5), so the
    /// greatest read timestamp is final for it.
    fn split_handover(&self) -> Option<Handover> {
        let core = self.replica.core.lock();
        let leader = core.leader.as_ref().filter(|leader| leader.serves())?;
        let max_read_ts = leader.max_read_ts();
        Some(Handover { max_read_ts, clock: self.node().clock.now() })
    }

    /// Takes the keys of another range over (rule L5).
    fn merge(
        &mut self,
        command: &pb::MergeCommand,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        let taken = match merge::apply::merge(command, state, batch)? {
            Ok(taken) => taken,
            Err(error) => return Ok(Work::error(error)),
        };
        self.refusals.extend(taken.refusals.iter().cloned());
        self.all_touched = true;
        self.replica.note_foreign_rows(state);
        let descriptor = state.descriptor.clone();
        let mut work = Work::answer(Answer::Merge(pb::MergeResponse { descriptor }));
        work.change = Some(Change::Merged(Box::new(taken)));
        work.news = true;
        Ok(work)
    }
}

/// The command of an entry. Its keys and values are parts of one copy, not a copy each.
pub(super) fn command_of(entry: LogEntry<'_>) -> Result<pb::Command, prost::DecodeError> {
    pb::Command::decode(Bytes::copy_from_slice(entry.data))
}

/// The commands that a frozen range still accepts.
fn concerns_frozen(command: &Command) -> bool {
    matches!(command, Command::Freeze(_) | Command::Thaw(_) | Command::LeaseHandover(_))
}

/// A command that changes the range's state alone.
fn changed(outcome: Result<(), pb::RangeError>) -> Work {
    match outcome {
        Ok(()) => Work { news: true, ..Work::answer(Answer::KeepApart(pb::KeepApartResponse {})) },
        Err(error) => Work::error(error),
    }
}

/// About what a mutation adds to the bytes in `latest`. An interval is kept exactly when a version
/// leaves `latest`.
fn size_change(mutation: &Mutation) -> i128 {
    let size = |key: &Bytes, value: &Bytes| (key.len() + value.len()) as i128;
    match mutation {
        Mutation::PutLatest { key, version } => size(key, &version.value),
        Mutation::PutInterval { key, interval } => -size(key, &interval.value),
        Mutation::PutLock { lock, .. } => {
            lock.part.as_ref().map_or(0, |part| part.reserved_bytes.into())
        }
        Mutation::ClearReserved { bytes, .. } => -i128::from(*bytes),
        _ => 0,
    }
}
