//! Invariants that hold at every step. They are checked on the state that the step touched.
//!
//! Each invariant is a separate type, which receives every [`Observation`] from the clients, the oracle and the
//! simulation.

mod accounts;
mod batches;
mod candidates;
mod chain;
mod copies;
mod deleted;
mod ends;
mod groups;
mod internal;
mod joins;
mod leaders;
mod metadata;
mod producer_ids;
mod programs;
mod raft;
mod replicas;
mod settling;
mod topic_ids;
mod transactions;
mod unsynced;

pub use accounts::ResourceUsage;
pub(crate) use accounts::{NoOrphans, NoTicketHeld};
pub(crate) use batches::SameLookups;
pub(crate) use programs::KeptRecords;
pub(crate) use raft::{DurablePromises, last_index_of};
pub use replicas::StoredReplicas;
pub(crate) use settling::Settles;
pub(crate) use transactions::TransactionsEnd;

use crate::machine::{AnsweredFetch, LedLog};
use crate::network::MachineId;
use accounts::BoundedAccounts;
use batches::{GaplessSequences, ServedChecksums, VerifiedFiles};
use bytes::Bytes;
use candidates::{CompleteCandidates, CountedCandidates, KnownEnds};
use chain::LogChains;
use copies::EnoughCopies;
use deleted::DeletedRecords;
use ends::HighWatermarks;
use groups::{FencedCommits, KeptOffsets, OneOwner};
use headwater_controller::core::{HardState, Restored};
use headwater_controller::messages::RaftMessage;
use headwater_history::{Key, Process};
use headwater_log::check::Finding;
use headwater_metadata::command::PartitionAlteration;
use headwater_metadata::image::{ConfigResource, Image, PartitionImage};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, TopicId, TopicPartition};
use internal::OffsetsReplicated;
use joins::CurrentJoins;
use leaders::{FencedFetches, OneLeader, OwnEpoch};
use metadata::{RisingCounters, RisingEpochs, SameMetadata, SoundSets};
use producer_ids::ProducerIds;
use raft::{
    CompleteController, KeptPromises, NewIdentity, OneChange, OneController, OneVote, SameEntries,
};
use replicas::{
    CommittedIsHeld, EpochsInOrder, EpochsMatchBatches, KeptFronts, SameRecords, SameTables,
};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use topic_ids::TopicIds;
use transactions::{IndexedAborts, OneOutcome, PreparedMarkers, SameEndings, StableOffsets};
use unsynced::UnsyncedIsListed;

/// An observation that the invariants check.
#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// A record is known to be committed at an offset, because it was consumed or was acknowledged with `acks=all`.
    Record {
        /// The partition.
        key: Key,
        /// The record's offset.
        offset: i64,
        /// The record's value.
        value: u64,
    },
    /// A broker reported a partition's high watermark.
    HighWatermark {
        /// The client that received the high watermark. Values are comparable only per client, because responses to
        /// different clients may arrive out of order.
        reader: Process,
        /// The partition.
        key: Key,
        /// The high watermark.
        offset: i64,
    },
    /// A client has received a successful DeleteRecords response.
    Deleted {
        /// The partition.
        key: Key,
        /// The records below this offset were deleted.
        below: i64,
    },
    /// A record was read in the final phase, after all other activity had ended.
    LastReading {
        /// The partition.
        key: Key,
        /// The record's offset.
        offset: i64,
    },
    /// A producer was given an id.
    ProducerId {
        /// The id.
        id: i64,
    },
    /// A partition was assigned to a group member.
    Assigned {
        /// The group.
        group: &'a str,
        /// The group's generation.
        generation: i32,
        /// The partition.
        key: Key,
        /// The member id.
        member: &'a str,
    },
    /// A machine's metadata shows `leader` as the partition's leader in `epoch`.
    Leads {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        epoch: LeaderEpoch,
        /// The leader.
        leader: BrokerId,
    },
    /// A machine has applied metadata.
    Applied {
        /// Which machine.
        machine: MachineId,
        /// The metadata.
        image: &'a Arc<Image>,
    },
    /// The state of a partition in the newest metadata seen so far.
    Decided {
        /// The partition.
        partition: PartitionView<'a>,
        /// The newest metadata image.
        image: &'a Image,
    },
    /// The open log of a replica on a running broker.
    Running {
        /// The partition.
        partition: PartitionView<'a>,
        /// The broker.
        broker: BrokerId,
        /// The log end offset. If the run must survive power cuts, only the fsynced part of the log counts.
        log_end: EndOffset,
        /// The broker's own high watermark.
        high_watermark: EndOffset,
        /// The true high watermark: the highest one that any replica has ever known.
        committed: EndOffset,
        /// Whether the broker leads in the newest epoch, and reports its high watermark to clients as the end offset.
        tells_end: bool,
    },
    /// The open log of a broker that is the leader according to its own metadata.
    Leading {
        /// The partition.
        partition: PartitionView<'a>,
        /// The broker that considers itself the leader.
        broker: BrokerId,
        /// The state of that broker's log.
        log: LedLog,
    },
    /// A leader's log has committed records that are not fsynced, and its topic now has `durability=fsync`.
    Unsynced {
        /// The partition.
        partition: PartitionView<'a>,
        /// The broker.
        broker: BrokerId,
        /// The state of that broker's log.
        log: LedLog,
        /// Whether the topic is in the broker's on-disk list of topics that may have unsynced committed records.
        is_listed: bool,
    },
    /// The replicas that a partition leader waits for before it advances the high watermark.
    Counts {
        /// The partition.
        partition: PartitionView<'a>,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The maximal ISR: the replicas that must have a record before the high watermark passes it.
        counted: &'a [BrokerId],
    },
    /// A reader received records.
    Served {
        /// The partition.
        key: Key,
        /// The batches.
        records: &'a Bytes,
    },
    /// Reports how much of one resource a running broker currently uses.
    Holds {
        /// The broker that uses the resource.
        broker: BrokerId,
        /// The resource, with its current usage and its limit.
        account: ResourceUsage,
    },
    /// A broker's state after all clients have finished and the cluster has recovered from its faults.
    Rests {
        /// Which broker.
        broker: BrokerId,
        /// The broker's metadata image.
        image: &'a Image,
        /// All files of its disk.
        files: &'a BTreeSet<PathBuf>,
        /// The number of requests parked on the broker.
        parked: usize,
        /// The number of requests to which the broker has not responded yet.
        in_flight: usize,
    },
    /// A leader has answered a follower without an error.
    Fetched {
        /// The fetch.
        fetch: AnsweredFetch,
        /// The leader epoch in the leader's metadata when the follower sent the fetch.
        earliest: LeaderEpoch,
        /// The leader epoch in the leader's metadata when the response arrived.
        latest: LeaderEpoch,
    },
    /// A leader asks the controller to change the ISR.
    Wished(&'a PartitionAlteration),
    /// The state of a partition of the offsets topic in the newest metadata seen so far.
    Offsets {
        /// The partition.
        partition: PartitionView<'a>,
        /// The configured replication factor.
        wanted: usize,
        /// How many brokers are active.
        active: usize,
    },
    /// A node has lost the disk with its metadata directory.
    DiskLost(BrokerId),
    /// The quorum was recovered from one surviving node, so the metadata may now be older than in earlier observations.
    QuorumRecovered,
    /// The simulation has read all replicas of a partition from their disks.
    Stored(&'a StoredReplicas<'a>),
    /// A controller has sent a message.
    Raft(&'a RaftMessage),
    /// A controller has sent a Raft vote or acknowledged log entries. That vote or those entries must already be
    /// durable on its disk.
    Promised {
        /// The message.
        message: &'a RaftMessage,
        /// The term and the vote that would survive a power cut.
        durable: HardState,
        /// The index of the last entry that would survive a power cut.
        last_index: u64,
    },
    /// The Raft state on a running controller's disk. The simulation reads it whenever it compares the replicas of
    /// partitions.
    Voter {
        /// Which node.
        node: BrokerId,
        /// The state that would survive a power cut.
        durable: &'a Restored,
    },
    /// The on-disk contents of all of a partition's replicas. It is reported only if no fault has destroyed any of
    /// them.
    Copies(&'a StoredReplicas<'a>),
    /// A coordinator has accepted a member's commit for a partition.
    OffsetCommitted {
        /// Describes the conflict, if another member definitely owned the partition while the commit was in flight.
        rival: Option<&'a str>,
    },
    /// A coordinator returned a group's committed offset.
    OffsetFetched {
        /// The group.
        group: &'a str,
        /// The partition.
        key: Key,
        /// The group's committed offset, if there is one.
        found: Option<i64>,
        /// The highest offset whose commit was acknowledged before the request was sent.
        floor: i64,
    },
    /// After a clean shutdown, `headwater log verify` reported a problem in files that no injected fault had damaged.
    Found {
        /// The broker that has written the files.
        broker: BrokerId,
        /// The finding.
        finding: &'a Finding,
    },
    /// A topic was created.
    TopicCreated {
        /// The topic name.
        name: &'a str,
        /// Its id.
        id: TopicId,
    },
}

impl Observation<'_> {
    fn key(&self) -> Option<Key> {
        match *self {
            Self::Record { key, .. }
            | Self::HighWatermark { key, .. }
            | Self::Deleted { key, .. }
            | Self::LastReading { key, .. } => Some(key),
            Self::ProducerId { .. }
            | Self::Assigned { .. }
            | Self::Leads { .. }
            | Self::Applied { .. }
            | Self::Decided { .. }
            | Self::Running { .. }
            | Self::Leading { .. }
            | Self::Unsynced { .. }
            | Self::Counts { .. }
            | Self::Served { .. }
            | Self::Holds { .. }
            | Self::Rests { .. }
            | Self::Found { .. }
            | Self::Fetched { .. }
            | Self::Wished(_)
            | Self::Offsets { .. }
            | Self::DiskLost(_)
            | Self::QuorumRecovered
            | Self::Stored(_)
            | Self::Raft(_)
            | Self::Promised { .. }
            | Self::Voter { .. }
            | Self::Copies(_)
            | Self::OffsetCommitted { .. }
            | Self::OffsetFetched { .. }
            | Self::TopicCreated { .. } => None,
        }
    }
}

/// A partition's state in the newest metadata.
#[derive(Clone, Copy, Debug)]
pub struct PartitionView<'a> {
    /// Its topic's name.
    pub topic: &'a str,
    /// The topic id and partition index.
    pub id: TopicPartition,
    /// The partition's metadata, including its replicas and leader.
    pub state: &'a PartitionImage,
}

impl<'a> PartitionView<'a> {
    /// All partitions of an image.
    pub fn all(image: &'a Image) -> impl Iterator<Item = Self> {
        image.topics().flat_map(|topic| {
            topic.partitions().map(|(partition, state)| Self {
                topic: &topic.name,
                id: TopicPartition { topic: topic.id, partition },
                state,
            })
        })
    }

    /// Looks up a partition in a metadata image.
    pub(crate) fn of(image: &'a Image, id: TopicPartition) -> Option<Self> {
        let topic = image.topic(id.topic)?;
        Some(Self { topic: &topic.name, id, state: topic.partition(id.partition)? })
    }

    /// Whether the broker is in the ISR or the ELR, and so may win a clean leader election.
    pub fn is_candidate(&self, broker: BrokerId) -> bool {
        self.state.isr.contains(&broker) || self.state.elr.contains(&broker)
    }

    /// The topic's `min.insync.replicas`, or else the cluster-wide default.
    fn min_isr(&self, image: &Image) -> Option<usize> {
        let name = "min.insync.replicas";
        let inherited = || image.configs(&ConfigResource::all_brokers())?.get(name);
        image.topic(self.id.topic)?.configs.get(name).or_else(inherited)?.parse().ok()
    }

    #[cfg(test)]
    fn example(state: &'a PartitionImage) -> Self {
        let partition = headwater_types::PartitionIndex(0);
        Self { topic: "orders", id: TopicPartition { topic: TopicId::ZERO, partition }, state }
    }
}

impl std::fmt::Display for PartitionView<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
        let Self { topic, id, state } = self;
        write!(
            f,
            "{topic}-{} (leader {} in epoch {}, replicas {:?}, in sync {:?}, eligible {:?})",
            id.partition,
            state.leader.map_or(-1, |id| id.0),
            state.leader_epoch,
            ids(&state.replicas),
            ids(&state.isr),
            ids(&state.elr)
        )
    }
}

/// The violated invariants, as pairs of the rule and a description of the violation.
pub type Broken = Vec<(&'static str, String)>;

/// A rule that must hold throughout a simulation run.
pub trait Invariant {
    /// A short description of the invariant, used in violation reports.
    fn rule(&self) -> &'static str;

    /// Checks an observation. Returns a description of the violation, if there is one.
    fn see(&mut self, observation: &Observation<'_>) -> Option<String>;
}

/// The set of all invariants.
pub struct Invariants {
    rules: Vec<Box<dyn Invariant>>,
    /// Damaged partitions, which are exempt from the invariant checks.
    damaged: BTreeSet<Key>,
}

impl Default for Invariants {
    fn default() -> Self {
        Self {
            rules: vec![
                Box::<LogChains>::default(),
                Box::<HighWatermarks>::default(),
                Box::<DeletedRecords>::default(),
                Box::<TopicIds>::default(),
                Box::<ProducerIds>::default(),
                Box::<OneOwner>::default(),
                Box::new(FencedCommits),
                Box::new(KeptOffsets),
                Box::<OneLeader>::default(),
                Box::new(OwnEpoch),
                Box::new(FencedFetches),
                Box::<CurrentJoins>::default(),
                Box::new(UnsyncedIsListed),
                Box::<OffsetsReplicated>::default(),
                Box::<SameMetadata>::default(),
                Box::<RisingEpochs>::default(),
                Box::<RisingCounters>::default(),
                Box::new(SoundSets),
                Box::new(CompleteCandidates),
                Box::new(CountedCandidates),
                Box::new(KnownEnds),
                Box::new(GaplessSequences),
                Box::new(ServedChecksums),
                Box::new(VerifiedFiles),
                Box::new(BoundedAccounts),
                Box::new(NoTicketHeld),
                Box::new(NoOrphans),
                Box::new(CommittedIsHeld),
                Box::new(KeptFronts),
                Box::<EnoughCopies>::default(),
                Box::new(SameRecords),
                Box::new(SameTables),
                Box::new(EpochsInOrder),
                Box::new(EpochsMatchBatches),
                Box::<OneOutcome>::default(),
                Box::new(StableOffsets),
                Box::new(SameEndings),
                Box::new(IndexedAborts),
                Box::<PreparedMarkers>::default(),
                Box::<OneVote>::default(),
                Box::<OneController>::default(),
                Box::<SameEntries>::default(),
                Box::<CompleteController>::default(),
                Box::new(DurablePromises),
                Box::<KeptPromises>::default(),
                Box::<OneChange>::default(),
                Box::<NewIdentity>::default(),
            ],
            damaged: BTreeSet::new(),
        }
    }
}

impl Invariants {
    /// Checks an observation against every invariant.
    pub fn check(&mut self, observation: &Observation<'_>, broken: &mut Broken) {
        if observation.key().is_some_and(|key| self.damaged.contains(&key)) {
            return;
        }
        for rule in &mut self.rules {
            if let Some(what) = rule.see(observation) {
                broken.push((rule.rule(), what));
            }
        }
    }

    /// Exempts a deliberately damaged partition from the checks.
    pub fn forget(&mut self, key: Key) {
        self.damaged.insert(key);
    }
}
