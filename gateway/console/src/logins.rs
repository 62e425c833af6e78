//! The logins of a node's console. A page names its login by a random token, which it sends in a
//! header. No cookie exists that a browser could add to the request of another site.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_gateway::pg::login::Login;
use quorate_planner::error::SqlError;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

const LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// The most logins of one role. A further one ends its oldest.
const LOGINS_MAX: usize = 32;

/// The logins and their ends, by the hash of the token: the time of a lookup reveals no token.
#[derive(Default)]
pub(crate) struct Logins(Mutex<HashMap<Vec<u8>, (Login, Duration)>>);

fn hash(token: &str) -> Vec<u8> {
    digest(&SHA256, token.as_bytes()).as_ref().to_vec()
}

impl Logins {
    /// Stores a login, and returns its token.
    pub fn add(&self, login: Login, now: Duration) -> Result<String, SqlError> {
        let mut random = [0; 32];
        SystemRandom::new()
            .fill(&mut random)
            .map_err(|_| SqlError::internal("no random numbers"))?;
        let (token, mut all) = (hex::encode(random), self.0.lock());
        let of_role = all.values().filter(|(other, _)| other.user == login.user);
        let mut ends = Vec::from_iter(of_role.map(|(_, end)| *end));
        ends.sort_unstable();
        let evicted = ends.into_iter().nth_back(LOGINS_MAX - 1).unwrap_or(now);
        all.retain(|_, (other, end)| *end > now && (other.user != login.user || *end > evicted));
        all.insert(hash(&token), (login, now + LIFETIME));
        Ok(token)
    }

    pub fn find(&self, token: &str, now: Duration) -> Option<Login> {
        self.0
            .lock()
            .get(&hash(token))
            .filter(|(_, end)| *end > now)
            .map(|(login, _)| login.clone())
    }

    pub fn remove(&self, token: &str) {
        self.0.lock().remove(&hash(token));
    }
}
