//! What a generated session sends, and the smaller sessions that can be made from it.

use std::fmt;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use crate::generator::grammar::Grammar;

/// The share of episodes in which another session holds a row.
const CONTENDED: f64 = 0.08;

/// How the statements of a request are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// As one text of the simple protocol.
    Text,
    /// Through the extended protocol, with one `Sync` after the last.
    Pipeline,
    /// Like `Pipeline`, as statements that the session has prepared at its start.
    Prepared,
    /// Like `Pipeline`, but the client waits for each answer before it sends more.
    Flushed,
}

/// The ways, as often as they are drawn.
const WAYS: [Way; 5] = [Way::Text, Way::Text, Way::Pipeline, Way::Prepared, Way::Flushed];

fn statements_of(text: &str) -> Vec<String> {
    text.split("; ").map(str::to_owned).collect()
}

/// Separates the statement of a row's holder, if a line has one, from those of the request.
fn with_release(line: &str) -> (Option<String>, &str) {
    line.split_once(" => ").map_or((None, line), |(release, text)| (Some(release.into()), text))
}

/// A statement of the grammar.
pub(super) enum Step<'a> {
    Sql(&'a str),
    /// Binds the named portal to a statement, and fetches one row.
    Open(&'a str),
    /// Fetches the next row of that portal.
    Resume,
}

impl<'a> Step<'a> {
    pub fn of(statement: &'a str) -> Self {
        match statement.strip_prefix("OPEN p AS ") {
            Some(sql) => Self::Open(sql),
            None if statement == "RESUME p" => Self::Resume,
            None => Self::Sql(statement),
        }
    }
}

/// The statements up to one `ReadyForQuery`.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub way: Way,
    pub statements: Vec<String>,
    /// If another session holds a row: the statement that it runs once the request waits.
    pub release: Option<String>,
}

impl Request {
    fn draw(grammar: &mut Grammar, statements: Vec<String>, release: Option<String>) -> Self {
        let is_sql = statements.iter().all(|one| matches!(Step::of(one), Step::Sql(_)));
        let ways: Vec<Way> = WAYS.into_iter().filter(|way| is_sql || *way != Way::Text).collect();
        let way = *ways.choose(&mut grammar.rng).expect("some way fits");
        Self { way, statements, release }
    }

    /// Reads a line of `cases.txt`.
    fn parse(line: &str) -> Option<Self> {
        let (name, rest) = line.split_once(": ")?;
        let way = *WAYS.iter().find(|way| format!("{way:?}") == name)?;
        let (release, text) = with_release(rest);
        Some(Self { way, statements: statements_of(text), release })
    }

    /// Whether the request may leave a prepared transaction behind.
    pub fn prepares_transaction(&self) -> bool {
        self.statements.last().is_some_and(|last| prepares_transaction(last))
    }
}

fn prepares_transaction(statement: &str) -> bool {
    statement.starts_with("PREPARE TRANSACTION")
}

/// The requests of one session.
#[derive(Clone, Debug)]
pub(super) struct Script {
    /// Quorate's value of `quorate.rehearse`, which must change no answer.
    pub rehearsal: Option<&'static str>,
    pub requests: Vec<Request>,
}

impl Script {
    pub fn draw(grammar: &mut Grammar) -> Self {
        let mut requests = Vec::new();
        for _ in 0..grammar.rng.random_range(2..6) {
            if grammar.rng.random_bool(CONTENDED) {
                let line = grammar.statement("{contended}");
                let (release, text) = with_release(&line);
                requests.push(Request::draw(grammar, statements_of(text), release));
                continue;
            }
            let statements = statements_of(&grammar.statement("{episode}"));
            let joins = [0.0, 0.5, 0.8][grammar.rng.random_range(0..3)];
            // A later statement could wait for the locks of a prepared transaction. After an
            // earlier one outside a block, PostgreSQL may answer `ROLLBACK` and yet commit.
            let are_joined = |one: &String, next: &String| {
                !prepares_transaction(one)
                    && !prepares_transaction(next)
                    && grammar.rng.random_bool(joins)
            };
            let groups: Vec<_> = statements.chunk_by(are_joined).collect();
            for group in groups {
                requests.push(Request::draw(grammar, group.to_vec(), None));
            }
        }
        let rehearsals = [None, None, Some("forwarding"), Some("restarts")];
        Self { rehearsal: rehearsals[grammar.rng.random_range(0..rehearsals.len())], requests }
    }

    /// The sessions of `cases.txt`.
    pub fn cases() -> Vec<Self> {
        let script = |text: &str| {
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            let requests = lines.map(|line| Request::parse(line).expect(line)).collect();
            Self { rehearsal: None, requests }
        };
        include_str!("cases.txt").split("\n\n").skip(1).map(script).collect()
    }

    pub fn statement_count(&self) -> usize {
        self.requests.iter().map(|request| request.statements.len()).sum()
    }

    /// The script without the statement at a place, which counts through all requests.
    pub fn without(&self, mut place: usize) -> Self {
        let mut smaller = self.clone();
        for request in &mut smaller.requests {
            if place < request.statements.len() {
                request.statements.remove(place);
                break;
            }
            place -= request.statements.len();
        }
        smaller.requests.retain(|request| !request.statements.is_empty());
        smaller
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(rehearsal) = self.rehearsal {
            writeln!(f, "SET quorate.rehearse = {rehearsal};")?;
        }
        for Request { way, statements, release } in &self.requests {
            write!(f, "{};  -- {way:?}", statements.join("; "))?;
            if let Some(release) = release {
                write!(f, ", at READ COMMITTED, while the holder of row 1 runs {release}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
