//! The tidy checks, on this repository.

use std::sync::LazyLock;

use quorate_tidy::documents::KnownTests;
use quorate_tidy::source::{RustFile, rust_files};
use quorate_tidy::{
    ALLOWED_PATH, Allowed, Source, arrows, assert_none, circles, dialect, documents, fields,
    formats, lengths, packing, releases, root, rules, sources, text, unrun,
};

static SOURCES: LazyLock<Vec<Source>> =
    LazyLock::new(|| sources(&root()).expect("the repository can be read"));
static RUST: LazyLock<Vec<RustFile>> =
    LazyLock::new(|| rust_files(&SOURCES).unwrap_or_else(|finding| panic!("{finding}")));

fn allowed() -> Allowed {
    let text = std::fs::read_to_string(root().join(ALLOWED_PATH)).expect("the list can be read");
    Allowed::parse(&text).unwrap_or_else(|finding| panic!("{finding}"))
}

#[test]
fn lines_fit_in_100_columns() {
    assert_none(&text::wide_lines(&SOURCES));
}

#[test]
fn files_begin_with_what_they_are_for() {
    assert_none(&text::missing_openings(&SOURCES));
}

#[test]
fn nothing_is_left_over() {
    assert_none(&text::leftovers(&RUST));
}

#[test]
fn every_test_is_run() {
    assert_none(&unrun::unrun_tests(&SOURCES));
}

#[test]
fn sql_has_one_front() {
    assert_none(&text::second_fronts(&SOURCES));
}

#[test]
fn no_field_of_a_syntax_tree_is_overlooked() {
    assert_none(&fields::overlooked_fields(&RUST));
}

#[test]
fn no_bare_unwrap_outside_tests() {
    assert_none(&text::bare_unwraps(&RUST));
}

#[test]
fn no_path_of_one_machine() {
    assert_none(&text::machine_paths(&SOURCES));
}

#[test]
fn files_are_at_most_800_lines() {
    assert_none(&lengths::long_files(&RUST, &allowed()));
}

#[test]
fn functions_are_at_most_90_lines() {
    assert_none(&lengths::long_functions(&RUST, &allowed()));
}

#[test]
fn links_in_the_documents_lead_somewhere() {
    assert_none(&documents::broken_links(&SOURCES, documents::exists_below(&root())));
    assert_none(&documents::broken_anchors(&SOURCES));
}

#[test]
fn the_readme_and_the_guides_stay_short() {
    assert_none(&documents::long_guides(&SOURCES));
}

#[test]
fn tests_quoted_in_the_documents_exist() {
    let known = KnownTests::new(&RUST, &SOURCES);
    assert_none(&documents::unknown_tests(&SOURCES, &known));
}

#[test]
fn the_documents_have_the_release_and_the_format_of_the_program() {
    assert_none(&releases::outdated_releases(&SOURCES));
}

#[test]
fn only_the_migration_knows_old_formats() {
    assert_none(&formats::old_formats(&RUST, &allowed()));
}

/// The most files in a circle of a crate that is not listed below.
const CIRCLE_FILES_MAX: usize = 4;

/// So that there is a place to begin reading, and a statement enters a session in one way.
#[test]
fn few_files_import_one_another() {
    let limits = [
        ("planner", 12),
        ("planner/types", 12),
        ("planner/functions", 12),
        ("planner/catalog", 12),
        ("planner/bind", 8),
        ("planner/rows", 23),
        ("planner/ddl", 12),
        ("planner/commands", 8),
        ("planner/batch", 12),
        ("planner/procedural", 8),
        ("gateway", 8),
        ("gateway/kvclient", 8),
        ("gateway/services", 8),
        ("gateway/maintenance", 8),
        ("gateway/replication", 5),
        ("benches", 11),
        ("tests", 37),
    ];
    let limit = |folder: &str| limits.iter().find(|(listed, _)| *listed == folder);
    let crates = SOURCES.iter().filter_map(|source| source.path.strip_suffix("/Cargo.toml"));
    let findings = crates.flat_map(|folder| {
        let most = limit(folder).map_or(CIRCLE_FILES_MAX, |(_, most)| *most);
        circles::large_circles(&RUST, folder, most)
    });
    assert_none(&Vec::from_iter(findings));
    let both = |circle: &std::collections::BTreeSet<String>| {
        let has = |start: &str| circle.iter().any(|file| file.starts_with(start));
        has("pg") && (has("session") || has("executor"))
    };
    assert!(
        !circles::circles(&RUST, "gateway").iter().any(both),
        "pg and session import each other"
    );
}

#[test]
fn dependencies_follow_the_design() {
    assert_none(&arrows::wrong_arrows(&SOURCES));
    assert_none(&arrows::wrong_layers(&RUST));
}

#[test]
fn every_rule_of_the_protocol_has_its_row() {
    let known = KnownTests::new(&RUST, &SOURCES);
    assert_none(&rules::rules(&SOURCES, &known, &allowed()));
}

#[test]
fn crates_are_at_most_32_000_lines() {
    assert_none(&lengths::large_crates(&RUST, &allowed()));
}

#[test]
fn packed_code_only_gets_rarer() {
    assert_none(&packing::packed_code(&RUST, &allowed()));
}

#[test]
fn comments_and_pages_use_the_fields_words() {
    assert_none(&dialect::lines_in_dialect(&SOURCES, &allowed()));
}
