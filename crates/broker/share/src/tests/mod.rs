//! The crate's tests, and their common helpers.

mod model;
mod partition;
mod sessions;
mod states;

use crate::{
    DeliveryState, LogBatch, ShareKey, ShareStates, StateBatch, StateClusterView, StateEvent,
    StateNotification, StateOp, StateResult,
};
use headwater_coordinator::{Loader, LogRecord, Output, Replies, Shard};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_types::{
    EndOffset, ErrorCode, Now, Offset, PartitionIndex, Ticket, TopicId, TopicPartition, Uuid,
    WorkerId,
};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

fn topic_partition(topic: u8, partition: i32) -> TopicPartition {
    TopicPartition { topic: Uuid([topic; 16]), partition: PartitionIndex(partition) }
}

fn key(topic: u8, partition: i32) -> ShareKey {
    ShareKey { group: "g".into(), partition: topic_partition(topic, partition) }
}

fn stored(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateBatch {
    StateBatch { first: Offset(first), last: Offset(last), state, delivery_count }
}

const fn data(first: i64, last: i64) -> LogBatch {
    LogBatch { first: Offset(first), last: Offset(last), is_skipped: false }
}

const fn skipped(first: i64, last: i64) -> LogBatch {
    LogBatch { first: Offset(first), last: Offset(last), is_skipped: true }
}

/// A fake view of the cluster's topics, in which topic 9 is not known yet.
#[derive(Default)]
struct Topics {
    deleted: Option<u8>,
}

impl StateClusterView for Topics {
    fn has_partition(&self, partition: TopicPartition) -> bool {
        partition.topic != Uuid([9; 16]) && !self.is_deleted(partition.topic)
    }

    fn is_deleted(&self, topic: TopicId) -> bool {
        self.deleted.is_some_and(|deleted| topic == Uuid([deleted; 16]))
    }
}

/// A share coordinator whose records are committed as soon as they are appended.
struct Coordinator {
    shard: Shard<ShareStates>,
    topics: Topics,
    log: Vec<LogRecord>,
    now: Now,
    is_disk_full: bool,
}

impl Coordinator {
    fn new() -> Self {
        Self::load(Vec::new(), Topics::default())
    }

    fn load(log: Vec<LogRecord>, topics: Topics) -> Self {
        let mut loader = Loader::new(ShareStates::default());
        for record in &log {
            let (key, value) = (Some(&record.key[..]), record.value.as_deref());
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(NewRecord { key, value, ..NewRecord::default() }).unwrap();
            loader.apply(&builder.finish().unwrap());
        }
        assert_eq!(loader.skipped().first, None);
        let now = Now { wall_ms: 7, monotonic_ms: 100 };
        let shard = loader.finish(now, &topics, EndOffset(log.len() as i64));
        Self { shard, topics, log, now, is_disk_full: false }
    }

    fn request(&mut self, key: ShareKey, op: StateOp) -> StateResult {
        let ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };
        let output = self.shard.handle(self.now, &self.topics, ticket, (key, op));
        let mut replies = self.append(output);
        assert_eq!(replies.len(), 1);
        replies.remove(0).1
    }

    fn notify(&mut self, notification: StateNotification) {
        let output = self.shard.notify(self.now, &self.topics, notification);
        assert_eq!(self.append(output), []);
    }

    fn tick(&mut self) {
        let output = self.shard.tick(self.now, &self.topics);
        assert_eq!(self.append(output), []);
    }

    fn append(&mut self, output: Output<StateResult, StateEvent>) -> Replies<StateResult> {
        if output.records.is_empty() {
            return output.replies;
        }
        if self.is_disk_full {
            return self.shard.append_failed(self.now, &self.topics, ErrorCode::KafkaStorageError);
        }
        self.log.extend(output.records);
        let end = EndOffset(self.log.len() as i64);
        assert_eq!(self.shard.appended(end), [], "an answer waits for the commit");
        self.shard.committed(end)
    }
}
