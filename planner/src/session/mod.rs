//! The session as a statement sees it: values that are fixed for the statement, and the functions
//! and system tables that read or change the session.
//!
//! [`context`] says whose rights and names apply.
//!
//! The gateway implements the traits of [`settings`], [`sequences`], [`advisory`], [`activity`],
//! [`node`], [`notify`] and [`nested`]. `relations` and `rights` answer from the statement's
//! catalog, and `statistics` from the planner's statistics.

mod access_lists;
pub mod activity;
pub mod advisory;
mod built_in;
mod column_rights;
pub mod context;
pub mod coverage;
pub mod events;
pub mod guest;
pub mod host;
mod identities;
pub mod link;
pub mod locks;
pub mod nested;
pub mod node;
pub mod notify;
pub mod prepared;
mod properties;
mod relations;
pub mod replication;
mod rights;
mod routines;
pub mod row_numbers;
pub mod sequences;
mod server;
pub mod settings;
mod statistics;
pub mod subscriptions;
mod visibility;

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_bind::tree::{RoutineCall, SystemTable};
use quorate_catalog::kv::KvTxn;
use quorate_catalog::names::Path;
use quorate_catalog::roles::On;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_functions::call::Call;
use quorate_functions::cast::string;
use quorate_functions::session::{self as names, SessionValue};
use quorate_functions::{inquiries, row_ids};
use quorate_rows::SearchEffort;
use quorate_rows::statistics::Statistics;
use quorate_rows::write::queue::Deferred;
use quorate_rows::{Demands, Firing, Parallelism, Reply, Returned, Run, Session};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::notice::Notice;
use quorate_types::simple::zoned_time;
use quorate_types::watchdog::Interrupt;
use quorate_types::{FormatSettings, PgType, RowType};

use self::context::RunContext;

const MICROSECONDS_PER_DAY: i64 = 86_400_000_000;

type Rows = Vec<Vec<Datum<'static>>>;

/// The session of one statement.
#[derive(Debug, Clone)]
pub struct SessionValues {
    /// Whose rights and names apply.
    pub context: RunContext,
    /// `current_database()`
    pub database: String,
    /// `pg_backend_pid()`
    pub backend_pid: i32,
    /// `now()`: microseconds since 1970 at the start of the transaction.
    pub txn_time_us: i64,
    /// `statement_timestamp()`: microseconds since 1970 at the start of the statement.
    pub statement_time_us: i64,
    /// `pg_postmaster_start_time()`
    pub node_started_us: i64,
    /// How the session reads and writes values as text.
    pub style: FormatSettings,
    /// The session's settings, for functions that read and change them.
    pub settings: Option<Arc<dyn settings::SettingsAccess>>,
    /// The session's access to sequences.
    pub sequences: Option<Arc<dyn sequences::SequenceAccess>>,
    /// The session's notification channels.
    pub notify: Option<Arc<dyn notify::NotifyAccess>>,
    /// The channels that the session listens on.
    pub channels: Vec<String>,
    /// The sessions of the node.
    pub activity: Option<Arc<dyn activity::ActivityAccess>>,
    /// The audit log.
    pub audit: Option<Arc<dyn activity::AuditAccess>>,
    /// The node.
    pub node: Option<Arc<dyn node::NodeAccess>>,
    /// The replication slots.
    pub slots: Option<Arc<dyn replication::SlotAccess>>,
    /// The subscriptions.
    pub subscriptions: Option<Arc<dyn subscriptions::SubscriptionAccess>>,
    /// Runs `SHOW` commands.
    pub reports: Option<Arc<dyn node::ReportAccess>>,
    /// The statistics of tables.
    pub statistics: Option<Arc<Statistics>>,
    /// The ends of the session's connection.
    pub addresses: node::Addresses,
    /// The session's advisory locks.
    pub advisory: Option<Arc<dyn advisory::AdvisoryAccess>>,
    /// The values of `ctid` that the session has sent as numbers.
    pub row_numbers: Option<Arc<row_numbers::RowNumbers>>,
    /// The transaction's deferred checks; without them, all constraints are checked when a
    /// statement ends.
    pub deferred: Option<Arc<Deferred>>,
    /// Checks the plans that run inside the statement. A statement that cannot nest needs none.
    pub admission: Option<Arc<dyn nested::Admit>>,
    /// How users' routines are run. A statement that calls none does not need it.
    pub routines: Option<host::Routines>,
    /// The notices for the client.
    pub notices: Option<Arc<dyn nested::NoticeSink>>,
    /// The session's timeout and cancel requests.
    pub interrupt: Option<Arc<dyn Interrupt>>,
    /// Set if the session is that of another node.
    pub guest: Option<Arc<guest::Guest>>,
}

impl SessionValues {
    /// A session that has nothing but a context.
    pub fn new(context: RunContext) -> Self {
        Self {
            context,
            database: String::new(),
            backend_pid: 0,
            txn_time_us: 0,
            statement_time_us: 0,
            node_started_us: 0,
            style: FormatSettings::default(),
            settings: None,
            sequences: None,
            notify: None,
            channels: Vec::new(),
            activity: None,
            audit: None,
            node: None,
            slots: None,
            subscriptions: None,
            reports: None,
            statistics: None,
            addresses: node::Addresses::default(),
            advisory: None,
            row_numbers: None,
            deferred: None,
            admission: None,
            routines: None,
            notices: None,
            interrupt: None,
            guest: None,
        }
    }

    /// The value of a setting, with what the enclosing routines have changed.
    fn setting(&self, name: &str) -> Option<String> {
        let overridden =
            self.routines.as_ref().and_then(|routines| routines.overrides.setting(name));
        overridden.map(str::to_owned).or_else(|| self.settings.as_ref()?.get(name).ok())
    }

    /// The catalog of a database.
    fn catalog_of(&self, database: ObjectId, name: &str) -> Option<Arc<CatalogSnapshot>> {
        match self.context.catalog.database() == On::Database(database) {
            true => Some(Arc::clone(&self.context.catalog)),
            false => {
                let home = (database != ObjectId(0)).then(|| Arc::from(name));
                Some(self.activity.as_ref()?.whole_catalog().of(&home))
            }
        }
    }

    fn names(&self) -> (&Arc<CatalogSnapshot>, &Path) {
        (&self.context.catalog, &self.context.path)
    }
}

fn text(value: &str) -> Datum<'static> {
    value.to_owned().into()
}

/// A text argument; NULL counts as empty.
fn text_of<'a>(value: &'a Datum<'_>) -> &'a str {
    string(value).unwrap_or_default()
}

fn oid_of(value: &Datum<'_>) -> Option<u32> {
    value.int().ok().and_then(|number| u32::try_from(number).ok())
}

fn oid(value: Option<u32>) -> Datum<'static> {
    value.map_or(Datum::Null, |number| Datum::Int(number.into()))
}

/// A value of a composite type.
fn record(ty: PgType, fields: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let row = RowType::in_type(ty).ok_or_else(|| SqlError::internal("a row expected"))?;
    Ok(row.pack(fields)?.into())
}

/// The rows of a system table, from a function that gives the value of a named column.
fn rows<T>(all: &[T], table: &SystemTable, value: impl Fn(&T, &str) -> Datum<'static>) -> Rows {
    all.iter().map(|row| table.columns.iter().map(|(name, _)| value(row, name)).collect()).collect()
}

impl Session for SessionValues {
    fn value(&self, which: SessionValue) -> Datum<'static> {
        let local = || self.style.zone.local(self.txn_time_us);
        match which {
            SessionValue::TxnTime => Datum::Int(self.txn_time_us),
            SessionValue::StatementTime => Datum::Int(self.statement_time_us),
            SessionValue::NodeStart => {
                self.guest.iter().for_each(|guest| drop(guest.refusal()));
                Datum::Int(self.node_started_us)
            }
            SessionValue::CurrentDate => Datum::Int(local().div_euclid(MICROSECONDS_PER_DAY)),
            SessionValue::LocalTimestamp => Datum::Int(local()),
            SessionValue::LocalTime => Datum::Int(local() % MICROSECONDS_PER_DAY),
            SessionValue::CurrentTime => {
                let west = -self.style.zone.offset_at(self.txn_time_us) as i32;
                zoned_time::bytes_of(local() % MICROSECONDS_PER_DAY, west).into()
            }
            SessionValue::User => text(&self.context.user),
            SessionValue::SessionUser => text(&self.context.session_user),
            SessionValue::Database => text(&self.database),
            SessionValue::BackendPid => Datum::Int(self.backend_pid.into()),
            SessionValue::RowVersion => self.row_version().to_vec().into(),
            SessionValue::Schema => {
                let mut path = self.context.path.iter();
                path.find(|schema| !quorate_catalog::names::is_temporary(schema))
                    .map_or(Datum::Null, |schema| text(schema))
            }
        }
    }

    fn call(&self, call: &Call<'_>, args: &[Datum<'_>]) -> SqlResult<Reply> {
        use names::{
            CANCEL, CLIENT_ENCODING, CURRENT_SETTING, CURRVAL, LASTVAL, NEXTVAL, NOTIFY,
            RESET_STATEMENTS, SEQUENCE_PLACE, SET_CONFIG, SETVAL, TERMINATE,
        };
        self.guest.iter().try_for_each(|guest| guest.check_call(call.name))?;
        let value = match call.name {
            // A guest knows only the values that its statement has drawn.
            CURRVAL | LASTVAL if let Some(guest) = &self.guest => {
                return sequences::call(self, call.name, args).map_err(|_| guest.refusal());
            }
            NEXTVAL | names::NEXT_IDENTITY | CURRVAL | LASTVAL | SETVAL | SEQUENCE_PLACE => {
                return sequences::call(self, call.name, args);
            }
            name if name == names::CLOCK
                || name.starts_with("inet_")
                || name.ends_with("_size") =>
            {
                return node::call(self, name, args);
            }
            names::TYPE_IS_VISIBLE | names::TEMPORARY_SCHEMA | names::IS_OTHER_TEMPORARY => {
                relations::of_path(self, call.name, args)
            }
            names::ESTIMATED_ROWS => statistics::estimated_rows(self, &args[0]),
            names::DEFAULT_RIGHTS => rights::of_new_object(self, args),
            names::IS_PUBLISHABLE => built_in::is_publishable(self, &args[0]),
            names::PERMITTED_NAME => rights::permitted_name(self, &args[0]),
            names::IS_ACCESSIBLE => rights::is_accessible(self, args),
            CLIENT_ENCODING | CURRENT_SETTING | names::CHANGED_SETTING | SET_CONFIG => {
                settings::call(self, call.name, args)
            }
            CANCEL | TERMINATE => return activity::signal(self, call.name, args),
            names::BLOCKING_PIDS => return activity::blocking_pids(self, &args[0]),
            RESET_STATEMENTS => activity::reset(self, call.name),
            names::CHANNELS => Ok(crate::infoschema::texts(self.channels.iter().cloned())),
            NOTIFY => notify::call(self, args),
            row_ids::NUMBERED => row_numbers::call(self, &args[0]),
            name if names::OF_RELATIONS.contains(&name) => relations::call(self, call, args),
            name if let Some(kind) = names::found_by(name) => {
                relations::find_object(self, kind, &args[0])
            }
            name if inquiries::OF_LISTS.contains(&name) => access_lists::call(self, call, args),
            name if inquiries::OF_OBJECTS.contains(&name) => identities::call(self, call, args),
            name if inquiries::OF_PROPERTIES.contains(&name) => {
                Ok(properties::call(self, name, args))
            }
            name if let Some((_, table)) =
                inquiries::OF_VISIBILITY.iter().find(|entry| entry.0 == name) =>
            {
                Ok(visibility::call(self, table, &args[0]))
            }
            name if inquiries::OF_SERVER.contains(&name) => return server::call(self, name, args),
            name if names::OF_ROUTINES.contains(&name) => routines::call(self, name, args),
            name if names::OF_RIGHTS.contains(&name) => {
                rights::call(self.after_set_config().as_ref().unwrap_or(self), name, args)
            }
            name if let Some((value, _)) =
                names::CHANGEABLE.iter().find(|entry| entry.1 == name) =>
            {
                Ok(self.after_set_config().as_ref().unwrap_or(self).value(*value))
            }
            name => return advisory::call(self, name, args),
        };
        value.map(Reply::Ready)
    }

    fn replicate(
        &self,
        function: quorate_functions::replication::Function,
        (call, args): (&Call<'_>, &[Datum<'_>]),
        caller: &Run,
    ) -> SqlResult<Reply> {
        replication::call((self, caller), function, call, args)
    }

    fn row_version(&self) -> [u8; 4] {
        let time = self.txn_time_us.to_be_bytes();
        let pid = self.backend_pid.to_be_bytes();
        quorate_catalog::row::version::hash(time.iter().chain(&pid)).to_be_bytes()
    }

    fn check_is_own(&self) -> SqlResult<()> {
        self.guest.iter().try_for_each(|guest| Err(guest.refusal()))
    }

    fn call_routine(
        self: Arc<Self>,
        call: Arc<RoutineCall>,
        args: Vec<Datum<'static>>,
        caller: &Run,
    ) -> BoxFuture<'static, SqlResult<Returned>> {
        if self.routines.is_none() {
            return Box::pin(std::future::ready(Err(SqlError::unsupported(
                "calling a routine here",
            ))));
        }
        quorate_procedural::call(self, call, args, caller)
    }

    fn fire(
        self: Arc<Self>,
        firing: Firing,
        caller: &Run,
    ) -> BoxFuture<'static, SqlResult<Option<Vec<Datum<'static>>>>> {
        if self.routines.is_none() {
            return Box::pin(std::future::ready(Err(SqlError::unsupported(
                "firing a trigger here",
            ))));
        }
        quorate_procedural::fire(self, firing, caller)
    }

    fn as_owner(self: Arc<Self>, table: ObjectId) -> Arc<dyn Session> {
        let owner = self.context.catalog.access().owner(On::Object(table));
        Arc::new(self.overridden(Some(owner), &[]))
    }

    fn check_may_defer_trigger(&self) -> SqlResult<()> {
        self.context.restriction.check_lasting("fire deferred trigger")
    }

    fn is_replica(&self) -> bool {
        let overridden = self
            .routines
            .as_ref()
            .and_then(|routines| routines.overrides.setting("session_replication_role"));
        overridden.map_or_else(
            || self.settings.as_ref().is_some_and(|settings| settings.is_replica()),
            |role| role == "replica",
        )
    }

    fn parallelism(&self) -> Parallelism {
        match self.setting(settings::PARALLEL_WORKERS).as_deref() {
            Some("0") => Parallelism::Off,
            _ if self.setting(settings::DISTRIBUTE_QUERIES).as_deref() == Some("off") => {
                Parallelism::Cores
            }
            _ => Parallelism::Nodes,
        }
    }

    fn search_effort(&self) -> SearchEffort {
        let number = |name| self.setting(name)?.parse::<u16>().ok();
        SearchEffort {
            is_exact: self.setting(settings::INDEX_SCANS).as_deref() == Some("off"),
            scale: number(settings::EF_SEARCH).map_or(1.0, |asked| f64::from(asked) / 40.0),
            probes: number(settings::PROBES).map(usize::from).filter(|probes| *probes > 1),
        }
    }

    fn rows_of(self: Arc<Self>, table: Arc<SystemTable>) -> BoxFuture<'static, SqlResult<Rows>> {
        Box::pin(async move {
            let session = &*self;
            let table = &*table;
            session.check_is_own()?;
            Ok(match table.name.as_str() {
                "pg_settings" => settings::all(session, table),
                "pg_stats" => statistics::all(session, table)?,
                "pg_stat_all_tables" | "pg_stat_user_tables" => {
                    statistics::usage(session, table).await?
                }
                "pg_stat_all_indexes" | "pg_stat_user_indexes" => {
                    statistics::index_usage(session, table).await
                }
                "pg_stat_database" => statistics::databases(session, table).await,
                "pg_timezone_names" => settings::zones(session, table),
                "pg_cursors" => settings::cursors(session, table),
                "pg_prepared_statements" => settings::prepared(session, table),
                "pg_replication_slots" => replication::slots(session, table).await?,
                "pg_stat_replication" => replication::senders(session, table).await?,
                "pg_subscription" => subscriptions::definitions(session, table).await?,
                "pg_subscription_rel" => subscriptions::tables(session, table).await?,
                "pg_stat_subscription" | "pg_stat_subscription_stats" => {
                    subscriptions::workers(session, table).await?
                }
                "pg_locks" => locks::all(session, table).await?,
                "pg_prepared_xacts" => prepared::all(session, table).await?,
                "pg_stat_activity" => activity::sessions(session, table).await?,
                "pg_stat_progress_copy" => activity::copies(session, table),
                "pg_stat_progress_create_index" => activity::index_builds(session, table),
                "pg_stat_statements" => activity::statements(session, table),
                "pg_shard_advice" => activity::advice(session, table),
                command => node::report(session, command).await?,
            })
        })
    }

    fn enter<'a>(
        &'a self,
        demands: &'a Demands,
        outer: Option<&'a dyn KvTxn>,
    ) -> BoxFuture<'a, SqlResult<bool>> {
        match &self.admission {
            Some(admission) => admission.enter(demands, outer),
            None => Box::pin(async { Ok(true) }),
        }
    }

    fn admit(&self, demands: &Demands, txn: &dyn KvTxn) -> SqlResult<()> {
        demands.check_views(&self.context.catalog, || {
            let kinds = self.setting(settings::RESTRICTED_KINDS);
            kinds.is_some_and(|kinds| settings::restricts_views(&kinds))
        })?;
        self.admission.as_ref().map_or(Ok(()), |admission| admission.admit(demands, txn))
    }

    fn raise(&self, notice: Notice) {
        // The session applies its own level when it sends the notice.
        let clause =
            self.routines.as_ref().and_then(|of| of.overrides.setting("client_min_messages"));
        if let Some(notices) = &self.notices
            && clause.is_none_or(|lowest| quorate_types::notice::is_shown(notice.severity, lowest))
        {
            notices.raise(notice);
        }
    }

    fn clock_us(&self) -> i64 {
        self.node.as_ref().map_or(self.statement_time_us, |node| node.now_us())
    }

    fn style(&self) -> FormatSettings {
        self.style
    }

    fn newest_style(&self) -> FormatSettings {
        self.changed_style().unwrap_or(self.style)
    }

    fn in_style(&self, style: FormatSettings) -> Arc<dyn Session> {
        Arc::new(self.restyled(style))
    }

    fn interrupt(&self) -> Option<&Arc<dyn Interrupt>> {
        self.interrupt.as_ref()
    }

    fn deferred(&self) -> Option<&Deferred> {
        self.deferred.as_deref()
    }
}
