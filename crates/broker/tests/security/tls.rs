//! Tests producing, consuming and malformed input on TLS listeners.

use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::internal::http::Call;
use headwater_consumer::{Consumer, StartAt};
use headwater_producer::{Producer, Record};
use headwater_security::tls::{Sources, client_config};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub type Stream = tokio_rustls::client::TlsStream<TcpStream>;

pub const METRICS: (&str, &str) = ("metrics.listener", "127.0.0.1:0");
pub const PATIENCE: std::time::Duration = std::time::Duration::from_secs(120);
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0, 0];

pub async fn connect<'a>(
    broker: &TestBroker,
    settings: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Stream {
    let settings = std::collections::BTreeMap::from_iter(settings);
    let lookup = &|name: &str| settings.get(name).map(ToString::to_string);
    let config = client_config(Sources {
        lookup,
        read: &|path| std::fs::read(path),
        system_roots: &Vec::new,
    });
    let connector = TlsConnector::from(config.expect("good settings"));
    connector
        .connect("localhost".try_into().expect("a name"), send_plain(broker, &[]).await)
        .await
        .expect("a handshake")
}

async fn send_plain(broker: &TestBroker, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(broker.bootstrap()).await.expect("the broker listens");
    stream.write_all(bytes).await.expect("sent");
    stream
}

pub async fn round_trip(stream: &mut Stream) -> std::io::Result<()> {
    stream.write_all(&API_VERSIONS).await?;
    read_response(stream).await
}

async fn read_response(stream: &mut Stream) -> std::io::Result<()> {
    stream.flush().await?;
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    assert_eq!(frame[..6], [0, 0, 0, 7, 0, 0]);
    Ok(())
}

async fn until_closed(mut stream: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut bytes))
        .await
        .expect("the broker closes");
    bytes
}

pub async fn metric(broker: &TestBroker, name: &str) -> f64 {
    let url = format!("http://{}/metrics", broker.metrics_address().expect("a port"));
    let page = Call { timeout: PATIENCE, ..Call::get(&url) }.send().await.expect("an answer").body;
    let line = str::from_utf8(&page).expect("text").lines().find(|line| line.starts_with(name));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect("the metric")
}

#[tokio::test]
async fn records_of_all_sizes_are_sent_over_tls_from_memory_and_from_files() {
    let values = [0, 1, 16_384, 65_500, 131_072, 900_000]
        .map(|size| (0..size).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
    for (security, protocol) in [
        (TestSecurity::new().mutual_tls(), "TLSv1.3"),
        (TestSecurity::new().tls().user("alice", "a \" b"), "TLSv1.2"),
    ] {
        let mut broker = TestBroker::start_with(security.settings().chain([
            ("ssl.enabled.protocols", protocol),
            // Use a small send buffer, so that large responses fill the socket and exercise partial TLS writes.
            ("socket.send.buffer.bytes", "32768"),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:alice"),
        ]));
        let mut properties = security.client_properties("alice");
        properties.push(("bootstrap.servers".into(), broker.bootstrap().into()));
        let producer = Producer::from_properties(properties.clone()).unwrap();
        for value in &values {
            drop(producer.send(Record::to("t").value(value)).await.unwrap());
        }
        producer.close(PATIENCE).await.unwrap();
        for _ in 0..2 {
            let mut consumer = Consumer::from_properties(properties.clone()).unwrap();
            consumer.assign([(("t", 0), StartAt::Earliest)]);
            for value in &values {
                assert!(
                    consumer.poll_one().await.unwrap().value() == Some(value),
                    "{} bytes",
                    value.len()
                );
            }
            drop(consumer);
            broker.restart();
        }
    }
}

#[tokio::test]
async fn requests_buffered_in_the_tls_session_are_answered() {
    let security = TestSecurity::new().tls();
    let broker = TestBroker::start_with(security.settings());
    let mut stream = connect(&broker, security.settings()).await;
    for padding in [16_370, 65_521, 65_522, 65_523, 300_000] {
        stream.get_mut().1.refresh_traffic_keys().unwrap();
        let length = (10 + padding as u32).to_be_bytes();
        stream
            .write_all(
                &[&length, &API_VERSIONS[4..], &vec![0; padding], &API_VERSIONS.repeat(20)]
                    .concat(),
            )
            .await
            .unwrap();
        for _ in 0..21 {
            read_response(&mut stream).await.unwrap();
        }
    }
    stream.shutdown().await.unwrap();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "the broker says goodbye too");
}

#[tokio::test]
async fn connections_with_bad_input_are_closed_and_counted_while_others_keep_working() {
    const ALERT: u8 = 21;
    let security = TestSecurity::new().mutual_tls();
    let broker = TestBroker::start_with(security.settings().chain([METRICS]));
    let mut good = connect(&broker, security.settings()).await;
    drop(send_plain(&broker, &[]).await);
    for bytes in [&API_VERSIONS[..], b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\xff\xff"] {
        assert_eq!(until_closed(send_plain(&broker, bytes).await).await[0], ALERT);
    }
    let mut nameless =
        connect(&broker, security.settings().filter(|(name, _)| !name.contains("keystore"))).await;
    assert_eq!(until_closed(&mut nameless).await, b"");
    // Wait for the socket to close, because the broker counts the failure only after it has sent the TLS alert.
    until_closed(nameless.into_inner().0).await;

    let mut huge = connect(&broker, security.settings()).await;
    huge.write_i32(i32::MAX).await.unwrap();
    assert_eq!(until_closed(huge).await, b"");

    let mut broken = connect(&broker, security.settings()).await;
    round_trip(&mut broken).await.unwrap();
    broken.get_mut().0.write_all(b"\x17\x03\x03\0\x14twenty bytes of junk").await.unwrap();
    until_closed(broken.into_inner().0).await;

    round_trip(&mut good).await.unwrap();
    assert_eq!(metric(&broker, "headwater_network_refused_connections_total").await, 6.0);
}

#[tokio::test]
async fn unfinished_handshakes_block_no_other_client_and_time_out() {
    const HALF: &[u8] = b"\x16\x03\x01\x02\0\x01";
    let security = TestSecurity::new().tls();
    let mut broker = TestBroker::start_with(security.settings().chain([METRICS]));
    let mut halves = Vec::new();
    for _ in 0..40 {
        halves.push(send_plain(&broker, HALF).await);
    }
    round_trip(&mut connect(&broker, security.settings()).await).await.unwrap();
    let mut leaving = send_plain(&broker, HALF).await;
    leaving.shutdown().await.unwrap();
    until_closed(leaving).await;
    let refused = metric(&broker, "headwater_network_refused_connections_total").await;
    assert_eq!(refused, 0.0, "a peer that leaves is not refused");
    broker.set("connections.max.idle.ms", "500");
    broker.restart();
    assert_eq!(until_closed(send_plain(&broker, HALF).await).await, b"");
    assert_eq!(metric(&broker, "headwater_network_refused_connections_total").await, 1.0);
}

#[tokio::test]
async fn a_certificate_that_no_rule_maps_gets_no_response() {
    let security = TestSecurity::new().mutual_tls();
    let broker = TestBroker::start_with(
        security.settings().chain([("ssl.principal.mapping.rules", "RULE:CN=alice/alice/")]),
    );
    assert!(round_trip(&mut connect(&broker, security.settings()).await).await.is_err());
}
