//! Keeps at most one request in flight on each connection to another broker.

use super::{ConnectionKey, RequestId};
use std::collections::BTreeMap;

/// The requests of one subsystem that await a response. `T` is the state that it needs to handle a response.
#[derive(Default)]
pub(crate) struct InFlight<T> {
    requests: BTreeMap<ConnectionKey, (RequestId, T)>,
    last_number: u64,
}

impl<T> InFlight<T> {
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub fn is_busy(&self, key: ConnectionKey) -> bool {
        self.requests.contains_key(&key)
    }

    /// Marks a free connection as busy. The caller must send a request with the returned id.
    pub fn start(&mut self, key: ConnectionKey, state: T) -> RequestId {
        debug_assert!(!self.is_busy(key), "{key:?} has a request in flight");
        self.last_number += 1;
        let (broker, connection) = key;
        let id = RequestId { broker, connection, number: self.last_number };
        self.requests.insert(key, (id, state));
        id
    }

    /// Frees the connection of a request, and returns the request's state. `None` if the request is not in flight.
    pub fn complete(&mut self, id: RequestId) -> Option<T> {
        self.requests.get(&id.key()).filter(|(sent, _)| *sent == id)?;
        self.requests.remove(&id.key()).map(|(_, state)| state)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.requests.values_mut().map(|(_, state)| state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::PeerConnection::ShareState;
    use headwater_types::BrokerId;

    #[test]
    fn a_repeated_response_does_not_complete_the_next_request() {
        let (mut in_flight, key) = (InFlight::default(), (BrokerId(2), ShareState(0)));
        let first = in_flight.start(key, "first");
        assert!(!in_flight.is_busy((BrokerId(2), ShareState(1))));
        assert_eq!(in_flight.complete(first), Some("first"));
        let second = in_flight.start(key, "second");
        assert_eq!((in_flight.complete(first), in_flight.is_busy(key)), (None, true));
        assert_eq!((in_flight.complete(second), in_flight.is_empty()), (Some("second"), true));
    }
}
