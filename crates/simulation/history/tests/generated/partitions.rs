//! Logs as they should be: offsets, open transactions, markers, and what may be read.

use super::random::Random;
use headwater_history::{Key, Record, Value};
use headwater_types::Offset;

/// What an offset holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Committed,
    /// Of the transaction of this actor that goes on.
    Open(usize),
    Aborted,
    Marker,
}

/// One partition; its number is its key.
#[derive(Default)]
pub struct Partition {
    slots: Vec<(Value, State)>,
    pub start: usize,
    /// Everybody has read at most what lies before.
    read_to: usize,
    /// All before it has been read by somebody who told of it.
    pub reported: usize,
    /// Without transactions, so that no offset is missing.
    pub contiguous: bool,
    pub deleted: bool,
}

impl Partition {
    pub fn new(contiguous: bool) -> Self {
        Self { contiguous, ..Self::default() }
    }

    pub fn end(&self) -> usize {
        self.slots.len()
    }

    pub fn append(&mut self, value: Value, state: State) -> usize {
        self.slots.push((value, state));
        self.slots.len() - 1
    }

    /// Ends an actor's transaction here, with a marker if it has left anything.
    pub fn resolve(&mut self, actor: usize, committed: bool) {
        let state = if committed { State::Committed } else { State::Aborted };
        let mut any = false;
        for (_, one) in &mut self.slots {
            if *one == State::Open(actor) {
                *one = state;
                any = true;
            }
        }
        if any {
            self.append(Value(u64::MAX), State::Marker);
        }
    }

    /// What lies before it has been decided.
    pub fn stable(&self) -> usize {
        let open = self.slots.iter().position(|(_, state)| matches!(state, State::Open(_)));
        open.unwrap_or(self.end())
    }

    /// Reads up to so many records; the position moves behind the last.
    pub fn read(
        &mut self,
        key: Key,
        position: &mut usize,
        read_committed: bool,
        most: usize,
    ) -> Vec<Record> {
        if self.deleted {
            return Vec::new();
        }
        *position = (*position).clamp(self.start, self.end());
        let end = if read_committed { self.stable() } else { self.end() };
        let mut records = Vec::new();
        for at in *position..end {
            if records.len() == most {
                break;
            }
            let (value, state) = self.slots[at];
            let visible = match state {
                State::Committed => true,
                State::Open(_) | State::Aborted => !read_committed,
                State::Marker => false,
            };
            if visible {
                records.push(Record { key, offset: Offset(at as i64), value });
                *position = at + 1;
                self.read_to = self.read_to.max(at + 1);
            }
        }
        records
    }

    /// Takes the front away, as far as all is decided.
    pub fn delete_front(&mut self, random: &mut Random) -> usize {
        self.start = random.between(self.start, self.stable().max(self.start));
        self.start
    }

    /// Takes away a tail that nobody has read.
    pub fn damage(&mut self, random: &mut Random) -> usize {
        let from = random.between(self.read_to.max(self.start), self.end());
        self.slots.truncate(from);
        from
    }

    /// All that can be read, of one that reads what was committed.
    pub fn committed(&self) -> usize {
        let from = self.start.min(self.end());
        self.slots[from..].iter().filter(|(_, state)| *state == State::Committed).count()
    }
}
