//! Sends the requests of a generated session, and records all that a client can see of the answers.

use std::collections::BTreeMap;
use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};

use super::script::{Request, Step, Way};
use crate::wire::{
    Mode, Reply, Url, WireClient, get_cstr, message, parse_error, parse_row, put_cstr,
};

/// The name of the one named portal.
const PORTAL: &str = "p";

/// The reported settings that the grammar changes.
const REPORTED: [&str; 7] = [
    "application_name",
    "DateStyle",
    "default_transaction_read_only",
    "IntervalStyle",
    "is_superuser",
    "session_authorization",
    "TimeZone",
];

/// The answers to one request.
#[derive(Clone, Debug, Default)]
pub(super) struct Answers {
    /// The tag and the rows of each statement that has succeeded.
    pub results: Vec<String>,
    /// The SQLSTATE of the error, or nothing.
    pub code: String,
    pub message: String,
    /// The SQLSTATE of each warning.
    pub warnings: Vec<String>,
    /// The transaction status afterwards.
    pub status: char,
    /// The reported settings afterwards.
    pub settings: BTreeMap<String, String>,
}

/// One connection.
pub(super) struct Client {
    wire: WireClient,
    settings: BTreeMap<String, String>,
    /// The names of the prepared statements, by their texts.
    prepared: BTreeMap<String, String>,
}

fn parse(name: &str, sql: &str) -> BytesMut {
    message(b'P', |body| {
        put_cstr(body, name);
        put_cstr(body, sql);
        body.put_i16(0);
    })
}

impl Client {
    pub async fn connect(url: &Url) -> io::Result<Self> {
        let wire = WireClient::connect(url).await?;
        let settings = wire.parameters.iter().cloned().collect();
        Ok(Self { wire, settings, prepared: BTreeMap::new() })
    }

    /// Runs a text that must succeed.
    pub async fn must(&mut self, sql: &str) -> io::Result<Vec<Vec<Option<Bytes>>>> {
        let Reply { error, rows, .. } = self.wire.run(sql, Mode::Simple).await?;
        match error {
            Some(error) => Err(io::Error::other(format!("{sql}: {}", error.message()))),
            None => Ok(rows),
        }
    }

    /// Prepares a statement under a name, unless it uses an object that does not exist yet.
    pub async fn prepare(&mut self, statement: &str) -> io::Result<()> {
        let (Step::Sql(sql) | Step::Open(sql)) = Step::of(statement) else { return Ok(()) };
        // The columns of these are those of a cursor or a statement that comes later.
        let is_early = sql.starts_with("FETCH") || sql.starts_with("EXECUTE");
        if is_early || self.prepared.contains_key(sql) {
            return Ok(());
        }
        let name = format!("s{}", self.prepared.len());
        self.wire.send(&[parse(&name, sql), message(b'S', |_| {})].concat()).await?;
        if self.wire.until_ready(Reply::default()).await?.error.is_none() {
            self.prepared.insert(sql.to_owned(), name);
        }
        Ok(())
    }

    pub async fn text(&mut self, sql: &str) -> io::Result<Answers> {
        self.wire.send(&message(b'Q', |body| put_cstr(body, sql))).await?;
        self.until_ready(Answers::default()).await
    }

    pub async fn ask(&mut self, request: &Request) -> io::Result<Answers> {
        if request.way == Way::Text {
            return self.text(&request.statements.join("; ")).await;
        }
        let mut answers = Answers::default();
        let mut out = BytesMut::new();
        for statement in &request.statements {
            self.encode(statement, request.way, &mut out);
            if request.way == Way::Flushed {
                out.put(message(b'H', |_| {}));
                self.wire.send(&out.split()).await?;
                if self.receive(&mut answers).await? == b'E' {
                    break;
                }
            }
        }
        out.put(message(b'S', |_| {}));
        self.wire.send(&out).await?;
        self.until_ready(answers).await
    }

    fn encode(&self, statement: &str, way: Way, out: &mut BytesMut) {
        let (portal, sql) = match Step::of(statement) {
            Step::Sql(sql) => ("", Some(sql)),
            Step::Open(sql) => (PORTAL, Some(sql)),
            Step::Resume => (PORTAL, None),
        };
        if let Some(sql) = sql {
            let name = self.prepared.get(sql).filter(|_| way == Way::Prepared);
            if name.is_none() {
                out.put(parse("", sql));
            }
            out.put(message(b'B', |body| {
                put_cstr(body, portal);
                put_cstr(body, name.map_or("", String::as_str));
                body.put_slice(&[0; 6]);
            }));
        }
        out.put(message(b'E', |body| {
            put_cstr(body, portal);
            body.put_i32(i32::from(portal == PORTAL));
        }));
    }

    async fn until_ready(&mut self, mut answers: Answers) -> io::Result<Answers> {
        while self.receive(&mut answers).await? != b'Z' {}
        answers.settings = self.settings.clone();
        answers.settings.retain(|name, _| REPORTED.contains(&name.as_str()));
        Ok(answers)
    }

    /// Receives messages up to the end of a statement or of the request, and returns the kind of
    /// the last one.
    async fn receive(&mut self, answers: &mut Answers) -> io::Result<u8> {
        let mut rows = Vec::new();
        loop {
            let (kind, mut body) = self.wire.receive().await?;
            match kind {
                b'D' => {
                    let values = parse_row(body)?.into_iter().map(|value| match value {
                        Some(value) => String::from_utf8_lossy(&value).into_owned(),
                        None => String::from("NULL"),
                    });
                    rows.push(values.collect::<Vec<_>>().join(", "));
                }
                b'C' | b's' => {
                    let tag = if kind == b'C' { get_cstr(&mut body)? } else { "suspended".into() };
                    if ["DISCARD ALL", "DEALLOCATE ALL"].contains(&tag.as_str()) {
                        self.prepared.clear();
                    }
                    answers.results.push(format!("{tag} ({})", rows.join(" / ")));
                }
                b'E' => {
                    let error = parse_error(body)?;
                    answers.code = error.sqlstate().to_owned();
                    answers.message = error.message().to_owned();
                }
                b'N' => {
                    let notice = parse_error(body)?;
                    if notice.field(b'S') == Some("WARNING") {
                        answers.warnings.push(notice.sqlstate().to_owned());
                    }
                }
                b'S' => _ = self.settings.insert(get_cstr(&mut body)?, get_cstr(&mut body)?),
                b'Z' => answers.status = body.first().map_or('?', |status| char::from(*status)),
                _ => {}
            }
            if matches!(kind, b'C' | b's' | b'E' | b'Z') {
                return Ok(kind);
            }
        }
    }
}
