//! The first stage of a Produce: waits for logs that have not been opened since startup, and for partitions
//! that are changing their leader.

use super::request::hosted_partitions;
use super::{Blocked, Produce, Wait};
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::waiting::{Condition, PartitionWait};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

/// Starts to open the closed logs that the client may write to.
pub(super) fn start(call: &mut Call<'_>, produce: &mut Produce) -> ControlFlow<Blocked> {
    let mut unopened = Vec::new();
    for (partition, _) in hosted_partitions(call, &produce.request) {
        // Note whether any partition validates schemas. If none does, the schema validation stage need not look up the
        // partitions again.
        produce.checks.validates_schemas |= partition.validates_schemas();
        if partition.needs_opening()
            && call.would_allow(Operation::Write, Resource::Topic(partition.name()))
        {
            unopened.push((Arc::clone(partition), Condition::Open));
        } else if partition.is_paused() {
            unopened.push((Arc::clone(partition), Condition::Resumed));
        }
    }
    if !unopened.is_empty()
        && let Some(wait) = PartitionWait::register(call, unopened)
    {
        return Break(Blocked::On(Wait::Logs(wait)));
    }
    Continue(())
}
