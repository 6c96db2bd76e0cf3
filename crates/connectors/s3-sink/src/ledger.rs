//! The commit record of each partition, which makes its files and its next offset one change.
//!
//! A commit has four steps:
//! 1. The task uploads all parts of its files. No reader sees an upload that is not completed.
//! 2. It replaces the record with one that has the next offset and the uploads, unless another task has changed it.
//! 3. It completes the uploads.
//! 4. It takes them out of the record, so that readers may move the files away.
//!
//! Step 2 decides. After a crash before it, nothing has happened. After a later crash, the next task repeats steps 3
//! and 4. A task that has lost its partition either fails in step 2, or makes the new task fail there.
//!
//! The first reader (a cluster with a consumer group) owns `PARTITION.commit`. Each other reader of the same connector
//! name has `PARTITION.READER.commit`, and a generation of its own.

use crate::bucket::{Bucket, all, explain};
use crate::clock::now_ms;
use crate::config::Config;
use crate::history::History;
use crate::name::{escaped, path};
use crate::settings::{COMMIT_DIR, CONDITIONAL};
use futures_util::TryStreamExt;
use headwater_connector::{Error, Finding, SinkPosition, TopicPartition};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Error as StoreError, ObjectStore, ObjectStoreExt, PutMode, PutResult, UpdateVersion,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Release 0.1.1 reads the same version. It ignores and drops the fields that may be missing.
const VERSION: u32 = 1;
const EXTENSION: &str = ".commit";

/// The limits on the files and parts of one commit keep a record far below this.
const RECORD_BYTES_MAX: u64 = 32 << 20;

/// The first generation of a second reader is a random one of these.
const OTHER_GENERATIONS: std::ops::Range<u32> = 100_000..1_000_000;

/// The content of a commit record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    version: u32,
    pub topic_id: Option<String>,
    /// It grows when the offsets start again, and keeps the new files' names apart from the old ones.
    pub generation: u32,
    /// The first offset of the last commit.
    pub first: Option<i64>,
    /// Without it, the group's offset counts.
    pub next: Option<i64>,
    pub uploads: Vec<Upload>,
    /// The worker's proof for `next`.
    pub checkpoint: Option<String>,
    reader: Option<String>,
    history: Option<History>,
}

/// A multipart upload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Upload {
    pub key: String,
    pub id: String,
    pub parts: Vec<String>,
    pub bytes: u64,
    pub span: Option<Span>,
}

/// The offsets in a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub first: i64,
    pub last: i64,
    pub records: i64,
}

/// One partition's record, as this task has last seen it.
pub(crate) struct Ledger {
    path: Path,
    pub entry: Entry,
    tag: Option<String>,
    /// Another reader has written this partition first, and this one has no record yet.
    pub is_new_reader: bool,
}

/// The records of one connector.
pub(crate) struct Ledgers {
    pub bucket: Bucket,
    folder: Path,
    /// It is empty if the caller does not tell readers apart.
    reader: String,
    is_conditional: bool,
}

impl Ledgers {
    pub fn new(
        bucket: Bucket,
        config: &Config,
        connector: &str,
        reader: &str,
    ) -> Result<Self, Finding> {
        let folder = path(&format!("{}/{}", config.commit_dir, escaped(connector)));
        let folder = folder.map_err(|reason| Finding::new(COMMIT_DIR.name, reason))?;
        Ok(Self {
            bucket,
            folder,
            reader: reader.to_owned(),
            is_conditional: config.is_conditional,
        })
    }

    /// Checks the permissions on the records, and that the server rejects a write whose condition is false.
    pub async fn probe(&self) -> Result<(), Error> {
        let (client, path) = (&self.bucket.client, self.folder.clone().join("+probe"));
        let failed = |action, error: StoreError| explain(&error, action, path.as_ref());
        client.put(&path, "probe".into()).await.map_err(|it| failed("s3:PutObject", it))?;
        client.get(&path).await.map_err(|it| failed("s3:GetObject", it))?;
        let stale = UpdateVersion { e_tag: Some(format!("\"{:032}\"", 0)), version: None };
        let modes = [PutMode::Create, PutMode::Update(stale)];
        for mode in modes.into_iter().filter(|_| self.is_conditional) {
            match client.put_opts(&path, "probe".into(), mode.into()).await {
                Err(error) if is_conflict(&error) => continue,
                Err(error) => match failed("s3:PutObject", error) {
                    error if error.is_transient() => return Err(error),
                    _ => {}
                },
                Ok(_) => {}
            }
            return Err(Error::fatal(format!(
                "the server does not honour If-Match and If-None-Match: update it, or set {}=false",
                CONDITIONAL.name
            )));
        }
        Ok(())
    }

    /// Reads a partition's record, and finishes a commit that a crash has cut short.
    pub async fn open(&self, partition: &TopicPartition) -> Result<Ledger, Error> {
        let mut ledger = self.find(partition).await?;
        self.finish(&mut ledger).await?;
        self.adopt(&mut ledger.entry);
        Ok(ledger)
    }

    /// Takes steps 2 to 4 with the entry that the caller has changed. After an error the ledger is useless.
    pub async fn commit(&self, ledger: &mut Ledger) -> Result<(), Error> {
        if !self.write(ledger).await? {
            // No record can name these uploads any more. After an error in doubt, one still might.
            self.abort(&ledger.entry.uploads).await;
            return Err(taken(&ledger.path));
        }
        self.finish(ledger).await
    }

    /// Frees the space of uploads that no record names.
    pub async fn abort(&self, uploads: &[Upload]) {
        for Upload { key, id, .. } in uploads {
            let Ok(path) = Path::parse(key) else { continue };
            if let Err(error) = self.bucket.client.abort_multipart(&path, id).await {
                let error = explain(&error, "s3:AbortMultipartUpload", key);
                return tracing::warn!(%error, "an unused upload stays in the bucket");
            }
        }
    }

    /// Sets the next offsets. Without a map it resets all.
    pub async fn alter(
        &self,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        let alter = async |mut ledger: Ledger, next| {
            // A person who sets the offset has decided about the files that are gone.
            self.complete(&ledger.entry.uploads).await?;
            self.adopt(&mut ledger.entry);
            let uploads = Vec::new();
            ledger.entry = Entry { first: None, next, checkpoint: None, uploads, ..ledger.entry };
            self.write(&mut ledger).await?.then_some(()).ok_or_else(|| taken(&ledger.path))
        };
        let alter = &alter;
        if let Some(offsets) = offsets {
            let set = |(partition, next): (TopicPartition, Option<i64>)| async move {
                alter(self.find(&partition).await?, next).await
            };
            return all(offsets.clone().into_iter().map(set).collect()).await.map(drop);
        }
        let listed = self.bucket.client.list(Some(&self.folder)).try_collect::<Vec<_>>().await;
        let listed = listed.map_err(|it| explain(&it, "s3:ListBucket", self.folder.as_ref()))?;
        let paths = listed.into_iter().map(|it| it.location);
        let reset = |path| async move {
            let ledger = self.read(path).await?;
            if self.owns(&ledger.entry) { alter(ledger, None).await } else { Ok(()) }
        };
        let resets: Vec<_> =
            paths.filter(|it| it.as_ref().ends_with(EXTENSION)).map(reset).collect();
        all(resets).await.map(drop)
    }

    fn owns(&self, entry: &Entry) -> bool {
        self.reader.is_empty() || entry.reader.as_ref().is_none_or(|it| *it == self.reader)
    }

    /// Fills the fields that a new record, or one of release 0.1.1, lacks.
    fn adopt(&self, entry: &mut Entry) {
        entry.history();
        if !self.reader.is_empty() {
            entry.reader = Some(self.reader.clone());
        }
    }

    /// Reads this reader's record of a partition.
    async fn find(&self, (topic, index): &TopicPartition) -> Result<Ledger, Error> {
        let named = |reader: &str| {
            let name = format!("{}/{}/{index}{reader}{EXTENSION}", self.folder, escaped(topic));
            path(&name).map_err(Error::fatal)
        };
        let first = self.read(named("")?).await?;
        if self.owns(&first.entry) {
            return Ok(first);
        }
        let mut own = self.read(named(&format!(".{}", escaped(&self.reader)))?).await?;
        if own.entry.generation == 0 {
            let std::ops::Range { start, end } = OTHER_GENERATIONS;
            (own.entry.generation, own.is_new_reader) =
                (start + random() as u32 % (end - start), true);
        }
        Ok(own)
    }

    async fn finish(&self, ledger: &mut Ledger) -> Result<(), Error> {
        if ledger.entry.uploads.is_empty() {
            return Ok(());
        }
        if let Some(key) = self.complete(&ledger.entry.uploads).await? {
            if self.read(ledger.path.clone()).await?.entry != ledger.entry {
                return Err(taken(&ledger.path));
            }
            let (first, next) = (ledger.entry.first.unwrap_or(0), ledger.entry.next.unwrap_or(0));
            return Err(Error::fatal(format!(
                "{} names the file {key}, which is gone with its upload: if a reader has moved it, set the \
                 partition's offset to {next}; otherwise delete the other files named there, and set it to {first}",
                ledger.path
            )));
        }
        ledger.entry.uploads.clear();
        self.write(ledger).await?.then_some(()).ok_or_else(|| taken(&ledger.path))
    }

    /// Makes the files visible. It returns one that is neither an upload nor a file, if there is any.
    async fn complete(&self, uploads: &[Upload]) -> Result<Option<String>, Error> {
        let missing = all(uploads.iter().map(|it| self.complete_one(it)).collect()).await?;
        Ok(missing.into_iter().flatten().next())
    }

    async fn complete_one(&self, upload: &Upload) -> Result<Option<String>, Error> {
        let (client, Upload { key, id, parts, bytes, span }) = (&self.bucket.client, upload);
        let path = path(key).map_err(Error::fatal)?;
        let parts = parts.iter().map(|it| PartId { content_id: it.clone() }).collect();
        match client.complete_multipart(&path, id, parts).await {
            Ok(_) => {}
            // Another task or an earlier try has completed it, or a rule of the bucket has ended it.
            Err(StoreError::NotFound { .. }) => match client.head(&path).await {
                Ok(file) if file.size == *bytes => {}
                Ok(_) | Err(StoreError::NotFound { .. }) => return Ok(Some(key.clone())),
                Err(error) => return Err(explain(&error, "s3:GetObject", key)),
            },
            Err(error) => return Err(explain(&error, "s3:PutObject", key)),
        }
        if let Some((tagger, span)) = self.bucket.tagger.as_ref().zip(*span) {
            tagger.tag(key, span).await?;
        }
        Ok(None)
    }

    async fn read(&self, path: Path) -> Result<Ledger, Error> {
        let failed = |error: StoreError| explain(&error, "s3:GetObject", path.as_ref());
        let found = match self.bucket.client.get(&path).await {
            Ok(found) => found,
            Err(StoreError::NotFound { .. }) => return Ok(Ledger::empty(path)),
            // Amazon says this about a missing object too, if the login may not list the bucket.
            Err(error @ StoreError::PermissionDenied { .. }) if self.is_conditional => {
                let mut ledger = Ledger::empty(path.clone());
                return match self.put(&ledger).await {
                    Ok(put) => {
                        ledger.tag = put.e_tag;
                        Ok(ledger)
                    }
                    Err(other) if is_conflict(&other) => Err(failed(error)),
                    Err(other) => Err(explain(&other, "s3:PutObject", path.as_ref())),
                };
            }
            Err(error) => return Err(failed(error)),
        };
        let tag = found.meta.e_tag.clone();
        let entry = match found.meta.size <= RECORD_BYTES_MAX {
            true => serde_json::from_slice::<Entry>(&found.bytes().await.map_err(failed)?).ok(),
            false => None,
        };
        match entry.filter(|it| it.version == VERSION) {
            Some(entry) => Ok(Ledger { path, entry, tag, is_new_reader: false }),
            None => Err(Error::fatal(format!(
                "{path} is no commit record of version {VERSION}: use the release that wrote it, or delete it to continue \
                 at the group's offset"
            ))),
        }
    }

    /// Returns false if another task has changed the record.
    async fn write(&self, ledger: &mut Ledger) -> Result<bool, Error> {
        match self.put(ledger).await {
            Ok(put) => {
                ledger.tag = put.e_tag;
                Ok(true)
            }
            // A retry conflicts with its own first try, and two tasks that finish a commit write the same.
            Err(error) if is_conflict(&error) => {
                let stored = self.read(ledger.path.clone()).await?;
                if stored.tag == ledger.tag {
                    // The first try may still be under way.
                    return Err(explain(&error, "s3:PutObject", ledger.path.as_ref()));
                }
                let is_same = stored.entry == ledger.entry;
                ledger.tag = if is_same { stored.tag } else { ledger.tag.take() };
                Ok(is_same)
            }
            Err(error) => Err(explain(&error, "s3:PutObject", ledger.path.as_ref())),
        }
    }

    async fn put(&self, ledger: &Ledger) -> Result<PutResult, StoreError> {
        let mode = match &ledger.tag {
            _ if !self.is_conditional => PutMode::Overwrite,
            Some(tag) => PutMode::Update(UpdateVersion { e_tag: Some(tag.clone()), version: None }),
            None => PutMode::Create,
        };
        let json = serde_json::to_vec(&ledger.entry)
            .map_err(|error| StoreError::Generic { store: "S3", source: error.into() })?;
        self.bucket.creator.put_opts(&ledger.path, json.into(), mode.into()).await
    }
}

impl Entry {
    pub fn history(&mut self) -> &mut History {
        self.history.get_or_insert_with(|| History::new(random(), self.next.unwrap_or(0)))
    }

    pub fn position(&self) -> Option<SinkPosition> {
        let mut position = SinkPosition::new(self.next?, self.checkpoint.clone());
        position.topic_id.clone_from(&self.topic_id);
        Some(position)
    }

    /// The offsets so far belong to other records than the coming ones.
    pub fn start_again(&mut self) {
        self.generation = self.generation.saturating_add((self.history().end > 0).into());
        (self.first, self.next, self.checkpoint, self.history) = (None, None, None, None);
        self.history();
    }
}

fn random() -> u64 {
    getrandom::u64().unwrap_or_else(|_| now_ms().unsigned_abs())
}

impl Ledger {
    fn empty(path: Path) -> Self {
        Self {
            path,
            entry: Entry { version: VERSION, ..Entry::default() },
            tag: None,
            is_new_reader: false,
        }
    }
}

fn is_conflict(error: &StoreError) -> bool {
    matches!(error, StoreError::Precondition { .. } | StoreError::AlreadyExists { .. })
}

fn taken(path: &Path) -> Error {
    Error::transient(format!("another task has changed the commit record {path}"))
}
