//! A seeded test of fetch sessions. A consumer's fetches and changes in the broker come in any order. Each response
//! must equal that of a sessionless fetch at the same positions, without the partitions that have no news.
//! A consumer without a session, whose connection keeps one for it, must get all partitions.

mod changes;

use super::{fetch_request, partitions, quotas};
use changes::{ALICE, Cluster, IDLE_PARTITIONS, Key, PARTITIONS};
use headwater_node::{ConnectionId, RequestContext};
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use headwater_types::TopicId;

const SEEDS: u64 = 30;
const STEPS: usize = 300;
/// Longer than the time that changes take, so that only the consumer's step ends a wait.
const WAIT_MS: u32 = 600_000;

#[test]
fn a_session_reports_the_same_as_a_full_fetch() {
    run(false);
}

#[test]
fn an_implicit_session_reports_the_same_as_a_full_fetch() {
    run(true);
}

fn run(is_implicit: bool) {
    for seed in 0..SEEDS {
        let mut model = Model::new(seed, is_implicit);
        for step in 0..STEPS {
            model.label = format!("seed {seed}, step {step}");
            model.step();
        }
        model.close();
    }
}

/// One partition of the session, as the consumer knows it.
#[derive(Clone)]
struct Position {
    key: Key,
    topic_id: TopicId,
    fetch: FetchPartition,
    /// The log start, last stable offset and high watermark in the last response.
    offsets: Option<[i64; 3]>,
}

struct Model {
    cluster: Cluster,
    label: String,
    version: i16,
    /// The last byte of the consumer's address.
    host: u8,
    /// The next request, without partitions.
    request: FetchRequest,
    /// In the order in which the broker must serve them.
    positions: Vec<Position>,
    /// The connection of the session's fetch, while it waits.
    waiting: Option<ConnectionId>,
    /// The connection of a sessionless fetch that was sent at the same time.
    twin: Option<ConnectionId>,
    /// Whether the session's fetch was parked.
    has_waited: bool,
    /// Further partitions in each request of a consumer without a session. Empty if it uses one.
    idle: Vec<Position>,
    /// That consumer's connection between two fetches, and its host.
    kept: Option<(ConnectionId, u8)>,
}

impl Model {
    fn new(seed: u64, is_implicit: bool) -> Self {
        let mut cluster = Cluster::new(seed);
        let idle = (0..IDLE_PARTITIONS).filter(|_| is_implicit).map(|index| {
            let key = ("idle", index);
            let (topic_id, fetch) = cluster.start_of(key);
            Position { key, topic_id, fetch, offsets: None }
        });
        let idle = idle.collect();
        let rack_id = cluster.pick(&["", "rack-2"]).into();
        Self {
            version: cluster.pick(&[12, 16]),
            cluster,
            label: String::new(),
            host: 1,
            request: FetchRequest { session_epoch: 0, rack_id, ..fetch_request(&[]) },
            positions: Vec::new(),
            waiting: None,
            twin: None,
            has_waited: false,
            idle,
            kept: None,
        }
    }

    fn step(&mut self) {
        match (self.cluster.below(100), self.waiting) {
            (0..45, _) => {
                // A fetch does not wait for partitions that it may not read.
                if self.cluster.change() == changes::Permissions::MayHaveGrown {
                    self.drop_twin();
                }
            }
            (45, _) => {
                self.close();
                if self.cluster.below(2) == 0 {
                    self.cluster.restart();
                }
            }
            (46, None) => self.fetch_throttled(),
            (_, None) => self.fetch(),
            (46..55, Some(_)) if self.request.session_id != 0 => self.abandon(),
            (55..75, Some(_)) => self.cluster.produce(),
            (_, Some(_)) => {
                self.cluster.broker.advance_time(WAIT_MS.into());
                self.request.max_wait_ms = 0;
            }
        }
        self.poll();
    }

    fn fetch(&mut self) {
        let (cluster, request) = (&mut self.cluster, &mut self.request);
        request.max_wait_ms = cluster.pick(&[0, WAIT_MS.cast_signed()]);
        request.min_bytes = cluster.pick(&[0, 1, 1, 1, 200]);
        request.max_bytes = cluster.pick(&[1, 200, 1 << 20, 1 << 20]);
        match cluster.below(25) {
            0 | 1 => request.isolation_level ^= 1,
            2 => request.rack_id = cluster.pick(&["", "rack-1", "rack-2", "rack-9"]).into(),
            3 => self.host = cluster.pick(&[1, 1, 2]),
            4 if self.version <= 12 => self.version = cluster.pick(&[10, 12, 12]),
            _ => {}
        }
        let request = self.next_request();
        self.has_waited = false;
        self.waiting =
            Some(if self.idle.is_empty() { self.send(&request) } else { self.send_sessionless() });
        self.twin = Some(self.send(&self.full_request()));
    }

    fn send_sessionless(&mut self) -> ConnectionId {
        let first = self.cluster.below(self.positions.len());
        self.positions.rotate_left(first);
        let mut request = self.full_request();
        request.topics.pop();
        let Some((connection, _)) = self.kept.filter(|(_, host)| *host == self.host) else {
            self.drop_kept();
            return self.send(&request);
        };
        self.kept = None;
        self.cluster.broker.send_on(connection, self.version, &request);
        connection
    }

    /// A throttled fetch gets an empty response, but its changes to the session count.
    fn fetch_throttled(&mut self) {
        let limit = |model: &mut Self, rate| {
            quotas::set(&mut model.cluster.broker, &[("user", None)], "consumer_byte_rate", rate);
        };
        limit(self, Some(1.0));
        let probe = FetchRequest { max_wait_ms: 0, ..self.full_request() };
        let is_throttled =
            (0..2).any(|_| self.ask(&probe).is_some_and(|one| one.throttle_time_ms > 0));
        if is_throttled && self.request.session_id != 0 {
            let request = self.next_request();
            assert_eq!(self.ask(&request).expect("it does not wait").responses, []);
        }
        limit(self, None);
    }

    /// Moves, adds and forgets some partitions.
    fn next_request(&mut self) -> FetchRequest {
        let mut request = self.request.clone();
        self.request.session_epoch += 1;
        // Mostly forget a partition with an error, because no fetch waits while there is one.
        let failed = self.positions.iter().position(|one| one.offsets.is_none());
        if self.positions.len() > 1
            && self.cluster.below(if failed.is_some() { 2 } else { 20 }) == 0
        {
            let index = failed.unwrap_or_else(|| self.cluster.below(self.positions.len()));
            let position = self.positions.remove(index);
            let FetchTopic { topic, topic_id, .. } = self.topic_of(&position);
            let partitions = vec![position.key.1];
            request.forgotten_topics_data =
                vec![ForgottenTopic { topic, topic_id, partitions, ..Default::default() }];
        }
        let mut named = Vec::new();
        for position in &mut self.positions {
            let (before, fetch) = (position.fetch.clone(), &mut position.fetch);
            match (self.cluster.below(100), position.offsets) {
                (0, _) => fetch.current_leader_epoch = self.cluster.pick(&[0, 1, 2]),
                (1, _) => fetch.last_fetched_epoch = self.cluster.pick(&[0, 1]),
                (2, _) => fetch.partition_max_bytes = self.cluster.pick(&[0, 100]),
                (3..6, _) => fetch.fetch_offset += self.cluster.pick(&[-3, -1, 1]),
                (30.., Some([_, stable, end])) => {
                    fetch.fetch_offset = if request.isolation_level == 1 { stable } else { end };
                }
                _ => {}
            }
            named.extend((position.fetch != before).then(|| position.clone()));
        }
        for key in PARTITIONS {
            let is_new = self.positions.iter().all(|one| one.key != key);
            if is_new && (request.session_epoch == 0 || self.cluster.below(10) == 0) {
                let (topic_id, fetch) = self.cluster.start_of(key);
                named.push(Position { key, topic_id, fetch, offsets: None });
                self.positions.extend(named.last().cloned());
            }
        }
        if self.version < 12 {
            // Older versions lack this field.
            for one in &mut self.positions {
                if std::mem::replace(&mut one.fetch.last_fetched_epoch, -1) != -1 {
                    named.retain(|other| other.key != one.key);
                    named.push(one.clone());
                }
            }
        }
        FetchRequest { topics: named.iter().map(|one| self.topic_of(one)).collect(), ..request }
    }

    fn topic_of(&self, position: &Position) -> FetchTopic {
        let topic = FetchTopic { partitions: vec![position.fetch.clone()], ..Default::default() };
        match self.version {
            13.. => FetchTopic { topic_id: position.topic_id, ..topic },
            _ => FetchTopic { topic: position.key.0.into(), ..topic },
        }
    }

    /// It lists the last idle partition twice, so that it gets no implicit session.
    fn full_request(&self) -> FetchRequest {
        let all = self.positions.iter().chain(&self.idle).chain(self.idle.last());
        let topics = all.map(|one| self.topic_of(one)).collect();
        FetchRequest { session_id: 0, session_epoch: -1, topics, ..self.request.clone() }
    }

    fn poll(&mut self) {
        let Some(connection) = self.waiting else { return };
        let Some(response) = self.response(connection) else {
            self.has_waited = true;
            let twin = self.twin.and_then(|twin| self.response(twin));
            return assert_eq!(twin, None, "{}: the session's fetch still waits", self.label);
        };
        if !self.idle.is_empty() {
            self.kept = self.waiting.take().map(|connection| (connection, self.host));
        }
        self.abandon();
        assert_eq!(response.error_code, 0, "{}", self.label);
        self.request.session_id = response.session_id;
        if self.has_waited && self.positions.iter().any(|one| self.cluster.is_closed(one.key)) {
            // A new fetch opens a closed log, but a parked one that gains access to it gets a retriable error. So the
            // oracle must not open it either.
            self.cluster.broker.hold_tasks(true);
        }
        let full = self.ask(&self.full_request());
        self.cluster.broker.hold_tasks(false);
        assert!(full.is_some(), "{}: the fetch should have waited: {response:?}", self.label);
        let full = full.expect("checked");
        let mut expected = self.take_news(&full);
        if !self.idle.is_empty() {
            expected = entries(&full);
            expected.pop();
        }
        assert_eq!(entries(&response), expected, "{}", self.label);
    }

    /// Returns the entries of a full response that a session must report, and updates the consumer's knowledge.
    fn take_news(&mut self, full: &FetchResponse) -> Vec<(String, PartitionData)> {
        assert_eq!(partitions(full).len(), self.full_request().topics.len());
        let (mut news, mut served) = (Vec::new(), Vec::new());
        for (position, (topic, data)) in self.positions.iter_mut().zip(entries(full)) {
            let is_plain = data.error_code == 0
                && data.preferred_read_replica < 0
                && data.diverging_epoch.epoch < 0;
            let offsets = [data.log_start_offset, data.last_stable_offset, data.high_watermark];
            let before = std::mem::replace(&mut position.offsets, is_plain.then_some(offsets));
            let has_records = data.records.as_ref().is_some_and(|records| records.length() > 0);
            served.extend(has_records.then_some(position.key));
            if has_records || !is_plain || before != position.offsets {
                news.push((topic, data));
            }
        }
        self.positions.sort_by_key(|one| served.contains(&one.key));
        news
    }

    fn close(&mut self) {
        if self.request.session_id == 0 {
            // Only the response tells the session's id.
            self.cluster.broker.advance_time(WAIT_MS.into());
            self.request.max_wait_ms = 0;
            self.poll();
        }
        self.positions.clear();
        self.ask(&FetchRequest { session_id: self.request.session_id, ..self.full_request() });
        self.abandon();
        self.drop_kept();
        (self.request.session_id, self.request.session_epoch) = (0, 0);
        assert_eq!(self.cluster.broker.node.fetch_sessions(), (0, 0), "{}", self.label);
        assert_eq!(super::sessions::registrations(&self.cluster.broker), 0, "{}", self.label);
    }

    fn abandon(&mut self) {
        if let Some(connection) = self.waiting.take() {
            self.cluster.broker.disconnect(connection);
        }
        self.drop_twin();
    }

    fn drop_kept(&mut self) {
        if let Some((connection, _)) = self.kept.take() {
            self.cluster.broker.disconnect(connection);
        }
    }

    fn drop_twin(&mut self) {
        if let Some(connection) = self.twin.take() {
            self.cluster.broker.disconnect(connection);
        }
    }

    fn send(&mut self, request: &FetchRequest) -> ConnectionId {
        let connection = self.cluster.broker.worker.connect(|connection| RequestContext {
            principal: ALICE.into(),
            peer: [127, 0, 0, self.host].into(),
            ..crate::support::anonymous(connection)
        });
        self.cluster.broker.send_on(connection, self.version, request);
        connection
    }

    fn response(&mut self, connection: ConnectionId) -> Option<FetchResponse> {
        self.cluster.broker.response_on::<FetchRequest>(connection, self.version)
    }

    /// Returns the response, unless the fetch waits for records. Waits for downloads and disks time out.
    fn ask(&mut self, request: &FetchRequest) -> Option<FetchResponse> {
        let connection = self.send(request);
        let response = self.response(connection).or_else(|| {
            self.cluster.broker.advance_time(u64::from(WAIT_MS / 2));
            self.response(connection)
        });
        self.cluster.broker.disconnect(connection);
        response
    }
}

/// The partitions of a response, each with its topic's name or id.
fn entries(response: &FetchResponse) -> Vec<(String, PartitionData)> {
    let topics = response.responses.iter().flat_map(|topic| {
        let name = format!("{} {}", topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |data| (name.clone(), data.clone()))
    });
    topics.collect()
}
