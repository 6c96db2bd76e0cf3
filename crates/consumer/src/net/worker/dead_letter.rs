//! Copies a failed record to a dead letter topic. No property of the record itself may prevent that.

use crate::core::{Record, RecordHeader};
use crate::net::JobError;
use headwater_client::internal::{RecordWriter, WriteFailure};

/// A longer reason is cut, so that it cannot make the record too large.
const REASON_CHARS_MAX: usize = 1_000;
/// The limit for the reason of a dead letter that omits its record's headers.
const SHORT_REASON_CHARS_MAX: usize = 100;

const TOPIC: &str = "dead-letter.topic";
/// The topics that a dead letter was read from before [`TOPIC`], separated by commas.
const EARLIER_TOPICS: &str = "dead-letter.earlier-topics";

/// The parts that a dead letter omits, in the order in which they are given up.
const PARTS: [&str; 3] = ["value", "headers", "key"];

pub(super) struct DeadLetterTopic {
    pub producer: Box<dyn RecordWriter>,
    pub name: String,
}

/// The outcome of [`DeadLetterTopic::send`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    Whole,
    Shortened,
    /// The record has been in the topic, so no copy was written.
    Nothing,
}

impl DeadLetterTopic {
    pub(super) async fn send(&self, record: &Record, reason: &str) -> Result<Sent, JobError> {
        let earlier = earlier_topics(record);
        if record.topic() == self.name || earlier.contains(&self.name.as_str()) {
            return Ok(Sent::Nothing);
        }
        let position = format!("{}@{}", record.source(), record.offset());
        let (mut omitted, mut needs_key) = (0, false);
        // A null value would delete the key's earlier dead letters in a compacted topic.
        let mut no_value = record.value().map(|_| &b""[..]);
        loop {
            let omits = |part| PARTS.iter().take(omitted).any(|it| *it == part);
            let chars_max =
                if omits("headers") { SHORT_REASON_CHARS_MAX } else { REASON_CHARS_MAX };
            let origin = [
                (TOPIC, record.topic().to_owned()),
                ("dead-letter.partition", record.partition().to_string()),
                ("dead-letter.offset", record.offset().to_string()),
                ("dead-letter.reason", reason.chars().take(chars_max).collect()),
            ];
            let lists = [
                (EARLIER_TOPICS, if omits("key") { String::new() } else { earlier.join(",") }),
                ("dead-letter.omitted", PARTS.get(..omitted).unwrap_or_default().join(",")),
            ];
            let mut headers: Vec<_> = record.headers().filter(|_| !omits("headers")).collect();
            for (name, value) in origin.iter().chain(lists.iter().filter(|it| !it.1.is_empty())) {
                // A replayed dead letter has these headers already.
                headers.retain(|header| header.key != name.as_bytes());
                headers.push(RecordHeader { key: name.as_bytes(), value: Some(value.as_bytes()) });
            }
            let key = record.key().filter(|_| !omits("key"));
            let key = key.or(needs_key.then_some(position.as_bytes()));
            let value = if omits("value") { no_value } else { record.value() };
            match self.producer.try_write(&self.name, key, value, &headers).await {
                Ok(()) => return Ok(if omitted == 0 { Sent::Whole } else { Sent::Shortened }),
                Err((WriteFailure::TooLarge, _)) if omitted < PARTS.len() => omitted += 1,
                // A compacted topic needs a key.
                Err((WriteFailure::Invalid, _)) if key.is_none() => needs_key = true,
                // A topic that validates values accepts only a null in their place.
                Err((WriteFailure::Invalid, _)) if value.is_some() => {
                    (omitted, no_value) = (omitted.max(1), None);
                }
                Err((_, error)) => {
                    return Err(
                        format!("{reason}; the dead letter was not delivered: {error}").into()
                    );
                }
            }
        }
    }
}

/// The other topics that a dead letter was read from. If someone has replayed it, those after its topic do not count.
fn earlier_topics(record: &Record) -> Vec<&str> {
    let lists = [EARLIER_TOPICS, TOPIC].map(|name| str::from_utf8(record.header(name)?).ok());
    let topics = lists.into_iter().flatten().flat_map(|list| list.split(','));
    topics.take_while(|topic| *topic != record.topic()).collect()
}

impl std::fmt::Debug for DeadLetterTopic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DeadLetterTopic").field(&self.name).finish()
    }
}
