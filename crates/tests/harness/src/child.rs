//! Child processes with a time limit, for the tests of all three programs.
//!
//! A watchdog kills a child that runs for too long. That closes the child's pipes and sockets, so it also ends a test's
//! blocking reads and writes.

#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use std::io::{self, Read};
use std::process::{
    Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Output, Stdio,
};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The limit for a child's whole run. Only a failing test reaches it.
pub const RUN_TIME_MAX: Duration = Duration::from_secs(600);
/// Every version of macOS allows this many.
const OPEN_FILES: u64 = 10_240;

/// Replaces `Command::spawn` and `Command::output`, which have no time limit.
pub trait TimeLimited {
    fn start(&mut self) -> Process;
    /// Runs the command without input, and captures both outputs.
    fn finish(&mut self) -> Output {
        self.finish_with_input(Stdio::null())
    }
    fn finish_with_input(&mut self, input: impl Into<Stdio>) -> Output;
}

impl TimeLimited for Command {
    fn start(&mut self) -> Process {
        Process::start(self, RUN_TIME_MAX)
    }

    fn finish_with_input(&mut self, input: impl Into<Stdio>) -> Output {
        self.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).start().output()
    }
}

/// A running child. Dropping it sends SIGKILL.
pub struct Process {
    pub stdin: Option<ChildStdin>,
    pub stdout: Option<ChildStdout>,
    pub stderr: Option<ChildStderr>,
    child: Child,
    name: String,
    limit: Duration,
    /// Dropping the sender ends the thread.
    watchdog: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Process {
    pub fn start(command: &mut Command, limit: Duration) -> Self {
        // macOS sets close-on-exec in a second step, so a concurrent child could inherit the pipes and keep them open.
        static SPAWNING: Mutex<()> = Mutex::new(());
        raise_open_files_limit();
        let name = format!("{command:?}");
        let spawned = SPAWNING.lock().map(|_guard| command.spawn()).unwrap();
        let mut child = spawned.unwrap_or_else(|error| panic!("cannot start {name}: {error}"));
        let (pid, watched, (sender, ended)) = (Pid::from_child(&child), name.clone(), channel());
        let watchdog = thread::spawn(move || watch(pid, &watched, limit, &ended));
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        Self { stdin, stdout, stderr, child, name, limit, watchdog: Some((sender, watchdog)) }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn is_running(&mut self) -> bool {
        let has_ended = self.child.try_wait().unwrap().is_some();
        if has_ended {
            self.wait();
        }
        !has_ended
    }

    /// Closes the standard input and waits for the exit. It fails the test if the watchdog has killed the child.
    pub fn wait(&mut self) -> ExitStatus {
        self.stdin = None;
        let status = self.child.wait().unwrap();
        if let Some((sender, watchdog)) = self.watchdog.take() {
            drop(sender);
            assert!(watchdog.join().is_ok() || thread::panicking(), "{} timed out", self.name);
        }
        status
    }

    /// Waits for the exit, and reads the pipes that the test has not taken.
    pub fn output(mut self) -> Output {
        let pipes = [read_all(self.stdout.take()), read_all(self.stderr.take())];
        let status = self.wait();
        let [stdout, stderr] = pipes.map(|pipe| match pipe.recv_timeout(self.limit) {
            Ok(bytes) => bytes.unwrap(),
            Err(_) => panic!("{} has exited, but its output is still open", self.name),
        });
        Output { status, stdout, stderr }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        self.wait();
    }
}

fn watch(pid: Pid, name: &str, limit: Duration, ended: &Receiver<()>) {
    let outlasts = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
    if outlasts(limit) {
        // SIGTERM lets `headwater dev cluster` stop its brokers.
        let _ = kill_process(pid, Signal::TERM);
        if outlasts(limit / 10) {
            let _ = kill_process(pid, Signal::KILL);
        }
        panic!("killed {name}, because it was still running after {limit:?}");
    }
}

fn read_all(pipe: Option<impl Read + Send + 'static>) -> Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let read = pipe.map_or(Ok(0), |mut pipe| pipe.read_to_end(&mut bytes));
        sender.send(read.map(|_| bytes))
    });
    receiver
}

/// Gives all later children the default action for SIGHUP, even if the tests run under `nohup`.
///
/// A child inherits an ignored signal, but `exec` resets a caught one. Tokio never removes its handler.
pub fn reset_sighup_for_children() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let context = runtime.enter();
    drop((signal(SignalKind::hangup()).unwrap(), context));
    // An async test may not drop a runtime.
    runtime.shutdown_background();
}

/// Parallel tests and their embedded brokers need more than the 256 open files that macOS starts with.
pub fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(OPEN_FILES);
    if limit.current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit }).unwrap();
    }
}
