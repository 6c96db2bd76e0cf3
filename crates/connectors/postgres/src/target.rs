//! A server's address and login, and the way to a connection.

use crate::{classify, tls};
use headwater_connector::Error;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls};
use tokio_rustls::TlsConnector;

/// The message that asks the server for TLS.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// The silence after which TCP probes the server.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// The time between two probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The values of libpq's `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// The same as `Prefer`, which reaches the same servers.
    Allow,
    /// TLS if the server offers it.
    #[default]
    Prefer,
    /// TLS. The certificate is checked only if a root certificate is given.
    Require,
    /// TLS with a certificate of the given authority.
    VerifyCa,
    /// TLS with a trusted certificate for the host's name.
    VerifyFull,
}

impl SslMode {
    /// The names that [`FromStr`] takes.
    pub const NAMES: &[&str] =
        &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];
}

impl FromStr for SslMode {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "disable" => Self::Disable,
            "allow" => Self::Allow,
            "prefer" => Self::Prefer,
            "require" => Self::Require,
            "verify-ca" => Self::VerifyCa,
            "verify-full" => Self::VerifyFull,
            _ => {
                let names = Self::NAMES.join(", ");
                return Err(Error::fatal(format_args!("sslmode '{name}' is not one of {names}")));
            }
        })
    }
}

/// A socket to the server, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// The result of [`Target::stream`].
pub type Stream = Box<dyn Socket>;

/// A database and the login to it. Its `Debug` shows no password.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    /// A name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The database.
    pub database: String,
    /// The role.
    pub user: String,
    /// The role's password.
    pub password: Option<String>,
    /// Whether the connection has TLS, and which checks.
    pub ssl_mode: SslMode,
    /// The file with the trusted certificates. Without it, `verify-full` trusts those of the system.
    pub ssl_root_cert: Option<String>,
    /// The file with the client's certificate, in PEM or DER.
    pub ssl_cert: Option<String>,
    /// The file with the client's key, in PEM or DER. Without `ssl_cert` it is a PKCS12 store.
    pub ssl_key: Option<String>,
    /// The password of `ssl_key`.
    pub ssl_password: Option<String>,
    /// The name in `pg_stat_activity`.
    pub application_name: String,
    /// Options of the server's command line for this session, such as `-c lock_timeout=5s`.
    pub options: Option<String>,
    /// The longest time for connecting and logging in.
    pub connect_timeout: Duration,
}

impl Target {
    /// A target without password, with `sslmode=prefer`.
    pub fn new(
        host: impl Into<String>,
        port: u16,
        database: impl Into<String>,
        user: impl Into<String>,
    ) -> Self {
        Self {
            host: host.into(),
            port,
            database: database.into(),
            user: user.into(),
            password: None,
            ssl_mode: SslMode::default(),
            ssl_root_cert: None,
            ssl_cert: None,
            ssl_key: None,
            ssl_password: None,
            application_name: "headwater".to_owned(),
            options: None,
            connect_timeout: Duration::from_secs(30),
        }
    }

    /// Logs in. The connection's task ends when the client is dropped and its requests are answered.
    ///
    /// # Errors
    /// The server cannot be reached, which is transient, or it refuses the login.
    pub async fn connect(&self) -> Result<Client, Error> {
        self.in_time(async {
            let (stream, has_tls) = self.negotiate().await?;
            let refusal = match self.log_in(stream).await {
                Ok(client) => return Ok(client),
                Err(refusal) => refusal,
            };
            // pg_hba.conf may allow this login only without TLS.
            if has_tls
                && self.ssl_mode < SslMode::Require
                && refusal.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
                && let Ok(client) = self.log_in(Box::new(self.socket().await?)).await
            {
                return Ok(client);
            }
            Err(classify(&refusal))
        })
        .await
    }

    /// The socket after the negotiation of TLS. The caller sends the startup message.
    ///
    /// # Errors
    /// The server cannot be reached, which is transient, or TLS fails.
    pub async fn stream(&self) -> Result<Stream, Error> {
        Ok(self.in_time(self.negotiate()).await?.0)
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let late = |_| Err(self.unreachable(&io::ErrorKind::TimedOut.into()));
        tokio::time::timeout(self.connect_timeout, work).await.unwrap_or_else(late)
    }

    fn unreachable(&self, error: &io::Error) -> Error {
        Error::transient(format_args!(
            "PostgreSQL at {}:{} cannot be reached ({error}): check the host, the port and that the server runs",
            self.host, self.port
        ))
    }

    async fn socket(&self) -> Result<TcpStream, Error> {
        let open = async {
            let socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
            socket.set_nodelay(true)?;
            let probes = TcpKeepalive::new().with_time(KEEPALIVE_IDLE);
            SockRef::from(&socket).set_tcp_keepalive(&probes.with_interval(KEEPALIVE_INTERVAL))?;
            io::Result::Ok(socket)
        };
        open.await.map_err(|error| self.unreachable(&error))
    }

    /// The socket, and whether it has TLS.
    async fn negotiate(&self) -> Result<(Stream, bool), Error> {
        if self.ssl_mode == SslMode::Disable {
            return Ok((Box::new(self.socket().await?), false));
        }
        let is_optional =
            self.ssl_mode < SslMode::Require && self.ssl_root_cert.as_deref() != Some("system");
        let connector = TlsConnector::from(Arc::new(tls::config(self)?));
        let mut socket = self.socket().await?;
        socket.write_all(&SSL_REQUEST).await.map_err(|error| self.unreachable(&error))?;
        // Only one byte is read, so that no later byte passes as if it were encrypted.
        match socket.read_u8().await.map_err(|error| self.unreachable(&error))? {
            b'S' => {}
            b'N' if is_optional => return Ok((Box::new(socket), false)),
            b'N' => {
                return Err(Error::fatal(
                    "PostgreSQL offers no TLS, and sslmode demands it: set ssl=on in the server",
                ));
            }
            b'E' => return Err(self.unreachable(&io::Error::other("it takes no connection now"))),
            _ => {
                return Err(Error::fatal(format_args!(
                    "the server at {}:{} is no PostgreSQL: correct the host or the port",
                    self.host, self.port
                )));
            }
        }
        let shake = async {
            let name = ServerName::try_from(self.host.clone())
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            connector.connect(name, socket).await
        };
        match shake.await {
            Ok(stream) => Ok((Box::new(stream), true)),
            Err(error) if error.kind() != io::ErrorKind::InvalidData => {
                Err(self.unreachable(&error))
            }
            Err(_) if is_optional => Ok((Box::new(self.socket().await?), false)),
            Err(error) => Err(Error::fatal(format_args!(
                "TLS with PostgreSQL at {} failed ({error}): check sslrootcert, and that the server's certificate names this host",
                self.host
            ))),
        }
    }

    async fn log_in(&self, stream: Stream) -> Result<Client, tokio_postgres::Error> {
        let mut config = Config::new();
        config.user(&self.user).dbname(&self.database).application_name(&self.application_name);
        config.ssl_mode(tokio_postgres::config::SslMode::Disable);
        if let Some(password) = &self.password {
            config.password(password);
        }
        if let Some(options) = &self.options {
            config.options(options);
        }
        let (client, connection) = config.connect_raw(stream, NoTls).await?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!("{}", classify(&error));
            }
        });
        Ok(client)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, host, port, database, ssl_mode, .. } = self;
        write!(f, "{user}@{host}:{port}/{database} ({ssl_mode:?})")
    }
}
