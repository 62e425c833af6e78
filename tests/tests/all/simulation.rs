//! The simulator itself: a seed repeats, and planted mistakes are found (rules X1–X3).

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use futures::future::join_all;
use quorate_tests::permit;
use quorate_tests::process::{signal, wait_until};
use quorate_tests::sim::options::USAGE;
use quorate_tests::sim::plants::{HARMLESS, PLANTS, Plant, SEEDS_MAX};
use quorate_tests::sim::scenario::Fault;

/// Seconds of fault injection in the runs that check a trace.
const SECONDS: &str = "15";

async fn simulate(arguments: &[&str]) -> Output {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_simulate"));
    command.args(arguments).kill_on_drop(true).output().await.expect("the simulator starts")
}

/// The line of a seed: the hash of its trace and its figures.
fn line_of(seed: &str, output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.starts_with(&format!("seed {seed}: trace")));
    let error = String::from_utf8_lossy(&output.stderr);
    line.unwrap_or_else(|| panic!("no line of seed {seed} in {text}\n{error}")).to_owned()
}

/// The line of a clean run in which these faults occur.
async fn line_with(faults: &[&str], seed: &str, options: &[&str]) -> String {
    let _permit = permit::busy().await;
    let arguments = ["--seed", seed, "--seconds", SECONDS, "--trace", "--tail", "100000"];
    let output = simulate(&[&arguments[..], options].concat()).await;
    let trace = [&output.stdout[..], &output.stderr[..]].concat();
    let trace = String::from_utf8_lossy(&trace);
    assert!(output.status.success(), "{trace}");
    for fault in faults {
        assert!(trace.contains(fault), "{fault:?} is not in the trace of {seed}");
    }
    line_of(seed, &output)
}

/// X1: two processes with one seed do the same, event by event; another seed does something else.
#[tokio::test]
async fn the_same_seed_gives_the_same_trace_twice() {
    let mixed = || line_with(&["ranges split all the time", "are merged all the time"], "18", &[]);
    // Time passes in the middle of a slow sync. This scenario has many.
    let slow = |seed| line_with(&["syncs of m"], seed, &["--scenario", "flights-overlooked"]);
    let (first, again) = tokio::join!(mixed(), mixed());
    assert_eq!(first, again);
    let (first, again, other) = tokio::join!(slow("1"), slow("1"), slow("2"));
    assert_eq!(first, again);
    let hash = |line: &str| line.split_whitespace().nth(3).map(str::to_owned);
    assert_ne!(hash(&first), hash(&other));
}

/// S5: replicas that fell behind because of full disks catch up, and nothing is lost.
#[tokio::test]
async fn full_disks_lose_nothing() {
    line_with(&["the disk of m"], "31", &[]).await;
}

/// W1 and W3: while ranges split and merge and leaders move, READ COMMITTED waits and never fails.
#[tokio::test]
async fn read_committed_has_no_conflicts_on_a_healthy_cluster() {
    let _permit = permit::busy().await;
    let output = simulate(&["--seeds", "30,70", "--seconds", SECONDS]).await;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// U1, with three, four and five machines.
#[tokio::test]
async fn a_recovery_keeps_what_the_survivors_had_applied() {
    let _permit = permit::busy().await;
    let seeds = "121,141,161,181,201,221,4121";
    let output = simulate(&["--seeds", seeds, "--seconds", SECONDS]).await;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The scenarios check each stall against its budget.
async fn serves_during(outages: [&'static str; 6]) {
    let run = async |name: &'static str| {
        let _permit = permit::busy().await;
        let output = simulate(&["--seed", "1", "--scenario", name]).await;
        let said = String::from_utf8_lossy(&output.stdout);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.contains("stall of"), "{said}\n{error}");
    };
    join_all(outages.map(run)).await;
}

#[tokio::test]
async fn a_healthy_majority_serves_during_an_outage() {
    serves_during(["kill", "vanish", "hung-disk", "broken-link", "clock-jump", "stop"]).await;
}

#[tokio::test]
#[ignore = "slow: make soak runs it"]
async fn a_healthy_majority_serves_during_the_other_outages() {
    let others = ["pause", "one-way-link", "deaf", "wrong-clock", "restart", "decommission"];
    serves_during(others).await;
}

/// Violations that do not count as finding a plant: delays and panics.
const NO_HARM: [&str; 5] =
    [" is stuck", "waited too long", "does not answer", "no acknowledged", "panicked at"];
/// The exception: for this plant, a panic of Raft about lost entries counts.
const LOST_ENTRIES: (&str, &str) = ("log-without-sync", "raft_log.rs");

fn shows_harm(plant: &Plant, violation: &str) -> bool {
    let lost_entries = plant.name == LOST_ENTRIES.0 && violation.contains(LOST_ENTRIES.1);
    lost_entries || !NO_HARM.iter().any(|words| violation.contains(words))
}

/// Whether a run of the plant's scenario finds its harm.
async fn is_found(plant: &Plant) -> bool {
    let _permit = permit::busy().await;
    for seed in (1..=SEEDS_MAX).map(|seed| seed.to_string()) {
        let output = simulate(&["--seed", &seed, "--plant", plant.name]).await;
        let error = String::from_utf8_lossy(&output.stderr);
        let Some(violation) = error.lines().find(|line| line.contains("VIOLATION")) else {
            continue;
        };
        if !shows_harm(plant, violation) {
            println!("{}: seed {seed} shows no harm: {violation}", plant.name);
            continue;
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let again = format!("make simulate SEED={seed} ARGS=\"--plant {}\"\n", plant.name);
        assert!(text.contains(&again), "{again} is not in {text}");
        println!("{}: seed {seed}: {violation}", plant.name);
        return true;
    }
    false
}

/// Removing any rule causes a violation in the scenario of its plant.
#[tokio::test]
async fn planted_mistakes_are_found() {
    let search = async |plant: &Plant| (!is_found(plant).await).then_some(plant.name);
    let unseen: Vec<&str> =
        join_all(PLANTS.iter().map(search)).await.into_iter().flatten().collect();
    assert!(unseen.is_empty(), "their scenarios do not find these plants: {unseen:?}");
}

/// The scripts show no harm without their bugs. No seed plays one by itself.
#[tokio::test]
async fn the_scripts_pass_without_their_plants() {
    let is_script = |(fault, _): &(Fault, u32)| matches!(fault, Fault::Play(_));
    let mut scripted = Vec::<&Plant>::new();
    for plant in PLANTS.iter() {
        if plant.scenario.iter().flat_map(|scenario| &scenario.faults).any(is_script)
            && scripted.iter().all(|known| known.scenario != plant.scenario)
        {
            scripted.push(plant);
        }
    }
    let run = async |plant: &Plant| {
        let _permit = permit::busy().await;
        let output = simulate(&["--seed", "1", "--scenario", plant.name, "--seconds", "2"]).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {error}", plant.name);
    };
    join_all(scripted.into_iter().map(run)).await;
}

/// Row locks only reduce conflicts: without them transactions abort more often, and stay correct.
#[tokio::test]
async fn safety_does_not_lean_on_locks() {
    let run = async |seed: u64| {
        let _permit = permit::busy().await;
        let output = simulate(&["--seed", &seed.to_string(), "--plant", HARMLESS.name]).await;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    join_all((1..=6).map(run)).await;
}

#[tokio::test]
async fn help_goes_to_standard_output_and_refusals_have_status_2() {
    let help = simulate(&["--help"]).await;
    assert!(help.status.success());
    assert_eq!(String::from_utf8_lossy(&help.stdout).trim_end(), USAGE);
    let last = u64::MAX.to_string();
    let refused: [&[&str]; 4] =
        [&["--from", &last, "--count", "2"], &["--from", "7"], &["--log"], &["--log", "loud"]];
    for arguments in refused {
        let output = simulate(arguments).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {error}");
        assert!(error.contains(USAGE) && !error.contains("panicked"), "{arguments:?}: {error}");
        assert_eq!(output.stdout, b"", "{arguments:?}");
    }
}

/// A process and a folder for temporary files belong to each seed that is run.
#[test]
fn a_simulator_that_is_told_to_stop_leaves_nothing_behind() {
    const PATIENCE: Duration = Duration::from_secs(60);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    command.args(["--seed", "29", "--seconds", "600"]).env("TMPDIR", folder.path());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut parent = command.spawn().expect("the simulator starts");
    let children = format!("/proc/{0}/task/{0}/children", parent.id());
    let mut child = None;
    wait_until("a process runs the seed", PATIENCE, || {
        let listed = std::fs::read_to_string(&children).unwrap_or_default();
        child = listed.split_whitespace().next().and_then(|pid| pid.parse::<u32>().ok());
        child.is_some()
    });
    let child = child.expect("it was waited for");
    // The folder that the process creates when it first assembles a snapshot.
    std::fs::create_dir_all(folder.path().join(format!("quorate-sim-{child:010}")))
        .expect("a folder can be made");

    assert!(signal(parent.id(), "TERM"));
    let mut status = None;
    wait_until("the simulator has stopped", PATIENCE, || {
        status = parent.try_wait().expect("it can be waited for");
        status.is_some()
    });
    assert_eq!(status.and_then(|status| status.code()), Some(128 + 15));
    assert!(!Path::new(&format!("/proc/{child}")).exists(), "{child} still runs");
    let left = std::fs::read_dir(folder.path()).expect("the folder is there").count();
    assert_eq!(left, 0);
}

/// Three regions, 60 and 150 ms apart. The scenario checks the time of a commit and of the outage.
#[tokio::test]
async fn commits_take_one_round_trip_and_survive_the_loss_of_their_region() {
    let _permit = permit::busy().await;
    let output = simulate(&["--seeds", "123,143"]).await;
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.matches("without writes").count() == 2, "{said}");
}

/// The scenario checks the reports of an idle cluster, and the outage after a node's death.
#[tokio::test]
async fn a_thousand_ranges_rest_and_get_over_the_loss_of_a_node() {
    let _permit = permit::busy().await;
    let output = simulate(&["--seed", "1", "--size", "4,1000"]).await;
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("are replaced"), "{output:?}");
}
