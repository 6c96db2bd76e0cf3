//! Removes a dead leader from the group, so that the election does not wait for the end of its session.
//!
//! A live leader that is removed writes on until its next heartbeat. So only a leader that its successor would fence
//! is watched, and a mistake costs only an election.

use crate::election::Elected;
use headwater_client::AdminClient;
use headwater_client::admin::{MemberToRemove, RemoveGroupMembers};
use std::io::ErrorKind;
use std::time::Duration;
use tokio::net::TcpStream;

/// A follower's view of the group.
#[derive(Clone)]
pub(crate) struct Failover {
    pub admin: AdminClient,
    pub group: String,
    /// The time between two connections to the leader.
    pub interval: Duration,
}

impl Failover {
    pub(crate) async fn watch(self, leader: Elected) {
        self.until_refused(&leader).await;
        let call = RemoveGroupMembers {
            group: self.group,
            members: vec![MemberToRemove::Member(leader.member_id)],
            reason: "the leader's port refuses connections".to_owned(),
        };
        // Another follower may have been faster. After any other error the session's end decides.
        for outcome in self.admin.remove_group_members(call).await.into_values() {
            match outcome {
                Ok(()) => tracing::info!(leader.host, "removed the dead leader from the group"),
                Err(error) => tracing::debug!(%error, "cannot remove the dead leader"),
            }
        }
    }

    /// Only a port that has accepted before counts. A wrong `host.name` would otherwise cause elections without end.
    async fn until_refused(&self, leader: &Elected) {
        let mut has_accepted = false;
        loop {
            match TcpStream::connect((leader.host.as_str(), leader.port)).await {
                Ok(_) => has_accepted = true,
                Err(error) if has_accepted && error.kind() == ErrorKind::ConnectionRefused => {
                    return;
                }
                Err(_) => {}
            }
            tokio::time::sleep(self.interval).await;
        }
    }
}
