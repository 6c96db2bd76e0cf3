//! Opens files only inside allowed folders.
//!
//! A path is checked after its symbolic links are resolved. The file is then opened one name at a
//! time without following links, so a link that appears after the check leads nowhere.

use crate::Error;
use headwater_settings::full_name;
use rustix::fs::{
    AtFlags, CWD, Dir, Mode, OFlags, fsync, linkat, mkdirat, openat, renameat, unlinkat,
};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The longest path. It is Linux's bound.
const PATH_BYTES_MAX: usize = 4096;

/// The folders or single files that a config may name.
#[derive(Clone, Debug)]
pub struct Folders {
    allowed: Arc<[PathBuf]>,
    /// The setting that lists them, for messages.
    setting: Arc<str>,
}

impl Folders {
    /// `setting` names the list in messages.
    pub fn new(allowed: Vec<PathBuf>, setting: &str) -> Self {
        Self { allowed: allowed.into(), setting: setting.into() }
    }

    /// The folders that the worker allows to connectors.
    pub fn for_connectors(allowed: Vec<PathBuf>) -> Self {
        let setting = full_name("connect", "file.connectors.allowed.paths");
        Self::new(allowed, &format!("the worker's {setting}"))
    }

    /// The allowed folder that holds `path`, and the path without links. The file need not exist.
    pub fn locate(&self, path: &Path) -> Result<(PathBuf, PathBuf), Error> {
        let found = real(path).and_then(|real_path| {
            let mut folders = self.allowed.iter().filter_map(|folder| real(folder));
            Some((folders.find(|folder| real_path.starts_with(folder))?, real_path))
        });
        found.ok_or_else(|| {
            let (path, setting) = (path.display(), &self.setting);
            Error::fatal(format_args!("the file {path} is outside the directories in {setting}"))
        })
    }

    /// Gives `None` if the file does not exist.
    pub fn open_to_read(&self, path: &Path) -> Result<Option<File>, Error> {
        match open(&self.locate(path)?, OFlags::RDONLY) {
            Ok((_, file)) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(cannot_open(path, &error)),
        }
    }

    /// Creates the file if it is missing, and makes its name durable.
    pub fn open_to_append(&self, path: &Path) -> Result<File, Error> {
        let opened = open(&self.locate(path)?, OFlags::RDWR | OFlags::APPEND | OFlags::CREATE);
        let synced = opened.and_then(|(folder, file)| folder.sync_all().map(|()| file));
        synced.map_err(|error| cannot_open(path, &error))
    }

    /// Writes a new file durably, and creates the folders above it.
    pub fn create(&self, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let (place, flags) = (self.locate(path)?, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL);
        let opened = open_parent(&place, true).and_then(|_| open(&place, flags));
        let (folder, mut file) = opened.map_err(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => cannot_write(path, &error),
            _ => cannot_open(path, &error),
        })?;
        let written = file.write_all(bytes).and_then(|()| file.sync_all());
        written.and_then(|()| folder.sync_all()).map_err(|error| {
            // A partial file would keep a full disk full.
            let _ = self.remove(path);
            cannot_write(path, &error)
        })
    }

    /// Gives a file a second name in its directory, atomically and durably. Returns false if that name is taken.
    pub fn link(&self, from: &Path, to: &Path) -> Result<bool, Error> {
        let link = |(folder, name): (File, &OsStr)| {
            let new_name = to.file_name().ok_or_else(no_file)?;
            match linkat(&folder, name, &folder, new_name, AtFlags::empty()) {
                Ok(()) => folder.sync_all().map(|()| true),
                Err(Errno::EXIST) => Ok(false),
                Err(error) => Err(error.into()),
            }
        };
        open_parent(&self.locate(from)?, false).and_then(link).map_err(|it| cannot_write(to, &it))
    }

    /// Renames a file within its directory, atomically and durably. It replaces any file of that name.
    pub fn rename(&self, from: &Path, to: &Path) -> Result<(), Error> {
        let rename = |(folder, name): (File, &OsStr)| {
            renameat(&folder, name, &folder, to.file_name().ok_or_else(no_file)?)?;
            folder.sync_all()
        };
        open_parent(&self.locate(from)?, false).and_then(rename).map_err(|it| cannot_write(to, &it))
    }

    /// The names in a directory that are valid UTF-8. A missing directory is empty.
    pub fn names(
        &self,
        directory: &Path,
    ) -> Result<impl Iterator<Item = Result<String, Error>> + Send + use<>, Error> {
        let (allowed, path) = self.locate(directory)?;
        let opened = open_parent(&(allowed, path.join("any")), false).map(|it| it.0);
        let entries = match opened.and_then(|it| Ok(Dir::new(it)?)) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|error| cannot_open(directory, &error))?),
        };
        Ok(entries.into_iter().flatten().filter_map(move |entry| match entry {
            Ok(entry) => {
                let name = entry.file_name().to_str().ok().filter(|it| ![".", ".."].contains(it));
                name.map(|it| Ok(it.to_owned()))
            }
            Err(error) => Some(Err(cannot_open(&path, &error.into()))),
        }))
    }

    /// Removes a file, if it exists.
    pub fn remove(&self, path: &Path) -> Result<(), Error> {
        let place = self.locate(path)?;
        let remove = |(folder, name)| Ok(unlinkat(&folder, name, AtFlags::empty())?);
        match open_parent(&place, false).and_then(remove) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::fatal(format_args!(
                "the file {} cannot be removed: {error}",
                path.display()
            ))),
            _ => Ok(()),
        }
    }
}

fn cannot_open(path: &Path, error: &io::Error) -> Error {
    Error::fatal(format_args!("the file {} cannot be opened: {error}", path.display()))
}

fn cannot_write(path: &Path, error: &io::Error) -> Error {
    Error::transient(format_args!("the file {} cannot be written: {error}", path.display()))
}

/// Resolves the part of a path that exists. The rest must not climb.
fn real(path: &Path) -> Option<PathBuf> {
    let path =
        std::path::absolute(path).ok().filter(|it| it.as_os_str().len() <= PATH_BYTES_MAX)?;
    let (known, mut real) = path.ancestors().find_map(|it| Some((it, it.canonicalize().ok()?)))?;
    for part in path.strip_prefix(known).ok()?.components() {
        let Component::Normal(name) = part else { return None };
        real.push(name);
    }
    Some(real)
}

const SAFELY: OFlags = OFlags::NOFOLLOW.union(OFlags::CLOEXEC);

fn no_file() -> io::Error {
    io::Error::other("it is not a regular file")
}

/// Gives the file's folder and its name. It creates folders only inside the allowed one.
fn open_parent((allowed, path): &(PathBuf, PathBuf), creates: bool) -> io::Result<(File, &OsStr)> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or_else(no_file)?;
    let top = if parent.starts_with(allowed) && (creates || allowed.parent().is_some()) {
        allowed
    } else {
        parent
    };
    let mut folder = openat(CWD, top, OFlags::DIRECTORY | SAFELY, Mode::empty())?;
    for part in parent.strip_prefix(top).map_err(io::Error::other)? {
        match creates.then(|| mkdirat(&folder, part, Mode::from_raw_mode(0o777))) {
            Some(Ok(())) => fsync(&folder)?,
            None | Some(Err(Errno::EXIST)) => {}
            Some(Err(error)) => return Err(error.into()),
        }
        folder = openat(&folder, part, OFlags::DIRECTORY | SAFELY, Mode::empty())?;
    }
    Ok((folder.into(), name))
}

/// Gives the file's folder, and the file.
fn open(place: &(PathBuf, PathBuf), flags: OFlags) -> io::Result<(File, File)> {
    let (folder, name) = open_parent(place, false)?;
    // Without NONBLOCK the call would wait for the other end of a named pipe.
    let flags = flags | SAFELY | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(openat(&folder, name, flags, Mode::from_raw_mode(0o666))?);
    if file.metadata()?.is_file() { Ok((folder, file)) } else { Err(no_file()) }
}
