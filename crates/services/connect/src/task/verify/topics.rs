//! Reads the committed records of the topics of a round.

use super::comparison::Comparison;
use super::entry::Side;
use super::{Phase, show};
use crate::task::clients::{Reader, consumer_error};
use headwater_client::admin::{ConfigResource, DescribeConfigs, OffsetSpec};
use headwater_connector::{Error, Progress};
use headwater_consumer::{StartAt, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A position can move without records, so the reader looks at it so often.
const POLL_TIME: Duration = Duration::from_millis(100);
const POLICY: &str = "cleanup.policy";

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// An offset of each partition of the pending topics.
pub(super) async fn offsets(
    reader: &Reader,
    comparison: &mut Comparison,
    spec: OffsetSpec,
) -> Result<Offsets, Error> {
    let pending = comparison.report.topics.iter().filter(|it| it.is_pending);
    let names = pending.map(|it| it.name.to_string()).collect();
    reader.offsets(&reader.describe(names).await?, spec).await
}

/// The records from the offsets in `recent` on are recent. Returns false if reading stood still for `wait`.
pub(super) async fn read(
    reader: &mut Reader,
    comparison: &mut Comparison,
    recent: &Offsets,
    (progress, wait): (&Progress, Duration),
) -> Result<bool, Error> {
    let starts = offsets(reader, comparison, OffsetSpec::Earliest).await?;
    let start = |partition: &TopicPartition| starts.get(partition).copied().unwrap_or(0);
    // Compaction may remove a record in favour of one past the end. The second pass reads that one.
    for _ in 0..2 {
        let mut ends = offsets(reader, comparison, OffsetSpec::Latest).await?;
        ends.retain(|partition, end| *end > start(partition));
        let total: i64 = ends.iter().map(|(partition, end)| end - start(partition)).sum();
        let assigned = reader.consumer.assignment();
        let new = ends.keys().filter(|it| !assigned.contains_key(*it));
        reader.consumer.assign_more(Vec::from_iter(new.map(|it| (it.clone(), StartAt::Earliest))));
        let (handle, mut moved) = (reader.consumer.handle(), (i64::MAX, Instant::now()));
        loop {
            let next = |partition| handle.position(partition).unwrap_or_else(|| start(partition));
            let left: i64 =
                ends.iter().map(|(partition, end)| (end - next(partition)).max(0)).sum();
            show(progress, Phase::Reading, (total - left).unsigned_abs(), total.unsigned_abs());
            match left {
                0 => break,
                _ if left != moved.0 => moved = (left, Instant::now()),
                _ if moved.1.elapsed() >= wait => return Ok(false),
                _ => {}
            }
            let Ok(batch) = timeout(POLL_TIME, reader.consumer.poll_batch()).await else {
                continue;
            };
            let batch = batch.map_err(|error| consumer_error(&error))?;
            let first_recent = recent.get(batch.source()).copied().unwrap_or(0);
            for record in batch {
                let side =
                    if record.offset() < first_recent { Side::Settled } else { Side::Recent };
                comparison.add_record(record, side).await?;
            }
            tokio::task::yield_now().await;
        }
    }
    reader.consumer.unsubscribe();
    note_expired(reader, comparison).await.map(|()| true)
}

/// A topic that is only compacted keeps the last record of each key, wherever it starts.
async fn note_expired(reader: &Reader, comparison: &mut Comparison) -> Result<(), Error> {
    let starts = offsets(reader, comparison, OffsetSpec::Earliest).await?;
    let cut = starts.into_iter().filter(|(_, start)| *start > 0);
    let mut cut = BTreeSet::from_iter(cut.map(|(partition, _)| partition.topic.to_string()));
    let resources = cut.iter().map(|it| (ConfigResource::topic(it), Some(vec![POLICY.to_owned()])));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    for (topic, configs) in reader.admin.describe_configs(call).await {
        let mut configs = configs.into_iter().flatten();
        if configs.any(|it| it.name == POLICY && it.value.as_deref() == Some("compact")) {
            cut.remove(&topic.name);
        }
    }
    for topic in &mut comparison.report.topics {
        topic.has_expired = cut.contains(&*topic.name);
    }
    Ok(())
}
