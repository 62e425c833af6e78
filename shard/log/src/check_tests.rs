//! Tests of the check before a log is opened: real files are truncated or corrupted at every
//! position.

use quorate_proto::RangeId;
use raft::eraftpb::Entry;
use raft_engine::{Config, Engine, MessageExt};

use super::super::conformance::entries;
use super::super::store::{LogConfig, RaftEngineLog};
use super::super::{LogBatch, LogStore as _, Truncated};
use super::*;

const RANGE: RangeId = RangeId(1);
const CONFIG: LogConfig =
    LogConfig { file_bytes: 8 << 10, purge_bytes: 16 << 10, prefill_bytes: 0 };

fn append(log: &RaftEngineLog, from: u64, count: u64, sync: bool) {
    let mut batch = LogBatch::new();
    batch.append(RANGE, entries(from, count, 1));
    let written = if sync { log.append(&mut batch) } else { log.append_unsynced(&mut batch) };
    written.expect("appends");
}

/// How far the log of a folder is synced.
fn synced(dir: &Path) -> Position {
    Synced::load(dir).expect("reads").of(Queue::Append)
}

/// What would be left if the process that has the log open were killed.
fn killed(_open: &RaftEngineLog, from: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a temporary folder");
    for entry in fs::read_dir(from).expect("it is there") {
        let path = entry.expect("reads").path();
        fs::copy(&path, copy.path().join(path.file_name().expect("a name"))).expect("copies");
    }
    copy
}

/// The first file of a killed log of single entries, how far it was synced, and where its records
/// end. Behind them are zeros, as a node has them.
struct Sample {
    file: Vec<u8>,
    synced: Position,
    ends: Vec<usize>,
}

fn sample() -> Sample {
    let root = tempfile::tempdir().expect("a temporary folder");
    let log = RaftEngineLog::open(root.path(), CONFIG).expect("opens");
    for index in 1..=12 {
        append(&log, index, 1, true);
    }
    let copy = killed(&log, root.path());
    let file = fs::read(copy.path().join(file_name(Queue::Append, 1))).expect("it is there");
    let synced = synced(copy.path());
    let header = record::header(&file, 1).expect("it is whole");
    let mut ends = vec![header.bytes];
    while let Some(record) = record::read(&file[ends[ends.len() - 1]..], header.signature) {
        ends.push(ends[ends.len() - 1] + record.bytes);
    }
    assert_eq!(ends.len(), 13);
    assert_eq!(synced, Position { file: 1, offset: ends[12] as u64 });
    assert!(file.len() > ends[12] + 1000, "{} bytes", file.len());
    Sample { file: file[..ends[12] + 1000].to_vec(), synced, ends }
}

fn last_of(queue: Queue, synced: Position) -> Known {
    Known { queue, number: 1, last: true, synced }
}

#[test]
fn a_bit_flipped_anywhere_below_the_last_sync_is_damage() {
    let Sample { mut file, synced, ends } = sample();
    let end = ends[12];
    // After a power failure the `SYNCED` file may be out of date. The records then give the synced
    // position, except for the last one.
    let earlier = Position { file: 1, offset: ends[4] as u64 };
    for at in 0..file.len() {
        file[at] ^= 1 << (at % 8);
        let broken = ends.iter().copied().rfind(|start| *start <= at).unwrap_or(0);
        let want = if at < end { Err(broken) } else { Ok(end) };
        assert_eq!(last_of(Queue::Append, synced).end(&file), want, "byte {at}");
        let want = if at < ends[11] { Err(broken) } else { Ok(broken.min(end)) };
        for synced in [earlier, Position::default()] {
            assert_eq!(last_of(Queue::Append, synced).end(&file), want, "byte {at}");
        }
        file[at] ^= 1 << (at % 8);
    }
}

#[test]
fn a_write_cut_off_anywhere_beyond_the_last_sync_is_none() {
    let Sample { file, synced, ends } = sample();
    for at in ends[0]..ends[12] {
        let mut cut = file.clone();
        cut[at..].fill(0);
        // A record that ends in zeros may have lost nothing.
        let whole = |end: &usize| *end <= at || file[at..*end].iter().all(|byte| *byte == 0);
        let whole = ends.iter().copied().rfind(whole).expect("the header is whole");
        let before = Position { file: 1, offset: whole as u64 };
        assert_eq!(last_of(Queue::Append, before).end(&cut), Ok(whole), "byte {at}");
        if whole < ends[12] {
            assert_eq!(last_of(Queue::Append, synced).end(&cut), Err(whole), "byte {at}");
        }
        let whole = ends.iter().copied().rfind(|end| *end <= at).expect("the header is whole");
        let known = last_of(Queue::Append, Position::default());
        assert_eq!(known.end(&file[..at]), Ok(whole), "byte {at}");
    }
}

/// A disk writes what was not synced in any order: when the machine goes down, whole records can
/// lie behind broken ones that were never acknowledged.
#[test]
fn records_written_before_the_next_sync_may_be_lost_in_any_order() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let log = RaftEngineLog::open(root.path(), CONFIG).expect("opens");
    append(&log, 1, 3, true);
    let end = usize::try_from(synced(root.path()).offset).expect("it fits");
    append(&log, 4, 3, false);
    append(&log, 7, 3, false);
    let path = file_name(Queue::Append, 1);
    let mut file = fs::read(root.path().join(&path)).expect("reads");
    file[end + 20] ^= 1;
    for synced in [Position::default(), Position { file: 1, offset: end as u64 }] {
        assert_eq!(last_of(Queue::Append, synced).end(&file), Ok(end));
    }
    // Once a later record says that they were synced, they were.
    append(&log, 10, 1, true);
    append(&log, 11, 1, true);
    let mut file = fs::read(root.path().join(&path)).expect("reads");
    file[end + 20] ^= 1;
    assert_eq!(last_of(Queue::Append, Position::default()).end(&file), Err(end));
}

struct Plain;

impl MessageExt for Plain {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

#[test]
fn in_a_log_of_an_older_release_whatever_is_whole_behind_a_break_counts() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let dir = root.path().to_str().expect("UTF-8").to_owned();
    let engine = Engine::open(Config { dir, ..Config::default() }).expect("opens");
    for index in 1..=3 {
        let mut batch = raft_engine::LogBatch::default();
        batch.add_entries::<Plain>(1, &entries(index, 1, 1)).expect("fits");
        engine.write(&mut batch, true).expect("writes");
    }
    let file = fs::read(root.path().join(file_name(Queue::Append, 1))).expect("reads");
    let header = record::header(&file, 1).expect("it is whole");
    let first = record::read(&file[header.bytes..], header.signature).expect("it is whole");
    let second = header.bytes + first.bytes;
    let known = last_of(Queue::Append, Position::default());
    assert!(known.end(&file).is_ok_and(|end| end > second));
    let mut broken = file.clone();
    broken[second + 1] ^= 1;
    assert_eq!(known.end(&broken), Err(second));
}

/// Fills several files and has old ones purged, so that files are used again and facts that are
/// still needed are copied.
fn long_log(root: &Path) -> RaftEngineLog {
    let log = RaftEngineLog::open(root, CONFIG).expect("opens");
    let mut batch = LogBatch::new();
    batch.put_meta(&b"fact"[..], &b"kept"[..]);
    log.append(&mut batch).expect("appends");
    for index in 1..=600 {
        append(&log, index, 1, true);
        if index % 20 == 0 {
            batch.compact(RANGE, Truncated { index: index - 10, term: 1 });
            log.append_unsynced(&mut batch).expect("appends");
            log.purge().expect("purges");
        }
    }
    log
}

#[test]
fn damage_in_any_file_is_refused_by_name_and_changes_nothing() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let log = long_log(root.path());
    let copy = killed(&log, root.path());
    let mut damaged = 0;
    for queue in Queue::ALL {
        let files = live_files(copy.path(), queue).expect("reads");
        assert!(files.len() > usize::from(queue == Queue::Append), "{files:?}");
        for number in files {
            let path = copy.path().join(file_name(queue, number));
            let whole = fs::read(&path).expect("reads");
            let last = Synced::load(copy.path()).expect("reads").of(queue);
            let end = if last.file == number { last.offset } else { whole.len() as u64 };
            let end = usize::try_from(end).expect("it fits");
            for at in [1, end / 2, end - 1] {
                let mut broken = whole.clone();
                broken[at] ^= 4;
                fs::write(&path, &broken).expect("writes");
                let error = RaftEngineLog::open(copy.path(), CONFIG).expect_err("it is damaged");
                let said = error.to_string();
                assert!(matches!(error, LogError::Damaged(_)), "{said}");
                assert!(said.contains(&path.display().to_string()), "{said}");
                assert_eq!(fs::read(&path).expect("reads"), broken);
                damaged += 1;
            }
            fs::write(&path, &whole).expect("writes");
        }
    }
    assert!(damaged >= 9, "{damaged}");
    let path = copy.path().join(file_name(Queue::Append, synced(copy.path()).file));
    fs::rename(&path, copy.path().join("away")).expect("renames");
    let error = RaftEngineLog::open(copy.path(), CONFIG).expect_err("the last file is missing");
    assert!(error.to_string().contains("is missing"), "{error}");
    fs::rename(copy.path().join("away"), &path).expect("renames");
    let again = RaftEngineLog::open(copy.path(), CONFIG).expect("everything is there");
    assert_eq!(again.last_index(RANGE), Ok(600));
    assert_eq!(again.meta(b"fact").as_deref(), Some(&b"kept"[..]));
}

/// The machine may go down while the next file is begun: nothing was acknowledged in it.
#[test]
fn a_file_that_was_only_begun_goes() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let log = long_log(root.path());
    let synced = synced(root.path());
    let path = |dir: &Path, number| dir.join(file_name(Queue::Append, number));
    let used_before = fs::read(path(root.path(), synced.file - 1)).expect("reads");
    for begun in [Vec::new(), vec![0; 8 << 10], used_before] {
        let copy = killed(&log, root.path());
        let last = File::options().write(true).open(path(copy.path(), synced.file));
        // A file is closed before the next is begun.
        last.expect("opens").set_len(synced.offset).expect("cuts");
        fs::write(path(copy.path(), synced.file + 1), &begun).expect("writes");
        let log = RaftEngineLog::open(copy.path(), CONFIG).expect("it opens");
        assert_eq!(log.last_index(RANGE), Ok(600));
    }
}

/// A log is cut without a sync: if the machine goes down, the cut may be lost. The entries that it
/// took off must be there then, or the log would seem to begin in the middle.
#[test]
fn a_cut_is_synced_before_the_files_go_that_held_what_it_took_off() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let log = RaftEngineLog::open(root.path(), CONFIG).expect("opens");
    for index in 1..=600 {
        append(&log, index, 1, true);
    }
    let files = || live_files(root.path(), Queue::Append).expect("reads").len();
    let before = files();
    let mut batch = LogBatch::new();
    batch.compact(RANGE, Truncated { index: 595, term: 1 });
    log.append_unsynced(&mut batch).expect("appends");
    log.purge().expect("purges");
    assert!(files() < before, "{before} files are still there");
    // The machine goes down.
    let copy = killed(&log, root.path());
    let synced = synced(copy.path());
    let path = copy.path().join(file_name(Queue::Append, synced.file));
    let last = File::options().write(true).open(path).expect("it is there");
    last.set_len(synced.offset).expect("cuts");
    let again = RaftEngineLog::open(copy.path(), CONFIG).expect("it opens");
    assert_eq!(again.last_index(RANGE), Ok(600));
}
