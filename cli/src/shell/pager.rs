//! Long results go through a pager when a person looks at them.

use std::io::{IsTerminal, Write};
use std::process::{Command, Stdio};

/// Used if neither `PSQL_PAGER` nor `PAGER` is set: a short or narrow text passes through.
const DEFAULT: &str = "less -FRSX";

/// Whether a text is larger than the terminal.
fn is_long(text: &str) -> bool {
    let Ok(size) = rustix::termios::tcgetwinsize(std::io::stdout()) else { return false };
    let (rows, columns) = (usize::from(size.ws_row), usize::from(size.ws_col));
    let is_wide = |line: &str| unicode_width::UnicodeWidthStr::width(line) > columns;
    rows > 0 && columns > 0 && (text.lines().count() >= rows || text.lines().any(is_wide))
}

/// Shows a text in the pager; `false` if it is to be printed as it is.
pub fn show(text: &str) -> bool {
    if !std::io::stdout().is_terminal() || !is_long(text) {
        return false;
    }
    let set = |name| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let pager = set("PSQL_PAGER").or_else(|| set("PAGER")).unwrap_or_else(|| DEFAULT.to_owned());
    let child = Command::new("sh").arg("-c").arg(&pager).stdin(Stdio::piped()).spawn();
    let Ok(mut child) = child else { return false };
    // The user may quit the pager early.
    let written = child.stdin.take().map(|mut input| input.write_all(text.as_bytes()));
    let ended = child.wait();
    // A pager that is not there has shown nothing.
    written.is_some() && ended.is_ok_and(|status| status.code() != Some(127))
}
