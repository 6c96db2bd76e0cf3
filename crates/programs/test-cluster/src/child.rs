//! Runs a child process in this program's place: it gets the signals, and its exit code becomes ours.
//!
//! With a terminal, the child stays in our process group. So it can read the terminal, and Ctrl-C and Ctrl-Z reach it
//! directly. Without one it leads a new group, so that a signal and the final kill also reach its descendants.

use crate::cleanup::Directory;
use rustix::process::{Pid, Signal, getpgrp, kill_process, kill_process_group};
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::task::Poll;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{self, SignalKind};

/// The signals that ask a program to end.
const FORWARDED: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// A shell adds this to the number of the signal that has killed a command.
const SIGNAL_CODE_BASE: i32 = 128;

/// A process, or the group that it leads.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub pid: Pid,
    pub is_group: bool,
}

impl Target {
    pub fn signal(self, signal: Signal) {
        // The processes may have ended already.
        let _ = if self.is_group {
            kill_process_group(self.pid, signal)
        } else {
            kill_process(self.pid, signal)
        };
    }
}

/// Once this exists, the signals no longer end this process.
pub(crate) struct Runner {
    signals: Vec<(Signal, unix::Signal)>,
    children: unix::Signal,
    runtime: Runtime,
    /// The last signal that has arrived.
    received: Option<Signal>,
}

impl Runner {
    pub fn new() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let context = runtime.enter();
        let listen =
            |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        // A handler would undo `nohup` for the child, because only an ignored signal stays so after `exec`.
        let ignored = ignored_signals();
        let wanted = FORWARDED.into_iter().filter(|it| (ignored >> (it.as_raw() - 1)) & 1 == 0);
        let signals = wanted.map(listen).collect::<io::Result<_>>()?;
        let children = unix::signal(SignalKind::child())?;
        drop(context);
        Ok(Self { signals, children, runtime, received: None })
    }

    /// Waits for the command, and returns its exit code as a shell does.
    pub fn run(&mut self, command: &mut Command, directory: Option<&Directory>) -> io::Result<u8> {
        let is_group = File::open("/dev/tty").is_err();
        if is_group {
            command.process_group(0);
        }
        let mut child = command.spawn()?;
        let target = Target { pid: Pid::from_child(&child), is_group };
        let guard = |target| directory.inspect(|it| it.guard(target));
        guard(Some(target));
        let status = self.runtime.block_on(poll_fn(|context| {
            for (signal, stream) in &mut self.signals {
                while stream.poll_recv(context) == Poll::Ready(Some(())) {
                    self.received = Some(*signal);
                    // The terminal has sent these to the child too, and many test runners skip their clean-up after a
                    // second one.
                    if !([Signal::INT, Signal::QUIT].contains(signal) && is_in_foreground()) {
                        target.signal(*signal);
                    }
                }
            }
            while self.children.poll_recv(context) == Poll::Ready(Some(())) {}
            child.try_wait().transpose().map_or(Poll::Pending, Poll::Ready)
        }))?;
        if is_group {
            target.signal(Signal::KILL);
        }
        guard(None);
        Ok(exit_code(status))
    }

    /// The exit code for the last signal that has asked this process to end.
    pub fn interruption(&self) -> Option<u8> {
        u8::try_from(SIGNAL_CODE_BASE + self.received?.as_raw()).ok()
    }
}

fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| SIGNAL_CODE_BASE + signal));
    code.and_then(|it| u8::try_from(it).ok()).unwrap_or(u8::MAX)
}

/// Whether this process has a terminal, and gets its keys.
pub(crate) fn is_in_foreground() -> bool {
    File::open("/dev/tty").is_ok_and(|it| rustix::termios::tcgetpgrp(it) == Ok(getpgrp()))
}

/// A bit for each signal, from SIGHUP on. Only Linux tells.
fn ignored_signals() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok()).unwrap_or(0)
}
