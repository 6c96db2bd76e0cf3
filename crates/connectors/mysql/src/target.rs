//! A server's address and login, and the way to a connection.

use crate::error::{Fault, classify, tls_failure, within};
use crate::tls::{SslMode, Store, Tls};
use headwater_connector::internal::is_public;
use headwater_connector::{Error, Finding};
use mysql_async::{Conn, DriverError, OptsBuilder};
use std::net::IpAddr;
use std::time::Duration;
use std::{fmt, io};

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
    /// The config names the mode. Otherwise a public address needs `verify_identity`.
    pub is_ssl_mode_given: bool,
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
            is_ssl_mode_given: false,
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
        let attempts = async {
            let mut fault = Fault::from(io::Error::from(io::ErrorKind::AddrNotAvailable));
            // The driver does not tell which address it has reached, so it gets one at a time.
            for address in tokio::net::lookup_host((self.host.as_str(), self.port)).await? {
                match self.at(address.ip()).log_in(address.ip()).await {
                    Err(last) if last.code == 0 && last.error.is_transient() => fault = last,
                    outcome => return outcome,
                }
            }
            Err(fault)
        };
        within(self.connect_timeout, async { Ok(attempts.await) }).await?
    }

    /// The target with the mode that counts for a server at this address.
    pub(crate) fn at(&self, address: IpAddr) -> Self {
        let mut target = self.clone();
        if !self.is_ssl_mode_given && is_public(address) {
            target.ssl_mode = SslMode::VerifyIdentity;
        }
        target
    }

    /// The driver's plugin `mysql_clear_password` stays off, so no server gets the password in clear text.
    async fn log_in(&self, address: IpAddr) -> Result<Conn, Fault> {
        let tls = Tls::new(self).map_err(Error::fatal)?;
        let plain = OptsBuilder::default()
            .ip_or_hostname(self.host.as_str())
            .resolved_ips(Some([address]))
            .tcp_port(self.port)
            .user(Some(&self.user))
            .pass(self.password.as_ref())
            .db_name(self.database.as_ref())
            .prefer_socket(false)
            .tcp_keepalive(Some(self.keepalive))
            .max_allowed_packet(Some(PACKET_BYTES_MAX));
        let outcome = match Conn::new(plain.clone().ssl_opts(tls.options())).await {
            Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
                if tls.is_optional =>
            {
                Conn::new(plain).await
            }
            outcome => outcome,
        };
        outcome.map_err(|error| self.explain(error))
    }

    pub(crate) fn explain(&self, error: mysql_async::Error) -> Fault {
        let SettingNames { login, ssl_mode, truststore, .. } = self.names;
        let is_by_address = !self.is_ssl_mode_given && self.ssl_mode == SslMode::VerifyIdentity;
        let fix = match &error {
            mysql_async::Error::Server(it) if matches!(it.code, 1045 | 1698) => {
                format!("check {login}, and the user's permissions")
            }
            mysql_async::Error::Driver(DriverError::CleartextPluginDisabled) => {
                "give the user the plugin caching_sha2_password or mysql_native_password".to_owned()
            }
            _ if is_by_address && tls_failure(&error).is_some() => format!(
                "a public address needs verified TLS unless a mode is given, so name the server's CA in \
                 {truststore}, or set {ssl_mode}=preferred to connect without checks"
            ),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Wire;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// A server without TLS that asks each client for its password in clear text. It checks that none sends it.
    async fn serve(listener: &TcpListener) {
        let packet = |sequence, body: &[u8]| [&[body.len() as u8, 0, 0, sequence], body].concat();
        let greeting = b"\x0a8.4.0\0\x01\0\0\x0012345678\0\x01\x82\x2d\x02\0\x08\0\x15\
            \0\0\0\0\0\0\0\0\0\x00123456789012\0mysql_native_password\0";
        loop {
            let (mut socket, mut sent) = (listener.accept().await.unwrap().0, Vec::new());
            socket.write_all(&packet(0, greeting)).await.unwrap();
            if socket.read_buf(&mut sent).await.unwrap() > 0 {
                socket.write_all(&packet(2, b"\xfemysql_clear_password\0")).await.unwrap();
                socket.read_buf(&mut sent).await.unwrap();
            }
            assert!(!String::from_utf8_lossy(&sent).contains("hunter2"));
        }
    }

    /// Each socket is on loopback, and only the address that decides differs.
    #[tokio::test]
    async fn a_public_address_needs_tls_and_no_password_is_sent_in_clear_text() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = listener.local_addr().unwrap();
        let mut target = Target::new("127.0.0.1", own.port(), "u");
        target.password = Some("hunter2".to_owned());
        let clients = async {
            for (address, is_given, expected) in [
                ("203.0.113.1", false, "sslMode=preferred"),
                ("203.0.113.1", true, "caching_sha2_password"),
                ("10.0.0.1", false, "caching_sha2_password"),
            ] {
                target.is_ssl_mode_given = is_given;
                let target = target.at(address.parse().unwrap());
                for fault in [target.log_in(own.ip()).await.err(), Wire::open(&target).await.err()]
                {
                    let error = fault.unwrap().error;
                    assert!(error.to_string().contains(expected), "{address}: {error}");
                }
            }
        };
        tokio::select! {
            () = clients => {}
            () = serve(&listener) => {}
        }
    }
}
