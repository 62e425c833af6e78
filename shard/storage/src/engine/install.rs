//! Installing a range's snapshot (rule S4), so that a crash at any point leaves either the old
//! range or, after [`resume_installs`] at the next start, the whole new one.
//!
//! sync the files' folder → durable mark in the Raft log → delete the range's rows → ingest
//! → write the range's state → flush everything → clear the mark and set the Raft log to the
//! snapshot's index, in one batch.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_proto::{RangeId, pb};
use quorate_txn::injected_bugs::Bug;
use raft::eraftpb::HardState;

use super::{Batch, Cf, Engine, EngineError, KeySpan, local};
use quorate_log::{LogBatch, LogError, LogStore, Truncated};

/// The prefix of marks in the log's node-local metadata.
const MARK_PREFIX: &[u8] = b"install/";
/// The prefix of the index of each range's last installation, which is 0 until that has ended.
/// A deleted mark is back after a restart if raft-engine had moved it in a purge, and has dropped
/// the file with its deletion. A value that is overwritten does not come back.
const ENDED_PREFIX: &[u8] = b"installed/";

/// A snapshot whose files are here, complete, checked and synced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Install {
    /// The range.
    pub range: RangeId,
    /// The rows that are replaced: those of the snapshot's bounds and of what this replica had.
    pub span: KeySpan,
    /// What `export` wrote, at most one per family. They must stay until this is done.
    pub files: Vec<(Cf, PathBuf)>,
    /// The encoded `RangeState` that goes with the rows.
    pub state: Bytes,
    /// The snapshot's index and term: the Raft log continues from there.
    pub at: Truncated,
}

/// A step of an installation, reported after it is done; for crash tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InstallStep {
    /// The mark is durable.
    Marked,
    /// The old rows are gone.
    Deleted,
    /// The files are in.
    Ingested,
    /// The state is written.
    Written,
    /// The rows and the state are durable.
    Flushed,
    /// The mark is cleared and the log set.
    Cleared,
}

/// Why an installation failed: in either case stop the node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InstallError {
    /// In the engine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// In the log.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Installs a snapshot. The hard state, with its commit index at the snapshot's, becomes durable
/// with the end of it.
///
/// # Errors
/// [`InstallError`]: stop the node; the next start repeats the installation.
pub fn install(
    engine: &dyn Engine,
    log: &dyn LogStore,
    install: &Install,
    hard_state: Option<HardState>,
    on_step: &mut dyn FnMut(InstallStep),
) -> Result<(), InstallError> {
    sync_folders(&install.files)?;
    // The mark makes the next start resume the installation, whatever state the engine has fallen
    // back to. So entries applied before, perhaps a split that made another range here, are not
    // applied again (rule S3).
    engine.flush()?;
    let mut batch = LogBatch::new();
    if !Bug::InstallUnmarked.is_injected() {
        batch.put_meta(mark_key(install.range), encode(install));
    }
    batch.put_meta(ended_key(install.range), 0_u64.to_be_bytes().to_vec());
    if let Some(state) = hard_state {
        batch.hard_state(install.range, state);
    }
    log.append(&mut batch)?;
    on_step(InstallStep::Marked);
    carry_out(engine, log, install, on_step)
}

/// The mark names the files, so their directory entries must be durable first. Otherwise a power
/// failure leaves a mark without its files, and the node cannot start.
fn sync_folders(files: &[(Cf, PathBuf)]) -> Result<(), EngineError> {
    let folders: BTreeSet<&Path> = files.iter().filter_map(|(_, path)| path.parent()).collect();
    folders.into_iter().try_for_each(|folder| {
        let synced = File::open(folder).and_then(|folder| folder.sync_all());
        synced.map_err(|error| EngineError::Storage(format!("{}: {error}", folder.display())))
    })
}

/// Repeats the installations that a crash interrupted, and returns their ranges. Call it at startup
/// before anything is read.
///
/// # Errors
/// [`InstallError`]: the node cannot start.
pub fn resume_installs(
    engine: &dyn Engine,
    log: &dyn LogStore,
) -> Result<Vec<RangeId>, InstallError> {
    let mut done = Vec::new();
    for (_, mark) in log.meta_with_prefix(MARK_PREFIX) {
        let install = decode(mark)
            .ok_or_else(|| LogError::Damaged("the mark of a snapshot's installation".to_owned()))?;
        if has_ended(engine, log, &install)? {
            let mut batch = LogBatch::new();
            batch.delete_meta(mark_key(install.range));
            log.append(&mut batch)?;
            continue;
        }
        carry_out(engine, log, &install, &mut |_| {})?;
        done.push(install.range);
    }
    Ok(done)
}

fn carry_out(
    engine: &dyn Engine,
    log: &dyn LogStore,
    install: &Install,
    on_step: &mut dyn FnMut(InstallStep),
) -> Result<(), InstallError> {
    let mut batch = Batch::new();
    batch.delete_span(&install.span);
    engine.write(&batch)?;
    on_step(InstallStep::Deleted);
    engine.ingest(&install.files)?;
    on_step(InstallStep::Ingested);
    batch.clear();
    batch.put(Cf::Local, &local::range_state_key(install.range), &install.state);
    engine.write(&batch)?;
    on_step(InstallStep::Written);
    engine.flush()?;
    on_step(InstallStep::Flushed);
    let mut done = LogBatch::new();
    done.reset(install.range, install.at);
    done.delete_meta(mark_key(install.range));
    done.put_meta(ended_key(install.range), install.at.index.to_be_bytes().to_vec());
    log.append(&mut done)?;
    on_step(InstallStep::Cleared);
    Ok(())
}

fn mark_key(range: RangeId) -> Vec<u8> {
    [MARK_PREFIX, &range.0.to_be_bytes()].concat()
}

fn ended_key(range: RangeId) -> Vec<u8> {
    [ENDED_PREFIX, &range.0.to_be_bytes()].concat()
}

/// Whether this installation, or a later one of its range, has ended.
fn has_ended(
    engine: &dyn Engine,
    log: &dyn LogStore,
    install: &Install,
) -> Result<bool, InstallError> {
    match log.meta(&ended_key(install.range)).and_then(|mut index| index.try_get_u64().ok()) {
        Some(0) => return Ok(false),
        Some(index) if install.at.index <= index => return Ok(true),
        // No index was recorded with the mark.
        _ => {}
    }
    if !log_shows_end(log, install)? {
        return Ok(false);
    }
    // A start that took such a mark for fresh has deleted the rows, and then failed on the files.
    if !install.files.is_empty() && has_lost_rows(engine, &install.span)? {
        let range = install.range;
        let what = format!("a repeated installation has deleted the rows of {range}");
        return Err(LogError::Damaged(what).into());
    }
    Ok(true)
}

/// Whether the log is in a state that no unfinished installation leaves (rule S4).
fn log_shows_end(log: &dyn LogStore, install: &Install) -> Result<bool, LogError> {
    let index = install.at.index;
    let truncated = log.truncated(install.range)?.index;
    let was_removed = log.hard_state(install.range)?.is_none_or(|state| state.commit < index);
    let are_gone = install.files.iter().all(|(_, path)| matches!(path.try_exists(), Ok(false)));
    Ok(truncated > index || are_gone && (truncated == index || was_removed))
}

/// Whether a span has no rows, although a replica that has some reaches into it.
fn has_lost_rows(engine: &dyn Engine, span: &KeySpan) -> Result<bool, EngineError> {
    let view = engine.snapshot();
    for cf in Cf::DATA {
        let mut rows = view.iter(cf, &span.start, &span.end);
        rows.seek_first();
        rows.status()?;
        if rows.item().is_some() {
            return Ok(false);
        }
    }
    let is_before = |start: &[u8], end: &[u8]| end.is_empty() || start < end;
    let (lower, upper) = local::range_state_bounds();
    let mut states = view.iter(Cf::Local, &lower, &upper);
    states.seek_first();
    while let Some((_, value)) = states.item() {
        let state = <pb::RangeState as prost::Message>::decode(value).unwrap_or_default();
        if state.bytes > 0
            && let Some(range) = &state.descriptor
            && is_before(&range.start, &span.end)
            && is_before(&span.start, &range.end)
        {
            return Ok(true);
        }
        states.next();
    }
    states.status()?;
    Ok(false)
}

fn encode(install: &Install) -> Bytes {
    let mut out = BytesMut::new();
    let mut part = |bytes: &[u8]| {
        out.put_u64(bytes.len() as u64);
        out.put_slice(bytes);
    };
    part(&install.range.0.to_be_bytes());
    part(&install.at.index.to_be_bytes());
    part(&install.at.term.to_be_bytes());
    part(&install.span.start);
    part(&install.span.end);
    part(&install.state);
    for (cf, path) in &install.files {
        part(cf.name().as_bytes());
        part(std::os::unix::ffi::OsStrExt::as_bytes(path.as_os_str()));
    }
    out.freeze()
}

fn decode(mut bytes: Bytes) -> Option<Install> {
    fn part(bytes: &mut Bytes) -> Option<Bytes> {
        let len = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
        (len <= bytes.len()).then(|| bytes.split_to(len))
    }
    fn number(bytes: &mut Bytes) -> Option<u64> {
        Some(u64::from_be_bytes(part(bytes)?[..].try_into().ok()?))
    }
    let range = RangeId(number(&mut bytes)?);
    let (index, term) = (number(&mut bytes)?, number(&mut bytes)?);
    let (start, end) = (part(&mut bytes)?, part(&mut bytes)?);
    let state = part(&mut bytes)?;
    let mut files = Vec::new();
    while !bytes.is_empty() {
        let name = part(&mut bytes)?;
        let cf = Cf::ALL.into_iter().find(|cf| cf.name().as_bytes() == name)?;
        let path = part(&mut bytes)?;
        let path: &std::ffi::OsStr = std::os::unix::ffi::OsStrExt::from_bytes(&path);
        files.push((cf, PathBuf::from(path)));
    }
    Some(Install {
        range,
        span: KeySpan { start, end },
        files,
        state,
        at: Truncated { index, term },
    })
}

#[cfg(test)]
#[path = "install_tests.rs"]
mod tests;
