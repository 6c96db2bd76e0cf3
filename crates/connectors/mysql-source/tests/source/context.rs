//! Adds the partitions for pages of table definitions to the recorder, which has only one partition.

use headwater_connector::internal::Needed;
use headwater_connector::testing::Recorder;
use headwater_connector::{
    Batch, ByteString, Error, Json, Progress, SignalRecord, SignalTopic, SourceContext, async_trait,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Pages {
    pub stored: BTreeMap<String, Json>,
    /// The number of pages that were sent.
    pub sent: usize,
    /// Kafka loses each page from this number on.
    pub lost_from: Option<usize>,
}

pub struct Context<'a> {
    recorder: &'a Recorder,
    pages: &'a Mutex<Pages>,
    at_start: Option<Json>,
}

impl<'a> Context<'a> {
    pub fn new(recorder: &'a Recorder, pages: &'a Mutex<Pages>) -> Self {
        let mut state = recorder.state.lock();
        state.is_waiting = false;
        Self { recorder, pages, at_start: state.offset.clone() }
    }

    fn page(&self, partition: &Json) -> Option<Option<Json>> {
        let name = partition["schema_page"].as_str()?;
        Some(self.pages.lock().stored.get(name).cloned())
    }
}

#[async_trait]
impl SourceContext for Context<'_> {
    fn note_table(&self, topic: &ByteString, needed: Needed) {
        self.recorder.note_table(topic, needed);
    }

    fn name(&self) -> &str {
        self.recorder.name()
    }

    fn task(&self) -> (usize, usize) {
        self.recorder.task()
    }

    fn progress(&self) -> &Progress {
        self.recorder.progress()
    }

    async fn offset(&self, partition: &Json) -> Result<Option<Json>, Error> {
        Ok(self.page(partition).unwrap_or_else(|| self.at_start.clone()))
    }

    async fn send(&self, batch: Batch) -> Result<(), Error> {
        let (partition, offset) = &batch.offsets[0];
        assert!(offset.to_string().len() < 300_000, "an offset must fit into a record");
        let Some(name) = partition["schema_page"].as_str() else {
            return self.recorder.send(batch).await;
        };
        let mut pages = self.pages.lock();
        if pages.lost_from.is_none_or(|it| pages.sent < it) {
            pages.stored.insert(name.to_owned(), offset.clone());
        }
        pages.sent += 1;
        Ok(())
    }

    fn committed(&self, partition: &Json) -> Option<Json> {
        self.page(partition).unwrap_or_else(|| self.recorder.committed(partition))
    }

    async fn first_timestamp(&self, topic: &str) -> Result<Option<i64>, Error> {
        self.recorder.first_timestamp(topic).await
    }

    fn poll_signal(
        &self,
        topic: &SignalTopic,
        position: Option<&str>,
    ) -> Result<Option<SignalRecord>, Error> {
        self.recorder.poll_signal(topic, position)
    }
}
