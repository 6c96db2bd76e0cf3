//! Reads the bank topic with `read_committed`, and verifies all transfers once the tellers have stopped.

use super::{
    GROUP, IDS, PARTITIONS, RETRY_MS, TOPIC, TRANSACTION_TIMEOUT_MS, found, search,
    stable_offset_of, turn_to_leader,
};
use crate::agenda::{MS, Micros};
use crate::client::desk::{Desk, Role, Workload};
use crate::invariants::TransactionsEnd;
use crate::network::MachineId;
use headwater_client::core::Answer;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use headwater_protocol::records::ReceivedBatches;
use headwater_protocol::wire::Records;
use std::collections::{BTreeMap, BTreeSet};

/// A transaction ends at most 10 s after its timeout (I15).
const OPEN_MAX: Micros = (TRANSACTION_TIMEOUT_MS + 10_000) * MS;

/// Pause between two requests while the tellers work, in ms.
const PAUSE_MS: u64 = 300;

/// The auditor.
#[derive(Debug, Default)]
pub struct Auditor {
    places: BTreeMap<i32, Place>,
    ends: TransactionsEnd,
    /// The partition of the last fetch.
    turn: i32,
    under_way: Option<Task>,
    /// The coordinator of the next group whose offset is compared.
    coordinator: Option<MachineId>,
    /// How many groups have the right offset.
    compared: usize,
    /// The reason why the final audit has not finished.
    open_item: Option<String>,
    winding_down: bool,
}

#[derive(Debug, Default)]
struct Place {
    position: i64,
    /// Whether the last response since the tellers stopped showed no open transaction and no more records.
    is_settled: bool,
}

#[derive(Clone, Copy, Debug)]
enum Task {
    Fetch {
        partition: i32,
        is_last: bool,
    },
    /// A fetch with `read_uncommitted`, whose records do not count.
    Peek,
    Find,
    Offset(&'static str),
}

impl Auditor {
    fn begin(&mut self, desk: &mut Desk<'_>) -> Option<Task> {
        let open_item = desk.oracle.books().open_item();
        let unsettled = (0..PARTITIONS)
            .find(|index| self.places.get(index).is_none_or(|place| !place.is_settled));
        let is_last = self.winding_down && open_item.is_none();
        if is_last && desk.oracle.books().is_empty() {
            // The topic may not exist.
            self.compared = IDS.len();
            return None;
        }
        if let Some(item) = open_item
            .or(unsettled.map(|index| format!("the end of all transactions in partition {index}")))
        {
            self.open_item = Some(item);
            return self.fetch(is_last, desk);
        }
        let id = *IDS.get(self.compared)?;
        let Some(coordinator) = self.coordinator else {
            desk.turn_home();
            desk.version::<OffsetFetchRequest>()?;
            return desk.send(&search(GROUP, id), 4, 0).then_some(Task::Find);
        };
        desk.turn_to(coordinator);
        desk.version::<OffsetFetchRequest>()?;
        desk.send(&stable_offset_of(id), 7, 0).then_some(Task::Offset(id))
    }

    fn fetch(&mut self, is_last: bool, desk: &mut Desk<'_>) -> Option<Task> {
        self.turn = (self.turn + 1) % PARTITIONS;
        let partition = self.turn;
        turn_to_leader(partition, desk).then_some(())?;
        desk.version::<FetchRequest>()?;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset: self.places.entry(partition).or_default().position,
            partition_max_bytes: i32::try_from(desk.random.between(100, 5_000)).ok()?,
            ..FetchPartition::default()
        }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..FetchTopic::default() }];
        let peeks = desk.random.per_mille(50);
        let request = FetchRequest {
            replica_id: -1,
            isolation_level: (!peeks).into(),
            session_epoch: -1,
            topics,
            ..Default::default()
        };
        desk.send(&request, 12, 0).then_some(if peeks {
            Task::Peek
        } else {
            Task::Fetch { partition, is_last }
        })
    }

    fn fetched(
        &mut self,
        partition: i32,
        is_last: bool,
        data: PartitionData,
        desk: &mut Desk<'_>,
    ) -> Result<(), String> {
        let place = self.places.entry(partition).or_default();
        let stable = data.last_stable_offset;
        let held = self.ends.see(partition, stable, data.high_watermark, desk.now());
        if held > OPEN_MAX && desk.oracle.is_calm_for(OPEN_MAX) {
            desk.oracle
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
            place.position = header.end_offset().0;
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
                    desk.oracle.books().read(number, partition)?;
                }
            }
        }
        place.is_settled = is_last && place.position == data.high_watermark;
        Ok(())
    }

    fn compare(&mut self, id: &str, response: &OffsetFetchResponse, desk: &mut Desk<'_>) {
        self.coordinator = None;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let told = partition
            .filter(|one| one.error_code == 0 && response.error_code == 0)
            .map(|one| one.committed_offset);
        let expected = desk.oracle.books().offset_of(id);
        if told == Some(expected) {
            self.compared += 1;
        } else {
            // The last transfer may have been committed since the partitions were read.
            self.places.values_mut().for_each(|place| place.is_settled = false);
            self.open_item = Some(format!("offset {expected} of {id}, not {told:?}"));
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

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        match self.under_way.take() {
            Some(Task::Fetch { partition, is_last }) => {
                let topics = desk
                    .read::<FetchResponse>(answer)
                    .map(|response| response.responses)
                    .unwrap_or_default();
                let data = topics
                    .into_iter()
                    .flat_map(|topic| topic.partitions)
                    .find(|data| data.error_code == 0);
                if let Some(Err(wrong)) =
                    data.map(|data| self.fetched(partition, is_last, data, desk))
                {
                    desk.oracle.violated("only committed transactions are read, and once", wrong);
                }
            }
            Some(Task::Peek) => {
                let topics = desk.read::<FetchResponse>(answer).unwrap_or_default().responses;
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                if let Some(data) = partitions
                    .find(|data| data.error_code == 0 && data.aborted_transactions.is_some())
                {
                    let told = format!("partition {}", data.partition_index);
                    desk.oracle.violated(
                        "only `read_committed` gets a list of aborted transactions",
                        told,
                    );
                }
            }
            Some(Task::Find) => self.coordinator = desk.read(answer).as_ref().and_then(found),
            Some(Task::Offset(id)) => {
                let response = desk.read(answer).unwrap_or_default();
                self.compare(id, &response, desk);
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        (self.under_way, self.coordinator) = (None, None);
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        if self.is_done() {
            return;
        }
        if self.under_way.is_none() {
            self.under_way = self.begin(desk);
        }
        desk.wake_after_ms(if self.winding_down { RETRY_MS } else { PAUSE_MS });
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (self.compared < IDS.len()).then(|| self.open_item.clone().unwrap_or_default())
    }
}
