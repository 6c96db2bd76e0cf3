//! The state that all mirror tasks of a broker share, and their way to the controller.

use crate::host::{Host, Status};
use headwater_metadata::command::{Command, CommandError, CommandOutcome};
use headwater_metadata::extension::MirrorChange;
use headwater_node::{MirrorProgress, Node};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long to wait for the controller's response to a command.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a task checks whether a paused broker has resumed.
const PAUSE_POLL: Duration = Duration::from_millis(5);

pub(crate) struct Shared {
    pub node: Arc<Node>,
    pub host: Box<dyn Host>,
    pub status: Arc<Status>,
}

impl Shared {
    /// Waits while a test has paused the broker.
    pub async fn until_resumed(&self) {
        while self.host.is_paused() {
            tokio::time::sleep(PAUSE_POLL).await;
        }
    }
}

/// Submits a command to the active controller, and returns once this node's view has the result. All nodes can read the
/// command, because a mirror exists only at a feature level that supports every command its tasks send.
pub(crate) async fn submit(shared: &Arc<Shared>, command: Command) -> CommandOutcome {
    let silence = || CommandError::new(ErrorCode::RequestTimedOut, "The controller is silent.");
    let (sender, receiver) = oneshot::channel();
    shared.host.submit(command, Box::new(move |outcome| drop(sender.send(outcome))));
    match tokio::time::timeout(SUBMIT_TIMEOUT, receiver).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) | Err(_) => Err(silence()),
    }
}

/// Submits a change to a mirror, and returns the result of each item.
pub(crate) async fn change(
    shared: &Arc<Shared>,
    mirror: &str,
    change: MirrorChange,
) -> Result<Vec<Result<(), CommandError>>, CommandError> {
    let command = Command::Mirror { name: mirror.to_owned(), change };
    submit(shared, command).await?.into_items().ok_or_else(|| {
        CommandError::new(ErrorCode::UnknownServerError, "The controller's reply has no items.")
    })
}

/// How many offsets the source is ahead of our high watermark.
pub fn lag(progress: &MirrorProgress) -> Option<i64> {
    Some(progress.source_end?.0.saturating_sub(progress.position.high_watermark.0).max(0))
}
