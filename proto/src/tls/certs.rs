//! The folder given by `--certs-dir`: `ca.crt` is trusted; `node.crt` and `node.key`, or
//! `client.NAME.crt` and `client.NAME.key`, are presented to peers. Renewed files are used from the
//! next connection on.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io};

use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::x509::{Certificate, NODE, channel_binding};

/// What TLS calls the protocol of PostgreSQL's clients.
pub const POSTGRES_ALPN: &[u8] = b"postgresql";

/// Why a folder of certificates is refused.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// A file is missing or cannot be read.
    #[error("{path}: {why}")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with the file.
        why: String,
    },
    /// Others may read a key.
    #[error("{0} can be read by others than its owner: chmod 600 {0} (or 640, if root owns it)")]
    Readable(PathBuf),
    /// Certificate and key do not fit each other, or are of a kind that is not known.
    #[error("the certificates in {dir}: {why}")]
    Unfit {
        /// The folder.
        dir: PathBuf,
        /// The TLS library's error.
        why: String,
    },
}

/// The certificates of a process.
pub struct Certs {
    dir: PathBuf,
    name: String,
    /// Nodes and clients that do not encrypt are served, too.
    open: bool,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    stamps: Stamps,
    configs: Configs,
    /// The files that were last rejected, so that the rejection is logged once.
    rejected: Option<Stamps>,
}

/// The inode and the time of the last change of each file, including changes of mode and owner.
type Stamps = [Option<(u64, i64, i64)>; 3];

/// When a certificate is valid, in seconds since 1970.
#[derive(Debug, Clone)]
pub struct Validity {
    /// The name of its file without `.crt`: `node` or `ca`.
    pub name: String,
    /// The start.
    pub not_before: i64,
    /// The end.
    pub not_after: i64,
}

/// What connections are made with.
#[derive(Clone)]
pub struct Configs {
    /// For a server that accepts only nodes, which must present a certificate.
    pub nodes: Arc<ServerConfig>,
    /// For a server whose clients may present a certificate.
    pub clients: Arc<ServerConfig>,
    /// For connections to servers.
    pub outgoing: Arc<ClientConfig>,
    /// The channel binding data of the process's certificate, if it has any.
    pub binding: Option<Vec<u8>>,
    /// The validity of the process's certificate chain, and of the authority.
    pub validity: [Validity; 2],
}

impl Certs {
    /// Loads the certificates of a node.
    ///
    /// # Errors
    /// [`CertError`]
    pub fn of_node(dir: &Path) -> Result<Self, CertError> {
        Self::named(dir, NODE)
    }

    /// Loads the certificates of a user.
    ///
    /// # Errors
    /// [`CertError`]
    pub fn of_user(dir: &Path, user: &str) -> Result<Self, CertError> {
        Self::named(dir, &format!("client.{user}"))
    }

    fn named(dir: &Path, name: &str) -> Result<Self, CertError> {
        let stamps = stamps(dir, name);
        let loaded = Mutex::new(Loaded { stamps, configs: read(dir, name)?, rejected: None });
        Ok(Self { dir: dir.to_owned(), name: name.to_owned(), open: false, loaded })
    }

    /// Also accepts and connects to nodes without TLS, while a cluster is being secured.
    #[must_use]
    pub fn open_to_others(mut self, open: bool) -> Self {
        self.open = open;
        self
    }

    /// Whether unencrypted connections are accepted too.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// The folder.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The current contents of the folder. Files that cannot be used, perhaps because they are half
    /// written, are logged, and the previous ones stay in use.
    pub fn configs(&self) -> Configs {
        crate::threads::blocking(|| self.reload())
    }

    fn reload(&self) -> Configs {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let stamps = stamps(&self.dir, &self.name);
        if stamps != loaded.stamps {
            match read(&self.dir, &self.name) {
                Ok(configs) => {
                    tracing::info!("loaded the changed certificates in {}", self.dir.display());
                    *loaded = Loaded { stamps, configs, rejected: None };
                }
                Err(error) if loaded.rejected != Some(stamps) => {
                    tracing::warn!("rejected the changed certificates, the old ones stay: {error}");
                    loaded.rejected = Some(stamps);
                }
                Err(_) => {}
            }
        }
        loaded.configs.clone()
    }
}

fn files(dir: &Path, name: &str) -> [PathBuf; 3] {
    ["ca.crt".to_owned(), format!("{name}.crt"), format!("{name}.key")].map(|file| dir.join(file))
}

fn stamps(dir: &Path, name: &str) -> Stamps {
    let stamp = |file: fs::Metadata| (file.ino(), file.ctime(), file.ctime_nsec());
    files(dir, name).map(|path| fs::metadata(path).ok().map(stamp))
}

/// Parses the certificates of a PEM file. There is at least one.
///
/// # Errors
/// [`CertError::File`]
pub fn parse_file(path: &Path) -> Result<Vec<Certificate>, CertError> {
    parse_all(path, &certificates(path)?)
}

fn parse_all(path: &Path, all: &[CertificateDer<'_>]) -> Result<Vec<Certificate>, CertError> {
    let parsed: Option<Vec<_>> = all.iter().map(|der| Certificate::parse(der)).collect();
    let why = String::from("a certificate in it is malformed");
    parsed.ok_or_else(|| CertError::File { path: path.to_owned(), why })
}

/// A chain is valid while all its certificates are. Of several trusted authorities, those that
/// issued the chain count, and among them the one that lasts longest.
fn validity(name: &str, chain: &[Certificate], authorities: &[Certificate]) -> [Validity; 2] {
    let issued = |authority| chain.iter().any(|link| link.names_as_issuer(authority));
    let authority =
        authorities.iter().max_by_key(|certificate| (issued(certificate), certificate.not_after));
    let of = |name: &str, all: &[Certificate]| Validity {
        name: name.to_owned(),
        not_before: all.iter().map(|certificate| certificate.not_before).max().unwrap_or_default(),
        not_after: all.iter().map(|certificate| certificate.not_after).min().unwrap_or_default(),
    };
    [of(name, chain), of("ca", authority.map(std::slice::from_ref).unwrap_or_default())]
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertError> {
    let failed = |why: String| CertError::File { path: path.to_owned(), why };
    let found = CertificateDer::pem_file_iter(path).map_err(|e| failed(in_words(e)))?;
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(|e| failed(in_words(e)))?;
    if found.is_empty() {
        return Err(failed(String::from("there is no certificate in it")));
    }
    Ok(found)
}

fn in_words(error: pem::Error) -> String {
    match error {
        pem::Error::Io(error) => error.to_string(),
        pem::Error::NoItemsFound => String::from("there is no key in it"),
        other => other.to_string(),
    }
}

/// PostgreSQL's rule: only the owner has access to a key, but the group may read one that root
/// owns. That is how systems share keys with a service.
fn is_private(owner: u32, mode: u32) -> bool {
    let forbidden = if owner == 0 { 0o037 } else { 0o077 };
    mode & forbidden == 0
}

fn check_private(path: &Path) -> Result<(), CertError> {
    let failed = |why: io::Error| CertError::File { path: path.to_owned(), why: why.to_string() };
    let file = fs::metadata(path).map_err(failed)?;
    match is_private(file.uid(), file.mode()) {
        true => Ok(()),
        false => Err(CertError::Readable(path.to_owned())),
    }
}

fn read(dir: &Path, name: &str) -> Result<Configs, CertError> {
    let [ca, cert, key] = files(dir, name);
    let unfit = |why: &dyn std::fmt::Display| CertError::Unfit {
        dir: dir.to_owned(),
        why: why.to_string(),
    };
    let mut trusted = RootCertStore::empty();
    let authorities = certificates(&ca)?;
    for certificate in &authorities {
        trusted.add(certificate.clone()).map_err(|e| unfit(&e))?;
    }
    let trusted = Arc::new(trusted);
    let shown = certificates(&cert)?;
    let chain = parse_all(&cert, &shown)?;
    if name == NODE && chain.first().is_some_and(|certificate| !certificate.may_serve) {
        let why = String::from("it is a user's certificate, not a node's");
        return Err(CertError::File { path: cert, why });
    }
    check_private(&key)?;
    let private = PrivateKeyDer::from_pem_file(&key)
        .map_err(|e| CertError::File { path: key.clone(), why: in_words(e) })?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = |optional: bool| {
        let builder =
            WebPkiClientVerifier::builder_with_provider(trusted.clone(), provider.clone());
        let builder = if optional { builder.allow_unauthenticated() } else { builder };
        builder.build().map_err(|e| unfit(&e))
    };
    let server = |optional: bool| {
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|e| unfit(&e))?;
        let builder = builder.with_client_cert_verifier(verifier(optional)?);
        builder.with_single_cert(shown.clone(), private.clone_key()).map_err(|e| unfit(&e))
    };
    let mut clients = server(true)?;
    clients.alpn_protocols = vec![POSTGRES_ALPN.to_vec(), b"http/1.1".to_vec()];
    let outgoing = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| unfit(&e))?
        .with_root_certificates(trusted.clone())
        .with_client_auth_cert(shown.clone(), private.clone_key())
        .map_err(|e| unfit(&e))?;
    Ok(Configs {
        nodes: Arc::new(server(false)?),
        clients: Arc::new(clients),
        outgoing: Arc::new(outgoing),
        binding: shown.first().and_then(|certificate| channel_binding(certificate)),
        validity: validity(name, &chain, &parse_all(&ca, &authorities)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_may_read_a_key_only_if_root_owns_it() {
        let modes = [0o400, 0o600, 0o440, 0o640, 0o660, 0o650, 0o644];
        let accepted = |owner| modes.map(|mode| is_private(owner, mode));
        assert_eq!(accepted(0), [true, true, true, true, false, false, false]);
        assert_eq!(accepted(1000), [true, true, false, false, false, false, false]);
    }
}
