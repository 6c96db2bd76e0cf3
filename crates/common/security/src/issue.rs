//! Makes certificates for tests and trials. All texts are PEM.
//!
//! ```
//! use headwater_security::issue::Authority;
//!
//! let authority = Authority::new("Test CA", std::time::SystemTime::now())?;
//! let broker = authority.issue("broker", &["localhost", "127.0.0.1"])?;
//! assert!(broker.key_store().contains(broker.certificate()));
//! # Ok::<(), headwater_security::issue::TlsError>(())
//! ```

use crate::Secret;
#[doc(inline)]
pub use crate::tls::TlsError;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY: Duration = Duration::from_secs(86_400);
/// macOS refuses a server's certificate that is valid for more than 825 days.
const VALID_DAYS: u32 = 820;
/// Dates in certificates end with the year 9999.
const DAYS_SINCE_1970_MAX: u32 = 2_900_000;

/// A certificate authority. Its key exists only in memory.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
    now: SystemTime,
}

/// A key and its certificate, for a server or a client.
#[derive(Clone, Debug)]
pub struct Issued {
    certificate: String,
    key: Secret,
}

impl Authority {
    /// Makes an authority. It and its certificates are valid from the day before `now`, and for 820 days after `now`.
    ///
    /// # Errors
    /// The system gives no random bytes.
    pub fn new(common_name: &str, now: SystemTime) -> Result<Authority, TlsError> {
        let mut parameters = parameters(common_name, &[], now)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = parameters.self_signed(&key).map_err(failed)?.pem();
        Ok(Authority { issuer: Issuer::new(parameters, key), certificate, now })
    }

    /// The content of a trust store.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate for the principal `User:CN=common_name`. `hosts` are names or IP addresses.
    ///
    /// # Errors
    /// A host is not in ASCII.
    pub fn issue(&self, common_name: &str, hosts: &[&str]) -> Result<Issued, TlsError> {
        let mut parameters = parameters(common_name, hosts, self.now)?;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = parameters.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        Ok(Issued { certificate, key: key.serialize_pem().into() })
    }
}

impl Issued {
    /// The value of `ssl.keystore.certificate.chain`.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The value of `ssl.keystore.key`. It is not encrypted.
    pub fn key(&self) -> &str {
        self.key.expose_text().unwrap_or_default()
    }

    /// The content of a file for `ssl.keystore.location`.
    pub fn key_store(&self) -> String {
        [self.key(), self.certificate()].concat()
    }
}

fn parameters(
    common_name: &str,
    hosts: &[&str],
    now: SystemTime,
) -> Result<CertificateParams, TlsError> {
    let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
    let mut parameters = CertificateParams::new(hosts).map_err(failed)?;
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    let since_1970 =
        now.duration_since(UNIX_EPOCH).unwrap_or_default().min(DAY * DAYS_SINCE_1970_MAX);
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    (parameters.not_before, parameters.not_after) = (now - DAY, now + DAY * VALID_DAYS);
    Ok(parameters)
}

fn failed(error: rcgen::Error) -> TlsError {
    TlsError(format!("cannot make a certificate: {error}"))
}
