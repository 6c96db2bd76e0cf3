//! Gives the mirror fetcher access to the node's partitions, and publishes their progress in the node's mirror state.

use super::fetcher::{AssignedTopic, Logs};
use crate::shared::{Shared, lag};
use bytes::Bytes;
use headwater_node::{
    LastBatch, MirrorError, MirrorFetchData, MirrorPosition, MirrorProgress, Outbox, View,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The smoothing of the rate at which a lag shrinks: the newest sample has a weight of 1 / `SMOOTHING`.
const SMOOTHING: f64 = 4.0;

pub(super) struct NodeLogs {
    shared: Arc<Shared>,
    view: Arc<View>,
    out: Outbox,
    has_appended: bool,
    /// Each partition's lag, and the smoothed rate at which it shrinks, as of the last call to `report`.
    trends: BTreeMap<TopicPartition, (i64, Option<f64>)>,
}

impl NodeLogs {
    pub fn new(shared: Arc<Shared>) -> Self {
        let view = shared.node.view();
        Self { shared, view, out: Outbox::new(), has_appended: false, trends: BTreeMap::new() }
    }

    /// Loads the node's newest view of metadata and partitions, and returns whether it has changed.
    pub fn refresh_view(&mut self) -> bool {
        let before = std::mem::replace(&mut self.view, self.shared.node.view());
        !Arc::ptr_eq(&before, &self.view)
    }

    /// The topics with partitions that this broker must fetch.
    pub fn assigned_topics(&self, mirror: &str) -> Vec<AssignedTopic> {
        let (image, me) = (&self.view.image, self.shared.node.me());
        let topics = image.topics_of_mirror(mirror).filter_map(|entry| {
            let topic = image.topic(entry.id)?;
            let led: Vec<_> = topic
                .partitions()
                .filter(|(index, one)| one.leader == Some(me) && entry.is_fetched(*index))
                .map(|(index, one)| (index, one.leader_epoch))
                .collect();
            (!led.is_empty()).then(|| AssignedTopic {
                id: entry.id,
                name: entry.name.clone(),
                source_id: entry.source_id,
                partition_count: topic.partition_count(),
                led,
            })
        });
        topics.collect()
    }

    /// Starts the fsyncs for the appended records, and wakes the requests that wait for those records.
    pub fn end_round(&mut self) {
        if std::mem::take(&mut self.has_appended) {
            self.shared.node.end_round(&mut self.out);
        }
        self.shared.host.deliver(&mut self.out);
    }

    /// Publishes the progress of all read-only partitions that this broker leads, including paused and failed ones.
    pub fn report(&mut self, mirror: &str, elapsed_ms: u64) {
        let (shared, view) = (Arc::clone(&self.shared), Arc::clone(&self.view));
        let (board, me) = (shared.node.mirror_state(), shared.node.me());
        let before = std::mem::take(&mut self.trends);
        for entry in view.image.topics_of_mirror(mirror).filter(|entry| entry.is_read_only()) {
            let Some(topic) = view.image.topic(entry.id) else { continue };
            for (partition, _) in topic.partitions().filter(|(_, one)| one.leader == Some(me)) {
                let key = TopicPartition { topic: entry.id, partition };
                let Some(position) = self.position(key) else { continue };
                let mut progress = self.progress(key, position);
                if let Some(lag) = lag(&progress) {
                    let rate = before.get(&key).map(|&(old_lag, old_rate)| {
                        let new = (old_lag - lag) as f64 * 1e3 / elapsed_ms.max(1) as f64;
                        old_rate.map_or(new, |old| old + (new - old) / SMOOTHING)
                    });
                    progress.offsets_per_second = rate.map_or(0, |rate| rate.round() as i64);
                    self.trends.insert(key, (lag, rate));
                }
                board.set_progress(key, progress);
            }
        }
    }

    /// The partition's published progress, updated to `position`.
    fn progress(&self, key: TopicPartition, position: MirrorPosition) -> MirrorProgress {
        match self.shared.node.mirror_state().progress(key) {
            Some(known) => MirrorProgress { position, ..known },
            None => MirrorProgress {
                position,
                source_end: None,
                contact_ms: None,
                offsets_per_second: 0,
            },
        }
    }
}

impl Logs for NodeLogs {
    fn position(&mut self, key: TopicPartition) -> Option<MirrorPosition> {
        self.view.partitions.get(&key)?.mirror_position(self.shared.host.now(), &mut self.out)
    }

    fn start(&self, key: TopicPartition) -> Option<Offset> {
        let offsets =
            self.view.partitions.get(&key)?.offsets(LeaderEpoch::NONE, self.shared.host.now());
        Some(offsets.ok()?.log_start)
    }

    fn append(
        &mut self,
        key: TopicPartition,
        at: &MirrorPosition,
        fetched: MirrorFetchData,
    ) -> Result<MirrorPosition, MirrorError> {
        let partition = self.view.partitions.get(&key).ok_or(MirrorError::Stale)?;
        let (now, source_end) = (self.shared.host.now(), fetched.source_end);
        let appended = partition.append_mirrored(at, fetched, now, &mut self.out);
        self.has_appended = true;
        if appended != Err(MirrorError::Stale) {
            let mut progress = self.progress(key, *appended.as_ref().unwrap_or(at));
            // A recovery takes a contact as proof that the partition has not failed.
            if !matches!(appended, Err(MirrorError::Failed(_))) {
                progress.contact_ms = Some(now.monotonic_ms);
            }
            if source_end.0 >= 0 {
                progress.source_end = Some(source_end);
            }
            self.shared.node.mirror_state().set_progress(key, progress);
        }
        appended
    }

    fn skip(
        &mut self,
        key: TopicPartition,
        at: &MirrorPosition,
        start: Offset,
        is_confirmed: bool,
    ) -> Result<(), MirrorError> {
        let (image, now) = (&self.view.image, self.shared.host.now());
        let partition = self.view.partitions.get(&key).ok_or(MirrorError::Stale)?;
        let entry = image.mirror_topic_by_id(key.topic).ok_or(MirrorError::Stale)?;
        // A reverse mirror takes over a log whose last records may never have reached the source. The source can no
        // longer tell, because it has deleted those offsets.
        let is_reverse = image.mirror(&entry.mirror).is_some_and(|it| it.settings.is_reverse());
        let saves_tail = is_reverse && !is_confirmed;
        if let Some(kept) = partition.skip_mirrored(at, start, saves_tail, now, &mut self.out)? {
            tracing::warn!(
                mirror = entry.mirror,
                topic = entry.name,
                partition = key.partition.0,
                file = %kept.file.display(),
                "the source may never have had a partition's last records, so they are kept for seven days; \
                 `headwater set-aside list` shows them"
            );
        }
        Ok(())
    }

    fn compare_end(
        &self,
        key: TopicPartition,
        at: &MirrorPosition,
        records: Bytes,
    ) -> Result<Option<LastBatch>, MirrorError> {
        self.view.partitions.get(&key).ok_or(MirrorError::Stale)?.compare_mirrored_end(at, records)
    }

    fn is_gap(&self, key: TopicPartition, from: EndOffset) -> bool {
        self.view.partitions.get(&key).is_some_and(|partition| partition.is_mirror_gap(from))
    }
}
