//! The real broker for your tests, with a clock and faults that the test controls.
//!
//! ```
//! use headwater_broker::testing::{Api, DiskState, ErrorCode, TestBroker};
//! use std::time::Duration;
//!
//! let mut broker = TestBroker::start_fast();
//! broker.create_topic("orders", 3);
//! println!("bootstrap.servers={}", broker.bootstrap());
//! // ... use any Kafka client ...
//!
//! broker.advance(Duration::from_secs(8 * 24 * 60 * 60)); // a week's retention is over
//! broker.refuse(Api::Produce, ErrorCode::NotLeaderOrFollower, 3);
//! broker.set_disk(DiskState::Full);
//! broker.set_disk(DiskState::Working);
//! broker.cut_connections();
//! broker.kill();
//! broker.restart();
//! ```
//!
//! Each broker has a free port on loopback, one worker thread and a temporary directory that is deleted with it. One
//! process can run any number of them. No method is async or needs a runtime. A broker has its own threads, so starting
//! and stopping, which block for a few milliseconds, also work on a runtime's thread. A method that fails panics, like
//! a test assertion. A broker raises the process's soft limit of open files to 10,240, if the hard limit allows it.
//! The module `guide` has complete tests.

#[doc = include_str!("../../manual/testing.md")]
pub mod guide {}

mod calls;
mod cluster;
mod disk;
pub(crate) mod fallible;
mod fast;
mod files;
mod first_start;
pub(crate) mod intercept;
mod leaders;
mod members;
pub(crate) mod port;
mod refusal;
mod security;
mod setup;
pub(crate) mod storage;
mod wait;

pub use cluster::TestCluster;
pub use disk::DiskState;
pub use files::verify_log_dir;
pub use headwater_types::ErrorCode;
pub use refusal::Api;
pub(crate) use refusal::api_of;
pub use security::TestSecurity;

use crate::faults::InjectedFaults;
use crate::mailbox::Message;
use crate::options::BrokerOptions;
use crate::shared::Shared;
use crate::{Broker, ServerConfig};
use disk::{DiskFaults, FaultyDisk};
use fallible::TestResult;
use headwater_metadata::config::ServerConfigBuilder;
use headwater_metadata::image::Image;
use port::Port;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use wait::wait_for;

const NOT_RUNNING: &str = "it is not running";

/// A test fails after waiting this long for its brokers.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// `OPEN_MAX` of macOS, which rejects a higher soft limit.
const OPEN_FILES: u64 = 10_240;

/// A broker that a test controls. Dropping it stops the broker and deletes its data.
#[derive(Debug)]
pub struct TestBroker {
    settings: Vec<(String, String)>,
    share_groups_start_earliest: bool,
    /// The limit of each wait for this broker.
    timeout: Duration,
    bootstrap: String,
    listeners: String,
    pub(crate) faults: Arc<InjectedFaults>,
    disk: Arc<DiskFaults>,
    /// The running broker, or `None` while it is stopped.
    running: Option<Broker>,
    log_dir: tempfile::TempDir,
    _port: Port,
}

impl TestBroker {
    /// Starts a broker with Kafka's defaults. Its groups take seconds to rebalance, which
    /// [`TestBroker::start_fast`] avoids.
    ///
    /// # Panics
    /// It cannot be started.
    #[track_caller]
    pub fn start() -> Self {
        Self::start_with([])
    }

    /// Starts a broker with your own settings, under Kafka's config names.
    ///
    /// ```
    /// use headwater_broker::testing::TestBroker;
    ///
    /// let settings = [("num.partitions", "3"), ("auto.create.topics.enable", "false")];
    /// let broker = TestBroker::start_with(settings);
    /// ```
    ///
    /// # Panics
    /// The broker cannot be started.
    #[track_caller]
    pub fn start_with<'s>(settings: impl IntoIterator<Item = (&'s str, &'s str)>) -> Self {
        let mut broker = must("be created", Self::new(settings));
        broker.restart();
        broker
    }

    /// Creates a single broker without starting it.
    fn new<'s>(settings: impl IntoIterator<Item = (&'s str, &'s str)>) -> std::io::Result<Self> {
        Self::on_port(Port::take()?, settings, None)
    }

    /// Creates a broker without starting it. `controller` is its controller listener, if any.
    fn on_port<'s>(
        port: Port,
        settings: impl IntoIterator<Item = (&'s str, &'s str)>,
        controller: Option<String>,
    ) -> std::io::Result<Self> {
        fast::warn_if_tokio_is_paused();
        raise_open_files_limit();
        let log_dir = tempfile::tempdir()?;
        let settings = settings.into_iter();
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let bootstrap = format!("127.0.0.1:{}", port.number);
        let listeners = std::iter::once(format!("PLAINTEXT://{bootstrap}")).chain(controller);
        Ok(Self {
            settings: settings.collect(),
            timeout: WAIT_MAX,
            share_groups_start_earliest: false,
            listeners: listeners.collect::<Vec<_>>().join(","),
            bootstrap,
            faults: Arc::default(),
            disk: Arc::default(),
            running: None,
            log_dir,
            _port: port,
        })
    }

    /// The `bootstrap.servers` value for clients. It stays the same across restarts.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// The address of the metrics and readiness endpoints. `None` unless the broker is running and has
    /// `metrics.listener` set.
    pub fn metrics_address(&self) -> Option<std::net::SocketAddr> {
        self.running.as_ref()?.metrics_address()
    }

    /// Where the broker keeps its data.
    pub fn log_dir(&self) -> &Path {
        self.log_dir.path()
    }

    /// The current time on the broker's clock.
    pub fn now(&self) -> SystemTime {
        SystemTime::now() + self.faults.ahead()
    }

    /// Advances the broker's clocks. When this returns, all work that became due is done: retention has deleted old
    /// records, silent members have lost their sessions, offsets have expired and requests have timed out. Between
    /// calls the clocks run normally, so a test that never advances them is unaffected.
    ///
    /// Advancing the clocks does not close idle connections.
    ///
    /// # Panics
    /// The work is not done after five minutes, as with a hung disk.
    #[track_caller]
    pub fn advance(&self, by: Duration) {
        must("advance its clocks", fallible::advance(self, by));
    }

    /// Makes the disk fail, run out of space or work again.
    pub fn set_disk(&self, state: DiskState) {
        self.disk.set(state);
    }

    /// Makes every fsync hang until the next [`TestBroker::set_disk`]. In a cluster the other brokers take over after a
    /// few seconds. A clean shutdown hangs too.
    pub fn hang_disk(&self) {
        self.disk.hang();
    }

    /// Rejects the next `requests` requests of an API with `code`, after any rejections that are already queued. A
    /// rejected request has no effect.
    pub fn refuse(&self, api: Api, code: ErrorCode, requests: usize) {
        self.faults.queue(api, Some(code), requests);
    }

    /// Loses the responses to the next `requests` client requests of an API. Each request takes effect, and then its
    /// connection closes. So a producer that retries without idempotence writes its records twice.
    pub fn lose_response(&self, api: Api, requests: usize) {
        self.faults.queue(api, None, requests);
    }

    /// Drops all connections. Clients may reconnect.
    pub fn cut_connections(&self) {
        self.faults.disconnect_all();
        self.wake_workers();
    }

    /// Delays the handling of requests by `delay`. Requests that arrive together share one delay. [`Duration::ZERO`]
    /// turns this off.
    pub fn delay_requests(&self, delay: Duration) {
        self.faults.set_delay(delay);
    }

    /// Makes the broker hang: connections stay open, but it neither reads nor writes them. In a cluster it sends no
    /// heartbeats and replicates no records, but its controller keeps voting.
    pub fn pause(&self) {
        self.faults.pause(true);
    }

    /// Resumes the broker after [`TestBroker::pause`].
    pub fn resume(&self) {
        self.faults.pause(false);
        self.wake_workers();
    }

    /// Stops the broker cleanly, if it runs, and checks the files that it has left. Its port refuses
    /// connections until [`TestBroker::restart`].
    ///
    /// # Panics
    /// The broker could not be stopped cleanly, or its files fail the check.
    #[track_caller]
    pub fn stop(&mut self) {
        if self.running.is_some() {
            must("stop cleanly", fallible::stop(self));
            verify_log_dir(self.log_dir());
        }
    }

    /// Stops the broker as `kill -9` would: it sends no more responses and writes nothing more.
    pub fn kill(&mut self) {
        let Some(running) = self.running.take() else { return };
        self.faults.kill(true);
        self.cut_connections();
        self.disk.set_killed(true);
        // Ignore the shutdown's error, which is expected now that disk writes are disabled.
        let _ = wait_for(running.shutdown());
        self.disk.set_killed(false);
        self.faults.kill(false);
    }

    /// Kills the broker and empties its log directory, as if its disk had been replaced.
    ///
    /// # Panics
    /// The directory cannot be recreated.
    #[track_caller]
    pub fn lose_disk(&mut self) {
        must("empty its log directory", fallible::lose_disk(self));
    }

    /// Changes a static setting, like an edit of `server.properties`. It takes effect at the broker's next start.
    pub fn set(&mut self, name: &str, value: &str) {
        self.settings.retain(|(known, _)| known != name);
        self.settings.push((name.to_owned(), value.to_owned()));
    }

    /// Restarts the broker on the same directory and port, after a clean shutdown if it is running. Advanced clocks and
    /// injected faults are kept. In a cluster this waits for a majority of the brokers: [`TestCluster::start_stopped`]
    /// starts several at once.
    ///
    /// # Panics
    /// It cannot be stopped or started.
    #[track_caller]
    pub fn restart(&mut self) {
        self.stop();
        let options = must("be configured", self.options());
        self.running = Some(must("start", wait_for(Broker::start(options))));
    }

    fn config(&self) -> ServerConfigBuilder {
        let mut server = ServerConfig::embedded()
            .set("log.dirs", &self.log_dir.path().display().to_string())
            .set("listeners", &self.listeners);
        for (name, value) in &self.settings {
            server = server.set(name, value);
        }
        server
    }

    fn options(&self) -> Result<BrokerOptions, crate::ServerConfigError> {
        let mut server = self.config().build()?;
        server.share_groups_start_earliest = self.share_groups_start_earliest;
        let faults = Arc::clone(&self.disk);
        let wrap = move |inner| Arc::new(FaultyDisk { inner, faults: Arc::clone(&faults) }) as _;
        Ok(BrokerOptions {
            faults: Arc::clone(&self.faults),
            open_cloud_store: storage::OPEN_STORE.get().copied(),
            wrap_disk: Some(Arc::new(wrap)),
            ..BrokerOptions::from(server)
        })
    }

    /// The broker's metadata, unless it is down or paused.
    pub(crate) fn image(&self) -> Option<Arc<Image>> {
        self.running.as_ref().filter(|_| !self.faults.is_paused())?.image()
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> Arc<Shared> {
        self.running_state().expect("the broker runs")
    }

    fn running_state(&self) -> TestResult<Arc<Shared>> {
        Ok(self.running.as_ref().and_then(Broker::shared).ok_or(NOT_RUNNING)?)
    }

    fn wake_workers(&self) {
        if let Some(running) = &self.running {
            running.notify_workers(|| Message::Recheck);
        }
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        // Skip the clean shutdown, because the data is about to be deleted.
        fallible::discard(self);
    }
}

/// Three brokers hold about 150 files, and macOS starts a process with a limit of 256.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(OPEN_FILES);
    if limit.current.is_some_and(|current| current < wanted) {
        // A broker that then runs out of files reports it.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit });
    }
}

/// Unwraps a result that the test cannot continue without.
#[track_caller]
#[expect(clippy::panic, reason = "it is part of a test")]
fn must<T, E: Display>(what: &str, outcome: Result<T, E>) -> T {
    match outcome {
        Ok(value) => value,
        Err(error) => panic!("the broker cannot {what}: {error}"),
    }
}
