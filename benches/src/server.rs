//! A server to connect to: its address for the driver, and how to encrypt the connection.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::str::FromStr;
use std::task::{Context, Poll};

use quorate_client::encryption::{self, Encryption, Mode, variable};
use quorate_proto::saslprep::equivalent_for_rfc_client;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Error, Socket};
use tokio_rustls::client::TlsStream;

use crate::error::explain;
use crate::runtime;

/// A server, and how to log in there.
#[derive(Clone, Debug)]
pub struct Server {
    /// Address, user, database and timeouts.
    pub config: Config,
    encryption: Encryption,
}

impl Server {
    /// Parses a URL or `key=value` pairs, with libpq's TLS parameters and their variables.
    ///
    /// A folder of certificates supplies the TLS parameters that the address does not have. With
    /// `certs_dir` the server must encrypt. Without it `QUORATE_CERTS_DIR` names the folder, and a
    /// server that does not offer TLS is accepted: one shell often works with several servers.
    ///
    /// # Errors
    /// The address is malformed.
    pub fn parse(address: &str, certs_dir: Option<&Path>) -> Result<Self, String> {
        let (address, mut encryption) = Encryption::take_from(address)?;
        let mut config: Config = address.parse().map_err(|error| explain(&error))?;
        let ambient = variable("QUORATE_CERTS_DIR").map(PathBuf::from);
        let is_optional = certs_dir.is_none() && encryption.named_mode.is_none();
        if let Some(dir) = certs_dir.or(ambient.as_deref()) {
            encryption.complete_from(dir, config.get_user().unwrap_or_default());
        }
        if config.get_hosts().is_empty() {
            // The driver needs a name for the handshake.
            for address in config.get_hostaddrs().to_vec() {
                config.host(address.to_string());
            }
        }
        let is_local = config.get_hosts().iter().all(|host| matches!(host, Host::Unix(_)));
        config.ssl_mode(match encryption.mode() {
            Mode::Disable => SslMode::Disable,
            _ if is_local => SslMode::Disable,
            Mode::Prefer => SslMode::Prefer,
            _ if is_optional => SslMode::Prefer,
            _ => SslMode::Require,
        });
        config.channel_binding(encryption.channel_binding());
        if let (None, Some(password)) = (config.get_password(), variable("PGPASSWORD")) {
            config.password(password);
        }
        Ok(Self { config, encryption })
    }

    /// A server in this process, which does not encrypt. The environment does not apply to it.
    ///
    /// # Errors
    /// The address is malformed.
    pub fn unencrypted(address: &str) -> Result<Self, String> {
        let mut config: Config = address.parse().map_err(|error| explain(&error))?;
        config.ssl_mode(SslMode::Disable);
        Ok(Self { config, encryption: Encryption::default() })
    }

    /// Returns this server with another database.
    #[must_use]
    pub fn with_database(&self, name: &str) -> Self {
        let mut server = self.clone();
        server.config.dbname(name);
        server
    }

    /// Opens a session. A password is normalized as libpq does it.
    pub(crate) async fn open(&self) -> Result<Client, Error> {
        let mut config = self.config.clone();
        if let Some(password) = self.config.get_password().and_then(equivalent_for_rfc_client) {
            config.password(password);
        }
        let connector = Connector { encryption: self.encryption.clone(), host: String::new() };
        let (client, connection) = config.connect(connector).await?;
        runtime::spawn(async move {
            // A lost connection shows up as the error of the statement that was under way.
            let _ = connection.await;
        });
        Ok(client)
    }
}

impl FromStr for Server {
    type Err = String;

    fn from_str(address: &str) -> Result<Self, String> {
        Self::parse(address, None)
    }
}

/// Connects the driver to [`Encryption`].
struct Connector {
    encryption: Encryption,
    host: String,
}

impl MakeTlsConnect<Socket> for Connector {
    type Stream = Stream;
    type TlsConnect = Self;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Self> {
        Ok(Self { encryption: self.encryption.clone(), host: host.to_owned() })
    }
}

impl TlsConnect<Socket> for Connector {
    type Stream = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move { self.encryption.handshake(socket, &self.host).await.map(Stream) })
    }
}

struct Stream(TlsStream<Socket>);

impl tokio_postgres::tls::TlsStream for Stream {
    fn channel_binding(&self) -> ChannelBinding {
        let data = encryption::binding_data(&self.0);
        data.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_requires_tls_unless_the_address_says_otherwise() {
        let mode = |address| {
            let server = Server::parse(address, Some(Path::new("certs"))).expect("it parses");
            (server.config.get_ssl_mode(), server.encryption.mode())
        };
        assert_eq!(mode("postgres://u@h/d"), (SslMode::Require, Mode::VerifyFull));
        assert_eq!(mode("postgres://u@h/d?sslmode=disable"), (SslMode::Disable, Mode::Disable));
        assert_eq!(mode("host=/run/postgresql user=u").0, SslMode::Disable);
    }
}
