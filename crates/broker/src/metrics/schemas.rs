//! Metrics of schema validation.

use super::Page;
use crate::shared::Shared;
use headwater_node::RejectionReason;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let failures = shared.schema_lookups.failures.load(Relaxed);
    page.add("headwater_schema_validation_lookup_failures_total", &[], failures);
    for one in shared.node.schema_rejections().all() {
        let reason = match one.reason {
            RejectionReason::Invalid => "invalid",
            RejectionReason::Unavailable => "unavailable",
        };
        let labels = [("topic", &*one.topic), ("reason", reason)];
        page.add("headwater_schema_validation_rejected_records_total", &labels, one.records);
    }
}
