//! The stores of one task, and their files.
//!
//! All changes go to memory. The owner saves them only between transactions, together with the offsets of the changelogs. So the
//! file holds committed state alone. After an abort the owner drops the memory, and restores what the file lacks.

mod blocks;
mod folder;
mod leaders;
mod restore;
mod run;
mod run_file;
mod runs;
mod store;
mod transaction;
mod tree_filter;

pub(super) use folder::{Claim, Folder};
pub(super) use leaders::find_leaders;
pub(super) use restore::{
    Bounds, Verdicts, bounds, consumer, headers_of, list_offsets, out_of_range, poll_batch, raw,
    verify,
};

use super::application::{Application, Lookup};
use super::memory::{Account, Usage};
use super::{ReadError, StreamsError, wall_ms};
use crate::internal::{ByteStore, Page, Plan, STORE_FORMAT, StoreKind};
use crate::runtime::hashed::Hashed;
use crate::runtime::memtable::Memtable;
use headwater_client::{TopicId, environment};
use headwater_consumer::{Checkpoint, TopicIdentity, TopicPartition};
use redb::{Database, ReadableDatabase, TableDefinition, TableError};
use run_file::{FreeSpace, RunFile};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use store::Store;

/// The formats that this release reads. It writes the last one. Format 1 has no sorted runs, and no release wrote format 2.
const FILE_FORMATS: [u32; 2] = [1, 3];

/// Holds the next offset of each changelog, and under the file's identity the time at which the state was current. No store has this name.
const OFFSETS: TableDefinition<'_, &str, i64> = TableDefinition::new("/offsets");

/// Holds the checkpoint of each changelog, or no text if the store has had no record. Files of 0.1.1 lack the table.
const CHECKPOINTS: TableDefinition<'_, &str, &str> = TableDefinition::new("/checkpoints");

/// An application saves before its files lag by so many changelog records, which bounds the restoration after a crash.
const UNSAVED_RECORDS_MAX: i64 = 4_000_000;

/// A smaller save replaces too few pages to be worth a second commit.
const LARGE_SAVE_BYTES_MIN: usize = 256 << 10;

/// A scan lets its task work again after so many bytes.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// A state is rebuilt so often before its disk counts as broken.
pub(super) const REBUILDS_MAX: u32 = 3;

/// A partition that a store is restored from.
pub(super) struct Changelog {
    pub topic: usize,
    pub partition: TopicPartition,
    /// The store has all records before this offset.
    pub next: Option<i64>,
    pub identity: TopicIdentity,
    last: Last,
    /// When the last batch came, by the client's clock.
    heard_ms: u64,
    store: usize,
    is_on_disk: bool,
    saved: i64,
    end: i64,
}

/// The last record of its changelog that a store has.
#[derive(Clone, Copy)]
enum Last {
    Nothing,
    /// A file of 0.1.1 has only an offset. The store trusts it until its next record.
    Unrecorded,
    Record(Checkpoint),
}

impl Changelog {
    /// The store has all records up to this one.
    pub fn reach(&mut self, checkpoint: Checkpoint) {
        (self.next, self.last) = (Some(checkpoint.next_offset()), Last::Record(checkpoint));
    }
}

struct Entry {
    index: usize,
    /// `None` for an in-memory store.
    table: Option<String>,
    store: Store,
}

pub(super) struct State {
    plan: Arc<Plan>,
    stores: Vec<Entry>,
    pub changelogs: Vec<Changelog>,
    file: Option<Database>,
    run_file: Arc<RunFile>,
    /// The formats, the cluster, the stores and the ids of their changelogs. A file with another identity is foreign.
    identity: String,
    /// The identity in the cluster from which a mirror has copied all the changelogs.
    source_identity: Option<String>,
    saved_ms: i64,
    /// The last time at which the stores were known to be up to date.
    current_ms: i64,
    save_interval_ms: u64,
    unsaved_records_max: i64,
    page_cache_bytes: usize,
    is_damaged: bool,
    /// A save has failed halfway, so the stores may lack rows.
    is_torn: bool,
    /// The stores have reached the ends of their changelogs once, so they lack only newer changes.
    pub has_caught_up: bool,
    account: Account,
    /// The last field, so that the files are closed before another thread gets them.
    claim: Claim,
}

impl State {
    /// Opens these stores for one partition, or with `None` for all partitions of their changelogs.
    pub fn open(
        application: &Application,
        claim: Claim,
        stores: &[usize],
        partition: Option<i32>,
    ) -> Result<Self, StreamsError> {
        let layout = application.layout();
        let files = application
            .wire
            .iter()
            .filter(|one| !one.state_changelog_topics.is_empty())
            .flat_map(|one| layout.tasks(one))
            .count()
            .max(1);
        let mut state = Self {
            plan: Arc::clone(&application.plan),
            stores: Vec::new(),
            changelogs: Vec::new(),
            file: None,
            run_file: Arc::new(RunFile::new(claim.run_path())),
            identity: format!(
                "{STORE_FORMAT} {} {} {partition:?}",
                layout.cluster_id, application.id
            ),
            source_identity: None,
            saved_ms: 0,
            current_ms: 0,
            save_interval_ms: application.settings.save_interval_ms,
            unsaved_records_max: UNSAVED_RECORDS_MAX / files as i64,
            page_cache_bytes: application.memory().page_cache_bytes(files),
            is_damaged: false,
            is_torn: false,
            has_caught_up: false,
            account: Account::new(application.memory()),
            claim,
        };
        for (index, spec) in
            application.plan.stores.iter().enumerate().filter(|(index, _)| stores.contains(index))
        {
            let table = (!spec.in_memory).then(|| spec.name.clone());
            let id = spec.changelog.and_then(|topic| layout.ids.get(application.topic(topic)));
            state.identity += &format!(" {table:?} {:?} {id:?}", spec.kind);
            state.stores.push(Entry { index, table, store: Store::new(Memtable::ordered()) });
            let Some(topic) = spec.changelog else { continue };
            let name = application.topic(topic);
            let log = |number| Changelog {
                topic,
                partition: TopicPartition::new(name, number),
                next: None,
                identity: TopicIdentity::new(
                    &layout.cluster_id,
                    id.copied().unwrap_or(TopicId::ZERO),
                ),
                last: Last::Nothing,
                heard_ms: 0,
                store: index,
                is_on_disk: !spec.in_memory,
                saved: 0,
                end: 0,
            };
            state
                .changelogs
                .extend(partition.map_or(0..layout.count(name), |one| one..one + 1).map(log));
        }
        let sources =
            state.changelogs.iter().map(|it| layout.mirror_sources.get(&*it.partition.topic));
        let source = sources.reduce(|one, other| one.filter(|_| one == other)).flatten();
        let head = |cluster_id: &str| format!("{STORE_FORMAT} {cluster_id} ");
        state.source_identity =
            source.map(|id| state.identity.replacen(&head(&layout.cluster_id), &head(id), 1));
        state.forget();
        if state.claim.path().is_some_and(|path| path.exists()) {
            // redb panics at some files that are too short.
            match catch_unwind(AssertUnwindSafe(|| state.load())) {
                Ok(Ok(())) => {}
                Ok(Err(cause)) if is_refusal(&cause) => return Err(state.failed(cause)),
                Ok(Err(cause)) => state.wipe(&cause.to_string())?,
                Err(_) => state.wipe("the file is damaged")?,
            }
        }
        Ok(state)
    }

    /// `None` after a failed save, because other threads go on reading the global tables.
    pub fn store(&mut self, index: usize) -> Option<&mut dyn ByteStore> {
        if self.is_torn {
            return None;
        }
        self.stores.iter_mut().find(|entry| entry.index == index).map(|entry| &mut entry.store as _)
    }

    pub fn read(&mut self, index: usize, lookup: &Lookup) -> Result<Page, ReadError> {
        let plan = Arc::clone(&self.plan);
        let (spec, store) =
            plan.stores.get(index).zip(self.store(index)).ok_or(ReadError::Unavailable)?;
        Ok(match lookup {
            Lookup::Key(key) => {
                let rows = spec.read(store, key)?.into_iter().map(|found| (Vec::new(), found));
                Page { rows: rows.collect(), next: None }
            }
            Lookup::From(place) => spec.scan(store, place, PAGE_BYTES_MAX)?,
        })
    }

    /// Whether it is certain that a [read](Self::read) of this key needs no file.
    pub fn is_in_memory(&self, index: usize, key: &[u8]) -> bool {
        self.plan.stores.get(index).is_some_and(|spec| spec.kind == StoreKind::KeyValue)
            && self.stores.iter().any(|it| it.index == index && it.store.is_in_memory(key))
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged || self.stores.iter().any(|entry| entry.store.is_damaged)
    }

    /// The stores have all that their changelogs have now.
    pub fn mark_current(&mut self, wall_ms: i64) {
        self.current_ms = wall_ms;
    }

    /// Counts the stores' memory, and tells whether [`State::save`] is due.
    pub fn wants_saving(&mut self, wall_ms: i64) -> bool {
        self.count_memory();
        let behind = || {
            self.changelogs
                .iter()
                .filter(|log| log.is_on_disk)
                .map(|log| log.next.unwrap_or(0) - log.saved)
                .sum::<i64>()
        };
        let is_due = || {
            wall_ms.abs_diff(self.saved_ms) >= self.save_interval_ms
                || (self.remaining() == 0 && behind() > self.unsaved_records_max)
                || self.stores.iter().any(|entry| entry.store.wants_saving())
        };
        self.account.must_evict() || (self.has_changes() && is_due())
    }

    /// Writes the changes to the file, and makes room if memory is short. All changes must be committed.
    pub fn save(&mut self) -> Result<(), StreamsError> {
        if self.is_torn {
            return Err(self.failed("an earlier save has failed"));
        }
        if self.has_changes()
            && let Err(cause) = self.write()
        {
            (self.is_torn, self.is_damaged) = (true, !is_refusal(&cause));
            return Err(self.failed(cause));
        }
        self.count_memory();
        if self.account.must_evict() {
            self.evict();
        }
        Ok(())
    }

    /// Frees the memory of the stores on disk. They must be saved.
    pub fn evict(&mut self) {
        self.stores
            .iter_mut()
            .filter(|entry| entry.table.is_some())
            .for_each(|entry| entry.store.memtable.clear());
        self.count_memory();
    }

    /// Returns to the state of the last save.
    pub fn roll_back(&mut self) -> Result<(), StreamsError> {
        self.forget();
        if self.file.is_some()
            && let Err(cause) = self.load()
        {
            return self.wipe(&cause.to_string());
        }
        Ok(())
    }

    /// Empties the stores and deletes their files.
    pub fn wipe(&mut self, reason: &str) -> Result<(), StreamsError> {
        let path = self.claim.path().unwrap_or_default();
        tracing::warn!(path = %path.display(), reason, "rebuilding the state from its changelogs");
        self.forget();
        (self.file, self.is_damaged) = (None, false);
        self.run_file = Arc::new(RunFile::new(self.claim.run_path()));
        self.claim.delete_files().map_err(|cause| self.failed(cause))
    }

    fn forget(&mut self) {
        (self.is_torn, self.has_caught_up) = (false, false);
        for entry in &mut self.stores {
            let is_scanned = self.plan.stores.get(entry.index).is_none_or(|spec| spec.is_scanned());
            entry.store = Store::new(if is_scanned {
                Memtable::ordered()
            } else {
                Memtable::Hashed(Hashed::new(environment::seed()))
            });
        }
        for log in &mut self.changelogs {
            (log.next, log.last, log.saved) = (None, Last::Nothing, 0);
        }
        (self.saved_ms, self.current_ms) = (wall_ms(), wall_ms());
        self.count_memory();
    }

    fn has_changes(&self) -> bool {
        self.stores.iter().any(|entry| entry.table.is_some() && entry.store.has_changes)
    }

    fn count_memory(&mut self) {
        let pages = if self.file.is_some() { self.page_cache_bytes } else { 0 };
        let mut usage = Usage { fixed_bytes: pages, ..Usage::default() };
        for Entry { table, store, .. } in &self.stores {
            match table {
                Some(_) => {
                    usage.evictable_bytes += store.memtable.bytes() + store.memtable.save_bytes();
                }
                None => usage.fixed_bytes += store.memtable.bytes(),
            }
            usage.index_bytes += store.index_bytes();
        }
        self.account.set(usage);
    }

    /// The first save creates the file.
    fn file(&mut self) -> Result<&Database, redb::Error> {
        let mut builder = Database::builder();
        builder.set_cache_size(self.page_cache_bytes);
        let file = match (self.file.take(), self.claim.path()) {
            (Some(file), _) => file,
            (None, Some(path)) => builder.create_with_backend(blocks::Blocks(
                File::options().read(true).write(true).create(true).truncate(false).open(path)?,
            ))?,
            (None, None) => builder.create_with_backend(redb::backends::InMemoryBackend::new())?,
        };
        Ok(self.file.insert(file))
    }

    fn load(&mut self) -> Result<(), redb::Error> {
        let read = self.file()?.begin_read()?;
        let offsets = read.open_table(OFFSETS)?;
        let foreign =
            || redb::Error::Corrupted("the file belongs to other topics, stores or formats".into());
        let [old, new] = identities(&self.identity);
        let mut current = offsets.get(&*new)?.or(offsets.get(&*old)?).map(|it| it.value());
        let source = self.source_identity.as_deref().filter(|_| current.is_none()).map(identities);
        if let Some([old, new]) = &source {
            current = offsets.get(&**new)?.or(offsets.get(&**old)?).map(|it| it.value());
        }
        self.current_ms = current.ok_or_else(foreign)?;
        let checkpoints = match read.open_table(CHECKPOINTS) {
            Err(TableError::TableDoesNotExist(_)) => None,
            table => Some(table?),
        };
        for log in self.changelogs.iter_mut().filter(|log| log.is_on_disk) {
            let name = log.partition.to_string();
            let text = checkpoints.as_ref().map(|table| table.get(&*name)).transpose()?.flatten();
            log.next = offsets.get(&*name)?.map(|next| next.value());
            log.last = match text.as_ref().map(|text| text.value()) {
                // Only a checkpoint proves that the mirror has copied all that the file has.
                None if log.next.is_some() && source.is_some() => return Err(foreign()),
                None if log.next.is_some() => Last::Unrecorded,
                None | Some("") => Last::Nothing,
                Some(text) => Last::Record(Checkpoint::decode(text).ok_or_else(foreign)?),
            };
            log.saved = log.next.unwrap_or(0);
        }
        let index_bytes = self.index_bytes_max();
        for Entry { table, store, .. } in &mut self.stores {
            if let Some(name) = table {
                store.attach(&read, &self.run_file, name, index_bytes)?;
            }
        }
        // The B-trees get the memory that the runs leave.
        let used_bytes = self.stores.iter().map(|it| it.store.runs.memory_bytes).sum();
        let mut free_bytes = self.account.index_bytes_max().saturating_sub(used_bytes);
        self.stores.iter_mut().try_for_each(|it| it.store.refresh_filter(&mut free_bytes))?;
        self.count_memory();
        Ok(())
    }

    fn write(&mut self) -> Result<(), redb::Error> {
        let bytes: usize = self.stores.iter().map(|entry| entry.store.memtable.bytes()).sum();
        let write = transaction::begin(self.file()?)?;
        let mut space = FreeSpace::new(&self.run_file, self.extents());
        for Entry { table, store, .. } in &mut self.stores {
            if let Some(name) = table {
                store.save(&write, &mut space, name)?;
            }
        }
        space.sync()?;
        let mut offsets = write.open_table(OFFSETS)?;
        let [old, new] = identities(&self.identity);
        for former in self.source_identity.as_deref().into_iter().flat_map(identities).chain([old])
        {
            offsets.remove(&*former)?;
        }
        offsets.insert(&*new, self.current_ms)?;
        let mut checkpoints = write.open_table(CHECKPOINTS)?;
        for log in &self.changelogs {
            let (name, Some(next)) = (log.partition.to_string(), log.next) else { continue };
            offsets.insert(&*name, next)?;
            let text = match log.last {
                Last::Unrecorded => continue,
                Last::Nothing => String::new(),
                Last::Record(checkpoint) => checkpoint.encode(),
            };
            checkpoints.insert(&*name, &*text)?;
        }
        drop((offsets, checkpoints));
        write.commit()?;
        if bytes >= LARGE_SAVE_BYTES_MIN {
            transaction::free_pages(self.file()?)?;
        }
        self.saved_ms = wall_ms();
        self.load()?;
        self.run_file.truncate(self.extents())
    }

    fn extents(&self) -> impl Iterator<Item = u32> {
        self.stores.iter().flat_map(|entry| entry.store.runs.extents())
    }

    /// For the indexes and Bloom filters of one store.
    fn index_bytes_max(&self) -> usize {
        let has_runs = |entry: &&Entry| {
            entry.table.is_some() && matches!(entry.store.memtable, Memtable::Hashed(_))
        };
        self.account.index_bytes_max() / self.stores.iter().filter(has_runs).count().max(1)
    }

    fn failed(&self, cause: impl std::fmt::Display) -> StreamsError {
        StreamsError::disk(&self.claim.path().unwrap_or_default(), cause)
    }
}

/// The keys under which the file formats store an identity.
fn identities(identity: &str) -> [String; 2] {
    FILE_FORMATS.map(|format| format!("{format} {identity}"))
}

/// Whether the system has refused an operation, as with a full disk. A rebuild would not help then.
fn is_refusal(cause: &redb::Error) -> bool {
    matches!(cause, redb::Error::Io(cause) if cause.raw_os_error().is_some())
}
