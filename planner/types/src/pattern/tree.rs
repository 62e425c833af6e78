//! Which part of a match belongs to which group.
//!
//! The whole match is as long, or as short, as the pattern prefers; then each part takes as much,
//! or as little, as it prefers and the parts after it allow. Section 9.7.3.5 of PostgreSQL's manual
//! has the rules. Alternatives are tried in their order.

use std::collections::HashSet;

use super::parse::Piece;
use super::program::Program;
use crate::error::SqlResult;
use crate::watchdog;

/// The greediness of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Wish {
    /// Whether the part prefers the shortest match; `None`: it has no preference.
    short: Option<bool>,
    /// Whether inner parts have different preferences.
    mixed: bool,
    /// Whether parts within capture.
    captures: bool,
}

impl Wish {
    /// Combines two consecutive parts. The first one's preference wins.
    fn and(self, other: Self) -> Self {
        let differ = matches!((self.short, other.short), (Some(a), Some(b)) if a != b);
        Self {
            short: self.short.or(other.short),
            mixed: self.mixed || other.mixed || differ,
            captures: self.captures || other.captures,
        }
    }

    /// Whether the division of the match among inner parts is irrelevant.
    fn is_plain(self) -> bool {
        !self.mixed && !self.captures
    }
}

fn wish_of(piece: &Piece) -> Wish {
    match piece {
        Piece::One(_) | Piece::At(_) | Piece::Look { .. } => Wish::default(),
        Piece::Reference { .. } => Wish { captures: true, ..Wish::default() },
        Piece::Group(branches, number) => {
            let inside = wish_of_branches(branches);
            Wish { captures: inside.captures || number.is_some(), ..inside }
        }
        Piece::Repeat { piece, short, .. } => {
            Wish { short: *short, ..Wish::default() }.and(wish_of(piece))
        }
    }
}

fn wish_of_branches(branches: &[Vec<Piece>]) -> Wish {
    let row = |pieces: &Vec<Piece>| pieces.iter().map(wish_of).fold(Wish::default(), Wish::and);
    match branches {
        [one] => row(one),
        // An alternation is always greedy.
        many => {
            let long = Wish { short: Some(false), ..Wish::default() };
            many.iter().map(row).fold(long, Wish::and)
        }
    }
}

/// Whether a pattern as a whole is non-greedy.
pub fn is_short(branches: &[Vec<Piece>]) -> bool {
    wish_of_branches(branches).short == Some(true)
}

/// A part of a pattern that has groups within.
#[derive(Debug)]
pub struct Node {
    pub(super) program: Program,
    pub(super) short: bool,
    /// The groups that are this part.
    pub(super) groups: Vec<usize>,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// Without groups.
    Plain,
    /// One part after another.
    Pair(Box<Node>, Box<Node>),
    Either(Vec<Node>),
    /// A part at least and at most so often. Without back references the least is 0.
    Many(Box<Node>, u32, Option<u32>),
    Reference {
        group: usize,
        ignores_case: bool,
    },
}

/// The places between which each group matched.
pub type Groups = Vec<Option<(usize, usize)>>;

impl Node {
    /// The parts of a pattern.
    pub fn new(branches: &[Vec<Piece>]) -> SqlResult<Self> {
        if let [one] = branches {
            return Self::row(one);
        }
        let wish = wish_of_branches(branches);
        let kind = match wish.is_plain() {
            true => Kind::Plain,
            false => Kind::Either(branches.iter().map(|b| Self::row(b)).collect::<SqlResult<_>>()?),
        };
        Self::made(Program::new(branches)?, wish, kind)
    }

    fn made(program: Program, wish: Wish, kind: Kind) -> SqlResult<Self> {
        Ok(Self { program, short: wish.short == Some(true), groups: Vec::new(), kind })
    }

    /// A row of pieces: those that have the same preference and have no groups stay together.
    fn row(pieces: &[Piece]) -> SqlResult<Self> {
        let mut together = Wish::default();
        let mut count = 0;
        for piece in pieces {
            let with = together.and(wish_of(piece));
            if !with.is_plain() {
                break;
            }
            together = with;
            count += 1;
        }
        let (plain, rest) = pieces.split_at(count);
        let Some((first, others)) = rest.split_first() else {
            return Self::made(Program::row(pieces)?, together, Kind::Plain);
        };
        let (mut node, mut wish) = (Self::piece(first)?, wish_of(first));
        if !others.is_empty() {
            let others_node = watchdog::deeper(|| Self::row(others))?;
            wish = others.iter().map(wish_of).fold(wish, Wish::and);
            let kind = Kind::Pair(Box::new(node), Box::new(others_node));
            node = Self::made(Program::row(rest)?, wish, kind)?;
        }
        if plain.is_empty() {
            return Ok(node);
        }
        let before = Self::made(Program::row(plain)?, together, Kind::Plain)?;
        let kind = Kind::Pair(Box::new(before), Box::new(node));
        Self::made(Program::row(pieces)?, together.and(wish), kind)
    }

    fn piece(piece: &Piece) -> SqlResult<Self> {
        let wish = wish_of(piece);
        let program = || Program::row(std::slice::from_ref(piece));
        match piece {
            Piece::Group(branches, number) => {
                let mut node = Self::new(branches)?;
                node.groups.extend(number);
                Ok(node)
            }
            Piece::Repeat { piece: inner, least, most, short } if wish.captures => {
                let inner_wish = wish_of(inner);
                let once = (*least, *most) == (1, Some(1));
                if once && (short.is_none() || inner_wish.short.is_none() || wish == inner_wish) {
                    return Self::piece(inner);
                }
                let each = Box::new(Self::piece(inner)?);
                let Some(before) = least.checked_sub(1).filter(|_| !inner.refers()) else {
                    return Self::made(program()?, wish, Kind::Many(each, *least, *most));
                };
                // What a group matched is what it matched the last time.
                let before = Piece::Repeat {
                    piece: inner.clone(),
                    least: before,
                    most: most.map(|most| most - 1),
                    short: *short,
                };
                let others = Program::row(std::slice::from_ref(&before))?;
                let others = Box::new(Self::made(others, wish, Kind::Plain)?);
                Self::made(program()?, wish, Kind::Pair(others, each))
            }
            &Piece::Reference { group, ignores_case } => {
                Self::made(program()?, wish, Kind::Reference { group, ignores_case })
            }
            _ => Self::made(program()?, wish, Kind::Plain),
        }
    }

    /// Finds the groups of a match that goes from one place to another.
    pub fn divide(&self, text: &str, (from, to): (usize, usize), groups: &mut Groups) {
        for number in &self.groups {
            if let Some(group) = groups.get_mut(*number) {
                *group = Some((from, to));
            }
        }
        match &self.kind {
            Kind::Plain | Kind::Reference { .. } => {}
            Kind::Pair(first, second) => {
                let fits = |end: &usize| second.program.covers(text, *end, to);
                let ends = first.program.ends(text, from, to);
                let middle = match first.short {
                    true => ends.into_iter().find(fits),
                    false => ends.into_iter().rev().find(fits),
                };
                if let Some(middle) = middle {
                    first.divide(text, (from, middle), groups);
                    watchdog::deeper(|| second.divide(text, (middle, to), groups));
                }
            }
            Kind::Either(branches) => {
                if let Some(branch) = branches.iter().find(|b| b.program.covers(text, from, to)) {
                    branch.divide(text, (from, to), groups);
                }
            }
            Kind::Many(each, _, most) => {
                if let Some(last) = each.last_time(text, (from, to), *most) {
                    each.divide(text, last, groups);
                }
            }
        }
    }

    /// Where the last repetition begins and ends if repetitions fill a place; none is empty unless
    /// the place is.
    fn last_time(
        &self,
        text: &str,
        (from, to): (usize, usize),
        most: Option<u32>,
    ) -> Option<(usize, usize)> {
        if from == to {
            // Match once if possible; a non-greedy part prefers not to match at all.
            let once = !self.short && self.program.covers(text, from, to);
            return once.then_some((from, to));
        }
        // Ends that are still to be tried, the next one last, for every repetition.
        let ends = |from: usize| {
            let mut ends = self.program.ends(text, from, to);
            ends.retain(|end| *end > from);
            if self.short {
                ends.reverse();
            }
            ends
        };
        let most = most.map_or(usize::MAX, |most| most as usize);
        let mut open = vec![(from, ends(from))];
        let mut failed = HashSet::new();
        while let Some((begin, left)) = open.last_mut() {
            let begin = *begin;
            let Some(end) = left.pop() else {
                failed.insert((begin, if most == usize::MAX { 0 } else { open.len() }));
                open.pop();
                continue;
            };
            if end == to {
                return Some((begin, end));
            }
            let depth = if most == usize::MAX { 0 } else { open.len() + 1 };
            if open.len() < most && !failed.contains(&(end, depth)) {
                open.push((end, ends(end)));
            }
        }
        None
    }
}
