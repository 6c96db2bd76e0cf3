//! The planner's output: moves with their reasons, and the problems that no move can fix.

use crate::problems::message;
use headwater_types::{BrokerId, TopicId, hidden};
use serde_json::{Value, json};

/// Each list of moves in a [`Status`] is cut to this length.
pub(crate) const LISTED_MOVES_MAX: usize = 50;

/// A new list of replicas for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
    /// The replicas before the move, without those that a running move adds.
    pub from: Vec<BrokerId>,
    /// The replicas after the move, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// The bytes that the new replicas lack, if the partition's size is known.
    pub bytes: Option<u64>,
    /// The goal that it serves.
    pub reason: Reason,
}

/// The goal of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// It replaces a replica on a dead broker or in a failed log directory.
    Heal,
    /// It cancels a running move whose target is down, cordoned or full, or that delays healing.
    Redirect,
    /// It adds replicas to a topic that took the default number in a smaller cluster.
    Growth,
    /// It returns a pinned partition to the brokers that it had before it was healed.
    Placement,
    /// It spreads the partition over more racks.
    Rack,
    /// It relieves a log directory that is above the limit.
    Disk,
    /// It changes only the preferred leader.
    Leader,
    /// It evens out the bytes of the brokers.
    Bytes,
    /// It evens out the numbers of replicas.
    Count,
    /// An operator has asked for it.
    Manual,
    /// The balancer started it while it ran on another broker.
    Inherited,
}

impl Reason {
    /// The name in logs, metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Heal => "heal",
            Self::Redirect => "redirect",
            Self::Growth => "growth",
            Self::Placement => "placement",
            Self::Rack => "rack",
            Self::Disk => "disk",
            Self::Leader => "leader",
            Self::Bytes => "bytes",
            Self::Count => "count",
            Self::Manual => "manual",
            Self::Inherited => "inherited",
        }
    }
}

/// Something that holds the balancer back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its kind. A status has each kind at most once.
    pub kind: ProblemKind,
    /// The cause, the affected brokers or partitions, and the fix.
    pub message: String,
    /// The topics that the message names, all after its first colon.
    pub topics: Vec<String>,
}

/// The kinds of [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// No controller is active, so no move starts or ends.
    NoQuorum,
    /// Too many brokers are down to move anything.
    Outage,
    /// A partition has no leader to copy from.
    NoLeader,
    /// Every broker that could take a replica has one already.
    TooFewBrokers,
    /// No broker has room for a replica.
    NoRoom,
    /// A log directory stays above the limit.
    DiskLimit,
    /// A move makes no progress.
    Stalled,
    /// The only brokers with room rest after a failed move.
    Resting,
    /// A broker or log directory is down.
    Down,
    /// A broker has replicas that are out of sync.
    CatchingUp,
    /// A broker has not reported its loads.
    NoLoads,
    /// An operator's reassignment is running.
    ManualMove,
    /// The load has not been uneven for long enough.
    Uneven,
    /// A topic could have more replicas, but no broker has room for them.
    NoRoomToGrow,
}

impl ProblemKind {
    /// The name in logs, metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoQuorum => "no-quorum",
            Self::Outage => "outage",
            Self::NoLeader => "no-leader",
            Self::TooFewBrokers => "too-few-brokers",
            Self::NoRoom => "no-room",
            Self::DiskLimit => "disk-limit",
            Self::Stalled => "stalled",
            Self::Resting => "resting",
            Self::Down => "down",
            Self::CatchingUp => "catching-up",
            Self::NoLoads => "no-loads",
            Self::ManualMove => "manual-move",
            Self::Uneven => "uneven",
            Self::NoRoomToGrow => "no-room-to-grow",
        }
    }

    /// Whether an operator must act. The other kinds usually pass by themselves.
    pub fn needs_operator(self) -> bool {
        self <= Self::Stalled
    }
}

/// The load of one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerLoad {
    /// Its id.
    pub id: BrokerId,
    /// Its replicas.
    pub replicas: u64,
    /// The partitions that prefer it as leader.
    pub leaders: u64,
    /// The size of its replicas, if it has reported them.
    pub bytes: Option<u64>,
    /// The bytes in and out of the partitions that prefer it as leader.
    pub bytes_per_second: u64,
    /// The load of its fullest log directory.
    pub disk_percent: Option<u64>,
}

/// The balancer's state after a round. Its lists of moves are cut to a fixed length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether it moves replicas, or only proposes moves.
    pub is_enabled: bool,
    /// The loads once the running moves have ended.
    pub brokers: Vec<BrokerLoad>,
    /// Its running moves.
    pub running: Vec<Move>,
    /// The number of its running moves.
    pub running_count: usize,
    /// The next moves.
    pub planned: Vec<Move>,
    /// The number of moves that it still has to start.
    pub planned_count: usize,
    /// The moves that have ended, the newest first.
    pub recent: Vec<Move>,
    /// The obstacles, the worst first.
    pub problems: Vec<Problem>,
    /// The partitions and brokers that it leaves alone. They name no topic.
    pub notes: Vec<String>,
}

impl Status {
    /// The same status while no controller is active. The other problems would promise moves.
    #[must_use]
    pub fn without_quorum(&self) -> Self {
        let kind = ProblemKind::NoQuorum;
        let message = message(kind, "the quorum has no leader");
        Self { problems: vec![Problem { kind, message, topics: Vec::new() }], ..self.clone() }
    }

    /// The same status with the names under which a client sees the topics.
    #[must_use]
    pub fn renamed(&self, shown: impl Fn(&str) -> String) -> Self {
        let mut status = self.clone();
        for one in status.running.iter_mut().chain(&mut status.planned).chain(&mut status.recent) {
            one.topic = shown(&one.topic);
        }
        for Problem { message, topics, .. } in &mut status.problems {
            let named = |word: &str| topics.iter().any(|it| it == word).then(|| shown(word));
            *message = hidden::redact(message, named);
            *topics = topics.iter().map(|topic| shown(topic)).collect();
        }
        status
    }

    /// The form in which a broker sends it to clients. Later releases may add fields, but must keep these.
    pub fn to_json(&self) -> String {
        let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Value>();
        let moves = |moves: &[Move]| {
            let rows = moves.iter().map(|one| {
                json!({
                    "topic": one.topic, "partition": one.partition, "from": numbers(&one.from),
                    "to": numbers(&one.to), "bytes": one.bytes, "reason": one.reason.name(),
                })
            });
            rows.collect::<Value>()
        };
        let brokers = self.brokers.iter().map(|one| {
            json!({
                "id": one.id.0, "replicas": one.replicas, "leaders": one.leaders, "bytes": one.bytes,
                "bytes_per_second": one.bytes.map(|_| one.bytes_per_second),
                "disk_percent": one.disk_percent,
            })
        });
        let problems = self.problems.iter().map(|Problem { kind, message, topics }| {
            json!({
                "kind": kind.name(), "needs_operator": kind.needs_operator(), "message": message,
                "topics": topics,
            })
        });
        let status = json!({
            "enabled": self.is_enabled, "brokers": brokers.collect::<Value>(),
            "running": moves(&self.running), "running_count": self.running_count,
            "planned": moves(&self.planned), "planned_count": self.planned_count,
            "recent": moves(&self.recent), "problems": problems.collect::<Value>(),
            "notes": self.notes,
        });
        status.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_status_keeps_its_moves_and_problems_without_the_names() {
        let of = |topic: &str| {
            let one = Move {
                topic: topic.to_owned(),
                topic_id: TopicId::ZERO,
                partition: 0,
                from: Vec::new(),
                to: Vec::new(),
                bytes: None,
                reason: Reason::Heal,
            };
            let kind = ProblemKind::NoLeader;
            let message = message(kind, &format!("{topic}-0, shop-1"));
            let problems =
                vec![Problem { kind, message, topics: vec![topic.into(), "shop".into()] }];
            let (running, planned, recent) = (vec![one.clone()], vec![one.clone()], vec![one]);
            Status { running, planned, recent, problems, ..Status::default() }
        };
        assert_eq!(of("pay").renamed(|name| name.replace("pay", "?")), of("?"));
    }
}
