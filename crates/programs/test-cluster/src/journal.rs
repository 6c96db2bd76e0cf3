//! Lists the faults of the current test and of the whole run, and counts the tests that met a seeded one.

use headwater_broker::internal::testing::{RequestFault, TestResult};
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// The `refuse` and `lose_response` commands that may wait for their requests.
const WAITING_MAX: usize = 1000;

/// Each list keeps this many of the newest faults. The log has all.
const LISTED_MAX: usize = 1000;

/// The list of the whole run keeps this much of a test's name.
const NAME_CHARS_MAX: usize = 300;

#[derive(Debug)]
pub(crate) struct Journal {
    /// The name of the current test, once one has begun.
    pub test: Option<String>,
    began: Instant,
    pub seeded: VecDeque<Entry>,
    manual: VecDeque<Entry>,
    /// The queued faults that may have requests left. They outlast their test.
    waiting: Vec<Entry>,
    /// The lines of the earlier tests.
    earlier: VecDeque<String>,
    omitted_count: u64,
    pub manual_count: u64,
    pub seeded_count: u64,
    pub tests_count: u64,
    pub tests_with_faults_count: u64,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    /// The time since the test or the cluster began.
    pub at_ms: u64,
    pub kind: String,
    pub text: String,
    #[serde(flatten)]
    pub usage: Option<Usage>,
}

/// How many requests a `refuse` or `lose_response` command has hit.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Usage {
    pub count: usize,
    pub used: usize,
    /// It is `None` after a cancellation, when `used` is final.
    #[serde(skip)]
    fault: Option<Arc<RequestFault>>,
}

impl Entry {
    fn fault(&self) -> Option<&Arc<RequestFault>> {
        self.usage.as_ref()?.fault.as_ref()
    }

    fn is_waiting(&self) -> bool {
        self.fault().is_some_and(|it| it.remaining() > 0)
    }

    fn update_usage(&mut self) {
        if let Some(Usage { count, used, fault: Some(fault) }) = &mut self.usage {
            *used = count.saturating_sub(fault.remaining());
        }
    }
}

impl Journal {
    pub fn new() -> Self {
        Self {
            test: None,
            began: Instant::now(),
            seeded: VecDeque::new(),
            manual: VecDeque::new(),
            waiting: Vec::new(),
            earlier: VecDeque::new(),
            omitted_count: 0,
            manual_count: 0,
            seeded_count: 0,
            tests_count: 0,
            tests_with_faults_count: 0,
        }
    }

    pub fn begin_test(&mut self, name: String) {
        for line in self.titled_lines() {
            self.omitted_count += u64::from(self.earlier.len() == LISTED_MAX);
            push(&mut self.earlier, line);
        }
        (self.test, self.began) = (Some(name), Instant::now());
        self.tests_count += 1;
        self.seeded.clear();
        // A queued fault of an earlier test can still hit this one.
        let waiting = self.waiting.iter().filter(|it| it.is_waiting());
        self.manual = waiting.map(|it| Entry { at_ms: 0, ..it.clone() }).collect();
    }

    pub fn add_seeded(&mut self, kind: &str, text: String) {
        self.seeded_count += 1;
        self.tests_with_faults_count += u64::from(self.test.is_some() && self.seeded.is_empty());
        let entry = self.entry(kind, text, None);
        push(&mut self.seeded, entry);
    }

    pub fn add_manual(&mut self, kind: &str, text: String) {
        let entry = self.entry(kind, text, None);
        self.manual_count += 1;
        push(&mut self.manual, entry);
    }

    pub fn add_queued(
        &mut self,
        kind: &str,
        text: String,
        fault: Arc<RequestFault>,
    ) -> TestResult<()> {
        self.waiting.retain(Entry::is_waiting);
        if self.waiting.len() == WAITING_MAX {
            return Err(format!("{WAITING_MAX} faults are already queued").into());
        }
        let usage = Usage { count: fault.remaining(), used: 0, fault: Some(fault) };
        let entry = self.entry(kind, text, Some(usage));
        self.waiting.push(entry.clone());
        self.manual_count += 1;
        push(&mut self.manual, entry);
        Ok(())
    }

    pub fn cancel_queued(&mut self) {
        self.manual.iter_mut().for_each(Entry::update_usage);
        self.manual.iter_mut().filter_map(|it| it.usage.as_mut()).for_each(|it| it.fault = None);
        self.waiting.iter().filter_map(Entry::fault).for_each(|it| it.remaining.store(0, Relaxed));
    }

    pub fn manual(&mut self) -> &VecDeque<Entry> {
        self.manual.iter_mut().for_each(Entry::update_usage);
        &self.manual
    }

    /// One line for each fault, by time.
    pub fn lines(&mut self) -> Vec<String> {
        let line = |entry: &Entry, source| {
            let Entry { at_ms, kind, text, usage } = entry;
            let usage = usage.as_ref().map(|it| format!(", used {} of {}", it.used, it.count));
            (*at_ms, format!("{at_ms:>7} ms  {kind}{source}: {text}{}", usage.unwrap_or_default()))
        };
        let mut lines: Vec<_> = self.manual().iter().map(|it| line(it, " (manual)")).collect();
        lines.extend(self.seeded.iter().map(|it| line(it, "")));
        lines.sort_by_key(|(at_ms, _)| *at_ms);
        lines.into_iter().map(|(_, line)| line).collect()
    }

    /// A line for each test, followed by its faults.
    pub fn run_lines(&mut self) -> Vec<String> {
        let (current, count) = (self.titled_lines(), self.omitted_count);
        let omitted = (count > 0).then(|| format!("earlier lines omitted: {count}"));
        omitted.into_iter().chain(self.earlier.iter().cloned()).chain(current).collect()
    }

    fn titled_lines(&mut self) -> Vec<String> {
        let title = self.test.as_ref().map(|name| format!("test: {name:.NAME_CHARS_MAX$}"));
        title.into_iter().chain(self.lines()).collect()
    }

    fn entry(&self, kind: &str, text: String, usage: Option<Usage>) -> Entry {
        tracing::info!(kind, text, "injected a fault");
        Entry { at_ms: self.began.elapsed().as_millis() as u64, kind: kind.to_owned(), text, usage }
    }
}

fn push<T>(list: &mut VecDeque<T>, entry: T) {
    if list.len() == LISTED_MAX {
        list.pop_front();
    }
    list.push_back(entry);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_a_long_run_keeps_the_newest_lines() {
        let mut journal = Journal::new();
        (0..LISTED_MAX + 3).for_each(|number| journal.begin_test(number.to_string()));
        let lines = journal.run_lines();
        assert_eq!(lines[..2], ["earlier lines omitted: 2", "test: 2"]);
        assert_eq!(lines[LISTED_MAX + 1..], ["test: 1002"]);
    }
}
