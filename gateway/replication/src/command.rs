//! The commands of a replication connection. Any other text is SQL.

use std::iter::Peekable;
use std::vec::IntoIter;

use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::session::replication::PluginOptions;

use crate::position::Lsn;

/// What the creation of a slot does with its snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotUse {
    /// The snapshot's name is returned.
    Export,
    /// The session's transaction block reads it.
    Use,
    /// Nothing.
    Nothing,
}

/// `CREATE_REPLICATION_SLOT`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewSlot {
    /// The name.
    pub name: String,
    /// The output plugin.
    pub plugin: String,
    /// `TEMPORARY`
    pub is_temporary: bool,
    /// `SNAPSHOT`
    pub snapshot: SnapshotUse,
}

/// A command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// `IDENTIFY_SYSTEM`
    Identify,
    /// `CREATE_REPLICATION_SLOT`
    Create(NewSlot),
    /// `DROP_REPLICATION_SLOT`
    Drop {
        /// The slot.
        name: String,
        /// `WAIT` until the slot has no consumer.
        waits: bool,
    },
    /// `START_REPLICATION`
    Start {
        /// The slot.
        name: String,
        /// The position that the consumer has reached.
        from: Lsn,
        /// The options of the slot's plugin.
        options: PluginOptions,
    },
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    /// In lower case.
    Word(String),
    Quoted(String),
    Text(String),
    Sign(char),
}

fn is_of_word(letter: &char) -> bool {
    letter.is_alphanumeric() || "_$/".contains(*letter)
}

fn tokens(text: &str) -> SqlResult<Vec<Token>> {
    let mut all = Vec::new();
    let mut letters = text.chars().peekable();
    while let Some(first) = letters.next() {
        if first == '"' || first == '\'' {
            let mut inside = String::new();
            loop {
                let unterminated = || SqlError::syntax("unterminated quoted string");
                let letter = letters.next().ok_or_else(unterminated)?;
                if letter == first && letters.next_if_eq(&first).is_none() {
                    break;
                }
                inside.push(letter);
            }
            all.push(if first == '"' { Token::Quoted(inside) } else { Token::Text(inside) });
        } else if is_of_word(&first) {
            let word =
                std::iter::once(first).chain(std::iter::from_fn(|| letters.next_if(is_of_word)));
            all.push(Token::Word(String::from_iter(word).to_ascii_lowercase()));
        } else if !first.is_whitespace() {
            all.push(Token::Sign(first));
        }
    }
    all.pop_if(|last| *last == Token::Sign(';'));
    Ok(all)
}

struct Reader(Peekable<IntoIter<Token>>);

fn malformed() -> SqlError {
    SqlError::syntax("syntax error in a replication command")
}

fn physical() -> SqlError {
    SqlError::unsupported("physical replication")
}

impl Reader {
    fn take(&mut self, word: &str) -> bool {
        self.0.next_if(|next| matches!(next, Token::Word(found) if found == word)).is_some()
    }

    fn take_sign(&mut self, sign: char) -> bool {
        self.0.next_if_eq(&Token::Sign(sign)).is_some()
    }

    fn name(&mut self) -> SqlResult<String> {
        match self.0.next() {
            Some(Token::Word(name) | Token::Quoted(name)) => Ok(name),
            _ => Err(malformed()),
        }
    }

    /// Options in brackets, if there are any.
    fn options(&mut self) -> SqlResult<PluginOptions> {
        let mut all = Vec::new();
        while self.take_sign(if all.is_empty() { '(' } else { ',' }) {
            let name = self.name()?;
            all.push(match self.0.next_if(|next| !matches!(next, Token::Sign(_))) {
                Some(Token::Word(value) | Token::Quoted(value) | Token::Text(value)) => {
                    (name, Some(value))
                }
                _ => (name, None),
            });
        }
        if all.is_empty() || self.take_sign(')') { Ok(all) } else { Err(malformed()) }
    }

    fn new_slot(&mut self) -> SqlResult<NewSlot> {
        let name = self.name()?;
        let is_temporary = self.take("temporary");
        if !self.take("logical") {
            return Err(if self.take("physical") { physical() } else { malformed() });
        }
        let plugin = self.name()?;
        let mut options = self.options()?;
        while self.0.peek().is_some() {
            options.push((self.name()?, None));
        }
        let mut snapshot = SnapshotUse::Export;
        for (option, value) in &options {
            let is_off = matches!(value.as_deref(), Some("false" | "off" | "0"));
            match (option.as_str(), value.as_deref()) {
                ("export_snapshot", None) | ("snapshot", Some("export")) => {}
                ("use_snapshot", None) | ("snapshot", Some("use")) => snapshot = SnapshotUse::Use,
                ("noexport_snapshot", None) | ("snapshot", Some("nothing")) => {
                    snapshot = SnapshotUse::Nothing;
                }
                ("two_phase", _) if !is_off => {
                    return Err(SqlError::unsupported("two-phase decoding"));
                }
                // Every slot survives a failover.
                ("two_phase" | "failover", _) => {}
                _ => return Err(SqlError::syntax(format!("unrecognized option: {option}"))),
            }
        }
        Ok(NewSlot { name, plugin, is_temporary, snapshot })
    }

    fn start(&mut self) -> SqlResult<Command> {
        let name = if self.take("slot") { self.name()? } else { return Err(physical()) };
        if !self.take("logical") {
            return Err(physical());
        }
        let from = self.name()?.parse().map_err(|()| malformed())?;
        Ok(Command::Start { name, from, options: self.options()? })
    }
}

impl Command {
    /// Reads a command; `None` if the text is SQL.
    pub fn parse(text: &str) -> Option<SqlResult<Self>> {
        let text = text.trim_start();
        let (verb, rest) = text.split_at(text.find(|of| !is_of_word(&of)).unwrap_or(text.len()));
        let read: fn(&mut Reader) -> SqlResult<Self> = match verb.to_ascii_uppercase().as_str() {
            "IDENTIFY_SYSTEM" => |_| Ok(Self::Identify),
            "CREATE_REPLICATION_SLOT" => |r| r.new_slot().map(Self::Create),
            "DROP_REPLICATION_SLOT" => {
                |r| Ok(Self::Drop { name: r.name()?, waits: r.take("wait") })
            }
            "START_REPLICATION" => Reader::start,
            "BASE_BACKUP" | "READ_REPLICATION_SLOT" | "TIMELINE_HISTORY" => |_| Err(physical()),
            "ALTER_REPLICATION_SLOT" => |_| Err(SqlError::unsupported("ALTER_REPLICATION_SLOT")),
            _ => return None,
        };
        Some(tokens(rest).and_then(|tokens| {
            let mut reader = Reader(tokens.into_iter().peekable());
            let command = read(&mut reader)?;
            reader.0.next().map_or(Ok(command), |_| Err(malformed()))
        }))
    }

    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Identify => "IDENTIFY_SYSTEM",
            Self::Create(_) => "CREATE_REPLICATION_SLOT",
            Self::Drop { .. } => "DROP_REPLICATION_SLOT",
            Self::Start { .. } => "START_REPLICATION",
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn both_forms_of_a_new_slot_are_read() {
        let slot = |text: &str| Command::parse(&format!("CREATE_REPLICATION_SLOT {text}"));
        let name = String::from("S");
        let plugin = String::from("pgoutput");
        let new = NewSlot { name, plugin, is_temporary: true, snapshot: SnapshotUse::Use };
        for options in ["USE_SNAPSHOT", "(SNAPSHOT 'use', TWO_PHASE false);"] {
            let read = slot(&format!("\"S\" TEMPORARY LOGICAL pgoutput {options}"));
            assert_eq!(read, Some(Ok(Command::Create(new.clone()))));
        }
        for (text, state) in
            [("s PHYSICAL", "0A000"), ("s LOGICAL p (TWO_PHASE)", "0A000"), ("s", "42601")]
        {
            assert_eq!(slot(text).and_then(Result::err).expect(text).sqlstate.code(), state);
        }
        assert_eq!(Command::parse("SELECT 'START_REPLICATION"), None);
    }

    proptest! {
        #[test]
        fn names_and_options_come_back(name in ".+", value in ".*", from in any::<u64>()) {
            let quoted = format!("\"{}\"", name.replace('"', "\"\""));
            let text = format!("'{}'", value.replace('\'', "''"));
            let from = Lsn(from);
            let read = Command::parse(&format!(
                "START_REPLICATION SLOT {quoted} LOGICAL {from} ({quoted} {text}, binary)"
            ));
            let options = vec![(name.clone(), Some(value)), (String::from("binary"), None)];
            prop_assert_eq!(read, Some(Ok(Command::Start { name, from, options })));
        }

        #[test]
        fn no_text_makes_the_parser_panic(rest in "( |SLOT|LOGICAL|s|0/1|\\(|\\)|,|'|\"|;|é)*") {
            for verb in ["START_REPLICATION", "CREATE_REPLICATION_SLOT", "DROP_REPLICATION_SLOT"] {
                let text = format!("{verb} {rest}");
                prop_assert!(Command::parse(&text).is_some());
            }
        }
    }
}
