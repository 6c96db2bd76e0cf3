//! The audit log: denied accesses at the level `info`, allowed ones at `debug`.

use headwater_node::{AuditEntry, Node};
use tracing::Level;

/// The `tracing` target of the audit log. Operators use it to set that log's level.
const TARGET: &str = "headwater_audit";

/// Writes the audit entries that are due at `now_ms` to the audit log. Pass `u64::MAX` to write all pending entries.
pub(crate) fn write_due(node: &Node, now_ms: u64) {
    // Strings are quoted and escaped, so a client cannot forge a log line with a crafted name.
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
