//! Regular expressions with PostgreSQL's semantics.
//!
//! `parse` parses a pattern, `program` runs it over a text, and `tree` finds what its groups
//! matched. Where the semantics agree, the `regex` crate first determines whether and where a match
//! begins. That crate is not used for the length or the groups of a match, where its rules differ.

mod parse;
mod program;
mod references;
mod set;
mod tree;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::Arc;

pub use parse::Options;
use parse::{Piece, Place};
use program::Program;
use set::Set;
pub use tree::Groups;
use tree::Node;

use crate::error::SqlResult;
use crate::watchdog::Reported as _;
use crate::{allocator, watchdog};

/// What begins a pattern in which only the characters of ASCII have classes and cases. Unicode
/// reserves its last character for such uses.
pub const ASCII_DIRECTOR: &str = "***\u{FFFF}";

/// Whether a pattern may match other texts after the [`ASCII_DIRECTOR`].
pub fn depends_on_letters(pattern: &str) -> bool {
    let is_class = |rest: &str| rest.starts_with(|c: char| c.is_alphanumeric() && c != 'd');
    !pattern.is_ascii() || pattern.contains("[:") || pattern.split('\\').skip(1).any(is_class)
}

/// Patterns that a thread keeps.
const KEPT_MAX: usize = 32;

/// Bytes that those patterns may hold, apart from the last one used.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// The longest text that the crate `regex` compiles, and the multiple of it that this takes.
const FAST_TEXT_BYTES_MAX: usize = 512 << 10;
const FAST_COMPILING_FACTOR: usize = 32;

/// Nothing stops a search of the crate `regex`, whose time is at most the product of the pattern's
/// steps and the text's bytes. The crate gets short patterns, and others up to this product.
const FAST_STEPS_MAX: usize = 256;
const FAST_WORK_MAX: usize = 1 << 24;

/// Bytes of memory that a pattern may take in the crate `regex`.
const FAST_BYTES_MAX: usize = 4 << 20;

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern {
    whole: Program,
    short: bool,
    /// The tree that finds the groups, if there are any.
    tree: Option<Node>,
    groups: usize,
    /// Whether it has back references, which only the tree can match.
    refers: bool,
    /// The pattern compiled by the `regex` crate, to find whether and where a match begins.
    fast: Option<regex::Regex>,
    /// The memory that the pattern holds.
    bytes: usize,
}

type Kept = VecDeque<(String, Options, Arc<Pattern>)>;

thread_local! {
    static KEPT: RefCell<Kept> = const { RefCell::new(VecDeque::new()) };
}

impl Pattern {
    /// Compiles a pattern, or returns it from the thread's cache.
    pub fn of(text: &str, options: Options) -> SqlResult<Arc<Self>> {
        KEPT.with_borrow_mut(|kept| {
            let known = kept.iter().position(|(t, o, _)| t == text && *o == options);
            let entry = match known.and_then(|at| kept.remove(at)) {
                Some(entry) => entry,
                None => (text.to_owned(), options, Arc::new(Self::new(text, options)?)),
            };
            let pattern = Arc::clone(&entry.2);
            kept.push_front(entry);
            if known.is_none() {
                let mut bytes = 0;
                let fits = kept.iter().skip(1).take(KEPT_MAX - 1).take_while(|(text, _, older)| {
                    bytes += text.len() + older.bytes;
                    bytes <= KEPT_BYTES_MAX
                });
                let count = 1 + fits.count();
                kept.truncate(count);
            }
            Ok(pattern)
        })
    }

    fn new(text: &str, options: Options) -> SqlResult<Self> {
        let parsed = parse::parse(text, options)?;
        let balance_before = allocator::balance();
        let whole = Program::new(&parsed.branches)?;
        let tree = (parsed.groups > 0).then(|| Node::new(&parsed.branches)).transpose()?;
        let fast = compile_fast(&parsed.branches);
        Ok(Self {
            whole,
            short: tree::is_short(&parsed.branches),
            tree,
            groups: parsed.groups,
            refers: parsed.branches.iter().flatten().any(Piece::refers),
            fast,
            bytes: allocator::balance().wrapping_sub(balance_before).unsigned_abs(),
        })
    }

    fn fast_for(&self, text: &str) -> Option<&regex::Regex> {
        let steps = self.whole.size();
        let is_quick = steps <= FAST_STEPS_MAX || steps.saturating_mul(text.len()) <= FAST_WORK_MAX;
        self.fast.as_ref().filter(|_| is_quick)
    }

    /// How many groups capture.
    pub fn groups(&self) -> usize {
        self.groups
    }

    /// Whether there is a match anywhere.
    pub fn is_match(&self, text: &str) -> bool {
        match self.fast_for(text) {
            Some(fast) => fast.is_match(text),
            None if self.refers => self.find(text, 0).is_some(),
            None => self.whole.first(text, 0).is_some(),
        }
    }

    /// The first match at or after an offset: its start and end, then those of each group.
    pub fn find(&self, text: &str, from: usize) -> Option<Groups> {
        let begin = match self.fast_for(text) {
            Some(fast) => fast.find_at(text, from)?.start(),
            None => self.whole.first(text, from)?,
        };
        if let Some(tree) = self.tree.as_ref().filter(|_| self.refers) {
            let mut places = (begin..=text.len()).filter(|place| text.is_char_boundary(*place));
            return places.find_map(|begin| tree.best_match(text, begin, self.groups));
        }
        let end = match self.short {
            true => self.whole.shortest(text, begin, text.len())?,
            false => self.whole.longest(text, begin, text.len())?,
        };
        let mut groups = vec![None; self.groups + 1];
        if let Some(tree) = &self.tree {
            tree.divide(text, (begin, end), &mut groups);
        }
        groups[0] = Some((begin, end));
        Some(groups)
    }
}

fn compile_fast(branches: &[Vec<Piece>]) -> Option<regex::Regex> {
    let mut text = String::new();
    write_branches(branches, &mut text).then_some(())?;
    watchdog::reserve(FAST_BYTES_MAX + text.len() * FAST_COMPILING_FACTOR);
    regex::RegexBuilder::new(&text).size_limit(FAST_BYTES_MAX).build().ok()
}

/// Writes alternatives in the syntax of the `regex` crate. Returns whether that is possible.
fn write_branches(branches: &[Vec<Piece>], out: &mut String) -> bool {
    branches.iter().enumerate().all(|(i, branch)| {
        if i > 0 {
            out.push('|');
        }
        branch
            .iter()
            .reported()
            .all(|piece| write_piece(piece, out) && out.len() <= FAST_TEXT_BYTES_MAX)
    })
}

fn write_piece(piece: &Piece, out: &mut String) -> bool {
    match piece {
        Piece::One(set) => write_set(set, out),
        Piece::At(Place::Begin(lines)) => out.push_str(if *lines { "(?m:^)" } else { r"\A" }),
        Piece::At(Place::End(lines)) => out.push_str(if *lines { "(?m:$)" } else { r"\z" }),
        // The `regex` crate defines words differently and has no look-around.
        Piece::At(_) | Piece::Look { .. } | Piece::Reference { .. } => return false,
        Piece::Group(branches, _) => {
            out.push_str("(?:");
            let done = write_branches(branches, out);
            out.push(')');
            return done;
        }
        Piece::Repeat { piece, least, most, .. } => {
            out.push_str("(?:");
            let done = write_piece(piece, out);
            let most = most.map(|most| most.to_string()).unwrap_or_default();
            write!(out, "){{{least},{most}}}").expect("a string takes everything");
            return done;
        }
    }
    true
}

fn write_set(set: &Set, out: &mut String) {
    // The `regex` crate rejects surrogates.
    let halves = 0xD800..=0xDFFF;
    out.push('[');
    let mut empty = true;
    for (first, last) in set.ranges() {
        let parts = [(*first, (*last).min(0xD7FF)), ((*first).max(0xE000), (*last).min(0x10_FFFF))];
        for (first, last) in parts.into_iter().filter(|(first, last)| first <= last) {
            debug_assert!(!halves.contains(&first));
            write!(out, r"\x{{{first:X}}}-\x{{{last:X}}}").expect("a string takes everything");
            empty = false;
        }
    }
    // A set of nothing.
    out.push_str(if empty { r"^\x{0}-\x{10FFFF}]" } else { "]" });
}

#[cfg(test)]
mod tests;
