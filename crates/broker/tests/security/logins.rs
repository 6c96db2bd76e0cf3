//! Tests which input a SASL listener accepts before authentication, when it ends a login, and that an unusable OAuth
//! key set fails startup.

use headwater_broker::testing::TestBroker;
use headwater_broker::{Broker, BrokerOptions};
use headwater_client::AdminClient;
use headwater_metadata::config::ServerConfig;
use headwater_security::sasl::{ClientLogin, Credentials, Mechanism, ScramHash};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The socket read timeout. It allows for a busy machine, but is shorter than the broker's timeout for an incomplete
/// frame, so that a test cannot pass just because that timeout closed the connection.
const PATIENCE: Duration = Duration::from_secs(25);

const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=alice password=secret user_alice=secret;";

const SETTINGS: [(&str, &str); 5] = [
    ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("listener.name.plaintext.plain.sasl.jaas.config", USERS),
];

/// SaslHandshake v0 and ListGroups v0 requests, with correlation id 7.
const HANDSHAKE: &[u8] = b"\0\x11\0\0\0\0\0\x07\0\0\0\x05PLAIN";
const LIST_GROUPS: &[u8] = b"\0\x10\0\0\0\0\0\x07\0\0";

/// Sends all frames in a single write.
fn send(mut stream: &TcpStream, frames: &[&[u8]]) {
    let framed =
        frames.iter().flat_map(|frame| [&(frame.len() as u32).to_be_bytes(), *frame].concat());
    stream.write_all(&framed.collect::<Vec<u8>>()).expect("sent");
}

fn connect(broker: &TestBroker) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("the broker listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// Reads one response frame. Returns `None` if the broker has closed the connection.
fn receive(mut stream: &TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    if let Err(error) = stream.read_exact(&mut length) {
        assert!(
            matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset),
            "{error}"
        );
        return None;
    }
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("the whole frame");
    Some(frame)
}

#[test]
fn a_request_pipelined_after_a_raw_sasl_token_is_answered_only_if_the_login_succeeds() {
    let broker = TestBroker::start_with(SETTINGS);
    for (message, is_right) in [(b"\0alice\0secret", true), (b"\0alice\0guess!", false)] {
        let stream = connect(&broker);
        send(&stream, &[HANDSHAKE, message, LIST_GROUPS]);
        assert_eq!(
            receive(&stream).expect("the mechanisms"),
            b"\0\0\0\x07\0\0\0\0\0\x01\0\x05PLAIN"
        );
        assert_eq!(receive(&stream), is_right.then(Vec::new));
        assert_eq!(receive(&stream).is_some(), is_right);
    }
}

/// This test also covers CVE-2026-111108 and CVE-2026-111115.
#[test]
fn cve_2022_34917_only_a_client_that_has_logged_in_may_claim_memory() {
    let broker = TestBroker::start_with(SETTINGS);
    for claimed in [i32::MAX, 1 << 20, 1 << 16, -1] {
        let mut stream = connect(&broker);
        stream.write_all(&claimed.to_be_bytes()).expect("sent");
        assert_eq!(receive(&stream), None, "{claimed}");
    }
    let stream = connect(&broker);
    send(&stream, &[b"\0\x12\0\x03\0\0\0\x07\0\0\x01\0\xff\xff\xff\xff\x07"]);
    assert_eq!(receive(&stream), None, "a tagged field of ApiVersions claims 2 GB");

    let stream = connect(&broker);
    send(&stream, &[HANDSHAKE, b"\0alice\0secret"]);
    assert_eq!(receive(&stream).and(receive(&stream)), Some(Vec::new()));
    send(&stream, &[&[LIST_GROUPS, &vec![0; 1 << 20]].concat()]);
    assert!(receive(&stream).is_some());
}

/// Opens a connection on which `user` has logged in by SCRAM.
fn logged_in(broker: &TestBroker, user: &str) -> TcpStream {
    let stream = connect(broker);
    send(&stream, &[b"\0\x11\0\0\0\0\0\x07\0\0\0\x0dSCRAM-SHA-256"]);
    receive(&stream).expect("the mechanisms");
    let mechanism = Mechanism::Scram(ScramHash::Sha256);
    let credentials = Credentials::password(mechanism, user, "secret".into()).expect("valid");
    let (mut login, mut answer) = (ClientLogin::new(&credentials, [1; 32]), Vec::new());
    while let Some(message) = login.step(&answer).expect("a sound answer") {
        send(&stream, &[message.expose()]);
        answer = receive(&stream).expect("an answer");
    }
    stream
}

/// A Fetch v4 request for one byte of partition 0 of `t`.
fn fetch(wait_ms: i32) -> Vec<u8> {
    let (header, one, most) = (b"\0\x01\0\x04\0\0\0\x07\0\0", b"\0\0\0\x01", b"\0\x10\0\0");
    let limits = [&[0xff; 4][..], &wait_ms.to_be_bytes(), one, most, &[0]].concat();
    [&header[..], &limits, one, b"\0\x01t", one, &[0; 12], most].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_or_an_old_password_loses_idle_and_waiting_connections() {
    let own = "org.apache.kafka.common.security.scram.ScramLoginModule required username=node password=secret;";
    let broker = TestBroker::start_with(SETTINGS.into_iter().chain([
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.plaintext.scram-sha-256.sasl.jaas.config", own),
    ]));
    let client = |mechanism: &str, user: &str| {
        let settings = [
            ("bootstrap.servers", broker.bootstrap()),
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", mechanism),
            ("sasl.username", user),
            ("sasl.password", "secret"),
        ];
        AdminClient::from_properties(settings).expect("valid")
    };
    let (admin, hash) = (client("PLAIN", "alice"), ScramHash::Sha256);
    broker.create_topic("t", 1);
    for user in ["bob", "carol", "dave", "node"] {
        admin.set_scram_password(user, hash, "secret", 4096).await.expect("set");
    }
    let [idle, waiting, changed, unchanged, node] =
        ["bob", "bob", "carol", "dave", "node"].map(|user| logged_in(&broker, user));
    let is_served = |stream: &TcpStream| {
        send(stream, &[LIST_GROUPS]);
        receive(stream).is_some()
    };
    send(&waiting, &[&fetch(0), &fetch(i32::MAX)]);
    receive(&waiting).expect("an empty response");
    for user in ["carol", "node"] {
        admin.set_scram_password(user, hash, "new", 4096).await.expect("set");
    }
    let bob = client("SCRAM-SHA-256", "bob");
    bob.delete_scram_password("bob", hash).await.expect("a user who deletes itself is answered");
    assert_eq!([receive(&idle), receive(&waiting)], [None, None]);
    assert!(is_served(&changed));

    // Each step lets a worker that is late notice the change.
    changed.set_read_timeout(Some(Duration::from_secs(1))).expect("a timeout");
    let has_closed = (0..25).any(|_| {
        broker.advance(Duration::from_secs(300));
        matches!((&changed).read(&mut [0]), Ok(0))
    });
    assert!(has_closed && is_served(&unchanged) && is_served(&node));
}

#[tokio::test]
async fn an_unusable_key_set_fails_startup() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("jwks");
    let url = format!("file:{}", file.display());
    for (content, problem) in [
        (None, "No such file"),
        (Some("<html>"), "not JSON"),
        (Some(r#"{"keys":[]}"#), "no signing key"),
    ] {
        if let Some(content) = content {
            std::fs::write(&file, content).expect("written");
        }
        let config = SETTINGS
            .iter()
            .fold(ServerConfig::embedded(), |config, (name, value)| config.set(name, value));
        let config = config
            .set("log.dirs", &dir.path().join("data").to_string_lossy())
            .set("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")
            .set("sasl.oauthbearer.jwks.endpoint.url", &url)
            .set("sasl.oauthbearer.expected.issuer", "us")
            .set("sasl.oauthbearer.expected.audience", "kafka");
        let started = Broker::start(BrokerOptions::from(config.build().expect("settings"))).await;
        let error = started.map(drop).expect_err("a refusal").to_string();
        assert!(error.contains(&url) && error.contains(problem), "{error}");
    }
}
