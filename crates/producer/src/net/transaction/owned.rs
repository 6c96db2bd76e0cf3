//! A transaction that owns its producer, for programs that keep it in a struct.

use super::{Transaction, TransactionalProducer, unless_outage};
use crate::core::{ProduceError, Record};
use crate::net::coordination::{Command, abortable};
use crate::net::{Delivery, TrySendError};
use headwater_client::GroupMember;
use headwater_client::admin::PartitionKey;
use std::collections::BTreeMap;

/// A producer that is always in a transaction: each commit or abort begins the next one. If it is dropped, the open transaction
/// is aborted.
#[derive(Debug)]
pub struct OwnedTransaction {
    producer: TransactionalProducer,
    /// Whether all earlier transactions have ended, so that the current transaction accepts records.
    is_ready: bool,
}

impl TransactionalProducer {
    /// Begins a transaction, and moves the producer into the returned value. Aborts any transaction that is still open.
    pub fn begin_owned(mut self) -> OwnedTransaction {
        self.abort_open();
        OwnedTransaction { producer: self, is_ready: false }
    }
}

impl OwnedTransaction {
    /// Queues a record if that is possible without waiting.
    ///
    /// # Errors
    /// The record was not accepted.
    pub fn try_send(&mut self, record: Record<'_>) -> Result<Delivery, TrySendError> {
        if !self.is_ready {
            self.open()?;
            if self.producer.progress.borrow().clone()? <= self.producer.ended {
                return Err(TrySendError::NotNow);
            }
            self.is_ready = true;
        }
        self.producer.producer.try_send(record)
    }

    /// See [`Transaction::send`]. Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// As `Transaction::send`.
    pub async fn send(&mut self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.wait_for_previous().await?;
        self.producer.producer.send(record).await
    }

    /// See [`Transaction::commit_offsets`]. If the future is dropped, the offsets may still be added to the
    /// transaction.
    ///
    /// # Errors
    /// As `Transaction::commit_offsets`.
    pub async fn commit_offsets(
        &mut self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.wait_for_previous().await?;
        let order = self.producer.send_command(Command::CommitOffsets(member.clone(), offsets));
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
    /// Returns the same errors as `Transaction::abort`.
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

    async fn wait_for_previous(&mut self) -> Result<(), ProduceError> {
        if !self.is_ready {
            self.open()?;
            unless_outage(self.producer.outage.clone(), self.producer.wait_for_previous())
                .await
                .map_err(abortable)??;
            self.is_ready = true;
        }
        Ok(())
    }

    fn end(&mut self) -> Result<Transaction<'_>, ProduceError> {
        self.is_ready = false;
        self.open()?;
        Ok(Transaction { producer: &mut self.producer, previous_ended: Ok(()).into() })
    }
}

impl Drop for OwnedTransaction {
    fn drop(&mut self) {
        self.producer.abort_open();
    }
}
