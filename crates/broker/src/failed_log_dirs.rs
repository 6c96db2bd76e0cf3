//! Takes the replicas in a failed log directory offline, so that other brokers take over their partitions.
//!
//! A failed fsync takes a log directory offline until the next start. The broker reports its remaining directories to
//! the controller. If none remains, the broker hands over its leaderships and stops, as Apache Kafka does. A standalone
//! broker cannot hand over, so it keeps running. A broker that cannot notify the controller within
//! `log.dir.failure.timeout.ms` also stops, because other brokers would otherwise not take over its partitions.

use crate::controlled_shutdown::controlled_shutdown;
use crate::metadata::submit;
use crate::shared::Shared;
use headwater_node::start::{registration, registration_command};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the broker checks for further failed log directories after the first. Each check also retries a report
/// that has not reached the controller.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The timeout for reporting failed log directories to the controller.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Watches the log directories for as long as the broker runs.
pub(crate) async fn watch(shared: Arc<Shared>) {
    while !shared.node.log_dirs().iter().any(|log_dir| log_dir.has_failed()) {
        shared.log_dir_failed.notified().await;
    }
    let mut turns = tokio::time::interval(CHECK_EVERY);
    let mut untold_since = None;
    loop {
        turns.tick().await;
        let node = &shared.node;
        if node.log_dirs().iter().all(|log_dir| log_dir.has_failed()) {
            controlled_shutdown(&shared).await;
            return shared.set_fatal_error("all its log directories are out of service");
        }
        let view = node.view();
        let Some(own) = node.own_registration(&view.image) else { continue };
        let left = registration(node, own.endpoints.clone(), own.incarnation_id);
        if own.log_dirs == left.log_dirs {
            untold_since = None;
            continue;
        }
        let limit = Duration::from_millis(view.settings.log_dir_failure_timeout_ms);
        if untold_since.get_or_insert_with(Instant::now).elapsed() > limit
            && view.image.broker_count() > 1
        {
            return shared.set_fatal_error(
                "the controller has not learned of a failed log directory within log.dir.failure.timeout.ms",
            );
        }
        if let Some(controller) = shared.controller.get() {
            let telling = submit(controller, registration_command(node, left));
            // Ignore the result. If the report did not reach the controller, the next loop iteration sends it again.
            let _ = tokio::time::timeout(RESPONSE_TIMEOUT, telling).await;
        }
    }
}
