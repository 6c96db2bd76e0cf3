//! Metrics of the groups that this broker coordinates, so that no separate lag exporter is needed.

use crate::coordinators::{Coordinator, HostedMachine};
use crate::node::View;
use crate::outbox::Outbox;
use crate::partition::Partition;
use headwater_group::internal::GroupCoordinator;
use headwater_protocol::wire::Str;
use headwater_types::{Now, Offset};
use std::collections::BTreeMap;

/// The maximum total number of offsets to report. Further groups are reported without offsets. A metrics page must not
/// block commits for long, or grow without bound.
const OFFSETS_MAX: usize = 20_000;
/// The maximum number of groups to report individually.
const GROUPS_MAX: usize = 10_000;

/// The maximum number of logs that one metrics scrape starts to open. Lag can only be computed from an open log, so a
/// later scrape reports it.
const OPENED_MAX: usize = 1_000;

/// A lag of at most this many offsets is reported as 0 if those offsets hold no data records, for example only
/// transaction markers. A larger lag is not checked, because older batches may not be in memory.
const CHECKED_OFFSETS_MAX: i64 = 2_000;

/// One group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Its id.
    pub group: Str,
    /// The group's type, as Kafka names it.
    pub kind: &'static str,
    /// The group's state, as Kafka names it.
    pub state: &'static str,
    /// The number of members in the group.
    pub members: usize,
    /// The group's committed offsets. `None` for a share group, or if there are too many to report.
    pub offsets: Option<Vec<OffsetStatus>>,
}

/// A group's committed offset and lag in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetStatus {
    /// The topic's name.
    pub topic: Str,
    /// The partition index.
    pub partition: i32,
    /// The next offset that the group will read.
    pub committed: i64,
    /// The consumer lag, in records. `None` if the committed offset is beyond the log end, or if this broker does not
    /// know the log end because it is not the leader or has not opened the log yet.
    pub lag: Option<i64>,
}

/// All groups of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatuses {
    /// The status of each group, ordered by coordinator partition and group id. The list is truncated if there are too
    /// many groups.
    pub groups: Vec<GroupStatus>,
    /// The number of groups, by type and state.
    pub counts: BTreeMap<(&'static str, &'static str), usize>,
    /// The total number of committed offsets in all groups.
    pub offsets_count: usize,
}

impl Coordinator<GroupCoordinator> {
    /// Returns the groups' current state, and for each group how many of its committed offsets are out of range. Starts
    /// opening unopened logs in the background, so that a later call can report their lag.
    pub fn statuses(
        &self,
        view: &View,
        now: Now,
        out: &mut Outbox,
    ) -> (GroupStatuses, BTreeMap<Str, usize>) {
        let mut all = GroupStatuses::default();
        let mut left = OFFSETS_MAX;
        for hosted in self.all() {
            add(&mut all, &mut left, &hosted);
        }
        let (mut opened, mut out_of_range) = (0, BTreeMap::new());
        for group in &mut all.groups {
            let Some(offsets) = &mut group.offsets else { continue };
            let mut outside = 0;
            for offset in offsets {
                let topic = view.image.topic_id(&offset.topic);
                let partition = topic.and_then(|topic| view.partition(topic, offset.partition));
                // Without a replica this broker cannot tell the lag.
                let Some(partition) = partition else { continue };
                if partition.needs_opening() && opened < OPENED_MAX {
                    opened += 1;
                    partition.open_in_background(now, out);
                }
                let (lag, is_outside) = lag(partition, offset.committed);
                offset.lag = lag;
                outside += usize::from(is_outside);
            }
            out_of_range.insert(group.group.clone(), outside);
        }
        (all, out_of_range)
    }
}

/// The lag of a committed offset, and whether that offset lies outside the log.
fn lag(partition: &Partition, committed: i64) -> (Option<i64>, bool) {
    let status = partition.status();
    let Some(offsets) = status.ends else { return (None, false) };
    // Check for a committed offset beyond the log end only on the leader. On a lagging follower, even a valid offset
    // may be beyond the log end.
    if status.is_leader && committed > offsets.log_end.0 {
        return (None, true);
    }
    let (next, end) = (committed.max(offsets.log_start.0), offsets.high_watermark.0);
    let lag = end.saturating_sub(next).max(0);
    let has_read_all = (1..=CHECKED_OFFSETS_MAX).contains(&lag)
        && partition.has_no_records(Offset(next)..Offset(end));
    (Some(if has_read_all { 0 } else { lag }), committed < offsets.log_start.0)
}

fn add(all: &mut GroupStatuses, left: &mut usize, hosted: &HostedMachine<GroupCoordinator>) {
    hosted.with_machine(|groups| {
        for (group, state, members) in groups.share_stats() {
            let kind = "share";
            *all.counts.entry((kind, state)).or_default() += 1;
            if all.groups.len() < GROUPS_MAX {
                all.groups.push(GroupStatus {
                    group: group.clone(),
                    kind,
                    state,
                    members,
                    offsets: None,
                });
            }
        }
        for metrics in groups.stats() {
            *all.counts.entry((metrics.kind(), metrics.state())).or_default() += 1;
            let count = metrics.offsets().count();
            all.offsets_count += count;
            if all.groups.len() == GROUPS_MAX {
                continue;
            }
            let offset = |(topic, partition, committed): (&Str, i32, i64)| OffsetStatus {
                topic: topic.clone(),
                partition,
                committed,
                lag: None,
            };
            let offsets = (count <= *left).then(|| metrics.offsets().map(offset).collect());
            *left -= if offsets.is_some() { count } else { 0 };
            all.groups.push(GroupStatus {
                group: metrics.group.clone(),
                kind: metrics.kind(),
                state: metrics.state(),
                members: metrics.members(),
                offsets,
            });
        }
    });
}
