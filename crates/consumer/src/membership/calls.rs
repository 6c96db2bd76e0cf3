//! Sends a [`Call`] to the group's coordinator, over tokio's connections or those of the simulation.

use crate::membership::core::{Answer, Call, leave_request};
use headwater_client::internal::calls::{Brokers, Link, connection_to};
use headwater_client::{CallError, Destination};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::leave_group::LeaveGroupRequest;
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_types::ErrorCode;
use std::time::Duration;

/// Sends a member's request to the coordinator of its group.
///
/// # Errors
/// No response arrived.
pub async fn coordinate<B: Brokers>(
    brokers: &B,
    group: &str,
    call: Call,
) -> Result<Answer, CallError> {
    let answer = ask(brokers, group, call).await;
    forget_if_moved(brokers, group, answer.as_ref().ok().map(Answer::code));
    answer
}

/// Forgets the cached coordinator if the error code says that it moved or is unavailable, or if no response arrived.
pub fn forget_if_moved<B: Brokers>(brokers: &B, group: &str, code: Option<i16>) {
    if matches!(
        code.map(ErrorCode::from_code),
        None | Some(Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable))
    ) {
        brokers.update_cluster(|cluster| cluster.without_coordinator(group));
    }
}

async fn ask<B: Brokers>(brokers: &B, group: &str, call: Call) -> Result<Answer, CallError> {
    let connection =
        connection_to(brokers, &Destination::Coordinator { group: group.to_owned() }).await?;
    let timeout = brokers.config().request_timeout;
    Ok(match call {
        Call::Join { request, wait_ms } => {
            let timeout = timeout.max(Duration::from_millis(wait_ms));
            let version = connection.version::<JoinGroupRequest>()?;
            Answer::Join(connection.call(&request, version, timeout).await?)
        }
        Call::Sync { request, wait_ms } => {
            let timeout = timeout.max(Duration::from_millis(wait_ms));
            let version = connection.version::<SyncGroupRequest>()?;
            Answer::Sync(connection.call(&request, version, timeout).await?)
        }
        Call::Heartbeat(request) => {
            let version = connection.version::<HeartbeatRequest>()?;
            Answer::Heartbeat(connection.call(&request, version, timeout).await?)
        }
        Call::Leave { group, member_id } => {
            let version = connection.version::<LeaveGroupRequest>()?;
            let request = leave_request(group, member_id, version);
            Answer::Leave(connection.call(&request, version, timeout).await?)
        }
    })
}
