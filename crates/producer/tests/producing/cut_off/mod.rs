//! Tests clients against a cluster in which broker 1 is cut off from the other nodes, but not from the clients. That
//! broker still claims to be leader, controller and coordinator, and fails each request that needs another node. The
//! brokers are fakes, and the clock is paused.

#[path = "../../../../client/tests/fake/mod.rs"]
mod fake;

use fake::{MemoryTransport, ReceivedRequest, Reply, api_versions, handler};
use headwater_client::admin::{CreateTopics, NewTopic};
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
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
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

/// Holds the first connection to the host `broker` until it gets an error, or the host that takes the connection.
struct Held(MemoryTransport, Mutex<Option<oneshot::Receiver<Outcome>>>);

type Outcome = io::Result<&'static str>;

impl Transport for Held {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        let outcome = self.1.lock().take_if(|_| address.host == "broker");
        Box::pin(async move {
            let mut address = address.clone();
            if let Some(outcome) = outcome {
                address.host = outcome.await.map_err(io::Error::other)??.into();
            }
            self.0.connect(&address, timeout).await
        })
    }
}

/// The sizes of the Produce requests that have arrived.
type Sizes = Arc<Mutex<Vec<usize>>>;

fn held_producer(config: ProducerConfig) -> (Producer, oneshot::Sender<Outcome>, Sizes) {
    let sizes = Sizes::default();
    let received_sizes = Arc::clone(&sizes);
    let broker = handler(move |received| {
        if received.api == ApiKey::Produce {
            received_sizes.lock().push(received.body.len());
        }
        answer(1, received, 0)
    });
    let brokers =
        MemoryTransport::default().with("broker:1", broker.clone()).with("alias:1", broker);
    let brokers = brokers.with("closing:1", handler(|_| Reply::Close));
    let (connection, outcome) = oneshot::channel();
    let transport = Box::new(Held(brokers, Mutex::new(Some(outcome))));
    (Producer::with_transport(config, transport).unwrap(), connection, sizes)
}

#[tokio::test(start_paused = true)]
async fn a_record_that_expires_while_its_connection_opens_is_not_sent() {
    let config = ProducerConfig::new("alias:1")
        .request_timeout(Duration::from_secs(2))
        .delivery_timeout(Duration::from_secs(5));
    let (producer, connection, sizes) = held_producer(config);
    let write = async || producer.send(Record::to("t").value("v")).await.unwrap().await;
    write().await.unwrap_err();
    connection.send(Ok("broker")).unwrap();
    write().await.unwrap();
    assert_eq!(sizes.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_queued_request_does_not_overtake_one_whose_connection_has_failed() {
    keeps_order_after(Err(io::ErrorKind::ConnectionRefused.into())).await;
    keeps_order_after(Ok("closing")).await;
}

async fn keeps_order_after(outcome: Outcome) {
    let mut config = ProducerConfig::new("alias:1").linger(Duration::ZERO);
    (config.idempotence, config.batch_bytes) = (false, 1);
    let (producer, connection, sizes) = held_producer(config);
    let mut deliveries = Vec::new();
    for value in ["a", "bb", "ccc"] {
        deliveries.push(producer.send(Record::to("t").value(value)).await.unwrap());
    }
    connection.send(outcome).unwrap();
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    let sizes = sizes.lock();
    assert!(sizes.len() == 3 && sizes.is_sorted(), "{sizes:?}");
}
