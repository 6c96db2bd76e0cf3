//! The part of a round that runs on a background thread: it plans, and sends the commands.

use super::loads::{self, Reports, Source};
use super::rates::Rates;
use super::schedule::{Activity, interval_ms};
use super::{BalancerEvent, Mode};
use crate::node::View;
use crate::outbox::Outbox;
use headwater_balancer::{Balancer, Downtime, Move, Problem, ProblemKind, Round, Settings, Status};
use headwater_metadata::command::{Command, ElectLeaders, ElectionType};
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::extension::AutomaticMove;
use headwater_metadata::image::{Image, PartitionImage};
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_metadata::version;
use headwater_protocol::extension::balancer;
use headwater_types::{BrokerId, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// Traffic is averaged over this many intervals, and a moved partition stays in place for as long.
const WINDOW_INTERVALS: u64 = 10;

/// The speed that the planner assumes for a move without a throttle.
const UNTHROTTLED_BYTES_PER_SECOND: u64 = 100 << 20;

/// The most moves in one command. Each takes two records.
const MOVES_MAX: usize = RECORDS_PER_COMMAND_MAX / 2;

#[derive(Default)]
pub(super) struct Planner {
    balancer: Balancer,
    rates: Rates,
    /// The running moves that change the preferred leader, each with the new one.
    new_leaders: BTreeMap<TopicPartition, BrokerId>,
    /// The result of the last round, until the next tick takes it.
    pub outcome: Option<Outcome>,
}

pub(super) struct Outcome {
    pub status: Status,
    pub events: Vec<BalancerEvent>,
    pub activity: Activity,
    pub downtimes: Vec<balancer::Downtime>,
}

impl Planner {
    /// Continues the counts of an earlier balancer.
    pub fn inherit(&mut self, downtimes: &[balancer::Downtime]) {
        for one in downtimes {
            let [broker, log_dir, up] = one.times_ms.map(Duration::from_millis);
            self.balancer.inherit(BrokerId(one.broker), Downtime { broker, log_dir, up });
        }
    }

    pub fn plan(
        &mut self,
        source: &Source<'_>,
        reports: &Reports,
        mode: Mode,
        now_ms: u64,
        out: &mut Outbox,
    ) {
        let (view, is_enabled) = (source.view, mode == Mode::On);
        let window_ms = interval_ms(view).saturating_mul(WINDOW_INTERVALS);
        self.rates.update(loads::counters(&view.image, reports), now_ms, window_ms);
        let cluster = loads::cluster(source, reports, &self.rates);
        let settings = settings(&view.settings, is_enabled, window_ms);
        let Round { mut moves, mut new_problems, status } =
            self.balancer.step(&cluster, &settings, Duration::from_millis(now_ms));
        moves.truncate(MOVES_MAX);
        if is_enabled {
            self.elect_new_leaders(&view.image, out);
        }
        self.submit(view, &moves, mode, out);
        if mode == Mode::Off {
            new_problems.retain(|one| one.kind == ProblemKind::NoRoomToGrow);
        }
        let activity = if !moves.is_empty() || status.running_count > 0 {
            Activity::Moving
        } else if is_enabled && status.problems.iter().any(may_end_soon) {
            Activity::Waiting
        } else {
            Activity::Idle
        };
        let problems = new_problems.into_iter().map(BalancerEvent::Problem);
        let events = problems.chain(moves.into_iter().map(BalancerEvent::Move)).collect();
        let downtimes = self.balancer.downtimes().into_iter().map(|(id, one)| {
            let times = [one.broker, one.log_dir, one.up];
            let times_ms = times.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
            balancer::Downtime { broker: id.0, times_ms }
        });
        self.outcome = Some(Outcome { status, events, activity, downtimes: downtimes.collect() });
    }

    fn submit(&mut self, view: &View, planned: &[Move], mode: Mode, out: &mut Outbox) {
        let mut moves = Vec::with_capacity(planned.len());
        for one in planned {
            let partition =
                TopicPartition { topic: one.topic_id, partition: PartitionIndex(one.partition) };
            let Some(state) = state_of(&view.image, partition) else { continue };
            if let Some(&first) = one.to.first().filter(|id| state.replicas.first() != Some(id)) {
                self.new_leaders.insert(partition, first);
            }
            let (partition_epoch, replicas) = (state.partition_epoch, one.to.clone());
            moves.push(AutomaticMove { partition, partition_epoch, replicas });
        }
        // The controller cannot see a setting in the brokers' files. A command without moves tells it to record pins.
        let is_first_use = mode == Mode::On
            && view.settings.balancer_enable == Some(true)
            && view.image.feature_level(version::FEATURE) >= version::FIRST
            && !view.image.has_used_balancer();
        if is_first_use || !moves.is_empty() {
            let limit = view.settings.balancer_moves_per_broker_max;
            let moves_per_broker_max = limit.try_into().unwrap_or(u32::MAX);
            out.submit(Command::Balance { moves, moves_per_broker_max }, None);
        }
    }

    /// Elects the new preferred leaders of the moves that have ended.
    fn elect_new_leaders(&mut self, image: &Image, out: &mut Outbox) {
        let mut partitions = Vec::new();
        self.new_leaders.retain(|&id, leader| {
            let Some(state) = state_of(image, id) else { return false };
            if !state.is_reassigning()
                && state.replicas.first() == Some(leader)
                && !state.has_preferred_leader()
            {
                partitions.push(id);
            }
            image.is_automatic_move(id)
        });
        if !partitions.is_empty() {
            let command =
                ElectLeaders { election: ElectionType::Preferred, partitions: Some(partitions) };
            out.submit(Command::ElectLeaders(command), None);
        }
    }
}

/// An uneven load does not count, because a cluster with one large partition has it for ever. Nor does a small disk.
fn may_end_soon(problem: &Problem) -> bool {
    !problem.kind.needs_operator()
        && !matches!(problem.kind, ProblemKind::Uneven | ProblemKind::NoRoomToGrow)
}

fn state_of(image: &Image, id: TopicPartition) -> Option<&PartitionImage> {
    image.topic(id.topic)?.partition(id.partition)
}

fn settings(config: &BrokerConfig, is_enabled: bool, window_ms: u64) -> Settings {
    Settings {
        is_enabled,
        heal_after: config.balancer_heal_after_ms.map(Duration::from_millis),
        balances_any_load: config.balancer_balances_any_load,
        // As in Kafka, NaN passes the check of a range.
        disk_load_max: Some(config.balancer_disk_load_max)
            .filter(|share| !share.is_nan())
            .unwrap_or(Settings::default().disk_load_max),
        moves_per_broker_max: config.balancer_moves_per_broker_max,
        throttle_bytes_per_second: config
            .balancer_bytes_per_second
            .unwrap_or(UNTHROTTLED_BYTES_PER_SECOND),
        rest: Duration::from_millis(window_ms),
    }
}
