//! Exposes a broker's exchanges with other brokers and with the controller to the invariants.

use super::Machine;
use crate::agenda::Micros;
use headwater_log::{Disk, Fate};
use headwater_metadata::command::PartitionAlteration;
use headwater_node::{Node, Partition};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use std::sync::Arc;

/// A broker event that the simulation observed during a step.
#[derive(Debug)]
pub enum Observed {
    /// The broker asked the controller to change an ISR.
    Wish(PartitionAlteration),
    /// The broker received a successful fetch response from a leader.
    Fetch(AnsweredFetch),
    /// The broker appended records from a fetch response although it already knew of a newer leader epoch (KIP-320).
    StaleAppend(AnsweredFetch),
    /// The broker refused to start with a damaged metadata directory, and the operator removed the directory.
    MetadataLost,
}

/// One partition of a follower's fetch.
#[derive(Clone, Copy, Debug)]
pub struct AnsweredFetch {
    /// The partition.
    pub partition: TopicPartition,
    /// The broker that has answered.
    pub leader: BrokerId,
    /// The leader epoch in the follower's request.
    pub epoch: LeaderEpoch,
    /// When the follower sent the request.
    pub asked_at: Micros,
}

impl AnsweredFetch {
    /// The follower's log end offset, if its metadata now has a newer leader epoch than this fetch. Otherwise `None`.
    pub(super) fn end_if_stale(&self, follower: &Node) -> Option<EndOffset> {
        let (view, TopicPartition { topic, partition }) = (follower.view(), self.partition);
        view.image
            .topic(topic)?
            .partition(partition)
            .filter(|one| one.leader_epoch > self.epoch)?;
        Some(view.partitions.get(&self.partition)?.status().ends?.log_end)
    }

    /// Returns one entry for each partition that the follower requested and the leader answered without an error.
    pub(super) fn all<'a>(
        leader: BrokerId,
        request: &'a FetchRequest,
        response: &'a FetchResponse,
        sent_at: Micros,
    ) -> impl Iterator<Item = Self> + 'a {
        response.responses.iter().flat_map(move |topic| {
            let named = request.topics.iter().filter(|one| one.topic_id == topic.topic_id);
            let is_answered = |index| {
                topic
                    .partitions
                    .iter()
                    .any(|one| one.partition_index == index && one.error_code == 0)
            };
            let named = named.flat_map(|one| &one.partitions);
            named.filter(move |one| is_answered(one.partition)).map(move |one| Self {
                partition: TopicPartition {
                    topic: topic.topic_id,
                    partition: PartitionIndex(one.partition),
                },
                leader,
                epoch: LeaderEpoch(one.current_leader_epoch),
                asked_at: sent_at,
            })
        })
    }
}

/// The observed state of a partition leader's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LedLog {
    /// The epoch in which the broker leads.
    pub epoch: LeaderEpoch,
    /// The latest epoch in the log, with or without records.
    pub latest_epoch: Option<LeaderEpoch>,
    /// The offset up to which the log is synced to disk.
    pub durable_end: EndOffset,
    /// The offset up to which the log is committed.
    pub high_watermark: EndOffset,
    /// Whether the broker refuses to report the end offset to clients.
    pub is_end_unknown: bool,
}

impl Machine {
    /// The state of a replica's log, if this broker leads the partition and its disk has not failed. Call this only for
    /// an open log, because the call would open a closed one as a side effect.
    pub(crate) fn led_log(&self, replica: &Partition, now: Micros) -> Option<LedLog> {
        let now = self.clock.steady(self.node()?, now);
        let seen = replica.with_log(LeaderEpoch::NONE, now, |view| {
            view.log.failure().is_none().then(|| LedLog {
                epoch: view.epoch,
                latest_epoch: view.log.latest_epoch(),
                durable_end: view.log.durable_end(),
                high_watermark: view.offsets.high_watermark,
                is_end_unknown: view.is_end_unknown,
            })
        });
        seen.ok().flatten().filter(|_| !self.has_failing_sync())
    }

    /// Whether the topic would be in the broker's on-disk list of topics with unsynced committed records, if power were
    /// lost now. The restarted broker reports that list to the controller.
    pub(crate) fn lists_unsynced(&self, topic: TopicId) -> bool {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.crash(|_| Fate::Lost));
        self.config.server.log_dirs.iter().any(|path| {
            // Treat a log directory that cannot be opened as if it listed the topic, because in both cases its replicas
            // are not elected.
            let Ok(folder) = self.open_copy(&disk, path) else { return true };
            folder.unsynced_at_open().is_none_or(|list| list.contains(&topic))
        })
    }
}
