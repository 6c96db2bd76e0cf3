//! Does the work of an unclean start without a broker, and leaves the folder as a clean stop does.

use crate::folder::{self, Offline, Recovered};
use crate::system::{self, Target};
use crate::{Error, Progress};
use headwater_controller::storage::{METADATA_TOPIC, METADATA_TOPIC_ID, salvage};
use headwater_log::check::{Severity, plan_repair};
use headwater_log::{Disk, FoundPartition, LogIdentity, inspect_log_dir};
use headwater_types::PartitionIndex;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;

/// Cuts torn tails in log folders, and rebuilds indexes, snapshots and epochs.
///
/// # Errors
/// A folder is in use, or cannot be opened or closed. The errors of single logs are in the report.
pub fn run(paths: &[PathBuf], progress: &mut dyn Progress) -> Result<Report, Error> {
    let disk = system::disk()?;
    let mut folders = Vec::new();
    let mut errors = Vec::new();
    for path in paths {
        let Target::Data(data) = system::target(path)? else {
            errors.push(Error::NeedsLogFolder(path.clone()));
            continue;
        };
        let is_foreign = !inspect_log_dir(&*disk, &data)?.has_own_files;
        let mut offline = Offline::open(&disk, &data, progress)?;
        let mut partitions = Vec::new();
        for found in offline.folder().found().to_vec() {
            let name = format!("{}-{}", found.topic, found.partition);
            match recover(&disk, &mut offline, found, is_foreign) {
                Ok(recovered) => {
                    errors.extend(recovered.damage.clone().map(Error::Damaged));
                    partitions.push(Partition::of(name, &recovered));
                }
                Err(error) => errors.push(error),
            }
        }
        match recover_metadata(&disk, &data) {
            Ok(Some(recovered)) => {
                partitions.push(Partition::of(format!("{METADATA_TOPIC}-0"), &recovered));
            }
            Ok(None) => {}
            Err(error) => errors.push(error),
        }
        let was_clean = offline.was_clean();
        offline.close()?;
        let path = data.display().to_string();
        folders.push(Folder { path, was_clean, partitions });
    }
    Ok(Report { folders, errors })
}

/// The result of a recovery.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The log folders.
    pub folders: Vec<Folder>,
    /// The steps that failed. The other steps were carried out.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// A recovered log folder.
#[derive(Debug, Serialize)]
pub struct Folder {
    /// Its path.
    pub path: String,
    /// Whether its broker had stopped cleanly.
    pub was_clean: bool,
    /// Its logs.
    pub partitions: Vec<Partition>,
}

/// A recovered log.
#[derive(Debug, Serialize)]
pub struct Partition {
    /// Its name, as in `orders-3`.
    pub partition: String,
    /// The first offset.
    pub start_offset: i64,
    /// The offset behind the last record.
    pub end_offset: i64,
    /// The bytes that were read.
    pub checked_bytes: u64,
    /// The bytes of a torn tail that were removed.
    pub cut_bytes: u64,
}

fn recover(
    disk: &Arc<dyn Disk>,
    offline: &mut Offline,
    found: FoundPartition,
    is_foreign: bool,
) -> Result<Recovered, Error> {
    let FoundPartition { topic, topic_id, partition, folder } = found;
    let topic_id = topic_id.ok_or_else(|| Error::NoTopicId(folder.clone()))?;
    let identity = LogIdentity { topic, topic_id, partition };
    // Behind the recovery point a gap between segments is a lost write, and a recovery cuts there. Only the compaction of
    // Apache Kafka leaves such a gap in a sound log.
    if is_foreign && !offline.was_clean() && has_several_segments(&**disk, &folder) {
        let around = offline.surroundings(&identity.topic, identity.partition)?;
        let plan = plan_repair(&**disk, &folder, &around, &mut |_| {})?;
        if plan.report().severity() < Some(Severity::Damage) && plan.report().gaps > 0 {
            let whole = plan.execute(&**disk, &mut |_| {})?;
            offline.note_whole(&identity, &whole)?;
        }
    }
    offline.recover(identity)
}

fn has_several_segments(disk: &dyn Disk, folder: &std::path::Path) -> bool {
    let entries = disk.list(folder).unwrap_or_default();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).count() > 1
}

/// The controller's own log; `None` where there is none, or it is Apache Kafka's.
fn recover_metadata(
    disk: &Arc<dyn Disk>,
    data: &std::path::Path,
) -> Result<Option<Recovered>, Error> {
    let folder = data.join(format!("{METADATA_TOPIC}-0"));
    let entries = disk.list(&folder).unwrap_or_default();
    let is_ours = !entries.iter().any(|entry| entry.name == "quorum-state");
    if !is_ours || !entries.iter().any(|entry| entry.name.ends_with(".log")) {
        return Ok(None);
    }
    if let Some(lost) = salvage(&**disk, data)? {
        return Err(lost.into());
    }
    let identity = LogIdentity {
        topic: METADATA_TOPIC.to_owned(),
        topic_id: METADATA_TOPIC_ID,
        partition: PartitionIndex(0),
    };
    folder::recover_alone(disk, &folder, identity).map(Some)
}

impl Partition {
    fn of(partition: String, recovered: &Recovered) -> Self {
        Self {
            partition,
            start_offset: recovered.start.0,
            end_offset: recovered.end.0,
            checked_bytes: recovered.walked_bytes,
            cut_bytes: recovered.cut_bytes,
        }
    }
}
