//! Kafka's `FileStreamSinkConnector`: appends the value of each record to a file, as one line.

use super::blocking;
use crate::convert::write_display;
use headwater_connector::internal::Folders;
use headwater_connector::{
    Connector, Error, Finding, Record, Setting, Settings, Sink, SinkContext, SinkTask, Written,
    async_trait,
};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

const FILE: Setting =
    Setting::text("file", "The file that gets the lines. The worker must allow its directory.")
        .required();

/// It has one task, because there is one file.
pub(crate) struct FileSink(Folders);

impl FileSink {
    pub(crate) fn new(allowed_folders: Vec<PathBuf>) -> Self {
        Self(Folders::for_connectors(allowed_folders))
    }
}

#[async_trait]
impl Connector for FileSink {
    fn classes(&self) -> &'static [&'static str] {
        &["org.apache.kafka.connect.file.FileStreamSinkConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[FILE]
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        let (folders, path) = (self.0.clone(), PathBuf::from(settings.text(FILE)));
        let outcome = blocking(move || folders.locate(&path)).await;
        Vec::from_iter(outcome.err().map(|error| Finding::new(FILE.name, error)))
    }
}

#[async_trait]
impl Sink for FileSink {
    async fn start(&self, settings: &Settings, _: SinkContext) -> Result<Box<dyn SinkTask>, Error> {
        let (folders, path) = (self.0.clone(), PathBuf::from(settings.text(FILE)));
        let file = blocking(move || folders.open_to_append(&path)).await?;
        let task = Appender { file: Arc::new(file), name: settings.text(FILE).to_owned() };
        task.run(end_last_line).await?;
        Ok(Box::new(task))
    }

    fn tasks(&self, _: &Settings, _: usize) -> usize {
        1
    }
}

/// A crash may have left half a line. The next record must not join it.
fn end_last_line(mut file: &File) -> io::Result<()> {
    let mut last = [b'\n'];
    if let Some(position) = file.metadata()?.len().checked_sub(1) {
        file.read_exact_at(&mut last, position)?;
    }
    if last == [b'\n'] { Ok(()) } else { file.write_all(b"\n") }
}

struct Appender {
    file: Arc<File>,
    name: String,
}

impl Appender {
    /// A full disk may pass. The next task then writes again all that was not synced.
    async fn run(
        &self,
        work: impl FnOnce(&File) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let file = self.file.clone();
        blocking(move || Ok(work(&file))).await?.map_err(|error| {
            Error::transient(format_args!("the file {} cannot be written: {error}", self.name))
        })
    }
}

#[async_trait]
impl SinkTask for Appender {
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let (mut lines, mut written) = (Vec::new(), Written::default());
        for (index, Record { value, .. }) in records.iter().enumerate() {
            match write_display(value.schema.as_ref(), &value.value, &mut lines) {
                Ok(()) => lines.push(b'\n'),
                Err(error) => written.reject(index, error),
            }
        }
        self.run(move |mut file| file.write_all(&lines)).await?;
        Ok(written)
    }

    async fn flush(&mut self) -> Result<(), Error> {
        self.run(File::sync_data).await
    }
}
