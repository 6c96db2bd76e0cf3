//! The rules by which a cluster's health is judged.

use crate::layout::Layout;
use headwater_client::core::admin::{PartitionKey, QuorumDescription};
use headwater_metadata::decide::DEFAULT_REPLICATION_FACTOR_MAX;
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A voter counts as down if the quorum's leader has not seen it caught up for so long.
const VOTER_LAG_MAX_MS: i64 = 3_000;

/// All that the cluster has told.
#[derive(Debug, Default)]
pub struct Survey {
    /// A broker that does not answer counts as fenced.
    pub layout: Layout,
    /// `None` if no active controller answers.
    pub quorum: Option<QuorumDescription>,
    /// `min.insync.replicas` by topic.
    pub minimums: BTreeMap<String, usize>,
    /// Each as `broker:path`.
    pub failed_folders: Vec<String>,
    /// Topics with throttled replicas.
    pub throttled: Vec<String>,
    /// Brokers that cannot coordinate some of their transactional ids.
    pub failed_coordinators: Vec<BrokerId>,
}

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Severity {
    /// Clients are refused.
    Critical,
    /// The next failure may be critical.
    Warning,
    /// The cluster works as it was set up.
    Advice,
}

/// One kind of trouble, and all that have it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// How much it matters.
    pub severity: Severity,
    /// A fixed name for scripts.
    pub kind: &'static str,
    /// The trouble in words.
    pub message: &'static str,
    /// The nodes, topics or partitions that have it.
    pub subjects: Vec<String>,
    /// The operator's next step.
    pub remedy: String,
}

/// A partition as the rules see it.
struct Partition {
    leader: Option<BrokerId>,
    preferred: Option<BrokerId>,
    /// Without those that a reassignment adds.
    replicas: Vec<BrokerId>,
    /// Without those that are down.
    in_sync: Vec<BrokerId>,
    minimum: usize,
}

impl Partition {
    /// A leader that has just died does not count, if another replica is about to take over.
    fn is_offline(&self) -> bool {
        self.leader.is_none() || self.in_sync.is_empty()
    }

    fn is_complete(&self) -> bool {
        self.replicas.iter().all(|id| self.in_sync.contains(id))
    }
}

impl Survey {
    /// All that is wrong, the worst first.
    pub fn findings(&self) -> Vec<Finding> {
        let all = self.outages().into_iter().chain(self.warnings()).chain(self.advice());
        all.filter(|finding| !finding.subjects.is_empty()).collect()
    }

    /// All that would be wrong without a node.
    pub fn before_stop(&self, node: BrokerId) -> Vec<Finding> {
        let voters = self.voters();
        let left = voters.iter().filter(|&(&id, &is_up)| is_up && id != node).count();
        let breaks_quorum = voters.contains_key(&node) && left <= voters.len() / 2;
        let needs_node =
            |one: &Partition| one.in_sync.contains(&node) && one.in_sync.len() <= one.minimum;
        // If nothing is down, waiting does not help. A refusal would block every upgrade.
        let are_all_up = voters.values().all(|&is_up| is_up);
        let all = [
            self.no_quorum(),
            Finding {
                severity: if are_all_up { Severity::Advice } else { Severity::Critical },
                kind: "needed_by_quorum",
                message: "the quorum has no majority without voter",
                subjects: texts(breaks_quorum.then_some(node)),
                remedy: match are_all_up {
                    true => "a quorum needs three voters to go on without one".into(),
                    false => "start the other voters first; `headwater quorum describe` shows them"
                        .into(),
                },
            },
            Finding {
                severity: Severity::Critical,
                kind: "needed_by_partitions",
                message: "partitions that would have too few replicas in sync",
                subjects: self.partitions(|one| needs_node(one) && !one.is_complete()),
                remedy: "wait until their other replicas are in sync; --wait does that".into(),
            },
            Finding {
                severity: Severity::Advice,
                kind: "no_spare_replica",
                message: "partitions that refuse writes whenever this node is down",
                subjects: self.partitions(|one| needs_node(one) && one.is_complete()),
                remedy:
                    "`headwater partition reassign TOPIC --replication-factor COUNT` adds replicas"
                        .into(),
            },
        ];
        all.into_iter().filter(|finding| !finding.subjects.is_empty()).collect()
    }

    /// Whether the cluster has a node, or cannot tell.
    pub fn may_have(&self, node: BrokerId) -> bool {
        let is_member = |quorum: &QuorumDescription| {
            quorum.voters.iter().chain(&quorum.observers).any(|one| one.id == node)
        };
        self.layout.brokers.contains_key(&node) || self.quorum.as_ref().is_none_or(is_member)
    }

    fn no_quorum(&self) -> Finding {
        Finding {
            severity: Severity::Critical,
            kind: "no_quorum",
            message: "the quorum is lost",
            subjects: texts(self.quorum.is_none().then_some("no active controller answers")),
            remedy: "start a majority of the voters; if their disks are lost, see `headwater quorum recover`".into(),
        }
    }

    fn outages(&self) -> [Finding; 4] {
        [
            self.no_quorum(),
            Finding {
                severity: Severity::Critical,
                kind: "no_leader",
                message: "partitions without a leader",
                subjects: self.partitions(|one| one.is_offline()),
                remedy: "start their brokers; if those are lost, see `headwater partition elect --unclean`".into(),
            },
            Finding {
                severity: Severity::Critical,
                kind: "under_min_isr",
                message: "partitions below min.insync.replicas",
                subjects: self.partitions(|one| !one.is_offline() && one.in_sync.len() < one.minimum),
                remedy: "start their brokers; until then these partitions commit no records".into(),
            },
            Finding {
                severity: Severity::Critical,
                kind: "transactions_out_of_service",
                message: "brokers that cannot coordinate some of their transactions",
                subjects: texts(&self.failed_coordinators),
                remedy: "their logs name the partition of __transaction_state; if it is damaged, see `headwater log repair`".into(),
            },
        ]
    }

    fn warnings(&self) -> [Finding; 4] {
        let layout = &self.layout;
        [
            Finding {
                severity: Severity::Warning,
                kind: "broker_down",
                message: "brokers that are down",
                subjects: texts(layout.brokers.keys().filter(|&&id| !layout.is_active(id))),
                remedy: "start them, or give them up with `headwater cluster drain` and `remove`"
                    .into(),
            },
            Finding {
                severity: Severity::Warning,
                kind: "voter_down",
                message: "voters that are down or behind",
                subjects: texts(
                    self.voters().iter().filter(|(_, is_up)| !**is_up).map(|(id, _)| id),
                ),
                remedy: "`headwater quorum describe` shows how far each is".into(),
            },
            Finding {
                severity: Severity::Warning,
                kind: "log_dir_offline",
                message: "log folders that have failed",
                subjects: self.failed_folders.clone(),
                remedy: "mend or replace the disk, and restart its broker".into(),
            },
            Finding {
                severity: Severity::Warning,
                kind: "under_replicated",
                message: "partitions with a replica that is not in sync",
                subjects: self.partitions(|one| !one.is_complete()),
                remedy: "a replica catches up by itself while its broker runs".into(),
            },
        ]
    }

    fn advice(&self) -> [Finding; 5] {
        let layout = &self.layout;
        let active: Vec<_> = layout.active().collect();
        let wanted = active.len().min(DEFAULT_REPLICATION_FACTOR_MAX);
        let short = layout.partitions.keys().filter(|key| layout.target(key).len() < wanted);
        let short = texts(short.map(|key| &key.topic).collect::<BTreeSet<_>>());
        let racks =
            |ids: &[BrokerId]| ids.iter().map(|&id| layout.rack(id)).collect::<BTreeSet<_>>().len();
        let has_racks = racks(&active) > 1;
        [
            Finding {
                severity: Severity::Advice,
                kind: "few_replicas",
                message: "topics with fewer replicas than the cluster can hold",
                remedy: format!(
                    "`headwater partition reassign {} --replication-factor {wanted}` shows a plan",
                    short.join(" ")
                ),
                subjects: short,
            },
            Finding {
                severity: Severity::Advice,
                kind: "one_rack",
                message: "partitions whose replicas in sync are all in one rack",
                subjects: self.partitions(|one| {
                    has_racks && one.replicas.len() > 1 && racks(&one.in_sync) == 1
                }),
                remedy: "`headwater partition reassign --balance` spreads replicas over the racks"
                    .into(),
            },
            Finding {
                severity: Severity::Advice,
                kind: "reassigning",
                message: "partitions that move",
                subjects: texts(layout.moving.keys()),
                remedy: "`headwater partition reassign` shows the progress".into(),
            },
            Finding {
                severity: Severity::Advice,
                kind: "throttled",
                message: "topics that are throttled although nothing moves",
                subjects: texts(self.throttled.iter().filter(|_| layout.moving.is_empty())),
                remedy: "`headwater partition throttle --off` lets replicas catch up at full speed"
                    .into(),
            },
            Finding {
                severity: Severity::Advice,
                kind: "not_preferred_leader",
                message: "partitions that their preferred replica could lead",
                subjects: self.partitions(|one| {
                    one.leader != one.preferred
                        && one.preferred.is_some_and(|id| one.in_sync.contains(&id))
                }),
                remedy: "`headwater partition elect` moves the leaders now".into(),
            },
        ]
    }

    /// Whether each voter is up.
    fn voters(&self) -> BTreeMap<BrokerId, bool> {
        let Some(quorum) = &self.quorum else { return BTreeMap::new() };
        // All times are by the leader's clock.
        let now_ms = quorum.voters.iter().filter_map(|voter| voter.last_caught_up_ms).max();
        let voters = quorum.voters.iter().map(|voter| {
            let lag_ms = now_ms.zip(voter.last_caught_up_ms).map(|(now_ms, ms)| now_ms - ms);
            let follows = lag_ms.is_some_and(|lag_ms| lag_ms <= VOTER_LAG_MAX_MS)
                && self.layout.brokers.get(&voter.id).is_none_or(|broker| !broker.fenced);
            (voter.id, voter.id == quorum.leader || follows)
        });
        voters.collect()
    }

    fn partitions(&self, select: impl Fn(&Partition) -> bool) -> Vec<String> {
        let keys = self.layout.partitions.keys();
        texts(keys.filter(|key| self.partition(key).is_some_and(|one| select(&one))))
    }

    fn partition(&self, key: &PartitionKey) -> Option<Partition> {
        let (told, replicas) = (self.layout.partitions.get(key)?, self.layout.original(key));
        let is_up = |id: &BrokerId| self.layout.is_active(*id);
        Some(Partition {
            leader: told.leader,
            preferred: told.replicas.first().copied(),
            in_sync: told.in_sync.iter().copied().filter(is_up).collect(),
            minimum: self.minimums.get(&key.topic).copied().unwrap_or(1).min(replicas.len()),
            replicas,
        })
    }
}

fn texts<T: ToString>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::core::admin::QuorumReplica;

    /// Nodes 1 to 3 are voters.
    fn survey(racks: &str, partitions: &[&[i32]]) -> Survey {
        let voter = |id| QuorumReplica {
            id: BrokerId(id),
            directory: headwater_types::Uuid::ZERO,
            log_end: 9,
            last_fetch_ms: Some(10_000),
            last_caught_up_ms: Some(10_000),
        };
        let voters = (1..=3).map(voter).collect();
        let quorum = QuorumDescription {
            leader: BrokerId(1),
            leader_epoch: 1,
            high_watermark: 9,
            voters,
            observers: Vec::new(),
        };
        let (layout, minimums) = (Layout::example(racks, partitions), [("t".into(), 2)].into());
        Survey { layout, quorum: Some(quorum), minimums, ..Survey::default() }
    }

    fn told(findings: Vec<Finding>) -> Vec<String> {
        findings
            .iter()
            .map(|one| format!("{:?} {} {}", one.severity, one.kind, one.subjects.join(",")))
            .collect()
    }

    #[test]
    fn a_broker_that_is_down_counts_although_the_metadata_has_it_in_sync() {
        let mut survey = survey("aaaa", &[&[1, 2, 3], &[1, 2, 4]]);
        assert!(survey.findings().is_empty() && survey.before_stop(BrokerId(2)).is_empty());
        survey.layout.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        assert_eq!(
            told(survey.findings()),
            ["Warning broker_down 3", "Warning voter_down 3", "Warning under_replicated t-0"]
        );
        assert_eq!(
            told(survey.before_stop(BrokerId(2))),
            ["Critical needed_by_quorum 2", "Critical needed_by_partitions t-0"]
        );
        assert!(
            survey.before_stop(BrokerId(3)).is_empty()
                && survey.before_stop(BrokerId(4)).is_empty()
        );
    }

    #[test]
    fn a_voter_that_lags_does_not_count_for_the_majority() {
        let mut survey = survey("aaa", &[]);
        for (lag_ms, findings) in [(VOTER_LAG_MAX_MS, 0), (VOTER_LAG_MAX_MS + 1, 1)] {
            survey.quorum.as_mut().unwrap().voters[2].last_caught_up_ms = Some(10_000 - lag_ms);
            assert_eq!(survey.before_stop(BrokerId(1)).len(), findings);
        }
    }

    #[test]
    fn a_weak_layout_gets_advice_and_blocks_no_restart() {
        let survey = survey("aab", &[&[1], &[1, 2]]);
        assert_eq!(told(survey.findings()), ["Advice few_replicas t", "Advice one_rack t-1"]);
        assert_eq!(told(survey.before_stop(BrokerId(1))), ["Advice no_spare_replica t-0,t-1"]);
    }
}
