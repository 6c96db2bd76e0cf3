//! FindCoordinator: builds the requests for groups and transactional ids, and interprets the responses.

use super::cluster::BrokerAddress;
use super::retry::{Advice, advice_for};
use headwater_protocol::messages::find_coordinator::{
    FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode};

/// Kafka's codes for the coordinator key types.
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;

/// The result of looking up one group's coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundCoordinator {
    /// The group.
    pub group: String,
    /// The group's coordinator, or the error code of the failed lookup.
    pub outcome: Result<BrokerAddress, i16>,
}

/// Builds the FindCoordinator requests for `groups`: a single one since version 4 (KIP-699), and one per group before.
pub fn coordinator_requests(groups: &[String], version: i16) -> Vec<FindCoordinatorRequest> {
    let key_type = KEY_TYPE_GROUP;
    if version >= 4 {
        let coordinator_keys = groups.iter().map(|group| Str::from(group.as_str())).collect();
        return vec![FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() }];
    }
    let each = groups.iter().map(|group| FindCoordinatorRequest {
        key: Str::from(group.as_str()),
        key_type,
        ..Default::default()
    });
    each.collect()
}

/// The request for the coordinator of a transactional id.
pub(crate) fn transaction_coordinator_request(id: &str, version: i16) -> FindCoordinatorRequest {
    let request = coordinator_requests(&[id.to_owned()], version).pop().unwrap_or_default();
    FindCoordinatorRequest { key_type: KEY_TYPE_TRANSACTION, ..request }
}

/// Interprets the response to one of [`coordinator_requests`].
pub fn coordinators_found(
    request: &FindCoordinatorRequest,
    response: &FindCoordinatorResponse,
) -> Vec<FoundCoordinator> {
    let found = |group: &Str, error_code: i16, node_id: i32, host: &Str, port: i32| {
        let address = u16::try_from(port).map(|port| BrokerAddress {
            id: BrokerId(node_id),
            host: host.to_string(),
            port,
            rack: None,
        });
        let outcome = match (error_code, address) {
            (0, Ok(address)) => Ok(address),
            // If the coordinator's port is invalid, report COORDINATOR_NOT_AVAILABLE.
            (0, Err(_)) => Err(ErrorCode::CoordinatorNotAvailable.code()),
            (code, _) => Err(code),
        };
        FoundCoordinator { group: group.to_string(), outcome }
    };
    if request.coordinator_keys.is_empty() {
        let answer = response;
        let (code, node_id) = (answer.error_code, answer.node_id);
        return vec![found(&request.key, code, node_id, &answer.host, answer.port)];
    }
    let each = response
        .coordinators
        .iter()
        .map(|one| found(&one.key, one.error_code, one.node_id, &one.host, one.port));
    each.collect()
}

/// Whether this FindCoordinator error is not retriable.
pub(super) fn is_final(code: i16) -> bool {
    advice_for(code) == Advice::GiveUp
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::messages::find_coordinator::Coordinator;

    fn groups() -> Vec<String> {
        vec!["a".to_owned(), "b".to_owned()]
    }

    #[test]
    fn groups_share_a_request_since_version_4() {
        assert_eq!(coordinator_requests(&groups(), 4).len(), 1);
        let each = coordinator_requests(&groups(), 3);
        assert_eq!(
            each.iter().map(|request| request.key.to_string()).collect::<Vec<_>>(),
            groups()
        );
    }

    #[test]
    fn a_response_yields_a_coordinator_or_an_error_code() {
        let request = coordinator_requests(&groups(), 4).remove(0);
        let coordinator = |key: &'static str, error_code, port| Coordinator {
            key: Str::from_static(key),
            node_id: 7,
            host: Str::from_static("h"),
            port,
            error_code,
            ..Default::default()
        };
        let response = FindCoordinatorResponse {
            coordinators: vec![coordinator("a", 0, 9092), coordinator("b", 30, -1)],
            ..Default::default()
        };
        let found = coordinators_found(&request, &response);
        let address = found.first().unwrap().outcome.clone().unwrap();
        assert_eq!((address.id, address.port), (BrokerId(7), 9092));
        assert_eq!(found.last().unwrap().outcome, Err(30));

        let request = coordinator_requests(&groups(), 3).remove(0);
        let response = FindCoordinatorResponse { port: -1, ..Default::default() };
        let found = coordinators_found(&request, &response);
        assert_eq!(found, [FoundCoordinator { group: "a".to_owned(), outcome: Err(15) }]);
    }
}
