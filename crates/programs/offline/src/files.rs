//! Copies, moves and deletes log directories and their parts, for an image without `cp`, `mv` and `rm`.
//!
//! No call overwrites anything, or touches a log directory that a broker uses.

use crate::locks::{LOCK, lock, lock_shared};
use crate::{Error, Progress, system};
use headwater_log::{DiskError, LockGuard};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

/// A directory with one of these entries is a log directory.
const OF_LOG_DIR: [&str; 2] = ["meta.properties", "__cluster_metadata-0"];
/// The suffix of a copy that is not complete yet.
const PARTIAL: &str = ".headwater-partial";
/// The suffix of the file that a running copy locks.
const COPY_LOCK: &str = ".headwater-lock";

/// Copies `from` with its file times. `to` appears only once the copy is complete and durable.
///
/// # Errors
/// `from` is no part of a log directory, `to` exists, a broker uses either, or a disk fails.
pub fn copy(from: &Path, to: &Path, progress: &mut dyn Progress) -> Result<(), Error> {
    let from = existing(from)?;
    let to = vacant(to, &from)?;
    let _written = lock_around(&[&to])?;
    let read = log_dir_of(&from).filter(|dir| log_dir_of(&to) != Some(dir));
    let _read = read.map(lock_shared).transpose()?;

    let (partial, lock_file) = (with_suffix(&to, PARTIAL), with_suffix(&to, COPY_LOCK));
    if from.starts_with(&partial) {
        return Err(Error::TargetTaken(to));
    }
    // An earlier run may still be copying, although its terminal is gone.
    let _only = system::disk()?.lock(&lock_file).map_err(Error::Lock)?;
    let mut write = || {
        remove(&partial)?;
        progress.begin(size_bytes(&from)?);
        copy_tree(&from, &partial, progress)?;
        rename_durably(&partial, &to)
    };
    write().and(remove(&lock_file))
}

/// Renames `from` durably.
///
/// # Errors
/// Those of [`copy`], or the paths are on different file systems.
pub fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    let from = existing(no_link(from)?)?;
    let to = vacant(to, &from)?;
    let _locks = lock_around(&[&from, &to])?;
    rename_durably(&from, &to)
}

/// Returns the bytes in `path`, and deletes it if `executes` is set.
///
/// # Errors
/// `path` is no part of a log directory, a broker uses it, or a disk fails.
pub fn delete(path: &Path, executes: bool) -> Result<u64, Error> {
    let path = existing(no_link(path)?)?;
    let _locks = lock_around(&[&path])?;
    let bytes = size_bytes(&path)?;
    if executes {
        // An interrupted deletion must not look like a whole directory.
        let partial = with_suffix(&path, PARTIAL);
        remove(&partial)?;
        rename_durably(&path, &partial)?;
        remove(&partial)?;
        sync(&system::parent(&path))?;
    }
    Ok(bytes)
}

/// Refuses a symbolic link, because the user may mean the link and not its target.
fn no_link(path: &Path) -> Result<&Path, Error> {
    match path.components().as_path().is_symlink() {
        true => Err(failed("change", path)(io::Error::other("it is a symbolic link"))),
        false => Ok(path),
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The real path of a log directory, of an entry in one, or of a partition's directory elsewhere.
fn existing(path: &Path) -> Result<PathBuf, Error> {
    let real = fs::canonicalize(path).map_err(|it| Error::Unreadable(path.to_owned(), it))?;
    let is_partition = || matches!(system::target(&real), Ok(system::Target::Partition(_)));
    let is_partial = real.as_os_str().as_encoded_bytes().ends_with(PARTIAL.as_bytes());
    match log_dir_of(&real).is_some() || is_partial || is_partition() {
        true => Ok(real),
        false => Err(Error::NoLogs(path.to_owned())),
    }
}

/// The real path of a target. Its parent must exist, because a missing one may be an unmounted disk.
fn vacant(path: &Path, source: &Path) -> Result<PathBuf, Error> {
    let parent = system::parent(path);
    let parent = fs::canonicalize(&parent).map_err(|it| Error::Unreadable(parent, it))?;
    let real = path.file_name().map(|name| parent.join(name));
    real.filter(|real| real.symlink_metadata().is_err() && !real.starts_with(source))
        .ok_or_else(|| Error::TargetTaken(path.to_owned()))
}

/// The log directory that `path` is, or that holds it as a partition or as a partition's file.
fn log_dir_of(path: &Path) -> Option<&Path> {
    path.ancestors().take(3).find(|dir| OF_LOG_DIR.iter().any(|name| dir.join(name).exists()))
}

fn lock_around(paths: &[&Path]) -> Result<Vec<Box<dyn LockGuard>>, Error> {
    let disk = system::disk()?;
    let dirs = BTreeSet::from_iter(paths.iter().filter_map(|path| log_dir_of(path)));
    dirs.into_iter().map(|dir| lock(&*disk, dir)).collect()
}

fn copy_tree(from: &Path, to: &Path, progress: &mut dyn Progress) -> Result<(), Error> {
    let found = fs::metadata(from).map_err(failed("read", from))?;
    if found.is_dir() {
        // The source's parent may be all that has kept other users out.
        DirBuilder::new()
            .mode(found.mode() & !0o007 | 0o700)
            .create(to)
            .map_err(failed("create", to))?;
        for entry in entries(from)? {
            copy_tree(&from.join(&entry), &to.join(&entry), progress)?;
        }
    } else {
        progress.advance(fs::copy(from, to).map_err(failed("copy", from))?);
        // A file system without modes must still take the copy.
        let _ = headwater_types::private::close(to);
        // Retention uses the time of a segment without timestamps.
        let kept = found.modified().and_then(|time| File::open(to)?.set_modified(time));
        kept.map_err(failed("write", to))?;
    }
    sync(to)
}

fn size_bytes(path: &Path) -> Result<u64, Error> {
    let found = fs::metadata(path).map_err(failed("read", path))?;
    match found.is_dir() {
        true => entries(path)?.iter().map(|entry| size_bytes(&path.join(entry))).sum(),
        false => Ok(found.len()),
    }
}

/// Leaves out the lock, because closing its file would release it.
fn entries(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let names =
        fs::read_dir(dir).and_then(|all| all.map(|it| Ok(it?.file_name().into())).collect());
    let mut names: Vec<PathBuf> = names.map_err(failed("list", dir))?;
    names.retain(|name| ![LOCK, "lost+found"].map(Path::new).contains(&name.as_path()));
    Ok(names)
}

fn rename_durably(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).map_err(|error| match error.kind() {
        ErrorKind::CrossesDevices => Error::OtherFileSystem(to.to_owned()),
        _ => failed("rename", from)(error),
    })?;
    sync(&system::parent(to))?;
    sync(&system::parent(from))
}

/// Deletes `path` if it exists.
fn remove(path: &Path) -> Result<(), Error> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.map_err(failed("delete", path))
}

fn sync(path: &Path) -> Result<(), Error> {
    File::open(path).and_then(|file| file.sync_all()).map_err(failed("sync", path))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| DiskError::new(action, path, error).into()
}
