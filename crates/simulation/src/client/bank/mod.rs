//! A bank whose transfers are transactions: each writes to several partitions, and commits an offset with them.
//!
//! [`Teller`]s are the transactional producers that make the transfers, and two of them fence each other. The
//! [`Auditor`] reads with `read_committed`. The [`Ledger`] records the outcome that each teller saw. The
//! [`OneShotProducer`] checks that producer ids expire.

mod auditor;
mod ledger;
mod one_shot;
mod teller;

pub use auditor::Auditor;
pub use ledger::Ledger;
pub use one_shot::OneShotProducer;
pub use teller::Teller;

use super::administrator::TIMEOUT_MS;
use super::workload::WorkloadContext;
use crate::machine::Clock;
use crate::network::MachineId;
use headwater_protocol::messages::find_coordinator::{
    FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::Records;

const TOPIC: &str = "bank";
const PARTITIONS: i32 = 3;

/// The transactional ids. Each is also the id of the consumer group whose offsets its transactions commit.
const IDS: [&str; 2] = ["teller-alone", "teller-shared"];

/// The `transaction.timeout.ms` of the tellers, which are this workload's transactional producers.
const TRANSACTION_TIMEOUT_MS: u64 = 4_000;

/// How far record timestamps lie in the past, in ms, as in a program that processes old events. This exceeds
/// the default `producer.id.expiration.ms`, which must not matter.
const EVENT_AGE_MS: i64 = 2 * 24 * 60 * 60 * 1_000;

/// Each transfer commits its own number as the group's offset for both of these partitions. The second may also hold a
/// non-transactional offset that expires during the transaction.
const OFFSET_PARTITIONS: [i32; 2] = [0, 1];

/// The retry backoff after an error, in ms.
const RETRY_MS: u64 = 100;

/// The key types of FindCoordinator.
pub(super) const GROUP: i8 = 0;
pub(super) const TRANSACTION: i8 = 1;

/// Directs the following requests to the leader of a partition of the bank topic. Returns false if it has no leader.
fn route_to_leader(partition: i32, context: &mut WorkloadContext<'_>) -> bool {
    context.route_to_leader_of(TOPIC, partition).is_some()
}

/// Builds a Produce request for partition `index`, with one record whose value is the transfer number.
fn one_record(
    index: i32,
    options: BatchOptions,
    transfer: usize,
    context: &WorkloadContext<'_>,
) -> Option<ProduceRequest> {
    let mut batch = BatchBuilder::new(options);
    let timestamp = Clock::default().now(context.now()).wall_ms - EVENT_AGE_MS;
    let value = (transfer as u64).to_be_bytes();
    batch.push(NewRecord { timestamp, value: Some(&value), ..NewRecord::default() }).ok()?;
    let records = Some(Records::in_memory(batch.finish().ok()?.into_bytes()));
    let partition_data = vec![PartitionProduceData { index, records, ..Default::default() }];
    let topic_data =
        vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
    Some(ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() })
}

pub(super) fn find_coordinator_request(key_type: i8, id: &'static str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key_type, coordinator_keys: vec![id.into()], ..Default::default() }
}

pub(super) fn coordinator_in(response: &FindCoordinatorResponse) -> Option<MachineId> {
    let coordinator = response.coordinators.first().filter(|one| one.error_code == 0)?;
    Some(MachineId::of_host(&coordinator.host).unwrap_or(MachineId(0)))
}

/// Builds an OffsetFetch request (version 7) with `require_stable`, for the group that is named after the transactional
/// id `id`.
fn offset_fetch_request(id: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic {
        name: TOPIC.into(),
        partition_indexes: OFFSET_PARTITIONS.into(),
        ..Default::default()
    };
    OffsetFetchRequest {
        group_id: id.into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    }
}
