//! Full disks (rule S5): a node watches its own disk, learns of the others from pings, and passes
//! both on to the leaders that it runs.

use quorate_proto::pb;

use super::{Node, runtime};
use crate::disk::DiskView;

impl Node {
    /// This node's disk, if it is below its reserve.
    pub(super) fn disk_shortage(&self) -> Option<pb::DiskFull> {
        self.disk.as_ref()?.state().shortage(self.id())
    }

    /// Whether this node's disk is below its reserve.
    pub(super) fn disk_is_full(&self) -> bool {
        self.disk_shortage().is_some()
    }

    /// Checks the disk and logs a change. `was_full` is the result of the previous call.
    pub(super) async fn check_disk(&self, was_full: bool) -> bool {
        if self.log.hangs() {
            std::future::pending::<()>().await;
        }
        self.ranges.release_charges();
        let Some(disk) = self.disk.clone() else { return false };
        disk.begin_period();
        // After an error the guard keeps its state; a disk that fails stops the log.
        let polled = runtime::blocking(self.config.workers_as_tasks, move || disk.poll()).await;
        if let Some(Err(error)) = polled {
            tracing::warn!(%error, "the disk's free space is not known");
        }
        let shortage = self.disk_shortage();
        match (shortage, was_full) {
            (Some(pb::DiskFull { free, reserve, .. }), false) => tracing::error!(
                node = %self.id(), free, reserve,
                "the disk is below its reserve: this node hands over its leads and stops storing \
                 new rows until there is more space"
            ),
            (None, true) => tracing::info!(node = %self.id(), "the disk has room again"),
            (Some(_), true) | (None, false) => {}
        }
        self.publish_disks();
        shortage.is_some()
    }

    /// Updates the leaders' view from the latest pings. A silent node is in neither set.
    pub(super) fn publish_disks(&self) {
        let now = self.ranges.clock.monotonic();
        let here = (self.id(), self.disk_shortage());
        let unwritten =
            || self.ranges.engine.metrics().unflushed_bytes + self.ranges.charges.total();
        let room = self.disk.as_ref().map(|disk| (self.id(), disk.room(unwritten())));
        let seen = self.seen.lock();
        let others = seen.iter().filter(|(_, seen)| seen.fresh(now));
        let rooms = others.clone().filter_map(|(node, seen)| Some((*node, seen.disk_room?)));
        let mut view = DiskView { rooms: rooms.chain(room).collect(), ..DiskView::default() };
        for (node, shortage) in others.map(|(node, seen)| (*node, seen.disk_full)).chain([here]) {
            if let Some(shortage) = shortage {
                view.full.insert(node, shortage);
            } else {
                view.with_room.insert(node);
            }
        }
        let headrooms = view.rooms.values().map(|room| room.free.saturating_sub(room.reserve));
        view.headroom = headrooms.min().unwrap_or_default();
        self.raft.set_disks(view);
    }
}
