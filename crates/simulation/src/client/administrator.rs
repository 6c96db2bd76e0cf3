//! An administrator: creates topics, deletes and changes them, deletes records, moves replicas.

use super::desk::{Desk, Role, Workload};
use crate::faults::Hazard;
use crate::invariants::Sight;
use crate::oracle::{Oracle, Partition, TopicKind};
use crate::random::Random;
use headwater_client::core::Answer;
use headwater_history::Key;
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use headwater_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use headwater_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use headwater_protocol::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use headwater_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicId};

/// The `timeout_ms` of admin requests.
pub(super) const TIMEOUT_MS: i32 = 5_000;
/// How long to wait after something has failed, in ms.
const RETRY_MS: u64 = 300;
/// The resource type of a topic in IncrementalAlterConfigs.
const RESOURCE_TOPIC: i8 = 2;

/// The settings of an administrator.
#[derive(Clone, Debug)]
pub struct AdminPlan {
    /// The number of topics of each kind.
    pub topics: Vec<(TopicKind, u32)>,
    /// Mean wait between two changes, in ms.
    pub every_ms: u64,
    /// The log directories between which replicas are moved.
    pub folders: Vec<String>,
    /// The approximate segment size in bytes.
    pub segment_bytes: u64,
}

/// An administrator.
#[derive(Debug)]
pub struct Administrator {
    plan: AdminPlan,
    /// `None` with one machine.
    hazard: Option<Hazard>,
    /// The names of the topics that must exist.
    wanted: Vec<String>,
    /// Topics whose deletion was requested but not yet confirmed.
    unwanted: Vec<String>,
    under_way: Option<Task>,
    /// Whether metadata must be fetched before the next change.
    look: bool,
    winding_down: bool,
    next_change_at: u64,
}

/// One request of the administrator.
#[derive(Clone, Debug)]
enum Task {
    Look,
    Create(String),
    Delete(String),
    Grow,
    Configure,
    Trim(Key, i64),
    Move,
}

impl Administrator {
    /// An administrator of a cluster without topics.
    pub fn new(plan: AdminPlan) -> Self {
        let named = |(kind, count): &(TopicKind, u32)| {
            let prefix = kind.prefix();
            (0..*count).map(move |number| format!("{prefix}-{number}")).collect::<Vec<_>>()
        };
        Self {
            wanted: plan.topics.iter().flat_map(named).collect(),
            plan,
            hazard: None,
            unwanted: Vec::new(),
            under_way: None,
            look: false,
            winding_down: false,
            next_change_at: 0,
        }
    }

    /// Sets the hazard that the topics of a cluster must survive.
    pub(crate) fn with_hazard(self, hazard: Option<Hazard>) -> Self {
        Self { hazard, ..self }
    }

    fn next_task(&mut self, desk: &mut Desk<'_>) -> Option<Task> {
        if self.look {
            return Some(Task::Look);
        }
        if let Some(name) = self.unwanted.first() {
            return Some(Task::Delete(name.clone()));
        }
        let missing = self.wanted.iter().find(|name| desk.oracle.topic(name).is_none());
        if let Some(name) = missing {
            return Some(Task::Create(name.clone()));
        }
        if self.winding_down || desk.now() < self.next_change_at {
            return None;
        }
        self.next_change_at = desk.now() + desk.random.around(self.plan.every_ms * 1_000);
        Some(match desk.random.below(10) {
            0..=2 => Task::Delete(pick_topic(TopicKind::Passing, desk)?),
            3..=4 => {
                let place = pick_partition(|kind| kind == TopicKind::Trimmed, desk)?;
                let committed = desk.oracle.committed_before(place.key);
                let below = i64::try_from(desk.random.below(committed as u64 + 1)).unwrap_or(0);
                Task::Trim(place.key, below)
            }
            5 => Task::Grow,
            6..=7 => Task::Configure,
            8 => Task::Move,
            _ => Task::Look,
        })
    }

    fn begin(&mut self, desk: &mut Desk<'_>) {
        if self.under_way.is_some() {
            return;
        }
        let Some(task) = self.next_task(desk) else { return };
        let sent = match &task {
            Task::Look => {
                let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
                ask(&request, desk)
            }
            Task::Create(name) => self.create(name, desk),
            Task::Delete(name) => {
                desk.oracle.topic_going(name);
                if !self.unwanted.contains(name) {
                    self.unwanted.push(name.clone());
                }
                // In a cluster, delete by id, because a timed-out request may arrive after the topic was recreated.
                let id = desk.oracle.going(name).filter(|_| desk.oracle.is_cluster());
                let topics = vec![DeleteTopicState {
                    name: id.is_none().then(|| Str::from(name.as_str())),
                    topic_id: id.unwrap_or_default(),
                    ..DeleteTopicState::default()
                }];
                let request = DeleteTopicsRequest {
                    topics,
                    timeout_ms: TIMEOUT_MS,
                    ..DeleteTopicsRequest::default()
                };
                ask(&request, desk)
            }
            Task::Grow => grow(desk),
            Task::Configure => self.configure(desk),
            Task::Trim(key, below) => trim(*key, *below, desk),
            Task::Move => self.move_replica(desk),
        };
        if sent {
            desk.oracle.count_operation();
            self.under_way = Some(task);
        }
    }

    fn create(&self, name: &str, desk: &mut Desk<'_>) -> bool {
        let mut configs = vec![
            ("internal.segment.bytes", self.plan.segment_bytes.to_string()),
            ("index.interval.bytes", desk.random.between(64, 4_096).to_string()),
            ("file.delete.delay.ms", desk.random.between(0, 5_000).to_string()),
        ];
        if TopicKind::of(name).is_some_and(TopicKind::keeps_its_front) {
            // A user may have set a short retention for all topics.
            configs.extend(["retention.ms", "retention.bytes"].map(|name| (name, "-1".to_owned())));
        }
        if TopicKind::of(name) == Some(TopicKind::Aging) {
            configs.push(("retention.bytes", (self.plan.segment_bytes * 3).to_string()));
        }
        if TopicKind::of(name) == Some(TopicKind::Compacted) {
            let ratio = desk.random.between(1, 600) as f64 / 1_000.0;
            configs.push(("cleanup.policy", "compact".to_owned()));
            configs.push(("min.cleanable.dirty.ratio", ratio.to_string()));
            configs.push(("min.compaction.lag.ms", desk.random.below(5_000).to_string()));
        }
        if desk.random.per_mille(100) {
            configs.push(("preallocate", "true".to_owned()));
        }
        let mut replicas = 1;
        if let Some(hazard) = self.hazard {
            replicas = draw_replica_count(hazard, desk.oracle.machines(), desk.random);
            configs.extend(draw_protection(hazard, desk.random));
            if desk.random.per_mille(300) {
                configs.push(("leader.replication.throttled.replicas", "*".to_owned()));
                configs.push(("follower.replication.throttled.replicas", "*".to_owned()));
            }
            if Oracle::allows_unclean_elections(name) && desk.random.per_mille(500) {
                configs.push(("unclean.leader.election.enable", "true".to_owned()));
            }
        }
        let partitions = desk.random.between(1, 5);
        ask(&creation(name, partitions, replicas, configs), desk)
    }

    fn configure(&self, desk: &mut Desk<'_>) -> bool {
        let kind = TopicKind::ALL.get(usize::try_from(desk.random.below(4)).unwrap_or(0));
        let Some(name) = kind.and_then(|kind| pick_topic(*kind, desk)) else { return false };
        let is_compacted = kind == Some(&TopicKind::Compacted);
        let mut change = match desk.random.below(if is_compacted { 6 } else { 4 }) {
            // Nothing is old enough to be deleted within a run.
            4 => ("cleanup.policy", "delete".to_owned()),
            5 => ("cleanup.policy", "compact".to_owned()),
            0 => {
                let bytes =
                    self.plan.segment_bytes / 2 + desk.random.below(self.plan.segment_bytes);
                ("internal.segment.bytes", bytes.to_string())
            }
            1 => ("flush.messages", desk.random.between(1, 1_000).to_string()),
            2 => ("index.interval.bytes", desk.random.between(64, 4_096).to_string()),
            _ => ("segment.ms", desk.random.between(2_000, 600_000).to_string()),
        };
        if let Some(hazard) = self.hazard.filter(|_| desk.random.per_mille(500)) {
            let [min_in_sync, durability] = draw_protection(hazard, desk.random);
            change = if desk.random.per_mille(500) { min_in_sync } else { durability };
        }
        let (config, value) = change;
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: RESOURCE_TOPIC,
                resource_name: Str::from(name),
                configs: vec![AlterableConfig {
                    name: Str::from(config),
                    value: Some(Str::from(value)),
                    ..AlterableConfig::default()
                }],
                ..AlterConfigsResource::default()
            }],
            ..IncrementalAlterConfigsRequest::default()
        };
        ask(&request, desk)
    }

    fn move_replica(&self, desk: &mut Desk<'_>) -> bool {
        let Some(place) = pick_partition(|kind| kind != TopicKind::Victim, desk) else {
            return false;
        };
        let Some(folder) = desk.random.pick(&self.plan.folders) else { return false };
        desk.turn_to_leader(&place);
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: Str::from(folder.as_str()),
                topics: vec![AlterReplicaLogDirTopic {
                    name: Str::from(place.topic),
                    partitions: vec![place.index],
                    ..AlterReplicaLogDirTopic::default()
                }],
                ..AlterReplicaLogDir::default()
            }],
            ..AlterReplicaLogDirsRequest::default()
        };
        ask(&request, desk)
    }

    fn looked(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<MetadataResponse>(answer) else { return };
        self.look = false;
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            // This broker may have older metadata than the one that confirmed the deletion.
            let is_old = desk.oracle.is_cluster() && !is_in_newest_metadata(topic.topic_id, desk);
            if desk.oracle.is_deleted(topic.topic_id) && !is_old {
                let what = format!("{name} {}", topic.topic_id);
                desk.oracle.violated("a deleted topic does not come back", what);
            }
            if topic.error_code == 0 && !self.unwanted.iter().any(|unwanted| **unwanted == **name) {
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(0);
                desk.oracle.topic_seen(name, topic.topic_id, partitions);
            }
        }
        let told =
            |name: &str| response.topics.iter().any(|topic| topic.name.as_deref() == Some(name));
        let missing: Vec<String> = desk
            .oracle
            .topics()
            .filter(|topic| !told(&topic.name))
            .map(|topic| topic.name.clone())
            .collect();
        for name in missing {
            if desk.oracle.is_cluster() {
                self.look = true;
                continue;
            }
            desk.oracle.violated("a topic that was told of stays", name);
        }
    }

    fn done(&mut self, task: Task, answer: Answer, desk: &mut Desk<'_>) {
        match task {
            Task::Look => self.looked(answer, desk),
            Task::Create(name) => {
                let Some(response) = desk.read::<CreateTopicsResponse>(answer) else { return };
                let Some(topic) = response.topics.first() else { return };
                match ErrorCode::from_code(topic.error_code) {
                    Some(ErrorCode::None) => {
                        desk.oracle.see(&Sight::TopicCreated { name: &name, id: topic.topic_id });
                        desk.oracle.topic_seen(&name, topic.topic_id, topic.num_partitions);
                    }
                    code => {
                        expect(code, &[ErrorCode::TopicAlreadyExists], "CreateTopics", desk);
                        self.look = true;
                    }
                }
            }
            Task::Delete(name) => {
                let Some(response) = desk.read::<DeleteTopicsResponse>(answer) else { return };
                let code = response.responses.first().map_or(-1, |topic| topic.error_code);
                let code = ErrorCode::from_code(code);
                let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
                // A broker with old metadata does not know a new topic either.
                let going = desk.oracle.going(&name);
                let exists = going.is_some_and(|id| is_in_newest_metadata(id, desk));
                if code.is_some_and(|code| {
                    code == ErrorCode::None || (unknown.contains(&code) && !exists)
                }) {
                    self.unwanted.retain(|unwanted| *unwanted != name);
                    desk.oracle.topic_deleted(&name);
                }
                expect(code, &unknown, "DeleteTopics", desk);
            }
            Task::Trim(key, below) => {
                let Some(response) = desk.read::<DeleteRecordsResponse>(answer) else { return };
                let partition = response.topics.first().and_then(|topic| topic.partitions.first());
                let code = partition.map_or(-1, |partition| partition.error_code);
                // The partition may have been damaged, moved or trimmed by retention meanwhile.
                let may = [ErrorCode::KafkaStorageError, ErrorCode::OffsetOutOfRange];
                expect(ErrorCode::from_code(code), &may, "DeleteRecords", desk);
                if let Some(partition) = partition.filter(|partition| partition.error_code == 0) {
                    if partition.low_watermark < below && !desk.oracle.is_rotten(key) {
                        let what = format!("{key}: to {}, not {below}", partition.low_watermark);
                        desk.oracle.violated("records are deleted as far as was asked", what);
                    }
                    desk.oracle.see(&Sight::Deleted { key, below });
                }
            }
            Task::Grow => {
                self.look = true;
                let Some(response) = desk.read::<CreatePartitionsResponse>(answer) else { return };
                let code = response.results.first().map_or(-1, |topic| topic.error_code);
                // The previous attempt may have succeeded.
                let may = [ErrorCode::InvalidPartitions];
                expect(ErrorCode::from_code(code), &may, "CreatePartitions", desk);
            }
            Task::Configure => {
                let Some(response) = desk.read::<IncrementalAlterConfigsResponse>(answer) else {
                    return;
                };
                let code = response.responses.first().map_or(-1, |resource| resource.error_code);
                expect(ErrorCode::from_code(code), &[], "IncrementalAlterConfigs", desk);
            }
            Task::Move => {
                let Some(response) = desk.read::<AlterReplicaLogDirsResponse>(answer) else {
                    return;
                };
                let partition = response.results.first().and_then(|topic| topic.partitions.first());
                let code = partition.map_or(-1, |partition| partition.error_code);
                let may = [ErrorCode::KafkaStorageError];
                expect(ErrorCode::from_code(code), &may, "AlterReplicaLogDirs", desk);
            }
        }
    }
}

fn is_in_newest_metadata(topic: TopicId, desk: &Desk<'_>) -> bool {
    desk.oracle.image().is_some_and(|image| image.topic(topic).is_some())
}

/// How many replicas a partition gets: mostly three.
pub(super) fn draw_replica_count(hazard: Hazard, machines: usize, random: &mut Random) -> usize {
    let count = random.pick(&[1, 2, 2, 3, 3, 3, 3, 3, 4, 5]).copied().unwrap_or(3);
    usize::try_from(hazard.copies_min().max(count)).unwrap_or(machines).min(machines)
}

/// Settings with which a topic survives a hazard.
fn draw_protection(hazard: Hazard, random: &mut Random) -> [(&'static str, String); 2] {
    let min_in_sync = random.pick(&[1, 1, 2, 2, 2, 3]).copied().unwrap_or(2);
    let is_unsynced = hazard.allows_unsynced() && random.per_mille(600);
    [
        ("min.insync.replicas", hazard.copies_min().max(min_in_sync).to_string()),
        ("durability", if is_unsynced { "replicated" } else { "fsync" }.to_owned()),
    ]
}

/// The request that creates a topic.
pub(super) fn creation(
    name: &str,
    partitions: u64,
    replicas: usize,
    configs: Vec<(&'static str, String)>,
) -> CreateTopicsRequest {
    let configs = configs.into_iter().map(|(name, value)| CreatableTopicConfig {
        name: Str::from(name),
        value: Some(Str::from(value)),
        ..CreatableTopicConfig::default()
    });
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(name),
            num_partitions: i32::try_from(partitions).unwrap_or(1),
            replication_factor: i16::try_from(replicas).unwrap_or(1),
            configs: configs.collect(),
            ..CreatableTopic::default()
        }],
        timeout_ms: TIMEOUT_MS,
        ..CreateTopicsRequest::default()
    }
}

/// Reports a violation if a command fails for any reason other than a timeout, a missing controller, throttling or an
/// error in `may`.
pub(super) fn expect(
    code: Option<ErrorCode>,
    may: &[ErrorCode],
    command: &str,
    desk: &mut Desk<'_>,
) {
    let always = [
        ErrorCode::None,
        ErrorCode::RequestTimedOut,
        ErrorCode::NotController,
        ErrorCode::ThrottlingQuotaExceeded,
    ];
    // This broker may not know yet of a change that another broker has confirmed.
    let soon = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InvalidReplicationFactor,
        ErrorCode::ReplicaNotAvailable,
    ];
    let is_late = |code: &ErrorCode| desk.oracle.is_cluster() && soon.contains(code);
    if !code.is_some_and(|code| always.contains(&code) || may.contains(&code) || is_late(&code)) {
        desk.oracle.violated("a sound command is not refused", format!("{command}: {code:?}"));
    }
}

/// Sends a request at its highest version; false without a connection.
pub(super) fn ask<R: headwater_protocol::Request>(request: &R, desk: &mut Desk<'_>) -> bool {
    desk.version::<R>().is_some_and(|version| desk.send(request, version, 1))
}

fn grow(desk: &mut Desk<'_>) -> bool {
    let Some(name) = pick_topic(TopicKind::Stable, desk) else { return false };
    let partitions = desk.oracle.topic(&name).map_or(0, |topic| topic.partitions);
    if partitions >= 8 {
        return false;
    }
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: Str::from(name),
            count: partitions + 1,
            assignments: None,
            ..CreatePartitionsTopic::default()
        }],
        timeout_ms: TIMEOUT_MS,
        ..CreatePartitionsRequest::default()
    };
    ask(&request, desk)
}

fn trim(key: Key, below: i64, desk: &mut Desk<'_>) -> bool {
    let place = desk.oracle.partitions().find(|place| place.key == key).cloned();
    let Some(place) = place else { return false };
    desk.turn_to_leader(&place);
    // From now on the records may be gone, regardless of the response.
    desk.oracle.trimmed(key, below);
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from(place.topic),
            partitions: vec![DeleteRecordsPartition {
                partition_index: place.index,
                offset: below,
                ..DeleteRecordsPartition::default()
            }],
            ..DeleteRecordsTopic::default()
        }],
        timeout_ms: TIMEOUT_MS,
        ..DeleteRecordsRequest::default()
    };
    ask(&request, desk)
}

fn pick_topic(kind: TopicKind, desk: &mut Desk<'_>) -> Option<String> {
    let of_kind: Vec<&str> = desk
        .oracle
        .topics()
        .filter(|topic| topic.kind == kind)
        .map(|topic| topic.name.as_str())
        .collect();
    desk.random.pick(&of_kind).map(|name| (*name).to_owned())
}

fn pick_partition(wanted: impl Fn(TopicKind) -> bool, desk: &mut Desk<'_>) -> Option<Partition> {
    let all: Vec<&Partition> =
        desk.oracle.partitions().filter(|place| wanted(place.kind)).collect();
    desk.random.pick(&all).map(|place| (*place).clone())
}

impl Workload for Administrator {
    fn name(&self) -> String {
        "administrator".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, desk: &mut Desk<'_>) {
        self.begin(desk);
    }

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        if let Some(task) = self.under_way.take() {
            self.done(task, answer, desk);
        }
        desk.wake_after_ms(1);
    }

    fn failed(&mut self, _: u64, desk: &mut Desk<'_>) {
        if let Some(task) = self.under_way.take() {
            // The outcome is unknown, so check the metadata.
            self.look |= matches!(task, Task::Create(_) | Task::Grow);
        }
        desk.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        self.begin(desk);
        if !self.is_done() {
            desk.wake_after_ms(RETRY_MS);
        }
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
        self.look = true;
    }

    fn missing(&self) -> Option<String> {
        let settled = self.winding_down && !self.look && self.under_way.is_none();
        if settled && self.unwanted.is_empty() {
            None
        } else if self.winding_down {
            Some(format!("{:?}, to be deleted {:?}", self.under_way, self.unwanted))
        } else {
            Some("it goes on".to_owned())
        }
    }
}
