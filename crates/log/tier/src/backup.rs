//! The backup of a cluster's topics, schemas and committed offsets, which a restore needs beside the records.
//!
//! A backup is `backups/ID/index.json` and the pages that it lists. A page has one [`Entry`] a line, and never changes.
//! The writer uploads new pages, replaces the index with a conditional write, and then deletes the pages that it no
//! longer lists. So a crash leaves a whole backup. Each cluster has its own id, so a new cluster never replaces the
//! backup of a lost one.

use crate::error::{Error, ErrorKind, if_found};
use crate::format::{has_checksum, with_checksum};
use crate::owner::unless_conflict;
use crate::store::{Store, Version};
use bytes::Bytes;
use headwater_protocol::records::crc32c;
use headwater_types::Uuid;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const VERSION: u64 = 1;
const ROOT: &str = "backups/";
const INDEX_NAME: &str = "index.json";
const INDEX_BYTES_MAX: u64 = 16 << 20;

/// A writer ends a page after the entry that reaches this size.
pub const PAGE_BYTES: usize = 1 << 20;

/// The size limit of a page, which may end with a large schema.
pub const PAGE_BYTES_MAX: usize = 32 << 20;

/// One line of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// A topic, whether it is tiered or not.
    Topic(SavedTopic),
    /// A group's offset in one partition.
    Offset(SavedOffset),
    /// The name of a schema registry's topic. Its records follow.
    Registry(String),
    /// A committed record of that topic.
    Record(SavedRecord),
}

/// A topic's definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Its number of partitions.
    pub partitions: i32,
    /// The replicas of its first partition.
    pub replication_factor: i16,
    /// Its config overrides.
    pub configs: BTreeMap<String, String>,
}

/// A committed offset, or the start offset of a share group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset {
    /// The group's id.
    pub group: String,
    /// Whether it is a share group.
    pub is_share: bool,
    /// The id of the topic.
    pub topic_id: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset of the next record.
    pub offset: i64,
    /// The leader epoch that the group has committed.
    pub epoch: Option<i32>,
    /// The metadata that the group has committed.
    pub metadata: String,
}

/// A record of a schema registry. Its key and value are JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedRecord {
    /// Its key.
    pub key: String,
    /// `None` is a tombstone.
    pub value: Option<String>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}

impl Entry {
    /// Appends the entry's line to a page.
    pub fn write(&self, page: &mut Vec<u8>) {
        // Writing to memory cannot fail, and all keys of maps are strings.
        drop(serde_json::to_writer(&mut *page, self));
        page.push(b'\n');
    }
}

/// The content of `index.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupIndex {
    /// Increases with each write.
    pub revision: u64,
    /// The cluster looks for changed offsets so often.
    pub interval_ms: u64,
    /// The definitions of all topics. A section is missing until it has been saved once.
    pub topics: Option<Section>,
    /// The records of the schema registries.
    pub schemas: Option<Section>,
    /// The offsets of all groups.
    pub offsets: Option<Section>,
    /// The backup id of the cluster that has restored all of this backup, and the time of that.
    pub restored: Option<(String, i64)>,
    /// Whether [`keep_backup`] has written it. The cluster that did so has an earlier state of the same schemas.
    #[serde(default)]
    pub is_kept: bool,
}

/// The pages of one kind of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    /// The time at which the cluster began to read these entries. It stays while they do not change.
    pub saved_ms: i64,
    /// The pages, in order.
    pub pages: Vec<BackupPage>,
}

/// Names a page, and proves its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPage {
    revision: u64,
    bytes: usize,
    crc: u32,
}

impl BackupPage {
    /// The page with this content: one that `index` has already, or else a new one for its next revision.
    pub fn of(content: &[u8], index: &BackupIndex) -> Self {
        let (bytes, crc) = (content.len(), crc32c(content));
        let known = index.pages().find(|it| (it.bytes, it.crc) == (bytes, crc));
        known.unwrap_or(Self { revision: index.revision + 1, bytes, crc })
    }

    /// The name of its object.
    pub fn name(&self) -> String {
        format!("{}-{:08x}-{}.jsonl", self.revision, self.crc, self.bytes)
    }

    /// Uploads its content. Two brokers that write the same name write the same bytes.
    pub fn save(&self, store: &dyn Store, id: Uuid, content: Bytes) -> Result<(), Error> {
        let mut content = Some(content);
        store.upload(&key(id, &self.name()), &mut || Ok(content.take()))
    }

    /// Checks and reads the content of its object.
    pub fn entries(&self, id: Uuid, content: &[u8]) -> Result<Vec<Entry>, Error> {
        let key = key(id, &self.name());
        if (content.len(), crc32c(content)) != (self.bytes, self.crc) {
            return Err(Error::damaged(&key, "its checksum differs from the index's"));
        }
        let entries = serde_json::Deserializer::from_slice(content).into_iter();
        entries.collect::<Result<_, _>>().map_err(|error| Error::damaged(&key, error))
    }
}

impl BackupIndex {
    /// All its pages.
    pub fn pages(&self) -> impl Iterator<Item = BackupPage> + '_ {
        let sections = [&self.topics, &self.schemas, &self.offsets].into_iter().flatten();
        sections.flat_map(|it| it.pages.iter().copied())
    }

    /// The time of its last change.
    pub fn saved_ms(&self) -> i64 {
        let sections = [&self.topics, &self.schemas, &self.offsets].into_iter().flatten();
        sections.map(|it| it.saved_ms).max().unwrap_or(0)
    }

    /// Checks and reads the index of the backup `id`.
    pub fn decode(id: Uuid, bytes: &[u8]) -> Result<Self, Error> {
        let key = key(id, INDEX_NAME);
        if !has_checksum(bytes) {
            return Err(Error::damaged(&key, "its checksum is wrong"));
        }
        let damaged = |error: serde_json::Error| Error::damaged(&key, error);
        let json: serde_json::Value = serde_json::from_slice(bytes).map_err(damaged)?;
        match (json.get("version").and_then(|it| it.as_u64()), json.get("backup")) {
            (Some(VERSION), Some(index)) => Self::deserialize(index).map_err(damaged),
            (Some(newer), _) if newer > VERSION => Err(Error::newer_format(&key, newer)),
            _ => Err(Error::damaged(&key, "a field is missing")),
        }
    }

    fn encode(&self) -> Bytes {
        with_checksum(&format!("\"version\":{VERSION},\"backup\":{}}}\n", serde_json::json!(self)))
    }

    /// Reads this cluster's own index. It leaves out all that is damaged or missing, so that the cluster saves it again.
    pub fn load(store: &dyn Store, id: Uuid) -> Result<(Self, Option<Version>), Error> {
        let Some((bytes, version)) = if_found(store.get(&key(id, INDEX_NAME), INDEX_BYTES_MAX))?
        else {
            return Ok((Self::default(), None));
        };
        let mut index = match Self::decode(id, &bytes) {
            Err(error) if error.kind == ErrorKind::Damaged => Self::default(),
            index => index?,
        };
        let names: BTreeSet<_> = store.list(&key(id, ""))?.into_iter().collect();
        for section in [&mut index.topics, &mut index.schemas, &mut index.offsets] {
            section.take_if(|it| it.pages.iter().any(|page| !names.contains(&page.name())));
        }
        Ok((index, Some(version)))
    }

    /// Replaces the index, if it still has the version `expected`. Then it deletes the pages that are no longer needed.
    pub fn save(
        &self,
        store: &dyn Store,
        id: Uuid,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let version = store.put_if(&key(id, INDEX_NAME), self.encode(), expected)?;
        let listed: BTreeSet<_> = self.pages().map(|it| it.name()).collect();
        for name in store.list(&key(id, ""))?.iter().filter(|name| !listed.contains(*name)) {
            // Another broker may already be writing the pages of the next revision.
            if revision_of(name).is_some_and(|revision| revision <= self.revision) {
                store.delete(&key(id, name))?;
            }
        }
        Ok(version)
    }
}

/// The backup of another cluster.
#[derive(Debug)]
pub struct ForeignBackup {
    /// Its id.
    pub id: Uuid,
    /// The content of its index, which may be damaged.
    pub index: Bytes,
    /// Whether a restore has nothing more to take from it: this cluster has restored it, or another one has done so and
    /// has saved its own offsets since.
    pub is_restored: bool,
}

/// The backups of all clusters but `own`. A backup that has lost its index gets an empty one, which is damaged.
pub fn foreign_backups(store: &dyn Store, own: Option<Uuid>) -> Result<Vec<ForeignBackup>, Error> {
    let mut found = Vec::new();
    for name in store.list(ROOT)? {
        let id = name.strip_suffix('/').and_then(|it| it.parse::<Uuid>().ok());
        let Some(id) = id.filter(|id| Some(*id) != own) else { continue };
        let index = match if_found(store.get(&key(id, INDEX_NAME), INDEX_BYTES_MAX))? {
            Some((index, _)) => index,
            // The pages of the first revision come before the first index.
            None if store.list(&key(id, ""))?.iter().all(|it| revision_of(it) <= Some(1)) => {
                continue;
            }
            None => Bytes::new(),
        };
        found.push((id, BackupIndex::decode(id, &index).ok(), index));
    }
    let has_saved_since = |by: &str, time_ms: i64| {
        let successor = found.iter().find(|it| it.0.to_string() == by);
        let offsets = successor.and_then(|it| it.1.as_ref()?.offsets.as_ref());
        offsets.is_some_and(|it| it.saved_ms >= time_ms)
    };
    let backups = found.iter().map(|(id, decoded, index)| {
        let is_restored =
            decoded.as_ref().and_then(|it| it.restored.as_ref()).is_some_and(|(by, time_ms)| {
                own.is_some_and(|own| own.to_string() == *by) || has_saved_since(by, *time_ms)
            });
        ForeignBackup { id: *id, index: index.clone(), is_restored }
    });
    Ok(backups.collect())
}

/// Copies the backup `id` to another id, where a restore finds it like that of a lost cluster. An older copy of the
/// cluster calls it before it replaces the backup. `adjust` may change each offset. It is safe to repeat.
pub fn keep_backup(
    store: &dyn Store,
    id: Uuid,
    adjust: impl Fn(&mut SavedOffset),
) -> Result<(), Error> {
    let (mut index, _) = BackupIndex::load(store, id)?;
    if index.pages().next().is_none() {
        return Ok(());
    }
    let new_id = Uuid((u128::from_be_bytes(id.0) ^ u128::from(index.revision)).to_be_bytes());
    let sections = [&mut index.topics, &mut index.schemas, &mut index.offsets];
    for page in sections.into_iter().flatten().flat_map(|section| &mut section.pages) {
        let mut content = read_page(store, id, &page.name())?;
        // A damaged page keeps its checksum, so that the restore reports it.
        if let Ok(entries) = page.entries(id, &content) {
            let mut adjusted = Vec::new();
            for mut entry in entries {
                if let Entry::Offset(offset) = &mut entry {
                    adjust(offset);
                }
                entry.write(&mut adjusted);
            }
            (*page, content) =
                (BackupPage::of(&adjusted, &BackupIndex::default()), adjusted.into());
        }
        // A restore ignores the pages of a first revision until they have an index.
        page.revision = 1;
        page.save(store, new_id, content)?;
    }
    (index.revision, index.restored, index.is_kept) = (1, None, true);
    unless_conflict(index.save(store, new_id, None)).map(drop)
}

/// Reads the page with this name, which may come from a request.
pub fn read_page(store: &dyn Store, id: Uuid, name: &str) -> Result<Bytes, Error> {
    if revision_of(name).is_none() || name.contains('/') {
        return Err(Error::misconfigured(format!("{name:?} is no name of a page")));
    }
    store.get(&key(id, name), PAGE_BYTES_MAX as u64).map(|(bytes, _)| bytes)
}

/// Records that the cluster `own` has restored all of a backup, so that a repeated restore revives nothing that was
/// deleted afterwards.
pub fn mark_restored(store: &dyn Store, id: Uuid, own: Uuid, now_ms: i64) -> Result<(), Error> {
    let key = key(id, INDEX_NAME);
    let (bytes, version) = store.get(&key, INDEX_BYTES_MAX)?;
    let mut index = BackupIndex::decode(id, &bytes)?;
    if id == own || index.restored.as_ref().is_some_and(|it| it.0 == own.to_string()) {
        return Ok(());
    }
    (index.revision, index.restored) = (index.revision + 1, Some((own.to_string(), now_ms)));
    store.put_if(&key, index.encode(), Some(&version)).map(drop)
}

fn key(id: Uuid, name: &str) -> String {
    format!("{ROOT}{id}/{name}")
}

fn revision_of(page: &str) -> Option<u64> {
    page.strip_suffix(".jsonl")?.split_once('-')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::open_file_store;
    use crate::store::StoreSettings;

    const OLD: Uuid = Uuid([1; 16]);
    const NEW: Uuid = Uuid([2; 16]);

    /// Saves one page of offsets with this text.
    fn save(store: &dyn Store, id: Uuid, text: &str, saved_ms: i64) -> BackupPage {
        let (mut index, version) = BackupIndex::load(store, id).unwrap();
        let mut content = Vec::new();
        Entry::Registry(text.to_owned()).write(&mut content);
        let page = BackupPage::of(&content, &index);
        page.save(store, id, content.into()).unwrap();
        index.offsets = Some(Section { saved_ms, pages: vec![page] });
        index.revision += 1;
        index.save(store, id, version.as_ref()).unwrap();
        page
    }

    fn store(folder: &tempfile::TempDir) -> std::sync::Arc<dyn Store> {
        let url = format!("file://{}", folder.path().display());
        open_file_store(&StoreSettings { url, ..StoreSettings::default() }).unwrap()
    }

    #[test]
    fn a_backup_keeps_only_its_current_pages_and_finds_damage() {
        let folder = tempfile::tempdir().unwrap();
        let store = &*store(&folder);
        let first = save(store, OLD, "a", 1);
        assert_eq!(save(store, OLD, "a", 2), first);
        let page = save(store, OLD, "b", 3);
        assert_eq!(store.list(&key(OLD, "")).unwrap(), [page.name(), INDEX_NAME.to_owned()]);
        let content = read_page(store, OLD, &page.name()).unwrap();
        assert_eq!(&content[..], b"{\"registry\":\"b\"}\n");
        assert_eq!(page.entries(OLD, &content), Ok(vec![Entry::Registry("b".into())]));
        assert_eq!(first.entries(OLD, &content).unwrap_err().kind, ErrorKind::Damaged);
        assert!(read_page(store, OLD, "1-/../../x.jsonl").is_err());

        store.delete(&key(OLD, INDEX_NAME)).unwrap();
        let lost = foreign_backups(store, None).unwrap().pop().unwrap();
        assert_eq!(BackupIndex::decode(OLD, &lost.index).unwrap_err().kind, ErrorKind::Damaged);
        let newer = with_checksum("\"version\":2}");
        assert_eq!(BackupIndex::decode(OLD, &newer).unwrap_err().kind, ErrorKind::Misconfigured);
    }

    #[test]
    fn a_restored_backup_counts_until_its_successor_has_saved_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let store = &*store(&folder);
        let is_restored = |own| {
            foreign_backups(store, own).unwrap().iter().any(|it| it.id == OLD && it.is_restored)
        };
        save(store, OLD, "a", 1);
        save(store, NEW, "b", 5);
        assert!(!is_restored(Some(NEW)));
        mark_restored(store, OLD, NEW, 10).unwrap();
        assert_eq!([Some(NEW), None].map(is_restored), [true, false]);
        save(store, NEW, "c", 10);
        assert!(is_restored(None));
    }
}
