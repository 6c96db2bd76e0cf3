//! Metrics of mirrors. Each broker reports the partitions that it leads.

use crate::shared::Shared;
use headwater_client::internal::Page;
use headwater_metadata::extension::MirrorState;
use headwater_mirror::{lag, missed_ranges};
use headwater_types::TopicPartition;
use std::collections::BTreeMap;

pub(crate) fn render(page: &mut Page, shared: &Shared) {
    let (view, board, me) = (shared.node.view(), shared.node.mirror_state(), shared.node.me());
    for mirror in view.image.mirrors() {
        let name = mirror.name.as_str();
        let stats = shared.mirrors.status.fetch_stats(name);
        let now_ms = shared.clock.monotonic_ms();
        let silence_ms = stats.oldest_fetch_ms.map_or(0, |at_ms| now_ms.saturating_sub(at_ms));
        let labels = [("mirror", name)];
        page.add("headwater_mirror_bytes_total", &labels, stats.bytes);
        page.add("headwater_mirror_diverged_records_total", &labels, stats.diverged_records);
        page.add("headwater_mirror_source_silence_seconds", &labels, silence_ms / 1_000);
        // Report the number of paused topics, because other metrics hide them: they do not affect
        // `headwater_mirror_source_silence_seconds`, and their lag is frozen or unknown.
        let paused =
            view.image.topics_of_mirror(name).filter(|entry| entry.state == MirrorState::Paused);
        page.add("headwater_mirror_paused_topics", &labels, paused.count());
        let mut missed: BTreeMap<_, i64> = BTreeMap::new();
        for (at, ranges) in missed_ranges(&view.image, name) {
            let sum = missed.entry(at.topic).or_default();
            *sum = sum.saturating_add(ranges.count);
        }
        for entry in view.image.topics_of_mirror(name).filter(|entry| entry.is_read_only()) {
            let Some(topic) = view.image.topic(entry.id) else { continue };
            let (mut sum, mut unknown, mut failed) = (0_i64, 0_usize, 0_usize);
            for (partition, _) in topic.partitions().filter(|(_, one)| one.leader == Some(me)) {
                let progress = board.progress(TopicPartition { topic: entry.id, partition });
                match progress.as_ref().and_then(lag) {
                    Some(lag) => sum = sum.saturating_add(lag),
                    None => unknown += 1,
                }
                failed += usize::from(
                    entry.failure(partition).is_some() && !entry.is_deleted_at_source(),
                );
            }
            let labels = [("mirror", name), ("topic", entry.name.as_str())];
            page.add("headwater_mirror_lag_offsets", &labels, sum);
            page.add("headwater_mirror_lag_unknown_partitions", &labels, unknown);
            page.add("headwater_mirror_failed_partitions", &labels, failed);
            let missed = missed.get(&entry.id).copied().unwrap_or(0);
            page.add("headwater_mirror_missed_offsets", &labels, missed);
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for note in board.diagnostics(name) {
            *counts.entry(note.kind).or_default() += 1;
        }
        for (kind, count) in counts {
            page.add("headwater_mirror_findings", &[("mirror", name), ("kind", kind)], count);
        }
    }
}
