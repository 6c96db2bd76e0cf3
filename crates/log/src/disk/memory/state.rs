//! The state of an in-memory disk, and the operations on it.

use super::effect::{Entry, Fate, PendingEffect};
use super::image::{Content, Image, Node, ROOT};
use super::pending::PendingEffects;
use super::plan::{FailurePlan, OperationKind};
use super::trace::{Trace, TraceStep};
use super::{DiskError, DiskTask};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(super) struct State {
    pub current: Image,
    pub durable: Image,
    pub pending: PendingEffects,
    /// The id of the next file or directory.
    pub next_id: u64,
    pub trace: Option<Trace>,
    pub operations: u64,
    pub syncs: u64,
    pub writes: u64,
    /// Whether one sync can cover a whole log directory.
    pub syncs_file_system: bool,
    pub has_fast_commits: bool,
    /// Whether an operation failed because of [`FailurePlan::all_from`].
    pub lost_power: bool,
    pub failures: FailurePlan,
    pub submitted: VecDeque<(u64, DiskTask)>,
    /// The number of open handles for each file.
    handles: BTreeMap<u64, usize>,
    /// The number of directory entries removed since the last garbage collection.
    pub removed_names: usize,
    /// Unlinked files that are still open.
    unlinked: BTreeSet<u64>,
    pub locks: BTreeSet<PathBuf>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            current: Image::default(),
            durable: Image::default(),
            pending: PendingEffects::default(),
            next_id: ROOT + 1,
            trace: None,
            operations: 0,
            syncs: 0,
            writes: 0,
            syncs_file_system: false,
            has_fast_commits: false,
            lost_power: false,
            failures: FailurePlan::default(),
            submitted: VecDeque::new(),
            handles: BTreeMap::new(),
            removed_names: 0,
            unlinked: BTreeSet::new(),
            locks: BTreeSet::new(),
        }
    }
}

impl State {
    /// A disk on which everything is durable.
    pub fn from_image(image: Image, next_id: u64) -> Self {
        Self { current: image.clone(), durable: image, next_id, ..Self::default() }
    }

    /// Counts an operation, and returns its planned failure, if any.
    pub fn begin_operation(
        &mut self,
        kind: OperationKind,
        name: &'static str,
        path: &Path,
    ) -> Result<(), DiskError> {
        let ordinal = self.operations;
        self.operations += 1;
        if self.failures.all_from.is_some_and(|from| ordinal >= from) {
            self.lost_power = true;
            return Err(DiskError::new(name, path, io::ErrorKind::Other));
        }
        let planned = self.failures.by_ordinal.get(&ordinal);
        match planned.or_else(|| self.failures.by_kind.get(&kind)) {
            Some(failure) => Err(DiskError::new(name, path, *failure)),
            None => Ok(()),
        }
    }

    /// Applies an effect, and keeps it pending so that a crash may undo it.
    pub fn change(&mut self, effect: PendingEffect) {
        let nameless = match &effect {
            PendingEffect::Unlink { at, .. } => self.current.node(at),
            PendingEffect::Rename { target, node, .. } => {
                self.current.node(target).filter(|replaced| replaced != node)
            }
            _ => None,
        };
        self.current.apply(&effect, Fate::Kept);
        if let Some(Node::File(file)) = nameless {
            if self.handles.contains_key(&file) {
                self.unlinked.insert(file);
            } else {
                self.current.remove_file(file);
            }
        }
        if let Some(trace) = &mut self.trace {
            trace.steps.push(TraceStep::Effect(effect.clone()));
        }
        self.pending.push(effect);
        if nameless.is_some() {
            self.count_removed_name();
        }
    }

    pub fn add_handle(&mut self, file: u64) {
        *self.handles.entry(file).or_default() += 1;
    }

    pub fn drop_handle(&mut self, file: u64) {
        let Some(handles) = self.handles.get_mut(&file) else { return };
        *handles -= 1;
        if *handles == 0 {
            self.handles.remove(&file);
            if self.unlinked.remove(&file) {
                self.current.remove_file(file);
            }
        }
    }

    pub fn open_files(&self) -> impl Iterator<Item = u64> {
        self.handles.keys().copied()
    }

    /// The state that remains after the process is killed.
    pub fn after_kill(&self) -> Self {
        let mut now = self.current.clone();
        self.unlinked.iter().for_each(|file| now.remove_file(*file));
        Self {
            current: now,
            durable: self.durable.clone(),
            pending: self.pending.clone(),
            next_id: self.next_id,
            ..Self::default()
        }
    }

    /// The free space.
    pub fn free_bytes(&self) -> u64 {
        let capacity = self.failures.capacity_bytes.unwrap_or(u64::MAX);
        capacity.saturating_sub(self.current.used_bytes())
    }

    /// How many bytes of a write fit on the disk. Overwriting existing bytes needs no free space.
    pub fn writable_bytes(&self, file: u64, position: usize, bytes: usize) -> usize {
        let room = usize::try_from(self.free_bytes()).unwrap_or(usize::MAX);
        let end_max = self.length(file).saturating_add(room);
        end_max.saturating_sub(position).min(bytes)
    }

    pub fn length(&self, file: u64) -> usize {
        self.current.content(file).map_or(0, Content::length)
    }

    pub fn write(&mut self, file: u64, position: usize, bytes: Bytes) {
        let number = self.writes;
        self.writes += 1;
        match &self.failures.misdirect {
            Some(misdirect) if misdirect.write == number => {
                let misdirect = misdirect.clone();
                self.misdirect(file, position, &bytes, &misdirect);
            }
            _ => self.change(PendingEffect::Write { file, position, bytes }),
        }
    }

    pub fn take_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// Counts a sync, and returns whether it is planned to fail.
    fn loses_sync(&mut self) -> bool {
        let number = self.syncs;
        self.syncs += 1;
        self.failures.sync_lost == Some(number)
    }

    pub fn sync_file(&mut self, file: u64, path: &Path) -> Result<(), DiskError> {
        let lost = self.loses_sync();
        let settled = self.pending.take_of_file(file);
        if lost {
            return Err(DiskError::new("sync", path, io::ErrorKind::Other));
        }
        settled.for_each(|effect| self.durable.apply(&effect, Fate::Kept));
        if let Some(trace) = &mut self.trace {
            trace.steps.push(TraceStep::FileSynced(file));
        }
        Ok(())
    }

    pub fn sync_dir(&mut self, dir: u64, path: &Path) -> Result<(), DiskError> {
        let lost = self.loses_sync();
        let settled = self.pending.take_of_dir(dir);
        if lost {
            return Err(DiskError::new("sync", path, io::ErrorKind::Other));
        }
        settled.iter().for_each(|effect| self.durable.apply(effect, Fate::Kept));
        if let Some(trace) = &mut self.trace {
            trace.steps.push(TraceStep::FolderSynced(dir));
        }
        Ok(())
    }

    /// Syncs a directory tree. That counts as one sync.
    pub fn sync_tree(&mut self, dir: &Path) -> Result<(), DiskError> {
        let before = self.syncs;
        let mut left: Vec<Node> = self.current.resolve(dir).into_iter().collect();
        while let Some(node) = left.pop() {
            match node {
                Node::File(file) => self.sync_file(file, dir)?,
                Node::Folder(id) => {
                    left.extend(self.current.children(id).map(|(_, child)| child));
                    self.sync_dir(id, dir)?;
                }
            }
        }
        self.syncs = before + 1;
        Ok(())
    }

    /// Adds the directory entry for a new file or directory.
    pub fn link(&mut self, path: &Path, node: Node) -> Result<(), DiskError> {
        let Some(at) = self.current.entry(path) else {
            return Err(DiskError::new("create", path, io::ErrorKind::NotFound));
        };
        if self.free_bytes() == 0 {
            return Err(DiskError::new("create", path, io::ErrorKind::StorageFull));
        }
        self.change(PendingEffect::Link { path: path.to_owned(), at, node });
        Ok(())
    }

    /// Checks that a rename may replace the existing entry at `at` with `by`.
    pub fn check_replaces(&self, path: &Path, at: &Entry, by: Node) -> Result<(), DiskError> {
        let refusal = match (self.current.node(at), by) {
            (Some(there), by) if there == by => return Ok(()),
            (None, _) | (Some(Node::File(_)), Node::File(_)) => return Ok(()),
            (Some(Node::File(_)), Node::Folder(_)) => io::ErrorKind::NotADirectory,
            (Some(Node::Folder(_)), Node::File(_)) => io::ErrorKind::IsADirectory,
            (Some(Node::Folder(dir)), Node::Folder(_)) => match self.current.children(dir).next() {
                Some(_) => io::ErrorKind::DirectoryNotEmpty,
                None => return Ok(()),
            },
        };
        Err(DiskError::new("rename", path, refusal))
    }

    pub fn unlink(&mut self, path: PathBuf) {
        if let Some(at) = self.current.entry(&path) {
            self.change(PendingEffect::Unlink { path, at });
        }
    }

    /// Removes a directory tree from the bottom up.
    pub fn unlink_dir(&mut self, path: &Path) {
        let Some(dir) = self.current.dir(path) else { return };
        let children: Vec<_> = self
            .current
            .children(dir)
            .rev()
            .map(|(name, node)| (path.join(&**name), node))
            .collect();
        for (path, node) in children {
            match node {
                Node::Folder(_) => self.unlink_dir(&path),
                Node::File(_) => self.unlink(path),
            }
        }
        self.unlink(path.to_owned());
    }
}
