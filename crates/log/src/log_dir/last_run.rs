//! `.headwater-run` identifies the last broker run that used this log directory, so that a stale copy of the directory
//! is detected.
//!
//! The file holds the broker's incarnation id and the broker epoch of its previous registration. The broker writes it
//! before registering. So whenever the broker crashes, its latest registration at the controller matches either that id
//! or that epoch.

use super::{LogDir, LogDirError, SMALL_FILE_BYTES_MAX};
use crate::disk::{DiskTask, read_whole, write_whole_durably};
use headwater_types::Uuid;

const FILE: &str = ".headwater-run";

impl LogDir {
    /// Whether [`LogDir::begin_run`] has ever recorded a broker incarnation in this directory.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn has_run(&self) -> Result<bool, LogDirError> {
        Ok(read_whole(&*self.disk, &self.path.join(FILE), SMALL_FILE_BYTES_MAX)?.is_some())
    }

    /// Records the incarnation id with which the broker is about to register. `known` holds the incarnation id and
    /// broker epoch of the last registration, if that registration lists this log directory. Returns true if the
    /// directory is a stale copy, which the `known` incarnation never used. The directory is then marked as a
    /// replacement (see `is_replacement`).
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn begin_run(
        &self,
        incarnation: Uuid,
        known: Option<(Uuid, i64)>,
    ) -> Result<bool, LogDirError> {
        let path = self.path.join(FILE);
        let recorded =
            read_whole(&*self.disk, &path, SMALL_FILE_BYTES_MAX)?.and_then(|bytes| parse(&bytes));
        let is_old = recorded
            .zip(known)
            .is_some_and(|((run, before), (last, epoch))| run != last && before < epoch);
        if is_old {
            self.set_replacement(true)?;
        }
        let line = format!("{incarnation} {}\n", known.map_or(-1, |(_, epoch)| epoch));
        match write_whole_durably(&*self.disk, &path, line.as_bytes()) {
            // A broker must be able to start on a full disk, so tolerate the failed write. Remove the outdated file,
            // because it would make this directory look like a stale copy.
            Err(error) if error.is_retriable_full() => {
                if recorded.is_some() {
                    self.disk.run(&DiskTask::Unlink(path))?;
                    self.disk.run(&DiskTask::SyncFolder(self.path.clone()))?;
                }
            }
            written => written?,
        }
        Ok(is_old)
    }
}

fn parse(bytes: &[u8]) -> Option<(Uuid, i64)> {
    let (incarnation, epoch) = str::from_utf8(bytes).ok()?.trim().split_once(' ')?;
    Some((incarnation.parse().ok()?, epoch.parse().ok()?))
}
