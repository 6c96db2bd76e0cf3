//! Chooses the fault of each client request, and lists the seeded ones.

use crate::schedule::{Fault, Schedule};
use crate::tasks::{Job, Task};
use headwater_broker::internal::testing::{
    Action, ClientRequest, Interception, Interceptor, TestResult,
};
use headwater_broker::testing::Api;
use headwater_node::Node;
use headwater_protocol::ApiKey;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{BrokerId, ErrorCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::Sender;
use std::time::Instant;
use tokio::sync::oneshot;

/// The registry's requests must not use up the faults that are meant for the application.
pub(crate) const REGISTRY_CLIENT_ID: &str = "headwater-test-registry";

/// The `refuse` and `lose_response` commands that may wait for their requests.
const QUEUED_MAX: usize = 1000;

/// The list keeps this many of the newest faults. The log has all.
const LISTED_MAX: usize = 1000;

/// The request faults of the whole cluster.
#[derive(Debug)]
pub(crate) struct Faults {
    seed: Option<u64>,
    began: Instant,
    schedule: Mutex<Option<Schedule>>,
    /// Whether aiokafka has connected. Faults of other clients could hit it too, so all get its milder ones.
    has_aiokafka: AtomicBool,
    queued: Mutex<Vec<Queued>>,
    listed: Mutex<VecDeque<Value>>,
    /// It needs no bound, because each connection waits for its task.
    tasks: Sender<Job>,
}

/// A fault that a command has asked for.
#[derive(Debug)]
pub(crate) struct Queued {
    pub api: Api,
    /// The error of the response, or `None` if the response is lost.
    pub error: Option<ErrorCode>,
    pub count: u32,
    pub broker: Option<BrokerId>,
}

impl Interceptor for Faults {
    fn intercept(&self, node: &Node, request: &ClientRequest) -> Option<Interception> {
        let client = request.header.client_id.as_deref().unwrap_or_default();
        if client.starts_with(REGISTRY_CLIENT_ID) || !request.expects_response() {
            return None;
        }
        self.has_aiokafka.fetch_or(client.starts_with("aiokafka"), Relaxed);
        if let Some(task) = Task::for_new_topics(node, request) {
            return Some(Interception::Hold(self.action(task, String::new())));
        }
        self.take_queued(node.me(), request).or_else(|| self.take_seeded(node, request))
    }
}

impl Faults {
    pub fn new(seed: Option<u64>, brokers: u8, tasks: Sender<Job>) -> Self {
        let schedule = Mutex::new(seed.map(|seed| Schedule::new(seed, brokers)));
        Self {
            seed,
            began: Instant::now(),
            schedule,
            has_aiokafka: AtomicBool::new(false),
            queued: Mutex::default(),
            listed: Mutex::default(),
            tasks,
        }
    }

    pub fn queue(&self, fault: Queued) -> TestResult<()> {
        let mut queued = self.queued.lock();
        if queued.len() == QUEUED_MAX {
            return Err(format!("{QUEUED_MAX} faults are already queued").into());
        }
        queued.push(fault);
        Ok(())
    }

    /// Ends the seeded faults, and drops the queued ones.
    pub fn stop(&self) {
        self.schedule.lock().take();
        self.queued.lock().clear();
    }

    pub fn is_seeded(&self) -> bool {
        self.schedule.lock().is_some()
    }

    /// Adds a seeded fault to the list.
    pub fn record(&self, kind: &str, text: &str) {
        tracing::info!(text, "injected a fault");
        let mut listed = self.listed.lock();
        if listed.len() == LISTED_MAX {
            listed.pop_front();
        }
        let at_ms = self.began.elapsed().as_millis() as u64;
        listed.push_back(json!({ "at_ms": at_ms, "kind": kind, "text": text }));
    }

    pub fn report(&self) -> Value {
        json!({ "seed": self.seed, "faults": *self.listed.lock() })
    }

    fn take_queued(&self, broker: BrokerId, request: &ClientRequest) -> Option<Interception> {
        let (api, mut queued) = (request.api()?, self.queued.lock());
        queued.retain(|it| it.count > 0);
        let fault = queued
            .iter_mut()
            .find(|it| it.api == api && it.broker.is_none_or(|id| id == broker))?;
        let (interception, counts) = match fault.error {
            Some(code) => request.refusal(code)?,
            None => (Interception::LoseResponse(None), true),
        };
        fault.count -= u32::from(counts);
        Some(interception)
    }

    fn take_seeded(&self, node: &Node, request: &ClientRequest) -> Option<Interception> {
        let api = ApiKey::from_code(request.header.api_key)?;
        let (number, mut fault) = self.schedule.lock().as_mut()?.step(api)?;
        let (broker, name) = (node.me(), format!("{} request {number}", api.name()));
        let action = |change, when| {
            Some(self.action(Task::for_change(change, node, request)?, format!("{when} {name}")))
        };
        if self.has_aiokafka.load(Relaxed) {
            let transaction = request.decode().and_then(|it: ProduceRequest| it.transactional_id);
            fault = fault.for_aiokafka(api, transaction.is_some());
        }
        let then = match fault {
            Fault::Refuse(code) => {
                let (response, has_code) = request.refusal(code)?;
                let error = if has_code { code } else { ErrorCode::FetchSessionIdNotFound }.name();
                self.record("refuse", &format!("broker {broker} refused {name} with {error}"));
                return Some(response);
            }
            Fault::Before(change) => return action(change, "before").map(Interception::Hold),
            Fault::LoseResponse => None,
            Fault::LoseResponseAnd(change) => action(change, "after"),
        };
        self.record("lose_response", &format!("broker {broker} lost its response to {name}"));
        Some(Interception::LoseResponse(then))
    }

    fn action(&self, task: Task, occasion: String) -> Action {
        let tasks = self.tasks.clone();
        Box::new(move || {
            let (waiting, done) = oneshot::channel();
            // If the thread has ended, the job is dropped and the request goes on.
            let _ = tasks.send(Job { task, occasion, waiting });
            done
        })
    }
}
