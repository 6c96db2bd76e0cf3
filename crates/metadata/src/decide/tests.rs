//! Example-based tests of each decision, and helpers shared with the other tests.

use super::*;
use crate::command::*;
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

/// An image in which brokers are registered.
pub(crate) fn image_with_brokers<const N: usize>(brokers: [RegisterBroker; N]) -> Image {
    let mut world = World::default();
    for broker in brokers {
        world.run(Command::RegisterBroker(broker)).unwrap();
    }
    world.image
}

/// An image, and a supply of ids that are different each time.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) image: Image,
    pub(crate) records: Vec<MetadataRecord>,
    next_id: u64,
}

impl World {
    /// Decides a command and moves on to the image after it.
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

/// A topic with all defaults.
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

fn one_broker() -> World {
    World { image: image_with_brokers([broker(1)]), ..World::default() }
}

#[test]
fn a_request_may_succeed_in_part() {
    let mut world = one_broker();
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
    let results = created(world.run(create_all(topics)).unwrap());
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
    assert_eq!(world.image.topic_count(), 2);
    assert_eq!(world.image.partition_count(), 4);
    let wide = world.image.topic_named("wide").unwrap();
    assert_eq!(results[1].as_ref().unwrap().id, wide.id);
    assert_eq!((wide.partition_count(), wide.replication_factor()), (3, 1));
    for (_, partition) in wide.partitions() {
        assert_eq!(partition.leader, Some(BrokerId(1)));
        assert!(!partition.directories[0].is_zero(), "a broker's only folder is chosen at once");
    }
    let results = created(world.run(create_all(vec![create("a_b"), create("a.b")])).unwrap());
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
    let mut world = one_broker();
    let topics = vec![create("a"), create("b c")];
    let reply = world.run(Command::CreateTopics(CreateTopics { topics, validate_only: true }));
    assert_eq!(
        codes(&created(reply.unwrap())),
        [ErrorCode::None, ErrorCode::InvalidTopicException]
    );
    assert_eq!(world.image.topic_count(), 0);
    assert!(world.records.is_empty());
}

#[test]
fn limits_are_enforced_at_their_exact_values() {
    let mut world = one_broker();
    let wide = |partitions| NewTopic { partitions, ..create("wide") };
    let error = world.run(create_all(vec![wide(10_001)])).unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
    assert_eq!(
        error.message.as_deref(),
        Some("Excessively large number of partitions per request.")
    );
    let error = world.run(create_all(vec![wide(10_000)])).unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation, "the topic itself is one record more");
    world.run(create_all(vec![wide(9_999)])).unwrap();
    assert_eq!(world.image.partition_count(), 9_999);
    let more = |count| {
        let topics = vec![MorePartitions { name: "wide".into(), count, assignments: None }];
        Command::CreatePartitions(CreatePartitions { topics, validate_only: false })
    };
    let outcome = |reply| match reply {
        Ok(CommandReply::PartitionsCreated(results)) => codes(&results)[0],
        other => panic!("{other:?}"),
    };
    assert_eq!(outcome(world.run(more(10_001))), ErrorCode::PolicyViolation);
    assert_eq!(outcome(world.run(more(9_999))), ErrorCode::InvalidPartitions);
    assert_eq!(outcome(world.run(more(-1))), ErrorCode::InvalidPartitions);
    assert_eq!(outcome(world.run(more(10_000))), ErrorCode::None);
    let many = vec![create("x"); limits::ITEMS_PER_COMMAND_MAX + 1];
    assert_eq!(world.run(create_all(many)).unwrap_err().code, ErrorCode::PolicyViolation);
}

#[test]
fn internal_topics_cannot_gain_partitions() {
    let mut world = one_broker();
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state", "orders"] {
        world.run(create_all(vec![create(name)])).unwrap();
        let topics = vec![MorePartitions { name: name.into(), count: 9, assignments: None }];
        let command = CreatePartitions { topics, validate_only: false };
        let reply = world.run(Command::CreatePartitions(command)).unwrap();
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
    let mut world = one_broker();
    let mut case = |assignments: &[(i32, &[i32])], partitions: i32, replication_factor: i16| {
        let assignments = assignments
            .iter()
            .map(|(index, brokers)| {
                let brokers = brokers.iter().map(|&id| BrokerId(id)).collect();
                (PartitionIndex(*index), brokers)
            })
            .collect();
        let topic = NewTopic { assignments, partitions, replication_factor, ..create("manual") };
        created(world.run(create_all(vec![topic])).unwrap())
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
    let mut world = one_broker();
    world.run(create_all(vec![create("a"), create("b"), create("c"), create("d")])).unwrap();
    let id = |world: &World, name: &str| world.image.topic_id(name).unwrap();
    let (b, c) = (id(&world, "b"), id(&world, "c"));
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
    let error = world.run_under(command.clone(), &disabled).unwrap_err();
    assert_eq!(error.code, ErrorCode::TopicDeletionDisabled);
    let CommandReply::TopicsDeleted(results) = world.run(command).unwrap() else { panic!() };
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
    let left: Vec<_> = world.image.topics_by_name().map(|topic| topic.name.to_string()).collect();
    assert_eq!(left, ["c", "d"]);
    assert_eq!(world.image.partition_count(), 2);
}

/// Rules in which `cleanup.policy` is a list with a default, and `bad` is no config.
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
    let mut world = one_broker();
    world.run(create_all(vec![create("a")])).unwrap();
    let mut alter = |resource: ConfigResource, changes: Vec<ConfigChange>| {
        let resources = vec![ResourceChanges { resource: resource.clone(), changes }];
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        let reply = world.run_under(Command::IncrementalAlterConfigs(command), &policy);
        let Ok(CommandReply::ConfigsAltered(results)) = reply else { panic!("{reply:?}") };
        let configs = world.image.configs(&resource).map(|configs| {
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
    let long = "x".repeat(limits::CONFIG_VALUE_BYTES_MAX + 1);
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
    let mut world = one_broker();
    let mut topic = create("a");
    topic.configs = vec![("x".into(), Some("1".into())), ("y".into(), Some("2".into()))];
    world.run(create_all(vec![topic])).unwrap();
    let resource = ConfigResource::topic("a");
    let changes = vec![change("y", ConfigOp::Set, Some("3"))];
    let resources = vec![ResourceChanges { resource: resource.clone(), changes }];
    world.run(Command::AlterConfigs(AlterConfigs { resources, validate_only: false })).unwrap();
    let configs = world.image.configs(&resource).unwrap();
    assert_eq!(configs.len(), 1);
    assert_eq!(configs.get("y").map(|value| &**value), Some("3"));
    let nulls = NewTopic { configs: vec![("z".into(), None)], ..create("b") };
    let results = created(world.run(create_all(vec![nulls])).unwrap());
    assert_eq!(
        results[0].clone().unwrap_err().message.as_deref(),
        Some("Null value not supported for topic configs: z")
    );
}

#[test]
fn a_registration_is_idempotent_and_a_new_incarnation_is_not() {
    let mut world = World::default();
    let register = |world: &mut World, broker: RegisterBroker| match world
        .run(Command::RegisterBroker(broker))
    {
        Ok(CommandReply::BrokerRegistered { epoch }) => epoch,
        other => panic!("{other:?}"),
    };
    let first = register(&mut world, broker(1));
    let records = world.records.len();
    assert_eq!(register(&mut world, broker(1)), first);
    assert_eq!(world.records.len(), records, "nothing new was said");
    world.run(create_all(vec![create("a")])).unwrap();
    let mut again = broker(1);
    again.incarnation_id = Uuid([3; 16]);
    assert_eq!(register(&mut world, again), first + 1);
    let topic = world.image.topic_named("a").unwrap();
    let partition = topic.partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.leader, Some(BrokerId(1)));
    assert_eq!(partition.leader_epoch.0, 1, "its log may end earlier than before");

    let mut other = broker(2);
    other.log_dirs = broker(1).log_dirs;
    let error = world.run(Command::RegisterBroker(other)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRegistration);
    world
        .run(Command::InitializeCluster(InitializeCluster {
            cluster_id: "one".into(),
            features: vec![("headwater.version".into(), 1)],
        }))
        .unwrap();
    let mut foreign = broker(2);
    foreign.cluster_id = Some("two".into());
    let error = world.run(Command::RegisterBroker(foreign)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InconsistentClusterId);
    let error = world.run(Command::RegisterBroker(broker(2))).unwrap_err();
    assert_eq!(error.code, ErrorCode::UnsupportedVersion, "it does not know headwater.version");
}

#[test]
fn leaders_move_when_a_broker_goes_and_come_back_with_it() {
    let mut world = World { image: image_with_brokers([broker(1), broker(2)]), ..World::default() };
    let mut topic = create("a");
    topic.partitions = 4;
    topic.replication_factor = 2;
    world.run(create_all(vec![topic])).unwrap();
    let leaders = |world: &World| -> Vec<i32> {
        let topic = world.image.topic_named("a").unwrap();
        topic.partitions().map(|(_, p)| p.leader.map_or(-1, |id| id.0)).collect()
    };
    assert_eq!(leaders(&world).iter().filter(|&&id| id == 1).count(), 2);
    world.run(Command::FenceBroker(BrokerId(1))).unwrap();
    assert_eq!(leaders(&world), [2; 4]);
    world.run(Command::FenceBroker(BrokerId(2))).unwrap();
    assert_eq!(leaders(&world), [-1; 4]);
    world.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    assert_eq!(leaders(&world), [-1; 4], "only 2 has everything");
    world.run(Command::UnfenceBroker(BrokerId(2))).unwrap();
    assert_eq!(leaders(&world), [2; 4]);

    let id = world.image.topic_id("a").unwrap();
    let place = headwater_types::TopicPartition { topic: id, partition: PartitionIndex(0) };
    let state = world.image.topic(id).unwrap().partition(place.partition).unwrap().clone();
    let epoch = |world: &World, id| world.image.broker(BrokerId(id)).unwrap().epoch;
    let wish = PartitionAlteration {
        partition: place,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        new_isr: vec![(BrokerId(2), -1), (BrokerId(1), epoch(&world, 1))],
        leader_recovering: false,
    };
    let alter = |world: &mut World, wish: &PartitionAlteration| {
        let command = AlterPartition {
            broker: BrokerId(2),
            broker_epoch: epoch(world, 2),
            partitions: vec![wish.clone()],
        };
        match world.run(Command::AlterPartition(command)).unwrap() {
            CommandReply::PartitionsAltered(results) => results[0].1.clone(),
            other => panic!("{other:?}"),
        }
    };
    let stale =
        PartitionAlteration { new_isr: vec![(BrokerId(2), -1), (BrokerId(1), 99)], ..wish.clone() };
    assert_eq!(alter(&mut world, &stale).unwrap_err().code, ErrorCode::IneligibleReplica);
    let without_leader = PartitionAlteration { new_isr: vec![(BrokerId(1), -1)], ..wish.clone() };
    assert_eq!(alter(&mut world, &without_leader).unwrap_err().code, ErrorCode::InvalidRequest);
    let decided = alter(&mut world, &wish).unwrap();
    assert_eq!(decided.isr.len(), 2);
    assert_eq!(alter(&mut world, &wish).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
    // An earlier request may still be in flight, and must not succeed after this response.
    let again = PartitionAlteration { partition_epoch: decided.partition_epoch, ..wish.clone() };
    let confirmed = alter(&mut world, &again).unwrap();
    assert_eq!(confirmed.isr, decided.isr);
    assert_eq!(alter(&mut world, &again).unwrap_err().code, ErrorCode::InvalidUpdateVersion);

    let elect = |partitions| {
        Command::ElectLeaders(ElectLeaders { election: ElectionType::Preferred, partitions })
    };
    let CommandReply::LeadersElected(results) = world.run(elect(Some(vec![place]))).unwrap() else {
        panic!()
    };
    let preferred = state.replicas[0];
    let expected =
        if preferred == BrokerId(2) { ErrorCode::ElectionNotNeeded } else { ErrorCode::None };
    assert_eq!(codes(&[results[0].1.clone()]), [expected]);
    assert_eq!(leaders(&world)[0], preferred.0);
}

#[test]
fn a_topic_gets_all_its_replicas_although_a_broker_is_fenced() {
    let mut world = World {
        image: image_with_brokers([broker(1), broker(2), broker(3), broker(4)]),
        ..World::default()
    };
    for away in [3, 4] {
        world.run(Command::FenceBroker(BrokerId(away))).unwrap();
    }
    world.run(create_all(vec![create("t")])).unwrap();
    let topic = world.image.topic_named("t").unwrap();
    let partition = topic.partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.replicas.len(), 3);
    assert_eq!(partition.isr.len(), 2, "the one that is away is not in sync");
    assert!(partition.leader.is_some_and(|leader| leader.0 < 3));
}

#[test]
fn a_late_command_does_not_hit_the_next_incarnation_of_a_broker() {
    let mut world = World { image: image_with_brokers([broker(1), broker(2)]), ..World::default() };
    let change = |world: &mut World, broker_epoch, change| {
        let command = ChangeBrokerState { broker: BrokerId(1), broker_epoch, change };
        world.run(Command::ChangeBrokerState(command)).map(drop).map_err(|error| error.code)
    };
    let old = world.image.broker(BrokerId(1)).unwrap().epoch;
    let mut again = broker(1);
    again.incarnation_id = Uuid([3; 16]);
    world.run(Command::RegisterBroker(again)).unwrap();
    let before = world.image.broker(BrokerId(1)).unwrap().clone();
    let changes = [
        BrokerStateChange::Fence,
        BrokerStateChange::Unfence,
        BrokerStateChange::ControlledShutdown,
    ];
    for kind in changes {
        assert_eq!(change(&mut world, old, kind), Err(ErrorCode::StaleBrokerEpoch));
    }
    assert_eq!(*world.image.broker(BrokerId(1)).unwrap(), before);
    for (kind, is_active) in changes.into_iter().zip([false, true, false]) {
        assert_eq!(change(&mut world, before.epoch, kind), Ok(()));
        assert_eq!(world.image.is_active(BrokerId(1)), is_active);
    }
}

/// A topic with one partition on given brokers.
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
        let mut world =
            World { image: image_with_brokers([broker(1), broker(2)]), ..World::default() };
        world.run(create_all(vec![on("t", &[1, 2])])).unwrap();
        let state = |world: &World| {
            let topic = world.image.topic_named("t").unwrap();
            topic.partition(PartitionIndex(0)).unwrap().clone()
        };
        world.run(set_minimum(lowered, "2")).unwrap();
        world.run(Command::FenceBroker(BrokerId(2))).unwrap();
        assert_eq!(state(&world).elr, [BrokerId(2)], "1 commits nothing alone");
        world.run(set_minimum(lowered, "1")).unwrap();
        assert_eq!(state(&world).elr, []);
        world.run(Command::UnfenceBroker(BrokerId(2))).unwrap();
        world.run(Command::FenceBroker(BrokerId(1))).unwrap();
        assert_eq!(state(&world).leader, None, "2 may lack what 1 has committed since");
    }
}

#[test]
fn a_broker_that_returns_with_an_empty_log_directory_is_not_elected() {
    let mut two = broker(2);
    two.log_dirs.push(Uuid([0x77; 16]));
    let mut world =
        World { image: image_with_brokers([broker(1), two.clone()]), ..World::default() };
    for (name, replicas) in [("shared", &[1, 2][..]), ("only", &[1]), ("several-folders", &[2, 1])]
    {
        world.run(create_all(vec![on(name, replicas)])).unwrap();
    }
    let state = |world: &World, name: &str| {
        let topic = world.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().clone()
    };
    // Broker 2 is fenced, so only broker 1 has all records. Then broker 1 returns with another log directory.
    world.run(Command::FenceBroker(BrokerId(2))).unwrap();
    assert_eq!(state(&world, "shared").isr, [BrokerId(1)]);
    let new_folder = Uuid([0x99; 16]);
    let mut again = broker(1);
    (again.incarnation_id, again.log_dirs, again.fenced) = (Uuid([3; 16]), vec![new_folder], true);
    world.run(Command::RegisterBroker(again)).unwrap();
    world.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    let shared = state(&world, "shared");
    assert_eq!((shared.leader, &shared.isr, &shared.elr), (None, &vec![], &vec![]));
    assert_eq!(shared.last_known_leader(), None, "it lost what it had");
    assert_eq!(shared.directory_of(BrokerId(1)), Some(new_folder));
    assert_eq!(state(&world, "only").leader, None, "it must not begin empty by itself");

    // Broker 2 has not reported which log directory holds the replica, and returns with only one of them.
    let mut world =
        World { image: image_with_brokers([broker(1), two.clone()]), ..World::default() };
    world.run(create_all(vec![on("t", &[2, 1])])).unwrap();
    assert_eq!(state(&world, "t").directory_of(BrokerId(2)), Some(Uuid::ZERO));
    let mut same = two.clone();
    same.incarnation_id = Uuid([4; 16]);
    world.run(Command::RegisterBroker(same)).unwrap();
    assert_eq!(state(&world, "t").isr.len(), 2, "all folders are there");
    (two.incarnation_id, two.log_dirs) = (Uuid([5; 16]), broker(2).log_dirs);
    world.run(Command::RegisterBroker(two)).unwrap();
    assert_eq!(
        (state(&world, "t").leader, state(&world, "t").isr),
        (Some(BrokerId(1)), vec![BrokerId(1)])
    );
}

#[test]
fn another_broker_leads_the_partitions_of_a_failed_log_directory() {
    let (first, second) = (Uuid([0x66; 16]), Uuid([0x77; 16]));
    let mut two = broker(2);
    two.log_dirs = vec![first, second];
    let mut world =
        World { image: image_with_brokers([broker(1), two.clone()]), ..World::default() };
    let names = [("failed", first), ("whole", second)];
    for (name, _) in names {
        world.run(create_all(vec![on(name, &[2, 1])])).unwrap();
    }
    let place = |world: &World, name: &str| headwater_types::TopicPartition {
        topic: world.image.topic_id(name).unwrap(),
        partition: PartitionIndex(0),
    };
    let broker_epoch = world.image.broker(BrokerId(2)).unwrap().epoch;
    let replicas = names
        .map(|(name, directory)| ReplicaDirectory { partition: place(&world, name), directory });
    let (broker, replicas) = (BrokerId(2), replicas.to_vec());
    let assign = AssignReplicasToDirs { broker, broker_epoch, replicas };
    world.run(Command::AssignReplicasToDirs(assign)).unwrap();

    two.log_dirs = vec![second];
    world.run(Command::RegisterBroker(two)).unwrap();
    let state = |world: &World, name: &str| {
        let topic = world.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().clone()
    };
    let failed = state(&world, "failed");
    assert_eq!((failed.leader, &failed.isr), (Some(BrokerId(1)), &vec![BrokerId(1)]));
    let whole = state(&world, "whole");
    assert_eq!((whole.leader, whole.isr.len()), (Some(BrokerId(2)), 2));
    // The leader may have just had a fetch from the failed replica, and tries to add it to the ISR.
    let wish = PartitionAlteration {
        partition: place(&world, "failed"),
        leader_epoch: failed.leader_epoch,
        partition_epoch: failed.partition_epoch,
        new_isr: vec![(BrokerId(1), -1), (BrokerId(2), broker_epoch)],
        leader_recovering: false,
    };
    let broker_epoch = world.image.broker(BrokerId(1)).unwrap().epoch;
    let command = AlterPartition { broker: BrokerId(1), broker_epoch, partitions: vec![wish] };
    let CommandReply::PartitionsAltered(results) =
        world.run(Command::AlterPartition(command)).unwrap()
    else {
        panic!()
    };
    assert_eq!(results[0].1.as_ref().unwrap_err().code, ErrorCode::IneligibleReplica);
}

#[test]
fn a_log_directory_that_replaced_a_lost_one_has_no_eligible_replicas() {
    let mut world = World { image: image_with_brokers([broker(1), broker(2)]), ..World::default() };
    for (name, replicas) in [("shared", &[1, 2][..]), ("only", &[1])] {
        world.run(create_all(vec![on(name, replicas)])).unwrap();
    }
    // Broker 2 is fenced, so only broker 1 has all records. Then broker 1 returns with an empty log directory of the
    // same id.
    world.run(Command::FenceBroker(BrokerId(2))).unwrap();
    let mut again = broker(1);
    (again.incarnation_id, again.fenced) = (Uuid([3; 16]), true);
    let directories = again.log_dirs.clone();
    world.run(Command::RegisterBroker(again)).unwrap();
    let mut lose = LoseDirectories {
        broker: BrokerId(1),
        broker_epoch: 0,
        directories,
        crashed: Vec::new(),
        unsynced: Vec::new(),
        syncs_by_default: true,
    };
    let stale = world.run(Command::LoseDirectories(lose.clone())).unwrap_err();
    assert_eq!(stale.code, ErrorCode::StaleBrokerEpoch);
    lose.broker_epoch = world.image.broker(BrokerId(1)).unwrap().epoch;
    world.run(Command::LoseDirectories(lose)).unwrap();
    world.run(Command::UnfenceBroker(BrokerId(1))).unwrap();
    let leader = |name: &str| {
        let topic = world.image.topic_named(name).unwrap();
        topic.partition(PartitionIndex(0)).unwrap().leader
    };
    assert_eq!((leader("shared"), leader("only")), (None, Some(BrokerId(1))));
}

#[test]
fn producer_ids_come_in_blocks_and_never_twice() {
    let mut world = one_broker();
    let broker_epoch = world.image.broker(BrokerId(1)).unwrap().epoch;
    let ask = |broker_epoch| {
        Command::AllocateProducerIds(AllocateProducerIds { broker: BrokerId(1), broker_epoch })
    };
    let first = |reply| match reply {
        Ok(CommandReply::ProducerIds { first, count: 1000 }) => first.0,
        other => panic!("{other:?}"),
    };
    assert_eq!(first(world.run(ask(broker_epoch))), 0);
    assert_eq!(first(world.run(ask(broker_epoch))), 1000);
    assert_eq!(world.run(ask(broker_epoch + 1)).unwrap_err().code, ErrorCode::StaleBrokerEpoch);
}

#[test]
fn a_feature_downgrade_must_be_requested_explicitly() {
    let range = crate::image::FeatureRange { min_level: 0, max_level: 2 };
    let policy = Policy { features: vec![("group.version".into(), range)], ..Policy::free() };
    let mut world = World::default();
    let mut update = |name: &str, level, upgrade_type| {
        let updates = vec![FeatureUpdate { name: name.into(), level, upgrade_type }];
        let command = UpdateFeatures { updates, validate_only: false };
        world.run_under(Command::UpdateFeatures(command), &policy).map(|_| ()).map_err(|e| e.code)
    };
    assert_eq!(update("group.version", 2, UpgradeType::Upgrade), Ok(()));
    assert_eq!(
        update("group.version", 1, UpgradeType::Upgrade),
        Err(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!(update("group.version", 0, UpgradeType::SafeDowngrade), Ok(()));
    assert_eq!(
        update("group.version", 3, UpgradeType::Upgrade),
        Err(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!(update("nope", 1, UpgradeType::Upgrade), Err(ErrorCode::InvalidUpdateVersion));
    let updates = vec![FeatureUpdate {
        name: "group.version".into(),
        level: 5,
        upgrade_type: UpgradeType::Upgrade,
    }];
    let command = UpdateFeatures { updates, validate_only: true };
    let error = world.run_under(Command::UpdateFeatures(command), &policy).unwrap_err();
    assert_eq!(
        error.message.as_deref(),
        Some(
            "The update failed for all features since the following feature had an error: Invalid \
             update version 5 for feature group.version. Local controller 0 only supports versions \
             0-2"
        )
    );
}
