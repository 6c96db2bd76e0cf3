//! Decisions about replicas whose log directory has failed, is missing, or was not closed cleanly.
//!
//! A partition's only copy stays assigned to a missing log directory, because that disk may return. The partition has
//! no leader until its broker finds the records again, or an operator accepts their loss with an unclean election.

use super::configs::is_synced;
use super::partitions::check_broker_epoch;
use super::transition::change_partitions;
use super::{DecideContext, Emitter};
use crate::command::{CommandError, CommandReply, LoseDirectories};
use crate::image::{BrokerImage, PartitionImage};
use headwater_types::{BrokerId, DirectoryId};
use std::collections::BTreeSet;

/// Handles a broker's startup. A replica whose log directory is missing starts over with an empty log, unless it is the
/// partition's only copy.
pub(super) fn handle_broker_start(
    out: &mut Emitter,
    broker: &BrokerImage,
    before: Option<&BrokerImage>,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let has = |log_dir: &DirectoryId| broker.log_dirs.contains(log_dir);
    let has_all = before.is_some_and(|before| before.log_dirs.iter().all(has));
    let missing = before.and_then(|before| before.log_dirs.iter().copied().find(|id| !has(id)));
    // A zero id means that the broker has not reported the replica's log directory yet. Treat that replica as gone if
    // any directory is missing.
    let is_gone = |log_dir: DirectoryId| if log_dir.is_zero() { !has_all } else { !has(&log_dir) };
    change_partitions(
        out,
        context,
        |_, partition| partition.directory_of(broker.id).is_some_and(is_gone),
        |transition| {
            let told = transition.old.directory_of(broker.id).filter(|told| !told.is_zero());
            match told.or(missing).filter(|&log_dir| log_dir != DirectoryId::LOST) {
                Some(log_dir) if transition.old.has_only_copy_on(broker.id) => {
                    transition.leave_isr(broker.id);
                    transition.set_directory(broker.id, log_dir);
                }
                _ => {
                    transition.lose_log(broker.id);
                    transition.set_directory(broker.id, broker.default_directory());
                }
            }
        },
    )
}

/// Handles the failure of a log directory on a running broker. Other brokers take over its partitions.
pub(super) fn handle_failed_log_dirs(
    out: &mut Emitter,
    broker: &BrokerImage,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let has_failed =
        |log_dir: DirectoryId| !log_dir.is_zero() && !broker.log_dirs.contains(&log_dir);
    change_partitions(
        out,
        context,
        |_, partition| log_dir_of(partition, broker.id).is_some_and(has_failed),
        |transition| transition.leave_isr(broker.id),
    )
}

pub(super) fn lose_directories(
    out: &mut Emitter,
    command: &LoseDirectories,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let broker = command.broker;
    check_broker_epoch(out.image(), broker, command.broker_epoch)?;
    let may_be_in = |partition: &PartitionImage, log_dirs: &[DirectoryId]| {
        log_dir_of(partition, broker)
            .is_some_and(|told| log_dirs.iter().any(|&log_dir| told.is_zero() || told == log_dir))
    };
    change_partitions(
        out,
        context,
        |_, partition| may_be_in(partition, &command.directories),
        |transition| transition.lose_log(broker),
    )?;
    let image = out.image().clone();
    let unsynced: BTreeSet<_> = command.unsynced.iter().collect();
    change_partitions(
        out,
        context,
        |topic, partition| {
            may_be_in(partition, &command.crashed)
                && (unsynced.contains(&topic.id)
                    || !is_synced(&image, topic, partition, command.syncs_by_default))
        },
        |transition| transition.lose_tail(broker),
    )?;
    Ok(CommandReply::Done)
}

/// The log directory of a broker's replica. `None` if the broker has no replica of the partition, or has the only one.
fn log_dir_of(partition: &PartitionImage, broker: BrokerId) -> Option<DirectoryId> {
    partition.directory_of(broker).filter(|_| partition.replicas.len() > 1)
}
