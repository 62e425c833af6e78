//! Input that is not typed: files, pipes, `-c`.

use super::conditions::commands_in;
use super::error::ShellError;
use super::input::{Lines, not_utf8};
use super::meta::{run_meta, skipped};
use super::session::{ScriptPlace, Session, Success};
use super::splitter::{Piece, Splitter};
use std::io::{self, BufReader, Read};
use std::path::Path;

/// How deep files may include files.
const DEPTH_MAX: usize = 64;
/// What a script ends with at its first error if ON_ERROR_STOP is set, as in psql.
pub const CODE_SCRIPT_STOPPED: u8 = 3;

/// Runs a file; `-` is standard input.
pub async fn run_file(session: &mut Session, path: &Path) -> Result<Success, ShellError> {
    let name = path.display().to_string();
    if path.as_os_str() == "-" {
        return run_opened(session, Ok(std::io::stdin()), "<stdin>".to_owned()).await;
    }
    if session.scripts.len() >= DEPTH_MAX {
        return session.fail(&format!("{name}: files include each other too deeply"));
    }
    run_opened(session, std::fs::File::open(path), name).await
}

async fn run_opened(
    session: &mut Session,
    opened: io::Result<impl Read + Send + 'static>,
    name: String,
) -> Result<Success, ShellError> {
    let lines = |input| Lines::of_script(Box::new(BufReader::new(input)));
    match opened.and_then(lines) {
        Ok(lines) => run_lines(session, lines, Some(name)).await,
        Err(error) => session.fail(&format!("{name}: {error}")),
    }
}

/// Runs lines until they end, someone quits, or an error stops them. `name` stands in errors.
pub async fn run_lines(
    session: &mut Session,
    input: Lines,
    name: Option<String>,
) -> Result<Success, ShellError> {
    let depth = session.scripts.len();
    let shown = name.clone().unwrap_or_else(|| "standard input".to_owned());
    session.scripts.extend(name.map(|file| ScriptPlace { file, line: 0 }));
    let is_named = session.scripts.len() > depth;
    let mut splitter = Splitter::default();
    let outer = std::mem::take(&mut session.conditions);
    let mut success = Success::Yes;
    let mut line = Vec::new();
    // A COPY among the statements reads on from here.
    session.inputs.push(input);
    let inputs = session.inputs.len();
    while success == Success::Yes {
        line.clear();
        session.inputs.truncate(inputs);
        let Some(input) = session.inputs.last_mut() else { break };
        let read = input.next(&mut line);
        let number = input.number;
        if !read.map_err(|source| ShellError::Input { name: shown.clone(), source })? {
            break;
        }
        if is_named && let Some(place) = session.scripts.last_mut() {
            place.line = number;
        }
        success = match std::str::from_utf8(&line) {
            Ok(text) if text.contains('\0') => {
                session.complain(
                    "this line has a zero byte, which no statement can have; if the file is \
                     UTF-16, save it as UTF-8\n",
                )?;
                splitter.take();
                Success::No
            }
            Ok(text) => {
                let text = text.strip_suffix('\n').unwrap_or(text);
                run_line(session, &mut splitter, text).await?
            }
            Err(error) => {
                session.complain(&not_utf8(&line, error))?;
                splitter.take();
                Success::No
            }
        };
    }
    session.inputs.truncate(inputs - 1);
    if success == Success::Yes
        && let Some(rest) = splitter.take().filter(|_| !session.conditions.skips())
    {
        let result = session.run(&rest).await?;
        success = stop_if_asked(session, result);
    }
    if std::mem::replace(&mut session.conditions, outer).leave() && success == Success::Yes {
        let result = session.fail("reached EOF without finding closing \\endif(s)")?;
        success = stop_if_asked(session, result);
    }
    session.scripts.truncate(depth);
    // Quitting ends this script, not the one that included it.
    Ok(if success == Success::Quit { Success::Yes } else { success })
}

/// Runs what one line completes.
pub async fn run_line(
    session: &mut Session,
    splitter: &mut Splitter,
    line: &str,
) -> Result<Success, ShellError> {
    // Commands are the last pieces of their line, so its SQL lies in one branch.
    let pieces = match session.conditions.skips() {
        true => session.conditions.skipped.push_line(line),
        false => splitter.push_line_with(line, &session.variables),
    };
    let apart = |piece| match piece {
        Piece::Meta(text) => {
            commands_in(&text).into_iter().map(|one| Piece::Meta(one.to_owned())).collect()
        }
        statement => vec![statement],
    };
    for piece in pieces.into_iter().flat_map(apart) {
        let result = match piece {
            Piece::Statement(_) if session.conditions.skips() => skipped(session)?,
            Piece::Statement(sql) => session.run(&sql).await?,
            Piece::Meta(text) => run_meta(session, splitter, &text).await?,
        };
        let result = stop_if_asked(session, result);
        if matches!(result, Success::Quit | Success::End(_)) {
            return Ok(result);
        }
    }
    Ok(Success::Yes)
}

/// A failure ends a script if ON_ERROR_STOP is set, and does nothing else.
fn stop_if_asked(session: &Session, result: Success) -> Success {
    match result {
        Success::No if session.on_error_stop && !session.interactive => {
            Success::End(CODE_SCRIPT_STOPPED)
        }
        Success::No | Success::Yes => Success::Yes,
        Success::Quit => Success::Quit,
        Success::End(code) => Success::End(code),
    }
}

/// Runs the text of a `-c`: one backslash command, or SQL that is sent as it is.
pub async fn run_command(session: &mut Session, text: &str) -> Result<Success, ShellError> {
    match text.trim_start().strip_prefix('\\') {
        Some(command) => run_meta(session, &mut Splitter::default(), command).await,
        None => session.run(text).await,
    }
}
