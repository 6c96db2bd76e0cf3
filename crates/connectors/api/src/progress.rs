//! The facts that a task adds to its status.

use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

/// A task's facts by name, such as `lag_ms`, `snapshot` or `warning`. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<BTreeMap<&'static str, Value>>>);

impl Progress {
    /// Sets a fact. `null` removes it.
    pub fn set(&self, name: &'static str, value: impl Into<Value>) {
        match value.into() {
            Value::Null => self.0.lock().remove(name),
            value => self.0.lock().insert(name, value),
        };
    }

    /// Counts records that the connector drops without a dead letter. `reason` must not hold their content.
    ///
    /// The status shows `dropped` and `last_drop_reason`. The worker exports the count, and logs it every few seconds.
    pub fn count_dropped(&self, records: u64, reason: impl Display) {
        let mut facts = self.0.lock();
        let before = facts.get("dropped").and_then(Value::as_u64).unwrap_or(0);
        facts.insert("dropped", before.saturating_add(records).into());
        facts.insert("last_drop_reason", reason.to_string().into());
    }

    /// All facts.
    pub fn all(&self) -> BTreeMap<&'static str, Value> {
        self.0.lock().clone()
    }
}
