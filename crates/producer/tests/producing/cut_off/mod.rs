//! Tests clients against a cluster in which broker 1 is cut off from the other nodes, but not from the clients. That
//! broker still claims to be leader, controller and coordinator, and fails each request that needs another node. The
//! brokers are fakes, and the clock is paused.

#[path = "../../../../client/tests/fake/mod.rs"]
mod fake;

use fake::{MemoryTransport, ReceivedRequest, Reply, api_versions, handler};
use headwater_client::core::admin::{CreateTopics, NewTopic};
use headwater_client::{
    Address, AdminClient, Client, ClientConfig, ConnectFuture, Transport, parse_bootstrap,
};
use headwater_producer::{
    Producer, ProducerConfig, Record, TransactionalConfig, TransactionalProducer,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::create_topics::{CreatableTopicResult, CreateTopicsResponse};
use headwater_protocol::messages::find_coordinator::{Coordinator, FindCoordinatorResponse};
use headwater_protocol::messages::init_producer_id::InitProducerIdResponse;
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::produce::{
    PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Two bootstrap addresses for broker 1: its advertised name and an alias.
const BOOTSTRAPS: [&str; 2] = ["broker:1", "alias:1"];

const APIS: &[ApiKey] = &[
    ApiKey::Metadata,
    ApiKey::Produce,
    ApiKey::InitProducerId,
    ApiKey::FindCoordinator,
    ApiKey::CreateTopics,
];

/// Builds a fake cluster in which the isolated broker 1 responds to `api` with the error `code`, or does not respond if
/// `code` is `None`.
fn cluster(api: ApiKey, code: Option<ErrorCode>) -> Box<MemoryTransport> {
    let cut_off = handler(move |received| match code {
        _ if received.api != api => answer(1, received, 0),
        Some(code) => answer(1, received, code.code()),
        None => Reply::Silence,
    });
    let brokers =
        MemoryTransport::default().with("broker:1", cut_off.clone()).with("alias:1", cut_off);
    Box::new(brokers.with("broker:2", handler(|received| answer(2, received, 0))))
}

/// Builds the response of broker `id`. The id also serves as the broker's port, its leader epoch, and the offset of
/// each record that it accepts.
fn answer(id: i32, received: &ReceivedRequest, error_code: i16) -> Reply {
    match received.api {
        ApiKey::Metadata => {
            let broker = |id| MetadataResponseBroker {
                node_id: id,
                host: "broker".into(),
                port: id,
                ..Default::default()
            };
            let partitions = vec![MetadataResponsePartition {
                leader_id: id,
                leader_epoch: id,
                ..Default::default()
            }];
            let name = Some("t".into());
            received.respond(&MetadataResponse {
                brokers: vec![broker(1), broker(2)],
                controller_id: id,
                topics: vec![MetadataResponseTopic { name, partitions, ..Default::default() }],
                ..Default::default()
            })
        }
        ApiKey::Produce => {
            let base_offset = id.into();
            let one = PartitionProduceResponse { error_code, base_offset, ..Default::default() };
            let responses = vec![TopicProduceResponse {
                name: "t".into(),
                partition_responses: vec![one],
                ..Default::default()
            }];
            received.respond(&ProduceResponse { responses, ..Default::default() })
        }
        ApiKey::InitProducerId => received.respond(&InitProducerIdResponse {
            error_code,
            producer_id: 7,
            ..Default::default()
        }),
        ApiKey::FindCoordinator => {
            let coordinators = vec![Coordinator { node_id: id, ..Default::default() }];
            received.respond(&FindCoordinatorResponse { coordinators, ..Default::default() })
        }
        ApiKey::CreateTopics => {
            let topic = CreatableTopicResult { name: "t".into(), error_code, ..Default::default() };
            received.respond(&CreateTopicsResponse { topics: vec![topic], ..Default::default() })
        }
        _ => api_versions(received, APIS),
    }
}

/// Produces one record and returns its offset. Asserts that this takes little more than one request timeout, at worst.
async fn write(bootstrap: &str, brokers: Box<MemoryTransport>) -> i64 {
    let (config, began) = (ProducerConfig::new(bootstrap), Instant::now());
    let patience = config.request_timeout + Duration::from_secs(5);
    let producer = Producer::with_transport(config, brokers).unwrap();
    let written = producer.send(Record::to("t").value(b"v")).await.unwrap().await.unwrap();
    assert!(began.elapsed() < patience, "it took {:?} of the paused clock", began.elapsed());
    written.offset.unwrap().0
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_gets_its_id_from_another_broker() {
    for bootstrap in BOOTSTRAPS {
        for code in [Some(ErrorCode::CoordinatorLoadInProgress), None] {
            write(bootstrap, cluster(ApiKey::InitProducerId, code)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_producer_finds_the_new_leader() {
    for bootstrap in BOOTSTRAPS {
        for code in [Some(ErrorCode::RequestTimedOut), Some(ErrorCode::NotEnoughReplicas), None] {
            let offset = write(bootstrap, cluster(ApiKey::Produce, code)).await;
            assert_eq!(offset, 2, "{bootstrap} {code:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transactional_producer_finds_the_new_coordinator() {
    for bootstrap in BOOTSTRAPS {
        for code in [Some(ErrorCode::CoordinatorNotAvailable), None] {
            let config = TransactionalConfig::new(ProducerConfig::new(bootstrap), "id");
            let brokers = cluster(ApiKey::InitProducerId, code);
            TransactionalProducer::with_transport(config, brokers).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_admin_client_reaches_the_controller_through_another_broker() {
    for bootstrap in BOOTSTRAPS {
        for code in [Some(ErrorCode::RequestTimedOut), None] {
            let config = ClientConfig::new(parse_bootstrap(bootstrap).unwrap());
            let admin = AdminClient::on(Client::with_transport(
                config,
                cluster(ApiKey::CreateTopics, code),
            ));
            let create = async || {
                let topics = [("t".to_owned(), NewTopic::default())].into();
                let created =
                    admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
                created.into_values().next().unwrap().map(drop).map_err(|error| error.error_code())
            };
            // The client does not retry CreateTopics after REQUEST_TIMED_OUT, so the first call returns that error. A
            // second call succeeds.
            assert_eq!(create().await, code.map_or(Ok(()), |code| Err(Some(code))));
            assert_eq!(create().await, Ok(()));
        }
    }
}

/// Opens the connections to the host `broker` only after eight seconds.
struct Slow(MemoryTransport);

impl Transport for Slow {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            if address.host == "broker" {
                tokio::time::sleep(Duration::from_secs(8)).await;
            }
            self.0.connect(address, timeout).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_expires_while_its_connection_opens_is_not_sent() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let broker = handler(move |received| {
        counter.fetch_add(usize::from(received.api == ApiKey::Produce), Ordering::Relaxed);
        answer(1, received, 0)
    });
    let brokers =
        MemoryTransport::default().with("broker:1", broker.clone()).with("alias:1", broker);
    let config = ProducerConfig::new("alias:1")
        .request_timeout(Duration::from_secs(2))
        .delivery_timeout(Duration::from_secs(5));
    let producer = Producer::with_transport(config, Box::new(Slow(brokers))).unwrap();
    let write = async || producer.send(Record::to("t").value("v")).await.unwrap().await;
    write().await.unwrap_err();
    write().await.unwrap();
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

/// Refuses the first connection to the host `broker` after a second.
struct Refusing(MemoryTransport, AtomicBool);

impl Transport for Refusing {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            if address.host == "broker" && !self.1.swap(true, Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_secs(1)).await;
                return Err(std::io::ErrorKind::ConnectionRefused.into());
            }
            self.0.connect(address, timeout).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_request_does_not_overtake_one_whose_connection_has_failed() {
    let sizes = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let received_sizes = Arc::clone(&sizes);
    let broker = handler(move |received| {
        if received.api == ApiKey::Produce {
            received_sizes.lock().push(received.body.len());
        }
        answer(1, received, 0)
    });
    let brokers =
        MemoryTransport::default().with("broker:1", broker.clone()).with("alias:1", broker);
    let mut config = ProducerConfig::new("alias:1");
    (config.idempotence, config.batch_bytes) = (false, 1);
    let transport = Box::new(Refusing(brokers, AtomicBool::new(false)));
    let producer = Producer::with_transport(config, transport).unwrap();
    let mut deliveries = Vec::new();
    for value in ["a", "bb", "ccc"] {
        deliveries.push(producer.send(Record::to("t").value(value)).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    let sizes = sizes.lock();
    assert!(sizes.len() == 3 && sizes.is_sorted(), "{sizes:?}");
}
