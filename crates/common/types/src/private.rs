//! Keeps data and state on disk from the machine's other users.
//!
//! A directory's mode guards all that is below it. So a new directory is open only to its owner, and its entries also to
//! the group. An operator can then admit a backup user with one `chmod`. On systems without Unix's modes, a file has the
//! permissions of its directory.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::path::Path;

/// The users who may use a new file or directory. The umask can narrow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Only the owner.
    Owner,
    /// The owner and the group.
    Group,
    /// All users.
    All,
}

impl Access {
    /// The options for a file that gets this access if it is new.
    pub fn file(self) -> OpenOptions {
        platform::file(self)
    }

    /// A builder of directories with this access.
    pub fn dir(self) -> DirBuilder {
        platform::dir(self)
    }

    /// Creates a directory with this access, unless it exists. Missing parents get the usual mode, because they may be
    /// shared.
    ///
    /// # Errors
    /// A directory cannot be created.
    pub fn create_dir(self, path: &Path) -> io::Result<()> {
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        self.dir().recursive(true).create(path)
    }
}

/// Whether the mode of an existing file or directory gives all users some access.
pub fn is_open(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| platform::is_open(&found))
}

/// Takes all access to a file or directory from other users. The group keeps its access.
///
/// Call it only for a directory whose whole content is ours. If that directory has another owner, as a Kubernetes volume
/// has, or is shared, as `/tmp` and the working directory are, it keeps its mode and its entries are closed.
///
/// # Errors
/// Something stays open, for example on a file system without modes. All else is closed then.
pub fn close(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    if !found.is_dir() {
        return platform::close(path, &found);
    }
    if !platform::is_open(&found) {
        return Ok(());
    }
    let is_shared = platform::is_sticky(&found) || holds_working_dir(path);
    if !is_shared && platform::close(path, &found).is_ok() {
        return Ok(());
    }
    let mut outcome = Ok(());
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // A link may lead to something that is not ours. A running program may have removed the entry.
        if let Ok(found) = entry.metadata()
            && !found.is_symlink()
        {
            outcome = outcome.and(platform::close(&entry.path(), &found));
        }
    }
    outcome
}

fn holds_working_dir(path: &Path) -> bool {
    match (std::env::current_dir(), path.canonicalize()) {
        (Ok(working), Ok(path)) => working.starts_with(path),
        _ => false,
    }
}

#[cfg(unix)]
mod platform {
    use super::Access;
    use std::fs::{self, DirBuilder, Metadata, OpenOptions, Permissions};
    use std::io;
    use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
    use std::path::Path;

    const OTHERS: u32 = 0o007;
    const STICKY: u32 = 0o1000;

    fn dir_mode(access: Access) -> u32 {
        match access {
            Access::Owner => 0o700,
            Access::Group => 0o770,
            Access::All => 0o777,
        }
    }

    pub(super) fn file(access: Access) -> OpenOptions {
        let mut options = OpenOptions::new();
        options.mode(dir_mode(access) & 0o666);
        options
    }

    pub(super) fn dir(access: Access) -> DirBuilder {
        let mut builder = DirBuilder::new();
        builder.mode(dir_mode(access));
        builder
    }

    pub(super) fn is_open(found: &Metadata) -> bool {
        found.mode() & OTHERS != 0
    }

    pub(super) fn is_sticky(found: &Metadata) -> bool {
        found.mode() & STICKY != 0
    }

    pub(super) fn close(path: &Path, found: &Metadata) -> io::Result<()> {
        if !is_open(found) {
            return Ok(());
        }
        let failed = |reason: &dyn std::fmt::Display| {
            io::Error::other(format!("cannot change the mode of {}: {reason}", path.display()))
        };
        let mode = Permissions::from_mode(found.mode() & 0o7777 & !OTHERS);
        fs::set_permissions(path, mode).map_err(|error| failed(&error))?;
        if super::is_open(path) { Err(failed(&"the file system ignores it")) } else { Ok(()) }
    }
}

#[cfg(not(unix))]
mod platform {
    use super::Access;
    use std::fs::{DirBuilder, Metadata, OpenOptions};
    use std::io;
    use std::path::Path;

    pub(super) fn file(_: Access) -> OpenOptions {
        OpenOptions::new()
    }

    pub(super) fn dir(_: Access) -> DirBuilder {
        DirBuilder::new()
    }

    pub(super) fn is_open(_: &Metadata) -> bool {
        false
    }

    pub(super) fn is_sticky(_: &Metadata) -> bool {
        false
    }

    pub(super) fn close(_: &Path, _: &Metadata) -> io::Result<()> {
        Ok(())
    }
}
