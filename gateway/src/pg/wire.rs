//! One client connection's bytes: whole messages in, buffered messages out.
//!
//! Messages are `pgwire`'s, but the loop around them is ours, because our guarantees depend on when
//! to flush and when to hold back a `CommandComplete` (see [`super::connection`]).

use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Buf as _, BufMut as _, BytesMut};
use futures::FutureExt as _;
use pgwire::error::PgWireResult;
use pgwire::messages::{
    DecodeContext, PgWireBackendMessage, PgWireFrontendMessage, ProtocolVersion,
};
use quorate_kvclient::runtime;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::types::Format;
use quorate_proto::tls::link::encrypt_for_client;
use quorate_proto::tls::{Certs, Identity, Link};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};

use super::{encoding, frequent, reply, shape};
use crate::config::DISCONNECT_POLL_INTERVAL;
use crate::executor::OutColumn;
use crate::session::output::{Answer, Mark, Output, Piece};

/// Output is written at this size even without a flush, so a slow client causes waiting instead of
/// memory growth.
const OUT_BYTES_MAX: usize = 64 << 10;
/// The size of one read.
const IN_CHUNK: usize = 8 << 10;
/// The size of the input buffer that a session keeps.
const IN_KEPT: usize = 2 << 10;
/// Largest message a client may send, as in Postgres (1 GiB less one).
const MESSAGE_BYTES_MAX: usize = 0x3fff_ffff;
/// Largest startup packet, as in Postgres.
const STARTUP_BYTES_MAX: usize = 10_000;

/// The reason why a connection cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The socket failed or the client went away.
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
    /// The client ended the connection between two messages.
    #[error("connection closed by the client")]
    Closed,
    /// The bytes are not a message of the protocol.
    #[error("{0}")]
    Protocol(String),
}

/// The phase of a connection, which determines the valid messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Nothing but an encryption request, a cancel request or the startup packet.
    First,
    /// The startup packet, after encryption was settled.
    Startup,
    /// Authentication messages.
    Login,
    /// Everything else.
    Running,
}

/// A socket with its two buffers.
///
/// # Invariants
/// * A message is decoded from exactly its own bytes: a malformed one cannot reach the next.
pub struct Wire {
    socket: Link,
    input: BytesMut,
    /// A message has needed more than one read, so the input buffer may be large.
    has_grown: bool,
    output: BytesMut,
    /// How often output was written out.
    flushes: u64,
    /// A buffer for a value whose length is not known yet.
    scratch: Vec<u8>,
    /// The client's encoding, if it is not UTF-8.
    encoding: Option<TextEncoding>,
    /// The answers are those to a `FunctionCall` message, of which only the value is sent.
    pub(super) answers_call: bool,
}

impl Wire {
    /// Wraps a socket.
    pub fn new(socket: Link) -> Self {
        Self {
            socket,
            input: BytesMut::new(),
            has_grown: false,
            output: BytesMut::new(),
            flushes: 0,
            answers_call: false,
            scratch: Vec::new(),
            encoding: None,
        }
    }

    /// Waits for the next message.
    pub async fn next(&mut self, phase: Phase) -> Result<PgWireFrontendMessage, WireError> {
        decode(self.next_frame(phase).await?, phase)
    }

    /// The bytes of the next message, if all have arrived.
    pub fn take_frame(&mut self, phase: Phase) -> Result<Option<BytesMut>, WireError> {
        let Some(len) = frame_len(&self.input, phase)?.filter(|len| self.input.len() >= *len)
        else {
            return Ok(None);
        };
        let frame = self.input.split_to(len);
        if self.input.is_empty() && std::mem::take(&mut self.has_grown) {
            // An idle session keeps no large buffer.
            self.input = BytesMut::new();
        }
        match (self.encoding, phase) {
            (Some(encoding), Phase::Running) => encoding::incoming(encoding, frame).map(Some),
            _ => Ok(Some(frame)),
        }
    }

    /// The bytes that have arrived and were not taken yet. None if their text needs converting.
    pub fn unread(&self) -> &[u8] {
        if self.encoding.is_none() { &self.input } else { &[] }
    }

    /// Whether the next message has arrived and is a `Sync`.
    pub fn is_sync_next(&self) -> bool {
        self.input.first() == Some(&b'S')
    }

    /// Drops so many bytes of [`Self::unread`].
    pub fn skip(&mut self, bytes: usize) {
        bytes::Buf::advance(&mut self.input, bytes);
    }

    /// Waits for the bytes of the next message.
    pub async fn next_frame(&mut self, phase: Phase) -> Result<BytesMut, WireError> {
        loop {
            if let Some(frame) = self.take_frame(phase)? {
                return Ok(frame);
            }
            self.receive(phase).await?;
        }
    }

    /// Waits until the next message has arrived, without taking it.
    pub async fn receive(&mut self, phase: Phase) -> Result<(), WireError> {
        loop {
            if frame_len(&self.input, phase)?.is_some_and(|len| self.input.len() >= len) {
                return Ok(());
            }
            self.has_grown |= !self.input.is_empty();
            self.input.reserve(if self.has_grown { IN_CHUNK } else { IN_KEPT });
            match self.socket.read_buf(&mut self.input).await {
                Ok(0) => return Err(WireError::Closed),
                // Many clients close without `close_notify`. Messages have their own lengths.
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                    return Err(WireError::Closed);
                }
                Err(e) => return Err(e.into()),
                Ok(_) => {}
            }
        }
    }

    /// The client's encoding, if it is not UTF-8.
    pub fn encoding(&self) -> Option<TextEncoding> {
        self.encoding
    }

    /// Appends a message to the output.
    pub fn put(&mut self, message: &PgWireBackendMessage) -> Result<(), WireError> {
        let start = self.output.len();
        message.encode(&mut self.output).map_err(|e| WireError::Protocol(e.to_string()))?;
        if let Some(encoding) = self.encoding {
            encoding::outgoing(encoding, &mut self.output, start);
        }
        // The client uses the new encoding from here on.
        if let PgWireBackendMessage::ParameterStatus(status) = message
            && status.name == "client_encoding"
        {
            self.encoding = TextEncoding::named(&status.value).filter(|new| !new.is_utf8());
        }
        Ok(())
    }

    /// The number of bytes that wait to be written.
    pub fn gathered(&self) -> usize {
        self.output.len()
    }

    /// Whether enough output is buffered that it should be written.
    pub fn is_full(&self) -> bool {
        self.output.len() >= OUT_BYTES_MAX
    }

    /// Writes all output. If the future is dropped, the unwritten rest stays buffered.
    pub async fn flush(&mut self) -> Result<(), WireError> {
        self.flushes += u64::from(!self.output.is_empty());
        let large = self.output.capacity() > 2 * OUT_BYTES_MAX;
        while !self.output.is_empty() {
            let written = self.socket.write(&self.output).await?;
            if written == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
            // Advance at once, so that a cancelled flush can be resumed later.
            self.output.advance(written);
        }
        if large {
            self.output = BytesMut::new();
        }
        // TLS buffers what the socket has not accepted, including from a cancelled flush.
        Ok(self.socket.flush().await?)
    }

    /// Closes the connection; waits while the socket has no room for the `close_notify` of TLS.
    pub async fn close(mut self) {
        // The client may have left first.
        let _ = self.socket.shutdown().await;
    }

    /// Answers an encryption request: one bare byte.
    pub async fn refuse_encryption(&mut self) -> Result<(), WireError> {
        self.socket.write_all(b"N").await?;
        Ok(self.socket.flush().await?)
    }

    /// Answers an encryption request, and encrypts from then on.
    pub async fn encrypt(self, certs: &Certs) -> Result<Self, WireError> {
        let (socket, early) = (self.socket, !self.input.is_empty());
        if early {
            // A man in the middle has injected this data.
            let message = "received unencrypted data after SSL request";
            return Err(WireError::Protocol(String::from(message)));
        }
        let Link::Plain(mut socket) = socket else {
            return Err(WireError::Protocol(String::from("encrypted twice")));
        };
        socket.write_all(b"S").await?;
        Ok(Self::new(encrypt_for_client(socket, certs).await?))
    }

    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.socket.is_encrypted()
    }

    /// The identity in the client's certificate.
    pub fn peer(&self) -> Option<Identity> {
        self.socket.peer()
    }

    /// The data that binds a login to this connection, if there is any.
    pub fn channel_binding(&self) -> Option<&[u8]> {
        self.socket.channel_binding()
    }
}

impl Output for Wire {
    fn put(&mut self, answer: Answer<'_>) -> io::Result<()> {
        use Answer::{Bound, Closed, Complete, Parsed};
        if self.answers_call && matches!(answer, Parsed | Bound | Closed | Complete(_)) {
            return Ok(());
        }
        let start = self.output.len();
        if !frequent::put(&mut self.output, &answer) {
            return Wire::put(self, &reply::message(answer)).map_err(io::Error::from);
        }
        if let Some(encoding) = self.encoding {
            encoding::outgoing(encoding, &mut self.output, start);
        }
        Ok(())
    }

    fn row<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        (columns, formats): (&[OutColumn], &[Format]),
    ) -> Result<(), SqlError> {
        let cells = reply::Cells { columns, formats, encoding: self.encoding };
        let start = self.output.len();
        reply::data_row(&mut self.output, values, &cells, &mut self.scratch)?;
        if self.answers_call {
            // `FunctionCallResponse` is a row without its count of columns.
            let row = self.output.split_off(start);
            self.output.put_u8(b'V');
            self.output.put_u32(row.len() as u32 - 3);
            self.output.put_slice(&row[7..]);
        }
        Ok(())
    }

    fn copy(&mut self, bytes: &[u8]) {
        // Data longer than the largest message is sent as several messages.
        for bytes in bytes.chunks(MESSAGE_BYTES_MAX / 2) {
            self.output.put_u8(b'd');
            self.output.put_u32(u32::try_from(bytes.len() + 4).unwrap_or(u32::MAX));
            self.output.put_slice(bytes);
        }
    }

    async fn copied(&mut self) -> io::Result<Piece> {
        use PgWireFrontendMessage as Message;
        loop {
            let kind = self.input.first().copied();
            return Ok(match self.next(Phase::Running).await {
                Ok(Message::CopyData(data)) => Piece::Bytes(data.data),
                Ok(Message::CopyDone(_)) => Piece::End,
                Ok(Message::CopyFail(fail)) => Piece::Failed(fail.message),
                // The protocol allows these messages during a COPY.
                Ok(Message::Flush(_) | Message::Sync(_)) => continue,
                Ok(Message::Terminate(_)) | Err(WireError::Closed) => Piece::Closed,
                Ok(_) => Piece::Other(kind.unwrap_or_default()),
                Err(error) => return Err(error.into()),
            });
        }
    }

    fn mark(&self) -> Mark {
        Mark { flushes: self.flushes, at: self.output.len() }
    }

    fn back_to(&mut self, mark: Mark) -> bool {
        let whole = mark.flushes == self.flushes && mark.at <= self.output.len();
        if whole {
            self.output.truncate(mark.at);
        }
        whole
    }

    fn length_since(&self, mark: Mark) -> Option<usize> {
        (mark.flushes == self.flushes).then(|| self.output.len().saturating_sub(mark.at))
    }

    fn digest_since(&self, mark: Mark) -> Option<u64> {
        let since = (mark.flushes == self.flushes).then(|| self.output.get(mark.at..)).flatten()?;
        let mut hasher = DefaultHasher::new();
        hasher.write(since);
        Some(hasher.finish())
    }

    fn is_full(&self) -> bool {
        Wire::is_full(self)
    }

    async fn flush(&mut self) -> io::Result<()> {
        Wire::flush(self).await.map_err(io::Error::from)
    }

    fn is_gone(&self) -> bool {
        let socket = self.socket.tcp();
        if self.is_encrypted() {
            // The client's `close_notify` waits in the socket like any other data.
            let ready = socket.ready(Interest::READABLE).now_or_never();
            return ready.is_some_and(|ready| ready.map_or(true, |ready| ready.is_read_closed()));
        }
        matches!(socket.peek(&mut [0]).now_or_never(), Some(Ok(0) | Err(_)))
    }

    async fn gone(&self) {
        // Unread input makes the socket ready at once.
        while let Ok(ready) = self.socket.tcp().ready(Interest::READABLE).await
            && !ready.is_read_closed()
        {
            runtime::pause(DISCONNECT_POLL_INTERVAL).await;
        }
    }
}

impl From<WireError> for io::Error {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Io(error) => error,
            other => Self::other(other),
        }
    }
}

/// Length of the first message with its header, once enough of it is here to know.
fn frame_len(input: &[u8], phase: Phase) -> Result<Option<usize>, WireError> {
    let (offset, max) = match phase {
        Phase::First | Phase::Startup => (0, STARTUP_BYTES_MAX),
        Phase::Login => (1, STARTUP_BYTES_MAX),
        Phase::Running => (1, MESSAGE_BYTES_MAX),
    };
    let Some(bytes) = input.get(offset..offset + 4) else {
        return Ok(None);
    };
    let bytes: [u8; 4] = bytes.try_into().expect("the slice has four bytes");
    let len = usize::try_from(i32::from_be_bytes(bytes)).unwrap_or(0);
    if !(4..=max).contains(&len) || (offset == 0 && len < 8) {
        return Err(WireError::Protocol(String::from("invalid length of message")));
    }
    Ok(Some(len + offset))
}

/// A malformed frame is refused before `pgwire` reads it. If `pgwire` panics anyway, the panic is
/// caught here, where it cannot have touched our state.
pub fn decode(mut frame: BytesMut, phase: Phase) -> Result<PgWireFrontendMessage, WireError> {
    let kind = frame.first().copied().unwrap_or(0);
    let malformed = || WireError::Protocol(format!("malformed message of type {:?}", kind as char));
    if phase == Phase::Running && !shape::fits(kind, frame.get(5..).unwrap_or_default()) {
        return Err(malformed());
    }
    match catch_unwind(AssertUnwindSafe(|| decode_once(&mut frame, phase))) {
        Ok(Ok(Some(PgWireFrontendMessage::SslNegotiation(
            pgwire::messages::SslNegotiationMetaMessage::None,
        )))) => decode(frame, Phase::Startup),
        Ok(Ok(Some(message))) => Ok(message),
        Ok(Ok(None)) | Err(_) => Err(malformed()),
        Ok(Err(e)) => Err(WireError::Protocol(e.to_string())),
    }
}

fn decode_once(frame: &mut BytesMut, phase: Phase) -> PgWireResult<Option<PgWireFrontendMessage>> {
    let mut context = DecodeContext::default();
    context.protocol_version = ProtocolVersion::PROTOCOL3_0;
    context.awaiting_frontend_ssl = phase == Phase::First;
    context.awaiting_frontend_startup = matches!(phase, Phase::First | Phase::Startup);
    PgWireFrontendMessage::decode(frame, &context)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn hostile_frames_are_refused_without_a_panic(
            kind in any::<u8>(),
            body in prop::collection::vec(any::<u8>(), 0..64),
        ) {
            let mut frame = vec![kind];
            frame.extend_from_slice(&i32::try_from(body.len() + 4).unwrap().to_be_bytes());
            frame.extend_from_slice(&body);
            let len = frame_len(&frame, Phase::Running).unwrap().unwrap();
            prop_assert_eq!(len, frame.len());
            let _ = decode(BytesMut::from(&frame[..]), Phase::Running);
        }

        /// Small numbers and zeros produce bodies that are nearly valid.
        #[test]
        fn what_has_the_right_shape_is_decoded_without_a_panic(
            kind in prop::sample::select(b"QPBCDESHXFdcfp".to_vec()),
            body in prop::collection::vec(prop::sample::select(vec![0u8, 0, 0, 1, 2, 255]), 0..24),
        ) {
            let mut frame = vec![kind];
            frame.extend_from_slice(&i32::try_from(body.len() + 4).unwrap().to_be_bytes());
            frame.extend_from_slice(&body);
            if shape::fits(kind, &body) {
                let _ = decode_once(&mut BytesMut::from(&frame[..]), Phase::Running);
            }
        }
    }

    #[test]
    fn lengths_out_of_bounds_are_refused() {
        for len in [-1i32, 0, 3, i32::MAX] {
            let mut frame = vec![b'Q'];
            frame.extend_from_slice(&len.to_be_bytes());
            assert!(frame_len(&frame, Phase::Running).is_err(), "{len}");
        }
        assert!(frame_len(&20_000i32.to_be_bytes(), Phase::First).is_err());
    }
}
