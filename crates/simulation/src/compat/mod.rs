//! Converts the node's internal connection keys to the backward-compatible public type that `Line` and `ScheduledTask`
//! use.

use headwater_node::PeerConnection;
use headwater_node::internal::ConnectionKey;
use headwater_types::BrokerId;

/// The public form of a connection key: a broker and a kind of connection. Several internal connections may map to the
/// same `Lane`.
pub type Lane = (BrokerId, PeerConnection);

/// Converts an internal connection key to a public `Lane`. Kinds that the public API lacks all map to
/// `PeerConnection::Markers`. Sharing a `Lane` is safe: it only selects which connections the process checks, and each
/// keeps its own pipe, request and deadline.
pub fn lane_of((broker, connection): ConnectionKey) -> Lane {
    (broker, PeerConnection::from_internal(connection).unwrap_or(PeerConnection::Markers))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_node::internal::PeerConnection::{Reports, ShareState};

    #[test]
    fn a_lane_names_the_real_broker() {
        let broker = BrokerId(2);
        assert_eq!(lane_of((broker, Reports)), (broker, PeerConnection::Reports));
        assert_eq!(lane_of((broker, ShareState(3))), (broker, PeerConnection::Markers));
    }
}
