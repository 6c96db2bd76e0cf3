//! Records the events of a run as a hash that distinguishes runs, and optionally as text.

use crate::agenda::Micros;
use crate::network::MachineId;
use headwater_types::SplitMix64;
use std::collections::VecDeque;
use std::fmt;
use std::io::Write;

/// The number of most recent trace lines to keep.
const LINES_KEPT: usize = 400;

/// Tags that identify each kind of event when it is added to a run's trace hash.
pub(crate) const KIND_TIMER: u64 = 1;
pub(crate) const KIND_ARRIVAL: u64 = 2;
pub(crate) const KIND_WAKE: u64 = 3;
pub(crate) const KIND_FAULT: u64 = 4;
pub(crate) const KIND_DISK: u64 = 5;

/// The hash of all events so far, and the text of the latest ones.
#[derive(Debug, Default)]
pub struct Trace {
    hash: u64,
    events: u64,
    keeps_text: bool,
    lines: VecDeque<String>,
    /// Whether each trace line is printed as soon as it is logged.
    follow: bool,
    /// If set, the text omits events that concern only other machines.
    only: Option<MachineId>,
    /// Every event, if the run is to be compared with another.
    recorded: Option<Vec<Recorded>>,
}

/// An event, and the hash of the run just after it.
#[derive(Debug, PartialEq, Eq)]
struct Recorded {
    at: Micros,
    kind: u64,
    detail: u64,
    hash: u64,
}

impl fmt::Display for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, kind, detail, hash } = *self;
        let event = match kind {
            KIND_TIMER => "a machine takes a step".to_owned(),
            KIND_ARRIVAL => format!("something arrives on connection {detail}"),
            KIND_WAKE => format!("client {detail} wakes"),
            KIND_FAULT => format!("fault {detail} begins"),
            KIND_DISK => "the disk of a broker that has ended is read".to_owned(),
            _ => format!("an event of kind {kind} happens"),
        };
        write!(f, "at {} s {event}, with the hash {hash:016x}", Seconds(at))
    }
}

impl Trace {
    /// Creates a trace that also describes each event in a line of text. This slows down the run.
    pub fn in_words() -> Self {
        Self { keeps_text: true, ..Self::default() }
    }

    /// A trace that keeps text, and prints each line to standard error at once.
    pub fn followed() -> Self {
        Self { keeps_text: true, follow: true, ..Self::default() }
    }

    /// Filters the trace's text, dropping events that concern only machines other than `machine`.
    #[must_use]
    pub fn of_machine(self, machine: MachineId) -> Self {
        Self { only: Some(machine), ..self }
    }

    /// Keeps every event in memory for [`Trace::first_difference`]. Each event takes 32 bytes.
    #[must_use]
    pub fn recorded(self) -> Self {
        Self { recorded: Some(Vec::new()), ..self }
    }

    /// Describes the first event in which two [recorded](Trace::recorded) runs differ, once for each run. For
    /// unrecorded runs it gives only the hashes.
    pub fn first_difference(&self, other: &Self) -> Option<[String; 2]> {
        let pairs = self.recorded.iter().flatten().zip(other.recorded.iter().flatten());
        let same = pairs.take_while(|(one, other)| one == other).count();
        let describe = |trace: &Self| match trace.recorded.iter().flatten().nth(same) {
            Some(event) => event.to_string(),
            None => format!("the run ends with the hash {:016x}", trace.hash),
        };
        (self.hash != other.hash).then(|| [self, other].map(describe))
    }

    /// Logs a line about a machine, if text is enabled for that machine.
    pub(crate) fn log_for(
        &mut self,
        machine: MachineId,
        at: Micros,
        words: impl FnOnce() -> String,
    ) {
        if self.only.is_none_or(|only| only == machine) {
            self.log(at, || format!("{}: {}", machine.host(), words()));
        }
    }

    /// Adds an event to the hash. `detail` distinguishes it from others of its kind.
    pub fn event(&mut self, at: Micros, kind: u64, detail: u64) {
        self.events += 1;
        self.hash = SplitMix64::mix(self.hash ^ at)
            .wrapping_add(SplitMix64::mix(kind ^ detail.rotate_left(32)));
        if let Some(events) = &mut self.recorded {
            events.push(Recorded { at, kind, detail, hash: self.hash });
        }
    }

    /// Adds bytes to the hash.
    pub fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        let mut hash = self.hash ^ bytes.len() as u64;
        for word in words {
            hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            hash ^= hash >> 29;
        }
        for byte in rest {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        self.hash = SplitMix64::mix(hash);
        if let Some(last) = self.recorded.as_mut().and_then(|events| events.last_mut()) {
            last.hash = self.hash;
        }
    }

    /// Adds a line to the trace, unless the trace keeps only its hash.
    pub fn log(&mut self, at: Micros, words: impl FnOnce() -> String) {
        if !self.keeps_text {
            return;
        }
        let line = format!("{:>12} {}", Seconds(at), words());
        if self.follow {
            // If stderr is closed, for example by a pipe into `head`, stop printing but continue the run.
            self.follow = writeln!(std::io::stderr(), "{line}").is_ok();
        }
        if self.lines.len() == LINES_KEPT {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// A hash of all events, for checking whether two runs were identical.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// How many events there were.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The most recent lines of the trace. Empty if the trace keeps only its hash.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}

/// Displays virtual time in seconds.
struct Seconds(Micros);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_the_content_time_and_order_of_events() {
        let hash = |events: &[(u64, u64, &[u8])]| {
            let mut trace = Trace::default();
            for (at, kind, bytes) in events {
                trace.event(*at, *kind, 0);
                trace.bytes(bytes);
            }
            trace.hash()
        };
        let (a, b) = ((1, 1, &b"one"[..]), (2, 1, &b"another thing"[..]));
        assert_eq!(hash(&[a, b]), hash(&[a, b]));
        assert_ne!(hash(&[a, b]), hash(&[b, a]));
        assert_ne!(hash(&[a]), hash(&[(1, 1, b"two")]));
        assert_ne!(hash(&[a]), hash(&[(3, 1, b"one")]));
    }

    #[test]
    fn the_first_event_that_differs_is_named() {
        let run = |pieces: &[&[u8]]| {
            let mut trace = Trace::default().recorded();
            for (at, bytes) in (1..).zip(pieces) {
                trace.event(at, KIND_ARRIVAL, 9);
                trace.bytes(bytes);
            }
            trace
        };
        let first = run(&[b"a", b"b", b"c"]);
        assert_eq!(first.first_difference(&first), None);
        let [own, other] = first.first_difference(&run(&[b"a", b"x", b"c"])).unwrap();
        assert!(own.starts_with("at 0.000002 s something arrives on connection 9") && own != other);
        let [same, short] = first.first_difference(&run(&[b"a"])).unwrap();
        assert!(same == own && short.starts_with("the run ends"));
    }

    #[test]
    fn a_line_has_its_time_to_the_microsecond() {
        let mut trace = Trace::in_words();
        trace.log(595_907_001, || "words".to_owned());
        assert!(trace.lines().eq(["  595.907001 words"]));
    }
}
