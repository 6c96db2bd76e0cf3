//! Tests SASL authentication: the required order of requests, login sessions, and SCRAM users.

use crate::admin::{code, text};
use crate::support::Broker;
use headwater_node::{Connection, ConnectionId, SaslListener};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use headwater_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use headwater_security::jaas;
use headwater_security::sasl::{
    ClientLogin, Credentials, Mechanism, ScramHash, Server, ServerSettings, SessionEnd,
};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);
pub const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const FAILED: Result<i64, ErrorCode> = Err(ErrorCode::SaslAuthenticationFailed);

pub fn connection(broker: &mut Broker) -> &mut Connection {
    broker.worker.connection(ConnectionId(0)).expect("connected")
}

/// Replaces the test broker's default connection with a new one to a SASL listener.
pub fn reconnect(broker: &mut Broker, session_max_ms: u64) -> Arc<SaslListener> {
    let lookup = |name: &str| match name {
        "sasl.enabled.mechanisms" => Some("PLAIN,SCRAM-SHA-256".to_owned()),
        "connections.max.reauth.ms" => Some(session_max_ms.to_string()),
        _ => None,
    };
    let users =
        jaas::parse_line(&format!("{MODULE} user_alice=secret user_bob=secret;")).expect("a line");
    let listener = Arc::new(SaslListener::new(Server::new(
        ServerSettings::parse(&lookup, &users).expect("settings"),
    )));
    *connection(broker) = Connection::new(crate::support::anonymous(ConnectionId(0)));
    connection(broker).require_login(Arc::clone(&listener), [7; 32]);
    listener
}

fn handshake(broker: &mut Broker, mechanism: Mechanism) -> ErrorCode {
    code(broker.request(1, &SaslHandshakeRequest { mechanism: text(mechanism.name()) }).error_code)
}

fn message(bytes: &[u8]) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: bytes.to_vec().into(), ..Default::default() }
}

/// Logs in, and returns the session's lifetime in ms. Asserts that a rejection is delayed, has the standard message,
/// and closes the connection.
pub fn log_in(broker: &mut Broker, credentials: &Credentials) -> Result<i64, ErrorCode> {
    assert_eq!(handshake(broker, credentials.mechanism()), ErrorCode::None);
    let mut client = ClientLogin::new(credentials, [1; 32]);
    let (mut answer, mut lifetime_ms) = (Vec::new(), 0);
    while let Some(next) = client.step(&answer).expect("a sound answer") {
        broker.send(2, &message(next.expose()));
        let Some(response) = broker.response::<SaslAuthenticateRequest>(2) else {
            broker.advance_time(99);
            assert!(broker.response::<SaslAuthenticateRequest>(2).is_none());
            broker.advance_time(1);
            let response = broker.response::<SaslAuthenticateRequest>(2).expect("the refusal");
            assert_eq!(response.error_message, Some(credentials.mechanism().failure_text().into()));
            assert!(connection(broker).is_closing());
            return Err(code(response.error_code));
        };
        assert_eq!(response.error_code, 0);
        (answer, lifetime_ms) = (response.auth_bytes.to_vec(), response.session_lifetime_ms);
    }
    Ok(lifetime_ms)
}

fn user(mechanism: Mechanism, name: &str) -> Credentials {
    Credentials::password(mechanism, name, "secret".into()).expect("credentials")
}

fn is_served(broker: &mut Broker) -> bool {
    let sent = broker.try_send(12, &MetadataRequest::default());
    assert_eq!(broker.response::<MetadataRequest>(12).is_some(), sent.is_ok());
    sent.is_ok()
}

/// Reviews the logins as the shell does after a change of the users. Returns why the connection must close.
pub fn review(broker: &mut Broker) -> Option<SessionEnd> {
    let ended = broker.worker.review_logins(&broker.node, broker.now);
    let end = connection(broker).session_end();
    assert_eq!(ended.len(), usize::from(end.is_some()));
    end
}

/// The same for the shell's periodic check, after `ms` have passed.
pub fn expire_after(broker: &mut Broker, ms: u64) -> Option<SessionEnd> {
    broker.advance_time(ms);
    broker.worker.expire_logins(&broker.node, broker.now);
    connection(broker).session_end()
}

fn upsertion(name: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    let salted_password =
        ScramHash::Sha256.salted_password(b"secret", b"salt", 4096).expose().to_vec().into();
    ScramCredentialUpsertion {
        name: text(name),
        mechanism,
        iterations,
        salt: "salt".into(),
        salted_password,
        ..Default::default()
    }
}

/// Sends AlterUserScramCredentials, and returns the error codes ordered by user name.
fn alter(
    broker: &mut Broker,
    deleted: &[&str],
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let deletions = deleted.iter().map(|name| ScramCredentialDeletion {
        name: text(name),
        mechanism: 1,
        ..Default::default()
    });
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        upsertions,
        ..Default::default()
    };
    broker.request(0, &request).results.iter().map(|result| result.error_code).collect()
}

#[test]
fn no_other_api_is_answered_before_the_login() {
    let mut broker = Broker::start();
    let request = ApiVersionsRequest {
        client_software_name: "headwater".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    for api in broker.request(3, &request).api_keys {
        for (has_shaken_hands, allowed) in [
            (false, &[ApiKey::ApiVersions, ApiKey::SaslHandshake][..]),
            (true, &[ApiKey::SaslAuthenticate]),
        ] {
            if allowed.iter().any(|key| key.code() == api.api_key) {
                continue;
            }
            reconnect(&mut broker, 0);
            if has_shaken_hands {
                handshake(&mut broker, Mechanism::Plain);
            }
            assert!(broker.try_send_raw(api.api_key, api.max_version, &[0]).is_err());
            assert!(connection(&mut broker).pop_ready().is_none());
            assert!(
                connection(&mut broker)
                    .login_failure()
                    .expect("a reason")
                    .contains("before the SASL login")
            );
        }
    }
    reconnect(&mut broker, 0);
    let answered =
        (0..9).take_while(|_| broker.try_send(0, &ApiVersionsRequest::default()).is_ok());
    assert_eq!(answered.count(), 4);
}

#[test]
fn sasl_requests_are_illegal_without_a_sasl_listener_and_after_the_login() {
    let check = |broker: &mut Broker, principal: &str| {
        assert_eq!(handshake(broker, Mechanism::Plain), ErrorCode::IllegalSaslState);
        assert_eq!(
            code(broker.request(0, &message(b"\0bob\0secret")).error_code),
            ErrorCode::IllegalSaslState
        );
        assert!(is_served(broker));
        assert_eq!(&*connection(broker).context.principal, principal);
    };
    let mut broker = Broker::start();
    check(&mut broker, "User:ANONYMOUS");
    reconnect(&mut broker, 0);
    assert_eq!(log_in(&mut broker, &user(Mechanism::Plain, "alice")), Ok(0));
    check(&mut broker, "User:alice");
}

#[test]
fn an_unknown_mechanism_gets_the_list_and_no_second_try() {
    let mut broker = Broker::start();
    reconnect(&mut broker, 0);
    for mechanism in ["GSSAPI", "PLAIN"] {
        broker.send(1, &SaslHandshakeRequest { mechanism: text(mechanism) });
    }
    broker.advance_time(100);
    let response = broker.response::<SaslHandshakeRequest>(1).expect("the refusal");
    assert_eq!(code(response.error_code), ErrorCode::UnsupportedSaslMechanism);
    assert_eq!(response.mechanisms, ["PLAIN", "SCRAM-SHA-256"].map(text));
    assert!(connection(&mut broker).is_closing() && connection(&mut broker).pop_ready().is_none());
}

#[test]
fn a_session_ends_unless_the_client_renews_it() {
    let (mut broker, alice) = (Broker::start(), user(Mechanism::Plain, "alice"));
    let listener = reconnect(&mut broker, 5_000);
    assert_eq!(log_in(&mut broker, &alice), Ok(5_000));
    broker.advance_time(60_000);
    assert_eq!(log_in(&mut broker, &alice), Ok(5_000), "an idle client renews late");
    broker.advance_time(999);
    assert_eq!(
        handshake(&mut broker, Mechanism::Plain),
        ErrorCode::IllegalSaslState,
        "once a second"
    );
    broker.advance_time(4_001);
    assert!(is_served(&mut broker));
    broker.advance_time(1);
    assert!(!is_served(&mut broker));
    assert_eq!(
        [&listener.logins, &listener.reauthentications, &listener.expired]
            .map(|count| count.load(Relaxed)),
        [1; 3]
    );
}

#[test]
fn reauthentication_cannot_change_the_principal_or_the_mechanism() {
    let mut broker = Broker::start();
    assert_eq!(alter(&mut broker, &[], vec![upsertion("alice", 1, 4096)]), [0]);
    for other in [user(Mechanism::Plain, "bob"), user(SCRAM, "alice")] {
        let listener = reconnect(&mut broker, 5_000);
        assert_eq!(log_in(&mut broker, &user(Mechanism::Plain, "alice")), Ok(5_000));
        assert_eq!(log_in(&mut broker, &other), FAILED);
        assert_eq!(listener.failed_reauthentications.load(Relaxed), 1);
    }
}

#[test]
fn a_scram_user_logs_in_until_it_is_deleted() {
    let mut broker = Broker::start();
    assert_eq!(alter(&mut broker, &[], vec![upsertion("carol", 1, 4096)]), [0]);
    reconnect(&mut broker, 0);
    assert_eq!(
        log_in(
            &mut broker,
            &Credentials::password(SCRAM, "carol", "wrong".into()).expect("credentials")
        ),
        FAILED
    );
    reconnect(&mut broker, 0);
    assert_eq!(log_in(&mut broker, &user(SCRAM, "carol")), Ok(0));
    assert_eq!(review(&mut broker), None);
    assert_eq!(alter(&mut broker, &["carol"], Vec::new()), [0]);
    assert_eq!(review(&mut broker), Some(SessionEnd::UserDeleted));
    assert!(!connection(&mut broker).has_room());
    reconnect(&mut broker, 0);
    assert_eq!(log_in(&mut broker, &user(SCRAM, "carol")), FAILED);
}

#[test]
fn an_old_password_ends_unless_the_client_logs_in_with_the_new_one() {
    for (logs_in_again, expected) in [(false, Some(SessionEnd::PasswordChanged)), (true, None)] {
        let broker = &mut Broker::start();
        assert_eq!(alter(broker, &[], vec![upsertion("carol", 1, 4096)]), [0]);
        reconnect(broker, 3_600_000);
        assert_eq!(log_in(broker, &user(SCRAM, "carol")), Ok(3_600_000));
        let salted = ScramHash::Sha256.salted_password(b"new", b"salt", 4096);
        let salted_password = salted.expose().to_vec().into();
        let change = ScramCredentialUpsertion { salted_password, ..upsertion("carol", 1, 4096) };
        assert_eq!(alter(broker, &[], vec![change]), [0]);
        assert_eq!(review(broker), None);
        assert_eq!(expire_after(broker, 299_000), None);
        assert!(is_served(broker));
        if logs_in_again {
            let new = Credentials::password(SCRAM, "carol", "new".into()).expect("credentials");
            assert_eq!(log_in(broker, &new), Ok(3_600_000));
        }
        assert_eq!(expire_after(broker, 1_000), expected);
        assert_eq!(connection(broker).has_room(), logs_in_again);
    }
}

#[test]
fn a_bad_change_of_one_user_leaves_the_others_alone() {
    let mut broker = Broker::start();
    let asked = [
        ("", 1, 4096),
        ("a", 1, 4096),
        ("c", 3, 4096),
        ("d", 1, 4095),
        ("e", 1, 16385),
        ("f", 2, 16384),
    ];
    let upsertions =
        asked.map(|(name, mechanism, iterations)| upsertion(name, mechanism, iterations));
    assert_eq!(alter(&mut broker, &["a", "b"], upsertions.to_vec()), [93, 92, 91, 33, 93, 93, 0]);
    let described = broker.request(0, &DescribeUserScramCredentialsRequest::default()).results;
    let infos = described.iter().flat_map(|one| {
        one.credential_infos.iter().map(|info| (&*one.user, info.mechanism, info.iterations))
    });
    assert_eq!(infos.collect::<Vec<_>>(), [("f", 2, 16384)]);
}
