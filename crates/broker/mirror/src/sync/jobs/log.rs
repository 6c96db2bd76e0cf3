//! Follows the end of the source's `__consumer_offsets`, because no other request shows a commit of the same offset.
//!
//! It is a sample. If a partition grows by more than one fetch between two passes, the rest is skipped.

use crate::sync::recovery::{DECOMPRESSED_BYTES_MAX, FetchOptions, fetch};
use crate::sync::topics::Listing;
use crate::sync::{Pass, split_outcomes};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::internal::calls::InFlightCalls;
use headwater_protocol::messages::fetch::PartitionData;
use headwater_protocol::records::ReceivedBatches;
use headwater_protocol::wire::Records;
use headwater_types::{Offset, java};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::time::Duration;

const TOPIC: &str = "__consumer_offsets";
const FETCHES_AT_ONCE_MAX: usize = 8;
/// A slow partition must not hold up the sync pass for longer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a failure, which usually is a missing permission.
const RETRY_AFTER_MS: u64 = 60_000;
/// The keys of offset commits begin with a version up to this one. Later versions are other records.
const KEY_VERSION_MAX: u16 = 1;

/// The topics for which each group has committed.
pub(super) type Commits = BTreeMap<String, BTreeSet<String>>;

#[derive(Default)]
pub(super) struct CommitLog {
    /// The ends of the followed partitions at the last read.
    ends: BTreeMap<PartitionKey, i64>,
    not_before_ms: u64,
}

impl CommitLog {
    /// The commits of these groups since the last call, or `None` if the log cannot be read.
    pub async fn read(
        &mut self,
        pass: &Pass<'_>,
        listing: &Listing,
        groups: &BTreeSet<&str>,
    ) -> Option<Commits> {
        let before = std::mem::take(&mut self.ends);
        let count = u32::try_from(listing.get(TOPIC)?.partitions).ok()?;
        if pass.now_ms() < self.not_before_ms {
            return None;
        }
        let keys = groups.iter().filter_map(|group| partition_of(group, count));
        let partitions = keys.map(|key| (key, OffsetSpec::Latest)).collect();
        let reading = async {
            let call = ListOffsets { partitions, ..Default::default() };
            let (listed, None) = split_outcomes(pass.source.list_offsets(call).await) else {
                return None;
            };
            let ends = listed.into_iter().filter_map(|(key, listed)| Some((key, listed.offset?)));
            let ends: BTreeMap<PartitionKey, i64> = ends.collect();
            let grown = before.into_iter().filter(|(key, from)| ends.get(key) > Some(from));
            let commits = fetch_commits(pass, grown.collect(), &ends, groups).await?;
            Some((ends, commits))
        };
        let Ok(Some((ends, commits))) = tokio::time::timeout(TIMEOUT, reading).await else {
            self.not_before_ms = pass.now_ms() + RETRY_AFTER_MS;
            return None;
        };
        self.ends = ends;
        Some(commits)
    }
}

async fn fetch_commits(
    pass: &Pass<'_>,
    mut starts: Vec<(PartitionKey, i64)>,
    ends: &BTreeMap<PartitionKey, i64>,
    groups: &BTreeSet<&str>,
) -> Option<Commits> {
    let mut calls: InFlightCalls<Option<(PartitionData, i64, i64)>> = InFlightCalls::default();
    let mut commits = Commits::new();
    loop {
        while calls.len() < FETCHES_AT_ONCE_MAX
            && let Some((key, from)) = starts.pop()
        {
            let (source, end) = (pass.source.clone(), *ends.get(&key)?);
            let options = FetchOptions { read_committed: false, max_wait_ms: 0 };
            calls.push(async move {
                Some((fetch(&source, &key, Offset(from), options).await.ok()?, from, end))
            });
        }
        if calls.is_empty() {
            return Some(commits);
        }
        let (data, from, end) = poll_fn(|context| calls.poll_next(context)).await?;
        let bytes = data.records.and_then(Records::into_memory).unwrap_or_default();
        for batch in ReceivedBatches::parse_fetched(bytes).batches {
            let batch = batch.validate().ok()?;
            if batch.header().attributes.is_control() {
                continue;
            }
            let records = batch.records(DECOMPRESSED_BYTES_MAX).ok()?;
            let new = records.views().flatten().filter(|it| (from..end).contains(&it.offset.0));
            // A tombstone is an expired or deleted offset.
            let keys = new.filter_map(|record| parse_key(record.value.and(record.key)?));
            for (group, topic) in keys.filter(|(group, _)| groups.contains(group)) {
                commits.entry(group.to_owned()).or_default().insert(topic.to_owned());
            }
        }
    }
}

/// Kafka's rule, in which the lowest hash counts as 0.
fn partition_of(group: &str, count: u32) -> Option<PartitionKey> {
    let hash = java::hash(group).checked_abs().unwrap_or(0).unsigned_abs();
    Some(PartitionKey::new(TOPIC, i32::try_from(hash.checked_rem(count)?).ok()?))
}

/// The group and the topic in the key of an offset commit.
fn parse_key(key: &[u8]) -> Option<(&str, &str)> {
    let (_, rest) = split_number(key).filter(|(version, _)| *version <= KEY_VERSION_MAX)?;
    let (group, rest) = split_string(rest)?;
    Some((group, split_string(rest)?.0))
}

fn split_number(bytes: &[u8]) -> Option<(u16, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u16::from_be_bytes(*number), rest))
}

fn split_string(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = split_number(bytes)?;
    let (text, rest) = rest.split_at_checked(length.into())?;
    Some((str::from_utf8(text).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_keys_of_commits_are_read() {
        assert_eq!(parse_key(b"\0\x01\0\x01g\0\x02tt\0\0\0\0"), Some(("g", "tt")));
        assert_eq!(parse_key(b"\0\x05\0\x01g\0\x02tt"), None);
        assert_eq!(parse_key(b"\0\x01\0\x01g\0\x03tt"), None);
    }
}
