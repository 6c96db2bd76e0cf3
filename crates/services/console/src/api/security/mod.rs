//! The calls about users, their ACLs and their quotas.

mod acls;
mod quotas;
mod users;

use crate::calls::Calls;
use crate::failure::{Failure, Outcome};
use headwater_operations::access::{NoEffect, check_new_user};

pub(super) fn add(calls: &mut Calls) {
    acls::add(calls);
    quotas::add(calls);
    users::add(calls);
}

/// Refuses a name such as `User:alice`, which would be another user. A cluster of Kafka would accept it.
fn check_user(name: &str) -> Outcome<()> {
    check_new_user(name).map_err(refusal)
}

fn refusal(why: NoEffect) -> Failure {
    Failure { remedy: why.remedy, ..Failure::bad(why.message) }
}
