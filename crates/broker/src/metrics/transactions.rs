//! Metrics of transactions. Each coordinator counts only its own transactional ids, so the sum over all brokers is the
//! cluster's total.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let stats = shared.node.transaction_metrics(shared.clock.now());
    let verifications = stats.verifications;
    for (name, value) in [
        ("headwater_transactional_ids", stats.ids as f64),
        ("headwater_transactions_open", stats.open as f64),
        ("headwater_transactions_oldest_age_ms", stats.oldest_age_ms as f64),
        (
            "kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize",
            stats.awaiting_log as f64,
        ),
        (
            "kafka_coordinator_transaction_transactionmarkerchannelmanager_unknowndestinationqueuesize",
            stats.leaderless_markers as f64,
        ),
        (
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            stats.late_partitions as f64,
        ),
        (
            "kafka_server_addpartitionstotxnmanager_verificationtimems_mean",
            verifications.sum_ms as f64 / verifications.count.max(1) as f64,
        ),
    ] {
        page.add(name, &[], value);
    }
    for (name, value) in [
        ("kafka_server_addpartitionstotxnmanager_verificationtimems_count", verifications.count),
        (
            "kafka_server_addpartitionstotxnmanager_verificationfailurerate_count",
            stats.failed_verifications,
        ),
    ] {
        page.add(name, &[], value);
    }
    let (commits, aborts) = (stats.commits, stats.aborts);
    for (name, committed, aborted) in [
        ("headwater_transactions_completed_total", commits.count, aborts.count),
        ("headwater_transactions_completion_ms_total", commits.sum_ms, aborts.sum_ms),
    ] {
        page.add(name, &[("outcome", "commit")], committed);
        page.add(name, &[("outcome", "abort")], aborted);
    }
}
