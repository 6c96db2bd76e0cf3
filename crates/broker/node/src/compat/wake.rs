//! The stable public enum of reasons to resume a parked request. It cannot gain variants, so newer reasons are wrapped
//! in [`Wake::Job`], which holds any type.

use crate::context::ConnectionId;
use crate::node::Node;
use crate::outbox::{self, JobOutcome, Outbox};
use crate::worker::Worker;
use headwater_metadata::command::{CommandError, CommandReply};
use headwater_types::{Now, Ticket};

/// Why a parked request is resumed.
#[derive(Debug)]
pub enum Wake {
    /// A partition has reached the awaited offset, or may have.
    Reached,
    /// The request's deadline has passed.
    Deadline,
    /// The controller has responded to the parked request's command.
    Command(Result<CommandReply, CommandError>),
    /// A job that the request handed to the I/O threads is done.
    Job(JobOutcome),
    /// The group coordinator of an offsets topic partition has responded.
    Group(Box<(i32, headwater_group::Response)>),
    /// The coordinator of a transactional id has answered.
    Transaction(Box<headwater_transaction::Response>),
}

impl Wake {
    pub(super) fn from_internal(wake: outbox::Wake) -> Self {
        match wake {
            outbox::Wake::Reached => Self::Reached,
            outbox::Wake::Deadline => Self::Deadline,
            outbox::Wake::Command(outcome) => Self::Command(outcome.map(CommandReply::from)),
            outbox::Wake::Job(outcome) => Self::Job(outcome),
            outbox::Wake::Group(reply) => {
                let (partition, response) = *reply;
                match headwater_group::Response::try_from_internal(response) {
                    Ok(response) => Self::Group(Box::new((partition, response))),
                    Err(newer) => {
                        Self::Job(Box::new(outbox::Wake::Group(Box::new((partition, *newer)))))
                    }
                }
            }
            outbox::Wake::Transaction(response) => Self::Transaction(response),
            newer => Self::Job(Box::new(newer)),
        }
    }

    /// Converts to the node's internal `Wake`.
    #[doc(hidden)]
    pub fn into_internal(self) -> outbox::Wake {
        match self {
            Self::Reached => outbox::Wake::Reached,
            Self::Deadline => outbox::Wake::Deadline,
            Self::Command(outcome) => outbox::Wake::Command(Box::new(outcome)),
            Self::Job(outcome) => outcome.downcast().map_or_else(outbox::Wake::Job, |newer| *newer),
            Self::Group(reply) => {
                let (partition, response) = *reply;
                outbox::Wake::Group(Box::new((partition, response.into_internal())))
            }
            Self::Transaction(response) => outbox::Wake::Transaction(response),
        }
    }
}

impl Worker {
    /// Resumes a parked request. Returns its connection if the connection may now be ready to send a response or accept
    /// another request.
    pub fn resume(
        &mut self,
        node: &Node,
        ticket: Ticket,
        wake: Wake,
        now: Now,
        out: &mut Outbox,
    ) -> Option<ConnectionId> {
        self.handle_wake(node, ticket, wake.into_internal(), now, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_group::Response;

    #[test]
    fn a_group_response_travels_as_a_job_only_if_it_has_no_released_form() {
        for (response, is_released) in [
            (Response::Heartbeat(Default::default()), true),
            (Response::ShareGroupDescribe(Vec::new()), false),
        ] {
            let reply = Box::new((3, response));
            let wake = Wake::from_internal(outbox::Wake::Group(reply.clone()));
            assert_eq!(matches!(wake, Wake::Group(_)), is_released);
            assert!(matches!(wake.into_internal(), outbox::Wake::Group(it) if it == reply));
        }
    }

    #[test]
    fn a_newer_reason_and_the_outcome_of_a_job_both_survive_the_released_form() {
        let round_trip = |wake| Wake::from_internal(wake).into_internal();
        assert!(matches!(round_trip(outbox::Wake::Tier(Box::default())), outbox::Wake::Tier(_)));
        let job = round_trip(outbox::Wake::Job(Box::new(7_u8)));
        assert!(matches!(job, outbox::Wake::Job(outcome) if outcome.is::<u8>()));
    }
}
