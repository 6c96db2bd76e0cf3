//! Converts the node's connection keys to the released form in `Line` and `ScheduledTask`.

mod names;
use headwater_node::PeerConnection;
use headwater_node::internal::ConnectionKey;
use headwater_types::BrokerId;

/// The public form of a connection key: a broker and a kind of connection. Several internal connections may share one.
pub type Lane = (BrokerId, PeerConnection);

/// Converts an internal connection key to a public `Lane`. Kinds that the public API lacks map to
/// `PeerConnection::Markers`. Each connection still has its own pipe, request and deadline, because a `Lane` only
/// selects which connections the process checks.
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
