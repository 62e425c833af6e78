//! How a client configures TLS: from libpq's parameters, or from a directory made by
//! `quorate cert create`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_proto::tls::x509;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::config::ChannelBinding;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::address::take_parameters;
use crate::plain_certificates;

/// What a client sends to ask for encryption.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// The value of `sslrootcert` that trusts the authorities of the operating system.
const SYSTEM: &str = "system";
/// Where systems keep those.
const SYSTEM_FILES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// `sslmode`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Never use TLS.
    Disable,
    /// Use TLS if the server offers it.
    #[default]
    Prefer,
    /// Always use TLS, without verifying the server.
    Require,
    /// Require a server certificate signed by `sslrootcert`.
    VerifyCa,
    /// Like `VerifyCa`, and the certificate must match the host name.
    VerifyFull,
}

/// How connections are encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// `sslmode`, if it was given.
    pub named_mode: Option<Mode>,
    /// The authorities to trust.
    root: Option<PathBuf>,
    /// The client's certificate and its key.
    client_files: Option<(PathBuf, PathBuf)>,
    /// `channel_binding`, if it was given.
    binding: Option<ChannelBinding>,
}

/// The value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The data that binds a login to a connection, if the server's certificate has any.
pub fn binding_data<S>(stream: &TlsStream<S>) -> Option<Vec<u8>> {
    x509::channel_binding(stream.get_ref().1.peer_certificates()?.first()?)
}

fn binding(text: &str) -> Result<ChannelBinding, String> {
    Ok(match text {
        "disable" => ChannelBinding::Disable,
        "prefer" => ChannelBinding::Prefer,
        "require" => ChannelBinding::Require,
        other => return Err(format!("channel_binding={other}: use disable, prefer or require")),
    })
}

fn mode(text: &str) -> Result<Mode, String> {
    Ok(match text {
        "disable" => Mode::Disable,
        "allow" | "prefer" => Mode::Prefer,
        "require" => Mode::Require,
        "verify-ca" => Mode::VerifyCa,
        "verify-full" => Mode::VerifyFull,
        other => return Err(format!("sslmode={other}: there is no such mode")),
    })
}

impl Encryption {
    /// Takes the TLS parameters off an address; libpq's environment variables are their defaults.
    ///
    /// # Errors
    /// The address is malformed, or names a mode that does not exist.
    pub fn take_from(address: &str) -> Result<(String, Self), String> {
        let [mut named, mut root, mut certificate, mut key, mut bound] =
            ["PGSSLMODE", "PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY", "PGCHANNELBINDING"]
                .map(variable);
        let address = take_parameters(address, |name, value| {
            match name {
                "sslmode" => named = Some(value),
                "sslrootcert" => root = Some(value),
                "sslcert" => certificate = Some(value),
                "sslkey" => key = Some(value),
                "channel_binding" => bound = Some(value),
                "sslnegotiation" => {}
                _ => return false,
            }
            true
        })?;
        if root.as_deref() == Some(SYSTEM)
            && *named.get_or_insert_with(|| "verify-full".into()) != "verify-full"
        {
            return Err(String::from("sslrootcert=system needs sslmode=verify-full"));
        }
        let found = Self {
            named_mode: named.as_deref().map(mode).transpose()?,
            root: root.map(PathBuf::from),
            client_files: certificate.zip(key).map(|(crt, key)| (crt.into(), key.into())),
            binding: bound.as_deref().map(binding).transpose()?,
        };
        Ok((address, found))
    }

    /// libpq's parameters for this. Without its files, a server can only be asked to encrypt.
    pub(crate) fn parameters(&self, with_files: bool) -> Vec<(&'static str, String)> {
        let mode = match self.mode() {
            Mode::Disable => "disable",
            Mode::Prefer => "prefer",
            Mode::VerifyCa if with_files => "verify-ca",
            Mode::VerifyFull if with_files => "verify-full",
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => "require",
        };
        let mut all = vec![("sslmode", mode.to_owned())];
        let (certificate, key) = self.client_files.as_ref().map(|(crt, key)| (crt, key)).unzip();
        let files =
            [("sslrootcert", self.root.as_ref()), ("sslcert", certificate), ("sslkey", key)];
        for (name, path) in files.into_iter().filter(|_| with_files) {
            all.extend(path.map(|path| (name, path.display().to_string())));
        }
        if self.channel_binding() == ChannelBinding::Require {
            all.push(("channel_binding", String::from("require")));
        }
        all
    }

    /// The mode in effect. As in libpq, `require` verifies the server if an authority is named.
    pub fn mode(&self) -> Mode {
        match self.named_mode.unwrap_or_default() {
            Mode::Require if self.root.is_some() => Mode::VerifyCa,
            mode => mode,
        }
    }

    /// Whether a login with a password is bound to the connection.
    pub fn channel_binding(&self) -> ChannelBinding {
        self.binding.unwrap_or(ChannelBinding::Prefer)
    }

    /// Takes the mode (`verify-full`), the authority and the user's certificate from a folder,
    /// overriding the address.
    pub fn replace_from(&mut self, dir: &Path, user: &str) {
        *self = Self { binding: self.binding, ..Self::default() };
        self.complete_from(dir, user);
    }

    /// Takes the mode, the authority and the user's certificate from a directory, unless the
    /// address gives them.
    pub fn complete_from(&mut self, dir: &Path, user: &str) {
        let pair = |name: &str| (dir.join(format!("{name}.crt")), dir.join(format!("{name}.key")));
        let mut known = [pair(&format!("client.{user}")), pair(x509::NODE)].into_iter();
        self.client_files = self
            .client_files
            .take()
            .or_else(|| known.find(|(crt, key)| crt.exists() && key.exists()));
        if *self.named_mode.get_or_insert(Mode::VerifyFull) >= Mode::VerifyCa {
            self.root.get_or_insert_with(|| dir.join("ca.crt"));
        }
    }

    /// Encrypts a connection, or returns it unchanged if the server does not offer TLS.
    ///
    /// # Errors
    /// TLS is required and the server does not offer it, or the server fails verification.
    pub async fn begin(
        &self,
        mut socket: TcpStream,
        host: &str,
    ) -> io::Result<Result<TlsStream<TcpStream>, TcpStream>> {
        if self.mode() == Mode::Disable {
            return Ok(Err(socket));
        }
        socket.write_all(&SSL_REQUEST).await?;
        match socket.read_u8().await? {
            b'S' => {}
            _ if self.mode() == Mode::Prefer => return Ok(Err(socket)),
            _ => return Err(io::Error::other("the server does not encrypt")),
        }
        self.handshake(socket, host).await.map(Ok)
    }

    /// The TLS handshake, after the server has agreed to it.
    pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        host: &str,
    ) -> io::Result<TlsStream<S>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(self.config().map_err(io::Error::other)?));
        connector.connect(name, socket).await
    }

    /// The file of the authorities to trust. Without a name, it is libpq's.
    fn root_file(&self) -> Option<PathBuf> {
        match &self.root {
            Some(name) if name == Path::new(SYSTEM) => {
                let usual = || SYSTEM_FILES.iter().map(PathBuf::from).find(|path| path.exists());
                variable("SSL_CERT_FILE").map(PathBuf::from).or_else(usual)
            }
            Some(path) => Some(path.clone()),
            None => Some(Path::new(&variable("HOME")?).join(".postgresql/root.crt"))
                .filter(|path| path.exists()),
        }
    }

    fn config(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(ring::default_provider());
        let mut trusted = Vec::<CertificateDer<'static>>::new();
        let signed = match (self.root_file(), self.mode() >= Mode::VerifyCa) {
            (Some(path), true) => {
                let wrong = |e: &dyn std::fmt::Display| format!("{}: {e}", path.display());
                let all = CertificateDer::pem_file_iter(&path).and_then(Iterator::collect);
                trusted = all.map_err(|e| wrong(&e))?;
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(trusted.iter().cloned());
                let roots = Arc::new(roots);
                let verifier =
                    WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build();
                Some(verifier.map_err(|e| wrong(&e))?)
            }
            (None, true) => {
                return Err(String::from("sslrootcert or --certs-dir has to say whom to trust"));
            }
            _ => None,
        };
        let by_name = self.mode() == Mode::VerifyFull;
        let verifier = Arc::new(Verifier { signed, trusted, by_name, provider: provider.clone() });
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| e.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let Some((crt, key)) = &self.client_files else { return Ok(builder.with_no_client_auth()) };
        let failed = |path: &Path, why: String| format!("{}: {why}", path.display());
        let chain = CertificateDer::pem_file_iter(crt).and_then(Iterator::collect);
        let chain = chain.map_err(|e| failed(crt, e.to_string()))?;
        if std::fs::read_to_string(key).is_ok_and(|text| text.contains("ENCRYPTED")) {
            return Err(failed(
                key,
                "the key is encrypted; decrypt a copy with `openssl pkey`".into(),
            ));
        }
        let key = PrivateKeyDer::from_pem_file(key).map_err(|e| failed(key, e.to_string()))?;
        builder.with_client_auth_cert(chain, key).map_err(|e| e.to_string())
    }
}

/// Verifies a server's certificate as far as the mode requires.
#[derive(Debug)]
struct Verifier {
    signed: Option<Arc<WebPkiServerVerifier>>,
    trusted: Vec<CertificateDer<'static>>,
    by_name: bool,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(signed) = &self.signed else { return Ok(ServerCertVerified::assertion()) };
        let checked = match plain_certificates::is_plain(certificate) {
            false => signed.verify_server_cert(certificate, between, name, ocsp, now),
            true if plain_certificates::is_trusted((certificate, between), &self.trusted, now) => {
                Err(CertificateError::NotValidForName.into())
            }
            true => Err(CertificateError::UnknownIssuer.into()),
        };
        match checked {
            // The name is checked last, so the rest is in order.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.by_name || plain_certificates::names_host(certificate, name) => {
                Ok(ServerCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        if plain_certificates::key_of_version_1(certificate).is_none() {
            return verify_tls12_signature(message, certificate, signed, algorithms);
        }
        match plain_certificates::has_signed_message(certificate, (message, signed), algorithms) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        match plain_certificates::key_of_version_1(certificate) {
            Some(key) => {
                verify_tls13_signature_with_raw_key(message, &key.into(), signed, algorithms)
            }
            None => verify_tls13_signature(message, certificate, signed, algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_encryption_are_taken_off_an_address() {
        let (address, found) = Encryption::take_from(
            "postgres://a@h/d?sslmode=verify-full&application_name=x&sslrootcert=%2Ftmp%2Fca.crt",
        )
        .expect("an address");
        assert_eq!(address, "postgres://a@h/d?application_name=x");
        assert_eq!(found.mode(), Mode::VerifyFull);
        assert_eq!(found.root, Some(PathBuf::from("/tmp/ca.crt")));
        let (address, found) =
            Encryption::take_from("host=h user=a sslmode=disable").expect("an address");
        assert_eq!((address.as_str(), found.mode()), ("host=h user=a", Mode::Disable));
        assert!(Encryption::take_from("postgres://h/d?sslmode=maybe").is_err());
    }

    #[test]
    fn required_channel_binding_is_found_in_every_spelling() {
        for (address, rest) in [
            ("postgres://a@h/d?channel_binding=require", "postgres://a@h/d"),
            ("postgres://a:p?w@h/d?channel%5Fbinding=require", "postgres://a:p?w@h/d"),
            ("host=h channel_binding = 'require'", "host=h"),
            (r"channel_binding=require password='a  ?\' b' host=h", r"password='a  ?\' b' host=h"),
        ] {
            let (address, mut found) = Encryption::take_from(address).expect("an address");
            found.replace_from(Path::new("certs"), "a");
            assert_eq!(
                (address.as_str(), found.channel_binding()),
                (rest, ChannelBinding::Require)
            );
        }
        assert!(Encryption::take_from("host=h channel_binding=maybe").is_err());
        assert!(Encryption::take_from("host=h password='a").is_err());
    }
}
