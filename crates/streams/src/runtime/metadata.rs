//! The metadata of a committed offset: Java's version and partition time, and then our sections, all in Base64.
//!
//! Java's version 1 ignores the bytes behind the time. A section is a tag, a length and a body. A new format of
//! a body gets a new tag, and readers skip unknown tags.

use super::reorder::Processed;
use super::topic_ids::TopicIds;
use crate::data::{Reader, put_sized};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_consumer::Checkpoint;

const SENT_TIME: u8 = 1;
const PROCESSED: u8 = 2;
const TOPICS: u8 = 3;
const LOW_WATERMARK: u8 = 4;
const POSITION: u8 = 5;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Metadata {
    /// The largest timestamp that the task has taken from the partition, or -1.
    pub time: i64,
    /// The time of the task's last stamp. `None` if the task runs without watermarks.
    pub sent_time: Option<i64>,
    /// The records behind the committed offset that the task has processed.
    pub processed: Processed,
    /// The sources of the task, and the internal topics that it writes.
    pub topics: TopicIds,
    /// The time by which the task has closed windows without a newer record, or 0.
    pub low_watermark: i64,
    /// The offset that the task has committed. A mirror or a restore may have lowered the group's offset since.
    pub next: Option<i64>,
    /// The last record that the task has read. It may lie after `next`.
    pub record: Option<Checkpoint>,
}

impl Default for Metadata {
    fn default() -> Self {
        Self {
            time: -1,
            sent_time: None,
            processed: Processed::default(),
            topics: TopicIds::default(),
            low_watermark: 0,
            next: None,
            record: None,
        }
    }
}

impl Metadata {
    pub fn encode(&self) -> String {
        let mut sections = Vec::new();
        let mut add = |tag: u8, body: &[u8]| {
            if !body.is_empty() {
                sections.push(tag);
                put_sized(&mut sections, Some(body));
            }
        };
        add(SENT_TIME, self.sent_time.map(i64::to_be_bytes).as_slice().as_flattened());
        add(PROCESSED, &self.processed.encode());
        add(TOPICS, &self.topics.encode());
        if self.low_watermark > 0 {
            add(LOW_WATERMARK, &self.low_watermark.to_be_bytes());
        }
        if let Some((next, record)) = self.next.zip(self.record) {
            add(POSITION, &[&next.to_be_bytes()[..], record.encode().as_bytes()].concat());
        }
        let version = if sections.is_empty() { 2 } else { 1 };
        STANDARD.encode([&[version][..], &self.time.to_be_bytes(), &sections].concat())
    }

    /// Gives the default for any other text.
    pub fn decode(text: &str) -> Self {
        let bytes = STANDARD.decode(text).unwrap_or_default();
        let (mut reader, mut found) = (Reader(&bytes), Self::default());
        let (Ok([version @ (1 | 2)]), Ok(time)) = (reader.array(), reader.long()) else {
            return found;
        };
        found.time = time;
        while let (1, Ok([tag]), Ok(Some(body))) = (version, reader.array(), reader.sized()) {
            match tag {
                SENT_TIME => found.sent_time = Reader(body).long().ok(),
                PROCESSED => found.processed = Processed::decode(body),
                TOPICS => found.topics = TopicIds::decode(body),
                LOW_WATERMARK => found.low_watermark = Reader(body).long().unwrap_or(0).max(0),
                POSITION => {
                    let text = body.get(size_of::<i64>()..).and_then(|it| str::from_utf8(it).ok());
                    found.record = text.and_then(Checkpoint::decode);
                    found.next = Reader(body).long().ok();
                }
                _ => {}
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_the_form_of_java() {
        assert_eq!(Metadata::default().encode(), "Av//////////");
        assert_eq!(
            ["AgAAAAAAAAAH", "AQAAAAAAAAAH", "AgAA", "", "note"]
                .map(|it| Metadata::decode(it).time),
            [7, 7, -1, -1, -1]
        );
    }

    #[test]
    fn sections_follow_the_time() {
        let metadata = Metadata { time: 7, sent_time: Some(9), ..Metadata::default() };
        assert_eq!(metadata.encode(), "AQAAAAAAAAAHAQAAAAgAAAAAAAAACQ==");
        assert_eq!(Metadata::decode(&metadata.encode()), metadata);
    }
}
