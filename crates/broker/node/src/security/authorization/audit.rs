//! Collects authorization decisions for the audit log. A new decision is reported at once. Identical later decisions
//! allocate nothing, and are reported together at the end of the minute.

use headwater_security::acl::{Access, Decision, Operation, ResourceType};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The length of an audit period, in ms. Repeats of a decision are counted during the period, and logged together at
/// its end.
const PERIOD_MS: u64 = 60_000;
/// How many entries per period include the resource name. Later entries omit it, so that a client that tries many names
/// cannot use up all entries and hide other clients' denials.
const NAMED_MAX: usize = 1_000;
/// The maximum number of entries per period. Further decisions count only in the total.
const ENTRIES_MAX: usize = 2 * NAMED_MAX;
/// The maximum length of each string in an audit entry, in characters.
const TEXT_CHARS_MAX: usize = 512;

/// Identical authorization decisions, merged into one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// The client's principal as `TYPE:NAME`, such as `User:alice`.
    pub principal: String,
    /// The client's address.
    pub address: IpAddr,
    /// The operation.
    pub operation: Operation,
    /// The type of the resource.
    pub resource_type: ResourceType,
    /// The name of the resource. `None` if the entry aggregates decisions regardless of the resource's name.
    pub name: Option<String>,
    /// The deciding ACL or setting.
    pub reason: String,
    /// The number of decisions since the last report of this entry.
    pub count: u64,
}

/// The audit records of one kind of authorization decision: either allowed or denied.
#[derive(Debug, Default)]
pub struct Audit {
    is_enabled: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The current period's entries, keyed by a hash of the attempted access and the reason for the decision.
    entries: BTreeMap<u64, AuditEntry>,
    /// The keys of the entries that were not reported yet, oldest first.
    unreported: Vec<u64>,
    period_end_ms: u64,
    total: u64,
}

impl Audit {
    /// Sets whether decisions are recorded.
    pub fn enable(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Relaxed);
    }

    /// The number of decisions recorded since startup.
    pub fn total(&self) -> u64 {
        self.state.lock().total
    }

    /// Takes the entries to log now: those not yet reported, and at the end of a period also those whose decision has
    /// recurred.
    pub fn take_due(&self, now_ms: u64) -> Vec<AuditEntry> {
        let State { entries, unreported, period_end_ms, .. } = &mut *self.state.lock();
        let report = |key| {
            let entry = entries.get_mut(&key)?;
            Some(AuditEntry { count: std::mem::take(&mut entry.count), ..entry.clone() })
        };
        let mut due: Vec<_> = unreported.drain(..).filter_map(report).collect();
        if now_ms >= *period_end_ms {
            *period_end_ms = now_ms.saturating_add(PERIOD_MS);
            due.extend(std::mem::take(entries).into_values().filter(|entry| entry.count > 0));
        }
        due
    }

    pub(super) fn record(&self, access: &Access<'_>, decision: Decision<'_>) {
        if !self.is_enabled.load(Relaxed) {
            return;
        }
        let Access { principal, host: address, operation, resource_type, .. } = *access;
        let mut state = self.state.lock();
        state.total += 1;
        for (name, entries_max) in [(Some(access.name), NAMED_MAX), (None, ENTRIES_MAX)] {
            let kind = (principal, address, operation, resource_type, name, decision);
            let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(kind);
            if let Some(entry) = state.entries.get_mut(&key) {
                entry.count += 1;
                return;
            }
            if state.entries.len() < entries_max {
                let cut = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect();
                let (principal, name, reason) =
                    (cut(principal), name.map(cut), cut(&decision.to_string()));
                let entry = AuditEntry {
                    principal,
                    address,
                    operation,
                    resource_type,
                    name,
                    reason,
                    count: 1,
                };
                state.entries.insert(key, entry);
                state.unreported.push(key);
                return;
            }
        }
    }
}
