//! Parses and checks a single certificate.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use std::time::Duration;
use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

const RSA_BITS_MIN: usize = 2048;

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding),
    }
}

pub(super) fn is_version_1(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V1
}

/// Says why the certificate's key is refused, with the remedy.
pub(super) fn weakness(certificate: &X509Certificate<'_>) -> Option<String> {
    let kind = match certificate.public_key().parsed().ok()? {
        PublicKey::DSA(_) => "a DSA key".to_owned(),
        PublicKey::RSA(key) => {
            let bits = 8 * key.modulus.iter().skip_while(|byte| **byte == 0).count();
            (bits < RSA_BITS_MIN).then(|| format!("an RSA key of {bits} bits"))?
        }
        _ => return None,
    };
    Some(format!(
        "the certificate has {kind}, which is too weak; make a new key, for example with `keytool -genkeypair -keyalg RSA -keysize {RSA_BITS_MIN}`"
    ))
}

pub(super) fn check_dates(
    certificate: &X509Certificate<'_>,
    time: UnixTime,
) -> Result<(), CertificateError> {
    let unix = |at: ASN1Time| {
        UnixTime::since_unix_epoch(Duration::from_secs(at.timestamp().try_into().unwrap_or(0)))
    };
    let validity = certificate.validity();
    match (unix(validity.not_before), unix(validity.not_after)) {
        (not_before, _) if time < not_before => {
            Err(CertificateError::NotValidYetContext { time, not_before })
        }
        (_, not_after) if time > not_after => {
            Err(CertificateError::ExpiredContext { time, not_after })
        }
        _ => Ok(()),
    }
}

/// Whether only the common name can name the host. Unreadable alternative names count as names.
pub(super) fn lacks_dns_names(certificate: &X509Certificate<'_>) -> bool {
    let counts =
        |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..));
    let names = certificate.subject_alternative_name();
    names.is_ok_and(|names| names.is_none_or(|names| !names.value.general_names.iter().any(counts)))
}
