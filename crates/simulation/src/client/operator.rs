//! The operator of a cluster. It carries out the planned faults that are requests: elections, reassignments, their
//! cancellation, and voter changes. It sends each request once, but retries until a removed voter is added back.

use super::administrator::{TIMEOUT_MS, ask, draw_replica_count, expect};
use super::desk::{Desk, Role, Workload};
use crate::agenda::Micros;
use crate::faults::{Fault, FaultKind, Hazard};
use crate::invariants::Known;
use crate::network::MachineId;
use crate::oracle::Oracle;
use crate::random::Random;
use headwater_client::core::Answer;
use headwater_metadata::image::{Image, Vote};
use headwater_protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use headwater_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, TopicPartitions,
};
use headwater_protocol::messages::remove_raft_voter::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use headwater_types::{BrokerId, DirectoryId, ErrorCode};
use std::collections::{BTreeMap, VecDeque};

/// How often the operator checks whether a command is due, in ms.
const LOOK_EVERY_MS: u64 = 100;
/// The share of partitions that a reassignment moves, per mille.
const REASSIGNED_PER_MILLE: u64 = 250;

/// The operator.
#[derive(Debug)]
pub struct Operator {
    hazard: Hazard,
    /// The pending commands, sorted by time.
    orders: VecDeque<(Micros, Order)>,
    under_way: Option<Order>,
    /// The time from which removed voters are added back.
    demoted_until: Micros,
}

#[derive(Clone, Copy, Debug)]
enum Order {
    Elect { is_unclean: bool },
    Reassign { seed: u64 },
    Drain(BrokerId),
    Cancel,
    Demote { node: BrokerId, until: Micros },
    Promote(BrokerId, DirectoryId),
}

impl Operator {
    /// The operator of a run with these faults.
    pub fn new(hazard: Hazard, faults: &[Fault]) -> Self {
        let mut orders = Vec::new();
        for Fault { at, machine, kind } in faults {
            match *kind {
                FaultKind::Elect { is_unclean } => orders.push((*at, Order::Elect { is_unclean })),
                FaultKind::Reassign { seed, cancel_after } => {
                    orders.push((*at, Order::Reassign { seed }));
                    orders.extend(cancel_after.map(|after| (at + after, Order::Cancel)));
                }
                FaultKind::Drain => orders.push((*at, Order::Drain(MachineId(*machine).broker()))),
                FaultKind::Demote { time } => {
                    orders.push((
                        *at,
                        Order::Demote { node: MachineId(*machine).broker(), until: at + time },
                    ));
                }
                _ => {}
            }
        }
        orders.sort_by_key(|(at, _)| *at);
        Self { hazard, orders: orders.into(), under_way: None, demoted_until: 0 }
    }

    fn send(&self, order: Order, desk: &mut Desk<'_>) -> bool {
        let Some(image) = desk.oracle.image().cloned() else { return false };
        let brokers: Vec<BrokerId> = image.brokers().map(|broker| broker.id).collect();
        let all = Known::all(&image);
        let request = match order {
            Order::Demote { node, .. } => {
                let request = RemoveRaftVoterRequest {
                    cluster_id: None,
                    voter_id: node.0,
                    voter_directory_id: directory_of(node, desk),
                    ..Default::default()
                };
                return ask(&request, desk);
            }
            Order::Promote(node, voter_directory_id) => {
                let request = AddRaftVoterRequest {
                    cluster_id: None,
                    timeout_ms: TIMEOUT_MS,
                    voter_id: node.0,
                    voter_directory_id,
                    ..Default::default()
                };
                return ask(&request, desk);
            }
            Order::Elect { is_unclean } => return ask(&election(&image, is_unclean), desk),
            Order::Reassign { seed } => {
                let mut random = Random::new(seed);
                reassignment(all.filter_map(|partition| {
                    let mut target = brokers.clone();
                    target.sort_by_cached_key(|_| random.draw());
                    target.truncate(draw_replica_count(self.hazard, brokers.len(), &mut random));
                    random.per_mille(REASSIGNED_PER_MILLE).then_some((partition, Some(target)))
                }))
            }
            Order::Drain(drained) => {
                let held = all.filter(|partition| partition.state.replicas.contains(&drained));
                reassignment(held.map(|partition| {
                    let replicas = &partition.state.replicas;
                    let kept = replicas.iter().filter(|id| **id != drained);
                    let new = brokers.iter().find(|id| !replicas.contains(id));
                    (partition, Some(kept.chain(new).copied().collect()))
                }))
            }
            Order::Cancel => reassignment(all.map(|partition| (partition, None))),
        };
        ask(&request, desk)
    }
}

fn election(image: &Image, is_unclean: bool) -> ElectLeadersRequest {
    let topics = image.topics().filter(|topic| Oracle::allows_unclean_elections(&topic.name));
    let topics = topics.map(|topic| TopicPartitions {
        topic: (&*topic.name).into(),
        partitions: topic.partitions().map(|(index, _)| index.0).collect(),
        ..TopicPartitions::default()
    });
    ElectLeadersRequest {
        election_type: i8::from(is_unclean),
        topic_partitions: is_unclean.then(|| topics.collect()),
        timeout_ms: TIMEOUT_MS,
        ..ElectLeadersRequest::default()
    }
}

/// The request for new replicas of partitions. `None` cancels a partition's reassignment.
fn reassignment<'a>(
    targets: impl Iterator<Item = (Known<'a>, Option<Vec<BrokerId>>)>,
) -> AlterPartitionReassignmentsRequest {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for (partition, target) in targets {
        topics.entry(partition.topic).or_default().push(ReassignablePartition {
            partition_index: partition.id.partition.0,
            replicas: target.map(|target| target.iter().map(|id| id.0).collect()),
            ..ReassignablePartition::default()
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| ReassignableTopic {
        name: name.into(),
        partitions,
        ..ReassignableTopic::default()
    });
    AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// All error codes in the response to a command.
fn codes(order: Order, answer: Answer, desk: &mut Desk<'_>) -> Option<Vec<i16>> {
    Some(match order {
        Order::Elect { .. } => {
            let response = desk.read::<ElectLeadersResponse>(answer)?;
            let all =
                response.replica_election_results.iter().flat_map(|one| &one.partition_result);
            all.map(|one| one.error_code).chain([response.error_code]).collect()
        }
        Order::Reassign { .. } | Order::Drain(_) | Order::Cancel => {
            let response = desk.read::<AlterPartitionReassignmentsResponse>(answer)?;
            let all = response.responses.iter().flat_map(|topic| &topic.partitions);
            all.map(|one| one.error_code).chain([response.error_code]).collect()
        }
        Order::Demote { .. } => vec![desk.read::<RemoveRaftVoterResponse>(answer)?.error_code],
        Order::Promote(..) => vec![desk.read::<AddRaftVoterResponse>(answer)?.error_code],
    })
}

/// The id of a node's metadata directory, according to the newest metadata.
fn directory_of(node: BrokerId, desk: &Desk<'_>) -> DirectoryId {
    let member = desk.oracle.image().and_then(|image| image.member(node));
    member.map(|member| member.directory).unwrap_or_default()
}

impl Workload for Operator {
    fn name(&self) -> String {
        "operator".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        let Some(order) = self.under_way.take() else { return };
        let may: &[ErrorCode] = match order {
            Order::Elect { .. } => &[
                ErrorCode::ElectionNotNeeded,
                ErrorCode::PreferredLeaderNotAvailable,
                ErrorCode::EligibleLeadersNotAvailable,
            ],
            Order::Reassign { .. } | Order::Drain(_) => &[],
            // The controller rejects a removal that would leave no live majority.
            Order::Demote { .. } => &[ErrorCode::VoterNotFound, ErrorCode::InvalidRequest],
            // The node has returned with an empty disk meanwhile.
            Order::Promote(node, asked) if directory_of(node, desk) != asked => {
                &[ErrorCode::DuplicateVoter, ErrorCode::InvalidRequest]
            }
            Order::Promote(..) => &[ErrorCode::DuplicateVoter],
            // A cancellation is refused if too few old replicas have all records.
            Order::Cancel => {
                &[ErrorCode::NoReassignmentInProgress, ErrorCode::InvalidReplicaAssignment]
            }
        };
        let command = format!("{order:?}");
        for code in codes(order, answer, desk).unwrap_or_default() {
            expect(ErrorCode::from_code(code), may, &command, desk);
        }
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        self.under_way = None;
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        desk.wake_after_ms(LOOK_EVERY_MS);
        let due = self.orders.front().filter(|(at, _)| *at <= desk.now()).map(|(_, order)| *order);
        let demoted = || {
            let image = desk.oracle.image().filter(|_| self.demoted_until <= desk.now())?;
            let member = image.members().find(|member| member.vote == Vote::Removed)?;
            Some(Order::Promote(member.node, member.directory))
        };
        let Some(order) = due.or_else(demoted) else { return };
        if self.under_way.is_some() || !self.send(order, desk) {
            return;
        }
        desk.oracle.count_operation();
        self.under_way = Some(order);
        if due.is_some() {
            self.orders.pop_front();
        }
        if let Order::Demote { until, .. } = order {
            self.demoted_until = until;
        }
    }

    /// The operator stays connected, because a timed-out request may still remove a voter.
    fn is_done(&self) -> bool {
        false
    }

    fn wind_down(&mut self) {
        self.orders.clear();
    }

    fn missing(&self) -> Option<String> {
        let next = self.under_way.or(self.orders.front().map(|(_, order)| *order));
        next.map(|order| format!("{order:?}"))
    }
}
