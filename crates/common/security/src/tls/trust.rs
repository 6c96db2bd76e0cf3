//! Verifies a peer's certificate. webpki decides, except for the few cases that `legacy` lists.

use super::certificate::{check_dates, is_version_1, parse, weakness};
use super::{TlsError, legacy};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use std::sync::Arc;

/// The peer's side of the connection.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Server,
    #[cfg_attr(not(feature = "server"), expect(dead_code))]
    Client,
}

#[derive(Debug)]
pub(super) struct Trust {
    /// The trust store. It is empty if the system's CAs are used.
    pub store: Vec<CertificateDer<'static>>,
    /// The certificates of the store that may issue others.
    authorities: Vec<CertificateDer<'static>>,
    pub roots: RootCertStore,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub fn of_system(
        certificates: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        Trust { store: Vec::new(), authorities: Vec::new(), roots, algorithms }
    }

    pub fn of_store(
        store: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Trust {
        // A store may also hold individual peers' certificates. Those peers must not be able to issue certificates for
        // other names.
        let mut authorities = store.clone();
        authorities.retain(|der| parse(der).is_ok_and(|one| one.is_ca() || is_version_1(&one)));
        Trust {
            store,
            authorities: authorities.clone(),
            ..Trust::of_system(authorities, algorithms)
        }
    }

    pub fn check_chain(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let leaf = parse(der)?;
        if let Some(weakness) = weakness(&leaf) {
            return Err(other(weakness));
        }
        if self.store.contains(der) {
            return check_dates(&leaf, now);
        }
        if is_version_1(&leaf) || leaf.is_ca() {
            return legacy::check_chain(&leaf, intermediates, &self.authorities, role, now);
        }
        let mut algorithms = self.algorithms.all.to_vec();
        if !self.store.is_empty() {
            algorithms.push(&legacy::RsaWithSha1);
        }
        let usage = match role {
            Role::Server => webpki::KeyUsage::server_auth(),
            Role::Client => webpki::KeyUsage::client_auth(),
        };
        // Java sends its root along. If that has version 1, webpki would complain of it in place of the real cause.
        let mut intermediates = intermediates.to_vec();
        intermediates.retain(|der| webpki::EndEntityCert::try_from(der).is_ok());
        let leaf = webpki::EndEntityCert::try_from(der).map_err(from_webpki)?;
        let path = leaf.verify_for_usage(
            &algorithms,
            &self.roots.roots,
            &intermediates,
            now,
            usage,
            None,
            None,
        );
        path.map(drop).map_err(from_webpki)
    }

    /// rustls has such a check too, but it cannot read the key of a version 1 certificate.
    pub fn check_tls12(
        &self,
        message: &[u8],
        der: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(der)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key).map_err(from_webpki)?;
        let of_scheme =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        if algorithms.any(|one| key.verify_signature(*one, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    pub fn check_tls13(
        &self,
        message: &[u8],
        der: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(der)?, signed, &self.algorithms)
    }
}

fn public_key(der: &[u8]) -> Result<SubjectPublicKeyInfoDer<'_>, CertificateError> {
    Ok(parse(der)?.tbs_certificate.subject_pki.raw.into())
}

fn other(reason: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(TlsError(reason))))
}

/// The variant decides which alert the peer gets.
fn from_webpki(error: webpki::Error) -> CertificateError {
    use webpki::Error as Cause;
    match error {
        Cause::UnknownIssuer => CertificateError::UnknownIssuer,
        Cause::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Cause::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Cause::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        _ => other(error.to_string()),
    }
}

/// The methods that the verifiers of both sides share. The verifier needs a field `trust`.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.check_tls12(message, der, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.check_tls13(message, der, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}
#[cfg(feature = "server")]
pub(super) use signature_methods;

/// A client's check of its server.
#[derive(Debug)]
pub(super) struct Verifier {
    pub trust: Arc<Trust>,
    pub checks_host: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trust = &self.trust;
        trust.check_chain(der, intermediates, Role::Server, now)?;
        if self.checks_host {
            let leaf = parse(der)?;
            if !legacy::common_name_is(&leaf, host) {
                let leaf = ParsedCertificate::try_from(der)
                    .map_err(|_| CertificateError::NotValidForName)?;
                verify_server_name(&leaf, host)?;
            } else if !trust.store.contains(der) {
                // webpki has not applied name constraints to the common name.
                legacy::check_chain(&leaf, intermediates, &trust.authorities, Role::Server, now)
                    .map_err(|_| CertificateError::NotValidForName)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}
