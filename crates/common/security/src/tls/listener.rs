//! The TLS of one listener: for the connections that it accepts, and for those to the same listener of other nodes.

use super::certificate::{is_version_1, lacks_dns_names, parse};
use super::legacy::common_name_is;
use super::mapping::Rules;
use super::names::rfc2253;
use super::trust::{Role, Trust, signature_methods};
use super::{Parts, Sources, TlsError};
use crate::Principal;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};
use std::sync::{Arc, PoisonError, RwLock};
use x509_parser::oid_registry::OID_PKCS1_SHA1WITHRSA;
use x509_parser::prelude::X509Certificate;

/// A server names its authorities only up to this size, because Java refuses a handshake message above 32 KiB.
const HINT_BYTES_MAX: usize = 16 << 10;

const NEEDS_TRUST_STORE: &str = "ssl.client.auth needs a trust store, or a certificate of any public CA would be a \
    login: set ssl.truststore.location to the CAs of your clients and nodes. To trust all the system's CAs, name \
    their bundle, such as /etc/ssl/certs/ca-certificates.crt";

/// Nodes offer this protocol (ALPN), so that a full listener can tell them from clients. No server selects it.
pub const NODE_MARK: &[u8] = b"headwater-node";

/// The current TLS configuration of a listener. All clones see a change.
#[derive(Clone, Debug)]
pub struct CurrentTls(Arc<RwLock<Arc<ListenerTls>>>);

impl CurrentTls {
    pub fn new(tls: ListenerTls) -> CurrentTls {
        CurrentTls(Arc::new(RwLock::new(Arc::new(tls))))
    }

    /// The TLS for a new connection.
    pub fn get(&self) -> Arc<ListenerTls> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn set(&self, tls: ListenerTls) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(tls);
    }
}

/// A listener's settings and stores, as they were read at one time.
#[derive(Debug)]
pub struct ListenerTls {
    parts: Parts,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    rules: Rules,
    client_auth: ClientAuth,
    allows_dn_changes: bool,
    allows_san_changes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum ClientAuth {
    None,
    Requested,
    Required,
}

impl ListenerTls {
    /// The key store may be missing, because a broker only connects to the controller listener.
    ///
    /// # Errors
    /// A setting or a store is unusable.
    pub fn load(sources: Sources<'_>) -> Result<ListenerTls, TlsError> {
        let word = |name| sources.get(name).map(|text| text.trim().to_ascii_lowercase());
        let client_auth = match word("ssl.client.auth").as_deref() {
            None | Some("none") => ClientAuth::None,
            Some("requested") => ClientAuth::Requested,
            Some("required") => ClientAuth::Required,
            Some(other) => {
                return Err(TlsError(format!(
                    "ssl.client.auth={other}: set it to required, requested or none"
                )));
            }
        };
        let rules = Rules::parse(
            sources.get("ssl.principal.mapping.rules").as_deref().unwrap_or("DEFAULT"),
        )
        .map_err(|reason| TlsError(format!("ssl.principal.mapping.rules: {reason}")))?;
        let parts = Parts::load(sources)?;
        if client_auth != ClientAuth::None && parts.trust.store.is_empty() {
            return Err(TlsError(NEEDS_TRUST_STORE.to_owned()));
        }
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&parts.protocols.provider))
            .with_protocol_versions(&parts.protocols.versions)
            .map_err(|error| TlsError(error.to_string()))?
            .with_client_cert_verifier(Arc::new(Verifier::new(&parts.trust, client_auth)))
            .with_cert_resolver(Arc::new(OwnKey(parts.key.clone())));
        // A resumed session would let a client in whose certificate has expired meanwhile.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        server.ignore_client_order = true;
        let mut client = parts.client_config()?;
        client.alpn_protocols = vec![NODE_MARK.to_vec()];
        Ok(ListenerTls {
            server: Arc::new(server),
            client: Arc::new(client),
            parts,
            rules,
            client_auth,
            allows_dn_changes: word("ssl.allow.dn.changes").as_deref() == Some("true"),
            allows_san_changes: word("ssl.allow.san.changes").as_deref() == Some("true"),
        })
    }

    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    pub fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }

    /// The principal of a client that has completed its handshake with these certificates.
    ///
    /// # Errors
    /// No mapping rule matches. The caller closes the connection.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Principal, TlsError> {
        let Some([leaf, ..]) = chain else { return Ok(Principal::anonymous()) };
        let name = rfc2253(parse(leaf).map_err(|error| TlsError(error.to_string()))?.subject());
        match self.rules.apply(&name) {
            Some(user) => Ok(Principal::user(&user)),
            None => {
                Err(TlsError(format!("no rule of ssl.principal.mapping.rules matches {name:?}")))
            }
        }
    }

    pub fn has_key(&self) -> bool {
        self.parts.key.is_some()
    }

    /// The earliest expiry in this listener's certificate chain, in seconds since 1970.
    pub fn expires_s(&self) -> Option<i64> {
        self.validity_s().map(|validity| validity.end)
    }

    /// The validity period of the chain's certificate that expires first, in seconds since the epoch.
    pub fn validity_s(&self) -> Option<std::ops::Range<i64>> {
        self.chain()
            .iter()
            .flat_map(|der| parse(der))
            .map(|one| one.validity().not_before.timestamp()..one.validity().not_after.timestamp())
            .min_by_key(|validity| validity.end)
    }

    /// Warnings for the operator.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.parts.protocols.warnings.clone();
        let mut warn =
            |applies: bool, text: &str| warnings.extend(applies.then(|| text.to_owned()));
        if let Some(leaf) = self.leaf() {
            warn(
                is_version_1(&leaf),
                "the certificate has version 1, which some clients refuse; issue it with extensions",
            );
            warn(
                lacks_dns_names(&leaf) && alternative_names(&leaf).is_empty(),
                "the certificate names its host only in CN, which some clients refuse; add a subjectAltName",
            );
            warn(
                leaf.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA,
                "the certificate is signed with SHA-1, which can be forged; sign it with SHA-256",
            );
        }
        warnings
    }

    /// Whether this listener's certificate would pass a peer's host name check for `host`.
    pub fn names_host(&self, host: &str) -> bool {
        let (Some(der), Ok(host)) = (self.chain().first(), ServerName::try_from(host)) else {
            return false;
        };
        parse(der).is_ok_and(|leaf| common_name_is(&leaf, &host))
            || ParsedCertificate::try_from(der)
                .is_ok_and(|leaf| verify_server_name(&leaf, &host).is_ok())
    }

    /// Applies Kafka's rules for a reload.
    ///
    /// # Errors
    /// Clients that accept the present certificate might refuse the next one.
    pub fn check_successor(&self, next: &ListenerTls, now: UnixTime) -> Result<(), TlsError> {
        let refuse = |reason: String| Err(TlsError(reason));
        if self.has_key() != next.has_key()
            || self.parts.trust.store.is_empty() != next.parts.trust.store.is_empty()
        {
            return refuse("adding or removing a store needs a restart".to_owned());
        }
        let (Some(old), Some(new)) = (self.leaf(), next.leaf()) else { return Ok(()) };
        let (old_name, new_name) = (rfc2253(old.subject()), rfc2253(new.subject()));
        if old_name != new_name && !self.allows_dn_changes {
            return refuse(format!(
                "the new certificate is for {new_name}, not for {old_name}; ssl.allow.dn.changes=true allows that"
            ));
        }
        let kept = alternative_names(&new);
        if !self.allows_san_changes
            && let Some(lost) = alternative_names(&old).iter().find(|name| !kept.contains(name))
        {
            return refuse(format!(
                "the new certificate lacks the name {lost}; ssl.allow.san.changes=true allows that"
            ));
        }
        if old != new && super::certificate::check_dates(&new, now).is_err() {
            let dates = new.validity();
            return refuse(format!(
                "the new certificate is only valid from {} to {}",
                dates.not_before, dates.not_after
            ));
        }
        Ok(())
    }

    /// Checks that a node with these stores would accept a node with the stores of `peer`.
    ///
    /// # Errors
    /// It would not.
    pub fn check_peer(&self, peer: &ListenerTls, now: UnixTime) -> Result<(), TlsError> {
        let [leaf, intermediates @ ..] = peer.chain() else { return Ok(()) };
        let check = |role, name| {
            self.parts.trust.check_chain(leaf, intermediates, role, now).map_err(|error| {
                TlsError(format!("the trust store does not accept the key store's certificate for a {name} ({error}), so the nodes would refuse each other"))
            })
        };
        check(Role::Server, "server")?;
        if self.client_auth == ClientAuth::None { Ok(()) } else { check(Role::Client, "client") }
    }

    fn chain(&self) -> &[CertificateDer<'static>] {
        self.parts.key.as_ref().map_or(&[], |key| &key.cert)
    }

    fn leaf(&self) -> Option<X509Certificate<'_>> {
        parse(self.chain().first()?).ok()
    }
}

fn alternative_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).map(ToString::to_string).collect()
}

#[derive(Debug)]
struct OwnKey(Option<Arc<CertifiedKey>>);

impl ResolvesServerCert for OwnKey {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.clone()
    }
}

/// A server's check of its clients.
#[derive(Debug)]
struct Verifier {
    trust: Arc<Trust>,
    client_auth: ClientAuth,
    /// Java's clients choose their certificate by these issuers.
    hints: Vec<DistinguishedName>,
}

impl Verifier {
    fn new(trust: &Arc<Trust>, client_auth: ClientAuth) -> Verifier {
        let trusted = trust.store.iter().flat_map(|der| parse(der));
        let mut hints: Vec<DistinguishedName> =
            trusted.map(|one| one.subject().as_raw().to_vec().into()).collect();
        if hints.iter().map(|hint| hint.as_ref().len()).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        Verifier { trust: Arc::clone(trust), client_auth, hints }
    }
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check_chain(der, intermediates, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}
