//! The rules by which a cluster's health is judged.

use super::findings::{Finding, Severity};
use super::quorum::{LAG_MAX_MS, now_ms};
use super::survey::Survey;
use super::{certificates, checks, disks, links, racks, sites, tiers};
use crate::elect::unclean_commands;
use crate::reassign::planner::CORDONED;
use crate::report::commands;
use crate::services::TopicKind;
use headwater_client::admin::{PartitionKey, QuorumDescription, QuorumReplica};
use headwater_protocol::extension::WaitingProducer;
use headwater_types::BrokerId;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// The smallest quorum that goes on without one voter.
const VOTERS_WANTED: usize = 3;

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
    #[cfg(test)]
    pub fn findings(&self) -> Vec<Finding> {
        self.findings_with([])
    }

    /// All that is wrong, with further findings. The worst come first.
    pub fn findings_with(&self, more: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
        // Causes come before their symptoms.
        let causes =
            disks::findings(&self.reports).into_iter().chain(certificates::findings(&self.reports));
        let all =
            causes.chain(self.of_whole_cluster()).chain(self.outages()).chain(self.warnings());
        let all = all
            .chain([super::leaders::finding(&self.reports), links::finding(self)])
            .chain([super::clocks::finding(&self.reports)])
            .chain(sites::findings(self))
            .chain(tiers::findings(&self.tier))
            .chain([tiers::backup_finding(&self.tier)])
            .chain(self.advice())
            .chain(racks::findings(self))
            .chain([racks::missing(&self.layout), self.balancer_finding()]);
        let all = all.chain(self.services.findings()).chain(more);
        let mut all: Vec<_> = all.filter(|finding| !finding.subjects.is_empty()).collect();
        all.sort_by_key(|finding| finding.severity as u8);
        all
    }

    /// All that would be wrong without a node.
    pub fn before_stop(&self, node: BrokerId) -> Vec<Finding> {
        let voters = self.voters();
        let left = voters.iter().filter(|&(&id, &is_up)| is_up && id != node).count();
        let breaks_quorum = voters.contains_key(&node) && left <= voters.len() / 2;
        // A replica on a full disk stays in sync only until the next write.
        let is_able =
            |one: &Partition, id: &BrokerId| one.in_sync.contains(id) && !self.reports.is_full(*id);
        let is_at_minimum =
            |one: &Partition| one.in_sync.contains(&node) && one.in_sync.len() <= one.minimum;
        let writes_need_node = |one: &Partition| {
            is_able(one, &node)
                && one.in_sync.iter().filter(|id| is_able(one, id)).count() <= one.minimum
        };
        let without_spare = self.keys(|one| is_at_minimum(one) && one.is_complete());
        let must_wait = |one: &Partition| match is_at_minimum(one) {
            true => !one.is_complete(),
            false => writes_need_node(one),
        };
        // If nothing is down, waiting does not help. A refusal would block every upgrade.
        let are_all_up = voters.values().all(|&is_up| is_up);
        let all = [
            Finding {
                severity: if are_all_up { Severity::Advice } else { Severity::Critical },
                remedy: match are_all_up {
                    true => "a quorum needs three voters to survive the loss of one".into(),
                    false => {
                        self.quorum_remedy(self.voters_down(), checks::NEEDED_BY_QUORUM.remedy)
                    }
                },
                ..checks::NEEDED_BY_QUORUM.finding(texts(breaks_quorum.then_some(node)))
            },
            Finding {
                remedy: self.remedy(self.lagging(must_wait), checks::NEEDED_BY_PARTITIONS.remedy),
                ..checks::NEEDED_BY_PARTITIONS.finding(self.partitions(must_wait))
            },
            Finding {
                remedy: self.spare_remedy(&without_spare),
                ..checks::NO_SPARE_REPLICA.finding(texts(without_spare))
            },
        ];
        let all = self
            .of_whole_cluster()
            .into_iter()
            .chain(breaks_quorum.then(|| self.few_voters()))
            .chain(certificates::before_stop(self, node))
            .chain([self.unchecked_brokers()])
            .chain(all);
        all.filter(|finding| !finding.subjects.is_empty()).collect()
    }

    /// Says how partitions get one replica more than their minimum.
    fn spare_remedy(&self, keys: &[PartitionKey]) -> String {
        let topics = texts(keys.iter().map(|key| &key.topic).collect::<BTreeSet<_>>());
        let wanted =
            topics.iter().filter_map(|topic| self.minimums.get(topic)).max().unwrap_or(&1) + 1;
        if self.open_brokers().len() < wanted {
            return format!("they need {wanted} replicas, so add brokers first");
        }
        format!(
            "`headwater partition reassign {} --replication-factor {wanted}` shows a plan",
            topics.join(" ")
        )
    }

    /// The brokers that can take replicas.
    fn open_brokers(&self) -> Vec<BrokerId> {
        self.layout.active().filter(|id| !self.cordoned.contains(id)).collect()
    }

    /// Whether the cluster has a node, or cannot tell.
    pub fn may_have(&self, node: BrokerId) -> bool {
        let is_member = |quorum: &QuorumDescription| {
            quorum.voters.iter().chain(&quorum.observers).any(|one| one.id == node)
        };
        self.layout.brokers.contains_key(&node) || self.quorum.as_ref().is_none_or(is_member)
    }

    /// While one of these holds, no node may be stopped by routine.
    fn of_whole_cluster(&self) -> [Finding; 3] {
        [
            checks::SEPARATE_CLUSTERS.finding(self.separate_clusters.clone()),
            checks::SHARED_ADDRESS.finding(self.shared_addresses.clone()),
            // Without a leader nobody tells how many voters live. So the remedy must do no harm if most of them do.
            Finding {
                remedy: self
                    .quorum_remedy(self.layout.brokers.keys().copied(), checks::NO_QUORUM.remedy),
                ..checks::NO_QUORUM
                    .finding(texts(self.quorum.is_none().then_some("no active controller answers")))
            },
        ]
    }

    fn outages(&self) -> [Finding; 4] {
        // A failed or full log directory looks the same, but its records may return.
        let is_sound = |id: BrokerId| {
            self.layout.is_active(id) && !self.has_failed_log_dir(id) && !self.reports.is_full(id)
        };
        let is_lost = |one: &Partition| {
            one.leader.is_none() && matches!(*one.replicas, [only] if is_sound(only))
        };
        let is_leaderless = |one: &Partition| one.is_offline() && !is_lost(one);
        let is_short = |one: &Partition| !one.is_offline() && one.in_sync.len() < one.minimum;
        let lost = self.keys(is_lost);
        let lagging = self.lagging(is_short);
        let fix = match lagging.iter().all(|&id| self.runs(id)) {
            true => "their brokers are running, so check the network between them",
            false => "start their brokers",
        };
        let lost_remedy = format!(
            "the broker's log names the cause. If a disk is only not mounted, mount it and restart the broker. \
             To give the records up and begin empty, run {}",
            unclean_commands(&lost)
        );
        [
            Finding { remedy: lost_remedy, ..checks::REPLICA_LOST.finding(texts(lost)) },
            Finding {
                remedy: self.remedy(self.lagging(is_leaderless), checks::NO_LEADER.remedy),
                ..checks::NO_LEADER.finding(self.partitions(is_leaderless))
            },
            Finding {
                remedy: self.remedy(
                    lagging,
                    &format!("{fix}; until then these partitions commit no records"),
                ),
                ..checks::UNDER_MIN_ISR.finding(self.partitions(is_short))
            },
            checks::TRANSACTIONS_OUT_OF_SERVICE.finding(texts(&self.failed_coordinators)),
        ]
    }

    fn warnings(&self) -> [Finding; 9] {
        let inactive = self.layout.brokers.keys().copied().filter(|&id| !self.layout.is_active(id));
        let (running, down): (Vec<_>, Vec<_>) = inactive.partition(|&id| self.runs(id));
        let (fenced, unresponsive): (Vec<_>, Vec<_>) =
            running.into_iter().partition(|&id| self.has_answered(id));
        let unresponsive = unresponsive.iter().filter_map(|id| self.layout.brokers.get(id));
        let unresponsive = unresponsive.map(|it| format!("{} at {}:{}", it.id, it.host, it.port));
        let weak = self.weak_service_topics();
        [
            Finding {
                remedy: self.down_remedy(&down),
                ..checks::BROKER_DOWN.finding(texts(&down))
            },
            Finding {
                remedy: self.remedy(fenced.clone(), checks::BROKER_FENCED.remedy),
                ..checks::BROKER_FENCED.finding(texts(&fenced))
            },
            checks::BROKER_UNRESPONSIVE.finding(unresponsive.collect()),
            self.unchecked_brokers(),
            self.few_voters(),
            Finding {
                remedy: self.quorum_remedy(self.voters_down(), checks::VOTER_DOWN.remedy),
                ..checks::VOTER_DOWN.finding(texts(self.voters_down()))
            },
            checks::LOG_DIR_OFFLINE.finding(self.failed_folders.clone()),
            Finding {
                remedy: self.remedy(
                    self.lagging(|one| !one.is_complete()),
                    checks::UNDER_REPLICATED.remedy,
                ),
                ..checks::UNDER_REPLICATED.finding(self.partitions(|one| !one.is_complete()))
            },
            Finding {
                remedy: format!(
                    "the platform adds replicas when a broker joins, unless the service's settings name a lower \
                    factor. {}",
                    self.replicas_remedy(&weak)
                ),
                ..checks::SERVICE_FEW_REPLICAS.finding(weak)
            },
        ]
    }

    /// The replicas that the cluster can give each partition.
    fn replicas_wanted(&self) -> usize {
        self.open_brokers().len().min(DEFAULT_REPLICATION_FACTOR_MAX)
    }

    fn replicas_remedy(&self, topics: &[String]) -> String {
        let (topics, wanted) = (topics.join(" "), self.replicas_wanted());
        format!(
            "`headwater partition reassign {topics} --replication-factor {wanted} --throttle 50M --execute` adds the replicas"
        )
    }

    /// The topics with a service's state that have no spare replica, although the cluster has brokers for more.
    fn weak_service_topics(&self) -> Vec<String> {
        let wanted = self.replicas_wanted();
        let mut keys = self.keys(|one| one.replicas.len() < wanted.min(one.minimum + 1));
        // The log holds no state, and ksqlDB has one replica by default.
        keys.retain(|key| {
            let kind = self.services.topics.get(&key.topic);
            !matches!(kind, None | Some(TopicKind::SqlLog | TopicKind::Ksqldb))
        });
        texts(keys.iter().map(|key| &key.topic).collect::<BTreeSet<_>>())
    }

    /// A broker that hangs beside its running controller looks like one whose node has dropped the role.
    fn down_remedy(&self, down: &[BrokerId]) -> String {
        let voters = self.voters();
        let is_empty = |id| self.layout.held_by(id).next().is_none();
        let give_up = commands(down, |&id| {
            format!("cluster {} {id}", if is_empty(id) { "remove" } else { "drain" })
        });
        let mut remedy = format!("start them, or see the plan to give them up: {give_up}");
        let voting = texts(down.iter().filter(|id| voters.get(id) == Some(&true)));
        if !voting.is_empty() {
            remedy += &format!(
                ". These run as controllers and will keep their votes: {}",
                voting.join(", ")
            );
        }
        if down.iter().any(|&id| !is_empty(id)) {
            remedy += ". A drain needs enough other brokers. An empty node with the same node.id can also take a \
                dead one's place: see \"Replacing a dead broker\" in docs/operating/recovery.md";
        }
        remedy
    }

    fn advice(&self) -> [Finding; 7] {
        let layout = &self.layout;
        let active = self.open_brokers();
        let (wanted, weak) = (self.replicas_wanted(), self.weak_service_topics());
        let short = layout.partitions.keys().filter(|key| layout.target(key).len() < wanted);
        let short = short.map(|key| &key.topic).filter(|topic| !weak.contains(topic));
        let short = texts(short.collect::<BTreeSet<_>>());
        let racks =
            |ids: &[BrokerId]| ids.iter().map(|&id| layout.rack(id)).collect::<BTreeSet<_>>().len();
        let has_racks = racks(&active) > 1;
        let lift = commands(&self.cordoned, |id| {
            format!("config alter --broker {id} --delete {CORDONED}")
        });
        [
            Finding {
                remedy: format!("stop and remove them once they are drained, or keep them: {lift}"),
                ..checks::CORDONED.finding(texts(&self.cordoned))
            },
            Finding { remedy: self.replicas_remedy(&short), ..checks::FEW_REPLICAS.finding(short) },
            checks::ONE_RACK.finding(
                self.partitions(|one| {
                    has_racks && one.replicas.len() > 1 && racks(&one.in_sync) == 1
                }),
            ),
            checks::REASSIGNING.finding(texts(layout.moving.keys())),
            checks::THROTTLED
                .finding(texts(self.throttled.iter().filter(|_| layout.moving.is_empty()))),
            checks::NOT_PREFERRED_LEADER.finding(self.partitions(|one| {
                one.leader != one.preferred
                    && one.preferred.is_some_and(|id| {
                        one.in_sync.contains(&id) && links::failing_to(self, id).is_empty()
                    })
            })),
            checks::WAITS_FOR_SYNCS
                .finding(texts(self.waiting_producers.iter().map(waiting_producer))),
        ]
    }

    /// Whether each voter is up.
    fn voters(&self) -> BTreeMap<BrokerId, bool> {
        let Some(quorum) = &self.quorum else { return BTreeMap::new() };
        let voters = quorum.voters.iter().map(|voter| {
            let follows = is_caught_up(quorum, voter) && !self.silent_voters.contains(&voter.id);
            (voter.id, voter.id == quorum.leader || follows)
        });
        voters.collect()
    }

    fn voters_down(&self) -> impl Iterator<Item = BrokerId> {
        self.voters().into_iter().filter(|(_, is_up)| !is_up).map(|(id, _)| id)
    }

    /// The brokers whose replicas of the selected partitions are out of sync, or on a full disk.
    fn lagging(&self, select: impl Fn(&Partition) -> bool) -> BTreeSet<BrokerId> {
        let mut brokers = BTreeSet::new();
        for one in
            self.layout.partitions.keys().filter_map(|key| self.partition(key)).filter(select)
        {
            let lags = |id: &&BrokerId| !one.in_sync.contains(id) || self.reports.is_full(**id);
            brokers.extend(one.replicas.iter().filter(lags));
        }
        brokers
    }

    fn few_voters(&self) -> Finding {
        let idle = self.missing_voters();
        let add = commands(&idle, |id| format!("quorum add {id}"));
        Finding { remedy: format!("run {add}"), ..checks::FEW_VOTERS.finding(texts(idle)) }
    }

    /// The observers that would make the quorum large enough to lose a voter.
    fn missing_voters(&self) -> Vec<BrokerId> {
        let Some(quorum) = &self.quorum else { return Vec::new() };
        let missing = VOTERS_WANTED.saturating_sub(quorum.voters.len());
        let able = quorum
            .observers
            .iter()
            .filter(|one| self.controllers.contains(&one.id) && is_caught_up(quorum, one));
        let able: Vec<_> = able.map(|one| one.id).take(missing).collect();
        if able.len() == missing { able } else { Vec::new() }
    }

    fn partitions(&self, select: impl Fn(&Partition) -> bool) -> Vec<String> {
        texts(self.keys(select))
    }

    fn keys(&self, select: impl Fn(&Partition) -> bool) -> Vec<PartitionKey> {
        let keys = self.layout.partitions.keys();
        keys.filter(|key| self.partition(key).is_some_and(|one| select(&one))).cloned().collect()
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

/// The client id is quoted and escaped, because any client chooses its own.
fn waiting_producer((broker, one): &(BrokerId, WaitingProducer)) -> String {
    let WaitingProducer { client_id, address, request_bytes, wait_us, .. } = one;
    let wait_ms = *wait_us as f64 / 1_000.0;
    format!(
        "{client_id:?} at {address} ({request_bytes} bytes wait {wait_ms:.1} ms on broker {broker})"
    )
}

fn is_caught_up(quorum: &QuorumDescription, member: &QuorumReplica) -> bool {
    now_ms(quorum)
        .zip(member.last_caught_up_ms)
        .is_some_and(|(now_ms, ms)| now_ms - ms <= LAG_MAX_MS)
}

fn texts<T: ToString>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Layout;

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
        survey.silent_voters.insert(BrokerId(3));
        assert_eq!(
            told(survey.findings()),
            ["Warning broker_down 3", "Warning voter_down 3", "Warning under_replicated t-0"]
        );
        let remedy = survey.down_remedy(&[BrokerId(3)]);
        assert!(remedy.contains("cluster drain 3") && remedy.contains("same node.id"), "{remedy}");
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
    fn a_voter_that_runs_counts_although_its_broker_is_fenced() {
        let mut survey = survey("aaa", &[]);
        survey.layout.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        assert_eq!(told(survey.findings()), ["Warning broker_down 3"]);
        assert!(survey.before_stop(BrokerId(2)).is_empty());
    }

    #[test]
    fn a_silent_controller_is_no_reason_to_recover_the_quorum() {
        let findings = Survey { quorum: None, ..survey("aaa", &[]) }.findings();
        assert!(findings[0].kind == "no_quorum" && !findings[0].remedy.contains("quorum recover"));
    }

    #[test]
    fn a_replica_in_a_failed_folder_is_not_called_lost() {
        let mut survey = survey("a", &[&[1]]);
        survey.layout.partitions.values_mut().for_each(|one| one.leader = None);
        assert_eq!(survey.findings()[0].kind, "replica_lost");
        survey.failed_folders.push("1:/data".into());
        assert_eq!(survey.findings()[0].kind, "no_leader");
    }

    #[test]
    fn a_full_disk_is_named_as_the_cause_of_its_symptoms() {
        let mut survey = survey("aaa", &[&[1, 2, 3]]);
        let fill = |survey: &mut Survey, id| {
            let disk =
                disks::Disk { path: "/d".into(), total_bytes: 1 << 30, ..Default::default() };
            survey.reports.answered.entry(BrokerId(id)).or_default().disks.push(disk);
        };
        fill(&mut survey, 3);
        assert_eq!(told(survey.findings()), ["Critical disk_full 3:/d (0 MiB of 1024 MiB free)"]);
        assert_eq!(told(survey.before_stop(BrokerId(2))), ["Critical needed_by_partitions t-0"]);
        assert!(survey.before_stop(BrokerId(3)).is_empty());

        survey.layout.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        let symptoms = survey.findings().split_off(1);
        assert!(symptoms.iter().all(|one| one.remedy == "free disk space on broker 3"));
        assert_eq!(told(symptoms), ["Warning broker_fenced 3", "Warning under_replicated t-0"]);

        fill(&mut survey, 1);
        fill(&mut survey, 2);
        assert_eq!(told(survey.before_stop(BrokerId(1))), ["Critical needed_by_partitions t-0"]);
        survey.quorum = None;
        assert_eq!(survey.findings()[1].remedy, "free disk space on brokers 1, 2, 3");
        // A disk at its reserve still takes metadata.
        for disk in survey.reports.answered.values_mut().flat_map(|report| &mut report.disks) {
            (disk.usable_bytes, disk.reserve.is_full) = (50 << 20, true);
        }
        assert!(survey.findings()[1].remedy.starts_with("start the voters"));
    }

    #[test]
    fn each_layout_that_fails_with_a_rack_gets_advice() {
        let judge = |racks, replicas: &[i32]| told(survey(racks, &[replicas]).findings());
        assert!(judge("abca", &[1, 2, 3]).is_empty());
        assert_eq!(judge("abca", &[1, 2, 4]), ["Advice rack_loss t-0"]);
        assert_eq!(judge("aab", &[1, 2, 3]), ["Advice few_racks t"]);
        assert_eq!(judge("aabc", &[2, 3, 4]), ["Advice rack_quorum a"]);
    }

    #[test]
    fn a_voter_that_lags_does_not_count_for_the_majority() {
        let mut survey = survey("aaa", &[]);
        for (lag_ms, findings) in [(LAG_MAX_MS, 0), (LAG_MAX_MS + 1, 1)] {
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

    #[test]
    fn a_service_topic_without_a_spare_replica_is_a_warning() {
        let (warning, advice) = (["Warning service_few_replicas t"], ["Advice few_replicas t"]);
        let judge = |racks, replicas: &[i32], minimum, kind| {
            let mut survey = survey(racks, &[replicas]);
            survey.minimums.insert("t".into(), minimum);
            survey.services.topics.insert("t".into(), kind);
            let mut findings = survey.findings();
            findings.retain(|one| one.kind.ends_with("few_replicas"));
            told(findings)
        };
        assert_eq!(judge("aaa", &[1], 1, TopicKind::Schemas), warning);
        assert_eq!(judge("aaa", &[1, 2], 2, TopicKind::SqlQuery), warning);
        assert_eq!(judge("aaa", &[1, 2], 1, TopicKind::Schemas), advice);
        assert_eq!(judge("aaa", &[1], 1, TopicKind::Ksqldb), advice);
        assert!(judge("a", &[1], 1, TopicKind::Schemas).is_empty());
    }

    #[test]
    fn a_producer_that_waits_for_syncs_is_named_with_its_setting() {
        let producer = WaitingProducer::new("a\n".into(), "10.0.0.5".into(), 16_000, 2_140);
        let waiting_producers = vec![(BrokerId(2), producer)];
        let findings = Survey { waiting_producers, ..Survey::default() }.findings();
        let found = findings.iter().find(|one| one.kind == "waits_for_syncs").unwrap();
        assert_eq!(found.subjects, [r#""a\n" at 10.0.0.5 (16000 bytes wait 2.1 ms on broker 2)"#]);
        assert!(found.remedy.contains("max.in.flight.requests.per.connection"));
    }
}
