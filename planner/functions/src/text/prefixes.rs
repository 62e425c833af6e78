//! What the texts that match a pattern have in common, as far as an index can use it.

use quorate_types::pattern::ASCII_DIRECTOR;

/// The syntax of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// `LIKE`
    Like,
    /// A regular expression.
    Regular,
    /// The argument of `starts_with`.
    Start,
}

/// The characters that mean more than themselves in a regular expression.
const SPECIAL: &[u8] = br"\^$.[]|()?*+{}";

impl Syntax {
    /// The syntax of the second argument of a function.
    pub fn of(function: &str) -> Option<Self> {
        match function {
            "like" => Some(Self::Like),
            "pg_match" => Some(Self::Regular),
            "starts_with" => Some(Self::Start),
            _ => None,
        }
    }

    /// The bytes with which every match begins.
    pub fn prefix(self, pattern: &[u8]) -> Vec<u8> {
        let (mut prefix, mut rest) = (Vec::new(), pattern);
        match self {
            Self::Start => prefix.extend_from_slice(pattern),
            Self::Like => loop {
                match rest {
                    [] | [b'%' | b'_', ..] | [b'\\'] => break,
                    [b'\\', byte, after @ ..] | [byte, after @ ..] => {
                        prefix.push(*byte);
                        rest = after;
                    }
                }
            },
            Self::Regular => {
                let pattern = pattern.strip_prefix(ASCII_DIRECTOR.as_bytes()).unwrap_or(pattern);
                let anchored = pattern.strip_prefix(b"^").filter(|rest| !rest.contains(&b'|'));
                prefix.extend_from_slice(anchored.map_or(&[][..], leading_literal));
            }
        }
        prefix
    }

    /// A `LIKE` pattern that every match matches too.
    pub fn as_like(self, pattern: &str) -> String {
        let literal = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(bytes);
            text.replace('\\', r"\\").replace('%', r"\%").replace('_', r"\_")
        };
        let regular =
            pattern.strip_prefix(ASCII_DIRECTOR).filter(|_| matches!(self, Self::Regular));
        let pattern = regular.unwrap_or(pattern);
        match (self, pattern.strip_prefix('^')) {
            (Self::Like, _) => pattern.to_owned(),
            (Self::Regular, _) if pattern.contains('|') => String::from("%"),
            (Self::Regular, None) => format!("%{}%", literal(leading_literal(pattern.as_bytes()))),
            _ => format!("{}%", literal(&self.prefix(pattern.as_bytes()))),
        }
    }
}

/// The characters at the start of a regular expression that must occur as they are written.
fn leading_literal(pattern: &[u8]) -> &[u8] {
    let mut end = pattern.iter().position(|byte| SPECIAL.contains(byte)).unwrap_or(pattern.len());
    // A quantifier makes the character before it optional, also across a comment.
    if matches!(pattern.get(end), Some(b'?' | b'*' | b'{' | b'(')) {
        end = pattern[..end].iter().rposition(|byte| byte & 0xC0 != 0x80).unwrap_or(0);
    }
    &pattern[..end]
}
