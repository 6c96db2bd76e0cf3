//! Each member gets consecutive partitions of each topic. If they do not divide evenly, the first members get one more.

use super::{Assignments, Members, Topics, empty_assignments, in_order};
use crate::core::partition::TopicPartition;
use std::sync::Arc;

pub(super) fn assign(topics: &Topics, members: &Members) -> Assignments {
    let mut assignments = empty_assignments(members);
    let members = in_order(members);
    for (topic, &count) in topics {
        let subscribed: Vec<_> = members
            .iter()
            .filter(|(_, subscription)| subscription.topics.contains(topic))
            .collect();
        let Ok(readers) = i32::try_from(subscribed.len()) else { continue };
        if readers == 0 {
            continue;
        }
        let (each, more) = (count / readers, count % readers);
        let mut next = 0;
        for (index, (member, _)) in (0..).zip(subscribed) {
            let end = next + each + i32::from(index < more);
            let partitions = (next..end).map(|at| TopicPartition::new(Arc::clone(topic), at));
            if let Some(assignment) = assignments.get_mut(*member) {
                assignment.extend(partitions);
            }
            next = end;
        }
    }
    assignments
}
