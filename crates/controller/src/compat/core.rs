//! The public command and effect API that earlier releases exposed on `Core` and `Driver`.

use crate::core::{Committed, Core, CoreError, Environment, OpenEffect, SnapshotMark, Write};
use crate::driver::{Driver, DriverEnvironment};
use crate::messages::RaftMessage;
use headwater_metadata::command::{Command, CommandError, CommandReply};
use headwater_metadata::image::Image;
use std::sync::Arc;

/// An action for the shell to carry out.
#[derive(Debug)]
pub enum Effect<T> {
    /// Send this message immediately. It does not depend on a disk write.
    Send(RaftMessage),
    /// Make `write` durable, then send `then` and call [`Core::handle_persisted`].
    Persist {
        /// The data to write.
        write: Write,
        /// The messages that must wait until the write is durable.
        then: Vec<RaftMessage>,
    },
    /// Publish newly committed metadata. This precedes any response that depends on it.
    Publish(Committed),
    /// The response to a command.
    Answer {
        /// The ticket that the caller passed with the command.
        ticket: T,
        /// The command's result.
        outcome: Result<CommandReply, CommandError>,
    },
    /// Write a snapshot of an image, then call [`Core::handle_snapshot_written`] or [`Core::handle_snapshot_failed`].
    /// The core may keep running during the write.
    Snapshot {
        /// The last log entry that the snapshot covers, and the quorum members at that point.
        mark: SnapshotMark,
        /// The image to write.
        image: Arc<Image>,
    },
}

impl<T> Effect<T> {
    fn from_open(effect: OpenEffect<T>) -> Self {
        match effect {
            OpenEffect::Send(message) => Self::Send(message),
            OpenEffect::Persist { write, then } => Self::Persist { write, then },
            OpenEffect::Publish(committed) => Self::Publish(committed),
            OpenEffect::Respond { ticket, outcome } => {
                Self::Answer { ticket, outcome: outcome.map(CommandReply::from) }
            }
            OpenEffect::Snapshot { mark, image } => Self::Snapshot { mark, image },
        }
    }
}

impl<T> Core<T> {
    /// Handles a command. A later [`Core::poll`] returns its response as an [`Effect::Answer`].
    pub fn handle_command(&mut self, ticket: T, command: &Command, env: &mut Environment<'_>) {
        self.handle_open_command(ticket, command.clone().into(), env);
    }

    /// Validates and proposes a command of the controller itself, which needs no response, clock or random ids. It has
    /// no effect if this node is not the active controller, or cannot propose now.
    pub fn decide_unasked(&mut self, command: &Command) {
        self.decide_internal(command.clone().into());
    }

    /// Appends the pending effects to `out`, in order. Call it again after [`Core::handle_persisted`], and repeat until
    /// it yields nothing.
    ///
    /// # Errors
    ///
    /// The error is fatal, and the process must stop.
    pub fn poll(&mut self, out: &mut Vec<Effect<T>>) -> Result<(), CoreError> {
        let mut effects = Vec::new();
        let result = self.poll_open(&mut effects);
        out.extend(effects.into_iter().map(Effect::from_open));
        result
    }
}

impl<T> Driver<T> {
    /// Queues a command. [`Driver::work`] executes it together with the other pending commands.
    pub fn take(
        &mut self,
        ticket: T,
        command: &Command,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        self.submit_open(ticket, command.clone().into(), env);
    }
}
