//! Turns the errors of `headwater_operations` into failures that name the command or option that helps.

use crate::exit::{Failure, Failures};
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
            _ => Self::failed(&error).with_better_remedy(error.remedy()),
        }
    }
}
