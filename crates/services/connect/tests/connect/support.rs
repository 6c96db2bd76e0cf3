//! Starts workers and calls them. A probe tells which tasks run.
#![cfg(test)]

use headwater_broker::testing::TestBroker;
use headwater_client::internal::http::Call;
use headwater_connect::{
    Connector, Error, Json, Properties, RunningWorker, Setting, Settings, Source, SourceContext,
    Worker, WorkerConfig, async_trait,
};
use headwater_harness::wait::until_equal;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(240);

pub fn broker() -> TestBroker {
    TestBroker::start_with([
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.min.session.timeout.ms", "100"),
    ])
}

/// Reads `name=value` pairs between spaces.
pub fn properties(lines: &str) -> Properties {
    let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The settings of a worker on a free port. Its time limits outlast the stalls of a busy machine.
pub fn worker_settings(broker: &TestBroker, settings: &str) -> Properties {
    let own = "listeners=http://127.0.0.1:0 heartbeat.interval.ms=50 offset.flush.interval.ms=50
        session.timeout.ms=60000 request.timeout.ms=60000 idle.timeout.ms=60000
        offset.flush.timeout.ms=60000 task.shutdown.graceful.timeout.ms=120000";
    properties(&format!("bootstrap.servers={} {own} {settings}", broker.bootstrap()))
}

pub fn worker(broker: &TestBroker, settings: &str) -> Worker {
    Worker::new(WorkerConfig::from_properties(worker_settings(broker, settings)).unwrap())
}

/// `line` is a method and a path.
pub async fn call(worker: &RunningWorker, line: &str, body: Json) -> (u16, Json) {
    call_with(worker, Vec::new(), line, body).await
}

pub async fn call_with(
    worker: &RunningWorker,
    headers: Vec<(&'static str, String)>,
    line: &str,
    body: Json,
) -> (u16, Json) {
    let (method, path) = line.split_once(' ').unwrap();
    let url = worker.url() + path;
    let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    let response =
        Call { method, headers, body, timeout: PATIENCE, ..Call::get(&url) }.send().await.unwrap();
    let text = || Json::from(String::from_utf8_lossy(&response.body));
    (response.status, serde_json::from_slice(&response.body).unwrap_or_else(|_| text()))
}

/// A call without a body that must succeed.
pub async fn ask(worker: &RunningWorker, line: &str) -> Json {
    let (status, answer) = call(worker, line, Json::Null).await;
    assert!(status < 300, "{line}: {status} {answer}");
    answer
}

pub async fn put(worker: &RunningWorker, name: &str, config: &str) {
    let config = serde_json::to_value(properties(config)).unwrap();
    let (status, answer) = call(worker, &format!("PUT /connectors/{name}/config"), config).await;
    assert!(status < 300, "{status} {answer}");
}

/// Waits for the states of a connector and of its tasks, with spaces between them.
pub async fn until_states(worker: &RunningWorker, name: &str, expected: &str) {
    let states = async || {
        let (_, status) = call(worker, &format!("GET /connectors/{name}/status"), Json::Null).await;
        let all = [&status["connector"]]
            .into_iter()
            .chain(status["tasks"].as_array().into_iter().flatten());
        all.filter_map(|it| it["state"].as_str()).collect::<Vec<_>>().join(" ")
    };
    until_equal(expected, states).await;
}

/// The facts that the probes of all workers share.
#[derive(Default)]
pub struct Seen {
    /// The worker, the task's number and the config's `mark`.
    pub running: Vec<(char, usize, String)>,
    pub starts: usize,
    /// Two tasks had the same number, or different configs.
    pub has_overlapped: bool,
    /// This task fails when it starts.
    pub failing: Option<usize>,
}

/// A source of the class `Probe` that sends nothing.
#[derive(Clone, Default)]
pub struct Probe {
    worker: char,
    pub seen: Arc<Mutex<Seen>>,
}

const MARK: Setting = Setting::text("mark", "Any text.");

impl Probe {
    pub async fn start(
        &self,
        worker_name: char,
        broker: &TestBroker,
        settings: &str,
    ) -> RunningWorker {
        let probe = Self { worker: worker_name, ..self.clone() };
        worker(broker, settings).with(probe).start().await.unwrap()
    }

    /// Waits until the running tasks are on these workers, which are named in the order of the alphabet.
    pub async fn until_on(&self, expected: &str) {
        let workers = async || {
            let mut workers: Vec<_> = self.seen.lock().running.iter().map(|it| it.0).collect();
            workers.sort_unstable();
            String::from_iter(workers)
        };
        until_equal(expected, workers).await;
    }

    pub fn starts(&self) -> usize {
        self.seen.lock().starts
    }
}

impl Connector for Probe {
    fn classes(&self) -> &'static [&'static str] {
        &["Probe"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[MARK]
    }
}

struct Stay<'a>(&'a Probe, (char, usize, String));

impl Drop for Stay<'_> {
    fn drop(&mut self) {
        self.0.seen.lock().running.retain(|it| *it != self.1);
    }
}

#[async_trait]
impl Source for Probe {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let own = (self.worker, context.task().0, settings.text(MARK).to_owned());
        {
            let mut seen = self.seen.lock();
            seen.starts += 1;
            if seen.failing == Some(own.1) {
                return Err(Error::fatal("the probe fails"));
            }
            seen.has_overlapped |= seen.running.iter().any(|it| it.1 == own.1 || it.2 != own.2);
            seen.running.push(own.clone());
        }
        let _stay = Stay(self, own);
        std::future::pending().await
    }

    fn tasks(&self, _: &Settings, tasks_max: usize) -> usize {
        tasks_max
    }

    fn is_exactly_once(&self, _: &Settings) -> bool {
        true
    }
}
