//! Carries out a commit: it writes the manifests and their list, and asks the catalog.

use crate::catalog::Answer;
use crate::commit::{Added, Commit, Step, next_snapshot};
use crate::data_file::DataFile;
use crate::gaps::Coverage;
use crate::layout::Layout;
use crate::manifest_list::{self, Manifest};
use crate::metadata::Snapshot;
use crate::table::{Shared, Table};
use crate::{manifest, now_ms, random};
use headwater_client::internal::ExponentialBackoff;
use headwater_connector::Error;
use std::sync::Arc;
use std::time::Duration;

/// After this many attempts at a change of the table, the task starts again.
pub(crate) const ATTEMPTS_MAX: usize = 20;

pub(crate) fn backoff() -> ExponentialBackoff {
    ExponentialBackoff::new(Duration::from_millis(20), Duration::from_secs(2))
}

/// The manifests that an attempt has uploaded.
///
/// The entries of new files name the snapshot, but take their sequence number from the list. So after an attempt has
/// failed for certain, the next one keeps its snapshot id and its manifests.
#[derive(Default)]
struct Uploads {
    /// It is 0 before the first upload.
    snapshot_id: i64,
    added: Vec<Manifest>,
    merged: Option<Manifest>,
    /// The paths of the manifests that `merged` replaces.
    sources: Vec<String>,
}

impl Uploads {
    fn into_paths(self) -> Vec<String> {
        self.added.into_iter().chain(self.merged).map(|it| it.path).collect()
    }
}

impl Table {
    /// The gaps and generations of a topic's table. Any other table has none.
    pub fn coverage(&self, shared: &Shared) -> Result<Coverage, Error> {
        let Some(topic_id) = &shared.config.topic_id else { return Ok(Coverage::default()) };
        Coverage::of(&self.metadata, &self.scope, topic_id).map_err(|it| self.unusable(it))
    }

    /// Returns when the table has the files and the offsets. It counts the attempts that did not succeed.
    pub async fn append(
        &mut self,
        shared: &Shared,
        mut commit: Commit,
        files: &[DataFile],
        failures: &mut u64,
    ) -> Result<(), Error> {
        let added = Added {
            files: files.len() as i64,
            rows: files.iter().map(|it| it.rows).sum(),
            bytes: files.iter().map(|it| it.bytes).sum(),
        };
        let (mut pauses, mut error) =
            (backoff(), self.interrupted("other writers keep changing it"));
        let (mut last, mut invalid_at) = (None::<(Uploads, String)>, None);
        for attempt in 0..=ATTEMPTS_MAX {
            match self.reload(shared).await {
                Ok(()) => {}
                // The files are uploaded, so a short outage is worth the wait.
                Err(failure) if failure.is_transient() && !self.is_gone => {
                    error = failure;
                    tokio::time::sleep(pauses.next_pause()).await;
                    continue;
                }
                Err(failure) => return Err(failure),
            }
            // Any other attempt may still reach the table, so its files are neither used again nor deleted.
            let failed =
                last.take().filter(|it| commit.has_failed(it.0.snapshot_id, &self.metadata));
            let (spare, list) = failed.unzip();
            let mut uploads = spare.unwrap_or_default();
            self.store.delete(Vec::from_iter(list)).await;
            let is_hopeless = attempt == ATTEMPTS_MAX
                || invalid_at.take() == Some(self.metadata.last_sequence_number);
            let offsets = match commit.next(&self.metadata) {
                Ok(Step::Append(offsets)) if !is_hopeless => offsets,
                step => {
                    self.store.delete(uploads.into_paths()).await;
                    let error = match step.map_err(|it| self.unusable(it))? {
                        Step::Done => return Ok(()),
                        Step::Restart(reason) => self.interrupted(reason),
                        Step::Append(_) => error,
                    };
                    self.abandon(&commit, files).await;
                    return Err(error);
                }
            };
            self.check_ids(shared)?;
            let snapshot = match self.upload_snapshot(files, &mut uploads).await {
                Ok(snapshot) => snapshot,
                Err(error) => {
                    // While the table is damaged, each restart would leave another copy of the waiting records.
                    self.store.delete(uploads.into_paths()).await;
                    self.abandon(&commit, files).await;
                    return Err(error);
                }
            };
            let (id, list) = (snapshot.snapshot_id, snapshot.manifest_list.clone());
            let mut body = commit.request(&self.metadata, offsets, snapshot, added);
            if let Some(topic_id) = &shared.config.topic_id {
                let added = commit.add_gaps(&self.metadata, topic_id, &mut body);
                added.map_err(|it| self.unusable(it))?;
            }
            let manifests = uploads.added.iter().chain(&uploads.merged).map(|it| &*it.path);
            let new = files.iter().map(|it| &*it.location).chain(manifests).chain([&*list]);
            self.check_fence(new, &mut body)?;
            last = Some((uploads, list));
            match shared.catalog.update(&self.name, &body).await {
                Ok(Answer::Applied(table)) => {
                    self.metadata = *table;
                    return Ok(());
                }
                Ok(Answer::Conflict) => commit.note_refusal(id),
                Ok(Answer::Invalid(failure)) => {
                    // A commit to another branch may have taken the sequence number.
                    commit.note_refusal(id);
                    (error, invalid_at) = (failure, Some(self.metadata.last_sequence_number));
                    *failures += 1;
                }
                Err(failure) if failure.is_transient() => {
                    tracing::warn!(table = &*self.name, error = %failure, "the outcome of a commit is unknown");
                    error = failure;
                    *failures += 1;
                }
                Err(failure) => return Err(failure),
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
        Err(error)
    }

    /// Deletes the data files, unless an attempt may reach the table. The table must be loaded after the last attempt.
    async fn abandon(&self, commit: &Commit, files: &[DataFile]) {
        if commit.have_all_failed(&self.metadata) {
            self.store.delete(files.iter().map(|it| it.location.clone()).collect()).await;
        }
    }

    /// Uploads the next snapshot's list, and the manifests that `uploads` lacks.
    async fn upload_snapshot(
        &self,
        files: &[DataFile],
        uploads: &mut Uploads,
    ) -> Result<Snapshot, Error> {
        if uploads.snapshot_id == 0 {
            *uploads = self.upload_added(files).await?;
        }
        let mut snapshot =
            next_snapshot(&self.metadata, &self.scope.branch, uploads.snapshot_id, now_ms());
        snapshot.manifest_list = self.upload_list(&snapshot, uploads).await?;
        Ok(snapshot)
    }

    /// It has no sequence number yet.
    pub fn new_manifest(&self, layout: &Layout, snapshot_id: i64) -> Result<Manifest, Error> {
        let (folder, prefix) = (self.folder("metadata"), manifest::name_prefix(layout));
        Ok(Manifest {
            path: format!("{folder}/{prefix}{}.avro", self.file_id(snapshot_id)?),
            spec_id: layout.spec.spec_id.into(),
            snapshot_id,
            min_sequence: i64::MAX,
            ..Manifest::default()
        })
    }

    /// Chooses a snapshot id, and uploads the manifests of the new files.
    async fn upload_added(&self, files: &[DataFile]) -> Result<Uploads, Error> {
        let (snapshot_id, mut new) = ((random()? as i64 & i64::MAX).max(1), Vec::new());
        for files in files.chunk_by(|left, right| Arc::ptr_eq(&left.layout, &right.layout)) {
            let Some(DataFile { layout, .. }) = files.first() else { continue };
            let empty = self.new_manifest(layout, snapshot_id)?;
            new.push(manifest::of_files(layout, files, empty, random()?));
        }
        let mut uploads = Uploads { snapshot_id, ..Uploads::default() };
        for (manifest, bytes) in new {
            self.store.put(&manifest.path, bytes).await?;
            uploads.added.push(manifest);
        }
        Ok(uploads)
    }

    /// Merges these manifests, unless an earlier attempt has merged the same ones.
    async fn upload_merged(
        &self,
        chosen: Vec<Manifest>,
        uploads: &mut Uploads,
    ) -> Result<(), Error> {
        let paths = Vec::from_iter(chosen.iter().map(|it| it.path.clone()));
        if paths == uploads.sources {
            return Ok(());
        }
        uploads.sources = paths;
        if let Some(outdated) = uploads.merged.take() {
            self.store.delete(vec![outdated.path]).await;
        }
        let mut sources = Vec::new();
        for source in chosen {
            let bytes = self.store.get(&source.path).await?;
            sources.push((source, bytes));
        }
        if !sources.is_empty() {
            let empty = self.new_manifest(&self.layout, uploads.snapshot_id)?;
            let (merged, bytes) = manifest::merge(&self.layout, &sources, empty, random()?)
                .map_err(|path| self.unusable(format!("the manifest {path} is damaged")))?;
            self.store.put(&merged.path, bytes).await?;
            uploads.merged = Some(merged);
        }
        Ok(())
    }

    /// Returns the location of the snapshot's manifest list.
    async fn upload_list(
        &self,
        snapshot: &Snapshot,
        uploads: &mut Uploads,
    ) -> Result<String, Error> {
        let (id, sequence) = (snapshot.snapshot_id, snapshot.sequence_number);
        let mut older = match self.metadata.head(&self.scope.branch) {
            Some(head) => self.read_whole_list(head).await?,
            None => Vec::new(),
        };
        older.retain(|it| it.live_files() > 0);
        let chosen = match self.is_off("commit.manifest-merge.enabled") {
            true => Vec::new(),
            false => manifest::take_mergeable(&mut older, &manifest::name_prefix(&self.layout)),
        };
        self.upload_merged(chosen, uploads).await?;
        let mut all = uploads.added.clone();
        all.extend(uploads.merged.clone());
        for new in &mut all {
            (new.sequence, new.min_sequence) = (sequence, new.min_sequence.min(sequence));
        }
        all.append(&mut older);
        let location = format!("{}/snap-{id}-{}.avro", self.folder("metadata"), self.file_id(id)?);
        self.store.put(&location, manifest_list::of_snapshot(snapshot, &all, random()?)).await?;
        Ok(location)
    }

    /// A list that is cut after a block is valid Avro. A snapshot that is built on it would lose the other files.
    async fn read_whole_list(&self, snapshot: &Snapshot) -> Result<Vec<Manifest>, Error> {
        let (location, total) = (&snapshot.manifest_list, snapshot.summary.get("total-data-files"));
        let list = self.read_list(location).await?;
        let files = list.iter().map(Manifest::live_files).fold(0, i64::saturating_add);
        // The totals of other engines may be wrong.
        if self.is_built_in && total != Some(files.to_string()) {
            return Err(self.unusable(format_args!("the manifest list {location} lacks files")));
        }
        Ok(list)
    }

    pub async fn read_list(&self, location: &str) -> Result<Vec<Manifest>, Error> {
        let list = manifest_list::read(&self.store.get(location).await?);
        list.map_err(|it| {
            self.unusable(format_args!("the manifest list {location} cannot be read: {it}"))
        })
    }
}
