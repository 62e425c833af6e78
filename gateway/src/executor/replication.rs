//! The commands of a replication connection, up to the opening of a stream.

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::transactions::snapshot_name;
use quorate_planner::keyenc::Datum;
use quorate_planner::session::replication::check_replicates;
use quorate_planner::types::PgType;
use quorate_replication::command::{NewSlot, SnapshotUse};

use super::{Executor, RowSource};

fn in_block(command: &str) -> SqlError {
    let message = format!("{command} cannot run inside a transaction block");
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}

impl Executor {
    /// Checks that the role which has logged in may use the replication protocol.
    pub(crate) fn check_replicates(&self) -> Result<(), SqlError> {
        check_replicates(
            &self.gateway.catalog().current(),
            self.privileges().login,
            "start walsender",
        )
    }

    /// Updates what `pg_stat_replication` shows of this session.
    pub(crate) fn describe_consumer(&self) {
        self.slots.describe(|consumer| {
            consumer.pid = self.client.backend_pid;
            consumer.role.clone_from(&self.client.user);
            consumer.application = self.settings.cached().application_name.to_string();
            consumer.address = self.client.addresses.client;
        });
    }

    /// Admits a command, and shows it as the session's statement.
    pub(crate) fn begin_replication_command(&self, text: &str) -> Result<(), SqlError> {
        self.client
            .activity
            .set_active(&text.into(), self.gateway.kv().clock().physical().to_micros());
        self.txn.refuse_failed()?;
        self.gateway.check_clock()?;
        self.describe_consumer();
        self.check_replicates()?;
        self.client.audit(&self.settings, None);
        Ok(())
    }

    /// Checks that no transaction is open, which a stream would keep so for days.
    pub(crate) fn check_outside_block(&self, command: &str) -> Result<(), SqlError> {
        if self.txn.is_idle() { Ok(()) } else { Err(in_block(command)) }
    }

    /// `IDENTIFY_SYSTEM`
    pub(crate) fn identify_system(&self) -> RowSource {
        let id = self.gateway.kv().sender().cluster_id().first_chunk().copied().unwrap_or_default();
        let row = vec![
            // Some clients read a signed number.
            Datum::from((u64::from_be_bytes(id) >> 1).to_string()),
            Datum::Int(1),
            Datum::from(self.gateway.slots.present().to_string()),
            Datum::from(self.client.database.clone()),
        ];
        let text = |name| (name, PgType::Text);
        let columns =
            [text("systemid"), ("timeline", PgType::Int4), text("xlogpos"), text("dbname")];
        RowSource::of_values(&columns, vec![row])
    }

    /// `CREATE_REPLICATION_SLOT`
    pub(crate) async fn create_slot(&mut self, new: &NewSlot) -> Result<RowSource, SqlError> {
        match new.snapshot {
            SnapshotUse::Export => {
                self.check_outside_block("CREATE_REPLICATION_SLOT with an export")?
            }
            SnapshotUse::Use => drop(self.txn.importing_block()?),
            SnapshotUse::Nothing => {}
        }
        let group = self.slots.create_slot(new).await?;
        let snapshot = snapshot_name(group.last().0);
        if new.snapshot == SnapshotUse::Use {
            self.txn.import_snapshot(&snapshot).await?;
        }
        let row = vec![
            Datum::from(new.name.clone()),
            Datum::from(group.end().to_string()),
            if new.snapshot == SnapshotUse::Export { Datum::from(snapshot) } else { Datum::Null },
            Datum::from(new.plugin.clone()),
        ];
        let names = ["slot_name", "consistent_point", "snapshot_name", "output_plugin"];
        Ok(RowSource::of_values(&names.map(|name| (name, PgType::Text)), vec![row]))
    }
}
