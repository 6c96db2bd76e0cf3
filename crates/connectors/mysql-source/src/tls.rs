//! Turns Debezium's TLS settings into those of the client.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Finding, Kind, Setting, Settings};
use headwater_security::tls::{Material, Sources, material};
use mysql_async::{ClientIdentity, SslOpts};
use std::fs;
use std::io;

/// The greatest size of a store.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// The client passes over a wrong host name only if the text of the error has this word. rustls checks the chain
/// first, and then quotes the expected name in that text, so the word stands in for the host's name.
const ANY_HOST: &str = "NotValidForName";

pub(crate) const MODE: Setting =
    Setting::text("database.ssl.mode", "The use of TLS, by the names of MySQL or of MariaDB.")
        .one_of(&[
            "disabled",
            "preferred",
            "required",
            "verify_ca",
            "verify_identity",
            "disable",
            "trust",
            "verify-ca",
            "verify-full",
        ])
        .or("preferred");
pub(crate) const TRUSTSTORE: Setting = Setting::text(
    "database.ssl.truststore",
    "The file with the trusted authorities, in PEM, JKS or PKCS12. With it, each mode checks the server's chain.",
);
pub(crate) const TRUSTSTORE_PASSWORD: Setting =
    Setting::new("database.ssl.truststore.password", Kind::Password, "Its password.");
pub(crate) const KEYSTORE: Setting = Setting::text(
    "database.ssl.keystore",
    "The file with the client's key and certificate, in PEM, JKS or PKCS12.",
);
pub(crate) const KEYSTORE_PASSWORD: Setting =
    Setting::new("database.ssl.keystore.password", Kind::Password, "Its password.");

/// Kafka's names, which `headwater_security` reads.
const NAMES: [(&str, Setting); 5] = [
    ("ssl.truststore.password", TRUSTSTORE_PASSWORD),
    ("ssl.keystore.password", KEYSTORE_PASSWORD),
    ("ssl.key.password", KEYSTORE_PASSWORD),
    ("ssl.truststore.location", TRUSTSTORE),
    ("ssl.keystore.location", KEYSTORE),
];

pub(crate) struct Tls {
    pub options: Option<SslOpts>,
    /// A server without TLS is accepted.
    pub is_optional: bool,
}

impl Tls {
    pub(crate) fn new(settings: &Settings) -> Result<Self, Finding> {
        let mode = settings.text(MODE);
        let store = [TRUSTSTORE, KEYSTORE].into_iter().find(|it| settings.get(*it).is_some());
        if mode.starts_with("disable") {
            return match store {
                Some(store) => Err(Finding::new(store.name, "it needs another database.ssl.mode")),
                None => Ok(Self { options: None, is_optional: true }),
            };
        }
        let Material { trusted, identity, .. } = stores(settings)?;
        let checks_host = matches!(mode, "verify_identity" | "verify-full");
        if mode.ends_with("ca") && trusted.is_none() {
            let cure = "it needs the authority's certificate: set database.ssl.truststore";
            return Err(Finding::new(MODE.name, cure));
        }
        let identity = identity.map(|(chain, key)| {
            let chain: String = chain.iter().map(|it| pem("CERTIFICATE", it)).collect();
            ClientIdentity::new(chain.into_bytes().into(), key_in_pem(&key).into_bytes().into())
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
        Ok(Self { options: Some(options), is_optional: mode == "preferred" && store.is_none() })
    }
}

fn stores(settings: &Settings) -> Result<Material, Finding> {
    let lookup = |name: &str| {
        let (_, setting) = NAMES.iter().find(|(kafka, _)| *kafka == name)?;
        settings.get(*setting).map(str::to_owned)
    };
    let read = |path: &str| {
        let about = fs::metadata(path)?;
        if !about.is_file() || about.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("this is no file with keys or certificates"));
        }
        fs::read(path)
    };
    material(Sources { lookup: &lookup, read: &read, system_roots: &Vec::new }).map_err(|error| {
        let rename = |text: String, (kafka, own): &(&str, Setting)| text.replace(kafka, own.name);
        let text = NAMES.iter().fold(error.to_string(), rename);
        let store = if text.contains(KEYSTORE.name) { KEYSTORE } else { TRUSTSTORE };
        Finding::new(store.name, text)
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
