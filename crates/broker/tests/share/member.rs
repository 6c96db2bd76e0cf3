//! A share group member for tests, which tracks its share session and sends raw requests.

use crate::share::support::{GROUP, WAIT_MAX, error_in, records_in};
use headwater_client::Connection;
use headwater_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use headwater_protocol::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use headwater_types::{ErrorCode, TopicId};
use std::time::Instant;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

pub const VERSION: i16 = 2;

/// Acknowledgement batches, each as (first offset, last offset, acknowledgement type).
pub type Acks<'a> = &'a [(i64, i64, i8)];

pub struct Member {
    pub connection: Connection,
    pub id: &'static str,
    /// The share session epoch of the next request.
    pub epoch: i32,
    topic_id: TopicId,
    /// The ranges that the last [`Member::take_through`] has acquired.
    acquired: Vec<(i64, i64)>,
}

impl Member {
    pub fn new(connection: Connection, id: &'static str, topic_id: TopicId) -> Self {
        Self { connection, id, epoch: 0, topic_id, acquired: Vec::new() }
    }

    pub fn fetching(&self, max_wait_ms: i32) -> ShareFetchRequest {
        let partitions = vec![FetchPartition::default()];
        ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        }
    }

    /// Fetches until it has acquired offset `last`. Returns the offset and delivery count of each acquired record.
    pub async fn take_through(&mut self, last: i64) -> Vec<(i64, i16)> {
        let (began, mut taken) = (Instant::now(), Vec::new());
        self.acquired.clear();
        while !self.acquired.iter().any(|range| (range.0..=range.1).contains(&last)) {
            assert!(began.elapsed() < WAIT_MAX, "offset {last} does not come after {taken:?}");
            let request = self.fetching(500);
            let response = self.connection.call(&request, VERSION, WAIT_MAX).await.unwrap();
            let error = error_in::<ShareFetchRequest>(&response, VERSION);
            assert_eq!(error, ErrorCode::None, "{response:?}");
            self.epoch += 1;
            for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                let records = records_in(partition.records);
                for range in partition.acquired_records {
                    let offsets = range.first_offset..=range.last_offset;
                    for record in records.iter().filter(|one| offsets.contains(&one.offset.0)) {
                        let offset = record.offset.0;
                        assert_eq!(record.value.as_deref(), Some(offset.to_string().as_bytes()));
                        taken.push((offset, range.delivery_count));
                    }
                    self.acquired.push((range.first_offset, range.last_offset));
                }
            }
        }
        taken
    }

    pub async fn try_acknowledge(&mut self, acks: Acks<'_>) -> ErrorCode {
        let batches = acks.iter().map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
            ..Default::default()
        });
        let partitions = vec![AcknowledgePartition {
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }];
        let topic_id = self.topic_id;
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch,
            is_renew_ack: acks.iter().any(|ack| ack.2 == RENEW),
            topics: vec![AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = self.connection.call(&request, VERSION, WAIT_MAX).await.unwrap();
        self.epoch += i32::from(response.error_code == 0);
        error_in::<ShareAcknowledgeRequest>(&response, VERSION)
    }

    pub async fn acknowledge(&mut self, acks: Acks<'_>) {
        assert_eq!(self.try_acknowledge(acks).await, ErrorCode::None, "{acks:?}");
    }

    /// Acknowledges as accepted all offsets that the last `take_through` acquired, including transaction markers and
    /// gaps.
    pub async fn accept_all(&mut self) {
        let acks: Vec<_> =
            self.acquired.iter().map(|&(first, last)| (first, last, ACCEPT)).collect();
        self.acknowledge(&acks).await;
    }
}
