//! Workers that make tables, ask both servers about them, and look into what differs.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::example::{Example, example};
use super::maker::Maker;
use super::pair::{Case, Outcome, Pair};
use super::report::Report;
use super::schema::{self, Table};
use super::session::{Binaries, binaries};
use super::shrink::shrink;
use super::tree::{Form, Node, Role};
use super::verdict::{Kind, Verdict, judge};
use crate::wire::{Mode, Url};

/// Cases that both servers are asked at once.
const CASES_AT_ONCE: usize = 14;

/// How often that is done with one set of tables.
const BATCHES_PER_ROUND: u64 = 16;

/// A large table is split and read by many single keys once in this many rounds.
const ROUNDS_PER_READ_OF_MANY: u64 = 20;

/// The percentage of rounds with extreme values, with which arithmetic mostly fails.
const WILD_PERCENT: u32 = 40;

/// The percentage of matching writes that are committed, and whose effect is compared again.
const COMMITTED_PERCENT: u32 = 30;

/// What is to be compared, and for how long.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The seed of all random choices.
    pub seed: u64,
    /// The first round: with it a finding is repeated without what was before it.
    pub first_round: u64,
    /// How long to run.
    pub time: Duration,
    /// How many statements to compare at most.
    pub statements_max: usize,
    /// Connections to each server.
    pub jobs: usize,
    /// Whether only the most harmful differences are investigated.
    pub harmful_only: bool,
    /// PostgreSQL.
    pub theirs: Url,
    /// Quorate.
    pub ours: Url,
}

/// What the workers share; they take turns on one thread.
struct Shared {
    setup: Setup,
    began: Instant,
    next_round: Cell<u64>,
    report: RefCell<Report>,
}

impl Shared {
    fn is_over(&self) -> bool {
        let is_enough = self.report.borrow().statements >= self.setup.statements_max;
        is_enough || self.began.elapsed() >= self.setup.time
    }
}

/// Compares the servers; an error means that one of them cannot be reached.
pub async fn run(setup: Setup) -> io::Result<Report> {
    for url in [&setup.theirs, &setup.ours] {
        let mut session = super::session::Session::new(url, Arc::default());
        for sql in super::more_types::SET_UP {
            // The types may exist from an earlier run.
            session.run(sql).await?;
        }
    }
    let binaries = Arc::new(binaries(&setup.theirs).await?);
    let shared = Shared {
        began: Instant::now(),
        next_round: Cell::new(setup.first_round),
        report: RefCell::new(Report::new(setup.harmful_only)),
        setup,
    };
    let workers = (0..shared.setup.jobs).map(|number| worker(&shared, &binaries, number));
    try_join_all(workers).await?;
    Ok(shared.report.into_inner())
}

async fn worker(shared: &Shared, binaries: &Arc<Binaries>, number: usize) -> io::Result<()> {
    let (theirs, ours) = (&shared.setup.theirs, &shared.setup.ours);
    let pair = Pair::new(theirs, ours, binaries, format!("_{number}"));
    let mut worker = Worker { shared, pair, tables: Vec::new(), is_wild: false };
    while !shared.is_over() {
        let round = shared.next_round.get();
        shared.next_round.set(round + 1);
        worker.round(round).await?;
    }
    worker.drop_tables().await
}

struct Worker<'a> {
    shared: &'a Shared,
    pair: Pair,
    tables: Vec<Table>,
    is_wild: bool,
}

impl Worker<'_> {
    async fn round(&mut self, round: u64) -> io::Result<()> {
        let seed = mixed(self.shared.setup.seed, round);
        self.is_wild = StdRng::seed_from_u64(seed).random_range(0..100) < WILD_PERCENT;
        self.tables = schema::tables(seed, self.is_wild);
        if round.is_multiple_of(ROUNDS_PER_READ_OF_MANY) {
            self.read_many_keys().await?;
        }
        if !self.make_tables().await? {
            return Ok(());
        }
        if round % 2 == 1 {
            // Other plans, the same answers.
            let names = schema::NAMES.map(|name| format!("{name}{}", self.pair.suffix));
            self.pair.ours.run(&format!("ANALYZE {}", names.join(", "))).await?;
        }
        for batch in 0..BATCHES_PER_ROUND {
            if self.shared.is_over() {
                break;
            }
            let mut rng = StdRng::seed_from_u64(mixed(seed, batch));
            let mut cases = Vec::new();
            while cases.len() < CASES_AT_ONCE {
                cases.extend(self.cases(&mut rng));
            }
            let outcomes = self.pair.compare(&cases).await?;
            let mut written = Vec::new();
            for (case, outcome) in cases.into_iter().zip(outcomes) {
                let is_write = case.steps.len() > 1 && !case.steps[0].tables().is_empty();
                // The write is committed with constants, which may mean something else than
                // parameters.
                let is_write = is_write && outcome.verdict == Verdict::Same && !case.has_parameters;
                if is_write && outcome.theirs.error.is_none() {
                    written.push(case.steps[0].clone());
                }
                self.look_at(case, outcome).await?;
            }
            let kept = rng.random_range(0..100) < COMMITTED_PERCENT;
            let write = written.choose(&mut rng).filter(|_| kept);
            if let Some(write) = write
                && !self.commit(write).await?
            {
                break;
            }
        }
        Ok(())
    }

    /// Counts an outcome; a difference that nothing explains is made smaller and becomes an
    /// example.
    async fn look_at(&mut self, case: Case, outcome: Outcome) -> io::Result<()> {
        let is_news = self.shared.report.borrow_mut().count(&case, &outcome);
        if !is_news {
            return Ok(());
        }
        let (case, outcome) = shrink(&mut self.pair, case, outcome).await?;
        if !outcome.verdict.is_difference() {
            return Ok(());
        }
        let found = example(&mut self.pair, &self.tables, case.clone(), outcome.clone()).await?;
        self.shared.report.borrow_mut().add(&case, &outcome, found);
        Ok(())
    }

    /// One statement, often asked in more than one way: all must give PostgreSQL's answer.
    fn cases(&self, rng: &mut StdRng) -> Vec<Case> {
        let mut maker = Maker::new(rng.random(), &self.tables, self.is_wild);
        let steps = match rng.random_range(0..100) {
            0..35 => vec![maker.probe_query().node],
            35..80 => vec![maker.query(2).node],
            80..83 => {
                let setting = SETTINGS.choose(rng).expect("there are settings");
                let set =
                    Node::Tree(Role::Plain, setting, vec![format!("SET LOCAL {setting}").into()]);
                vec![set, maker.probe_query().node]
            }
            _ => {
                let (write, table) = maker.write();
                let read = if rng.random_bool(0.3) {
                    maker.query(1).node
                } else {
                    let table = self.tables.iter().find(|known| known.name == table);
                    table.expect("writes are to tables there are").contents()
                };
                vec![write, read]
            }
        };
        let (mode, has_parameters) = way(rng);
        let case = Case { steps, mode, has_parameters, asks_twins: false };
        let mut cases = Vec::new();
        if rng.random_bool(0.2) {
            cases.push(Case { asks_twins: true, ..case.clone() });
        }
        if rng.random_bool(0.15) {
            let steps = case.steps.iter().map(|step| maker.with_other_values(step)).collect();
            cases.push(Case { steps, ..case.clone() });
            let (mode, has_parameters) = way(rng);
            cases.push(Case { mode, has_parameters, ..case.clone() });
        }
        cases.push(case);
        cases
    }

    /// Reads more single keys than a batch holds, from ranges that have just been split.
    async fn read_many_keys(&mut self) -> io::Result<()> {
        self.drop_tables().await?;
        let name = format!("t{}", self.pair.suffix);
        let create = format!("CREATE TABLE {name} (a int PRIMARY KEY)");
        let fill = format!("INSERT INTO {name} SELECT x FROM generate_series(1, 3000) x");
        let split = format!("ALTER TABLE {name} SPLIT AT VALUES (1000)");
        let keys: Vec<String> = (1..=1500).map(|key| key.to_string()).collect();
        let read = format!("SELECT count(*) FROM {name} WHERE a IN ({})", keys.join(", "));
        self.pair.run(&create).await?;
        self.pair.run(&fill).await?;
        self.pair.ours.run(&split).await?;
        let (theirs, ours) = self.pair.run(&read).await?;
        self.agree(&format!("{create};\n{fill};\n{split};\n{read}"), theirs, ours);
        Ok(())
    }

    /// Makes the tables and their twins; false if the servers do not agree about them.
    async fn make_tables(&mut self) -> io::Result<bool> {
        self.drop_tables().await?;
        let (suffix, twins) = (self.pair.suffix.clone(), self.pair.twin_suffix());
        for table in self.tables.clone() {
            let both = std::iter::once(table.create(&suffix)).chain(table.fill(&suffix));
            for sql in both.chain(table.index(&suffix)) {
                let (theirs, ours) = self.pair.run(&sql).await?;
                if !self.agree(&sql, theirs, ours) {
                    return Ok(false);
                }
            }
            let alone = std::iter::once(table.create(&twins)).chain(table.fill(&twins));
            let alone = alone.chain(table.unique_index(&twins));
            for sql in alone.chain(table.split(&suffix)) {
                self.pair.ours.run(&sql).await?;
            }
        }
        let contents: Vec<Case> =
            self.tables.iter().map(|t| Case::query(query(t.contents()))).collect();
        let twins = contents.iter().map(|case| Case { asks_twins: true, ..case.clone() });
        let cases: Vec<Case> = contents.iter().cloned().chain(twins).collect();
        let outcomes = self.pair.compare(&cases).await?;
        let are_equal = outcomes.iter().all(|outcome| outcome.verdict == Verdict::Same);
        for (case, outcome) in cases.into_iter().zip(outcomes) {
            self.look_at(case, outcome).await?;
        }
        Ok(are_equal)
    }

    /// Notes a difference in a statement that is no case.
    fn agree(&self, sql: &str, theirs: super::answer::Answer, ours: super::answer::Answer) -> bool {
        let case = Case::query(query(sql.replace(&self.pair.suffix, "").into()));
        let mut verdict = judge(&case.steps[0], &theirs, &ours);
        if let Verdict::Free(freedom) = verdict {
            verdict = Verdict::Differs(Kind::Fails, freedom.name.to_owned());
        }
        let agree = verdict == Verdict::Same;
        let outcome = Outcome { step: 0, verdict, theirs, ours };
        let mut report = self.shared.report.borrow_mut();
        if report.count(&case, &outcome) {
            report.add(&case, &outcome, Example::of_statement(&case, &outcome));
        }
        agree
    }

    /// Commits a write, on the twins too, and compares what the tables hold afterwards; false if
    /// they no longer agree.
    async fn commit(&mut self, write: &Node) -> io::Result<bool> {
        let twins = self.pair.twin_suffix();
        let sql = write.write(&self.pair.suffix, Form::Constants).sql;
        self.pair.run(&sql).await?;
        self.pair.ours.run(&write.write(&twins, Form::Constants).sql).await?;
        for asks_twins in [false, true] {
            for table in &self.tables {
                let case = Case { asks_twins, ..Case::query(query(table.contents())) };
                let outcome = self.pair.compare(std::slice::from_ref(&case)).await?.remove(0);
                if outcome.verdict == Verdict::Same {
                    continue;
                }
                let case = Case { steps: vec![write.clone(), case.steps[0].clone()], ..case };
                let mut report = self.shared.report.borrow_mut();
                if report.count(&case, &outcome) {
                    report.add(&case, &outcome, Example::of_statement(&case, &outcome));
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn drop_tables(&mut self) -> io::Result<()> {
        for name in schema::NAMES {
            self.pair.run(&format!("DROP TABLE IF EXISTS {name}{}", self.pair.suffix)).await?;
            let twins = self.pair.twin_suffix();
            self.pair.ours.run(&format!("DROP TABLE IF EXISTS {name}{twins}")).await?;
        }
        Ok(())
    }
}

/// Settings that change answers: they are obeyed, or refused.
const SETTINGS: &[&str] = &[
    "datestyle = 'ISO, DMY'",
    "datestyle = 'German'",
    "intervalstyle = 'iso_8601'",
    "timezone = 'Europe/Berlin'",
    "extra_float_digits = 0",
    "bytea_output = 'escape'",
    "search_path = nowhere",
    "standard_conforming_strings = off",
    "transform_null_equals = on",
    "default_transaction_read_only = on",
    "lc_numeric = 'C'",
    "client_encoding = 'LATIN1'",
    "xmloption = 'document'",
];

/// How a statement travels, and whether its constants are parameters.
fn way(rng: &mut StdRng) -> (Mode, bool) {
    match rng.random_range(0..100) {
        0..60 => (Mode::Simple, false),
        60..70 => (Mode::ExtendedText, false),
        70..80 => (Mode::ExtendedBinary, false),
        80..90 => (Mode::ExtendedText, true),
        _ => (Mode::ExtendedBinary, true),
    }
}

fn query(node: Node) -> Node {
    Node::Tree(Role::Query, "", vec![node])
}

/// One seed out of two.
fn mixed(seed: u64, more: u64) -> u64 {
    let mixed =
        (seed ^ more.wrapping_mul(0x9E37_79B9_7F4A_7C15)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed ^ (mixed >> 31)
}
