//! The read timestamps of running transactions. Versions that they may see are kept (rule S1).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_proto::Timestamp;

/// The read timestamps of this gateway's running transactions, with a count for each.
#[derive(Debug, Default)]
pub struct Running(Mutex<BTreeMap<Timestamp, usize>>);

/// Registers a running transaction until dropped.
#[derive(Debug)]
pub struct Reader {
    all: Arc<Running>,
    timestamp: Timestamp,
}

impl Running {
    /// Registers a reader at this timestamp.
    pub fn enter(self: &Arc<Self>, timestamp: Timestamp) -> Reader {
        *self.0.lock().entry(timestamp).or_default() += 1;
        Reader { all: self.clone(), timestamp }
    }

    /// The oldest registered timestamp.
    pub fn oldest(&self) -> Option<Timestamp> {
        self.0.lock().first_key_value().map(|(timestamp, _)| *timestamp)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        if let Some(count) = all.get_mut(&self.timestamp) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.timestamp);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_of_those_that_run_is_told() {
        let running = Arc::new(Running::default());
        assert_eq!(running.oldest(), None);
        let (late, early) = (running.enter(Timestamp(20)), running.enter(Timestamp(10)));
        let twin = running.enter(Timestamp(10));
        assert_eq!(running.oldest(), Some(Timestamp(10)));
        drop(early);
        assert_eq!(running.oldest(), Some(Timestamp(10)));
        drop(twin);
        assert_eq!(running.oldest(), Some(Timestamp(20)));
        drop(late);
        assert_eq!(running.oldest(), None);
    }
}
