//! The requests that a recovery sends to the leaders of partitions. The admin client routes and retries them.

use super::divergence::EpochEnd;
use bytes::Bytes;
use headwater_client::admin::PartitionKey;
use headwater_client::{
    AdminClient, AdminError, Answers, Destination, Operation, Refusal, Subject,
};
use headwater_protocol::Request;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchTopic, PartitionData,
};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// The last version of Fetch and of Produce that identifies topics by name.
const NAMES_UNTIL: i16 = 12;
const FETCH_BYTES_MAX: i32 = 4 << 20;
const PRODUCE_TIMEOUT_MS: i32 = 5_000;

/// Looks up an epoch in each partition. Each comes with the leader epoch that the leader must have, or `NONE`.
pub(super) async fn epoch_ends(
    admin: &AdminClient,
    topic: &str,
    epochs: impl Iterator<Item = (i32, LeaderEpoch, LeaderEpoch)>,
) -> Result<BTreeMap<i32, EpochEnd>, AdminError> {
    let epochs: BTreeMap<_, _> =
        epochs.map(|(index, epoch, current)| (index, (epoch, current))).collect();
    let outcomes = admin.run(EpochEnds { topic: topic.to_owned(), epochs }).await;
    outcomes.into_iter().map(|(index, outcome)| Ok((index, outcome?))).collect()
}

#[derive(Clone, Copy)]
pub(in crate::sync) struct FetchOptions {
    pub read_committed: bool,
    pub max_wait_ms: i32,
}

pub(in crate::sync) async fn fetch(
    admin: &AdminClient,
    key: &PartitionKey,
    offset: Offset,
    FetchOptions { read_committed, max_wait_ms }: FetchOptions,
) -> Result<PartitionData, AdminError> {
    let partition = FetchPartition {
        partition: key.partition,
        fetch_offset: offset.0,
        partition_max_bytes: FETCH_BYTES_MAX,
        ..Default::default()
    };
    let topic = key.topic.as_str().into();
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        isolation_level: i8::from(read_committed),
        topics: vec![FetchTopic { topic, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    };
    call(admin, key, request, |response| {
        let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        Some((data.error_code, data))
    })
    .await
}

/// Appends a batch, and returns once all in-sync replicas have it. A retry may append it twice.
pub(super) async fn produce(
    admin: &AdminClient,
    key: &PartitionKey,
    batch: Bytes,
) -> Result<(), AdminError> {
    let (index, records) = (key.partition, Some(batch.into()));
    let partition_data = vec![PartitionProduceData { index, records, ..Default::default() }];
    let name = key.topic.as_str().into();
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
        ..Default::default()
    };
    call(admin, key, request, |response| {
        Some((response.responses.first()?.partition_responses.first()?.error_code, ()))
    })
    .await
}

async fn call<R, V>(
    admin: &AdminClient,
    key: &PartitionKey,
    request: R,
    read: fn(R::Response) -> Option<(i16, V)>,
) -> Result<V, AdminError>
where
    R: Request<Response: Send> + Clone + Send + Sync + 'static,
    V: Send + 'static,
{
    let mut outcomes = admin.run(OnePartition { key: key.clone(), request, read }).await;
    let subject = subject(&key.topic, key.partition);
    outcomes.remove(&()).unwrap_or(Err(AdminError::NotAnswered { api: R::KEY, subject }))
}

fn subject(topic: &str, partition: i32) -> Subject {
    Subject::Partition { topic: topic.to_owned(), partition }
}

/// A request for one partition. `read` takes the partition's error code and result from the response.
struct OnePartition<R: Request, V> {
    key: PartitionKey,
    request: R,
    read: fn(R::Response) -> Option<(i16, V)>,
}

impl<R, V> Operation for OnePartition<R, V>
where
    R: Request<Response: Send> + Clone + Send + Sync + 'static,
    V: Send + 'static,
{
    type Key = ();
    type Value = V;
    type Request = R;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        subject(&self.key.topic, self.key.partition)
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::Leader { topic: self.key.topic.clone(), partition: self.key.partition }
    }

    fn version_max(&self) -> i16 {
        NAMES_UNTIL
    }

    fn request(&self, _keys: &[()], _version: i16) -> Result<R, &'static str> {
        Ok(self.request.clone())
    }

    fn answered(&self, _keys: &[()], response: R::Response, _version: i16) -> Answers<Self> {
        let answer = (self.read)(response).map(|(code, value)| {
            let refusal = Refusal::from_code(R::KEY, || self.subject(&()), code, None);
            ((), refusal.map_or(Ok(value), Err))
        });
        answer.into_iter().collect()
    }
}

struct EpochEnds {
    topic: String,
    epochs: BTreeMap<i32, (LeaderEpoch, LeaderEpoch)>,
}

impl Operation for EpochEnds {
    type Key = i32;
    type Value = EpochEnd;
    type Request = OffsetForLeaderEpochRequest;

    fn keys(&self) -> Vec<i32> {
        self.epochs.keys().copied().collect()
    }

    fn subject(&self, partition: &i32) -> Subject {
        subject(&self.topic, *partition)
    }

    fn destination(&self, partition: &i32) -> Destination {
        Destination::Leader { topic: self.topic.clone(), partition: *partition }
    }

    fn request(&self, keys: &[i32], _version: i16) -> Result<Self::Request, &'static str> {
        let partitions = keys.iter().filter_map(|&partition| {
            let (epoch, current) = self.epochs.get(&partition)?;
            Some(OffsetForLeaderPartition {
                partition,
                current_leader_epoch: current.0,
                leader_epoch: epoch.0,
                ..Default::default()
            })
        });
        let (topic, partitions) = (self.topic.as_str().into(), partitions.collect());
        let topics = vec![OffsetForLeaderTopic { topic, partitions, ..Default::default() }];
        Ok(OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[i32],
        response: OffsetForLeaderEpochResponse,
        _version: i16,
    ) -> Answers<Self> {
        let answers = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| {
            let (api, subject) =
                (OffsetForLeaderEpochRequest::KEY, || self.subject(&one.partition));
            let end = (one.leader_epoch >= 0 && one.end_offset >= 0)
                .then_some((LeaderEpoch(one.leader_epoch), EndOffset(one.end_offset)));
            (
                one.partition,
                Refusal::from_code(api, subject, one.error_code, None).map_or(Ok(end), Err),
            )
        });
        answers.collect()
    }
}
