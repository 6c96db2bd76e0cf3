//! Silent connections, and the statistics of each broker.

use super::{DESCRIBE, SECOND, broker, client, config, described};
use crate::fake::{MemoryTransport, Reply, handler};
use headwater_client::internal::BrokerMeter;
use headwater_client::{BrokerId, Client, Destination, MetadataRequestFor};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::describe_cluster::DescribeClusterRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::Instant;

/// Opens two connections, silences the first `silent` of them, and lets a request on the first one time out. Returns
/// the client of the second one.
async fn after_a_timeout(silent: usize) -> (Client, MemoryTransport) {
    let first_working = Arc::new(AtomicUsize::new(0));
    let (limit, working) = (Arc::clone(&first_working), broker(DESCRIBE, |it| described(it, "c")));
    let node = handler(move |received| match received.connection < limit.load(Ordering::Relaxed) {
        true => Reply::Silence,
        false => working(received),
    });
    let brokers = MemoryTransport::default().with("one:1", node);
    let first = Client::with_transport(
        config(&["one:1"]).request_timeout(30 * SECOND),
        Box::new(brokers.clone()),
    );
    let second = first.with_own_connections();
    for client in [&first, &second] {
        client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    }
    first_working.store(silent, Ordering::Relaxed);
    first.refresh(&MetadataRequestFor::NoTopics).await.unwrap_err();
    (second, brokers)
}

#[tokio::test(start_paused = true)]
async fn connections_that_go_silent_together_do_not_time_out_one_after_another() {
    let (client, _) = after_a_timeout(2).await;
    let started = Instant::now();
    while client.refresh(&MetadataRequestFor::NoTopics).await.is_err() {}
    assert!(started.elapsed() < 6 * SECOND, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_timeout_leaves_healthy_connections_open() {
    let (client, brokers) = after_a_timeout(1).await;
    for _ in 0..600 {
        tokio::time::advance(SECOND / 10).await;
    }
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert_eq!(brokers.opened("one:1"), 2);
}

#[tokio::test(start_paused = true)]
async fn each_broker_has_its_own_statistics() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")))
        .with("two:2", broker(DESCRIBE, |_| Reply::Close));
    let client = client(&brokers, &["down:3", "one:1"]);
    for id in [1, 1, 2] {
        let outcome = client
            .call(&Destination::Broker(BrokerId(id)), &DescribeClusterRequest::default())
            .await;
        assert_eq!(outcome.is_ok(), id == 1);
    }
    let metrics = BrokerMeter::of(&client).metrics("test");
    // The values are those of the bootstrap addresses, of broker 1 and of broker 2.
    let values =
        |name| Vec::from_iter(metrics.iter().filter(|it| it.name == name).map(|it| it.value));
    assert_eq!(values("broker-request-total"), [1.0, 2.0, 1.0]);
    assert_eq!(values("broker-response-total"), [1.0, 2.0, 0.0]);
    assert_eq!(values("broker-request-error-total"), [0.0, 0.0, 1.0]);
    assert_eq!(values("broker-connection-error-total"), [1.0, 0.0, 1.0]);
    assert_eq!(values("broker-connection-count"), [1.0, 1.0, 0.0]);
    assert!(values("broker-incoming-byte-total").iter().all(|&bytes| bytes > 0.0));
}

#[tokio::test(start_paused = true)]
async fn calls_that_time_out_on_silent_brokers_reach_the_bootstrap_server() {
    let working = broker(DESCRIBE, |received| described(received, "c"));
    let seed = handler(move |received| match (received.connection, received.api) {
        (0, ApiKey::DescribeCluster) => Reply::Close,
        _ => working(received),
    });
    let brokers = MemoryTransport::default()
        .with("seed:9", seed)
        .with("one:1", handler(|_| Reply::Silence))
        .with("two:2", handler(|_| Reply::Silence));
    let client = client(&brokers, &["seed:9"]);
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    let request = DescribeClusterRequest::default();
    let mut outcomes = Vec::new();
    for _ in 0..4 {
        let call = tokio::time::timeout(2 * SECOND, client.call(&Destination::AnyBroker, &request));
        outcomes.push(call.await.ok().map(|response| response.is_ok()));
    }
    assert_eq!(outcomes, [Some(false), None, None, Some(true)]);
}
