//! Doing what was planned, in the order that a crash may interrupt anywhere.

use super::place::Place;
use super::topics::{How, PartitionPlan, TopicPlan};
use crate::folder::{self, Offline, OpenTransactions};
use crate::{Error, Progress, system};
use headwater_log::check::{copy_partition, plan_repair, remove_topic_id};
use headwater_log::{DiskTask, LogIdentity, PartitionCheckpoint};
use headwater_types::Offset;
use std::path::Path;

/// Brings all partitions to their places, durably.
pub fn place_all(
    place: &Place,
    offline: &mut Offline,
    topics: &[TopicPlan],
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    // Each byte is copied, checked, and checked again.
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    progress.begin(partitions.map(|partition| partition.bytes * 3).sum());
    for topic in topics {
        // All folders lose the old id before one gets the new id, so an interrupted adoption can be repeated.
        for partition in topic.partitions.values().filter(|one| one.how != How::Copy) {
            drop_old_id(place, topic, &partition.source.folder)?;
        }
        for partition in topic.partitions.values() {
            take(place, offline, topic, partition, &mut |bytes| progress.advance(bytes))?;
        }
    }
    Ok(())
}

/// Brings a partition to its place.
fn take(
    place: &Place,
    offline: &mut Offline,
    topic: &TopicPlan,
    partition: &PartitionPlan,
    progress: &mut dyn FnMut(u64),
) -> Result<(), Error> {
    let disk = &place.disk;
    let index = partition.source.partition;
    let identity = LogIdentity { topic: topic.name.clone(), topic_id: topic.id, partition: index };
    let target = place.data.join(identity.dir_name());
    let stage = match partition.how {
        // A name that a broker keeps and does not serve.
        How::Copy => {
            let unique = u128::from_be_bytes(system::random_id()?.0);
            let stage = place.data.join(aside(&topic.name, index.0, unique));
            copy_partition(&**disk, &partition.source.folder, &stage, progress)?;
            drop_old_id(place, topic, &stage)?;
            stage
        }
        How::Rename | How::InPlace => partition.source.folder.clone(),
    };
    let plan = plan_repair(&**disk, &stage, &partition.source.around, progress)?;
    let whole = plan.execute(&**disk, progress)?;
    let transactions = match partition.open_transactions.iter().all(|one| one.is_kept) {
        true => OpenTransactions::Keep,
        // The plan is refused unless they are to be aborted.
        false => OpenTransactions::Abort,
    };
    let recovered = folder::settle(disk, &stage, identity.clone(), &whole, transactions)?;
    if stage != target && partition.how != How::InPlace {
        disk.rename(&stage, &target)?;
    }
    disk.run(&DiskTask::SyncFolder(place.data.clone()))?;
    let checkpoint = PartitionCheckpoint {
        recovery_point: recovered.end,
        log_start: recovered.start,
        high_watermark: recovered.end,
        // It is compacted once more.
        cleaned_to: Offset(0),
    };
    offline.note_closed(identity, checkpoint)
}

/// Takes the old topic id from a partition's folder. Opening the log writes the new id.
fn drop_old_id(place: &Place, topic: &TopicPlan, folder: &Path) -> Result<(), Error> {
    match topic.drops_id {
        true => remove_topic_id(&*place.disk, folder).map_err(Error::from),
        false => Ok(()),
    }
}

/// `orders-3.0123…-stray`, within the 255 bytes that a name may have.
fn aside(topic: &str, index: i32, unique: u128) -> String {
    let suffix = format!("-{index}.{unique:032x}-stray");
    let room = 255usize.saturating_sub(suffix.len());
    topic.chars().take(room).collect::<String>() + &suffix
}

#[cfg(test)]
mod tests {
    use super::aside;

    #[test]
    fn a_long_topic_still_has_a_name_aside() {
        assert_eq!(aside("orders", 3, 1), format!("orders-3.{:032x}-stray", 1));
        assert_eq!(aside(&"t".repeat(249), 12, 1).len(), 255);
    }
}
