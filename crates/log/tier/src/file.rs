//! The store for `file://`: a directory that all brokers share.
//!
//! The names of temporary files and of the lock directory begin with `~`, which no key has. The store never creates the
//! root, because a missing root means that the disk is not mounted.

use crate::error::{Error, ErrorKind, if_found};
use crate::format::MANIFEST_BYTES_MAX;
use crate::store::{Parts, Store, StoreSettings, Version, WriteTimes};
use bytes::Bytes;
use headwater_protocol::records::crc32c;
use headwater_types::private::{self, Access};
use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const TEMPORARY: &str = "~new-";
const LOCK_DIR: &str = "~locks";

/// A temporary file that has not changed for this long is assumed to be left over from a crash.
const TEMPORARY_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The number of lock files; each key hashes to one of them. They are never removed, so they are kept outside the
/// topics' directories.
const LOCKS: u32 = 256;

/// The pause between attempts to take a file lock. The attempts are limited, because a frozen broker may hold the lock.
const LOCK_PAUSE: Duration = Duration::from_millis(5);
const LOCK_TRIES_MAX: usize = 2000;

/// The maximum attempts to create a file, because concurrent deletions may remove its empty parent directories.
const CREATE_TRIES_MAX: usize = 3;

/// Opens the store for `file:///PATH`. It does not touch the disk.
pub fn open_file_store(settings: &StoreSettings) -> Result<Arc<dyn Store>, Error> {
    let path = settings.url.strip_prefix("file://").filter(|path| {
        path.starts_with('/') && !path.contains('?') && path.split('/').all(|part| part != "..")
    });
    let Some(path) = path else {
        return Err(Error::misconfigured(
            "remote.log.storage.url must be file:///PATH, with an absolute path without '..' or '?'",
        ));
    };
    if settings.options.as_deref().is_some_and(|options| !options.trim().is_empty()) {
        return Err(Error::misconfigured("file:// has no remote.log.storage.options"));
    }
    Ok(Arc::new(FileStore { root: PathBuf::from(path), cleans: !settings.is_read_only }))
}

struct FileStore {
    root: PathBuf,
    /// Whether a listing removes old temporary files.
    cleans: bool,
}

/// A temporary file that is removed on drop, unless it has been renamed.
struct TempFile(PathBuf);

impl Drop for TempFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl Store for FileStore {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        let (file, size) = self.open(key)?;
        if size > bytes_max {
            return Err(Error::damaged(key, format!("it is larger than {bytes_max} bytes")));
        }
        let bytes = read(file, 0..size).map_err(|error| self.io_error("read", key, &error))?;
        let version = version_of(&bytes);
        Ok((bytes, version))
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let (file, size) = self.open(key)?;
        if size < range.end {
            return Err(Error::damaged(key, format!("it is shorter than {} bytes", range.end)));
        }
        read(file, range).map_err(|error| self.io_error("read", key, &error))
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let failed = |error: io::Error| self.io_error("write", key, &error);
        let (path, version) = (self.path(key)?, version_of(&bytes));
        let mut rest = Some(bytes);
        let temporary = self.write_temporary(key, &path, &mut || Ok(rest.take()))?;
        let lock = self.lock(key).map_err(failed)?;
        let found = if_found(self.get(key, MANIFEST_BYTES_MAX))?;
        if found.as_ref().map(|(_, version)| version) != expected {
            return Err(Error::new(
                ErrorKind::Conflict,
                format!("another writer has changed {key}"),
            ));
        }
        fs::rename(&temporary.0, &path).map_err(failed)?;
        drop(lock);
        sync_parent(&path).map_err(failed)?;
        Ok(version)
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        let path = self.path(key)?;
        let temporary = self.write_temporary(key, &path, parts)?;
        let renamed = fs::rename(&temporary.0, &path).and_then(|()| sync_parent(&path));
        renamed.map_err(|error| self.io_error("write", key, &error))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        let path = match dir.strip_suffix('/') {
            None if dir.is_empty() => self.root.clone(),
            key => self.path(key.unwrap_or(dir))?,
        };
        let listed = list_names(&path, usize::MAX, self.cleans)
            .and_then(|names| self.check_root().map(|()| names));
        let mut names = listed.map_err(|error| self.io_error("list", dir, &error))?;
        names.sort();
        Ok(names)
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        let mut times = WriteTimes::new();
        for name in self.list(dir)?.into_iter().filter(|name| !name.ends_with('/')) {
            let key = format!("{dir}{name}");
            let time = match fs::metadata(self.path(&key)?).and_then(|it| it.modified()) {
                Ok(time) => time.duration_since(UNIX_EPOCH).unwrap_or_default(),
                Err(error) if is_missing(&error) && self.check_root().is_ok() => continue,
                Err(error) => return Err(self.io_error("list", &key, &error)),
            };
            times.insert(name, i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
        }
        Ok(times)
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        let path = self.path(key)?;
        self.remove(key, &path).map_err(|error| self.io_error("delete", key, &error))
    }
}

impl FileStore {
    fn path(&self, key: &str) -> Result<PathBuf, Error> {
        match key.split('/').any(|part| matches!(part, "" | "." | "..") || part.starts_with('~')) {
            true => Err(Error::misconfigured(format!("{key:?} is no key of an object"))),
            false => Ok(self.root.join(key)),
        }
    }

    /// The directories between the root and a file, innermost first.
    fn dirs<'a>(&self, path: &'a Path) -> Vec<&'a Path> {
        path.ancestors().skip(1).take_while(|dir| *dir != self.root.as_path()).collect()
    }

    fn check_root(&self) -> io::Result<()> {
        fs::metadata(&self.root).map(|_| ())
    }

    fn open(&self, key: &str) -> Result<(File, u64), Error> {
        let opened = File::open(self.path(key)?).and_then(|file| Ok((file.metadata()?, file)));
        match opened {
            Ok((metadata, file)) => Ok((file, metadata.len())),
            Err(error) if is_missing(&error) && self.check_root().is_ok() => {
                Err(Error::new(ErrorKind::NotFound, format!("the object {key} is missing")))
            }
            Err(error) => Err(self.io_error("read", key, &error)),
        }
    }

    /// Writes and syncs a new file beside `path`.
    fn write_temporary(
        &self,
        key: &str,
        path: &Path,
        parts: &mut Parts<'_>,
    ) -> Result<TempFile, Error> {
        let failed = |error: io::Error| self.io_error("write", key, &error);
        let random = RandomState::new().hash_one(key);
        let path = path.with_file_name(format!("{TEMPORARY}{random:016x}"));
        let mut file = self.create(&path).map_err(failed)?;
        let temporary = TempFile(path);
        while let Some(bytes) = parts()? {
            file.write_all(&bytes).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        Ok(temporary)
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        let access = self.access();
        let create = || access.file().write(true).create_new(true).open(path);
        for _ in 0..CREATE_TRIES_MAX {
            match create() {
                Err(error) if is_missing(&error) => {}
                created => return created,
            }
            match self.dirs(path).into_iter().rev().try_for_each(|dir| ensure_dir(dir, access)) {
                Err(error) if is_missing(&error) => {}
                created => created?,
            }
        }
        create()
    }

    /// A new store is open only to its group. An existing one keeps the mode that its lock directory shows, because other
    /// users may read it.
    fn access(&self) -> Access {
        if private::is_open(&self.root.join(LOCK_DIR)) { Access::All } else { Access::Group }
    }

    fn remove(&self, key: &str, path: &Path) -> io::Result<()> {
        // Hold the key's lock while deleting, or a concurrent conditional write could recreate the object.
        let lock = self.lock(key)?;
        match fs::remove_file(path) {
            Err(error) if is_missing(&error) => return Ok(()),
            removed => removed?,
        }
        drop(lock);
        match sync_parent(path) {
            // There is nothing to sync if a concurrent deletion has removed the directory.
            Err(error) if is_missing(&error) => {}
            synced => synced?,
        }
        // Remove the parent directories that are now empty, up to the first one that is not.
        let _ = self.dirs(path).into_iter().try_for_each(fs::remove_dir);
        Ok(())
    }

    /// Takes the key's lock, which is released when the returned file is dropped.
    #[expect(clippy::disallowed_methods, reason = "no call waits for a lock with a deadline")]
    fn lock(&self, key: &str) -> io::Result<File> {
        let (dir, access) = (self.root.join(LOCK_DIR), self.access());
        ensure_dir(&dir, access)?;
        let path = dir.join((crc32c(key.as_bytes()) % LOCKS).to_string());
        let file = access.file().write(true).create(true).truncate(false).open(&path)?;
        for _ in 0..LOCK_TRIES_MAX {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Err(io::Error::other(format!("another broker holds the lock {}", path.display())))
    }

    fn io_error(&self, verb: &str, key: &str, error: &io::Error) -> Error {
        let kind = match error.kind() {
            io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::Unsupported => ErrorKind::Misconfigured,
            _ => ErrorKind::Unavailable,
        };
        let root = self.root.display();
        let reason = match self.check_root() {
            Err(error) if is_missing(&error) => "create or mount that directory".to_owned(),
            _ => error.to_string(),
        };
        Error::new(kind, format!("cannot {verb} {key} in {root}: {reason}"))
    }
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

/// Derives an object's version from its length and content hash. The hash need not be stable across releases, because
/// versions are compared only within one process.
fn version_of(bytes: &[u8]) -> Version {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    Version { tag: Some(format!("{}-{:016x}", bytes.len(), hasher.finish())), id: None }
}

fn read(mut file: File, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
    file.seek(SeekFrom::Start(range.start))?;
    file.read_exact(&mut bytes)?;
    Ok(Bytes::from(bytes))
}

fn ensure_dir(dir: &Path, access: Access) -> io::Result<()> {
    match access.dir().create(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| sync_parent(dir)),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Lists at most `count_max` objects and non-empty directories. With `cleans` it also removes old temporary files.
fn list_names(dir: &Path, count_max: usize, cleans: bool) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    let entries = match fs::read_dir(dir) {
        Err(error) if is_missing(&error) => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        if name.starts_with('~') {
            let changed = entry.metadata().and_then(|metadata| metadata.modified());
            let age = changed.ok().and_then(|time| time.elapsed().ok());
            if cleans
                && name.starts_with(TEMPORARY)
                && age.is_some_and(|age| age > TEMPORARY_AGE_MAX)
            {
                let _ = fs::remove_file(entry.path());
            }
        } else if !entry.file_type()?.is_dir() {
            found.push(name);
        } else if !list_names(&entry.path(), 1, cleans)?.is_empty() {
            found.push(name + "/");
        }
        if found.len() == count_max {
            break;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_a_new_store_is_closed_to_other_users() {
        let root = tempfile::tempdir().unwrap();
        let store = FileStore { root: root.path().to_owned(), cleans: true };
        let is_open = |name: &str| private::is_open(&root.path().join(name));
        let open = |name: &str| {
            fs::set_permissions(root.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
        };
        open("");
        store.put_if("a/b", Bytes::new(), None).unwrap();
        assert_eq!(["", "a", "a/b", LOCK_DIR].map(is_open), [true, false, false, false]);

        open(LOCK_DIR);
        store.put_if("c/d", Bytes::new(), None).unwrap();
        fs::write(root.path().join("usual"), "").unwrap();
        assert_eq!(["c", "c/d"].map(is_open), [is_open("usual"); 2], "the umask decides");
    }
}
