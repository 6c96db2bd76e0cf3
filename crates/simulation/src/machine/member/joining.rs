//! Simulates how a broker joins its cluster and reports lost or failed log directories, with the same steps as a real
//! broker.

use super::{Member, MemberContext, Stage};
use crate::machine::controller::Waiter;
use crate::machine::process::Output;
use headwater_log::LogDirError;
use headwater_metadata::command::{Command, CommandOutcome, CommandReply};
use headwater_node::{Node, start};
use headwater_types::{EndOffset, ErrorCode};

/// A broker's progress in joining its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinState {
    Starting,
    /// The broker has requested the high watermark of the metadata log.
    FetchingHighWatermark,
    /// The broker waits until it has applied the metadata up to this offset.
    CatchingUp(EndOffset),
    Registering,
    Registered,
    /// The broker has sent the controller a report of its lost log directories, and waits for the response.
    ReportingLostLogDirs,
    LostLogDirsReported,
    Serving,
    /// The broker serves clients, and has reported to the controller which log directories still work.
    ReportingFailedLogDirs,
}

impl Member {
    /// Takes the broker's next step in joining the cluster, if one is due.
    pub(super) fn join(&mut self, context: &mut MemberContext<'_>) {
        if matches!(self.stage, Stage::Bootstrapping(_)) {
            return;
        }
        if self.serves() && context.node.log_dirs().iter().all(|folder| folder.has_failed()) {
            return self.begin_controlled_shutdown(context);
        }
        match self.next_step(context.node) {
            Ok((joining, command)) => {
                self.joining = joining;
                if let Some(command) = command {
                    self.submit(Waiter::Start, command, context.now);
                }
            }
            Err(error) => context.step.outputs.push(Output::Refuses(error.to_string())),
        }
    }

    fn next_step(&self, node: &Node) -> Result<(JoinState, Option<Command>), LogDirError> {
        let view = node.view();
        Ok(match self.joining {
            JoinState::Starting => {
                (JoinState::FetchingHighWatermark, Some(Command::DescribeQuorum))
            }
            JoinState::CatchingUp(end)
                if view.image.cluster_id().is_some() && view.image.position().end >= end =>
            {
                start::adopt_cluster(node, self.cluster_id.clone())?;
                (
                    JoinState::Registering,
                    Some(start::registration_command(node, self.registration.clone())),
                )
            }
            JoinState::Registered if self.is_registered(node) => {
                match start::lost_directories(node) {
                    Some(lost) => {
                        (JoinState::ReportingLostLogDirs, Some(Command::LoseDirectories(lost)))
                    }
                    None => (JoinState::LostLogDirsReported, None),
                }
            }
            JoinState::LostLogDirsReported => {
                start::mark_losses_reported(node)?;
                (JoinState::Serving, None)
            }
            JoinState::Serving if node.log_dirs().iter().any(|folder| folder.has_failed()) => {
                let own = &self.registration;
                let left = start::registration(node, own.endpoints.clone(), own.incarnation_id);
                let known = view.image.broker(node.me());
                match known.is_some_and(|known| known.log_dirs != left.log_dirs) {
                    true => (
                        JoinState::ReportingFailedLogDirs,
                        Some(start::registration_command(node, left)),
                    ),
                    false => (JoinState::Serving, None),
                }
            }
            waiting => (waiting, None),
        })
    }

    /// Handles the outcome of the command that the broker submitted for its current join step. The response may have
    /// been lost.
    pub(super) fn handle_join_result(
        &mut self,
        outcome: CommandOutcome,
        context: &mut MemberContext<'_>,
    ) {
        let committed = match &outcome {
            Ok(CommandReply::Quorum(quorum)) => quorum.high_watermark,
            _ => EndOffset(0),
        };
        let (before, after) = match self.joining {
            JoinState::FetchingHighWatermark => {
                (JoinState::Starting, JoinState::CatchingUp(committed))
            }
            JoinState::Registering => (JoinState::CatchingUp(committed), JoinState::Registered),
            JoinState::ReportingLostLogDirs => {
                (JoinState::Registered, JoinState::LostLogDirsReported)
            }
            JoinState::ReportingFailedLogDirs => (JoinState::Serving, JoinState::Serving),
            other => (other, other),
        };
        match outcome {
            Ok(_) => self.joining = after,
            Err(error) if is_temporary(error.code) => self.joining = before,
            Err(error)
                if error.code == ErrorCode::StaleBrokerEpoch
                    && self.joining == JoinState::Registering =>
            {
                self.joining = before
            }
            Err(error) => {
                context.step.outputs.push(Output::Refuses(format!("the cluster refuses: {error}")));
            }
        }
    }

    pub(super) fn is_registered(&self, node: &Node) -> bool {
        let view = node.view();
        let own = view.image.broker(node.me());
        own.is_some_and(|own| own.incarnation_id == self.registration.incarnation_id)
    }
}

/// Whether this controller error is retriable.
fn is_temporary(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::ThrottlingQuotaExceeded
    )
}
