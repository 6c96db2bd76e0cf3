//! Automatic topic creation.
//!
//! As in Kafka with KRaft, the triggering request gets "unknown topic" and the client retries. By then the controller
//! has created the topic.

use crate::call::Call;
use crate::clients::quotas::Excess;
use crate::coordinators::internal_topic;
use headwater_metadata::command::{Command, CreateTopics, NewTopic};
use headwater_protocol::wire::Str;
use headwater_types::Now;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of topics that one request creates. The client's retry creates the rest.
const CREATED_AT_ONCE_MAX: usize = 1000;

/// The maximum number of topics that a broker with a memory limit requests in a second. No request waits for these
/// commands, so they would otherwise pile up in the controller's queue.
const CREATED_IN_SECOND_MAX: usize = 2 * CREATED_AT_ONCE_MAX;

/// Beyond that number, a principal may still reach this one. So one client cannot starve the others.
const OF_PRINCIPAL_IN_SECOND_MIN: usize = 100;

/// The topics that this broker has requested in one second of the monotonic clock.
#[derive(Default)]
pub(crate) struct RecentCreations {
    second: u64,
    names: BTreeSet<Box<str>>,
    counts_by_principal: BTreeMap<Box<str>, usize>,
}

impl RecentCreations {
    /// Keeps the names that may be requested now. Each name is requested once in a second.
    fn admit(&mut self, principal: &str, missing: &mut Vec<Str>, now: Now) {
        let second = now.monotonic_ms / 1_000;
        if second > self.second {
            *self = Self { second, ..Self::default() };
        }
        let count = self.counts_by_principal.entry(principal.into()).or_default();
        missing.retain(|name| {
            let has_room =
                self.names.len() < CREATED_IN_SECOND_MAX || *count < OF_PRINCIPAL_IN_SECOND_MIN;
            let is_admitted = has_room && self.names.insert(Box::from(&**name));
            *count += usize::from(is_admitted);
            is_admitted
        });
    }
}

/// Asks the controller to create the missing topics that a request names. The caller has checked the names, the
/// broker's settings and the sender's permissions.
pub(crate) fn create(call: &mut Call<'_>, mut missing: Vec<Str>) {
    // Only the broker can enforce this rule, because the controller gets an ordinary CreateTopics.
    missing.retain(|name| call.view.settings.topic_rules.allows_auto_creation(name));
    missing.truncate(CREATED_AT_ONCE_MAX);
    if call.view.settings.memory.limit().is_some() && !missing.is_empty() {
        let mut recent = call.node.clients.auto_creations.lock();
        recent.admit(&call.context.principal, &mut missing, call.now);
    }
    if missing.is_empty() {
        return;
    }
    // As in Kafka, this broker's `num.partitions` and `default.replication.factor` take precedence over the
    // controller's, if they are set.
    let (settings, unset) = (&call.view.settings, NewTopic::default());
    let has_partitions = call.node.server().given().contains_key("num.partitions");
    let usual = NewTopic {
        partitions: if has_partitions { settings.num_partitions } else { unset.partitions },
        replication_factor: settings.default_replication_factor.unwrap_or(unset.replication_factor),
        ..unset
    };
    let mut topics: Vec<_> = missing
        .into_iter()
        .map(|name| {
            // An internal topic needs its coordinator's settings, even if a client triggers its creation.
            let internal = internal_topic(&name, call.node.server(), &call.view.image);
            internal.unwrap_or_else(|| NewTopic { name: name.to_string(), ..usual.clone() })
        })
        .collect();
    topics.retain(|topic| call.charge_mutation(call.partitions_of(topic), Excess::Skip).is_ok());
    if !topics.is_empty() {
        call.command_and_forget(Command::CreateTopics(CreateTopics {
            topics,
            validate_only: false,
        }));
    }
}
