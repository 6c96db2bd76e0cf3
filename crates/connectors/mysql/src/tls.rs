//! Turns a target's TLS mode and stores into the options of the driver, and into the same checks for a `Wire`.

use crate::Target;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Error, Finding};
use headwater_security::tls::{Material, Sources, material};
use mysql_async::{ClientIdentity, SslOpts};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use std::fs;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use tokio_rustls::TlsConnector;

/// The greatest size of a store.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// The client passes over a wrong host name only if the text of the error has this word. rustls checks the chain
/// first, and then quotes the expected name in that text, so the word stands in for the host's name.
const ANY_HOST: &str = "NotValidForName";

/// The use of TLS, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SslMode {
    Disabled,
    /// TLS if the server offers it.
    #[default]
    Preferred,
    /// TLS. The certificate is checked only if there is a trust store.
    Required,
    VerifyCa,
    /// Without a trust store, Mozilla's authorities are trusted.
    VerifyIdentity,
}

impl SslMode {
    /// The names that [`FromStr`] takes in any case: those of MySQL's driver, and those of MariaDB's.
    pub const NAMES: &[&str] = &[
        "disabled",
        "preferred",
        "required",
        "verify_ca",
        "verify_identity",
        "disable",
        "trust",
        "verify-ca",
        "verify-full",
    ];
}

impl FromStr for SslMode {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "disabled" | "disable" => Self::Disabled,
            "preferred" => Self::Preferred,
            "required" | "trust" => Self::Required,
            "verify_ca" | "verify-ca" => Self::VerifyCa,
            "verify_identity" | "verify-full" => Self::VerifyIdentity,
            _ => {
                let names = Self::NAMES.join(", ");
                return Err(Error::fatal(format!("the TLS mode '{name}' is not one of {names}")));
            }
        })
    }
}

/// A file in PEM, JKS or PKCS12.
#[derive(Clone)]
pub struct Store {
    pub path: String,
    pub password: Option<String>,
}

pub(crate) struct Tls {
    /// There is none if TLS is disabled.
    material: Option<Material>,
    checks_host: bool,
    /// A server without TLS is accepted.
    pub is_optional: bool,
}

impl Tls {
    pub(crate) fn new(target: &Target) -> Result<Self, Finding> {
        let (mode, names) = (target.ssl_mode, target.names);
        let store = target.truststore.as_ref().map(|_| names.truststore);
        let store = store.or(target.keystore.as_ref().map(|_| names.keystore));
        if mode == SslMode::Disabled {
            return match store {
                Some(name) => {
                    Err(Finding::new(name, format!("it needs another {}", names.ssl_mode)))
                }
                None => Ok(Self { material: None, checks_host: false, is_optional: true }),
            };
        }
        let material = stores(target)?;
        let checks_host = mode == SslMode::VerifyIdentity;
        if mode == SslMode::VerifyCa && material.trusted.is_none() {
            let fix = format!("it needs the CA certificate: set {}", names.truststore);
            return Err(Finding::new(names.ssl_mode, fix));
        }
        let is_optional = mode == SslMode::Preferred && store.is_none();
        Ok(Self { material: Some(material), checks_host, is_optional })
    }

    pub(crate) fn options(&self) -> Option<SslOpts> {
        let (Material { trusted, identity, .. }, checks_host) =
            (self.material.as_ref()?, self.checks_host);
        let identity = identity.as_ref().map(|(chain, key)| {
            let chain: String = chain.iter().map(|it| pem("CERTIFICATE", it)).collect();
            ClientIdentity::new(chain.into_bytes().into(), key_in_pem(key).into_bytes().into())
        });
        let mut options = SslOpts::default().with_client_identity(identity);
        if let Some(trusted) = trusted {
            let roots = trusted.iter().map(|it| pem("CERTIFICATE", it).into_bytes().into());
            options = options
                .with_root_certs(roots.collect())
                .with_disable_built_in_roots(true)
                .with_danger_skip_domain_validation(!checks_host)
                .with_danger_tls_hostname_override((!checks_host).then_some(ANY_HOST));
        } else {
            options = options.with_danger_accept_invalid_certs(!checks_host);
        }
        Some(options)
    }

    pub(crate) fn connector(&self) -> Result<Option<TlsConnector>, Error> {
        let Some(Material { trusted, identity, .. }) = &self.material else { return Ok(None) };
        let mut roots = RootCertStore::empty();
        match trusted {
            Some(all) => {
                all.iter().try_for_each(|it| roots.add(it.clone())).map_err(Error::fatal)?
            }
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let full = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
        let verifier = Verifier {
            full: full.build().map_err(Error::fatal)?,
            checks_chain: trusted.is_some() || self.checks_host,
            checks_host: self.checks_host,
        };
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder
            .map_err(Error::fatal)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match identity {
            Some((chain, key)) => {
                let key = PrivateKeyDer::try_from(key.to_vec()).map_err(Error::fatal)?;
                builder.with_client_auth_cert(chain.clone(), key).map_err(Error::fatal)?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Some(Arc::new(config).into()))
    }
}

/// Leaves out the checks that the mode does not ask for.
#[derive(Debug)]
struct Verifier {
    full: Arc<WebPkiServerVerifier>,
    checks_chain: bool,
    checks_host: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        // rustls checks the name only after the chain has passed.
        match self.full.verify_server_cert(own, chain, host, ocsp, now) {
            Err(rustls::Error::InvalidCertificate(
                NotValidForName | NotValidForNameContext { .. },
            )) if !self.checks_host => {}
            Err(error) if self.checks_chain => return Err(error),
            _ => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        signed: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.full.verify_tls12_signature(signed, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        signed: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.full.verify_tls13_signature(signed, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.full.supported_verify_schemes()
    }
}

fn stores(target: &Target) -> Result<Material, Finding> {
    // `headwater_security` reads Kafka's names.
    let lookup = |name: &str| match name {
        "ssl.truststore.location" => Some(target.truststore.clone()?.path),
        "ssl.truststore.password" => target.truststore.clone()?.password,
        "ssl.keystore.location" => Some(target.keystore.clone()?.path),
        "ssl.keystore.password" | "ssl.key.password" => target.keystore.clone()?.password,
        _ => None,
    };
    let read = |path: &str| {
        let about = fs::metadata(path)?;
        if !about.is_file() || about.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("this is no file with keys or certificates"));
        }
        fs::read(path)
    };
    material(Sources { lookup: &lookup, read: &read, system_roots: &Vec::new }).map_err(|error| {
        let (text, names) = (error.to_string(), target.names);
        let store = if text.contains("ssl.key") { names.keystore } else { names.truststore };
        let password = format!("the password of {store}");
        let text = text
            .replace("ssl.key.password", &password)
            .replace("ssl.keystore.password", &password)
            .replace("ssl.truststore.password", &password)
            .replace("ssl.keystore.location", names.keystore)
            .replace("ssl.truststore.location", names.truststore);
        Finding::new(store, text)
    })
}

fn key_in_pem(der: &[u8]) -> String {
    // After the outer header and the version, the three forms differ in the tag of their next element.
    let header = der.get(1).map_or(2, |it| if *it > 0x80 { usize::from(it - 0x80) + 2 } else { 2 });
    match der.get(header + 3) {
        Some(2) => pem("RSA PRIVATE KEY", der),
        Some(4) => pem("EC PRIVATE KEY", der),
        _ => pem("PRIVATE KEY", der),
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}
