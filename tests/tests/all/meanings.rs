//! An upgrade changes no stored meaning unnoticed. `tests/meanings` has digests of the results,
//! orders, routing and keys of each format's releases, and the built-in names up to 0.13.1. A file
//! lists only what the earlier ones lack. The results of a new function go into the newest file.
//!
//! `UPDATE_GOLDENFILES=1` adds what is missing to the file of the program that `QUORATE_BIN` names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use bytes::BufMut as _;
use quorate_calls::{Form, Values, forms, types};
use quorate_planner::catalog::meanings::CURRENT;
use quorate_planner::catalog::sharding::{Buckets, ShardGroup};
use quorate_planner::functions::REGISTRY;
use quorate_planner::functions::registry::Release;
use quorate_planner::types::text::from_text;
use quorate_planner::types::{PgType, Simple, keyenc};
use quorate_planner::upgrade::meanings::{all_changes, changed_word};
use quorate_proto::{Feature, NEWEST_FORMAT, OLDEST_FORMAT};
use quorate_tests::cluster::{self, Demo};
use quorate_tests::wire::{Mode, Reply, Url, WireClient, message, put_cstr};
use quorate_tests::{permit, root};

static VALUES: LazyLock<Values> =
    LazyLock::new(|| Values::parse(include_str!("../../meanings/values.txt")));

const NAME: &str = "name ";

/// The results of a subject's calls; `None` for one that fails.
type Results = Vec<Option<Vec<u8>>>;

/// A statement, and its lists of parameters.
struct Probe {
    subject: String,
    sql: String,
    calls: Vec<Vec<&'static str>>,
}

/// The text of such a value depends on the catalog.
fn names_objects(ty: &PgType) -> bool {
    matches!(ty, PgType::RegType | PgType::RegClass | PgType::Simple(Simple::Reg(_)))
}

/// Whether an index can rely on a call's result.
fn is_repeatable(form: &Form) -> bool {
    let has_time = form.args.iter().any(|ty| ty.typname().trim_end_matches("tz") == "time");
    let reads_clock = matches!((form.name, form.args.len()), (_, 0) | ("age" | "mxid_age", 1))
        || form.name == "timezone" && has_time;
    !(reads_clock
        || form.needs_session()
        || form.is_volatile()
        || matches!(form.name, "pg_typeof" | "pg_column_size")
        || form.args.iter().chain([&form.ret]).any(names_objects))
}

fn calls_of_functions() -> Vec<Probe> {
    let all = Vec::from_iter(forms().into_iter().filter(is_repeatable));
    let mut probes = Vec::new();
    for alike in all.chunk_by(|one, other| one.name == other.name) {
        let takes_anything = alike.len() > 100;
        for form in alike {
            let args = (1..).zip(&form.args).map(|(number, ty)| format!("${number}::{ty}"));
            if let Some(call) = form.sql(&Vec::from_iter(args))
                && !(takes_anything && form.args.iter().any(|ty| *ty != form.args[0]))
            {
                probes.push(Probe {
                    subject: form.to_string(),
                    sql: format!("SELECT {call} LIMIT 20"),
                    calls: VALUES.combinations(form, if form.follows_a_rule() { 4 } else { 24 }),
                });
            }
        }
    }
    probes
}

fn built_in_types() -> impl Iterator<Item = PgType> {
    let is_built_in = |ty: &PgType| {
        !ty.is_of_a_user() && !matches!(ty, PgType::Simple(Simple::Collated(_) | Simple::Tid))
    };
    types().iter().copied().filter(is_built_in).filter(|ty| !names_objects(ty))
}

/// The casts and the order of each type.
fn calls_of_types() -> Vec<Probe> {
    let each = |ty| Vec::from_iter(VALUES.of_type(ty).iter().map(|text| vec![*text]));
    let mut probes = Vec::new();
    for ty in built_in_types() {
        for to in built_in_types().filter(|to| quorate_calls::can_cast(ty, *to)) {
            let calls = each(if ty == PgType::Text { to } else { ty });
            let sql = format!("SELECT $1::{ty}::{to}");
            probes.push(Probe { subject: format!("cast {ty} to {to}"), sql, calls });
        }
        let values = VALUES.of_type(ty).to_vec();
        let rows = Vec::from_iter((1..=values.len()).map(|n| format!("({n}, ${n}::{ty})")));
        let sql = format!("SELECT n FROM (VALUES {}) v (n, x) ORDER BY x, n", rows.join(", "));
        probes.push(Probe { subject: format!("order {ty}"), sql, calls: vec![values] });
    }
    probes
}

/// Fills a table with hash partitions for each type that can have one.
async fn reads_of_partitions(client: &mut WireClient) -> Vec<Probe> {
    let mut probes = Vec::new();
    for (number, ty) in built_in_types().enumerate() {
        let table = format!("routed_{number}");
        let partitions = (0..3).map(|rest| {
            let bound = format!("FOR VALUES WITH (MODULUS 3, REMAINDER {rest})");
            format!("; CREATE TABLE {table}_{rest} PARTITION OF {table} {bound}")
        });
        let create = format!("CREATE TABLE {table} (x {ty}) PARTITION BY HASH (x)");
        let create = create + &String::from_iter(partitions);
        client.run(&create, Mode::Simple).await.expect(&create);
        let subject = format!("partition {ty}");
        let sql = format!("INSERT INTO {table} VALUES ($1::{ty})");
        let calls = VALUES.of_type(ty).iter().map(|text| vec![*text]).collect();
        ask(client, &Probe { subject: subject.clone(), sql, calls }).await;
        let sql = format!("SELECT 0, x FROM {table}_0 UNION ALL SELECT 1, x FROM {table}_1");
        probes.push(Probe { subject, sql: sql + " ORDER BY 1, 2", calls: vec![Vec::new()] });
    }
    probes
}

async fn ask(client: &mut WireClient, probe: &Probe) -> Results {
    let sync = message(b'S', |_| {});
    let parse = message(b'P', |out| {
        put_cstr(out, "");
        put_cstr(out, &probe.sql);
        out.put_i16(0);
    });
    let mut sent = [&parse[..], &sync[..]].concat();
    for call in &probe.calls {
        let bind = message(b'B', |out| {
            // The unnamed portal and statement, and no format codes.
            out.put_u32(0);
            out.put_i16(call.len() as i16);
            for text in call {
                out.put_i32(text.len() as i32);
                out.put_slice(text.as_bytes());
            }
            out.put_i16(0);
        });
        let execute = message(b'E', |out| out.put_bytes(0, 5));
        sent.extend([&bind[..], &execute[..], &sync[..]].concat());
    }
    client.send(&sent).await.expect(&probe.sql);
    let parsed = client.until_ready(Reply::default()).await.expect(&probe.sql);
    let mut results = Vec::new();
    for _ in &probe.calls {
        let reply = client.until_ready(Reply::default()).await.expect(&probe.sql);
        let cells = reply.rows.iter().flatten().map(|cell| cell.as_deref().unwrap_or(b"\0"));
        let is_answered = parsed.error.is_none() && reply.error.is_none();
        results.push(is_answered.then(|| Vec::from_iter(cells).join(&b'\n')));
    }
    results
}

/// The keys and the buckets of this checkout. `tests/compat` holds those of earlier releases.
fn keys() -> Vec<(String, Results)> {
    let group = ShardGroup { id: 1, name: None, buckets: Buckets::Hash(4093) };
    let mut all = Vec::new();
    for ty in types().iter().copied().filter(|ty| keyenc::can_be_key(*ty) && !names_objects(ty)) {
        let key = |text: &&str| {
            let value = from_text(text, ty).ok()?;
            let mut key = Vec::from(group.bucket_of(&value, ty).ok()?.number.to_be_bytes());
            keyenc::encode_part(&value, ty, &mut key).ok().map(|()| key)
        };
        let subject = format!("key {}", quorate_calls::name_of(ty));
        all.push((subject, VALUES.of_type(ty).iter().map(key).collect()));
    }
    all
}

/// The calls that have answered, as bits.
fn answered(results: &Results) -> u32 {
    results.iter().rev().fold(0, |bits, result| bits << 1 | u32::from(result.is_some()))
}

/// Which calls count, and a hash of their results.
fn digest(results: &Results, calls: u32) -> String {
    let counted = (0..).zip(results).filter(|(place, _)| calls >> place & 1 == 1);
    let bytes =
        counted.flat_map(|(_, result)| result.as_deref().unwrap_or(b"\x01").iter().chain(b"\xff"));
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    format!("{calls:x} {:08x}", bytes.fold(0x811c_9dc5, step))
}

/// The digest of today's results for the calls that a recorded digest covers.
fn digest_like(results: &Results, recorded: &str) -> String {
    let calls = recorded.split(' ').next().and_then(|bits| u32::from_str_radix(bits, 16).ok());
    digest(results, calls.expect(recorded))
}

/// Whether a recorded order is that of float arrays before format 47, where -0 differed from 0.
/// No plan uses the order of such keys, and the upgrade finds such comparisons by their types.
fn compared_zeros(format: u32, subject: &str) -> bool {
    !Feature::CorrectedValues.is_in(format)
        && ["order real[]", "order double precision[]"].contains(&subject)
}

fn file_of(format: u32) -> PathBuf {
    root().join(format!("tests/meanings/format-{format}.txt"))
}

/// The digests of each subject, by format. A name has an empty one.
fn recorded() -> BTreeMap<u32, BTreeMap<String, String>> {
    let read = |format| {
        let text = std::fs::read_to_string(file_of(format)).ok()?;
        let lines = text.lines().map(|line| line.split_once('\t').unwrap_or((line, "")));
        Some((format, lines.map(|(subject, digest)| (subject.into(), digest.into())).collect()))
    };
    (OLDEST_FORMAT..=NEWEST_FORMAT).filter_map(read).collect()
}

fn format_of_program() -> u32 {
    let output = Command::new(cluster::binary()).arg("version").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().nth(1).and_then(|line| line.split(' ').next_back()?.parse().ok()).expect(&text)
}

/// Adds the missing lines to the file of a format. No line is replaced.
fn record(format: u32, found: &BTreeMap<String, Results>) {
    let mut files = recorded();
    let mut lines = files.remove(&format).unwrap_or_default();
    let earlier = |subject: &str| files.range(..format).rev().find_map(|(_, of)| of.get(subject));
    let answers = found.iter().filter(|(_, results)| answered(results) != 0);
    let answers = answers.map(|(subject, of)| (subject.clone(), digest(of, answered(of))));
    for (subject, digest) in answers {
        if earlier(&subject) != Some(&digest) {
            lines.entry(subject).or_insert(digest);
        }
    }
    let line = |(subject, digest)| format!("{subject}\t{digest}").trim_end().to_owned() + "\n";
    std::fs::write(file_of(format), String::from_iter(lines.into_iter().map(line)))
        .expect("a file");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_orders_routing_and_keys_are_those_of_every_release_or_are_listed_as_changed() {
    let _permit = permit::busy().await;
    let demo = Demo::plain(&["--nodes", "1"]).expect("the demo starts");
    let url = Url::parse(demo.url()).expect("a URL");
    let mut client = WireClient::connect(&url).await.expect("it answers");
    // The last digit of a float depends on the C library.
    let setup = "SET extra_float_digits = 0; CREATE TYPE mood AS ENUM ('sad', 'ok')";
    assert!(client.run(setup, Mode::Simple).await.expect(setup).error.is_none());
    let mut probes = Vec::from_iter(calls_of_functions().into_iter().chain(calls_of_types()));
    probes.extend(reads_of_partitions(&mut client).await);
    let mut found = BTreeMap::new();
    for probe in &probes {
        found.insert(probe.subject.clone(), ask(&mut client, probe).await);
    }
    let format = format_of_program();
    found.extend(keys().into_iter().filter(|_| format == NEWEST_FORMAT));
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        record(format, &found);
    }

    // An index on plain columns records no format, so its order and its keys can never change.
    let is_call = |probe: &&Probe| {
        !["order ", "partition "].iter().any(|kind| probe.subject.starts_with(kind))
    };
    let calls = probes.iter().filter(is_call).map(|probe| (&probe.subject, &probe.sql));
    let calls = BTreeMap::from_iter(calls);
    let mut changed = Vec::new();
    let mut held = BTreeSet::new();
    for (of, lines) in recorded().range(..=format) {
        for (subject, wanted) in lines.iter().filter(|(subject, _)| !subject.starts_with(NAME)) {
            // A function that is no longer immutable has no probe, and needs an entry all the same.
            let former = (subject.contains('(') && !found.contains_key(subject)).then_some(subject);
            let call = calls.get(subject).copied().or(former);
            if found.get(subject).is_some_and(|now| digest_like(now, wanted) == *wanted) {
                held.insert(subject.clone());
            } else if call.and_then(|sql| changed_word(*of, sql)).is_none()
                && !compared_zeros(*of, subject)
            {
                changed.push(format!("{subject} of format {of}"));
            }
        }
    }
    assert!(changed.is_empty(), "keep these, or list them in meanings::CHANGES: {changed:#?}");
    let missing =
        found.iter().filter(|(subject, of)| answered(of) != 0 && !held.contains(*subject));
    let missing = Vec::from_iter(missing.map(|(subject, _)| subject));
    assert!(missing.is_empty(), "`make fix` records these: {missing:#?}");
    for kind in ["cast", "order", "partition", "key"] {
        let count = held.iter().filter(|subject| subject.starts_with(kind)).count();
        assert!(count > 10 || format < NEWEST_FORMAT, "only {count} digests of {kind}");
    }
}

#[test]
fn a_built_in_name_stays_and_a_new_one_has_its_release() {
    let names = quorate_calls::names();
    let lines = recorded().into_values().flat_map(BTreeMap::into_keys);
    let known =
        BTreeSet::from_iter(lines.filter_map(|line| Some(line.strip_prefix(NAME)?.to_owned())));
    let lost = Vec::from_iter(known.iter().filter(|name| !names.contains(name.as_str())));
    assert!(lost.is_empty(), "these are gone: {lost:?}");
    let wrong = names.iter().filter(|name| known.contains(**name) == REGISTRY.is_added(name));
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "exactly the names after 0.13.1 need `since=`: {wrong:?}");
    let newest = REGISTRY.all().filter_map(|function| function.since).max();
    assert!(newest <= Release::parse(env!("CARGO_PKG_VERSION")), "raise the version");
}

#[test]
fn a_changed_result_has_a_format() {
    let newest = all_changes().map(|change| change.format).max();
    assert!(newest <= Some(CURRENT), "raise meanings::NEWEST");
    assert!(file_of(NEWEST_FORMAT).exists(), "`make fix` records the newest format");
}

#[test]
fn the_changelog_names_every_change() {
    let changelog = include_str!("../../../docs/changelog.md");
    for word in all_changes().flat_map(|change| change.words) {
        assert!(changelog.contains(&format!("`{word}`")), "{word}");
    }
}
