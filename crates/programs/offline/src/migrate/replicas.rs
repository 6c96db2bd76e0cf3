//! Chooses the replica of each partition that has all its records.

use super::kraft::{self, Metadata};
use super::problems::Problems;
use crate::Error;
use headwater_log::Disk;
use headwater_log::check::{SourcePartition, find_sources};
use headwater_log::dump::{LogDump, LogRow};
use headwater_protocol::messages::kraft_records::PartitionRecord;
use headwater_types::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Returns one replica of each partition. `folders` has Kafka's log directories, each with its broker's id.
pub fn choose(
    disk: &dyn Disk,
    folders: &[(i32, &PathBuf)],
    metadata: &Metadata,
    problems: &mut Problems<'_>,
) -> Result<Vec<SourcePartition>, Error> {
    let mut found: BTreeMap<(TopicId, i32, i32), SourcePartition> = BTreeMap::new();
    for &(broker, folder) in folders {
        for source in find_sources(disk, folder)?.partitions {
            // Kafka writes the topic's id lazily, so an empty partition may lack it.
            let named = || metadata.topics.iter().find(|(_, topic)| topic.name == source.topic);
            if let Some(id) = source.topic_id.or_else(|| named().map(|(id, _)| *id)) {
                let key = (id, source.partition.0, broker);
                found.insert(key, SourcePartition { topic_id: Some(id), ..source });
            }
        }
    }
    let (mut chosen, mut missing) = (Vec::new(), BTreeMap::<i32, Vec<String>>::new());
    for (&id, topic) in &metadata.topics {
        for (&index, partition) in &topic.partitions {
            let name = format!("{}-{index}", topic.name);
            let (needed, others) = candidates(partition);
            let mut copies = Vec::new();
            for &broker in &needed {
                match found.remove(&(id, index, broker)) {
                    Some(copy) => copies.push(copy),
                    None => missing.entry(broker).or_default().push(name.clone()),
                }
            }
            // A crash may have cost the leader records that its followers have.
            if copies.is_empty() || copies.iter().any(|copy| !copy.around.clean_stop) {
                copies
                    .extend(others.iter().filter_map(|&broker| found.remove(&(id, index, broker))));
            }
            match longest(disk, copies)? {
                Some(copy) => chosen.push(copy),
                None => problems.refuse(format!(
                    "No directory has an in-sync replica of {name}. If it is lost, start Kafka, and elect an unclean \
                     leader or delete the topic."
                )),
            }
        }
    }
    for (broker, names) in missing {
        let (count, first) = (names.len(), names.first().map_or("", String::as_str));
        let text = format!(
            "Broker {broker} may have the newest records of partitions such as {first} ({count} in all). Add its log directories."
        );
        problems.add(&format!("broker-{broker}"), text);
    }
    Ok(chosen)
}

/// The brokers that may have the partition's newest records, and those that only have the committed ones.
fn candidates(partition: &PartitionRecord) -> (BTreeSet<i32>, BTreeSet<i32>) {
    let eligible = partition.eligible_leader_replicas.iter().flatten();
    let mut complete: BTreeSet<i32> = partition.isr.iter().chain(eligible).copied().collect();
    if complete.remove(&partition.leader) {
        return ([partition.leader].into(), complete);
    }
    if complete.is_empty() {
        complete.extend(partition.last_known_elr.iter().flatten());
    }
    (complete, BTreeSet::new())
}

fn longest(
    disk: &dyn Disk,
    mut copies: Vec<SourcePartition>,
) -> Result<Option<SourcePartition>, Error> {
    if copies.len() <= 1 {
        return Ok(copies.pop());
    }
    let mut measured = Vec::new();
    for copy in copies {
        measured.push((last_batch(disk, &copy.folder)?, copy));
    }
    // A follower may learn of deleted records later than its leader.
    let best = measured.into_iter().max_by_key(|(last, copy)| (*last, copy.around.log_start));
    Ok(best.map(|(_, copy)| copy))
}

/// The epoch and the last offset of a log's last intact batch.
fn last_batch(disk: &dyn Disk, folder: &Path) -> Result<Option<(i32, i64)>, Error> {
    let unreadable = |error| Error::KafkaLog(folder.to_owned(), Box::new(error));
    for (_, path) in kraft::segments(disk, folder)?.iter().rev() {
        let mut last = None;
        for row in LogDump::open(disk, path).map_err(unreadable)? {
            match row.map_err(unreadable)? {
                LogRow::Batch(batch) if batch.is_valid => {
                    last = Some((batch.partition_leader_epoch, batch.last_offset));
                }
                _ => break,
            }
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_enough_and_otherwise_each_eligible_replica_is_needed() {
        let of = |leader, isr: &[i32], eligible: &[i32]| {
            let partition = PartitionRecord {
                leader,
                isr: isr.to_vec(),
                eligible_leader_replicas: Some(eligible.to_vec()),
                last_known_elr: Some(vec![9]),
                ..PartitionRecord::default()
            };
            let (needed, others) = candidates(&partition);
            (Vec::from_iter(needed), Vec::from_iter(others))
        };
        assert_eq!(of(2, &[1, 2], &[3]), (vec![2], vec![1, 3]));
        assert_eq!(of(-1, &[], &[1, 3]), (vec![1, 3], vec![]));
        assert_eq!(of(-1, &[], &[]), (vec![9], vec![]));
    }
}
