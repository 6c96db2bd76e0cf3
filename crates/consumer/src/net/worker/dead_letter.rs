//! Copies a failed record to a dead letter topic.

use crate::core::{Record, RecordHeader};
use crate::net::JobError;
use headwater_client::internal::RecordWriter;

/// A longer reason is cut, so that it cannot make the record too large.
const REASON_CHARS_MAX: usize = 1_000;

pub(super) struct DeadLetterTopic {
    pub producer: Box<dyn RecordWriter>,
    pub name: String,
}

impl DeadLetterTopic {
    pub(super) async fn send(&self, record: &Record, reason: &str) -> Result<(), JobError> {
        let origin = [
            ("dead-letter.topic", record.topic().to_owned()),
            ("dead-letter.partition", record.partition().to_string()),
            ("dead-letter.offset", record.offset().to_string()),
            ("dead-letter.reason", reason.chars().take(REASON_CHARS_MAX).collect()),
        ];
        let mut headers: Vec<_> = record.headers().collect();
        for (name, value) in &origin {
            // A replayed dead letter has these headers already.
            headers.retain(|header| header.key != name.as_bytes());
            headers.push(RecordHeader { key: name.as_bytes(), value: Some(value.as_bytes()) });
        }
        let written = self.producer.write(&self.name, record.key(), record.value(), &headers).await;
        written
            .map_err(|error| format!("{reason}; the dead letter was not delivered: {error}").into())
    }
}

impl std::fmt::Debug for DeadLetterTopic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DeadLetterTopic").field(&self.name).finish()
    }
}
