//! Sends many statements to a server at once, and continues after a hang or a lost connection.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use super::answer::Answer;
use super::types::{Type, Value};
use crate::wire::{Mode, Reply, Url, WireClient, message, put_cstr};

/// How long a server may work on one statement.
const STATEMENT_TIMEOUT: &str = "SET statement_timeout = '15s'";

/// How long several statements may take; it is reached only if the server forgets its own limit.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// How long a server is waited for that refuses connections.
const CONNECT_ATTEMPTS: usize = 20;

/// A statement and how it travels.
#[derive(Clone, Debug)]
pub struct Ask {
    /// The SQL.
    pub sql: String,
    /// Values of its parameters, in the extended protocol.
    pub values: Vec<Value>,
    /// The protocol and the format of values, parameters too.
    pub mode: Mode,
}

impl Ask {
    /// A statement through the simple protocol.
    pub fn simple(sql: impl Into<String>) -> Ask {
        Ask { sql: sql.into(), values: Vec::new(), mode: Mode::Simple }
    }
}

/// Binary forms of values, as PostgreSQL gives them.
pub type Binaries = HashMap<(Type, String), Bytes>;

/// A connection that is made anew when it is lost.
pub struct Session {
    url: Url,
    client: Option<WireClient>,
    binaries: std::sync::Arc<Binaries>,
}

impl Session {
    /// A session with this server, which is connected to when it is first asked.
    pub fn new(url: &Url, binaries: std::sync::Arc<Binaries>) -> Session {
        Session { url: url.clone(), client: None, binaries }
    }

    /// Asks one statement through the simple protocol.
    pub async fn run(&mut self, sql: &str) -> io::Result<Answer> {
        let answers = self.ask(&[vec![Ask::simple(sql)]]).await?;
        Ok(answers.into_iter().flatten().next().expect("each statement has an answer"))
    }

    /// Asks groups of statements in one go; an error means that the server cannot be reached.
    ///
    /// If the connection breaks or nothing comes, the group at which that happened is asked once
    /// more by itself, and then given up, and the others continue.
    pub async fn ask(&mut self, groups: &[Vec<Ask>]) -> io::Result<Vec<Vec<Answer>>> {
        let mut answers: Vec<Vec<Answer>> = Vec::new();
        let mut is_alone = false;
        while answers.len() < groups.len() {
            let from = answers.len();
            let upto = if is_alone { from + 1 } else { groups.len() };
            let (mut got, failure) = self.ask_at_once(&groups[from..upto]).await?;
            let Some(failure) = failure else {
                answers.append(&mut got);
                is_alone = false;
                continue;
            };
            self.client = None;
            let broken = got.pop().unwrap_or_default();
            answers.append(&mut got);
            if is_alone || upto - from == 1 {
                let wanted = groups[answers.len()].len();
                let mut group = broken;
                group.resize(wanted, Answer::broken(&failure));
                answers.push(group);
                is_alone = false;
            } else {
                is_alone = true;
            }
        }
        Ok(answers)
    }

    /// The answers up to a failure, if there is one; the last group is then not whole.
    async fn ask_at_once(
        &mut self,
        groups: &[Vec<Ask>],
    ) -> io::Result<(Vec<Vec<Answer>>, Option<io::Error>)> {
        let mut client = self.connected().await?;
        let mut out = BytesMut::new();
        for ask in groups.iter().flatten() {
            self.encode(ask, &mut out);
        }
        let mut answers: Vec<Vec<Answer>> = Vec::new();
        let all = async {
            client.send(&out).await?;
            for group in groups {
                answers.push(Vec::new());
                for ask in group {
                    let reply = client.until_ready(Reply::default()).await?;
                    let is_binary = ask.mode == Mode::ExtendedBinary;
                    answers.last_mut().expect("pushed above").push(Answer::new(reply, is_binary));
                }
            }
            Ok::<(), io::Error>(())
        };
        let failure = match tokio::time::timeout(ANSWER_LIMIT, all).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error),
            Err(_) => Some(io::ErrorKind::TimedOut.into()),
        };
        if failure.is_none() {
            self.client = Some(client);
        }
        Ok((answers, failure))
    }

    async fn connected(&mut self) -> io::Result<WireClient> {
        if let Some(client) = self.client.take() {
            return Ok(client);
        }
        let mut attempt = 0;
        loop {
            attempt += 1;
            match WireClient::connect(&self.url).await {
                Ok(mut client) => {
                    client.run(STATEMENT_TIMEOUT, Mode::Simple).await?;
                    return Ok(client);
                }
                Err(error) if attempt == CONNECT_ATTEMPTS => return Err(error),
                Err(_) => tokio::time::sleep(Duration::from_millis(250)).await,
            }
        }
    }

    fn encode(&self, ask: &Ask, out: &mut BytesMut) {
        if ask.mode == Mode::Simple {
            out.put(message(b'Q', |body| put_cstr(body, &ask.sql)));
            return;
        }
        let is_binary = ask.mode == Mode::ExtendedBinary;
        out.put(message(b'P', |body| {
            put_cstr(body, "");
            put_cstr(body, &ask.sql);
            // As text they take their types from the statement, as binary they have them.
            let declared = if is_binary { ask.values.as_slice() } else { &[] };
            body.put_i16(declared.len() as i16);
            declared.iter().for_each(|value| body.put_u32(value.ty.oid()));
        }));
        out.put(message(b'D', |body| {
            body.put_u8(b'S');
            put_cstr(body, "");
        }));
        out.put(message(b'B', |body| {
            put_cstr(body, "");
            put_cstr(body, "");
            body.put_i16(1);
            body.put_i16(i16::from(is_binary));
            body.put_i16(ask.values.len() as i16);
            for value in &ask.values {
                match self.parameter(value, is_binary) {
                    None => body.put_i32(-1),
                    Some(bytes) => {
                        body.put_i32(bytes.len() as i32);
                        body.put(bytes);
                    }
                }
            }
            body.put_i16(1);
            body.put_i16(i16::from(is_binary));
        }));
        out.put(message(b'E', |body| {
            put_cstr(body, "");
            body.put_i32(0);
        }));
        out.put(message(b'S', |_| {}));
    }

    fn parameter(&self, value: &Value, is_binary: bool) -> Option<Bytes> {
        let text = value.text.as_ref()?;
        let as_text = Bytes::copy_from_slice(text.as_bytes());
        if !is_binary {
            return Some(as_text);
        }
        let integer = || text.parse::<i64>().unwrap_or_default();
        Some(match value.ty {
            Type::Text | Type::Varchar | Type::Char => as_text,
            Type::Int2 => Bytes::copy_from_slice(&(integer() as i16).to_be_bytes()),
            Type::Int4 => Bytes::copy_from_slice(&(integer() as i32).to_be_bytes()),
            Type::Int8 => Bytes::copy_from_slice(&integer().to_be_bytes()),
            ty => self.binaries.get(&(ty, text.clone())).cloned().unwrap_or(as_text),
        })
    }
}

/// Asks PostgreSQL for the binary form of every value there is.
pub async fn binaries(url: &Url) -> io::Result<Binaries> {
    let mut client = WireClient::connect(url).await?;
    let session = Session::new(url, std::sync::Arc::default());
    let mut known = HashMap::new();
    for ty in Type::all() {
        let texts = ty.values();
        let values = texts.iter().map(|text| format!("'{text}'::{}", ty.sql()));
        if matches!(ty, Type::Text | Type::Varchar | Type::Char) {
            continue;
        }
        let sql = format!("SELECT {}", values.collect::<Vec<_>>().join(", "));
        let mut out = BytesMut::new();
        session.encode(&Ask { sql, values: Vec::new(), mode: Mode::ExtendedBinary }, &mut out);
        client.send(&out).await?;
        let reply = client.until_ready(Reply::default()).await?;
        let row = reply.rows.into_iter().next().unwrap_or_default();
        for (text, bytes) in texts.iter().zip(row) {
            known.insert((ty, (*text).to_owned()), bytes.unwrap_or_default());
        }
    }
    Ok(known)
}
