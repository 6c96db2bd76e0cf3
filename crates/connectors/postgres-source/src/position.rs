//! The place in the log up to which changes were sent, and its form as an offset of Debezium.
//!
//! The server sends whole transactions in the order of their commits. The positions of changes rise only within one
//! transaction, and the rows of a `COPY` share a position. So a place is the end of a commit, and a count of changes
//! within the next transaction.

use headwater_connector::{Error, Json, json};
use std::fmt;
use std::str::FromStr;

/// A position in the log, in PostgreSQL's spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lsn(pub u64);

impl FromStr for Lsn {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (high, low) = text.split_once('/').ok_or(())?;
        let half = |text| u32::from_str_radix(text, 16).map(u64::from).map_err(drop);
        Ok(Self((half(high)? << 32) | half(low)?))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xffff_ffff)
    }
}

/// Debezium's names of the messages that count as changes.
const KINDS: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "TRUNCATE", "MESSAGE"];

/// A change within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub xid: u32,
    pub lsn: u64,
    /// Its number among the changes at `lsn`, from 1.
    pub count: u64,
    /// One of [`KINDS`].
    pub kind: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Each transaction that committed before it was sent whole. The slot may be confirmed up to it.
    pub commit: u64,
    /// The last change that was sent of the next transaction.
    pub step: Option<Step>,
}

/// The meaning of a stored offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Nothing,
    /// A snapshot was cut short.
    InSnapshot,
    At(Position),
}

impl Position {
    pub(crate) fn at(commit: u64) -> Self {
        Self { commit, step: None }
    }

    /// The position from which the server must send. The transaction of `step` commits after it, and is sent whole.
    pub(crate) fn resume(&self) -> u64 {
        self.commit.max(self.step.map_or(0, |step| step.lsn))
    }

    /// Moves to `step` and returns true, unless that change was sent before.
    pub(crate) fn take(&mut self, step: Step) -> bool {
        let was_sent = self.step.is_some_and(|own| {
            own.xid == step.xid && (step.lsn, step.count) <= (own.lsn, own.count)
        });
        if !was_sent {
            self.step = Some(step);
        }
        !was_sent
    }

    /// The log has nothing more for the connector before `lsn`. A transaction that was sent in part is still to come.
    pub(crate) fn pass(&mut self, lsn: u64) {
        self.commit = self.commit.max(lsn);
    }

    /// `micros` is the time of the last commit.
    pub(crate) fn offset(&self, micros: i64) -> Json {
        let commit = self.commit;
        match self.step {
            Some(Step { xid, lsn, count, kind }) => json!({
                "lsn": lsn, "lsn_proc": lsn, "lsn_commit": commit, "lsn_events_processed": count,
                "messageType": kind, "txId": xid, "ts_usec": micros,
            }),
            None => json!({
                "lsn": commit, "lsn_proc": commit, "lsn_commit": commit, "messageType": "COMMIT",
                "ts_usec": micros,
            }),
        }
    }

    /// The offset of a snapshot's rows before the last.
    pub(crate) fn snapshot_offset(&self, micros: i64) -> Json {
        json!({
            "lsn": self.commit, "snapshot": "INITIAL", "snapshot_completed": false,
            "last_snapshot_record": false, "ts_usec": micros,
        })
    }
}

impl Stored {
    /// The position from which the server must send, or 0 if any will do.
    pub(crate) fn resume(&self) -> u64 {
        if let Self::At(position) = self { position.resume() } else { 0 }
    }

    pub(crate) fn parse(offset: Option<&Json>) -> Result<Self, Error> {
        let Some(offset) = offset else { return Ok(Self::Nothing) };
        let number = |name: &str| match offset.get(name) {
            None | Some(Json::Null) => Ok(None),
            Some(value) => value.as_u64().map(Some).ok_or_else(|| {
                Error::fatal(format!(
                    "the offset's {name} is {value}, and it must be a whole number"
                ))
            }),
        };
        let text = |name: &str| offset.get(name).and_then(Json::as_str);
        let is_true = |name: &str| offset.get(name).is_some_and(|it| it == true || it == "true");
        let is_snapshot =
            is_true("snapshot") || matches!(text("snapshot"), Some("INITIAL" | "BLOCKING"));
        if is_snapshot && !is_true("snapshot_completed") && !is_true("last_snapshot_record") {
            return Ok(Self::InSnapshot);
        }
        let commit = number("lsn_commit")?;
        let lsn = number("lsn_proc")?.or(number("lsn")?).or(commit).filter(|lsn| *lsn > 0);
        let lsn = lsn.ok_or_else(|| Error::fatal("the offset needs the number lsn"))?;
        let kind = KINDS.into_iter().find(|kind| text("messageType") == Some(kind));
        let count = number("lsn_events_processed")?.unwrap_or(1);
        Ok(Self::At(match (kind, number("txId")?) {
            // The log has the low half of a transaction's id.
            (Some(kind), Some(xid)) => Position {
                commit: commit.unwrap_or(lsn),
                step: Some(Step { xid: xid as u32, lsn, count, kind }),
            },
            _ => Position::at(lsn.max(commit.unwrap_or_default())),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(xid: u32, lsn: u64, count: u64) -> Step {
        Step { xid, lsn, count, kind: "INSERT" }
    }

    #[test]
    fn offsets_that_debezium_wrote_are_read() {
        let within = Position { commit: 32_088_800, step: Some(step(814, 32_107_480, 1)) };
        let cases = [
            (
                json!({"last_snapshot_record": true, "lsn": 31_853_992, "txId": 791, "snapshot": "INITIAL",
                    "snapshot_completed": true}),
                Stored::At(Position::at(31_853_992)),
            ),
            (json!({"lsn": 31_854_104, "txId": 793}), Stored::At(Position::at(31_854_104))),
            (
                json!({"lsn_proc": 32_107_480, "lsn_events_processed": 1, "messageType": "INSERT",
                    "lsn_commit": 32_088_800, "lsn": 32_107_480, "txId": 814}),
                Stored::At(within),
            ),
            (
                json!({"transaction_id": "814", "lsn_proc": 32_109_104, "messageType": "COMMIT",
                    "lsn_commit": 32_109_104, "lsn": 32_109_104, "txId": 814}),
                Stored::At(Position::at(32_109_104)),
            ),
            (
                json!({"last_snapshot_record": false, "lsn": 5, "snapshot": true}),
                Stored::InSnapshot,
            ),
            (within.offset(0), Stored::At(within)),
            (within.snapshot_offset(0), Stored::InSnapshot),
        ];
        for (offset, stored) in cases {
            assert_eq!(Stored::parse(Some(&offset)), Ok(stored), "{offset}");
        }
    }

    #[test]
    fn an_offset_without_a_position_is_refused() {
        for offset in
            [json!({}), json!({"lsn": "0/10"}), json!({"lsn": -1}), json!({"lsn": 0}), json!(7)]
        {
            assert!(Stored::parse(Some(&offset)).is_err(), "{offset}");
        }
    }

    #[test]
    fn only_sent_changes_of_the_same_transaction_are_passed_over() {
        let mut position = Position { commit: 50, step: Some(step(7, 40, 2)) };
        position.pass(60);
        let steps = [step(7, 30, 1), step(7, 40, 2), step(7, 40, 3), step(8, 20, 1)];
        assert_eq!(steps.map(|it| position.take(it)), [false, false, true, true]);
        assert_eq!(position.resume(), 60);
    }
}
