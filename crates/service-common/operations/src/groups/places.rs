//! Where logs begin and end, for all that is said about lag.

use crate::Error;
use crate::groups::{COUNTED_OFFSETS_MAX, Coverage, read_coverage};
use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, ListedOffset, OffsetSpec, PartitionKey};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Looks one place up in each partition. A partition that does not exist has none: a group may
/// hold offsets of a topic that is being deleted.
pub async fn places(
    admin: &AdminClient,
    partitions: &BTreeSet<PartitionKey>,
    spec: OffsetSpec,
    errors: &mut Vec<Error>,
) -> BTreeMap<PartitionKey, ListedOffset> {
    if partitions.is_empty() {
        return BTreeMap::new();
    }
    let partitions = partitions.iter().map(|key| (key.clone(), spec)).collect();
    let mut places = BTreeMap::new();
    for (key, outcome) in admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await
    {
        match outcome {
            Ok(place) => {
                places.insert(key, place);
            }
            Err(error) if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => errors.push(error.into()),
        }
    }
    places
}

/// The start and the end of each log whose leader answers.
pub async fn logs(
    admin: &AdminClient,
    partitions: &BTreeSet<PartitionKey>,
    errors: &mut Vec<Error>,
) -> BTreeMap<PartitionKey, Range<i64>> {
    // The starts come first, so that none lies beyond its end. A partition that has failed is not asked again.
    let starts = places(admin, partitions, OffsetSpec::Earliest, errors).await;
    let answered: BTreeSet<_> = starts.keys().cloned().collect();
    let mut logs = BTreeMap::new();
    for (key, end) in places(admin, &answered, OffsetSpec::Latest, errors).await {
        if let Some((start, end)) = starts.get(&key).and_then(|it| it.offset).zip(end.offset) {
            logs.insert(key, start..end);
        }
    }
    logs
}

/// Reads each log from the lowest of its positions that is near its end, so that small lags are exact.
pub async fn coverage(
    admin: &AdminClient,
    logs: &BTreeMap<PartitionKey, Range<i64>>,
    positions: Vec<(PartitionKey, i64)>,
) -> BTreeMap<PartitionKey, Coverage> {
    let mut from = BTreeMap::<PartitionKey, i64>::new();
    for (key, position) in positions {
        let Some(log) = logs.get(&key) else { continue };
        let position = position.max(log.start);
        if (1..=COUNTED_OFFSETS_MAX).contains(&log.end.saturating_sub(position)) {
            let lowest = from.entry(key).or_insert(position);
            *lowest = position.min(*lowest);
        }
    }
    read_coverage(admin, &from).await
}
