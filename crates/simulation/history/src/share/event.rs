//! The events in the history of a share group. As text, each is one line:
//!
//! ```text
//! write KEY VALUE
//! send KEY VALUE
//! stored KEY OFFSET VALUE
//! fetch MEMBER BROKER
//! delivery MEMBER BROKER KEY OFFSET VALUE COUNT
//! ack MEMBER KEY OFFSET accept|release|reject sent|confirmed|refused
//! letter KEY OFFSET COUNT VALUE|-
//! lag KEY LAG
//! ```

use crate::operation::{Key, Process, Record, Value};
use crate::text::{Words, number};
use headwater_types::Offset;
use std::fmt;
use std::str::FromStr;

/// An action or observation of a client. The client reports a request before sending it, and a response after receiving
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareEvent {
    /// A value is written in a transaction. It must not be delivered before its [`ShareEvent::Send`].
    Write(Key, Value),
    /// A value is sent, or the commit of its transaction is. It may be delivered from now on.
    Send(Key, Value),
    /// The producer received confirmation that the record is stored and committed.
    Stored(Record),
    /// A member sends a fetch.
    Fetch {
        /// The sender.
        member: Process,
        /// The receiver.
        broker: i32,
    },
    /// A member received a record, through its last reported fetch from that broker or through a later, unreported one.
    Delivery {
        /// The receiver.
        member: Process,
        /// The sender.
        broker: i32,
        /// The record.
        record: Record,
        /// Its delivery count.
        count: i16,
    },
    /// A member acknowledges a record, or learns the outcome. An outcome that is never reported is unknown.
    Ack {
        /// The sender.
        member: Process,
        /// The record's partition.
        key: Key,
        /// The record's offset.
        offset: Offset,
        /// The type.
        kind: AckType,
        /// The progress of the acknowledgement.
        status: AckStatus,
    },
    /// A dead letter was read.
    Letter {
        /// The original record's partition.
        key: Key,
        /// The original record's offset.
        offset: Offset,
        /// The original record's delivery count.
        count: i16,
        /// Its copy of the record, if it has one.
        value: Option<Value>,
    },
    /// The group's lag in a partition; -1 if it is unknown.
    Lag(Key, i64),
}

/// The acknowledgements that end the lock of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckType {
    /// The work is done.
    Accept,
    /// The record should be redelivered.
    Release,
    /// The record should go to the dead letter topic.
    Reject,
}

/// The progress of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckStatus {
    /// It may take effect from now on.
    Sent,
    /// The broker has answered without an error.
    Confirmed,
    /// The acknowledgement definitely had no effect.
    Refused,
}

impl AckType {
    const ALL: [Self; 3] = [Self::Accept, Self::Release, Self::Reject];

    /// The type's code in Kafka's protocol.
    pub fn code(self) -> i8 {
        self as i8 + 1
    }

    /// The type with this number. Gaps and renewals have none.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    fn word(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
        }
    }
}

impl AckStatus {
    const ALL: [Self; 3] = [Self::Sent, Self::Confirmed, Self::Refused];

    fn word(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Confirmed => "confirmed",
            Self::Refused => "refused",
        }
    }
}

impl ShareEvent {
    /// The name of the counter for this event in a report, if it has one.
    pub fn counted_as(&self) -> Option<&'static str> {
        Some(match self {
            Self::Stored(_) => "jobs stored",
            Self::Delivery { count: 1, .. } => "first deliveries",
            Self::Delivery { .. } => "redeliveries",
            Self::Ack { status: AckStatus::Confirmed, kind, .. } => match kind {
                AckType::Accept => "acceptances confirmed",
                AckType::Release => "releases confirmed",
                AckType::Reject => "rejections confirmed",
            },
            Self::Ack { status: AckStatus::Refused, .. } => "acknowledgements refused",
            Self::Letter { .. } => "dead letters",
            _ => return None,
        })
    }
}

impl fmt::Display for ShareEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Write(key, value) => write!(f, "write {} {}", key.0, value.0),
            Self::Send(key, value) => write!(f, "send {} {}", key.0, value.0),
            Self::Stored(Record { key, offset, value }) => {
                write!(f, "stored {} {offset} {}", key.0, value.0)
            }
            Self::Fetch { member, broker } => write!(f, "fetch {} {broker}", member.0),
            Self::Delivery { member, broker, record: Record { key, offset, value }, count } => {
                write!(f, "delivery {} {broker} {} {offset} {} {count}", member.0, key.0, value.0)
            }
            Self::Ack { member, key, offset, kind, status } => {
                write!(f, "ack {} {} {offset} {} {}", member.0, key.0, kind.word(), status.word())
            }
            Self::Letter { key, offset, count, value } => {
                let value = value.map_or("-".to_owned(), |value| value.0.to_string());
                write!(f, "letter {} {offset} {count} {value}", key.0)
            }
            Self::Lag(key, lag) => write!(f, "lag {} {lag}", key.0),
        }
    }
}

impl FromStr for ShareEvent {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let words = &mut Words::of(line);
        Ok(match words.word("an event")? {
            "write" => Self::Write(words.key()?, Value(words.last("a value")?)),
            "send" => Self::Send(words.key()?, Value(words.last("a value")?)),
            "stored" => Self::Stored(record(words)?),
            "fetch" => Self::Fetch { member: member(words)?, broker: words.last("a broker")? },
            "delivery" => Self::Delivery {
                member: member(words)?,
                broker: words.number("a broker")?,
                record: record(words)?,
                count: words.last("a count")?,
            },
            "ack" => Self::Ack {
                member: member(words)?,
                key: words.key()?,
                offset: words.offset()?,
                kind: one_of(AckType::ALL, AckType::word, words.word("a type")?)?,
                status: one_of(AckStatus::ALL, AckStatus::word, words.word("a status")?)?,
            },
            "letter" => Self::Letter {
                key: words.key()?,
                offset: words.offset()?,
                count: words.number("a count")?,
                value: match words.word("a value")? {
                    "-" => None,
                    word => Some(Value(number(word)?)),
                },
            },
            "lag" => Self::Lag(words.key()?, words.last("a lag")?),
            other => return Err(format!("`{other}` is no event")),
        })
    }
}

fn member(words: &mut Words<'_>) -> Result<Process, String> {
    words.number("a member").map(Process)
}

fn record(words: &mut Words<'_>) -> Result<Record, String> {
    let (key, offset) = (words.key()?, words.offset()?);
    Ok(Record { key, offset, value: Value(words.number("a value")?) })
}

fn one_of<T: Copy>(all: [T; 3], word_of: fn(T) -> &'static str, word: &str) -> Result<T, String> {
    let found = all.into_iter().find(|one| word_of(*one) == word);
    found.ok_or_else(|| format!("`{word}` is none of {:?}", all.map(word_of)))
}
