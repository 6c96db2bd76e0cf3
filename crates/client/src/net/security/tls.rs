//! Wraps another transport's connections in TLS, and distinguishes permanent failures from transient ones.

use super::{Lookup, Security, files, settings, unusable};
use crate::core::{Address, ConfigError, ConnectionConfig, ConnectionError};
use crate::net::connection::Connection;
use crate::net::transport::{Streams, Transport, timeout_error};
use headwater_security::tls::{Sources, client_config};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError, ClientConfig};

/// Maps each librdkafka setting for a PEM file path to the Java client setting that takes the PEM text itself.
const PEM_FILES: [(&str, &str); 3] = [
    ("ssl.ca.location", "ssl.truststore.certificates"),
    ("ssl.certificate.location", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ssl.keystore.key"),
];

/// The content of key stores and trust stores, by their paths.
type Stores = BTreeMap<String, Vec<u8>>;

/// The stores of [`Security::share_stores`].
static SHARED: LazyLock<Mutex<Arc<Stores>>> = LazyLock::new(Mutex::default);

/// A function that returns the TLS config for each new connection.
#[derive(Clone)]
pub(in crate::net) struct Tls(Arc<dyn Fn() -> Arc<ClientConfig> + Send + Sync>);

impl Security {
    /// Uses TLS, and calls `current` to get the config for each new connection. Only the other crates of Headwater use
    /// it.
    #[must_use]
    pub fn with_tls_config(
        self,
        current: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static,
    ) -> Self {
        Self { tls: Some(Tls(Arc::new(current))), ..self }
    }

    /// Makes all later clients of this process use `stores` in place of the files at those paths. After another call,
    /// their new connections use the new content. Only the other crates of Headwater use it.
    pub fn share_stores(stores: BTreeMap<String, Vec<u8>>) {
        *SHARED.lock() = Arc::new(stores);
    }

    /// The configured TLS, or else a default that trusts the system's certificates.
    pub(in crate::net) fn https(&self) -> io::Result<Tls> {
        self.tls.clone().map_or_else(|| Tls::new(&|_| None).map_err(io::Error::other), Ok)
    }

    /// The TLS config that a new connection would use, or `None` without TLS.
    pub(in crate::net) fn tls_config(&self) -> Option<Arc<ClientConfig>> {
        self.tls.as_ref().map(|tls| (tls.0)())
    }
}

impl Tls {
    pub(super) fn new(lookup: Lookup<'_>) -> Result<Self, ConfigError> {
        let stores = Arc::clone(&SHARED.lock());
        let config = Self::load(lookup, &stores)?;
        let mut paths =
            ["ssl.keystore.location", "ssl.truststore.location"].into_iter().filter_map(lookup);
        if !paths.any(|path| stores.contains_key(&path)) {
            return Ok(Self(Arc::new(move || Arc::clone(&config))));
        }
        let given: BTreeMap<_, _> =
            settings::tls_names().filter_map(|name| Some((name, lookup(name)?))).collect();
        let loaded = Mutex::new((stores, config));
        Ok(Self(Arc::new(move || {
            let (stores, config) = &mut *loaded.lock();
            let newest = Arc::clone(&SHARED.lock());
            if !Arc::ptr_eq(stores, &newest) {
                match Self::load(&|name| given.get(name).cloned(), &newest) {
                    Ok(renewed) => *config = renewed,
                    Err(error) => tracing::warn!(%error, "a client keeps its old TLS stores"),
                }
                *stores = newest;
            }
            Arc::clone(config)
        })))
    }

    fn load(lookup: Lookup<'_>, stores: &Stores) -> Result<Arc<ClientConfig>, ConfigError> {
        let folder = lookup("ssl.ca.location").filter(|path| Path::new(path).is_dir());
        let mut inlined = Vec::new();
        for (name, of_java) in PEM_FILES {
            // `ssl.ca.location=probe` does not name a file. In librdkafka it selects the system's certificates.
            let is_file =
                |path: &String| name != "ssl.ca.location" || (path != "probe" && folder.is_none());
            if let Some(path) = lookup(name).filter(is_file) {
                let bytes = files::read(&path)
                    .map_err(|error| unusable(format!("{name}={path}: {error}")))?;
                // PEM's blocks are ASCII, and the comments between them may have any encoding.
                let text = String::from_utf8_lossy(&bytes).into_owned();
                // An empty file must not count as an unset setting, because the client would then trust the system's
                // certificates.
                if !text.contains("-----BEGIN") {
                    return Err(unusable(format!(
                        "{name}={path}: the file is not in the PEM format"
                    )));
                }
                inlined.push((of_java, format!("{name}={path}"), text));
            }
        }
        let lookup = |name: &str| {
            let found = inlined.iter().find(|(of_java, ..)| *of_java == name);
            found.map(|(.., text)| text.clone()).or_else(|| lookup(name))
        };
        let roots = || match &folder {
            Some(folder) => {
                rustls_native_certs::load_certs_from_paths(None, Some(Path::new(folder))).certs
            }
            None => rustls_native_certs::load_native_certs().certs,
        };
        let read = |path: &str| stores.get(path).cloned().map_or_else(|| files::read(path), Ok);
        let sources = Sources { lookup: &lookup, read: &read, system_roots: &roots };
        client_config(sources).map_err(|error| {
            unusable(inlined.iter().fold(error.to_string(), |reason, (of_java, given, _)| {
                reason.replace(of_java, given)
            }))
        })
    }

    /// Connects to a broker and performs the TLS handshake.
    pub(super) async fn connect(
        &self,
        underlying: &dyn Transport,
        address: &Address,
        timeout: Duration,
    ) -> io::Result<Streams> {
        let streams = underlying.connect(address, timeout).await?;
        let secured = async {
            match self.handshake(streams, address).await {
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                    ) && is_plaintext_listener(underlying, address, timeout).await =>
                {
                    Err(io::Error::other(without_tls()))
                }
                outcome => outcome,
            }
        };
        tokio::time::timeout(timeout, secured)
            .await
            .map_err(|_| timeout_error("no TLS handshake", timeout))?
    }

    pub(in crate::net) async fn handshake(
        &self,
        streams: Streams,
        address: &Address,
    ) -> io::Result<Streams> {
        let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
        let plain = tokio::io::join(streams.reader, streams.writer);
        let (reader, writer) =
            tokio::io::split(TlsConnector::from((self.0)()).connect(name, plain).await?);
        Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
    }
}

/// Probes whether the listener is plaintext. Such a listener closes the connection during the TLS handshake, like a
/// broker that is shutting down; an ApiVersions request tells them apart. The probe carries no user data, and its
/// connection is not reused.
async fn is_plaintext_listener(
    underlying: &dyn Transport,
    address: &Address,
    timeout: Duration,
) -> bool {
    !underlying.security_settings().is_some_and(Security::has_sasl)
        && Connection::open(underlying, address, None, ConnectionConfig::default(), timeout)
            .await
            .is_ok()
}

fn without_tls() -> ConnectionError {
    ConnectionError::Tls {
        reason: "the listener does not use TLS".to_owned(),
        remedy: "name the port of a listener with TLS, or set security.protocol to the listener's",
    }
}

/// Converts a permanent TLS failure, which every new connection would hit too. Returns `None` for other errors.
pub(super) fn refusal(error: &rustls::Error) -> Option<ConnectionError> {
    use AlertDescription as Alert;
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
    let (reason, remedy) = match error {
        InvalidCertificate(cause) => {
            let remedy = match cause {
                CertificateError::NotValidForName
                | CertificateError::NotValidForNameContext { .. } => {
                    "connect by a name that the certificate has; an empty ssl.endpoint.identification.algorithm turns the check off"
                }
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. } => {
                    "renew the broker's certificate, or correct this machine's clock"
                }
                _ => "name its issuer's certificate in ssl.truststore.location or ssl.ca.location",
            };
            (format!("the broker's certificate is not trusted: {cause}"), remedy)
        }
        AlertReceived(
            alert @ (Alert::AccessDenied
            | Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRequired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::DecryptError
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate),
        ) => (
            format!("the broker demands a client certificate that it trusts ({alert:?})"),
            "name one in ssl.keystore.location, or in ssl.certificate.location and ssl.key.location",
        ),
        AlertReceived(
            Alert::HandshakeFailure | Alert::InsufficientSecurity | Alert::ProtocolVersion,
        )
        | PeerIncompatible(_) => (
            error.to_string(),
            "compare ssl.enabled.protocols and ssl.cipher.suites with the broker's, and check its ssl.client.auth",
        ),
        _ => return None,
    };
    Some(ConnectionError::Tls { reason, remedy })
}
