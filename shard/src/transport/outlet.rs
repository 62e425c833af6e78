//! [`Outlet`]: the sending half of a connection, to which each thread writes its own messages.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::{Buf as _, BytesMut};
use futures::FutureExt as _;
use prost::Message;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Mutex, mpsc};

use super::codec::{BUFFER_BYTES, encode};

/// The half of a socket that is written to.
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// A sender writes short messages to the socket itself. It queues them for the connection's task
/// if they are large, or if the socket is full, in use or not connected yet.
///
/// # Invariants
/// * No thread waits for the socket, or for another thread that writes.
/// * The messages of one sender keep their order: none is written while another is queued.
/// * A message that was accepted is written whole, unless the connection ends.
pub(super) struct Outlet<M> {
    queue: mpsc::Sender<M>,
    /// The messages that are on their way from the queue to the writer's buffer.
    queued: AtomicUsize,
    /// [`Self::pump`] owns the socket, so that it closes with its task.
    writer: OnceLock<Weak<Mutex<Writer>>>,
}

struct Writer {
    socket: WriteHalf,
    buffer: BytesMut,
}

impl Writer {
    /// If this is canceled, the rest stays in the buffer.
    async fn flush(&mut self) -> io::Result<()> {
        while !self.buffer.is_empty() {
            match self.socket.write(&self.buffer).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => self.buffer.advance(written),
            }
        }
        self.socket.flush().await
    }
}

impl<M: Message + Default> Outlet<M> {
    /// An outlet for which so many messages may wait, and the queue for its task.
    pub fn new(queue_len: usize) -> (Arc<Self>, mpsc::Receiver<M>) {
        let (queue, receiver) = mpsc::channel(queue_len);
        (Arc::new(Self { queue, queued: AtomicUsize::new(0), writer: OnceLock::new() }), receiver)
    }

    /// Sends a message. `false` if it is dropped, because the queue is full or closed.
    pub fn offer(&self, message: M) -> bool {
        self.write(std::slice::from_ref(&message)) || self.try_queue(message)
    }

    /// Sends messages, and waits while the queue is full. `false` if the connection has ended
    /// before the last one was accepted.
    pub async fn send(&self, messages: impl AsRef<[M]> + IntoIterator<Item = M>) -> bool {
        if self.write(messages.as_ref()) {
            return true;
        }
        for message in messages {
            let Ok(place) = self.queue.reserve().await else { return false };
            self.put(place, message);
        }
        true
    }

    /// Sends an empty frame.
    pub fn ping(&self) {
        self.offer(M::default());
    }

    /// The messages that wait for the socket.
    pub fn backlog(&self) -> usize {
        self.queue.max_capacity() - self.queue.capacity()
    }

    fn try_queue(&self, message: M) -> bool {
        self.queue.try_reserve().map(|place| self.put(place, message)).is_ok()
    }

    fn put(&self, place: mpsc::Permit<'_, M>, message: M) {
        self.queued.fetch_add(1, Ordering::SeqCst);
        place.send(message);
    }

    /// Writes the messages on this thread. `false` if they have to be queued.
    fn write(&self, messages: &[M]) -> bool {
        if self.queued.load(Ordering::SeqCst) > 0
            || messages.iter().map(M::encoded_len).sum::<usize>() > BUFFER_BYTES
        {
            return false;
        }
        let Some(writer) = self.writer.get().and_then(Weak::upgrade) else { return false };
        let Ok(mut writer) = writer.try_lock() else { return false };
        for message in messages {
            encode(message, &mut writer.buffer).expect("it is short");
        }
        let flushed = tokio::task::coop::unconstrained(writer.flush()).now_or_never();
        if !matches!(flushed, Some(Ok(()))) {
            // With this empty frame, the task writes the rest or meets the same error.
            self.try_queue(M::default());
        }
        true
    }

    /// Connects the outlet to a socket, and writes what is queued until that fails.
    pub async fn pump(&self, socket: WriteHalf, mut queue: mpsc::Receiver<M>) -> io::Result<()> {
        let shared = Arc::new(Mutex::new(Writer { socket, buffer: BytesMut::new() }));
        self.writer.get_or_init(|| Arc::downgrade(&shared));
        while let Some(first) = queue.recv().await {
            let mut writer = shared.lock().await;
            let mut next = Some(first);
            while let Some(message) = next.take() {
                encode(&message, &mut writer.buffer)?;
                self.queued.fetch_sub(1, Ordering::SeqCst);
                if writer.buffer.len() < BUFFER_BYTES {
                    next = queue.try_recv().ok();
                }
            }
            writer.flush().await?;
            // It may have grown for a large message.
            writer.buffer = BytesMut::new();
        }
        Ok(())
    }
}
