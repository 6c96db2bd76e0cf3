//! A test harness that runs a group coordinator. The test controls its log, cluster metadata and clock.

#![allow(dead_code, reason = "each test uses a part of it")]

use bytes::Bytes;
use headwater_coordinator::{Loader, LogRecord, Output, Replies, Shard};
use headwater_group::{
    Api, Caller, ClusterView, CoordinatorEvent, Event, GroupSettings, Groups, Notification, Record,
    Request, Response, Settings, Topic,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_protocol::wire::Str;
use headwater_types::{EndOffset, ErrorCode, Now, Offset, Ticket, TopicId, Uuid, WorkerId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The wall clock when a test begins.
const BEGIN_WALL_MS: i64 = 1_700_000_000_000;

/// The batch size limit, by Kafka's default (`max.message.bytes`).
const BATCH_BYTES_MAX: usize = 1_048_588;

/// The topics and settings of the simulated cluster, which the coordinator reads.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub settings: Settings,
    pub group_settings: BTreeMap<String, GroupSettings>,
    pub required_client_tags: Vec<Str>,
    /// How often the coordinator has read a partition's racks.
    pub rack_lookups: Arc<AtomicUsize>,
    topics: BTreeMap<Str, Topic>,
    /// The number of topics ever created, so that topic ids are never reused.
    topics_created: u128,
}

impl Cluster {
    /// Creates a cluster with these topics, each given as its name and partition count.
    pub fn with(topics: &[(&str, i32)]) -> Self {
        let mut cluster = Self::default();
        for (name, partitions) in topics {
            cluster.put_topic(name, *partitions);
        }
        cluster
    }

    /// Creates a topic, or gives it more partitions.
    pub fn put_topic(&mut self, name: &str, partitions: i32) {
        match self.topics.get_mut(name) {
            Some(topic) => topic.partitions = partitions,
            None => {
                self.topics_created += 1;
                let id = Uuid(self.topics_created.to_be_bytes());
                self.topics.insert(name.into(), Topic { id, partitions });
            }
        }
    }

    pub fn delete_topic(&mut self, name: &str) {
        self.topics.remove(name);
    }

    pub fn id_of(&self, name: &str) -> TopicId {
        self.topics[name].id
    }
}

impl ClusterView for Cluster {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn group_settings(&self, group: &str) -> GroupSettings {
        self.group_settings.get(group).copied().unwrap_or_default()
    }

    fn required_client_tags(&self, _: &str) -> Vec<Str> {
        self.required_client_tags.clone()
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        self.topics.get(name).copied()
    }

    fn topic_name(&self, id: TopicId) -> Option<Str> {
        let found = self.topics.iter().find(|(_, topic)| topic.id == id);
        found.map(|(name, _)| name.clone())
    }

    fn racks(&self, _: TopicId, _: i32) -> Vec<Str> {
        self.rack_lookups.fetch_add(1, Ordering::Relaxed);
        Vec::new()
    }

    fn each_topic(&self, visit: &mut dyn FnMut(&Str)) {
        self.topics.keys().for_each(visit);
    }
}

/// A running coordinator for one partition of `__consumer_offsets`.
pub struct Coordinator {
    pub cluster: Cluster,
    shard: Shard<Groups>,
    now_ms: u64,
    /// The appended records. The records of one coordinator step (a request, notification or timer) form one batch.
    log: Vec<Vec<LogRecord>>,
    /// When this harness appended a batch, by its index.
    written_ms: BTreeMap<usize, i64>,
    /// How many batches are committed.
    committed: usize,
    /// Whether appends commit at once, as on a single broker.
    pub commits_at_once: bool,
    /// If set, appends fail with this error.
    pub append_error: Option<ErrorCode>,
    /// How many appends have failed.
    pub refused: usize,
    /// The client address that the coordinator sees on the test's requests.
    pub host: IpAddr,
    answers: BTreeMap<Ticket, Response>,
    /// The requests that have no response yet.
    waiting: BTreeSet<Ticket>,
    asked: u32,
    /// The events that the broker would log.
    pub events: Vec<Event>,
}

impl Coordinator {
    pub fn new(cluster: Cluster) -> Self {
        let loader = Loader::new(Groups::new());
        let now = Now { wall_ms: BEGIN_WALL_MS, monotonic_ms: 0 };
        Self {
            shard: loader.finish(now, &cluster, EndOffset(0)),
            cluster,
            now_ms: 0,
            log: Vec::new(),
            written_ms: BTreeMap::new(),
            committed: 0,
            answers: BTreeMap::new(),
            waiting: BTreeSet::new(),
            asked: 0,
            events: Vec::new(),
            commits_at_once: false,
            append_error: None,
            refused: 0,
            host: IpAddr::V4(Ipv4Addr::LOCALHOST),
        }
    }

    /// Loads a coordinator from an existing log. The log may contain unreadable records.
    pub fn with_log(cluster: Cluster, log: Vec<Vec<LogRecord>>) -> Self {
        let mut coordinator = Self::new(cluster);
        coordinator.log = log;
        coordinator.committed = coordinator.log.len();
        coordinator.shard = coordinator.load().finish(
            coordinator.now(),
            &coordinator.cluster,
            coordinator.end_of(coordinator.committed),
        );
        coordinator
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn now(&self) -> Now {
        let passed_ms = i64::try_from(self.now_ms).unwrap();
        Now { wall_ms: BEGIN_WALL_MS + passed_ms, monotonic_ms: self.now_ms }
    }

    /// Submits a request at the harness's default version for its API. The response arrives once the records that the
    /// request writes are committed.
    pub fn send(&mut self, api: Api) -> Ticket {
        let api_version = match &api {
            Api::JoinGroup(_) | Api::OffsetCommit(_) => 9,
            Api::ConsumerGroupHeartbeat(_) => 1,
            // Version 4 is the last SyncGroup version that does not require the protocol type and name.
            Api::SyncGroup(_) => 4,
            _ => 5,
        };
        self.send_at(api_version, api)
    }

    /// Submits a request at the given version.
    pub fn send_at(&mut self, api_version: i16, api: Api) -> Ticket {
        self.asked += 1;
        let ticket = Ticket { worker: WorkerId(0), place: self.asked, generation: 0 };
        let caller = Caller {
            client_id: "test".into(),
            host: self.host,
            api_version,
            fresh_id: Uuid((u128::from(self.asked) << 64).to_be_bytes()),
        };
        self.waiting.insert(ticket);
        let output = self.shard.handle(self.now(), &self.cluster, ticket, Request { caller, api });
        self.take(output);
        ticket
    }

    /// Submits a request, commits the whole log, and returns the response, which must be ready by then.
    pub fn request(&mut self, api: Api) -> Response {
        let ticket = self.send(api);
        self.commit_all();
        self.take_response(ticket).expect("it is answered at once")
    }

    /// Like [`Coordinator::request`], but with the given API version.
    pub fn request_at(&mut self, api_version: i16, api: Api) -> Response {
        let ticket = self.send_at(api_version, api);
        self.commit_all();
        self.take_response(ticket).expect("it is answered at once")
    }

    /// Takes a response, if it has arrived.
    pub fn take_response(&mut self, ticket: Ticket) -> Option<Response> {
        self.answers.remove(&ticket)
    }

    /// How many requests have not been answered yet.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether `text` appears in the `Debug` output of the coordinator's state.
    pub fn state_contains(&self, text: &str) -> bool {
        format!("{:?}", self.shard.machine()).contains(text)
    }

    /// The abandoned groups, each with its idle time.
    pub fn abandoned(&self) -> Vec<(String, i64)> {
        let groups = self.shard.machine().abandoned(self.now(), &self.cluster);
        groups.map(|group| (group.id.to_string(), group.idle_ms)).collect()
    }

    /// Notifies the coordinator that topics have changed.
    pub fn topics_changed(&mut self) {
        self.notify(Notification::TopicsChanged);
    }

    /// Notifies the coordinator of a change in the cluster.
    pub fn notify(&mut self, notification: Notification) {
        let output = self.shard.notify(self.now(), &self.cluster, notification);
        self.take(output);
        self.advance_time(0);
    }

    fn take(&mut self, output: Output<Response, CoordinatorEvent>) {
        for event in output.events {
            let CoordinatorEvent::Group(event) = event else { panic!("unexpected {event:?}") };
            self.events.push(event);
        }
        self.deliver(output.replies);
        if output.records.is_empty() {
            return;
        }
        let bytes = |one: &LogRecord| one.key.len() + one.value.as_ref().map_or(0, Bytes::len);
        let bytes: usize = output.records.iter().map(bytes).sum();
        let too_large = (bytes > BATCH_BYTES_MAX).then_some(ErrorCode::MessageTooLarge);
        let replies = match self.append_error.or(too_large) {
            Some(error) => {
                self.refused += 1;
                self.shard.append_failed(self.now(), &self.cluster, error)
            }
            None => {
                self.written_ms.insert(self.log.len(), self.now().wall_ms);
                self.log.push(output.records);
                self.shard.appended(self.end_of(self.log.len()))
            }
        };
        self.deliver(replies);
        if self.commits_at_once {
            self.commit_all();
        }
    }

    fn deliver(&mut self, replies: Replies<Response>) {
        for (ticket, response) in replies {
            assert!(self.waiting.remove(&ticket), "answered twice");
            self.answers.insert(ticket, response);
        }
    }

    /// Returns the offset that follows the log's first N batches, where N is `batches`.
    fn end_of(&self, batches: usize) -> EndOffset {
        let records = self.log[..batches].iter().map(Vec::len).sum::<usize>();
        EndOffset(i64::try_from(records).unwrap())
    }

    pub fn groups(&self) -> &Groups {
        self.shard.machine()
    }

    /// How many batches are not committed yet.
    pub fn uncommitted(&self) -> usize {
        self.log.len() - self.committed
    }

    /// Commits the next `batches` batches.
    pub fn commit(&mut self, batches: usize) {
        self.committed = (self.committed + batches).min(self.log.len());
        let replies = self.shard.committed(self.end_of(self.committed));
        self.deliver(replies);
    }

    pub fn commit_all(&mut self) {
        self.commit(self.uncommitted());
    }

    /// Advances the clock, and runs the timers that become due.
    pub fn advance_time(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while let Some(due_ms) = self.shard.next_deadline_ms().filter(|due_ms| *due_ms <= until_ms)
        {
            self.now_ms = self.now_ms.max(due_ms);
            let output = self.shard.tick(self.now(), &self.cluster);
            self.take(output);
        }
        self.now_ms = until_ms;
    }

    /// Fails over to a new coordinator, which loads the committed batches and the first `survive` uncommitted ones.
    /// Waiting requests get `NOT_COORDINATOR`.
    pub fn fail_over(&mut self, survive: usize) {
        let kept = self.committed.saturating_add(survive).min(self.log.len());
        self.log.truncate(kept);
        self.committed = kept;
        let loader = self.load();
        assert_eq!(loader.skipped().first, None, "everything can be read again");
        let shard = loader.finish(self.now(), &self.cluster, self.end_of(kept));
        let replies = std::mem::replace(&mut self.shard, shard).unload();
        self.deliver(replies);
    }

    fn load(&self) -> Loader<Groups> {
        let mut loader = Loader::new(Groups::new());
        self.batches().iter().for_each(|batch| loader.apply(batch));
        loader
    }

    fn batches(&self) -> Vec<ValidBatch> {
        let mut base = 0;
        let batch = |(index, records): (usize, &Vec<LogRecord>)| {
            let batch =
                to_batch_at(records, base, self.written_ms.get(&index).copied().unwrap_or(0));
            base += i64::try_from(records.len()).unwrap();
            batch
        };
        self.log.iter().enumerate().map(batch).collect()
    }

    /// The decoded records of the last batch in the log.
    pub fn last_records(&self) -> Vec<Record> {
        let records = self.log.last().into_iter().flatten();
        let decode = |it: &LogRecord| Record::decode(it.key.clone(), it.value.clone());
        records.map(|it| decode(it).unwrap().unwrap()).collect()
    }

    /// The number of records in each batch of the log, skipping the first `after` batches.
    pub fn written_after(&self, after: usize) -> Vec<usize> {
        self.log.iter().skip(after).map(Vec::len).collect()
    }

    /// The number of batches in the log.
    pub fn writes(&self) -> usize {
        self.log.len()
    }
}

/// Builds a log batch with the base offset `base`.
pub fn to_batch(records: &[LogRecord], base: i64) -> ValidBatch {
    to_batch_at(records, base, 0)
}

fn to_batch_at(records: &[LogRecord], base: i64, timestamp: i64) -> ValidBatch {
    let options = BatchOptions { base_offset: Offset(base), ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let (key, value) = (Some(&record.key[..]), record.value.as_deref());
        builder.push(NewRecord { timestamp, key, value, ..Default::default() }).unwrap();
    }
    builder.finish().unwrap()
}
