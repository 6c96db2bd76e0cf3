//! A server's address and login, and the way to a connection.

use crate::error::{Fault, classify, tls_failure, within};
use crate::tls::{SslMode, Store, Tls};
use headwater_connector::{Error, Finding};
use mysql_async::{Conn, DriverError, OptsBuilder};
use std::fmt;
use std::time::Duration;

/// The greatest row or event that a server sends.
pub(crate) const PACKET_BYTES_MAX: usize = 1 << 30;

/// The connector's own names for the parts of a target. Errors use them.
#[derive(Clone, Copy, Debug)]
pub struct SettingNames {
    /// The settings with the user and the password.
    pub login: &'static str,
    pub ssl_mode: &'static str,
    pub truststore: &'static str,
    pub keystore: &'static str,
}

/// A server and the login to it. Its `Debug` shows no password.
#[derive(Clone)]
pub struct Target {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<String>,
    /// The session's default database.
    pub database: Option<String>,
    pub ssl_mode: SslMode,
    /// The trusted authorities. With them, each mode checks the server's chain.
    pub truststore: Option<Store>,
    /// The client's key and certificate.
    pub keystore: Option<Store>,
    /// The longest time for connecting and logging in.
    pub connect_timeout: Duration,
    /// The silence after which TCP probes the server.
    pub keepalive: Duration,
    pub names: SettingNames,
}

impl Target {
    /// A target without password, which uses TLS if the server offers it. Errors use the names of a JDBC URL.
    pub fn new(host: impl Into<String>, port: u16, user: impl Into<String>) -> Self {
        Self {
            host: host.into(),
            port,
            user: user.into(),
            password: None,
            database: None,
            ssl_mode: SslMode::default(),
            truststore: None,
            keystore: None,
            connect_timeout: Duration::from_secs(30),
            keepalive: Duration::from_secs(60),
            names: SettingNames {
                login: "the user and the password",
                ssl_mode: "sslMode",
                truststore: "trustCertificateKeyStoreUrl",
                keystore: "clientCertificateKeyStoreUrl",
            },
        }
    }

    /// Checks the TLS settings and reads the stores, without a connection.
    pub fn check(&self) -> Result<(), Finding> {
        Tls::new(self).map(drop)
    }

    /// Logs in. A server that cannot be reached gives a transient error.
    pub async fn connect(&self) -> Result<Conn, Fault> {
        let tls = Tls::new(self).map_err(Error::fatal)?;
        let plain = OptsBuilder::default()
            .ip_or_hostname(self.host.as_str())
            .tcp_port(self.port)
            .user(Some(&self.user))
            .pass(self.password.as_ref())
            .db_name(self.database.as_ref())
            .prefer_socket(false)
            .tcp_keepalive(Some(self.keepalive))
            .max_allowed_packet(Some(PACKET_BYTES_MAX));
        let login = async {
            Ok(match Conn::new(plain.clone().ssl_opts(tls.options())).await {
                Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
                    if tls.is_optional =>
                {
                    Conn::new(plain).await
                }
                outcome => outcome,
            })
        };
        within(self.connect_timeout, login).await?.map_err(|error| self.explain(error))
    }

    fn explain(&self, error: mysql_async::Error) -> Fault {
        let SettingNames { login, ssl_mode, .. } = self.names;
        let fix = match &error {
            mysql_async::Error::Server(it) if matches!(it.code, 1045 | 1698) => {
                format!("check {login}, and the user's permissions")
            }
            _ if tls_failure(&error).is_some() => format!("check {ssl_mode} and the stores"),
            _ => return error.into(),
        };
        Fault { error: Error::fatal(format!("{}: {fix}", classify(&error))), ..error.into() }
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, host, port, ssl_mode, .. } = self;
        write!(f, "{user}@{host}:{port} ({ssl_mode:?})")
    }
}
