//! Kafka's `FileStreamSourceConnector`: sends each line of a file, and follows the file as it grows.
//!
//! The offset is Java's: the count of bytes up to the end of the last line that was sent. A file
//! that is truncated or replaced is read again from its start.

use super::blocking;
use crate::convert::lossy_text;
use bytes::Bytes;
use headwater_connector::internal::Folders;
use headwater_connector::{
    Batch, ByteString, Connector, Data, Error, Finding, Json, Kind, Record, Setting, Settings,
    Source, SourceContext, Syntax, async_trait, json,
};
use headwater_formats::{SchemaBuilder, Type};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

/// The longest line, without its end. A broker takes little more by default.
const LINE_BYTES_MAX: usize = 1 << 20;
/// One read holds the longest line, its end, and the byte that shows whether `\n` follows `\r`.
const READ_BYTES: usize = LINE_BYTES_MAX + 2;
/// So many bytes before the position are read again, to notice a file that was written anew.
const MEMORY_BYTES: usize = 256;
/// Some editors put it before the first line. It is no part of that line.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The pause at the end of the file.
const PAUSE: Duration = Duration::from_millis(100);

const FILE: Setting =
    Setting::text("file", "The file to read. The worker must allow its directory.").required();
pub(super) const TOPIC: Setting =
    Setting::text("topic", "The topic that gets the lines.").required().of(Syntax::Topic);
const BATCH: Setting = Setting::new("batch.size", Kind::Int, "The most lines in one batch.")
    .or("2000")
    .between(1, i32::MAX as i64);

/// It has one task, because there is one file.
pub(crate) struct FileSource(Folders);

impl FileSource {
    pub(crate) fn new(allowed_folders: Vec<PathBuf>) -> Self {
        Self(Folders::for_connectors(allowed_folders))
    }
}

#[async_trait]
impl Connector for FileSource {
    fn classes(&self) -> &'static [&'static str] {
        &["org.apache.kafka.connect.file.FileStreamSourceConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[FILE, TOPIC, BATCH]
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        let (folders, path) = (self.0.clone(), PathBuf::from(settings.text(FILE)));
        let outcome = blocking(move || folders.open_to_read(&path)).await;
        Vec::from_iter(outcome.err().map(|error| Finding::new(FILE.name, error)))
    }
}

#[async_trait]
impl Source for FileSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let (name, topic) = (settings.text(FILE), ByteString::from(settings.text(TOPIC)));
        let (partition, progress) = (json!({"filename": name}), context.progress());
        let stored = context.offset(&partition).await?;
        let schema = SchemaBuilder::new(Type::String).build()?;
        let batch_size = usize::try_from(settings.number(BATCH)).unwrap_or(1).max(1);
        let record = |line: Bytes| {
            let text = ByteString::try_from(line.clone()).unwrap_or_else(|_| {
                progress.set("warning", "U+FFFD has replaced bytes of the file that are not UTF-8");
                lossy_text(&line)
            });
            Record::new(topic.clone(), Data::NULL, Data::new(schema.clone(), text))
        };
        let mut tail = Tail {
            folders: self.0.clone(),
            path: name.into(),
            file: None,
            position: stored.as_ref().map_or(Ok(0), position_of)?,
            before: Vec::new(),
        };
        loop {
            let found;
            (found, tail) = blocking(move || Ok((tail.read()?, tail))).await?;
            progress
                .set("waiting", matches!(found, Found::NoFile).then_some("the file is missing"));
            match found {
                Found::NoFile => tokio::time::sleep(PAUSE).await,
                Found::Lines { bytes, .. } if bytes.is_empty() => tokio::time::sleep(PAUSE).await,
                Found::NewContent { rest } => {
                    let warning = "the file was truncated or replaced, and is read from its start";
                    tracing::warn!(connector = context.name(), "{warning}");
                    progress.set("warning", warning);
                    let offset = json!({"position": 0});
                    let last = Some(rest).filter(|rest| !rest.is_empty()).map(record);
                    let batch = Batch::new(Vec::from_iter(last));
                    context.send(batch.offset(partition.clone(), offset)).await?;
                }
                Found::Lines { mut bytes, unread } => {
                    while !bytes.is_empty() {
                        let lines = std::iter::from_fn(|| next_line(&mut bytes)).take(batch_size);
                        let batch = Batch::new(lines.map(record).collect());
                        let offset = json!({"position": tail.position - bytes.len() as u64});
                        context.send(batch.offset(partition.clone(), offset)).await?;
                    }
                    progress.set("unread_bytes", unread);
                }
            }
        }
    }

    fn is_exactly_once(&self, _: &Settings) -> bool {
        true
    }

    fn check_offset(&self, _: &Settings, partition: &Json, offset: &Json) -> Result<(), Error> {
        match partition.get("filename") {
            Some(Json::String(_)) => position_of(offset).map(drop),
            _ => Err(Error::fatal("the partition must hold the file's name in 'filename'")),
        }
    }
}

fn position_of(offset: &Json) -> Result<u64, Error> {
    let position = offset.get("position").and_then(Json::as_i64).and_then(|it| it.try_into().ok());
    position.ok_or_else(|| Error::fatal("the offset must hold a count of bytes in 'position'"))
}

fn is_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Takes the first line out of whole lines. As in Java, `\n`, `\r\n` and `\r` end a line.
fn next_line(bytes: &mut Bytes) -> Option<Bytes> {
    let line = bytes.split_to(bytes.iter().position(is_end)?);
    drop(bytes.split_to(if bytes.starts_with(b"\r\n") { 2 } else { 1 }));
    Some(line)
}

/// The length of the whole lines. A last `\r` waits, because its `\n` may follow.
fn whole_lines(bytes: &[u8]) -> usize {
    bytes.strip_suffix(b"\r").unwrap_or(bytes).iter().rposition(is_end).map_or(0, |last| last + 1)
}

enum Found {
    NoFile,
    /// The position is 0 again. A replaced file may have left a last line without an end.
    NewContent {
        rest: Bytes,
    },
    /// Whole lines that end at the position, and the count of bytes after them.
    Lines {
        bytes: Bytes,
        unread: u64,
    },
}

/// The reader's place in the file. Its calls block.
struct Tail {
    folders: Folders,
    path: PathBuf,
    file: Option<File>,
    position: u64,
    /// The last bytes before the position, as they were read.
    before: Vec<u8>,
}

impl Tail {
    fn read(&mut self) -> Result<Found, Error> {
        let Some(file) = self.file.take().map_or_else(|| self.open(), |file| Ok(Some(file)))?
        else {
            return Ok(Found::NoFile);
        };
        // The name is looked up before the read, so that no line of the old file is left behind.
        let successor = self.open()?.filter(|named| identity(named) != identity(&file));
        let (mut bytes, length) = self.read_on(&file).map_err(|error| {
            Error::transient(format!("the file {} cannot be read: {error}", self.path.display()))
        })?;
        self.file = Some(file);
        if length < self.position || !bytes.starts_with(&self.before) {
            return Ok(self.start_again(Bytes::new()));
        }
        let mut bytes = bytes.split_off(self.before.len());
        let first = bytes.iter().position(is_end).unwrap_or(bytes.len());
        if first > LINE_BYTES_MAX {
            return Err(Error::fatal(format_args!(
                "the line at byte {} of {} is longer than {LINE_BYTES_MAX} bytes: \
                 shorten it, or set the connector's offset past it",
                self.position,
                self.path.display()
            )));
        }
        if self.position == 0 && [b"\xff\xfe", b"\xfe\xff"].iter().any(|it| bytes.starts_with(*it))
        {
            let path = self.path.display();
            return Err(Error::fatal(format_args!("the file {path} is UTF-16: save it as UTF-8")));
        }
        let whole = whole_lines(&bytes);
        // A writer may go on with the old file for a while. It has moved when the new one has bytes.
        let has_moved =
            successor.as_ref().is_some_and(|it| it.metadata().is_ok_and(|it| it.len() > 0));
        if whole == 0 && has_moved {
            self.file = successor;
            return Ok(self.start_again(bytes.slice(..first)));
        }
        bytes.truncate(whole);
        let has_mark = self.position == 0 && bytes.starts_with(BYTE_ORDER_MARK);
        self.position += bytes.len() as u64;
        self.before.extend(bytes.rchunks(MEMORY_BYTES).next().unwrap_or_default());
        self.before.drain(..self.before.len().saturating_sub(MEMORY_BYTES));
        let bytes = if has_mark { bytes.slice(BYTE_ORDER_MARK.len()..) } else { bytes };
        Ok(Found::Lines { bytes, unread: length.saturating_sub(self.position) })
    }

    fn open(&self) -> Result<Option<File>, Error> {
        self.folders.open_to_read(&self.path)
    }

    /// The bytes from the start of `before` on, and the file's length.
    fn read_on(&self, mut file: &File) -> io::Result<(Bytes, u64)> {
        let (length, most) = (file.metadata()?.len(), self.before.len() + READ_BYTES);
        let start = (self.position - self.before.len() as u64).min(length);
        let count = (length - start).min(most as u64);
        let mut bytes = Vec::with_capacity(usize::try_from(count).unwrap_or(most));
        file.seek(SeekFrom::Start(start))?;
        file.take(count).read_to_end(&mut bytes)?;
        Ok((bytes.into(), length))
    }

    fn start_again(&mut self, rest: Bytes) -> Found {
        (self.position, self.before) = (0, Vec::new());
        Found::NewContent { rest }
    }
}

fn identity(file: &File) -> Option<(u64, u64)> {
    file.metadata().ok().map(|it| (it.dev(), it.ino()))
}
