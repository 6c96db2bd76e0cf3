//! Turns libpq's TLS settings into a configuration of rustls.

use crate::{SslMode, Target};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::Error;
use headwater_security::tls::{Sources, client_config};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, SignatureScheme};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::sync::Arc;

/// The greatest size of a file with keys or certificates.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Kafka's names in the errors of `headwater_security`, each with libpq's.
const NAMES: [(&str, &str); 7] = [
    ("ssl.truststore.location", "sslrootcert"),
    ("ssl.truststore.certificates", "sslcert"),
    ("ssl.keystore.certificate.chain", "sslcert"),
    ("ssl.keystore.key", "sslkey"),
    ("ssl.keystore.location", "sslkey"),
    ("ssl.keystore.password", "sslpassword"),
    ("ssl.key.password", "sslpassword"),
];

pub(crate) fn config(target: &Target) -> Result<ClientConfig, Error> {
    let root = target.ssl_root_cert.as_deref().filter(|path| *path != "system");
    if root.is_none() && target.ssl_mode == SslMode::VerifyCa {
        return Err(Error::fatal(
            "sslmode=verify-ca needs the CA certificate: set sslrootcert, or use verify-full",
        ));
    }
    // As in libpq, a root certificate makes `require` check the chain.
    let checks_host =
        target.ssl_mode == SslMode::VerifyFull || target.ssl_root_cert.as_deref() == Some("system");
    let checks_chain = checks_host || (root.is_some() && target.ssl_mode >= SslMode::Require);
    let mut given = identity(target)?;
    if !checks_chain && given.is_empty() {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(Error::fatal)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer));
        return Ok(builder.with_no_client_auth());
    }
    if checks_chain {
        given.extend(root.map(|path| ("ssl.truststore.location", path.to_owned())));
    } else if let Some(chain) = given.get("ssl.keystore.certificate.chain").cloned() {
        // `client_config` needs some trust, and the verifier is replaced below.
        given.insert("ssl.truststore.certificates", chain);
    }
    let check = if checks_host { "https" } else { "none" };
    given.insert("ssl.endpoint.identification.algorithm", check.to_owned());
    let sources = Sources {
        lookup: &|name| given.get(name).cloned(),
        read: &read,
        system_roots: &|| rustls_native_certs::load_native_certs().certs,
    };
    let mut config = Arc::unwrap_or_clone(client_config(sources).map_err(|error| {
        let rename = |text: String, (kafka, libpq): &(&str, &str)| text.replace(kafka, libpq);
        Error::fatal(NAMES.iter().fold(error.to_string(), rename))
    })?);
    if !checks_chain {
        config.dangerous().set_certificate_verifier(Arc::new(AnyServer));
    }
    Ok(config)
}

/// The client's key and certificate, by Kafka's names.
fn identity(target: &Target) -> Result<BTreeMap<&'static str, String>, Error> {
    let open = |name: &str, path: &str| {
        // The usual error would print a key that stands in place of its file's name.
        if path.contains("-----BEGIN") {
            return Err(Error::fatal(format_args!("{name} takes the name of a file")));
        }
        read(path).map_err(|error| Error::fatal(format_args!("{name}={path}: {error}")))
    };
    let password = target.ssl_password.clone();
    let mut given = BTreeMap::new();
    match (&target.ssl_cert, &target.ssl_key) {
        (None, None) => {}
        (Some(_), None) => return Err(Error::fatal("sslcert needs sslkey")),
        // The JDBC driver takes a PKCS12 store as its key.
        (None, Some(store)) => {
            given.insert("ssl.keystore.location", store.clone());
            given.extend(password.map(|password| ("ssl.keystore.password", password)));
        }
        (Some(certificate), Some(key)) => {
            let label = if password.is_some() { "ENCRYPTED PRIVATE KEY" } else { "PRIVATE KEY" };
            let chain = as_pem(&open("sslcert", certificate)?, "CERTIFICATE");
            given.insert("ssl.keystore.certificate.chain", chain);
            given.insert("ssl.keystore.key", as_pem(&open("sslkey", key)?, label));
            given.extend(password.map(|password| ("ssl.key.password", password)));
        }
    }
    Ok(given)
}

/// The JDBC driver's files are often in DER.
fn as_pem(bytes: &[u8], label: &str) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.contains("-----BEGIN") => text.to_owned(),
        _ => {
            format!("-----BEGIN {label}-----{}-----END {label}-----", BASE64_STANDARD.encode(bytes))
        }
    }
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    let about = fs::metadata(path)?;
    if !about.is_file() || about.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("this is no file with keys or certificates"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The modes below `verify-ca` encrypt, and do not check the server's identity. As with libpq, the server must
/// still prove that it has the key of its certificate.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key)
            .map_err(|_| CertificateError::BadEncoding)?;
        let of_scheme = algorithms().mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut candidates = of_scheme.flat_map(|(_, candidates)| *candidates);
        if candidates.any(|one| key.verify_signature(*one, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &public_key(certificate)?,
            signed,
            &algorithms(),
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    default_provider().signature_verification_algorithms
}

/// rustls cannot read the key of a version 1 certificate, and PostgreSQL's manual makes such certificates.
fn public_key(der: &[u8]) -> Result<SubjectPublicKeyInfoDer<'_>, CertificateError> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki.raw.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_security::issue::Authority;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::pki_types::pem::PemObject;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::version::{TLS12, TLS13};
    use rustls::{ServerConfig, SupportedProtocolVersion};
    use std::time::SystemTime;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    async fn shake(
        version: &'static SupportedProtocolVersion,
        certificate: &str,
        key: &str,
    ) -> io::Result<()> {
        let provider = Arc::new(default_provider());
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
        let key = CertifiedKey::new(chain, provider.key_provider.load_private_key(key).unwrap());
        let server =
            ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
        let server = server
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        let mut target = Target::new("127.0.0.1", 0, "", "");
        target.ssl_mode = SslMode::Require;
        let (near, far) = tokio::io::duplex(1 << 16);
        let client = TlsConnector::from(Arc::new(config(&target).unwrap()));
        let connect = client.connect("db".try_into().unwrap(), near);
        tokio::join!(connect, TlsAcceptor::from(Arc::new(server)).accept(far)).0.map(drop)
    }

    #[tokio::test]
    async fn an_unchecked_server_must_still_own_the_key_of_its_certificate() {
        let authority = Authority::new("ours", SystemTime::now()).unwrap();
        let [own, other] = ["own", "other"].map(|name| authority.issue(name, &[]).unwrap());
        for version in [&TLS12, &TLS13] {
            shake(version, own.certificate(), own.key()).await.unwrap();
            let error = shake(version, own.certificate(), other.key()).await.unwrap_err();
            assert!(error.to_string().contains("BadSignature"), "{error}");
        }
    }
}
