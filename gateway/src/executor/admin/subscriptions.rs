//! `CREATE SUBSCRIPTION`, `SHOW SUBSCRIPTIONS` and related statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_client::Target;
use quorate_client::address::split_password;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::reports::SUBSCRIPTIONS;
use quorate_planner::parse::subscriptions::{
    Alteration, Connection, ListChange, Options, SubscriptionCommand,
};
use quorate_planner::session::subscriptions::{SubscriptionAccess, SubscriptionRow};
use quorate_proto::Timestamp;
use quorate_replication::incoming::may_pass;
use quorate_replication::incoming::publisher::{Publisher, failure};
use quorate_replication::incoming::table::local;
use quorate_replication::position::Lsn;
use quorate_replication::slots::check_name;
use quorate_services::subscriptions::{
    Definition, Password, Subscription, TableState, duplicate, missing, state_of,
};

use super::Admin;
use crate::Gateway;
use crate::executor::OutColumn;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::{RowSource, typed_columns};

/// The columns of the command's rows; `None` if it has none.
pub(crate) fn columns(command: &SubscriptionCommand) -> Option<Arc<[OutColumn]>> {
    (*command == SubscriptionCommand::Show).then(|| typed_columns(SUBSCRIPTIONS))
}

fn not_ready(message: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

fn shown(
    subscription: &Subscription,
    database: Option<&str>,
    now: Timestamp,
) -> Vec<Datum<'static>> {
    let Subscription { definition, progress, status, tables } = subscription;
    let count = |count: u64| Datum::Int(count.try_into().unwrap_or(i64::MAX));
    let text = |text: Option<&str>| text.map_or(Datum::Null, |text| text.to_owned().into());
    let copied = tables.values().filter(|table| table.position.is_some()).count();
    let worker = status.worker;
    let state = match status.error.as_deref() {
        _ if !definition.is_enabled => "disabled",
        Some(error) if !may_pass(error) => "failed",
        _ if worker.is_none() => "starting",
        Some(_) => "retrying",
        None if copied < tables.len() => "copying",
        None if definition.stop.is_some_and(|stop| stop <= progress.position) => "paused",
        None => "following",
    };
    let lag = status.current_at_us.map(|at| (now.to_micros() - at).max(0) as f64 / 1e6);
    vec![
        text(database),
        text(Some(&definition.name)),
        text(Some(state)),
        worker.map_or(Datum::Null, |worker| count(worker.node)),
        count(tables.len() as u64),
        count(copied as u64),
        count(status.copied_bytes),
        Lsn(progress.position).to_string().into(),
        lag.map_or(Datum::Null, Datum::Float8),
        count(status.missing_rows),
        text(status.error.as_deref()),
    ]
}

fn row(Subscription { definition, progress, status, tables }: Subscription) -> SubscriptionRow {
    let worker = status.worker;
    let table = |(name, state): (QualifiedName, TableState)| match state.position {
        Some(position) => {
            ((name, state.table), "r", Some(position).filter(|position| *position > 0))
        }
        None => ((name, state.table), if worker.is_some() { "d" } else { "i" }, None),
    };
    SubscriptionRow {
        id: definition.id,
        database: definition.database,
        name: definition.name,
        owner: definition.owner,
        connection: definition.connection,
        publications: definition.publications,
        slot: definition.slot,
        is_enabled: definition.is_enabled,
        disables_on_error: definition.disables_on_error,
        skip: progress.skip,
        worker: worker.map(|worker| (worker.node as i32, worker.seen_at.to_micros())),
        position: progress.position,
        apply_errors: status.apply_errors,
        copy_errors: status.copy_errors,
        tables: tables.into_iter().map(table).collect(),
    }
}

impl SubscriptionAccess for Gateway {
    fn subscription_rows(self: Arc<Self>) -> BoxFuture<'static, SqlResult<Vec<SubscriptionRow>>> {
        Box::pin(async move {
            let all = self.subscriptions.list().await?;
            Ok(all.into_iter().map(row).collect())
        })
    }
}

fn set_connection(definition: &mut Definition, connection: &Connection) -> SqlResult<()> {
    let malformed = |why| SqlError::syntax(format!("invalid connection string syntax: {why}"));
    let (address, password) = split_password(&connection.0).map_err(malformed)?;
    Target::parse(&address).map_err(failure)?;
    (definition.connection, definition.password) = (address, password.map(Password));
    Ok(())
}

fn set_options(subscription: &mut Subscription, options: &Options) -> SqlResult<()> {
    let Subscription { definition, progress, tables, .. } = subscription;
    if let Some(slot) = &options.slot {
        slot.as_deref().map_or(Ok(()), check_name)?;
        definition.slot.clone_from(slot);
        // The slot's own position counts from now on.
        let passed = std::mem::take(&mut progress.position);
        let copies = tables.values_mut().filter_map(|table| table.position.as_mut());
        copies.filter(|position| **position <= passed).for_each(|position| *position = 0);
    }
    if let Some(skip) = options.skip.flatten().filter(|skip| *skip < progress.position) {
        let skip = Lsn(skip);
        let position = Lsn(progress.position);
        let message =
            format!("skip WAL location (LSN {skip}) must be greater than origin LSN {position}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if options.start.is_some_and(|start| start < progress.position) {
        let message = "start_lsn must not lie before changes that have been applied";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    progress.position = options.start.unwrap_or(progress.position);
    progress.skip = options.skip.unwrap_or(progress.skip);
    definition.stop = options.stop.unwrap_or(definition.stop);
    definition.chunk_bytes = options.chunk_bytes.or(definition.chunk_bytes);
    definition.is_enabled = options.enabled.unwrap_or(definition.is_enabled);
    definition.disables_on_error = options.disable_on_error.unwrap_or(definition.disables_on_error);
    match definition.is_enabled && definition.slot.is_none() {
        true => Err(not_ready("an enabled subscription needs a slot name")),
        false => Ok(()),
    }
}

/// Makes the tables those of the publications. New ones are copied if the options say so.
fn set_tables(
    subscription: &mut Subscription,
    published: &BTreeMap<QualifiedName, ObjectId>,
    options: &Options,
) {
    let known = std::mem::take(&mut subscription.tables);
    let position = (options.copy_data == Some(false)).then_some(0);
    let new = TableState { position, ..TableState::default() };
    for (name, id) in published {
        let state = state_of(&known, (name, *id)).unwrap_or(&new);
        subscription.tables.insert(name.clone(), TableState { table: Some(*id), ..*state });
    }
}

fn changed_list(known: &[String], change: ListChange, names: &[String]) -> SqlResult<Vec<String>> {
    let odd = names.iter().find(|name| known.contains(name) == (change == ListChange::Add));
    let (state, message) = match (change, odd) {
        (ListChange::Set, _) => return Ok(names.to_vec()),
        (ListChange::Add, None) => return Ok([known, names].concat()),
        (ListChange::Drop, None) if names.len() < known.len() => {
            return Ok(known.iter().filter(|name| !names.contains(name)).cloned().collect());
        }
        (ListChange::Add, Some(name)) => (
            SqlState::DUPLICATE_OBJECT,
            format!("publication \"{name}\" is already in the subscription"),
        ),
        (ListChange::Drop, Some(name)) => (
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("publication \"{name}\" is not in the subscription"),
        ),
        (ListChange::Drop, None) => (
            SqlState::INVALID_OBJECT_DEFINITION,
            String::from("cannot drop all the publications from a subscription"),
        ),
    };
    Err(SqlError::new(state, message))
}

impl Admin<'_> {
    fn database_id(&self) -> ObjectId {
        self.gateway.catalog().current().database_id(self.client.home.as_deref())
    }

    /// The published tables with their ids here, where they must all exist.
    async fn published(
        &self,
        publisher: &mut Publisher,
        publications: &[String],
    ) -> SqlResult<BTreeMap<QualifiedName, ObjectId>> {
        for name in publisher.missing(publications).await? {
            let message = format!("publication \"{name}\" does not exist on the publisher");
            self.notices.warn(SqlState::UNDEFINED_OBJECT, message);
        }
        let names = publisher.tables(publications).await?.into_keys();
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        names.map(|name| local(&catalog, &name).map(|table| (name, table.id))).collect()
    }

    async fn create_subscription(
        &self,
        (name, connection): (&str, &Connection),
        publications: &[String],
        options: &Options,
    ) -> SqlResult<()> {
        let subscriptions = &self.gateway.subscriptions;
        let database = self.database_id();
        if subscriptions.find(database, name).await?.is_some() {
            return Err(duplicate(name));
        }
        let mut new = Subscription::new(Definition {
            id: ObjectId(self.gateway.cluster.allocate_ids(1).await?),
            database,
            name: name.to_owned(),
            owner: self.privileges().role,
            connection: String::new(),
            password: None,
            publications: publications.to_vec(),
            slot: Some(name.to_owned()),
            is_enabled: true,
            disables_on_error: false,
            stop: None,
            chunk_bytes: None,
        });
        set_connection(&mut new.definition, connection)?;
        set_options(&mut new, options)?;
        new.definition.slot.as_deref().map_or(Ok(()), check_name)?;
        if options.connect == Some(false) {
            let message = "tables were not subscribed, you will have to run ALTER SUBSCRIPTION ... \
                           REFRESH PUBLICATION to subscribe the tables";
            self.notices.warn(SqlState::WARNING, message);
        } else {
            let mut publisher = Publisher::connect(&new.definition, true).await?;
            set_tables(&mut new, &self.published(&mut publisher, publications).await?, options);
            if let Some(slot) =
                new.definition.slot.as_ref().filter(|_| options.create_slot != Some(false))
            {
                new.progress.position =
                    new.progress.position.max(publisher.create_slot(slot).await?.0);
                let message = format!("created replication slot \"{slot}\" on publisher");
                self.notices.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
        }
        let insert = |stored: &mut Option<Subscription>| match stored.replace(new.clone()) {
            Some(_) => Err(duplicate(name)),
            None => Ok(()),
        };
        subscriptions.change((database, name), insert).await
    }

    /// Changes a subscription. Its worker commits nothing afterwards, and a new one starts.
    async fn edit_subscription(
        &self,
        name: &str,
        edit: impl Fn(&mut Subscription) -> SqlResult<()> + Sync,
    ) -> SqlResult<()> {
        let change = |stored: &mut Option<Subscription>| {
            let subscription = stored.as_mut().ok_or_else(|| missing(name))?;
            edit(subscription)?;
            subscription.hand_over(None);
            subscription.status.error.take_if(|_| subscription.definition.is_enabled);
            Ok(())
        };
        self.gateway.subscriptions.change((self.database_id(), name), change).await
    }

    async fn change_publications(
        &self,
        name: &str,
        (change, names): (ListChange, &[String]),
        options: &Options,
    ) -> SqlResult<()> {
        let found = self.gateway.subscriptions.find(self.database_id(), name).await?;
        let known = found.ok_or_else(|| missing(name))?.definition;
        let publications = changed_list(&known.publications, change, names)?;
        let mut published = None;
        if options.refresh != Some(false) {
            let mut publisher = Publisher::connect(&known, true).await?;
            published = Some(self.published(&mut publisher, &publications).await?);
        }
        self.edit_subscription(name, |subscription| {
            if subscription.definition != known {
                let message = "the subscription was changed concurrently";
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
            subscription.definition.publications.clone_from(&publications);
            published.iter().for_each(|published| set_tables(subscription, published, options));
            Ok(())
        })
        .await
    }

    async fn alter_subscription(&self, name: &str, alteration: &Alteration) -> SqlResult<()> {
        let privileges = self.privileges();
        let access = privileges.catalog.access();
        if let Alteration::Publications(change, names, options) = alteration {
            return self.change_publications(name, (*change, names), options).await;
        }
        self.edit_subscription(name, |subscription| {
            let definition = &mut subscription.definition;
            match alteration {
                Alteration::Connection(connection) => set_connection(definition, connection)?,
                Alteration::Options(options) => set_options(subscription, options)?,
                Alteration::Rename(to) => definition.name.clone_from(to),
                Alteration::Owner(None) => definition.owner = privileges.role,
                Alteration::Owner(Some(role)) => {
                    definition.owner = access.expect_role(role)?.id;
                    if !access.is_superuser(definition.owner) {
                        let message = "the owner of a subscription must be a superuser";
                        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
                    }
                }
                Alteration::Publications(..) => {}
            }
            Ok(())
        })
        .await
    }

    /// The slot goes first, so an interrupted statement leaves none without its subscription.
    async fn drop_subscription(&self, found: Subscription) -> SqlResult<()> {
        let Subscription { definition, status, .. } = found;
        if let Some(slot) = &definition.slot {
            let hint = "To leave the slot on the publisher, disable the subscription and set its \
                        slot_name to NONE.";
            let publisher = Publisher::connect(&definition, true).await;
            let mut publisher = publisher.map_err(|error| error.with_hint(hint))?;
            let off = Options { enabled: Some(false), ..Options::default() };
            self.edit_subscription(&definition.name, |stored| set_options(stored, &off)).await?;
            self.gateway.subscriptions.changed.notify_one();
            if publisher.free_slot(slot, status.sender).await?.is_some() {
                publisher.drop_slot(slot).await?;
                let message = format!("dropped replication slot \"{slot}\" on publisher");
                self.notices.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
        }
        let remove = |stored: &mut Option<Subscription>| {
            stored.take_if(|stored| stored.definition.id == definition.id);
            Ok(())
        };
        self.gateway.subscriptions.change((definition.database, &definition.name), remove).await
    }

    async fn show_subscriptions(&self) -> SqlResult<Outcome> {
        let mut all = self.gateway.subscriptions.list().await?;
        let catalog = self.gateway.catalog().current();
        for Subscription { tables, .. } in &mut all {
            tables
                .retain(|_, state| state.table.is_none_or(|id| catalog.table_by_id(id).is_some()));
        }
        let rows = Vec::from_iter(all.iter().map(|subscription| {
            let mut names = std::iter::once(self.gateway.database()).chain(catalog.databases());
            let id = subscription.definition.database;
            let database = names.find(|name| catalog.database_id(Some(name)) == id);
            shown(subscription, database, self.gateway.kv().clock().now())
        }));
        let rows = RowSource::of_values(SUBSCRIPTIONS, rows);
        Ok(Outcome::Command { tag: String::from("SHOW"), rows: Some(rows) })
    }

    /// Runs a statement on subscriptions.
    pub(crate) async fn subscription_command(
        &mut self,
        command: &SubscriptionCommand,
    ) -> SqlResult<Outcome> {
        self.privileges().check_superuser("use subscriptions")?;
        let done = match command {
            SubscriptionCommand::Show => return self.show_subscriptions().await,
            SubscriptionCommand::Create { .. } => "CREATE SUBSCRIPTION",
            SubscriptionCommand::Alter(..) => "ALTER SUBSCRIPTION",
            SubscriptionCommand::Drop { .. } => "DROP SUBSCRIPTION",
        };
        self.restrictions.outside_a_block(done)?;
        self.restrictions.check_may_write(done)?;
        match command {
            SubscriptionCommand::Create { name, connection, publications, options } => {
                self.create_subscription((name, connection), publications, options).await?;
            }
            SubscriptionCommand::Alter(name, how) => self.alter_subscription(name, how).await?,
            SubscriptionCommand::Drop { name, if_exists } => {
                match self.gateway.subscriptions.find(self.database_id(), name).await? {
                    Some(found) => self.drop_subscription(found).await?,
                    None => self.skip(*if_exists, missing(name))?,
                }
            }
            SubscriptionCommand::Show => {}
        }
        self.gateway.subscriptions.changed.notify_one();
        Ok(tag(done))
    }
}
