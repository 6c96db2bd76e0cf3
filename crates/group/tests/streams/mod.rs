//! Tests streams groups through the requests and responses of their members.

mod convergence;
mod instances;
mod members;
mod reports;
mod topologies;

use crate::harness::{Cluster, Coordinator};
use headwater_group::{Api, Response, StreamsHeartbeatAnswer};
use headwater_protocol::messages::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest,
};
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest as Beat, Subtopology, TaskIds, TopicInfo, Topology,
};
use headwater_types::ErrorCode;

fn internal(name: &str) -> TopicInfo {
    TopicInfo { name: name.into(), ..Default::default() }
}

fn topology(subtopologies: Vec<Subtopology>) -> Option<Topology> {
    Some(Topology { subtopologies, ..Default::default() })
}

/// A subtopology with the source topic `in` and the changelog topic `store`.
fn counting() -> Subtopology {
    Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![internal("store")],
        ..Default::default()
    }
}

/// Builds a heartbeat that has only the group id, member id and member epoch.
fn alive(member: &str, member_epoch: i32) -> Beat {
    Beat { group_id: "app".into(), member_id: member.into(), member_epoch, ..Default::default() }
}

/// Builds a heartbeat that reports the member's active and standby tasks, given as partitions of subtopology 0.
fn having(member: &str, epoch: i32, active: &[i32], standby: &[i32]) -> Beat {
    let tasks = |partitions: &[i32]| {
        let ids = TaskIds {
            subtopology_id: "0".into(),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        Some([ids].into_iter().filter(|ids| !ids.partitions.is_empty()).collect())
    };
    Beat {
        active_tasks: tasks(active),
        standby_tasks: tasks(standby),
        warmup_tasks: tasks(&[]),
        ..alive(member, epoch)
    }
}

/// Builds a member's first heartbeat. The first letter of `member` is used as its process id.
fn joining(member: &str) -> Beat {
    Beat {
        rebalance_timeout_ms: 10_000,
        process_id: Some(member[..1].into()),
        topology: topology(vec![counting()]),
        ..having(member, 0, &[], &[])
    }
}

fn numbers(tasks: Option<Vec<TaskIds>>) -> Option<Vec<i32>> {
    Some(tasks?.into_iter().flat_map(|ids| ids.partitions).collect())
}

/// A coordinator with no assignment interval and no initial rebalance delay.
fn coordinator(topics: &[(&str, i32)]) -> Coordinator {
    let mut cluster = Cluster::with(topics);
    cluster.settings.streams.assignment_interval_ms = 0;
    cluster.settings.streams.initial_rebalance_delay_ms = 0;
    Coordinator::new(cluster)
}

impl Coordinator {
    fn streams_heartbeat(&mut self, request: Beat) -> StreamsHeartbeatAnswer {
        match self.request(Api::StreamsGroupHeartbeat(Box::new(request))) {
            Response::StreamsGroupHeartbeat(answer) => *answer,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a heartbeat and asserts that it succeeds. Returns the member epoch, and the active tasks if the response
    /// has them.
    fn streams_beat(&mut self, request: Beat) -> (i32, Option<Vec<i32>>) {
        let answer = self.streams_heartbeat(request).response;
        assert_eq!((answer.error_code, answer.error_message), (0, None));
        (answer.member_epoch, numbers(answer.active_tasks))
    }

    fn statuses(&mut self, request: Beat) -> Vec<i8> {
        let answer = self.streams_heartbeat(request).response;
        answer.status.unwrap().iter().map(|status| status.status_code).collect()
    }

    /// Sends a heartbeat that must be rejected without writing any record, and returns its error.
    fn streams_refusal(&mut self, request: Beat) -> ErrorCode {
        let writes = self.writes();
        let answer = self.streams_heartbeat(request).response;
        assert_eq!(self.writes(), writes);
        ErrorCode::from_code(answer.error_code).unwrap()
    }

    fn streams_describe(&mut self) -> DescribedGroup {
        let request =
            StreamsGroupDescribeRequest { group_ids: vec!["app".into()], ..Default::default() };
        match self.request(Api::StreamsGroupDescribe(request)) {
            Response::StreamsGroupDescribe(mut answer) => answer.groups.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn streams_state(&mut self) -> String {
        self.streams_describe().group_state.to_string()
    }
}
