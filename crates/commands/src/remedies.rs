//! Turns the errors of `headwater_operations` into failures that name the command or option that helps.

use crate::exit::{Failure, Failures};
use crate::output::joined;
use headwater_operations::Error;

/// The failures of a report's items.
pub fn failures_of(errors: &[Error]) -> Vec<Failure> {
    errors.iter().cloned().map(Failure::from).collect()
}

impl From<Error> for Failures {
    fn from(error: Error) -> Self {
        Failure::from(error).into()
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Admin(error) => error.into(),
            Error::InvalidReplicas(_) => Self::usage(error),
            _ => Self::failed(&error).with_better_remedy(remedy(&error)),
        }
    }
}

fn remedy(error: &Error) -> Option<String> {
    let text = match error {
        Error::NoSuchNode(_) => "`headwater cluster describe --fenced` lists the brokers",
        Error::TooFewBrokers { .. } => {
            "add a broker, or choose fewer replicas with `headwater partition reassign --replication-factor`"
        }
        Error::NothingMoves => {
            "give --throttle to `headwater partition reassign` or `headwater cluster drain`"
        }
        Error::HoldsReplicas { broker, .. } => {
            &format!("`headwater cluster drain {broker}` moves them away")
        }
        Error::BrokerRuns(id) => {
            &format!("stop it once `headwater cluster health --before-stop {id}` agrees")
        }
        Error::NoSuchGroup(_) | Error::NoOffsets(_) => {
            "`headwater group list` shows the groups; --topic names topics to begin with"
        }
        Error::GroupHasMembers { .. } => "stop its members first",
        Error::ApplicationRuns(_) => {
            "stop all instances, and wait until their sessions have ended; `headwater group members` shows them"
        }
        Error::AmbiguousTopic { candidates, .. } => &format!(
            "give --keep-internal-topics, or name each topic to delete with --internal-topic; the candidates are {}",
            joined(candidates)
        ),
        Error::UnsteadyCoordinator(_) => "try again when `headwater cluster health` is content",
        Error::ProducerMayLive(_) => "if you may describe all transactional ids, give --force",
        _ => return None,
    };
    Some(text.to_owned())
}
