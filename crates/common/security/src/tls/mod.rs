//! Turns Kafka's `ssl.*` settings into configurations of rustls. Only the other crates of Headwater use it.
//!
//! `stores` reads keys and certificates, `trust` judges the certificates of peers, and `listener` has the server's side.

mod certificate;
mod legacy;
#[cfg(feature = "server")]
mod listener;
#[cfg(feature = "server")]
mod mapping;
#[cfg(feature = "server")]
mod names;
mod protocols;
mod stores;
#[cfg(test)]
#[cfg(all(feature = "server", feature = "issue"))]
mod tests;
mod trust;

#[cfg(feature = "server")]
pub use listener::{CurrentTls, ListenerTls, NODE_MARK};

use protocols::Protocols;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::io;
use std::sync::Arc;
use trust::{Trust, Verifier};

/// One sentence that names the setting and the file. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);

/// Where settings and files come from.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// Gives a setting by Kafka's name.
    pub lookup: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a file.
    pub read: &'a dyn Fn(&str) -> io::Result<Vec<u8>>,
    /// Returns the CAs to trust if the settings have no trust store.
    pub system_roots: &'a dyn Fn() -> Vec<CertificateDer<'static>>,
}

impl Sources<'_> {
    /// An empty setting counts as none.
    fn get(&self, name: &str) -> Option<String> {
        (self.lookup)(name).filter(|text| !text.trim().is_empty())
    }
}

/// The configuration of a client.
///
/// # Errors
/// A setting or a store is unusable.
pub fn client_config(sources: Sources<'_>) -> Result<Arc<ClientConfig>, TlsError> {
    let parts = Parts::load(sources)?;
    if parts.trust.store.is_empty() && parts.trust.roots.is_empty() {
        return Err(TlsError(
            "the system has no trusted certificates: set ssl.truststore.location".to_owned(),
        ));
    }
    parts.client_config().map(Arc::new)
}

/// The content of the stores, for a library that takes no configuration of rustls. It has no `Debug`.
pub struct Material {
    /// The certificates of the trust store, if the settings name one.
    pub trusted: Option<Vec<CertificateDer<'static>>>,
    /// The chain of the key store, and its key in DER: PKCS#8, PKCS#1 or SEC1.
    pub identity: Option<(Vec<CertificateDer<'static>>, zeroize::Zeroizing<Vec<u8>>)>,
}

/// Reads the trust store and the key store.
///
/// # Errors
/// A setting or a store is unusable.
pub fn material(sources: Sources<'_>) -> Result<Material, TlsError> {
    let identity = stores::key(sources)?.map(|(key, der)| (key.cert, der));
    Ok(Material { trusted: stores::trusted(sources)?, identity })
}

/// The parts that clients and servers have in common.
#[derive(Debug)]
struct Parts {
    protocols: Protocols,
    key: Option<Arc<CertifiedKey>>,
    trust: Arc<Trust>,
    checks_host: bool,
}

impl Parts {
    fn load(sources: Sources<'_>) -> Result<Parts, TlsError> {
        const CHECK: &str = "ssl.endpoint.identification.algorithm";
        let check = (sources.lookup)(CHECK).map(|text| text.trim().to_ascii_lowercase());
        let checks_host = match check.as_deref() {
            None | Some("https") => true,
            Some("" | "none") => false,
            Some(other) => {
                return Err(TlsError(format!(
                    "{CHECK}={other}: set it to https, or leave it empty"
                )));
            }
        };
        let protocols = Protocols::parse(sources)?;
        let key = stores::key(sources)?.map(|(key, _)| Arc::new(key));
        let algorithms = protocols.provider.signature_verification_algorithms;
        let trust = match stores::trusted(sources)? {
            Some(certificates) => Trust::of_store(certificates, algorithms),
            None => Trust::of_system((sources.system_roots)(), algorithms),
        };
        Ok(Parts { protocols, key, trust: Arc::new(trust), checks_host })
    }

    fn client_config(&self) -> Result<ClientConfig, TlsError> {
        let verifier = Verifier { trust: Arc::clone(&self.trust), checks_host: self.checks_host };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.protocols.provider))
            .with_protocol_versions(&self.protocols.versions)
            .map_err(|error| TlsError(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match self.key.clone() {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        // A resumed session skips the check of the certificates.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
