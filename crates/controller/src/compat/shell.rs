//! The public API of earlier releases for submitting a command to a running controller.

use crate::shell::handle::CommandCallback;
use crate::shell::{ControllerHandle, OtherControllers};
use headwater_metadata::command::{Command, CommandError, CommandReply};

/// The callback for a command's outcome. It runs on a controller thread, so it must be quick and not block.
pub type Answer = Box<dyn FnOnce(Result<CommandReply, CommandError>) + Send>;

impl ControllerHandle {
    /// Submits a command. `answer` is called exactly once: on the controller's thread, or immediately on this thread if
    /// the controller accepts no more commands.
    pub fn submit(&self, command: Command, answer: Answer) {
        self.submit_open(command.into(), open_answer(answer));
    }

    /// Submits a command to the active controller, which may be another node. The response arrives as with
    /// [`ControllerHandle::submit`]. If there is no active controller, the command waits at most 10 s for one.
    ///
    /// The response waits until this node's own metadata includes the decision, but at most 5 s. If the other node's
    /// response is lost, the error is `REQUEST_TIMED_OUT`: the command may have been carried out, and is not retried.
    pub fn submit_to_leader(&self, command: Command, answer: Answer) {
        self.submit_open_to_leader(command.into(), open_answer(answer));
    }
}

impl OtherControllers {
    /// Submits a command to the active controller of the node's quorum.
    ///
    /// # Errors
    /// The controller's error. `NotController` if none is active, and `RequestTimedOut` if the outcome is unknown.
    /// `ClusterAuthorizationFailed` if the controllers reject the caller.
    pub fn submit(&mut self, command: &Command) -> Result<CommandReply, CommandError> {
        self.submit_open(&command.clone().into()).map(CommandReply::from)
    }
}

fn open_answer(answer: Answer) -> CommandCallback {
    Box::new(move |outcome| answer(outcome.map(CommandReply::from)))
}
