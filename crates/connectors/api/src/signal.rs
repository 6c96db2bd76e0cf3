//! A topic from which a source takes signals.

use crate::Properties;

/// The topic for [`SourceContext::poll_signal`](crate::SourceContext::poll_signal). It has no `Debug`, because it may
/// hold secrets.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignalTopic {
    /// The topic's name.
    pub name: String,
    /// The consumer's settings. They override the worker's, as `consumer.override.*` does for a sink.
    ///
    /// Without a position, reading starts at the offsets of `group.id`, or else at the topic's start. The worker does not
    /// join that group and commits nothing.
    pub consumer: Properties,
}

impl SignalTopic {
    /// A topic, and the settings of its consumer.
    pub fn new(name: impl Into<String>, consumer: Properties) -> Self {
        Self { name: name.into(), consumer }
    }
}

/// A step in a [`SignalTopic`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignalRecord {
    /// The record's key. It is empty if the record has none.
    pub key: Vec<u8>,
    /// The record's value. It is empty if the record has none, or if only the position has changed.
    pub value: Vec<u8>,
    /// The position after the record. The source stores it in the same offset as the signal's effect.
    pub position: String,
}

impl SignalRecord {
    /// A record, and the position after it.
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, position: String) -> Self {
        Self { key: key.into(), value: value.into(), position }
    }
}
