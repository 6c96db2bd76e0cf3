//! Parses the record locks that a ShareFetch acquired, and builds their acknowledgements.

use super::{check_code, job_in, key_of, record_event, records_in};
use crate::client::workload::WorkloadContext;
use crate::random::Random;
use headwater_history::{AckStatus, AckType, Process, ShareEvent, Value};
use headwater_protocol::messages::share_acknowledge::AcknowledgementBatch;
use headwater_protocol::messages::share_fetch::PartitionData;
use headwater_types::{ErrorCode, Offset};
use std::collections::BTreeMap;

const GAP: i8 = 0;
const RENEW: i8 = 4;

/// An upper bound on valid offsets: no simulation run writes this many records to a partition.
const RANGE_MAX: i64 = 1 << 20;

/// A job whose number is a multiple of this is a poison message. Every worker releases it, so it reaches the delivery
/// limit.
const POISON_EVERY: u64 = 37;
/// Every worker rejects jobs whose number is a multiple of this.
const INVALID_EVERY: u64 = 41;

/// An acquisition lock on one offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lock {
    pub offset: i64,
    pub count: i16,
    /// The job at this offset; `None` for a transaction marker.
    pub job: Option<Value>,
}

/// Returns one `Lock` for each offset acquired in a partition's ShareFetch response, in offset order.
pub(super) fn locks_in(data: PartitionData) -> Result<Vec<Lock>, String> {
    let mut jobs = BTreeMap::new();
    for record in records_in(data.records)? {
        jobs.insert(record.offset.0, job_in(&record)?);
    }
    let (mut locks, mut next) = (Vec::new(), 0);
    for range in &data.acquired_records {
        let (first, last, count) = (range.first_offset, range.last_offset, range.delivery_count);
        if first < next || !(first..RANGE_MAX).contains(&last) {
            return Err(format!("the ranges are {:?}", data.acquired_records));
        }
        next = last + 1;
        locks.extend((first..next).map(|offset| Lock { offset, count, job: jobs.remove(&offset) }));
    }
    Ok(locks)
}

/// The acknowledgements of one request: for each partition, ascending offsets with their types.
#[derive(Debug, Default)]
pub(super) struct Acks(pub BTreeMap<i32, Vec<(i64, i8)>>);

impl Acks {
    /// Chooses an acknowledgement type for each acquired record. If `renews` is set, renews every record's lock
    /// instead.
    pub fn draw(locks: &BTreeMap<i32, Vec<Lock>>, renews: bool, random: &mut Random) -> Self {
        let mut decide = |job: Option<Value>| match job {
            None => GAP,
            Some(_) if renews => RENEW,
            Some(job) if job.0.is_multiple_of(POISON_EVERY) => AckType::Release.code(),
            Some(job) if job.0.is_multiple_of(INVALID_EVERY) => AckType::Reject.code(),
            Some(_) => match random.below(100) {
                0 => AckType::Reject.code(),
                1..8 => AckType::Release.code(),
                _ => AckType::Accept.code(),
            },
        };
        let mut all = Self::default();
        for (partition, locks) in locks.iter().filter(|(_, locks)| !locks.is_empty()) {
            let acks = locks.iter().map(|lock| (lock.offset, decide(lock.job)));
            all.0.insert(*partition, acks.collect());
        }
        all
    }

    /// Builds one batch for each run of consecutive offsets. A batch has one type per offset, or a single type if all
    /// are equal.
    pub fn batches(&self, partition: i32) -> Vec<AcknowledgementBatch> {
        let acks = self.0.get(&partition).map(Vec::as_slice).unwrap_or_default();
        let batch = |run: &[(i64, i8)]| {
            let ((first_offset, first_type), (last_offset, _)) = (*run.first()?, *run.last()?);
            let mut acknowledge_types: Vec<i8> = run.iter().map(|(_, kind)| *kind).collect();
            if acknowledge_types.iter().all(|kind| *kind == first_type) {
                acknowledge_types.truncate(1);
            }
            Some(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types,
                ..Default::default()
            })
        };
        acks.chunk_by(|one, next| one.0 + 1 == next.0).filter_map(batch).collect()
    }

    /// Adds the acknowledgements of a partition to the history.
    pub fn report(
        &self,
        member: Process,
        partition: i32,
        status: AckStatus,
        context: &mut WorkloadContext<'_>,
    ) {
        for &(offset, code) in self.0.get(&partition).into_iter().flatten() {
            let (key, offset) = (key_of(partition), Offset(offset));
            match AckType::from_code(code) {
                Some(kind) => {
                    record_event(ShareEvent::Ack { member, key, offset, kind, status }, context)
                }
                None if status != AckStatus::Confirmed => {}
                None if code == GAP => context.oracle.count("gaps confirmed"),
                None => context.oracle.count("renewals confirmed"),
            }
        }
    }
}

/// Classifies an acknowledgement as confirmed or refused by its error code. Returns `None` if the code leaves the
/// outcome unknown.
pub(super) fn status_of(code: i16, context: &mut WorkloadContext<'_>) -> Option<AckStatus> {
    use ErrorCode::{
        InvalidRecordState, InvalidRequest, InvalidShareSessionEpoch, ShareSessionNotFound,
    };
    // Allow `InvalidRequest`: as in Kafka, a new leader returns it for an offset that it has not delivered to any
    // member yet.
    check_code(code, &[InvalidRecordState, InvalidRequest], "an acknowledgement", context);
    match ErrorCode::from_code(code)? {
        ErrorCode::None => Some(AckStatus::Confirmed),
        InvalidRecordState | InvalidRequest | InvalidShareSessionEpoch | ShareSessionNotFound => {
            Some(AckStatus::Refused)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_at_a_hole_and_has_one_type_or_one_for_each_offset() {
        let acks = Acks([(0, vec![(3, 1), (4, 1), (6, 1), (7, 0), (8, 3)])].into());
        let batches = acks.batches(0).into_iter();
        let found: Vec<_> =
            batches.map(|one| (one.first_offset, one.last_offset, one.acknowledge_types)).collect();
        assert_eq!(found, [(3, 4, vec![1]), (6, 8, vec![1, 0, 3])]);
        assert!(acks.batches(1).is_empty());
    }
}
