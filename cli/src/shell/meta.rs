//! Backslash commands.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use super::conditions::Conditions;
use super::error::ShellError;
use super::script::{run_file, run_line};
use super::session::{Session, Success};
use super::splitter::Splitter;
use super::table::Format;
use super::variables;

/// The commands as they are written, with what they do; without a name, the head of a section.
pub const COMMANDS: &[(&str, &str)] = &[
    ("", "General"),
    ("q", "leave"),
    ("h [STATEMENT]", "the syntax of a statement"),
    ("g [FILE]", "run the statement typed so far, or the last one again [into a file]"),
    ("gx [FILE]", "the same, with a line for each value"),
    ("gset [PREFIX]", "the same; the values of its only row become variables"),
    ("gexec", "the same; each value of its result is run as a statement"),
    ("watch [SECONDS]", "run it again and again, until Ctrl-C"),
    ("p", "print the statement typed so far"),
    ("r", "forget the statement typed so far"),
    ("e [FILE]", "edit the statement, or a file, in $EDITOR and run it"),
    ("w FILE", "write the statement to a file"),
    ("i FILE", "run a file"),
    ("ir FILE", "the same, relative to the file that runs"),
    ("if CONDITION", "run what follows only if the condition is true"),
    ("elif CONDITION", "or else, if this one is"),
    ("else", "or else"),
    ("endif", "end the block"),
    ("o [FILE]", "write results to a file from now on, or here again"),
    ("copy TABLE FROM|TO FILE", "COPY with a file of this machine"),
    ("c DATABASE [USER]", "connect to another database"),
    ("conninfo", "about the connection"),
    ("password [ROLE]", "set a password, which is neither shown nor sent"),
    ("set [NAME VALUE]", "set a variable, for :name; also ON_ERROR_STOP and VERBOSITY"),
    ("unset NAME", "forget a variable"),
    ("echo TEXT", "print a text"),
    ("! COMMAND", "run a command of this machine"),
    ("", "Tables and more; all take a pattern"),
    ("d [NAME]", "list tables, views and sequences, or describe one"),
    ("dt", "tables"),
    ("di", "indexes"),
    ("dv", "views"),
    ("dm", "materialized views"),
    ("ds", "sequences"),
    ("dn", "schemas"),
    ("dT", "types that users made"),
    ("du", "roles"),
    ("df", "functions"),
    ("dp", "privileges and policies"),
    ("dx", "extensions"),
    ("sf FUNCTION", "the definition of a function; \\sf+ numbers its lines"),
    ("sv VIEW", "the definition of a view"),
    ("l", "databases"),
    ("", "Printing"),
    ("a", "aligned or unaligned"),
    ("t [on|off]", "rows only"),
    ("x [on|off]", "a line for each value"),
    ("timing [on|off]", "time of each statement"),
    (
        "pset NAME VALUE",
        "format (aligned, unaligned, csv, json), null, pager, expanded, tuples_only",
    ),
];

fn help() -> String {
    let line = |(usage, what): &(&str, &str)| match usage.is_empty() {
        true => format!("\n{what}\n"),
        false => format!("  \\{usage:<24} {what}\n"),
    };
    COMMANDS.iter().map(line).collect::<String>().trim_start().to_owned()
}

/// Carries out a backslash command, given without its backslash.
pub async fn run_meta(
    session: &mut Session,
    splitter: &mut Splitter,
    text: &str,
) -> Result<Success, ShellError> {
    // As in psql, a semicolon at the end does no harm.
    let text = text.trim_end_matches(';').trim();
    let (name, argument) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let raw = argument.trim();
    let words = variables::words(raw, &session.variables);
    let argument = words.first().map_or("", String::as_str);
    if session.conditions.skips() && !Conditions::has_command(name) {
        return skipped(session);
    }
    if let Some(key) = &session.restricted
        && (name, argument) != ("unrestrict", key)
    {
        return session
            .fail(&format!("\\{name} is not allowed between \\restrict and \\unrestrict"));
    }
    match name {
        "q" | "quit" => return Ok(Success::Quit),
        "g" | "gx" => return run_again(session, splitter, name == "gx", argument).await,
        "gset" => {
            let sql = splitter.take().unwrap_or_else(|| session.last_statement.clone());
            return session.set_from(&sql, argument).await;
        }
        "gexec" => {
            let sql = splitter.take().unwrap_or_else(|| session.last_statement.clone());
            return session.run_values(&sql).await;
        }
        _ if Conditions::has_command(name) => {
            let done = session.conditions.run(name, &words.join(" "));
            return done.map_or_else(|why| session.fail(&why), |()| Ok(Success::Yes));
        }
        "h" | "help" => match super::help::about(raw) {
            Some(text) => session.print(&text)?,
            None => {
                return session.fail(&format!("No help for \"{raw}\". \\h lists the statements."));
            }
        },
        "password" => return session.change_password(raw).await,
        "sf" | "sf+" | "sv" | "sv+" => return session.show_source(name, &words.join(" ")).await,
        "watch" => return watch(session, splitter, raw).await,
        "p" | "print" => {
            let pending = splitter.pending().to_owned();
            session.print(&format!("{pending}\n"))?;
        }
        "r" | "reset" => {
            splitter.take();
        }
        "e" | "edit" => return edit(session, splitter, argument).await,
        "w" | "write" => {
            let text = format!("{}\n", current(session, splitter));
            return report_failure(session, argument, std::fs::write(argument, text));
        }
        "i" | "include" | "ir" | "include_relative" => {
            let running = session.scripts.last().filter(|_| !matches!(name, "i" | "include"));
            let folder = running.and_then(|script| Path::new(&script.file).parent());
            let path = folder.unwrap_or(Path::new("")).join(argument);
            // Boxed, since a file may include files.
            return Box::pin(run_file(session, &path)).await;
        }
        "o" | "out" => return redirect(session, argument),
        "copy" => return session.client_copy(raw).await,
        "c" | "connect" => return session.change_connection(raw).await,
        "!" => {
            let done = std::process::Command::new("sh").args(["-c", raw]).status();
            return report_failure(session, "sh", done.map(drop));
        }
        "echo" => session.print(&format!("{}\n", words.join(" ")))?,
        "qecho" => session.print_bytes(format!("{}\n", words.join(" ")).as_bytes())?,
        "warn" => session.complain(&format!("{}\n", words.join(" ")))?,
        "conninfo" => session.conninfo()?,
        "set" | "unset" => return change_variable(session, name, &words),
        "restrict" => session.restricted = Some(argument.to_owned()),
        "unrestrict" => session.restricted = None,
        "encoding" if argument.is_empty() => session.print("UTF8\n")?,
        "encoding" if matches!(&*argument.to_uppercase(), "UTF8" | "UTF-8" | "UNICODE") => {}
        "?" => session.print(&help())?,
        _ => match session.show_objects(name, raw).await? {
            Some(success) => return Ok(success),
            None => return printing(session, name, raw),
        },
    }
    Ok(Success::Yes)
}

/// Tells a person that something in a branch of `\if` was not run.
pub fn skipped(session: &mut Session) -> Result<Success, ShellError> {
    if session.interactive && session.scripts.is_empty() {
        session.complain("ignored; use \\endif or Ctrl-C to leave the \\if block\n")?;
    }
    Ok(Success::Yes)
}

/// `\set` and `\unset`
fn change_variable(
    session: &mut Session,
    name: &str,
    words: &[String],
) -> Result<Success, ShellError> {
    let Some(variable) = words.first().filter(|variable| !variable.is_empty()) else {
        let all = session.variables.iter();
        let all: String = all.map(|(name, value)| format!("{name} = '{value}'\n")).collect();
        session.print(&all)?;
        return Ok(Success::Yes);
    };
    if name == "set" {
        return set_variable(session, variable, &words[1..].concat());
    }
    session.variables.remove(variable);
    session.on_error_stop &= variable != "ON_ERROR_STOP";
    Ok(Success::Yes)
}

/// Commands about how results are printed.
fn printing(session: &mut Session, name: &str, argument: &str) -> Result<Success, ShellError> {
    match name {
        "a" => {
            let aligned = session.style.format == Format::Aligned;
            set_format(session, if aligned { Format::Unaligned } else { Format::Aligned })?;
        }
        "t" => {
            let on = switch(session.style.tuples_only, argument);
            session.style.tuples_only = on;
            print_status(session, &format!("Tuples only is {}.", on_off(on)))?;
        }
        "x" => {
            let on = switch(session.style.expanded, argument);
            session.style.expanded = on;
            print_status(session, &format!("Expanded display is {}.", on_off(on)))?;
        }
        "timing" => {
            let on = switch(session.timing, argument);
            session.timing = on;
            print_status(session, &format!("Timing is {}.", on_off(on)))?;
        }
        "pset" => return pset(session, argument),
        _ => {
            return session.fail(&format!("invalid command \\{name}\nTry \\? for help."));
        }
    }
    Ok(Success::Yes)
}

fn pset(session: &mut Session, argument: &str) -> Result<Success, ShellError> {
    let (name, value) = argument.split_once(char::is_whitespace).unwrap_or((argument, ""));
    let value = unquote(value.trim());
    match (name, value) {
        ("format", "aligned") => set_format(session, Format::Aligned)?,
        ("format", "unaligned") => set_format(session, Format::Unaligned)?,
        ("format", "csv") => set_format(session, Format::Csv)?,
        ("format", "json") => set_format(session, Format::Json)?,
        ("null", _) => {
            value.clone_into(&mut session.null_text);
            print_status(session, &format!("Null display is \"{value}\"."))?;
        }
        ("pager", _) => {
            session.pager = switch(session.pager, value);
            let is = if session.pager { "used for long output" } else { "off" };
            print_status(session, &format!("Pager is {is}."))?;
        }
        ("expanded" | "x", _) => return printing(session, "x", value),
        ("tuples_only" | "t", _) => return printing(session, "t", value),
        _ => {
            return session.fail(&format!("\\pset: {argument} is not there; \\? lists what is"));
        }
    }
    Ok(Success::Yes)
}

fn set_format(session: &mut Session, format: Format) -> Result<(), ShellError> {
    session.style.format = format;
    let name = match format {
        Format::Aligned => "aligned",
        Format::Unaligned => "unaligned",
        Format::Csv => "csv",
        Format::Json => "json",
    };
    print_status(session, &format!("Output format is {name}."))
}

/// The statement typed so far, or the last one.
fn current(session: &Session, splitter: &Splitter) -> String {
    match splitter.pending() {
        "" => session.last_statement.clone(),
        pending => pending.to_owned(),
    }
}

/// Prints why something about a file failed.
fn report_failure(
    session: &mut Session,
    name: &str,
    done: std::io::Result<()>,
) -> Result<Success, ShellError> {
    match done {
        Ok(()) => Ok(Success::Yes),
        Err(error) => session.fail(&format!("{name}: {error}")),
    }
}

/// `\o`
fn redirect(session: &mut Session, argument: &str) -> Result<Success, ShellError> {
    session.redirected = None;
    if argument.is_empty() {
        return Ok(Success::Yes);
    }
    let opened = File::create(argument).map(|file| session.redirected = Some(file));
    report_failure(session, argument, opened)
}

async fn run_again(
    session: &mut Session,
    splitter: &mut Splitter,
    expanded: bool,
    file: &str,
) -> Result<Success, ShellError> {
    let statement = splitter.take().unwrap_or_else(|| session.last_statement.clone());
    if statement.is_empty() {
        return Ok(Success::Yes);
    }
    let (was_expanded, mut elsewhere) = (session.style.expanded, None);
    if !file.is_empty() {
        match File::create(file) {
            Ok(file) => elsewhere = Some(session.redirected.replace(file)),
            Err(error) => return report_failure(session, file, Err(error)),
        }
    }
    session.style.expanded |= expanded;
    let success = session.run(&statement).await;
    session.style.expanded = was_expanded;
    if let Some(before) = elsewhere {
        session.redirected = before;
    }
    success
}

/// `\watch`: `SECONDS`, or `i=SECONDS c=TIMES`.
async fn watch(
    session: &mut Session,
    splitter: &mut Splitter,
    argument: &str,
) -> Result<Success, ShellError> {
    let (mut seconds, mut times) = (2.0, u64::MAX);
    for word in argument.split_whitespace() {
        let (name, value) = word.split_once('=').unwrap_or(("i", word));
        let read = match name {
            "i" | "interval" => value.parse().map(|read: f64| seconds = read).is_ok(),
            "c" | "count" => value.parse().map(|read| times = read).is_ok(),
            _ => false,
        };
        if !read || !(0.0..=1e6).contains(&seconds) {
            return session.fail(&format!("\\watch: \"{word}\" is no number of seconds"));
        }
    }
    let statement = splitter.take().unwrap_or_else(|| session.last_statement.clone());
    while !statement.is_empty() && times > 0 {
        let success = session.run(&statement).await?;
        times -= 1;
        if success != Success::Yes || times == 0 {
            return Ok(success);
        }
        if session.interrupted_within(Duration::from_secs_f64(seconds)).await {
            break;
        }
    }
    Ok(Success::Yes)
}

/// `\e`
async fn edit(
    session: &mut Session,
    splitter: &mut Splitter,
    file: &str,
) -> Result<Success, ShellError> {
    let set = |name| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let editor = ["PSQL_EDITOR", "EDITOR", "VISUAL"].into_iter().find_map(set);
    let editor = editor.unwrap_or_else(|| String::from("vi"));
    let created = tempfile::Builder::new().suffix(".sql").tempfile();
    let temporary =
        created.map_err(|source| ShellError::Input { name: "a temporary file".into(), source })?;
    let path = match file {
        "" => temporary.path().to_owned(),
        file => file.into(),
    };
    if file.is_empty() {
        let written = std::fs::write(&path, format!("{}\n", current(session, splitter)));
        if report_failure(session, "the statement", written)? == Success::No {
            return Ok(Success::No);
        }
    }
    let mut command = std::process::Command::new("sh");
    let ended = command.args(["-c", &format!("{editor} \"$0\"")]).arg(&path).status();
    let text = match ended {
        Ok(status) if status.success() => std::fs::read_to_string(&path),
        Ok(status) => Err(std::io::Error::other(format!("it ended with {status}"))),
        Err(error) => Err(error),
    };
    let text = match text {
        Ok(text) => text,
        Err(error) => return report_failure(session, &editor, Err(error)),
    };
    splitter.take();
    session.print(&text)?;
    let mut success = Success::Yes;
    for line in text.lines() {
        success = Box::pin(run_line(session, splitter, line)).await?;
        if success != Success::Yes {
            break;
        }
    }
    Ok(success)
}

/// `\set NAME VALUE` or `-v NAME=VALUE`.
pub fn set_variable(session: &mut Session, name: &str, value: &str) -> Result<Success, ShellError> {
    if !variables::is_known(name, value) {
        return session.fail(&format!("{name} = {value} is not there: statements run as always"));
    }
    if name == "ON_ERROR_STOP" {
        session.on_error_stop = !matches!(value, "off" | "false" | "no" | "0");
    }
    session.variables.insert(name.to_owned(), value.to_owned());
    Ok(Success::Yes)
}

fn print_status(session: &mut Session, text: &str) -> Result<(), ShellError> {
    if session.quiet { Ok(()) } else { session.print(&format!("{text}\n")) }
}

fn on_off(on: bool) -> &'static str {
    if on { "on" } else { "off" }
}

fn switch(before: bool, argument: &str) -> bool {
    match argument {
        "on" | "true" | "1" => true,
        "off" | "false" | "0" => false,
        _ => !before,
    }
}

fn unquote(text: &str) -> &str {
    let inner = text.strip_prefix('\'').and_then(|text| text.strip_suffix('\''));
    inner.unwrap_or(text)
}
