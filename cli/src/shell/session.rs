//! A session: runs statements, prints their results, knows the settings.

use super::conditions::Conditions;
use super::error::{ServerMessage, ShellError, Show as _};
use super::input::Lines;
use super::names::Names;
use super::options::ShellOptions;
use super::pager;
use super::table::{Column, Format, Row, Style, Table};
use super::variables::Variables;
use futures::FutureExt;
use quorate_client::{Answer, ClientError, Target, TxState, Wire, WireColumn};
use std::fs::File;
use std::io::{self, Write};
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Where results and errors go.
pub struct Console {
    /// Results.
    pub out: Box<dyn Write + Send>,
    /// Errors and notices.
    pub err: Box<dyn Write + Send>,
}

impl Console {
    /// Standard output and standard error.
    pub fn standard() -> Self {
        Self { out: Box::new(io::stdout()), err: Box::new(io::stderr()) }
    }
}

/// Whether a statement or command succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Success {
    /// The statement or command succeeded.
    Yes,
    /// The statement or command failed, and the reason was printed.
    No,
    /// `\q`: the script or the interactive shell must end.
    Quit,
    /// The shell must end at once with this code.
    End(u8),
}

/// A place in a script, to be named in errors.
#[derive(Clone, Debug)]
pub struct ScriptPlace {
    /// The script's file.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
}

/// A session and its settings.
pub struct Session {
    pub(super) wire: Wire,
    target: Target,
    console: Console,
    interrupts: Signal,
    /// Whether the statement that runs was asked to end.
    cancelled: bool,
    /// How results are printed.
    pub style: Style,
    /// Whether the time of each statement is printed.
    pub timing: bool,
    /// Whether command tags are left out.
    pub quiet: bool,
    /// Whether a script ends at its first error.
    pub on_error_stop: bool,
    /// Whether the session is interactive.
    pub interactive: bool,
    /// The place in the scripts that run, the innermost last.
    pub scripts: Vec<ScriptPlace>,
    /// The statement that ran last, for `\g` on an empty line.
    pub last_statement: String,
    /// The rows of the last result.
    pub(super) last_rows: Vec<Row>,
    /// What scripts are read from, the innermost last.
    pub inputs: Vec<Lines>,
    /// Variables by name.
    pub variables: Variables,
    /// The open `\if` blocks of the innermost input.
    pub conditions: Conditions,
    /// The names for the Tab key.
    pub names: Names,
    /// Where results go if not to the console.
    pub redirected: Option<File>,
    /// Shown for NULL.
    pub null_text: String,
    /// Whether a person sees long results through a pager.
    pub pager: bool,
    /// Backslash commands are refused until this key comes.
    pub restricted: Option<String>,
    /// The file that `\copy` sends.
    pub(super) copy_from: Option<Lines>,
    /// The file that `\copy` writes.
    pub(super) copy_to: Option<File>,
}

/// What a script ends with after Ctrl-C, as programs ended by that signal do.
const CODE_INTERRUPTED: u8 = 130;

/// The `application_name` of the shell.
const APPLICATION: &str = "quorate sql";

/// Results of a query that are not printed.
type Collected = Result<Vec<Row>, ServerMessage>;

#[expect(clippy::disallowed_methods, reason = "a shell tells how long a statement really took")]
fn now() -> Instant {
    Instant::now()
}

impl Session {
    /// Connects.
    pub async fn open(options: &ShellOptions, console: Console) -> Result<Self, ShellError> {
        let target = Target::parse(&options.url)?
            .with_password_file()
            .with_certs(options.certs_dir.as_deref());
        let target = target.with_default("application_name", APPLICATION);
        let wire = Wire::connect(&target).await?;
        let interrupts = signal(SignalKind::interrupt())
            .map_err(|source| ShellError::Input { name: "signals".to_owned(), source })?;
        let format = match (options.csv, options.unaligned) {
            _ if options.json => Format::Json,
            (true, _) => Format::Csv,
            (false, true) => Format::Unaligned,
            (false, false) => Format::Aligned,
        };
        let style = Style { format, tuples_only: options.tuples_only, expanded: options.expanded };
        let redirected = options.output.as_ref().map(|path| {
            let name = || path.display().to_string();
            File::create(path).map_err(|source| ShellError::Input { name: name(), source })
        });
        Ok(Self {
            inputs: Vec::new(),
            variables: Variables::new(),
            conditions: Conditions::default(),
            names: Names::default(),
            redirected: redirected.transpose()?,
            null_text: String::new(),
            pager: true,
            restricted: None,
            copy_from: None,
            copy_to: None,
            wire,
            target,
            console,
            interrupts,
            cancelled: false,
            style,
            timing: false,
            quiet: options.quiet,
            on_error_stop: false,
            interactive: false,
            scripts: Vec::new(),
            last_statement: String::new(),
            last_rows: Vec::new(),
        })
    }

    /// Prints to the results.
    pub fn print(&mut self, text: &str) -> Result<(), ShellError> {
        let written = self.console.out.write_all(text.as_bytes());
        written.and_then(|()| self.console.out.flush()).map_err(ShellError::Output)
    }

    /// Prints a result, where it is to go.
    pub(super) fn print_bytes(&mut self, bytes: &[u8]) -> Result<(), ShellError> {
        let out: &mut dyn Write = match &mut self.redirected {
            Some(file) => file,
            None => &mut self.console.out,
        };
        out.write_all(bytes).and_then(|()| out.flush()).map_err(ShellError::Output)
    }

    /// Prints a message of the server; `sql` is the text that was sent.
    pub fn report(&mut self, message: &ServerMessage, sql: &str) -> Result<(), ShellError> {
        let verbosity = self.variables.get("VERBOSITY").map_or("", String::as_str);
        self.complain(&message.show_at(verbosity, sql))
    }

    /// Prints to the errors, with the place in the script if one runs.
    pub fn complain(&mut self, text: &str) -> Result<(), ShellError> {
        let place = match self.scripts.last() {
            Some(script) => format!("quorate:{}:{}: ", script.file, script.line),
            None => String::new(),
        };
        let written = self.console.err.write_all(format!("{place}{text}").as_bytes());
        written.and_then(|()| self.console.err.flush()).map_err(ShellError::Output)
    }

    /// Prints why a command has failed.
    pub fn fail(&mut self, why: &str) -> Result<Success, ShellError> {
        self.complain(&format!("{why}\n")).map(|()| Success::No)
    }

    /// Runs statements and prints their results.
    pub async fn run(&mut self, sql: &str) -> Result<Success, ShellError> {
        sql.clone_into(&mut self.last_statement);
        let start = now();
        let result = self.run_and_print(sql).await;
        match result {
            Err(ShellError::Connection(ClientError::Lost { server, reason })) => {
                self.reconnect(server, reason).await
            }
            Ok(success) => {
                if self.timing {
                    let ms = start.elapsed().as_secs_f64() * 1000.0;
                    self.print(&format!("Time: {ms:.3} ms\n"))?;
                }
                Ok(success)
            }
            Err(other) => Err(other),
        }
    }

    async fn run_and_print(&mut self, sql: &str) -> Result<Success, ShellError> {
        self.cancelled = false;
        // A Ctrl-C from before this statement is not meant for it.
        while self.interactive && self.interrupts.recv().now_or_never().is_some() {}
        self.wire.query(sql).await?;
        let (mut table, mut copied) = (None::<Table>, false);
        let mut success = Success::Yes;
        loop {
            let Some(answer) = self.answer_or_interrupt().await? else {
                return Ok(Success::End(CODE_INTERRUPTED));
            };
            match answer {
                Answer::Columns(columns) => {
                    let column = |c: WireColumn| Column { name: c.name, numeric: c.numeric };
                    let columns = columns.into_iter().map(column).collect();
                    table = Some(Table { columns, ..Table::default() });
                }
                Answer::Row(row) => {
                    if let Some(table) = &mut table {
                        table.rows.push(row);
                    }
                }
                // No command tag is printed after data that goes to the result stream.
                Answer::Done(_) if std::mem::take(&mut copied) => {}
                Answer::Done(tag) => self.print_result(table.take(), &tag)?,
                Answer::CopyOut(data) => {
                    copied = self.copy_to.is_none();
                    self.copied_out(&data)?;
                }
                Answer::CopyIn { is_binary } => self.send_data(is_binary).await?,
                Answer::Error(error) => {
                    success = Success::No;
                    // What came before the error is lost in psql, too.
                    table = None;
                    self.report(&error, sql)?;
                }
                Answer::Notice(notice) => self.report(&notice, sql)?,
                Answer::Empty => {}
                Answer::Ready if self.cancelled && !self.interactive => {
                    return Ok(Success::End(CODE_INTERRUPTED));
                }
                Answer::Ready => return Ok(success),
            }
        }
    }

    /// The next answer; while waiting for it, Ctrl-C asks the server to cancel. `None` if the
    /// shell is to end.
    async fn answer_or_interrupt(&mut self) -> Result<Option<Answer>, ShellError> {
        loop {
            let canceller = self.wire.canceller();
            tokio::select! {
                answer = self.wire.answer() => return Ok(Some(answer?)),
                _ = self.interrupts.recv() => {}
            }
            if self.cancelled && !self.interactive {
                return Ok(None);
            }
            self.cancelled = true;
            match canceller.cancel().await {
                Ok(()) => self.complain("Cancel request sent\n")?,
                Err(reason) => self.complain(&format!("Cancel request failed: {reason}\n"))?,
            }
        }
    }

    fn print_result(&mut self, table: Option<Table>, tag: &str) -> Result<(), ShellError> {
        let has_table = table.is_some();
        if let Some(mut table) = table {
            if !self.null_text.is_empty() && self.style.format != Format::Json {
                let cells = table.rows.iter_mut().flatten().filter(|cell| cell.is_none());
                cells.for_each(|cell| *cell = Some(self.null_text.clone()));
            }
            let text = table.show(self.style);
            let paged = self.interactive && self.pager && self.redirected.is_none();
            if !paged || !pager::show(&text) {
                self.print_bytes(text.as_bytes())?;
            }
            self.last_rows = table.rows;
        }
        let changes = ["INSERT", "UPDATE", "DELETE", "MERGE"];
        let shows_tag = !has_table || changes.iter().any(|word| tag.starts_with(word));
        if shows_tag && !self.quiet {
            self.print(&format!("{tag}\n"))?;
        }
        Ok(())
    }

    /// Tries once to get the session back; a script ends in any case.
    async fn reconnect(&mut self, server: String, reason: String) -> Result<Success, ShellError> {
        if !self.interactive {
            return Err(ClientError::Lost { server, reason }.into());
        }
        self.complain(&format!("The connection to {server} was lost ({reason}).\n"))?;
        self.wire = Wire::connect(&self.target).await?;
        self.complain(&format!("Connected again, to {}.\n", self.wire.server()))?;
        Ok(Success::No)
    }

    /// Runs an internal query and returns its rows.
    pub async fn collect(&mut self, sql: &str) -> Result<Collected, ShellError> {
        Ok(self.fetch(sql).await?.map(|(_, rows)| rows))
    }

    /// Like `collect`, and also returns the column names.
    async fn fetch(
        &mut self,
        sql: &str,
    ) -> Result<Result<(Vec<String>, Vec<Row>), ServerMessage>, ShellError> {
        self.wire.query(sql).await?;
        let (mut names, mut rows, mut failure) = (Vec::new(), Vec::new(), None);
        loop {
            match self.wire.answer().await? {
                Answer::Columns(columns) => {
                    names = columns.into_iter().map(|column| column.name).collect();
                }
                Answer::Row(row) => rows.push(row),
                Answer::Error(error) => failure = Some(error),
                Answer::Ready => return Ok(failure.map_or(Ok((names, rows)), Err)),
                Answer::CopyIn { .. } => self.wire.give_up_copy("no data is expected").await?,
                Answer::Done(_) | Answer::Empty | Answer::CopyOut(_) | Answer::Notice(_) => {}
            }
        }
    }

    /// `\gset`: variables from the only row of a query.
    pub async fn set_from(&mut self, sql: &str, prefix: &str) -> Result<Success, ShellError> {
        let (names, mut rows) = match self.fetch(sql).await? {
            Ok(found) => found,
            Err(error) => {
                self.report(&error, sql)?;
                return Ok(Success::No);
            }
        };
        let Some(row) = rows.pop().filter(|_| rows.is_empty()) else {
            return self.fail("\\gset needs a query that gives one row");
        };
        for (name, value) in names.into_iter().zip(row) {
            let name = format!("{prefix}{name}");
            match value {
                Some(value) => self.variables.insert(name, value),
                None => self.variables.remove(&name),
            };
        }
        Ok(Success::Yes)
    }

    /// `\gexec`: runs each value of a query's result as a statement.
    pub async fn run_values(&mut self, sql: &str) -> Result<Success, ShellError> {
        let Some(rows) = self.rows_of(sql).await? else { return Ok(Success::No) };
        let mut success = Success::Yes;
        for statement in rows.into_iter().flatten().flatten() {
            match self.run(&statement).await? {
                Success::Yes => {}
                Success::No if !self.on_error_stop && !self.cancelled => success = Success::No,
                other => return Ok(other),
            }
        }
        sql.clone_into(&mut self.last_statement);
        Ok(success)
    }

    /// `\c`: another database, also as another user.
    pub async fn change_connection(&mut self, argument: &str) -> Result<Success, ShellError> {
        let target = match self.target.changed(argument) {
            Ok(target) => target.with_default("application_name", APPLICATION),
            Err(error) => return self.fail(&error.to_string()),
        };
        match Wire::connect(&target).await {
            Ok(wire) => (self.wire, self.target) = (wire, target),
            Err(error) if self.interactive => {
                return self.fail(&format!("{error}\nThe connection before is kept."));
            }
            // What follows in a script is meant for the other database.
            Err(error) => return Err(error.into()),
        }
        if !self.quiet {
            let (database, user) = (&self.target.database, &self.target.user);
            let text =
                format!("You are now connected to database \"{database}\" as user \"{user}\".\n");
            self.print(&text)?;
        }
        Ok(Success::Yes)
    }

    /// Whether no transaction is open.
    pub fn is_idle(&self) -> bool {
        self.wire.state == TxState::Idle
    }

    /// Waits, and returns whether Ctrl-C was pressed.
    pub async fn interrupted_within(&mut self, time: Duration) -> bool {
        tokio::time::timeout(time, self.interrupts.recv()).await.is_ok()
    }

    /// The prompt, with the character that shows which quote or bracket is open.
    pub fn prompt(&self, open: char) -> String {
        let open = if self.conditions.skips() { '@' } else { open };
        let state = match self.wire.state {
            TxState::Idle => "",
            TxState::Open => "*",
            TxState::Failed => "!",
        };
        format!("{}{open}{state}> ", self.target.database)
    }

    /// Prints the greeting.
    pub fn greet(&mut self) -> Result<(), ShellError> {
        let (server, version) = (self.wire.server(), self.wire.server_version.clone());
        let text =
            format!("Connected to {server}, server version {version}.\nType \"\\?\" for help.\n\n");
        self.print(&text)
    }

    /// Prints the connection's details.
    pub fn conninfo(&mut self) -> Result<(), ShellError> {
        let text = format!(
            "You are connected to database \"{}\" as user \"{}\" at {} (server version {}).\n",
            self.target.database,
            self.target.user,
            self.wire.server(),
            self.wire.server_version,
        );
        self.print(&text)
    }

    /// Ends the session.
    pub async fn close(self) {
        self.wire.close().await;
    }
}
