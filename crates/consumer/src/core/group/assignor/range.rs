//! Each member gets consecutive partitions of each topic. If they do not divide evenly, the first members get one more.

use super::{Members, Shares, Topics, in_order, nothing};
use crate::core::partition::TopicPartition;
use std::sync::Arc;

pub(super) fn share(topics: &Topics, members: &Members) -> Shares {
    let mut shares = nothing(members);
    let members = in_order(members);
    for (topic, &count) in topics {
        let subscribed: Vec<_> =
            members.iter().filter(|(_, claim)| claim.topics.contains(topic)).collect();
        let Ok(readers) = i32::try_from(subscribed.len()) else { continue };
        if readers == 0 {
            continue;
        }
        let (each, more) = (count / readers, count % readers);
        let mut next = 0;
        for (place, (member, _)) in (0..).zip(subscribed) {
            let end = next + each + i32::from(place < more);
            let partitions = (next..end).map(|at| TopicPartition::new(Arc::clone(topic), at));
            if let Some(share) = shares.get_mut(*member) {
                share.extend(partitions);
            }
            next = end;
        }
    }
    shares
}
