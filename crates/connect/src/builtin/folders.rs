//! Opens files only inside allowed folders.
//!
//! A path is checked after its symbolic links are resolved. The file is then opened one name at a
//! time without following links, so a link that appears after the check leads nowhere.

use headwater_connector::Error;
use rustix::fs::{CWD, Mode, OFlags, openat};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The longest path. It is Linux's bound.
const PATH_BYTES_MAX: usize = 4096;

/// The folders or single files that a config may name.
#[derive(Clone, Debug)]
pub(crate) struct Folders {
    allowed: Arc<[PathBuf]>,
    /// The setting that lists them, for messages.
    setting: &'static str,
}

impl Folders {
    pub(crate) fn new(allowed: Vec<PathBuf>, setting: &'static str) -> Self {
        Self { allowed: allowed.into(), setting }
    }

    /// The allowed folder that holds `path`, and the path without links. The file need not exist.
    pub(super) fn locate(&self, path: &Path) -> Result<(PathBuf, PathBuf), Error> {
        let found = real(path).and_then(|real_path| {
            let mut folders = self.allowed.iter().filter_map(|folder| real(folder));
            Some((folders.find(|folder| real_path.starts_with(folder))?, real_path))
        });
        found.ok_or_else(|| {
            let (path, setting) = (path.display(), self.setting);
            Error::fatal(format_args!("the file {path} is outside the directories in {setting}"))
        })
    }

    /// Gives `None` if the file does not exist.
    pub(crate) fn open_to_read(&self, path: &Path) -> Result<Option<File>, Error> {
        match open(&self.locate(path)?, OFlags::RDONLY) {
            Ok((_, file)) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(cannot_open(path, &error)),
        }
    }

    /// Creates the file if it is missing, and makes its name durable.
    pub(super) fn open_to_append(&self, path: &Path) -> Result<File, Error> {
        let opened = open(&self.locate(path)?, OFlags::RDWR | OFlags::APPEND | OFlags::CREATE);
        let synced = opened.and_then(|(folder, file)| folder.sync_all().map(|()| file));
        synced.map_err(|error| cannot_open(path, &error))
    }
}

fn cannot_open(path: &Path, error: &io::Error) -> Error {
    Error::fatal(format_args!("the file {} cannot be opened: {error}", path.display()))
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

/// Gives the file's folder, and the file.
fn open((allowed, path): &(PathBuf, PathBuf), flags: OFlags) -> io::Result<(File, File)> {
    let no_file = || io::Error::other("it is not a regular file");
    let (parent, name) = path.parent().zip(path.file_name()).ok_or_else(no_file)?;
    let top =
        if parent.starts_with(allowed) && allowed.parent().is_some() { allowed } else { parent };
    let (safely, folder_flags) = (OFlags::NOFOLLOW | OFlags::CLOEXEC, OFlags::DIRECTORY);
    let mut folder = openat(CWD, top, folder_flags | safely, Mode::empty())?;
    for part in parent.strip_prefix(top).map_err(io::Error::other)? {
        folder = openat(&folder, part, folder_flags | safely, Mode::empty())?;
    }
    // Without NONBLOCK the call would wait for the other end of a named pipe.
    let flags = flags | safely | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(openat(&folder, name, flags, Mode::from_raw_mode(0o666))?);
    if file.metadata()?.is_file() { Ok((folder.into(), file)) } else { Err(no_file()) }
}
