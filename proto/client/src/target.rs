//! The servers of an address, and how to log in there.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts};

use crate::address::{pair, take_parameters};
use crate::encryption::{Encryption, variable};
use crate::error::ClientError;
use crate::{SessionKind, Wire, password_file};

/// How long connecting may take, unless the address says otherwise.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_PORT: u16 = 5432;

/// libpq's directory of sockets on Debian.
const SOCKETS: &str = "/var/run/postgresql";

/// Whether a parameter of libpq changes nothing for this client. One that asks for a protection
/// which it lacks stays an error.
fn is_idle(name: &str, value: &str) -> bool {
    match name {
        "gssencmode" => value != "require",
        "sslcertmode" => value == "allow",
        "ssl_min_protocol_version" => value != "TLSv1.3",
        _ => [
            "client_encoding",
            "fallback_application_name",
            "gssdelegation",
            "gsslib",
            "keepalives_count",
            "krbsrvname",
            "ssl_max_protocol_version",
            "sslcompression",
            "sslpassword",
            "sslsni",
        ]
        .contains(&name),
    }
}

/// Reads an address by the rules of `tokio-postgres`.
fn config_of(address: &str) -> Result<Config, ClientError> {
    address.parse().map_err(|error: tokio_postgres::Error| {
        let source = std::error::Error::source(&error).map(ToString::to_string);
        ClientError::Address(source.unwrap_or_else(|| error.to_string()))
    })
}

/// Where a server is.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    /// The host and the port, and `hostaddr`, which is reached in place of the host.
    Tcp(String, u16, Option<IpAddr>),
    /// The directory of the socket, and the port in its name.
    Socket(PathBuf, u16),
}

/// The servers of an address. `named` has its parameters, which replace the hosts and ports of a
/// URL.
fn places_of(config: &Config, named: &Config) -> Result<Vec<Place>, String> {
    let ports = if named.get_ports().is_empty() { config } else { named }.get_ports();
    let mut hosts = if named.get_hosts().is_empty() { config } else { named }.get_hosts().to_vec();
    let addresses = named.get_hostaddrs();
    if hosts.is_empty() {
        hosts.extend(addresses.iter().map(|address| Host::Tcp(address.to_string())));
    }
    if hosts.is_empty() && config.get_dbname().is_some() {
        let usual = variable("PGHOST").unwrap_or_else(|| SOCKETS.into());
        hosts.push(if usual.starts_with('/') {
            Host::Unix(usual.into())
        } else {
            Host::Tcp(usual)
        });
    }
    let count = hosts.len();
    if count == 0 {
        return Err(String::from("it names no host"));
    }
    if ![0, count].contains(&addresses.len()) {
        return Err(format!(
            "could not match {count} hosts to {} hostaddr values",
            addresses.len()
        ));
    }
    if ![0, 1, count].contains(&ports.len()) {
        return Err(format!("could not match {} port numbers to {count} hosts", ports.len()));
    }
    let place = |(index, host): (usize, Host)| {
        let port = ports.get(index).or(ports.first()).copied().unwrap_or(DEFAULT_PORT);
        match (host, addresses.get(index).copied()) {
            (Host::Tcp(name), address) => Place::Tcp(name, port, address),
            (Host::Unix(_), Some(address)) => Place::Tcp(address.to_string(), port, Some(address)),
            (Host::Unix(folder), None) => Place::Socket(folder, port),
        }
    };
    Ok(hosts.into_iter().enumerate().map(place).collect())
}

/// The servers to connect to, and the credentials.
#[derive(Clone)]
pub struct Target {
    pub(crate) places: Vec<Place>,
    /// `load_balance_hosts=random`
    pub(crate) is_shuffled: bool,
    /// `target_session_attrs`
    pub session_kind: SessionKind,
    /// The user.
    pub user: String,
    /// Whether the address names the user.
    pub names_user: bool,
    /// The database.
    pub database: String,
    /// Whether the address names the database. Otherwise it is named after the user.
    pub names_database: bool,
    /// The password.
    pub password: Option<Vec<u8>>,
    /// `passfile`, or libpq's usual file if that is wanted.
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) encryption: Encryption,
    pub(crate) timeout: Duration,
    /// Further parameters of the startup message.
    pub(crate) parameters: Vec<(&'static str, String)>,
}

impl Target {
    /// Adds the certificates of a directory.
    #[must_use]
    pub fn with_certs(mut self, dir: Option<&Path>) -> Self {
        if let Some(dir) = dir {
            self.encryption.replace_from(dir, &self.user);
        }
        self
    }

    /// The target after `\connect`, whose argument is an address, or a database and a user; `-`
    /// keeps the current value.
    pub fn changed(&self, argument: &str) -> Result<Self, ClientError> {
        let words = argument.split_whitespace().filter(|word| !word.starts_with("-reuse-previous"));
        let words: Vec<&str> = words.map(|word| word.trim_matches('"')).collect();
        let mut changed = self.clone();
        match words[..] {
            [address] if address.contains("://") => return Self::parse(address),
            [] => {}
            [database, ref user @ ..] if user.len() <= 1 => {
                let quoted = database.strip_prefix("dbname=").unwrap_or(database);
                let database = quoted.trim_matches('\'');
                if database != "-" {
                    database.clone_into(&mut changed.database);
                }
                if let Some(user) = user.first().filter(|user| **user != "-") {
                    (**user).clone_into(&mut changed.user);
                }
            }
            _ => {
                let why = String::from("give \\connect a whole address for another server");
                return Err(ClientError::Address(why));
            }
        }
        Ok(changed)
    }

    /// Reads an address.
    pub fn parse(url: &str) -> Result<Self, ClientError> {
        let bad = |reason: String| ClientError::Address(reason);
        let (url, encryption) = Encryption::take_from(url).map_err(bad)?;
        let mut password_file = None;
        let mut session_kind = variable("PGTARGETSESSIONATTRS");
        // In libpq such a parameter replaces earlier values. `tokio-postgres` would add it to them.
        let mut last_pairs = BTreeMap::new();
        let url = take_parameters(&url, |name, value| {
            if matches!(name, "host" | "hostaddr" | "port") {
                last_pairs.insert(name.to_owned(), pair(name, &value));
                return true;
            }
            if name == "target_session_attrs" {
                session_kind = Some(value);
                return true;
            }
            let is_taken = name == "passfile" || is_idle(name, &value);
            password_file = (name == "passfile").then(|| value.into()).or(password_file.take());
            is_taken
        });
        let config = config_of(&url.map_err(bad)?)?;
        let named = config_of(&Vec::from_iter(last_pairs.into_values()).join(" "))?;
        let places = places_of(&config, &named).map_err(bad)?;
        let session_kind =
            session_kind.as_deref().map(SessionKind::parse).transpose().map_err(bad)?;
        let user = config.get_user().unwrap_or("quorate").to_owned();
        let from_environment = || std::env::var("PGPASSWORD").ok().map(String::into_bytes);
        let password = config.get_password().map(<[u8]>::to_vec).or_else(from_environment);
        let database = config.get_dbname().unwrap_or(&user).to_owned();
        let timeout = config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
        let given = [
            ("application_name", config.get_application_name()),
            ("options", config.get_options()),
        ];
        let parameters = given.into_iter().filter_map(|(name, value)| Some((name, value?.into())));
        let parameters = parameters.collect();
        let names_database = config.get_dbname().is_some();
        Ok(Self {
            places,
            is_shuffled: config.get_load_balance_hosts() == LoadBalanceHosts::Random,
            session_kind: session_kind.unwrap_or_default(),
            user,
            names_user: config.get_user().is_some(),
            database,
            names_database,
            password,
            password_file,
            encryption,
            timeout,
            parameters,
        })
    }

    /// Takes a missing password from libpq's file.
    #[must_use]
    pub fn with_password_file(mut self) -> Self {
        self.password_file = self.password_file.or_else(password_file::usual_path);
        self
    }

    /// The password for one of the servers.
    pub(crate) fn password_at(&self, place: &Place) -> Option<Vec<u8>> {
        let stored = || {
            let (host, port) = place.parts();
            let host = if host == SOCKETS { "localhost" } else { &host };
            let wanted = [host, &port.to_string(), &self.database, &self.user];
            password_file::find(self.password_file.as_deref()?, wanted)
        };
        self.password
            .clone()
            .filter(|given| !given.is_empty())
            .or_else(stored)
            .or_else(|| self.password.clone())
    }

    /// The password for the first server that has one.
    pub fn first_password(&self) -> Option<Vec<u8>> {
        self.places.iter().find_map(|place| self.password_at(place))
    }

    /// Adds a parameter of the startup message, unless the address has it.
    #[must_use]
    pub fn with_default(mut self, name: &'static str, value: &str) -> Self {
        if self.parameters.iter().all(|(known, _)| *known != name) {
            self.parameters.push((name, value.to_owned()));
        }
        self
    }

    /// The servers, as [`crate::Wire::server`] names them.
    pub fn servers(&self) -> Vec<String> {
        self.places.iter().map(Place::to_string).collect()
    }

    /// Tries the servers from the one at an index on, and the earlier ones last.
    pub fn rotate(&mut self, first: usize) {
        let first = first % self.places.len();
        self.places.rotate_left(first);
        self.is_shuffled = false;
    }

    /// The servers in the order in which a new connection tries them.
    pub(crate) fn places_in_turn(&self) -> Vec<Place> {
        let mut places = self.places.clone();
        if self.is_shuffled {
            places.sort_by_cached_key(|_| RandomState::new().hash_one(0_u8));
        }
        places
    }

    /// A target for each of the servers.
    pub fn each_server(&self) -> impl Iterator<Item = Self> {
        self.places.iter().map(|place| Self { places: vec![place.clone()], ..self.clone() })
    }

    /// The target with only the server that a session has reached, whatever its kind is later.
    #[must_use]
    pub fn only_at(&self, wire: &Wire) -> Self {
        Self { places: vec![wire.place.clone()], session_kind: SessionKind::Any, ..self.clone() }
    }

    /// The address as libpq's `name=value` pairs, without the password. Only `with_files` has
    /// the files of certificates, which another machine may lack.
    pub fn conninfo(&self, with_files: bool) -> String {
        let (hosts, ports): (Vec<_>, Vec<_>) = self.places.iter().map(Place::parts).unzip();
        let ports = Vec::from_iter(ports.iter().map(u16::to_string));
        let mut pairs = vec![
            ("host", hosts.join(",")),
            ("port", ports.join(",")),
            ("user", self.user.clone()),
            ("dbname", self.database.clone()),
            ("connect_timeout", self.timeout.as_secs().to_string()),
        ];
        let addresses = Vec::from_iter(self.places.iter().filter_map(|place| match place {
            Place::Tcp(_, _, address) => address.map(|address| address.to_string()),
            Place::Socket(..) => None,
        }));
        pairs.extend((!addresses.is_empty()).then(|| ("hostaddr", addresses.join(","))));
        if self.session_kind != SessionKind::Any {
            pairs.push(("target_session_attrs", self.session_kind.name().to_owned()));
        }
        pairs.extend(self.encryption.parameters(with_files));
        Vec::from_iter(pairs.iter().map(|(name, value)| pair(name, value))).join(" ")
    }

    pub(crate) fn password(&self) -> Result<&[u8], String> {
        let missing = || {
            "the server asks for a password; give one in PGPASSWORD or in ~/.pgpass, with mode 0600"
                .to_owned()
        };
        self.password.as_deref().ok_or_else(missing)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp(host, port, _) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Tcp(host, port, _) => write!(f, "{host}:{port}"),
            Self::Socket(folder, port) => write!(f, "{}/.s.PGSQL.{port}", folder.display()),
        }
    }
}

impl Place {
    fn parts(&self) -> (String, u16) {
        match self {
            Self::Tcp(host, port, _) => (host.clone(), *port),
            Self::Socket(folder, port) => (folder.display().to_string(), *port),
        }
    }
}

impl std::fmt::Debug for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.conninfo(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let target = Target::parse("postgres://me:pw@db.example:7000/shop").expect("parses");
        assert_eq!(target.places[0].to_string(), "db.example:7000");
        assert_eq!((target.user.as_str(), target.database.as_str()), ("me", "shop"));
        assert_eq!(target.password(), Ok(&b"pw"[..]));
        let target = Target::parse("postgres://me@h").expect("parses");
        assert_eq!(target.database, "me");
        assert!(matches!(Target::parse("nonsense"), Err(ClientError::Address(_))));
        assert!(Target::parse("postgres://me@h/d?sslmode=require").is_ok());
        let idle = "gssencmode=prefer&keepalives_count=3&client_encoding=utf8&sslpassword=p";
        assert!(Target::parse(&format!("postgres://me@h/d?{idle}")).is_ok());
        assert!(Target::parse("postgres://me@h/d?gssencmode=require").is_err());
        assert_eq!(
            Target::parse("hostaddr=10.0.0.1").expect("parses").servers(),
            ["10.0.0.1:5432"]
        );
    }

    #[test]
    fn a_later_host_or_port_replaces_an_earlier_one() {
        for (address, servers) in [
            ("postgres://me@h/d?port=6000", "h:6000"),
            ("postgres://me@h:1/d?port=2", "h:2"),
            ("postgres://me@h:1/d?host=other", "other:1"),
            ("postgres://me@localhost/d?host=/run/db", "/run/db/.s.PGSQL.5432"),
            ("postgres:///d?host=a,b&port=1,2", "a:1 b:2"),
            ("host=a port=1 host=b port=2", "b:2"),
        ] {
            assert_eq!(Target::parse(address).expect(address).servers().join(" "), servers);
        }
    }

    #[test]
    fn an_address_is_passed_on_without_its_password() {
        let address = "postgres://me:pw@a:1,b:2/my%20shop?sslmode=verify-full&sslrootcert=ca.crt";
        let target = Target::parse(address).expect("parses");
        let start = "host=a,b port=1,2 user=me dbname='my shop' connect_timeout=10";
        assert_eq!(target.conninfo(false), format!("{start} sslmode=require"));
        assert_eq!(
            format!("{target:?}"),
            format!("{start} sslmode=verify-full sslrootcert=ca.crt")
        );
    }
}
