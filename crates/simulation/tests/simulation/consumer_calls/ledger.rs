//! The oracle. It knows only what the handlers did, and nothing of the consumer's state.

use crate::consumer_calls::member::Mode;
use headwater_consumer::client::environment;
use headwater_consumer::{CommittedOffset, ConsumerInterceptor, Meter, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of calls that a failure report shows.
const CALLS_SHOWN: usize = 60;

#[derive(Clone)]
pub struct Ledger {
    mode: Mode,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    finished: BTreeSet<(i32, i64)>,
    calls: Vec<String>,
    violation: Option<String>,
    repeat: Option<String>,
    may_be_fenced: Vec<Meter>,
}

impl State {
    fn explain(&self, problem: &str) -> Option<String> {
        let calls = self.calls.rchunks(CALLS_SHOWN).next().unwrap_or_default();
        Some(format!("{problem}, after\n{}", calls.join("\n")))
    }
}

impl Ledger {
    pub fn new(mode: Mode) -> Self {
        Self { mode, state: Arc::default() }
    }

    /// Notes a call for the failure report.
    pub fn note(&self, member: &str, call: &str) {
        let seconds = environment::wall_time().as_secs_f64() % 1000.0;
        self.state.lock().calls.push(format!("{seconds:.3} {member}: {call}"));
    }

    /// Records that the application has processed a record, or skipped it on purpose.
    pub fn finish(&self, partition: i32, offset: i64) {
        let is_new = self.state.lock().finished.insert((partition, offset));
        if !is_new {
            self.repeat(&format!("{partition}@{offset} was processed twice"));
        }
    }

    pub fn is_finished(&self, partition: i32, offset: i64) -> bool {
        self.state.lock().finished.contains(&(partition, offset))
    }

    pub fn fail(&self, violation: &str) {
        let mut state = self.state.lock();
        state.violation = state.violation.take().or_else(|| state.explain(violation));
    }

    /// Records a problem that only a graceful run forbids.
    pub fn repeat(&self, problem: &str) {
        let mut state = self.state.lock();
        state.repeat = state.repeat.take().or_else(|| state.explain(problem));
    }

    /// Names a classic member of a mixed group. When such a group returns to the classic protocol, its generation changes,
    /// and the coordinator fences the members that are behind.
    pub fn allow_fencing(&self, member: Meter) {
        if self.mode == Mode::Graceful {
            self.state.lock().may_be_fenced.push(member);
        }
    }

    /// Checks that a graceful run has repeated nothing, unless a member has reported such a fencing.
    pub fn check_repeats(&self) -> Result<(), String> {
        let state = self.state.lock();
        let was_fenced = state.may_be_fenced.iter().map(Meter::metrics).any(|metrics| {
            ["partitions-lost-total", "commit-failed-total"]
                .iter()
                .any(|name| metrics.get(name) > Some(0.0))
        });
        state
            .repeat
            .clone()
            .filter(|_| self.mode == Mode::Graceful && !was_fenced)
            .map_or(Ok(()), Err)
    }

    /// Checks a committed offset, and returns the run's first violation of any kind.
    pub fn check_commit(&self, partition: i32, committed: i64) -> Result<(), String> {
        if let Some(offset) = (0..committed).find(|&it| !self.is_finished(partition, it)) {
            self.fail(&format!("the commit of {committed} passes {partition}@{offset}"));
        }
        self.state.lock().violation.clone().map_or(Ok(()), Err)
    }
}

/// Checks each commit at once, because a handler may finish before the next look at the broker's offsets.
impl ConsumerInterceptor for Ledger {
    fn on_commit(&self, offsets: &BTreeMap<TopicPartition, CommittedOffset>) {
        for (at, committed) in offsets {
            drop(self.check_commit(at.partition, committed.offset));
        }
    }
}
