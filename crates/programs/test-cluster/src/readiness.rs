//! Waits until a client's first request succeeds without a retry.

use crate::cluster::{Cluster, WAIT_MAX};
use headwater_broker::internal::testing::{
    TestResult, call, healthy_broker, healthy_ids, poll_until, wait_for_metadata,
};
use headwater_broker::testing::TestCluster;
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::messages::list_transactions::ListTransactionsRequest;
use headwater_types::{BrokerId, ErrorCode};

/// FindCoordinator's key types for groups and for transactions.
const KEY_TYPES: [i8; 2] = [0, 1];

/// The `replica_id` of a consumer, and the timestamp that asks for the end offset.
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;

/// Makes the brokers create the topics of groups and transactions, and waits until the coordinators have loaded them.
pub(crate) fn start_coordinators(cluster: &TestCluster) -> TestResult<()> {
    let (broker, _) = healthy_broker(cluster)?;
    retry(cluster, "the coordinators", |id| {
        let mut codes = Vec::new();
        for key_type in KEY_TYPES {
            let coordinator_keys = vec!["test-cluster".into()];
            let find = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
            codes.extend(call(broker, id, &find)?.coordinators.iter().map(|it| it.error_code));
        }
        codes.push(call(broker, id, &ListGroupsRequest::default())?.error_code);
        codes.push(call(broker, id, &ListTransactionsRequest::default())?.error_code);
        Ok(codes)
    })
}

/// Waits until all healthy brokers know a new topic, and its leaders have opened their logs.
pub(crate) fn wait_for_topic(cluster: &mut Cluster, name: &str) -> TestResult<()> {
    wait_for_metadata(&cluster.brokers, "the topic", |_| true)?;
    if cluster.has_delays() {
        return Ok(());
    }
    let cluster = &cluster.brokers;
    retry(cluster, "the topic's leaders", |id| {
        let (broker, image) = healthy_broker(cluster)?;
        let all = image.topic_named(name).into_iter().flat_map(|topic| topic.partitions());
        let partitions: Vec<_> = all
            .filter(|(_, partition)| partition.leader == Some(id))
            .map(|(index, _)| ListOffsetsPartition {
                partition_index: index.0,
                timestamp: LATEST,
                ..Default::default()
            })
            .collect();
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let topics = vec![ListOffsetsTopic { name: name.into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() };
        let topics = call(broker, id, &request)?.topics;
        Ok(topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect())
    })
}

/// Asks each healthy broker until it returns no retriable error. Other errors are only logged or ignored, because
/// the test's security settings may admit its clients and not the broker itself.
fn retry(
    cluster: &TestCluster,
    goal: &str,
    ask: impl Fn(BrokerId) -> TestResult<Vec<i16>>,
) -> TestResult<()> {
    healthy_ids(cluster).into_iter().try_for_each(|id| {
        poll_until(WAIT_MAX, goal, || {
            let codes =
                ask(id).inspect_err(|error| tracing::warn!(%error, "cannot wait for {goal}"));
            let mut codes = codes.into_iter().flatten().filter_map(ErrorCode::from_code);
            Ok((!codes.any(ErrorCode::is_retriable)).then_some(()))
        })
    })
}
