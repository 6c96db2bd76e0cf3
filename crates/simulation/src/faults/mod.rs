//! What goes wrong, and when: a list that is made before a run begins, so that a part of it can be
//! left out and the rest stays what it was.

mod atlas;
mod scenes;
mod swarm;

pub use atlas::{Damage, Rotten, decay, spared};
pub(crate) use atlas::{damage_batch, is_journal};
pub use scenes::scenes;
pub use swarm::draw;

use crate::agenda::{Micros, SECOND};
use crate::machine::SLOW_COMMANDS_TIME;
use crate::network::Side;

/// How long an end that was planned for a disk operation waits for it.
pub const DOOM_TIME: Micros = 2 * SECOND;
/// How long it takes to replace a machine.
pub const REPLACE_TIME: Micros = SECOND;

/// One thing that goes wrong.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    /// When.
    pub at: Micros,
    /// Which machine it hits, counted in a circle.
    pub machine: usize,
    /// What.
    pub kind: FaultKind,
}

/// What goes wrong. Durations are in microseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultKind {
    /// The broker is killed: now, or in the middle of what it does, at a disk operation from now.
    Kill {
        /// Operations until then.
        operations: Option<u64>,
        /// How long until it is started again.
        down: Micros,
        /// It ends once more in the next start, at this disk operation.
        again: Option<u64>,
    },
    /// The machine loses power, in the same ways.
    PowerCut {
        /// Operations until then.
        operations: Option<u64>,
        /// How long until it is started again.
        down: Micros,
        /// It ends once more in the next start, at this disk operation.
        again: Option<u64>,
        /// The fate of the data that was not synced.
        seed: u64,
    },
    /// The broker is stopped, and started again.
    Stop {
        /// How long until it is started again.
        down: Micros,
    },
    /// The broker does nothing for a while, as when it is stopped by a signal.
    Pause {
        /// How long.
        time: Micros,
    },
    /// The broker's workers do nothing for a while. Its controller and its fetchers go on.
    Stall {
        /// How long.
        time: Micros,
    },
    /// The wall clock is set.
    Clock {
        /// How far from the true time it is then, in ms.
        offset_ms: i64,
    },
    /// Syncs take long.
    SlowDisk {
        /// How long that lasts.
        time: Micros,
    },
    /// The disk is nearly full.
    FullDisk {
        /// Bytes that are left.
        room: u64,
        /// How long that lasts.
        time: Micros,
    },
    /// A sync fails, and what it was for is lost. The machine is replaced some time later.
    FailedSync {
        /// Syncs until then.
        syncs: u64,
        /// When the machine is replaced.
        replaced_after: Micros,
        /// What becomes of what else was not synced.
        seed: u64,
    },
    /// The machine loses power, and bits on its disk have changed when it comes back.
    Rot {
        /// How many bits.
        bits: u64,
        /// Which ones, and what becomes of what was not synced.
        seed: u64,
    },
    /// Nothing gets through from or to a client.
    Cut {
        /// Which client, counted in a circle.
        client: usize,
        /// In which direction.
        to: Side,
        /// How long.
        time: Micros,
    },
    /// What goes from or to a client takes long.
    Clog {
        /// Which client, counted in a circle.
        client: usize,
        /// In which direction.
        to: Side,
        /// How long.
        time: Micros,
    },
    /// A client's connections break.
    Reset {
        /// Which client, counted in a circle.
        client: usize,
    },
    /// Nothing gets from the machine to another one.
    Link {
        /// Which of the others, counted in a circle.
        other: usize,
        /// How long.
        time: Micros,
    },
    /// Nothing gets to the machine or from it.
    Island {
        /// How long.
        time: Micros,
    },
    /// All machines lose power.
    Blackout {
        /// How long until the last of them is started again.
        down: Micros,
        /// The fate of the data that was not synced.
        seed: u64,
    },
    /// A minority of the machines and the others do not reach each other. Clients reach all of them.
    Split {
        /// How many further machines are on this one's side, counted in a circle of what a minority allows.
        further: usize,
        /// How long.
        time: Micros,
    },
    /// All brokers are stopped and started again, one after the other.
    Roll {
        /// How long each one is down.
        down: Micros,
        /// Time from one start to the next stop.
        gap: Micros,
    },
    /// The machine comes back with an empty disk. This is left out until the cluster has recovered from the last one.
    Emptied {
        /// Whether only the second log folder is emptied, if there is one.
        keeps_metadata: bool,
        /// How long until it is started again.
        down: Micros,
    },
    /// The broker is killed, and a committed entry of its metadata log, a snapshot or its vote is damaged. If it refuses to start,
    /// an operator removes the metadata folder. This is left out until the cluster has recovered from the last lost disk.
    DamagedMetadata {
        /// How long until it is started again.
        down: Micros,
        /// Which bit.
        seed: u64,
    },
    /// An operator asks for the preferred leaders, or for unclean elections where topics expect them.
    Elect {
        /// Which of both.
        is_unclean: bool,
    },
    /// An operator gives some partitions other replicas.
    Reassign {
        /// Which partitions and replicas.
        seed: u64,
        /// When the operator cancels all reassignments.
        cancel_after: Option<Micros>,
    },
    /// An operator moves all replicas off the machine.
    Drain,
    /// An operator takes the machine's controller from the voters, and adds it again.
    Demote {
        /// How long it only observes.
        time: Micros,
    },
    /// The next request of any leader to add a follower to an in-sync set is held up. Meanwhile the follower's broker
    /// is stopped and started again.
    SlowJoin {
        /// How long the request is held up.
        time: Micros,
        /// How long the follower is down.
        down: Micros,
    },
    /// The machine loses power, and with it committed records that were not synced. This is left out until the cluster
    /// has recovered from the last one.
    LostTail {
        /// How long until it is started again.
        down: Micros,
        /// The fate of the data that was not synced.
        seed: u64,
    },
    /// The machine loses power, and bits have changed in its log folders when it comes back. Other machines have
    /// good copies, so no client may lose anything.
    Decay {
        /// How many bits.
        bits: u64,
        /// Which ones, and what becomes of what was not synced.
        seed: u64,
    },
}

/// The risk that the topics of a cluster are set up for. No setting protects against all faults at once, so a run
/// leaves out the faults that would lose acknowledged records by design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hazard {
    /// Processes end, but no machine loses its power. Topics may have `durability=replicated`.
    Kills,
    /// Machines also lose their power. All topics have `durability=fsync`.
    PowerCuts,
    /// Machines also lose their disks, one at a time. Each record is committed on two replicas at least.
    LostDisks,
    /// Machines lose their power, and records rot on one of them. Each is committed on two replicas at least.
    Decay,
    /// One machine at a time loses its power, and all other stops are clean. Topics may have `durability=replicated`.
    /// Each record is committed on two replicas at least (KIP-966).
    LostTails,
}

impl Hazard {
    /// The least number of replicas, and the least `min.insync.replicas`.
    pub fn copies_min(self) -> u64 {
        if matches!(self, Self::Kills | Self::PowerCuts) { 1 } else { 2 }
    }

    /// Whether topics may have `durability=replicated`.
    pub fn allows_unsynced(self) -> bool {
        matches!(self, Self::Kills | Self::LostTails)
    }
}

impl Fault {
    /// The part of the fault that topics survive which are set up for a hazard; `None` where nothing is left of it.
    pub fn within(self, hazard: Hazard) -> Option<Self> {
        let keeps_power = hazard.allows_unsynced();
        let one_crash = hazard == Hazard::LostTails;
        let kind = match self.kind {
            // The cluster cannot tell a kill from a power cut. On a full disk no stop is clean.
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
            // Two voters cannot go on when one of them is lost.
            FaultKind::Demote { .. } if hazard == Hazard::LostDisks => return None,
            // Damage can stay unnoticed for long, so it always hits the same machine.
            FaultKind::Decay { .. } => {
                return (hazard == Hazard::Decay).then_some(Self { machine: 0, ..self });
            }
            other => other,
        };
        Some(Self { kind, ..self })
    }
}

impl FaultKind {
    /// Whether it may cost an election or the session of a broker.
    pub(crate) fn disturbs_cluster(&self) -> bool {
        !matches!(
            self,
            Self::Cut { .. } | Self::Clog { .. } | Self::Reset { .. } | Self::Clock { .. }
        )
    }

    /// How long it lasts, until the broker runs again and can be reached, in microseconds.
    pub fn lasts(&self) -> Micros {
        match *self {
            // An end in the middle of something may wait for that.
            Self::Kill { down, .. } | Self::PowerCut { down, .. } => down + DOOM_TIME,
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
