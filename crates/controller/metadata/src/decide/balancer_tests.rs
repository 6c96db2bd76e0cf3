//! Tests the controller's checks of the balancer's moves, and the marks and pins that it records.

use super::tests::{TestCluster, broker, create};
use super::*;
use crate::command::{Command, CommandReply, *};
use crate::config::{ServerConfig, TableRules};
use crate::extension::AutomaticMove;
use crate::image::{PartitionImage, apply};
use crate::version;
use headwater_types::{PartitionIndex, TopicPartition};

const OK: ErrorCode = ErrorCode::None;

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Six brokers, and a topic `t` with explicit assignments.
struct Cluster(TestCluster);

impl Cluster {
    fn new(replicas: &[&[i32]]) -> Self {
        let mut cluster = Self::pinned(replicas);
        for (index, replicas) in (0..).zip(replicas) {
            let mut command = reassignment(Some(replicas));
            command.partitions[0].partition = PartitionIndex(index);
            cluster.run(Command::ReassignPlanned { command, unpins: true });
        }
        cluster
    }

    fn pinned(replicas: &[&[i32]]) -> Self {
        Self::start(true, version::PLACEMENTS, replicas)
    }

    fn start(is_new: bool, max_level: i16, replicas: &[&[i32]]) -> Self {
        let (mut cluster, mut server) = (Self(TestCluster::default()), ServerConfig::default());
        server.balances_by_default = is_new;
        let policy = Policy { configs: Arc::new(TableRules::of(server)), ..Policy::free() };
        let features = vec![(version::FEATURE.into(), version::FIRST)];
        let start = InitializeCluster { cluster_id: "c".into(), features };
        cluster.0.run_under(Command::InitializeCluster(start), &policy).unwrap();
        for id in 1..=6 {
            let features =
                vec![(version::FEATURE.into(), FeatureRange { min_level: 1, max_level })];
            cluster.run(Command::RegisterBroker(RegisterBroker { features, ..broker(id) }));
        }
        assert_eq!(cluster.level(), version::FIRST);
        let assignments =
            (0..).map(PartitionIndex).zip(replicas.iter().map(|one| ids(one))).collect();
        let topics = vec![NewTopic { assignments, ..create("t") }];
        cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false }));
        cluster
    }

    /// Runs a command, and checks that a snapshot keeps its result.
    fn try_run(&mut self, command: Command) -> ItemResult<CommandReply> {
        let reply = self.0.run(command)?;
        let loaded =
            self.0.image.to_records().try_fold(Image::default(), |image, one| apply(&image, &one));
        assert_eq!(loaded.unwrap(), self.0.image);
        Ok(reply)
    }

    fn run(&mut self, command: Command) {
        self.try_run(command).unwrap();
    }

    fn level(&self) -> i16 {
        self.0.image.feature_level(version::FEATURE)
    }

    fn id(&self, index: i32) -> TopicPartition {
        TopicPartition {
            topic: self.0.image.topic_id("t").unwrap(),
            partition: PartitionIndex(index),
        }
    }

    fn state(&self, index: i32) -> PartitionImage {
        partitions::find(&self.0.image, self.id(index)).unwrap().clone()
    }

    fn is_marked(&self, index: i32) -> bool {
        self.0.image.is_automatic_move(self.id(index))
    }

    fn is_pinned(&self, index: i32) -> bool {
        self.0.image.is_pinned(self.id(index))
    }

    fn plan(&self, index: i32, replicas: &[i32]) -> AutomaticMove {
        AutomaticMove {
            partition: self.id(index),
            partition_epoch: self.state(index).partition_epoch,
            replicas: ids(replicas),
        }
    }

    fn submit(&mut self, planned: AutomaticMove) -> ErrorCode {
        let reply =
            self.try_run(Command::Balance { moves: vec![planned], moves_per_broker_max: 1 });
        let result = reply.and_then(|reply| reply.into_items().unwrap().remove(0));
        result.map_or_else(|error| error.code, |()| OK)
    }

    fn balance(&mut self, index: i32, replicas: &[i32]) -> ErrorCode {
        self.submit(self.plan(index, replicas))
    }

    fn catch_up(&mut self, index: i32) {
        self.propose(index, &self.state(index).replicas);
    }

    /// The leader and the next leader of partition 0.
    fn leaders(&self) -> [Option<i32>; 2] {
        let state = partitions::find(&self.0.image, self.id(0)).unwrap();
        [state.leader, state.next_leader].map(|id| Some(id?.0))
    }

    fn elect(&mut self, election: ElectionType) -> bool {
        let command = ElectLeaders { election, partitions: Some(vec![self.id(0)]) };
        let reply = self.try_run(Command::ElectLeaders(command));
        matches!(reply, Ok(CommandReply::LeadersElected(results)) if results[0].1.is_ok())
    }

    fn reassign(&mut self, replicas: Option<&[i32]>) {
        self.run(Command::ReassignPartitions(reassignment(replicas)));
    }

    fn propose(&mut self, index: i32, isr: &[BrokerId]) {
        let state = self.state(index);
        let partitions = vec![PartitionAlteration {
            partition: self.id(index),
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            new_isr: isr.iter().map(|&id| (id, -1)).collect(),
            leader_recovering: false,
        }];
        let broker = state.leader.unwrap();
        let broker_epoch = self.0.image.broker(broker).unwrap().epoch;
        self.run(Command::AlterPartition(AlterPartition { broker, broker_epoch, partitions }));
    }

    fn set(&mut self, resource: ConfigResource, name: &str, value: &str) {
        let change =
            ConfigChange { name: name.into(), op: ConfigOp::Set, value: Some(value.into()) };
        let resources = vec![ResourceChanges { resource, changes: vec![change] }];
        self.run(Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
            resources,
            validate_only: false,
        }));
    }
}

fn reassignment(replicas: Option<&[i32]>) -> ReassignPartitions {
    let one = Reassignment {
        topic: "t".into(),
        partition: PartitionIndex(0),
        replicas: replicas.map(ids),
    };
    ReassignPartitions { partitions: vec![one], allow_replication_factor_change: true }
}

#[test]
fn a_mark_ends_with_its_move_or_its_topic() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    assert_eq!((cluster.balance(0, &[1, 3]), cluster.is_marked(0)), (OK, true));
    assert_eq!((cluster.balance(0, &[1, 4]), cluster.is_marked(0)), (OK, true), "a new target");
    assert_eq!((cluster.balance(0, &[1, 2]), cluster.is_marked(0)), (OK, false), "cancelled");
    cluster.balance(0, &[1, 3]);
    cluster.catch_up(0);
    assert_eq!(cluster.state(0).replicas, ids(&[1, 3]));
    assert!(!cluster.is_marked(0));
    cluster.reassign(Some(&[1, 3]));
    assert_eq!(cluster.balance(0, &[1, 4]), ErrorCode::PolicyViolation, "it is pinned");
    cluster.run(Command::FenceBroker(BrokerId(3)));
    assert_eq!((cluster.balance(0, &[1, 4]), cluster.is_pinned(0)), (OK, true), "but it heals");
    let (id, late) = (cluster.id(0), cluster.plan(0, &[1, 5]));
    cluster.run(Command::DeleteTopics(DeleteTopics { topics: vec![TopicRef::Id(id.topic)] }));
    assert!(!cluster.0.image.is_automatic_move(id) && !cluster.0.image.is_pinned(id));
    assert_eq!(cluster.submit(late), ErrorCode::UnknownTopicId);
}

#[test]
fn a_new_order_changes_the_leader_and_makes_older_plans_stale() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let stale = cluster.plan(0, &[1, 3]);
    assert_eq!(cluster.balance(0, &[2, 1]), OK);
    cluster.propose(0, &[BrokerId(2)]);
    assert_eq!((cluster.state(0).leader, cluster.is_marked(0)), (Some(BrokerId(2)), false));
    assert_eq!(cluster.submit(stale), ErrorCode::InvalidUpdateVersion);
}

#[test]
fn moves_are_limited_on_the_source_and_on_the_target() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1, 2], &[3, 2]]);
    assert_eq!(cluster.balance(0, &[1, 4]), OK);
    assert_eq!(cluster.balance(1, &[1, 5]), ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(cluster.balance(2, &[3, 4]), ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(cluster.balance(2, &[3, 5]), OK);
    cluster.catch_up(0);
    assert_eq!(cluster.balance(1, &[1, 4]), OK);
}

#[test]
fn unsafe_moves_are_rejected() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.set(ConfigResource::broker(BrokerId(5)), "cordoned.log.dirs", "*");
    cluster.run(Command::FenceBroker(BrokerId(6)));
    let before = cluster.state(0);
    for replicas in [&[1][..], &[1, 2, 3], &[], &[1, 1], &[3, 3], &[1, 5], &[1, 6], &[1, 9]] {
        assert_ne!(cluster.balance(0, replicas), OK, "{replicas:?}");
    }
    cluster.set(ConfigResource::all_brokers(), "confluent.balancer.enable", "false");
    assert_eq!(cluster.balance(0, &[1, 3]), ErrorCode::PolicyViolation);
    assert_eq!(cluster.state(0), before);
}

#[test]
fn a_dead_only_replica_is_never_replaced_by_an_empty_one() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.set(ConfigResource::topic("t"), "unclean.leader.election.enable", "true");
    cluster.run(Command::FenceBroker(BrokerId(1)));
    assert_eq!(cluster.balance(0, &[2]), ErrorCode::LeaderNotAvailable);
}

#[test]
fn a_move_whose_source_is_down_loses_no_records_and_blocks_no_other() {
    let mut cluster = Cluster::new(&[&[1], &[3]]);
    cluster.set(ConfigResource::topic("t"), "unclean.leader.election.enable", "true");
    assert_eq!(cluster.balance(0, &[2]), OK);
    cluster.run(Command::FenceBroker(BrokerId(1)));
    assert_eq!((cluster.state(0).leader, cluster.balance(1, &[2])), (None, OK));
    cluster.run(Command::UnfenceBroker(BrokerId(1)));
    assert_eq!(cluster.state(0).leader, Some(BrokerId(1)));
}

#[test]
fn an_operator_takes_over_a_move_and_pins_the_partition() {
    for target in [Some(&[1, 3][..]), Some(&[1, 4]), None] {
        let mut cluster = Cluster::pinned(&[&[1, 2]]);
        let planned =
            |unpins| Command::ReassignPlanned { command: reassignment(Some(&[1, 2])), unpins };
        for (unpins, is_pinned) in [(false, true), (true, false), (false, false)] {
            cluster.run(planned(unpins));
            assert_eq!(cluster.is_pinned(0), is_pinned);
        }
        assert_eq!(cluster.balance(0, &[1, 3]), OK);
        cluster.run(Command::ReassignPartitions(reassignment(target)));
        assert!(!cluster.is_marked(0) && cluster.is_pinned(0));
        if target.is_some() {
            assert_eq!(cluster.balance(0, &[1, 5]), ErrorCode::ReassignmentInProgress);
        }
    }
}

#[test]
fn only_explicit_assignments_are_pinned() {
    let mut cluster = Cluster::new(&[]);
    for (count, assignments) in [(2, Some(vec![ids(&[1, 2, 3])])), (3, None)] {
        let topics = vec![MorePartitions { name: "t".into(), count, assignments }];
        cluster.run(Command::CreatePartitions(CreatePartitions { topics, validate_only: false }));
    }
    assert_eq!([0, 1, 2].map(|index| cluster.is_pinned(index)), [false, true, false]);
}

#[test]
fn pins_do_not_count_against_the_size_of_a_request() {
    let cluster = Cluster::pinned(&vec![&[1][..]; limits::RECORDS_PER_COMMAND_MAX - 1]);
    assert!(cluster.is_pinned(0));
}

#[test]
fn a_raised_cluster_records_pins_only_once_its_balancer_has_been_on() {
    let raise = |cluster: &mut Cluster| {
        let features = vec![(version::FEATURE.into(), version::SUPPORTED)];
        let (name, level) = (version::FEATURE.into(), version::BALANCER_MARK);
        let updates = vec![FeatureUpdate { name, level, upgrade_type: UpgradeType::Upgrade }];
        let command = Command::UpdateFeatures(UpdateFeatures { updates, validate_only: false });
        cluster.0.run_under(command, &Policy { features, ..Policy::free() }).unwrap();
        assert_eq!(cluster.level(), level);
    };
    let switch = |cluster: &mut Cluster, is_on| {
        cluster.set(ConfigResource::all_brokers(), "confluent.balancer.enable", is_on);
    };
    let pins = |cluster: &mut Cluster, index| {
        let mut command = reassignment(Some(&[2, 1]));
        command.partitions[0].partition = PartitionIndex(index);
        cluster.run(Command::ReassignPartitions(command));
        cluster.is_pinned(index)
    };
    for is_raised_first in [true, false] {
        let replicas = [&[1, 2][..]; 3];
        let mut cluster = Cluster::start(false, version::BALANCER_MARK, &replicas);
        if is_raised_first {
            raise(&mut cluster);
        }
        assert!(!pins(&mut cluster, 0));
        switch(&mut cluster, "true");
        assert!(pins(&mut cluster, 1));
        switch(&mut cluster, "false");
        raise(&mut cluster);
        assert!(pins(&mut cluster, 2), "raised first: {is_raised_first}");
    }
}

#[test]
fn the_level_rises_only_if_the_balancer_is_on_and_all_nodes_know_it() {
    let mut mixed = Cluster::start(true, version::RECOVERY, &[&[1, 2]]);
    assert_eq!(mixed.balance(0, &[1, 3]), ErrorCode::UnsupportedVersion);
    assert_eq!(mixed.level(), version::FIRST);

    let mut upgraded = Cluster::start(false, version::BALANCER, &[&[1, 2]]);
    let reassign = || Command::ReassignPartitions(reassignment(Some(&[2, 1])));
    upgraded.run(reassign());
    upgraded.run(Command::ReassignPlanned { command: reassignment(Some(&[1, 2])), unpins: true });
    assert_eq!(upgraded.level(), version::FIRST);
    upgraded.set(ConfigResource::all_brokers(), "confluent.balancer.enable", "true");
    upgraded.run(reassign());
    assert_eq!((upgraded.level(), upgraded.is_pinned(0)), (version::BALANCER, true));
}

#[test]
fn a_preferred_election_waits_for_the_leader_and_keeps_the_isr() {
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    cluster.reassign(Some(&[2, 1, 3]));
    assert!(cluster.elect(ElectionType::Preferred) && cluster.elect(ElectionType::Preferred));
    assert_eq!(cluster.leaders(), [Some(1), Some(2)]);
    cluster.propose(0, &ids(&[1, 2]));
    assert_eq!(cluster.leaders(), [Some(1), Some(2)], "an ordinary change of the ISR");
    cluster.propose(0, &ids(&[2]));
    assert_eq!((cluster.leaders(), cluster.state(0).isr), ([Some(2), None], ids(&[1, 2])));
}

#[test]
fn a_move_of_the_leader_ends_with_its_transfer_or_its_failure() {
    for fails in [false, true] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.balance(0, &[3, 2]);
        cluster.catch_up(0);
        assert_eq!((cluster.leaders(), cluster.is_marked(0)), ([Some(1), Some(3)], true));
        match fails {
            true => cluster.run(Command::FenceBroker(BrokerId(1))),
            false => cluster.propose(0, &ids(&[2, 3])),
        }
        assert_eq!((cluster.leaders(), cluster.state(0).replicas), ([Some(3), None], ids(&[3, 2])));
    }
}

#[test]
fn a_failed_successor_leaves_the_leader_in_place() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.balance(0, &[2, 1]);
    assert_eq!(cluster.leaders(), [Some(1), Some(2)]);
    cluster.run(Command::FenceBroker(BrokerId(2)));
    assert_eq!(cluster.leaders(), [Some(1), None]);
}

#[test]
fn a_new_replica_that_leads_is_removed_only_after_its_transfer() {
    for target in [None, Some(&[1, 2][..])] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.reassign(Some(&[3, 4]));
        cluster.propose(0, &ids(&[1, 2, 3]));
        cluster.elect(ElectionType::Preferred);
        cluster.propose(0, &ids(&[2, 3]));
        cluster.run(Command::FenceBroker(BrokerId(2)));
        cluster.reassign(target);
        assert_eq!(cluster.leaders(), [Some(3), Some(1)]);
        cluster.propose(0, &ids(&[1]));
        assert_eq!((cluster.leaders(), cluster.state(0).replicas), ([Some(1), None], ids(&[1, 2])));
    }
}

#[test]
fn an_unclean_election_takes_an_incomplete_copy_only_if_the_source_is_gone_for_good() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.balance(0, &[2]);
    cluster.run(Command::FenceBroker(BrokerId(1)));
    assert!(!cluster.elect(ElectionType::Unclean));
    cluster.run(Command::UnregisterBroker(BrokerId(1)));
    assert!(cluster.elect(ElectionType::Unclean));
}

#[test]
fn a_healed_partition_may_return_to_its_placement_and_go_nowhere_else() {
    let mut cluster = Cluster::pinned(&[&[1, 2]]);
    cluster.run(Command::FenceBroker(BrokerId(2)));
    cluster.balance(0, &[1, 3]);
    cluster.propose(0, &ids(&[1, 3]));
    assert_eq!(cluster.0.image.placement(cluster.id(0)), Some(&*ids(&[1, 2])));
    cluster.run(Command::UnfenceBroker(BrokerId(2)));
    assert_eq!(cluster.balance(0, &[4, 3]), ErrorCode::PolicyViolation);
    assert_eq!(cluster.balance(0, &[1, 2]), OK);
    cluster.catch_up(0);
    assert_eq!(cluster.0.image.placement(cluster.id(0)), None);
}

#[test]
fn an_emptied_broker_gets_nothing_until_it_is_needed() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1, 3]]);
    let is_excluded = |cluster: &Cluster, id| cluster.0.image.is_excluded(BrokerId(id));
    cluster.reassign(Some(&[3, 4]));
    assert_eq!([1, 2].map(|id| is_excluded(&cluster, id)), [false, true]);
    assert_eq!(cluster.balance(1, &[1, 2]), ErrorCode::IneligibleReplica);
    for (name, replication_factor, stays) in [("five", 5, true), ("six", 6, false)] {
        let topics = vec![NewTopic { partitions: 12, replication_factor, ..create(name) }];
        cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false }));
        assert_eq!(is_excluded(&cluster, 2), stays);
    }
}

/// Topic `t` is created on one broker at this level, and then three more brokers join.
fn grown_cluster(level: i16, topic: NewTopic, settings: &str) -> Cluster {
    let server = ServerConfig::builder().file("server.properties", settings).unwrap().build();
    let policy = Policy { configs: Arc::new(TableRules::of(server.unwrap())), ..Policy::free() };
    let mut cluster = Cluster(TestCluster::default());
    let features = vec![(version::FEATURE.into(), level)];
    cluster.run(Command::InitializeCluster(InitializeCluster { cluster_id: "c".into(), features }));
    for id in 1..=4 {
        let features = vec![(version::FEATURE.into(), version::SUPPORTED)];
        cluster.run(Command::RegisterBroker(RegisterBroker { features, ..broker(id) }));
        if id == 1 {
            let command = CreateTopics { topics: vec![topic.clone()], validate_only: false };
            cluster.0.run_under(Command::CreateTopics(command), &policy).unwrap();
        }
    }
    assert_eq!(cluster.level(), level, "a topic raises no level");
    cluster
}

fn default_topic() -> NewTopic {
    NewTopic { name: "t".into(), ..NewTopic::default() }
}

#[test]
fn only_a_topic_with_the_default_factor_grows() {
    let grow =
        |level, topic, settings| grown_cluster(level, topic, settings).balance(0, &[1, 2, 3]);
    let refused = ErrorCode::InvalidReplicationFactor;
    let counted = NewTopic { replication_factor: 1, ..default_topic() };
    let placed = NewTopic { assignments: vec![(PartitionIndex(0), ids(&[1]))], ..default_topic() };
    assert_eq!(grow(version::GROWTH, default_topic(), ""), OK);
    assert_eq!(grow(version::GROWTH, counted, ""), refused);
    assert_eq!(grow(version::GROWTH, placed, ""), refused);
    assert_eq!(grow(version::GROWTH, default_topic(), "default.replication.factor=1"), refused);
    assert_eq!(grow(version::GROWTH - 1, default_topic(), ""), refused);
}

#[test]
fn growth_needs_no_balancer_and_stays_within_three_replicas_and_the_rules() {
    let mut cluster = grown_cluster(version::GROWTH, default_topic(), "");
    cluster.set(ConfigResource::all_brokers(), "confluent.balancer.enable", "false");
    assert_eq!(cluster.balance(0, &[2]), ErrorCode::PolicyViolation);
    assert_eq!(cluster.balance(0, &[1, 2, 3, 4]), ErrorCode::InvalidReplicationFactor);
    assert_eq!((cluster.balance(0, &[1, 2, 3]), cluster.is_marked(0)), (OK, true));
    assert_eq!(cluster.state(0).min_in_sync(2), 1, "producers do not wait for the copies");
    assert_eq!(cluster.balance(0, &[1, 2]), OK, "a target has failed");
    cluster.catch_up(0);
    assert_eq!(cluster.balance(0, &[1]), ErrorCode::InvalidReplicationFactor);
    cluster.set(ConfigResource::all_brokers(), "topic.rules", "t:replicas=..2");
    assert_eq!(cluster.balance(0, &[1, 2, 3]), ErrorCode::PolicyViolation);
}

#[test]
fn an_operator_who_chooses_the_number_of_replicas_ends_the_growth() {
    let planned =
        |ids| Command::ReassignPlanned { command: reassignment(Some(ids)), unpins: false };
    let grows_after = |running: &[i32], command| {
        let mut cluster = grown_cluster(version::GROWTH, default_topic(), "");
        assert_eq!(cluster.balance(0, running), OK);
        cluster.run(command);
        cluster.0.image.is_growing(cluster.id(0).topic)
    };
    assert!(grows_after(&[1], planned(&[2])), "a drain");
    assert!(grows_after(&[1, 2], planned(&[1, 3])), "a drain of the new replica");
    assert!(!grows_after(&[1], planned(&[1, 2])));
    assert!(!grows_after(&[1], Command::ReassignPartitions(reassignment(Some(&[1])))));
    assert!(!grows_after(&[1, 2, 3], Command::ReassignPartitions(reassignment(None))));
}
