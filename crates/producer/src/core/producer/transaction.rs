//! Tracks the open transaction: the partitions that it writes to, and the first error that failed it.
//!
//! [`Coordinator`](crate::calls::Coordinator) sends the transaction's requests to the coordinators.

use super::super::topics::PartitionSlot;
use super::super::{ProduceError, TransactionalConfig};
use super::{Action, Producer, ProducerIdAndEpoch, index_of};
use headwater_client::admin::PartitionKey;
use headwater_protocol::wire::Str;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The version of the transaction protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionProtocol {
    /// V1: the producer adds partitions with AddPartitionsToTxn, and keeps its epoch across commits.
    First,
    /// V2: a Produce request adds its partitions implicitly, and each transaction has its own epoch (KIP-890).
    Second,
}

/// The open transaction.
#[derive(Debug)]
pub(super) struct Transaction {
    pub id: Str,
    pub protocol: TransactionProtocol,
    /// Once the transaction has failed, the error with which further records are rejected.
    pub failure: Option<ProduceError>,
    /// The partitions that have records in this transaction.
    partitions: BTreeSet<PartitionSlot>,
    /// The partitions that the coordinator has yet to add, oldest first.
    pending_partitions: Vec<PartitionSlot>,
}

impl Transaction {
    /// Adds a partition to the transaction when a batch is opened for it. Returns whether this queued the partition for
    /// AddPartitionsToTxn.
    pub fn add_partition(&mut self, slot: PartitionSlot) -> bool {
        let is_unadded =
            self.partitions.insert(slot) && self.protocol == TransactionProtocol::First;
        self.pending_partitions.extend(is_unadded.then_some(slot));
        is_unadded
    }
}

impl<T: Clone> Producer<T> {
    /// A producer whose records belong to transactions. It sends nothing before [`Producer::begin_transaction`].
    pub fn transactional(config: TransactionalConfig, seed: u64) -> Self {
        let mut producer = Self::new(config.producer, seed);
        producer.settings.transactional = true;
        producer.transaction = Some(Transaction {
            id: Str::from(config.transactional_id),
            protocol: TransactionProtocol::First,
            failure: None,
            partitions: BTreeSet::new(),
            pending_partitions: Vec::new(),
        });
        producer
    }

    /// Begins the next transaction. The previous one must have ended, and [`Producer::is_quiet`] must be true.
    pub fn begin_transaction(
        &mut self,
        identity: ProducerIdAndEpoch,
        protocol: TransactionProtocol,
    ) {
        assert!(self.is_quiet(), "a batch of the last transaction would go with the next");
        let Some(transaction) = &mut self.transaction else { return };
        for slot in transaction.pending_partitions.drain(..) {
            if let Some(partition) = self.topics.partition_mut(slot) {
                partition.awaits_coordinator = false;
            }
        }
        transaction.partitions.clear();
        (transaction.protocol, transaction.failure) = (protocol, None);
        self.identity = Some(identity);
    }

    /// Whether the transaction contains any record.
    pub fn has_records_in_transaction(&self) -> bool {
        self.transaction.as_ref().is_some_and(|open| !open.partitions.is_empty())
    }

    /// Whether any partitions must still be added to the transaction. Their batches are held until
    /// [`Producer::partitions_added`].
    pub fn has_partitions_to_add(&self) -> bool {
        self.transaction
            .as_ref()
            .is_some_and(|open| open.failure.is_none() && !open.pending_partitions.is_empty())
    }

    /// The partitions that the coordinator has yet to add, oldest first.
    pub fn partitions_to_add(&mut self) -> Vec<PartitionKey> {
        let open = self.transaction.iter().filter(|open| open.failure.is_none());
        let key = |slot: &PartitionSlot| {
            Some(PartitionKey::new(&*self.topics.get_mut(slot.topic)?.name, index_of(*slot)))
        };
        open.flat_map(|open| &open.pending_partitions).filter_map(key).collect()
    }

    /// Reports that the coordinator has added the first `count` of [`Producer::partitions_to_add`] to the transaction,
    /// so that their batches can be sent.
    pub fn partitions_added(&mut self, now_ms: u64, count: usize) {
        let Some(open) = &mut self.transaction else { return };
        for slot in open
            .pending_partitions
            .drain(..count.min(open.pending_partitions.len()))
            .collect::<Vec<_>>()
        {
            if let Some(partition) = self.topics.partition_mut(slot) {
                partition.awaits_coordinator = false;
            }
            self.check_partition(now_ms, slot);
        }
    }

    /// Fails the transaction's pending records, and rejects further ones. The first error is kept.
    pub fn fail_transaction(&mut self, error: ProduceError) {
        if let Some(transaction) = &mut self.transaction {
            let error = transaction.failure.get_or_insert(error).clone();
            self.fail_all(&error);
        }
    }

    /// The error that prevents the transaction from committing, if any.
    pub fn transaction_failure(&mut self) -> Option<ProduceError> {
        self.check_failed_batches();
        self.transaction.as_ref()?.failure.clone()
    }

    /// Whether no batch is queued and no Produce request is in flight.
    pub fn is_quiet(&self) -> bool {
        self.incomplete.is_empty() && self.queues.values().all(|queue| queue.requests == 0)
    }

    /// Fails the transaction if one of its batches has failed.
    pub(super) fn check_failed_batches(&mut self) {
        if self.transaction.as_ref().is_none_or(|open| open.failure.is_some()) {
            return;
        }
        let failed = self.actions.iter().find_map(|action| match action {
            Action::Settle { outcome: Err(error), .. } => Some(error.clone()),
            _ => None,
        });
        if let Some(cause) = failed {
            self.fail_transaction(ProduceError::Abortable { cause: Arc::new(cause) });
        }
    }
}
