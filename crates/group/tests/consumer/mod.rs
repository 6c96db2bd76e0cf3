//! Tests consumer groups (KIP-848) from their members' point of view.

mod classic_members;
mod convergence;
mod heartbeat;
mod migration;
mod subscriptions;

use crate::harness::{Cluster, Coordinator};
use headwater_group::{Api, Response};
use headwater_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, DescribedGroup,
};
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;

/// Partitions by topic name.
type Partitions = BTreeMap<String, Vec<i32>>;

fn partitions(of: &[(&str, &[i32])]) -> Partitions {
    of.iter().map(|(topic, partitions)| ((*topic).to_owned(), partitions.to_vec())).collect()
}

/// A heartbeat with no optional fields.
fn alive(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "group".into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

/// The first heartbeat of a member.
fn joining(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics.iter().map(|&topic| topic.into()).collect()),
        topic_partitions: Some(Vec::new()),
        ..alive(member, 0)
    }
}

impl Coordinator {
    fn heartbeat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        match self.request(Api::ConsumerGroupHeartbeat(request)) {
            Response::ConsumerGroupHeartbeat(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a heartbeat that must succeed. Returns the epoch, and the assignment if the response has one.
    fn beat(&mut self, request: ConsumerGroupHeartbeatRequest) -> (i32, Option<Partitions>) {
        let answer = self.heartbeat(request);
        assert_eq!((answer.error_code, answer.error_message), (0, None));
        let assignment =
            answer.assignment.map(|assignment| self.named(&assignment.topic_partitions));
        (answer.member_epoch, assignment)
    }

    /// Sends a heartbeat that must fail, and returns its error.
    fn refusal(&mut self, request: ConsumerGroupHeartbeatRequest) -> ErrorCode {
        let answer = self.heartbeat(request);
        assert!(answer.error_message.is_some_and(|message| !message.is_empty()));
        ErrorCode::from_code(answer.error_code).unwrap()
    }

    fn named(&self, topics: &[TopicPartitions]) -> Partitions {
        use headwater_group::ClusterView;
        let name = |it: &TopicPartitions| self.cluster.topic_name(it.topic_id).unwrap().to_string();
        topics.iter().map(|it| (name(it), it.partitions.clone())).collect()
    }

    /// Builds a heartbeat's `topic_partitions` field, which lists the partitions that the member owns.
    fn owned(&self, partitions: &[(&str, &[i32])]) -> Option<Vec<TopicPartitions>> {
        let topic = |(topic, partitions): &(&str, &[i32])| TopicPartitions {
            topic_id: self.cluster.id_of(topic),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        Some(partitions.iter().map(topic).collect())
    }

    fn describe(&mut self) -> DescribedGroup {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec!["group".into()], ..Default::default() };
        match self.request(Api::ConsumerGroupDescribe(request)) {
            Response::ConsumerGroupDescribe(mut answer) => answer.groups.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn state(&mut self) -> String {
        self.describe().group_state.to_string()
    }
}

#[test]
fn the_last_member_leaves_a_completed_epoch() {
    let mut it = coordinator(&[("t", 1)]);
    let (epoch, _) = it.beat(joining("a", &["t"]));
    it.beat(alive("a", -1));
    let group = it.describe();
    assert_eq!((group.group_epoch, group.assignment_epoch), (epoch + 1, epoch + 1));
}

/// A coordinator that never delays a target assignment.
fn coordinator(topics: &[(&str, i32)]) -> Coordinator {
    let mut cluster = Cluster::with(topics);
    cluster.settings.group_consumer_assignment_interval_ms = 0;
    Coordinator::new(cluster)
}
