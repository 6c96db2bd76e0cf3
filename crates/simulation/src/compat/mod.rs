//! Converts the node's connection keys to the released form in `Line` and `ScheduledTask`.

mod names;
use headwater_node::PeerConnection;
use headwater_node::internal::ConnectionKey;
use headwater_types::BrokerId;

/// One or more connections to a broker.
pub type Lane = (BrokerId, PeerConnection);

/// The lane of a connection. Kinds without a released name share the lane of the markers. Each still has its own pipe,
/// request and deadline, because a lane only tells the process which connections to check.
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
