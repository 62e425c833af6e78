//! The keys that each command reads. A command that reads a key of the unwritten batch must wait
//! until the batch is written.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::pb;
use quorate_proto::pb::command::Body as Command;
use quorate_txn::keys::KeySpan;

/// Whether the command reads nothing that the unwritten batch may have changed.
pub(super) fn reads_untouched(command: &Command, touched: &BTreeSet<Bytes>) -> bool {
    let clean = |key: &Bytes| !touched.contains(key);
    let anchor = |txn: &Option<pb::TxnMeta>| txn.as_ref().is_none_or(|txn| clean(&txn.anchor));
    let clean_span = |check: &pb::ReadCheck| {
        let span = KeySpan::of_check(check);
        !touched.range(span.start.clone()..).next().is_some_and(|key| span.contains(key))
    };
    match command {
        Command::Prepare(c) => {
            anchor(&c.txn) && c.writes.iter().all(|w| clean(&w.key)) && c.keys.iter().all(clean)
        }
        Command::Commit(c) => {
            anchor(&c.txn)
                && c.writes.iter().all(|w| clean(&w.key))
                && c.checks.iter().all(clean_span)
        }
        Command::Seal(c) => anchor(&c.txn),
        Command::Promise(c) => anchor(&c.txn),
        Command::Finish(c) => anchor(&c.txn),
        Command::Verdict(c) => anchor(&c.txn) && c.resolve.iter().all(clean),
        Command::Close(c) => anchor(&c.txn) && clean(&c.key),
        Command::Resolve(c) => !c.ingests && c.keys.iter().all(clean),
        Command::DropRecord(c) => clean(&c.anchor),
        Command::Split(_)
        | Command::StoreRowLocks(_)
        | Command::LeaseHandover(_)
        | Command::BeginMerge(_)
        | Command::EndMerge(_)
        | Command::Freeze(_)
        | Command::Thaw(_)
        | Command::Merge(_)
        | Command::ClearSpan(_)
        | Command::KeepApart(_) => true,
        // Its rows reach the engine at once, and must not overtake the batch.
        Command::Ingest(_) => false,
        Command::RaiseFloors(_)
        | Command::MetaReport(_)
        | Command::Allocate(_)
        | Command::RegisterNode(_)
        | Command::SetStanding(_)
        | Command::SetCluster(_)
        | Command::Epoch(_)
        | Command::RaiseFormat(_) => touched.is_empty(),
    }
}
