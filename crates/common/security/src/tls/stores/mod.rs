//! Key stores and trust stores. The content tells the format, because Java too opens PKCS12 as JKS and the reverse.

mod encrypted;
mod jks;
mod p12;
mod pem;

use super::certificate::{parse, weakness};
use super::{Sources, TlsError};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const TRUSTED: &str = "ssl.truststore.certificates";

type Certificates = Vec<CertificateDer<'static>>;
/// In DER: PKCS#8, PKCS#1 or SEC1.
type Key = Zeroizing<Vec<u8>>;

/// A key that is ready to sign, and the same key in DER.
pub(super) type Identity = (CertifiedKey, Key);

/// Why a store is unusable.
#[derive(Debug)]
enum Fault {
    Damaged,
    StorePassword,
    KeyPassword,
    Other(String),
}

impl From<&str> for Fault {
    fn from(reason: &str) -> Fault {
        Fault::Other(reason.to_owned())
    }
}

enum Format {
    Jks,
    Pkcs12,
    Pem,
}

/// The local key and its certificate chain, if the settings name one.
pub(super) fn key(sources: Sources<'_>) -> Result<Option<Identity>, TlsError> {
    let store = Store { sources, prefix: "ssl.keystore" };
    store.check(&[KEY, CHAIN])?;
    let key_password = sources.get("ssl.key.password");
    let key_password = key_password.as_deref();
    match (sources.get(KEY), sources.get(CHAIN)) {
        (Some(key), Some(chain)) => {
            let chain =
                pem::certificates(chain.as_bytes()).map_err(|fault| store.error(CHAIN, fault))?;
            let key = pem::key(key.as_bytes(), key_password).and_then(|key| certify(&key, chain));
            key.map(Some).map_err(|fault| store.error(KEY, fault))
        }
        (Some(_), None) => Err(TlsError(format!("{KEY} needs {CHAIN}"))),
        (None, Some(_)) => Err(TlsError(format!("{CHAIN} needs {KEY}"))),
        (None, None) => store.open(|format, bytes, password| match format {
            Format::Jks => jks::key(bytes, password.unwrap_or_default(), key_password),
            Format::Pkcs12 => p12::key(bytes, password),
            Format::Pem => certify(&pem::key(bytes, key_password)?, pem::certificates(bytes)?),
        }),
    }
}

/// The trusted certificates, if the settings name any. The list is never empty.
pub(super) fn trusted(sources: Sources<'_>) -> Result<Option<Certificates>, TlsError> {
    let store = Store { sources, prefix: "ssl.truststore" };
    store.check(&[TRUSTED])?;
    match sources.get(TRUSTED) {
        Some(text) => pem::certificates(text.as_bytes())
            .map(Some)
            .map_err(|fault| store.error(TRUSTED, fault)),
        None => store.open(|format, bytes, password| match format {
            Format::Jks => jks::trusted(bytes, password),
            Format::Pkcs12 => p12::trusted(bytes, password),
            Format::Pem => pem::certificates(bytes),
        }),
    }
}

/// The settings of one store.
struct Store<'a> {
    sources: Sources<'a>,
    prefix: &'static str,
}

impl Store<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.sources.get(&format!("{}.{name}", self.prefix))
    }

    /// Refuses settings that contradict each other.
    fn check(&self, inline: &[&str]) -> Result<(), TlsError> {
        let prefix = self.prefix;
        let inline = inline.iter().find(|name| self.sources.get(name).is_some());
        let kind = self.get("type").unwrap_or_default().trim().to_ascii_uppercase();
        Err(TlsError(match (inline, self.get("location"), self.get("password")) {
            _ if !["", "JKS", "PKCS12", "PEM"].contains(&kind.as_str()) => {
                format!("{prefix}.type={kind}: convert the store to PKCS12, JKS or PEM")
            }
            (Some(inline), Some(_), _) => {
                format!("{inline} and {prefix}.location are both set: remove one")
            }
            (.., Some(_)) if kind == "PEM" => format!(
                "{prefix}.password does not apply to PEM: remove it; an encrypted key takes ssl.key.password"
            ),
            (None, None, Some(_)) => format!("{prefix}.password needs {prefix}.location"),
            _ => return Ok(()),
        }))
    }

    fn open<T>(
        &self,
        read: impl Fn(Format, &[u8], Option<&str>) -> Result<T, Fault>,
    ) -> Result<Option<T>, TlsError> {
        let Some(path) = self.get("location") else { return Ok(None) };
        if pem::is_pem(path.as_bytes()) {
            // The usual error would print the key.
            return Err(TlsError(format!(
                "{}.location takes the name of a file, not its content",
                self.prefix
            )));
        }
        let open = || {
            let bytes =
                (self.sources.read)(&path).map_err(|error| Fault::Other(error.to_string()))?;
            let bytes = Zeroizing::new(bytes);
            let format = match bytes.as_slice() {
                [] => return Err("the file is empty".into()),
                [0xfe, 0xed, 0xfe, 0xed, ..] => Format::Jks,
                _ if pem::is_pem(&bytes) => Format::Pem,
                [0x30, ..] if parse(&bytes).is_err() => Format::Pkcs12,
                _ => return Err("the file is neither JKS, PKCS12 nor PEM".into()),
            };
            read(format, &bytes, self.get("password").as_deref())
        };
        open()
            .map(Some)
            .map_err(|fault| self.error(&format!("{}.location={path}", self.prefix), fault))
    }

    fn error(&self, source: &str, fault: Fault) -> TlsError {
        let password = |name: &str, of: &str| match self.sources.get(name) {
            Some(_) => format!("{name} is wrong, or the {of} is damaged"),
            None => format!("the {of} needs {name}"),
        };
        let reason = match fault {
            Fault::Damaged => "the store is damaged or incomplete".to_owned(),
            Fault::StorePassword => password(&format!("{}.password", self.prefix), "store"),
            Fault::KeyPassword => password("ssl.key.password", "key"),
            Fault::Other(reason) => reason,
        };
        TlsError(format!("{source}: {reason}"))
    }
}

/// Rejects an empty list and malformed certificates.
fn certificates<T: Into<Vec<u8>>>(all: impl IntoIterator<Item = T>) -> Result<Certificates, Fault> {
    let all: Certificates = all.into_iter().map(|der| CertificateDer::from(der.into())).collect();
    if all.is_empty() {
        return Err("the store holds no certificate".into());
    }
    if all.iter().all(|der| parse(der).is_ok()) { Ok(all) } else { Err(Fault::Damaged) }
}

/// Joins a key and its chain. rustls cannot compare the two if the certificate has version 1.
fn certify(der: &[u8], chain: Certificates) -> Result<Identity, Fault> {
    let leaf = chain.first().and_then(|der| parse(der).ok()).ok_or(Fault::Damaged)?;
    if let Some(weakness) = weakness(&leaf) {
        return Err(Fault::Other(weakness));
    }
    let key = PrivateKeyDer::try_from(der).ok().and_then(|key| any_supported_type(&key).ok());
    let key = key.ok_or(
        "the key is damaged, or is none of RSA from 2048 bits, P-256, P-384, P-521 and Ed25519",
    )?;
    if key.public_key().as_deref() != Some(leaf.public_key().raw) {
        return Err("the key does not belong to the first certificate".into());
    }
    Ok((CertifiedKey::new(chain, key), Zeroizing::new(der.to_vec())))
}

/// The first usable key of a store, or else the error of its first key.
fn first_usable(
    mut keys: impl Iterator<Item = Result<Identity, Fault>>,
) -> Result<Identity, Fault> {
    let first = keys.next().ok_or("the store holds no private key")?;
    first.or_else(|fault| keys.find_map(Result::ok).ok_or(fault))
}
