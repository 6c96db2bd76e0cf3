//! Where logs begin and end, for all that is said about lag.

use crate::Error;
use headwater_client::AdminClient;
use headwater_client::core::admin::{ListOffsets, ListedOffset, OffsetSpec, PartitionKey};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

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

/// Where the logs of partitions end, for those that can be read.
pub async fn ends(
    admin: &AdminClient,
    partitions: &BTreeSet<PartitionKey>,
    errors: &mut Vec<Error>,
) -> BTreeMap<PartitionKey, i64> {
    let places = places(admin, partitions, OffsetSpec::Latest, errors).await;
    places.into_iter().filter_map(|(key, place)| Some((key, place.offset?))).collect()
}
