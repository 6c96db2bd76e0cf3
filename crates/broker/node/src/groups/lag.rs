//! Measures the lag of the groups that this broker coordinates, once for each metrics scrape.
//!
//! A measurement copies the committed offsets first, and then asks the partitions' leaders and the share coordinators.
//! In that order a valid offset is never beyond the log end. A group has a total only if all its partitions are known.

use super::log_bounds::{self, Bounds, Query};
use super::{GroupStatus, GroupStatuses, OffsetStatus};
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::share_state::StateCallback;
use headwater_group::Groups;
use headwater_protocol::extension::monitoring::{CommittedRange, LogBounds};
use headwater_protocol::wire::Str;
use headwater_share::{ShareKey, ShareState, StateOp};
use headwater_types::{Now, PartitionIndex, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The maximum number of offsets to list one by one. Further groups have only their totals.
const LISTED_OFFSETS_MAX: usize = 20_000;

/// The maximum number of groups to report.
const GROUPS_MAX: usize = 10_000;

/// The maximum number of share states that are read at a time. These reads use the same queue as acknowledgements.
const SHARE_READS_MAX: usize = 128;

/// The share states that are still to be read, each with its group's index.
type UnreadStates = Mutex<Vec<(usize, ShareKey)>>;

/// A measurement that waits for other brokers.
pub struct LagMeasurement {
    view: Arc<View>,
    statuses: GroupStatuses,
    /// One entry for each of `statuses.groups`.
    positions: Vec<Positions>,
    bounds: Bounds,
    /// By the group's index in `positions`. `None` if the share coordinator has no state.
    share_states: BTreeMap<(usize, TopicPartition), Option<ShareState>>,
    /// Callbacks hold it weakly, so that the reads end with the measurement.
    unread: Arc<UnreadStates>,
}

enum Positions {
    Committed(Vec<(TopicPartition, i64)>),
    Shared(Vec<TopicPartition>),
}

/// A response to pass to [`LagMeasurement::add`].
pub struct LagResponse(Response);

enum Response {
    Leader(Bounds),
    ShareCoordinator((usize, TopicPartition), Option<ShareState>),
}

/// One group's sums over all its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupTotals {
    /// The lag. `None` if it is unknown in any partition.
    pub lag: Option<i64>,
    /// The committed offsets, or a share group's start offsets. `None` if any is unknown.
    pub offsets: Option<i64>,
    /// The number of partitions whose lag is unknown.
    pub unknown: usize,
    /// The number of committed offsets that are known to lie outside their log.
    pub out_of_range: usize,
}

impl GroupTotals {
    const ZERO: Self = Self { lag: Some(0), offsets: Some(0), unknown: 0, out_of_range: 0 };

    fn add(&mut self, offset: Option<i64>, lag: Option<i64>) {
        self.offsets = self.offsets.zip(offset).map(|(sum, one)| sum.saturating_add(one));
        self.lag = self.lag.zip(lag).map(|(sum, one)| sum.saturating_add(one));
        self.unknown += usize::from(lag.is_none());
    }
}

impl Node {
    /// Begins to measure the lag of this broker's groups. `take` gets each response, and its last clone is dropped when
    /// no more will come. May read from disk.
    pub fn measure_lag(
        &self,
        now: Now,
        out: &mut Outbox,
        take: impl Fn(LagResponse) + Clone + Send + 'static,
    ) -> LagMeasurement {
        let mut measurement = LagMeasurement::new(self);
        let quorum = self.quorum();
        let is_cut_off =
            quorum.leader.is_none() && quorum.voters.iter().any(|voter| voter.node != self.me());
        // With stale metadata, another broker may have the groups and newer offsets.
        if !self.is_metadata_stuck() && !is_cut_off {
            measurement.request_share_states(self, out, &take);
            let take = move |bounds| take(LagResponse(Response::Leader(bounds)));
            measurement.bounds =
                log_bounds::from_leaders(self, &measurement.query(), now, out, take);
        }
        measurement
    }

    /// Returns the status of each group that this broker coordinates. It asks no other broker, so the lag is known only
    /// in partitions with a replica here.
    pub fn group_statuses(&self, now: Now, out: &mut Outbox) -> GroupStatuses {
        let mut local = LagMeasurement::new(self);
        local.bounds = log_bounds::from_replicas(&local.view, &local.query(), now, out);
        local.finish().0
    }
}

impl LagMeasurement {
    fn new(node: &Node) -> Self {
        let mut this = Self {
            view: node.view(),
            statuses: GroupStatuses::default(),
            positions: Vec::new(),
            bounds: Bounds::new(),
            share_states: BTreeMap::new(),
            unread: Arc::default(),
        };
        for hosted in node.groups.coordinator.all() {
            hosted.with_machine(|groups| this.copy(groups));
        }
        this
    }

    /// Skips the offsets of partitions that no longer exist.
    fn copy(&mut self, groups: &Groups) {
        let image = Arc::clone(&self.view.image);
        let exists = |id: &TopicPartition| {
            image.topic(id.topic).is_some_and(|topic| topic.partition(id.partition).is_some())
        };
        for (group, state, members) in groups.share_stats() {
            let partitions = groups.share_partitions(group).into_iter().filter(exists).collect();
            let (group, kind) = (group.clone(), "share");
            let status = GroupStatus { group, kind, state, members, offsets: None };
            self.push(status, Positions::Shared(partitions));
        }
        for stats in groups.stats() {
            self.statuses.offsets_count += stats.offsets().count();
            let offsets = stats.offsets().filter_map(|(name, index, committed)| {
                let (topic, partition) = (image.topic_id(name)?, PartitionIndex(index));
                Some(TopicPartition { topic, partition }).filter(exists).zip(Some(committed))
            });
            let status = GroupStatus {
                group: stats.group.clone(),
                kind: stats.kind(),
                state: stats.state(),
                members: stats.members(),
                offsets: None,
            };
            self.push(status, Positions::Committed(offsets.collect()));
        }
    }

    fn push(&mut self, status: GroupStatus, positions: Positions) {
        *self.statuses.counts.entry((status.kind, status.state)).or_default() += 1;
        if self.positions.len() < GROUPS_MAX {
            self.statuses.groups.push(status);
            self.positions.push(positions);
        }
    }

    fn query(&self) -> Query {
        let mut query = Query::new();
        for positions in &self.positions {
            let empty = CommittedRange { lowest: i64::MAX, highest: i64::MIN };
            match positions {
                Positions::Committed(offsets) => {
                    for &(id, committed) in offsets {
                        let range = query.entry(id).or_insert(empty);
                        range.lowest = range.lowest.min(committed);
                        range.highest = range.highest.max(committed);
                    }
                }
                Positions::Shared(partitions) => {
                    for &id in partitions {
                        query.entry(id).or_insert(empty);
                    }
                }
            }
        }
        query
    }

    fn request_share_states(
        &self,
        node: &Node,
        out: &mut Outbox,
        take: &(impl Fn(LagResponse) + Clone + Send + 'static),
    ) {
        let groups = self.statuses.groups.iter().zip(&self.positions);
        for (index, (status, positions)) in groups.enumerate() {
            let Positions::Shared(partitions) = positions else { continue };
            let group = Arc::<str>::from(&*status.group);
            let key = |&partition| (index, ShareKey { group: Arc::clone(&group), partition });
            self.unread.lock().extend(partitions.iter().map(key));
        }
        for _ in 0..SHARE_READS_MAX {
            read_next_state(node, Arc::downgrade(&self.unread), take.clone(), out);
        }
    }

    /// Adds a response.
    pub fn add(&mut self, response: LagResponse) {
        match response.0 {
            Response::Leader(bounds) => self.bounds.extend(bounds),
            Response::ShareCoordinator(key, state) => {
                self.share_states.insert(key, state);
            }
        }
    }

    /// Returns the groups, and their totals in the same order. Without a response, the lag is unknown.
    pub fn finish(mut self) -> (GroupStatuses, Vec<GroupTotals>) {
        let (mut statuses, mut left) = (std::mem::take(&mut self.statuses), LISTED_OFFSETS_MAX);
        let groups = statuses.groups.iter_mut().zip(&self.positions).enumerate();
        let totals = groups.map(|(index, (status, positions))| match positions {
            Positions::Shared(partitions) => self.share_totals(index, partitions),
            Positions::Committed(offsets) => {
                if let Some(rest) = left.checked_sub(offsets.len()) {
                    left = rest;
                    status.offsets = Some(self.list(offsets));
                }
                self.totals(offsets)
            }
        });
        let totals = totals.collect();
        (statuses, totals)
    }

    fn list(&self, offsets: &[(TopicPartition, i64)]) -> Vec<OffsetStatus> {
        let listed = offsets.iter().filter_map(|&(id, committed)| {
            let topic = Str::from(&*self.view.image.topic(id.topic)?.name);
            let bounds = self.bounds.get(&id).filter(|bounds| committed <= bounds.log_end);
            let lag = bounds.map(|bounds| lag(bounds, committed));
            Some(OffsetStatus { topic, partition: id.partition.0, committed, lag })
        });
        listed.collect()
    }

    fn totals(&self, offsets: &[(TopicPartition, i64)]) -> GroupTotals {
        let mut totals = GroupTotals::ZERO;
        for (id, committed) in offsets {
            let bounds = self.bounds.get(id);
            totals.add(Some(*committed), bounds.map(|bounds| lag(bounds, *committed)));
            let is_outside = |it: &LogBounds| !(it.log_start..=it.log_end).contains(committed);
            totals.out_of_range += usize::from(bounds.is_some_and(is_outside));
        }
        totals
    }

    fn share_totals(&self, group: usize, partitions: &[TopicPartition]) -> GroupTotals {
        let mut totals = GroupTotals::ZERO;
        for id in partitions {
            match self.share_states.get(&(group, *id)) {
                None => totals.add(None, None),
                Some(Some(state)) if state.start.0 >= 0 => {
                    let lag = self.bounds.get(id).and_then(|it| state.lag(it.high_watermark));
                    totals.add(Some(state.start.0), lag);
                }
                // The group has not begun to read this partition.
                Some(_) => {}
            }
        }
        totals
    }
}

fn read_next_state(
    node: &Node,
    unread: Weak<UnreadStates>,
    take: impl Fn(LagResponse) + Send + 'static,
    out: &mut Outbox,
) {
    let Some((index, key)) = unread.upgrade().and_then(|unread| unread.lock().pop()) else {
        return;
    };
    let partition = key.partition;
    let done: StateCallback = Box::new(move |node, result, _, out| {
        if let Ok(state) = result {
            take(LagResponse(Response::ShareCoordinator((index, partition), state)));
        }
        read_next_state(node, unread, take, out);
    });
    node.shares.persister.submit(key, StateOp::Summary, out, done);
}

fn lag(bounds: &LogBounds, committed: i64) -> i64 {
    let next = committed.max(bounds.log_start);
    if next < bounds.records_end { bounds.high_watermark.saturating_sub(next) } else { 0 }
}
