//! Faults that follow a script, because chance rarely meets their order of events. Each brings its
//! clients and its check, and runs without other faults.

mod cut_offs;
mod large_rows;
mod late_commits;
mod locks;
mod replicas;

use std::time::Duration;

use super::bank::STUCK_AFTER;
use super::client::{Client, Failed};
use super::faults::Faults;
use super::outages::gather_leaders;
use super::scenario::Script;
use super::{runtime, system};

/// The time for a new range to report to the meta range.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// Longer than an election, and shorter than an epoch.
const BRIEF_CUT_MS: u64 = 1_600;
/// Longer than a schema change beside a silent node.
const LONG_CUT_MS: u64 = 6_000;
/// The nodes have found each other again by then.
const AFTERMATH: Duration = Duration::from_secs(1);

/// Why a script cannot go on.
struct Stuck(String);

impl From<Failed> for Stuck {
    fn from(why: Failed) -> Self {
        Self(why.to_string())
    }
}

impl From<String> for Stuck {
    fn from(why: String) -> Self {
        Self(why)
    }
}

/// A name that no earlier script has used.
fn new_name() -> String {
    format!("scripted_{}", system::now().as_millis())
}

impl Faults {
    pub(super) async fn play(&mut self, script: Script) {
        self.trace.event(format_args!("{script:?}"));
        let play = async {
            match script {
                Script::LateCommit(lag, exit) => self.add_check_beside_commit(lag, exit).await,
                Script::LargeRow => self.write_large_row().await,
                Script::LaggingSuccessor => self.write_below_last_read().await,
                Script::StaleCopy => self.change_copies_behind_cut().await,
                Script::LostAnswer => self.lose_answer_to_commit().await,
                Script::HalfPrepared => self.read_beside_half_prepared_commit().await,
                Script::HeldRow => self.wait_for_row_behind_cuts().await,
                Script::LostRow => self.take_row_from_new_leader().await,
                Script::SilentWriter => self.lock_table_behind_cut().await,
                Script::LostTable => self.write_beside_lost_table_lock().await,
                Script::LaggingVoter => self.show_range_with_lagging_voter().await,
                Script::TwoOfFiveLost => self.lose_two_of_five().await,
            }
        };
        let played = runtime::within(2 * STUCK_AFTER, Box::pin(play)).await;
        if let Err(Stuck(why)) = played.unwrap_or(Err(Stuck(String::from("no answer")))) {
            self.trace.violation(format_args!("{script:?} is stuck: {why}"));
        }
    }

    /// A session at the machine with this number.
    fn connect(&self, number: usize) -> Result<Client, Failed> {
        Client::connect(&self.machines[number - 1].up().ok_or(Failed::Broken)?)
    }

    /// Creates a table with a range of its own. The second machine leads that, and the first all
    /// others. Returns the names of the table and of the range.
    async fn table_at_second(&self) -> Result<(String, u64), Stuck> {
        let table = new_name();
        let mut owner = self.connect(1)?;
        owner.query("PAUSE MOVES").await?;
        owner.query(&format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)")).await?;
        owner.query(&format!("ALTER TABLE {table} SPLIT AT VALUES (0)")).await?;
        let found = owner.query(&format!("SHOW LEADER FROM TABLE {table} FOR VALUES (1)")).await?;
        let range = found[0][0].unwrap_or_default().unsigned_abs();
        gather_leaders(&self.machines, 0).await?;
        runtime::pause(REPORT_TIME).await;
        owner.query(&format!("ALTER RANGE {range} TRANSFER LEADER TO 2")).await?;
        Ok((table, range))
    }
}
