//! Metrics of the balancer. Only the broker that runs it has samples of the gauges.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    page.add("headwater_balancer_copied_bytes_total", &[], shared.node.balancer_copied_bytes());
    let blocked = page.family("headwater_balancer_blocked");
    let Some(status) = shared.node.balancer_status() else { return };
    let needs_operator = status.problems.iter().any(|problem| problem.kind.needs_operator());
    blocked.add(&[], u8::from(status.is_enabled && needs_operator));
    page.add("headwater_balancer_enabled", &[], u8::from(status.is_enabled));
    page.add("headwater_balancer_running_moves", &[], status.running_count);
    page.add("headwater_balancer_planned_moves", &[], status.planned_count);
    for problem in &status.problems {
        page.add("headwater_balancer_problem", &[("kind", problem.kind.name())], 1);
    }
}
