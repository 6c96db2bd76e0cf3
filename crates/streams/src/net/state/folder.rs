//! The state folder of one application: its lock, the process id, and the files of each task.

use crate::net::StreamsError;
use headwater_client::{Uuid, environment};
use headwater_types::private::{self, Access};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Copies of one application on one machine without a `state.dir`.
const DEFAULT_FOLDERS_MAX: usize = 256;

const ENDING: &str = ".state";
const RUN_ENDING: &str = ".runs";

#[derive(Debug)]
pub(crate) struct Folder {
    /// `None` in a simulation, which has no files.
    locked: Option<(PathBuf, File)>,
    /// It outlives a restart, so that the next process takes over the transactions and tasks without a timeout.
    pub process_id: String,
    claimed: Mutex<BTreeSet<String>>,
}

/// The right of one thread to the file of a task.
#[derive(Debug)]
pub(crate) struct Claim {
    folder: Arc<Folder>,
    name: String,
}

impl Folder {
    /// Locks `state.dir/application`. Without a `state.dir` each copy takes the first free one of the user's temporary folders.
    pub fn open(state_dir: Option<&Path>, application: &str) -> Result<Self, StreamsError> {
        if environment::simulated().is_some() {
            return Ok(Self {
                locked: None,
                process_id: new_id().to_string(),
                claimed: Mutex::default(),
            });
        }
        if let Some(state_dir) = state_dir {
            return Self::lock(state_dir.join(application));
        }
        let user = rustix::process::geteuid().as_raw();
        let path = std::env::temp_dir().join(format!("headwater-streams-{user}"));
        let found = create(&path).and_then(|()| path.symlink_metadata());
        if found.map_err(|cause| StreamsError::disk(&path, cause))?.uid() != user {
            return Err(StreamsError::disk(&path, "another user owns it; set state.dir"));
        }
        let mut attempts = (1..=DEFAULT_FOLDERS_MAX)
            .map(|copy| Self::lock(path.join(application).join(copy.to_string())));
        let free = attempts.find(|it| !matches!(it, Err(StreamsError::FolderInUse { .. })));
        free.unwrap_or(Err(StreamsError::FolderInUse { path }))
    }

    fn lock(path: PathBuf) -> Result<Self, StreamsError> {
        let failed = |cause| StreamsError::disk(&path, cause);
        // The lock is on the folder itself, because somebody could delete a lock file.
        let lock = create(&path).and_then(|()| File::open(&path)).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(StreamsError::FolderInUse { path }),
            Err(TryLockError::Error(cause)) => return Err(failed(cause)),
        }
        let process_id = process_id(&path).map_err(failed)?.to_string();
        if let Err(error) = private::close(&path) {
            tracing::warn!(%error, "other users can read the state directory");
        }
        Ok(Self { locked: Some((path, lock)), process_id, claimed: Mutex::default() })
    }

    /// `None` while another thread has the task's file open.
    pub fn claim(self: &Arc<Self>, name: String) -> Option<Claim> {
        let is_free = self.claimed.lock().insert(name.clone());
        is_free.then(|| Claim { folder: Arc::clone(self), name })
    }

    /// Deletes the files of tasks that this process has not had for so long.
    pub fn clean(self: &Arc<Self>, age: Duration) -> io::Result<()> {
        let Some((path, _)) = &self.locked else { return Ok(()) };
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Some(name) = entry
                .file_name()
                .to_str()
                .and_then(|name| name.strip_suffix(ENDING))
                .map(str::to_owned)
            else {
                continue;
            };
            if entry.metadata()?.modified()?.elapsed().is_ok_and(|since| since >= age)
                && let Some(claim) = self.claim(name)
            {
                claim.delete_files()?;
            }
        }
        Ok(())
    }
}

impl Claim {
    pub fn path(&self) -> Option<PathBuf> {
        self.path_with(ENDING)
    }

    pub fn run_path(&self) -> Option<PathBuf> {
        self.path_with(RUN_ENDING)
    }

    /// The state file goes last, because the cleanup finds a task by it.
    pub fn delete_files(&self) -> io::Result<()> {
        let paths = [self.run_path(), self.path()].into_iter().flatten();
        paths.filter(|path| path.exists()).try_for_each(fs::remove_file)
    }

    fn path_with(&self, ending: &str) -> Option<PathBuf> {
        self.folder.locked.as_ref().map(|(path, _)| path.join(format!("{}{ending}", self.name)))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // The delay of the cleanup counts from now. A task may have no file.
        drop(self.path().map(|path| File::open(path)?.set_modified(SystemTime::now())));
        self.folder.claimed.lock().remove(&self.name);
    }
}

fn create(path: &Path) -> io::Result<()> {
    Access::Owner.dir().recursive(true).create(path)
}

/// A copy of a folder gets a new id, because two processes with one id would fence each other.
fn process_id(folder: &Path) -> io::Result<Uuid> {
    let (path, found) = (folder.join("process-id"), folder.metadata()?);
    let created =
        found.created().ok().and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
    let head = format!(
        "version=1\nfolder={}-{}\nid=",
        found.ino(),
        created.unwrap_or_default().as_nanos()
    );
    if let Some(id) = fs::read_to_string(&path)
        .ok()
        .and_then(|text| text.strip_prefix(&head)?.trim().parse().ok())
    {
        return Ok(id);
    }
    let id = new_id();
    fs::write(path, format!("{head}{id}\n"))?;
    Ok(id)
}

fn new_id() -> Uuid {
    Uuid::from_random(
        (u128::from(environment::seed()) << 64 | u128::from(environment::seed())).to_be_bytes(),
    )
}
