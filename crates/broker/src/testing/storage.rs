//! Gives test brokers a small disk or an object store.

use super::TestBroker;
use headwater_tier::OpenStore;
use std::sync::OnceLock;
use std::time::Duration;

pub(super) static OPEN_STORE: OnceLock<OpenStore> = OnceLock::new();

/// Sets the function with which this process's test brokers open tiered storage, except for `file:` URLs. Only the
/// first call has an effect.
pub fn open_stores_with(open: OpenStore) {
    OPEN_STORE.get_or_init(|| open);
}

/// Makes each log directory report a disk of this size. Writes beyond it still succeed.
///
/// # Panics
/// As for [`TestBroker::advance`].
#[track_caller]
pub fn set_disk_size(broker: &TestBroker, bytes: u64) {
    broker.disk.set_size(bytes);
    // Measure at once. Until its next tick, the broker would rely on the free space of the real disk.
    broker.advance(Duration::ZERO);
}
