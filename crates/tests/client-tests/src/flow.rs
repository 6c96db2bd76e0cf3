//! Records that flow from a producer to members of groups while somebody does his worst to the
//! cluster.

use crate::Cluster;
use headwater_client::Disposition;
use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerHandle, GroupProtocol, OffsetReset, RebalanceListener,
    TopicPartition,
};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_producer::{Delivery, Producer, ProducerConfig, Record};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Partitions of the topic.
pub const PARTITIONS: i32 = 3;
/// Records between two pauses of the producer.
const BURST: i64 = 5;
const PAUSE: Duration = Duration::from_millis(2);

/// Writes records to a new topic for as long as `disturb` runs, and reads them in a group of each
/// protocol.
///
/// In the end each record has come to lie where the producer was told, once and in order: the value of
/// each is the offset that it must have. And each member has seen all of them in order; only those go
/// back, to what was committed, whose partitions were taken away meanwhile.
pub async fn flow(cluster: &mut Cluster, topic: &str, disturb: impl AsyncFnOnce(&mut Cluster)) {
    cluster.create_topic(topic, PARTITIONS).await;
    let bootstrap = cluster.bootstrap();
    let (end, ends) = watch::channel(None);
    let readers = [GroupProtocol::Consumer, GroupProtocol::Classic].map(|protocol| {
        let name = format!("{topic}-{protocol:?}");
        let config = ConsumerConfig::new(&bootstrap).unwrap().group(name).group_protocol(protocol);
        tokio::spawn(read(config, topic.to_owned(), ends.clone()))
    });
    let (stop, stops) = watch::channel(false);
    let writer: JoinHandle<i64> = tokio::spawn(write(bootstrap, topic.to_owned(), stops));
    disturb(cluster).await;
    stop.send_replace(true);
    let each = soon(writer).await.unwrap();
    assert!(each > 0);
    end.send_replace(Some(each));
    for reader in readers {
        soon(reader).await.unwrap();
    }
}

/// Writes until it is stopped; gives how many records each partition has.
async fn write(bootstrap: String, topic: String, stop: watch::Receiver<bool>) -> i64 {
    let config =
        ProducerConfig { linger: Duration::from_millis(1), ..ProducerConfig::new(bootstrap) };
    let producer = Producer::new(config).unwrap();
    let mut deliveries: Vec<(i64, Delivery)> = Vec::new();
    let mut each = 0;
    while !*stop.borrow() || each == 0 {
        for _ in 0..BURST {
            for partition in 0..PARTITIONS {
                let value = each.to_string();
                let record = Record::to(&topic).partition(partition).value(&value);
                deliveries.push((each, producer.send(record).await.unwrap()));
            }
            each += 1;
        }
        tokio::time::sleep(PAUSE).await;
    }
    producer.close(PATIENCE).await.unwrap();
    for (expected, delivery) in deliveries {
        assert_eq!(delivery.await.unwrap().offset.unwrap().0, expected);
    }
    each
}

/// Partitions that have come since somebody looked.
#[derive(Clone, Default)]
struct Come(Arc<Mutex<BTreeSet<TopicPartition>>>);

impl RebalanceListener for Come {
    fn assigned(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        self.0.lock().unwrap().extend(partitions.iter().cloned());
    }
}

/// Reads until each partition was seen to its end, once that is known.
async fn read(config: ConsumerConfig, topic: String, end: watch::Receiver<Option<i64>>) {
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    let come = Come::default();
    consumer.on_rebalance(come.clone());
    consumer.subscribe([&*topic]).unwrap();
    let mut next: BTreeMap<i32, i64> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    let is_done = |next: &BTreeMap<i32, i64>| {
        end.borrow().is_some_and(|end| next.values().all(|next| *next == end))
    };
    let mut ends = end.clone();
    while !is_done(&next) {
        let batch = tokio::select! {
            batch = consumer.poll_batch() => batch,
            changed = ends.changed() => {
                changed.unwrap();
                continue;
            }
        };
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) if error.disposition() == Disposition::Retriable => continue,
            Err(error) => panic!("{error}"),
        };
        for record in batch {
            let next = next.get_mut(&record.partition()).unwrap();
            let value: i64 = std::str::from_utf8(record.value().unwrap()).unwrap().parse().unwrap();
            assert_eq!(record.offset(), value, "it was written twice, or not in order");
            if come.0.lock().unwrap().remove(record.source()) {
                assert!(value <= *next, "{value} came after {next}: something was left out");
                *next = value;
            }
            assert_eq!(value, *next, "partition {}", record.partition());
            *next += 1;
        }
    }
    consumer.close().await.unwrap();
}
