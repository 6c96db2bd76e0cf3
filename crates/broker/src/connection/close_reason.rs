//! Why a connection ends, and what the operator is told about it.

use crate::receive::ReceiveError;
use crate::shared::RefusalReason;
use headwater_node::FrameError;
use headwater_protocol::frame;
use headwater_security::sasl::SessionEnd;
use std::io;
use std::sync::Arc;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("the peer closed it")]
    PeerClosed,
    #[error("it was idle too long")]
    Idle,
    #[error("a test has cut it")]
    InjectedDisconnect,
    #[error("the broker is stopping")]
    Stopping,
    #[error("the peer took nothing of its answer for too long")]
    SendTimeout,
    #[error("a request could not be answered")]
    NoResponse,
    #[error("a frame took too long to arrive")]
    ReceiveTimeout,
    #[error("the client did not log in in time")]
    LoginTimeout,
    #[error("{0}")]
    SessionEnded(SessionEnd),
    #[error(
        "connections exceed their memory budget (connections.memory.bytes); this one is of {0}"
    )]
    Evicted(Arc<str>),
    #[error("{0}")]
    Receive(#[from] ReceiveError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
}

impl CloseReason {
    /// Returns the reason to log for operators, if the broker closed a connection that the client still wanted to use.
    pub fn refusal_reason(&self) -> Option<RefusalReason> {
        let kind = match self {
            CloseReason::Receive(ReceiveError::Frame(error)) => {
                match detect_other_protocol(error) {
                    Some(protocol) => {
                        let reason =
                            format!("{protocol} came to a listener for plain Kafka requests");
                        return Some(RefusalReason { kind: protocol, reason });
                    }
                    None => "wrong lengths",
                }
            }
            CloseReason::Receive(ReceiveError::Io(error))
                if error.kind() == io::ErrorKind::InvalidData =>
            {
                "broken TLS records"
            }
            CloseReason::Frame(FrameError::Malformed(_)) => "malformed requests",
            CloseReason::Frame(FrameError::UnsupportedApi { .. }) => "unsupported requests",
            CloseReason::Frame(
                FrameError::TooManyWaiting | FrameError::Refused | FrameError::UnknownConnection,
            )
            | CloseReason::NoResponse => "unanswered requests",
            CloseReason::ReceiveTimeout | CloseReason::SendTimeout | CloseReason::LoginTimeout => {
                "slow clients"
            }
            CloseReason::Evicted(_) => "too much memory",
            // Java's clients renew a token only on the connections that they use, so its expiry is routine.
            CloseReason::SessionEnded(SessionEnd::BearerTokenExpired) => return None,
            CloseReason::SessionEnded(_) => "ended logins",
            CloseReason::PeerClosed
            | CloseReason::Idle
            | CloseReason::InjectedDisconnect
            | CloseReason::Stopping
            | CloseReason::Io(_)
            | CloseReason::Receive(ReceiveError::Io(_)) => return None,
        };
        Some(RefusalReason { kind, reason: self.to_string() })
    }
}

/// Detects another protocol whose first bytes were misread as a frame length.
fn detect_other_protocol(error: &frame::FrameError) -> Option<&'static str> {
    let frame::FrameError::TooLarge { claimed_bytes, .. } = error else { return None };
    match &u32::try_from(*claimed_bytes).ok()?.to_be_bytes() {
        // 0x16 starts a TLS handshake record, and 0x03 is its major version.
        [0x16, 0x03, ..] => Some("TLS"),
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"PRI " => Some("HTTP"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::frame::FrameLen;

    #[test]
    fn other_protocols_are_recognised_by_their_first_bytes() {
        let complaint = |prefix: [u8; 4]| {
            let error = FrameLen::parse(prefix, 1 << 20).expect_err("too large");
            CloseReason::from(ReceiveError::from(error))
                .refusal_reason()
                .map(|complaint| complaint.reason)
        };
        let told = |protocol| format!("{protocol} came to a listener for plain Kafka requests");
        assert_eq!(complaint([0x16, 3, 1, 2]), Some(told("TLS")));
        assert_eq!(complaint(*b"GET "), Some(told("HTTP")));
        let large = complaint([0x10, 0, 0, 0]).expect("it is told");
        assert!(large.contains("268435456"), "{large}");
        assert_eq!(CloseReason::PeerClosed.refusal_reason(), None);
    }
}
