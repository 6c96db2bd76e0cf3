//! Finds the partitions that were added after a group's start, so that `latest` does not skip their first records.
//!
//! No request tells when a partition was created. A partition counts as added if the group has offsets only for lower
//! partitions of its topic, and its first record is newer than the consumer, or than all records that the group has passed.

use crate::core::{CommittedOffset, FetchOffsets};
use headwater_client::admin::{
    GroupOffsets, ListGroupOffsets, ListOffsets, ListedOffset, OffsetSpec, PartitionKey,
};
use headwater_client::{AdminError, Client};
use std::collections::BTreeMap;

/// The committed offsets. An added partition gets its first offset instead of none.
pub(super) async fn starts(
    client: &Client,
    call: FetchOffsets,
    since_ms: i64,
) -> BTreeMap<PartitionKey, Result<Option<CommittedOffset>, AdminError>> {
    let groups = vec![call.group.clone()];
    let mut starts = client.run(call).await;
    if !starts.values().any(|start| matches!(start, Ok(None))) {
        return starts;
    }
    let all = client.run(ListGroupOffsets { groups, require_stable: false }).await;
    let all = all.into_values().next().unwrap_or_else(|| Ok(GroupOffsets::new()));
    for (key, start) in &mut starts {
        let Ok(None) = start else { continue };
        let first = match &all {
            Ok(all) => first_if_added(client, key, all, since_ms).await,
            Err(error) => Err(error.clone()),
        };
        let at = |offset| CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
        *start = first.map(|first| first.map(at));
    }
    starts
}

async fn first_if_added(
    client: &Client,
    key: &PartitionKey,
    committed: &GroupOffsets,
    since_ms: i64,
) -> Result<Option<i64>, AdminError> {
    let others: Vec<_> = committed.iter().filter(|(other, _)| other.topic == key.topic).collect();
    if others.is_empty() || others.iter().any(|(other, _)| other.partition >= key.partition) {
        return Ok(None);
    }
    let first = first_since(client, vec![key.clone()], 0).await.into_values().next().transpose()?;
    let Some(ListedOffset { offset: Some(offset), timestamp: Some(first_ms), .. }) = first else {
        // The partition is empty. A later lookup of its end could miss a record.
        let partitions = [(key.clone(), OffsetSpec::Earliest)].into();
        let start = client.run(ListOffsets { partitions, ..Default::default() }).await;
        return Ok(start.into_values().next().transpose()?.and_then(|start| start.offset));
    };
    if first_ms < since_ms {
        let keys = others.iter().map(|(other, _)| (*other).clone()).collect();
        let mut newer = first_since(client, keys, first_ms).await;
        for (other, committed) in others {
            let newer = newer.remove(other).transpose()?.and_then(|newer| newer.offset);
            if newer.is_some_and(|newer| newer < committed.offset) {
                return Ok(None);
            }
        }
    }
    Ok(Some(offset))
}

/// The first record of each partition that is not older than a time.
async fn first_since(
    client: &Client,
    keys: Vec<PartitionKey>,
    time_ms: i64,
) -> BTreeMap<PartitionKey, Result<ListedOffset, AdminError>> {
    let keys = keys.into_iter().map(|key| (key, OffsetSpec::Timestamp(time_ms)));
    client.run(ListOffsets { partitions: keys.collect(), ..Default::default() }).await
}
