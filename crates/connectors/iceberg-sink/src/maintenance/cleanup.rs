//! Removes the files that no snapshot uses: orphans, and the files of expired snapshots. Its listing also shows the
//! used files that are missing.
//!
//! It commits the fence first (see `fence.rs`), and judges by the metadata of that commit. A file that is unused there
//! and older than the fence stays unused, so the removal is safe however late it happens.
//!
//! The history is one line, so few snapshots must be read:
//! - A used data file is in the newest snapshot, or a retained snapshot has deleted it.
//! - A used manifest is in the oldest snapshot, or has a retained snapshot's id in its name. So has a used list.

use super::damage::{Damage, is_intact};
use super::entries::{self, List};
use crate::catalog::Answer;
use crate::fence::{FENCE, FileId, table_tag};
use crate::layout::Layout;
use crate::metadata::Snapshot;
use crate::settings::MIN_AGE;
use crate::store::Store;
use crate::table::{Shared, Table};
use futures_util::{StreamExt, stream};
use headwater_connector::{Error, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// After so many removals the directory is listed again.
const REMOVALS_MAX: usize = 50_000;
const REMOVALS_AT_ONCE: usize = 8;
/// A worker whose clock is ahead by less than this may expire snapshots without causing a warning.
const CLOCK_SKEW_MS: i64 = 60_000;

pub(super) struct Cleanup {
    store: Arc<Store>,
    layout: Arc<Layout>,
    directories: [String; 2],
    table: u32,
    fence_ms: i64,
    snapshot_ids: BTreeSet<i64>,
    /// The snapshots to read, the newest first.
    lists: Vec<Source>,
}

struct Source {
    list: List,
    deleted_files: i64,
    /// It has dropped its deleted files unread, perhaps because they were missing.
    is_removal: bool,
}

impl Source {
    fn of(snapshot: &Snapshot) -> Self {
        let deleted = snapshot.summary.get("deleted-data-files").and_then(|it| it.parse().ok());
        Self {
            list: List::of(snapshot),
            deleted_files: deleted.unwrap_or(0),
            is_removal: snapshot.is_removal(),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// A data file of the newest snapshot.
    Current,
    /// A data file whose rows have left the table. It may be missing.
    Removed,
    Other,
}

/// The results of a run, which also hold after an error.
#[derive(Default)]
pub(super) struct Findings {
    pub removed: u64,
    pub damage: Option<Damage>,
}

/// The random parts of the used files' names, and whether a listing has shown the file.
type Used = BTreeMap<u64, bool>;

/// Whether each expired snapshot was replaced by then, so that its scans have had their time.
fn has_history_since(table: &Table, time_ms: i64) -> bool {
    table.metadata.snapshots.iter().any(|it| it.timestamp_ms <= time_ms)
}

impl Cleanup {
    /// Moves the fence, if a cleanup is due. The minimum age is also the time between two cleanups.
    pub async fn start(
        table: &mut Table,
        shared: &Shared,
        now_ms: i64,
    ) -> Result<Option<Self>, Error> {
        let age_ms = i64::try_from(shared.config.min_age.as_millis()).unwrap_or(i64::MAX);
        let aged_ms = now_ms.saturating_sub(age_ms);
        let fence_ms = aged_ms.min(table.oldest_upload_ms().unwrap_or(i64::MAX));
        let is_due = fence_ms.saturating_sub(table.fence_ms()) >= age_ms;
        let has_expired = table.metadata.snapshots.first().is_some_and(|it| it.sequence_number > 1);
        if !is_due || table.is_off("gc.enabled") {
            return Ok(None);
        } else if has_expired && !has_history_since(table, aged_ms + CLOCK_SKEW_MS) {
            return Err(Error::transient(format_args!(
                "its history is shorter than {}; lower that, or commit less often",
                MIN_AGE.name
            )));
        } else if !has_history_since(table, aged_ms) {
            return Ok(None);
        }
        table.check_owner(shared).await?;
        let branch = &table.scope.branch;
        let mut body = json!({
            "requirements": [
                {"type": "assert-table-uuid", "uuid": table.metadata.table_uuid},
                {"type": "assert-ref-snapshot-id", "ref": branch, "snapshot-id": table.metadata.tip(branch)},
            ],
            "updates": [{"action": "set-properties", "updates": {FENCE: fence_ms.to_string()}}],
        });
        table.check_fence([], &mut body)?;
        match shared.catalog.update(&table.name, &body).await? {
            Answer::Applied(metadata) => table.metadata = *metadata,
            Answer::Conflict => return Ok(None),
            Answer::Invalid(error) => return Err(error),
        }
        has_history_since(table, aged_ms).then(|| Self::new(table, fence_ms)).transpose()
    }

    fn new(table: &Table, fence_ms: i64) -> Result<Self, Error> {
        let count = table.metadata.snapshots.len();
        let (mut snapshot_ids, mut lists) = (BTreeSet::new(), Vec::new());
        for (index, it) in table.metadata.ancestors(&table.scope.branch).take(count).enumerate() {
            let id = FileId::parse(&it.manifest_list).map(|it| it.snapshot_id);
            snapshot_ids.extend(id.filter(|id| *id == it.snapshot_id));
            let is_append = it.summary.get("operation").is_some_and(|it| it == "append");
            if index == 0 || index + 1 == count || !is_append {
                lists.push(Source::of(it));
            }
        }
        if let Some(it) =
            table.metadata.snapshots.iter().find(|it| !snapshot_ids.contains(&it.snapshot_id))
        {
            return Err(Error::fatal(format_args!(
                "the snapshot {} is from another writer or another branch",
                it.snapshot_id
            )));
        }
        Ok(Self { fence_ms, snapshot_ids, lists, ..Self::check(table)? })
    }

    /// A cleanup that removes nothing, and only looks for the files of the current snapshot.
    pub fn check(table: &Table) -> Result<Self, Error> {
        Ok(Self {
            store: Arc::clone(&table.store),
            layout: table.current_layout()?,
            directories: ["data", "metadata"].map(|it| table.folder(it)),
            table: table_tag(&table.metadata),
            fence_ms: i64::MIN,
            snapshot_ids: BTreeSet::new(),
            lists: Vec::from_iter(table.metadata.head(&table.scope.branch).map(Source::of)),
        })
    }

    /// It reads the `suspects` again, which were missing or damaged before.
    pub async fn run(
        &self,
        suspects: &BTreeSet<String>,
        findings: &mut Findings,
    ) -> Result<(), Error> {
        let (mut used, mut current_suspects) = (Used::new(), Vec::new());
        let note = |location: &str, id: FileId, role| {
            used.insert(id.random, role == Role::Removed);
            current_suspects.extend(suspects.get(location).filter(|_| role == Role::Current));
        };
        self.visit_used(note).await?;
        let mut damage = Damage::default();
        for location in current_suspects {
            if self.store.find(location).await?.is_some_and(|it| !is_intact(location, &it)) {
                damage.add(location);
            }
        }
        let mut unused = self.list_unused(&mut used).await?;
        let missing = self.find_missing(&used, &mut damage).await?;
        findings.damage = Some(damage);
        // Damage to a name in a manifest would make the real file look unused.
        if let Some(location) = missing {
            return Err(Error::fatal(format_args!("the table's file {location} is missing")));
        }
        loop {
            let is_last = unused.len() < REMOVALS_MAX;
            let remove = |location: String| async move { self.store.delete_one(&location).await };
            let mut outcomes = stream::iter(unused).map(remove).buffer_unordered(REMOVALS_AT_ONCE);
            while let Some(outcome) = outcomes.next().await {
                outcome?;
                findings.removed += 1;
            }
            if is_last {
                return Ok(());
            }
            unused = self.list_unused(&mut used).await?;
        }
    }

    /// Visits each used file, except some whose name has the id of a retained snapshot.
    async fn visit_used(&self, mut each: impl FnMut(&str, FileId, Role)) -> Result<(), Error> {
        let mut visit = |location: &str, role| {
            let foreign = || Error::fatal(format_args!("{location} is from another writer"));
            FileId::parse(location).map(|id| each(location, id, role)).ok_or_else(foreign)
        };
        for (index, Source { list, deleted_files, is_removal }) in self.lists.iter().enumerate() {
            let manifests = list.read(&self.store).await?;
            if manifests.iter().map(|it| it.deleted_files).fold(0, i64::saturating_add)
                != *deleted_files
            {
                return Err(Error::fatal(format_args!(
                    "the manifest list {} is damaged",
                    list.location
                )));
            }
            // Only expired snapshots had the files that the oldest one has deleted.
            let (is_newest, is_oldest) = (index == 0, index + 1 == self.lists.len());
            for manifest in &manifests {
                visit(&manifest.path, Role::Other)?;
                let (has_used_files, role) = match manifest.deleted_files {
                    0 => (is_newest, Role::Current),
                    _ => (!is_oldest, if *is_removal { Role::Removed } else { Role::Other }),
                };
                if has_used_files {
                    for entry in entries::read(&self.store, manifest, &self.layout).await? {
                        visit(&entry.file.location, role)?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn list_unused(&self, used: &mut Used) -> Result<Vec<String>, Error> {
        let mut unused = Vec::new();
        for directory in &self.directories {
            let judge = |name: &str| {
                let Some(id) = FileId::parse(name).filter(|it| it.table == self.table) else {
                    return;
                };
                if let Some(is_listed) = used.get_mut(&id.random) {
                    *is_listed = true;
                } else if id.created_ms < self.fence_ms
                    && !self.snapshot_ids.contains(&id.snapshot_id)
                    && unused.len() < REMOVALS_MAX
                {
                    unused.push(format!("{directory}/{name}"));
                }
            };
            self.store.list(directory, judge).await?;
        }
        Ok(unused)
    }

    /// Names one missing file. It reads the manifests again, because all locations would take too much memory.
    async fn find_missing(
        &self,
        used: &Used,
        damage: &mut Damage,
    ) -> Result<Option<String>, Error> {
        let mut missing = None;
        if used.values().any(|is_listed| !is_listed) {
            let note = |location: &str, id: FileId, role| {
                if used.get(&id.random) == Some(&false) {
                    missing = Some(location.to_owned());
                    if role == Role::Current {
                        damage.add(location);
                    }
                }
            };
            self.visit_used(note).await?;
            missing.get_or_insert_with(|| format!("in {}", self.directories.join(" or ")));
        }
        Ok(missing)
    }
}
