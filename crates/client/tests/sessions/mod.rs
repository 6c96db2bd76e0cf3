//! Tests the timing of a connection's SASL authentication and of its throttling delays.

use super::*;
use headwater_client::{OAuthToken, Security};
use headwater_protocol::messages::sasl_authenticate::SaslAuthenticateResponse;
use headwater_protocol::messages::sasl_handshake::SaslHandshakeResponse;
use std::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

const APIS: &[ApiKey] = &[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::DescribeCluster];

async fn describe(connection: &Connection) -> Result<DescribeClusterResponse, CallError> {
    connection.call(&DescribeClusterRequest::default(), 0, SECOND).await
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_one_reauthentication_even_if_its_caller_is_dropped() {
    let seen = Arc::new(Mutex::new(String::new()));
    let noted = Arc::clone(&seen);
    let answer = move |received: &ReceivedRequest| {
        let mut seen = noted.lock().unwrap();
        // Reject the third SaslAuthenticate request with SASL_AUTHENTICATION_FAILED (58).
        let error_code = if seen.matches('A').count() == 2 { 58 } else { 0 };
        let session = SaslAuthenticateResponse {
            error_code,
            session_lifetime_ms: 100_000,
            ..Default::default()
        };
        let (letter, reply) = match received.api {
            ApiKey::SaslHandshake => ('H', received.respond(&SaslHandshakeResponse::default())),
            ApiKey::SaslAuthenticate => ('A', received.respond(&session)),
            _ => ('.', described(received, "id")),
        };
        seen.push(letter);
        reply
    };
    let security = Security::default()
        .over(MemoryTransport::default().with("one:1", broker(APIS, answer)))
        .with_tokens(|| async {
            sleep(2 * SECOND).await;
            Ok(OAuthToken::new("token", Duration::ZERO))
        });
    // Allow only one request in flight. This tests that reauthentication completes while a waiting caller holds the
    // only slot.
    let config = ConnectionConfig { in_flight_max: 1, ..Default::default() };
    let connection =
        Connection::open(&security, &address("one:1"), None, config, SECOND).await.unwrap();
    sleep(84 * SECOND).await;
    describe(&connection).await.unwrap();
    sleep(2 * SECOND).await;
    assert!(timeout(SECOND, describe(&connection)).await.is_err());
    tokio::try_join!(describe(&connection), describe(&connection)).unwrap();
    sleep(300 * SECOND).await;
    assert_eq!(*seen.lock().unwrap(), "HA.HA..");
    assert!(describe(&connection).await.unwrap_err().is_authentication());
    assert!(connection.is_closed());
}

#[tokio::test(start_paused = true)]
async fn losing_the_broker_during_login_is_retriable() {
    for reply in [|_: &ReceivedRequest| Reply::Close, |_: &ReceivedRequest| Reply::Silence] {
        let security: Security = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b".parse().unwrap();
        let security = security.over(MemoryTransport::default().with("one:1", broker(APIS, reply)));
        let opened =
            Connection::open(&security, &address("one:1"), None, Default::default(), SECOND).await;
        assert_eq!(opened.unwrap_err().disposition(), Disposition::Retriable);
    }
}

#[tokio::test(start_paused = true)]
async fn the_throttle_time_of_any_response_delays_the_next_request() {
    let throttling = |received: &ReceivedRequest| {
        received.respond(&DescribeClusterResponse { throttle_time_ms: 3_000, ..Default::default() })
    };
    let brokers = MemoryTransport::default().with("one:1", broker(APIS, throttling));
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let began = Instant::now();
    describe(&connection).await.unwrap();
    describe(&connection).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 3);
}
