//! Saves the cluster's topics, schemas and committed offsets in the store, so that a restore brings them back.
//!
//! The active broker with the lowest id does it, as an ordinary client of its own cluster. It holds one page in memory,
//! and calls the store only if something has changed. The format is in `headwater-tier`.

mod offsets;
pub(crate) mod requests;
mod schemas;
mod writer;

use crate::Tier;
use crate::pool::Pool;
use headwater_client::AdminClient;
use headwater_metadata::image::Image;
use headwater_tier::{Entry, SavedTopic};
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{BrokerId, Uuid};
use parking_lot::Mutex;
use schemas::Registries;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use writer::Writer;

/// The least pause between two passes. Some stores allow only one write a second to an object.
const PAUSE_MS: u64 = 1_000;

/// The pause after a pass is at least so many times as long as the pass, unless that exceeds the interval.
const PAUSE_FACTOR: u64 = 4;

/// The longest pause after a failed pass.
const RETRY_MS_MAX: u64 = 5_000;

/// Failures count as a problem once they have lasted for so many intervals, because each election causes some.
const PROBLEM_INTERVALS: u64 = 2;

/// A message for the operator.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The state that the rest of the broker sees.
#[derive(Default)]
pub(crate) struct Backups {
    pool: Pool,
    /// The monotonic time since which all passes have failed, and the last reason.
    failure: Mutex<Option<(u64, String)>>,
}

/// The broker's task, while it is the one that saves.
struct Saver {
    admin: AdminClient,
    writer: Writer,
    registries: Registries,
    /// The time of the next pass over topics and offsets.
    due_ms: u64,
}

impl Tier {
    /// Whether this broker has a store, and may have to save backups.
    pub fn has_store(&self) -> bool {
        self.store().is_ok()
    }

    /// Saves backups until the broker stops. `connect` creates a client of this cluster.
    pub async fn save_backups(self: Arc<Self>, connect: impl Fn() -> Result<AdminClient, String>) {
        let mut saver = None;
        while let Some(turn) = self.with_node(|shared| {
            let (image, me) = (Arc::clone(&shared.node.view().image), shared.node.me());
            let active = image.brokers().map(|broker| broker.id).filter(|id| image.is_active(*id));
            let saves = active.min() == Some(me)
                && shared.node.own_registration(&image).is_some()
                && image.tier_topics().next().is_some();
            let id = image.tier_store().map(|it| it.id).filter(|_| saves)?;
            Some((image, me, id))
        }) {
            let (began_ms, interval_ms) = (self.now_ms(), self.backup_interval_ms());
            let outcome = match turn {
                Some((image, me, id)) => self.pass(&mut saver, &connect, &image, me, id).await,
                None => {
                    saver = None;
                    Ok(())
                }
            };
            let pause_ms = match &outcome {
                Ok(()) => self.now_ms().saturating_sub(began_ms).saturating_mul(PAUSE_FACTOR),
                Err(_) => RETRY_MS_MAX,
            };
            self.record_backup(outcome);
            sleep(Duration::from_millis(pause_ms.clamp(PAUSE_MS, interval_ms))).await;
        }
    }

    async fn pass(
        self: &Arc<Self>,
        saver: &mut Option<Saver>,
        connect: &impl Fn() -> Result<AdminClient, String>,
        image: &Image,
        me: BrokerId,
        id: Uuid,
    ) -> Result<(), Failure> {
        let mut current = match saver.take().filter(|it| it.writer.id == id) {
            Some(current) => current,
            None => {
                let writer = Writer::load(Arc::clone(self), id).await?;
                Saver { admin: connect()?, writer, registries: Registries::default(), due_ms: 0 }
            }
        };
        let Saver { admin, writer, registries, due_ms } = &mut current;
        let (now_ms, interval_ms) = (self.now_ms(), self.backup_interval_ms());
        let is_due = now_ms >= *due_ms;
        // One part that fails must not hold up the others.
        let mut outcome = registries.save(admin, image, writer).await;
        if is_due {
            let topics = save_topics(image, writer).await;
            let offsets = offsets::save(admin, image, me, writer).await;
            if topics.is_ok() && offsets.is_ok() {
                *due_ms = now_ms.saturating_add(interval_ms);
            }
            outcome = outcome.and(topics).and(offsets);
        }
        // After a failed write the next pass reads the index again.
        writer.commit(interval_ms).await?;
        *saver = Some(current);
        outcome
    }

    fn backup_interval_ms(&self) -> u64 {
        self.settings().remote_task_interval_ms.max(PAUSE_MS)
    }

    fn record_backup(&self, outcome: Result<(), Failure>) {
        let (now_ms, had_problem) = (self.now_ms(), self.backup_problem().is_some());
        let mut failure = self.backups.failure.lock();
        let since_ms = failure.as_ref().map_or(now_ms, |it| it.0);
        *failure = outcome.err().map(|error| (since_ms, error.to_string()));
        drop(failure);
        match self.backup_problem() {
            Some(problem) if self.should_log("failed backups in tiered storage") => {
                tracing::warn!(problem, "a restore from the store would lack recent changes");
            }
            None if had_problem => tracing::info!("the backup in tiered storage works again"),
            _ => {}
        }
    }

    /// For how long this broker has failed to save the backup.
    pub(crate) fn backup_failing_ms(&self) -> u64 {
        let since_ms = self.backups.failure.lock().as_ref().map(|it| it.0);
        since_ms.map_or(0, |since_ms| self.now_ms().saturating_sub(since_ms))
    }

    /// The reason why the backup is outdated.
    pub(crate) fn backup_problem(&self) -> Option<String> {
        let patience_ms = self.backup_interval_ms().saturating_mul(PROBLEM_INTERVALS);
        let is_lasting = self.backup_failing_ms() >= patience_ms;
        let (_, reason) = self.backups.failure.lock().clone().filter(|_| is_lasting)?;
        Some(format!("topics, schemas or offsets are not saved in the store: {reason}"))
    }
}

async fn save_topics(image: &Image, writer: &mut Writer) -> Result<(), Failure> {
    let mut section = writer.begin();
    for topic in image.topics().filter(|it| !INTERNAL_TOPICS.contains(&&*it.name)) {
        let replicas = topic.partitions().next().map_or(1, |(_, first)| first.replicas.len());
        let configs =
            topic.configs.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        let saved = SavedTopic {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            partitions: i32::try_from(topic.partition_count())?,
            replication_factor: i16::try_from(replicas)?,
            configs: configs.collect(),
        };
        writer.add(&mut section, &Entry::Topic(saved)).await?;
    }
    writer.finish(section, |index| &mut index.topics).await
}
