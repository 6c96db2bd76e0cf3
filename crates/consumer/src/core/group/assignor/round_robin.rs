//! Assigns the partitions of all topics in turn to the members that subscribe to them.

use super::{Assignments, Members, Topics, empty_assignments, in_order};
use crate::core::partition::TopicPartition;
use std::sync::Arc;

pub(super) fn assign(topics: &Topics, members: &Members) -> Assignments {
    let mut assignments = empty_assignments(members);
    let members = in_order(members);
    let mut next = 0;
    for (topic, &count) in topics {
        for partition in 0..count {
            let turn = members.iter().enumerate().cycle().skip(next).take(members.len());
            let taker =
                turn.into_iter().find(|(_, (_, subscription))| subscription.topics.contains(topic));
            let Some((index, (member, _))) = taker else { continue };
            next = (index + 1) % members.len();
            if let Some(assignment) = assignments.get_mut(*member) {
                assignment.insert(TopicPartition::new(Arc::clone(topic), partition));
            }
        }
    }
    assignments
}
