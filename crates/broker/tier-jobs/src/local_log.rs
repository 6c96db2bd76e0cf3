//! Gives a tiered storage uploader access to its partition's local log.

use super::{Tier, stopping};
use bytes::Bytes;
use headwater_metadata::image::Image;
use headwater_node::{Partition, TierLeadership};
use headwater_protocol::extension::tier::RESTORE_ORIGIN;
use headwater_tier::{
    Error, ErrorKind, LocalLog, LocalState, Manifest, ORIGIN_CONFIG, RETENTION_CONFIG,
    TOPIC_ID_CONFIG, UploadSource,
};
use headwater_types::{EndOffset, Now, Offset, TopicPartition};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// A partition's local log, as its uploader sees it. Each call looks the partition up again, so no reference to the
/// node is held between calls.
pub(super) struct NodeLog<'a> {
    pub tier: &'a Tier,
    pub key: TopicPartition,
    pub lead: &'a TierLeadership,
    /// The time of the step.
    pub now: Now,
    pub may_upload: bool,
}

impl NodeLog<'_> {
    /// A retention time, plus the jumps of the clock that do not count as age.
    fn extended_ms(&self, retention_ms: u64) -> u64 {
        let expiry_ms =
            self.tier.with_node(|shared| shared.node.clock().expiry_ms(self.now, retention_ms));
        retention_ms.saturating_add(self.now.wall_ms.abs_diff(expiry_ms.unwrap_or(0)))
    }

    fn with_partition<T>(
        &self,
        work: impl FnOnce(&Partition, &Image) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let done = self.tier.with_node(|shared| {
            let view = shared.node.view();
            let gone = || Error::new(ErrorKind::Fenced, "The partition has left this broker.");
            work(view.partitions.get(&self.key).ok_or_else(gone)?, &view.image)
        });
        done.unwrap_or_else(|| Err(stopping()))
    }
}

impl LocalLog for NodeLog<'_> {
    fn state(&self) -> Result<LocalState, Error> {
        self.with_partition(|partition, image| {
            let gone = || Error::new(ErrorKind::Fenced, "The topic was deleted.");
            let topic = image.topic(self.key.topic).ok_or_else(gone)?;
            let mut local = partition.tier_local_state(self.lead)?;
            local.is_copy_disabled |= !self.may_upload;
            local.partitions = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
            let configs = topic.configs.iter();
            local.configs =
                configs.map(|(name, text)| (name.to_string(), text.to_string())).collect();
            local.configs.insert(TOPIC_ID_CONFIG.to_owned(), topic.id.to_string());
            local.configs.insert(RETENTION_CONFIG.to_owned(), local.retention.to_config());
            local.retention.ms = local.retention.ms.map(|ms| self.extended_ms(ms));
            let is_trusted = self.tier.with_node(|shared| shared.node.clock().is_trusted());
            local.trusted_now_ms = (is_trusted == Some(true)).then_some(self.now.wall_ms);
            // The positions of sinks keep the first cluster's id through any number of restores.
            let origin =
                image.mirror_topic_by_id(topic.id).filter(|it| it.mirror == RESTORE_ORIGIN);
            local
                .configs
                .extend(origin.map(|it| (ORIGIN_CONFIG.to_owned(), it.source_cluster_id.clone())));
            let recorded = image.tier_partition(self.key);
            local.events.unclean_epoch = local.events.unclean_epoch.max(recorded.unclean_epoch);
            local.events.start = recorded.start;
            Ok(local)
        })
    }

    fn open(&self, from: Offset, end: EndOffset) -> Result<UploadSource, Error> {
        self.with_partition(|partition, _| partition.tier_open(self.lead, from, end))
    }

    fn batch_at(&self, offset: Offset) -> Result<Bytes, Error> {
        self.with_partition(|partition, _| partition.tier_batch_at(self.lead, offset))
    }

    fn start_moved(&self, manifest: Arc<Manifest>) {
        self.tier.publish_manifest(self.key, self.lead, &manifest, manifest.start);
    }
}

/// Runs an upload on a low-priority thread, so that producers get the CPU first. Calls to `log` stay on this thread,
/// because they take the partition's lock.
pub(super) fn with_low_priority<T: Send>(
    log: &dyn LocalLog,
    work: impl FnOnce(&dyn LocalLog) -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let (calls, called) = channel::<Call>();
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("headwater-upload".to_owned());
        let spawned = builder.spawn_scoped(scope, move || {
            lower_priority();
            work(&Relay(calls))
        });
        let thread = spawned.map_err(|error| {
            Error::new(ErrorKind::Local, format!("There is no thread for an upload: {error}."))
        })?;
        called.into_iter().for_each(|call| call(log));
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Lowers the calling thread's CPU priority. Does nothing except on Linux, which alone has per-thread priorities.
fn lower_priority() {
    // On a busy machine, a nice value of 10 gives this thread about a tenth of a normal thread's CPU time.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(10);
}

type Call = Box<dyn FnOnce(&dyn LocalLog) + Send>;

/// Forwards calls on a log to another thread.
struct Relay(Sender<Call>);

impl Relay {
    fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn LocalLog) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, receiver) = channel();
        drop(self.0.send(Box::new(move |log: &dyn LocalLog| drop(sender.send(call(log))))));
        receiver.recv().unwrap_or_else(|_| Err(stopping()))
    }
}

impl LocalLog for Relay {
    fn state(&self) -> Result<LocalState, Error> {
        self.call(|log| log.state())
    }

    fn open(&self, from: Offset, end: EndOffset) -> Result<UploadSource, Error> {
        self.call(move |log| log.open(from, end))
    }

    fn batch_at(&self, offset: Offset) -> Result<Bytes, Error> {
        self.call(move |log| log.batch_at(offset))
    }

    fn start_moved(&self, manifest: Arc<Manifest>) {
        drop(self.0.send(Box::new(move |log: &dyn LocalLog| log.start_moved(manifest))));
    }
}
