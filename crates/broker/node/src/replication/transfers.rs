//! Drives the planned changes of leader of this broker's partitions, and batches their confirmations.
//!
//! A broker that stops needs no confirmations. It acknowledges only committed records from then on, and asks for its
//! controlled shutdown once its followers have the others.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::shell::Timer;
use headwater_metadata::command::AlterPartition;
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_types::{Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// The most confirmations in one command. One that ends a move takes three records.
const CONFIRMATIONS_MAX: usize = RECORDS_PER_COMMAND_MAX / 3;

#[derive(Default)]
pub(crate) struct Transfers {
    /// The partitions that are being transferred, or are paused.
    partitions: Mutex<BTreeMap<TopicPartition, Weak<Partition>>>,
    /// Whether a poll is scheduled, so that many fetches cause only one.
    is_scheduled: AtomicBool,
    /// Whether a poll has not got the right to send. A concurrent one that has it then polls again.
    is_waiting: AtomicBool,
    is_stopping: AtomicBool,
}

impl Transfers {
    /// Polls a partition soon, and from then on until it calls [`Transfers::forget`].
    pub fn watch(&self, partition: &Arc<Partition>, out: &mut Outbox) {
        self.partitions.lock().insert(partition.id(), Arc::downgrade(partition));
        self.poll_soon(out);
    }

    pub fn forget(&self, id: TopicPartition) {
        self.partitions.lock().remove(&id);
    }

    pub fn poll_soon(&self, out: &mut Outbox) {
        if !self.partitions.lock().is_empty() && !self.is_scheduled.swap(true, Ordering::AcqRel) {
            out.schedule(Timer::LeaderTransfers, None);
        }
    }

    /// Read it under the partition's lock, which orders it with [`Node::has_unreplicated_records`].
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }
}

impl Node {
    pub(crate) fn poll_transfers(&self, now: Now, out: &mut Outbox) {
        let super::ReplicationSubsystem { transfers, isr_checks, reachability, .. } =
            &self.replication;
        transfers.is_scheduled.store(false, Ordering::Release);
        let mut partitions = Vec::new();
        transfers.partitions.lock().retain(|_, one| {
            partitions.extend(one.upgrade());
            one.strong_count() > 0
        });
        if partitions.is_empty() {
            return;
        }
        let view = self.view();
        transfers.is_waiting.store(true, Ordering::SeqCst);
        let may_send = view.image.is_active(self.me()) && isr_checks.acquire(now.monotonic_ms);
        if may_send {
            transfers.is_waiting.store(false, Ordering::SeqCst);
        }
        let mut proposals = Vec::new();
        for partition in partitions {
            let may_propose = may_send && proposals.len() < CONFIRMATIONS_MAX;
            let is_reachable = |id| !reachability.is_unreachable(id);
            proposals.extend(partition.poll_transfer(is_reachable, may_propose, now, out));
        }
        if !proposals.is_empty() {
            let (broker, broker_epoch) = (self.me(), self.broker_epoch());
            out.alter_partition(AlterPartition { broker, broker_epoch, partitions: proposals });
        } else if may_send {
            isr_checks.release();
            if transfers.is_waiting.load(Ordering::SeqCst) {
                transfers.poll_soon(out);
            }
        }
    }

    /// The longest that a stopping broker waits for its followers, in ms.
    pub const DRAIN_MAX_MS: u64 = 5_000;

    /// Stops acknowledging records before their commit, because the broker is about to stop.
    pub fn begin_drain(&self, now: Now, out: &mut Outbox) {
        self.replication.transfers.is_stopping.store(true, Ordering::Relaxed);
        self.view().partitions.values().for_each(|one| one.pause_for_shutdown(now, out));
    }

    /// Whether a change of leader could still lose an acknowledged record.
    pub fn has_unreplicated_records(&self) -> bool {
        let view = self.view();
        view.partitions.values().any(|one| one.has_unreplicated_records(&view.image))
    }
}
