//! Checks a share group (KIP-932) that reads with `read_committed` from the first record, and has a dead letter topic.
//!
//! The order of the events is the only clock. These are legal:
//!
//! - A delivery after a confirmed acceptance, if its fetch was sent before.
//! - Several dead letters for one record, and delivery counts that repeat.
//! - Any outcome of an acknowledgement whose response was lost or had an inconclusive error.
//! - A dead letter for a record whose acceptance came late. As in Kafka, an acknowledgement below the start offset is
//!   confirmed and has no effect.

mod event;

pub use event::{AckStatus, AckType, ShareEvent};

use crate::operation::{Key, Process, Record, Value};
use headwater_types::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The ways in which a share group can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareAnomalyKind {
    /// The record was delivered by a fetch that was sent after its confirmed acceptance or rejection, or after its dead
    /// letter.
    Returned,
    /// The record's transaction is open or aborted.
    Uncommitted,
    /// The value was never sent to this partition.
    Invented,
    /// A different value was seen at this offset earlier.
    WrongContent,
    /// The delivery count is below 1, or above the limit.
    WrongCount,
    /// The record has a dead letter, but was neither rejected nor delivered up to the limit.
    EarlyLetter,
    /// The record has a dead letter, although an acceptance has taken effect.
    AcceptedWithLetter,
    /// A stored or delivered record has neither an acceptance nor a dead letter.
    Lost,
    /// The lag has not reached 0.
    Lag,
}

/// A violation of a share group's guarantees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareAnomaly {
    /// The kind of violation.
    pub kind: ShareAnomalyKind,
    /// The record, and the evidence. Events count from 1.
    pub detail: String,
}

impl fmt::Display for ShareAnomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.detail)
    }
}

impl std::error::Error for ShareAnomaly {}

/// The known state of one offset. Times are event numbers.
#[derive(Debug, Default)]
struct Facts {
    value: Option<Value>,
    is_stored: bool,
    /// The number of acceptances that were sent and have not definitely failed.
    acceptances: u32,
    /// The same for rejections.
    rejections: u32,
    /// The first confirmation of an acceptance.
    accepted_at: Option<u64>,
    /// The first confirmation of an acceptance or a rejection, or the first dead letter.
    finished_at: Option<u64>,
    /// The time of the latest fetch that delivered the record.
    fetched_at: u64,
    has_letter: bool,
}

/// Checks the events of one share group as they come.
#[derive(Debug, Default)]
pub struct ShareHistory {
    delivery_limit: i16,
    events: u64,
    written: BTreeSet<(Key, Value)>,
    sent: BTreeSet<(Key, Value)>,
    /// Each member's last fetch from each broker.
    fetches: BTreeMap<(Process, i32), u64>,
    records: BTreeMap<(Key, Offset), Facts>,
    /// `None` if no lag was reported since the last send.
    lags: BTreeMap<Key, Option<i64>>,
}

impl ShareHistory {
    /// The empty history of a group with this `share.delivery.count.limit`.
    pub fn new(delivery_limit: i16) -> Self {
        Self { delivery_limit, ..Self::default() }
    }

    /// Takes the next event.
    ///
    /// # Errors
    /// The event is illegal after the earlier ones.
    pub fn push(&mut self, event: ShareEvent) -> Result<(), ShareAnomaly> {
        self.events += 1;
        self.apply(event).map_err(|(kind, reason)| ShareAnomaly {
            kind,
            detail: format!("event {} is `{event}`, but {reason}", self.events),
        })
    }

    /// Checks a group that has had the time to finish all records.
    ///
    /// # Errors
    /// The first anomaly. Further events may still resolve `Lost` and `Lag`.
    pub fn check_end(&self) -> Result<(), ShareAnomaly> {
        let found = |kind, detail| Err(ShareAnomaly { kind, detail });
        for (&(key, offset), facts) in self.records.iter().filter(|(_, facts)| facts.has_letter) {
            if let Some(at) = facts.accepted_at.filter(|at| self.was_open_after(key, offset, *at)) {
                let detail = format!("offset {offset} of {key} was accepted in event {at}");
                return found(ShareAnomalyKind::AcceptedWithLetter, detail);
            }
        }
        let is_lost =
            |facts: &Facts| facts.is_stored && facts.acceptances == 0 && !facts.has_letter;
        if let Some(((key, offset), _)) = self.records.iter().find(|(_, facts)| is_lost(facts)) {
            let detail = format!("offset {offset} of {key} has no acceptance and no letter");
            return found(ShareAnomalyKind::Lost, detail);
        }
        // As in Kafka, an empty partition has no lag to show.
        let is_empty = |key: Key| self.records.keys().all(|(other, _)| *other != key);
        let is_done =
            |key: Key, lag: Option<i64>| lag == Some(0) || (lag == Some(-1) && is_empty(key));
        match self.lags.iter().find(|(key, lag)| !is_done(**key, **lag)) {
            Some((key, lag)) => found(ShareAnomalyKind::Lag, format!("{key} has the lag {lag:?}")),
            None => Ok(()),
        }
    }

    /// Whether a fetch after `at` delivered this offset or a lower one. If so, the start offset had not passed it at
    /// that time, so a confirmed acceptance has taken effect. A lock's duration proves nothing, because a new leader
    /// epoch ends the lock.
    fn was_open_after(&self, key: Key, offset: Offset, at: u64) -> bool {
        let mut lower = self.records.range((key, Offset(i64::MIN))..=(key, offset));
        lower.any(|(_, facts)| facts.fetched_at > at)
    }

    fn apply(&mut self, event: ShareEvent) -> Result<(), (ShareAnomalyKind, String)> {
        match event {
            ShareEvent::Write(key, value) => {
                self.written.insert((key, value));
            }
            ShareEvent::Send(key, value) => {
                self.written.remove(&(key, value));
                self.sent.insert((key, value));
                self.lags.insert(key, None);
            }
            ShareEvent::Stored(record) => self.see(record)?.is_stored = true,
            ShareEvent::Fetch { member, broker } => {
                self.fetches.insert((member, broker), self.events);
            }
            ShareEvent::Delivery { member, broker, record, count } => {
                self.check_count(count)?;
                let fetched_at = self.fetches.get(&(member, broker)).copied().unwrap_or(0);
                let facts = self.see(record)?;
                // A delivered record is stored, even if its producer got no response.
                facts.is_stored = true;
                facts.fetched_at = facts.fetched_at.max(fetched_at);
                if let Some(at) = facts.finished_at.filter(|at| *at < fetched_at) {
                    let reason = format!("event {at} finished it before the fetch in {fetched_at}");
                    return Err((ShareAnomalyKind::Returned, reason));
                }
            }
            ShareEvent::Ack { key, offset, kind, status, .. } => {
                self.records.entry((key, offset)).or_default().note_ack(kind, status, self.events);
            }
            ShareEvent::Letter { key, offset, count, value } => {
                if let Some(value) = value {
                    self.see(Record { key, offset, value })?;
                }
                self.check_count(count)?;
                let facts = self.records.entry((key, offset)).or_default();
                facts.has_letter = true;
                facts.finished_at.get_or_insert(self.events);
                if facts.rejections == 0 && count < self.delivery_limit {
                    let reason = "nobody has rejected the record".to_owned();
                    return Err((ShareAnomalyKind::EarlyLetter, reason));
                }
            }
            ShareEvent::Lag(key, lag) => {
                self.lags.insert(key, Some(lag));
            }
        }
        Ok(())
    }

    /// A client has found a value at an offset.
    fn see(&mut self, record: Record) -> Result<&mut Facts, (ShareAnomalyKind, String)> {
        let Record { key, offset, value } = record;
        if self.written.contains(&(key, value)) {
            return Err((ShareAnomalyKind::Uncommitted, format!("nobody has committed {value}")));
        }
        if !self.sent.contains(&(key, value)) {
            return Err((ShareAnomalyKind::Invented, format!("nobody has sent {value} to {key}")));
        }
        let facts = self.records.entry((key, offset)).or_default();
        let known = *facts.value.get_or_insert(value);
        if known != value {
            return Err((ShareAnomalyKind::WrongContent, format!("the offset has had {known}")));
        }
        Ok(facts)
    }

    fn check_count(&self, count: i16) -> Result<(), (ShareAnomalyKind, String)> {
        if (1..=self.delivery_limit).contains(&count) {
            return Ok(());
        }
        Err((ShareAnomalyKind::WrongCount, format!("counts go from 1 to {}", self.delivery_limit)))
    }
}

impl Facts {
    fn note_ack(&mut self, kind: AckType, status: AckStatus, now: u64) {
        let sent = match kind {
            AckType::Accept => &mut self.acceptances,
            AckType::Reject => &mut self.rejections,
            AckType::Release => return,
        };
        match status {
            AckStatus::Sent => *sent += 1,
            AckStatus::Refused => *sent = sent.saturating_sub(1),
            AckStatus::Confirmed => {
                self.finished_at.get_or_insert(now);
                if kind == AckType::Accept {
                    self.accepted_at.get_or_insert(now);
                }
            }
        }
    }
}
