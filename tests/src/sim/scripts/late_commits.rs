//! A gateway fails while its commit is late. That commit must not be applied after a constraint was
//! added, or after its client got an abort (rules E3, E8, E9, N9 and N12). Nor must it hold up
//! readers (rule P11).

use std::time::Duration;

use quorate_planner::error::SqlState;
use quorate_txn::config::ATTEMPT_TIMEOUT;

use super::{AFTERMATH, LONG_CUT_MS, Stuck};
use crate::sim::budgets::{self, Work};
use crate::sim::client::Failed;
use crate::sim::faults::Faults;
use crate::sim::filter::Filter;
use crate::sim::scenario::{Exit, Lag, Outage};
use crate::sim::{runtime, system};

/// The number of the machine whose commit is late.
const WRITER: usize = 3;
/// A pause is extended in such steps, so that it can end when the constraint is added.
const STEP: Duration = Duration::from_millis(100);
/// Long enough for a range to see its last write, after which it leaves its floor alone.
const IDLE_TIME: Duration = Duration::from_secs(25);
/// The time for the late commit to be applied and for its gateway to return.
const RETURN_TIME: Duration = Duration::from_secs(5);

impl Faults {
    pub(super) async fn add_check_beside_commit(&self, lag: Lag, exit: Exit) -> Result<(), Stuck> {
        let (table, range) = self.table_at_second().await?;
        if lag == Lag::Floors {
            runtime::pause(IDLE_TIME).await;
        }
        let mut owner = self.connect(1)?;
        let mut writer = self.connect(WRITER)?;
        writer.query("BEGIN").await?;
        writer.query(&format!("INSERT INTO {table} VALUES (1, -1)")).await?;
        self.net.set_filter(Some(match lag {
            Lag::Calls => Filter::Calls { from: WRITER, range },
            Lag::Entries => Filter::Entries { range, spared: None },
            Lag::Floors => Filter::Floors { range },
        }));
        let commit = runtime::spawn(async move { writer.query("COMMIT").await.is_ok() });
        if lag != Lag::Floors {
            runtime::pause(STEP).await;
        }

        // A scan of the rows would wait for the commit, whatever the fence does (rule P1).
        let add = format!("ALTER TABLE {table} ADD CHECK (n > 0) NOT VALID");
        let mut may_be_applied = false;
        let change = async {
            runtime::pause(STEP).await;
            while let Err(why) = owner.query(&add).await {
                self.trace.event(format_args!("{add}: {why}"));
                if lag != Lag::Calls {
                    self.net.set_filter(None);
                }
                may_be_applied = lag == Lag::Entries;
                runtime::pause(STEP).await;
            }
        };
        runtime::unless(change, self.fail_writer(exit)).await;
        self.trace.event(format_args!("{table} has its check"));
        self.net.set_filter(None);
        self.net.unstamp_calls_of(WRITER);
        runtime::within(RETURN_TIME, commit).await;
        runtime::pause(RETURN_TIME).await;
        let rows = owner.query(&format!("SELECT n FROM {table}")).await?;
        if !rows.is_empty() && !may_be_applied {
            self.trace.violation(format_args!("a row of {table} was written after its check"));
        }
        Ok(())
    }

    /// The writer excludes all others, and pauses for longer than its lock lasts (rule W5).
    pub(super) async fn write_beside_lost_table_lock(&self) -> Result<(), Stuck> {
        let (table, _) = self.table_at_second().await?;
        let mut other = self.connect(1)?;
        let locks = [
            format!("ALTER TABLE {table} ADD CHECK (n > 0)"),
            format!("TRUNCATE {table}"),
            format!("LOCK {table} IN EXCLUSIVE MODE"),
        ];
        for (id, lock) in (1..).zip(locks) {
            let mut writer = self.connect(WRITER)?;
            writer.query("SET quorate.repeat_transactions = off").await?;
            writer.query("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
            writer.query(&lock).await?;
            let insert = format!("INSERT INTO {table} VALUES ({id}, -1) ON CONFLICT DO NOTHING");
            let write = async {
                while other.query(&insert).await.is_err() {
                    runtime::pause(STEP).await;
                }
            };
            runtime::unless(write, self.fail_writer(Exit::Pause)).await;
            runtime::pause(AFTERMATH).await;
            if writer.query(&format!("INSERT INTO {table} VALUES (10 + {id}, 1)")).await.is_ok()
                && writer.query("COMMIT").await.is_ok()
            {
                self.trace.violation(format_args!("{lock} commits although another has written"));
            }
        }
        Ok(())
    }

    /// A commit is admitted, and has no answer until its epoch has ended. A hung disk ends that,
    /// because a gateway that is cut off gives its commits up earlier.
    pub(super) async fn lose_answer_to_commit(&self) -> Result<(), Stuck> {
        let (table, range) = self.table_at_second().await?;
        let life = self.machines[WRITER - 1].life().ok_or(Failed::Broken)?;
        let mut writer = self.connect(WRITER)?;
        writer.query("SET quorate.repeat_transactions = off").await?;
        writer.query("BEGIN").await?;
        writer.query(&format!("INSERT INTO {table} VALUES (1, 1)")).await?;
        self.net.set_filter(Some(Filter::Entries { range, spared: None }));
        life.hang();
        runtime::pause(5 * STEP).await;
        let replicate = async {
            runtime::pause(2 * ATTEMPT_TIMEOUT).await;
            self.net.set_filter(None);
        };
        let (outcome, ()) = futures::join!(writer.query("COMMIT"), replicate);
        life.end(&self.trace, "for a repair of its disk");
        let rows = self.connect(1)?.query(&format!("TABLE {table}")).await?;
        if let Err(Failed::Sql(error)) = outcome
            && error.sqlstate != SqlState::STATEMENT_COMPLETION_UNKNOWN
            && !rows.is_empty()
        {
            self.trace.violation(format_args!("{table} has a row although its commit got {error}"));
        }
        Ok(())
    }

    /// One of two prepares has arrived when the gateway is cut off, and the other comes late.
    pub(super) async fn read_beside_half_prepared_commit(&self) -> Result<(), Stuck> {
        let (table, range) = self.table_at_second().await?;
        let mut reader = self.connect(1)?;
        let mut writer = self.connect(WRITER)?;
        writer.query("SET quorate.repeat_transactions = off").await?;
        writer.query("BEGIN").await?;
        writer.query(&format!("INSERT INTO {table} VALUES (-1, 0), (1, 0)")).await?;
        self.net.set_filter(Some(Filter::Calls { from: WRITER, range }));
        let commit = runtime::spawn(async move { writer.query("COMMIT").await.is_ok() });
        runtime::pause(STEP).await;
        self.isolate(WRITER, LONG_CUT_MS);

        let read = format!("TABLE {table}");
        let budget = budgets::of(&[Outage::Kill], Work::Rows);
        let Some(before) = runtime::within(budget, reader.query(&read)).await.transpose()? else {
            self.trace.violation(format_args!("a lost commit keeps {table} for over {budget:?}"));
            return Ok(());
        };
        self.net.set_filter(None);
        self.net.mend_all();
        runtime::within(RETURN_TIME, commit).await;
        runtime::pause(AFTERMATH).await;
        if !before.is_empty() || !reader.query(&read).await?.is_empty() {
            self.trace.violation(format_args!("{table} has a row of a commit that was aborted"));
        }
        Ok(())
    }

    /// Never returns. A pause ends when this is dropped.
    async fn fail_writer(&self, exit: Exit) {
        match exit {
            Exit::Stop => {
                drop(self.machines[WRITER - 1].life().inspect(|life| life.leave.cancel()))
            }
            Exit::Pause => loop {
                self.net.pause(WRITER, system::now() + 2 * STEP);
                runtime::pause(STEP).await;
            },
        }
        std::future::pending().await
    }
}
