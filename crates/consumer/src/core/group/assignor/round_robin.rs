//! Assigns the partitions of all topics in turn to the members that subscribe to them.

use super::{Members, Shares, Topics, in_order, nothing};
use crate::core::partition::TopicPartition;
use std::sync::Arc;

pub(super) fn share(topics: &Topics, members: &Members) -> Shares {
    let mut shares = nothing(members);
    let members = in_order(members);
    let mut next = 0;
    for (topic, &count) in topics {
        for partition in 0..count {
            let turn = members.iter().enumerate().cycle().skip(next).take(members.len());
            let taker = turn.into_iter().find(|(_, (_, claim))| claim.topics.contains(topic));
            let Some((place, (member, _))) = taker else { continue };
            next = (place + 1) % members.len();
            if let Some(share) = shares.get_mut(*member) {
                share.insert(TopicPartition::new(Arc::clone(topic), partition));
            }
        }
    }
    shares
}
