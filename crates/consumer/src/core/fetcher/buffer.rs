//! Keeps the fetched records within their memory limits, and shares those among the partitions.

use super::Fetcher;
use crate::core::fetched::Fetched;
use crate::core::limits::FETCH_BYTES_MIN;
use crate::core::partition::TopicPartition;
use crate::core::positions::{FetchState, Position, Positions};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The worker loop fetches no more of a partition that has this fraction of the prefetch limit.
const PARTITION_FRACTION: usize = 8;

/// A fetch counts as at least this many bytes toward that fraction, so that tiny fetches cannot pile up.
const FETCH_WEIGHT_MIN: usize = 16 << 10;

/// A partition's state in the buffer.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct BufferState {
    /// Whether the worker loop has no room for more records of the partition.
    pub is_full: bool,
    /// Whether fetched records were dropped since the partition became full.
    pub is_evicted: bool,
    /// A smaller `max.partition.fetch.bytes`, after the buffer had no room for a whole fetch.
    pub fetch_bytes_max: Option<i32>,
    /// When the worker loop last took records.
    pub read_ms: u64,
}

impl Fetcher {
    /// Like `next_fetched`, but the partitions take turns. The one with the fewest unfinished records is first, so that
    /// slow handlers of one partition do not get all free slots.
    #[cfg(feature = "net")]
    pub(in crate::core) fn next_in_turn(
        &mut self,
        now_ms: u64,
        turn_records_max: usize,
        positions: &mut Positions,
    ) -> Option<(BrokerId, Box<Fetched>)> {
        // A turn lasts a millisecond, because the change takes time. In each millisecond one turn may end early.
        let is_over = std::mem::replace(&mut self.turn_ms, now_ms) != now_ms;
        let ends_early = !is_over && self.early_turn_ms != now_ms && {
            let current = self.buffered.front().and_then(|(_, it)| positions.get(it.source()));
            current.is_some_and(|it| it.in_progress.held.len() >= turn_records_max)
        };
        if ends_early {
            self.early_turn_ms = now_ms;
        }
        // Each partition that has had a turn keeps a decompressed batch, so the turns stop while those exceed the limit.
        if (is_over || ends_early)
            && let Some(last) = self.buffered.front().map(|(_, it)| it.source().clone())
            && self.buffered.iter().map(|(_, it)| it.decompressed_bytes()).sum::<usize>()
                <= self.settings.prefetch_bytes
        {
            self.move_to_back(|source| *source == last);
            let open = self.buffered.iter().filter_map(|(_, it)| {
                let state = positions.get(it.source()).filter(|state| !state.buffer.is_full)?;
                Some((state.in_progress.held.len(), it.source()))
            });
            if let Some(next) = open.min_by_key(|it| it.0).map(|it| it.1.clone()) {
                self.move_to_back(|source| *source != next);
            }
        }
        let next = self.next_fetched(positions)?;
        positions.get_mut(next.1.source())?.buffer.read_ms = now_ms;
        Some(next)
    }

    #[cfg(feature = "net")]
    fn move_to_back(&mut self, moves: impl Fn(&TopicPartition) -> bool) {
        self.buffered.make_contiguous().sort_by_key(|(_, it)| moves(it.source()));
    }

    /// The partitions of which the worker loop has enough records.
    pub(super) fn buffered_enough(&self) -> BTreeSet<TopicPartition> {
        let mut bytes: BTreeMap<&TopicPartition, usize> = BTreeMap::new();
        for (_, fetched) in self.buffered.iter().filter(|_| self.is_worker) {
            *bytes.entry(fetched.source()).or_default() += fetched.bytes().max(FETCH_WEIGHT_MIN);
        }
        bytes.retain(|_, bytes| *bytes >= self.settings.prefetch_bytes / PARTITION_FRACTION);
        bytes.into_keys().cloned().collect()
    }

    /// The buffered bytes from this broker that can be delivered now. Other buffered records, e.g. of paused
    /// partitions, do not count: polling does not drain them, so they would block further fetches.
    pub(super) fn buffered_bytes(&self, broker: BrokerId, positions: &Positions) -> usize {
        let of_broker = self.buffered.iter().filter(|(from, _)| *from == broker);
        let wanted = of_broker.filter(|(_, fetched)| is_deliverable(fetched, positions));
        wanted.map(|(_, fetched)| fetched.bytes()).sum()
    }

    /// Discards buffered records that a seek or a revocation has made obsolete. Records of paused and full partitions
    /// are kept up to a separate limit; the excess is dropped and fetched again later.
    pub(super) fn trim_buffer(&mut self, positions: &mut Positions) {
        let (mut paused_bytes, limit_bytes) = (0, self.settings.prefetch_bytes);
        let share_bytes = (limit_bytes / positions.len().max(1)).max(FETCH_BYTES_MIN);
        self.buffered.retain(|(_, fetched)| {
            let Some(assigned) = positions.current(fetched.source(), fetched.generation) else {
                return false;
            };
            if !assigned.paused && !assigned.buffer.is_full {
                return true;
            }
            let position = Position { offset: fetched.next_offset(), epoch: fetched.epoch() };
            let is_behind_a_gap =
                matches!(assigned.fetch_state, FetchState::At(next) if next.offset <= position.offset);
            if is_behind_a_gap {
                return false;
            }
            let bytes = fetched.bytes() + fetched.decompressed_bytes();
            if paused_bytes + bytes <= limit_bytes || (paused_bytes == 0 && !assigned.paused) {
                paused_bytes += bytes;
                return true;
            }
            assigned.fetch_state = FetchState::At(position);
            if assigned.buffer.is_full {
                assigned.buffer.is_evicted = true;
                assigned.buffer.fetch_bytes_max = i32::try_from(share_bytes).ok();
            }
            false
        });
    }
}

/// Whether these records can be delivered now.
pub(super) fn is_deliverable(fetched: &Fetched, positions: &Positions) -> bool {
    positions.get(fetched.source()).is_some_and(|assigned| {
        assigned.generation == fetched.generation
            && !assigned.paused
            && !assigned.buffer.is_full
            && !assigned.pending_revocation
    })
}
