//! Clients against servers, and the known attacks on Kafka's SASL.

use super::basis::Basis;
use super::*;
use crate::jaas;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as BASE64_URL};
use proptest::prelude::*;
use serde_json::{Value, json};

const NOW_S: i64 = 1_700_000_000;
const NOW_MS: i64 = NOW_S * 1000;
const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const ODD_NAME: &str = "a=2C,ü";

fn settings(changes: &[(&str, &str)]) -> Result<ServerSettings, SettingsError> {
    let usual = [
        ("sasl.enabled.mechanisms", "PLAIN, SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys"),
        ("sasl.oauthbearer.expected.issuer", "us"),
        ("sasl.oauthbearer.expected.audience", "brokers, kafka"),
    ];
    let lookup = |name: &str| {
        changes.iter().chain(&usual).find(|row| row.0 == name).map(|row| row.1.to_owned())
    };
    let file =
        jaas::parse_line(&format!("{PLAIN_MODULE} user_alice=secret user_nobody='';")).unwrap();
    ServerSettings::parse(&lookup, &file)
}

fn server(changes: &[(&str, &str)]) -> Server {
    let server = Server::new(settings(changes).unwrap());
    assert_eq!(server.set_keys(key_set(1).as_bytes()), Ok(1));
    server
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

/// One usable key among others.
fn key_set(seed: u8) -> String {
    let x = BASE64_URL.encode(key(seed).public_key());
    let keys = [
        json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x}),
        json!({"kty": "OKP", "crv": "Ed25519", "use": "enc", "x": x}),
        json!({"kty": "oct", "kid": "shared", "k": x}),
        json!({"kty": "RSA", "n": BASE64_URL.encode([0xff; 128]), "e": "AQAB"}),
    ];
    json!({ "keys": keys }).to_string()
}

/// A null among the changes removes a claim.
fn unsigned(header: Value, changes: Value) -> String {
    let mut claims =
        json!({"iss": "us", "aud": "kafka", "sub": "alice", "iat": NOW_S, "exp": NOW_S + 60});
    let fields = claims.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    [header, claims].map(|part| BASE64_URL.encode(part.to_string())).join(".")
}

fn signed(seed: u8, text: &str) -> String {
    format!("{text}.{}", BASE64_URL.encode(key(seed).sign(text.as_bytes())))
}

fn token(seed: u8, changes: Value) -> String {
    signed(seed, &unsigned(json!({"alg": "EdDSA", "kid": seed.to_string()}), changes))
}

struct Known;

impl Users for Known {
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        ["alice", ODD_NAME]
            .contains(&user)
            .then(|| ScramCredential::from_password(hash, b"secret", b"saltsalt", 4097))
    }

    fn delegation_token(&self, id: &str) -> Option<TokenCredential> {
        let left_ms: i64 = id.strip_prefix("left-")?.parse().ok()?;
        Some(TokenCredential::new(Principal::user("owner"), "hmac".into(), NOW_MS + left_ms))
    }

    fn decoy_key(&self) -> Secret {
        "key".into()
    }

    fn decoy_model(&self, _: ScramHash) -> Option<ScramCredential> {
        Some(ScramCredential::new(b"saltsalt".to_vec(), Secret::default(), Secret::default(), 4097))
    }
}

fn log_in(server: &Server, credentials: &Credentials) -> Result<Session, Refusal> {
    let mut client = ClientLogin::new(credentials, [1; 32]);
    let mut login = server.begin(client.mechanism().name(), [2; 32]).unwrap();
    let mut answer = Vec::new();
    loop {
        let message = client.step(&answer).map_or("\x01".into(), Option::unwrap);
        match server.step(&mut login, message.expose(), &Known, NOW_MS)? {
            Step::Challenge(challenge) => answer = challenge,
            Step::Done(last, session) => {
                assert_eq!(client.step(&last), Ok(None));
                return Ok(session);
            }
        }
    }
}

fn with_password(mechanism: Mechanism, user: &str, password: &str) -> Result<Session, Refusal> {
    log_in(&server(&[]), &Credentials::password(mechanism, user, password.into()).unwrap())
}

fn with_token(server: &Server, token: &str) -> Result<Session, Refusal> {
    log_in(server, &Credentials::bearer(token.into(), &[("pool".into(), "a=b".into())]).unwrap())
}

fn first_step(mechanism: Mechanism, message: &str) -> (ServerLogin, Result<Step, Refusal>) {
    let server = server(&[]);
    let mut login = server.begin(mechanism.name(), [2; 32]).unwrap();
    let step = server.step(&mut login, message.as_bytes(), &Known, NOW_MS);
    (login, step)
}

fn challenged(user: &str) -> (ServerLogin, String) {
    let (login, Ok(Step::Challenge(challenge))) = first_step(SCRAM, &format!("n,,n={user},r=mine"))
    else {
        panic!("no challenge for {user}")
    };
    (login, String::from_utf8(challenge).unwrap())
}

fn session_of(user: &str, mechanism: Mechanism) -> Session {
    let basis = match mechanism {
        Mechanism::Scram(hash) => Basis::Password(hash, Box::new(Known.scram(hash, user).unwrap())),
        Mechanism::Plain | Mechanism::OAuthBearer => Basis::Settings,
    };
    Session { basis, ..Session::of(user, mechanism) }
}

#[test]
fn only_the_right_password_logs_in() {
    for mechanism in [Mechanism::Plain, SCRAM, Mechanism::Scram(ScramHash::Sha512)] {
        assert_eq!(with_password(mechanism, "alice", "secret"), Ok(session_of("alice", mechanism)));
        assert_eq!(
            with_password(mechanism, "alice", "Secret"),
            Err(Refusal::wrong_password("alice"))
        );
        assert_eq!(with_password(mechanism, "bob", "secret"), Err(Refusal::unknown_user()));
    }
    assert_eq!(with_password(SCRAM, ODD_NAME, "secret"), Ok(session_of(ODD_NAME, SCRAM)));
}

/// A test cannot measure the time. It shows that the comparison covers every byte and the length.
#[test]
fn cve_2021_38153_a_part_of_a_password_is_as_wrong_as_any() {
    for password in ["s", "secre", "secreT", "secret!"] {
        assert_eq!(
            with_password(Mechanism::Plain, "alice", password),
            Err(Refusal::wrong_password("alice"))
        );
    }
}

#[test]
fn cve_2017_12610_a_client_cannot_act_as_another_user() {
    for (acts_as, is_allowed) in [("alice", true), ("admin", false)] {
        let bearer = format!("n,a={acts_as},\x01auth=Bearer {}\x01\x01", token(1, json!({})));
        assert_eq!(
            matches!(first_step(Mechanism::OAuthBearer, &bearer).1, Ok(Step::Done(..))),
            is_allowed
        );
        assert_eq!(
            first_step(Mechanism::Plain, &format!("{acts_as}\0alice\0secret")).1.is_ok(),
            is_allowed
        );
        assert_eq!(first_step(SCRAM, &format!("n,a={acts_as},n=alice,r=x")).1.is_ok(), is_allowed);
    }
}

#[test]
fn cve_2024_56128_a_valid_proof_needs_the_whole_nonce() {
    let hash = ScramHash::Sha256;
    let client_key = hash.client_key(hash.salted_password(b"secret", b"saltsalt", 4097).expose());
    for (form, is_accepted) in [
        ("c=biws,r=NONCE", true),
        // librdkafka before 2.6.1.
        ("c=biws,r=mineNONCE", true),
        ("c=biws,r=xNONCE", false),
        ("c=biws,r=NONCEx", false),
        ("c=biws,r=mine", false),
        ("c=eSws,r=NONCE", false),
    ] {
        let (mut login, challenge) = challenged("alice");
        let last = form.replace("NONCE", &challenge.split(',').next().unwrap()[2..]);
        let signed = format!("n=alice,r=mine,{challenge},{last}");
        let signature = hash.hmac(hash.digest(client_key.expose()).expose(), signed.as_bytes());
        let proof =
            BASE64_STANDARD.encode(scram::xor(client_key.expose(), signature.expose()).expose());
        let mut send =
            || server(&[]).step(&mut login, format!("{last},p={proof}").as_bytes(), &Known, NOW_MS);
        assert_eq!(send().is_ok(), is_accepted, "{form}");
        assert!(send().is_err(), "a login has one try");
    }
}

#[test]
fn an_unknown_user_gets_a_stable_and_realistic_challenge() {
    let [known, unknown, again, other] =
        ["alice", "bob", "bob", "carol"].map(|user| challenged(user).1);
    assert_eq!(unknown, again);
    assert_ne!(unknown, other);
    assert_eq!(unknown.len(), known.len());
    assert!(unknown.ends_with(",i=4097"));
}

#[test]
fn a_delegation_token_logs_its_owner_in_until_it_expires() {
    let with = |id: &str, password: &str, is_token: bool| {
        let line =
            format!("{PLAIN_MODULE} username={id} password='{password}' tokenauth={is_token};");
        log_in(
            &server(&[]),
            &Credentials::from_jaas(SCRAM, &jaas::parse_line(&line).unwrap()).unwrap(),
        )
    };
    let hmac = &*BASE64_STANDARD.encode("hmac");
    let session = Session {
        by_delegation_token: true,
        expires_ms: Some(NOW_MS + 1),
        basis: Basis::DelegationToken { id: "left-1".to_owned(), ends_ms: NOW_MS + 1 },
        ..Session::of("owner", SCRAM)
    };
    assert_eq!(with("left-1", hmac, true), Ok(session));
    for (id, password, is_token) in [
        ("left-0", hmac, true),
        ("left-1", "x", true),
        ("left-1", hmac, false),
        ("alice", "secret", true),
    ] {
        assert!(with(id, password, is_token).is_err(), "{id} {password} {is_token}");
    }
}

#[test]
fn a_session_ends_with_its_token_or_at_the_limit() {
    let server = server(&[
        ("connections.max.reauth.ms", "1"),
        ("oauthbearer.connections.max.reauth.ms", "90000"),
    ]);
    for (left_s, lifetime_ms) in [(60, 60_000), (600, 90_000), (-29, 1_000)] {
        let session =
            with_token(&server, &token(1, json!({"exp": NOW_S + left_s, "aud": ["web", "kafka"]})))
                .unwrap();
        assert_eq!(
            (session.principal.as_str(), session.expires_ms),
            ("User:alice", Some(NOW_MS + lifetime_ms))
        );
    }
}

#[test]
fn cve_2026_33557_a_token_needs_the_signature_of_a_listed_public_key() {
    let text = |header| unsigned(header, json!({}));
    let by_public_key = |kid: &str| {
        let text = text(json!({"alg": "HS256", "kid": kid}));
        let signature = ScramHash::Sha256.hmac(key(1).public_key().as_ref(), text.as_bytes());
        format!("{text}.{}", BASE64_URL.encode(signature.expose()))
    };
    let usual = text(json!({"alg": "EdDSA", "kid": "1"}));
    let as_admin = unsigned(json!({"alg": "EdDSA", "kid": "1"}), json!({"sub": "admin"}));
    let server = server(&[]);
    assert!(
        with_token(&server, &signed(1, &text(json!({"alg": "EdDSA"})))).is_ok(),
        "the key's id is optional"
    );
    for forged in [
        text(json!({"alg": "none"})) + ".",
        by_public_key("1"),
        by_public_key("shared"),
        format!("{usual}."),
        signed(2, &usual),
        signed(1, &usual).replace(&usual, &as_admin),
        signed(1, &text(json!({"alg": "RS256", "kid": "1"}))),
        signed(1, &text(json!({"alg": "EdDSA", "crit": ["x"]}))),
    ] {
        assert!(with_token(&server, &forged).is_err(), "{forged}");
    }
}

#[test]
fn cve_2026_110952_and_110985_a_signed_token_needs_the_expected_claims() {
    let wrong = [
        (json!({"iss": "them"}), "another issuer"),
        (json!({"aud": ["web"]}), "another audience"),
        (json!({"aud": []}), "another audience"),
        (json!({"exp": NOW_S - 30}), "has expired"),
        (json!({"nbf": NOW_S + 31}), "not valid yet"),
        (json!({"exp": "never"}), "lacks"),
        (json!({"sub": " "}), "lacks"),
    ];
    let missing = ["iss", "aud", "sub", "iat", "exp"].map(|claim| (json!({claim: null}), "lacks"));
    for (changes, reason) in wrong.into_iter().chain(missing) {
        let refusal = with_token(&server(&[]), &token(1, changes)).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_claim_is_unchecked_only_if_it_is_waived_and_not_expected() {
    for (claim, name, other) in [("iss", "issuer", "aud"), ("aud", "audience", "iss")] {
        let waiver = format!("sasl.oauthbearer.allow.unverified.{name}");
        let expected = format!("sasl.oauthbearer.expected.{name}");
        assert!(settings(&[(&waiver, "false"), (&expected, "")]).is_err());
        let waived = server(&[(&waiver, "true"), (&expected, "")]);
        assert!(waived.settings().warnings().iter().any(|it| it.contains(&expected)));
        let foreign = token(1, json!({claim: "them"}));
        assert!(with_token(&waived, &foreign).is_ok());
        assert!(with_token(&waived, &token(1, json!({claim: null}))).is_ok());
        assert!(with_token(&waived, &token(1, json!({other: "them"}))).is_err());
        assert!(with_token(&server(&[(&waiver, "true")]), &foreign).is_err());
    }
}

#[test]
fn new_keys_replace_the_old_ones_unless_they_are_damaged() {
    let server = server(&[]);
    let accepted = || [1, 2].map(|seed| with_token(&server, &token(seed, json!({}))).is_ok());
    assert!(!server.misses_a_key());
    assert!(server.set_keys(b"<html>").is_err() && server.set_keys(b"{}").is_err());
    assert_eq!(accepted(), [true, false]);
    assert!(server.misses_a_key());
    server.set_keys(key_set(2).as_bytes()).unwrap();
    assert_eq!(accepted(), [false, true]);
}

#[test]
fn cve_2025_27819_foreign_classes_are_refused_by_name() {
    let jndi = "com.sun.security.auth.module.JndiLoginModule";
    for change in [
        ("plain.sasl.jaas.config", &*format!("{PLAIN_MODULE}; {jndi} required;")),
        ("plain.sasl.server.callback.handler.class", jndi),
        ("sasl.login.class", jndi),
        ("sasl.oauthbearer.jwt.validator.class", jndi),
    ] {
        assert!(settings(&[change]).unwrap_err().to_string().contains(jndi), "{change:?}");
    }
    let own =
        "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler";
    assert!(settings(&[("oauthbearer.sasl.server.callback.handler.class", own)]).is_ok());
}

#[test]
fn a_refusal_names_the_setting() {
    for (name, value) in [
        ("sasl.enabled.mechanisms", ""),
        ("sasl.enabled.mechanisms", "PLAIN,GSSAPI"),
        ("sasl.oauthbearer.jwks.endpoint.url", ""),
        ("sasl.oauthbearer.jwks.endpoint.url", "/keys"),
        ("sasl.oauthbearer.expected.issuer", " "),
        ("sasl.oauthbearer.expected.audience", ","),
        ("connections.max.reauth.ms", "soon"),
        ("plain.sasl.jaas.config", PLAIN_MODULE),
    ] {
        assert!(settings(&[(name, value)]).unwrap_err().to_string().contains(name), "{name}");
    }
    let plain = |name: &str| (name == "sasl.enabled.mechanisms").then(|| "PLAIN".to_owned());
    let refusal =
        |file: &[jaas::Module]| ServerSettings::parse(&plain, file).unwrap_err().to_string();
    assert!(refusal(&[]).contains("KafkaServer"));
    assert!(
        refusal(&jaas::parse_line(&format!("{PLAIN_MODULE} user_a='${{a}}';")).unwrap())
            .contains("system property")
    );
}

#[test]
fn cve_2026_33558_debug_shows_no_password() {
    let credentials = Credentials::password(Mechanism::Plain, "alice", "hunter2".into()).unwrap();
    let server =
        server(&[("plain.sasl.jaas.config", &format!("{PLAIN_MODULE} user_alice=hunter2;"))]);
    let shown = format!("{server:?} {:?}", ClientLogin::new(&credentials, [0; 32]));
    assert!(!shown.contains("hunter2") && !shown.contains("104, 117, 110"), "{shown}");
}

#[test]
fn malformed_first_messages_are_refused() {
    let long = format!("n,,n=a,r={}", "x".repeat(8 << 10));
    let plain = ["", "alice\0secret", "\0alice\0secret\0", "\0nobody\0"]
        .map(|message| (Mechanism::Plain, message));
    let scram = [
        "n,,n=,r=x",
        "n,,n=a=b,r=x",
        "n,,n=a,r=",
        "n,,m=x,n=a,r=x",
        "p=tls-unique,,n=a,r=x",
        &long,
    ];
    for (mechanism, message) in plain.into_iter().chain(scram.map(|message| (SCRAM, message))) {
        assert_eq!(
            first_step(mechanism, message).1.unwrap_err(),
            Refusal::malformed(),
            "{message}"
        );
    }
}

proptest! {
    #[test]
    fn random_messages_never_authenticate(
        first in "(n,,|n,a=)?(n=|,r=|=2C|\\x01auth=Bearer |e30|[aé=,.\\x00\\x01]){0,9}",
        second in "(c=biws|,r=|,p=|AAAA|[é=,\\x01]){0,6}",
    ) {
        let server = server(&[]);
        for mechanism in server.settings().mechanisms() {
            let mut login = server.begin(mechanism.name(), [0; 32]).unwrap();
            for message in [&first, &second] {
                let step = server.step(&mut login, message.as_bytes(), &Known, NOW_MS);
                prop_assert!(!matches!(step, Ok(Step::Done(..))));
            }
        }
    }
}

/// The users after a change: every name has these passwords, and every token has this expiry.
#[derive(Default)]
struct Changed {
    passwords: Vec<(ScramHash, &'static str)>,
    token_ends_ms: Option<i64>,
}

impl Users for Changed {
    fn scram(&self, hash: ScramHash, _: &str) -> Option<ScramCredential> {
        let (_, password) = self.passwords.iter().find(|(own, _)| *own == hash)?;
        Some(ScramCredential::from_password(hash, password.as_bytes(), b"saltsalt", 4097))
    }

    fn delegation_token(&self, _: &str) -> Option<TokenCredential> {
        Some(TokenCredential::new(Principal::user("owner"), "hmac".into(), self.token_ends_ms?))
    }

    fn decoy_key(&self) -> Secret {
        Secret::default()
    }
}

#[test]
fn a_session_ends_five_minutes_after_its_password_and_at_once_with_its_user() {
    let server = server(&[]);
    let with = |password| Changed { passwords: vec![password], ..Changed::default() };
    let mut unchanged = session_of("alice", SCRAM);
    assert_eq!(server.review(&mut unchanged, &Known, i64::MAX), Ok(()));
    assert!(!unchanged.is_due(i64::MAX));
    for users in [with((ScramHash::Sha256, "new")), with((ScramHash::Sha512, "secret"))] {
        let session = &mut unchanged.clone();
        for now_ms in [NOW_MS, NOW_MS + 299_999] {
            assert_eq!(server.review(session, &users, now_ms), Ok(()));
            assert!(!session.is_due(now_ms));
        }
        let deleted = server.review(&mut session.clone(), &Changed::default(), NOW_MS);
        assert_eq!(deleted, Err(SessionEnd::UserDeleted));
        assert!(session.is_due(NOW_MS + 300_000));
        let late = server.review(session, &users, NOW_MS + 300_000);
        assert_eq!(late, Err(SessionEnd::PasswordChanged));
    }
    let deleted = server.review(&mut unchanged, &Changed::default(), NOW_MS);
    assert_eq!(deleted, Err(SessionEnd::UserDeleted));
    let plain = &mut session_of("alice", Mechanism::Plain);
    assert_eq!(server.review(plain, &Changed::default(), i64::MAX), Ok(()));
}

#[test]
fn only_the_nodes_own_user_and_password_outlast_a_change() {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    for (own, expected) in [
        ("username=alice password=secret", Ok(())),
        ("username=alice password=other", Err(SessionEnd::UserDeleted)),
        ("username=node password=secret", Err(SessionEnd::UserDeleted)),
    ] {
        let server = server(&[("scram-sha-256.sasl.jaas.config", &format!("{module} {own};"))]);
        let session = &mut session_of("alice", SCRAM);
        assert_eq!(server.review(session, &Changed::default(), NOW_MS), expected, "{own}");
    }
}

#[test]
fn a_session_ends_with_its_token_and_follows_a_renewal() {
    let server = server(&[("connections.max.reauth.ms", "1")]);
    let until = |ends_ms| Changed { token_ends_ms: Some(ends_ms), ..Changed::default() };
    let basis = Basis::DelegationToken { id: "id".to_owned(), ends_ms: NOW_MS };
    let session = &mut Session { basis, ..Session::of("owner", SCRAM) };
    assert_eq!(server.review(session, &until(NOW_MS + 9), NOW_MS), Ok(()));
    assert!(!session.is_due(NOW_MS + 8) && session.is_due(NOW_MS + 9));
    for users in [until(NOW_MS), Changed::default()] {
        assert_eq!(server.review(session, &users, NOW_MS), Err(SessionEnd::DelegationTokenEnded));
    }

    // The limit of the session closes no idle connection, because its client logs in again before the next request.
    let session = &mut with_token(&server, &token(1, json!({"exp": NOW_S + 60}))).unwrap();
    assert_eq!(server.review(session, &Known, NOW_MS + 59_999), Ok(()));
    assert!(session.is_due(NOW_MS + 60_000));
    let late = server.review(session, &Known, NOW_MS + 60_000);
    assert_eq!(late, Err(SessionEnd::BearerTokenExpired));
}
