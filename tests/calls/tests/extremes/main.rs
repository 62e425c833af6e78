//! Every function, operator, aggregate, cast and input function, with extreme values.
//!
//! A call must answer or fail with a proper error, report its memory to the watchdog, and stop when
//! the watchdog says so. The calls run in a child process under a cap on memory and CPU time, so
//! that one run lists all that abort, overflow the stack or never end.
//!
//! `EXTREMES_ONLY='lpad|input'` runs the subjects whose names contain one of these texts.
#![allow(clippy::disallowed_methods, reason = "the test runs a real process")]
#![allow(missing_docs, reason = "a test's name says what it shows")]

mod cases;
mod meter;

use std::collections::{BTreeSet, HashSet};
use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use cases::{Maker, Subject};
use parking_lot::Mutex;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::memory::limit_memory;
use quorate_types::watchdog::{self, Interrupt};

const BUDGET_BYTES: usize = 256 << 20;
const ADDRESS_SPACE_BYTES: u64 = 2 << 30;
/// A subject is left after so many faults.
const FAULTS_SHOWN: usize = 2;
/// The child ends after so many seconds of one case.
const SECONDS_MAX: i64 = 15;

/// The size of the values, and what a call may do with them.
struct Scale {
    bytes: usize,
    /// When the watchdog stops the call.
    timeout: Duration,
    /// How long the call may work between two checks of the watchdog.
    silence_max: Duration,
}

impl Scale {
    const fn new(kilobytes: usize, timeout_ms: u64, silence_ms: u64) -> Self {
        Self {
            bytes: kilobytes << 10,
            timeout: Duration::from_millis(timeout_ms),
            silence_max: Duration::from_millis(silence_ms),
        }
    }

    /// What any call may hold without a report.
    const fn fixed_bytes(&self) -> usize {
        3 * self.bytes
    }
}

/// Every case runs with small values, which is quick. It is a fault only if it also looks like one
/// at each larger scale, where fixed costs do not count.
const SMALL: Scale = Scale::new(2, 2, 1);
const LARGER: [Scale; 3] =
    [Scale::new(16, 20, 25), Scale::new(128, 100, 500), Scale::new(1024, 300, 4000)];

/// Stops a call at its timeout, and measures the time between the checks.
#[derive(Debug)]
struct Clock {
    deadline: Duration,
    last_check: Mutex<Duration>,
    longest_silence: Mutex<Duration>,
}

impl Clock {
    fn new(timeout: Duration) -> Arc<Self> {
        let now = meter::cpu_time();
        Arc::new(Self {
            deadline: now + timeout,
            last_check: now.into(),
            longest_silence: Mutex::default(),
        })
    }

    fn watch<T>(self: &Arc<Self>, work: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
        let result = watchdog::watched(Some(&(Arc::clone(self) as _)), || catch(work)).flatten();
        self.check(false).ok();
        result
    }
}

impl Interrupt for Clock {
    fn check(&self, _: bool) -> SqlResult<()> {
        let now = meter::cpu_time();
        let silence = now - std::mem::replace(&mut *self.last_check.lock(), now);
        let mut longest = self.longest_silence.lock();
        *longest = silence.max(*longest);
        match now > self.deadline {
            true => Err(SqlError::new(SqlState::QUERY_CANCELED, "timed out")),
            false => Ok(()),
        }
    }
}

enum Fault {
    Silent(Duration),
    Unreported(usize),
    Wrong(String),
}

fn attempt(
    subject: &Subject,
    patterns: &[&'static str],
    maker: &mut Maker,
    scale: &Scale,
) -> Option<Fault> {
    meter::cap_cpu_time(SECONDS_MAX);
    let types = &subject.form.args;
    let made = patterns.iter().zip(types).map(|(text, ty)| maker.make(text, *ty, scale));
    let values = made.collect::<Option<Vec<_>>>()?;
    let args: Vec<Datum<'_>> = values.iter().map(|value| value.borrowed()).collect();
    let clock = Clock::new(scale.timeout);
    meter::reset();
    let result = clock.watch(|| subject.run(&args));
    let allowed =
        meter::FACTOR * args.iter().map(Datum::length).sum::<usize>() + scale.fixed_bytes();
    let silence = *clock.longest_silence.lock();
    let unreported = meter::unreported_bytes();
    let is_checked =
        |value: &Datum<'_>| scale.bytes == SMALL.bytes && value.length() <= 4 * SMALL.bytes;
    let result = result.and_then(|value| match is_checked(&value) {
        true => Clock::new(scale.timeout).watch(|| cases::read_back(&value, subject.form.ret)),
        false => Ok(()),
    });
    match (result, unreported) {
        (Err(error), _) if error.sqlstate.to_string().starts_with("XX") => {
            Some(Fault::Wrong(error.to_string().chars().take(200).collect()))
        }
        (_, unreported) if unreported > allowed => Some(Fault::Unreported(unreported)),
        _ => (silence > scale.silence_max).then_some(Fault::Silent(silence)),
    }
}

/// Runs the cases of one child.
#[derive(Default)]
struct Judge {
    maker: Maker,
    /// Functions with growing values that have looked faulty only while those were small.
    cleared: HashSet<(&'static str, PgType, Vec<&'static str>)>,
}

impl Judge {
    fn fault(&mut self, subject: &Subject, patterns: &[&'static str]) -> Option<String> {
        let mut fault = attempt(subject, patterns, &mut self.maker, &SMALL)?;
        let growing = Vec::from_iter(patterns.iter().copied().filter(|text| text.contains('⟨')));
        if !growing.is_empty() && !matches!(fault, Fault::Wrong(_)) {
            self.cleared.insert((subject.form.name, subject.form.ret, growing)).then_some(())?;
            for scale in &LARGER {
                fault = attempt(subject, patterns, &mut self.maker, scale)?;
            }
        }
        let [.., largest] = &LARGER;
        match fault {
            Fault::Silent(time) if time <= largest.silence_max => None,
            Fault::Silent(time) => Some(format!("{time:.0?} without a check")),
            Fault::Unreported(bytes) if bytes <= largest.fixed_bytes() => None,
            Fault::Unreported(bytes) => Some(format!("{} kB unreported", bytes >> 10)),
            Fault::Wrong(error) => Some(error),
        }
    }
}

fn catch<T>(work: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        if watchdog::is_stop(panic.as_ref()) {
            std::panic::resume_unwind(panic);
        }
        Err(SqlError::internal(format!("panicked at {}", PANIC.take())))
    })
}

thread_local! {
    static PANIC: std::cell::Cell<String> = const { std::cell::Cell::new(String::new()) };
}

/// Runs the cases from a subject on. Writes the subject's number and the call before each, and `!`
/// and the fault after one that fails.
fn run_cases(subjects: &[Subject], first: usize, mut out: PipeWriter) {
    meter::cap_address_space(ADDRESS_SPACE_BYTES);
    limit_memory(BUDGET_BYTES, None);
    std::panic::set_hook(Box::new(|info| PANIC.set(info.to_string())));
    let mut write = |line: String| {
        out.write_all((line.replace('\n', " ") + "\n").as_bytes()).expect("the parent reads");
    };
    let mut judge = Judge::default();
    for (number, subject) in subjects.iter().enumerate().skip(first) {
        let mut faults = 0;
        for (case, patterns) in subject.arguments().iter().enumerate() {
            write(format!("{number} {subject} of {}", patterns.join(" ¦ ")));
            if case == 0 {
                // The first call builds the tables that all calls share.
                attempt(subject, patterns, &mut judge.maker, &SMALL);
            }
            if let Some(fault) = judge.fault(subject, patterns) {
                write(format!("! {fault}"));
                faults += 1;
            }
            if faults == FAULTS_SHOWN {
                break;
            }
        }
    }
}

/// What the children have written.
#[derive(Default)]
struct Report {
    cases: usize,
    subject: usize,
    call: String,
    failed: BTreeSet<usize>,
}

impl Report {
    fn read(&mut self, lines: PipeReader) {
        for line in BufReader::new(lines).lines() {
            match line.expect("the child writes text").split_once(' ').expect("it has two parts") {
                ("!", fault) => self.add_fault(fault),
                (subject, call) => {
                    self.subject = subject.parse().expect("it is a number");
                    self.call = call.to_owned();
                    self.cases += 1;
                }
            }
        }
    }

    fn add_fault(&mut self, fault: &str) {
        println!("{} → {fault}", self.call);
        self.failed.insert(self.subject);
    }
}

#[test]
fn no_argument_ends_or_blocks_the_process() {
    let only = std::env::var("EXTREMES_ONLY").unwrap_or_default();
    let mut subjects = cases::subjects();
    subjects.retain(|subject| only.split('|').any(|part| subject.to_string().contains(part)));
    subjects.iter().for_each(Subject::assert_has_values);
    let mut report = Report::default();
    let mut first = 0;
    while let Some(signal) =
        meter::in_child(|out| run_cases(&subjects, first, out), |lines| report.read(lines))
    {
        report.add_fault(if signal == libc::SIGPROF { "it does not stop" } else { "it aborts" });
        first = report.subject + 1;
    }
    let Report { cases, failed, .. } = report;
    assert!(
        failed.is_empty(),
        "{} of {} subjects fail, in {cases} cases",
        failed.len(),
        subjects.len()
    );
    assert!(!only.is_empty() || cases > 100_000, "only {cases} cases");
}
