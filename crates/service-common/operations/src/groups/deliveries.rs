//! The locks and redeliveries of a share group, as Headwater's partition leaders tell them.

use headwater_client::admin::GroupMember;
use headwater_protocol::extension::share::{ShareLock, ShareProgress};
use serde::Serialize;

/// The work of a share group in one partition. The totals restart at 0 with a new leader, and after the group was idle.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Deliveries {
    /// The records that members hold now.
    pub locks: i64,
    /// Whether new records wait because of `share.partition.max.record.locks`.
    pub window_full: bool,
    /// The total of deliveries that were not a record's first.
    pub redeliveries: i64,
    /// The total of records that reached the delivery limit without a dead letter topic.
    pub dropped: i64,
    /// The total of dead letters that were written.
    pub dead_letters: i64,
    /// The records whose dead letter is not written yet.
    pub dead_letters_waiting: i64,
    /// The reason why dead letters cannot be written.
    pub dead_letter_problem: Option<String>,
    /// The lock that is held longest.
    pub oldest_lock: Option<Lock>,
}

/// A record that a member holds.
#[derive(Clone, Debug, Serialize)]
pub struct Lock {
    /// The record's offset.
    pub offset: i64,
    /// The time since it was acquired. A renewal does not reset it.
    pub age_ms: i64,
    /// 1 for the first delivery.
    pub delivery_count: i16,
    /// The owner's member id.
    pub member: String,
    /// The owner's `client.id`, unless it has left the group.
    pub client_id: Option<String>,
    /// The owner's host, unless it has left the group.
    pub host: Option<String>,
}

impl Deliveries {
    pub(crate) fn new(progress: ShareProgress, members: &[GroupMember]) -> Self {
        let lock = |lock: ShareLock| {
            let owner = members.iter().find(|member| member.id == lock.member_id);
            Lock {
                offset: lock.offset,
                age_ms: lock.age_ms,
                delivery_count: lock.delivery_count,
                member: lock.member_id,
                client_id: owner.map(|member| member.client_id.clone()),
                host: owner.map(|member| member.host.clone()),
            }
        };
        Self {
            locks: progress.locks,
            window_full: progress.is_window_full,
            redeliveries: progress.redeliveries,
            dropped: progress.dropped,
            dead_letters: progress.dead_letters,
            dead_letters_waiting: progress.dead_letters_waiting,
            dead_letter_problem: Some(progress.dead_letter_problem).filter(|it| !it.is_empty()),
            oldest_lock: progress.oldest_lock.map(lock),
        }
    }
}
