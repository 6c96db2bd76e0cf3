//! What happened, as a number that tells two runs apart, and in words for who asks.

use crate::agenda::Micros;
use crate::network::MachineId;
use headwater_types::SplitMix64;
use std::collections::VecDeque;
use std::fmt;
use std::io::Write;

/// Lines that are kept; older ones are forgotten.
const LINES_KEPT: usize = 400;

/// The hash of all events so far, and the last of them in words.
#[derive(Debug, Default)]
pub struct Trace {
    hash: u64,
    events: u64,
    in_words: bool,
    lines: VecDeque<String>,
    /// Whether each line is printed as it comes.
    follow: bool,
    /// Events that concern only other machines are left out of the words.
    only: Option<MachineId>,
}

impl Trace {
    /// Keeps words as well, which costs time.
    pub fn in_words() -> Self {
        Self { in_words: true, ..Self::default() }
    }

    /// Keeps words, and gives all of them to standard error as they come.
    pub fn followed() -> Self {
        Self { in_words: true, follow: true, ..Self::default() }
    }

    /// Leaves events out of the words that concern only other machines.
    #[must_use]
    pub fn of_machine(self, machine: MachineId) -> Self {
        Self { only: Some(machine), ..self }
    }

    /// Says what happens on a machine, if anybody listens to that one.
    pub fn say_of(&mut self, machine: MachineId, at: Micros, words: impl FnOnce() -> String) {
        if self.only.is_none_or(|only| only == machine) {
            self.say(at, || format!("{}: {}", machine.host(), words()));
        }
    }

    /// An event: of which kind, and what tells it from others of its kind.
    pub fn event(&mut self, at: Micros, kind: u64, detail: u64) {
        self.events += 1;
        self.hash = SplitMix64::mix(self.hash ^ at)
            .wrapping_add(SplitMix64::mix(kind ^ detail.rotate_left(32)));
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
    }

    /// Says what happens, if anybody listens.
    pub fn say(&mut self, at: Micros, words: impl FnOnce() -> String) {
        if !self.in_words {
            return;
        }
        let line = format!("{:>12.6} {}", Seconds(at), words());
        if self.follow {
            // If the reader has closed its pipe, the run goes on without printing.
            self.follow = writeln!(std::io::stderr(), "{line}").is_ok();
        }
        if self.lines.len() == LINES_KEPT {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// A number that differs where two runs did.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// How many events there were.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The last lines, if words were kept.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}

/// Virtual time in seconds.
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
    fn the_hash_tells_what_happened_when_and_in_which_order() {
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
}
