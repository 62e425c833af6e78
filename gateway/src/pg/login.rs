//! Authentication, with a cluster certificate in the role's name or with the role's password, as
//! the `hba` rules require. A closed cluster requires TLS. An open one without rules admits a role
//! that has no password.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use pgwire::messages::startup::Authentication;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::roles::hba::{Client, HBA, Method, Rules};
use quorate_planner::catalog::roles::{Access, FIRST, FIRST_NAME, RoleDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::tls::{Identity, NODE};
pub use quorate_services::scram::proof_of as verifier_of;
use quorate_services::scram::{self, Binding, Exchange};

use super::wire::{Phase, Wire, WireError};
use crate::Gateway;
use crate::config::{LOGIN_CATALOG_TIMEOUT, LOGIN_FAILURE_TTL, LOGIN_PAUSE_MAX, LOGIN_PAUSE_MIN};
use crate::executor::Hello;
use crate::monitor::audit::Event;
use crate::monitor::http::Peer;
use crate::session::Session;
use crate::session::portals::violation;

/// The most addresses and roles whose failures are counted; beyond it old entries are evicted.
const COUNTED_MAX: usize = 10_000;

/// An address or a role.
type Tried = (Option<IpAddr>, String);

/// The number of failed logins and the time of the last one, for slowing down password guessing.
#[derive(Debug, Default)]
pub struct Attempts(Mutex<HashMap<Tried, (u32, Duration)>>);

/// Failures are counted for the address whatever the role, and for the role whatever the address.
fn keys(from: Option<IpAddr>, role: &str) -> [Tried; 2] {
    [(from, String::new()), (None, role.to_owned())]
}

fn pause_after(failures: u32) -> Duration {
    (LOGIN_PAUSE_MIN * 2u32.pow(failures.saturating_sub(1).min(10))).min(LOGIN_PAUSE_MAX)
}

impl Attempts {
    /// The rest of the pause after the last failure. No password is checked before it ends;
    /// otherwise a client could treat the lack of a quick success as a failure and skip the wait.
    fn pause_left(&self, from: Option<IpAddr>, role: &str, now: Duration) -> Duration {
        let counted = self.0.lock();
        let ends = keys(from, role).map(|key| {
            counted.get(&key).map_or(Duration::ZERO, |(count, last)| *last + pause_after(*count))
        });
        ends[0].max(ends[1]).saturating_sub(now)
    }

    /// Counts a failure and returns the pause after it.
    fn failed(&self, from: Option<IpAddr>, role: &str, now: Duration) -> Duration {
        let mut counted = self.0.lock();
        if counted.len() >= COUNTED_MAX {
            counted.retain(|_, (_, last)| *last + LOGIN_FAILURE_TTL > now);
            if counted.len() >= COUNTED_MAX {
                counted.clear();
            }
        }
        let mut pause = LOGIN_PAUSE_MIN;
        for key in keys(from, role) {
            let (count, last) = counted.entry(key).or_insert((0, now));
            if *last + LOGIN_FAILURE_TTL <= now {
                *count = 0;
            }
            (*count, *last) = (count.saturating_add(1), now);
            pause = pause.max(pause_after(*count));
        }
        pause
    }
}

/// The reason why a login did not succeed.
pub enum Refusal {
    /// The client is rejected with this error.
    Rejected(SqlError),
    /// The connection was lost.
    Lost(WireError),
}

impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Self {
        Self::Rejected(error)
    }
}

impl From<WireError> for Refusal {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Protocol(text) => Self::Rejected(violation(text)),
            other => Self::Lost(other),
        }
    }
}

fn refused(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_AUTHORIZATION, message)
}

/// Waits for the node's first catalog, without which it knows no role, rule or setting.
async fn await_catalog(gateway: &Gateway) -> Result<(), SqlError> {
    Box::pin(gateway.cluster.await_jump()).await?;
    let detail = match runtime::within(LOGIN_CATALOG_TIMEOUT, gateway.catalog().first_read()).await
    {
        Some(Ok(())) if gateway.is_open() => return Ok(()),
        Some(Ok(())) => return gateway.ready().await,
        Some(Err(error)) => error.message.clone(),
        None => String::from("The range of the catalog does not answer."),
    };
    Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the node has not read the catalog yet")
        .with_detail(detail)
        .with_hint("Start a majority of the nodes. `quorate admin status` shows them."))
}

fn unknown_role(gateway: &Gateway, user: &str) -> SqlError {
    let error = refused(format!("role \"{user}\" does not exist"));
    match gateway.is_open() {
        true => error.with_hint(format!("Connect as {FIRST_NAME}, and create the role.")),
        false => error,
    }
}

/// Authenticates a client, and returns its role. An open cluster admits a name that is no role,
/// until its users restrict the logins.
///
/// # Errors
/// `28000`, `28P01`; `57P03` while the roles are not known.
pub async fn check(
    gateway: &Gateway,
    wire: &mut Wire,
    hello: &Hello,
    from: Option<IpAddr>,
    sole_verifier: Option<&str>,
) -> Result<Option<ObjectId>, Refusal> {
    let user = hello.user.as_str();
    let is_encrypted = wire.is_encrypted();
    if !is_encrypted && !gateway.is_open() {
        let error = refused(String::from("this cluster takes encrypted connections only"));
        return Err(error.with_hint("Connect with sslmode=verify-full or sslmode=require.").into());
    }
    await_catalog(gateway).await?;
    let catalog = gateway.catalog().current();
    let access = catalog.access();
    let role = access.role_named(user);
    let client = Client { database: &hello.database, user, address: from, is_encrypted };
    if sole_verifier.is_some() || needs_password(gateway, access, client, wire.peer())? {
        let valid = role.filter(|role| !has_expired(gateway, role));
        let kept = sole_verifier.or(valid.and_then(|role| role.password.as_deref()));
        // A secret that is the same on all nodes and unknown to clients.
        let first = access.role(FIRST).and_then(|first| first.password.as_deref());
        let (exchange, proof) =
            ask_for_proof(wire, (user, kept, first.unwrap_or_default())).await?;
        let signature = attempt(gateway, from, user, async { exchange.finish(&proof) }).await?;
        let last = Authentication::SASLFinal(signature.into_bytes().into());
        wire.put(&PgWireBackendMessage::Authentication(last))?;
    }
    match role {
        Some(role) => Ok(may_log_in(role).map(|()| Some(role.id))?),
        // A damaged row may be that of a role.
        None if gateway.is_open()
            && !access.restricts_logins()
            && catalog.damaged().next().is_none() =>
        {
            Ok(None)
        }
        None => Err(unknown_role(gateway, user).into()),
    }
}

/// Opens the session of a client that [`check`] has admitted as `role`.
///
/// # Errors
/// `28000` if the name has lost that role meanwhile; else as [`Session::open`].
pub(super) fn open_session(
    gateway: &Arc<Gateway>,
    hello: Hello,
    role: Option<ObjectId>,
) -> Result<Session, SqlError> {
    let user = hello.user.clone();
    let session = Session::open(gateway.clone(), hello)?;
    match gateway.catalog().current().access().role_named(&user).map(|role| role.id) == role {
        true => Ok(session),
        false => Err(refused(format!("role \"{user}\" has changed during the login"))),
    }
}

/// Whether an open cluster admits an HTTP client as the first role, without a login.
///
/// # Errors
/// `57P03` while the roles are not known.
pub async fn needs_no_login(
    gateway: &Gateway,
    peer: &Peer,
    database: &str,
) -> Result<bool, SqlError> {
    if !gateway.is_open() {
        return Ok(false);
    }
    await_catalog(gateway).await?;
    let catalog = gateway.catalog().current();
    let client = http_client(peer, FIRST_NAME, database);
    let needs_password = needs_password(gateway, catalog.access(), client, None);
    Ok(catalog.access().role_named(FIRST_NAME).is_some() && matches!(needs_password, Ok(false)))
}

fn http_client<'a>(peer: &Peer, user: &'a str, database: &'a str) -> Client<'a> {
    Client { database, user, address: Some(peer.address.ip()), is_encrypted: peer.is_encrypted }
}

/// Checks a password, with the pauses that follow failures. `check` returns `None` for a wrong one.
async fn attempt<T>(
    gateway: &Gateway,
    from: Option<IpAddr>,
    user: &str,
    check: impl Future<Output = Result<Option<T>, SqlError>>,
) -> Result<T, SqlError> {
    let clock = gateway.kv().clock();
    let waited = gateway.attempts.pause_left(from, user, clock.monotonic());
    if !waited.is_zero() {
        runtime::pause(waited).await;
    }
    if let Some(proven) = check.await? {
        return Ok(proven);
    }
    tracing::warn!(user, from = ?from, "a login failed");
    let pause = gateway.attempts.failed(from, user, clock.monotonic());
    runtime::pause(pause.saturating_sub(waited)).await;
    let message = format!("password authentication failed for user \"{user}\"");
    Err(SqlError::new(SqlState::INVALID_PASSWORD, message))
}

/// A login over HTTP, which outlasts its connection.
#[derive(Clone)]
pub struct Login {
    /// The role's name.
    pub user: String,
    /// The database of its sessions.
    pub database: String,
    /// The role's id and verifier at the login.
    role: (ObjectId, Option<String>),
    has_password: bool,
}

impl Login {
    /// Authenticates a client by the rules of SQL clients, and audits that.
    ///
    /// # Errors
    /// As [`check`].
    pub async fn by_password(
        gateway: &Arc<Gateway>,
        peer: &Peer,
        (user, database): (String, String),
        password: String,
    ) -> Result<Self, SqlError> {
        let from = Some(peer.address.ip());
        let checking = async {
            await_catalog(gateway).await?;
            let catalog = gateway.catalog().current();
            let role = catalog.access().role_named(&user).cloned();
            let client = http_client(peer, &user, &database);
            let has_password =
                needs_password(gateway, catalog.access(), client, peer.identity.clone())?;
            if has_password {
                let valid = role.as_deref().filter(|role| !has_expired(gateway, role));
                let kept = valid.and_then(|role| role.password.clone());
                let verifies = move || scram::verifies(kept.as_deref(), &password).then_some(());
                let check = async { Ok(runtime::compute(verifies).await.ok().flatten()) };
                attempt(gateway, from, &user, check).await?;
            }
            let role = role.ok_or_else(|| unknown_role(gateway, &user))?;
            may_log_in(&role)?;
            let user = user.clone();
            let database = database.clone();
            let hello = Hello { user: user.clone(), database: database.clone(), settings: vec![] };
            Session::open(gateway.clone(), hello)?;
            Ok(Self { user, database, role: (role.id, role.password.clone()), has_password })
        };
        let login = checking.await;
        let from = Some(peer.address);
        let user = &user;
        let database = &database;
        let error = login.as_ref().err();
        Event { user, role: user, database, from, statement: None, error }
            .record(gateway.kv().clock().physical());
        login
    }

    /// Whether the same credentials would admit this client now.
    pub fn is_valid(&self, gateway: &Gateway, peer: &Peer) -> bool {
        let catalog = gateway.catalog().current();
        let client = http_client(peer, &self.user, &self.database);
        let needs_password =
            needs_password(gateway, catalog.access(), client, peer.identity.clone());
        catalog.access().role_named(&self.user).is_some_and(|role| {
            let has_password = self.has_password && !has_expired(gateway, role);
            (role.id, &role.password) == (self.role.0, &self.role.1)
                && role.can.login
                && needs_password.is_ok_and(|needs| has_password || !needs)
        })
    }
}

/// Whether the rules require a password from a client; an error if they reject it.
fn needs_password(
    gateway: &Gateway,
    access: &Access,
    client: Client<'_>,
    certificate: Option<Identity>,
) -> Result<bool, SqlError> {
    let Client { database, user, address, .. } = client;
    let role = access.role_named(user);
    let certified = role.is_some()
        && match certificate {
            Some(Identity::Node) => user == FIRST_NAME || user == NODE,
            Some(Identity::User(name)) => name == user,
            None => false,
        };
    // `postgres` is another name of the first database.
    let database = if database == "postgres" { gateway.database() } else { database };
    let method = match access.system.0.get(HBA) {
        // No rule locks out the role that can repair the rules.
        Some(_) if certified && user == FIRST_NAME => Method::Certificate,
        Some(rules) => Rules::stored(rules).method(Client { database, ..client }, access),
        None if gateway.is_open() && role.is_none_or(|role| role.password.is_none()) => {
            Method::Trust
        }
        None => Method::Either,
    };
    match method {
        Method::Password => Ok(true),
        Method::Either => Ok(!certified),
        Method::Certificate if !certified => {
            Err(refused(format!("certificate authentication failed for user \"{user}\"")))
        }
        Method::Trust | Method::Certificate => Ok(false),
        Method::Reject => {
            let host = address.map(|address| address.to_string()).unwrap_or_default();
            Err(refused(format!(
                "no hba rule admits host \"{host}\", user \"{user}\", database \"{database}\""
            )))
        }
    }
}

fn may_log_in(role: &RoleDef) -> Result<(), SqlError> {
    match role.can.login {
        true => Ok(()),
        false => Err(refused(format!("role \"{}\" is not permitted to log in", role.name))),
    }
}

fn has_expired(gateway: &Gateway, role: &RoleDef) -> bool {
    let now = gateway.kv().clock().physical().to_duration().as_micros();
    role.valid_until_us.is_some_and(|until| u128::try_from(until).unwrap_or(0) <= now)
}

/// Runs SCRAM-SHA-256 up to the client's last message, which it returns unchecked. `kept` is the
/// role's verifier, if it has one.
async fn ask_for_proof(
    wire: &mut Wire,
    (user, kept, secret): (&str, Option<&str>, &str),
) -> Result<(Exchange, Bytes), Refusal> {
    let ask = |authentication| PgWireBackendMessage::Authentication(authentication);
    let binding = wire.channel_binding().map(|hash| Binding(hash.to_vec()));
    let mut offered = vec![scram::PLAIN.to_owned()];
    if binding.is_some() {
        offered.insert(0, scram::BOUND.to_owned());
    }
    wire.put(&ask(Authentication::SASL(offered)))?;
    wire.flush().await?;
    let first = match wire.next(Phase::Login).await? {
        PgWireFrontendMessage::PasswordMessageFamily(message) => {
            message.into_sasl_initial_response().map_err(|e| violation(e.to_string()))?
        }
        _ => return Err(violation(String::from("expected SASL response")).into()),
    };
    let data = first.data.unwrap_or_default();
    let exchange = Exchange::begin((user, kept, secret), (&first.auth_method, binding), &data)?;
    let challenge = exchange.challenge().as_bytes().to_vec();
    wire.put(&ask(Authentication::SASLContinue(challenge.into())))?;
    wire.flush().await?;
    let last = match wire.next(Phase::Login).await? {
        PgWireFrontendMessage::PasswordMessageFamily(message) => {
            message.into_sasl_response().map_err(|e| violation(e.to_string()))?
        }
        _ => return Err(violation(String::from("expected SASL response")).into()),
    };
    Ok((exchange, last.data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_fails_often_waits_longer_and_is_forgiven() {
        let attempts = Attempts::default();
        let from = Some(IpAddr::from([10, 0, 0, 1]));
        let at = Duration::from_secs;
        assert_eq!(attempts.failed(from, "ann", at(1)), LOGIN_PAUSE_MIN);
        assert_eq!(attempts.failed(from, "bob", at(1)), LOGIN_PAUSE_MIN * 2);
        assert_eq!(attempts.failed(None, "bob", at(1)), LOGIN_PAUSE_MIN * 2);
        for _ in 0..20 {
            attempts.failed(from, "ann", at(2));
        }
        assert_eq!(attempts.failed(from, "ann", at(3)), LOGIN_PAUSE_MAX);
        assert_eq!(attempts.failed(from, "ann", at(1_000)), LOGIN_PAUSE_MIN);
    }

    #[test]
    fn the_next_password_waits_for_the_pause_after_a_failure() {
        let attempts = Attempts::default();
        let [here, there] = [1, 2].map(|last| Some(IpAddr::from([10, 0, 0, last])));
        let now = Duration::from_secs(1);
        attempts.failed(here, "ann", now);
        let pause = attempts.failed(here, "ann", now);
        assert_eq!(attempts.pause_left(here, "bob", now), pause);
        assert_eq!(
            attempts.pause_left(there, "ann", now + LOGIN_PAUSE_MIN),
            pause - LOGIN_PAUSE_MIN
        );
        assert_eq!(attempts.pause_left(there, "bob", now), Duration::ZERO);
        assert_eq!(attempts.pause_left(here, "ann", now + pause), Duration::ZERO);
    }
}
