//! Certificates that Java accepts and webpki does not: version 1, a leaf that is marked as a CA, the host in the common
//! name, and SHA-1. They are accepted only under a CA from a trust store, never under a system CA.
//!
//! This check evaluates no name constraints and no policies. So it refuses each chain that depends on them.

use super::certificate::{check_dates, lacks_dns_names, parse, weakness};
use super::trust::Role;
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm, UnixTime, alg_id,
};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

/// Bounds the number of signature checks that one peer can trigger.
const INTERMEDIATES_MAX: usize = 6;

/// Follows the issuers of `leaf` up to one of `authorities`.
pub(super) fn check_chain(
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let authorities: Vec<_> = authorities.iter().flat_map(|der| parse(der)).collect();
    let intermediates: Vec<_> =
        intermediates.iter().take(INTERMEDIATES_MAX).flat_map(|der| parse(der)).collect();
    let mut current = leaf;
    for below in 0..=intermediates.len() {
        check_dates(current, now)?;
        check_extensions(current, role)?;
        if authorities.iter().any(|issuer| has_issued(issuer, current, below)) {
            return Ok(());
        }
        let mut issuers = intermediates.iter().filter(|issuer| issuer.is_ca());
        let issuer = issuers.find(|issuer| has_issued(issuer, current, below));
        current = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

/// `below` counts the authorities between `issuer` and the leaf.
fn has_issued(
    issuer: &X509Certificate<'_>,
    certificate: &X509Certificate<'_>,
    below: usize,
) -> bool {
    let allows = |extension: &ParsedExtension<'_>| match extension {
        ParsedExtension::BasicConstraints(basic) => {
            basic.path_len_constraint.is_none_or(|most| below <= most as usize)
        }
        ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
        ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
        _ => true,
    };
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && issuer.iter_extensions().all(|extension| allows(extension.parsed_extension()))
        && weakness(issuer).is_none()
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

fn check_extensions(certificate: &X509Certificate<'_>, role: Role) -> Result<(), CertificateError> {
    use ParsedExtension as Extension;
    certificate.iter_extensions().try_for_each(|extension| match extension.parsed_extension() {
        Extension::ExtendedKeyUsage(usage) => match role {
            Role::Server if usage.server_auth => Ok(()),
            Role::Client if usage.client_auth => Ok(()),
            _ => Err(CertificateError::InvalidPurpose),
        },
        Extension::BasicConstraints(_)
        | Extension::KeyUsage(_)
        | Extension::SubjectAlternativeName(_) => Ok(()),
        Extension::ParseError { .. } => Err(CertificateError::BadEncoding),
        _ if extension.critical => Err(CertificateError::UnhandledCriticalExtension),
        _ => Ok(()),
    })
}

/// As in Java, the last common name counts if the certificate has no DNS name. It never names an IP address.
pub(super) fn common_name_is(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    let name = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
    let (ServerName::DnsName(host), Some(name)) = (host, name) else { return false };
    let host = host.as_ref().trim_end_matches('.');
    lacks_dns_names(certificate)
        && match name.strip_prefix("*.") {
            Some(domain) => {
                host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
            }
            None => host.eq_ignore_ascii_case(name),
        }
}

/// Lets webpki check certificates that are signed with SHA-1. Handshakes never use it.
#[derive(Debug)]
pub(super) struct RsaWithSha1;

impl SignatureVerificationAlgorithm for RsaWithSha1 {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, key);
        key.verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        // The OID 1.2.840.113549.1.1.5, and NULL as its parameters.
        AlgorithmIdentifier::from_slice(b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05\x05\x00")
    }
}
