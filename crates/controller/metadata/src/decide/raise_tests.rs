//! Tests the automatic raise of `headwater.version`.

use super::tests::{TestCluster, broker};
use super::{Policy, RaiseStatus, RaiseWait};
use crate::command::{Command, InitializeCluster, RegisterBroker};
use crate::config::{ServerConfig, TableRules};
use crate::image::{ConfigResource, FeatureRange, Image, MemberImage, apply};
use crate::record::{ConfigRecord, Kind, MemberRecord};
use crate::version::{self, RAISE_DELAY};
use headwater_types::{BrokerId, SplitMix64};
use std::sync::Arc;
use std::time::Duration;

const NEW: i16 = version::SUPPORTED.max_level;
const OLD: i16 = NEW - 1;
const DAY_MINUTES: u32 = 24 * 60;
const MINUTE: Duration = Duration::from_secs(60);

/// The node that is only a controller. Nodes 1 and 2 are brokers.
const CONTROLLER: i32 = 3;

struct Cluster {
    state: TestCluster,
    policy: Policy,
    wait: RaiseWait,
    is_controller_up: bool,
}

fn policy(server: ServerConfig) -> Policy {
    Policy {
        configs: Arc::new(TableRules::of(server)),
        features: vec![(version::FEATURE.into(), version::SUPPORTED)],
        raises_version: true,
        ..Policy::free()
    }
}

impl Cluster {
    /// A cluster at `level` whose nodes all run the new release.
    fn at(level: i16) -> Self {
        let (state, policy) = (TestCluster::default(), policy(ServerConfig::default()));
        let mut cluster =
            Self { state, policy, wait: RaiseWait::default(), is_controller_up: true };
        let features = vec![(version::FEATURE.into(), level)];
        cluster.run(Command::InitializeCluster(InitializeCluster {
            cluster_id: "c".into(),
            features,
        }));
        (1..=3).for_each(|node| cluster.install(node, NEW));
        cluster
    }

    fn run(&mut self, command: Command) {
        self.state.run_under(command, &self.policy).unwrap();
    }

    fn apply(&mut self, kind: Kind) {
        self.state.image = apply(&self.state.image, &kind.into()).unwrap();
    }

    /// Registers a node with a release that supports the levels up to `max_level`.
    fn install(&mut self, node: i32, max_level: i16) {
        if node == CONTROLLER {
            let version_max = max_level.into();
            let member =
                MemberRecord { node_id: node, raft_id: 4, version_max, ..Default::default() };
            self.apply(Kind::Member(member));
        } else {
            let levels = FeatureRange { min_level: version::FIRST, max_level };
            let features = vec![(version::FEATURE.into(), levels)];
            self.run(Command::RegisterBroker(RegisterBroker { features, ..broker(node) }));
        }
    }

    fn set_up(&mut self, node: i32, is_up: bool) {
        match (node, is_up) {
            (CONTROLLER, _) => self.is_controller_up = is_up,
            (_, true) => self.run(Command::UnfenceBroker(BrokerId(node))),
            (_, false) => self.run(Command::FenceBroker(BrokerId(node))),
        }
    }

    fn set_delay(&mut self, resource: &ConfigResource, value: Option<&str>) {
        self.apply(Kind::Config(ConfigRecord {
            resource_type: resource.kind.code().into(),
            topic_id: None,
            resource_name: resource.name.to_string(),
            name: RAISE_DELAY.to_owned(),
            value: value.map(str::to_owned),
        }));
    }

    fn advance(&mut self, elapsed: Duration) -> RaiseStatus {
        let is_up = |_: &MemberImage| self.is_controller_up;
        let image = &mut self.state.image;
        let (status, decision) = self.wait.advance(image, &self.policy, elapsed, is_up).unwrap();
        if let Some(decision) = decision {
            *image = decision.after.finish(image.position());
            self.state.records.extend(decision.records);
        }
        status
    }

    fn pass_minutes(&mut self, minutes: u32) -> RaiseStatus {
        (0..minutes).map(|_| self.advance(MINUTE)).fold(RaiseStatus::Done, |_, last| last)
    }

    /// Another controller becomes active, and loads a snapshot.
    fn fail_over(&mut self) {
        let image = &self.state.image;
        let loaded = image.to_records().try_fold(Image::default(), |all, one| apply(&all, &one));
        self.state.image = loaded.unwrap();
        self.wait = RaiseWait::default();
        self.advance(Duration::ZERO);
    }

    fn level(&self) -> i16 {
        self.state.image.feature_level(version::FEATURE)
    }

    #[track_caller]
    fn assert_rises_after(&mut self, minutes: u32) {
        assert_eq!(self.pass_minutes(minutes - 1), RaiseStatus::Waiting { left: MINUTE });
        assert!(self.level() < NEW);
        assert_eq!((self.advance(MINUTE), self.level()), (RaiseStatus::Done, NEW));
    }
}

#[test]
fn each_level_rises_after_a_day_and_keeps_what_it_said_about_the_balancer() {
    for level in version::FIRST..NEW {
        let mut cluster = Cluster::at(level);
        let before = cluster.state.records.len();
        cluster.assert_rises_after(DAY_MINUTES);
        cluster.fail_over();
        let image = &cluster.state.image;
        assert_eq!(image.has_used_balancer(), level >= version::BALANCER, "level {level}");
        assert!(!image.balances_by_default());
        assert_eq!(image.configs(&ConfigResource::all_brokers()), None);
        assert_eq!(image.raise_wait(), None);
        assert!(cluster.state.records.len() - before < 60, "the wait writes little");
    }
}

#[test]
fn a_new_cluster_and_an_offline_tool_write_nothing() {
    let mut tool = Cluster::at(version::MEMBERS);
    tool.policy.raises_version = false;
    for mut cluster in [Cluster::at(NEW), tool] {
        let before = cluster.state.image.clone();
        assert_eq!(cluster.pass_minutes(2 * DAY_MINUTES), RaiseStatus::Done);
        assert_eq!(cluster.state.image, before);
    }
}

#[test]
fn a_node_that_goes_back_restarts_the_wait_also_while_it_is_down() {
    for node in [1, CONTROLLER] {
        let mut cluster = Cluster::at(version::MEMBERS);
        cluster.pass_minutes(DAY_MINUTES - 1);
        cluster.install(node, OLD);
        cluster.set_up(node, false);
        assert_eq!(cluster.pass_minutes(2 * DAY_MINUTES), RaiseStatus::OlderNode(BrokerId(node)));
        cluster.install(node, NEW);
        cluster.set_up(node, true);
        cluster.assert_rises_after(DAY_MINUTES);
    }
}

#[test]
fn a_node_that_is_down_pauses_the_wait() {
    for node in [1, CONTROLLER] {
        let mut cluster = Cluster::at(version::MEMBERS);
        cluster.pass_minutes(100);
        cluster.set_up(node, false);
        assert_eq!(cluster.pass_minutes(2 * DAY_MINUTES), RaiseStatus::NodeDown(BrokerId(node)));
        cluster.set_up(node, true);
        cluster.assert_rises_after(DAY_MINUTES - 100);
    }
}

#[test]
fn the_setting_of_the_cluster_or_of_one_broker_holds_the_level_and_restarts_the_wait() {
    for resource in [ConfigResource::all_brokers(), ConfigResource::broker(BrokerId(2))] {
        for value in ["-1", "never"] {
            let mut cluster = Cluster::at(version::MEMBERS);
            cluster.pass_minutes(DAY_MINUTES - 1);
            cluster.set_delay(&resource, Some(value));
            assert_eq!(cluster.pass_minutes(2 * DAY_MINUTES), RaiseStatus::Held);
            cluster.set_delay(&resource, None);
            cluster.assert_rises_after(DAY_MINUTES);
        }
    }
}

#[test]
fn the_file_of_any_broker_holds_the_level_until_a_dynamic_value_replaces_it() {
    for resource in [ConfigResource::all_brokers(), ConfigResource::broker(BrokerId(2))] {
        let mut cluster = Cluster::at(version::MEMBERS);
        let features = [version::FEATURE, version::RAISE_HOLD];
        let features = features.map(|name| (name.into(), version::SUPPORTED)).into();
        cluster.run(Command::RegisterBroker(RegisterBroker { features, ..broker(2) }));
        assert_eq!(cluster.pass_minutes(2 * DAY_MINUTES), RaiseStatus::Held);
        cluster.set_delay(&resource, Some("86400000"));
        cluster.assert_rises_after(DAY_MINUTES);
    }
}

#[test]
fn the_longest_delay_counts() {
    let mut cluster = Cluster::at(version::MEMBERS);
    cluster.set_delay(&ConfigResource::all_brokers(), Some("600000"));
    cluster.set_delay(&ConfigResource::broker(BrokerId(1)), Some("0"));
    cluster.set_delay(&ConfigResource::broker(BrokerId(2)), Some("1200000"));
    cluster.assert_rises_after(20);
}

#[test]
fn the_time_for_another_level_does_not_count() {
    let mut cluster = Cluster::at(version::MEMBERS);
    cluster.apply(Image::raise_wait_record(Some((OLD, MINUTE * DAY_MINUTES))));
    cluster.assert_rises_after(DAY_MINUTES);
}

#[test]
fn frequent_failovers_at_most_double_the_wait() {
    for minutes_in_office in [1, 3, 15, 59] {
        let mut cluster = Cluster::at(version::MEMBERS);
        for _ in 0..(2 * DAY_MINUTES).div_ceil(minutes_in_office) {
            cluster.pass_minutes(minutes_in_office);
            cluster.fail_over();
        }
        assert_eq!(cluster.level(), NEW, "a failover every {minutes_in_office} minutes");
    }
}

/// The model counts the minutes in which all nodes were up, since a node last had the old release.
#[test]
fn no_order_of_downgrades_outages_and_failovers_raises_early() {
    const DELAY_MINUTES: u32 = 60;
    let mut raised_count = 0;
    for seed in 0..300 {
        let mut random = SplitMix64::new(seed);
        let mut cluster = Cluster::at(version::MEMBERS);
        cluster.set_delay(&ConfigResource::all_brokers(), Some("3600000"));
        let (mut minutes, mut older, mut down) = (0, None, None);
        for _ in 0..300 {
            let node = (random.draw() % 3) as i32 + 1;
            match (random.draw() % 100, older, down) {
                (0, None, _) => {
                    cluster.install(node, OLD);
                    (minutes, older) = (0, Some(node));
                }
                (1, None, _) => {
                    // The node goes back, leads without knowing of the wait, and returns with the new release.
                    cluster.install(node, OLD);
                    cluster.fail_over();
                    cluster.install(node, NEW);
                    minutes = 0;
                }
                (0..20, Some(node), _) => {
                    cluster.install(node, NEW);
                    older = None;
                }
                (20..25, _, None) => {
                    cluster.set_up(node, false);
                    down = Some(node);
                }
                (20..40, _, Some(node)) => {
                    cluster.set_up(node, true);
                    down = None;
                }
                (40..45, _, _) => cluster.fail_over(),
                _ => {}
            }
            minutes += u32::from(older.is_none() && down.is_none());
            if cluster.advance(MINUTE) == RaiseStatus::Done {
                assert!(minutes >= DELAY_MINUTES, "seed {seed}: raised after {minutes} minutes");
                raised_count += 1;
                break;
            }
            assert!(
                minutes <= 2 * DELAY_MINUTES,
                "seed {seed}: not raised after {minutes} minutes"
            );
        }
    }
    assert!(raised_count > 50, "only {raised_count} runs reached the raise");
}
