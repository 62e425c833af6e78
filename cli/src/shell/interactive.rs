//! Input that a person types: line editing and history.

use super::complete::Words;
use super::error::ShellError;
use super::script::run_line;
use super::session::{Session, Success};
use super::splitter::Splitter;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config};
use std::path::PathBuf;

/// The file in the home folder that keeps the history.
const HISTORY_FILE: &str = ".quorate_history";
/// Statements the history keeps.
const HISTORY_LENGTH: usize = 10_000;

type Editor = rustyline::Editor<Words, FileHistory>;

/// Reads and runs statements until the user quits. Returns the exit code.
pub async fn run_interactive(session: &mut Session) -> Result<u8, ShellError> {
    session.interactive = true;
    if !session.quiet {
        session.greet()?;
    }
    let history = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
    let mut editor = new_editor(history.as_ref())?;
    editor.set_helper(Some(Words { names: session.names.clone() }));
    let mut has_old_names = true;
    let mut splitter = Splitter::default();
    let mut typed = String::new();
    loop {
        has_old_names = has_old_names && !session.read_names().await?;
        let prompt = session.prompt(splitter.prompt_char());
        let (back, line) = read_line(editor, prompt).await?;
        editor = back;
        match line {
            Ok(line) => {
                typed.push_str(&line);
                let success = run_line(session, &mut splitter, &line).await?;
                if splitter.is_idle() {
                    has_old_names |= may_change_names(&typed);
                    remember(&mut editor, &typed, history.as_ref(), session)?;
                    typed.clear();
                } else {
                    typed.push('\n');
                }
                match success {
                    Success::Quit => return Ok(0),
                    Success::End(code) => return Ok(code),
                    Success::Yes | Success::No => {}
                }
            }
            Err(ReadlineError::Interrupted) => {
                // Ctrl-C forgets what was typed; it never leaves.
                splitter.take();
                typed.clear();
                if session.conditions.leave() {
                    session.complain("\\if: escaped\n")?;
                }
            }
            Err(ReadlineError::Eof) => {
                session.print("\\q\n")?;
                return Ok(0);
            }
            Err(error) => return Err(input_error(error)),
        }
    }
}

fn may_change_names(typed: &str) -> bool {
    let changes = [
        "create",
        "drop",
        "alter",
        "restore",
        "search_path",
        "\\c",
        "\\connect",
        "\\i",
        "\\ir",
        "\\gexec",
    ];
    let mut words = typed.split(|c: char| c.is_whitespace() || ";=".contains(c));
    words.any(|word| changes.iter().any(|change| word.eq_ignore_ascii_case(change)))
}

fn new_editor(history: Option<&PathBuf>) -> Result<Editor, ShellError> {
    let config = Config::builder()
        .max_history_size(HISTORY_LENGTH)
        .and_then(|builder| builder.history_ignore_dups(true))
        .map_err(input_error)?
        .completion_type(CompletionType::List)
        .build();
    let mut editor = Editor::with_config(config).map_err(input_error)?;
    if let Some(path) = history.filter(|path| path.exists())
        && let Err(error) = editor.load_history(path)
    {
        eprintln!("the history in {} cannot be read: {error}", path.display());
    }
    Ok(editor)
}

/// Reads a line on a thread that may block; the editor comes back with it.
async fn read_line(
    mut editor: Editor,
    prompt: String,
) -> Result<(Editor, Result<String, ReadlineError>), ShellError> {
    let read = tokio::task::spawn_blocking(move || {
        let line = editor.readline(&prompt);
        (editor, line)
    });
    read.await.map_err(|error| ShellError::Input {
        name: "the terminal".to_owned(),
        source: std::io::Error::other(error),
    })
}

fn remember(
    editor: &mut Editor,
    typed: &str,
    history: Option<&PathBuf>,
    session: &mut Session,
) -> Result<(), ShellError> {
    let typed = typed.trim();
    if typed.is_empty() || has_secret(typed) {
        return Ok(());
    }
    let added = editor.add_history_entry(typed);
    let saved = match history {
        Some(path) if matches!(added, Ok(true)) => editor.append_history(path),
        _ => Ok(()),
    };
    match added.and(saved) {
        Ok(()) => Ok(()),
        Err(error) => session.complain(&format!("the history was not kept: {error}\n")),
    }
}

fn input_error(error: ReadlineError) -> ShellError {
    ShellError::Input { name: "the terminal".to_owned(), source: std::io::Error::other(error) }
}

/// Whether a statement may have a password or a key, which no history keeps.
fn has_secret(typed: &str) -> bool {
    let typed = typed.to_lowercase();
    let is_given = |word: &&str| {
        let mut behind = typed.split(*word).skip(1).map(str::trim_start);
        behind.any(|rest| rest.starts_with(['\'', '=', '$']) || rest.starts_with("e'"))
    };
    let in_url = typed.split("://").skip(1).filter_map(|rest| rest.split_once('@'));
    ["password", "passphrase", "access_key"].iter().any(is_given)
        || in_url.into_iter().any(|(user, _)| user.contains(':'))
}

#[cfg(test)]
mod tests {
    #[test]
    fn passwords_stay_out_of_the_history() {
        assert!(super::has_secret("ALTER ROLE ann PASSWORD\n'apples';"));
        assert!(super::has_secret("\\c postgres://ann:apples@localhost/shop"));
        assert!(!super::has_secret("SELECT password FROM users;"));
    }
}
