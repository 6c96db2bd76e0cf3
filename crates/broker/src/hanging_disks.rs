//! Detects a hung disk, and reports it to the controller and the operator. The active controller decides how to react.
//!
//! One thread probes the directories, and may hang with them. Another thread only monitors, and never touches a disk.

use crate::shared::Shared;
use crate::timer_thread::StopSignal;
use headwater_controller::{ControllerHandle, DiskWatch};
use headwater_log::{Disk, DiskError, DiskFile, DiskTask, OpenMode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The file that the periodic test write uses to detect a hung disk. It is unlinked at once, so no backup or tool sees
/// it.
const PROBE_FILE: &str = ".headwater-probe";

/// The state of hung-disk detection, shared by the probing thread and the monitoring thread.
#[derive(Default)]
pub(crate) struct HangingDisks {
    /// The sequence number and directory of the in-flight probe, a test write and sync that shows whether the disk
    /// responds.
    probe: Mutex<Option<(u64, PathBuf)>>,
    /// The file or directory that hung. Cleared when the disks work again.
    hung_path: Mutex<Option<PathBuf>>,
}

impl HangingDisks {
    /// The reason why the node is not ready, if a hung disk is the cause.
    pub fn not_ready_reason(&self) -> Option<String> {
        let hung_path = self.hung_path.lock();
        Some(format!("a disk hangs, or did so a moment ago: {}", hung_path.as_ref()?.display()))
    }
}

/// Monitors the in-flight disk operations for as long as the node runs.
pub(crate) fn watch(shared: &Shared, disk: &dyn Disk, stop: &StopSignal) {
    let Some(controller) = shared.controller.get() else { return };
    let limit_ms = shared.node.view().settings.disk_hang_timeout_ms;
    let mut watch = DiskWatch::new(Duration::from_millis(limit_ms));
    let HangingDisks { probe, hung_path } = &shared.disks;
    let number = |open: &Option<(u64, PathBuf)>| open.as_ref().map(|(number, _)| *number);
    let mut last_sync = None;
    while stop.sleep(DiskWatch::CHECK_EVERY) {
        let (probe, sync) = (probe.lock().clone(), disk.oldest_sync());
        let sync = sync.filter(|(_, path)| !is_offline(shared, path));
        let health = watch.check(number(&probe), number(&sync));
        // Report a sync's path as hung only if that sync was already in flight at the previous check. A newer sync may
        // be on a healthy disk.
        let is_old = std::mem::replace(&mut last_sync, number(&sync)) == number(&sync);
        let sync = sync.filter(|(_, path)| is_old && !path.ends_with(PROBE_FILE));
        // Notify the controller before logging, because the log output may be on the same disk.
        controller.set_disk_health(health);
        if health.works() && hung_path.lock().take().is_some() {
            tracing::info!("the disks work again");
        } else if health.hangs()
            && hung_path.lock().is_none()
            && let Some((_, path)) = sync.or(probe)
        {
            *hung_path.lock() = Some(path.clone());
            tracing::error!(
                path = %path.display(),
                limit_ms,
                "a disk hangs: check the device. If other nodes have working disks, they lead instead of this one \
                 until its disk answers again"
            );
        }
    }
}

/// Writes to each directory periodically, so that an idle disk also shows whether it works. Blocks its thread.
pub(crate) fn probe(shared: &Shared, disk: &dyn Disk, stop: &StopSignal) {
    let server = shared.node.server();
    let dirs = server.log_dirs.iter().chain([&server.metadata_log_dir]);
    let mut files: BTreeMap<_, _> = dirs.map(|dir| (dir, None)).collect();
    let has_others = |own: &ControllerHandle| own.quorum().members().count() > 1;
    let mut number = 0;
    while stop.sleep(DiskWatch::PROBE_EVERY) {
        // Skip the probe on a single node, so that its disks can sleep. No other node could take over if a disk hung.
        if !shared.controller.get().is_some_and(has_others) {
            continue;
        }
        for (dir, file) in files.iter_mut().filter(|(path, _)| !is_offline(shared, path)) {
            number += 1;
            *shared.disks.probe.lock() = Some((number, PathBuf::clone(dir)));
            // Ignore errors, because even a failed write shows that the disk does not hang. The partition logs detect a
            // full or broken disk themselves.
            *file = write_and_sync(disk, dir, file.take(), number).ok();
            *shared.disks.probe.lock() = None;
        }
    }
}

/// Whether a path is in an offline log directory. The node can work without that disk.
fn is_offline(shared: &Shared, path: &Path) -> bool {
    let mut failed = shared.node.log_dirs().iter().filter(|dir| dir.has_failed());
    !path.starts_with(&shared.node.server().metadata_log_dir)
        && failed.any(|dir| path.starts_with(dir.path()))
}

fn write_and_sync(
    disk: &dyn Disk,
    dir: &Path,
    file: Option<Arc<dyn DiskFile>>,
    number: u64,
) -> Result<Arc<dyn DiskFile>, DiskError> {
    let file = match file {
        Some(file) => file,
        None => {
            let path = dir.join(PROBE_FILE);
            let file = disk.open(&path, OpenMode::Create)?;
            disk.run(&DiskTask::Unlink(path))?;
            file
        }
    };
    file.write_at(&[&number.to_be_bytes()], 0)?;
    file.sync()?;
    Ok(file)
}
