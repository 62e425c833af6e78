//! The random streams of a run. Each part of a run draws from a stream of its own, so a part that
//! is added, or draws more often, changes no choice of the others.

use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::trace::Fnv;

/// The source of all streams of a run.
#[derive(Debug, Clone, Copy)]
pub struct Streams {
    root: u64,
}

impl Streams {
    /// The streams of a seed in a named scenario, or in the seed's own.
    pub fn new(scenario: Option<&str>, seed: u64) -> Self {
        Self { root: Fnv::of(format!("{}/{seed}", scenario.unwrap_or_default()).as_bytes()) }
    }

    /// The seed of the stream with this name.
    pub fn seed_of(self, name: &str) -> u64 {
        Fnv::of(format!("{}/{name}", self.root).as_bytes())
    }

    /// The stream with this name, from its beginning.
    pub fn of(self, name: &str) -> StdRng {
        StdRng::seed_from_u64(self.seed_of(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_depends_on_its_scenario_its_seed_and_its_name() {
        let seed = |scenario, seed, name| Streams::new(scenario, seed).seed_of(name);
        assert_eq!(seed(Some("a"), 1, "net"), seed(Some("a"), 1, "net"));
        for other in [seed(None, 1, "net"), seed(Some("a"), 2, "net"), seed(Some("a"), 1, "bank")] {
            assert_ne!(seed(Some("a"), 1, "net"), other);
        }
    }
}
