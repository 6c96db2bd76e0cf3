//! The operator of a cluster. It carries out the planned faults that are admin requests: elections, reassignments,
//! their cancellation, and voter changes. Each request is sent once, except that adding a removed voter back is retried
//! until it succeeds.

use super::administrator::{TIMEOUT_MS, check_error_code, draw_replica_count, send_request};
use super::workload::{Role, Workload, WorkloadContext};
use crate::agenda::Micros;
use crate::faults::{Fault, FaultKind, Hazard};
use crate::invariants::PartitionView;
use crate::network::MachineId;
use crate::oracle::Oracle;
use crate::random::Random;
use headwater_client::internal::core::RawResponse;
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
const POLL_INTERVAL_MS: u64 = 100;
/// The share of partitions that a reassignment moves, per mille.
const REASSIGNED_PER_MILLE: u64 = 250;

/// An admin client that requests the planned elections, reassignments and voter changes.
#[derive(Debug)]
pub struct Operator {
    hazard: Hazard,
    /// The pending commands, sorted by time.
    commands: VecDeque<(Micros, AdminCommand)>,
    in_flight: Option<AdminCommand>,
    /// The time from which removed voters are added back.
    demoted_until: Micros,
}

#[derive(Clone, Copy, Debug)]
enum AdminCommand {
    Elect { is_unclean: bool },
    Reassign { seed: u64 },
    Drain(BrokerId),
    Cancel,
    Demote { node: BrokerId, until: Micros },
    Promote(BrokerId, DirectoryId),
}

impl Operator {
    /// Creates a simulated operator. It injects the `faults` that take the form of admin requests, such as elections
    /// and reassignments.
    pub fn new(hazard: Hazard, faults: &[Fault]) -> Self {
        let mut commands = Vec::new();
        for Fault { at, machine, kind } in faults {
            match *kind {
                FaultKind::Elect { is_unclean } => {
                    commands.push((*at, AdminCommand::Elect { is_unclean }))
                }
                FaultKind::Reassign { seed, cancel_after } => {
                    commands.push((*at, AdminCommand::Reassign { seed }));
                    commands.extend(cancel_after.map(|after| (at + after, AdminCommand::Cancel)));
                }
                FaultKind::Drain => {
                    commands.push((*at, AdminCommand::Drain(MachineId(*machine).broker())))
                }
                FaultKind::Demote { time } => {
                    commands.push((
                        *at,
                        AdminCommand::Demote {
                            node: MachineId(*machine).broker(),
                            until: at + time,
                        },
                    ));
                }
                _ => {}
            }
        }
        commands.sort_by_key(|(at, _)| *at);
        Self { hazard, commands: commands.into(), in_flight: None, demoted_until: 0 }
    }

    fn send(&self, admin_command: AdminCommand, context: &mut WorkloadContext<'_>) -> bool {
        let Some(image) = context.oracle.image().cloned() else { return false };
        let brokers: Vec<BrokerId> = image.brokers().map(|broker| broker.id).collect();
        let all = PartitionView::all(&image);
        let request = match admin_command {
            AdminCommand::Demote { node, .. } => {
                let request = RemoveRaftVoterRequest {
                    cluster_id: None,
                    voter_id: node.0,
                    voter_directory_id: directory_of(node, context),
                    ..Default::default()
                };
                return send_request(&request, context);
            }
            AdminCommand::Promote(node, voter_directory_id) => {
                let request = AddRaftVoterRequest {
                    cluster_id: None,
                    timeout_ms: TIMEOUT_MS,
                    voter_id: node.0,
                    voter_directory_id,
                    ..Default::default()
                };
                return send_request(&request, context);
            }
            AdminCommand::Elect { is_unclean } => {
                return send_request(&election(&image, is_unclean), context);
            }
            AdminCommand::Reassign { seed } => {
                let mut random = Random::new(seed);
                reassignment(all.filter_map(|partition| {
                    let mut target = brokers.clone();
                    target.sort_by_cached_key(|_| random.draw());
                    target.truncate(draw_replica_count(self.hazard, brokers.len(), &mut random));
                    random.per_mille(REASSIGNED_PER_MILLE).then_some((partition, Some(target)))
                }))
            }
            AdminCommand::Drain(drained) => {
                let held = all.filter(|partition| partition.state.replicas.contains(&drained));
                reassignment(held.map(|partition| {
                    let replicas = &partition.state.replicas;
                    let kept = replicas.iter().filter(|id| **id != drained);
                    let new = brokers.iter().find(|id| !replicas.contains(id));
                    (partition, Some(kept.chain(new).copied().collect()))
                }))
            }
            AdminCommand::Cancel => reassignment(all.map(|partition| (partition, None))),
        };
        send_request(&request, context)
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

/// Builds an AlterPartitionReassignments request from each partition's target replicas. A target of `None` cancels the
/// partition's reassignment.
fn reassignment<'a>(
    targets: impl Iterator<Item = (PartitionView<'a>, Option<Vec<BrokerId>>)>,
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
fn codes(
    admin_command: AdminCommand,
    answer: RawResponse,
    context: &mut WorkloadContext<'_>,
) -> Option<Vec<i16>> {
    Some(match admin_command {
        AdminCommand::Elect { .. } => {
            let response = context.read::<ElectLeadersResponse>(answer)?;
            let all =
                response.replica_election_results.iter().flat_map(|one| &one.partition_result);
            all.map(|one| one.error_code).chain([response.error_code]).collect()
        }
        AdminCommand::Reassign { .. } | AdminCommand::Drain(_) | AdminCommand::Cancel => {
            let response = context.read::<AlterPartitionReassignmentsResponse>(answer)?;
            let all = response.responses.iter().flat_map(|topic| &topic.partitions);
            all.map(|one| one.error_code).chain([response.error_code]).collect()
        }
        AdminCommand::Demote { .. } => {
            vec![context.read::<RemoveRaftVoterResponse>(answer)?.error_code]
        }
        AdminCommand::Promote(..) => vec![context.read::<AddRaftVoterResponse>(answer)?.error_code],
    })
}

/// The id of a node's metadata directory, according to the newest metadata.
fn directory_of(node: BrokerId, context: &WorkloadContext<'_>) -> DirectoryId {
    let member = context.oracle.image().and_then(|image| image.member(node));
    member.map(|member| member.directory).unwrap_or_default()
}

impl Workload for Operator {
    fn name(&self) -> String {
        "operator".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(admin_command) = self.in_flight.take() else { return };
        let may: &[ErrorCode] = match admin_command {
            AdminCommand::Elect { .. } => &[
                ErrorCode::ElectionNotNeeded,
                ErrorCode::PreferredLeaderNotAvailable,
                ErrorCode::EligibleLeadersNotAvailable,
            ],
            AdminCommand::Reassign { .. } | AdminCommand::Drain(_) => &[],
            // Allow `InvalidRequest`, because the controller rejects a voter removal that would leave no live majority.
            AdminCommand::Demote { .. } => &[ErrorCode::VoterNotFound, ErrorCode::InvalidRequest],
            // Also allow `InvalidRequest` if the node's directory id has changed since the request was sent, which
            // means that it restarted with an empty disk.
            AdminCommand::Promote(node, asked) if directory_of(node, context) != asked => {
                &[ErrorCode::DuplicateVoter, ErrorCode::InvalidRequest]
            }
            AdminCommand::Promote(..) => &[ErrorCode::DuplicateVoter],
            // The controller rejects a cancellation if too few of the old replicas have all records.
            AdminCommand::Cancel => {
                &[ErrorCode::NoReassignmentInProgress, ErrorCode::InvalidReplicaAssignment]
            }
        };
        let command = format!("{admin_command:?}");
        for code in codes(admin_command, response, context).unwrap_or_default() {
            check_error_code(ErrorCode::from_code(code), may, &command, context);
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.in_flight = None;
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        context.wake_after_ms(POLL_INTERVAL_MS);
        let due = self
            .commands
            .front()
            .filter(|(at, _)| *at <= context.now())
            .map(|(_, admin_command)| *admin_command);
        let demoted = || {
            let image = context.oracle.image().filter(|_| self.demoted_until <= context.now())?;
            let member = image.members().find(|member| member.vote == Vote::Removed)?;
            Some(AdminCommand::Promote(member.node, member.directory))
        };
        let Some(admin_command) = due.or_else(demoted) else { return };
        if self.in_flight.is_some() || !self.send(admin_command, context) {
            return;
        }
        context.oracle.count_operation();
        self.in_flight = Some(admin_command);
        if due.is_some() {
            self.commands.pop_front();
        }
        if let AdminCommand::Demote { until, .. } = admin_command {
            self.demoted_until = until;
        }
    }

    /// Always false. A timed-out request may still remove a voter later, so the operator must keep running to add that
    /// voter back.
    fn is_done(&self) -> bool {
        false
    }

    fn wind_down(&mut self) {
        self.commands.clear();
    }

    fn missing(&self) -> Option<String> {
        let next =
            self.in_flight.or(self.commands.front().map(|(_, admin_command)| *admin_command));
        next.map(|admin_command| format!("{admin_command:?}"))
    }
}
