//! Groups differences by their cause as far as it can be determined, and prints them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::answer::shortened;
use super::example::Example;
use super::pair::{Case, Outcome};
use super::tree::Node;
use super::verdict::{ERROR_OR_ROWS, Kind, Verdict};

/// How many differences with the same error are shrunk: the first may be a long one.
const EXAMPLES_MAX: usize = 3;

/// One in this many differences that a known one explains is investigated anyway.
const DOUBTED_EACH: usize = 12;

/// Differences of one cause.
struct Group {
    count: usize,
    shrunk: usize,
    example: Example,
}

/// The key that distinguishes causes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    kind: Kind,
    text: String,
    labels: Vec<&'static str>,
}

/// What a run has found.
#[derive(Default)]
pub struct Report {
    /// Statements compared.
    pub statements: usize,
    harmful_only: bool,
    others: usize,
    groups: BTreeMap<Key, Group>,
    refusals: BTreeMap<String, (usize, String)>,
    freedoms: BTreeMap<&'static str, usize>,
}

impl Report {
    /// An empty report; all differences are looked into, or only what harms most.
    pub fn new(harmful_only: bool) -> Report {
        Report { harmful_only, ..Report::default() }
    }

    /// Counts the outcome of a case. Returns true if the case should be shrunk and added as an
    /// example.
    pub fn count(&mut self, case: &Case, outcome: &Outcome) -> bool {
        self.statements += case.steps.len();
        match &outcome.verdict {
            Verdict::Same => false,
            Verdict::Refused(why) => {
                let sql = || outcome_sql(case, outcome);
                let entry = self.refusals.entry(why.clone()).or_insert_with(|| (0, sql()));
                entry.0 += 1;
                false
            }
            Verdict::Free(freedom) => {
                let count = self.freedoms.entry(freedom.name).or_default();
                *count += 1;
                // Made smaller it may turn out to be a difference.
                **freedom == ERROR_OR_ROWS && *count % DOUBTED_EACH == 1 && !self.harmful_only
            }
            Verdict::Differs(kind, _) if self.harmful_only && *kind > Kind::Internal => {
                self.others += 1;
                false
            }
            Verdict::Differs(kind, text) => self.is_news(*kind, text, case),
        }
    }

    /// Whether no known group explains a difference; if one does, it is counted there.
    fn is_news(&mut self, kind: Kind, text: &str, case: &Case) -> bool {
        let labels = labels(case);
        let is_named = named_by_text(kind, text);
        let explains = |key: &Key| {
            let is_it = key.kind == kind && key.text == text;
            // What fails here for a known reason may fail there for another: ours is the same.
            let is_ours = kind == Kind::Codes && ours(&key.text) == ours(text);
            (is_it || is_ours)
                && (is_named || !key.labels.is_empty())
                && key.labels.iter().all(|label| labels.contains(label))
        };
        let Some((_, group)) = self.groups.iter_mut().find(|(key, _)| explains(key)) else {
            return true;
        };
        group.count += 1;
        if is_named {
            return group.shrunk < EXAMPLES_MAX;
        }
        group.count % DOUBTED_EACH == 0
    }

    /// Adds a difference that was made smaller.
    pub fn add(&mut self, case: &Case, outcome: &Outcome, example: Example) {
        let Verdict::Differs(kind, text) = &outcome.verdict else {
            return;
        };
        let labels = if named_by_text(*kind, text) { Vec::new() } else { labels(case) };
        let key = Key { kind: *kind, text: text.clone(), labels };
        match self.groups.get_mut(&key) {
            None => {
                self.groups.insert(key, Group { count: 1, shrunk: 1, example });
            }
            Some(group) => {
                group.shrunk += 1;
                if example.size() < group.example.size() {
                    group.example = example;
                }
            }
        }
    }

    /// How many differences there are, and of how many causes.
    pub fn differences(&self) -> (usize, usize) {
        let known: usize = self.groups.values().map(|group| group.count).sum();
        (known + self.others, self.groups.len())
    }

    /// How many differences there are of these kinds.
    pub fn count_of(&self, kinds: &[Kind]) -> usize {
        let groups = self.groups.iter().filter(|(key, _)| kinds.contains(&key.kind));
        groups.map(|(_, group)| group.count).sum()
    }

    /// One line.
    pub fn summary(&self) -> String {
        let (count, kinds) = self.differences();
        let refused: usize = self.refusals.values().map(|(count, _)| count).sum();
        let free: usize = self.freedoms.values().sum();
        format!(
            "{} statements: {count} differ ({kinds} kinds), {refused} refused with 0A000, \
             {free} in what PostgreSQL leaves open",
            self.statements
        )
    }

    /// A line for each kind, the most harmful first.
    pub fn overview(&self) -> String {
        let mut text = String::new();
        for (key, group) in self.sorted() {
            let (theirs, ours) = group.example.answers();
            let sql = shortened(&format!("{}{}", group.example.sql(), group.example.way()));
            writeln!(text, "{:>6} × {:?} {}", group.count, key.kind, key.text)
                .and_then(|()| writeln!(text, "         {sql}"))
                .and_then(|()| writeln!(text, "         PostgreSQL: {}", theirs.summary()))
                .and_then(|()| writeln!(text, "         Quorate:    {}", ours.summary()))
                .expect("writing to a string works");
        }
        text
    }

    /// The scripts of all kinds.
    pub fn scripts(&self) -> String {
        let script = |(key, group): (&Key, &Group)| {
            let title = format!("-- {} × {:?} {}", group.count, key.kind, key.text);
            format!("{}\n{}\n", title.trim_end(), group.example.script())
        };
        self.sorted().into_iter().map(script).collect()
    }

    /// What was refused, and what PostgreSQL leaves open, with counts.
    pub fn refusals(&self) -> String {
        let mut refusals: Vec<_> = self.refusals.iter().collect();
        refusals.sort_by_key(|(_, (count, _))| std::cmp::Reverse(*count));
        let refusals = refusals.into_iter().map(|(why, (count, sql))| {
            format!("{count:>6} × refused: {why}\n         {}\n", shortened(sql))
        });
        let free = self.freedoms.iter().map(|(name, count)| format!("{count:>6} × free: {name}\n"));
        refusals.chain(free).collect()
    }

    fn sorted(&self) -> Vec<(&Key, &Group)> {
        let mut groups: Vec<_> = self.groups.iter().collect();
        groups.sort_by_key(|(key, group)| (key.kind, std::cmp::Reverse(group.count)));
        groups
    }
}

fn outcome_sql(case: &Case, outcome: &Outcome) -> String {
    case.steps.get(outcome.step).map(Node::sql).unwrap_or_default()
}

/// Whether the answers reveal the cause, so that it need not be guessed from the statement.
fn named_by_text(kind: Kind, text: &str) -> bool {
    !matches!(kind, Kind::Rows | Kind::Types) && !text.is_empty()
}

/// Our part of "theirs → ours".
fn ours(text: &str) -> &str {
    text.split_once(" → ").map_or(text, |(_, ours)| ours)
}

fn labels(case: &Case) -> Vec<&'static str> {
    let mut labels: Vec<&str> = case.steps.iter().flat_map(|step| step.labels(true)).collect();
    labels.sort_unstable();
    labels.dedup();
    labels
}
