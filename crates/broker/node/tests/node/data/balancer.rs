//! Tests the running balancer on virtual time. Broker 1 runs it, and the tests act as the other brokers.

use super::discarding::{send, set_in_sync};
use super::follower::{LEADER, follower, leader_batch, records};
use super::leader::{all, fetch, fetched, leader_with, send_record};
use super::{create_on, create_replicated, partitions, values};
use crate::support::{Broker, ME, Options};
use headwater_balancer::ProblemKind;
use headwater_metadata::command::{
    AlterPartition, Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, PartitionAlteration,
    ResourceChanges,
};
use headwater_metadata::config::{ServerConfig, TableRules};
use headwater_metadata::extension::AutomaticMove;
use headwater_metadata::image::{ConfigResource, PartitionImage};
use headwater_node::{BalancerEvent, NodeEvent, PeerConnection, PeerResponse};
use headwater_protocol::extension::balancer::{BalancerState, Traffic};
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_security::acl::{Operation, Resource};
use headwater_types::{BrokerId, ErrorCode, TopicPartition, Uuid};

const ENABLE: &str = "confluent.balancer.enable";
const PARTITION_BYTES: i64 = 1 << 30;
/// The default of `confluent.balancer.heal.broker.failure.threshold.ms`.
const HEAL_SECONDS: u64 = 900;

fn register(broker: &mut Broker, id: u8) {
    broker.register(BrokerId(id.into()), vec![Uuid([210 + id; 16])]);
}

fn set(broker: &mut Broker, resource: ConfigResource, name: &str, value: &str) {
    let change = ConfigChange { name: name.into(), op: ConfigOp::Set, value: Some(value.into()) };
    let resources = vec![ResourceChanges { resource, changes: vec![change] }];
    broker.command(Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
        resources,
        validate_only: false,
    }));
}

fn states(broker: &Broker) -> Vec<(TopicPartition, PartitionImage)> {
    let all = broker.image.topics().flat_map(|topic| {
        topic.partitions().map(|(partition, state)| {
            (TopicPartition { topic: topic.id, partition }, state.clone())
        })
    });
    all.collect()
}

/// Adds a partition's active replicas to its ISR.
fn catch_up(broker: &mut Broker, (partition, state): (TopicPartition, PartitionImage)) {
    let active = state.replicas.iter().filter(|id| broker.image.is_active(**id));
    let new_isr: Vec<_> = active.map(|&id| (id, -1)).collect();
    let Some(leader) = state.leader.filter(|_| new_isr.len() > state.isr.len()) else { return };
    let PartitionImage { leader_epoch, partition_epoch, .. } = state;
    let partitions = vec![PartitionAlteration {
        partition,
        leader_epoch,
        partition_epoch,
        new_isr,
        leader_recovering: false,
    }];
    let broker_epoch = broker.image.broker(leader).expect("registered").epoch;
    broker.command(Command::AlterPartition(AlterPartition {
        broker: leader,
        broker_epoch,
        partitions,
    }));
}

/// Brokers 2 to 4 hold the 24 replicas of topic `t`. Broker 1 is cordoned, so all loads come from the test.
struct Cluster {
    broker: Broker,
    reports_loads: bool,
    completes_moves: bool,
    /// The number of replicas that fit on broker 5.
    room_of_fifth: i64,
    requests: usize,
}

impl Cluster {
    fn start() -> Self {
        Self::start_with(Options { settings: vec![(ENABLE, "true")], ..Options::default() })
    }

    fn start_with(options: Options) -> Self {
        let mut broker = Broker::start_with(options);
        set(&mut broker, ConfigResource::broker(ME), "cordoned.log.dirs", "*");
        (2..=4).for_each(|id| register(&mut broker, id));
        create_replicated(&mut broker, "t", 12, 2);
        Self {
            broker,
            reports_loads: true,
            completes_moves: true,
            room_of_fifth: 1_000,
            requests: 0,
        }
    }

    fn run(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            self.broker.advance_time(1_000);
            self.broker.tick();
            for request in std::mem::take(&mut self.broker.asks) {
                assert_eq!(request.id.connection, PeerConnection::Loads);
                self.requests += 1;
                if self.reports_loads {
                    let loads = self.loads(request.id.broker);
                    self.broker.peer_responds(&request, Ok(PeerResponse::DescribeLogDirs(loads)));
                }
            }
            if self.completes_moves {
                states(&self.broker).into_iter().for_each(|one| catch_up(&mut self.broker, one));
            }
        }
        self
    }

    fn loads(&self, id: BrokerId) -> DescribeLogDirsResponse {
        let topics = self.broker.image.topics().map(|topic| {
            let held = topic.partitions().filter(|(_, one)| one.isr.contains(&id));
            let partitions = held.map(|(index, _)| DescribeLogDirsPartition {
                partition_index: index.0,
                partition_size: PARTITION_BYTES,
                ..Default::default()
            });
            DescribeLogDirsTopic {
                name: (&*topic.name).into(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        let topics: Vec<_> = topics.collect();
        let used: i64 =
            topics.iter().flat_map(|one| &one.partitions).map(|one| one.partition_size).sum();
        let total_bytes = PARTITION_BYTES * if id.0 == 5 { self.room_of_fifth } else { 1_000 };
        let result = DescribeLogDirsResult {
            topics,
            total_bytes,
            usable_bytes: total_bytes - used,
            ..Default::default()
        };
        DescribeLogDirsResponse { results: vec![result], ..Default::default() }
    }

    fn add(&mut self, id: u8) -> &mut Self {
        register(&mut self.broker, id);
        self
    }

    fn fence(&mut self, id: i32) -> &mut Self {
        self.broker.command(Command::FenceBroker(BrokerId(id)));
        self
    }

    fn replicas_on(&self, id: i32) -> usize {
        states(&self.broker).iter().filter(|(_, one)| one.replicas.contains(&BrokerId(id))).count()
    }

    /// How often this problem was logged since the last call.
    fn logged(&self, kind: ProblemKind) -> usize {
        let events = self.broker.node.take_events();
        events
            .iter()
            .filter(|event| matches!(event, NodeEvent::Balancer(BalancerEvent::Problem(one)) if one.kind == kind))
            .count()
    }

    fn state(&mut self) -> Option<BalancerState> {
        let mut request = DescribeLogDirsRequest::default();
        BalancerState::request(&mut request.unknown_tagged_fields);
        BalancerState::find_in(&self.broker.request(4, &request).unknown_tagged_fields)
    }
}

#[test]
fn it_is_on_in_a_new_cluster_reports_in_an_upgraded_one_and_is_off_if_embedded() {
    let start = |is_new, balances_by_default| {
        let mut server = ServerConfig::default();
        server.balances_by_default = is_new;
        let mut cluster = Cluster::start_with(Options {
            rules: TableRules::of(server),
            balances_by_default,
            ..Options::default()
        });
        cluster.add(5).run(20);
        cluster
    };
    assert_eq!(start(true, true).replicas_on(5), 6);

    let mut embedded = start(false, false);
    assert_eq!((embedded.state(), embedded.requests), (Some(BalancerState::Off), 0));

    let mut upgraded = start(false, true);
    let status = upgraded.broker.node.balancer_status().expect("a status");
    assert!(!status.is_enabled && status.planned_count > 0 && upgraded.replicas_on(5) == 0);
    assert_eq!(upgraded.state(), Some(BalancerState::Running(status.without_quorum().to_json())));
    set(&mut upgraded.broker, ConfigResource::all_brokers(), ENABLE, "true");
    assert_eq!(upgraded.run(10).replicas_on(5), 6);
}

#[test]
fn an_even_cluster_changes_nothing_and_is_asked_once_in_each_interval() {
    let mut cluster = Cluster::start();
    let before = cluster.broker.image.position();
    assert_eq!(cluster.run(300).requests, 10 * 3);
    assert_eq!(cluster.broker.image.position(), before);
}

#[test]
fn a_slow_plan_delays_no_request_and_starts_no_second_round() {
    let mut cluster = Cluster::start();
    cluster.broker.hold_tasks(true);
    assert_eq!(cluster.add(5).run(100).requests, 4);
    assert_eq!(cluster.state(), Some(BalancerState::Starting));
    cluster.broker.hold_tasks(false);
    assert_eq!(cluster.run(20).replicas_on(5), 6);
    assert!(states(&cluster.broker).iter().all(|(_, one)| one.has_preferred_leader()));
}

#[test]
fn healing_needs_no_loads_and_a_new_runner_continues_the_count() {
    let mut cluster = Cluster { reports_loads: false, ..Cluster::start() };
    cluster.fence(4).run(HEAL_SECONDS - 10);
    assert_eq!(cluster.fence(1).run(1).state(), Some(BalancerState::Elsewhere(2)));
    cluster.broker.command(Command::UnfenceBroker(ME));
    assert_eq!(cluster.run(5).replicas_on(4), 8);
    cluster.run(120);
    assert_eq!([2, 3, 4].map(|id| cluster.replicas_on(id)), [12, 12, 0]);
}

#[test]
fn a_large_outage_is_reported_and_moves_nothing() {
    let mut cluster = Cluster::start();
    let before = cluster.add(5).add(6).run(20).replicas_on(4);
    cluster.fence(4).fence(5).fence(6).run(HEAL_SECONDS + 100);
    assert_eq!((cluster.replicas_on(4), cluster.logged(ProblemKind::Outage)), (before, 1));
}

#[test]
fn a_dead_only_replica_is_reported_once_and_blocks_no_other_move() {
    let mut cluster = Cluster::start();
    create_on(&mut cluster.broker, "single", &[4], &[]);
    cluster.fence(4).run(HEAL_SECONDS + 200);
    assert_eq!((cluster.replicas_on(4), cluster.logged(ProblemKind::NoLeader)), (1, 1));
}

#[test]
fn a_move_does_not_wait_for_a_dead_target() {
    let mut cluster = Cluster { completes_moves: false, ..Cluster::start() };
    assert_eq!(cluster.add(5).run(60).replicas_on(5), 5, "the limit of moves");
    cluster.completes_moves = true;
    assert_eq!(cluster.fence(5).run(120).replicas_on(5), 0);
    assert_eq!(cluster.broker.image.automatic_moves().count(), 0);
}

#[test]
fn a_small_disk_stays_below_the_limit() {
    let mut cluster = Cluster { room_of_fifth: 4, ..Cluster::start() };
    cluster.add(5);
    let most = (0..400).map(|_| cluster.run(1).replicas_on(5)).max();
    assert!(most <= Some(3), "{most:?}");
    cluster.room_of_fifth = 1_000;
    assert_eq!(cluster.run(400).replicas_on(5), 6);
    cluster.room_of_fifth = 6;
    assert!(cluster.run(400).replicas_on(5) < 6);
}

#[test]
fn assigned_and_excluded_topics_move_only_to_heal() {
    for setting in
        ["confluent.balancer.exclude.topic.names", "confluent.balancer.exclude.topic.prefixes"]
    {
        let mut cluster = Cluster::start();
        set(&mut cluster.broker, ConfigResource::all_brokers(), ENABLE, "true");
        set(&mut cluster.broker, ConfigResource::all_brokers(), setting, "x,t");
        for name in ["a", "b", "c", "d"] {
            create_on(&mut cluster.broker, name, &[4, 2], &[]);
        }
        let before = states(&cluster.broker);
        assert_eq!(states(&cluster.add(5).run(100).broker), before);
        assert_eq!(cluster.fence(4).run(HEAL_SECONDS + 60).replicas_on(4), 0);
    }
}

#[test]
fn loads_need_cluster_action_and_the_status_needs_describe() {
    let mut broker = Broker::start_with(Options::with_acls());
    broker.grant("User:node", Operation::ClusterAction, Resource::CLUSTER);
    broker.grant("User:viewer", Operation::Describe, Resource::CLUSTER);
    let [mut loads, mut status] = [(); 2].map(|()| DescribeLogDirsRequest::default());
    Traffic::request(&mut loads.unknown_tagged_fields);
    BalancerState::request(&mut status.unknown_tagged_fields);
    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    for (user, expected) in [("User:node", [0, denied]), ("User:viewer", [denied, 0])] {
        let connection = broker.connect_as(user);
        assert_eq!(
            [&loads, &status].map(|one| broker.request_on(connection, 4, one).error_code),
            expected
        );
    }
}

/// The throttle allows two records a second. Returns by how many records broker 4 has reduced its lag in 10 s.
fn progress_of_move(replicas: [i32; 3], is_written: bool) -> i64 {
    let broker =
        &mut leader_with(vec![("confluent.balancer.throttle.bytes.per.second", "138")], &[]);
    (4..=5).for_each(|id| register(broker, id));
    let (mut written, mut copied) = (0, 0);
    let mut write = |broker: &mut Broker| {
        send_record(broker, "a");
        written += 1;
        for follower in [2, 3] {
            fetched(broker, follower, all(written));
        }
    };
    (0..50).for_each(|_| write(broker));
    let (partition, state) = states(broker).remove(0);
    let moves = vec![AutomaticMove {
        partition,
        partition_epoch: state.partition_epoch,
        replicas: replicas.map(BrokerId).into(),
    }];
    broker.command(Command::Balance { moves, moves_per_broker_max: 5 });
    for _ in 0..200 {
        broker.advance_time(50);
        if is_written && broker.now.monotonic_ms.is_multiple_of(200) {
            write(broker);
        }
        let request = FetchRequest { max_wait_ms: 0, ..fetch(broker, 4, all(copied)) };
        copied +=
            partitions(&broker.request(18, &request)).into_iter().flat_map(values).count() as i64;
    }
    assert_eq!(broker.node.balancer_copied_bytes(), 69 * copied.unsigned_abs());
    copied - (written - 50)
}

#[test]
fn copies_share_the_throttle_and_outrun_faster_producers() {
    for (replicas, is_written, expected) in
        [([1, 2, 4], false, 19..=21), ([1, 5, 4], false, 9..=11), ([1, 2, 4], true, 14..=21)]
    {
        let progress = progress_of_move(replicas, is_written);
        assert!(expected.contains(&progress), "{replicas:?} {is_written}: {progress}");
    }
}

#[test]
fn a_returning_broker_leads_again_in_steps_once_it_has_caught_up() {
    for catches_up in [true, false] {
        let broker = &mut follower();
        set_in_sync(broker, &[LEADER]);
        let far_behind = records(leader_batch(broker, "a", 0, 0), 1_000);
        send(broker, far_behind);
        create_replicated(broker, "many", 220, 2);
        broker.commands_at_once(&[Command::FenceBroker(ME), Command::UnfenceBroker(ME)]);
        let mut behind = states(broker);
        behind.sort_by_key(|(id, _)| broker.image.topic_id("t") == Some(id.topic));
        let last = behind.pop().expect("the partition of t");
        behind.into_iter().for_each(|one| catch_up(broker, one));
        let led_after = |broker: &mut Broker, ms| {
            broker.advance_time(ms);
            broker.tick();
            states(broker).iter().filter(|(_, one)| one.leader == Some(ME)).count()
        };
        assert_eq!([0, 300_000, 100_000].map(|ms| led_after(broker, ms)), [0; 3]);
        if catches_up {
            catch_up(broker, last);
        } else {
            broker.advance_time(200_000);
        }
        assert_eq!([1_000, 500, 500].map(|ms| led_after(broker, ms)), [100, 100, 110]);
    }
}
