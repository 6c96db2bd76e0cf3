//! The settings in this process's files that take no effect.
//!
//! A file that starts one release must start the next, so a misspelt name or a repeated key stops no server. The reader
//! of the file records it here. Then `--strict` refuses it, and the health check fails.

use crate::{Finding, Properties, Setting, Settings};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// A health report quotes so many settings of one source.
const TEXTS_MAX: usize = 100;

static BY_SOURCE: Mutex<BTreeMap<String, Vec<String>>> = Mutex::new(BTreeMap::new());

/// Settings in the stock files and examples of Confluent and Debezium for licences, telemetry and logging.
const HARMLESS: &[Setting] = &[
    Setting::ignored("confluent.*.replication.factor"),
    Setting::ignored("confluent.license*"),
    Setting::ignored("confluent.metrics.*"),
    Setting::ignored("confluent.monitoring.*"),
    Setting::ignored("confluent.reporters.*"),
    Setting::ignored("confluent.support.*"),
    Setting::ignored("confluent.telemetry.*"),
    Setting::ignored("confluent.topic*"),
    Setting::ignored("log4j.*"),
    Setting::ignored("metric.reporters"),
    Setting::ignored("openlineage.*"),
];

/// Whether an unknown name belongs to another vendor's feature that changes no result.
pub fn is_harmless(name: &str) -> bool {
    HARMLESS.iter().any(|setting| setting.has_name(name))
}

/// A finding for each value with a comment behind it. Java's format has no such comments.
pub fn commented(given: &Properties) -> Vec<Finding> {
    let mut findings = Settings::ineffective(&[Setting::text("*", "")], given);
    findings.retain(|finding| !crate::is_secret(&finding.name));
    findings
}

/// Records the ineffective settings of `source`, in place of those of its last reading. Each text names the setting,
/// its place and the fix, but no value. Returns whether they have changed.
pub fn record_ineffective(source: &str, mut texts: Vec<String>) -> bool {
    texts.truncate(TEXTS_MAX);
    let mut all = BY_SOURCE.lock();
    let earlier = all.remove(source).unwrap_or_default();
    let has_changed = earlier != texts;
    if !texts.is_empty() {
        all.insert(source.to_owned(), texts);
    }
    has_changed
}

/// The texts of all sources.
pub fn ineffective_settings() -> Vec<String> {
    BY_SOURCE.lock().values().flatten().cloned().collect()
}
