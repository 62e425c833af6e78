//! A connection that speaks the simple query protocol and keeps all that a shell shows and a
//! driver hides: command tags, column types, the transaction's state, positions of errors.

use crate::encryption::binding_data;
use crate::error::{ClientError, ServerMessage};
use crate::session_kind::SessionKind;
use crate::target::{Place, Target};
use bytes::{Buf as _, Bytes, BytesMut};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    self, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{ErrorFields, Message};
use postgres_protocol::message::frontend;
use quorate_proto::saslprep::equivalent_for_rfc_client;
use quorate_proto::tls::link::keep_alive;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::config::ChannelBinding;
use tokio_postgres::fallible_iterator::FallibleIterator;

/// How long closing may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The error for a server that would let the client in without the channel binding it requires.
const NOT_BOUND: &str = "channel binding is required, but the server does not authenticate with it";
/// The room for one read from the connection.
const READ_BYTES: usize = 64 << 10;
/// Types whose values are numbers: int2, int4, int8, oid, float4, float8, money, numeric, xid, cid.
const NUMERIC_TYPES: [u32; 10] = [20, 21, 23, 26, 28, 29, 700, 701, 790, 1700];

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The transaction state that the server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxState {
    /// None is open.
    Idle,
    /// One is open.
    Open,
    /// One is open and can only be rolled back.
    Failed,
}

/// A column of a result.
#[derive(Clone, Debug)]
pub struct WireColumn {
    /// The column's name.
    pub name: String,
    /// Whether its values are numbers.
    pub numeric: bool,
}

/// What the server answers to a query.
#[derive(Debug)]
pub enum Answer {
    /// A result begins.
    Columns(Vec<WireColumn>),
    /// A row of the result.
    Row(Vec<Option<String>>),
    /// A statement is done; its command tag.
    Done(String),
    /// There was no statement.
    Empty,
    /// Data of COPY TO STDOUT, or a message of a stream of changes.
    CopyOut(Bytes),
    /// COPY FROM STDIN waits for data, or a stream of changes has begun.
    CopyIn {
        /// In the binary format.
        is_binary: bool,
    },
    /// An error.
    Error(ServerMessage),
    /// A notice.
    Notice(ServerMessage),
    /// The server is ready for the next query.
    Ready,
}

/// What it takes to ask for a query's cancellation, from another task.
#[derive(Clone)]
pub struct Canceller {
    place: Place,
    target: Target,
    process: i32,
    secret: i32,
}

/// A session.
pub struct Wire {
    stream: Box<dyn Stream>,
    /// The data that binds a login to this connection.
    binding: Option<Vec<u8>>,
    inbox: BytesMut,
    pub(crate) place: Place,
    /// The settings that the server has reported at the login.
    pub(crate) reported: BTreeMap<String, String>,
    target: Target,
    process: i32,
    secret: i32,
    /// The transaction's state.
    pub state: TxState,
    /// The version that the server reports.
    pub server_version: String,
}

/// A connection, and its channel binding data if it has any.
type Opened = (Box<dyn Stream>, Option<Vec<u8>>);

async fn open(place: &Place, target: &Target) -> Result<Opened, String> {
    let opening = async {
        let opened: Opened = match place {
            Place::Tcp(host, port, address) => {
                let stream = match address {
                    Some(address) => TcpStream::connect((*address, *port)).await?,
                    None => TcpStream::connect((host.as_str(), *port)).await?,
                };
                stream.set_nodelay(true)?;
                keep_alive(&stream)?;
                match target.encryption.begin(stream, host).await? {
                    Ok(encrypted) => {
                        let binding = binding_data(&encrypted);
                        (Box::new(encrypted), binding)
                    }
                    Err(plain) => (Box::new(plain), None),
                }
            }
            Place::Socket(..) => (Box::new(UnixStream::connect(place.to_string()).await?), None),
        };
        Ok::<_, io::Error>(opened)
    };
    match tokio::time::timeout(target.timeout, opening).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(no_answer(target)),
    }
}

fn no_answer(target: &Target) -> String {
    format!("no answer within {} s", target.timeout.as_secs())
}

impl Wire {
    /// Connects to the first server of the list that answers with the wanted kind of session.
    pub async fn connect(target: &Target) -> Result<Self, ClientError> {
        let places = target.places_in_turn();
        let mut failures = Vec::new();
        for wanted in target.session_kind.passes() {
            failures.clear();
            for place in &places {
                match Self::connect_for(wanted, place, target).await {
                    Ok(wire) => return Ok(wire),
                    Err(reason) => failures.push((place.to_string(), reason)),
                }
            }
        }
        let server: Vec<&str> = failures.iter().map(|(server, _)| server.as_str()).collect();
        let reason: Vec<&str> = failures.iter().map(|(_, reason)| reason.as_str()).collect();
        Err(ClientError::Connect { server: server.join(", "), reason: reason.join("; ") })
    }

    async fn connect_for(
        wanted: SessionKind,
        place: &Place,
        target: &Target,
    ) -> Result<Self, String> {
        let mut wire = Self::connect_to(place, target).await?;
        let checked = tokio::time::timeout(target.timeout, wire.check_kind(wanted)).await;
        match checked.unwrap_or_else(|_| Err(no_answer(target))) {
            Ok(()) => Ok(wire),
            Err(reason) => {
                wire.close().await;
                Err(reason)
            }
        }
    }

    async fn connect_to(place: &Place, target: &Target) -> Result<Self, String> {
        let target = &Target { password: target.password_at(place), ..target.clone() };
        let (stream, binding) = open(place, target).await?;
        let mut wire = Self {
            stream,
            binding,
            inbox: BytesMut::new(),
            place: place.clone(),
            reported: BTreeMap::new(),
            target: target.clone(),
            process: 0,
            secret: 0,
            state: TxState::Idle,
            server_version: String::new(),
        };
        let mut out = BytesMut::new();
        let parameters = [
            ("user", target.user.as_str()),
            ("database", target.database.as_str()),
            ("client_encoding", "UTF8"),
        ];
        let more = target.parameters.iter().map(|(name, value)| (*name, value.as_str()));
        let parameters = parameters.into_iter().chain(more);
        frontend::startup_message(parameters, &mut out).map_err(|error| error.to_string())?;
        wire.write(&out).await.map_err(|error| error.to_string())?;
        let begin = wire.begin_session(target);
        match tokio::time::timeout(target.timeout, begin).await {
            Ok(begun) => begun.map(|()| wire),
            Err(_) => Err(no_answer(target)),
        }
    }

    /// Authenticates and waits until the server is ready.
    async fn begin_session(&mut self, target: &Target) -> Result<(), String> {
        let in_words = |error: io::Error| error.to_string();
        let mut needs_binding = target.encryption.channel_binding() == ChannelBinding::Require;
        loop {
            match self.message().await.map_err(in_words)? {
                Message::AuthenticationOk
                | Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                | Message::ReadyForQuery(_)
                    if needs_binding =>
                {
                    return Err(NOT_BOUND.to_owned());
                }
                Message::AuthenticationOk => {}
                Message::AuthenticationCleartextPassword => {
                    let password = target.password()?;
                    self.send_password(password).await.map_err(in_words)?;
                }
                Message::AuthenticationMd5Password(body) => {
                    let hash = md5_hash(target.user.as_bytes(), target.password()?, body.salt());
                    self.send_password(hash.as_bytes()).await.map_err(in_words)?;
                }
                Message::AuthenticationSasl(body) => {
                    let offered = body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256_PLUS));
                    let mechanism = self.mechanism(offered.map_err(in_words)?)?;
                    self.scram(target.password()?, mechanism).await.map_err(in_words)?;
                    needs_binding = false;
                }
                Message::BackendKeyData(body) => {
                    (self.process, self.secret) = (body.process_id(), body.secret_key());
                }
                Message::ParameterStatus(body) => {
                    // Other values may be in an encoding of the server's.
                    if let (Ok(name), Ok(value)) = (body.name(), body.value()) {
                        self.reported.insert(name.to_owned(), value.to_owned());
                    }
                }
                Message::ErrorResponse(body) => {
                    let error = server_message(body.fields()).map_err(in_words)?;
                    let hint =
                        error.hint.map(|hint| format!("\nHINT:  {hint}")).unwrap_or_default();
                    return Err(format!("{}:  {}{hint}", error.severity, error.message));
                }
                Message::ReadyForQuery(body) => {
                    self.server_version =
                        self.reported.remove("server_version").unwrap_or_default();
                    self.state = tx_state(body.status());
                    return Ok(());
                }
                Message::NoticeResponse(_) => {}
                _ => return Err("the server asks for an unknown authentication".to_owned()),
            }
        }
    }

    async fn send_password(&mut self, password: &[u8]) -> io::Result<()> {
        self.send(|out| frontend::password_message(password, out)).await
    }

    /// Chooses the SCRAM mechanism; `offered`: whether the server offers channel binding.
    fn mechanism(&self, offered: bool) -> Result<(&'static str, sasl::ChannelBinding), String> {
        let wanted = self.target.encryption.channel_binding();
        match self.binding.clone().filter(|_| wanted != ChannelBinding::Disable) {
            Some(data) if offered => {
                Ok((SCRAM_SHA_256_PLUS, sasl::ChannelBinding::tls_server_end_point(data)))
            }
            _ if wanted == ChannelBinding::Require => Err(NOT_BOUND.to_owned()),
            // This lets the server notice that its offer was removed on the way.
            Some(_) => Ok((SCRAM_SHA_256, sasl::ChannelBinding::unrequested())),
            None => Ok((SCRAM_SHA_256, sasl::ChannelBinding::unsupported())),
        }
    }

    async fn scram(
        &mut self,
        password: &[u8],
        (mechanism, binding): (&str, sasl::ChannelBinding),
    ) -> io::Result<()> {
        let as_libpq = equivalent_for_rfc_client(password);
        let mut scram = ScramSha256::new(as_libpq.as_deref().unwrap_or(password), binding);
        self.send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out)).await?;
        match self.message().await? {
            Message::AuthenticationSaslContinue(body) => scram.update(body.data())?,
            other => return Err(unexpected(other)),
        }
        self.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        match self.message().await? {
            Message::AuthenticationSaslFinal(body) => scram.finish(body.data()),
            other => Err(unexpected(other)),
        }
    }

    /// Sends statements. [`Wire::answer`] returns their responses, ending with `Ready`.
    pub async fn query(&mut self, sql: &str) -> Result<(), ClientError> {
        self.send(|out| frontend::query(sql, out)).await.map_err(|error| self.lost(&error))
    }

    /// Sends data for COPY.
    pub async fn copy(&mut self, data: &[u8]) -> Result<(), ClientError> {
        let sent = self.send(|out| frontend::CopyData::new(data).map(|data| data.write(out))).await;
        sent.map_err(|error| self.lost(&error))
    }

    /// Ends COPY after all data was sent.
    pub async fn end_copy(&mut self) -> Result<(), ClientError> {
        let mut out = BytesMut::new();
        frontend::copy_done(&mut out);
        self.write(&out).await.map_err(|error| self.lost(&error))
    }

    /// Aborts COPY with a reason; nothing is copied.
    pub async fn give_up_copy(&mut self, why: &str) -> Result<(), ClientError> {
        self.send(|out| frontend::copy_fail(why, out)).await.map_err(|error| self.lost(&error))
    }

    /// The next answer.
    pub async fn answer(&mut self) -> Result<Answer, ClientError> {
        let answer = self.next_answer().await;
        answer.map_err(|error| self.lost(&error))
    }

    async fn next_answer(&mut self) -> io::Result<Answer> {
        loop {
            let answer = match self.message().await? {
                Message::RowDescription(body) => {
                    let column = |field: postgres_protocol::message::backend::Field<'_>| {
                        let numeric = NUMERIC_TYPES.contains(&field.type_oid());
                        Ok(WireColumn { name: field.name().to_owned(), numeric })
                    };
                    Answer::Columns(body.fields().map(column).collect()?)
                }
                Message::DataRow(body) => {
                    let cell = |range: Option<std::ops::Range<usize>>| {
                        let bytes = range.map(|range| &body.buffer()[range]);
                        Ok(bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
                    };
                    Answer::Row(body.ranges().map(cell).collect()?)
                }
                Message::CommandComplete(body) => Answer::Done(body.tag()?.to_owned()),
                Message::EmptyQueryResponse => Answer::Empty,
                Message::ErrorResponse(body) => Answer::Error(server_message(body.fields())?),
                Message::NoticeResponse(body) => Answer::Notice(server_message(body.fields())?),
                Message::CopyData(body) => Answer::CopyOut(body.into_bytes()),
                Message::CopyInResponse(body) => Answer::CopyIn { is_binary: body.format() == 1 },
                Message::ReadyForQuery(body) => {
                    self.state = tx_state(body.status());
                    Answer::Ready
                }
                // COPY's begin and end, parameters, notifications: nothing to show.
                _ => continue,
            };
            return Ok(answer);
        }
    }

    /// What it takes to cancel the query that runs.
    pub fn canceller(&self) -> Canceller {
        Canceller {
            place: self.place.clone(),
            target: self.target.clone(),
            process: self.process,
            secret: self.secret,
        }
    }

    /// The session's process id on the server.
    pub fn process_id(&self) -> i32 {
        self.process
    }

    /// The major version that the server reports.
    pub fn major_version(&self) -> u32 {
        let digits = self.server_version.split(|c: char| !c.is_ascii_digit()).next();
        digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
    }

    /// Where the server is.
    pub fn server(&self) -> String {
        self.place.to_string()
    }

    /// Sends Terminate and closes the connection.
    pub async fn close(mut self) {
        let mut out = BytesMut::new();
        frontend::terminate(&mut out);
        let closing = async {
            self.write(&out).await?;
            self.stream.shutdown().await
        };
        // The server notices the end of the connection as well.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }

    pub(crate) fn lost(&self, error: &io::Error) -> ClientError {
        let reason = match error.kind() {
            io::ErrorKind::UnexpectedEof => "the server closed it".to_owned(),
            _ => error.to_string(),
        };
        ClientError::Lost { server: self.server(), reason }
    }

    /// Sends the message that `encode` writes.
    async fn send(
        &mut self,
        encode: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut out = BytesMut::new();
        encode(&mut out)?;
        self.write(&out).await
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }

    /// The next message. May be dropped while it waits without losing anything.
    async fn message(&mut self) -> io::Result<Message> {
        loop {
            // The library does not know CopyBothResponse, which has the form of CopyInResponse.
            if let Some(tag @ b'W') = self.inbox.first_mut() {
                *tag = b'G';
            }
            if let Some(message) = Message::parse(&mut self.inbox)? {
                return Ok(message);
            }
            if self.inbox.capacity() - self.inbox.remaining() < READ_BYTES / 8 {
                self.inbox.reserve(READ_BYTES);
            }
            if self.stream.read_buf(&mut self.inbox).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

impl Canceller {
    /// Asks the server to cancel the running query. The server does not confirm it.
    pub async fn cancel(&self) -> Result<(), String> {
        let (mut stream, _) = open(&self.place, &self.target).await?;
        let mut out = BytesMut::new();
        frontend::cancel_request(self.process, self.secret, &mut out);
        stream.write_all(&out).await.map_err(|error| error.to_string())?;
        stream.shutdown().await.map_err(|error| error.to_string())?;
        // Closing with unread data, such as TLS session tickets, resets the connection, and the
        // server may lose the request. It closes its side once it has read it.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, stream.read(&mut [0])).await;
        Ok(())
    }
}

fn unexpected(message: Message) -> io::Error {
    match message {
        Message::ErrorResponse(body) => match server_message(body.fields()) {
            Ok(error) => io::Error::other(format!("{}:  {}", error.severity, error.message)),
            Err(error) => error,
        },
        _ => io::Error::other("the server's part of the authentication makes no sense"),
    }
}

fn tx_state(status: u8) -> TxState {
    match status {
        b'T' => TxState::Open,
        b'E' => TxState::Failed,
        _ => TxState::Idle,
    }
}

fn server_message(mut fields: ErrorFields<'_>) -> io::Result<ServerMessage> {
    let mut message = ServerMessage::default();
    while let Some(field) = fields.next()? {
        let value = String::from_utf8_lossy(field.value_bytes()).into_owned();
        match field.type_() {
            b'S' => message.severity = value,
            b'C' => message.code = value,
            b'M' => message.message = value,
            b'D' => message.detail = Some(value),
            b'H' => message.hint = Some(value),
            b'W' => message.context = Some(value),
            b'P' => message.position = value.parse().ok(),
            _ => {}
        }
    }
    Ok(message)
}
