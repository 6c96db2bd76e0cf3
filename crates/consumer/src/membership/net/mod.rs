//! The tokio shell. [`Membership`] is the caller's handle, and `task` drives the core.

mod options;
mod task;

pub use options::GroupOptions;

use crate::membership::core::Candidate;
use bytes::Bytes;
use headwater_client::{AdminError, Client, ErrorCode};
use tokio::sync::{mpsc, watch};

/// The part of a group's protocol that belongs to the application. Its methods run between heartbeats, so they must not block.
pub trait Assignor: Send + 'static {
    /// The names of this member's protocols with its metadata for each, the preferred one first. The member calls this
    /// before each rebalance.
    fn protocols(&mut self) -> Vec<(String, Bytes)>;

    /// Runs on the leader only, whose member id is `leader`. It returns an assignment for each member id. A member that is
    /// left out gets an empty one.
    fn assign(
        &mut self,
        protocol: &str,
        leader: &str,
        members: &[Candidate],
    ) -> Vec<(String, Bytes)>;
}

/// A change to the member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A rebalance has ended.
    #[non_exhaustive]
    Assigned {
        /// The group's generation.
        generation: i32,
        /// The leader's assignment for this member.
        assignment: Bytes,
        /// The protocol that the coordinator has chosen.
        protocol: String,
        /// This member's id.
        member_id: String,
        /// The member id of the leader.
        leader: String,
    },
    /// The group rebalances. The member joins again at the next call of [`Membership::next`], so the caller can finish its
    /// work first. It has the rebalance timeout for that.
    Revoked,
    /// The assignment may already belong to other members: the coordinator has removed this member, or has answered no
    /// heartbeat for a session timeout. This can also happen during a rebalance. The member rejoins at the next call of
    /// [`Membership::next`].
    Lost,
}

/// Why a member is outside of its group.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The coordinator has refused the member, or TLS or the login has failed.
    #[error("{0}{cure}", cure = .0.remedy().map(|cure| format!("; {cure}")).unwrap_or_default())]
    Refused(AdminError),
    /// The options are invalid.
    #[error("{0}")]
    Options(&'static str),
    /// The member has left, or its task has ended.
    #[error("the member has left its group")]
    Left,
}

impl Error {
    /// Kafka's error code, if a broker has sent one.
    pub fn error_code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(cause) => cause.error_code(),
            Self::Options(_) | Self::Left => None,
        }
    }
}

/// The caller's messages to the task.
#[derive(Clone, Copy, Debug, Default)]
struct Wishes {
    /// The number of events and errors that the caller has finished handling.
    handled: u64,
    /// The count of calls of [`Membership::rejoin`].
    rejoins: u64,
    leaves: bool,
}

/// A member of a group. A task sends its heartbeats. If the value is dropped, the member leaves in the background.
#[derive(Debug)]
pub struct Membership {
    /// The queue holds four items at most, because the task joins only when the caller has handled all of them.
    events: mpsc::UnboundedReceiver<Result<Event, Error>>,
    received: u64,
    wishes: watch::Sender<Wishes>,
}

impl Membership {
    /// Starts to join a group. The member opens connections of its own.
    ///
    /// # Panics
    /// The caller is outside of a tokio runtime.
    pub fn join(client: Client, options: GroupOptions, assignor: impl Assignor) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let (wishes, wished) = watch::channel(Wishes::default());
        tokio::spawn(task::run(client, options, Box::new(assignor), sender, wished));
        Self { events, received: 0, wishes }
    }

    /// Signals that the caller has finished with the last event, and waits for the next one. The member retries
    /// indefinitely while the coordinator is unavailable.
    ///
    /// Cancel-safe: no event is lost.
    ///
    /// # Errors
    /// After [`Error::Refused`] the member has no assignment, and the next call tries again. The other errors are final.
    pub async fn next(&mut self) -> Result<Event, Error> {
        self.wishes.send_if_modified(|wishes| {
            std::mem::replace(&mut wishes.handled, self.received) != self.received
        });
        let event = self.events.recv().await.ok_or(Error::Left)?;
        self.received += 1;
        event
    }

    /// Joins again with fresh [`Assignor::protocols`], after an [`Event::Revoked`]. The other members rebalance only if
    /// this member leads or its metadata has changed.
    pub fn rejoin(&self) {
        self.wishes.send_modify(|wishes| wishes.rejoins += 1);
    }

    /// Leaves the group, so that the others rebalance at once. It waits a few seconds at most for the coordinator. A static
    /// member only stops its heartbeats.
    pub async fn leave(&mut self) {
        self.wishes.send_modify(|wishes| wishes.leaves = true);
        while self.events.recv().await.is_some() {}
    }
}
