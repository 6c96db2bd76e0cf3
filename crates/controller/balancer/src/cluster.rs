//! The planner's input: placement and loads at one moment. Any load may be missing.

use headwater_types::{BrokerId, TopicId};
use std::time::Duration;

/// Brokers and partitions.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The registered brokers. Any other broker that has a replica counts as down.
    pub brokers: Vec<Broker>,
    /// All topics, also the excluded ones, because they take space.
    pub topics: Vec<Topic>,
}

/// A registered broker.
#[derive(Clone, Debug)]
pub struct Broker {
    /// Its id.
    pub id: BrokerId,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Whether it is neither fenced nor shutting down.
    pub is_active: bool,
    /// Whether it must get no new replicas.
    pub is_cordoned: bool,
    /// Whether an operator has emptied it. It gets no new replicas either.
    pub is_emptied: bool,
    /// Whether an operator has marked it so. It gets no new replicas, and its own are not rebuilt.
    pub is_in_maintenance: bool,
    /// The most replicas that its memory holds. Only healing gives it more.
    pub replicas_max: Option<usize>,
    /// Its working log directories. Empty if the broker has not reported its loads.
    pub directories: Vec<Directory>,
}

/// A log directory. Its capacity is the size of its logs plus its usable bytes, so other files on the disk do not
/// count as load.
#[derive(Clone, Copy, Debug, Default)]
pub struct Directory {
    /// The bytes that replicas may still write, if the broker knows them. The reserve is not part of them.
    pub usable_bytes: Option<u64>,
    /// Whether it gets no new replicas.
    pub is_cordoned: bool,
}

/// A topic.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: TopicId,
    /// Whether a coordinator or a service keeps its state here. A change of leader makes that state reload.
    pub is_internal: bool,
    /// Whether it has tiered storage. A new replica then starts almost empty, so it is balanced by count.
    pub is_tiered: bool,
    /// The numbers of replicas to which its partitions may grow, in ascending order. Empty if it keeps its number.
    pub growth_steps: Vec<usize>,
    /// `None` if it is unknown.
    pub retention: Option<Retention>,
    /// Its partitions.
    pub partitions: Vec<Partition>,
}

/// The configs that decide how much the size of a partition varies.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// `retention.bytes`, if it applies.
    pub bytes: Option<u64>,
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_time: Duration,
    /// `log.retention.check.interval.ms`.
    pub check_interval: Duration,
}

/// A partition.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// Its number.
    pub index: i32,
    /// All replicas, the preferred leader first. During a reassignment these are the old and the new ones.
    pub replicas: Vec<Replica>,
    /// The current leader.
    pub leader: Option<BrokerId>,
    /// The running reassignment.
    pub reassignment: Option<Reassignment>,
    /// Whether an operator has placed it or excluded its topic. The balancer then moves it only to heal.
    pub is_pinned: bool,
    /// The replicas that it had before it was healed, if it is pinned and has not returned to them.
    pub placement: Option<Vec<BrokerId>>,
    /// With fewer replicas in sync it commits nothing.
    pub min_in_sync: usize,
    /// The smoothed rate of producers, or 0 if it is unknown.
    pub bytes_in_per_second: u64,
    /// The smoothed rate of consumers, or 0 if it is unknown.
    pub bytes_out_per_second: u64,
}

impl Partition {
    /// The replicas before the running reassignment.
    pub fn original(&self) -> impl Iterator<Item = BrokerId> {
        self.without(self.reassignment.as_ref().map_or(&[], |one| &one.adding))
    }

    /// The replicas after the running reassignment.
    pub fn target(&self) -> impl Iterator<Item = BrokerId> {
        self.without(self.reassignment.as_ref().map_or(&[], |one| &one.removing))
    }

    fn without(&self, some: &[BrokerId]) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().map(|one| one.broker).filter(|id| !some.contains(id))
    }

    /// Whether the running reassignment neither adds nor removes a replica.
    pub(crate) fn keeps(&self, id: BrokerId) -> bool {
        self.reassignment.iter().all(|one| !one.adding.contains(&id) && !one.removing.contains(&id))
    }

    pub(crate) fn automatic_move(&self) -> Option<&Reassignment> {
        self.reassignment.as_ref().filter(|one| one.is_automatic)
    }

    pub(crate) fn adds(&self, id: BrokerId) -> bool {
        self.reassignment.as_ref().is_some_and(|one| one.adding.contains(&id))
    }

    /// Whether a new replica is being copied. Only such a move counts against the limit of moves.
    pub(crate) fn is_copying(&self) -> bool {
        self.leader.is_some()
            && self.replicas.iter().any(|one| !one.is_in_sync && self.adds(one.broker))
    }

    pub(crate) fn has_manual_move(&self) -> bool {
        self.reassignment.as_ref().is_some_and(|one| !one.is_automatic)
    }

    /// The size of the largest replica.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.replicas.iter().filter_map(|one| Some(one.log?.bytes)).max()
    }
}

/// One copy of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Replica {
    /// The broker that holds it.
    pub broker: BrokerId,
    /// Whether it is in the ISR.
    pub is_in_sync: bool,
    /// Whether its log directory has failed.
    pub is_failed: bool,
    /// Its log, if the broker has reported one.
    pub log: Option<Log>,
}

/// The place and size of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// An index into [`Broker::directories`].
    pub directory: usize,
    /// Its size on the local disk.
    pub bytes: u64,
}

/// A running move.
#[derive(Clone, Debug, Default)]
pub struct Reassignment {
    /// The replicas that it adds.
    pub adding: Vec<BrokerId>,
    /// The replicas that it removes at its end.
    pub removing: Vec<BrokerId>,
    /// Whether the balancer has started it. The balancer never changes any other.
    pub is_automatic: bool,
}

/// The rules of the automatic balancer.
#[derive(Clone, Debug)]
pub struct Settings {
    /// If not, a round returns only the moves that grow topics, and the status lists the others as proposals.
    pub is_enabled: bool,
    /// How long a broker or log directory may be down before its replicas are rebuilt. `None` means for ever.
    pub heal_after: Option<Duration>,
    /// Whether any uneven load starts a rebalance. If not, only an empty broker does.
    pub balances_any_load: bool,
    /// The share of a log directory's capacity that replicas may fill, from 0 to 1.
    pub disk_load_max: f64,
    /// The running moves that may copy to one broker, and also those that may copy from one leader.
    pub moves_per_broker_max: usize,
    /// The speed of copying. It tells how much a partition grows during its move.
    pub throttle_bytes_per_second: u64,
    /// How long a moved replica stays in place, and how long a load must be uneven before a rebalance starts. Healing
    /// and new brokers do not wait for it.
    pub rest: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_enabled: true,
            heal_after: Some(Duration::from_secs(15 * 60)),
            balances_any_load: true,
            disk_load_max: 0.85,
            moves_per_broker_max: 5,
            throttle_bytes_per_second: 50 << 20,
            rest: Duration::from_secs(5 * 60),
        }
    }
}
