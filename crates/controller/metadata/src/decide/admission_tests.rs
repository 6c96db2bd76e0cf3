//! Tests the rules for topics and deletion protection on each path through the controller.

use super::tests::{TestCluster, broker, create};
use super::*;
use crate::command::{Command, CommandReply, *};
use crate::config::{ServerConfig, TableRules};
use crate::extension::{MirrorChange, MirrorSettings, SourceTopic};
use crate::version;
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{LeaderEpoch, PartitionIndex};

/// The message of a POLICY_VIOLATION, or the name of another error.
type Outcome = Result<(), String>;

struct Cluster {
    state: TestCluster,
    policy: Policy,
}

fn outcome<T>(result: ItemResult<T>) -> Outcome {
    result.map(drop).map_err(|error| match error.code {
        ErrorCode::PolicyViolation => error.message.unwrap(),
        code => format!("{code:?}"),
    })
}

#[track_caller]
fn assert_refused(outcome: Outcome, part: &str) {
    let message = outcome.unwrap_err();
    assert!(message.contains(part), "{message}");
}

fn topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> NewTopic {
    let configs = configs.iter().map(|&(name, value)| (name.into(), Some(value.into())));
    NewTopic { partitions, configs: configs.collect(), ..create(name) }
}

impl Cluster {
    /// Three brokers with these static settings.
    fn start(settings: &[(&str, &str)]) -> Self {
        let server = settings.iter().fold(ServerConfig::embedded(), |it, (k, v)| it.set(k, v));
        let configs = Arc::new(TableRules::of(server.build().unwrap()));
        let mut state = TestCluster::default();
        for id in 1..=3 {
            state.run(Command::RegisterBroker(broker(id))).unwrap();
        }
        Self { state, policy: Policy { configs, ..Policy::free() } }
    }

    fn with_rules(rules: &str) -> Self {
        let mut cluster = Self::start(&[]);
        cluster.rules(ConfigOp::Set, rules).unwrap();
        cluster
    }

    fn run_all(&mut self, command: Command) -> Vec<Outcome> {
        match self.state.run_under(command, &self.policy).unwrap() {
            CommandReply::TopicsCreated(all) => all.into_iter().map(outcome).collect(),
            CommandReply::TopicsDeleted(all) => {
                all.into_iter().map(|one| outcome(one.outcome)).collect()
            }
            CommandReply::ConfigsAltered(all) => {
                all.into_iter().map(|(_, one)| outcome(one)).collect()
            }
            CommandReply::PartitionsCreated(all) | CommandReply::PartitionsReassigned(all) => {
                all.into_iter().map(outcome).collect()
            }
            other => other.into_items().unwrap().into_iter().map(outcome).collect(),
        }
    }

    fn run(&mut self, command: Command) -> Outcome {
        self.run_all(command).into_iter().collect()
    }

    fn create(&mut self, topic: NewTopic) -> Outcome {
        self.run(Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false }))
    }

    fn grow(&mut self, name: &str, count: i32) -> Outcome {
        let topics = vec![MorePartitions { name: name.into(), count, assignments: None }];
        self.run(Command::CreatePartitions(CreatePartitions { topics, validate_only: false }))
    }

    fn delete(&mut self, name: &str) -> Outcome {
        let topics = vec![TopicRef::Id(self.state.image.topic_id(name).unwrap())];
        self.run(Command::DeleteTopics(DeleteTopics { topics }))
    }

    fn change(&mut self, of: ConfigResource, name: &str, op: ConfigOp, value: &str) -> Outcome {
        let changes = vec![ConfigChange { name: name.into(), op, value: Some(value.into()) }];
        let resources = vec![ResourceChanges { resource: of, changes }];
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        self.run(Command::IncrementalAlterConfigs(command))
    }

    fn set(&mut self, topic: &str, name: &str, value: &str) -> Outcome {
        self.change(ConfigResource::topic(topic), name, ConfigOp::Set, value)
    }

    fn rules(&mut self, op: ConfigOp, rules: &str) -> Outcome {
        self.change(ConfigResource::all_brokers(), "topic.rules", op, rules)
    }

    /// An AlterConfigs request that omits all configs.
    fn reset(&mut self, resource: ConfigResource) -> Outcome {
        let resources = vec![ResourceChanges { resource, changes: Vec::new() }];
        self.run(Command::AlterConfigs(AlterConfigs { resources, validate_only: false }))
    }

    fn reassign(&mut self, name: &str, replicas: &[i32]) -> Outcome {
        let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
        let one = Reassignment { topic: name.into(), partition: PartitionIndex(0), replicas };
        self.run(Command::ReassignPartitions(ReassignPartitions {
            partitions: vec![one],
            allow_replication_factor_change: true,
        }))
    }

    fn mirror(&mut self, change: MirrorChange) -> Outcome {
        self.run(Command::Mirror { name: "m".into(), change })
    }
}

#[test]
fn partitions_are_limited_for_a_topic_and_in_all() {
    let mut cluster = Cluster::with_rules("team.*:partitions=..5,team.*:total.partitions=..8");
    assert_eq!(
        cluster.create(topic("team.a", 6, &[])).unwrap_err(),
        "Topic 'team.a' would have partitions=6, but the rule 'team.*:partitions=..5' allows at most 5."
    );
    let assignments = (0..6).map(|index| (PartitionIndex(index), vec![BrokerId(1)])).collect();
    assert_refused(cluster.create(NewTopic { assignments, ..create("team.a") }), "partitions=6");
    cluster.create(topic("other", 9, &[])).unwrap();

    let topics = vec![topic("team.a", 5, &[]), topic("team.b", 4, &[]), topic("team.c", 2, &[])];
    let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });
    let too_many = "The topics 'team.*' would have 9 partitions in all, but the rule \
        'team.*:total.partitions=..8' allows at most 8.";
    assert_eq!(cluster.run_all(command), [Ok(()), Err(too_many.to_owned()), Ok(())]);
    assert_refused(cluster.grow("team.a", 6), "partitions=6");
    assert_refused(cluster.grow("team.c", 4), too_many);
    cluster.grow("team.c", 3).unwrap();
    cluster.delete("team.a").unwrap();
    cluster.create(topic("team.b", 5, &[])).unwrap();
}

#[test]
fn a_reassignment_keeps_the_replica_count_within_the_rules() {
    let mut cluster = Cluster::start(&[]);
    cluster.create(NewTopic { replication_factor: 1, ..create("old") }).unwrap();
    cluster.rules(ConfigOp::Set, "*:replicas=2..,safe:min.insync.replicas=2..").unwrap();
    let single = NewTopic { replication_factor: 1, ..create("new") };
    assert_refused(cluster.create(single), "allows at least 2");
    cluster.create(create("new")).unwrap();
    assert_refused(cluster.reassign("new", &[1]), "replicas=1");
    cluster.reassign("new", &[1, 2]).unwrap();
    cluster.reassign("old", &[2]).unwrap();
    cluster.reassign("old", &[3]).unwrap();
    cluster.create(create("safe")).unwrap();
    assert_refused(cluster.reassign("safe", &[1, 2]), "the default min.insync.replicas=1");
}

#[test]
fn configs_are_checked_with_the_values_that_they_inherit() {
    let rules = "*:retention.ms=..3600000,*:cleanup.policy=delete,*:segment.bytes=2000000..";
    let mut cluster = Cluster::start(&[("topic.rules", rules), ("log.retention.hours", "2")]);
    assert_refused(cluster.create(create("t")), "the default retention.ms=7200000");
    assert_refused(cluster.create(topic("t", 1, &[("retention.ms", "-1")])), "retention.ms=-1");
    cluster.create(topic("t", 1, &[("retention.ms", " 3600000")])).unwrap();
    let t = ConfigResource::topic("t");
    assert_refused(cluster.set("t", "retention.ms", "3600001"), "at most 3600000");
    assert_refused(cluster.set("t", "internal.segment.bytes", "100"), "at least 2000000");
    let appended = cluster.change(t.clone(), "cleanup.policy", ConfigOp::Append, "compact");
    assert_refused(appended, "cleanup.policy=delete,compact");
    assert_refused(cluster.change(t.clone(), "retention.ms", ConfigOp::Delete, ""), "the default");
    assert_refused(cluster.reset(t.clone()), "the default");
    cluster.change(ConfigResource::all_brokers(), "log.retention.ms", ConfigOp::Set, "9").unwrap();
    cluster.reset(t).unwrap();
}

#[test]
fn an_existing_violation_blocks_no_other_change() {
    let mut cluster = Cluster::start(&[]);
    cluster.create(topic("t", 9, &[("retention.ms", "-1")])).unwrap();
    cluster.rules(ConfigOp::Set, "*:retention.ms=..5,*:partitions=1,*:replicas=1").unwrap();
    cluster.set("t", "retention.bytes", "5").unwrap();
    cluster.set("t", "retention.ms", "-1").unwrap();
    assert_refused(cluster.set("t", "retention.ms", "6"), "at most 5");
    cluster.set("t", "retention.ms", "5").unwrap();
    cluster.delete("t").unwrap();
}

#[test]
fn internal_topics_follow_no_limit() {
    let mut cluster = Cluster::with_rules("*:partitions=1,*:total.partitions=..1");
    for name in INTERNAL_TOPICS {
        cluster.create(topic(name, 50, &[])).unwrap();
    }
    cluster.create(create("t")).unwrap();
}

#[test]
fn a_mirror_follows_the_rules() {
    let mut cluster = Cluster::with_rules("*:partitions=..3");
    let settings = MirrorSettings(Default::default());
    cluster.mirror(MirrorChange::Create { source_cluster_id: "s".into(), settings }).unwrap();
    let mut copy = |partitions| {
        let (topic, source_id) = (topic("t", partitions, &[]), Uuid([7; 16]));
        let source = SourceTopic { topic, source_id, epoch: LeaderEpoch(1) };
        cluster.mirror(MirrorChange::AddTopics(vec![source]))
    };
    assert_refused(copy(4), "partitions=4");
    copy(2).unwrap();
    assert_refused(copy(4), "partitions=4");
    copy(3).unwrap();
}

#[test]
fn a_mirror_recovers_a_copy_that_is_older_than_a_rule() {
    let mut cluster = Cluster::start(&[]);
    let (settings, source_id) = (MirrorSettings(Default::default()), Uuid([7; 16]));
    cluster.mirror(MirrorChange::Create { source_cluster_id: "s".into(), settings }).unwrap();
    let copy = |partitions| {
        let (topic, epoch) = (topic("t", partitions, &[]), LeaderEpoch(1));
        MirrorChange::AddTopics(vec![SourceTopic { topic, source_id, epoch }])
    };
    cluster.mirror(copy(4)).unwrap();
    cluster.rules(ConfigOp::Set, "*:partitions=..3,*:total.partitions=..3").unwrap();
    let failed = headwater_types::TopicPartition { topic: source_id, partition: PartitionIndex(0) };
    cluster.mirror(MirrorChange::Fail(vec![(failed, "truncated".into())])).unwrap();
    let state = crate::extension::MirrorState::Recovering;
    cluster
        .mirror(MirrorChange::SetState { state, topics: Vec::new(), fences_source: false })
        .unwrap();
    assert_refused(cluster.mirror(copy(5)), "partitions=5");
    cluster.mirror(copy(4)).unwrap();
    assert!(cluster.state.image.was_deleted(source_id));
}

#[test]
fn protection_is_lifted_in_a_step_of_its_own() {
    let mut cluster = Cluster::start(&[]);
    cluster.create(topic("t", 1, &[("deletion.protection", "TRUE")])).unwrap();
    cluster.reset(ConfigResource::topic("t")).unwrap();
    assert_refused(cluster.delete("t"), "Set its config deletion.protection=false first");
    cluster.set("t", "deletion.protection", "false").unwrap();
    cluster.delete("t").unwrap();
}

#[test]
fn a_protected_topic_keeps_its_records_in_the_store() {
    let mut cluster = Cluster::start(&[
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.storage.url", "file:///store"),
    ]);
    let configs = [("remote.storage.enable", "true"), ("remote.log.delete.on.disable", "true")];
    cluster.create(topic("t", 1, &configs)).unwrap();
    cluster.set("t", "deletion.protection", "true").unwrap();
    assert_refused(cluster.set("t", "remote.storage.enable", "false"), "is protected");
    cluster.set("t", "deletion.protection", "false").unwrap();
    cluster.set("t", "remote.storage.enable", "false").unwrap();
}

#[test]
fn only_the_operator_lifts_the_protection_of_a_rule() {
    let mut cluster = Cluster::start(&[]);
    cluster.create(topic("old", 1, &[("deletion.protection", "false")])).unwrap();
    cluster.rules(ConfigOp::Set, "*:deletion.protection=true").unwrap();
    cluster.create(create("t")).unwrap();
    assert_refused(cluster.set("t", "deletion.protection", "false"), "allows true");
    cluster.reset(ConfigResource::all_brokers()).unwrap();
    for name in ["old", "t"] {
        assert_refused(cluster.delete(name), "The rule '*:deletion.protection=true' protects");
    }
    cluster.rules(ConfigOp::Append, "t:deletion.protection=*").unwrap();
    cluster.delete("t").unwrap();
}

#[test]
fn a_services_state_is_protected_until_its_config_or_a_rule_lifts_that() {
    let mut cluster = Cluster::start(&[]);
    let catalog = "_headwater-sql-default__catalog";
    for name in ["_schemas", "connect-configs", "_connect-offsets", "connect-status", catalog] {
        cluster.create(topic(name, 1, &[])).unwrap();
        let command =
            format!("`headwater config alter --topic {name} --set deletion.protection=false`");
        assert_refused(cluster.delete(name), &command);
        cluster.set(name, "deletion.protection", "false").unwrap();
        cluster.delete(name).unwrap();
    }
    for name in ["schemas", "vpn-connect-status", "_headwater-sql-default_query_A_1-x-changelog"] {
        cluster.create(topic(name, 1, &[])).unwrap();
        cluster.delete(name).unwrap();
    }
    cluster.create(topic("_schemas", 1, &[])).unwrap();
    cluster.rules(ConfigOp::Set, "*:deletion.protection=*").unwrap();
    assert_refused(cluster.delete("_schemas"), "is protected from deletion");
    cluster.rules(ConfigOp::Set, "*:deletion.protection=false").unwrap();
    cluster.delete("_schemas").unwrap();
}

#[test]
fn rules_are_validated_and_replaced_one_by_one() {
    let mut cluster = Cluster::with_rules("a:replicas=1,b:replicas=1,c:replicas=1");
    cluster.rules(ConfigOp::Append, "a:replicas=2,a:partitions=3").unwrap();
    cluster.rules(ConfigOp::Subtract, "b:replicas").unwrap();
    assert_refused(cluster.rules(ConfigOp::Append, "a:replicas=many"), "InvalidRequest");
    let of_one = ConfigResource::broker(BrokerId(1));
    let outcome = cluster.change(of_one, "topic.rules", ConfigOp::Set, "a:replicas=1");
    assert_refused(outcome, "InvalidRequest");
    let stored = cluster.state.image.configs(&ConfigResource::all_brokers()).unwrap();
    assert_eq!(&*stored["topic.rules"], "c:replicas=1,a:replicas=2,a:partitions=3");
    let error = ServerConfig::embedded().set("topic.rules", "a:b=1").build().unwrap_err();
    assert!(error.to_string().contains("'b' is not a topic config"), "{error}");
}

#[test]
fn rules_and_protection_wait_until_all_nodes_enforce_them() {
    let protected = || topic("t", 1, &[("deletion.protection", "true")]);
    for max_level in [version::RULES - 1, version::RULES] {
        for sets_rules in [false, true] {
            let mut cluster = Cluster { state: TestCluster::default(), ..Cluster::start(&[]) };
            let features = vec![(version::FEATURE.into(), version::FIRST)];
            let start = InitializeCluster { cluster_id: "c".into(), features };
            cluster.state.run(Command::InitializeCluster(start)).unwrap();
            let range = FeatureRange { min_level: version::FIRST, max_level };
            let one =
                RegisterBroker { features: vec![(version::FEATURE.into(), range)], ..broker(1) };
            cluster.state.run(Command::RegisterBroker(one)).unwrap();
            cluster.create(topic("open", 1, &[("deletion.protection", "false")])).unwrap();
            let outcome = match sets_rules {
                true => cluster.rules(ConfigOp::Set, "a:replicas=1"),
                false => cluster.create(protected()),
            };
            let expected = match max_level {
                version::RULES => (Ok(()), version::RULES),
                _ => (Err("UnsupportedVersion".to_owned()), version::FIRST),
            };
            assert_eq!((outcome, cluster.state.image.feature_level(version::FEATURE)), expected);
        }
    }
}

#[test]
fn the_configs_of_kafka_4_4_wait_until_all_nodes_know_them() {
    let (limit, level) = ("max.decompressed.message.bytes", version::KAFKA_4_4_CONFIGS);
    let group = ConfigResource { kind: crate::image::ConfigResourceKind::Group, name: "g".into() };
    let changes = [
        None,
        Some((ConfigResource::topic("open"), "remote.copy.lag.ms", "5")),
        Some((ConfigResource::all_brokers(), limit, "5")),
        Some((group, "streams.assignor.name", "sticky")),
    ];
    for max_level in [level - 1, level] {
        for change in changes.clone() {
            let mut cluster = Cluster { state: TestCluster::default(), ..Cluster::start(&[]) };
            let features = vec![(version::FEATURE.into(), version::FIRST)];
            let start = InitializeCluster { cluster_id: "c".into(), features };
            cluster.state.run(Command::InitializeCluster(start)).unwrap();
            let range = FeatureRange { min_level: version::FIRST, max_level };
            let one =
                RegisterBroker { features: vec![(version::FEATURE.into(), range)], ..broker(1) };
            cluster.state.run(Command::RegisterBroker(one)).unwrap();
            cluster.create(topic("open", 1, &[])).unwrap();
            let outcome = match change {
                Some((resource, name, value)) => {
                    cluster.change(resource, name, ConfigOp::Set, value)
                }
                None => cluster.create(topic("t", 1, &[(limit, "5")])),
            };
            let expected = match max_level == level {
                true => (Ok(()), level),
                false => (Err("UnsupportedVersion".to_owned()), version::FIRST),
            };
            assert_eq!((outcome, cluster.state.image.feature_level(version::FEATURE)), expected);
        }
    }
}

#[test]
fn a_service_reads_the_nearest_allowed_value_from_a_refusal() {
    for (rule, own, nearest) in [
        ("*:retention.ms=..2592000000", "-1", Some("2592000000")),
        ("*:retention.ms=1000|5000..9000|7", "-1", Some("9000")),
        ("*:retention.ms=-1", "5", Some("-1")),
        ("*:retention.bytes=..100", "5", Some("100")),
        ("t:partitions=4..8", "5", Some("4")),
        ("*:compression.type=zstd|lz4", "5", Some("zstd")),
        ("*:total.partitions=..1", "5", None),
    ] {
        let refusal = Cluster::with_rules(rule).create(topic("t", 2, &[("retention.ms", own)]));
        let found = headwater_settings::topic_rules::nearest_allowed(&refusal.unwrap_err());
        let found = found.map(|(rule, value)| (rule.to_string(), value));
        assert_eq!(found, nearest.map(|value| (rule.to_owned(), value.to_owned())));
    }
}

#[test]
fn configs_that_an_older_controller_rejects_wait_for_their_level() {
    let from_arrival = headwater_types::topics::RETENTION_FROM_ARRIVAL;
    for (level, expected) in [(7, Err("UnsupportedVersion".to_owned())), (8, Ok(()))] {
        let mut cluster = Cluster { state: TestCluster::default(), ..Cluster::start(&[]) };
        let features = vec![(version::FEATURE.into(), level)];
        let start = InitializeCluster { cluster_id: "c".into(), features };
        cluster.state.run(Command::InitializeCluster(start)).unwrap();
        let features = vec![(version::FEATURE.into(), version::SUPPORTED)];
        cluster
            .state
            .run(Command::RegisterBroker(RegisterBroker { features, ..broker(1) }))
            .unwrap();
        cluster.create(topic("old", 1, &[])).unwrap();
        assert_eq!(cluster.create(topic("new", 1, &[(from_arrival, "true")])), expected);
        assert_eq!(cluster.set("old", from_arrival, "true"), expected);
        let (brokers, name) = (ConfigResource::all_brokers(), "transactional.id.expiration.ms");
        assert_eq!(cluster.change(brokers, name, ConfigOp::Set, "60000"), expected);
    }
}
