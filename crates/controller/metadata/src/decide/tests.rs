//! Example-based tests of each decision, and helpers shared with the other tests.

use super::*;
use crate::command::*;
use headwater_types::topics::CONFIG_VALUE_BYTES_MAX;
use headwater_types::{BrokerId, DirectoryId, PartitionIndex};

/// A broker's registration command.
pub(crate) fn broker(id: i32) -> RegisterBroker {
    let mut bytes = [0xa0u8; 16];
    bytes[12..].copy_from_slice(&id.to_be_bytes());
    RegisterBroker {
        broker: BrokerId(id),
        cluster_id: None,
        incarnation_id: Uuid(bytes),
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        log_dirs: vec![DirectoryId::from_random(bytes)],
        fenced: false,
    }
}

/// Returns a metadata image in which the given brokers are registered.
pub(crate) fn image_with_brokers<const N: usize>(brokers: [RegisterBroker; N]) -> Image {
    let mut cluster = TestCluster::default();
    for broker in brokers {
        cluster.run(Command::RegisterBroker(broker)).unwrap();
    }
    cluster.image
}

/// A cluster for tests: its metadata image, the records applied so far, and a counter for unique ids.
#[derive(Default)]
pub(crate) struct TestCluster {
    pub(crate) image: Image,
    pub(crate) records: Vec<MetadataRecord>,
    next_id: u64,
}

impl TestCluster {
    /// Runs a command and applies its records to the test cluster's image.
    pub(crate) fn run(&mut self, command: Command) -> Result<CommandReply, CommandError> {
        self.run_under(command, &Policy::free())
    }

    /// Like `run`, with the given policy.
    pub(crate) fn run_under(
        &mut self,
        command: Command,
        policy: &Policy,
    ) -> Result<CommandReply, CommandError> {
        let next_id = &mut self.next_id;
        let mut ids = || {
            *next_id += 1;
            let mut bytes = [0x11u8; 16];
            bytes[8..].copy_from_slice(&next_id.to_be_bytes());
            bytes
        };
        let mut context = DecideContext::new(0, &mut ids, policy);
        let decision = decide(&self.image, &command, &mut context)?;
        self.image = decision.after.finish(self.image.position());
        self.records.extend(decision.records);
        Ok(decision.reply)
    }
}

/// Builds a `NewTopic` with this name and default settings.
pub(crate) fn create(name: &str) -> NewTopic {
    NewTopic { name: name.to_owned(), ..NewTopic::default() }
}

fn create_all(topics: Vec<NewTopic>) -> Command {
    Command::CreateTopics(CreateTopics { topics, validate_only: false })
}

fn codes<T>(results: &[ItemResult<T>]) -> Vec<ErrorCode> {
    results
        .iter()
        .map(|result| result.as_ref().err().map_or(ErrorCode::None, |error| error.code))
        .collect()
}

fn created(reply: CommandReply) -> Vec<ItemResult<CreatedTopic>> {
    let CommandReply::TopicsCreated(results) = reply else { panic!("{reply:?}") };
    results
}

fn one_broker() -> TestCluster {
    TestCluster { image: image_with_brokers([broker(1)]), ..TestCluster::default() }
}

#[test]
fn a_request_may_succeed_in_part() {
    let mut cluster = one_broker();
    let mut wide = create("wide");
    wide.partitions = 3;
    let mut none = create("none");
    none.partitions = 0;
    let mut replicas = create("replicas");
    replicas.replication_factor = 2;
    let topics = vec![
        create("a.b"),
        wide,
        create("twice"),
        create("twice"),
        create("no way"),
        none,
        replicas,
    ];
    let results = created(cluster.run(create_all(topics)).unwrap());
    assert_eq!(
        codes(&results),
        [
            ErrorCode::None,
            ErrorCode::None,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidTopicException,
            ErrorCode::InvalidPartitions,
            ErrorCode::InvalidReplicationFactor,
        ]
    );
    assert_eq!(cluster.image.topic_count(), 2);
    assert_eq!(cluster.image.partition_count(), 4);
    let wide = cluster.image.topic_named("wide").unwrap();
    assert_eq!(results[1].as_ref().unwrap().id, wide.id);
    assert_eq!((wide.partition_count(), wide.replication_factor()), (3, 1));
    for (_, partition) in wide.partitions() {
        assert_eq!(partition.leader, Some(BrokerId(1)));
        assert!(!partition.directories[0].is_zero(), "a broker's only folder is chosen at once");
    }
    let results = created(cluster.run(create_all(vec![create("a_b"), create("a.b")])).unwrap());
    let messages: Vec<_> =
        results.iter().map(|r| r.clone().unwrap_err().message.unwrap()).collect();
    assert_eq!(
        messages,
        ["Topic 'a_b' collides with existing topic: a.b", "Topic 'a.b' already exists."]
    );
}

#[test]
fn invalid_topic_names_get_kafkas_messages() {
    let message = |name: &str| check_topic_name(name).unwrap_err().message.unwrap();
    assert_eq!(message(""), "Topic name is invalid: the empty string is not allowed");
    assert_eq!(message(".."), "Topic name is invalid: '..' is not allowed");
    assert_eq!(
        message("x/y"),
        "Topic name is invalid: 'x/y' contains one or more characters other than ASCII \
         alphanumerics, '.', '_' and '-'"
    );
    let long = "a".repeat(250);
    assert_eq!(
        message(&long),
        format!(
            "Topic name is invalid: the length of '{long}' is longer than the max allowed length 249"
        )
    );
    assert!(check_topic_name(&long[..249]).is_ok());
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = one_broker();
    let topics = vec![create("a"), create("b c")];
    let reply = cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: true }));
    assert_eq!(
        codes(&created(reply.unwrap())),
        [ErrorCode::None, ErrorCode::InvalidTopicException]
    );
    assert_eq!(cluster.image.topic_count(), 0);
    assert!(cluster.records.is_empty());
}

#[test]
fn limits_are_enforced_at_their_exact_values() {
    let mut cluster = one_broker();
    let wide = |partitions| NewTopic { partitions, ..create("wide") };
    let error = cluster.run(create_all(vec![wide(10_001)])).unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
    assert_eq!(
        error.message.as_deref(),
        Some("Excessively large number of partitions per request.")
    );
    let error = cluster.run(create_all(vec![wide(10_000)])).unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation, "the topic itself is one record more");
    cluster.run(create_all(vec![wide(9_999)])).unwrap();
    assert_eq!(cluster.image.partition_count(), 9_999);
    let more = |count| {
        let topics = vec![MorePartitions { name: "wide".into(), count, assignments: None }];
        Command::CreatePartitions(CreatePartitions { topics, validate_only: false })
    };
    let outcome = |reply| match reply {
        Ok(CommandReply::PartitionsCreated(results)) => codes(&results)[0],
        other => panic!("{other:?}"),
    };
    assert_eq!(outcome(cluster.run(more(10_001))), ErrorCode::PolicyViolation);
    assert_eq!(outcome(cluster.run(more(9_999))), ErrorCode::InvalidPartitions);
    assert_eq!(outcome(cluster.run(more(-1))), ErrorCode::InvalidPartitions);
    assert_eq!(outcome(cluster.run(more(10_000))), ErrorCode::None);
    let many = vec![create("x"); limits::ITEMS_PER_COMMAND_MAX + 1];
    assert_eq!(cluster.run(create_all(many)).unwrap_err().code, ErrorCode::PolicyViolation);
}

#[test]
fn internal_topics_cannot_gain_partitions() {
    let mut cluster = one_broker();
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state", "orders"] {
        cluster.run(create_all(vec![create(name)])).unwrap();
        let topics = vec![MorePartitions { name: name.into(), count: 9, assignments: None }];
        let command = CreatePartitions { topics, validate_only: false };
        let reply = cluster.run(Command::CreatePartitions(command)).unwrap();
        let CommandReply::PartitionsCreated(mut results) = reply else { panic!("{reply:?}") };
        let refused = results.remove(0).err().map(|error| (error.code, error.message.unwrap()));
        let text = format!(
            "The number of partitions of {name} cannot be changed: its records would not be found again."
        );
        let expected = (name != "orders").then_some((ErrorCode::InvalidPartitions, text));
        assert_eq!(refused, expected);
    }
}

#[test]
fn a_manual_assignment_is_checked() {
    let mut cluster = one_broker();
    let mut case = |assignments: &[(i32, &[i32])], partitions: i32, replication_factor: i16| {
        let assignments = assignments
            .iter()
            .map(|(index, brokers)| {
                let brokers = brokers.iter().map(|&id| BrokerId(id)).collect();
                (PartitionIndex(*index), brokers)
            })
            .collect();
        let topic = NewTopic { assignments, partitions, replication_factor, ..create("manual") };
        created(cluster.run(create_all(vec![topic])).unwrap())
            .remove(0)
            .map_err(|error| (error.code, error.message.unwrap()))
    };
    let bad = |text: &str| (ErrorCode::InvalidReplicaAssignment, text.to_owned());
    assert_eq!(
        case(&[(0, &[7])], -1, -1).unwrap_err(),
        bad("The manual partition assignment includes broker 7, but no such broker is registered.")
    );
    assert_eq!(
        case(&[(0, &[1, 1])], -1, -1).unwrap_err(),
        bad("The manual partition assignment includes the broker 1 more than once.")
    );
    assert_eq!(
        case(&[(0, &[])], -1, -1).unwrap_err(),
        bad("The manual partition assignment includes an empty replica list.")
    );
    assert_eq!(
        case(&[(1, &[1])], -1, -1).unwrap_err(),
        bad("partitions should be a consecutive 0-based integer sequence")
    );
    assert_eq!(case(&[(0, &[1])], 1, -1).unwrap_err().0, ErrorCode::InvalidRequest);
    assert_eq!(case(&[(0, &[1])], -1, 1).unwrap_err().0, ErrorCode::InvalidRequest);
    assert_eq!(case(&[(0, &[1]), (1, &[1])], -1, -1).unwrap().partitions, 2);
}

#[test]
fn topics_are_deleted_by_name_or_id() {
    let mut cluster = one_broker();
    cluster.run(create_all(vec![create("a"), create("b"), create("c"), create("d")])).unwrap();
    let id = |cluster: &TestCluster, name: &str| cluster.image.topic_id(name).unwrap();
    let (b, c) = (id(&cluster, "b"), id(&cluster, "c"));
    let topics = vec![
        TopicRef::Name("a".into()),
        TopicRef::Id(b),
        TopicRef::Name("c".into()),
        TopicRef::Id(c),
        TopicRef::Name("nope".into()),
        TopicRef::Id(Uuid([9; 16])),
        TopicRef::Id(Uuid::ZERO),
        TopicRef::Name("d".into()),
        TopicRef::Name("d".into()),
    ];
    let command = Command::DeleteTopics(DeleteTopics { topics });
    let disabled = Policy { delete_topic_enable: false, ..Policy::free() };
    let error = cluster.run_under(command.clone(), &disabled).unwrap_err();
    assert_eq!(error.code, ErrorCode::TopicDeletionDisabled);
    let CommandReply::TopicsDeleted(results) = cluster.run(command).unwrap() else { panic!() };
    let outcomes: Vec<_> = results.iter().map(|result| result.outcome.clone()).collect();
    assert_eq!(
        codes(&outcomes),
        [
            ErrorCode::None,
            ErrorCode::None,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownTopicId,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
        ]
    );
    assert_eq!(results[1].name.as_deref(), Some("b"));
    let left: Vec<_> = cluster.image.topics_by_name().map(|topic| topic.name.to_string()).collect();
    assert_eq!(left, ["c", "d"]);
    assert_eq!(cluster.image.partition_count(), 2);
}

/// Config rules for tests: `cleanup.policy` is a list with a default, and `bad` is rejected as unknown.
struct SomeRules;

impl ConfigRules for SomeRules {
    fn validate(
        &self,
        _: &ConfigResource,
        configs: &Configs,
        _: &Configs,
    ) -> Result<(), CommandError> {
        if configs.contains_key("bad") {
            let text = "Unknown topic config name: bad";
            return Err(CommandError::new(ErrorCode::InvalidConfig, text));
        }
        Ok(())
    }

    fn is_list(&self, _: &ConfigResource, name: &str) -> bool {
        name == "cleanup.policy"
    }

    fn default_value(&self, _: &ConfigResource, name: &str) -> Option<String> {
        (name == "cleanup.policy").then(|| "delete".to_owned())
    }
}

fn change(name: &str, op: ConfigOp, value: Option<&str>) -> ConfigChange {
    ConfigChange { name: name.to_owned(), op, value: value.map(str::to_owned) }
}

#[test]
fn configs_can_be_altered_incrementally() {
    let policy = Policy { configs: Arc::new(SomeRules), ..Policy::free() };
    let mut cluster = one_broker();
    cluster.run(create_all(vec![create("a")])).unwrap();
    let mut alter = |resource: ConfigResource, changes: Vec<ConfigChange>| {
        let resources = vec![ResourceChanges { resource: resource.clone(), changes }];
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        let reply = cluster.run_under(Command::IncrementalAlterConfigs(command), &policy);
        let Ok(CommandReply::ConfigsAltered(results)) = reply else { panic!("{reply:?}") };
        let configs = cluster.image.configs(&resource).map(|configs| {
            configs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>()
        });
        let outcome = results[0].1.clone();
        outcome
            .map(|()| configs.unwrap_or_default())
            .map_err(|error| (error.code, error.message.unwrap()))
    };
    let topic = || ConfigResource::topic("a");
    use ConfigOp::{Append, Delete, Set, Subtract};
    let append = || vec![change("cleanup.policy", Append, Some("compact"))];
    assert_eq!(alter(topic(), append()).unwrap(), ["cleanup.policy=delete,compact"]);
    assert_eq!(alter(topic(), append()).unwrap(), ["cleanup.policy=delete,compact"]);
    assert_eq!(
        alter(topic(), vec![change("cleanup.policy", Subtract, Some("delete"))]).unwrap(),
        ["cleanup.policy=compact"]
    );
    let set = vec![change("retention.ms", Set, Some("5")), change("cleanup.policy", Delete, None)];
    assert_eq!(alter(topic(), set).unwrap(), ["retention.ms=5"]);
    let refused = |code, text: &str| Err((code, text.to_owned()));
    assert_eq!(
        alter(topic(), vec![change("retention.ms", Append, Some("5"))]),
        refused(
            ErrorCode::InvalidConfig,
            "Can't APPEND to key retention.ms because its type is not LIST."
        )
    );
    assert_eq!(
        alter(topic(), vec![change("retention.ms", Set, None)]),
        refused(ErrorCode::InvalidRequest, "Null value not supported for : retention.ms")
    );
    assert_eq!(
        alter(topic(), vec![change("x", Delete, None), change("x", Delete, None)]),
        refused(ErrorCode::InvalidRequest, "Error due to duplicate config keys")
    );
    assert_eq!(
        alter(ConfigResource::topic("b"), vec![change("retention.ms", Set, Some("5"))]),
        refused(ErrorCode::UnknownTopicOrPartition, "The topic 'b' does not exist.")
    );
    assert_eq!(
        alter(topic(), vec![change("bad", Set, Some("5")), change("retention.ms", Delete, None)]),
        refused(ErrorCode::InvalidConfig, "Unknown topic config name: bad")
    );
    let long = "x".repeat(CONFIG_VALUE_BYTES_MAX + 1);
    let error = alter(topic(), vec![change("k", Set, Some(&long))]).unwrap_err();
    assert_eq!(error.0, ErrorCode::InvalidConfig);
    assert!(alter(topic(), vec![change("k", Set, Some(&long[1..]))]).is_ok());
    let broker = |name: &str| ConfigResource {
        kind: crate::image::ConfigResourceKind::Broker,
        name: name.into(),
    };
    let set = || vec![change("log.retention.ms", Set, Some("5"))];
    assert_eq!(alter(broker(""), set()).unwrap(), ["log.retention.ms=5"]);
    assert_eq!(alter(broker("1"), set()).unwrap(), ["log.retention.ms=5"]);
    assert_eq!(alter(broker("7"), set()).unwrap_err().0, ErrorCode::BrokerIdNotRegistered);
    assert_eq!(alter(broker("x"), set()).unwrap_err().0, ErrorCode::InvalidRequest);
    assert!(alter(broker("1"), vec![change("log.retention.ms", Delete, None)]).unwrap().is_empty());
}

#[test]
fn legacy_alter_configs_replaces_all_configs() {
    let mut cluster = one_broker();
    let mut topic = create("a");
    topic.configs = vec![("x".into(), Some("1".into())), ("y".into(), Some("2".into()))];
    cluster.run(create_all(vec![topic])).unwrap();
    let resource = ConfigResource::topic("a");
    let changes = vec![change("y", ConfigOp::Set, Some("3"))];
    let resources = vec![ResourceChanges { resource: resource.clone(), changes }];
    cluster.run(Command::AlterConfigs(AlterConfigs { resources, validate_only: false })).unwrap();
    let configs = cluster.image.configs(&resource).unwrap();
    assert_eq!(configs.len(), 1);
    assert_eq!(configs.get("y").map(|value| &**value), Some("3"));
    let nulls = NewTopic { configs: vec![("z".into(), None)], ..create("b") };
    let results = created(cluster.run(create_all(vec![nulls])).unwrap());
    assert_eq!(
        results[0].clone().unwrap_err().message.as_deref(),
        Some("Null value not supported for topic configs: z")
    );
}

#[test]
fn a_registration_is_idempotent_and_a_new_incarnation_is_not() {
    let mut cluster = TestCluster::default();
    let register = |cluster: &mut TestCluster, broker: RegisterBroker| match cluster
        .run(Command::RegisterBroker(broker))
    {
        Ok(CommandReply::BrokerRegistered { epoch }) => epoch,
        other => panic!("{other:?}"),
    };
    let first = register(&mut cluster, broker(1));
    let records = cluster.records.len();
    assert_eq!(register(&mut cluster, broker(1)), first);
    assert_eq!(cluster.records.len(), records, "nothing new was said");
    cluster.run(create_all(vec![create("a")])).unwrap();
    let mut again = broker(1);
    again.incarnation_id = Uuid([3; 16]);
    assert_eq!(register(&mut cluster, again), first + 1);
    let topic = cluster.image.topic_named("a").unwrap();
    let partition = topic.partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.leader, Some(BrokerId(1)));
    assert_eq!(partition.leader_epoch.0, 1, "its log may end earlier than before");

    let mut other = broker(2);
    other.log_dirs = broker(1).log_dirs;
    let error = cluster.run(Command::RegisterBroker(other)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRegistration);
    cluster
        .run(Command::InitializeCluster(InitializeCluster {
            cluster_id: "one".into(),
            features: vec![("headwater.version".into(), 1)],
        }))
        .unwrap();
    let mut foreign = broker(2);
    foreign.cluster_id = Some("two".into());
    let error = cluster.run(Command::RegisterBroker(foreign)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InconsistentClusterId);
    let error = cluster.run(Command::RegisterBroker(broker(2))).unwrap_err();
    assert_eq!(error.code, ErrorCode::UnsupportedVersion, "it does not know headwater.version");
}

#[test]
fn leaders_move_when_a_broker_goes_and_come_back_with_it() {
    let mut cluster =
        TestCluster { image: image_with_brokers([broker(1), broker(2)]), ..TestCluster::default() };
    let mut topic = create("a");
    topic.partitions = 4;
    topic.replication_factor = 2;
    cluster.run(create_all(vec![topic])).unwrap();
    let leaders = |cluster: &TestCluster| -> Vec<i32> {
        let topic = cluster.image.topic_named("a").unwrap();
        topic.partitions().map(|(_, p)| p.leader.map_or(-1, |id| id.0)).collect()
    };
    assert_eq!(leaders(&cluster).iter().filter(|&&id| id == 1).count(), 2);
    cluster.run(Command::FenceBroker(BrokerId(1))).unwrap();
    assert_eq!(leaders(&cluster), [2; 4]);
    cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
    assert_eq!(leaders(&cluster), [-1; 4]);
    cluster.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    assert_eq!(leaders(&cluster), [-1; 4], "only 2 has everything");
    cluster.run(Command::UnfenceBroker(BrokerId(2))).unwrap();
    assert_eq!(leaders(&cluster), [2; 4]);

    let id = cluster.image.topic_id("a").unwrap();
    let topic_partition =
        headwater_types::TopicPartition { topic: id, partition: PartitionIndex(0) };
    let state =
        cluster.image.topic(id).unwrap().partition(topic_partition.partition).unwrap().clone();
    let epoch = |cluster: &TestCluster, id| cluster.image.broker(BrokerId(id)).unwrap().epoch;
    let request = PartitionAlteration {
        partition: topic_partition,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        new_isr: vec![(BrokerId(2), -1), (BrokerId(1), epoch(&cluster, 1))],
        leader_recovering: false,
    };
    let alter = |cluster: &mut TestCluster, request: &PartitionAlteration| {
        let command = AlterPartition {
            broker: BrokerId(2),
            broker_epoch: epoch(cluster, 2),
            partitions: vec![request.clone()],
        };
        match cluster.run(Command::AlterPartition(command)).unwrap() {
            CommandReply::PartitionsAltered(results) => results[0].1.clone(),
            other => panic!("{other:?}"),
        }
    };
    let stale = PartitionAlteration {
        new_isr: vec![(BrokerId(2), -1), (BrokerId(1), 99)],
        ..request.clone()
    };
    assert_eq!(alter(&mut cluster, &stale).unwrap_err().code, ErrorCode::IneligibleReplica);
    let without_leader =
        PartitionAlteration { new_isr: vec![(BrokerId(1), -1)], ..request.clone() };
    assert_eq!(alter(&mut cluster, &without_leader).unwrap_err().code, ErrorCode::InvalidRequest);
    let decided = alter(&mut cluster, &request).unwrap();
    assert_eq!(decided.isr.len(), 2);
    assert_eq!(alter(&mut cluster, &request).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
    // Proposing the unchanged ISR must still bump the partition epoch, so that an earlier request that is still in
    // flight cannot succeed.
    let again = PartitionAlteration { partition_epoch: decided.partition_epoch, ..request.clone() };
    let confirmed = alter(&mut cluster, &again).unwrap();
    assert_eq!(confirmed.isr, decided.isr);
    assert_eq!(alter(&mut cluster, &again).unwrap_err().code, ErrorCode::InvalidUpdateVersion);

    let elect = |partitions| {
        Command::ElectLeaders(ElectLeaders { election: ElectionType::Preferred, partitions })
    };
    let CommandReply::LeadersElected(results) =
        cluster.run(elect(Some(vec![topic_partition]))).unwrap()
    else {
        panic!()
    };
    let preferred = state.replicas[0];
    let expected =
        if preferred == BrokerId(2) { ErrorCode::ElectionNotNeeded } else { ErrorCode::None };
    assert_eq!(codes(&[results[0].1.clone()]), [expected]);
    assert_eq!(leaders(&cluster)[0], preferred.0);
}

#[test]
fn a_topic_gets_all_its_replicas_although_a_broker_is_fenced() {
    let mut cluster = TestCluster {
        image: image_with_brokers([broker(1), broker(2), broker(3), broker(4)]),
        ..TestCluster::default()
    };
    for away in [3, 4] {
        cluster.run(Command::FenceBroker(BrokerId(away))).unwrap();
    }
    cluster.run(create_all(vec![create("t")])).unwrap();
    let topic = cluster.image.topic_named("t").unwrap();
    let partition = topic.partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.replicas.len(), 3);
    assert_eq!(partition.isr.len(), 2, "the one that is away is not in sync");
    assert!(partition.leader.is_some_and(|leader| leader.0 < 3));
}

#[test]
fn a_late_command_does_not_hit_the_next_incarnation_of_a_broker() {
    let mut cluster =
        TestCluster { image: image_with_brokers([broker(1), broker(2)]), ..TestCluster::default() };
    let change = |cluster: &mut TestCluster, broker_epoch, change| {
        let command = ChangeBrokerState { broker: BrokerId(1), broker_epoch, change };
        cluster.run(Command::ChangeBrokerState(command)).map(drop).map_err(|error| error.code)
    };
    let old = cluster.image.broker(BrokerId(1)).unwrap().epoch;
    let mut again = broker(1);
    again.incarnation_id = Uuid([3; 16]);
    cluster.run(Command::RegisterBroker(again)).unwrap();
    let before = cluster.image.broker(BrokerId(1)).unwrap().clone();
    let changes = [
        BrokerStateChange::Fence,
        BrokerStateChange::Unfence,
        BrokerStateChange::ControlledShutdown,
    ];
    for kind in changes {
        assert_eq!(change(&mut cluster, old, kind), Err(ErrorCode::StaleBrokerEpoch));
    }
    assert_eq!(*cluster.image.broker(BrokerId(1)).unwrap(), before);
    for (kind, is_active) in changes.into_iter().zip([false, true, false]) {
        assert_eq!(change(&mut cluster, before.epoch, kind), Ok(()));
        assert_eq!(cluster.image.is_active(BrokerId(1)), is_active);
    }
}

/// Builds a `NewTopic` with one partition, assigned to the brokers in `replicas`.
fn on(name: &str, replicas: &[i32]) -> NewTopic {
    let replicas = replicas.iter().map(|&id| BrokerId(id)).collect();
    NewTopic { assignments: vec![(PartitionIndex(0), replicas)], ..create(name) }
}

/// Sets `min.insync.replicas` for a topic, or as the cluster default if the name is empty.
fn set_minimum(topic: &str, minimum: &str) -> Command {
    let resource = match topic {
        "" => ConfigResource::all_brokers(),
        topic => ConfigResource::topic(topic),
    };
    let changes = vec![change("min.insync.replicas", ConfigOp::Set, Some(minimum))];
    Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
        resources: vec![ResourceChanges { resource, changes }],
        validate_only: false,
    })
}

#[test]
fn with_a_smaller_minimum_only_replicas_in_sync_are_eligible() {
    for lowered in ["t", ""] {
        let mut cluster = TestCluster {
            image: image_with_brokers([broker(1), broker(2)]),
            ..TestCluster::default()
        };
        cluster.run(create_all(vec![on("t", &[1, 2])])).unwrap();
        let state = |cluster: &TestCluster| {
            let topic = cluster.image.topic_named("t").unwrap();
            topic.partition(PartitionIndex(0)).unwrap().clone()
        };
        cluster.run(set_minimum(lowered, "2")).unwrap();
        cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
        assert_eq!(state(&cluster).elr, [BrokerId(2)], "1 commits nothing alone");
        cluster.run(set_minimum(lowered, "1")).unwrap();
        assert_eq!(state(&cluster).elr, []);
        cluster.run(Command::UnfenceBroker(BrokerId(2))).unwrap();
        cluster.run(Command::FenceBroker(BrokerId(1))).unwrap();
        assert_eq!(state(&cluster).leader, None, "2 may lack what 1 has committed since");
    }
}

#[test]
fn a_broker_that_returns_with_an_empty_log_directory_is_not_elected() {
    let mut two = broker(2);
    two.log_dirs.push(Uuid([0x77; 16]));
    let mut cluster = TestCluster {
        image: image_with_brokers([broker(1), two.clone()]),
        ..TestCluster::default()
    };
    for (name, replicas) in [("shared", &[1, 2][..]), ("only", &[1]), ("several-folders", &[2, 1])]
    {
        cluster.run(create_all(vec![on(name, replicas)])).unwrap();
    }
    let state = |cluster: &TestCluster, name: &str| {
        let topic = cluster.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().clone()
    };
    // Fence broker 2, so that only broker 1 has all records. Then register broker 1 with a new log directory, as after
    // a disk replacement.
    cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
    assert_eq!(state(&cluster, "shared").isr, [BrokerId(1)]);
    let new_folder = Uuid([0x99; 16]);
    let mut again = broker(1);
    (again.incarnation_id, again.log_dirs, again.fenced) = (Uuid([3; 16]), vec![new_folder], true);
    cluster.run(Command::RegisterBroker(again)).unwrap();
    cluster.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    let shared = state(&cluster, "shared");
    assert_eq!((shared.leader, &shared.isr, &shared.elr), (None, &vec![], &vec![]));
    assert_eq!(shared.last_known_leader(), None, "it lost what it had");
    assert_eq!(shared.directory_of(BrokerId(1)), Some(new_folder));
    assert_eq!(state(&cluster, "only").leader, None, "it must not begin empty by itself");

    // Broker 2 has not reported which of its two log directories holds the replica, and restarts with only one of them.
    let mut cluster = TestCluster {
        image: image_with_brokers([broker(1), two.clone()]),
        ..TestCluster::default()
    };
    cluster.run(create_all(vec![on("t", &[2, 1])])).unwrap();
    assert_eq!(state(&cluster, "t").directory_of(BrokerId(2)), Some(Uuid::ZERO));
    let mut same = two.clone();
    same.incarnation_id = Uuid([4; 16]);
    cluster.run(Command::RegisterBroker(same)).unwrap();
    assert_eq!(state(&cluster, "t").isr.len(), 2, "all folders are there");
    (two.incarnation_id, two.log_dirs) = (Uuid([5; 16]), broker(2).log_dirs);
    cluster.run(Command::RegisterBroker(two)).unwrap();
    assert_eq!(
        (state(&cluster, "t").leader, state(&cluster, "t").isr),
        (Some(BrokerId(1)), vec![BrokerId(1)])
    );
}

#[test]
fn another_broker_leads_the_partitions_of_a_failed_log_directory() {
    let (first, second) = (Uuid([0x66; 16]), Uuid([0x77; 16]));
    let mut two = broker(2);
    two.log_dirs = vec![first, second];
    let mut cluster = TestCluster {
        image: image_with_brokers([broker(1), two.clone()]),
        ..TestCluster::default()
    };
    let names = [("failed", first), ("whole", second)];
    for (name, _) in names {
        cluster.run(create_all(vec![on(name, &[2, 1])])).unwrap();
    }
    let place = |cluster: &TestCluster, name: &str| headwater_types::TopicPartition {
        topic: cluster.image.topic_id(name).unwrap(),
        partition: PartitionIndex(0),
    };
    let broker_epoch = cluster.image.broker(BrokerId(2)).unwrap().epoch;
    let replicas = names
        .map(|(name, directory)| ReplicaDirectory { partition: place(&cluster, name), directory });
    let (broker, replicas) = (BrokerId(2), replicas.to_vec());
    let assign = AssignReplicasToDirs { broker, broker_epoch, replicas };
    cluster.run(Command::AssignReplicasToDirs(assign)).unwrap();

    two.log_dirs = vec![second];
    cluster.run(Command::RegisterBroker(two)).unwrap();
    let state = |cluster: &TestCluster, name: &str| {
        let topic = cluster.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().clone()
    };
    let failed = state(&cluster, "failed");
    assert_eq!((failed.leader, &failed.isr), (Some(BrokerId(1)), &vec![BrokerId(1)]));
    let whole = state(&cluster, "whole");
    assert_eq!((whole.leader, whole.isr.len()), (Some(BrokerId(2)), 2));
    // The leader tries to add the failed replica back to the ISR, as it might after a recent fetch from that replica.
    let request = PartitionAlteration {
        partition: place(&cluster, "failed"),
        leader_epoch: failed.leader_epoch,
        partition_epoch: failed.partition_epoch,
        new_isr: vec![(BrokerId(1), -1), (BrokerId(2), broker_epoch)],
        leader_recovering: false,
    };
    let broker_epoch = cluster.image.broker(BrokerId(1)).unwrap().epoch;
    let command = AlterPartition { broker: BrokerId(1), broker_epoch, partitions: vec![request] };
    let CommandReply::PartitionsAltered(results) =
        cluster.run(Command::AlterPartition(command)).unwrap()
    else {
        panic!()
    };
    assert_eq!(results[0].1.as_ref().unwrap_err().code, ErrorCode::IneligibleReplica);
}

#[test]
fn a_log_directory_that_replaced_a_lost_one_has_no_eligible_replicas() {
    let mut cluster =
        TestCluster { image: image_with_brokers([broker(1), broker(2)]), ..TestCluster::default() };
    for (name, replicas) in [("shared", &[1, 2][..]), ("only", &[1])] {
        cluster.run(create_all(vec![on(name, replicas)])).unwrap();
    }
    // Broker 2 is fenced, so only broker 1 has all records. Then broker 1 returns with an empty log directory of the
    // same id.
    cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
    let mut again = broker(1);
    (again.incarnation_id, again.fenced) = (Uuid([3; 16]), true);
    let directories = again.log_dirs.clone();
    cluster.run(Command::RegisterBroker(again)).unwrap();
    let mut lose = LoseDirectories {
        broker: BrokerId(1),
        broker_epoch: 0,
        directories,
        crashed: Vec::new(),
        unsynced: Vec::new(),
        syncs_by_default: true,
    };
    let stale = cluster.run(Command::LoseDirectories(lose.clone())).unwrap_err();
    assert_eq!(stale.code, ErrorCode::StaleBrokerEpoch);
    lose.broker_epoch = cluster.image.broker(BrokerId(1)).unwrap().epoch;
    cluster.run(Command::LoseDirectories(lose)).unwrap();
    cluster.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    let leader = |name: &str| {
        let topic = cluster.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().leader
    };
    assert_eq!((leader("shared"), leader("only")), (None, Some(BrokerId(1))));
}

#[test]
fn two_starts_from_one_backup_allocate_different_producer_ids() {
    let [first, second] = [21, 22].map(|run| {
        let mut cluster = one_broker();
        let restart = RegisterBroker { incarnation_id: Uuid([run; 16]), ..broker(1) };
        cluster.run(Command::RegisterBroker(restart)).unwrap();
        let broker_epoch = cluster.image.broker(BrokerId(1)).unwrap().epoch;
        let ask = AllocateProducerIds { broker: BrokerId(1), broker_epoch };
        match cluster.run(Command::AllocateProducerIds(ask)) {
            Ok(CommandReply::ProducerIds { first, .. }) => first.0,
            other => panic!("{other:?}"),
        }
    });
    assert!(first.abs_diff(second) >= 1 << 32 && first.max(second) < 1 << 53, "{first} {second}");
}

#[test]
fn producer_ids_come_in_blocks_and_never_twice() {
    let mut cluster = one_broker();
    let broker_epoch = cluster.image.broker(BrokerId(1)).unwrap().epoch;
    let ask = |broker_epoch| {
        Command::AllocateProducerIds(AllocateProducerIds { broker: BrokerId(1), broker_epoch })
    };
    let first = |reply| match reply {
        Ok(CommandReply::ProducerIds { first, count: 1000 }) => first.0,
        other => panic!("{other:?}"),
    };
    assert_eq!(first(cluster.run(ask(broker_epoch))), 0);
    assert_eq!(first(cluster.run(ask(broker_epoch))), 1000);
    assert_eq!(cluster.run(ask(broker_epoch + 1)).unwrap_err().code, ErrorCode::StaleBrokerEpoch);
}
