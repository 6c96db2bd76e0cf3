//! An in-memory remote tier, and helpers that simulate the steps of an uploader.

use crate::support::{Broker, Options};
use bytes::Bytes;
use headwater_metadata::command::Command;
use headwater_metadata::config::{ServerConfig, TableRules};
use headwater_metadata::extension::TierChange;
use headwater_node::{
    Outbox, Partition, RemoteLookup, RemoteRead, RemoteTier, Shell, Ticket, TierLeadership, Wake,
};
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::records::{BatchLimits, ReceivedBatches, ValidBatch};
use headwater_tier::{AbortedTxn, BlobDigest, Error, ErrorKind, Manifest, RemoteLocation, Segment};
use headwater_types::{EndOffset, LeaderEpoch, Offset, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

/// The configs of a tiered topic with a local retention of one second.
pub const TIERED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("retention.ms", "-1")];

const SETTINGS: [(&str, &str); 3] = [
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.storage.url", "file:///tier"),
    ("remote.log.manager.task.interval.ms", "100"),
];

/// The outcome that the fake remote tier returns for every lookup.
#[derive(Clone, Copy, Default)]
pub enum Mode {
    #[default]
    Ready,
    Pending,
    Failed,
}

#[derive(Default)]
pub struct Fake {
    pub batches: Mutex<Vec<ValidBatch>>,
    pub aborted: Mutex<Vec<AbortedTxn>>,
    /// The end offset of the last uploaded segment, and the producer snapshot at that offset.
    pub last: Mutex<(Offset, Option<Bytes>)>,
    pub attended: Mutex<Vec<TopicPartition>>,
    pub requests: Mutex<Vec<Ticket>>,
    mode: Mutex<Mode>,
    tickets: Mutex<Vec<Ticket>>,
}

impl Fake {
    /// Sets how the fake store responds to lookups, and wakes the requests that are waiting for one.
    pub fn set(&self, broker: &mut Broker, mode: Mode) {
        *self.mode.lock() = mode;
        let tickets = std::mem::take(&mut *self.tickets.lock());
        tickets.into_iter().for_each(|ticket| broker.wake(ticket, Wake::Reached));
        broker.advance_time(0);
    }

    fn answer<T>(&self, ticket: Option<Ticket>, value: T) -> RemoteLookup<T> {
        match *self.mode.lock() {
            Mode::Ready => RemoteLookup::Ready(value),
            Mode::Pending => {
                self.tickets.lock().extend(ticket);
                RemoteLookup::Pending
            }
            Mode::Failed => RemoteLookup::Failed(Error::new(ErrorKind::Unavailable, "It is down.")),
        }
    }

    fn between(&self, from: Offset, end: EndOffset) -> Vec<ValidBatch> {
        let mut batches = self.batches.lock().clone();
        batches.retain(|one| (from..end.next()).contains(&one.header().base_offset));
        batches
    }
}

impl RemoteTier for Fake {
    fn read(
        &self,
        manifest: &Arc<Manifest>,
        from: Offset,
        upper: EndOffset,
        _bytes_max: usize,
        _at_least_one: bool,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<RemoteRead> {
        let end = upper.min(manifest.end());
        let batches: Vec<_> =
            self.between(from, end).into_iter().map(ValidBatch::into_bytes).collect();
        let (bytes, aborted) = (Bytes::from(batches.concat()), self.aborted.lock().clone());
        self.answer(ticket, RemoteRead { bytes, next: end.next(), aborted })
    }

    fn find_time(
        &self,
        manifest: &Arc<Manifest>,
        timestamp_ms: i64,
        upper: EndOffset,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<Option<(Offset, i64, LeaderEpoch)>> {
        let batches = self.between(manifest.start, upper);
        let found =
            batches.iter().map(ValidBatch::header).find(|one| one.max_timestamp >= timestamp_ms);
        self.answer(ticket, found.map(|one| (one.base_offset, one.max_timestamp, one.leader_epoch)))
    }

    fn replica_start(
        &self,
        _: &RemoteLocation,
        _: Offset,
    ) -> RemoteLookup<(Offset, Option<Bytes>)> {
        self.answer(None, self.last.lock().clone())
    }

    fn wake_uploader(&self, partition: TopicPartition) {
        self.attended.lock().push(partition);
    }

    fn image_changed(&self) {}

    fn request(&self, _: TierRequest, ticket: Ticket) {
        self.requests.lock().push(ticket);
    }
}

/// Starts a broker with two log directories and tiered storage enabled, backed by a fake remote tier.
pub fn start(more: &[(&'static str, &'static str)]) -> (Broker, Arc<Fake>) {
    start_with(Options { settings: more.to_vec(), ..Options::default() })
}

/// Like `start`, with further options.
pub fn start_with(options: Options) -> (Broker, Arc<Fake>) {
    let server = SETTINGS.iter().fold(ServerConfig::builder(), |all, one| all.set(one.0, one.1));
    let rules = TableRules::of(server.build().expect("a sound configuration"));
    let settings = [&SETTINGS[..], &options.settings].concat();
    let broker = Broker::start_with(Options { settings, rules, folders: 2, ..options });
    let fake = Arc::new(Fake::default());
    broker.node.set_remote_tier(fake.clone());
    (broker, fake)
}

/// Partition 0 of topic `t`.
pub fn partition(broker: &Broker) -> Arc<Partition> {
    let id = broker.image.topic_id("t").expect("created");
    Arc::clone(broker.node.view().partition(id, 0).expect("held"))
}

pub fn lead(broker: &mut Broker) -> TierLeadership {
    partition(broker).tier_leadership(broker.now, &mut Outbox::new()).expect("it leads an open log")
}

/// Applies the result of an uploader step to the partition: its manifest and its local start offset.
pub fn record(broker: &mut Broker, manifest: &Manifest, local_start: i64) {
    let (lead, mut out) = (lead(broker), Outbox::new());
    let manifest = Arc::new(manifest.clone());
    partition(broker).apply_tier_step(&lead, manifest, Offset(local_start), broker.now, &mut out);
    out.deliver(broker);
    broker.advance_time(0);
}

/// Notes in the metadata that partition 0 has a segment in the store.
pub fn mark_uploaded(broker: &mut Broker) {
    let id = partition(broker).id().topic;
    let tier_id = broker.image.tier_topic(id).expect("tiered").tier_id;
    broker.command(Command::Tier(TierChange::Uploaded(vec![(id, tier_id, 0)])));
}

/// Advances time until the active segment rolls, uploads all closed segments, and moves the local log start offset past
/// them.
pub fn upload(broker: &mut Broker, fake: &Fake, before: Option<Manifest>) -> Manifest {
    broker.advance_time(1_001);
    let (lead, partition) = (lead(broker), partition(broker));
    let local = partition.tier_local_state(&lead).expect("it leads");
    let mut manifest = before.unwrap_or_else(|| Manifest {
        location: lead.location.clone(),
        cluster_id: String::new(),
        leader_epoch: lead.leader_epoch,
        term: 1,
        revision: 1,
        start: local.start,
        segments: Vec::new(),
        epochs: local.epochs.clone(),
        cut: Vec::new(),
        partitions: 1,
        configs: BTreeMap::new(),
    });
    for one in local.segments {
        let mut source = partition.tier_open(&lead, one.base, one.end).expect("closed");
        let mut bytes = Vec::new();
        source.batches.read_to_end(&mut bytes).expect("readable");
        let batches = ReceivedBatches::parse(Bytes::from(bytes), BatchLimits::NONE).expect("whole");
        fake.batches.lock().extend(batches.into_iter().map(|it| it.validate().expect("sound")));
        fake.aborted.lock().extend(source.aborted);
        *fake.last.lock() = (one.end.next(), source.snapshot);
        manifest.segments.push(Segment {
            base: one.base,
            end: one.end,
            term: 1,
            bytes: one.bytes,
            max_timestamp: one.newest_ms,
            newest_ms: one.newest_ms,
            index: BlobDigest { bytes: 0, crc: 0 },
            snapshot: None,
        });
    }
    mark_uploaded(broker);
    record(broker, &manifest, manifest.end().0);
    manifest
}
