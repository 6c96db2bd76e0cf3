//! Reads the first and the last keys of each partition, to see whether a new query may save its repartition.

use crate::limits::{PREFETCH_BYTES, RETRY_PAUSE, SAMPLE_OFFSETS_MAX, SAMPLE_TIME_MAX};
use crate::persistent::partition_of;
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use crate::topics::{self, Topics};
use headwater_client::admin::OffsetSpec;
use headwater_consumer::{Consumer, Isolation, OffsetReset, Settings, StartAt, TopicPartition};
use headwater_sql_plan::{KeySample, Query};
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::time::timeout;

/// Gives false if the sample fails, because the plan with a repartition is always right.
pub(super) async fn has_hashed_keys(shared: &Shared, query: &Query, topics: &Topics) -> bool {
    let outcome = timeout(SAMPLE_TIME_MAX, take(shared, query, topics)).await;
    outcome.unwrap_or_else(|_| Err(Refusal::unavailable("the brokers are slow"))).unwrap_or_else(
        |error| {
            tracing::info!(query = query.id, %error, "the query repartitions, because its keys cannot be sampled");
            false
        },
    )
}

async fn take(shared: &Shared, query: &Query, topics: &Topics) -> Outcome<bool> {
    let Some(name) = query.partitions.keys().next() else { return Ok(false) };
    let topic = topics::existing(topics, name)?;
    let firsts = topics::offsets(&shared.admin, name, topic, OffsetSpec::Earliest).await?;
    let ends = topics::offsets(&shared.admin, name, topic, OffsetSpec::Latest).await?;
    let (mut heads, mut tails) = (BTreeMap::new(), BTreeMap::new());
    for ((number, first), end) in (0..).zip(firsts).zip(ends) {
        let head_end = end.min(first.saturating_add(SAMPLE_OFFSETS_MAX));
        heads.insert(number, first..head_end);
        tails.insert(number, head_end.max(end - SAMPLE_OFFSETS_MAX)..end);
    }
    let mut sample = KeySample::new(query, &shared.runtime(&query.id), partition_of)?;
    for ranges in [heads, tails] {
        read(shared, name, ranges, &mut sample).await?;
    }
    Ok(sample.is_hashed())
}

/// Adds the keys within a range of offsets of each partition.
async fn read(
    shared: &Shared,
    topic: &str,
    mut ranges: BTreeMap<i32, Range<i64>>,
    sample: &mut KeySample,
) -> Outcome {
    ranges.retain(|_, range| !range.is_empty());
    let settings = Settings {
        isolation: Isolation::ReadCommitted,
        offset_reset: OffsetReset::None,
        prefetch_bytes: PREFETCH_BYTES,
        ..Settings::default()
    };
    let mut consumer = Consumer::on(shared.admin.client().clone(), settings);
    let partition = |number: i32| TopicPartition::new(topic, number);
    let starts = ranges.iter().map(|(number, it)| (partition(*number), StartAt::Offset(it.start)));
    consumer.assign(Vec::from_iter(starts));
    while !ranges.is_empty() {
        // A partition can reach its end without a record, behind the marker of a transaction.
        if let Ok(batch) = timeout(RETRY_PAUSE, consumer.poll_batch()).await {
            let batch = batch.map_err(Refusal::failed)?;
            let number = batch.source().partition;
            let end = ranges.get(&number).map_or(0, |it| it.end);
            for record in batch.into_iter().take_while(|it| it.offset() < end) {
                record.key().into_iter().for_each(|key| sample.add(key, number));
            }
        }
        let positions = consumer.handle();
        let is_read = |(number, range): &(&i32, &Range<i64>)| {
            positions.position(&partition(**number)) >= Some(range.end)
        };
        for number in Vec::from_iter(ranges.iter().filter(is_read).map(|it| *it.0)) {
            consumer.pause(&partition(number)).map_err(Refusal::failed)?;
            ranges.remove(&number);
        }
    }
    Ok(())
}
