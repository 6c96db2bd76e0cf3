//! Decides when a client asks another broker about the cluster.
//!
//! A broker that is cut off from the controllers goes on to name itself as leader and coordinator. A client that has no
//! other connection would ask it for as long as the cut lasts, although the other brokers have taken over.

/// Answers in a row without news before another broker is asked.
const REPEATS_MIN: u32 = 2;

/// The least time from the first of them to that question, in ms. The other broker may be the one that has failed, so
/// asking it must stay rare.
const REPEATS_MS_MIN: u64 = 2_000;

/// The answers about the cluster that have brought no news.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repeats {
    count: u32,
    since_ms: u64,
    /// How often another broker was asked.
    turns: usize,
}

impl Repeats {
    /// An answer has come.
    pub fn note(&mut self, is_news: bool, now_ms: u64) {
        if self.count == 0 {
            self.since_ms = now_ms;
        }
        self.count = if is_news { 0 } else { self.count.saturating_add(1) };
    }

    /// If the next question is for another broker: a number that chooses it, counted in a circle.
    pub fn take_turn(&mut self, now_ms: u64) -> Option<usize> {
        if self.count < REPEATS_MIN || now_ms.saturating_sub(self.since_ms) < REPEATS_MS_MIN {
            return None;
        }
        (self.count, self.turns) = (0, self.turns.wrapping_add(1));
        Some(self.turns)
    }
}
