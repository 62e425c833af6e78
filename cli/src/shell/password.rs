//! `\password`. The server gets only a verifier, so no log or view can have the password.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};

use quorate_planner::print::{literal, quoted};
use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex};

use super::error::ShellError;
use super::session::{Session, Success};

const CTRL_C: u8 = 3;

/// Reads a line from the terminal without showing it.
fn ask(prompt: &str) -> io::Result<String> {
    let mut terminal = File::options().read(true).write(true).open("/dev/tty")?;
    let usual = termios::tcgetattr(&terminal)?;
    let mut silent = usual.clone();
    silent.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    silent.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    termios::tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let mut reader = BufReader::new(terminal.try_clone()?);
    // A terminal gives one line for each read.
    let line = terminal.write_all(prompt.as_bytes()).and_then(|()| reader.fill_buf());
    termios::tcsetattr(&terminal, OptionalActions::Now, &usual)?;
    terminal.write_all(b"\n")?;
    let line = line?.strip_suffix(b"\n").ok_or_else(|| io::Error::other("canceled"))?;
    String::from_utf8(line.to_vec()).map_err(|_| io::Error::other("the password is not UTF-8"))
}

fn ask_twice(role: &str) -> io::Result<String> {
    let password = ask(&format!("Enter new password for user \"{role}\": "))?;
    match ask("Enter it again: ")? {
        again if again != password => Err(io::Error::other("the passwords do not match")),
        _ if password.is_empty() => Err(io::Error::other("the password is empty")),
        _ => Ok(password),
    }
}

impl Session {
    /// Sets the password of a role, or of the current one.
    pub async fn change_password(&mut self, role: &str) -> Result<Success, ShellError> {
        let name = match role {
            "" => String::from("current_user"),
            role => format!("(pg_catalog.parse_ident({}))[1]", literal(role)),
        };
        let Some(rows) = self.rows_of(&format!("SELECT {name}")).await? else {
            return Ok(Success::No);
        };
        let role = String::from_iter(rows.into_iter().flatten().flatten());
        let password = match ask_twice(&role) {
            Ok(password) => password,
            Err(error) => return self.fail(&format!("\\password: {error}")),
        };
        let verifier = postgres_protocol::password::scram_sha_256(password.as_bytes());
        let sql = format!("ALTER ROLE {} PASSWORD {}", quoted(&role), literal(&verifier));
        Ok(self.rows_of(&sql).await?.map_or(Success::No, |_| Success::Yes))
    }
}
