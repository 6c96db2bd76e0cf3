//! Builds the requests of a follower.

use crate::partition::NextFetch;
use crate::replica_fetch::{self, ReplicaIdentity};
use headwater_metadata::image::Image;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic,
};
use headwater_types::{BrokerId, TopicPartition, Uuid};

/// This broker's identity in its fetches.
pub(super) struct LocalIdentity(ReplicaIdentity);

impl LocalIdentity {
    /// Returns `None` until the metadata has this process's registration. The broker must not fetch under an earlier
    /// registration, because it may have lost records since.
    pub fn of(image: &Image, me: BrokerId, incarnation: Option<Uuid>) -> Option<Self> {
        let registration =
            image.broker(me).filter(|known| Some(known.incarnation_id) == incarnation)?;
        Some(Self(ReplicaIdentity {
            broker: me,
            epoch: registration.epoch,
            incarnation: registration.incarnation_id,
        }))
    }
}

/// The topics of a request that is being built.
#[derive(Default)]
pub(super) struct Topics(Vec<FetchTopic>);

impl Topics {
    pub fn push(&mut self, id: TopicPartition, next: &NextFetch, bytes_max: i32) {
        let fetch = &next.fetch;
        let mut partition = FetchPartition {
            partition: id.partition.0,
            current_leader_epoch: fetch.epoch.0,
            fetch_offset: fetch.log.log_end.0,
            last_fetched_epoch: fetch.log.latest_epoch.0,
            log_start_offset: fetch.log.log_start.0,
            high_watermark: next.high_watermark.0,
            partition_max_bytes: bytes_max,
            ..FetchPartition::default()
        };
        replica_fetch::set_durable_end(&mut partition, fetch.log.durable_end);
        if fetch.log.syncs {
            replica_fetch::set_syncs(&mut partition);
        }
        if fetch.log.is_full {
            replica_fetch::set_full(&mut partition);
        }
        if fetch.log.is_damaged {
            replica_fetch::set_damaged(&mut partition);
        }
        if next.refuses_truncation {
            replica_fetch::set_refuses_truncation(&mut partition);
        }
        match self.0.last_mut() {
            Some(topic) if topic.topic_id == id.topic => topic.partitions.push(partition),
            _ => self.0.push(FetchTopic {
                topic_id: id.topic,
                partitions: vec![partition],
                ..FetchTopic::default()
            }),
        }
    }

    pub fn into_request(self, me: &LocalIdentity, wait_ms: i32, bytes_max: i32) -> FetchRequest {
        let mut request = FetchRequest {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: bytes_max,
            topics: self.0,
            ..FetchRequest::default()
        };
        me.0.write_to(&mut request);
        request
    }
}

/// Builds a Fetch request's list of forgotten topics, which removes these partitions from the fetch session.
pub(super) fn forgotten(ids: &[TopicPartition]) -> Vec<ForgottenTopic> {
    let topics = ids.chunk_by(|one, next| one.topic == next.topic).filter_map(|ids| {
        let partitions = ids.iter().map(|id| id.partition.0).collect();
        Some(ForgottenTopic { topic_id: ids.first()?.topic, partitions, ..Default::default() })
    });
    topics.collect()
}
