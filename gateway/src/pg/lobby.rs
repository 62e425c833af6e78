//! Connections whose clients have not logged in yet. They are counted, so that unauthenticated
//! clients cannot exhaust a node's sockets, and one address cannot take all slots.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// The most connections that may wait for their login.
const WAITING_MAX: usize = 2_000;
/// The limit for one address. A large pool opens all its connections at once.
const WAITING_PER_ADDRESS_MAX: usize = 500;

/// The number of waiting connections for each address.
#[derive(Debug, Clone, Default)]
pub struct Lobby(Arc<Mutex<BTreeMap<IpAddr, usize>>>);

/// One connection counts until this is dropped.
#[derive(Debug)]
pub struct Seat(Lobby, IpAddr);

impl Lobby {
    /// Takes a slot; `None` if too many connections wait.
    pub fn enter(&self, from: IpAddr) -> Option<Seat> {
        let mut waiting = self.0.lock();
        let (all, of_address) =
            (waiting.values().sum::<usize>(), waiting.get(&from).map_or(0, |n| *n));
        (all < WAITING_MAX && of_address < WAITING_PER_ADDRESS_MAX).then(|| {
            waiting.insert(from, of_address + 1);
            Seat(self.clone(), from)
        })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut waiting = self.0.0.lock();
        if let Some(count) = waiting.remove(&self.1).filter(|count| *count > 1) {
            waiting.insert(self.1, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_room_for_others_and_all_are_bounded() {
        let lobby = Lobby::default();
        let fill = |last: u8| -> Vec<Seat> {
            std::iter::from_fn(|| lobby.enter(IpAddr::from([127, 0, 0, last]))).collect()
        };
        let seats: Vec<_> = (1..=5).map(fill).collect();
        assert_eq!(seats.iter().map(Vec::len).collect::<Vec<_>>(), [500, 500, 500, 500, 0]);
        drop(seats);
        assert!(lobby.0.lock().is_empty());
    }
}
