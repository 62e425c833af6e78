//! The sqllogictest files, whose results are PostgreSQL's, against the engine in memory.
//!
//! Statements a session runs (transactions, settings) are left out here, and files that need
//! several connections; the files run whole against a server elsewhere.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_rows::Placement;

use crate::testing::slt;

/// Cases that do not agree yet, by file; the list only shrinks.
const KNOWN: &[(&str, usize)] = &include!("slt_known.in");

#[test]
fn the_files_of_postgres_agree_in_the_row_executor() {
    files_agree(Placement::Rows);
}

#[test]
fn the_files_of_postgres_agree_in_the_batch_engine() {
    files_agree(Placement::Batches);
}

#[test]
fn the_files_of_postgres_agree_in_parallel() {
    files_agree(Placement::Parallel);
}

fn files_agree(placement: Placement) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/slt");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .expect("the folder of the files")
        .map(|entry| entry.expect("a file").path())
        .filter(|path| path.is_file())
        .collect();
    files.sort();
    let mut failures = BTreeMap::new();
    let mut good = 0;
    for path in files {
        let text = std::fs::read_to_string(&path).expect("a readable file");
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        if slt::needs_a_gateway(&text) {
            continue;
        }
        let report = slt::run(&text, placement);
        report.failures.iter().for_each(|failure| eprintln!("{name}:{failure}"));
        good += report.agreeing;
        failures.insert(name, report.failures.len());
    }
    eprintln!("{good} cases agree");
    let known: BTreeMap<String, usize> =
        KNOWN.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    let worse: Vec<_> = failures
        .iter()
        .filter(|(name, count)| **count > known.get(*name).copied().unwrap_or(0))
        .collect();
    assert!(worse.is_empty(), "more cases than known disagree: {worse:?}");
}
