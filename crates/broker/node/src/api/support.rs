//! Helpers for the admin APIs: limits, command outcomes and Kafka's error messages.

use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::outbox::Wake;
use crate::partition::Partition;
use headwater_metadata::command::{CommandError, CommandReply};
use headwater_metadata::limits;
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Kafka's message for an unknown topic or partition.
pub(super) const NOT_HOSTED: Str =
    Str::from_static("This server does not host this topic-partition.");
/// Kafka's message for an unknown topic id.
pub(super) const ID_NOT_HOSTED: Str = Str::from_static("This server does not host this topic ID.");
/// Kafka's message for TOPIC_AUTHORIZATION_FAILED.
pub(super) const TOPIC_NOT_ALLOWED: Str = Str::from_static("Topic authorization failed.");
/// Kafka's message for GROUP_AUTHORIZATION_FAILED.
pub(super) const GROUP_NOT_ALLOWED: Str = Str::from_static("Group authorization failed.");
/// Kafka's message for CLUSTER_AUTHORIZATION_FAILED.
pub(super) const CLUSTER_NOT_ALLOWED: Str = Str::from_static("Cluster authorization failed.");

/// An error code and its message, as sent on the wire.
pub(super) type Refusal = (ErrorCode, Option<Str>);

/// The maximum number of items in a response. A request with more items is rejected as a whole, and its response lists
/// only this many. No legitimate client sends such a request, and the cap keeps an attacker from forcing a huge
/// response.
pub(super) const RESPONSE_ITEMS_MAX: usize = limits::ITEMS_PER_COMMAND_MAX;

/// Rejects a request before it reaches the controller, if it has too many items for one command or its timeout is not
/// positive.
pub(super) fn early_refusal(items: usize, timeout_ms: i32) -> Option<Refusal> {
    if let Some(refusal) = refusal_of_size(items) {
        return Some(refusal);
    }
    // As in Kafka, a timeout of zero or less fails at once, because it would expire before the controller handles the
    // command.
    (timeout_ms <= 0).then_some((ErrorCode::RequestTimedOut, None))
}

/// Returns POLICY_VIOLATION if a request has more than `RESPONSE_ITEMS_MAX` items, and `None` otherwise.
pub(super) fn refusal_of_size(items: usize) -> Option<Refusal> {
    (items > RESPONSE_ITEMS_MAX).then(|| {
        let text = "Unable to perform excessively large batch operation.";
        (ErrorCode::PolicyViolation, Some(Str::from_static(text)))
    })
}

/// Converts a controller error to the error code and message for a response.
pub(super) fn refusal_of(error: CommandError) -> Refusal {
    (error.code, error.message.map(Str::from))
}

/// The error code and message for one item's outcome.
pub(super) fn code_and_message<T>(outcome: Result<T, CommandError>) -> Refusal {
    match outcome {
        Ok(_) => (ErrorCode::None, None),
        Err(error) => refusal_of(error),
    }
}

/// The outcome of a controller command. `pick` extracts the expected variant from the reply.
pub(super) fn outcome<T>(
    wake: Wake,
    pick: impl FnOnce(CommandReply) -> Option<T>,
) -> Result<T, CommandError> {
    match wake {
        Wake::Command(outcome) => {
            pick((*outcome)?).ok_or(CommandError::bare(ErrorCode::UnknownServerError))
        }
        Wake::Deadline => Err(CommandError::bare(ErrorCode::RequestTimedOut)),
        _ => Err(CommandError::bare(ErrorCode::UnknownServerError)),
    }
}

/// The items that occur more than once.
pub(super) fn repeated<T: Ord + Clone>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for item in items {
        if !seen.insert(item.clone()) {
            twice.insert(item);
        }
    }
    twice
}

/// The controller's deadline for a request that has no timeout of its own.
pub(super) fn controller_deadline(call: &Call<'_>) -> Option<u64> {
    let wait_ms = i64::try_from(call.view.settings.request_timeout_ms).unwrap_or(i64::MAX);
    Some(call.now.deadline_after(wait_ms))
}

impl Call<'_> {
    /// Returns the partitions in `named` that this broker hosts but has not opened yet. Skips topics on which the
    /// sender lacks the `needed` permission.
    pub(super) fn unopened<'n>(
        &self,
        needed: Option<Operation>,
        named: impl Iterator<Item = (&'n str, i32)>,
    ) -> Vec<Arc<Partition>> {
        let image = &self.view.image;
        named
            .filter_map(|(topic, index)| self.view.partition(image.topic_id(topic)?, index))
            .filter(|partition| partition.needs_opening())
            .filter(|one| {
                needed.is_none_or(|right| self.would_allow(right, Resource::Topic(one.name())))
            })
            .map(Arc::clone)
            .collect()
    }

    /// Whether the sender may do `operation` to the cluster as a whole.
    pub(super) fn allows_on_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, Resource::Cluster)
    }

    /// Whether the request's principal is authorized for `operation` on a topic.
    pub(super) fn allows_on_topic(&self, operation: Operation, topic: &str) -> bool {
        self.allows(operation, Resource::Topic(topic))
    }
}

/// Maps a transaction coordinator's error for the client. A client that predates PRODUCER_FENCED (KIP-588) gets
/// INVALID_PRODUCER_EPOCH instead.
pub(super) fn coordinator_error(error: Option<ErrorCode>, is_older: bool) -> ErrorCode {
    match error {
        Some(ErrorCode::ProducerFenced) if is_older => ErrorCode::InvalidProducerEpoch,
        error => error.unwrap_or(ErrorCode::None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_items_than_fit_in_a_command_are_rejected() {
        assert_eq!(refusal_of_size(RESPONSE_ITEMS_MAX), None);
        let refusal = refusal_of_size(RESPONSE_ITEMS_MAX + 1).map(|(code, _)| code);
        assert_eq!(refusal, Some(ErrorCode::PolicyViolation));
    }

    #[test]
    fn a_zero_or_negative_timeout_expires_at_once() {
        assert_eq!(early_refusal(1, 1), None);
        for timeout_ms in [0, -1] {
            assert_eq!(early_refusal(1, timeout_ms), Some((ErrorCode::RequestTimedOut, None)));
        }
    }

    #[test]
    fn an_item_that_occurs_three_times_is_reported_once() {
        let twice: Vec<_> = repeated([1, 2, 1, 3, 1].into_iter()).into_iter().collect();
        assert_eq!(twice, [1]);
    }
}
