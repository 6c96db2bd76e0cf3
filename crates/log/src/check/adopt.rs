//! Finds partition directories to import into a broker, and copies them. They were written by another program, or
//! renamed with a suffix such as `-stray`.

use super::log_dir::{CheckpointedState, check_log_dir, parse_dir_name};
use super::repair::{copy, sync_all};
use crate::disk::{DirEntry, Disk, DiskError, DiskFile, DiskTask, OpenMode, read_whole};
use crate::log::FileName;
use crate::log::parts::METADATA;
use crate::log_dir::parse_partition_metadata;
use crate::log_dir::parts::METADATA_TOPIC;
use headwater_types::{PartitionIndex, TopicId};
use rustix::fs::{Timespec, Timestamps, futimens};
use std::path::{Path, PathBuf};

/// A partition directory that may be adopted, that is, imported into a broker's log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourcePartition {
    /// The path of the partition directory.
    pub folder: PathBuf,
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The topic id, if the directory records one.
    pub topic_id: Option<TopicId>,
    /// The partition's entries in the log directory's checkpoint files.
    pub around: CheckpointedState,
}

/// The partitions found at a path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// The partitions, sorted by name.
    pub partitions: Vec<SourcePartition>,
}

/// Finds the partitions at a path, which is either a partition directory or a log directory. Skips the metadata log.
///
/// # Errors
/// When the path cannot be read.
pub fn find_sources(disk: &dyn Disk, path: &Path) -> Result<Source, DiskError> {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
    let own = name.as_deref().and_then(parse_partition_name);
    let entries = disk.list(path)?;
    let holds_log = entries.iter().any(|entry| {
        !entry.is_folder
            && (entry.name == METADATA
                || matches!(FileName::parse(&entry.name), FileName::Live { .. }))
    });
    let mut source = Source::default();
    if let Some((topic, partition)) = own.filter(|_| holds_log) {
        let parent = path.parent().unwrap_or(Path::new("."));
        let parent = if parent == Path::new("") { Path::new(".") } else { parent };
        let checkpointed_state = check_log_dir(disk, parent)?.checkpointed_state(&topic, partition);
        source.partitions.push(source_partition(
            disk,
            path.to_owned(),
            topic,
            partition,
            checkpointed_state,
        )?);
        return Ok(source);
    }
    let dir = check_log_dir(disk, path)?;
    for entry in entries.into_iter().filter(|entry| entry.is_folder) {
        // Skip directories that were moved aside, such as `-stray` ones, because several may belong to the same
        // partition. To adopt one, the caller must pass its path directly.
        let Some((topic, partition)) = parse_dir_name(&entry.name) else { continue };
        if topic == METADATA_TOPIC {
            continue;
        }
        let checkpointed_state = dir.checkpointed_state(&topic, partition);
        source.partitions.push(source_partition(
            disk,
            path.join(entry.name),
            topic,
            partition,
            checkpointed_state,
        )?);
    }
    Ok(source)
}

fn source_partition(
    disk: &dyn Disk,
    dir: PathBuf,
    topic: String,
    partition: PartitionIndex,
    checkpointed_state: CheckpointedState,
) -> Result<SourcePartition, DiskError> {
    let bytes = read_whole(disk, &dir.join(METADATA), 64 * 1024)?;
    let topic_id = bytes.and_then(|bytes| parse_partition_metadata(&bytes).ok());
    Ok(SourcePartition { folder: dir, topic, partition, topic_id, around: checkpointed_state })
}

/// Parses the name of a partition directory, including one that was moved aside, such as `orders-3.0123…-stray`.
fn parse_partition_name(name: &str) -> Option<(String, PartitionIndex)> {
    let aside = ["-stray", "-future", "-delete"];
    let plain = aside.iter().find_map(|why| name.strip_suffix(why)?.rsplit_once('.'));
    parse_dir_name(plain.map_or(name, |(plain, _)| plain))
}

/// Durably removes the topic id file from a partition directory, if there is one.
///
/// # Errors
/// When the file cannot be removed.
pub fn remove_topic_id(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    match disk.run(&DiskTask::Unlink(dir.join(METADATA))) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => disk.run(&DiskTask::SyncFolder(dir.to_owned())),
    }
}

/// Durably copies a partition directory, except for files left over from an earlier deletion or rewrite. `progress`
/// receives the bytes copied since its last call.
///
/// # Errors
/// A file cannot be read or written, or the target directory is not empty.
pub fn copy_partition(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<(), DiskError> {
    if disk.list(to).is_ok_and(|entries| !entries.is_empty()) {
        let cause = std::io::Error::from(std::io::ErrorKind::AlreadyExists);
        return Err(DiskError::new("create", to, cause));
    }
    disk.create_folder(to)?;
    for entry in disk.list(from)?.into_iter().filter(|entry| !entry.is_folder) {
        if FileName::parse(&entry.name) == FileName::Leftover {
            continue;
        }
        let source = disk.open(&from.join(&entry.name), OpenMode::Read)?;
        let target = disk.open(&to.join(&entry.name), OpenMode::Truncate)?;
        copy(&*source, 0, source.length()?, &*target, &mut 0)?;
        keep_time(&*target, &entry);
        progress(entry.length);
    }
    sync_all(disk, to)
}

/// Gives a copy the modification time of its `original`. Retention counts from it if the log has no arrival times, so
/// after a failure the segment only stays longer.
pub fn keep_time(copy: &dyn DiskFile, original: &DirEntry) {
    if let (Some(fd), Some(ms)) = (copy.fd(), original.modified_ms) {
        let time = Timespec { tv_sec: ms / 1_000, tv_nsec: ms % 1_000 * 1_000_000 };
        let _ = futimens(fd, &Timestamps { last_access: time, last_modification: time });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_the_times_of_the_files() {
        let (root, name) = (tempfile::tempdir().unwrap(), "00000000000000000000.log");
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(1_600_000_000_250);
        std::fs::write(root.path().join(name), "records").unwrap();
        std::fs::File::open(root.path().join(name)).unwrap().set_modified(time).unwrap();
        let disk = crate::RealDisk::start(crate::DiskOptions::default()).unwrap();
        let copy = root.path().join("t-0");
        copy_partition(&disk, root.path(), &copy, &mut |_| {}).unwrap();
        assert_eq!(std::fs::metadata(copy.join(name)).unwrap().modified().unwrap(), time);
    }

    #[test]
    fn names_of_directories_that_were_moved_aside_are_parsed() {
        let orders = Some(("orders.eu".to_owned(), PartitionIndex(3)));
        assert_eq!(parse_partition_name("orders.eu-3"), orders);
        assert_eq!(parse_partition_name("orders.eu-3.0123-stray"), orders);
        assert_eq!(parse_partition_name("orders.eu-3.0123-future"), orders);
        assert_eq!(parse_partition_name("data"), None);
    }
}
