//! Keeps a broker's session with the active controller alive, in a cluster with other voters.

use crate::mailbox::Message;
use crate::shared::Shared;
use headwater_controller::{ControllerHandle, Heartbeat, SessionState};
use headwater_metadata::command::CommandError;
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The heartbeat interval after a heartbeat that got no response, or showed that the broker is fenced.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A broker that has just started retries sooner. It often lacks only the registrations of those that started with it.
const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(2);

/// How often a starting broker checks whether it is active.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// How long a heartbeat may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends heartbeats to the active controller for as long as the broker runs. The first heartbeats get the broker
/// unfenced.
pub(crate) async fn heartbeat_loop(shared: Arc<Shared>) {
    let Some(controller) = shared.controller.get().cloned() else { return };
    let (started, mut last) = (Instant::now(), None);
    loop {
        shared.faults.until_resumed().await;
        let begun = Instant::now();
        let view = shared.node.view();
        let Some(own) = shared.node.own_registration(&view.image) else {
            return shared.set_fatal_error(
                "the cluster has removed this broker, or another process has registered with its node.id",
            );
        };
        let applied = view.image.position().end;
        let heartbeat = Heartbeat { broker: own.id, epoch: own.epoch, applied };
        let state = send_heartbeat(&controller, heartbeat).await;
        if let Ok(state) = state
            && last.replace(state) != Some(state)
        {
            match state {
                SessionState::Active => tracing::info!("this broker is active in its cluster"),
                SessionState::Fenced => tracing::info!("this broker is fenced for now"),
            }
        }
        if state == Ok(SessionState::Fenced) && controller.disk().hangs() && !is_fenced(&shared) {
            disconnect_clients(&shared);
        }
        let every = Duration::from_millis(view.settings.broker_heartbeat_interval_ms);
        let retry = (started.elapsed() / 2).clamp(RETRY_INTERVAL_MIN, RETRY_INTERVAL);
        let next = begun + if state == Ok(SessionState::Active) { every } else { retry };
        drop(view);
        let earliest = Instant::now() + retry;
        // Send the next heartbeat early if the metadata shows that this broker is fenced, for example after its process
        // was frozen.
        let early = async {
            while !is_fenced(&shared) {
                shared.metadata_applied.notified().await;
            }
            tokio::time::sleep_until(earliest).await;
        };
        let _ = tokio::time::timeout_at(next.max(earliest), early).await;
    }
}

/// Closes all client connections. Used when the broker is fenced but cannot apply that metadata change. It would keep
/// acting as a leader, so consumers would wait in vain and records with acks=1 would be lost.
fn disconnect_clients(shared: &Shared) {
    shared.faults.disconnect_all();
    for mailbox in &shared.mailboxes {
        mailbox.send([Message::Recheck]);
    }
}

/// Waits until this broker is active in its cluster, and the voters that are brokers have registered. Otherwise the
/// first topics of a new cluster would get too few replicas.
pub(crate) async fn until_active(shared: &Shared) {
    while is_fenced(shared) || has_unregistered_voter(shared) {
        tokio::time::sleep(POLL_EVERY).await;
    }
}

fn has_unregistered_voter(shared: &Shared) -> bool {
    let image = &shared.node.view().image;
    let is_missing =
        |node| image.broker(node).is_none() && image.member(node).is_none_or(|one| one.is_broker);
    shared.node.quorum().voters.iter().any(|voter| is_missing(voter.node))
}

fn is_fenced(shared: &Shared) -> bool {
    shared.node.view().image.broker(shared.node.me()).is_none_or(|own| own.fenced)
}

async fn send_heartbeat(
    controller: &ControllerHandle,
    heartbeat: Heartbeat,
) -> Result<SessionState, CommandError> {
    let (answer, answered) = oneshot::channel();
    controller.heartbeat(
        heartbeat,
        Box::new(move |state| {
            let _ = answer.send(state);
        }),
    );
    match tokio::time::timeout(RESPONSE_TIMEOUT, answered).await {
        Ok(Ok(state)) => state,
        Ok(Err(_)) | Err(_) => Err(CommandError::bare(ErrorCode::RequestTimedOut)),
    }
}
