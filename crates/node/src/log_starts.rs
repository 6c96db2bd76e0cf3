//! Makes log starts durable, so that deleted records do not come back after a power cut.

use crate::folder::Folder;
use crate::partition::Partition;
use headwater_log::FolderError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Writes the checkpoints of these partitions, once per log directory. Blocks on the disk.
///
/// # Errors
/// The first log directory that could not be written. The others are still written.
pub(crate) fn write(partitions: &[Arc<Partition>]) -> Result<(), FolderError> {
    let folders = partitions.iter().map(|partition| partition.folder());
    let folders: BTreeMap<_, _> = folders.map(|folder| (folder.token(), folder)).collect();
    let outcomes: Vec<_> = folders.values().map(|folder| write_in(folder, partitions)).collect();
    outcomes.into_iter().collect()
}

fn write_in(folder: &Folder, partitions: &[Arc<Partition>]) -> Result<(), FolderError> {
    let turn = folder.log_folder().take_checkpoint_turn();
    let (held, logs): (Vec<_>, Vec<_>) =
        partitions.iter().filter_map(|one| Some((one, one.checkpoint(folder)?))).unzip();
    turn.write(&logs)?;
    for (partition, (_, checkpoint)) in held.into_iter().zip(&logs) {
        partition.start_written(checkpoint.log_start);
    }
    Ok(())
}
