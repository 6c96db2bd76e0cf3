//! Chooses the seeded fault of each client request, and reports the faults of the current test.

use crate::groups;
use crate::journal::Journal;
use crate::kinds::{AutoTopics, Kind, Kinds};
use crate::options::Options;
use crate::schedule::{Fault, SHARED_GAPS, Schedule};
use crate::tasks::{Job, Task};
use crate::watch::{Cause, Member, Watch};
use headwater_broker::internal::testing::{
    Action, ClientRequest, Interception, Interceptor, RequestFault, TestResult, is_broker,
};
use headwater_node::Node;
use headwater_protocol::ApiKey;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::ErrorCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::Sender;
use std::time::Instant;
use tokio::sync::oneshot;

/// The services' client ids begin with this. Their requests must not use up the application's faults.
pub(crate) const SERVICE_CLIENT_ID: &str = "headwater-test-";

/// Whether a client is part of the cluster.
pub(crate) fn is_internal(client_id: &str) -> bool {
    is_broker(client_id) || client_id.starts_with(SERVICE_CLIENT_ID)
}

/// The request faults of the whole cluster.
#[derive(Debug)]
pub(crate) struct Faults {
    seed: Option<u64>,
    brokers: u8,
    has_command: bool,
    has_instant_topics: bool,
    has_clients: AtomicBool,
    /// Whether `leader` has returned null in this test.
    pub has_reported_no_leader: AtomicBool,
    state: Mutex<State>,
    pub watch: Mutex<Watch>,
    /// It needs no bound, because each connection waits for its task.
    tasks: Sender<Job>,
}

#[derive(Debug)]
struct State {
    /// The user's choice for all tests.
    chosen: Option<Kinds>,
    /// The kinds of the current test.
    kinds: Kinds,
    /// Without a choice by the user, aiokafka's own requests get only faults that it survives.
    spares_aiokafka: bool,
    /// It is `None` without a seed, and after `stop_faults`.
    schedule: Option<Schedule>,
    /// It grows when the schedule ends, so that a late task does not hit the next test.
    epoch: u64,
    journal: Journal,
}

impl Interceptor for Faults {
    fn wants(&self, api: ApiKey) -> bool {
        self.seed.is_some()
            || !self.has_clients()
            || (self.has_instant_topics && api == ApiKey::Metadata)
    }

    fn intercept(&self, node: &Node, request: &ClientRequest) -> Option<Interception> {
        if is_internal(request.client_id()) {
            return None;
        }
        self.has_clients.store(true, Relaxed);
        if self.has_instant_topics
            && let Some(task) = Task::for_new_topics(node, request)
        {
            return Some(Interception::Hold(self.action(task, String::new(), 0)));
        }
        self.seed?;
        let is_watching = !self.watch.lock().is_empty();
        if is_watching && let Some((member, sign)) = groups::sender_of(node, request) {
            self.watch.lock().observe(&member, sign, Instant::now());
        }
        self.take_seeded(node, request)
    }
}

impl Faults {
    pub fn new(options: &Options, tasks: Sender<Job>) -> TestResult<Self> {
        let (seed, chosen) = (options.faults, options.fault_options.fault_kinds.clone());
        if seed.is_none() && chosen.is_some() {
            return Err("--fault-kinds needs --faults".into());
        }
        let state = State {
            chosen,
            kinds: Kinds::all(),
            spares_aiokafka: false,
            schedule: None,
            epoch: 0,
            journal: Journal::new(),
        };
        let faults = Self {
            seed,
            brokers: options.brokers,
            has_command: !options.command.is_empty(),
            has_instant_topics: options.fault_options.auto_topics == AutoTopics::Instant,
            has_clients: AtomicBool::new(false),
            has_reported_no_leader: AtomicBool::new(false),
            state: Mutex::new(state),
            watch: Mutex::default(),
            tasks,
        };
        faults.restart(&mut faults.state.lock(), None, None)?;
        Ok(faults)
    }

    /// Starts a test's own schedule and list. Its kinds replace the chosen ones until the next test.
    pub fn begin_test(&self, name: String, kinds: Option<Kinds>) -> TestResult<()> {
        let mut state = self.state.lock();
        self.restart(&mut state, Some(&name), kinds)?;
        tracing::info!(name, "a test begins");
        state.journal.begin_test(name);
        self.has_reported_no_leader.store(false, Relaxed);
        Ok(())
    }

    /// Chooses the kinds for this test and the later ones, and starts the schedule again.
    pub fn set_kinds(&self, kinds: Kinds) -> TestResult<()> {
        let mut state = self.state.lock();
        let test = state.journal.test.clone();
        self.restart(&mut state, test.as_deref(), Some(kinds.clone()))?;
        state.chosen = Some(kinds);
        Ok(())
    }

    fn restart(
        &self,
        state: &mut State,
        test: Option<&str>,
        kinds: Option<Kinds>,
    ) -> TestResult<()> {
        let Some(seed) = self.seed else { return Ok(()) };
        let chosen = kinds.or_else(|| state.chosen.clone());
        let spares_aiokafka = chosen.is_none();
        state.kinds = chosen.unwrap_or_else(Kinds::all).for_brokers(self.brokers)?;
        state.spares_aiokafka = spares_aiokafka;
        state.schedule = Some(match test {
            None if self.has_command => Schedule::shared(seed, &state.kinds),
            _ => Schedule::new(seed, test.unwrap_or_default(), &state.kinds),
        });
        state.epoch += 1;
        Ok(())
    }

    /// Ends the seeded faults until the next test, and drops the queued ones.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.schedule = None;
        state.epoch += 1;
        state.journal.cancel_queued();
    }

    pub fn cancel_queued(&self) {
        self.state.lock().journal.cancel_queued();
    }

    /// Whether the schedule of this epoch still runs.
    pub fn is_current(&self, epoch: u64) -> bool {
        self.state.lock().epoch == epoch
    }

    /// Whether an application has sent a request.
    pub fn has_clients(&self) -> bool {
        self.has_clients.load(Relaxed)
    }

    pub fn record(&self, kind: Kind, text: String) {
        self.state.lock().journal.add_seeded(kind.name(), text);
    }

    /// Describes the running schedule, which has drawn a fault in this epoch.
    pub fn cause(&self, epoch: u64) -> Cause {
        let may_expel = self.state.lock().kinds.contains(Kind::ExpelMember, ApiKey::OffsetCommit);
        Cause { epoch, may_expel }
    }

    /// Lists the removal of a member that a fault has left behind, unless that fault's test is over.
    pub fn record_removal(&self, cause: Cause, text: String) {
        let mut state = self.state.lock();
        if cause.epoch == state.epoch {
            state.journal.add_seeded(Kind::ExpelMember.name(), text);
        } else {
            tracing::info!(text, "removed a member");
        }
    }

    pub fn record_manual(&self, command: &str, text: String) {
        self.state.lock().journal.add_manual(command, text);
    }

    /// It fails if too many faults wait for their requests.
    pub fn record_queued(
        &self,
        command: &str,
        text: String,
        fault: Arc<RequestFault>,
    ) -> TestResult<()> {
        self.state.lock().journal.add_queued(command, text, fault)
    }

    /// The response to the command `faults`.
    pub fn report(&self) -> Value {
        let (text, mut state) = (self.text(), self.state.lock());
        let manual = json!(state.journal.manual());
        json!({
            "seed": self.seed,
            "kinds": self.seed.map(|_| state.kinds.to_string()),
            "test": state.journal.test,
            "faults": state.journal.seeded,
            "manual": manual,
            "text": text,
        })
    }

    /// The seed, the kinds and the faults of the current test, for a person.
    pub fn text(&self) -> String {
        let mut state = self.state.lock();
        let mut lines = self.heading(&state.kinds);
        lines.extend(state.journal.test.as_ref().map(|name| format!("test: {name}")));
        lines.extend(state.journal.lines());
        lines.join("\n")
    }

    /// The same for all tests of the run.
    pub fn run_text(&self) -> String {
        let mut state = self.state.lock();
        let chosen = state.chosen.clone().unwrap_or_else(Kinds::all).for_brokers(self.brokers);
        let heading = self.heading(chosen.as_ref().unwrap_or(&state.kinds));
        [heading, state.journal.run_lines()].concat().join("\n")
    }

    fn heading(&self, kinds: &Kinds) -> Vec<String> {
        let seed = self.seed.map_or("none".to_owned(), |it| it.to_string());
        let mut lines = vec![format!("brokers: {}, fault seed: {seed}", self.brokers)];
        lines.extend(self.seed.map(|_| format!("fault kinds: {kinds}")));
        lines
    }

    /// One line on how much the faults have checked.
    pub fn summary(&self) -> Option<String> {
        let state = self.state.lock();
        let Some(seed) = self.seed else {
            let count = state.journal.manual_count;
            return (count > 0).then(|| format!("manual faults: {count}"));
        };
        let Journal { seeded_count, tests_count, tests_with_faults_count, .. } = state.journal;
        Some(match (seeded_count, tests_count) {
            (0, _) => format!("warning: no request met a fault of seed {seed}"),
            (_, 0) => format!(
                "faults of seed {seed}: {seeded_count} (without begin_test, all tests share one \
                 schedule with gaps of {} to {} requests)",
                SHARED_GAPS.start(),
                SHARED_GAPS.end()
            ),
            _ => format!(
                "{tests_with_faults_count} of {tests_count} tests met a fault of seed {seed}"
            ),
        })
    }

    fn take_seeded(&self, node: &Node, request: &ClientRequest) -> Option<Interception> {
        let api =
            ApiKey::from_code(request.header.api_key).filter(|_| request.expects_response())?;
        let ((number, drawn), epoch, spares_aiokafka) = {
            let mut state = self.state.lock();
            (state.schedule.as_mut()?.step(api)?, state.epoch, state.spares_aiokafka)
        };
        let fault = if spares_aiokafka && request.client_id().starts_with("aiokafka") {
            let transaction = request.decode().and_then(|it: ProduceRequest| it.transactional_id);
            drawn.for_aiokafka(api, transaction.is_some())
        } else {
            drawn
        };
        let note = if fault == drawn { "" } else { " (a milder fault for aiokafka)" };
        let (broker, name) = (node.me(), format!("{} request {number}{note}", api.name()));
        let action = |change, when| {
            let task = Task::for_change(change, node, request)?;
            Some(self.action(task, format!("{when} {name}"), epoch))
        };
        let then = match fault {
            Fault::Refuse(code) => {
                let (response, has_code) = request.refusal(code)?;
                let error = if has_code { code } else { ErrorCode::FetchSessionIdNotFound }.name();
                self.record(Kind::Refuse, format!("broker {broker} refused {name} with {error}"));
                return Some(response);
            }
            Fault::Before(change) => return action(change, "before").map(Interception::Hold),
            Fault::LoseResponse => None,
            Fault::LoseResponseAnd(change) => action(change, "after"),
        };
        if let Some(commit) = request.decode::<OffsetCommitRequest>()
            && commit.group_instance_id.is_none()
            && !commit.member_id.is_empty()
        {
            let member =
                Member { group: commit.group_id.to_string(), id: commit.member_id.to_string() };
            let cause = self.cause(epoch);
            self.watch.lock().disconnect(member, cause, Instant::now());
        }
        self.record(Kind::LoseResponse, format!("broker {broker} lost its response to {name}"));
        Some(Interception::LoseResponse(then))
    }

    fn action(&self, task: Task, occasion: String, epoch: u64) -> Action {
        let tasks = self.tasks.clone();
        Box::new(move || {
            let (waiting, done) = oneshot::channel();
            // If the thread has ended, the job is dropped and the request goes on.
            let _ = tasks.send(Job { task, occasion, epoch, waiting });
            done
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    #[test]
    fn a_removal_counts_only_in_the_test_of_its_fault() {
        let matches = crate::options::command().get_matches_from(["", "--faults", "7"]);
        let options = Options::from_arg_matches(&matches).unwrap();
        let faults = Faults::new(&options, std::sync::mpsc::channel().0).unwrap();
        let begin = |kinds| {
            faults.begin_test("test".to_owned(), Kinds::parse(kinds).ok()).unwrap();
            let epoch = faults.state.lock().epoch;
            faults.cause(epoch)
        };
        let is_listed = |cause| {
            faults.record_removal(cause, "removed".to_owned());
            faults.text().contains("removed")
        };
        let (earlier, current) = (begin("all"), begin("all"));
        assert!(!is_listed(earlier) && is_listed(current));
        assert!(is_listed(begin("all,-expel_member")));
        assert_eq!(faults.summary().unwrap(), "2 of 3 tests met a fault of seed 7");
    }
}
