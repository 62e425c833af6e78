//! Client authentication rules in the format of `pg_hba.conf`.

use std::net::IpAddr;

use ipnet::IpNet;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::Access;

/// The setting of `ALTER SYSTEM` that has the rules.
pub const HBA: &str = "hba";

/// The setting of a role that names the only database to which it may connect.
pub const ONLY_DATABASE: &str = "quorate.only_database";

/// An authentication method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// The client is always rejected.
    Reject,
    /// The client needs no credentials.
    Trust,
    /// The role's password.
    Password,
    /// A certificate with the role's name.
    Certificate,
    /// A password or a certificate.
    Either,
}

/// A client that wants to log in.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// The requested database.
    pub database: &'a str,
    /// The requested role.
    pub user: &'a str,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// Whether its connection uses TLS.
    pub is_encrypted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Name {
    All,
    SameUser,
    MemberOf(String),
    Exact(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Rule {
    /// `None`: with and without TLS.
    is_encrypted: Option<bool>,
    databases: Vec<Name>,
    users: Vec<Name>,
    /// `None`: any.
    network: Option<IpNet>,
    method: Method,
}

/// Rules in their order: the first that fits a client decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules(Vec<Rule>);

impl Rules {
    /// Reads one rule a line.
    ///
    /// # Errors
    /// `22023`, with the line and the cause.
    pub fn parse(text: &str) -> SqlResult<Self> {
        let invalid = |message: String| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("A rule is: host DATABASE ROLE ADDRESS/BITS METHOD")
        };
        let mut rules = Vec::new();
        for (number, read) in (1..).zip(lines(text).map(rule)) {
            rules.extend(read.map_err(|why| invalid(format!("line {number} of hba: {why}")))?);
        }
        match rules.is_empty() {
            true => Err(invalid(String::from("hba has no rule that could let a client in"))),
            false => Ok(Self(rules)),
        }
    }

    /// Reads the stored rules. A stored `hostnossl` line may never have been checked; an
    /// invalid one rejects the clients without TLS that reach it.
    pub fn stored(text: &str) -> Self {
        let rejecting = |line: &str| {
            Some(Rule {
                is_encrypted: line.trim_start().starts_with("hostnossl").then_some(false),
                databases: vec![Name::All],
                users: vec![Name::All],
                network: None,
                method: Method::Reject,
            })
        };
        Self(
            lines(text).filter_map(|line| rule(line).unwrap_or_else(|_| rejecting(line))).collect(),
        )
    }

    /// The method of the first matching rule.
    pub fn method(&self, client: Client<'_>, access: &Access) -> Method {
        let id = |name: &str| access.role_named(name).map(|role| role.id);
        let any = |names: &[Name], given: &str| {
            names.iter().any(|name| match name {
                Name::All => true,
                Name::SameUser => given == client.user,
                Name::MemberOf(role) => {
                    id(given).zip(id(role)).is_some_and(|(id, role)| access.is_member(id, role))
                }
                Name::Exact(name) => name == given,
            })
        };
        let is_in = |net: IpNet| client.address.is_some_and(|at| net.contains(&at.to_canonical()));
        let fits = |rule: &&Rule| {
            rule.network.is_none_or(is_in)
                && rule.is_encrypted.is_none_or(|wanted| wanted == client.is_encrypted)
                && any(&rule.databases, client.database)
                && any(&rule.users, client.user)
        };
        self.0.iter().find(fits).map_or(Method::Reject, |rule| rule.method)
    }
}

/// The lines without their comments.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.trim_start_matches('\u{feff}').lines();
    lines.map(|line| outside_quotes(line, |c| c == '#').next().unwrap_or_default())
}

/// The parts between the separators that stand outside of double quotes.
fn outside_quotes(text: &str, separates: fn(char) -> bool) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    text.split(move |c| {
        quoted ^= c == '"';
        !quoted && separates(c)
    })
}

/// Parses a rule. Returns `None` if it can match no client: all use TCP.
fn rule(line: &str) -> Result<Option<Rule>, String> {
    let fields = outside_quotes(line, char::is_whitespace).filter(|field| !field.is_empty());
    let fields = Vec::from_iter(fields);
    let is_encrypted = match fields[..] {
        [] | ["local", ..] => return Ok(None),
        ["host", ..] => None,
        ["hostssl", ..] => Some(true),
        ["hostnossl", ..] => Some(false),
        [other, ..] => return Err(format!("invalid connection type \"{other}\"")),
    };
    let [_, databases, users, address, method] = fields[..] else {
        return Err(String::from("a rule has five fields"));
    };
    let network = (address != "all").then(|| address.parse()).transpose();
    let network = network.map_err(|_| format!("\"{address}\" is no network like 10.0.0.0/8"))?;
    let method = match method {
        "reject" => Method::Reject,
        "trust" => Method::Trust,
        "scram-sha-256" | "md5" | "password" => Method::Password,
        "cert" => Method::Certificate,
        "cert-password" => Method::Either,
        other => return Err(format!("invalid authentication method \"{other}\"")),
    };
    Ok(Some(Rule {
        is_encrypted,
        databases: names(databases, false)?,
        users: names(users, true)?,
        network,
        method,
    }))
}

fn names(field: &str, of_roles: bool) -> Result<Vec<Name>, String> {
    let name = |word: &str| match word {
        "all" => Ok(Name::All),
        "sameuser" if !of_roles => Ok(Name::SameUser),
        "" | "samerole" | "samegroup" => Err(format!("\"{field}\" is not supported")),
        _ if word.starts_with(['@', '/']) => Err(format!("\"{word}\" is not supported")),
        _ if of_roles && word.starts_with('+') => Ok(Name::MemberOf(word[1..].replace('"', ""))),
        _ => Ok(Name::Exact(word.replace('"', ""))),
    };
    outside_quotes(field, |c| c == ',').map(name).collect()
}
