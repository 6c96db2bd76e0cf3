//! The sender of a request, and the listener that received it.

use headwater_protocol::wire::Str;
use std::net::IpAddr;
use std::sync::Arc;

/// Identifies a connection within its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// How many characters of a client's id, software name or version are stored with its connection.
pub(crate) const KEPT_CHARS_MAX: usize = 255;

/// A truncated copy of a client's string, which does not keep the request's frame alive.
pub(crate) fn truncated_copy(text: &str) -> Str {
    text.chars().take(KEPT_CHARS_MAX).collect::<String>().into()
}

/// The sender's details, available to every handler. The shell fills them in when it accepts the connection, and
/// `ApiVersions` and the login add to them.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The connection's id.
    pub connection: ConnectionId,
    /// The listener that accepted the connection, e.g. `PLAINTEXT`. It determines which broker addresses are
    /// advertised.
    pub listener: Arc<str>,
    /// The peer's address.
    pub peer: IpAddr,
    /// The sender's principal, e.g. `User:ANONYMOUS`.
    pub principal: Arc<str>,
    /// The client id of the newest request.
    pub client_id: Option<Str>,
    /// Name and version of the client software, as reported in `ApiVersions` (KIP-511).
    pub software: Option<(Str, Str)>,
}

impl RequestContext {
    /// The context of a connection without authentication.
    pub fn anonymous(connection: ConnectionId, listener: Arc<str>, peer: IpAddr) -> Self {
        Self {
            connection,
            listener,
            peer,
            principal: Arc::from("User:ANONYMOUS"),
            client_id: None,
            software: None,
        }
    }

    /// Stores a copy of a request's client id, because a slice of the frame would keep the whole buffer alive.
    pub(crate) fn set_client_id(&mut self, client_id: Option<&str>) {
        if self.client_id.as_deref() != client_id {
            self.client_id = client_id.map(truncated_copy);
        }
    }

    /// A context for tests: loopback, listener `PLAINTEXT`.
    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        Self::anonymous(ConnectionId(0), Arc::from("PLAINTEXT"), [127, 0, 0, 1].into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_client_id_is_a_truncated_copy() {
        let mut context = RequestContext::for_tests();
        let frame = bytes::Bytes::from(vec![b'x'; 20_000]);
        let id = Str::try_from(frame.clone()).expect("text");
        context.set_client_id(Some(&id));
        drop(id);
        assert!(frame.is_unique(), "the frame is free");
        assert_eq!(context.client_id.as_deref().map(str::len), Some(KEPT_CHARS_MAX));
        context.set_client_id(None);
        assert_eq!(context.client_id, None);
    }
}
