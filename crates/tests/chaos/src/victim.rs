//! A broker that is killed: one folder, one port, one process after the other.

use anyhow::{Context, Result, bail};
use headwater_harness::brokers::{self, Setting};
use rustix::process::Signal;
use std::fs::OpenOptions;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// How long it may take to answer, and to stop.
const PATIENCE: Duration = Duration::from_secs(60);

/// What makes a short run see what takes days elsewhere.
pub const SETTINGS: [Setting<'static>; 14] = [
    ("auto.create.topics.enable", "false"),
    // Retention and checkpoints: half a minute after the start nobody is there any more.
    ("log.initial.task.delay.ms", "20"),
    ("log.retention.check.interval.ms", "100"),
    ("log.flush.offset.checkpoint.interval.ms", "100"),
    ("log.flush.start.offset.checkpoint.interval.ms", "100"),
    ("log.cleaner.backoff.ms", "50"),
    ("log.segment.delete.delay.ms", "200"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.min.session.timeout.ms", "6000"),
    ("group.share.session.timeout.ms", "6000"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("share.coordinator.state.topic.num.partitions", "5"),
    ("share.coordinator.state.topic.prune.interval.ms", "2000"),
];

pub struct Victim {
    command: Command,
    /// Where clients reach it.
    address: SocketAddr,
    /// It runs in this folder, and its output goes there.
    folder: PathBuf,
    data: PathBuf,
    child: Option<Child>,
}

impl Victim {
    pub fn new(command: Command, address: SocketAddr, folder: &Path, data: PathBuf) -> Self {
        Self { command, address, folder: folder.to_owned(), data, child: None }
    }

    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    pub fn data(&self) -> PathBuf {
        self.data.clone()
    }

    /// Where it writes what it has to say.
    pub fn log(&self) -> PathBuf {
        self.folder.join("broker.log")
    }

    /// Starts it, without waiting for anything.
    pub fn spawn(&mut self) -> Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        let command = &mut self.command;
        command.current_dir(&self.folder).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        let child = command.spawn();
        self.child =
            Some(child.with_context(|| {
                format!("starting {}", headwater_harness::commands::show(command))
            })?);
        Ok(())
    }

    /// Waits until it answers a request, and says when it did.
    pub fn serving(&mut self) -> Result<Instant> {
        self.wait_until("answer", |address| brokers::wait_for_answer(address).is_ok())
    }

    /// Waits until its port is open, and says when it was. It may still recover, or wait for its cluster.
    pub fn listening(&mut self) -> Result<Instant> {
        self.wait_until("listen", |address| TcpStream::connect(address).is_ok())
    }

    fn wait_until(&mut self, goal: &str, is_reached: fn(SocketAddr) -> bool) -> Result<Instant> {
        let deadline = Instant::now() + PATIENCE;
        // Nothing tells of a listener but a connection that works.
        let (_never, pause) = channel::<()>();
        loop {
            if is_reached(self.address) {
                return Ok(Instant::now());
            }
            let child = self.child.as_mut().context("no broker was started")?;
            if let Some(status) = child.try_wait()? {
                bail!("the broker ended by itself: {status}; see {}", self.log().display());
            }
            if Instant::now() > deadline {
                bail!("the broker does not {goal}; see {}", self.log().display());
            }
            let _: Result<(), RecvTimeoutError> = pause.recv_timeout(Duration::from_millis(1));
        }
    }

    /// SIGKILL; it must have been alive until then.
    pub fn kill(&mut self) -> Result<Instant> {
        self.begin_kill()?;
        let killed = Instant::now();
        self.buried()?;
        Ok(killed)
    }

    /// SIGKILL, without waiting for the end; it must have been alive until then.
    pub fn begin_kill(&mut self) -> Result<()> {
        let log = self.log();
        let child = self.child.as_mut().context("no broker to kill")?;
        if let Some(status) = child.try_wait()? {
            bail!("the broker ended by itself: {status}; see {}", log.display());
        }
        Ok(child.kill()?)
    }

    /// Waits for the end after [`Victim::begin_kill`].
    pub fn buried(&mut self) -> Result<()> {
        self.child.take().context("no broker was killed")?.wait()?;
        Ok(())
    }

    /// SIGSTOP: its connections stay open, and nothing answers.
    pub fn freeze(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// SIGCONT.
    pub fn thaw(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// SIGTERM, without waiting for the end.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        brokers::signal(self.child.as_ref().context("no broker to signal")?.id(), signal)
    }

    /// Waits for the end after SIGTERM; it must end well.
    pub fn ended(&mut self) -> Result<()> {
        let mut child = self.child.take().context("no broker to stop")?;
        let (_never, pause) = channel::<()>();
        let deadline = Instant::now() + PATIENCE;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                bail!("the broker did not stop within a minute; see {}", self.log().display());
            }
            let _: Result<(), RecvTimeoutError> = pause.recv_timeout(Duration::from_millis(20));
        };
        if !status.success() {
            bail!("the broker stopped with {status}; see {}", self.log().display());
        }
        Ok(())
    }

    /// The first line in which it tells of a panic, or of an error without the `expected` words.
    pub fn complaint(&self, expected: Option<&str>) -> Result<Option<String>> {
        let said = std::fs::read_to_string(self.log()).unwrap_or_default();
        let is_bad = |line: &&str| line.contains("panicked at") || line.contains("ERROR");
        let is_news = |line: &&str| expected.is_none_or(|words| !line.contains(words));
        Ok(said.lines().filter(is_bad).find(is_news).map(str::to_owned))
    }
}

impl Drop for Victim {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
