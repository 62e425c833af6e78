//! A connection of frames between two nodes: its greeting, and its keepalive (rule L9).
//!
//! The dialer sends [`GREETING`] and its [`Traffic`], and the other node repeats the greeting. A
//! release without frames answers with HTTP/2 instead, and is then reached through tonic.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use prost::Message;
use quorate_proto::caller::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use quorate_proto::client::{MESSAGE_BYTES_MAX, open_link};
use quorate_proto::pb::node_client::NodeClient;
use quorate_proto::tls::Link;
use quorate_proto::{CallError, RemoteNode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio_util::codec::FramedRead;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

use super::codec::{Arrivals, Messages};
use super::outlet::{Outlet, WriteHalf};

/// Neither HTTP/2 nor TLS begins with its first byte.
pub(super) const GREETING: [u8; 4] = *b"QRT1";
/// A node may be silent for as long before its greeting as after it.
const GREETING_TIMEOUT: Duration = KEEP_ALIVE_INTERVAL.saturating_add(KEEP_ALIVE_TIMEOUT);
/// How often a node looks for bytes that have arrived without a ping that it could read.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const _: () = assert!(
    2 * LOOK_INTERVAL.as_millis() < KEEP_ALIVE_TIMEOUT.as_millis(),
    "a ping that waits for a busy reader is answered in time"
);
/// The answers that may wait for the socket.
const ANSWERS_QUEUED: usize = 64;

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Traffic {
    /// The calls of one lane, and their replies.
    Calls,
    /// Raft's control lane.
    Control,
    /// Raft's data lane, for the ranges of one worker of the sender.
    Entries { worker: u8 },
}

impl Traffic {
    fn to_bytes(self) -> [u8; 2] {
        match self {
            Self::Calls => [0, 0],
            Self::Control => [1, 0],
            Self::Entries { worker } => [2, worker],
        }
    }

    /// Reads a greeting whose first byte has been read already.
    pub async fn read(link: &mut Link) -> io::Result<Self> {
        let mut greeting = [GREETING[0]; GREETING.len() + 2];
        link.read_exact(&mut greeting[1..]).await?;
        match greeting.strip_prefix(&GREETING) {
            Some([0, 0]) => Ok(Self::Calls),
            Some([1, 0]) => Ok(Self::Control),
            Some([2, worker]) => Ok(Self::Entries { worker: *worker }),
            _ => Err(io::Error::other("its greeting is unknown")),
        }
    }
}

/// A new connection to a node.
pub(super) enum Dialed {
    Framed(Link),
    Grpc(Box<NodeClient<Channel>>),
}

/// Connects to the node at `host:port`, in the way that its release understands.
pub(super) async fn dial(addr: &str, traffic: Traffic) -> Result<Dialed, CallError> {
    match greet(addr, traffic).await {
        Ok((link, GREETING)) => Ok(Dialed::Framed(link)),
        Ok(_) => Ok(Dialed::Grpc(Box::new(grpc_client(addr).await?))),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            Err(CallError::Gone { node: addr.to_owned(), why: error.to_string() })
        }
        Err(error) => Err(CallError::Unreachable { node: addr.to_owned(), why: error.to_string() }),
    }
}

/// Returns a new connection, and the first bytes of the answer to its greeting.
async fn greet(addr: &str, traffic: Traffic) -> io::Result<(Link, [u8; GREETING.len()])> {
    let mut link = open_link(addr).await?;
    let mut answer = [0; GREETING.len()];
    let exchange = async {
        link.write_all(&[&GREETING[..], &traffic.to_bytes()].concat()).await?;
        link.flush().await?;
        link.read_exact(&mut answer).await
    };
    tokio::time::timeout(GREETING_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(silence()))?;
    Ok((link, answer))
}

/// Connects to a node through tonic.
pub(super) async fn grpc_client(addr: &str) -> Result<NodeClient<Channel>, CallError> {
    Ok(NodeClient::new(RemoteNode::connect(addr).await?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}

fn silence() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "it does not answer")
}

/// The messages that arrive on a connection.
pub(super) type Reader<M> = FramedRead<Box<dyn AsyncRead + Send + Unpin>, Messages<M>>;

fn split<M: Message + Default>(link: Link) -> (Reader<M>, Arc<Arrivals>, WriteHalf) {
    let (read, write): (Box<dyn AsyncRead + Send + Unpin>, WriteHalf) = match link {
        // These halves share no lock.
        Link::Plain(socket) => {
            let (read, write) = socket.into_split();
            (Box::new(read), Box::new(write))
        }
        Link::Encrypted(_) => {
            let (read, write) = tokio::io::split(link);
            (Box::new(read), Box::new(write))
        }
    };
    let arrivals = Arc::<Arrivals>::default();
    (FramedRead::new(read, Messages::new(arrivals.clone())), arrivals, write)
}

/// Runs the dialer's end of a connection, until it is closed, breaks or turns silent.
pub(super) async fn run<Sent: Message + Default, Answer: Message + Default>(
    link: Link,
    outlet: &Outlet<Sent>,
    queue: mpsc::Receiver<Sent>,
    mut receive: impl FnMut(Answer),
) -> io::Result<()> {
    let (mut answers, arrivals, socket) = split::<Answer>(link);
    let read = async {
        while let Some(answer) = answers.next().await {
            receive(answer?);
        }
        Err(io::Error::other("it has closed the connection, or another node has its address"))
    };
    tokio::select! {
        biased;
        outcome = read => outcome,
        outcome = outlet.pump(socket, queue) => outcome,
        () = ping_until_silent(outlet, &arrivals) => Err(silence()),
    }
}

/// Counts intervals instead of time, so that a stall of this node is no silence of the other.
async fn ping_until_silent<M: Message + Default>(outlet: &Outlet<M>, arrivals: &Arrivals) {
    let mut silent_for = Duration::ZERO;
    while silent_for < KEEP_ALIVE_TIMEOUT {
        outlet.ping();
        tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
        silent_for = match arrivals.take() {
            true => Duration::ZERO,
            false => silent_for + KEEP_ALIVE_INTERVAL,
        };
    }
}

/// The other end of a connection. Dropping it closes the connection.
pub(super) struct Accepted<Received, Answer> {
    pub messages: Reader<Received>,
    pub answers: Arc<Outlet<Answer>>,
    _task: AbortOnDropHandle<()>,
}

impl<Received: Message + Default, Answer: Message + Default + 'static> Accepted<Received, Answer> {
    /// Pings are answered by a task on `runtime`, however busy the reader of the messages is.
    pub fn new(link: Link, runtime: &tokio::runtime::Handle) -> io::Result<Self> {
        let watched = link.tcp().as_fd().try_clone_to_owned()?;
        let (messages, arrivals, socket) = split(link);
        let (answers, queue) = Outlet::<Answer>::new(ANSWERS_QUEUED);
        let outlet = answers.clone();
        let task = runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = outlet.pump(socket, queue) => {}
                () = answer_pings(&outlet, &arrivals, &watched) => {}
            }
            // The reader may not fail by itself, and the dialer must not wait for an answer.
            let _ = std::net::TcpStream::from(watched).shutdown(std::net::Shutdown::Both);
        });
        Ok(Self { messages, answers, _task: AbortOnDropHandle::new(task) })
    }
}

/// A ping may wait behind a large message, or for a reader that is busy. So any bytes that arrive
/// are answered, also if they are still in the socket.
async fn answer_pings<M: Message + Default>(
    outlet: &Outlet<M>,
    arrivals: &Arrivals,
    socket: &OwnedFd,
) {
    loop {
        let is_pinged = tokio::time::timeout(LOOK_INTERVAL, arrivals.ping.notified()).await.is_ok();
        let has_unread = || rustix::io::ioctl_fionread(socket).is_ok_and(|bytes| bytes > 0);
        if arrivals.take() || is_pinged || has_unread() {
            outlet.ping();
        }
    }
}
