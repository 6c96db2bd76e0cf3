//! Asks where leader epochs end (KIP-320).

use super::built_in::built_in;
use super::{AdminClient, Outcomes};
use crate::core::admin::PartitionKey;
use crate::core::{Answers, Destination, Operation, Subject, key_result};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use std::collections::BTreeMap;

impl AdminClient {
    /// For each partition, the offset after the last record of this leader epoch or an earlier one. It is `None` if the
    /// leader does not know the epoch. Cancel-safe: it changes nothing.
    pub async fn epoch_ends(
        &self,
        epochs: BTreeMap<PartitionKey, i32>,
    ) -> Outcomes<PartitionKey, Option<i64>> {
        self.run_built_in(EpochEnds(epochs)).await
    }
}

struct EpochEnds(BTreeMap<PartitionKey, i32>);

built_in!(EpochEnds);

impl Operation for EpochEnds {
    type Key = PartitionKey;
    type Value = Option<i64>;
    type Request = OffsetForLeaderEpochRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.0.keys().cloned().collect()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        Subject::Partition { topic: key.topic.clone(), partition: key.partition }
    }

    fn destination(&self, key: &PartitionKey) -> Destination {
        Destination::Leader { topic: key.topic.clone(), partition: key.partition }
    }

    fn request(&self, keys: &[PartitionKey], _version: i16) -> Result<Self::Request, &'static str> {
        let mut topics = BTreeMap::<&str, Vec<_>>::new();
        for (key, epoch) in keys.iter().filter_map(|key| self.0.get_key_value(key)) {
            topics.entry(&key.topic).or_default().push(OffsetForLeaderPartition {
                partition: key.partition,
                leader_epoch: *epoch,
                ..Default::default()
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| OffsetForLeaderTopic {
            topic: name.into(),
            partitions,
            ..Default::default()
        });
        let topics = topics.collect();
        Ok(OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: OffsetForLeaderEpochResponse,
        _version: i16,
    ) -> Answers<Self> {
        let mut answers = Vec::new();
        for topic in &response.topics {
            for one in &topic.partitions {
                let key = PartitionKey::new(&*topic.topic, one.partition);
                let end = Some(one.end_offset).filter(|end| *end >= 0);
                answers.push(key_result(self, key, one.error_code, None, end));
            }
        }
        answers
    }
}
