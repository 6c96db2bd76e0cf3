//! Signals that ask a program to end: SIGINT (Ctrl-C), SIGTERM, and SIGHUP, which a terminal sends when it
//! closes. The program ignores SIGHUP under `nohup`.

use std::io;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

/// Signals that come within this time are one wish: GNU `timeout` and Ctrl-C under `npm run` signal
/// the process and then its group.
const ONE_WISH: Duration = Duration::from_secs(1);

/// The signals that the program listens to.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` where the program was started with `nohup`, and in a server outside of Linux.
    hangup: Option<Signal>,
    wishes: Wishes,
}

impl Signals {
    /// Begins to listen for a program that may outlive its terminal. No signal is lost from here on.
    ///
    /// # Errors
    /// The system does not allow it.
    pub fn for_server() -> io::Result<Signals> {
        let mut signals = Self::for_command()?;
        if !cfg!(target_os = "linux") {
            // Only Linux tells whether `nohup` started the program, so a server ignores SIGHUP elsewhere. The
            // handler stays when the receiver is dropped.
            signals.hangup = None;
        }
        Ok(signals)
    }

    /// Begins to listen for a program that ends with its terminal. No signal is lost from here on.
    ///
    /// # Errors
    /// The system does not allow it.
    pub fn for_command() -> io::Result<Signals> {
        let hangup = if ignores_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup,
            wishes: Wishes::default(),
        })
    }

    /// Notes that the program was asked to end in another way. A signal that follows at once is the same wish.
    pub fn count_as_heard(&mut self) {
        self.wishes.last = Some(Instant::now());
    }

    /// Waits until somebody asks to stop, or asks again.
    ///
    /// Cancel-safe: a signal that came is not lost, the next call sees it.
    pub async fn next(&mut self) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => {}
                _ = self.terminate.recv() => {}
                () = hung_up(&mut self.hangup) => {}
            }
            if self.wishes.is_new(Instant::now()) {
                return;
            }
        }
    }
}

/// Waits for SIGHUP; for ever where it is ignored.
async fn hung_up(hangup: &mut Option<Signal>) {
    match hangup {
        Some(hangup) => {
            hangup.recv().await;
        }
        None => std::future::pending().await,
    }
}

/// Tells a new wish to stop from the echo of the last one.
#[derive(Default)]
struct Wishes {
    last: Option<Instant>,
}

impl Wishes {
    fn is_new(&mut self, now: Instant) -> bool {
        let is_echo = self.last.is_some_and(|last| now.duration_since(last) < ONE_WISH);
        if !is_echo {
            self.last = Some(now);
        }
        !is_echo
    }
}

/// Whether whoever started the program has had SIGHUP ignored, as `nohup` does. Linux tells; elsewhere
/// nobody is asked.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    is_hangup_ignored(&status)
}

/// Reads the line `SigIgn:` of such a file: a bit for each signal, from SIGHUP on.
fn is_hangup_ignored(status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|m| m & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_at_once_are_one_wish() {
        let mut wishes = Wishes::default();
        let first = Instant::now();
        assert!(wishes.is_new(first));
        assert!(!wishes.is_new(first));
        assert!(!wishes.is_new(first + ONE_WISH - Duration::from_millis(1)));
        assert!(wishes.is_new(first + ONE_WISH));
    }

    #[test]
    fn nohup_is_seen_in_the_status() {
        let status = |mask: &str| format!("Name:\tx\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\n");
        assert!(is_hangup_ignored(&status("0000000000001001")));
        assert!(!is_hangup_ignored(&status("0000000000001000")));
        assert!(!is_hangup_ignored(""));
    }
}
