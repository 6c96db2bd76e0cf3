//! Metrics of tiered storage. Each broker reports the partitions that it leads.

use super::{Tier, needs_store};
use headwater_client::internal::Page;
use headwater_node::Node;
use headwater_tier::{Error, ErrorKind};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

const OPERATIONS: [&str; 3] = ["upload", "read", "delete"];
const KINDS: [&str; 5] = ["unavailable", "misconfigured", "damaged", "missing", "local"];

#[derive(Default)]
pub(super) struct Counters {
    pub uploaded_bytes: AtomicU64,
    pub downloaded_bytes: AtomicU64,
    /// Error counts, keyed by operation and error kind.
    errors: Mutex<BTreeMap<(&'static str, &'static str), u64>>,
}

impl Tier {
    /// Counts a failure of one of the [`OPERATIONS`], and schedules a health check if the store may be the cause.
    pub(super) fn count_error(&self, operation: &'static str, error: &Error) {
        let kind = match error.kind {
            ErrorKind::Unavailable | ErrorKind::Conflict => "unavailable",
            ErrorKind::Misconfigured | ErrorKind::Outdated => "misconfigured",
            ErrorKind::Damaged => "damaged",
            ErrorKind::NotFound => "missing",
            ErrorKind::Local => "local",
            ErrorKind::Fenced => return,
        };
        *self.counters.errors.lock().entry((operation, kind)).or_default() += 1;
        self.suspect_store(error);
    }

    /// Adds the metrics of tiered storage to `page`.
    pub fn render_metrics(&self, page: &mut Page, node: &Node) {
        let view = node.view();
        if !node.server().is_broker() || (self.store().is_err() && !needs_store(&view.image)) {
            return;
        }
        let (now_ms, mut oldest_ms, mut unsaved_ms) = (self.runtime.now().wall_ms, 0, 0);
        let (mut pending_bytes, mut remote_bytes, mut cut_segments) = (0, 0, 0);
        let tiered =
            view.partitions.iter().filter(|(key, _)| view.image.tier_topic(key.topic).is_some());
        let statuses = tiered.filter_map(|(_, partition)| partition.tier_status());
        for status in statuses.filter(|status| status.is_leader) {
            pending_bytes += status.pending_bytes;
            let age_ms = |since: Option<i64>| since.map_or(0, |ms| now_ms.saturating_sub(ms));
            oldest_ms = age_ms(status.pending_since_ms).max(oldest_ms);
            unsaved_ms = age_ms(status.unsaved_since_ms).max(unsaved_ms);
            if let Some(manifest) = &status.manifest {
                remote_bytes += manifest.bytes();
                cut_segments += manifest.cut.len();
            }
        }
        let counters = &self.counters;
        page.add("headwater_tier_store_up", &[], u8::from(self.is_store_up()));
        page.add(
            "headwater_tier_needs_resume",
            &[],
            u8::from(self.needs_resume() || self.has_log_behind()),
        );
        if let Some(seconds) = self.seconds_until_full() {
            page.add("headwater_tier_seconds_until_full", &[], seconds);
        }
        page.add("headwater_tier_pending_bytes", &[], pending_bytes);
        page.add("headwater_tier_oldest_pending_seconds", &[], oldest_ms / 1_000);
        page.add("headwater_tier_oldest_unsaved_seconds", &[], unsaved_ms / 1_000);
        page.add("headwater_tier_remote_bytes", &[], remote_bytes);
        page.add("headwater_tier_cut_segments", &[], cut_segments);
        page.add("headwater_tier_backup_failing_seconds", &[], self.backup_failing_ms() / 1_000);
        page.add("headwater_tier_cache_bytes", &[], self.reader.cache_bytes());
        page.add("headwater_tier_uploaded_bytes_total", &[], counters.uploaded_bytes.load(Relaxed));
        page.add(
            "headwater_tier_downloaded_bytes_total",
            &[],
            counters.downloaded_bytes.load(Relaxed),
        );
        // Report zero counts too, because an alert sees the first error only if the series already existed at zero.
        let errors = counters.errors.lock();
        for operation in OPERATIONS {
            for kind in KINDS {
                let count = errors.get(&(operation, kind)).copied().unwrap_or(0);
                page.add(
                    "headwater_tier_errors_total",
                    &[("operation", operation), ("kind", kind)],
                    count,
                );
            }
        }
    }
}
