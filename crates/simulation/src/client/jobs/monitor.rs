//! A simulated client that reads the dead-letter topic and the share group's lag, until the group has finished every
//! job.

use super::{
    DEAD_LETTER_PARTITIONS, DEAD_LETTER_TOPIC, GROUP_ID, JobsPlan, TOPIC, job_in, key_of,
    record_event, records_in,
};
use crate::client::administrator::send_request;
use crate::client::bank::{GROUP, coordinator_in, find_coordinator_request};
use crate::client::workload::{Role, Workload, WorkloadContext};
use crate::network::MachineId;
use headwater_client::internal::core::RawResponse;
use headwater_history::ShareEvent;
use headwater_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponse,
};
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic,
};
use headwater_protocol::records::Record;
use headwater_types::Offset;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The pause between two requests, in ms.
const PAUSE_MS: u64 = 250;

#[derive(Clone, Copy, Debug)]
enum Task {
    DeadLetters(i32),
    FindCoordinator,
    /// A request for the share group's lag. The flag is true if all jobs had been submitted when the request was sent.
    Lag(bool),
}

/// A client that reads the dead letters and the share group's lag.
#[derive(Debug)]
pub struct Monitor {
    plan: JobsPlan,
    turn: i32,
    in_flight: Option<Task>,
    /// The next offset to fetch from each partition of the dead letter topic.
    positions: BTreeMap<i32, i64>,
    coordinator: Option<MachineId>,
    missing: Option<String>,
}

impl Monitor {
    /// Creates a monitor that has not read any dead letters yet.
    pub fn new(plan: JobsPlan) -> Self {
        let missing = Some("the lag after the last job".to_owned());
        let positions = BTreeMap::new();
        Self { plan, turn: 0, in_flight: None, positions, coordinator: None, missing }
    }

    fn send_next(&mut self, context: &mut WorkloadContext<'_>) -> Option<Task> {
        self.turn = (self.turn + 1) % (DEAD_LETTER_PARTITIONS + 1);
        if self.turn < DEAD_LETTER_PARTITIONS {
            return self.fetch(self.turn, context);
        }
        let Some(coordinator) = self.coordinator.take() else {
            return send_request(&find_coordinator_request(GROUP, GROUP_ID), context)
                .then_some(Task::FindCoordinator);
        };
        context.route_to(coordinator);
        let topic = DescribeShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: (0..self.plan.partitions).collect(),
            ..Default::default()
        };
        let group = DescribeShareGroupOffsetsRequestGroup {
            group_id: GROUP_ID.into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
        send_request(&request, context).then_some(Task::Lag(context.oracle.jobs().is_submitted))
    }

    fn fetch(&self, partition: i32, context: &mut WorkloadContext<'_>) -> Option<Task> {
        context.route_to_leader_of(DEAD_LETTER_TOPIC, partition)?;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset: self.positions.get(&partition).copied().unwrap_or(0),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topic =
            FetchTopic { topic: DEAD_LETTER_TOPIC.into(), partitions, ..Default::default() };
        let request = FetchRequest { topics: vec![topic], ..Default::default() };
        context.send(&request, 12, 0).then_some(Task::DeadLetters(partition))
    }

    fn read_dead_letters(
        &mut self,
        partition: i32,
        response: FetchResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Result<(), String> {
        let position = self.positions.entry(partition).or_default();
        let all = response.responses.into_iter().flat_map(|topic| topic.partitions);
        for data in all.filter(|data| data.error_code == 0) {
            for record in records_in(data.records.unwrap_or_default())? {
                if record.offset.0 >= *position {
                    *position = record.offset.0 + 1;
                    record_event(parse_dead_letter(&record)?, context);
                }
            }
        }
        Ok(())
    }

    fn read_lag(
        &mut self,
        response: &DescribeShareGroupOffsetsResponse,
        context: &mut WorkloadContext<'_>,
    ) {
        let topics = response.groups.iter().flat_map(|group| &group.topics);
        let mut has_answer = false;
        for one in topics.flat_map(|topic| &topic.partitions).filter(|one| one.error_code == 0) {
            has_answer = true;
            record_event(ShareEvent::Lag(key_of(one.partition_index), one.lag), context);
        }
        if has_answer {
            let jobs = context.oracle.jobs();
            self.missing = jobs.history.check_end().err().map(|anomaly| anomaly.to_string());
            jobs.is_drained = self.missing.is_none();
        }
    }
}

/// Parses a dead letter. It carries no copy of the original record if the leader found that record corrupt.
fn parse_dead_letter(record: &Record) -> Result<ShareEvent, String> {
    let source = [header::<String>(record, "topic")?, header(record, "group")?];
    if source != [TOPIC, GROUP_ID] {
        return Err(format!("a letter names {source:?}"));
    }
    Ok(ShareEvent::Letter {
        key: key_of(header(record, "partition")?),
        offset: Offset(header(record, "offset")?),
        count: header(record, "delivery.count")?,
        value: record.value.as_ref().map(|_| job_in(record)).transpose()?,
    })
}

fn header<T: FromStr>(record: &Record, name: &str) -> Result<T, String> {
    let key = format!("__dlq.errors.{name}");
    let value = record.headers().find(|one| one.key == key.as_bytes()).and_then(|one| one.value);
    let parsed = value.and_then(|value| std::str::from_utf8(value).ok()?.parse().ok());
    parsed.ok_or_else(|| format!("the letter at {} has no valid {key}", record.offset))
}

impl Workload for Monitor {
    fn name(&self) -> String {
        "the monitor of jobs".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        match self.in_flight.take() {
            Some(Task::DeadLetters(partition)) => {
                let response = context.read(answer).unwrap_or_default();
                if let Err(problem) = self.read_dead_letters(partition, response, context) {
                    context.oracle.violated("a dead letter names and copies its record", problem);
                }
            }
            Some(Task::FindCoordinator) => {
                self.coordinator = context.read(answer).as_ref().and_then(coordinator_in)
            }
            Some(Task::Lag(is_last)) => {
                let response = context.read(answer).unwrap_or_default();
                if is_last {
                    self.read_lag(&response, context);
                }
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.in_flight = None;
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        if self.is_done() {
            return;
        }
        if self.in_flight.is_none() {
            self.in_flight = self.send_next(context);
        }
        context.wake_after_ms(PAUSE_MS);
    }

    fn wind_down(&mut self) {}

    fn missing(&self) -> Option<String> {
        self.missing.clone()
    }
}
