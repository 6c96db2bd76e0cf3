//! Metrics and operator warnings for share partitions.

use crate::node::Node;
use headwater_protocol::extension::share::ShareProgress;
use headwater_share::{Counts, ShareKey};
use headwater_types::Now;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of queued warnings. The shell takes them each second.
const NOTICES_MAX: usize = 1_000;
/// The minimum time between two warnings that the share partition limit is reached, in ms.
const LIMIT_NOTICE_EVERY_MS: u64 = 60_000;

/// A warning about a share partition, which the broker logs for operators.
#[derive(Clone, Debug)]
pub struct ShareNotice {
    /// The group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The kind of problem.
    pub message: &'static str,
    /// Details of the problem: the affected offsets, or its cause.
    pub detail: String,
}

impl ShareNotice {
    pub(super) fn new(
        key: &ShareKey,
        topic: &Arc<str>,
        message: &'static str,
        detail: String,
    ) -> Self {
        let (group, topic) = (Arc::clone(&key.group), Arc::clone(topic));
        Self { group, topic, partition: key.partition.partition.0, message, detail }
    }
}

/// The metrics of share groups on the partitions that this broker leads.
#[derive(Debug, Default)]
pub struct ShareMetrics {
    /// The open sessions.
    pub sessions: usize,
    /// The total number of partitions in the open sessions.
    pub session_partitions: usize,
    /// Sessions that were lost with their connection.
    pub evictions: u64,
    /// The number of share partition loads since startup.
    pub loads: u64,
    /// The longest time to load a share partition, in ms.
    pub load_ms_max: u64,
    /// The record counts of all groups since startup.
    pub counts: Counts,
    /// The record counts by group and topic. Only pairs with a loaded share partition are listed.
    pub by_topic: BTreeMap<(Arc<str>, Arc<str>), Counts>,
    /// The loaded share partitions, each with its topic's name.
    pub partitions: Vec<(ShareKey, Arc<str>, ShareProgress)>,
}

/// The broker's totals, and the notices that are not logged yet.
#[derive(Default)]
pub(super) struct ShareStats {
    pub counts: Counts,
    loads: u64,
    load_ms_max: u64,
    notices: Vec<ShareNotice>,
    omitted: u64,
    next_limit_notice_ms: u64,
}

impl ShareStats {
    pub fn record(&mut self, notice: ShareNotice) {
        if self.notices.len() < NOTICES_MAX {
            self.notices.push(notice);
        } else {
            self.omitted += 1;
        }
    }

    pub fn record_load(&mut self, took_ms: u64) {
        self.loads += 1;
        self.load_ms_max = self.load_ms_max.max(took_ms);
    }

    pub fn record_limit(&mut self, key: &ShareKey, topic: &Arc<str>, limit: usize, now: Now) {
        if self.next_limit_notice_ms <= now.monotonic_ms {
            self.next_limit_notice_ms = now.monotonic_ms + LIMIT_NOTICE_EVERY_MS;
            let detail = format!("the limit is {limit}");
            self.record(ShareNotice::new(
                key,
                topic,
                "the broker has too many share partitions",
                detail,
            ));
        }
    }
}

pub(super) fn add(sum: &mut Counts, more: &Counts) {
    for (sum, more) in [
        (&mut sum.acquired, more.acquired),
        (&mut sum.redelivered, more.redelivered),
        (&mut sum.accepted, more.accepted),
        (&mut sum.released, more.released),
        (&mut sum.rejected, more.rejected),
        (&mut sum.renewed, more.renewed),
        (&mut sum.expired, more.expired),
        (&mut sum.dropped, more.dropped),
        (&mut sum.dead_letters, more.dead_letters),
        (&mut sum.deleted, more.deleted),
    ] {
        *sum = sum.saturating_add(more);
    }
}

impl Node {
    /// Queues a log line about a share partition's problem, unless its topic is gone.
    pub(crate) fn record_share_problem(
        &self,
        key: &ShareKey,
        message: &'static str,
        detail: String,
    ) {
        if let Some(topic) = self.view().image.topic(key.partition.topic) {
            self.shares.partitions.stats.lock().record(ShareNotice::new(
                key,
                &topic.name,
                message,
                detail,
            ));
        }
    }

    /// The current metrics of share groups.
    pub fn share_metrics(&self, now: Now) -> ShareMetrics {
        let mut metrics = ShareMetrics::default();
        for entry in self.shares.partitions.all() {
            let Some(progress) = entry.progress(now) else { continue };
            let (group, topic) = (&entry.key.group, entry.log.name());
            metrics.by_topic.insert((Arc::clone(group), Arc::clone(topic)), *entry.totals.lock());
            metrics.partitions.push((entry.key.clone(), Arc::clone(topic), progress));
        }
        let open = self.shares.partitions.sessions.lock();
        let ((sessions, session_partitions), evictions) = (open.counts(), open.evictions);
        drop(open);
        let ShareStats { counts, loads, load_ms_max, .. } = *self.shares.partitions.stats.lock();
        ShareMetrics {
            sessions,
            session_partitions,
            evictions,
            loads,
            load_ms_max,
            counts,
            ..metrics
        }
    }

    /// The notices since the last call, and the number that were dropped because the queue was full.
    pub fn take_share_notices(&self) -> (Vec<ShareNotice>, u64) {
        let mut stats = self.shares.partitions.stats.lock();
        (std::mem::take(&mut stats.notices), std::mem::take(&mut stats.omitted))
    }
}
