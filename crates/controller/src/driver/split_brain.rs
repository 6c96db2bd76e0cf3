//! Decides which node stops when a quorum created by `headwater quorum recover` comes into contact with the former
//! quorum that it was meant to replace.
//!
//! The two quorums must not both run. If the former quorum has a leader, it has not lost its majority, so it continues
//! and the recovered node (the survivor) stops. Otherwise the former quorum's member stops. No node changes its log:
//! the operator chooses which metadata to keep.

use crate::core::SnapshotMark;
use crate::first_start::{Report, View, VoterSet};
use crate::recovery::EPOCH_JUMP;

/// A node that learns that a recovery has replaced its quorum stops once it has had no leader for this many ticks (ten
/// seconds).
const LEADERLESS_TICKS_MAX: usize = 100;

const JUMP: u64 = EPOCH_JUMP.unsigned_abs() as u64;

const BOTH_WRITTEN: &str = "If clients have written to the recovered node, each side has records that the other \
                            lacks: copy the log directories first (docs/operating/recovery.md)";

/// The end of a metadata log.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogEnd {
    pub(super) term: u64,
    pub(super) index: u64,
}

/// Whether another node's report arrived as a request or as a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportKind {
    Request,
    Response,
}

/// A member's state for resolving a conflict between a recovered quorum and the former one.
#[derive(Debug, Default)]
pub(super) struct SplitBrainGuard {
    /// The end of this node's log before the quorum recovery. `None` unless the node started from the snapshot that the
    /// recovery wrote.
    pub(super) recovered_from: Option<LogEnd>,
    /// The first term of the newest recovered quorum that has replaced this node's quorum. The driver saves this term
    /// before the node stops, so that a later recovery chooses a higher one.
    pub(super) rival_term: Option<u64>,
    has_had_leader: bool,
    leaderless_ticks: usize,
    /// Whether the conflict with a running rival quorum has been logged.
    logged_conflict: bool,
}

impl SplitBrainGuard {
    /// Creates the guard from this node's own report and the snapshot that it loaded at startup.
    pub(super) fn new(own: Option<&Report>, snapshot: &SnapshotMark) -> Self {
        let is_of_recovery =
            own.and_then(Report::quorum).is_some_and(|set| set.recovered_term == snapshot.term);
        let before = snapshot.term.checked_sub(JUMP).zip(snapshot.index.checked_sub(JUMP));
        let before = before.filter(|_| is_of_recovery).map(|(term, index)| LogEnd { term, index });
        Self { recovered_from: before, ..Self::default() }
    }

    /// Counts consecutive ticks without a leader. If this node is its quorum's only member, pass `false` even if it is
    /// the leader.
    pub(super) fn tick(&mut self, has_leader: bool) {
        self.has_had_leader |= has_leader;
        self.leaderless_ticks =
            if has_leader { 0 } else { self.leaderless_ticks.saturating_add(1) };
    }

    /// If the requester belongs to the old quorum that this node replaced in a recovery, adds this node's pre-recovery
    /// log end to the response. The requester compares it with its own log end to see which node has the newer
    /// metadata.
    pub(super) fn add_former_log_end(&self, request: &Report, response: &mut Report) {
        if let Some(LogEnd { term, index }) = self.recovered_from
            && replaces(response, request).is_some()
        {
            response.view = View { term, applied: index, ..View::default() };
        }
    }

    /// Checks another node's report, and returns the reason if this node must stop.
    pub(super) fn check_report(
        &mut self,
        own: &Report,
        own_end: LogEnd,
        other: &Report,
        kind: ReportKind,
    ) -> Option<String> {
        if let Some(reason) = refusal_of_survivor(own, other) {
            if own.view.members.len() <= 1 {
                // Stop this node only if `other` arrived in a response, because only responses are sure to come from
                // its configured controllers. Ignoring a report in a request is safe, because a node without peers
                // keeps polling those controllers.
                return (kind == ReportKind::Response).then_some(reason);
            }
        } else {
            let (recovered, former) = replaces(other, own)?;
            self.rival_term = self.rival_term.max(Some(recovered.recovered_term));
            // If this node has had no leader since startup, it stops as soon as the recovered node responds. Other
            // reports do not stop it at once, because only that response shows whose metadata is newer.
            let is_survivor = recovered.voters.iter().any(|voter| voter.node == other.node);
            let is_starting = !self.has_had_leader && kind == ReportKind::Response && is_survivor;
            if !has_elected_leader(&own.view) {
                return (is_starting || self.leaderless_ticks >= LEADERLESS_TICKS_MAX)
                    .then(|| advice_to_former(own_end, former, recovered, &other.view));
            }
        }
        if !std::mem::replace(&mut self.logged_conflict, true) {
            tracing::error!(
                other_node = other.node.0,
                "a recovered quorum and the former one both run, and this node keeps running: stop the recovered nodes, \
                 and keep all directories (docs/operating/recovery.md)"
            );
        }
        None
    }
}

/// Returns an error message if this node was recovered with `headwater quorum recover`, but `other` shows that the
/// former quorum still has a leader. This node must then stop.
pub(crate) fn refusal_of_survivor(own: &Report, other: &Report) -> Option<String> {
    replaces(own, other).filter(|_| has_elected_leader(&other.view))?;
    Some(format!(
        "this node was recovered, but the former quorum has a working majority (node {} answers). Leave those nodes \
         as they are. {BOTH_WRITTEN}. To join them again, move the directory __cluster_metadata-0 out of the log \
         directory of node {}, and start it",
        other.node, own.node
    ))
}

/// Whether `view` shows a leader in a quorum of several members. A sole member does not count, because it always elects
/// itself.
fn has_elected_leader(view: &View) -> bool {
    view.leader.is_some() && view.members.len() > 1
}

/// Returns both nodes' voter sets if `later`'s quorum replaced `former`'s through a recovery of the same cluster.
fn replaces<'r>(later: &'r Report, former: &'r Report) -> Option<(&'r VoterSet, &'r VoterSet)> {
    later.quorum().zip(former.quorum()).filter(|(later, former)| {
        later.cluster_id == former.cluster_id && later.recovered_term > former.recovered_term
    })
}

fn advice_to_former(
    own: LogEnd,
    former: &VoterSet,
    recovered: &VoterSet,
    reported: &View,
) -> String {
    let survivor = recovered.voters.first().map_or(-1, |voter| voter.node.0);
    let join = "move the directory __cluster_metadata-0 out of the log directory of this node, and start it";
    let go_back = format!(
        "stop all nodes, move the directory __cluster_metadata-0 out of the log directory of node {survivor} and of each \
         node that has joined it, and start all nodes; if no majority of the former voters is left, recover this \
         node before that start"
    );
    // Compare the log ends only if exactly one recovery separates the quorums. After more recoveries, the end offsets
    // refer to different logs.
    let is_comparable = reported.term.saturating_add(JUMP) == recovered.recovered_term
        && (former.recovered_term..former.recovered_term.saturating_add(JUMP))
            .contains(&reported.term);
    let advice = if !is_comparable {
        format!(
            "This node may have newer metadata (epoch {}, end {}): compare that with the plan of the recovery. If it \
             is not newer, {join}. If it is newer, joining can lose acknowledged records. {BOTH_WRITTEN}. Then \
             {go_back}",
            own.term, own.index
        )
    } else if own.term > reported.term || own.index > reported.applied {
        format!(
            "This node has newer metadata (epoch {}, end {}) than node {survivor} had (epoch {}, end {}), so joining \
             it can lose topics and acknowledged records. {BOTH_WRITTEN}. To keep this node's metadata, {go_back}",
            own.term, own.index, reported.term, reported.applied
        )
    } else {
        format!(
            "Node {survivor} had all of this node's metadata. If no other node reports newer metadata, {join}"
        )
    };
    format!("the quorum was recovered without this node. {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::first_start::Voter;
    use headwater_types::{BrokerId, Uuid};

    const END: LogEnd = LogEnd { term: 4, index: 50 };

    fn report(node: i32, recovered_term: u64, members: u64, leader: Option<u64>) -> Report {
        let (node, dir) = (BrokerId(node), Uuid([1; 16]));
        let voters = vec![Voter { node, folder: dir }];
        let set = VoterSet { cluster_id: "c".into(), voters, recovered_term };
        let members = (1..=members).collect();
        let view = View { term: recovered_term + 1, leader, members, ..View::default() };
        Report { view, ..set.membership(node, dir).report.unwrap() }
    }

    fn survivor() -> Report {
        report(3, JUMP + END.term, 1, Some(1))
    }

    #[test]
    fn a_former_member_waits_out_an_election_but_stops_without_its_majority() {
        let (led, leaderless) = (report(1, 0, 3, Some(2)), report(1, 0, 3, None));
        let mut split_brain = SplitBrainGuard::default();
        assert_eq!(split_brain.check_report(&led, END, &survivor(), ReportKind::Response), None);
        split_brain.tick(has_elected_leader(&led.view));
        for _ in 0..LEADERLESS_TICKS_MAX {
            assert_eq!(
                split_brain.check_report(&leaderless, END, &survivor(), ReportKind::Response),
                None
            );
            split_brain.tick(has_elected_leader(&leaderless.view));
        }
        let reason =
            split_brain.check_report(&leaderless, END, &survivor(), ReportKind::Request).unwrap();
        assert!(reason.contains("may have newer metadata"), "{reason}");
    }

    #[test]
    fn a_survivor_stops_only_if_it_is_alone_and_the_former_majority_works() {
        let stops = |own, other| {
            SplitBrainGuard::default()
                .check_report(&own, END, &other, ReportKind::Response)
                .is_some()
        };
        assert!(stops(survivor(), report(1, 0, 3, Some(2))));
        assert!(!stops(survivor(), report(1, 0, 3, None)));
        assert!(!stops(survivor(), report(1, JUMP, 1, Some(1))), "an earlier survivor");
        assert!(!stops(report(3, JUMP, 2, Some(1)), report(1, 0, 3, Some(2))));
    }

    #[test]
    fn a_former_member_that_starts_compares_its_metadata() {
        let (former, mut response) = (report(1, 0, 3, None), survivor());
        let mark =
            SnapshotMark { term: JUMP + END.term, index: JUMP + END.index, ..Default::default() };
        SplitBrainGuard::new(Some(&response), &mark).add_former_log_end(&former, &mut response);
        assert_eq!(
            SplitBrainGuard::default().check_report(&former, END, &survivor(), ReportKind::Request),
            None
        );
        for (term, index, verdict) in
            [(4, 50, "had all"), (3, 9, "had all"), (4, 51, "has newer"), (5, 49, "has newer")]
        {
            let end = LogEnd { term, index };
            let reason = SplitBrainGuard::default()
                .check_report(&former, end, &response, ReportKind::Response)
                .unwrap();
            assert!(reason.contains(verdict), "{reason}");
        }
    }
}
