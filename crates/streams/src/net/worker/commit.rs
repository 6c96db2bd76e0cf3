//! Commits the results, changelogs and offsets of all tasks of a worker, and purges what repartition topics no longer need.

use super::Worker;
use super::output::Output;
use super::slot::Slot;
use crate::net::StreamsError;
use crate::net::application::Application;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_client::{AdminClient, Client, EndOffset};
use headwater_consumer::internal::core::FetchOffsets;
use headwater_consumer::{ConsumerError, GroupMember};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};
use tokio::task::JoinSet;

/// A committed offset expires by its own age once the group is empty. So quiet tasks commit so often.
const RENEWAL_INTERVAL_MS: u64 = 600_000;

impl Worker {
    /// After an error nobody knows whether the commit has happened. The tasks learn it from the group when they start again.
    pub(super) async fn commit(&mut self, output: &mut Output) -> Result<(), StreamsError> {
        if !self.slots.values().any(Slot::needs_commit) {
            return Ok(());
        }
        let began_ms = self.client.now_ms();
        self.member()?;
        loop {
            let flush_ms = self.client.now_ms();
            let is_flushed = poll_fn(|cx| self.poll_flush(cx, output)).await?;
            self.note_work(flush_ms);
            if is_flushed {
                break;
            }
            output.drain().await?;
        }
        let (mut member, mut offsets) = (self.member()?, BTreeMap::new());
        for slot in self.slots.values_mut().filter(|slot| slot.needs_commit()) {
            let sent_time = slot.traffic.alignment.sent_time();
            let Some(running) = slot.running() else { continue };
            running.prepare_commit(sent_time);
            for source in &running.sources {
                offsets.extend(source.next.map(|next| (source.key(), next)));
                member.set_metadata(source.key(), source.metadata.encode());
            }
        }
        output.commit(&member, offsets).await?;
        for slot in self.slots.values_mut().filter(|slot| slot.needs_commit()) {
            slot.is_dirty = false;
            self.application
                .control
                .counts
                .lock()
                .add_counts(&std::mem::take(&mut slot.traffic.counts));
            for log in &mut slot.state.changelogs {
                if let Some(checkpoint) = output.take_checkpoint(log) {
                    log.reach(checkpoint);
                }
            }
            for source in slot.running().into_iter().flat_map(|running| &mut running.sources) {
                if std::mem::replace(&mut source.committed, source.next) != source.next {
                    (self.overruns, self.has_overrun) = (0, false);
                }
                if source.is_repartition {
                    self.purge
                        .before
                        .extend(source.next.map(|next| (source.key(), Some(EndOffset(next)))));
                }
            }
        }
        self.committed_ms = self.client.now_ms();
        let (mut report, took_ms) = (self.link.report.lock(), self.committed_ms - began_ms);
        report.commits += 1;
        (report.commit_ms, report.commit_ms_max) =
            (report.commit_ms + took_ms, report.commit_ms_max.max(took_ms));
        Ok(())
    }

    pub(super) fn renew_offsets_if_due(&mut self) {
        if self.client.now_ms() - self.renewed_ms >= RENEWAL_INTERVAL_MS {
            self.renewed_ms = self.client.now_ms();
            let running = self.slots.values_mut().filter_map(Slot::running);
            running.flat_map(|it| &mut it.sources).for_each(|source| source.committed = None);
        }
    }

    /// Whether an input has lost its position because it has another history. Retention leaves the committed offset as it
    /// is. A restore from a backup does not, and the state is then ahead of the cluster too.
    pub(super) async fn has_input_diverged(&mut self) -> Result<bool, StreamsError> {
        let Some(error) = self.lost_position.take() else { return Ok(false) };
        let (ConsumerError::OffsetOutOfRange { partition, .. }
        | ConsumerError::Truncated { partition, .. }) = error
        else {
            return Ok(true);
        };
        let own = self
            .slots
            .values_mut()
            .filter_map(Slot::running)
            .flat_map(|it| &it.sources)
            .find(|source| source.partition == partition)
            .and_then(|source| Some((source.key(), source.committed?)));
        let Some((key, committed)) = own else { return Ok(false) };
        let call = FetchOffsets { group: self.application.id.clone(), partitions: vec![key] };
        let found = self.client.run(call).await.into_values().next().transpose()?.flatten();
        Ok(found.is_none_or(|found| found.offset != committed))
    }

    /// Empties the caches and finishes the async calls. Gives false if the producer must make room first.
    fn poll_flush(
        &mut self,
        cx: &mut Context<'_>,
        output: &mut Output,
    ) -> Poll<Result<bool, StreamsError>> {
        let mut has_calls = false;
        for slot in self.slots.values_mut().filter(|slot| slot.needs_commit()) {
            let Some((running, mut host, _)) = slot.with_host(output, &mut self.global) else {
                continue;
            };
            // A flush can start calls, and their results can fill a cache again.
            running.task.flush(&mut host)?;
            while running.task.calls() > 0 {
                running.task.poll_calls(cx, &mut host)?;
                if running.task.calls() > 0 {
                    has_calls = true;
                    break;
                }
                running.task.flush(&mut host)?;
            }
            if output.is_blocked() {
                return Poll::Ready(Ok(false));
            }
        }
        if has_calls { Poll::Pending } else { Poll::Ready(Ok(true)) }
    }

    /// The member with its newest epoch, unless it has lost the tasks since the worker took them.
    fn member(&self) -> Result<GroupMember, StreamsError> {
        let now = self.link.assignment.lock();
        now.member
            .clone()
            .filter(|_| now.session == self.assignment.session)
            .ok_or_else(|| ConsumerError::Rebalanced.into())
    }
}

/// Committed offsets of repartition topics. Nobody needs the records before them.
#[derive(Default)]
pub(super) struct Purge {
    before: BTreeMap<PartitionKey, Option<EndOffset>>,
    last_ms: u64,
    under_way: JoinSet<()>,
}

impl Purge {
    pub fn start_if_due(&mut self, application: &Application, client: &Client) {
        if self.before.is_empty()
            || client.now_ms() - self.last_ms < application.settings.purge_interval_ms
        {
            return;
        }
        self.under_way.try_join_next();
        if self.under_way.is_empty() {
            self.last_ms = client.now_ms();
            // The broker answers only when all replicas have followed, and batches must not wait behind that.
            let admin = AdminClient::on(client.with_own_connections());
            let call = DeleteRecords { before: std::mem::take(&mut self.before), timeout_ms: 0 };
            self.under_way.spawn(async move {
                if let Some(error) =
                    admin.delete_records(call).await.into_values().find_map(Result::err)
                {
                    tracing::warn!(%error, "cannot purge a repartition topic");
                }
            });
        }
    }
}
