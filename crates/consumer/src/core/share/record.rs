//! A delivered record, and the ways to acknowledge it.

use super::Key;
use crate::core::Record;
use headwater_types::BrokerId;

/// The acknowledgement type of an offset without a record.
pub(super) const GAP: i8 = 0;

/// The outcome of the work on a [`ShareRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Acknowledgement {
    /// The work is done. The group does not get the record again.
    Accept = 1,
    /// The work failed this time. The record is delivered again, up to the group's delivery limit.
    Release = 2,
    /// The work can never succeed. The group does not get the record again.
    Reject = 3,
    /// The record is still being processed, so its acquisition lock timer restarts. Requires Headwater, or Apache Kafka
    /// 4.2 or later.
    Renew = 4,
}

/// One delivery of a record to a member of a share group. It dereferences to its [`Record`].
#[derive(Clone, Debug)]
pub struct ShareRecord {
    pub(super) record: Record,
    pub(super) delivery_count: u16,
    pub(super) broker: BrokerId,
    pub(super) key: Key,
    /// Identifies the fetch response that returned the record, so that acknowledging a stale copy cannot affect a later
    /// redelivery.
    pub(super) serial: u64,
}

impl ShareRecord {
    /// How many times the record has been delivered to the group, including this delivery. Deliveries from before a
    /// broker failure may be missing from the count.
    pub fn delivery_count(&self) -> u16 {
        self.delivery_count
    }
}

impl std::ops::Deref for ShareRecord {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}
