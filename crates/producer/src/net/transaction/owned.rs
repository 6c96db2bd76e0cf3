//! A transaction that owns its producer, for programs that keep it in a struct.

use super::{Transaction, TransactionalProducer, unless_away};
use crate::core::{ProduceError, Record};
use crate::net::coordination::{Work, abortable};
use crate::net::{Delivery, TrySendError};
use headwater_client::core::GroupMember;
use headwater_client::core::admin::PartitionKey;
use std::collections::BTreeMap;

/// A producer that is always in a transaction: each commit or abort begins the next one. If it is dropped, the open transaction
/// is aborted.
#[derive(Debug)]
pub struct OwnedTransaction {
    producer: TransactionalProducer,
    /// Whether all earlier transactions have ended, and this one takes records.
    has_turn: bool,
}

impl TransactionalProducer {
    /// Begins a transaction that owns the producer.
    pub fn begin_owned(mut self) -> OwnedTransaction {
        self.abort_open();
        OwnedTransaction { producer: self, has_turn: false }
    }
}

impl OwnedTransaction {
    /// Queues a record if that is possible without waiting.
    ///
    /// # Errors
    /// The record was not accepted.
    pub fn try_send(&mut self, record: Record<'_>) -> Result<Delivery, TrySendError> {
        if !self.has_turn {
            self.open()?;
            if self.producer.progress.borrow().clone()? <= self.producer.ended {
                return Err(TrySendError::NotNow);
            }
            self.has_turn = true;
        }
        self.producer.producer.try_send(record)
    }

    /// See [`Transaction::send`]. Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// As `Transaction::send`.
    pub async fn send(&mut self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.take_turn().await?;
        self.producer.producer.send(record).await
    }

    /// See [`Transaction::commit_offsets`]. If the future is dropped, the offsets may be added.
    ///
    /// # Errors
    /// As `Transaction::commit_offsets`.
    pub async fn commit_offsets(
        &mut self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.take_turn().await?;
        let order = self.producer.order(Work::CommitOffsets(member.clone(), offsets));
        self.producer.outcome_of(order).await
    }

    /// See [`Transaction::commit`]. If the future is dropped after its first poll, the commit goes on.
    ///
    /// # Errors
    /// As `Transaction::commit`. After [`ProduceError::CommitInDoubt`], create a new producer.
    pub async fn commit(&mut self) -> Result<(), ProduceError> {
        self.end()?.commit().await
    }

    /// See [`Transaction::abort`]. If the future is dropped after its first poll, the abort goes on.
    ///
    /// # Errors
    /// As `Transaction::abort`.
    pub async fn abort(&mut self) -> Result<(), ProduceError> {
        self.end()?.abort().await
    }

    /// The underlying producer.
    pub fn producer(&self) -> &TransactionalProducer {
        &self.producer
    }

    fn open(&mut self) -> Result<(), ProduceError> {
        self.producer.is_open = !self.producer.is_in_doubt();
        if self.producer.is_open { Ok(()) } else { self.producer.last_commit.clone() }
    }

    async fn take_turn(&mut self) -> Result<(), ProduceError> {
        if !self.has_turn {
            self.open()?;
            unless_away(self.producer.outage.clone(), self.producer.turn())
                .await
                .map_err(abortable)??;
            self.has_turn = true;
        }
        Ok(())
    }

    fn end(&mut self) -> Result<Transaction<'_>, ProduceError> {
        self.has_turn = false;
        self.open()?;
        Ok(Transaction { producer: &mut self.producer, turn: Ok(()).into() })
    }
}

impl Drop for OwnedTransaction {
    fn drop(&mut self) {
        self.producer.abort_open();
    }
}
