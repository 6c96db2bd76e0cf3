//! Makes the directories of a drill's node, from a backup or empty. A backup is only read.
//!
//! No target ever holds the original's `meta.properties` or metadata log in their usual place. Each target first gets the
//! file `drill-unfinished`, with which no broker starts. Its rename to `meta.properties` is the last step.

mod copy;
mod find;
#[cfg(test)]
mod tests;

pub use find::{find_nodes, overlaps};

use crate::locks::{LOCK, lock, lock_shared};
use crate::{Error, Progress, system};
use copy::Copier;
use headwater_controller::internal::{OriginalMetadata, write_drill_metadata};
use headwater_controller::storage::salvage;
use headwater_log::check::log_dir_identity;
use headwater_log::internal::with_cluster_id;
use headwater_log::{
    Disk, DiskTask, LockGuard, LogDir, LogDirOptions, OpenMode, create_dir_durably, read_whole,
};
use headwater_types::{BrokerId, drill};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const META: &str = "meta.properties";
const META_BYTES_MAX: u64 = 64 << 10;
const METADATA: &str = "__cluster_metadata-0";
const UNFINISHED: &str = "drill-unfinished";
/// The directory in which the metadata is rewritten.
const WORK: &str = "drill-metadata";
/// The entries that an empty directory may have.
const NO_CONTENT: [&str; 2] = [LOCK, "lost+found"];

/// One of a node's `log.dirs`, or its `metadata.log.dir`.
#[derive(Clone, Debug)]
pub struct Directory {
    /// Its backup.
    pub backup: PathBuf,
    /// The drill's directory, which must be empty or missing.
    pub target: PathBuf,
}

/// A prepared node.
#[derive(Debug, Serialize)]
pub struct Node {
    /// The drill's id.
    pub cluster_id: String,
    /// Its `node.id`.
    pub node_id: i32,
    /// Its `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// Its `metadata.log.dir`, or `None` without a backup.
    pub metadata_log_dir: Option<PathBuf>,
    /// The metadata in its backup.
    #[serde(skip)]
    pub original: Option<OriginalMetadata>,
}

/// Copies all directories of one stopped node for the drill `name`.
///
/// # Errors
/// A broker runs on the backup, or a target lies in a log directory. Also those of [`convert`].
pub fn prepare(
    directories: &[Directory],
    name: &str,
    progress: &mut dyn Progress,
) -> Result<Node, Error> {
    let (backups, targets): (Vec<_>, Vec<_>) =
        directories.iter().map(|one| (one.backup.clone(), one.target.clone())).unzip();
    find::check_targets(&targets, &backups)?;
    let _locks = backups.iter().map(|it| lock_shared(it)).collect::<Result<Vec<_>, _>>()?;
    let disk = system::disk()?;
    convert(&*disk, &disk, directories, name, system::now_ms(), progress)
}

/// Formats the log directories of a node for a drill without a backup.
///
/// # Errors
/// A directory is not empty, or cannot be written.
pub fn format(log_dirs: &[PathBuf], node: BrokerId, name: &str) -> Result<Node, Error> {
    let (disk, cluster_id) = (system::disk()?, drill::cluster_id("", name));
    find::check_targets(log_dirs, &[])?;
    for dir in log_dirs {
        // An interrupted call may have formatted some of them.
        if content(&*disk, dir)? != [META] || !belongs_to(&*disk, dir, &cluster_id) {
            demand_empty(&*disk, dir)?;
        }
    }
    for dir in log_dirs {
        let options = LogDirOptions::new(node, Some(cluster_id.clone()), system::random_id()?);
        LogDir::format(&*disk, dir, options)?;
    }
    let log_dirs = log_dirs.to_vec();
    Ok(Node { cluster_id, node_id: node.0, log_dirs, metadata_log_dir: None, original: None })
}

/// Like [`prepare`] on any disks, without a clock or random numbers. An interrupted call can be repeated.
///
/// # Errors
/// The backup is not one node's, its metadata is damaged, a target is not empty, or a disk fails.
pub fn convert(
    from: &dyn Disk,
    to: &Arc<dyn Disk>,
    directories: &[Directory],
    name: &str,
    now_ms: i64,
    progress: &mut dyn Progress,
) -> Result<Node, Error> {
    let (node, original_id) = identity(from, directories)?;
    let cluster_id = drill::cluster_id(&original_id, name);
    let mut with_metadata = directories.iter().filter(|it| has_metadata(from, &it.backup));
    let (Some(metadata), None) = (with_metadata.next(), with_metadata.next()) else {
        let problem = format!("the backup of node {node} must have exactly one {METADATA}");
        return Err(refusal(
            problem,
            "give one backup of all its log.dirs and its metadata.log.dir",
        ));
    };
    let properties = directories.iter().map(|it| properties(from, &it.backup, &cluster_id));
    let properties = properties.collect::<Result<Vec<_>, _>>()?;
    let _locks = begin(&**to, directories, &properties, &cluster_id)?;

    let copier = Copier { from, to: &**to, directories };
    let work = metadata.target.join(WORK);
    let [copied, rewritten] = ["original", "drill"].map(|name| work.join(name));
    copier.copy(&metadata.backup.join(METADATA), &copied.join(METADATA), &mut ())?;
    if salvage(&**to, &copied)?.is_some() {
        let problem = format!("the metadata log in {} is damaged", metadata.backup.display());
        return Err(refusal(problem, "`headwater log verify` on the backup shows the damage"));
    }
    let original = write_drill_metadata(to, (&copied, &rewritten), node, &cluster_id, now_ms)?;
    if let Some(other) = original.image.cluster_id().filter(|id| ***id != *original_id) {
        return Err(Error::OtherCluster(original_id, other.to_string()));
    }
    to.rename(&rewritten.join(METADATA), &metadata.target.join(METADATA))?;
    to.run(&DiskTask::Sync { files: vec![], folders: vec![rewritten, metadata.target.clone()] })?;
    to.run(&DiskTask::RemoveFolder(work))?;
    copier.copy_all(progress)?;

    // A separate metadata directory comes last, because only its file `drill-unfinished` shows that it is ours.
    let (log_dirs, others): (Vec<_>, Vec<_>) =
        directories.iter().zip(&properties).partition(|(_, text)| text.is_some());
    for (Directory { target, .. }, text) in log_dirs.iter().chain(&others) {
        match text {
            Some(_) => to.rename(&target.join(UNFINISHED), &target.join(META))?,
            None => to.run(&DiskTask::Unlink(target.join(UNFINISHED)))?,
        }
        to.run(&DiskTask::SyncFolder(target.clone()))?;
    }
    Ok(Node {
        cluster_id,
        node_id: node.0,
        log_dirs: log_dirs.iter().map(|(it, _)| it.target.clone()).collect(),
        metadata_log_dir: Some(metadata.target.clone()),
        original: Some(original),
    })
}

/// The node and the cluster that the directories belong to.
fn identity(disk: &dyn Disk, directories: &[Directory]) -> Result<(BrokerId, String), Error> {
    let (mut nodes, mut clusters) = (BTreeSet::new(), BTreeSet::new());
    for Directory { backup, .. } in directories {
        match log_dir_identity(disk, backup)? {
            Some(identity) => {
                nodes.insert(identity.node);
                clusters.extend(identity.cluster_id);
            }
            None if has_metadata(disk, backup) => {}
            None => return Err(Error::NoIdentity(backup.clone())),
        }
    }
    match (nodes.pop_first(), clusters.pop_first()) {
        (Some(node), Some(id)) if nodes.is_empty() && clusters.is_empty() => Ok((node, id)),
        _ => {
            let names =
                Vec::from_iter(directories.iter().map(|it| it.backup.display().to_string()));
            let problem =
                format!("{} is not the backup of one node of a cluster", names.join(", "));
            Err(refusal(problem, "give all log.dirs of one node, and its metadata.log.dir"))
        }
    }
}

fn has_metadata(disk: &dyn Disk, dir: &Path) -> bool {
    disk.list(&dir.join(METADATA)).is_ok_and(|entries| !entries.is_empty())
}

/// The drill's `meta.properties` for a directory. A separate metadata directory has none.
fn properties(disk: &dyn Disk, backup: &Path, cluster_id: &str) -> Result<Option<String>, Error> {
    let Some(bytes) = read_whole(disk, &backup.join(META), META_BYTES_MAX)? else {
        return Ok(None);
    };
    let text = with_cluster_id(&String::from_utf8_lossy(&bytes), cluster_id);
    text.map(Some).ok_or_else(|| Error::NoIdentity(backup.to_owned()))
}

/// Locks the targets, marks them as unfinished, and removes the rest of an interrupted call.
fn begin(
    disk: &dyn Disk,
    directories: &[Directory],
    properties: &[Option<String>],
    cluster_id: &str,
) -> Result<Vec<Box<dyn LockGuard>>, Error> {
    let targets = || directories.iter().map(|it| it.target.as_path());
    let is_unfinished =
        |dir: &Path| content(disk, dir).is_ok_and(|names| names.iter().any(|it| it == UNFINISHED));
    let is_repeated = targets().any(is_unfinished);
    for dir in targets().filter(|dir| !is_unfinished(dir)) {
        if !(is_repeated && belongs_to(disk, dir, cluster_id)) {
            demand_empty(disk, dir)?;
        }
    }
    let mut locks = Vec::new();
    for (dir, text) in targets().zip(properties) {
        create_dir_durably(disk, dir)?;
        locks.push(lock(disk, dir)?);
        let marker = disk.open(&dir.join(UNFINISHED), OpenMode::Truncate)?;
        marker.write_at(&[text.as_deref().unwrap_or_default().as_bytes()], 0)?;
        disk.run(&DiskTask::Sync { files: vec![marker], folders: vec![dir.to_owned()] })?;
        disk.run(&DiskTask::Unlink(dir.join(META)))?;
        disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    }
    for dir in targets() {
        for entry in disk.list(dir)? {
            let path = dir.join(&entry.name);
            if entry.name != UNFINISHED && !NO_CONTENT.contains(&entry.name.as_str()) {
                let remove =
                    if entry.is_folder { DiskTask::RemoveFolder } else { DiskTask::Unlink };
                disk.run(&remove(path))?;
            }
        }
    }
    Ok(locks)
}

fn belongs_to(disk: &dyn Disk, dir: &Path, cluster_id: &str) -> bool {
    let identity = log_dir_identity(disk, dir).ok().flatten();
    identity.is_some_and(|it| it.cluster_id.as_deref() == Some(cluster_id))
}

fn content(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let entries = match disk.list(dir) {
        Err(error) if error.is_not_found() => Vec::new(),
        entries => entries?,
    };
    let names = entries.into_iter().map(|entry| entry.name);
    Ok(names.filter(|name| !NO_CONTENT.contains(&name.as_str())).collect())
}

fn demand_empty(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    match content(disk, dir)?.is_empty() {
        true => Ok(()),
        false => {
            let problem = format!("{} is not empty", dir.display());
            Err(refusal(problem, "give the drill new directories"))
        }
    }
}

fn refusal(problem: String, remedy: &'static str) -> Error {
    Error::Drill { problem, remedy }
}
