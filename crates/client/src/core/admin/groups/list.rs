//! ListGroups: each broker lists the groups it coordinates.

use super::{GroupState, GroupType};
use crate::core::admin::text;
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use headwater_types::BrokerId;

/// Lists the groups that the given brokers coordinate.
#[derive(Clone, Debug, Default)]
pub struct ListGroups {
    /// Which brokers to ask.
    pub brokers: Vec<BrokerId>,
    /// Only groups in one of these states; empty means any.
    pub states: Vec<GroupState>,
    /// Only groups of one of these types; empty means any.
    pub types: Vec<GroupType>,
}

/// A group as its coordinator lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// Its id.
    pub group: String,
    /// The protocol type, e.g. `consumer`. Empty for a group that only has offsets.
    pub protocol_type: String,
    /// Its state. Brokers before Kafka 2.6 yield [`GroupState::Other`] with an empty name.
    pub state: GroupState,
    /// The group's type. For brokers before Kafka 3.8, this is [`GroupType::Other`] with an empty name.
    pub kind: GroupType,
}

impl Operation for ListGroups {
    type Key = BrokerId;
    type Value = Vec<GroupListing>;
    type Request = ListGroupsRequest;

    fn keys(&self) -> Vec<BrokerId> {
        self.brokers.clone()
    }

    fn subject(&self, key: &BrokerId) -> Subject {
        Subject::Broker(*key)
    }

    fn destination(&self, key: &BrokerId) -> Destination {
        Destination::Broker(*key)
    }

    fn keys_per_request_max(&self) -> usize {
        1
    }

    fn request(&self, _keys: &[BrokerId], version: i16) -> Result<ListGroupsRequest, &'static str> {
        if version < 4 && !self.states.is_empty() {
            return Err("listing groups by state");
        }
        if version < 5 && !self.types.is_empty() {
            return Err("listing groups by type");
        }
        Ok(ListGroupsRequest {
            states_filter: self.states.iter().map(|state| text(state.name())).collect(),
            types_filter: self.types.iter().map(|kind| text(kind.name())).collect(),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        keys: &[BrokerId],
        response: ListGroupsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let Some(&broker) = keys.first() else { return Vec::new() };
        let groups = response.groups.iter().map(|group| GroupListing {
            group: group.group_id.to_string(),
            protocol_type: group.protocol_type.to_string(),
            state: GroupState::from_name(&group.group_state),
            kind: GroupType::from_name(&group.group_type),
        });
        vec![key_result(self, broker, response.error_code, None, groups.collect())]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}
