//! Reads the bank topic with `read_committed`, and verifies all transfers once the tellers (the transactional
//! producers) have stopped.

use super::{
    GROUP, IDS, PARTITIONS, RETRY_MS, TOPIC, TRANSACTION_TIMEOUT_MS, coordinator_in,
    find_coordinator_request, offset_fetch_request, route_to_leader,
};
use crate::agenda::{MS, Micros};
use crate::client::workload::{Role, Workload, WorkloadContext};
use crate::invariants::TransactionsEnd;
use crate::network::MachineId;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use headwater_protocol::records::ReceivedBatches;
use headwater_protocol::wire::Records;
use std::collections::{BTreeMap, BTreeSet};

/// How long a transaction may stay open: at most 10 s beyond its timeout (invariant I15).
const OPEN_MAX: Micros = (TRANSACTION_TIMEOUT_MS + 10_000) * MS;

/// The auditor's pause between two requests while the tellers (transactional producers) are running, in ms.
const PAUSE_MS: u64 = 300;

/// A `read_committed` consumer that verifies the bank's transfers.
#[derive(Debug, Default)]
pub struct Auditor {
    partitions: BTreeMap<i32, FetchState>,
    ends: TransactionsEnd,
    /// The partition of the last fetch.
    last_partition: i32,
    in_flight: Option<Task>,
    /// The coordinator of the next group whose committed offset the auditor compares with the ledger.
    coordinator: Option<MachineId>,
    /// The number of groups whose committed offset was checked and found correct.
    compared: usize,
    /// The reason why the final audit has not finished.
    pending_reason: Option<String>,
    winding_down: bool,
}

#[derive(Debug, Default)]
struct FetchState {
    position: i64,
    /// Whether the partition is fully read: after the transactional producers stopped, its last fetch response showed
    /// no open transaction and no more records.
    is_settled: bool,
}

#[derive(Clone, Copy, Debug)]
enum Task {
    Fetch {
        partition: i32,
        is_last: bool,
    },
    /// A fetch with `read_uncommitted`, whose records are not added to the ledger.
    FetchUncommitted,
    FindCoordinator,
    OffsetFetch(&'static str),
}

impl Auditor {
    fn send_next(&mut self, context: &mut WorkloadContext<'_>) -> Option<Task> {
        let open_item = context.oracle.ledger().pending_reason();
        let unsettled = (0..PARTITIONS)
            .find(|index| self.partitions.get(index).is_none_or(|state| !state.is_settled));
        let is_last = self.winding_down && open_item.is_none();
        if is_last && context.oracle.ledger().is_empty() {
            // No transfer has begun, so skip the audit: the topic may not exist.
            self.compared = IDS.len();
            return None;
        }
        if let Some(item) = open_item
            .or(unsettled.map(|index| format!("the end of all transactions in partition {index}")))
        {
            self.pending_reason = Some(item);
            return self.fetch(is_last, context);
        }
        let id = *IDS.get(self.compared)?;
        let Some(coordinator) = self.coordinator else {
            context.route_to_default();
            context.version::<OffsetFetchRequest>()?;
            return context
                .send(&find_coordinator_request(GROUP, id), 4, 0)
                .then_some(Task::FindCoordinator);
        };
        context.route_to(coordinator);
        context.version::<OffsetFetchRequest>()?;
        context.send(&offset_fetch_request(id), 7, 0).then_some(Task::OffsetFetch(id))
    }

    fn fetch(&mut self, is_last: bool, context: &mut WorkloadContext<'_>) -> Option<Task> {
        self.last_partition = (self.last_partition + 1) % PARTITIONS;
        let partition = self.last_partition;
        route_to_leader(partition, context).then_some(())?;
        context.version::<FetchRequest>()?;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset: self.partitions.entry(partition).or_default().position,
            partition_max_bytes: i32::try_from(context.random.between(100, 5_000)).ok()?,
            ..FetchPartition::default()
        }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..FetchTopic::default() }];
        let peeks = context.random.per_mille(50);
        let request = FetchRequest {
            replica_id: -1,
            isolation_level: (!peeks).into(),
            session_epoch: -1,
            topics,
            ..Default::default()
        };
        context.send(&request, 12, 0).then_some(if peeks {
            Task::FetchUncommitted
        } else {
            Task::Fetch { partition, is_last }
        })
    }

    fn handle_fetch(
        &mut self,
        partition: i32,
        is_last: bool,
        data: PartitionData,
        context: &mut WorkloadContext<'_>,
    ) -> Result<(), String> {
        let state = self.partitions.entry(partition).or_default();
        let stable = data.last_stable_offset;
        let held = self.ends.observe(partition, stable, data.high_watermark, context.now());
        if held > OPEN_MAX && context.oracle.is_calm_for(OPEN_MAX) {
            context
                .oracle
                .violated(TransactionsEnd::RULE, format!("partition {partition} at {stable}"));
        }
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        let mut aborting = BTreeSet::new();
        let bytes = data.records.and_then(Records::into_memory).unwrap_or_default();
        for batch in ReceivedBatches::parse_fetched(bytes).batches {
            let batch = batch.validate().map_err(|error| error.to_string())?;
            let header = *batch.header();
            if header.end_offset().0 > stable {
                return Err(format!(
                    "offset {} is served, and {stable} is not stable",
                    header.base_offset
                ));
            }
            let begun = aborted.extract_if(.., |one| one.first_offset <= header.base_offset.0);
            aborting.extend(begun.map(|one| one.producer_id));
            state.position = header.end_offset().0;
            if header.attributes.is_control() {
                aborting.remove(&header.producer_id.0);
            } else if header.attributes.is_transactional()
                && !aborting.contains(&header.producer_id.0)
            {
                for record in batch.records(usize::MAX).map_err(|error| error.to_string())? {
                    let value = record.map_err(|error| error.to_string())?.value;
                    let number = value
                        .and_then(|bytes| bytes.first_chunk().copied())
                        .map(u64::from_be_bytes);
                    let number = number
                        .and_then(|number| usize::try_from(number).ok())
                        .ok_or("a record without a number")?;
                    context.oracle.ledger().record_read(number, partition)?;
                }
            }
        }
        state.is_settled = is_last && state.position == data.high_watermark;
        Ok(())
    }

    fn check_offset(
        &mut self,
        id: &str,
        response: &OffsetFetchResponse,
        context: &mut WorkloadContext<'_>,
    ) {
        self.coordinator = None;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let told = partition
            .filter(|one| one.error_code == 0 && response.error_code == 0)
            .map(|one| one.committed_offset);
        let expected = context.oracle.ledger().offset_of(id);
        if told == Some(expected) {
            self.compared += 1;
        } else {
            // The group's offset differs from the ledger's. Read the partitions again, because the last transfer may
            // have been committed since they were read.
            self.partitions.values_mut().for_each(|state| state.is_settled = false);
            self.pending_reason = Some(format!("offset {expected} of {id}, not {told:?}"));
        }
    }
}

impl Workload for Auditor {
    fn name(&self) -> String {
        "the auditor".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        match self.in_flight.take() {
            Some(Task::Fetch { partition, is_last }) => {
                let topics = context
                    .read::<FetchResponse>(answer)
                    .map(|response| response.responses)
                    .unwrap_or_default();
                let data = topics
                    .into_iter()
                    .flat_map(|topic| topic.partitions)
                    .find(|data| data.error_code == 0);
                if let Some(Err(wrong)) =
                    data.map(|data| self.handle_fetch(partition, is_last, data, context))
                {
                    context
                        .oracle
                        .violated("only committed transactions are read, and once", wrong);
                }
            }
            Some(Task::FetchUncommitted) => {
                let topics = context.read::<FetchResponse>(answer).unwrap_or_default().responses;
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                if let Some(data) = partitions
                    .find(|data| data.error_code == 0 && data.aborted_transactions.is_some())
                {
                    let told = format!("partition {}", data.partition_index);
                    context.oracle.violated(
                        "only `read_committed` gets a list of aborted transactions",
                        told,
                    );
                }
            }
            Some(Task::FindCoordinator) => {
                self.coordinator = context.read(answer).as_ref().and_then(coordinator_in)
            }
            Some(Task::OffsetFetch(id)) => {
                let response = context.read(answer).unwrap_or_default();
                self.check_offset(id, &response, context);
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        (self.in_flight, self.coordinator) = (None, None);
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        if self.is_done() {
            return;
        }
        if self.in_flight.is_none() {
            self.in_flight = self.send_next(context);
        }
        context.wake_after_ms(if self.winding_down { RETRY_MS } else { PAUSE_MS });
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (self.compared < IDS.len()).then(|| self.pending_reason.clone().unwrap_or_default())
    }
}
