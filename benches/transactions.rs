//! The cost of many transactional ids for a single broker that runs elsewhere, this project's or Apache Kafka. It needs the
//! topic `bench`, and `transaction.version` 2.
//!
//! ```text
//! cargo bench -p headwater-benches --bench transactions -- HOST:PORT PID busy [IDS]
//! cargo bench -p headwater-benches --bench transactions -- HOST:PORT PID delay
//! cargo bench -p headwater-benches --bench transactions -- HOST:PORT PID idle     # a million ids, and then,
//! cargo bench -p headwater-benches --bench transactions -- HOST:PORT PID loaded   # in a new process
//! ```

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::print_stdout)]
#![allow(clippy::disallowed_methods, reason = "producers commit at a pace")]

mod remote;

use headwater_client::Connection;
use headwater_protocol::Request;
use headwater_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_protocol::wire::{Records, Str};
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};
use remote::{Broker, PATIENCE};
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, LocalSet, spawn_local};
use tokio::time::{interval_at, sleep};

const IDLE_IDS: usize = 1_000_000;
const IDLE_CONNECTIONS: usize = 200;
const DELAY_COMMITS: usize = 2_000;
const SECOND: Duration = Duration::from_secs(1);

fn main() {
    let Some((broker, what, rest)) = remote::parse_arguments() else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let find = FindCoordinatorRequest { key: "any".into(), key_type: 1, ..Default::default() };
        ask(&broker.connect().await, &find, 3, |answer| answer.error_code).await;
        match what.as_str() {
            "busy" => busy(&broker, rest.first().map_or(10_000, |ids| ids.parse().unwrap())).await,
            "idle" => idle(&broker).await,
            "delay" => delay(&broker).await,
            "loaded" => loaded(&broker).await,
            other => println!("nothing is called {other}"),
        }
    });
}

/// Each id has a connection of its own, and commits one record a second.
async fn busy(broker: &Broker, ids: u32) {
    let (done, mut producers) = (Rc::new(Cell::new(0_u64)), Vec::new());
    for number in 0..ids {
        let (connection, id) = (broker.connect().await, Str::from(format!("busy-{number}")));
        producers.push((init(&connection, &id).await, connection, id));
    }
    for (number, (mut producer, connection, id)) in (0..).zip(producers) {
        let done = Rc::clone(&done);
        let mut tick = interval_at((Instant::now() + SECOND * number / ids).into(), SECOND);
        spawn_local(async move {
            loop {
                tick.tick().await;
                producer = commit(&connection, &id, producer).await;
                done.set(done.get() + 1);
            }
        });
    }
    sleep(SECOND * 10).await;
    let (before, span) = (done.get(), SECOND * 20);
    let cores = broker.cores_during(span).await;
    let rate = (done.get() - before) as f64 / span.as_secs_f64();
    println!(
        "{ids} ids, {rate:.0} commits/s: {:.0} % of a core, {:.0} us a commit",
        cores * 100.0,
        cores / rate * 1e6
    );
}

/// How much later a `read_committed` reader gets a record than a `read_uncommitted` one. Each transaction has one record.
async fn delay(broker: &Broker) {
    let (connection, id) = (broker.connect().await, Str::from_static("delay"));
    let readers = [broker.connect().await, broker.connect().await];
    let mut producer = init(&connection, &id).await;
    let mut offset = fetch(&readers[0], 0, 0).await.0;
    let mut delays = Vec::new();
    for _ in 0..DELAY_COMMITS {
        let commits = async {
            // The fetches wait in the broker by then.
            sleep(Duration::from_millis(5)).await;
            commit(&connection, &id, producer).await
        };
        let (next, uncommitted, committed) =
            tokio::join!(commits, fetch(&readers[0], 0, offset), fetch(&readers[1], 1, offset));
        delays.push(committed.1.saturating_duration_since(uncommitted.1));
        (producer, offset) = (next, committed.0);
    }
    delays.sort();
    let [p50, p99] = [50, 99].map(|percent| delays[DELAY_COMMITS * percent / 100]);
    println!("read_committed is behind by {p50:.2?} (p50) and {p99:.2?} (p99)");
}

/// Waits for the records at an offset. Returns the high watermark, and when they came.
async fn fetch(connection: &Connection, isolation_level: i8, fetch_offset: i64) -> (i64, Instant) {
    let partitions =
        vec![FetchPartition { fetch_offset, partition_max_bytes: 1_000, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "bench".into(), partitions, ..Default::default() }];
    let request = FetchRequest {
        isolation_level,
        max_wait_ms: 5_000,
        min_bytes: 1,
        topics,
        ..Default::default()
    };
    let answer =
        ask(connection, &request, 12, |answer| answer.responses[0].partitions[0].error_code).await;
    (answer.responses[0].partitions[0].high_watermark, Instant::now())
}

async fn idle(broker: &Broker) {
    let (before, mut tasks) = (resident_bytes(broker), JoinSet::new());
    for first in 0..IDLE_CONNECTIONS {
        let connection = broker.connect().await;
        tasks.spawn_local(async move {
            for number in (first..IDLE_IDS).step_by(IDLE_CONNECTIONS) {
                init(&connection, &idle_id(number)).await;
            }
        });
    }
    tasks.join_all().await;
    println!(
        "{} bytes of memory for each id",
        resident_bytes(broker).saturating_sub(before) / IDLE_IDS
    );
}

/// Waits for so many ids that each partition of the coordinators has one.
async fn loaded(broker: &Broker) {
    let (connection, began) = (broker.connect().await, Instant::now());
    for number in 0..1_000 {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![idle_id(number)],
            ..Default::default()
        };
        ask(&connection, &request, 0, |answer| answer.transaction_states[0].error_code).await;
    }
    let each = resident_bytes(broker) / IDLE_IDS;
    println!(
        "loaded after {:.2?}; CPU since its start {:.2?}; {each} bytes for each id",
        began.elapsed(),
        broker.cpu()
    );
}

fn idle_id(number: usize) -> Str {
    format!("idle-producer-{number:06}").into()
}

fn resident_bytes(broker: &Broker) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid)).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
}

/// Repeats a request while its error is retriable.
async fn ask<R: Request>(
    connection: &Connection,
    request: &R,
    version: i16,
    error: impl Fn(&R::Response) -> i16,
) -> R::Response {
    loop {
        let answer = connection.call(request, version, PATIENCE).await.unwrap();
        match ErrorCode::from_code(error(&answer)).unwrap() {
            ErrorCode::None => return answer,
            code => assert!(code.is_retriable(), "{code:?}"),
        }
        sleep(Duration::from_millis(5)).await;
    }
}

async fn init(connection: &Connection, id: &Str) -> (i64, i16) {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let answer = ask(connection, &request, 4, |answer| answer.error_code).await;
    (answer.producer_id, answer.producer_epoch)
}

/// Commits one record, and returns the id and epoch of the next transaction.
async fn commit(
    connection: &Connection,
    id: &Str,
    (producer_id, producer_epoch): (i64, i16),
) -> (i64, i16) {
    let stamp = ProducerStamp {
        id: ProducerId(producer_id),
        epoch: ProducerEpoch(producer_epoch),
        base_sequence: 0,
    };
    let mut batch = BatchBuilder::new(BatchOptions {
        producer: Some(stamp),
        transactional: true,
        ..Default::default()
    });
    let timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    batch.push(NewRecord { value: Some(&[b'x'; 100]), timestamp, ..Default::default() }).unwrap();
    let records = Some(Records::in_memory(batch.finish().unwrap().into_bytes()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let produce = ProduceRequest {
        transactional_id: Some(id.clone()),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: "bench".into(),
            partition_data,
            ..Default::default()
        }],
        ..Default::default()
    };
    ask(connection, &produce, 12, |answer| answer.responses[0].partition_responses[0].error_code)
        .await;
    let end = EndTxnRequest {
        transactional_id: id.clone(),
        producer_id,
        producer_epoch,
        committed: true,
        ..Default::default()
    };
    let answer = ask(connection, &end, 5, |answer| answer.error_code).await;
    (answer.producer_id, answer.producer_epoch)
}
