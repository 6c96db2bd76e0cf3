//! Checkpoints log start offsets, so that deleted records do not reappear after a power cut.

use crate::partition::Partition;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::LogDirError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Writes the checkpoints of these partitions, once per log directory. Blocks on the disk.
///
/// # Errors
/// The error of the first log directory that could not be written. The others are still written.
pub(crate) fn write(partitions: &[Arc<Partition>]) -> Result<(), LogDirError> {
    let log_dirs = partitions.iter().map(|partition| partition.log_dir());
    let log_dirs: BTreeMap<_, _> = log_dirs.map(|log_dir| (log_dir.token(), log_dir)).collect();
    let outcomes: Vec<_> = log_dirs.values().map(|log_dir| write_in(log_dir, partitions)).collect();
    outcomes.into_iter().collect()
}

fn write_in(log_dir: &BrokerLogDir, partitions: &[Arc<Partition>]) -> Result<(), LogDirError> {
    let checkpoint_guard = log_dir.storage().lock_checkpoints();
    let (held, logs): (Vec<_>, Vec<_>) =
        partitions.iter().filter_map(|one| Some((one, one.checkpoint(log_dir)?))).unzip();
    checkpoint_guard.write(&logs)?;
    for (partition, (_, checkpoint)) in held.into_iter().zip(&logs) {
        partition.mark_start_durable(checkpoint.log_start);
    }
    Ok(())
}
