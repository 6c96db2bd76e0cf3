//! A server's address and login, and the way to a connection.

use crate::guard::{ClearPassword, Guarded};
use crate::{classify, tls};
use headwater_connector::Error;
use headwater_connector::internal::is_public;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use std::net::IpAddr;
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
    /// The config names the mode. Otherwise a public address needs `verify-full`, and no password is sent in clear text.
    pub is_ssl_mode_given: bool,
    /// The connector's name for the mode. Errors use it.
    pub ssl_mode_setting: &'static str,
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
    /// A target without password and without a given TLS mode.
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
            is_ssl_mode_given: false,
            ssl_mode_setting: "sslmode",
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
                && refusal.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
                && let Some(stream) = self.plain_stream().await?
            {
                match self.log_in(stream).await {
                    Err(error) if error.as_db_error().is_some() => {}
                    outcome => return outcome.map_err(|error| classify(&error)),
                }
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

    /// A socket without TLS, if the mode and the server's address allow that. The caller sets the time limit.
    ///
    /// # Errors
    /// The server cannot be reached, which is transient.
    pub async fn plain_stream(&self) -> Result<Option<Stream>, Error> {
        if !self.allows_plain() {
            return Ok(None);
        }
        let (socket, address) = self.socket().await?;
        Ok(self.at(address).allows_plain().then(|| self.guard(socket)))
    }

    /// The target with the mode that counts for a server at this address.
    fn at(&self, address: IpAddr) -> Self {
        let mut target = self.clone();
        if !self.is_ssl_mode_given && is_public(address) {
            target.ssl_mode = SslMode::VerifyFull;
        }
        target
    }

    fn allows_plain(&self) -> bool {
        self.ssl_mode == SslMode::Disable
            || (self.ssl_mode < SslMode::Require && self.ssl_root_cert.as_deref() != Some("system"))
    }

    fn guard(&self, socket: TcpStream) -> Stream {
        match &self.password {
            Some(password) if !self.is_ssl_mode_given => {
                let refusal = ClearPassword { setting: self.ssl_mode_setting };
                Box::new(Guarded { socket, password: password.clone(), refusal })
            }
            _ => Box::new(socket),
        }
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

    /// A new socket, and the address that it has reached.
    async fn socket(&self) -> Result<(TcpStream, IpAddr), Error> {
        let open = async {
            let socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
            socket.set_nodelay(true)?;
            let probes = TcpKeepalive::new().with_time(KEEPALIVE_IDLE);
            SockRef::from(&socket).set_tcp_keepalive(&probes.with_interval(KEEPALIVE_INTERVAL))?;
            let address = socket.peer_addr()?.ip();
            io::Result::Ok((socket, address))
        };
        open.await.map_err(|error| self.unreachable(&error))
    }

    /// The socket, and whether it has TLS.
    async fn negotiate(&self) -> Result<(Stream, bool), Error> {
        let (socket, address) = self.socket().await?;
        self.negotiate_at(socket, address).await
    }

    async fn negotiate_at(
        &self,
        socket: TcpStream,
        address: IpAddr,
    ) -> Result<(Stream, bool), Error> {
        let target = self.at(address);
        match target.start_tls(socket).await {
            Err(error) if !error.is_transient() && target.ssl_mode != self.ssl_mode => {
                Err(Error::fatal(format_args!(
                    "{error}; the public address {address} needs verified TLS unless a mode is given, and \
                     {}=prefer connects without checks",
                    self.ssl_mode_setting
                )))
            }
            outcome => outcome,
        }
    }

    async fn start_tls(&self, mut socket: TcpStream) -> Result<(Stream, bool), Error> {
        if self.ssl_mode == SslMode::Disable {
            return Ok((self.guard(socket), false));
        }
        let is_optional = self.allows_plain();
        let connector = TlsConnector::from(Arc::new(tls::config(self)?));
        socket.write_all(&SSL_REQUEST).await.map_err(|error| self.unreachable(&error))?;
        // Only one byte is read, so that no later byte passes as if it were encrypted.
        match socket.read_u8().await.map_err(|error| self.unreachable(&error))? {
            b'S' => {}
            b'N' if is_optional => return Ok((self.guard(socket), false)),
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
        let error = match shake.await {
            Ok(stream) => return Ok((Box::new(stream), true)),
            Err(error) if error.kind() != io::ErrorKind::InvalidData => {
                return Err(self.unreachable(&error));
            }
            Err(error) => error,
        };
        match self.plain_stream().await? {
            Some(stream) => Ok((stream, false)),
            None => Err(Error::fatal(format_args!(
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

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_security::issue::Authority;
    use rustls::ServerConfig;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use std::time::SystemTime;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    async fn listen(mode: Option<SslMode>) -> (TcpListener, Target) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut target = Target::new("127.0.0.1", listener.local_addr().unwrap().port(), "d", "u");
        (target.ssl_mode, target.is_ssl_mode_given) = (mode.unwrap_or_default(), mode.is_some());
        target.password = Some("hunter2".to_owned());
        (listener, target)
    }

    async fn answer(listener: &TcpListener, byte: u8) -> TcpStream {
        let mut socket = listener.accept().await.unwrap().0;
        socket.read_exact(&mut [0; SSL_REQUEST.len()]).await.unwrap();
        socket.write_u8(byte).await.unwrap();
        socket
    }

    fn untrusted_server() -> TlsAcceptor {
        let issued = Authority::new("ours", SystemTime::now()).unwrap().issue("db", &[]).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(issued.certificate().as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(issued.key().as_bytes()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        TlsAcceptor::from(Arc::new(builder.with_single_cert(chain, key).unwrap()))
    }

    /// Each socket is on loopback, and only the address that decides differs.
    #[tokio::test]
    async fn a_public_address_needs_verified_tls_unless_a_mode_is_given() {
        let cases = [
            ("203.0.113.1", None, false),
            ("203.0.113.1", Some(SslMode::Prefer), true),
            ("10.0.0.1", None, true),
        ];
        for ((address, mode, is_accepted), offers_tls) in
            cases.into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let (listener, target) = listen(mode).await;
            let server = async {
                let socket = answer(&listener, if offers_tls { b'S' } else { b'N' }).await;
                if offers_tls {
                    drop(untrusted_server().accept(socket).await);
                }
            };
            let (socket, _) = target.socket().await.unwrap();
            let outcome = tokio::select! {
                outcome = target.negotiate_at(socket, address.parse().unwrap()) => outcome,
                () = async { server.await; std::future::pending().await } => unreachable!(),
            };
            match outcome {
                Ok((_, has_tls)) => assert!(is_accepted && has_tls == offers_tls, "{address}"),
                Err(error) => {
                    assert!(
                        !is_accepted && error.to_string().contains("sslmode=prefer"),
                        "{error}"
                    );
                }
            }
        }
    }

    #[tokio::test]
    async fn a_password_is_sent_in_clear_text_only_with_a_given_mode() {
        for mode in [None, Some(SslMode::Prefer)] {
            let (listener, target) = listen(mode).await;
            let server = async {
                let mut socket = answer(&listener, b'N').await;
                let length = socket.read_u32().await.unwrap() as usize;
                socket.read_exact(&mut vec![0; length - 4]).await.unwrap();
                socket.write_all(b"R\0\0\0\x08\0\0\0\x03").await.unwrap();
                let mut sent = Vec::new();
                socket.take(13).read_to_end(&mut sent).await.unwrap();
                sent
            };
            let (outcome, sent) = tokio::join!(target.connect(), server);
            assert_eq!(sent.ends_with(b"hunter2\0"), mode.is_some());
            let error = outcome.unwrap_err();
            let is_refused = !error.is_transient() && error.to_string().contains("sslmode=disable");
            assert_eq!(is_refused, mode.is_none(), "{error}");
        }
    }
}
