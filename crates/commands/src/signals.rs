//! Signals that ask a command to end: Ctrl-C (SIGINT), SIGTERM, and SIGHUP, which a terminal sends when
//! it closes.
//!
//! A command that has something to finish (offsets to commit, records on their way) listens to them;
//! any other is ended by the system.

use crate::exit::Failure;
use std::io;
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that follow each other so closely are one wish: `timeout` sends its signal to the command and to
/// the command's process group.
const ONE_WISH: Duration = Duration::from_secs(1);

/// The signals that a command listens to.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` for a program that `nohup` has started: it outlives its terminal.
    hangup: Option<Signal>,
    /// When the last one came.
    last: Option<Instant>,
}

impl Signals {
    /// Begins to listen; no signal is lost from here on.
    ///
    /// # Errors
    /// The system does not allow it.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).map_err(cannot_listen);
        let hangup = SignalKind::hangup();
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: if is_ignored(hangup) { None } else { Some(listen(hangup)?) },
            last: None,
        })
    }

    /// Waits until somebody asks the command to end; after the first time, until somebody insists.
    ///
    /// Cancel-safe: the next call sees a signal that came in between.
    pub async fn next(&mut self) {
        loop {
            self.any().await;
            if self.last.is_none_or(|last| last.elapsed() > ONE_WISH) {
                self.last = Some(Instant::now());
                return;
            }
        }
    }

    /// Notes that the command was asked to end in another way. A signal that follows at once is the same
    /// wish.
    pub fn count_as_heard(&mut self) {
        self.last = Some(Instant::now());
    }

    async fn any(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = hangup => {}
        }
    }
}

fn cannot_listen(error: io::Error) -> Failure {
    Failure::failed(format!("cannot listen to signals: {error}"))
}

/// Whether the program was started with this signal ignored. Only Linux says so; elsewhere it counts as
/// not ignored.
fn is_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    let bit = u32::try_from(kind.as_raw_value() - 1).unwrap_or(u32::MAX);
    mask.and_then(|mask| mask.checked_shr(bit)).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn ignored_signals_are_told_from_others() {
        // Rust's runtime ignores SIGPIPE.
        assert!(is_ignored(SignalKind::pipe()));
        assert!(!is_ignored(SignalKind::user_defined2()));
    }
}
