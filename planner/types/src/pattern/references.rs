//! Matches patterns with back references, by trying the ways in which their parts can end. That may
//! take exponential time, and stack for each part that has matched, so each step reports to the
//! watchdog.

use super::tree::{Groups, Kind, Node};
use crate::{letters, watchdog};

/// Takes the end of a part with the groups so far. Returns whether the search is over.
type Then<'a> = &'a mut dyn FnMut(usize, &mut Groups) -> bool;

/// The length of the start of `rest` that repeats a text.
fn repeated(wanted: &str, rest: &str, ignores_case: bool) -> Option<usize> {
    watchdog::progress(wanted.len());
    let mut rest = rest.chars();
    wanted.chars().try_fold(0, |length, c| {
        let same = |other: &char| {
            *other == c || ignores_case && letters::lower(*other) == letters::lower(c)
        };
        Some(length + rest.next().filter(same)?.len_utf8())
    })
}

impl Node {
    /// The groups of the best match that begins at a place.
    pub fn best_match(&self, text: &str, begin: usize, count: usize) -> Option<Groups> {
        let mut best: Option<(usize, Groups)> = None;
        self.walk(text, begin, &mut vec![None; count + 1], &mut |end, groups| {
            if best.as_ref().is_none_or(|best| if self.short { end < best.0 } else { end > best.0 })
            {
                best = Some((end, groups.clone()));
            }
            end == if self.short { begin } else { text.len() }
        });
        let (end, mut groups) = best?;
        groups[0] = Some((begin, end));
        Some(groups)
    }

    /// Calls `then` for each way to match from a place, in the order of preference.
    fn walk(&self, text: &str, from: usize, groups: &mut Groups, then: Then<'_>) -> bool {
        watchdog::deeper(|| self.walk_here(text, from, groups, then))
    }

    fn walk_here(&self, text: &str, from: usize, groups: &mut Groups, then: Then<'_>) -> bool {
        let then = &mut |end: usize, groups: &mut Groups| {
            let before =
                Vec::from_iter(self.groups.iter().map(|n| groups[*n].replace((from, end))));
            let is_over = watchdog::deeper(|| then(end, groups));
            self.groups.iter().zip(before).for_each(|(number, before)| groups[*number] = before);
            is_over
        };
        match &self.kind {
            Kind::Plain => {
                let mut ends = self.program.ends(text, from, text.len()).into_iter();
                match self.short {
                    true => ends.any(|end| then(end, groups)),
                    false => ends.rev().any(|end| then(end, groups)),
                }
            }
            Kind::Reference { group, ignores_case } => groups[*group]
                .and_then(|(begin, end)| repeated(&text[begin..end], &text[from..], *ignores_case))
                .is_some_and(|length| then(from + length, groups)),
            Kind::Pair(first, second) => first.walk(text, from, groups, &mut |middle, groups| {
                second.walk(text, middle, groups, then)
            }),
            Kind::Either(branches) => branches.iter().any(|one| one.walk(text, from, groups, then)),
            Kind::Many(..) => self.walk_again(text, (from, 0), groups, then),
        }
    }

    /// Like [`Self::walk`], for a repetition that has matched so many times.
    fn walk_again(
        &self,
        text: &str,
        (from, times): (usize, u32),
        groups: &mut Groups,
        then: Then<'_>,
    ) -> bool {
        let Kind::Many(each, least, most) = &self.kind else { return false };
        let may_end = times >= *least;
        if may_end && self.short && then(from, groups) {
            return true;
        }
        let mut again = |end: usize, groups: &mut Groups| match end == from && may_end {
            true => times == 0 && then(end, groups),
            false => self.walk_again(text, (end, times + 1), groups, then),
        };
        most.is_none_or(|most| times < most) && each.walk(text, from, groups, &mut again)
            || may_end && !self.short && then(from, groups)
    }
}
