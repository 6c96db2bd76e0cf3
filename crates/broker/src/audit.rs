//! The audit log: denied accesses at the level `info`, allowed ones at `debug`.

use headwater_node::{AuditEntry, Node};
use tracing::Level;

/// The name under which operators set the level of this log.
const TARGET: &str = "headwater_audit";

/// Logs the entries that are due. With `u64::MAX` for the time, all are.
pub(crate) fn write_due(node: &Node, now_ms: u64) {
    // Texts are quoted and escaped, so a client cannot forge a line with a name.
    macro_rules! write_all {
        ($audit:expr, $level:expr, $message:literal) => {
            for entry in $audit.take_due(now_ms) {
                let AuditEntry { principal, address, operation, resource_type, name, reason, count, .. } = entry;
                tracing::event!(
                    target: TARGET, $level, principal, %address, %operation, %resource_type, name, reason, count, $message
                );
            }
        };
    }
    write_all!(node.denied_accesses(), Level::INFO, "access denied");
    write_all!(node.allowed_accesses(), Level::DEBUG, "access allowed");
    node.allowed_accesses().enable(tracing::enabled!(target: TARGET, Level::DEBUG));
}
