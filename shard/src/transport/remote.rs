//! Raft traffic over the network: connections to each peer for the control lane and for each
//! worker, snapshots as streams of tonic, and the receiving side of both.

use std::collections::HashMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use quorate_proto::client::Lane;
use quorate_proto::pb::snapshot_chunk::Part;
use quorate_proto::threads::blocking;
use quorate_proto::{NodeId, RangeId, pb};
use tokio::io::AsyncReadExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

use super::connection::{self, Dialed, Traffic};
use super::outlet::Outlet;
use super::pace::Pace;
use super::{OutgoingSnapshot, RaftTransport, Resolver, SnapshotFile, remove_files};
use crate::raft::RaftHandle;
use crate::raft::config::{FRAME_QUEUE_LEN, RECONNECT_AFTER, SNAPSHOT_CHUNK_BYTES};

/// Sends Raft traffic to nodes over the network.
///
/// # Invariants
/// * The frames of a connection leave in the order of `send`; a frame is dropped, never delayed
///   behind a dead connection.
/// * The tasks of the control lane have their own thread, which no statement holds up (rule L9).
pub struct RemoteTransport {
    runtime: tokio::runtime::Handle,
    control: ControlThread,
    resolver: Arc<dyn Resolver>,
    handle: Arc<OnceLock<RaftHandle>>,
    peers: Mutex<HashMap<(NodeId, Traffic), Peer>>,
    pace: Arc<Pace>,
}

/// The latest attempt to connect to a node, and its connection.
struct Peer {
    outlet: Arc<Outlet<pb::RaftFrame>>,
    task: AbortOnDropHandle<()>,
    /// Whether the log has said that the attempts fail.
    is_reported: Arc<AtomicBool>,
}

/// A runtime of one thread, which ends when this is dropped.
struct ControlThread {
    runtime: tokio::runtime::Handle,
    _keeps_running: oneshot::Sender<()>,
}

impl ControlThread {
    fn start() -> std::io::Result<Self> {
        let (keeps_running, dropped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name(String::from("raft-control"));
        thread.spawn(move || runtime.block_on(dropped))?;
        Ok(Self { runtime: handle, _keeps_running: keeps_running })
    }
}

/// So many frames in the queue of a live peer mean that the network is congested.
const CONGESTED_FRAMES: usize = 16;

impl RemoteTransport {
    /// Entries and snapshots are sent on this runtime. Nothing is connected before the first frame.
    ///
    /// # Errors
    /// A thread could not be started.
    pub fn new(
        runtime: tokio::runtime::Handle,
        resolver: Arc<dyn Resolver>,
    ) -> std::io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            runtime,
            control: ControlThread::start()?,
            resolver,
            handle: Arc::new(OnceLock::new()),
            peers: Mutex::default(),
            pace: Arc::default(),
        }))
    }

    /// The outlet of a connection. After a break, the next frame begins another attempt.
    fn outlet(&self, node: NodeId, traffic: Traffic) -> Arc<Outlet<pb::RaftFrame>> {
        let mut peers = self.peers.lock();
        let is_reported = match peers.get(&(node, traffic)) {
            Some(peer) if !peer.task.is_finished() => return peer.outlet.clone(),
            Some(peer) => peer.is_reported.clone(),
            None => Arc::default(),
        };
        let (outlet, queue) = Outlet::new(FRAME_QUEUE_LEN);
        let attempt = Attempt {
            node,
            traffic,
            resolver: self.resolver.clone(),
            handle: self.handle.clone(),
            outlet: outlet.clone(),
            is_reported: is_reported.clone(),
        };
        let runtime =
            if traffic == Traffic::Control { &self.control.runtime } else { &self.runtime };
        let task = AbortOnDropHandle::new(runtime.spawn(attempt.run(queue)));
        peers.insert((node, traffic), Peer { outlet: outlet.clone(), task, is_reported });
        outlet
    }

    /// The number of the worker that has sent a frame of the data lane.
    fn worker_of(&self, frame: &pb::RaftFrame) -> Option<u8> {
        let range = RangeId(frame.messages.first()?.range_id);
        self.handle.get()?.shared.worker_of(range).try_into().ok()
    }
}

impl RaftTransport for RemoteTransport {
    fn send(&self, node: NodeId, lane: Lane, frame: pb::RaftFrame) {
        let traffic = match lane {
            Lane::Data => Traffic::Entries { worker: self.worker_of(&frame).unwrap_or_default() },
            Lane::Control => Traffic::Control,
        };
        let outlet = self.outlet(node, traffic);
        if !outlet.offer(pb::RaftFrame { to_node: node.0, ..frame }) {
            tracing::debug!(%node, "a Raft frame was dropped");
        } else if outlet.backlog() == CONGESTED_FRAMES {
            // The queue of a dead peer passes this length once, or is emptied before.
            self.pace.note_congestion();
        }
    }

    fn send_snapshot(&self, node: NodeId, snapshot: OutgoingSnapshot) {
        let resolver = self.resolver.clone();
        let handle = self.handle.clone();
        let pace = self.pace.clone();
        self.runtime.spawn(async move {
            let outcome = stream_snapshot(node, &*resolver, &handle, pace, &snapshot).await;
            if let Err(why) = &outcome {
                tracing::warn!(%node, why, "a snapshot did not arrive");
            }
            blocking(|| snapshot.finish(outcome.is_ok()));
        });
    }

    fn attach(&self, handle: RaftHandle) {
        // Attached once by contract; a second handle would be of the same node.
        let _ = self.handle.set(handle);
    }
}

fn address(resolver: &dyn Resolver, node: NodeId) -> Result<String, String> {
    resolver.rpc_addr(node).ok_or_else(|| String::from("its address is not known"))
}

struct Attempt {
    node: NodeId,
    traffic: Traffic,
    resolver: Arc<dyn Resolver>,
    handle: Arc<OnceLock<RaftHandle>>,
    outlet: Arc<Outlet<pb::RaftFrame>>,
    is_reported: Arc<AtomicBool>,
}

impl Attempt {
    /// Connects, and sends until the connection breaks. Frames are then dropped until the next
    /// attempt is due: they would be stale, and Raft sends again.
    async fn run(self, queue: mpsc::Receiver<pb::RaftFrame>) {
        if let Err(why) = self.connect_and_send(queue).await
            && !self.is_reported.swap(true, Ordering::Relaxed)
        {
            tracing::info!(node = %self.node, why, "no connection for Raft traffic");
        }
        if let Some(handle) = self.handle.get() {
            handle.unreachable(self.node);
        }
        tokio::time::sleep(RECONNECT_AFTER).await;
    }

    async fn connect_and_send(&self, queue: mpsc::Receiver<pb::RaftFrame>) -> Result<(), String> {
        let addr = address(&*self.resolver, self.node)?;
        let dialed = connection::dial(&addr, self.traffic).await.map_err(|e| e.to_string())?;
        self.is_reported.store(false, Ordering::Relaxed);
        match dialed {
            Dialed::Framed(link) => {
                connection::run(link, &self.outlet, queue, |()| {}).await.map_err(|e| e.to_string())
            }
            Dialed::Grpc(mut client) => {
                client.raft(ReceiverStream::new(queue)).await.map(drop).map_err(|e| e.to_string())
            }
        }
    }
}

async fn stream_snapshot(
    node: NodeId,
    resolver: &dyn Resolver,
    handle: &OnceLock<RaftHandle>,
    pace: Arc<Pace>,
    snapshot: &OutgoingSnapshot,
) -> Result<(), String> {
    let handle = handle.get().ok_or("the node is not started")?;
    let addr = address(resolver, node)?;
    let mut client = connection::grpc_client(&addr).await.map_err(|e| e.to_string())?;
    let (chunks, stream) = mpsc::channel(2);
    let stream = ReceiverStream::new(stream);
    let feed = async {
        for (number, file) in snapshot.files.iter().enumerate() {
            let head = pb::SnapshotHead {
                cluster_id: handle.cluster_id().clone(),
                raft: (number == 0).then(|| snapshot.message.clone()),
                column_family: file.column_family.clone(),
            };
            feed_file(head, file, &chunks, &pace).await?;
        }
        if snapshot.files.is_empty() {
            let head = pb::SnapshotHead {
                cluster_id: handle.cluster_id().clone(),
                raft: Some(snapshot.message.clone()),
                column_family: String::new(),
            };
            send_part(&chunks, Part::Head(head)).await?;
        }
        drop(chunks);
        Ok::<(), String>(())
    };
    let (fed, answered) = futures::join!(feed, client.snapshot(stream));
    answered.map_err(|status| status.to_string())?;
    fed
}

async fn send_part(chunks: &mpsc::Sender<pb::SnapshotChunk>, part: Part) -> Result<(), String> {
    let chunk = pb::SnapshotChunk { part: Some(part) };
    chunks.send(chunk).await.map_err(|_| String::from("the receiver hung up"))
}

async fn feed_file(
    head: pb::SnapshotHead,
    file: &SnapshotFile,
    chunks: &mpsc::Sender<pb::SnapshotChunk>,
    pace: &Pace,
) -> Result<(), String> {
    send_part(chunks, Part::Head(head)).await?;
    let mut from = tokio::fs::File::open(&file.path).await.map_err(|e| e.to_string())?;
    let mut crc = crc32fast::Hasher::new();
    loop {
        let mut data = Vec::with_capacity(SNAPSHOT_CHUNK_BYTES);
        let mut part = (&mut from).take(SNAPSHOT_CHUNK_BYTES as u64);
        let read = part.read_to_end(&mut data).await.map_err(|e| e.to_string())?;
        if read == 0 {
            break;
        }
        crc.update(&data);
        pace.admit(read).await;
        send_part(chunks, Part::Data(data.into())).await?;
    }
    send_part(chunks, Part::Tail(pb::SnapshotTail { crc32: crc.finalize() })).await
}

/// Hands each frame of a connection to the driver, until the stream ends.
///
/// # Errors
/// An error of the stream, or a frame for another node. Its sender then resolves the name again.
pub async fn serve_raft<E: Into<Status>>(
    handle: &RaftHandle,
    mut frames: impl Stream<Item = Result<pb::RaftFrame, E>> + Unpin,
) -> Result<pb::RaftEnd, Status> {
    while let Some(frame) = frames.next().await {
        let frame = frame.map_err(E::into)?;
        if ![0, handle.node().0].contains(&frame.to_node) {
            return Err(Status::failed_precondition("another node has this address"));
        }
        handle.receive(frame);
    }
    Ok(pb::RaftEnd {})
}

/// The server's side of `Snapshot`: writes the files, checks them, and hands them to the driver.
///
/// # Errors
/// A chunk out of order, a checksum that differs, another cluster, a full disk.
pub async fn serve_snapshot(
    handle: &RaftHandle,
    mut chunks: Streaming<pb::SnapshotChunk>,
) -> Result<pb::SnapshotEnd, Status> {
    let mut receiver = SnapshotReceiver::new(handle.clone());
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        blocking(|| receiver.take(chunk))?;
    }
    receiver.finish()?;
    Ok(pb::SnapshotEnd {})
}

struct SnapshotReceiver {
    handle: RaftHandle,
    message: Option<pb::RaftMessage>,
    files: Vec<SnapshotFile>,
    open: Option<(std::fs::File, crc32fast::Hasher)>,
    stored_bytes: u64,
    handed_over: bool,
}

static RECEIVED: AtomicU64 = AtomicU64::new(0);

fn io_failed(error: std::io::Error) -> Status {
    Status::internal(format!("the snapshot could not be written: {error}"))
}

impl SnapshotReceiver {
    fn new(handle: RaftHandle) -> Self {
        Self {
            handle,
            message: None,
            files: Vec::new(),
            open: None,
            stored_bytes: 0,
            handed_over: false,
        }
    }

    fn take(&mut self, chunk: pb::SnapshotChunk) -> Result<(), Status> {
        let bytes = if let Some(Part::Data(data)) = &chunk.part { data.len() } else { 0 };
        if !self.handle.has_room_for_snapshot(self.stored_bytes, bytes as u64) {
            return Err(Status::resource_exhausted("the disk is below its reserve"));
        }
        self.stored_bytes += bytes as u64;
        match chunk.part {
            Some(Part::Head(head)) => self.head(head),
            Some(Part::Data(data)) => {
                let (file, crc) = self
                    .open
                    .as_mut()
                    .ok_or_else(|| Status::invalid_argument("snapshot data without a head"))?;
                crc.update(&data);
                file.write_all(&data).map_err(io_failed)
            }
            Some(Part::Tail(tail)) => {
                let (file, crc) = self
                    .open
                    .take()
                    .ok_or_else(|| Status::invalid_argument("snapshot tail without a head"))?;
                if crc.finalize() != tail.crc32 {
                    return Err(Status::data_loss("the snapshot's checksum differs"));
                }
                file.sync_all().map_err(io_failed)
            }
            None => Err(Status::invalid_argument("an empty snapshot chunk")),
        }
    }

    fn head(&mut self, head: pb::SnapshotHead) -> Result<(), Status> {
        if head.cluster_id != *self.handle.cluster_id() {
            return Err(Status::permission_denied("a snapshot of another cluster"));
        }
        if self.open.is_some() {
            return Err(Status::invalid_argument("a snapshot file without a tail"));
        }
        match (head.raft, &self.message) {
            (Some(message), None) => self.message = Some(message),
            (None, Some(_)) => {}
            _ => return Err(Status::invalid_argument("a snapshot has one Raft message")),
        }
        if head.column_family.is_empty() {
            return Ok(());
        }
        let number = RECEIVED.fetch_add(1, Ordering::Relaxed);
        let name = format!("in-{}-{number}.sst", std::process::id());
        let path: PathBuf = self.handle.snapshot_dir().join(name);
        std::fs::create_dir_all(self.handle.snapshot_dir()).map_err(io_failed)?;
        let file = std::fs::File::create(&path).map_err(io_failed)?;
        self.files.push(SnapshotFile { column_family: head.column_family, path });
        self.open = Some((file, crc32fast::Hasher::new()));
        Ok(())
    }

    fn finish(mut self) -> Result<(), Status> {
        if self.open.is_some() {
            return Err(Status::invalid_argument("a snapshot file without a tail"));
        }
        let message =
            self.message.take().ok_or_else(|| Status::invalid_argument("an empty snapshot"))?;
        self.handed_over = true;
        self.handle.receive_snapshot(message, std::mem::take(&mut self.files));
        Ok(())
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        if !self.handed_over {
            blocking(|| remove_files(&self.files));
        }
    }
}
