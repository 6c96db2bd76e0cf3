//! A broker joins its cluster, and reports log directories that are lost or have failed. The steps are those of the
//! broker's shell.

use super::{Hands, Member, Stage};
use crate::machine::controller::Waiter;
use crate::machine::process::Output;
use headwater_log::FolderError;
use headwater_metadata::command::{Command, CommandReply};
use headwater_metadata::internal::{OpenOutcome, OpenReply};
use headwater_node::{Node, start};
use headwater_types::{EndOffset, ErrorCode};

/// A broker's progress in joining its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Joining {
    Begins,
    /// The broker has requested the high watermark of the metadata log.
    Learns,
    /// The broker waits until it has applied the metadata up to this offset.
    Learned(EndOffset),
    Registers,
    Registered,
    /// The broker has reported its empty log directories to the controller.
    LosesFolders,
    FoldersLost,
    Serves,
    /// The broker serves clients, and has reported to the controller which log directories still work.
    GivesUpFolders,
}

impl Member {
    /// Takes the next step, if it is due.
    pub(super) fn join(&mut self, hands: &mut Hands<'_>) {
        if matches!(self.stage, Stage::Agrees(_)) {
            return;
        }
        if self.serves() && hands.node.folders().iter().all(|folder| folder.has_failed()) {
            return self.hand_over(hands);
        }
        match self.next_step(hands.node) {
            Ok((joining, command)) => {
                self.joining = joining;
                if let Some(command) = command {
                    self.submit(Waiter::Start, command.into(), hands.now);
                }
            }
            Err(error) => hands.step.outputs.push(Output::Refuses(error.to_string())),
        }
    }

    fn next_step(&self, node: &Node) -> Result<(Joining, Option<Command>), FolderError> {
        let view = node.view();
        Ok(match self.joining {
            Joining::Begins => (Joining::Learns, Some(Command::DescribeQuorum)),
            Joining::Learned(end)
                if view.image.cluster_id().is_some() && view.image.position().end >= end =>
            {
                start::adopt_cluster(node, self.cluster_id.clone())?;
                (
                    Joining::Registers,
                    Some(start::registration_command(node, self.registration.clone())),
                )
            }
            Joining::Registered if self.is_registered(node) => {
                match start::lost_directories(node) {
                    Some(lost) => (Joining::LosesFolders, Some(Command::LoseDirectories(lost))),
                    None => (Joining::FoldersLost, None),
                }
            }
            Joining::FoldersLost => {
                start::note_begun(node)?;
                (Joining::Serves, None)
            }
            Joining::Serves if node.folders().iter().any(|folder| folder.has_failed()) => {
                let own = &self.registration;
                let left = start::registration(node, own.endpoints.clone(), own.incarnation_id);
                let known = view.image.broker(node.me());
                match known.is_some_and(|known| known.log_dirs != left.log_dirs) {
                    true => {
                        (Joining::GivesUpFolders, Some(start::registration_command(node, left)))
                    }
                    false => (Joining::Serves, None),
                }
            }
            waiting => (waiting, None),
        })
    }

    /// The controller has answered the command of a step, or the answer is lost.
    pub(super) fn joined_further(&mut self, outcome: OpenOutcome, hands: &mut Hands<'_>) {
        let committed = match &outcome {
            Ok(OpenReply::Plain(CommandReply::Quorum(quorum))) => quorum.high_watermark,
            _ => EndOffset(0),
        };
        let (before, after) = match self.joining {
            Joining::Learns => (Joining::Begins, Joining::Learned(committed)),
            Joining::Registers => (Joining::Learned(committed), Joining::Registered),
            Joining::LosesFolders => (Joining::Registered, Joining::FoldersLost),
            Joining::GivesUpFolders => (Joining::Serves, Joining::Serves),
            other => (other, other),
        };
        match outcome {
            Ok(_) => self.joining = after,
            Err(error) if is_temporary(error.code) => self.joining = before,
            Err(error)
                if error.code == ErrorCode::StaleBrokerEpoch
                    && self.joining == Joining::Registers =>
            {
                self.joining = before
            }
            Err(error) => {
                hands.step.outputs.push(Output::Refuses(format!("the cluster refuses: {error}")));
            }
        }
    }

    pub(super) fn is_registered(&self, node: &Node) -> bool {
        let view = node.view();
        let own = view.image.broker(node.me());
        own.is_some_and(|own| own.incarnation_id == self.registration.incarnation_id)
    }
}

/// Whether a retry may succeed a little later.
fn is_temporary(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::ThrottlingQuotaExceeded
    )
}
