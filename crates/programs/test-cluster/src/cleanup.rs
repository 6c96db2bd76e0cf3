//! Makes sure that no process or directory outlives the test.
//!
//! A second process creates the directory, and removes it when its input closes. The kernel closes that pipe however
//! the cluster ends, so the cluster needs no signal handlers. That process also kills the user's command if it still
//! runs. If both processes are killed, the next cluster removes the directory.

use crate::child::Target;
use crate::options::NAME;
use headwater_broker::internal::testing::TestResult;
use rustix::process::{Pid, Signal};
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::SocketAddr;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PREFIX: &str = "headwater-test-cluster-";

/// The log is created after the directory is locked. So a directory with a log and without a lock is abandoned.
pub(crate) const LOG_FILE: &str = "cluster.log";

const SOCKET_FILE: &str = "control";

/// The socket goes here if the cluster's directory has too long a path for a socket's address.
const SHORT_PARENT: &str = "/tmp";

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Ends this process when its parent has ended. The end of the input is not enough, because a forked child of the test
/// may keep the pipe open.
pub(crate) fn exit_with_parent() -> io::Result<()> {
    let parent = parent_id();
    let watch = move || {
        while parent_id() == parent {
            std::thread::park_timeout(PARENT_CHECK_INTERVAL);
        }
        std::process::exit(0)
    };
    std::thread::Builder::new().name("parent-watch".to_owned()).spawn(watch).map(drop)
}

/// The cluster's directory. Dropping it waits until the directory is removed.
pub(crate) struct Directory {
    pub path: PathBuf,
    /// The path for the control socket. Only this user can enter its directory.
    pub socket: PathBuf,
    process: Child,
    /// Protects the directory if only the cleanup process is killed.
    lock: Option<File>,
}

impl Directory {
    /// Starts the cleanup process.
    pub fn create() -> TestResult<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args([NAME, "--cleanup"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            // A signal to the test's process group must not reach it.
            .process_group(0)
            .spawn()
            .map_err(|error| format!("cannot start the cleanup process: {error}"))?;
        let output = process.stdout.take();
        let mut directory =
            Self { path: PathBuf::new(), socket: PathBuf::new(), process, lock: None };
        let line = output.and_then(|output| BufReader::new(output).lines().next());
        let line = line.ok_or("the cleanup process has ended")??;
        (directory.path, directory.socket) = serde_json::from_str::<Result<_, String>>(&line)??;
        directory.lock = Some(lock(&directory.path)?);
        Ok(directory)
    }

    /// Names the processes to kill if this one dies. Each call replaces the one before.
    pub fn guard(&self, target: Option<Target>) {
        let line = serde_json::json!(target.map(|it| (it.pid.as_raw_nonzero(), it.is_group)));
        if let Some(mut input) = self.process.stdin.as_ref() {
            // Without the cleanup process, the command only loses this protection.
            let _ = input.write_all(format!("{line}\n").as_bytes());
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // This closes the process's input first.
        if !self.process.wait().is_ok_and(|status| status.success()) && self.lock.is_some() {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// The body of the cleanup process.
pub(crate) fn run() -> TestResult<()> {
    let parent = std::env::temp_dir();
    let created = create_locked(&parent)
        .map_err(|error| format!("cannot create a directory in {}: {error}", parent.display()));
    let socket_in = |(directory, _): &(TempDir, File)| directory.path().join(SOCKET_FILE);
    let is_too_long =
        created.as_ref().is_ok_and(|it| SocketAddr::from_pathname(socket_in(it)).is_err());
    let short = is_too_long.then(|| create_locked(Path::new(SHORT_PARENT)).ok()).flatten();
    let paths = created.as_ref().map(|it| (it.0.path(), socket_in(short.as_ref().unwrap_or(it))));
    writeln!(io::stdout(), "{}", serde_json::to_string(&paths)?)?;
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            // Another cluster may remove it at the same time.
            let _ = remove_if_abandoned(&entry.path());
        }
    }
    let last = io::stdin().lines().map_while(Result::ok).last().unwrap_or_default();
    if let Ok((pid @ 2.., is_group)) = serde_json::from_str(&last)
        && let Some(pid) = Pid::from_raw(pid)
    {
        Target { pid, is_group }.signal(Signal::KILL);
    }
    Ok(())
}

fn create_locked(parent: &Path) -> io::Result<(TempDir, File)> {
    let private = Permissions::from_mode(0o700);
    let directory =
        tempfile::Builder::new().prefix(PREFIX).permissions(private).tempdir_in(parent)?;
    let lock = lock(directory.path())?;
    File::create(directory.path().join(LOG_FILE))?;
    Ok((directory, lock))
}

fn lock(directory: &Path) -> io::Result<File> {
    let file = File::open(directory)?;
    // On a file system without such locks, no other cluster gets the lock either.
    let _ = file.lock_shared();
    Ok(file)
}

fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let metadata = path.symlink_metadata()?;
    let is_ours = metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw();
    if is_ours && path.join(LOG_FILE).exists() && File::open(path)?.try_lock().is_ok() {
        fs::remove_dir_all(path)?;
    }
    Ok(())
}
