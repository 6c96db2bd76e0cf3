//! The types that describe which broker a request must be sent to.

use headwater_types::{BrokerId, ErrorCode};
use std::fmt;

/// The broker that a request must go to, by its role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// Any broker.
    AnyBroker,
    /// The controller, or a KRaft broker that forwards requests to it.
    Controller,
    /// This broker and no other.
    Broker(BrokerId),
    /// The leader of a partition.
    Leader {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
    },
    /// The coordinator of a group.
    Coordinator {
        /// The group's id.
        group: String,
    },
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AnyBroker => f.write_str("any broker"),
            Self::Controller => f.write_str("the controller"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Leader { topic, partition } => write!(f, "the leader of {topic}-{partition}"),
            Self::Coordinator { group } => write!(f, "the coordinator of group {group}"),
        }
    }
}

/// A destination that has been resolved against the current metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// A broker that is already connected, or else any known broker or bootstrap address.
    AnyBroker,
    /// The broker with the given id.
    Broker(BrokerId),
}

/// The reason why the current metadata has no broker for a destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unroutable {
    /// No broker is known at all.
    #[error("no broker is known")]
    NoBroker,
    /// The metadata names no broker for controller requests.
    #[error("the cluster has no controller at the moment")]
    NoController,
    /// The broker is not in the cluster.
    #[error("broker {broker} is not in the cluster")]
    UnknownBroker {
        /// The broker id.
        broker: BrokerId,
    },
    /// The cluster has no such topic.
    #[error("topic {topic} does not exist")]
    UnknownTopic {
        /// The topic's name.
        topic: String,
    },
    /// The topic has no such partition.
    #[error("topic {topic} has no partition {partition}")]
    UnknownPartition {
        /// The topic's name.
        topic: String,
        /// The partition asked for.
        partition: i32,
    },
    /// The partition has no leader at the moment.
    #[error("partition {topic}-{partition} has no leader at the moment")]
    NoLeader {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
    },
    /// The group's coordinator is not known.
    #[error("group {group} {}{}", coordinator_problem(.code), code_text(.code))]
    NoCoordinator {
        /// The group's id.
        group: String,
        /// The error code from FindCoordinator, if there was one.
        code: Option<i16>,
    },
}

fn coordinator_problem(code: &Option<i16>) -> &'static str {
    match code.and_then(ErrorCode::from_code) {
        Some(ErrorCode::GroupAuthorizationFailed) => "needs a permission that this user lacks",
        _ => "has no coordinator at the moment",
    }
}

fn code_text(code: &Option<i16>) -> String {
    match code.map(|code| (code, ErrorCode::from_code(code))) {
        None => String::new(),
        Some((_, Some(known))) => format!(" [{}]", known.name()),
        Some((code, None)) => format!(" [error {code}]"),
    }
}

impl Unroutable {
    /// A suggested fix for the user, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NoBroker => Some("name a reachable bootstrap server"),
            Self::NoController => Some("wait until the controllers have elected one"),
            Self::UnknownBroker { .. } => Some("`headwater cluster describe` lists the brokers"),
            Self::UnknownTopic { .. } => Some("`headwater topic list` shows which topics exist"),
            Self::UnknownPartition { .. } => {
                Some("`headwater topic describe` lists its partitions")
            }
            Self::NoLeader { .. } => Some("start a broker that holds one of its in-sync replicas"),
            Self::NoCoordinator { code, .. } => match code.and_then(ErrorCode::from_code) {
                Some(ErrorCode::GroupAuthorizationFailed) => {
                    Some("use a principal with the permission, or grant it by an ACL")
                }
                _ => Some("`headwater topic describe __consumer_offsets` shows its leaders"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denied_group_does_not_look_like_an_outage() {
        let text = |code| Unroutable::NoCoordinator { group: "g".to_owned(), code }.to_string();
        assert_eq!(text(None), "group g has no coordinator at the moment");
        assert_eq!(
            text(Some(30)),
            "group g needs a permission that this user lacks [GROUP_AUTHORIZATION_FAILED]"
        );
    }
}
