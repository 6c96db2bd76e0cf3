//! Metrics of the memory limit and its budgets. A limit that is not set has no metric.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let settings = &shared.node.view().settings;
    if let Some(bytes) = settings.memory.limit() {
        page.add("headwater_memory_limit_bytes", &[], bytes);
    }
    if let Some(count) = settings.max_replicas {
        page.add("headwater_replicas_max", &[], count);
    }
    for usage in shared.node.memory_usage(shared.clock.now()) {
        let Some(ceiling_bytes) = usage.ceiling_bytes else { continue };
        let labels = [("budget", usage.name)];
        page.add("headwater_memory_budget_bytes", &labels, ceiling_bytes);
        page.add("headwater_memory_used_bytes", &labels, usage.used_bytes);
        page.add("headwater_memory_rejections_total", &labels, usage.refusals);
    }
    page.add("headwater_producer_ids_rejected_total", &[], shared.node.rejected_producer_ids());
    page.add("headwater_described_producers_omitted_total", &[], shared.node.omitted_producers());
    page.add("headwater_fetch_sessions_declined_total", &[], shared.node.declined_fetch_sessions());
}
