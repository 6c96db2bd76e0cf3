//! Example-based tests of one replicated partition: elections, lost records and reassignments.

use super::tests::{TestCluster, broker, create};
use super::*;
use crate::command::*;
use crate::config::{ServerConfig, TableRules};
use crate::image::{PartitionImage, apply};
use crate::record::PartitionRecord;
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{PartitionIndex, TopicPartition};

const FIRST: PartitionIndex = PartitionIndex(0);
const OTHER_LOG_DIR: Uuid = Uuid([0x77; 16]);

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// A test cluster with five brokers and a single-partition topic `t`.
struct Cluster(TestCluster);

impl Cluster {
    fn with(replicas: &[i32]) -> Self {
        Self::created_without(&[], replicas)
    }

    fn created_without(absent: &[i32], replicas: &[i32]) -> Self {
        let mut cluster = Self(TestCluster::default());
        for id in 1..=5 {
            cluster.run(Command::RegisterBroker(broker(id)));
        }
        cluster.fence(absent);
        let topics = vec![NewTopic { assignments: vec![(FIRST, ids(replicas))], ..create("t") }];
        cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false }));
        cluster
    }

    fn run(&mut self, command: Command) -> CommandReply {
        self.0.run(command).unwrap()
    }

    fn topic_partition(&self) -> TopicPartition {
        TopicPartition { topic: self.0.image.topic_id("t").unwrap(), partition: FIRST }
    }

    fn state(&self) -> PartitionImage {
        partitions::find(&self.0.image, self.topic_partition()).unwrap().clone()
    }

    /// The last partition record that a decision has emitted.
    fn last_record(&self) -> &PartitionRecord {
        let last = self.0.records.iter().rev().find_map(|record| match &record.kind {
            Some(Kind::Partition(partition)) => Some(partition),
            _ => None,
        });
        last.unwrap()
    }

    fn epoch_of(&self, id: i32) -> i64 {
        self.0.image.broker(BrokerId(id)).unwrap().epoch
    }

    /// Asserts the partition's state, written like `1,2,3 leader 1 isr 1,2`. The replicas come first, and empty lists
    /// are omitted.
    #[track_caller]
    fn assert_state(&self, expected: &str) {
        let state = self.state();
        let lists = [
            ("", state.replicas),
            (" +", state.adding_replicas),
            (" -", state.removing_replicas),
            (" leader ", state.leader.into_iter().collect()),
            (" isr ", state.isr),
            (" elr ", state.elr),
        ];
        let mut text = String::new();
        for (name, ids) in lists.iter().filter(|(_, ids)| !ids.is_empty()) {
            text += name;
            text += &ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        }
        assert_eq!(text, expected);
    }

    fn fence(&mut self, brokers: &[i32]) -> &mut Self {
        for id in ids(brokers) {
            self.run(Command::FenceBroker(id));
        }
        self
    }

    fn unfence(&mut self, id: i32) -> &mut Self {
        self.run(Command::UnfenceBroker(BrokerId(id)));
        self
    }

    fn return_from_crash(&mut self, id: i32, syncs_by_default: bool) -> &mut Self {
        self.run(Command::LoseDirectories(LoseDirectories {
            broker: BrokerId(id),
            broker_epoch: self.epoch_of(id),
            directories: Vec::new(),
            crashed: broker(id).log_dirs,
            unsynced: Vec::new(),
            syncs_by_default,
        }));
        self.unfence(id)
    }

    fn restart_with(&mut self, id: i32, log_dirs: &[Uuid]) -> &mut Self {
        let incarnation_id = Uuid([100 + self.epoch_of(id) as u8; 16]);
        let log_dirs = log_dirs.to_vec();
        let again = RegisterBroker { incarnation_id, log_dirs, fenced: true, ..broker(id) };
        self.run(Command::RegisterBroker(again));
        self.unfence(id)
    }

    fn set(&mut self, name: &str, value: &str) -> &mut Self {
        self.set_for(ConfigResource::topic("t"), name, value)
    }

    fn set_for(&mut self, resource: ConfigResource, name: &str, value: &str) -> &mut Self {
        let change =
            ConfigChange { name: name.into(), op: ConfigOp::Set, value: Some(value.into()) };
        let resources = vec![ResourceChanges { resource, changes: vec![change] }];
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        self.run(Command::IncrementalAlterConfigs(command));
        self
    }

    fn in_sync(&mut self, members: &[i32]) -> &mut Self {
        let state = self.state();
        let partitions = vec![PartitionAlteration {
            partition: self.topic_partition(),
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            new_isr: members.iter().map(|&id| (BrokerId(id), -1)).collect(),
            leader_recovering: false,
        }];
        let broker = state.leader.unwrap();
        let broker_epoch = self.epoch_of(broker.0);
        self.run(Command::AlterPartition(AlterPartition { broker, broker_epoch, partitions }));
        self
    }

    /// The leader confirms the transfer that the controller has asked for.
    #[track_caller]
    fn transfer(&mut self) -> &mut Self {
        let successor = self.state().next_leader.expect("a transfer is pending");
        self.in_sync(&[successor.0])
    }

    fn assign(&mut self, id: i32, directory: Uuid) -> Result<&mut Self, ErrorCode> {
        let reply = self.run(Command::AssignReplicasToDirs(AssignReplicasToDirs {
            broker: BrokerId(id),
            broker_epoch: self.epoch_of(id),
            replicas: vec![ReplicaDirectory { partition: self.topic_partition(), directory }],
        }));
        let CommandReply::ReplicasAssigned(mut results) = reply else { panic!("{reply:?}") };
        results.remove(0).1.map(|()| self).map_err(|error| error.code)
    }

    fn try_reassign(
        &mut self,
        target: Option<&[i32]>,
        may_resize: bool,
    ) -> Result<&mut Self, ErrorCode> {
        let request =
            Reassignment { topic: "t".into(), partition: FIRST, replicas: target.map(ids) };
        let reply = self.run(Command::ReassignPartitions(ReassignPartitions {
            partitions: vec![request],
            allow_replication_factor_change: may_resize,
        }));
        let CommandReply::PartitionsReassigned(mut results) = reply else { panic!("{reply:?}") };
        results.remove(0).map(|()| self).map_err(|error| error.code)
    }

    fn reassign(&mut self, target: &[i32]) -> &mut Self {
        self.try_reassign(Some(target), true).unwrap()
    }

    fn cancel(&mut self) -> Result<&mut Self, ErrorCode> {
        self.try_reassign(None, true)
    }

    fn elect(&mut self, election: ElectionType) -> Result<&mut Self, ErrorCode> {
        let partitions = Some(vec![self.topic_partition()]);
        let reply = self.run(Command::ElectLeaders(ElectLeaders { election, partitions }));
        let CommandReply::LeadersElected(mut results) = reply else { panic!("{reply:?}") };
        results.remove(0).1.map(|()| self).map_err(|error| error.code)
    }
}

#[test]
fn a_partition_that_begins_below_the_minimum_outlives_its_first_leader() {
    Cluster::created_without(&[2], &[1, 2, 3]).assert_state("1,2,3 leader 1 isr 1,3");
    let mut cluster = Cluster::created_without(&[2, 3], &[1, 3, 2]);
    cluster.assert_state("1,3,2 leader 1 isr 1 elr 2,3");
    let more =
        MorePartitions { name: "t".into(), count: 2, assignments: Some(vec![ids(&[1, 3, 2])]) };
    cluster.run(Command::CreatePartitions(CreatePartitions {
        topics: vec![more],
        validate_only: false,
    }));
    let second = TopicPartition { partition: PartitionIndex(1), ..cluster.topic_partition() };
    assert_eq!(partitions::find(&cluster.0.image, second).unwrap().elr, ids(&[2, 3]));
    cluster.fence(&[1]).unfence(2).assert_state("1,3,2 leader 2 isr 2 elr 1,3");
}

#[test]
fn a_replica_that_leaves_below_the_minimum_stays_eligible() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.fence(&[1]).assert_state("1,2,3 leader 2 isr 2,3");
    cluster.fence(&[2]).assert_state("1,2,3 leader 3 isr 3 elr 2");
    cluster.fence(&[3]).unfence(1).assert_state("1,2,3 elr 2,3");
    let state = cluster.state();
    assert_eq!(
        (state.last_known_leader(), state.leader_epoch.0, state.partition_epoch),
        (Some(BrokerId(3)), 3, 3)
    );
    cluster.unfence(2).assert_state("1,2,3 leader 2 isr 2 elr 3");
    assert!(!cluster.state().leader_recovering && cluster.state().last_known_leader().is_none());
}

#[test]
fn two_replicas_continue_with_one_unless_min_isr_is_set() {
    Cluster::with(&[1, 2]).fence(&[1]).assert_state("1,2 leader 2 isr 2");
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.set("min.insync.replicas", "2").fence(&[1]).assert_state("1,2 leader 2 isr 2 elr 1");
}

#[test]
fn a_minimum_that_was_lowered_without_a_leader_lets_the_next_one_commit() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.fence(&[1, 2, 3]).set("min.insync.replicas", "1").assert_state("1,2,3 elr 2,3");
    cluster.unfence(2).assert_state("1,2,3 leader 2 isr 2");
}

#[test]
fn the_controllers_minimum_is_recorded_when_a_second_broker_registers() {
    let server = ServerConfig::builder().set("min.insync.replicas", "3").build().unwrap();
    let policy = Policy { configs: Arc::new(TableRules::of(server)), ..Policy::free() };
    let mut cluster = TestCluster::default();
    for (id, expected) in [(1, None), (2, Some("3"))] {
        cluster.run_under(Command::RegisterBroker(broker(id)), &policy).unwrap();
        let configs = cluster.image.configs(&ConfigResource::all_brokers());
        assert_eq!(configs.map(|configs| &*configs["min.insync.replicas"]), expected);
    }
}

#[test]
fn a_crashed_replica_stays_eligible_only_if_its_records_were_synced() {
    let mut synced = Cluster::with(&[1, 2, 3]);
    synced.fence(&[1, 2, 3]).return_from_crash(3, true).assert_state("1,2,3 leader 3 isr 3 elr 2");
    let places = [
        ConfigResource::topic("t"),
        ConfigResource::all_brokers(),
        ConfigResource::broker(BrokerId(1)),
    ];
    for resource in places {
        let mut cluster = Cluster::with(&[1, 2, 3]);
        cluster.set_for(resource, "durability", "replicated").fence(&[1, 2, 3]);
        cluster.return_from_crash(3, true).assert_state("1,2,3 elr 2");
        cluster.unfence(2).assert_state("1,2,3 leader 2 isr 2");
    }
}

#[test]
fn the_last_leader_returns_if_all_eligible_replicas_have_crashed() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.fence(&[1, 2, 3]).return_from_crash(3, false).assert_state("1,2,3 elr 2");
    cluster.return_from_crash(2, false).assert_state("1,2,3 leader 3 isr 3");
    assert!(cluster.state().leader_recovering);
}

#[test]
fn raising_durability_does_not_make_a_previously_crashed_replica_eligible() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.set("durability", "replicated").fence(&[1, 2]).set("durability", "fsync");
    let crashed = LoseDirectories {
        broker: BrokerId(2),
        broker_epoch: cluster.epoch_of(2),
        directories: Vec::new(),
        crashed: broker(2).log_dirs,
        unsynced: vec![cluster.topic_partition().topic],
        syncs_by_default: true,
    };
    cluster.fence(&[3]).run(Command::LoseDirectories(crashed));
    cluster.unfence(2).assert_state("1,2,3 elr 3");
}

#[test]
fn a_replica_of_a_failed_log_directory_is_not_elected_from_another_directory() {
    for restarts in [false, true] {
        let mut cluster = Cluster::with(&[1, 2, 3]);
        let failed = RegisterBroker { log_dirs: vec![OTHER_LOG_DIR], ..broker(3) };
        cluster.fence(&[1, 2]).run(Command::RegisterBroker(failed.clone()));
        cluster.assert_state("1,2,3 elr 2,3");
        if restarts {
            let again = RegisterBroker { incarnation_id: Uuid([9; 16]), ..failed };
            cluster.run(Command::RegisterBroker(again));
            cluster.assert_state("1,2,3 elr 2");
        }
        cluster.assign(3, OTHER_LOG_DIR).unwrap().assert_state("1,2,3 elr 2");
    }
}

#[test]
fn a_damaged_replica_is_discarded_only_while_another_is_in_sync() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster
        .assign(3, Uuid::LOST)
        .unwrap()
        .assign(3, Uuid::LOST)
        .unwrap()
        .assert_state("1,2,3 leader 1 isr 1,2");
    assert_eq!(cluster.state().leader_epoch.0, 1);
    cluster.assign(1, Uuid::LOST).unwrap().assert_state("1,2,3 leader 2 isr 2");
    assert_eq!(cluster.assign(2, Uuid::LOST).err(), Some(ErrorCode::NotEnoughReplicas));
    cluster.in_sync(&[1, 2]).assert_state("1,2,3 leader 2 isr 2");
    cluster
        .assign(1, broker(1).log_dirs[0])
        .unwrap()
        .in_sync(&[1, 2])
        .assert_state("1,2,3 leader 2 isr 1,2");
}

#[test]
fn a_removed_broker_that_returns_empty_is_not_the_last_known_leader() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.fence(&[1, 2]).run(Command::UnregisterBroker(BrokerId(2)));
    let empty = RegisterBroker { log_dirs: vec![OTHER_LOG_DIR], ..broker(2) };
    cluster.run(Command::RegisterBroker(empty));
    cluster.assert_state("1,2");
    assert_eq!(cluster.state().last_known_leader(), None);
}

#[test]
fn an_unclean_election_needs_the_setting_or_a_request() {
    let name = "unclean.leader.election.enable";
    for resource in [Some(ConfigResource::topic("t")), Some(ConfigResource::all_brokers()), None] {
        let mut cluster = Cluster::with(&[1, 2]);
        let refused = cluster.fence(&[2, 1]).elect(ElectionType::Unclean).err();
        assert_eq!(refused, Some(ErrorCode::EligibleLeadersNotAvailable));
        cluster.unfence(2).assert_state("1,2 elr 1");
        match resource {
            Some(resource) => cluster.set_for(resource, name, "true"),
            None => cluster.elect(ElectionType::Unclean).unwrap(),
        };
        cluster.assert_state("1,2 leader 2 isr 2");
        assert!(cluster.state().leader_recovering);
    }
}

#[test]
fn an_unclean_election_prefers_a_replica_with_records_to_one_with_a_new_disk() {
    for is_automatic in [true, false] {
        let mut cluster = Cluster::with(&[1, 2, 3]);
        cluster.set("unclean.leader.election.enable", &is_automatic.to_string());
        cluster.in_sync(&[1, 3]).set("min.insync.replicas", "1").restart_with(1, &[OTHER_LOG_DIR]);
        cluster.fence(&[3]);
        if !is_automatic {
            cluster.assert_state("1,2,3 elr 3");
            cluster.elect(ElectionType::Unclean).unwrap();
        }
        cluster.assert_state("1,2,3 leader 2 isr 2");
    }
}

#[test]
fn an_unclean_election_prefers_the_replica_that_was_in_sync_last() {
    let mut cluster = Cluster::created_without(&[1], &[1, 2, 3, 4]);
    cluster.set("min.insync.replicas", "1").unfence(1).fence(&[2, 3, 4]).unfence(2).unfence(3);
    cluster.set("unclean.leader.election.enable", "true").assert_state("1,2,3,4 leader 3 isr 3");
    cluster.fence(&[3]).assert_state("1,2,3,4 leader 2 isr 2");
    cluster.fence(&[2]).assert_state("1,2,3,4 leader 1 isr 1");
}

#[test]
fn a_replica_that_was_in_sync_loses_its_rank_with_its_disk() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.set("min.insync.replicas", "1").fence(&[2, 1, 3]).unfence(2);
    cluster.restart_with(1, &[OTHER_LOG_DIR]).set("unclean.leader.election.enable", "true");
    cluster.assert_state("1,2,3 leader 2 isr 2");
}

/// In the metadata record, former ISR members are stored in `last_known_elr` as negative ids, because release 0.1.1
/// would elect any real id in that list even with unclean elections disabled.
#[test]
fn formerly_in_sync_replicas_are_stored_as_negative_ids() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.set("min.insync.replicas", "1").fence(&[1, 2, 3]).unfence(1).unfence(2);
    assert_eq!(cluster.state().last_known_elr, ids(&[3]));
    assert_eq!(cluster.last_record().last_known_elr, [3, -3, -2]);
    cluster.restart_with(3, &[OTHER_LOG_DIR]).assert_state("1,2,3");
}

#[test]
fn an_unclean_election_follows_the_order_in_a_stored_record() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.fence(&[3]);
    let stored = Kind::Partition(PartitionRecord {
        topic_id: Some(cluster.topic_partition().topic.into()),
        replicas: vec![1, 2, 3],
        elr: vec![3],
        last_known_elr: vec![3, -3, -2],
        leader: -1,
        ..PartitionRecord::default()
    });
    cluster.0.image = apply(&cluster.0.image, &stored.into()).unwrap();
    cluster.elect(ElectionType::Unclean).unwrap().assert_state("1,2,3 leader 2 isr 2");
    assert_eq!(cluster.last_record().last_known_elr, [-4, -2]);
}

#[test]
fn a_change_of_only_the_former_isr_emits_a_record() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    let before = cluster.in_sync(&[1, 2]).last_record().clone();
    cluster.run(Command::LoseDirectories(LoseDirectories {
        broker: BrokerId(3),
        broker_epoch: cluster.epoch_of(3),
        directories: broker(3).log_dirs,
        crashed: Vec::new(),
        unsynced: Vec::new(),
        syncs_by_default: true,
    }));
    let expected = PartitionRecord { last_known_elr: Vec::new(), partition_epoch: 2, ..before };
    assert_eq!(cluster.last_record(), &expected);
}

#[test]
fn a_request_for_the_current_isr_keeps_the_former_isr() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    let record = cluster.in_sync(&[1, 2]).in_sync(&[1, 2]).last_record();
    assert_eq!(record.partition_epoch, 2);
    assert_eq!(record.last_known_elr, [-4]);
}

#[test]
fn the_preferred_replica_takes_over_when_it_is_in_sync() {
    let mut cluster = Cluster::with(&[1, 2]);
    let refused = cluster.fence(&[1]).unfence(1).elect(ElectionType::Preferred).err();
    assert_eq!(refused, Some(ErrorCode::PreferredLeaderNotAvailable));
    cluster.in_sync(&[1, 2]).assert_state("1,2 leader 2 isr 1,2");
    cluster.elect(ElectionType::Preferred).unwrap().transfer().assert_state("1,2 leader 1 isr 1,2");
}

#[test]
fn old_replicas_stay_until_all_new_ones_are_in_sync() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.reassign(&[5, 4, 3]).assert_state("5,4,3,1,2 +4,5 -1,2 leader 1 isr 1,2,3");
    cluster.in_sync(&[1, 2, 3, 4]).fence(&[4]).in_sync(&[1, 2, 3, 5]);
    cluster.assert_state("5,4,3,1,2 +4,5 -1,2 leader 1 isr 1,2,3,5");
    assert_eq!(cluster.0.image.topic_named("t").unwrap().replication_factor(), 3);
    cluster
        .unfence(4)
        .in_sync(&[1, 2, 3, 4, 5])
        .transfer()
        .assert_state("5,4,3 leader 5 isr 3,4,5");
    assert_eq!(cluster.state().directories, [5, 4, 3].map(|id| broker(id).log_dirs[0]));
}

#[test]
fn a_reassignment_does_not_end_below_the_minimum() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.reassign(&[4, 2, 3]).in_sync(&[1, 4]).assert_state("4,2,3,1 +4 -1 leader 1 isr 1,4");
    cluster.fence(&[1]).assert_state("4,2,3,1 +4 -1 leader 4 isr 4 elr 1");
    cluster.in_sync(&[2, 4]).assert_state("4,2,3 leader 4 isr 2,4");
}

#[test]
fn the_replication_factor_changes_only_if_that_is_allowed() {
    let mut cluster = Cluster::with(&[1]);
    assert_eq!(
        cluster.try_reassign(Some(&[1, 2]), false).err(),
        Some(ErrorCode::InvalidReplicationFactor)
    );
    assert_eq!(cluster.reassign(&[1, 2, 3]).state().min_in_sync(2), 1, "producers go on");
    assert_eq!(cluster.in_sync(&[1, 2, 3]).state().min_in_sync(2), 2);
    cluster.try_reassign(Some(&[3, 2, 1]), false).unwrap().assert_state("3,2,1 leader 1 isr 1,2,3");
    cluster.in_sync(&[1, 3]).reassign(&[1, 2]).assert_state("1,2,3 -3 leader 1 isr 1,3");
    assert_eq!(cluster.state().leader_epoch.0, 0);
    cluster.in_sync(&[1, 2, 3]).assert_state("1,2 leader 1 isr 1,2");
    assert_eq!(cluster.state().leader_epoch.0, 1);
}

#[test]
fn a_cancel_restores_the_original_replicas_even_after_a_second_target() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.reassign(&[1, 3]).reassign(&[1, 3]).assert_state("1,3,2 +3 -2 leader 1 isr 1,2");
    cluster.reassign(&[1, 4]).assert_state("1,4,2 +4 -2 leader 1 isr 1,2");
    cluster.cancel().unwrap().assert_state("1,2 leader 1 isr 1,2");
    assert_eq!(cluster.state().leader_epoch.0, 2);
    assert_eq!(cluster.cancel().err(), Some(ErrorCode::NoReassignmentInProgress));
}

#[test]
fn the_only_complete_replica_survives_a_cancel_and_another_target() {
    let mut cluster = Cluster::with(&[1]);
    cluster.reassign(&[2, 3]).in_sync(&[1, 2]).fence(&[1]).unfence(1);
    assert_eq!(cluster.cancel().err(), Some(ErrorCode::InvalidReplicaAssignment));
    assert_eq!(cluster.fence(&[2]).cancel().err(), Some(ErrorCode::InvalidReplicaAssignment));
    cluster.reassign(&[1]).assert_state("1,2 -2 elr 2");
    cluster.unfence(2).in_sync(&[1, 2]).transfer().assert_state("1 leader 1 isr 1");
}

#[test]
fn a_cancel_does_not_fall_back_to_a_last_leader_that_has_crashed() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.reassign(&[4, 5, 3]).in_sync(&[1, 4]).fence(&[4, 1]).return_from_crash(1, false);
    assert_eq!(cluster.cancel().err(), Some(ErrorCode::InvalidReplicaAssignment));
}

#[test]
fn a_cancel_must_leave_at_least_min_isr_copies() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.set("min.insync.replicas", "2").reassign(&[3, 4]).in_sync(&[1, 2, 3]).fence(&[2]);
    assert_eq!(cluster.cancel().err(), Some(ErrorCode::InvalidReplicaAssignment));
    cluster.reassign(&[1, 2]).assert_state("1,2,3 -3 leader 1 isr 1,3");
    cluster.unfence(2).in_sync(&[1, 2, 3]).assert_state("1,2 leader 1 isr 1,2");
}

#[test]
fn a_spare_copy_for_an_earlier_target_does_not_become_an_original() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.reassign(&[3, 4]).in_sync(&[1, 2, 3]).reassign(&[1, 5]);
    cluster.cancel().unwrap().assert_state("1,2 leader 1 isr 1,2");
}

#[test]
fn a_restart_does_not_grow_an_internal_topic() {
    let (mut cluster, name) = (Cluster::with(&[1]), INTERNAL_TOPICS[0]);
    let topics = vec![NewTopic { partitions: 5, replication_factor: 2, ..create(name) }];
    cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false }));
    cluster.fence(&[2]).unfence(2);
    assert_eq!(cluster.0.image.topic_named(name).unwrap().replication_factor(), 2);
}

#[test]
fn a_single_replica_is_the_only_copy_until_a_new_one_is_in_sync() {
    let mut cluster = Cluster::with(&[1]);
    assert!(cluster.reassign(&[1, 2, 3]).state().has_only_copy_on(BrokerId(1)));
    assert!(!cluster.state().has_only_copy_on(BrokerId(2)));
    assert!(!cluster.in_sync(&[1, 2]).state().has_only_copy_on(BrokerId(1)));
}

#[test]
fn internal_topics_grow_when_brokers_join() {
    let mut cluster = TestCluster::default();
    cluster.run(Command::RegisterBroker(broker(1))).unwrap();
    let topics = vec![NewTopic { partitions: 3, ..create(INTERNAL_TOPICS[0]) }, create("t")];
    cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false })).unwrap();
    for (id, expected) in [(2, 2), (3, 3), (4, 3)] {
        cluster
            .run(Command::RegisterBroker(RegisterBroker { fenced: true, ..broker(id) }))
            .unwrap();
        cluster.run(Command::UnfenceBroker(BrokerId(id))).unwrap();
        let mut preferred = std::collections::BTreeSet::new();
        for (_, state) in cluster.image.topic_named(INTERNAL_TOPICS[0]).unwrap().partitions() {
            assert_eq!((state.replicas.len(), state.original_replicas()), (expected, ids(&[1])));
            assert_eq!(state.isr, ids(&[1]));
            preferred.insert(state.replicas[0]);
        }
        assert_eq!(preferred.len(), expected);
    }
    assert_eq!(cluster.image.topic_named("t").unwrap().replication_factor(), 1);
}

#[test]
fn the_cordon_of_a_broker_ends_with_its_removal() {
    let (mut cluster, resource) = (Cluster::with(&[1]), ConfigResource::broker(BrokerId(5)));
    cluster.set_for(resource.clone(), "cordoned.log.dirs", "*");
    assert!(cluster.0.image.configs(&resource).is_some());
    cluster.run(Command::UnregisterBroker(BrokerId(5)));
    assert_eq!(cluster.0.image.configs(&resource), None);
}

#[test]
fn a_missing_only_copy_has_no_leader_until_an_operator_gives_it_up() {
    let mut cluster = Cluster::with(&[1]);
    cluster.restart_with(1, &[OTHER_LOG_DIR]).assert_state("1 elr 1");
    cluster.set("unclean.leader.election.enable", "true");
    cluster.restart_with(1, &[OTHER_LOG_DIR]).assert_state("1 elr 1");
    assert!(cluster.elect(ElectionType::Preferred).is_err());
    assert!(cluster.fence(&[1]).elect(ElectionType::Unclean).is_err());
    cluster.unfence(1).elect(ElectionType::Unclean).unwrap().assert_state("1 leader 1 isr 1");
    assert_eq!(cluster.state().directories, [OTHER_LOG_DIR]);
    assert!(cluster.state().leader_recovering);
}

#[test]
fn a_missing_only_copy_leads_again_when_its_disk_or_its_files_return() {
    for (target, expected) in [(1, "1 leader 1 isr 1"), (2, "2,1 +2 -1 leader 1 isr 1")] {
        let mut cluster = Cluster::with(&[1]);
        assert_eq!(
            cluster.reassign(&[target]).restart_with(1, &[OTHER_LOG_DIR]).state().leader,
            None
        );
        cluster.restart_with(1, &broker(1).log_dirs).assert_state(expected);
        cluster
            .restart_with(1, &[OTHER_LOG_DIR])
            .assign(1, OTHER_LOG_DIR)
            .unwrap()
            .assert_state(expected);
        assert!(!cluster.state().leader_recovering);
    }
}

#[test]
fn an_only_copy_without_a_reported_log_directory_may_be_in_the_missing_one() {
    let (mut cluster, first) = (Cluster::with(&[1]), broker(2).log_dirs[0]);
    cluster.restart_with(2, &[first, OTHER_LOG_DIR]).reassign(&[2]).in_sync(&[1, 2]).transfer();
    assert_eq!(cluster.state().directories, [Uuid::ZERO]);
    cluster.restart_with(2, &[first]).restart_with(2, &[first]).assert_state("2 elr 2");
}

#[test]
fn an_unclean_election_completes_the_move_from_a_lost_broker_or_disk() {
    for returns_empty in [false, true] {
        let mut cluster = Cluster::with(&[3]);
        cluster.fence(&[3]).reassign(&[4]).assert_state("4,3 +4 -3 elr 3");
        if returns_empty {
            cluster.restart_with(3, &[OTHER_LOG_DIR]);
        }
        cluster.elect(ElectionType::Unclean).unwrap().assert_state("4 leader 4 isr 4");
    }
}

#[test]
fn after_an_automatic_unclean_election_the_old_replica_stays_until_the_move_is_repeated() {
    let mut cluster = Cluster::with(&[3]);
    cluster.set("unclean.leader.election.enable", "true").reassign(&[4]);
    cluster.fence(&[3]).assert_state("4,3 +4 -3 leader 4 isr 4");
    cluster.reassign(&[4]).assert_state("4 leader 4 isr 4");
}
