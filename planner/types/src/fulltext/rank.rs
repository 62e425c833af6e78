//! How well a document matches a query: `ts_rank` and `ts_rank_cd`, with PostgreSQL's formulas.

use super::query::{Look, Node, Operand, Query, find};
use super::vector::{Entry, Vector};
use super::{POSITION_MAX, Weight};
use crate::watchdog;
use crate::watchdog::Reported as _;

/// How much words of the weights `D`, `C`, `B` and `A` count.
pub type Weights = [f32; 4];

/// The default weights.
pub const WEIGHTS: Weights = [0.1, 0.2, 0.4, 1.0];

/// π²/6, which the sum of 1/n² comes to.
const SQUARES: f64 = 1.644_934_066_85;

/// The lexemes of a document that an operand means.
fn entries<'a>(document: &'a Vector, operand: &Operand) -> &'a [Entry] {
    let all = document.entries();
    let from = all.partition_point(|entry| entry.lexeme < operand.lexeme);
    let fits = |entry: &&Entry| match operand.prefix {
        true => entry.lexeme.starts_with(&operand.lexeme),
        false => entry.lexeme == operand.lexeme,
    };
    &all[from..from + all[from..].iter().reported().take_while(fits).count()]
}

/// The operands of a query, each once.
fn operands(node: &Node) -> Vec<&Operand> {
    let mut out: Vec<&Operand> = Vec::new();
    node.operands(&mut |operand| out.push(operand));
    // Of a word and its prefix form, PostgreSQL keeps the one that is written last.
    out.reverse();
    out.sort_by(|a, b| a.lexeme.cmp(&b.lexeme));
    out.dedup_by(|a, b| a.lexeme == b.lexeme);
    out
}

/// Divides the rank by the size of the document; each bit of `how` selects one method.
fn normalized(mut rank: f32, document: &Vector, how: i32) -> f32 {
    let (length, unique) = (document.length() as f64, document.entries().len() as f64);
    if how & 1 != 0 && unique > 0.0 {
        rank = (f64::from(rank) / (length + 1.0).log2()) as f32;
    }
    if how & 2 != 0 && length > 0.0 {
        rank /= length as f32;
    }
    if how & 8 != 0 && unique > 0.0 {
        rank /= unique as f32;
    }
    if how & 16 != 0 && unique > 0.0 {
        rank = (f64::from(rank) / (unique + 1.0).log2()) as f32;
    }
    if how & 32 != 0 { rank / (rank + 1.0) } else { rank }
}

/// `ts_rank`
pub fn rank(weights: &Weights, document: &Vector, query: &Query, how: i32) -> f32 {
    let Some(node) = &query.0 else { return 0.0 };
    if document.entries().is_empty() {
        return 0.0;
    }
    let operands = operands(node);
    let near = matches!(node, Node::And(..) | Node::Phrase(..)) && operands.len() > 1;
    let rank = match near {
        true => rank_together(weights, document, &operands),
        false => rank_apart(weights, document, &operands),
    };
    normalized(if rank < 0.0 { 1e-20 } else { rank }, document, how)
}

/// Places of an entry; one at the very end for a document without.
fn places(entry: &Entry) -> (&[(u16, Weight)], bool) {
    const NONE: &[(u16, Weight)] = &[(POSITION_MAX - 1, Weight::D)];
    if entry.places.is_empty() { (NONE, true) } else { (&entry.places, false) }
}

fn rank_apart(weights: &Weights, document: &Vector, operands: &[&Operand]) -> f32 {
    let mut rank = 0.0f32;
    for entry in operands.iter().flat_map(|operand| entries(document, operand)) {
        let (mut sum, mut greatest, mut at) = (0.0f32, -1.0f32, 0);
        for (i, (_, weight)) in places(entry).0.iter().enumerate() {
            let score = weights[*weight as usize];
            sum += score / ((i + 1) * (i + 1)) as f32;
            if score > greatest {
                (greatest, at) = (score, i);
            }
        }
        let first = greatest + sum - greatest / ((at + 1) * (at + 1)) as f32;
        rank = (f64::from(rank) + f64::from(first) / SQUARES) as f32;
    }
    if operands.is_empty() { rank } else { rank / operands.len() as f32 }
}

/// How much two words so far apart count.
fn nearness(distance: i32) -> f32 {
    if distance > 100 {
        return 1e-30;
    }
    (1.0 / (1.005 + 0.05 * (f64::from(distance as f32) / 1.5 - 2.0).exp())) as f32
}

fn rank_together(weights: &Weights, document: &Vector, operands: &[&Operand]) -> f32 {
    let mut rank = -1.0f32;
    let mut before: Vec<&Entry> = Vec::new();
    for operand in operands {
        let matching = entries(document, operand);
        for entry in matching {
            let (here, no_places) = places(entry);
            for other in &before {
                let (there, none_there) = places(other);
                watchdog::progress(here.len() * there.len());
                for (a, weight) in here {
                    for (b, other) in there {
                        let mut distance = (i32::from(*a) - i32::from(*b)).abs();
                        if distance == 0 {
                            if !no_places && !none_there {
                                continue;
                            }
                            distance = i32::from(POSITION_MAX) + 1;
                        }
                        let both = weights[*weight as usize] * weights[*other as usize];
                        let score = f64::from(both * nearness(distance)).sqrt() as f32;
                        rank = match rank < 0.0 {
                            true => score,
                            false => {
                                (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(score))) as f32
                            }
                        };
                    }
                }
            }
        }
        // Of several lexemes with the same prefix, later operands are compared with the last.
        before.extend(matching.last());
    }
    rank
}

/// `ts_rank_cd`: ranks by the proximity of the words that match the query.
pub fn rank_covers(weights: &Weights, document: &Vector, query: &Query, how: i32) -> f32 {
    let Some(node) = &query.0 else { return 0.0 };
    let mut all: Vec<(u16, Weight)> = Vec::new();
    node.operands(&mut |operand| {
        let places = entries(document, operand).iter().reported().flat_map(|entry| &entry.places);
        all.extend(places.filter(|(_, weight)| operand.counts(*weight)));
    });
    all.sort_unstable();
    all.dedup();
    let answers = |from: usize, to: usize| {
        let (first, last) = (all[from].0, all[to].0);
        let find = |operand: &Operand| {
            let within = |at: &u16| (first..=last).contains(at);
            let places = find(document, operand)?;
            let places: Vec<u16> = places.into_iter().filter(within).collect();
            (!places.is_empty()).then_some(places)
        };
        Look(&find).holds(node)
    };
    let (mut rank, mut apart, mut before, mut covers) = (0.0f64, 0.0f64, 0.0f64, 0u32);
    let mut from = 0;
    while from < all.len() {
        let Some(end) = (from..all.len()).find(|end| answers(from, *end)) else { break };
        let begin = (from..=end).rev().find(|begin| answers(*begin, end)).unwrap_or(from);
        let sum: f64 =
            all[begin..=end].iter().map(|(_, w)| 1.0 / f64::from(weights[*w as usize])).sum();
        let words = (end - begin) as i32;
        let noise = i32::from(all[end].0) - i32::from(all[begin].0) - words;
        let noise = if noise < 0 { words / 2 } else { noise };
        rank += f64::from(words + 1) / sum / f64::from(1 + noise);
        let middle = (f64::from(all[end].0) + f64::from(all[begin].0)) / 2.0;
        if covers > 0 && middle > before {
            apart += 1.0 / (middle - before);
        }
        (before, covers, from) = (middle, covers + 1, begin + 1);
    }
    let (length, unique) = (document.length() as f64, document.entries().len() as f64);
    if how & 1 != 0 && unique > 0.0 {
        rank /= (length + 1.0).ln();
    }
    if how & 2 != 0 && length > 0.0 {
        rank /= length;
    }
    if how & 4 != 0 && covers > 0 && apart > 0.0 {
        rank /= f64::from(covers) / apart;
    }
    if how & 8 != 0 && unique > 0.0 {
        rank /= unique;
    }
    if how & 16 != 0 && unique > 0.0 {
        rank /= (unique + 1.0).log2();
    }
    if how & 32 != 0 {
        rank /= rank + 1.0;
    }
    rank as f32
}
