//! Metrics of the state of share groups. A share partition's lag is reported only by its share coordinator.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let stats = shared.node.share_state_metrics();
    for (name, value) in [
        ("headwater_share_state_writes_total", stats.writes.count),
        ("headwater_share_state_write_ms_total", stats.writes.sum_ms),
        ("headwater_share_state_write_failures_total", stats.failed_writes),
    ] {
        page.add(name, &[], value);
    }
    for one in &stats.lags {
        let partition = one.partition.to_string();
        let labels = [("group", &*one.group), ("topic", &*one.topic), ("partition", &*partition)];
        page.add("headwater_sharegroup_start_offset", &labels, one.start);
        if let Some(lag) = one.lag {
            page.add("headwater_sharegroup_lag", &labels, lag);
        }
    }
}
