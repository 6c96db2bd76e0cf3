//! The task that speaks to the coordinator for a transactional producer.
//!
//! It carries out orders one after the other. So a caller may drop its future at any time, and a dropped transaction is
//! aborted before the next one begins.

use super::shared::Shared;
use crate::calls::Coordinator;
use crate::core::ProduceError;
use headwater_client::Client;
use headwater_client::core::admin::PartitionKey;
use headwater_client::core::{AdminError, GroupMember};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

/// Work for the task, and the way back for its outcome.
pub(super) type Order = (Work, oneshot::Sender<Result<(), ProduceError>>);

pub(super) enum Work {
    CommitOffsets(GroupMember, BTreeMap<PartitionKey, i64>),
    Commit,
    Abort,
}

/// The number of the transaction that takes records, or the reason why the producer has ended.
pub(super) type Progress = Result<u64, ProduceError>;

/// Runs until the producer is dropped or cannot go on.
pub(super) async fn serve(
    shared: Arc<Shared>,
    coordinator: Coordinator<Client>,
    mut orders: mpsc::UnboundedReceiver<Order>,
    progress: watch::Sender<Progress>,
) {
    let mut task = Task { shared, coordinator, has_offsets: false };
    for number in 1.. {
        let outcome = match task.begin().await {
            Ok(()) => {
                progress.send_modify(|progress| *progress = Ok(number));
                task.run_transaction(&mut orders).await
            }
            Err(cause) => Err(ProduceError::Fenced { cause }),
        };
        if let Err(error) = outcome {
            task.shared.with(|core, _| core.fail_transaction(error.clone()));
            return progress.send_modify(|progress| *progress = Err(error));
        }
    }
}

struct Task {
    shared: Arc<Shared>,
    coordinator: Coordinator<Client>,
    /// Whether a group's coordinator may have offsets of the open transaction.
    has_offsets: bool,
}

impl Task {
    async fn begin(&mut self) -> Result<(), AdminError> {
        let (identity, protocol) = self.coordinator.prepare().await?;
        self.shared.with(|core, _| core.begin_transaction(identity, protocol));
        self.has_offsets = false;
        Ok(())
    }

    /// Carries out the orders of one transaction. An error ends the producer.
    async fn run_transaction(
        &mut self,
        orders: &mut mpsc::UnboundedReceiver<Order>,
    ) -> Result<(), ProduceError> {
        loop {
            let (work, reply) =
                self.add_partitions_until(orders.recv()).await.ok_or(ProduceError::Closed)?;
            let outcome = match work {
                Work::CommitOffsets(member, offsets) => {
                    // The caller may have stopped waiting.
                    drop(reply.send(self.commit_offsets(&member, &offsets).await));
                    continue;
                }
                Work::Commit => self.commit().await,
                Work::Abort => self.abort().await,
            };
            drop(reply.send(outcome.clone()));
            return match outcome {
                Err(ProduceError::Abortable { .. }) => Ok(()),
                outcome => outcome,
            };
        }
    }

    /// Waits for `until`, and has the coordinator add the partitions of new batches meanwhile.
    async fn add_partitions_until<T>(&mut self, until: impl Future<Output = T>) -> T {
        let mut until = pin!(until);
        loop {
            tokio::select! {
                biased;
                outcome = &mut until => return outcome,
                () = self.shared.unadded.notified() => {}
            }
            let partitions = self.shared.with(|core, _| core.partitions_to_add());
            if partitions.is_empty() {
                continue;
            }
            match self.coordinator.add_partitions(&partitions).await {
                Ok(()) => {
                    self.shared.with(|core, now_ms| core.partitions_added(now_ms, partitions.len()))
                }
                Err(cause) => self.fail(cause),
            }
        }
    }

    async fn commit_offsets(
        &mut self,
        member: &GroupMember,
        offsets: &BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.check()?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.has_offsets = true;
        if let Err(cause) = self.coordinator.commit_offsets(member, offsets).await {
            self.fail(cause);
        }
        self.check()
    }

    async fn commit(&mut self) -> Result<(), ProduceError> {
        let shared = Arc::clone(&self.shared);
        let end = shared.with(|core, _| core.flush());
        self.add_partitions_until(shared.told(end)).await;
        let outcome = match self.check() {
            Ok(()) if self.has_begun() => self.coordinator.commit().await,
            outcome => outcome,
        };
        if let Err(ProduceError::Abortable { .. }) = outcome {
            self.abort().await?;
        }
        outcome
    }

    async fn abort(&mut self) -> Result<(), ProduceError> {
        self.shared.with(|core, _| core.fail_transaction(ProduceError::Aborted));
        // Brokers before Kafka 3.6 let a batch that comes behind the marker open a transaction that nobody ends.
        self.shared.quiet().await;
        if self.has_begun() {
            self.coordinator.abort().await.map_err(|cause| ProduceError::Fenced { cause })?;
        }
        Ok(())
    }

    /// Whether the coordinator may know of the transaction.
    fn has_begun(&self) -> bool {
        self.has_offsets || self.shared.look(|core| core.has_records_in_transaction())
    }

    fn check(&self) -> Result<(), ProduceError> {
        self.shared.with(|core, _| core.transaction_failure()).map_or(Ok(()), Err)
    }

    fn fail(&self, cause: AdminError) {
        let cause = Arc::new(ProduceError::Coordinator(cause));
        self.shared.with(|core, _| core.fail_transaction(ProduceError::Abortable { cause }));
    }
}
