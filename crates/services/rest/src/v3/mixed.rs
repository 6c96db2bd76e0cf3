//! Finds the groups of the consumer protocol (KIP-848) that still have members of the classic protocol.
//!
//! The admin client's description of a member lacks its protocol, so this is a call of its own.

use crate::refusal::Outcome;
use headwater_client::admin::{DescribeConsumerGroups, GroupDescription, GroupType};
use headwater_client::protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use headwater_client::{
    AdminClient, Advice, Answers, Destination, ErrorCode, Operation, Refusal, Subject,
};
use std::collections::BTreeSet;

/// The `member_type` of the consumer protocol. As in Confluent's proxy, an unknown type counts as classic.
const UPGRADED: i8 = 1;

/// The ids of the mixed ones among these groups.
pub(super) async fn mixed_groups(
    admin: &AdminClient,
    groups: &[GroupDescription],
) -> Outcome<BTreeSet<String>> {
    let candidates =
        groups.iter().filter(|it| it.kind == GroupType::Consumer && !it.members.is_empty());
    let groups: Vec<String> = candidates.map(|it| it.group.clone()).collect();
    let mut mixed = BTreeSet::new();
    if groups.is_empty() {
        return Ok(mixed);
    }
    for (group, is_mixed) in admin.run(IsMixed(DescribeConsumerGroups { groups })).await {
        match is_mixed {
            // The group has been deleted, or has become a classic one.
            Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => {}
            is_mixed => mixed.extend(is_mixed?.then_some(group)),
        }
    }
    Ok(mixed)
}

struct IsMixed(DescribeConsumerGroups);

impl Operation for IsMixed {
    type Key = String;
    type Value = bool;
    type Request = ConsumerGroupDescribeRequest;

    fn keys(&self) -> Vec<String> {
        self.0.keys()
    }

    fn subject(&self, key: &String) -> Subject {
        self.0.subject(key)
    }

    fn destination(&self, key: &String) -> Destination {
        self.0.destination(key)
    }

    fn request(&self, keys: &[String], version: i16) -> Result<Self::Request, &'static str> {
        self.0.request(keys, version)
    }

    fn answered(
        &self,
        keys: &[String],
        response: ConsumerGroupDescribeResponse,
        version: i16,
    ) -> Answers<Self> {
        let groups = response.groups.iter();
        let mixed = groups.filter(|it| it.members.iter().any(|it| it.member_type != UPGRADED));
        let mixed: BTreeSet<_> = mixed.map(|it| it.group_id.to_string()).collect();
        let answers = self.0.answered(keys, response, version).into_iter();
        answers.map(|(id, outcome)| (id.clone(), outcome.map(|_| mixed.contains(&id)))).collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.0.advice(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::protocol::messages::consumer_group_describe::{DescribedGroup, Member};

    #[test]
    fn one_member_that_is_not_upgraded_makes_a_group_mixed() {
        for (types, expected) in [([1, 1], false), ([1, 0], true), ([-1, -1], true)] {
            let members = types.map(|member_type| Member { member_type, ..Default::default() });
            let groups = vec![DescribedGroup { members: members.into(), ..Default::default() }];
            let response = ConsumerGroupDescribeResponse { groups, ..Default::default() };
            let answers = IsMixed(DescribeConsumerGroups::default()).answered(&[], response, 1);
            assert_eq!(answers[0].1.as_ref().ok(), Some(&expected), "{types:?}");
        }
    }
}
