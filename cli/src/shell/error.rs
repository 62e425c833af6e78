//! Errors: those that end the shell, and those the server sends, shown as psql shows them.

use quorate_client::ClientError;
pub use quorate_client::ServerMessage;
use std::fmt::Write as _;
use std::io;
use unicode_width::UnicodeWidthStr;

/// What ends the shell.
#[derive(Debug, thiserror::Error)]
pub enum ShellError {
    /// The address is wrong, or the server cannot be reached.
    #[error(transparent)]
    Connection(#[from] ClientError),
    /// A file or the terminal could not be read.
    #[error("cannot read {name}: {source}")]
    Input {
        /// What was read.
        name: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The result could not be written.
    #[error("cannot write the result: {0}")]
    Output(io::Error),
}

impl ShellError {
    /// The exit code psql would end with: 2 for connections, 1 for the rest.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Connection(_) => 2,
            Self::Input { .. } | Self::Output(_) => 1,
        }
    }
}

/// Columns of the query text shown around the place of an error.
const WINDOW_COLUMNS: usize = 60;
/// Columns shown to the right of that place at least.
const WINDOW_RIGHT_MIN: usize = 10;

/// Shows a server's message as psql does.
pub trait Show {
    /// The message at a level of psql's variable `VERBOSITY`.
    fn show_at(&self, verbosity: &str, sql: &str) -> String;

    /// The whole message; `sql` is the text that was sent.
    fn show(&self, sql: &str) -> String;
}

impl Show for ServerMessage {
    fn show_at(&self, verbosity: &str, sql: &str) -> String {
        let Self { severity, code, message, .. } = self;
        match (verbosity.to_lowercase().as_str(), self.position) {
            ("sqlstate", _) => format!("{severity}:  {code}\n"),
            ("terse", Some(at)) => format!("{severity}:  {message} at character {at}\n"),
            ("terse", None) => format!("{severity}:  {message}\n"),
            ("verbose", _) => {
                Self { message: format!("{code}: {message}"), ..self.clone() }.show(sql)
            }
            _ => self.show(sql),
        }
    }

    fn show(&self, sql: &str) -> String {
        let mut text = format!("{}:  {}\n", self.severity, self.message);
        if let Some(position) = self.position {
            text.push_str(&show_position(sql, position));
        }
        let more = [("DETAIL", &self.detail), ("HINT", &self.hint), ("CONTEXT", &self.context)];
        for (name, value) in more {
            if let Some(value) = value {
                writeln!(text, "{name}:  {value}").expect("writing to a string succeeds");
            }
        }
        text
    }
}

/// The line of the statement with a caret below the place, or nothing if there is no such place.
fn show_position(sql: &str, position: usize) -> String {
    let Some(index) = position.checked_sub(1) else {
        return String::new();
    };
    let chars: Vec<char> = sql.chars().collect();
    if index > chars.len() {
        return String::new();
    }
    let line_start = chars[..index].iter().rposition(|c| *c == '\n').map_or(0, |at| at + 1);
    let line_number = chars[..line_start].iter().filter(|c| **c == '\n').count() + 1;
    let line_end =
        chars[index..].iter().position(|c| *c == '\n').map_or(chars.len(), |n| index + n);
    let mut line: Vec<char> = chars[line_start..line_end].to_vec();
    while line.last() == Some(&'\r') {
        line.pop();
    }
    let mut column = (index - line_start).min(line.len());
    let (mut before, mut after) = ("", "");
    if line.len() > WINDOW_COLUMNS {
        let right = line.len().min((column + WINDOW_RIGHT_MIN).max(WINDOW_COLUMNS));
        let left = right - WINDOW_COLUMNS;
        if right < line.len() {
            after = "...";
        }
        if left > 0 {
            before = "...";
        }
        line = line[left..right].to_vec();
        column -= left;
    }
    let blank = |c: &char| if *c == '\t' { ' ' } else { *c };
    let shown: String = line.iter().map(blank).collect();
    let head = format!("LINE {line_number}: {before}");
    let ahead: String = shown.chars().take(column).collect();
    let indent = " ".repeat(head.width() + ahead.width());
    format!("{head}{shown}{after}\n{indent}^\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(position: usize) -> ServerMessage {
        ServerMessage {
            severity: "ERROR".to_owned(),
            code: "42703".to_owned(),
            message: "column \"x\" does not exist".to_owned(),
            position: Some(position),
            hint: Some("There is a column \"y\".".to_owned()),
            ..ServerMessage::default()
        }
    }

    #[test]
    fn a_caret_stands_below_the_place() {
        let shown = error(8).show("select x");
        let expected = "ERROR:  column \"x\" does not exist\nLINE 1: select x\n               ^\n\
                        HINT:  There is a column \"y\".\n";
        assert_eq!(shown, expected);
        let shown = error(11).show("select\n  äx\nfrom t");
        assert!(shown.contains("LINE 2:   äx\n           ^\n"), "{shown}");
    }

    #[test]
    fn the_verbosity_decides_what_is_shown() {
        let shown = |verbosity| error(8).show_at(verbosity, "select x");
        assert_eq!(shown("sqlstate"), "ERROR:  42703\n");
        assert_eq!(shown("terse"), "ERROR:  column \"x\" does not exist at character 8\n");
        assert!(shown("verbose").starts_with("ERROR:  42703: column \"x\" does not exist\nLINE"));
        assert_eq!(shown("default"), error(8).show("select x"));
    }

    #[test]
    fn long_lines_are_cut_around_the_place() {
        let sql = format!("select {}x{}", "1, ".repeat(40), ", 2".repeat(40));
        let shown = error(128).show(&sql);
        let lines: Vec<&str> = shown.lines().collect();
        assert!(lines[1].starts_with("LINE 1: ...") && lines[1].ends_with("..."), "{shown}");
        let caret = lines[2].find('^').expect("has a caret");
        assert_eq!(&lines[1][caret..=caret], "x", "{shown}");
    }

    #[test]
    fn a_position_outside_of_the_text_shows_nothing() {
        assert!(!error(500).show("select x").contains("LINE"));
        assert!(!error(0).show("select x").contains("LINE"));
        assert!(error(9).show("select x").contains("LINE 1"));
    }
}
