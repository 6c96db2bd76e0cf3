//! Keeps an on-disk list of the topics that may lose committed records if this broker crashes.
//!
//! After a crash the controller must not elect this broker's replicas of those topics. The `durability` setting at
//! restart does not identify them, because it may have been raised just before the crash, or in the settings file
//! afterwards. So:
//!
//! 1. A replica with `durability=replicated` behaves as with `durability=fsync` until its topic is on the list in every
//!    log directory.
//! 2. After the durability is raised, the topic stays listed until the earlier records are synced.
//! 3. After a crash, the broker reports the listed topics to the controller.
//!
//! The only replica of a partition needs no entry, because it is elected in any case.

use crate::outbox::{Outbox, Pool};
use crate::storage::log_dir::BrokerLogDir;
use headwater_types::TopicId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maintains each log directory's on-disk list of the topics whose records may be committed before they are fsynced.
pub(crate) struct UnsyncedTopics(Arc<Mutex<Lists>>);

struct Lists {
    /// The topics that are certain to be on every working log directory's list, even if rewriting a list fails.
    listed: BTreeSet<TopicId>,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Every log directory's on-disk list has exactly the topics in `listed`.
    Equal,
    /// A log directory's on-disk list may have topics that are not in `listed`.
    Unequal,
    /// A task is writing the on-disk lists of unsynced topics.
    Writing,
}

impl UnsyncedTopics {
    pub fn new(log_dirs: &[Arc<BrokerLogDir>]) -> Self {
        let mut lists = log_dirs.iter().map(|log_dir| log_dir.storage().unsynced_at_open());
        let common = lists.next().flatten().filter(|first| lists.all(|list| list == Some(first)));
        Self(Arc::new(Mutex::new(Lists {
            listed: common.cloned().unwrap_or_default(),
            phase: if common.is_some() { Phase::Equal } else { Phase::Unequal },
        })))
    }

    /// Updates the on-disk lists of topics that commit without an fsync. `wanted` gets the currently listed topics, and
    /// returns those that must be listed, or `None` to change nothing.
    pub fn update(
        &self,
        log_dirs: &[Arc<BrokerLogDir>],
        out: &mut Outbox,
        wanted: impl FnOnce(&BTreeSet<TopicId>, &mut Outbox) -> Option<BTreeSet<TopicId>>,
    ) {
        let lists = &mut *self.0.lock();
        let Some(wanted) = wanted(&lists.listed, out) else { return };
        if lists.phase == Phase::Writing || lists.phase == Phase::Equal && lists.listed == wanted {
            return;
        }
        lists.listed.retain(|topic| wanted.contains(topic));
        lists.phase = Phase::Writing;
        let (lists, log_dirs) = (Arc::clone(&self.0), log_dirs.to_vec());
        let task = Box::new(move |_: &mut Outbox| {
            let mut working = log_dirs.iter().filter(|log_dir| !log_dir.has_failed());
            match working.all(|log_dir| write(log_dir, &wanted)) {
                true => *lists.lock() = Lists { listed: wanted, phase: Phase::Equal },
                false => lists.lock().phase = Phase::Unequal,
            }
        });
        out.run_task(Pool::Background, task);
    }
}

/// Writes a log directory's list of topics that commit without an fsync, and returns whether that succeeded. If the
/// disk is full, the next tick retries.
fn write(log_dir: &BrokerLogDir, topics: &BTreeSet<TopicId>) -> bool {
    let Err(error) = log_dir.storage().list_unsynced(topics) else { return true };
    if !error.is_retriable_full() {
        log_dir.mark_failed(&error);
    }
    false
}
