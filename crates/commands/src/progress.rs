//! A bar for work that takes long, where a person watches.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// Nothing is shown of work that is done sooner.
const QUIET: Duration = Duration::from_millis(500);
/// How often the bar is drawn anew.
const INTERVAL: Duration = Duration::from_millis(100);
const WIDTH: u64 = 30;

/// How far something is.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    total: u64,
    done: u64,
    shown: fn(u64) -> String,
    began: Instant,
    drawn: Option<Instant>,
    watched: bool,
}

impl Progress {
    /// Work on so many bytes begins.
    pub fn new(what: &'static str, total_bytes: u64) -> Self {
        Self::counted(what, total_bytes, shown_bytes)
    }

    /// Work on so many records begins.
    pub fn records(what: &'static str, total: u64) -> Self {
        Self::counted(what, total, |count| crate::output::counted(count, "record"))
    }

    fn counted(what: &'static str, total: u64, shown: fn(u64) -> String) -> Self {
        Self {
            what,
            total,
            done: 0,
            shown,
            began: Instant::now(),
            drawn: None,
            watched: io::stderr().is_terminal(),
        }
    }

    /// More of them are done.
    pub fn add(&mut self, more: u64) {
        self.done = self.done.saturating_add(more);
        if !self.watched {
            return;
        }
        let now = Instant::now();
        if now >= self.drawn.map_or(self.began + QUIET, |drawn| drawn + INTERVAL) {
            self.drawn = Some(now);
            let line = self.line();
            // Nobody is left to tell when that fails.
            let _ = write!(io::stderr(), "\r{line}\x1b[K");
        }
    }

    fn line(&self) -> String {
        let done = self.done.min(self.total);
        let share = |of: u64| done.saturating_mul(of) / self.total.max(1);
        let full = usize::try_from(share(WIDTH)).unwrap_or(0);
        let bar: String = "#".repeat(full) + &"-".repeat(WIDTH as usize - full);
        format!(
            "{} [{bar}] {:>3}%  {} of {}",
            self.what,
            share(100),
            (self.shown)(done),
            (self.shown)(self.total)
        )
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.drawn.is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// A size for people.
pub fn shown_bytes(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["bytes", "KiB", "MiB", "GiB"] {
        if size < 1024.0 {
            return match unit {
                "bytes" => format!("{bytes} bytes"),
                unit => format!("{size:.1} {unit}"),
            };
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_grows_with_the_work() {
        let mut progress = Progress::new("checking", 2048);
        progress.add(512);
        assert_eq!(
            progress.line(),
            "checking [#######-----------------------]  25%  512 bytes of 2.0 KiB"
        );
        progress.add(5000);
        assert!(progress.line().contains("100%"), "a file may grow meanwhile");
        assert!(Progress::new("checking", 0).line().contains("0 bytes of 0 bytes"));
        assert!(Progress::records("reading", 7).line().ends_with("0 records of 7 records"));
    }
}
