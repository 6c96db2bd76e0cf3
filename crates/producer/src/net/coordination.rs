//! The background task that sends a transactional producer's requests to its coordinator.
//!
//! It runs commands one at a time. So a caller may drop its future at any time, and a dropped transaction is aborted
//! before the next one begins.
//!
//! While the coordinator is unavailable, the task retries a commit, an abort or an epoch bump until the producer is
//! dropped. After each `delivery.timeout.ms` it reports an [`Outage`], which makes callers stop waiting.

use super::shared::Shared;
use crate::calls::Coordinator;
use crate::core::ProduceError;
use headwater_client::admin::PartitionKey;
use headwater_client::{AdminError, CallError, Client, GroupMember};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

/// A command for the task that talks to the transaction coordinator, and the channel for the command's result.
pub(super) type QueuedCommand = (Command, oneshot::Sender<Result<(), ProduceError>>);

pub(super) enum Command {
    CommitOffsets(GroupMember, BTreeMap<PartitionKey, i64>),
    Commit,
    Abort,
}

/// The serial number of the open transaction, counted from 1, or the fatal error that stopped the producer.
pub(super) type Progress = Result<u64, ProduceError>;

/// The latest timeout error of the request that the task is retrying.
pub(super) type Outage = Option<AdminError>;

/// The error for a transaction whose coordinator rejected a request or did not respond.
pub(super) fn abortable(cause: AdminError) -> ProduceError {
    ProduceError::Abortable { cause: Arc::new(ProduceError::Coordinator(cause)) }
}

/// The task that sends a producer's requests to the coordinators. It runs until the producer is dropped or hits a fatal
/// error.
pub(super) async fn serve(
    shared: Arc<Shared>,
    coordinator: Coordinator<Client>,
    mut commands: mpsc::UnboundedReceiver<QueuedCommand>,
    progress: watch::Sender<Progress>,
    outage: watch::Sender<Outage>,
) {
    let mut task = Task { shared, coordinator, outage, has_offsets: false, timed_out_abort: None };
    for number in 1.. {
        let outcome = match task.begin().await {
            Ok(()) => {
                progress.send_modify(|progress| *progress = Ok(number));
                task.run_transaction(&mut commands).await
            }
            Err(cause) => Err(ProduceError::Fenced { cause }),
        };
        if let Err(error) = outcome {
            task.shared.with(|core, _| core.fail_transaction(error.clone()));
            task.end_outage();
            return progress.send_modify(|progress| *progress = Err(error));
        }
    }
}

struct Task {
    shared: Arc<Shared>,
    coordinator: Coordinator<Client>,
    /// Whether the open transaction may have sent offsets to a group coordinator.
    has_offsets: bool,
    /// The error of an abort that timed out. The task retries that abort before the next transaction.
    timed_out_abort: Option<AdminError>,
    outage: watch::Sender<Outage>,
}

impl Task {
    async fn begin(&mut self) -> Result<(), AdminError> {
        while let Some(cause) = self.timed_out_abort.take() {
            if !self.report_if_timeout(&cause) {
                return Err(cause);
            }
            self.timed_out_abort = self.coordinator.abort().await.err();
        }
        let (identity, protocol) = loop {
            match self.coordinator.prepare().await {
                Err(cause) if self.report_if_timeout(&cause) => {}
                outcome => break outcome?,
            }
        };
        self.shared.with(|core, _| core.begin_transaction(identity, protocol));
        self.has_offsets = false;
        self.end_outage();
        Ok(())
    }

    /// If `cause` is a timeout, notifies waiting callers that the coordinator is unavailable. Returns `true` if the
    /// request should be retried.
    fn report_if_timeout(&self, cause: &AdminError) -> bool {
        is_timeout(cause) && self.outage.send(Some(cause.clone())).is_ok()
    }

    fn end_outage(&self) {
        self.outage.send_if_modified(|outage| outage.take().is_some());
    }

    /// Runs the commands of one transaction. A returned error is fatal for the producer.
    async fn run_transaction(
        &mut self,
        commands: &mut mpsc::UnboundedReceiver<QueuedCommand>,
    ) -> Result<(), ProduceError> {
        loop {
            let (work, reply) =
                self.add_partitions_until(commands.recv()).await.ok_or(ProduceError::Closed)?;
            let outcome = match work {
                Command::CommitOffsets(member, offsets) => {
                    // Ignore a failure to reply, because the caller may have stopped waiting.
                    drop(reply.send(self.commit_offsets(&member, &offsets).await));
                    continue;
                }
                Command::Commit => self.commit().await,
                Command::Abort => self.abort().await,
            };
            self.end_outage();
            drop(reply.send(outcome.clone()));
            return match outcome {
                Err(ProduceError::Abortable { .. }) => Ok(()),
                outcome => outcome,
            };
        }
    }

    /// Waits for `until`. Meanwhile, asks the coordinator to add the partitions of new batches to the transaction.
    async fn add_partitions_until<T>(&mut self, until: impl Future<Output = T>) -> T {
        let mut until = pin!(until);
        loop {
            tokio::select! {
                biased;
                outcome = &mut until => return outcome,
                () = self.shared.partitions_pending.notified() => {}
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
        self.add_partitions_until(shared.wait_for_outcomes(end)).await;
        let outcome = match self.check() {
            Ok(()) if self.has_begun() => loop {
                match self.coordinator.commit().await {
                    Err(ProduceError::CommitInDoubt { cause })
                        if self.report_if_timeout(&cause) => {}
                    outcome => break outcome,
                }
            },
            outcome => outcome,
        };
        if let Err(ProduceError::Abortable { .. }) = outcome
            && let Err(ended @ ProduceError::Fenced { .. }) = self.abort().await
        {
            return Err(ended);
        }
        outcome
    }

    async fn abort(&mut self) -> Result<(), ProduceError> {
        self.shared.with(|core, _| core.fail_transaction(ProduceError::Aborted));
        // Wait for the batches in flight. Before Kafka 3.6, a batch that arrives after the abort marker opens a hanging
        // transaction.
        self.shared.wait_until_idle().await;
        if !self.has_begun() {
            return Ok(());
        }
        match self.coordinator.abort().await {
            Err(cause) if is_timeout(&cause) => {
                self.timed_out_abort = Some(cause.clone());
                Err(abortable(cause))
            }
            outcome => outcome.map_err(|cause| ProduceError::Fenced { cause }),
        }
    }

    /// Whether the transaction has any records or offsets, so that the coordinator may already consider it ongoing.
    fn has_begun(&self) -> bool {
        self.has_offsets || self.shared.read_core(|core| core.has_records_in_transaction())
    }

    fn check(&self) -> Result<(), ProduceError> {
        self.shared.with(|core, _| core.transaction_failure()).map_or(Ok(()), Err)
    }

    fn fail(&self, cause: AdminError) {
        self.shared.with(|core, _| core.fail_transaction(abortable(cause)));
    }
}

fn is_timeout(cause: &AdminError) -> bool {
    matches!(cause, AdminError::Call(CallError::TimedOut { .. }))
}
