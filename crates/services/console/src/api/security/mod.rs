//! The calls about users, their ACLs and their quotas.

mod acls;
mod quotas;
mod users;

use crate::calls::Calls;
use crate::failure::{Failure, Outcome};

pub(super) fn add(calls: &mut Calls) {
    acls::add(calls);
    quotas::add(calls);
    users::add(calls);
}

/// ACLs name principals, so people write `User:alice` elsewhere too. That would be another user.
fn check_user(name: &str) -> Outcome<()> {
    match name.strip_prefix("User:") {
        Some(name) => Err(Failure::bad(format!("Give the name alone: {name}"))),
        None => Ok(()),
    }
}
