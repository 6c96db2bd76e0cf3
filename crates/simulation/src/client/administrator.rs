//! An administrator: creates topics, deletes and changes them, deletes records, moves replicas.

use super::workload::{Role, Workload, WorkloadContext};
use crate::faults::Hazard;
use crate::invariants::Observation;
use crate::oracle::{Oracle, Partition, TopicKind};
use crate::random::Random;
use headwater_client::internal::core::RawResponse;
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

/// A simulated admin client that creates, changes and deletes topics.
#[derive(Debug)]
pub struct Administrator {
    plan: AdminPlan,
    /// The class of faults that topics must survive; `None` in a single-machine simulation.
    hazard: Option<Hazard>,
    /// The names of the topics that must exist.
    wanted: Vec<String>,
    /// Topics whose deletion was requested but not yet confirmed.
    unwanted: Vec<String>,
    in_flight: Option<Task>,
    /// Whether metadata must be fetched before the next change.
    needs_metadata: bool,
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
    /// Creates an administrator that still has to create all topics in `plan`.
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
            in_flight: None,
            needs_metadata: false,
            winding_down: false,
            next_change_at: 0,
        }
    }

    /// Sets the class of faults that the cluster's topics must survive.
    pub(crate) fn with_hazard(self, hazard: Option<Hazard>) -> Self {
        Self { hazard, ..self }
    }

    fn next_task(&mut self, context: &mut WorkloadContext<'_>) -> Option<Task> {
        if self.needs_metadata {
            return Some(Task::Look);
        }
        if let Some(name) = self.unwanted.first() {
            return Some(Task::Delete(name.clone()));
        }
        let missing = self.wanted.iter().find(|name| context.oracle.topic(name).is_none());
        if let Some(name) = missing {
            return Some(Task::Create(name.clone()));
        }
        if self.winding_down || context.now() < self.next_change_at {
            return None;
        }
        self.next_change_at = context.now() + context.random.around(self.plan.every_ms * 1_000);
        Some(match context.random.below(10) {
            0..=2 => Task::Delete(pick_topic(TopicKind::Passing, context)?),
            3..=4 => {
                let partition = pick_partition(|kind| kind == TopicKind::Trimmed, context)?;
                let committed = context.oracle.committed_before(partition.key);
                let below = i64::try_from(context.random.below(committed as u64 + 1)).unwrap_or(0);
                Task::Trim(partition.key, below)
            }
            5 => Task::Grow,
            6..=7 => Task::Configure,
            8 => Task::Move,
            _ => Task::Look,
        })
    }

    fn send_next(&mut self, context: &mut WorkloadContext<'_>) {
        if self.in_flight.is_some() {
            return;
        }
        let Some(task) = self.next_task(context) else { return };
        let sent = match &task {
            Task::Look => {
                let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
                send_request(&request, context)
            }
            Task::Create(name) => self.create(name, context),
            Task::Delete(name) => {
                context.oracle.topic_deleting(name);
                if !self.unwanted.contains(name) {
                    self.unwanted.push(name.clone());
                }
                // In a cluster, delete by id, because a timed-out request may arrive after the topic was recreated.
                let id = context.oracle.deleting(name).filter(|_| context.oracle.is_cluster());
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
                send_request(&request, context)
            }
            Task::Grow => create_partitions(context),
            Task::Configure => self.configure(context),
            Task::Trim(key, below) => delete_records(*key, *below, context),
            Task::Move => self.move_replica(context),
        };
        if sent {
            context.oracle.count_operation();
            self.in_flight = Some(task);
        }
    }

    fn create(&self, name: &str, context: &mut WorkloadContext<'_>) -> bool {
        let mut configs = vec![
            ("internal.segment.bytes", self.plan.segment_bytes.to_string()),
            ("index.interval.bytes", context.random.between(64, 4_096).to_string()),
            ("file.delete.delay.ms", context.random.between(0, 5_000).to_string()),
        ];
        if TopicKind::of(name).is_some_and(TopicKind::keeps_its_front) {
            // Turn retention off for this topic, because it must keep its oldest records even if the user configured a
            // short default retention.
            configs.extend(["retention.ms", "retention.bytes"].map(|name| (name, "-1".to_owned())));
        } else if TopicKind::of(name) == Some(TopicKind::Expiring) {
            configs.push(("segment.ms", "3000".to_owned()));
        } else {
            configs.extend(context.oracle.endless_retention());
        }
        if TopicKind::of(name) == Some(TopicKind::Aging) {
            configs.push(("retention.bytes", (self.plan.segment_bytes * 3).to_string()));
        }
        if TopicKind::of(name) == Some(TopicKind::Compacted) {
            let ratio = context.random.between(1, 600) as f64 / 1_000.0;
            configs.push(("cleanup.policy", "compact".to_owned()));
            configs.push(("min.cleanable.dirty.ratio", ratio.to_string()));
            configs.push(("min.compaction.lag.ms", context.random.below(5_000).to_string()));
        }
        if context.random.per_mille(100) {
            configs.push(("preallocate", "true".to_owned()));
        }
        let mut replicas = 1;
        if let Some(hazard) = self.hazard {
            replicas = draw_replica_count(hazard, context.oracle.machines(), context.random);
            configs.extend(draw_protection(hazard, context.random));
            if context.random.per_mille(300) {
                configs.push(("leader.replication.throttled.replicas", "*".to_owned()));
                configs.push(("follower.replication.throttled.replicas", "*".to_owned()));
            }
            if Oracle::allows_unclean_elections(name) && context.random.per_mille(500) {
                configs.push(("unclean.leader.election.enable", "true".to_owned()));
            }
        }
        let partitions = context.random.between(1, 5);
        send_request(&create_topics_request(name, partitions, replicas, configs), context)
    }

    fn configure(&self, context: &mut WorkloadContext<'_>) -> bool {
        let kind = TopicKind::COMMON.get(usize::try_from(context.random.below(4)).unwrap_or(0));
        let Some(name) = kind.and_then(|kind| pick_topic(*kind, context)) else { return false };
        let is_compacted = kind == Some(&TopicKind::Compacted);
        let mut change = match context.random.below(if is_compacted { 6 } else { 4 }) {
            // Switching to `delete` loses no records, because none gets old enough for retention during a simulation
            // run.
            4 => ("cleanup.policy", "delete".to_owned()),
            5 => ("cleanup.policy", "compact".to_owned()),
            0 => {
                let bytes =
                    self.plan.segment_bytes / 2 + context.random.below(self.plan.segment_bytes);
                ("internal.segment.bytes", bytes.to_string())
            }
            1 => ("flush.messages", context.random.between(1, 1_000).to_string()),
            2 => ("index.interval.bytes", context.random.between(64, 4_096).to_string()),
            _ => ("segment.ms", context.random.between(2_000, 600_000).to_string()),
        };
        if let Some(hazard) = self.hazard.filter(|_| context.random.per_mille(500)) {
            let [min_in_sync, durability] = draw_protection(hazard, context.random);
            change = if context.random.per_mille(500) { min_in_sync } else { durability };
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
        send_request(&request, context)
    }

    fn move_replica(&self, context: &mut WorkloadContext<'_>) -> bool {
        let Some(partition) = pick_partition(|kind| kind != TopicKind::Victim, context) else {
            return false;
        };
        let Some(folder) = context.random.pick(&self.plan.folders) else { return false };
        context.route_to_leader(&partition);
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: Str::from(folder.as_str()),
                topics: vec![AlterReplicaLogDirTopic {
                    name: Str::from(partition.topic),
                    partitions: vec![partition.index],
                    ..AlterReplicaLogDirTopic::default()
                }],
                ..AlterReplicaLogDir::default()
            }],
            ..AlterReplicaLogDirsRequest::default()
        };
        send_request(&request, context)
    }

    fn handle_metadata(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<MetadataResponse>(answer) else { return };
        self.needs_metadata = false;
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            // Tolerate a deleted topic in a stale response: this broker may have older metadata than the broker that
            // confirmed the deletion.
            let is_old =
                context.oracle.is_cluster() && !is_in_newest_metadata(topic.topic_id, context);
            if context.oracle.is_deleted(topic.topic_id) && !is_old {
                let what = format!("{name} {}", topic.topic_id);
                context.oracle.violated("a deleted topic does not come back", what);
            }
            if topic.error_code == 0 && !self.unwanted.iter().any(|unwanted| **unwanted == **name) {
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(0);
                context.oracle.topic_seen(name, topic.topic_id, partitions);
            }
        }
        let told =
            |name: &str| response.topics.iter().any(|topic| topic.name.as_deref() == Some(name));
        let missing: Vec<String> = context
            .oracle
            .topics()
            .filter(|topic| !told(&topic.name))
            .map(|topic| topic.name.clone())
            .collect();
        for name in missing {
            if context.oracle.is_cluster() {
                self.needs_metadata = true;
                continue;
            }
            context.oracle.violated("a topic that was told of stays", name);
        }
    }

    fn handle_response(
        &mut self,
        task: Task,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) {
        match task {
            Task::Look => self.handle_metadata(answer, context),
            Task::Create(name) => {
                let Some(response) = context.read::<CreateTopicsResponse>(answer) else { return };
                let Some(topic) = response.topics.first() else { return };
                match ErrorCode::from_code(topic.error_code) {
                    Some(ErrorCode::None) => {
                        context.oracle.observe(&Observation::TopicCreated {
                            name: &name,
                            id: topic.topic_id,
                        });
                        context.oracle.topic_seen(&name, topic.topic_id, topic.num_partitions);
                    }
                    code => {
                        check_error_code(
                            code,
                            &[ErrorCode::TopicAlreadyExists],
                            "CreateTopics",
                            context,
                        );
                        self.needs_metadata = true;
                    }
                }
            }
            Task::Delete(name) => {
                let Some(response) = context.read::<DeleteTopicsResponse>(answer) else { return };
                let code = response.responses.first().map_or(-1, |topic| topic.error_code);
                let code = ErrorCode::from_code(code);
                let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
                // An unknown-topic error does not prove the deletion, because a broker with stale metadata also returns
                // it for a new topic.
                let going = context.oracle.deleting(&name);
                let exists = going.is_some_and(|id| is_in_newest_metadata(id, context));
                if code.is_some_and(|code| {
                    code == ErrorCode::None || (unknown.contains(&code) && !exists)
                }) {
                    self.unwanted.retain(|unwanted| *unwanted != name);
                    context.oracle.topic_deleted(&name);
                }
                check_error_code(code, &unknown, "DeleteTopics", context);
            }
            Task::Trim(key, below) => {
                let Some(response) = context.read::<DeleteRecordsResponse>(answer) else { return };
                let partition = response.topics.first().and_then(|topic| topic.partitions.first());
                let code = partition.map_or(-1, |partition| partition.error_code);
                // Allow these errors, because the partition may have been damaged, moved or trimmed by retention since
                // the offset was chosen.
                let may = [ErrorCode::KafkaStorageError, ErrorCode::OffsetOutOfRange];
                check_error_code(ErrorCode::from_code(code), &may, "DeleteRecords", context);
                if let Some(partition) = partition.filter(|partition| partition.error_code == 0) {
                    if partition.low_watermark < below && !context.oracle.is_rotten(key) {
                        let what = format!("{key}: to {}, not {below}", partition.low_watermark);
                        context.oracle.violated("records are deleted as far as was asked", what);
                    }
                    context.oracle.observe(&Observation::Deleted { key, below });
                }
            }
            Task::Grow => {
                self.needs_metadata = true;
                let Some(response) = context.read::<CreatePartitionsResponse>(answer) else {
                    return;
                };
                let code = response.results.first().map_or(-1, |topic| topic.error_code);
                // Allow `InvalidPartitions`, because an earlier attempt may already have added the partitions.
                let may = [ErrorCode::InvalidPartitions];
                check_error_code(ErrorCode::from_code(code), &may, "CreatePartitions", context);
            }
            Task::Configure => {
                let Some(response) = context.read::<IncrementalAlterConfigsResponse>(answer) else {
                    return;
                };
                let code = response.responses.first().map_or(-1, |resource| resource.error_code);
                check_error_code(
                    ErrorCode::from_code(code),
                    &[],
                    "IncrementalAlterConfigs",
                    context,
                );
            }
            Task::Move => {
                let Some(response) = context.read::<AlterReplicaLogDirsResponse>(answer) else {
                    return;
                };
                let partition = response.results.first().and_then(|topic| topic.partitions.first());
                let code = partition.map_or(-1, |partition| partition.error_code);
                let may = [ErrorCode::KafkaStorageError];
                check_error_code(ErrorCode::from_code(code), &may, "AlterReplicaLogDirs", context);
            }
        }
    }
}

fn is_in_newest_metadata(topic: TopicId, context: &WorkloadContext<'_>) -> bool {
    context.oracle.image().is_some_and(|image| image.topic(topic).is_some())
}

/// Picks a random replication factor, most often 3. It is raised to the minimum that `hazard` requires, and capped at
/// `machines`.
pub(super) fn draw_replica_count(hazard: Hazard, machines: usize, random: &mut Random) -> usize {
    let count = random.pick(&[1, 2, 2, 3, 3, 3, 3, 3, 4, 5]).copied().unwrap_or(3);
    usize::try_from(hazard.copies_min().max(count)).unwrap_or(machines).min(machines)
}

/// Draws random topic configs with which a topic survives the faults of `hazard`.
fn draw_protection(hazard: Hazard, random: &mut Random) -> [(&'static str, String); 2] {
    let min_in_sync = random.pick(&[1, 1, 2, 2, 2, 3]).copied().unwrap_or(2);
    let is_unsynced = hazard.allows_unsynced() && random.per_mille(600);
    [
        ("min.insync.replicas", hazard.copies_min().max(min_in_sync).to_string()),
        ("durability", if is_unsynced { "replicated" } else { "fsync" }.to_owned()),
    ]
}

/// The request that creates a topic.
pub(super) fn create_topics_request(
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
pub(super) fn check_error_code(
    code: Option<ErrorCode>,
    may: &[ErrorCode],
    command: &str,
    context: &mut WorkloadContext<'_>,
) {
    let always = [
        ErrorCode::None,
        ErrorCode::RequestTimedOut,
        ErrorCode::NotController,
        ErrorCode::ThrottlingQuotaExceeded,
    ];
    // In a cluster, also allow these errors, because this broker's metadata may lag behind a change that another broker
    // has confirmed.
    let soon = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InvalidReplicationFactor,
        ErrorCode::ReplicaNotAvailable,
    ];
    let is_late = |code: &ErrorCode| context.oracle.is_cluster() && soon.contains(code);
    if !code.is_some_and(|code| always.contains(&code) || may.contains(&code) || is_late(&code)) {
        context.oracle.violated("a sound command is not refused", format!("{command}: {code:?}"));
    }
}

/// Sends a request at the highest supported API version. Returns false if there is no connection.
pub(super) fn send_request<R: headwater_protocol::Request>(
    request: &R,
    context: &mut WorkloadContext<'_>,
) -> bool {
    context.version::<R>().is_some_and(|version| context.send(request, version, 1))
}

fn create_partitions(context: &mut WorkloadContext<'_>) -> bool {
    let Some(name) = pick_topic(TopicKind::Stable, context) else { return false };
    let partitions = context.oracle.topic(&name).map_or(0, |topic| topic.partitions);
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
    send_request(&request, context)
}

fn delete_records(key: Key, below: i64, context: &mut WorkloadContext<'_>) -> bool {
    let partition = context.oracle.partitions().find(|partition| partition.key == key).cloned();
    let Some(partition) = partition else { return false };
    context.route_to_leader(&partition);
    // Notify the oracle before sending, because the records may be deleted even if the request fails.
    context.oracle.trimmed(key, below);
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from(partition.topic),
            partitions: vec![DeleteRecordsPartition {
                partition_index: partition.index,
                offset: below,
                ..DeleteRecordsPartition::default()
            }],
            ..DeleteRecordsTopic::default()
        }],
        timeout_ms: TIMEOUT_MS,
        ..DeleteRecordsRequest::default()
    };
    send_request(&request, context)
}

fn pick_topic(kind: TopicKind, context: &mut WorkloadContext<'_>) -> Option<String> {
    let of_kind: Vec<&str> = context
        .oracle
        .topics()
        .filter(|topic| topic.kind == kind)
        .map(|topic| topic.name.as_str())
        .collect();
    context.random.pick(&of_kind).map(|name| (*name).to_owned())
}

fn pick_partition(
    wanted: impl Fn(TopicKind) -> bool,
    context: &mut WorkloadContext<'_>,
) -> Option<Partition> {
    let all: Vec<&Partition> =
        context.oracle.partitions().filter(|partition| wanted(partition.kind)).collect();
    context.random.pick(&all).map(|partition| (*partition).clone())
}

impl Workload for Administrator {
    fn name(&self) -> String {
        "administrator".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, context: &mut WorkloadContext<'_>) {
        self.send_next(context);
    }

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        if let Some(task) = self.in_flight.take() {
            self.handle_response(task, response, context);
        }
        context.wake_after_ms(1);
    }

    fn failed(&mut self, _: u64, context: &mut WorkloadContext<'_>) {
        if let Some(task) = self.in_flight.take() {
            // A failed request may still have created a topic or partitions, so refresh the metadata to find out.
            self.needs_metadata |= matches!(task, Task::Create(_) | Task::Grow);
        }
        context.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        self.send_next(context);
        if !self.is_done() {
            context.wake_after_ms(RETRY_MS);
        }
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
        self.needs_metadata = true;
    }

    fn missing(&self) -> Option<String> {
        let settled = self.winding_down && !self.needs_metadata && self.in_flight.is_none();
        if settled && self.unwanted.is_empty() {
            None
        } else if self.winding_down {
            Some(format!("{:?}, to be deleted {:?}", self.in_flight, self.unwanted))
        } else {
            Some("it goes on".to_owned())
        }
    }
}
