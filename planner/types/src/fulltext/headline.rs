//! Excerpts of a text in which the words of a query are marked. They are chosen as in
//! PostgreSQL 15.

use std::ops::RangeInclusive;

use super::config::Analyzer;
use super::dictionary::Verdict;
use super::query::{Look, Node, Operand, Query};
use super::words::Kind;
use super::{LEXEME_BYTES_MAX, POSITION_MAX};
use crate::watchdog;

/// The options of `ts_headline`.
#[derive(Debug, Clone)]
pub struct Options {
    /// `MinWords`
    pub words_min: i64,
    /// `MaxWords`
    pub words_max: i64,
    /// `ShortWord`: an excerpt does not end with a word of at most so many bytes.
    pub short_word: i64,
    /// `MaxFragments`; 0 for one excerpt that has the whole query.
    pub fragments_max: i64,
    /// `HighlightAll`
    pub is_whole: bool,
    /// `StartSel`
    pub start: String,
    /// `StopSel`
    pub stop: String,
    /// `FragmentDelimiter`
    pub delimiter: String,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            words_min: 15,
            words_max: 35,
            short_word: 3,
            fragments_max: 0,
            is_whole: false,
            start: String::from("<b>"),
            stop: String::from("</b>"),
            delimiter: String::from(" ... "),
        }
    }
}

/// A token, or what is between two.
struct Piece<'t> {
    text: &'t str,
    kind: Option<Kind>,
    /// The lexeme and its position, if the query has it.
    found: Option<(String, u16)>,
    is_shown: bool,
}

impl Piece<'_> {
    fn is_tag(&self) -> bool {
        self.kind == Some(Kind::Markup) && self.text.starts_with('<')
    }

    /// Whether the next pieces repeat the text in parts.
    fn has_parts(&self) -> bool {
        use Kind::{AsciiCompound, Compound, NumCompound, Url};
        matches!(self.kind, Some(Url | AsciiCompound | Compound | NumCompound))
    }

    /// 1 for a word, otherwise 0.
    fn words(&self) -> i64 {
        i64::from(self.kind.is_some() && !self.is_tag() && !self.has_parts())
    }

    /// 1 for a word of the query, otherwise 0.
    fn hits(&self) -> i64 {
        i64::from(self.found.is_some())
    }
}

fn is_meant(operand: &Operand, lexeme: &str) -> bool {
    if operand.prefix { lexeme.starts_with(&operand.lexeme) } else { lexeme == operand.lexeme }
}

/// All of a text in pieces.
fn pieces<'t>(analyzer: &Analyzer, text: &'t str, query: &Query) -> Vec<Piece<'t>> {
    let mut operands = Vec::new();
    query.0.iter().for_each(|node| node.operands(&mut |operand| operands.push(operand)));
    let blank = |text| Piece { text, kind: None, found: None, is_shown: false };
    let mut all = Vec::new();
    let mut end = 0;
    let mut position = 0;
    for token in analyzer.tokens(text) {
        watchdog::progress(size_of_val(&operands[..]));
        let start = token.1.as_ptr().addr() - text.as_ptr().addr();
        all.extend((end < start).then(|| blank(&text[end..start])));
        let verdict = analyzer.verdict(token);
        position = POSITION_MAX.min(position + u16::from(verdict != Verdict::Unknown));
        let found = match verdict {
            Verdict::Lexeme(lexeme) if operands.iter().any(|of| is_meant(of, &lexeme)) => {
                Some((lexeme, position))
            }
            _ => None,
        };
        let piece = Piece { kind: Some(token.0), found, ..blank(token.1) };
        end = if piece.has_parts() { start } else { start + token.1.len() };
        all.extend((token.1.len() <= LEXEME_BYTES_MAX).then_some(piece));
    }
    all.extend((end < text.len()).then(|| blank(&text[end..])));
    all
}

/// Some adjacent pieces, with the number of their words and of those that the query has.
#[derive(Debug, Clone, Copy)]
struct Stretch {
    first: usize,
    last: usize,
    words: i64,
    hits: i64,
}

struct Chooser<'a> {
    pieces: Vec<Piece<'a>>,
    options: &'a Options,
}

impl Chooser<'_> {
    fn is_bad_end(&self, at: usize) -> bool {
        use Kind::{Float, Int, Markup, Scientific, Uint, Version};
        let piece = &self.pieces[at];
        let is_no_word = piece.words() == 0
            || matches!(piece.kind, Some(Float | Int | Markup | Scientific | Uint | Version));
        piece.found.is_none() && (is_no_word || piece.text.len() as i64 <= self.options.short_word)
    }

    /// For each word of the query in the text, the shortest run from it on that matches the query.
    fn covers(&self, node: &Node) -> Vec<RangeInclusive<usize>> {
        let Options { words_max, fragments_max, .. } = *self.options;
        let length_max = (words_max * 10).max(100).saturating_mul(fragments_max.max(1));
        let found = self.pieces.iter().enumerate();
        let found = Vec::from_iter(found.filter_map(|(at, of)| Some((at, of.found.as_ref()?))));
        let cover = |from: usize| {
            let first = found[from].0;
            let near =
                (from..found.len()).take_while(|to| ((found[*to].0 - first) as i64) < length_max);
            let matches = |to: &usize| {
                let places = |operand: &Operand| {
                    watchdog::progress(to - from);
                    let words = found[from..=*to].iter().map(|(_, word)| *word);
                    let meant = words.filter(|(lexeme, _)| is_meant(operand, lexeme));
                    let mut places = Vec::from_iter(meant.map(|(_, position)| *position));
                    places.dedup();
                    Some(places).filter(|places| !places.is_empty())
                };
                Look(&places).holds(node)
            };
            Some(first..=found[{ near }.find(matches)?].0)
        };
        (0..found.len()).filter_map(cover).collect()
    }

    fn count(&self, stretch: &mut Stretch, at: usize, sign: i64) {
        watchdog::step();
        stretch.words += sign * self.pieces[at].words();
        stretch.hits += sign * self.pieces[at].hits();
    }

    /// The start of a run, with at most `MaxWords` words.
    fn start_of(&self, first: usize, last: usize) -> Stretch {
        let mut stretch = Stretch { first, last: first, words: 0, hits: 0 };
        for at in first..=last {
            if stretch.words >= self.options.words_max {
                break;
            }
            self.count(&mut stretch, at, 1);
            stretch.last = at;
        }
        stretch
    }

    /// A cover with a good length and a good end.
    fn fitted(&self, cover: &RangeInclusive<usize>) -> Stretch {
        let Options { words_min, words_max, .. } = *self.options;
        let mut stretch = self.start_of(*cover.start(), *cover.end());
        if stretch.words >= words_max {
            let mut at = (stretch.last + 1).min(*cover.end());
            while stretch.words > words_min && at > 0 && self.is_bad_end(at) {
                self.count(&mut stretch, at, -1);
                at -= 1;
                stretch.last = at;
            }
            return stretch;
        }
        let is_done = |stretch: &Stretch, end| {
            stretch.words >= words_max || stretch.words >= words_min && !self.is_bad_end(end)
        };
        while !is_done(&stretch, stretch.last) && stretch.last + 1 < self.pieces.len() {
            stretch.last += 1;
            let last = stretch.last;
            self.count(&mut stretch, last, 1);
        }
        let is_short = stretch.words < words_min;
        while is_short && stretch.first > 0 && !is_done(&stretch, stretch.first) {
            stretch.first -= 1;
            let first = stretch.first;
            self.count(&mut stretch, first, 1);
        }
        stretch
    }

    /// The best excerpt: one with a whole cover, then many of the query's words, then a good end.
    fn best(&self, covers: &[RangeInclusive<usize>]) -> Option<Stretch> {
        let rated = covers.iter().rev().map(|cover| (self.fitted(cover), *cover.end()));
        let rating = |(stretch, end): &(Stretch, usize)| {
            (stretch.last >= *end, stretch.hits, !self.is_bad_end(stretch.last))
        };
        rated.max_by_key(rating).map(|(stretch, _)| stretch)
    }

    /// A cover in parts of at most `MaxWords` words, which begin and end with words of the query.
    fn fragments(&self, cover: &RangeInclusive<usize>, all: &mut Vec<Stretch>) {
        let mut from = *cover.start();
        while let Some(first) = (from..=*cover.end()).find(|at| self.pieces[*at].found.is_some()) {
            let mut stretch = self.start_of(first, *cover.end());
            stretch.last = (stretch.last + 1).min(*cover.end());
            while self.pieces[stretch.last].found.is_none() {
                stretch.words -= self.pieces[stretch.last].words();
                stretch.last -= 1;
            }
            all.push(stretch);
            from = stretch.last + 1;
        }
    }

    /// A fragment with the words on both sides that fit in, and are not shown yet.
    fn widened(&self, fragment: Stretch) -> Stretch {
        let Stretch { mut first, mut last, mut words, hits } = fragment;
        let words_max = self.options.words_max;
        let words_with_left = words + (words_max - words) / 2;
        while first > 0 && words < words_with_left && !self.pieces[first - 1].is_shown {
            first -= 1;
            words += self.pieces[first].words();
        }
        while first < fragment.first && self.is_bad_end(first) {
            words -= self.pieces[first].words();
            first += 1;
        }
        while words < words_max && self.pieces.get(last + 1).is_some_and(|next| !next.is_shown) {
            last += 1;
            words += self.pieces[last].words();
        }
        while last > fragment.last && self.is_bad_end(last) {
            last -= 1;
        }
        Stretch { first, last, words, hits }
    }

    fn show(&mut self, stretch: Stretch) {
        let shown = self.pieces.get_mut(stretch.first..=stretch.last).unwrap_or_default();
        shown.iter_mut().for_each(|piece| piece.is_shown = true);
    }

    fn show_fragments(&mut self, covers: &[RangeInclusive<usize>]) {
        let mut left = Vec::new();
        covers.iter().for_each(|cover| self.fragments(cover, &mut left));
        for _ in 0..self.options.fragments_max {
            watchdog::progress(left.len());
            let Some(best) = left.iter().min_by_key(|of| (-of.hits, of.words)) else { return };
            let shown = self.widened(*best);
            self.show(shown);
            left.retain(|other| other.last < shown.first || other.first > shown.last);
        }
    }

    fn choose(&mut self, query: &Query) {
        let Options { is_whole, fragments_max, words_min, .. } = *self.options;
        if is_whole && fragments_max == 0 {
            return self.pieces.iter_mut().for_each(|piece| piece.is_shown = true);
        }
        let covers = query.0.as_ref().map(|node| self.covers(node)).unwrap_or_default();
        match fragments_max {
            0 => self.best(&covers).into_iter().for_each(|best| self.show(best)),
            _ => self.show_fragments(&covers),
        }
        let mut words = 0;
        for piece in self.pieces.iter_mut().filter(|_| covers.is_empty()) {
            piece.is_shown = words < words_min;
            words += piece.words();
        }
    }
}

/// The excerpt of a text for a query.
pub fn headline(analyzer: &Analyzer, text: &str, query: &Query, options: &Options) -> String {
    let mut chooser = Chooser { pieces: pieces(analyzer, text, query), options };
    chooser.choose(query);
    let mut excerpt = String::new();
    let runs = chooser.pieces.split(|piece| !piece.is_shown).filter(|run| !run.is_empty());
    for (number, run) in runs.enumerate() {
        excerpt.push_str(if number > 0 { &options.delimiter } else { "" });
        for piece in run.iter().filter(|piece| !piece.has_parts()) {
            watchdog::step();
            match piece.found {
                _ if piece.is_tag() && !options.is_whole => excerpt.push(' '),
                Some(_) => excerpt.extend([&options.start, piece.text, &options.stop]),
                None => excerpt.push_str(piece.text),
            }
        }
    }
    excerpt
}
