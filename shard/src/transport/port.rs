//! The RPC port. A connection that begins with a node's greeting carries frames, and any other goes
//! to tonic.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _};
use quorate_proto::tls::{Identity, Link};
use quorate_proto::{NodeService, pb};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::calls;
use super::connection::{Accepted, GREETING, Traffic};
use super::remote::serve_raft;
use crate::raft::RaftHandle;

/// How long a connection may take to say what it carries.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after the system has refused a connection: out of file descriptors, most likely.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What the connections of a port are given to.
#[derive(Clone)]
pub(crate) struct Port {
    calls: Arc<dyn NodeService>,
    /// `None` while the node has no cluster.
    raft: Option<RaftHandle>,
    tonic: mpsc::Sender<io::Result<GrpcLink>>,
}

impl Port {
    /// Returns the port, and the connections that tonic has to serve.
    pub fn new(
        calls: Arc<dyn NodeService>,
        raft: Option<RaftHandle>,
    ) -> (Self, ReceiverStream<io::Result<GrpcLink>>) {
        let (tonic, links) = mpsc::channel(1);
        (Self { calls, raft, tonic }, ReceiverStream::new(links))
    }

    /// Serves these connections until all have ended. Dropping the future ends them, apart from
    /// those that tonic or a worker has taken.
    pub async fn serve(self, links: impl Stream<Item = io::Result<Link>>) {
        let mut links = Box::pin(links);
        let mut tasks = JoinSet::new();
        while let Some(link) = links.next().await {
            while tasks.try_join_next().is_some() {}
            match link {
                Ok(link) => drop(tasks.spawn(self.clone().take(link).map(log_end))),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
        // This closes the listener, so dialers learn at once that the node is gone.
        drop(links);
        while tasks.join_next().await.is_some() {}
    }

    async fn take(self, mut link: Link) -> io::Result<()> {
        let first = tokio::time::timeout(BEGIN_TIMEOUT, link.read_u8()).await??;
        if first != GREETING[0] {
            // The server may have ended.
            let _ = self.tonic.send(Ok(GrpcLink { first: Some(first), link })).await;
            return Ok(());
        }
        if matches!(link.peer(), Some(Identity::User(_))) {
            return Err(io::Error::other("frames need a node's certificate"));
        }
        let traffic = tokio::time::timeout(BEGIN_TIMEOUT, Traffic::read(&mut link)).await??;
        if traffic == Traffic::Calls {
            return calls::serve(greeted(link).await?, self.calls).await;
        }
        let raft = self.raft.ok_or_else(|| io::Error::other("the node has no cluster yet"))?;
        let reader = read_frames(link, raft.clone(), Handle::current());
        let Traffic::Entries { worker } = traffic else { return reader.await };
        raft.read_on_worker(worker.into(), reader.map(log_end).boxed()).await;
        Ok(())
    }
}

async fn greeted(mut link: Link) -> io::Result<Link> {
    link.write_all(&GREETING).await?;
    link.flush().await?;
    Ok(link)
}

fn log_end(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        tracing::debug!(%error, "a connection to the RPC port ended");
    }
}

/// Reads Raft's frames on the thread that polls this. Pings are answered on `runtime` from then on,
/// so the dialer is greeted no earlier.
async fn read_frames(link: Link, raft: RaftHandle, runtime: Handle) -> io::Result<()> {
    let mut link = greeted(link).await?;
    link.register_here()?;
    let mut accepted = Accepted::<pb::RaftFrame, ()>::new(link, &runtime)?;
    serve_raft(&raft, &mut accepted.messages).await.map(drop).map_err(io::Error::other)
}

/// A connection for tonic, which repeats the byte that was read to recognize it.
pub(crate) struct GrpcLink {
    first: Option<u8>,
    link: Link,
}

impl Connected for GrpcLink {
    type ConnectInfo = <Link as Connected>::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.link.connect_info()
    }
}

impl AsyncRead for GrpcLink {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.first.take_if(|_| buffer.remaining() > 0) {
            Some(first) => {
                buffer.put_slice(&[first]);
                Poll::Ready(Ok(()))
            }
            None => Pin::new(&mut self.link).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for GrpcLink {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.link).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.link).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.link).poll_shutdown(context)
    }
}
