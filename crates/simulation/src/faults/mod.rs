//! The fault schedule. It is generated before a run begins, so that some faults can be removed without changing the
//! others.

mod atlas;
mod scenes;
mod swarm;

pub use crate::network::Side;
pub(crate) use atlas::{Corruption, Damage, damage_batch, decay, is_journal, spared};
pub(crate) use scenes::scenes;
pub(crate) use swarm::draw;

use crate::agenda::{Micros, SECOND};
use crate::machine::SLOW_COMMANDS_TIME;

/// A crash can be scheduled for a future disk operation. This is the longest time that the simulation waits for that
/// operation.
pub(crate) const PLANNED_CRASH_TIMEOUT: Micros = 2 * SECOND;
/// How long it takes to replace a machine.
pub(crate) const REPLACE_TIME: Micros = SECOND;

/// One scheduled fault.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    /// The time at which the fault begins.
    pub at: Micros,
    /// The index of the affected machine, modulo the number of machines.
    pub machine: usize,
    /// The kind of fault.
    pub kind: FaultKind,
}

/// The kinds of faults. Durations are in microseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultKind {
    /// The broker is killed, either at once or at a later disk operation.
    Kill {
        /// The number of disk operations before the broker is killed. `None` kills it immediately.
        operations: Option<u64>,
        /// How long the broker stays down before it is restarted.
        down: Micros,
        /// If set, the broker crashes again during its next startup, at this disk operation.
        again: Option<u64>,
    },
    /// The machine loses power, either at once or at a later disk operation.
    PowerCut {
        /// The number of disk operations until the power cut. `None` cuts the power immediately.
        operations: Option<u64>,
        /// How long the machine stays down.
        down: Micros,
        /// If set, the broker crashes again during its next startup, at this disk operation.
        again: Option<u64>,
        /// The seed that decides which unsynced data survives.
        seed: u64,
    },
    /// The broker is shut down gracefully, and restarted later.
    Stop {
        /// How long the broker stays down before it is restarted.
        down: Micros,
    },
    /// The whole broker process freezes for a while, as with SIGSTOP.
    Pause {
        /// The duration of the pause.
        time: Micros,
    },
    /// The broker's worker threads stop handling requests for a while. Its controller and replica fetchers keep
    /// running.
    Stall {
        /// The duration of the stall.
        time: Micros,
    },
    /// The wall clock jumps.
    Clock {
        /// The clock's new offset from the true time, in ms.
        offset_ms: i64,
    },
    /// Disk syncs are slow.
    SlowDisk {
        /// How long the disk stays slow.
        time: Micros,
    },
    /// The disk is nearly full.
    FullDisk {
        /// The remaining free space, in bytes.
        room: u64,
        /// How long the disk stays nearly full.
        time: Micros,
    },
    /// An fsync fails, and the data that it covered is lost. The machine is replaced some time later.
    FailedSync {
        /// The countdown, in fsyncs, to the one that fails.
        syncs: u64,
        /// The delay until the machine is replaced.
        replaced_after: Micros,
        /// The seed that decides which other unsynced data survives.
        seed: u64,
    },
    /// The machine loses power, and bits on its disk have changed when it comes back.
    Rot {
        /// The number of bits to flip.
        bits: u64,
        /// The seed that decides which bits flip, and which unsynced data survives.
        seed: u64,
    },
    /// Traffic from or to a client is blocked.
    Cut {
        /// The client's index, modulo the number of clients.
        client: usize,
        /// The direction in which traffic is blocked.
        to: Side,
        /// The duration of the fault.
        time: Micros,
    },
    /// Traffic from or to a client is delayed.
    Clog {
        /// The client's index, modulo the number of clients.
        client: usize,
        /// The direction in which traffic is delayed.
        to: Side,
        /// The duration of the fault.
        time: Micros,
    },
    /// A client's connections break.
    Reset {
        /// The client's index, modulo the number of clients.
        client: usize,
    },
    /// Traffic from this machine to one other machine is blocked.
    Link {
        /// The destination: an index into the list of other machines, modulo its length.
        other: usize,
        /// The duration of the fault.
        time: Micros,
    },
    /// All traffic to and from the machine is blocked.
    Island {
        /// The duration of the fault.
        time: Micros,
    },
    /// All machines lose power.
    Blackout {
        /// The time until the last machine restarts.
        down: Micros,
        /// The seed that decides which unsynced data survives.
        seed: u64,
    },
    /// A network partition separates a minority of the machines from the others. Clients reach all of them.
    Split {
        /// How many other machines are cut off together with the affected one. It is taken modulo half the machine
        /// count.
        further: usize,
        /// The duration of the fault.
        time: Micros,
    },
    /// All brokers are stopped and started again, one after the other.
    Roll {
        /// How long each broker is down.
        down: Micros,
        /// The time between starting one broker and stopping the next.
        gap: Micros,
    },
    /// The machine restarts with an empty disk. This fault is skipped if the cluster has not recovered from the
    /// previous disk loss.
    Emptied {
        /// Whether only the second log directory is emptied, if there is one.
        keeps_metadata: bool,
        /// How long the machine stays down.
        down: Micros,
    },
    /// The broker is killed, and a committed entry of its metadata log, a snapshot or its vote is damaged. If it
    /// refuses to start, an operator removes the metadata directory. The fault is skipped if the cluster has not
    /// recovered from the last lost disk.
    DamagedMetadata {
        /// The delay until the broker is restarted.
        down: Micros,
        /// The seed that decides which bit flips.
        seed: u64,
    },
    /// An operator requests preferred leader elections, or unclean elections for topics whose checks tolerate them.
    Elect {
        /// Whether the elections are unclean rather than preferred.
        is_unclean: bool,
    },
    /// An operator reassigns some partitions.
    Reassign {
        /// The seed that chooses the partitions and replicas.
        seed: u64,
        /// If set, the operator cancels all reassignments after this delay.
        cancel_after: Option<Micros>,
    },
    /// An operator moves all replicas off the machine.
    Drain,
    /// An operator removes the machine's controller from the voters, and adds it again.
    Demote {
        /// How long the controller stays an observer.
        time: Micros,
    },
    /// The next request of any leader to add a follower to an ISR is delayed. Meanwhile the follower's broker is
    /// restarted.
    SlowJoin {
        /// How long the leader's AlterPartition request is delayed.
        time: Micros,
        /// How long the follower is down.
        down: Micros,
    },
    /// The machine loses power, and with it committed records that were not synced. The fault is skipped if the cluster
    /// has not recovered from the previous one.
    LostTail {
        /// How long the machine stays down.
        down: Micros,
        /// The seed that decides which unsynced data survives.
        seed: u64,
    },
    /// The machine loses power, and comes back with flipped bits in its log directories. Other machines have good
    /// copies, so no client may lose anything.
    Decay {
        /// The number of bits to flip.
        bits: u64,
        /// The seed that decides which bits flip, and which unsynced data survives.
        seed: u64,
    },
}

/// The class of faults that a cluster's topics are configured to survive. No setting protects against all faults at
/// once, so a run leaves out the faults that would lose acknowledged records by design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hazard {
    /// Processes are killed, but no machine loses power. Topics may have `durability=replicated`.
    Kills,
    /// Processes are killed, and machines lose power. All topics have `durability=fsync`.
    PowerCuts,
    /// Machines also lose their disks, one at a time. Each record is committed on two replicas at least.
    LostDisks,
    /// Machines lose power, and records are corrupted on one machine. Each record is committed on at least two
    /// replicas.
    Decay,
    /// One machine at a time loses power, and with it the unsynced tails of its logs. All other shutdowns are clean.
    /// Topics may have `durability=replicated`. Each record is committed on at least two replicas (KIP-966).
    LostTails,
}

impl Hazard {
    /// The lowest replication factor and `min.insync.replicas` with which a topic survives this hazard.
    pub fn copies_min(self) -> u64 {
        if matches!(self, Self::Kills | Self::PowerCuts) { 1 } else { 2 }
    }

    /// Whether topics may have `durability=replicated`.
    pub fn allows_unsynced(self) -> bool {
        matches!(self, Self::Kills | Self::LostTails)
    }
}

impl Fault {
    /// Weakens the fault so that topics set up for `hazard` survive it. Returns `None` if it must be dropped.
    pub(crate) fn within(self, hazard: Hazard) -> Option<Self> {
        let keeps_power = hazard.allows_unsynced();
        let one_crash = hazard == Hazard::LostTails;
        let kind = match self.kind {
            // `LostTails` allows only one unclean shutdown at a time. So turn a kill into a clean stop, because the
            // cluster cannot tell a kill from a power cut. Drop a full disk, because it prevents a clean shutdown.
            FaultKind::Kill { down, .. } if one_crash => FaultKind::Stop { down },
            FaultKind::FullDisk { .. } if one_crash => return None,
            FaultKind::PowerCut { down, seed, .. } if one_crash => {
                FaultKind::LostTail { down, seed }
            }
            FaultKind::PowerCut { operations, down, again, .. } if keeps_power => {
                FaultKind::Kill { operations, down, again }
            }
            FaultKind::FailedSync { .. } | FaultKind::Rot { .. } | FaultKind::Blackout { .. }
                if keeps_power =>
            {
                return None;
            }
            FaultKind::Emptied { .. } | FaultKind::DamagedMetadata { .. }
                if hazard != Hazard::LostDisks =>
            {
                return None;
            }
            // Do not remove a voter if disks may be lost, because a remaining quorum of two voters cannot survive the
            // loss of one.
            FaultKind::Demote { .. } if hazard == Hazard::LostDisks => return None,
            // Always corrupt the same machine, because damage can stay unnoticed for long, and the other replicas must
            // stay intact.
            FaultKind::Decay { .. } => {
                return (hazard == Hazard::Decay).then_some(Self { machine: 0, ..self });
            }
            other => other,
        };
        Some(Self { kind, ..self })
    }
}

impl FaultKind {
    /// Whether the fault may cause an election, or make a broker's session expire.
    pub(crate) fn disturbs_cluster(&self) -> bool {
        !matches!(
            self,
            Self::Cut { .. } | Self::Clog { .. } | Self::Reset { .. } | Self::Clock { .. }
        )
    }

    /// How long the fault lasts until the broker is running and reachable again, in microseconds.
    pub fn lasts(&self) -> Micros {
        match *self {
            // Add the timeout, because a crash that is scheduled for a future disk operation may happen that much
            // later.
            Self::Kill { down, .. } | Self::PowerCut { down, .. } => down + PLANNED_CRASH_TIMEOUT,
            Self::Stop { down }
            | Self::Blackout { down, .. }
            | Self::Roll { down, .. }
            | Self::LostTail { down, .. }
            | Self::DamagedMetadata { down, .. }
            | Self::Emptied { down, .. } => down,
            Self::SlowDisk { time } => time + SLOW_COMMANDS_TIME,
            Self::Pause { time }
            | Self::Stall { time }
            | Self::FullDisk { time, .. }
            | Self::Cut { time, .. }
            | Self::Clog { time, .. }
            | Self::Link { time, .. }
            | Self::Split { time, .. }
            | Self::Demote { time }
            | Self::Island { time } => time,
            Self::FailedSync { replaced_after, .. } => replaced_after + REPLACE_TIME,
            Self::Rot { .. } | Self::Decay { .. } => REPLACE_TIME,
            Self::Clock { .. }
            | Self::Reset { .. }
            | Self::Elect { .. }
            | Self::Reassign { .. }
            | Self::SlowJoin { .. }
            | Self::Drain => 0,
        }
    }
}
