//! The rebalance listener.

use super::handle::ConsumerHandle;
use crate::core::{Rebalance, TopicPartition};
use parking_lot::Mutex;

/// Callbacks for assignment changes, each with a handle to the consumer. They run during a poll, so no record of these
/// partitions is being processed, except those with an [`Ack`](super::Ack).
///
/// Offsets that the listener commits, to the group or to another system, are stored before another member resumes.
/// Partitions are released only after [`RebalanceListener::revoked`] has returned and the commits that it started have
/// completed, so it need not await them.
/// The release also waits for open acks, and then repeats the listener's [`ConsumerHandle::commit`]. For callbacks that
/// must await, use [`Consumer::on_rebalance_async`](super::Consumer::on_rebalance_async).
///
/// This listener stores its offsets in a database, together with the results of processing:
///
/// ```no_run
/// use headwater_consumer::{ConsumerHandle, RebalanceListener, StartAt, TopicPartition};
/// # struct Database;
/// # impl Database {
/// #     fn offset_of(&self, _: &TopicPartition) -> Option<i64> { None }
/// #     fn flush(&self) {}
/// # }
///
/// struct Kept(Database);
///
/// impl RebalanceListener for Kept {
///     fn assigned(&mut self, consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
///         for partition in partitions {
///             if let Some(next) = self.0.offset_of(partition) {
///                 // An error says that the partition has gone again already.
///                 let _ = consumer.seek(partition, StartAt::Offset(next));
///             }
///         }
///     }
///
///     fn revoked(&mut self, _consumer: &ConsumerHandle, _partitions: &[TopicPartition]) {
///         self.0.flush();
///     }
/// }
/// ```
///
/// The callbacks block the polling task and delay the whole group's rebalance, so they must return quickly. They need
/// not wait for an offset commit. Waiting is possible only if another thread drives the commit.
pub trait RebalanceListener: Send + 'static {
    /// These partitions were assigned, and their records follow. Call [`ConsumerHandle::seek`] to choose where they
    /// start.
    fn assigned(&mut self, _consumer: &ConsumerHandle, _partitions: &[TopicPartition]) {}

    /// Called before these partitions are released. Without auto-commit, call `consumer.commit().in_background()` here.
    /// Otherwise the next owner reprocesses all records since the last offset commit.
    fn revoked(&mut self, _consumer: &ConsumerHandle, _partitions: &[TopicPartition]) {}

    /// These partitions were lost, perhaps some time ago: the member timed out, and others already read them. Commits
    /// now fail with [`ConsumerError::Rebalanced`](crate::ConsumerError::Rebalanced).
    fn lost(&mut self, consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
        self.revoked(consumer, partitions);
    }
}

/// The application's listener. The mutex is never locked; it only makes the consumer `Sync` even if the listener is
/// not.
pub(super) struct Listener(Mutex<Box<dyn RebalanceListener>>);

impl Listener {
    pub(super) fn new(listener: impl RebalanceListener) -> Self {
        Self(Mutex::new(Box::new(listener)))
    }

    pub(super) fn notify(&mut self, consumer: &ConsumerHandle, rebalance: &Rebalance) {
        let listener = self.0.get_mut();
        consumer.shared.run_callback(|| match rebalance {
            Rebalance::Assigned(partitions) => listener.assigned(consumer, partitions),
            Rebalance::Revoked(partitions) => listener.revoked(consumer, partitions),
            Rebalance::Lost(partitions) => listener.lost(consumer, partitions),
        });
    }
}
