//! Which peer certificates are accepted and which are rejected.

use super::*;
use crate::tls::Parts;
use base64::prelude::*;
use pkcs8::der::asn1::BitString;
use pkcs8::der::{Any, Decode, Encode};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SanType, SigningKey, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime, pem::PemObject};

const HOST: &str = "a.test";
const PROTOCOLS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

/// How a certificate differs from a plain one of version 3.
#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Version1,
    Authority,
    LastAuthority,
    Expired,
    Early,
    Named(&'static str),
    OnlyBelow(&'static str),
    SignsCode,
    SignsNoCertificates,
}
use Shape::*;

struct Party {
    issuer: Issuer<'static, KeyPair>,
    own: String,
    chain: String,
}

fn party(name: &str, above: Option<&Party>, shapes: &[Shape]) -> Party {
    let mut wanted = CertificateParams::default();
    wanted.distinguished_name.push(DnType::CommonName, name);
    for shape in shapes {
        match *shape {
            Version1 => {}
            Authority => wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            LastAuthority => wanted.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)),
            Expired => wanted.not_after = date_time_ymd(2001, 1, 1),
            Early => wanted.not_before = date_time_ymd(3001, 1, 1),
            Named(host) => {
                wanted.subject_alt_names.push(SanType::DnsName(host.try_into().unwrap()))
            }
            OnlyBelow(domain) => {
                let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.into())];
                wanted.name_constraints =
                    Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
            }
            SignsCode => wanted.extended_key_usages.push(ExtendedKeyUsagePurpose::CodeSigning),
            SignsNoCertificates => wanted.key_usages.push(KeyUsagePurpose::DigitalSignature),
        }
    }
    let issuer = Issuer::new(wanted.clone(), KeyPair::generate().unwrap());
    let signer = above.map_or(&issuer, |above| &above.issuer);
    let mut parts =
        Vec::<Any>::from_der(wanted.signed_by(issuer.key(), signer).unwrap().der()).unwrap();
    if shapes.contains(&Version1) {
        // Version 1 has neither the field with the version nor extensions.
        parts[0] =
            Any::encode_from(&parts[0].decode_as::<Vec<Any>>().unwrap()[1..7].to_vec()).unwrap();
        let signature = signer.key().sign(&parts[0].to_der().unwrap()).unwrap();
        parts[2] = Any::encode_from(&BitString::from_bytes(&signature).unwrap()).unwrap();
    }
    let body = BASE64_STANDARD.encode(parts.to_der().unwrap());
    let own = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
    Party { issuer, chain: own.clone() + above.map_or("", |above| &above.chain), own }
}

impl Party {
    fn signs(&self, name: &str, shapes: &[Shape]) -> Party {
        party(name, Some(self), shapes)
    }

    fn trusting(&self, trusted: &Party, more: &[(&str, &str)]) -> ListenerTls {
        let key = self.issuer.key().serialize_pem();
        let own = [
            ("ssl.keystore.key", key.as_str()),
            ("ssl.keystore.certificate.chain", &self.chain),
            ("ssl.truststore.certificates", &trusted.own),
            ("ssl.client.auth", "required"),
        ];
        load(&[&own, more].concat()).unwrap()
    }
}

fn root() -> Party {
    party("root", None, &[Authority])
}

/// Tries `peer` as a client and as a server, in both versions of TLS.
#[track_caller]
fn judge(peer: &Party, trusted: &Party, expected: Result<(), &str>) {
    let judge = party(HOST, None, &[Named(HOST)]);
    for protocol in PROTOCOLS {
        let (peer, judge) = (
            peer.trusting(&judge, &[]),
            judge.trusting(trusted, &[("ssl.enabled.protocols", protocol)]),
        );
        for outcome in [connect(&peer, &judge, HOST), connect(&judge, &peer, HOST)] {
            match expected {
                Ok(()) => assert_eq!(outcome.as_deref(), Ok("User:CN=a.test")),
                Err(reason) => assert_refused(outcome, reason),
            }
        }
    }
}

#[test]
fn each_kind_of_leaf_needs_a_valid_chain() {
    const REFUSED: Result<(), &str> = Err("InvalidCertificate");
    for shape in [Version1, Authority, Named(HOST)] {
        let (ca, old_ca) = (root(), party("old", None, &[Version1]));
        let below = |middle: &[Shape]| ca.signs("middle", middle).signs(HOST, &[shape]);
        judge(&ca.signs(HOST, &[shape]), &ca, Ok(()));
        judge(&old_ca.signs(HOST, &[shape]), &old_ca, Ok(()));
        judge(&below(&[LastAuthority]), &ca, Ok(()));

        judge(&old_ca.signs(HOST, &[shape]), &ca, Err("UnknownIssuer"));
        judge(&root().signs(HOST, &[shape]), &ca, REFUSED);
        judge(&party(HOST, None, &[shape]), &ca, REFUSED);
        judge(&ca.signs(HOST, &[shape, Expired]), &ca, Err("Expired"));
        judge(&ca.signs(HOST, &[shape, Early]), &ca, Err("NotValidYet"));
        judge(&below(&[Authority, Expired]), &ca, Err("Expired"));
        judge(&below(&[Authority, SignsCode]), &ca, Err("InvalidPurpose"));
        judge(&below(&[Authority, OnlyBelow("b.test")]), &ca, REFUSED);
        judge(
            &ca.signs("last", &[LastAuthority]).signs("more", &[Authority]).signs(HOST, &[shape]),
            &ca,
            REFUSED,
        );
    }
}

#[test]
fn a_leaf_cannot_act_as_an_issuer() {
    let ca = root();
    for shape in [Version1, Named(HOST)] {
        for leaf in [Version1, Named("b.test")] {
            judge(&ca.signs("leaf", &[leaf]).signs(HOST, &[shape]), &ca, Err("InvalidCertificate"));
        }
        let trusted_peer = party("leaf", None, &[Named("b.test")]);
        judge(&trusted_peer.signs(HOST, &[shape]), &trusted_peer, Err("InvalidCertificate"));
    }
    judge(
        &ca.signs("middle", &[Authority, SignsNoCertificates]).signs(HOST, &[Version1]),
        &ca,
        Err("UnknownIssuer"),
    );
}

#[test]
fn a_certificate_in_the_trust_store_is_accepted_until_it_expires() {
    let (valid, expired) =
        (party(HOST, None, &[Authority]), party(HOST, None, &[Authority, Expired]));
    judge(&valid, &valid, Ok(()));
    judge(&expired, &expired, Err("Expired"));
}

#[test]
fn the_common_name_names_the_host_only_without_dns_names() {
    let ca = root();
    let client = ca.signs("client", &[]);
    for (server, host, fits) in [
        (ca.signs("A.test", &[]), HOST, true),
        (ca.signs("*.test", &[Version1]), HOST, true),
        (ca.signs("*.test", &[Version1]), "b.a.test", false),
        (ca.signs("b.test", &[Version1]), HOST, false),
        (ca.signs("127.0.0.1", &[Version1]), "127.0.0.1", false),
        (ca.signs(HOST, &[Named("b.test")]), HOST, false),
        (ca.signs("middle", &[Authority, OnlyBelow("b.test")]).signs(HOST, &[]), HOST, false),
    ] {
        let server = server.trusting(&ca, &[]);
        let outcome = connect(&client.trusting(&ca, &[]), &server, host);
        assert_eq!(
            outcome.err().map(|error| error.contains("NotValidForName")),
            (!fits).then_some(true)
        );
        let unchecked = [("ssl.endpoint.identification.algorithm", " ")];
        connect(&client.trusting(&ca, &unchecked), &server, host).unwrap();
        assert_refused(
            connect(&client.trusting(&root(), &unchecked), &server, host),
            "InvalidCertificate",
        );
    }
}

#[test]
fn legacy_certificates_are_rejected_under_system_cas() {
    let ca = root();
    let system_roots = &|| vec![CertificateDer::from_pem_slice(ca.own.as_bytes()).unwrap()];
    let client =
        ListenerTls::load(Sources { lookup: &|_| None, read: &|_| unreachable!(), system_roots })
            .unwrap();
    let to = |shapes: &[Shape], auth| {
        connect(&client, &ca.signs(HOST, shapes).trusting(&ca, &[("ssl.client.auth", auth)]), HOST)
    };
    assert_eq!(to(&[Named(HOST)], "requested").unwrap(), "User:ANONYMOUS");
    assert_refused(to(&[Named(HOST)], "required"), "NoCertificatesPresented");
    assert_refused(to(&[Version1], "none"), "UnknownIssuer");
    assert_refused(to(&[], "none"), "NotValidForName");
}

#[test]
fn a_certificate_is_useless_without_its_key() {
    let ca = root();
    for protocol in PROTOCOLS {
        let lookup = &|name: &str| (name == "ssl.truststore.certificates").then(|| ca.own.clone());
        let mut parts =
            Parts::load(Sources { lookup, read: &|_| unreachable!(), system_roots: &Vec::new })
                .unwrap();
        let copied =
            CertificateDer::from_pem_slice(ca.signs("alice", &[Version1]).own.as_bytes()).unwrap();
        let other_key = KeyPair::generate().unwrap().serialize_der().try_into().unwrap();
        let other_key = parts.protocols.provider.key_provider.load_private_key(other_key).unwrap();
        parts.key = Some(Arc::new(rustls::sign::CertifiedKey::new(vec![copied], other_key)));
        let server = ca.signs(HOST, &[]).trusting(&ca, &[("ssl.enabled.protocols", protocol)]);
        assert_refused(
            connect_with(parts.client_config().unwrap().into(), &server, HOST),
            "BadSignature",
        );
    }
}

#[test]
fn old_protocols_and_ciphers_are_dropped_with_a_warning() {
    let own = party(HOST, None, &[Version1]);
    let ciphers = "TLS_RSA_WITH_RC4_128_SHA, TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    let server = own.trusting(
        &own,
        &[("ssl.enabled.protocols", "TLSv1.2,TLSv1.1,TLSv1"), ("ssl.cipher.suites", ciphers)],
    );
    for part in ["TLSv1.1, TLSv1", "RC4", "version 1", "only in CN"] {
        assert!(server.warnings().concat().contains(part), "{part}");
    }
    let with =
        |cipher| connect(&own.trusting(&own, &[("ssl.cipher.suites", cipher)]), &server, HOST);
    with("ECDHE-ECDSA-AES128-GCM-SHA256").unwrap();
    assert_refused(with("ECDHE-ECDSA-CHACHA20-POLY1305"), "PeerIncompatible");
    assert_refused(with("TLS_AES_128_GCM_SHA256"), "PeerIncompatible");
}

#[test]
fn a_reload_keeps_the_names_unless_the_settings_allow_more() {
    let ca = root();
    let reload = |allowed, name, shapes: &[Shape]| {
        let old = ca.signs("one", &[Named(HOST)]).trusting(&ca, &[(allowed, "true")]);
        old.check_successor(&ca.signs(name, shapes).trusting(&ca, &[]), UnixTime::now())
    };
    reload("", "one", &[Named("b.test"), Named(HOST)]).unwrap();
    reload("ssl.allow.dn.changes", "two", &[Named(HOST)]).unwrap();
    reload("ssl.allow.san.changes", "one", &[]).unwrap();
    assert_refused(reload("", "two", &[Named(HOST)]), "CN=two, not for CN=one");
    assert_refused(reload("", "one", &[]), HOST);
    assert_refused(reload("", "one", &[Named(HOST), Expired]), "only valid");
    let untrusting =
        ca.trusting(&ca, &[("ssl.truststore.certificates", ""), ("ssl.client.auth", "none")]);
    assert_refused(ca.trusting(&ca, &[]).check_successor(&untrusting, UnixTime::now()), "restart");
}

#[test]
fn client_certificates_need_a_trust_store() {
    for wish in ["required", "requested"] {
        let settings = [("ssl.client.auth", wish), ("ssl.truststore.location", " ")];
        assert_refused(load(&settings), "set ssl.truststore.location");
    }
    assert!(load(&[("ssl.client.auth", "none")]).is_ok());
}
