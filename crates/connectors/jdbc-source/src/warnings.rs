//! The warnings in a task's status.

use headwater_connector::Progress;
use std::collections::BTreeMap;

/// The status shows so many warnings. The log has all of them.
const SHOWN_MAX: usize = 20;

pub(crate) struct Warnings {
    progress: Progress,
    by_subject: BTreeMap<String, String>,
}

impl Warnings {
    pub(crate) fn new(progress: &Progress) -> Self {
        Self { progress: progress.clone(), by_subject: BTreeMap::new() }
    }

    /// Sets or removes the warning about a subject.
    pub(crate) fn set(&mut self, subject: &str, warning: Option<String>) {
        if self.by_subject.get(subject) == warning.as_ref() {
            return;
        }
        match warning {
            Some(warning) => {
                tracing::warn!("{warning}");
                self.by_subject.insert(subject.to_owned(), warning)
            }
            None => self.by_subject.remove(subject),
        };
        let shown: Vec<_> = self.by_subject.values().take(SHOWN_MAX).map(String::as_str).collect();
        self.progress.set("warning", Some(shown.join("; ")).filter(|it| !it.is_empty()));
    }
}
