//! Draws statements from a grammar in a text file.
//!
//! A line with a name in brackets begins a rule, and the lines after it are its alternatives.
//! `{name}` stands for one of them, `~` for nothing, and `<name>` for a random value.

use std::collections::BTreeMap;
use std::io;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::answer::Answer;
use super::session::Session;

/// Rules, and the random numbers that choose among their alternatives.
pub(super) struct Grammar {
    pub rules: BTreeMap<&'static str, Vec<&'static str>>,
    pub rng: StdRng,
}

/// The text with each word between two brackets replaced, if `value` knows it.
fn replaced(
    text: &str,
    [open, close]: [char; 2],
    mut value: impl FnMut(&str) -> Option<String>,
) -> String {
    let mut pieces = text.split(open);
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |out, piece| {
        match piece.split_once(close).and_then(|(name, rest)| Some((value(name)?, rest))) {
            Some((inner, rest)) => out + &inner + rest,
            None => format!("{out}{open}{piece}"),
        }
    })
}

impl Grammar {
    pub fn new(text: &'static str, seed: u64) -> Self {
        let rules = text.split("\n[").skip(1).filter_map(|rule| rule.split_once("]\n"));
        let rules = rules
            .map(|(name, lines)| (name, lines.lines().filter(|line| !line.is_empty()).collect()));
        Self { rules: rules.collect(), rng: StdRng::seed_from_u64(seed) }
    }

    pub fn expanded(&mut self, text: &str) -> String {
        replaced(text, ['{', '}'], |name| {
            let chosen = *self.rules.get(name)?.choose(&mut self.rng)?;
            Some(if chosen == "~" { String::new() } else { self.expanded(chosen) })
        })
    }

    pub fn with_values(&mut self, text: &str) -> String {
        let rng = &mut self.rng;
        replaced(text, ['<', '>'], |name| {
            Some(match name {
                "a" => rng.random_range(0..42).to_string(),
                "b" => rng.random_range(0..5).to_string(),
                "id" => rng.random_range(0..1250).to_string(),
                "odd" => [7, 11, 13, 17, 19, 23].choose(rng)?.to_string(),
                "s" => format!("{:02x}", rng.random::<u8>()),
                "t" => format!(
                    "2025-0{}-{:02} {:02}:00",
                    rng.random_range(3..5),
                    rng.random_range(1..31),
                    rng.random_range(0..3) * 5
                ),
                "truth" => rng.random_bool(0.5).to_string(),
                _ => return None,
            })
        })
    }

    pub fn statement(&mut self, text: &str) -> String {
        let text = self.expanded(text);
        self.with_values(&text)
    }
}

/// The rows or the error of an answer. Without `ORDER BY` at the top, the order is open.
pub(super) fn outcome(sql: &str, mut answer: Answer) -> (Vec<Vec<Option<String>>>, String, String) {
    let top = sql.rsplit_once(" ORDER BY ").map(|halves| halves.1);
    if top.is_none_or(|rest| rest.matches(')').count() > rest.matches('(').count()) {
        answer.rows.sort();
    }
    let code = answer.code().to_owned();
    (answer.rows, answer.tag, code)
}

/// Runs statements that must succeed.
pub(super) async fn must(session: &mut Session, sql: &str) -> io::Result<()> {
    for part in sql.split("; ") {
        if let Some((code, message)) = session.run(part).await?.error {
            return Err(io::Error::other(format!("{part}: {code} {message}")));
        }
    }
    Ok(())
}
