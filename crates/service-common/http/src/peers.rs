//! Keeps a server from serving the forwarded requests of a server outside its group.
//!
//! A copy of a cluster has the original's group names, and its records have the original's addresses. So the sender names
//! itself, and the receiver looks that name up in its own group. This guards against mistakes, and grants nothing.

use crate::forward::is_forwarded;
use axum::http::HeaderValue;
use axum::http::request::Parts;
use headwater_client::AdminClient;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};

const SENDER: &str = "headwater-sender";

/// Names the server that forwards this request, as its group knows it.
pub fn set_sender(parts: &mut Parts, sender: &str) {
    let encoded = utf8_percent_encode(sender, NON_ALPHANUMERIC).to_string();
    if let Ok(value) = HeaderValue::try_from(encoded) {
        parts.headers.insert(SENDER, value);
    }
}

/// The server that has forwarded this request. The servers of other vendors do not name themselves.
pub fn sender_of(parts: &Parts) -> Option<String> {
    let value = parts.headers.get(SENDER).filter(|_| is_forwarded(parts))?;
    Some(percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned())
}

/// The classic group in which a service's servers elect their leader.
pub struct PeerGroup {
    admin: AdminClient,
    group: String,
    member_id: Mutex<String>,
}

impl PeerGroup {
    /// A group that this server has not joined yet.
    pub fn new(admin: AdminClient, group: &str) -> Self {
        Self { admin, group: group.to_owned(), member_id: Mutex::default() }
    }

    /// Takes this server's id from an assignment.
    pub fn set_member_id(&self, member_id: &str) {
        member_id.clone_into(&mut self.member_id.lock());
    }

    /// The request, with this server as its sender.
    pub fn as_sender(&self, parts: &Parts) -> Parts {
        let mut parts = parts.clone();
        set_sender(&mut parts, &self.member_id.lock());
        parts
    }

    /// Whether the request names no sender, or one that the coordinator lists as a member now.
    pub async fn admits(&self, parts: &Parts) -> bool {
        let Some(sender) = sender_of(parts) else { return true };
        let described = self.admin.describe_groups([self.group.clone()]).await;
        let mut members = described.into_values().flatten().flat_map(|group| group.members);
        let is_member = members.any(|member| member.id == sender);
        if !is_member {
            tracing::debug!(group = self.group, "the sender of a forwarded request is no member");
        }
        is_member
    }
}
