//! Paths, the disk, the clock and random ids, for all operations.

use crate::Error;
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::check::copy_partition;
use headwater_log::internal::without_alias;
use headwater_log::{Disk, DiskOptions, RealDisk};
use headwater_types::Uuid;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};
use tempfile::TempDir;

/// What a path stands for.
#[derive(Debug)]
pub enum Target {
    /// A log folder.
    Data(PathBuf),
    /// A partition's folder.
    Partition(PathBuf),
    /// One segment.
    Segment(PathBuf),
}

/// A disk on which everything is done at once.
pub fn disk() -> Result<Arc<dyn Disk>, Error> {
    let options = DiskOptions { threads: 1, queued_max: 1, ..Default::default() };
    match RealDisk::start(options) {
        Ok(disk) => Ok(Arc::new(disk)),
        Err(error) => Err(Error::System("thread", error)),
    }
}

/// Says what a path stands for.
pub fn target(path: &Path) -> Result<Target, Error> {
    let failed = |error| Error::Unreadable(path.to_owned(), error);
    // `.` has no name that could be a partition's.
    let path = match path.file_name() {
        Some(_) => path.to_owned(),
        None => fs::canonicalize(path).map_err(failed)?,
    };
    if !fs::metadata(&path).map_err(failed)?.is_dir() {
        return Ok(Target::Segment(path));
    }
    let (mut has_log, mut has_partition) = (path.join("partition.metadata").is_file(), false);
    for entry in fs::read_dir(&path).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_folder = entry.file_type().map_err(failed)?.is_dir();
        has_log |= !is_folder && name.ends_with(".log") && name.len() == 24;
        has_partition |= is_folder && name.rsplit_once('-').is_some();
    }
    if has_log {
        Ok(Target::Partition(path))
    } else if has_partition || path.join("meta.properties").is_file() {
        Ok(Target::Data(path))
    } else {
        Err(Error::NoLogs(path))
    }
}

/// Whether `given` ends in the name that the disk lists as `listed`, or in its alias.
pub fn has_same_name(listed: &Path, given: &Path) -> bool {
    let [listed, given] = [listed, given].map(|path| path.file_name()?.to_str());
    listed == given.map(without_alias)
}

/// The folder that a partition's folder is in.
pub fn parent(folder: &Path) -> PathBuf {
    match folder.parent() {
        Some(parent) if parent != Path::new("") => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// The wall clock.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// A new id.
pub fn random_id() -> Result<Uuid, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::System("random numbers", io::Error::other(error.to_string())))?;
    Ok(Uuid::from_random(bytes))
}

/// Bytes of a folder's segments.
pub fn size_bytes(disk: &dyn Disk, folder: &Path) -> u64 {
    let entries = disk.list(folder).unwrap_or_default();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).map(|entry| entry.length).sum()
}

/// A temporary log folder with a copy of the metadata in `log_folder`. Plans use it, because opening the metadata changes it.
pub fn copy_metadata(disk: &dyn Disk, log_folder: &Path) -> Result<TempDir, Error> {
    let copy = tempfile::tempdir().map_err(|error| Error::System("temporary directory", error))?;
    let name = format!("{METADATA_TOPIC}-0");
    copy_partition(disk, &log_folder.join(&name), &copy.path().join(&name), &mut |_| {})?;
    Ok(copy)
}

/// Whether two paths lead to one folder.
pub fn same_file(one: &Path, other: &Path) -> bool {
    let canonical = |path: &Path| fs::canonicalize(path).ok();
    canonical(one).is_some_and(|one| Some(one) == canonical(other))
}
