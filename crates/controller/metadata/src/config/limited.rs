//! The sizes that a memory limit lowers.
//!
//! A limit lowers a default to its budget's share. A value that the operator has chosen stands as far as the process
//! can hold it. The controller rejects a larger dynamic value (`decide/capacity.rs`).

use super::BrokerConfig;
use super::layers::Layers;
use super::table::ConfigTable;
use super::typed::Source;
use headwater_settings::{Budget, Memory};
use std::fmt;

const REQUEST: &str = "socket.request.max.bytes";
const MESSAGE: &str = "message.max.bytes";
/// A memory limit leaves at least this much for a request, so that a batch of the default size fits.
const REQUEST_BYTES_MIN: usize = 2 << 20;
/// A request has room for this much besides its largest batch.
const REQUEST_ROOM_BYTES: usize = 512 << 10;
/// The cleaners' key maps may take as much as this many of the largest items.
const KEY_MAP_ITEMS: usize = 2;

/// A setting whose effective value is lower than the configured one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoweredSetting {
    /// The setting's name.
    pub name: &'static str,
    /// The configured value, or the default.
    pub configured: usize,
    /// The value in force.
    pub effective: usize,
    /// Whether the operator has set it.
    pub is_set: bool,
}

/// The settings that the memory limit has lowered.
pub fn lowered_settings(layers: Layers<'_>) -> Vec<LoweredSetting> {
    if memory(layers).limit().is_none() {
        return Vec::new();
    }
    let it = BrokerConfig::resolve(layers);
    let size = |value: i32| usize::try_from(value).unwrap_or(0);
    let effective = [
        (REQUEST, it.socket_request_max_bytes),
        (MESSAGE, batch_bytes_max(layers).unwrap_or(usize::MAX)),
        ("fetch.max.bytes", size(it.fetch_max_bytes)),
        ("replica.fetch.max.bytes", size(it.replica_fetch_max_bytes)),
        ("replica.fetch.response.max.bytes", size(it.replica_fetch_response_max_bytes)),
        ("remote.log.reader.cache.bytes", it.remote_reader_cache_bytes),
        ("log.cleaner.dedupe.buffer.size", it.log_cleaner_dedupe_buffer_bytes),
        ("log.cleaner.io.buffer.size", it.log_cleaner_io_buffer_bytes),
        ("metadata.log.max.record.bytes.between.snapshots", it.metadata_snapshot_bytes as usize),
    ];
    let all = effective.into_iter().map(|(name, effective)| {
        let is_set = layers.set_text(name).is_some();
        LoweredSetting { name, configured: layers.get(name), effective, is_set }
    });
    all.filter(|setting| setting.effective < setting.configured).collect()
}

impl fmt::Display for LoweredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, configured, effective, .. } = self;
        write!(f, "the memory limit lowers {name} from {configured} to {effective}")
    }
}

pub(super) fn memory(layers: Layers<'_>) -> Memory {
    let name = "memory.limit.bytes";
    Memory::of_broker(layers.set_text(name).map(|_| layers.get(name)))
}

/// The largest request.
pub(super) fn request_bytes_max(layers: Layers<'_>) -> usize {
    let configured: usize = layers.get(REQUEST);
    let for_message = layers.get::<usize>(MESSAGE).saturating_add(REQUEST_ROOM_BYTES);
    let usual = memory(layers).cap(Budget::HugeFrames, configured).max(for_message);
    chosen_or(layers, REQUEST, usual).max(REQUEST_BYTES_MIN).min(configured)
}

/// The largest batch that a request can carry, if the memory limit has lowered the requests.
pub(super) fn batch_bytes_max(layers: Layers<'_>) -> Option<usize> {
    match request_bytes_max(layers) {
        bytes if bytes < layers.get(REQUEST) => Some(bytes.saturating_sub(REQUEST_ROOM_BYTES)),
        _ => None,
    }
}

/// The operator's value of a size, or else `usual`, lowered to what the process can hold. Kafka's default counts as no
/// choice, because Kafka's sample files list it.
pub(super) fn chosen_or(layers: Layers<'_>, name: &str, usual: usize) -> usize {
    let default = ConfigTable::get().broker(name).and_then(super::layers::default_value);
    let wanted = if layers.value(name) == default { usual } else { layers.get(name) };
    wanted.min(item_bytes_max(memory(layers)))
}

/// The size of a buffer, lowered to what the process can hold.
pub(super) fn buffer_bytes(layers: Layers<'_>, name: &str) -> usize {
    chosen_or(layers, name, layers.get(name))
}

/// The most that the cleaners' key maps may borrow.
pub(crate) fn key_map_bytes_max(memory: Memory) -> usize {
    item_bytes_max(memory).saturating_mul(KEY_MAP_ITEMS)
}

/// The most that one request or buffer may take.
pub(crate) fn item_bytes_max(memory: Memory) -> usize {
    memory.item_bytes_max().unwrap_or(usize::MAX)
}
