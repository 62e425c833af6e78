//! What a statement on databases checks outside the catalog: sessions, schedules and subscriptions.

use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::roles::On;
use quorate_planner::ddl::BoundDdl;
use quorate_planner::ddl::databases::DatabaseOp;
use quorate_planner::ddl::roles::RoleOp;
use quorate_planner::ddl::{DdlOp, Origin};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::watchdog::Interrupt as _;
use quorate_proto::pb;

use crate::executor::Executor;

/// How long a rename of a database waits for its sessions to end, as in PostgreSQL.
const LEAVING_TIME: Duration = Duration::from_secs(5);

impl Executor {
    /// Checks that a database may be created, renamed or dropped now.
    pub(super) async fn check_database_statement(
        &self,
        bound: &BoundDdl,
        op: &DatabaseOp,
    ) -> Result<(), SqlError> {
        self.restrictions().outside_a_block(bound.op.tag())?;
        self.refuse_own(op)?;
        match op {
            DatabaseOp::Create { .. } => Ok(()),
            DatabaseOp::Rename { name, to } => {
                bound.check(&self.txn.catalog())?;
                self.refuse_scheduled(name).await?;
                self.refuse_with_prepared(name).await?;
                self.wait_until_unused(name, to).await
            }
            DatabaseOp::Drop { name, .. } => {
                self.refuse_with_prepared(name).await?;
                self.refuse_subscribed(name).await
            }
        }
    }

    /// Sets the `CONNECTION LIMIT` of a database that was just created.
    pub(super) async fn limit_new_database(&mut self, op: &DatabaseOp) -> Result<(), SqlError> {
        let DatabaseOp::Create { name, sessions_max: sessions_max @ Some(_), .. } = op else {
            return Ok(());
        };
        let limit = RoleOp::LimitDatabase { database: name.clone(), sessions_max: *sessions_max };
        let limit = DdlOp::Role(limit);
        let bound = self.privileges().issued(&self.settings, &limit, Origin::Written)?;
        self.change_schema(bound).await.map(drop)
    }

    /// Refuses to rename a database whose tables a schedule names. The schedule would fail, or back
    /// up the tables of the next database of that name.
    async fn refuse_scheduled(&self, database: &str) -> Result<(), SqlError> {
        let is_inside = |table: &QualifiedName| table.database() == Some(database);
        let schedules = self.gateway.schedules.list().await?;
        let Some(schedule) = schedules.iter().find(|known| known.tables.iter().any(is_inside))
        else {
            return Ok(());
        };
        let message = format!("a schedule backs up tables of database \"{database}\"");
        let hint = format!("Drop schedule \"{}\", and create it again afterwards.", schedule.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_hint(hint))
    }

    /// Refuses to drop or rename a database in which transactions are prepared.
    async fn refuse_with_prepared(&self, database: &str) -> Result<(), SqlError> {
        let Ok(On::Database(id)) = self.txn.catalog().database_named(database) else {
            return Ok(());
        };
        let all = self.gateway.kv().list_prepared().await?;
        let Some(prepared) = all.iter().find(|prepared| prepared.database == id) else {
            return Ok(());
        };
        let message = format!("database \"{database}\" is being accessed by other users");
        let detail = format!("The prepared transaction \"{}\" uses the database.", prepared.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_detail(detail))
    }

    /// Refuses to drop a database with a subscription, whose slot would stay on the publisher.
    async fn refuse_subscribed(&self, database: &str) -> Result<(), SqlError> {
        let Ok(On::Database(id)) = self.txn.catalog().database_named(database) else {
            return Ok(());
        };
        if self.gateway.subscriptions.survey().await?.iter().all(|(found, _)| found.database != id)
        {
            return Ok(());
        }
        let message =
            format!("database \"{database}\" is being used by logical replication subscription");
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
    }

    /// Waits for the sessions of the old name to end, and for those of a dropped database of the
    /// new name. One that this misses ends at its next statement.
    async fn wait_until_unused(&self, name: &str, to: &str) -> Result<(), SqlError> {
        let is_free = self.txn.catalog().database_named(to).is_err();
        let deadline = self.gateway.kv().clock().monotonic() + LEAVING_TIME;
        loop {
            let nodes = self.gateway.sessions.ask_all(pb::SessionsRequest::default()).await;
            let mut used =
                nodes.iter().flat_map(|node| &node.sessions).map(|session| &session.database);
            let Some(used) = used.find(|used| *used == name || is_free && *used == to) else {
                return Ok(());
            };
            if self.gateway.kv().clock().monotonic() > deadline {
                let message = format!("database \"{used}\" is being accessed by other users");
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
            runtime::pause(LEAVING_TIME / 50).await;
            self.client.interrupts.check(true)?;
        }
    }

    /// Refuses to drop or rename the session's database and the first one, and to reuse the name of
    /// the first one.
    fn refuse_own(&self, op: &DatabaseOp) -> Result<(), SqlError> {
        let first = |name: &str| name == self.gateway.database() || name == "postgres";
        let error = |state, message: String| Err(SqlError::new(state, message));
        match op {
            DatabaseOp::Create { name, .. } | DatabaseOp::Rename { to: name, .. }
                if first(name) =>
            {
                let message = format!("database \"{name}\" already exists");
                error(SqlState::DUPLICATE_DATABASE, message)
            }
            DatabaseOp::Rename { name, .. } if *name == self.client.database => error(
                SqlState::FEATURE_NOT_SUPPORTED,
                String::from("current database cannot be renamed"),
            ),
            DatabaseOp::Rename { name, .. } if first(name) => {
                Err(SqlError::unsupported("renaming the first database"))
            }
            DatabaseOp::Drop { name, .. } if *name == self.client.database => {
                let message = String::from("cannot drop the currently open database");
                error(SqlState::OBJECT_IN_USE, message)
            }
            DatabaseOp::Drop { name, .. } if first(name) => {
                let message = format!("the first database, {name}, cannot be dropped");
                error(SqlState::OBJECT_IN_USE, message)
            }
            _ => Ok(()),
        }
    }
}
