//! The two servers, and a case: statements that both are asked, and how.

use std::io;
use std::sync::Arc;

use super::answer::Answer;
use super::session::{Ask, Binaries, Session};
use super::tree::{Form, Node};
use super::verdict::{Verdict, judge};
use crate::wire::{Mode, Url};

/// Statements that both servers are asked.
#[derive(Clone, Debug)]
pub struct Case {
    /// One query, or the statements of a transaction that is rolled back.
    pub steps: Vec<Node>,
    /// The protocol and format in which they are sent.
    pub mode: Mode,
    /// Whether constants travel as parameters.
    pub has_parameters: bool,
    /// Whether Quorate is asked about the twins of its tables, which have one range each and no
    /// secondary index.
    pub asks_twins: bool,
}

/// The result of a case: the first difference, or else the outcome of the last step.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The index of that step.
    pub step: usize,
    /// Whether the answers differ.
    pub verdict: Verdict,
    /// PostgreSQL's answer.
    pub theirs: Answer,
    /// Ours.
    pub ours: Answer,
}

impl Case {
    /// A query through the simple protocol.
    pub fn query(node: Node) -> Case {
        Case { steps: vec![node], mode: Mode::Simple, has_parameters: false, asks_twins: false }
    }

    /// A write and what is read after it, in a transaction that is rolled back.
    pub fn is_transaction(&self) -> bool {
        self.steps.len() > 1 || !matches!(&self.steps[0], Node::Tree(super::tree::Role::Query, ..))
    }

    /// The SQL of all steps, for a reader.
    pub fn sql(&self) -> String {
        self.steps.iter().map(Node::sql).collect::<Vec<_>>().join("; ")
    }

    fn asks(&self, suffix: &str) -> Vec<Ask> {
        let form = if self.has_parameters { Form::Parameters } else { Form::Constants };
        let steps = self.steps.iter().map(|step| {
            let written = step.write(suffix, form);
            Ask { sql: written.sql, values: written.values, mode: self.mode }
        });
        if !self.is_transaction() {
            return steps.collect();
        }
        let begin = std::iter::once(Ask::simple("BEGIN"));
        begin.chain(steps).chain([Ask::simple("ROLLBACK")]).collect()
    }
}

/// A connection to each server.
pub struct Pair {
    /// PostgreSQL.
    pub theirs: Session,
    /// Quorate.
    pub ours: Session,
    /// A suffix that makes this worker's table names unique.
    pub suffix: String,
}

impl Pair {
    /// Sessions with both, for tables with that suffix.
    pub fn new(theirs: &Url, ours: &Url, binaries: &Arc<Binaries>, suffix: String) -> Pair {
        Pair {
            theirs: Session::new(theirs, binaries.clone()),
            ours: Session::new(ours, binaries.clone()),
            suffix,
        }
    }

    /// The suffix of the twins of Quorate's tables.
    pub fn twin_suffix(&self) -> String {
        format!("{}n", self.suffix)
    }

    /// Asks both servers all cases, and judges the answers.
    pub async fn compare(&mut self, cases: &[Case]) -> io::Result<Vec<Outcome>> {
        let twins = self.twin_suffix();
        let theirs: Vec<Vec<Ask>> = cases.iter().map(|case| case.asks(&self.suffix)).collect();
        let ours: Vec<Vec<Ask>> = cases
            .iter()
            .map(|case| case.asks(if case.asks_twins { &twins } else { &self.suffix }))
            .collect();
        let (theirs, ours) = tokio::join!(self.theirs.ask(&theirs), self.ours.ask(&ours));
        let tidied = |groups: Vec<Vec<Answer>>| {
            let group = |group: Vec<Answer>| {
                group.into_iter().map(|answer| answer.without(&[&twins, &self.suffix])).collect()
            };
            groups.into_iter().map(group).collect::<Vec<Vec<Answer>>>()
        };
        let answers = tidied(theirs?).into_iter().zip(tidied(ours?));
        Ok(cases
            .iter()
            .zip(answers)
            .map(|(case, (theirs, ours))| judge_case(case, theirs, ours))
            .collect())
    }

    /// Runs a statement on both that is not part of a case.
    pub async fn run(&mut self, sql: &str) -> io::Result<(Answer, Answer)> {
        let (theirs, ours) = tokio::join!(self.theirs.run(sql), self.ours.run(sql));
        Ok((theirs?, ours?))
    }
}

fn judge_case(case: &Case, theirs: Vec<Answer>, ours: Vec<Answer>) -> Outcome {
    let skipped = usize::from(case.is_transaction());
    let answers = theirs.into_iter().zip(ours).skip(skipped).take(case.steps.len());
    let mut last = None;
    for (step, (theirs, ours)) in answers.enumerate() {
        let verdict = judge(&case.steps[step], &theirs, &ours);
        let verdict = super::verdict::after(&case.steps[..step], verdict, &theirs, &ours);
        let is_over = verdict != Verdict::Same;
        last = Some(Outcome { step, verdict, theirs, ours });
        if is_over {
            // Later steps would differ only as a consequence.
            break;
        }
    }
    last.expect("a case has a step")
}
