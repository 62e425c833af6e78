//! `quorate cert create`: the certificates that secure a cluster, in one directory.
//!
//! The first call makes an authority, `ca.crt` with `ca.key`. A call with `--user` and without
//! `--host` only adds those users. Any other call also renews the certificates of the nodes and of
//! the first user; running nodes load them from the folder.

#![expect(clippy::disallowed_methods, reason = "a certificate begins now")]

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::tls::certs::parse_file;
use quorate_proto::tls::{CertError, NODE};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::{Duration, OffsetDateTime};

use crate::args::CertArgs;
use crate::output::say;

/// The common name of an authority that this command made.
const AUTHORITY: &str = "Quorate cluster authority";
/// Days for which the authority is valid.
const AUTHORITY_DAYS: i64 = 3_650;
/// Every certificate of nodes is valid for these hosts.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// Clocks differ, so a certificate is valid from an hour before its creation.
const EARLIER: Duration = Duration::hours(1);
/// Bytes of the token for metrics.
const TOKEN_BYTES: usize = 24;

/// Why certificates could not be created.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// A file cannot be read or written.
    #[error("{0}: {1}")]
    File(PathBuf, io::Error),
    /// An invalid certificate name or an invalid key.
    #[error("{0}: {1}")]
    Refused(String, rcgen::Error),
    /// The folder was copied without the authority's key.
    #[error("{0} is there without ca.key: make certificates where the authority was made")]
    NoKey(PathBuf),
    /// A name that a user's certificate cannot have.
    #[error("--user {0:?}: {1}")]
    User(String, &'static str),
    /// The certificate to renew is damaged, so its hosts are not known.
    #[error("{0}; name the hosts with --host to replace it")]
    Hosts(CertError),
}

/// Creates the certificates.
///
/// # Errors
/// [`MakeError`]; files made before it stay.
pub fn create(args: &CertArgs) -> Result<(), MakeError> {
    args.users.iter().try_for_each(|user| check_user(user))?;
    let dir = &args.certs_dir;
    let is_missing = |name: &str| !dir.join(format!("{name}.crt")).exists();
    let renews = args.users.is_empty() || !args.hosts.is_empty() || is_missing("ca");
    let hosts = (renews || is_missing(NODE)).then(|| hosts(args)).transpose()?;
    fs::create_dir_all(dir).map_err(|e| MakeError::File(dir.clone(), e))?;
    let authority = authority(dir, renews.then_some(args.days))?;
    if let Some(hosts) = &hosts {
        node(args, &authority, hosts)?;
    }
    let mut users: Vec<&str> = args.users.iter().map(String::as_str).collect();
    if !users.contains(&FIRST_NAME) && (renews || is_missing(&format!("client.{FIRST_NAME}"))) {
        users.insert(0, FIRST_NAME);
    }
    for user in users {
        signed(dir, &authority, (&format!("client.{user}"), user), &[], args.days)?;
        say!("client.{user}.crt lets in {user} without a password");
    }
    let token = dir.join("metrics.token");
    if !token.exists() {
        let bytes: [u8; TOKEN_BYTES] = rand::random();
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        write(&token, &format!("{text}\n"), true)?;
    }
    match hosts {
        Some(_) => say!("Copy the folder to each node, except ca.key: keep that in a safe place."),
        None => say!("node.crt is unchanged. Give each user ca.crt and that user's two files."),
    }
    Ok(())
}

fn check_user(user: &str) -> Result<(), MakeError> {
    let why = match user {
        NODE => "this name is reserved for nodes",
        "" => "the name is empty",
        _ if user.contains('/') => "the name becomes part of a file name, so it cannot contain /",
        _ => return Ok(()),
    };
    Err(MakeError::User(user.to_owned(), why))
}

/// The hosts in the folder's certificate of nodes; none if there is no such file.
fn current_hosts(dir: &Path) -> Result<Vec<String>, CertError> {
    let path = dir.join(format!("{NODE}.crt"));
    if !path.exists() {
        return Ok(Vec::new());
    }
    Ok(parse_file(&path)?.into_iter().take(1).flat_map(|certificate| certificate.hosts).collect())
}

/// The hosts for a new certificate of nodes: those of `--host`, or else those of the current one.
fn hosts(args: &CertArgs) -> Result<Vec<String>, MakeError> {
    let named = match args.hosts.is_empty() {
        true => current_hosts(&args.certs_dir).map_err(MakeError::Hosts)?,
        false => args.hosts.clone(),
    };
    let mut hosts = LOCAL_HOSTS.map(String::from).to_vec();
    for host in named {
        if !host.is_empty() && !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

fn node(args: &CertArgs, issuer: &Issuer<'_, KeyPair>, hosts: &[String]) -> Result<(), MakeError> {
    let dir = &args.certs_dir;
    let mut dropped = current_hosts(dir).unwrap_or_default();
    signed(dir, issuer, (NODE, NODE), hosts, args.days)?;
    say!("node.crt is for {}", hosts.join(", "));
    let kept = current_hosts(dir).unwrap_or_default();
    dropped.retain(|host| !kept.contains(host));
    if !dropped.is_empty() {
        say!("node.crt is no longer for {}", dropped.join(", "));
    }
    Ok(())
}

/// Replaces a file atomically. A secret keeps the owner and group of the file that it replaces, so
/// that the node can still read a key that root has renewed.
fn write(path: &Path, text: &str, secret: bool) -> Result<(), MakeError> {
    let failed = |e| MakeError::File(path.to_owned(), e);
    let new = path.with_extension("new");
    // A file left by an interrupted call may have another mode.
    let _ = fs::remove_file(&new);
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(if secret { 0o600 } else { 0o644 });
    let mut file = options.open(&new).map_err(failed)?;
    if secret
        && let Ok(old) = fs::metadata(path)
        && fchown(&file, Some(old.uid()), Some(old.gid())).is_ok()
        && old.uid() == 0
    {
        let mode = 0o600 | (old.mode() & 0o040);
        file.set_permissions(Permissions::from_mode(mode)).map_err(failed)?;
    }
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
    fs::rename(&new, path).map_err(failed)
}

fn params(name: &str, hosts: &[String], days: i64) -> Result<CertificateParams, MakeError> {
    let refused = |e| MakeError::Refused(hosts.join(", "), e);
    let mut params = CertificateParams::new(hosts.to_vec()).map_err(refused)?;
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - EARLIER, now + Duration::days(days));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

fn key(name: &str) -> Result<KeyPair, MakeError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
        .map_err(|e| MakeError::Refused(name.to_owned(), e))
}

/// The authority of the folder, made if there is none. If this command made it and it expires
/// within `renewed_days`, it is renewed with the same key and name: what it has signed stays valid.
fn authority(dir: &Path, renewed_days: Option<i64>) -> Result<Issuer<'static, KeyPair>, MakeError> {
    let (crt, key_file) = (dir.join("ca.crt"), dir.join("ca.key"));
    let refused = |e| MakeError::Refused(String::from("the authority"), e);
    let exists = crt.exists();
    let key = if exists {
        let read = |path: &Path| {
            fs::read_to_string(path).map_err(|e| match e.kind() {
                io::ErrorKind::NotFound => MakeError::NoKey(crt.clone()),
                _ => MakeError::File(path.to_owned(), e),
            })
        };
        let key = KeyPair::from_pem(&read(&key_file)?).map_err(refused)?;
        if !renewed_days.is_some_and(|days| needs_renewal(&crt, days)) {
            return Issuer::from_ca_cert_pem(&read(&crt)?, key).map_err(refused);
        }
        key
    } else {
        let key = key("the authority")?;
        write(&key_file, &key.serialize_pem(), true)?;
        key
    };
    let mut params = params(AUTHORITY, &[], AUTHORITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    write(&crt, &params.self_signed(&key).map_err(refused)?.pem(), false)?;
    match exists {
        true => say!("ca.crt is renewed: give it to all nodes and clients"),
        false => say!("ca.crt is what clients and nodes trust"),
    }
    Ok(Issuer::new(params, key))
}

fn needs_renewal(authority: &Path, days: i64) -> bool {
    let needed = (OffsetDateTime::now_utc() + Duration::days(days)).unix_timestamp();
    let found = parse_file(authority).unwrap_or_default();
    let [only] = &found[..] else { return false };
    only.name.as_deref() == Some(AUTHORITY) && only.not_after < needed
}

/// A certificate and its key, in files of this name.
fn signed(
    dir: &Path,
    authority: &Issuer<'_, KeyPair>,
    (file, name): (&str, &str),
    hosts: &[String],
    days: i64,
) -> Result<(), MakeError> {
    let key = key(name)?;
    let mut params = params(name, hosts, days)?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if !hosts.is_empty() {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    params.use_authority_key_identifier_extension = true;
    let refused = |e| MakeError::Refused(name.to_owned(), e);
    let certificate = params.signed_by(&key, authority).map_err(refused)?;
    write(&dir.join(format!("{file}.key")), &key.serialize_pem(), true)?;
    write(&dir.join(format!("{file}.crt")), &certificate.pem(), false)
}
