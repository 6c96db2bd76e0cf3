//! The folder with the state of all queries. The changelogs can rebuild everything in it.

use crate::config::{PREFIX, SqlConfig};
use crate::limits::DEFAULT_FOLDERS_MAX;
use headwater_settings::full_name;
use headwater_types::private;
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tokio::sync::watch;

pub(super) struct Folder {
    pub path: PathBuf,
    _lock: File,
    /// It closes after the lock has ended.
    pub held: watch::Sender<()>,
}

impl Folder {
    /// Takes `state.dir`, or the program's default, or the first free one of the user's temporary directories.
    pub fn open(config: &SqlConfig) -> Result<Self, String> {
        let (name, user) = (config.own_name(""), rustix::process::geteuid().as_raw());
        let usual = || std::env::temp_dir().join(format!("headwater-sql-{user}"));
        // An installation of 0.1.1 keeps its state where it is, because the other disk may lack the room.
        let default = config
            .default_state_dir
            .as_ref()
            .filter(|default| default.exists() || !has_state(&usual().join(&name)));
        let fixed =
            config.state_dir.as_ref().or_else(|| default.filter(|it| is_writable(&it.join(&name))));
        let root = fixed.cloned().unwrap_or_else(usual);
        tracing::info!(directory = %root.display(), "the SQL server opens its state");
        let first_free = || {
            create(&root)?;
            if fixed.is_some() {
                return Self::lock(root.join(&name));
            }
            if root.symlink_metadata()?.uid() != user {
                return Err(io::Error::other("another user owns it"));
            }
            let paths = (1..=DEFAULT_FOLDERS_MAX).map(|it| root.join(&name).join(it.to_string()));
            paths.map(Self::lock).find_map(Result::transpose).transpose()
        };
        let folder =
            first_free().and_then(|it| it.ok_or(io::Error::other("another server uses it")));
        folder.map_err(|error| {
            let setting = full_name("sql", "ksql.streams.state.dir");
            format!("cannot use {}: {error}; set {setting}", root.display())
        })
    }

    fn lock(path: PathBuf) -> io::Result<Option<Self>> {
        let lock = create(&path).and_then(|()| File::open(&path))?;
        if let Err(error) = private::close(&path) {
            tracing::warn!(%error, "other users can read the state of the queries");
        }
        match lock.try_lock() {
            Ok(()) => Ok(Some(Self { path, _lock: lock, held: watch::Sender::new(()) })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub fn keep_only<'a>(&self, applications: impl Iterator<Item = &'a str>) {
        let kept: BTreeSet<_> = applications.collect();
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names.filter(|name| !kept.contains(&**name)).for_each(|name| self.remove(&name));
    }

    pub fn remove(&self, application: &str) {
        // The name may come from a record that another program has written.
        if !application.starts_with(PREFIX) || application.contains('/') {
            return;
        }
        match fs::remove_dir_all(self.path.join(application)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(application, %error, "the server cannot delete the state of a query");
            }
            _ => {}
        }
    }
}

/// Checks `state.dir` without a start. It changes nothing.
///
/// # Errors
/// A server could not create the directory.
pub fn check_state_dir(config: &SqlConfig) -> Result<(), String> {
    let Some(root) = &config.state_dir else { return Ok(()) };
    let path = root.join(config.own_name(""));
    let Some(existing) = path.ancestors().find(|it| it.exists()) else { return Ok(()) };
    if existing.is_dir() && (existing == path || access(existing, Access::WRITE_OK).is_ok()) {
        return Ok(());
    }
    let (root, existing) = (root.display(), existing.display());
    Err(format!(
        "cannot use {root}: {existing} is no writable directory; set {}",
        full_name("sql", "ksql.streams.state.dir")
    ))
}

/// Whether one of a service's temporary directories holds a query's state.
fn has_state(service: &Path) -> bool {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    entries(service).any(|copy| entries(&copy.path()).next().is_some())
}

/// Creates the directory. If its disk is full or has failed, the broker in the same program must still start.
fn is_writable(path: &Path) -> bool {
    let outcome =
        create(path).and_then(|()| access(path, Access::WRITE_OK).map_err(io::Error::from));
    if let Err(error) = &outcome {
        tracing::warn!(directory = %path.display(), %error, "cannot write the state directory; using a temporary one");
    }
    outcome.is_ok()
}

fn create(path: &Path) -> io::Result<()> {
    private::Access::Owner.dir().recursive(true).create(path)
}
