//! What transactions will look like. **There are none yet**: [`TransactionalProducer::new`] always
//! fails, and since there is no other way to such a producer, nothing behind it can be reached. The
//! types stand here so that programs can be written, and the design be judged, before they arrive.
//!
//! A transaction is a value. Records are sent and offsets committed through it, and `commit` or
//! `abort` uses it up: sending outside of a transaction, or into one that has ended, cannot be
//! written down.

use super::Delivery;
use crate::core::{ProduceError, ProducerConfig, Record};
use headwater_client::core::ConfigError;
use headwater_client::core::admin::PartitionKey;
use std::collections::BTreeMap;
use std::convert::Infallible;

/// A producer whose records become visible together or not at all. **Not there yet**, see
/// [`TransactionalProducer::new`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_producer::{ProducerConfig, Record, TransactionalProducer};
///
/// let config = ProducerConfig::new("localhost:9092");
/// let mut producer = TransactionalProducer::new(config, "billing-1").await?;
/// let transaction = producer.begin();
/// drop(transaction.send(Record::to("bills").value("a bill")).await?);
/// drop(transaction.send(Record::to("ledger").value("an entry")).await?);
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[doc(hidden)]
pub struct TransactionalProducer {
    never: Infallible,
}

impl TransactionalProducer {
    /// Will start a producer, and end what an earlier one with the same `transactional.id` has left
    /// open; that one can do nothing more.
    ///
    /// # Errors
    /// For now always [`ConfigError::NotSupported`].
    pub async fn new(
        _config: ProducerConfig,
        _transactional_id: &str,
    ) -> Result<Self, ConfigError> {
        Err(ConfigError::not_supported("transactional.id", "there are no transactions"))
    }

    /// Will begin a transaction. There is one at a time, and the compiler sees to it.
    pub fn begin(&mut self) -> Transaction<'_> {
        match self.never {}
    }
}

/// A transaction that is open. Dropped, it will be aborted.
#[derive(Debug)]
#[must_use = "a transaction that is not committed is aborted"]
#[doc(hidden)]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
}

impl Transaction<'_> {
    /// Will hand a record over, as [`Producer::send`](super::Producer::send). Its acknowledgement
    /// need not be awaited: [`Transaction::commit`] does.
    ///
    /// # Errors
    /// Why the record was not taken.
    pub async fn send(&self, _record: Record<'_>) -> Result<Delivery, ProduceError> {
        match self.producer.never {}
    }

    /// Will commit what a consumer has read together with what was made of it: for each partition
    /// the offset of the next record to read. A member that the group has given up is refused.
    ///
    /// # Errors
    /// Why the group did not take them.
    pub async fn commit_offsets(
        &self,
        _member: &GroupMember,
        _offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        match self.producer.never {}
    }

    /// Will make everything visible. It tries until the coordinator has decided, so that the outcome
    /// is known.
    ///
    /// # Errors
    /// Nothing is visible. An error whose disposition is
    /// [`Abortable`](headwater_client::core::Disposition::Abortable) leaves the producer usable: do
    /// the same in a new transaction.
    pub async fn commit(self) -> Result<(), ProduceError> {
        match self.producer.never {}
    }

    /// Will take everything back.
    ///
    /// # Errors
    /// The coordinator could not be told; it aborts by itself when the transaction's time is up.
    pub async fn abort(self) -> Result<(), ProduceError> {
        match self.producer.never {}
    }
}

/// Who reads in a group, for [`Transaction::commit_offsets`]. A consumer will say it of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct GroupMember {
    /// `group.id`
    pub group: String,
    /// The name that the coordinator knows the member by.
    pub member_id: String,
    /// The member's epoch, or its group's generation.
    pub epoch: i32,
    /// `group.instance.id`
    pub instance_id: Option<String>,
}
