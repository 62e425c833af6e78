//! Pieces of a pattern as steps, run over a text for all ways to match at once: linear in the text,
//! whatever the pattern.

use std::sync::Arc;

use super::parse::{Piece, Place};
use super::set::Set;
use crate::error::SqlResult;
use crate::{letters, watchdog};

/// Steps a pattern may have; repetitions count as often as they repeat.
const STEPS_MAX: usize = 100_000;

#[derive(Debug)]
enum Step {
    /// Takes a character.
    One(Arc<Set>),
    /// Goes on at two places.
    Fork(usize, usize),
    At(Place),
    Look {
        inside: Program,
        ahead: bool,
        negated: bool,
    },
    Done,
}

/// Some pieces in a row as steps.
#[derive(Debug)]
pub struct Program {
    steps: Vec<Step>,
}

/// How a run goes on after a match.
enum Next {
    /// Find all other matches too.
    All,
    /// Find only matches that began before this offset.
    Before(usize),
    /// Stop.
    Enough,
}

/// The steps that are to be done next, and where in the text each began: in that order.
struct Threads {
    order: Vec<(usize, usize)>,
    /// Per step the round in which it was added.
    seen: Vec<u32>,
    round: u32,
}

impl Threads {
    fn new(steps: usize) -> Self {
        Self { order: Vec::new(), seen: vec![0; steps], round: 1 }
    }

    fn clear(&mut self) {
        self.order.clear();
        self.round = self.round.wrapping_add(1);
        if self.round == 0 {
            self.seen.fill(0);
            self.round = 1;
        }
    }

    /// Marks a step. Returns whether it was marked already.
    fn mark(&mut self, step: usize) -> bool {
        std::mem::replace(&mut self.seen[step], self.round) == self.round
    }
}

impl Program {
    /// The steps of some alternatives.
    pub fn new(branches: &[Vec<Piece>]) -> SqlResult<Self> {
        let mut program = Self { steps: Vec::new() };
        program.branches(branches)?;
        program.push(Step::Done)?;
        Ok(program)
    }

    /// The steps of a row of pieces.
    pub fn row(pieces: &[Piece]) -> SqlResult<Self> {
        let mut program = Self { steps: Vec::new() };
        program.pieces(pieces)?;
        program.push(Step::Done)?;
        Ok(program)
    }

    /// The number of steps.
    pub fn size(&self) -> usize {
        self.steps.len()
    }

    fn push(&mut self, step: Step) -> SqlResult<usize> {
        if self.steps.len() >= STEPS_MAX {
            return Err(super::parse::invalid("regular expression is too complex"));
        }
        self.steps.push(step);
        Ok(self.steps.len() - 1)
    }

    /// A fork to the next step and to one that is not known yet.
    fn fork(&mut self) -> SqlResult<usize> {
        let at = self.steps.len();
        self.push(Step::Fork(at + 1, at + 1))
    }

    /// Lets a fork lead to the step that comes next.
    fn join(&mut self, fork: usize) {
        let next = self.steps.len();
        if let Step::Fork(_, other) = &mut self.steps[fork] {
            *other = next;
        }
    }

    fn jump(&mut self, to: usize) -> SqlResult<usize> {
        self.push(Step::Fork(to, to))
    }

    fn branches(&mut self, branches: &[Vec<Piece>]) -> SqlResult<()> {
        let Some((last, others)) = branches.split_last() else { return Ok(()) };
        let mut ends = Vec::with_capacity(others.len());
        for branch in others {
            let fork = self.fork()?;
            self.pieces(branch)?;
            ends.push(self.jump(0)?);
            self.join(fork);
        }
        self.pieces(last)?;
        let next = self.steps.len();
        for end in ends {
            self.steps[end] = Step::Fork(next, next);
        }
        Ok(())
    }

    fn pieces(&mut self, pieces: &[Piece]) -> SqlResult<()> {
        watchdog::step();
        for piece in pieces {
            watchdog::step();
            match piece {
                Piece::One(set) => drop(self.push(Step::One(Arc::clone(set)))?),
                Piece::At(place) => drop(self.push(Step::At(*place))?),
                Piece::Look { inside, ahead, negated } => {
                    let (ahead, negated) = (*ahead, *negated);
                    let inside = Self::new(inside)?;
                    self.push(Step::Look { inside, ahead, negated })?;
                }
                Piece::Group(branches, _) => self.branches(branches)?,
                // Any text may be the one that it refers to.
                Piece::Reference { .. } => {
                    self.repeat(&[Piece::One(Arc::new(Set::any(false)))], 0, None)?
                }
                Piece::Repeat { piece, least, most, .. } => {
                    self.repeat(std::slice::from_ref(piece), *least, *most)?;
                }
            }
        }
        Ok(())
    }

    fn repeat(&mut self, piece: &[Piece], least: u32, most: Option<u32>) -> SqlResult<()> {
        for _ in 0..least {
            self.pieces(piece)?;
        }
        let Some(most) = most else {
            let fork = self.fork()?;
            self.pieces(piece)?;
            self.jump(fork)?;
            self.join(fork);
            return Ok(());
        };
        let mut forks = Vec::new();
        for _ in least..most {
            forks.push(self.fork()?);
            self.pieces(piece)?;
        }
        forks.into_iter().for_each(|fork| self.join(fork));
        Ok(())
    }

    /// Adds a step and all steps reachable without consuming a character. Returns whether the end
    /// is reachable.
    fn add(&self, text: &str, at: usize, step: usize, began: usize, to: &mut Threads) -> bool {
        let mut done = false;
        let mut open = vec![step];
        while let Some(step) = open.pop() {
            if to.mark(step) {
                continue;
            }
            match &self.steps[step] {
                Step::One(_) => to.order.push((step, began)),
                Step::Fork(first, second) => open.extend([*second, *first]),
                Step::At(place) if holds(*place, text, at) => open.push(step + 1),
                Step::At(_) => {}
                Step::Look { inside, ahead, negated } => {
                    let found = match ahead {
                        true => inside.shortest(text, at, text.len()).is_some(),
                        false => inside.ends_at(text, at),
                    };
                    if found != *negated {
                        open.push(step + 1);
                    }
                }
                Step::Done => done = true,
            }
        }
        done
    }

    /// Runs over a text from a place on, up to `upto`, and reports matches: where each began and
    /// where it ends. With `anywhere` a match may begin later too.
    fn run(
        &self,
        text: &str,
        (from, upto): (usize, usize),
        anywhere: bool,
        mut tell: impl FnMut(usize, usize) -> Next,
    ) {
        watchdog::progress(self.steps.len());
        let mut now = Threads::new(self.steps.len());
        let mut next = Threads::new(self.steps.len());
        // Matches that began here or later are of no interest.
        let mut limit = if anywhere { usize::MAX } else { from + 1 };
        let mut chars = text[from..upto].chars();
        let mut at = from;
        loop {
            // What begins here comes after all that began before.
            if at < limit && self.add(text, at, 0, at, &mut now) {
                match tell(at, at) {
                    Next::All => {}
                    Next::Before(place) => limit = limit.min(place),
                    Next::Enough => return,
                }
            }
            if now.order.is_empty() && at >= limit.saturating_sub(1) {
                return;
            }
            let Some(c) = chars.next() else { return };
            at += c.len_utf8();
            watchdog::progress(now.order.len());
            next.clear();
            for (step, began) in now.order.iter().filter(|(_, began)| *began < limit) {
                let Step::One(set) = &self.steps[*step] else { continue };
                if set.contains(c) && self.add(text, at, step + 1, *began, &mut next) {
                    match tell(*began, at) {
                        Next::All => {}
                        Next::Before(place) => {
                            limit = limit.min(place);
                            break;
                        }
                        Next::Enough => return,
                    }
                }
            }
            std::mem::swap(&mut now, &mut next);
        }
    }

    /// Where the longest match from a place on ends.
    pub fn longest(&self, text: &str, from: usize, upto: usize) -> Option<usize> {
        let mut longest = None;
        self.run(text, (from, upto), false, |_, end| {
            longest = Some(end);
            Next::All
        });
        longest
    }

    /// Where the shortest match from a place on ends.
    pub fn shortest(&self, text: &str, from: usize, upto: usize) -> Option<usize> {
        let mut shortest = None;
        self.run(text, (from, upto), false, |_, end| {
            shortest = Some(end);
            Next::Enough
        });
        shortest
    }

    /// All places where matches from a place on end, in order.
    pub fn ends(&self, text: &str, from: usize, upto: usize) -> Vec<usize> {
        let mut ends = Vec::new();
        self.run(text, (from, upto), false, |_, end| {
            if ends.last() != Some(&end) {
                ends.push(end);
            }
            Next::All
        });
        ends
    }

    /// Whether the program matches exactly from one offset to another.
    pub fn covers(&self, text: &str, from: usize, to: usize) -> bool {
        self.longest(text, from, to) == Some(to)
    }

    /// Whether some match ends at a place.
    fn ends_at(&self, text: &str, to: usize) -> bool {
        let mut found = false;
        self.run(text, (0, to), true, |_, end| {
            found = end == to;
            if found { Next::Enough } else { Next::All }
        });
        found
    }

    /// Where the first match at or after a place begins.
    pub fn first(&self, text: &str, from: usize) -> Option<usize> {
        let mut first = None;
        self.run(text, (from, text.len()), true, |began, _| {
            first = Some(began);
            Next::Before(began)
        });
        first
    }
}

fn word(c: Option<char>, is_ascii: bool) -> bool {
    c.is_some_and(|c| c == '_' || letters::is_alnum(c) && (!is_ascii || c.is_ascii()))
}

/// Whether a condition holds at a place of a text.
fn holds(place: Place, text: &str, at: usize) -> bool {
    let before = || text[..at].chars().next_back();
    let after = || text[at..].chars().next();
    match place {
        Place::Begin(lines) => at == 0 || (lines && before() == Some('\n')),
        Place::End(lines) => at == text.len() || (lines && after() == Some('\n')),
        Place::WordBegin(ascii) => !word(before(), ascii) && word(after(), ascii),
        Place::WordEnd(ascii) => word(before(), ascii) && !word(after(), ascii),
        Place::WordEdge(ascii) => word(before(), ascii) != word(after(), ascii),
        Place::NoWordEdge(ascii) => word(before(), ascii) == word(after(), ascii),
    }
}
