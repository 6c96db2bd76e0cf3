//! A bank whose transfers are transactions: each writes to several partitions, and commits an offset with them.
//!
//! [`Teller`]s make the transfers, and two of them fence each other. The [`Auditor`] reads with `read_committed`. The
//! [`Books`] know how each transfer has ended for its teller.

mod auditor;
mod books;
mod teller;

pub use auditor::Auditor;
pub use books::Books;
pub use teller::Teller;

use super::desk::Desk;
use crate::network::MachineId;
use headwater_protocol::messages::find_coordinator::{
    FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use headwater_types::TopicId;

const TOPIC: &str = "bank";
const PARTITIONS: i32 = 3;

/// The transactional ids. Each has a group of the same name.
const IDS: [&str; 2] = ["teller-alone", "teller-shared"];

/// `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: u64 = 4_000;

/// Pause after an error, in ms.
const RETRY_MS: u64 = 100;

/// Kafka's numbers of the keys that have coordinators.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Sends what follows to the leader of a partition of the bank. Returns false if it has none.
fn turn_to_leader(partition: i32, desk: &mut Desk<'_>) -> bool {
    let topic =
        desk.oracle.image().and_then(|image| image.topic_id(TOPIC)).unwrap_or(TopicId::ZERO);
    desk.oracle.leader(topic, partition).map(|leader| desk.turn_to(leader)).is_some()
}

fn search(key_type: i8, id: &'static str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key_type, coordinator_keys: vec![id.into()], ..Default::default() }
}

fn found(response: &FindCoordinatorResponse) -> Option<MachineId> {
    let coordinator = response.coordinators.first().filter(|one| one.error_code == 0)?;
    Some(MachineId::of_host(&coordinator.host).unwrap_or(MachineId(0)))
}

/// Asks for the offset of a transactional id's group, in version 7.
fn stable_offset_of(id: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic {
        name: TOPIC.into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    OffsetFetchRequest {
        group_id: id.into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    }
}
