//! Logs the node's events for operators.

use headwater_log::Recovered;
use headwater_node::{GroupEvent, Node, NodeEvent, TruncatedRecords};
use headwater_types::{ErrorCode, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A log recovery that read fewer bytes than this and truncated nothing is logged only at debug level, because ten
/// thousand partitions may be recovered after a crash.
const LOGGED_RECOVERY_BYTES_MIN: u64 = 1 << 20;

fn is_small(recovered: Recovered) -> bool {
    recovered.cut_bytes == 0 && recovered.walked_bytes < LOGGED_RECOVERY_BYTES_MIN
}

fn log_omitted_producers(node: &Node) {
    let producers = node.take_omitted_producers();
    if producers > 0 {
        tracing::warn!(
            producers,
            "a response to DescribeProducers was full and left out producers, so its client may miss open \
             transactions; describe fewer partitions at a time, or lower max.producer.ids"
        );
    }
}

/// Names the kind of state that an internal topic stores.
fn state_kind(topic: &str) -> &'static str {
    match topic {
        headwater_node::TRANSACTIONS_TOPIC => "transactions",
        headwater_types::topics::SHARE_STATE_TOPIC => "share partitions",
        _ => "groups",
    }
}

/// Logs rebalances and removed members, which operators look for when a group stops consuming.
fn log_group_event(event: &GroupEvent) {
    match event {
        GroupEvent::RebalanceBegun { group, generation, cause } => tracing::info!(
            group = &**group,
            generation,
            %cause,
            "a group rebalances: its members join again"
        ),
        GroupEvent::RebalanceDone { group, generation, members } => {
            tracing::info!(group = &**group, generation, members, "a group has rebalanced");
        }
        GroupEvent::MemberRemoved { group, member, removal } => tracing::info!(
            group = &**group,
            member = &**member,
            why = %removal,
            "a member was taken out of its group"
        ),
        GroupEvent::Evicted { group, idle_ms } => tracing::warn!(
            group = &**group,
            idle_days = idle_ms / 86_400_000,
            "the offsets of an abandoned group were deleted, because the groups' memory is short"
        ),
    }
}

/// The totals that retention has deleted from a topic's partitions.
#[derive(Default)]
struct RetentionTotals {
    partitions: BTreeSet<PartitionIndex>,
    segments: usize,
    bytes: u64,
}

/// Logs all events that the node has recorded since the last call.
pub(crate) fn log_new_events(node: &Node) {
    log_omitted_producers(node);
    log_events(node.take_events());
}

fn log_truncation(
    TruncatedRecords { replica, first, end, high_watermark, kept }: &TruncatedRecords,
) {
    let copy = match kept {
        Ok(kept) => {
            format!("kept up to offset {} for seven days: `headwater set-aside list`", kept.end)
        }
        Err(problem) => format!("none: {problem}"),
    };
    tracing::warn!(
        topic = &*replica.topic,
        partition = replica.partition.0,
        first = first.0,
        end = end.0,
        high_watermark = high_watermark.0,
        %copy,
        "a replica cuts records that may have been acknowledged, because its leader lacks them"
    );
}

/// Logs one line per event, but only one line per topic for segments that retention deleted.
fn log_events(events: Vec<NodeEvent>) {
    let mut removed: BTreeMap<Arc<str>, RetentionTotals> = BTreeMap::new();
    for fact in events {
        match fact {
            NodeEvent::SegmentsRemoved { replica, count, bytes } => {
                let sum = removed.entry(replica.topic).or_default();
                sum.partitions.insert(replica.partition);
                sum.segments += count;
                sum.bytes += bytes;
            }
            NodeEvent::LogRecovered { replica, recovered } if is_small(recovered) => {
                tracing::debug!(
                    topic = &*replica.topic,
                    partition = replica.partition.0,
                    walked_bytes = recovered.walked_bytes,
                    "a log was recovered after a crash, little was read"
                )
            }
            NodeEvent::LogRecovered { replica, recovered } => tracing::info!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                walked_bytes = recovered.walked_bytes,
                cut_bytes = recovered.cut_bytes,
                "a log was recovered after a crash"
            ),
            NodeEvent::LogDamaged { replica, damage } => tracing::error!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                %damage,
                "a log is damaged: the broker copies it again if another replica is in sync, and otherwise \
                 serves all but the damaged records until a repair (headwater log repair)"
            ),
            NodeEvent::LogUnusable { replica, problem } => tracing::error!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                problem,
                "a log cannot be opened, its partition is out of service"
            ),
            NodeEvent::Group { event } => log_group_event(&event),
            NodeEvent::GroupRecordsSkipped { replica, count, first, problem } => tracing::warn!(
                partition = replica.partition.0,
                count,
                first = first.0,
                problem,
                "records of {} cannot be read and were passed over",
                state_kind(&replica.topic)
            ),
            NodeEvent::GroupsNotLoaded { replica, problem } => tracing::error!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                problem,
                "{} are out of service: the log that they are kept in cannot be read", state_kind(&replica.topic)
            ),
            NodeEvent::TransactionTimedOut { id, timeout_ms } => tracing::info!(
                transactional_id = &*id,
                timeout_ms,
                "a transaction is aborted, because it was open for longer than its timeout"
            ),
            NodeEvent::TransactionFenced { id } => tracing::info!(
                transactional_id = &*id,
                "a transaction is aborted, because a new producer has taken its id over"
            ),
            NodeEvent::MarkerNotWritten { id, topic, partition, error } => tracing::warn!(
                transactional_id = &*id,
                topic = &*topic,
                partition = partition.0,
                error = error.name(),
                "the marker that ends a transaction cannot be written: {}",
                match error {
                    ErrorCode::InvalidProducerEpoch =>
                        "the coordinator has lost records, so look for hanging transactions",
                    _ => "until it is, the partition's read_committed consumers wait",
                }
            ),
            NodeEvent::PartitionBlocked { replica, producer, first, id } => tracing::warn!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                transactional_id = id.as_deref(),
                producer_id = producer.0,
                start_offset = first.0,
                "a transaction has held read_committed consumers up for longer than transaction.max.timeout.ms \
                 (headwater transaction hanging)"
            ),
            NodeEvent::ReplicaMoved { replica, from } => tracing::info!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                from = %from.display(),
                to = %replica.folder.display(),
                "a replica has changed its log directory"
            ),
            NodeEvent::MoveFailed { replica, to, problem } => tracing::warn!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                from = %replica.folder.display(),
                to = %to.display(),
                problem,
                "a replica was to change its log directory and stays where it is"
            ),
            NodeEvent::LogCompacted { replica, stats, took_ms } => tracing::info!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                bytes_read = stats.bytes_read,
                bytes_written = stats.bytes_written,
                records_read = stats.records_read,
                records_written = stats.records_written,
                took_ms,
                "a log was compacted"
            ),
            NodeEvent::LogUncleanable { replica, problem } => tracing::error!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                problem,
                "a log cannot be compacted and grows until the broker restarts, or somebody asks \
                 for it (headwater log compact)"
            ),
            NodeEvent::FolderFull { folder, problem } => warn_full(&folder, &problem),
            NodeEvent::FolderHasRoom { folder } => tracing::info!(
                folder = %folder.display(),
                "appends succeed again in a log directory that was full"
            ),
            NodeEvent::LeaderUnreachable { leader, problem } => tracing::warn!(
                leader = leader.0,
                problem,
                "the leader of partitions that this broker follows cannot be reached"
            ),
            NodeEvent::LeaderReached { leader } => tracing::info!(
                leader = leader.0,
                "the leader of partitions that this broker follows can be reached again"
            ),
            NodeEvent::FetchFailed { replica, leader, problem } => tracing::warn!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                leader = leader.0,
                problem,
                "a replica cannot copy its leader's records, and keeps trying"
            ),
            NodeEvent::LogDiscarded { replica, reason } => tracing::info!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                %reason,
                "a replica has discarded its log"
            ),
            NodeEvent::ReplicaRepaired { replica } => tracing::info!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                "a damaged replica is in sync again, and its damaged files were removed"
            ),
            NodeEvent::StrayReplica { replica } => tracing::warn!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                "the metadata does not assign this partition to this broker: its files stay until you \
                 remove or adopt them, and `headwater set-aside list` shows them"
            ),
            NodeEvent::RemovalFailed { replica, problem } => tracing::error!(
                topic = &*replica.topic,
                partition = replica.partition.0,
                folder = %replica.folder.display(),
                problem,
                "cannot remove an old copy of this partition; the next start tries again"
            ),
            NodeEvent::RecordsTruncated(records) => log_truncation(&records),
            NodeEvent::MirrorAborted(abort) => tracing::warn!(
                topic = &*abort.replica.topic,
                partition = abort.replica.partition.0,
                producer = abort.producer.0,
                first = abort.first.0,
                "a transaction of the source was aborted, because it was open when the mirror stopped"
            ),
            NodeEvent::CutOff { partitions } => tracing::warn!(
                partitions,
                "followers are running but do not fetch from this broker, so it hands over its leadership; check the \
                 network and the inter-broker listener"
            ),
            NodeEvent::ProducerIdExcess(excess) => tracing::warn!(
                count = excess.count,
                evicted = excess.evicted,
                topic = &*excess.topic,
                "there are more producer ids than max.producer.ids, so idle ones expire early; look for a client of this \
                 topic that keeps creating producers"
            ),
            NodeEvent::MemoryShortage(shortage) => tracing::warn!(
                "requests are refused. {shortage} `headwater cluster memory` shows who holds the memory"
            ),
            NodeEvent::OversizedWrite(write) => tracing::warn!(
                topic = &*write.replica.topic,
                partition = write.replica.partition.0,
                id = write.id,
                bytes = write.bytes,
                "the state of a group or transaction is too large to store: raise the topic's max.message.bytes"
            ),
            NodeEvent::Balancer(event) => crate::balancer::log_event(event),
            NodeEvent::ClockSkew(Some(skew)) => tracing::warn!(
                %skew,
                "the system clock seems wrong, so the difference does not count as age; check this machine's time service"
            ),
            NodeEvent::ClockSkew(None) => tracing::info!("the system clock is plausible again"),
            NodeEvent::Lost { count } => {
                tracing::warn!(count, "more happened than could be told one by one");
            }
        }
    }
    for (topic, sum) in removed {
        tracing::info!(
            topic = &*topic,
            partitions = sum.partitions.len(),
            segments = sum.segments,
            bytes = sum.bytes,
            "old records were removed, by retention or because they were deleted"
        );
    }
}

/// Logs why a log directory refuses appends: it lacks either file descriptors or space.
fn warn_full(log_dir: &std::path::Path, problem: &str) {
    if problem.contains(&rustix::io::Errno::MFILE.to_string()) {
        tracing::warn!(
            folder = %log_dir.display(),
            problem,
            open_files_limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current,
            "the limit of open files is reached: producers are told to try again; raise it (ulimit -n, LimitNOFILE=)"
        );
    } else {
        tracing::warn!(
            folder = %log_dir.display(),
            problem,
            "a log directory is full: producers are told to try again"
        );
    }
}
