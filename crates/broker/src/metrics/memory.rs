//! Metrics of the memory limit and its budgets. A limit that is not set has no metric.

use super::Page;
use crate::shared::Shared;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let settings = &shared.node.view().settings;
    if let Some(bytes) = settings.memory.limit() {
        page.add("headwater_memory_limit_bytes", &[], bytes);
    }
    if let Some(count) = settings.max_replicas {
        page.add("headwater_replicas_max", &[], count);
    }
    let mut add = |name: &str, budget_bytes: usize, (used_bytes, rejections): (usize, u64)| {
        let labels = [("budget", name)];
        page.add("headwater_memory_budget_bytes", &labels, budget_bytes);
        page.add("headwater_memory_used_bytes", &labels, used_bytes);
        page.add("headwater_memory_rejections_total", &labels, rejections);
    };
    for usage in shared.node.coordinator_memory(shared.clock.now()) {
        add(usage.name, usage.budget_bytes, (usage.used_bytes, usage.rejections));
    }
    if let Some(memory) = &shared.connection_memory {
        add("connections", memory.budget_bytes, memory.usage());
    }
    if let Some(budget) = &shared.command_budget {
        add(
            "commands",
            budget.budget_bytes(),
            (budget.used_bytes(), budget.rejections.load(Relaxed)),
        );
    }
    page.add("headwater_producer_ids_rejected_total", &[], shared.node.rejected_producer_ids());
    page.add("headwater_described_producers_omitted_total", &[], shared.node.omitted_producers());
    page.add("headwater_fetch_sessions_declined_total", &[], shared.node.declined_fetch_sessions());
}
