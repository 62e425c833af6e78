//! Data for `COPY … FROM STDIN`, and `\copy`, which reads and writes files of this machine.

use std::fs::File;
use std::io::{self, BufReader, Write};

use super::error::ShellError;
use super::input::Lines;
use super::session::{Session, Success};

/// Bytes that are sent at once, about.
const CHUNK_BYTES: usize = 1 << 16;

/// What `\copy` asks for.
#[derive(Debug, PartialEq, Eq)]
struct ClientCopy {
    /// The statement for the server.
    sql: String,
    /// Data comes from the file, or goes there.
    from: bool,
    /// The file; `None`: as `COPY` itself does it.
    file: Option<String>,
}

/// Where one of two words stands in a text, outside of brackets and quotes, but not first.
fn find_word(text: &str, words: [&str; 2]) -> Option<(usize, usize)> {
    let (mut depth, mut quote, mut begins) = (0_i32, None, false);
    for (at, c) in text.char_indices() {
        if let Some(open) = quote {
            quote = Some(open).filter(|open| *open != c);
            continue;
        }
        let may_begin = std::mem::take(&mut begins);
        match c {
            '\'' | '"' => quote = Some(c),
            '(' => depth += 1,
            ')' | ' ' | '\t' | '\n' => {
                depth -= i32::from(c == ')');
                begins = depth == 0;
            }
            _ if may_begin => {
                let word = text[at..].split([' ', '\t', '\n', '\'']).next().unwrap_or("");
                let found = words.iter().position(|wanted| word.eq_ignore_ascii_case(wanted));
                if let Some(found) = found {
                    return Some((at, found));
                }
            }
            _ => {}
        }
    }
    None
}

/// Reads what comes behind `\copy`.
fn parse(text: &str) -> Result<ClientCopy, String> {
    let usage = || String::from("\\copy: TABLE FROM 'file' or TABLE TO 'file' is expected");
    let (at, which) = find_word(text, ["from", "to"]).ok_or_else(usage)?;
    let from = which == 0;
    let what = text[..at].trim();
    let rest = text[at + if from { 4 } else { 2 }..].trim_start();
    let (name, options) = match rest.strip_prefix('\'') {
        Some(quoted) => {
            let end = quoted.find('\'').ok_or_else(usage)?;
            (quoted[..end].to_owned(), &quoted[end + 1..])
        }
        None => {
            let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
            (rest[..end].to_owned(), &rest[end..])
        }
    };
    if what.is_empty() || name.is_empty() {
        return Err(usage());
    }
    let standard = ["stdin", "stdout", "pstdin", "pstdout"];
    if name.eq_ignore_ascii_case("program") {
        return Err(String::from("\\copy: PROGRAM is not there; use a pipe and STDIN or STDOUT"));
    }
    let is_standard = !rest.starts_with('\'') && standard.contains(&&*name.to_lowercase());
    let direction = if from { "FROM STDIN" } else { "TO STDOUT" };
    let sql = format!("COPY {what} {direction} {}", options.trim());
    Ok(ClientCopy { sql: sql.trim().to_owned(), from, file: (!is_standard).then_some(name) })
}

impl Session {
    /// `\copy`
    pub async fn client_copy(&mut self, text: &str) -> Result<Success, ShellError> {
        let copy = match parse(text) {
            Ok(copy) => copy,
            Err(why) => return self.fail(&why),
        };
        let opened = match &copy.file {
            None => Ok(()),
            Some(name) if copy.from => File::open(name)
                .map(|file| self.copy_from = Some(Lines::of_data(Box::new(BufReader::new(file))))),
            Some(name) => File::create(name).map(|file| self.copy_to = Some(file)),
        };
        if let (Err(error), Some(name)) = (opened, &copy.file) {
            return self.fail(&format!("{name}: {error}"));
        }
        let success = self.run(&copy.sql).await;
        (self.copy_from, self.copy_to) = (None, None);
        success
    }

    /// Data the server sends for `COPY … TO STDOUT`.
    pub(super) fn copied_out(&mut self, data: &[u8]) -> Result<(), ShellError> {
        match &mut self.copy_to {
            Some(file) => file.write_all(data).map_err(ShellError::Output),
            None => self.print_bytes(data),
        }
    }

    /// Sends what comes next in the input, to a line `\.` or its end.
    pub(super) async fn send_data(&mut self, is_binary: bool) -> Result<(), ShellError> {
        let (mut chunk, mut line) = (Vec::new(), Vec::new());
        if self.interactive && self.copy_from.is_none() && self.inputs.is_empty() {
            self.print(
                "Enter data to be copied followed by a newline.\n\
                 End with a backslash and a period on a line by itself, or an EOF signal.\n",
            )?;
        }
        loop {
            line.clear();
            match self.next_data(&mut line).await {
                Ok(true) if !is_binary && matches!(line.trim_ascii_end(), b"\\.") => break,
                Ok(true) => chunk.extend_from_slice(&line),
                Ok(false) => break,
                Err(error) => return Ok(self.wire.give_up_copy(&error.to_string()).await?),
            }
            if chunk.len() >= CHUNK_BYTES {
                self.wire.copy(&chunk).await?;
                chunk.clear();
            }
        }
        if !chunk.is_empty() {
            self.wire.copy(&chunk).await?;
        }
        Ok(self.wire.end_copy().await?)
    }

    async fn next_data(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        if let Some(lines) = self.copy_from.as_mut().or(self.inputs.last_mut()) {
            return lines.next(line);
        }
        // Typed, or from a pipe beside -c.
        let read = tokio::task::spawn_blocking(|| {
            let mut line = Vec::new();
            io::BufRead::read_until(&mut io::stdin().lock(), b'\n', &mut line).map(|_| line)
        });
        *line = read.await.map_err(io::Error::other)??;
        Ok(!line.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_copies_become_statements() {
        for (text, sql, from, file) in [
            ("t from 'a b.csv' csv header", "COPY t FROM STDIN csv header", true, Some("a b.csv")),
            ("t (a, b) FROM x.txt", "COPY t (a, b) FROM STDIN", true, Some("x.txt")),
            (
                "(select ' to ' from t) to out.csv with (format csv)",
                "COPY (select ' to ' from t) TO STDOUT with (format csv)",
                false,
                Some("out.csv"),
            ),
            ("\"from\" from stdin", "COPY \"from\" FROM STDIN", true, None),
            ("s.t to stdout", "COPY s.t TO STDOUT", false, None),
            ("fromage to 'stdout'", "COPY fromage TO STDOUT", false, Some("stdout")),
        ] {
            let file = file.map(String::from);
            assert_eq!(parse(text), Ok(ClientCopy { sql: sql.into(), from, file }), "{text}");
        }
        for text in ["", "t", "t from", "from x", "t from 'x", "t from program 'ls'"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
