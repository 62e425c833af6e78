//! [`Poller`]: the thread of a worker waits for its inbox, its sockets and its timer at once, so
//! that no other thread is woken to pass a frame on.

use std::future::poll_fn;
use std::task::Poll;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use super::config::INPUTS_PER_PASS_MAX;
use super::handle::{Input, RaftHandle};

/// New connections that may wait for the end of a pass. Further ones are closed.
const CONNECTIONS_QUEUED: usize = 256;

/// A future that runs between the passes of a worker, and posts to inboxes.
pub(crate) type Source = BoxFuture<'static, ()>;

/// What the thread of a worker waits for.
pub(super) struct Poller {
    sources: FuturesUnordered<Source>,
    added: mpsc::Receiver<Source>,
    /// Has no tasks, and runs only during [`Self::collect`].
    runtime: Runtime,
}

impl Poller {
    /// Returns a poller with one source, and the way to add others.
    pub fn new(timer: Source) -> std::io::Result<(Self, mpsc::Sender<Source>)> {
        let (sender, added) = mpsc::channel(CONNECTIONS_QUEUED);
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok((Self { sources: FuturesUnordered::from_iter([timer]), added, runtime }, sender))
    }

    /// Reads the sockets, and takes the inputs for a pass. If `may_sleep`, it waits for the first.
    pub fn collect(
        &mut self,
        inbox: &mut mpsc::UnboundedReceiver<Input>,
        inputs: &mut Vec<Input>,
        may_sleep: bool,
    ) {
        let has_work = !may_sleep || !inbox.is_empty();
        let collect = poll_fn(|context| {
            let mut has_new = false;
            while let Poll::Ready(Some(source)) = self.added.poll_recv(context) {
                self.sources.push(source);
                has_new = true;
            }
            while let Poll::Ready(Some(())) = self.sources.poll_next_unpin(context) {}
            if has_new {
                // No ping can be answered on a new socket until the runtime has seen it writable.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            drain(inbox, inputs);
            if has_work || !inputs.is_empty() {
                return Poll::Ready(());
            }
            inbox.poll_recv(context).map(|input| inputs.push(input.unwrap_or(Input::Stop)))
        });
        self.runtime.block_on(async {
            if has_work {
                // The runtime asks the system for ready sockets only when its future waits.
                tokio::task::yield_now().await;
            }
            // A source that has used up a budget would miss its wake-up once `block_on` returns.
            // Reading ends without one, because a leader sends little that is not acknowledged.
            tokio::task::coop::unconstrained(collect).await;
        });
    }
}

/// Takes what is there without waiting.
pub(crate) fn drain(inbox: &mut mpsc::UnboundedReceiver<Input>, inputs: &mut Vec<Input>) {
    while inputs.len() < INPUTS_PER_PASS_MAX {
        match inbox.try_recv() {
            Ok(input) => inputs.push(input),
            Err(_) => return,
        }
    }
}

impl RaftHandle {
    /// Gives the reader of a connection to the worker that has the ranges of the sender's worker,
    /// provided both nodes have as many. If the workers have no threads, it runs here.
    pub(crate) async fn read_on_worker(&self, worker: usize, reader: Source) {
        match self.shared.pollers.get() {
            Some(pollers) => drop(pollers[worker % pollers.len()].try_send(reader)),
            None => reader.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_new_socket_is_writable_before_the_next_pass() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        let (mut poller, sources) = Poller::new(Box::pin(std::future::pending())).unwrap();
        let (report, mut reported) = oneshot::channel();
        let source = async move {
            TcpStream::from_std(socket).unwrap().writable().await.unwrap();
            report.send(()).unwrap();
        };
        assert!(sources.try_send(Box::pin(source)).is_ok());
        let (_sender, mut inbox) = mpsc::unbounded_channel();
        poller.collect(&mut inbox, &mut Vec::new(), false);
        reported.try_recv().unwrap();
    }
}
