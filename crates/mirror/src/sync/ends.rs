//! Reads the end offsets in the source cluster and the local cluster, and detects producers that still write to the
//! source.

use super::findings::{Findings, Side};
use super::topics::{Listing, original};
use super::{Pass, split_outcomes};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::extension::MirrorTopic;
use headwater_protocol::extension::mirror::finding;
use std::collections::{BTreeMap, BTreeSet};

/// A topic counts as having no active producer once its end offsets are unchanged for this long.
pub(super) const QUIET_MS: u64 = 500;

/// The end offsets of topics, by name and partition. A topic is included only if all its partitions returned an offset.
pub(super) type EndOffsets = BTreeMap<String, Vec<i64>>;

pub(super) fn sum(ends: &[i64]) -> i64 {
    ends.iter().copied().fold(0, i64::saturating_add)
}

/// The partition counts of these topics at the source.
pub(super) fn source_counts(topics: &[MirrorTopic], listing: &Listing) -> Vec<(String, usize)> {
    let originals = topics.iter().filter_map(|topic| original(topic, listing));
    originals.map(|topic| (topic.name.clone(), topic.partitions)).collect()
}

fn partitions(topic: &str, count: usize) -> impl Iterator<Item = PartitionKey> {
    (0..).take(count).map(move |index| PartitionKey::new(topic, index))
}

/// Reads each partition's high watermark, or its last stable offset if `read_committed` is set.
pub(super) async fn read(
    admin: &AdminClient,
    counts: &[(String, usize)],
    read_committed: bool,
) -> (EndOffsets, Option<AdminError>) {
    let all = counts.iter().flat_map(|(name, count)| partitions(name, *count));
    let all = all.map(|key| (key, OffsetSpec::Latest)).collect();
    let call = ListOffsets { partitions: all, read_committed, timeout_ms: 0 };
    let (listed, error) = split_outcomes(admin.list_offsets(call).await);
    let ends = counts.iter().filter_map(|(name, count)| {
        let ends = partitions(name, *count).map(|key| listed.get(&key)?.offset);
        Some((name.clone(), ends.collect::<Option<Vec<i64>>>()?))
    });
    (ends.collect(), error)
}

/// The end offsets of the topics that are being copied.
#[derive(Default)]
pub(super) struct Positions {
    pub source: EndOffsets,
    /// The high watermarks in the local cluster.
    pub local: EndOffsets,
    /// The last stable offsets in the local cluster.
    pub stable: EndOffsets,
}

impl Positions {
    pub async fn read(
        pass: &Pass<'_>,
        topics: &[MirrorTopic],
        listing: &Listing,
        findings: &mut Findings,
    ) -> Self {
        let (source, error) = read(pass.source, &source_counts(topics, listing), false).await;
        if let Some(error) = error {
            findings.record_failure(Side::Source, "read end offsets", &error, true);
        }
        let image = pass.image();
        let counts = topics.iter().filter_map(|topic| {
            Some((topic.name.clone(), image.topic(topic.id)?.partition_count()))
        });
        let mut counts: Vec<_> = counts.collect();
        let (local, error) = read(pass.local, &counts, false).await;
        // Skip topics whose first read failed, to avoid waiting twice for a leaderless partition.
        counts.retain(|(name, _)| local.contains_key(name));
        let (stable, later_error) = read(pass.local, &counts, true).await;
        if let Some(error) = error.or(later_error) {
            findings.record_failure(Side::Local, "read end offsets", &error, true);
        }
        for (name, stable) in &stable {
            let ends = local.get(name).into_iter().flatten();
            if let Some(index) = stable.iter().zip(ends).position(|(stable, end)| stable < end) {
                let text = format!("Partition {name}-{index} has an open transaction.");
                findings.block(finding::OPEN_TRANSACTION, name, text);
            }
        }
        Self { source, local, stable }
    }

    /// Returns the source's end offsets if the local topic has fully caught up: it has the same partitions, all their
    /// records and no open transaction.
    pub fn reached(&self, topic: &str) -> Option<&[i64]> {
        let ends = self.source.get(topic)?;
        let is_equal = self.local.get(topic) == Some(ends) && self.stable.get(topic) == Some(ends);
        is_equal.then_some(ends.as_slice())
    }
}

/// For each topic, the sum of the source's end offsets and when it last changed.
#[derive(Default)]
pub(super) struct SourceActivity(BTreeMap<String, (i64, Option<u64>)>);

impl SourceActivity {
    pub fn check(&mut self, source: &EndOffsets, now_ms: u64, findings: &mut Findings) {
        let before = std::mem::take(&mut self.0);
        for (name, ends) in source {
            let total = sum(ends);
            let moved_ms = before
                .get(name)
                .and_then(|&(old, moved_ms)| if old == total { moved_ms } else { Some(now_ms) });
            if moved_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < QUIET_MS) {
                report_producer(name, findings);
            }
            self.0.insert(name.clone(), (total, moved_ms));
        }
    }
}

pub(super) fn report_producer(topic: &str, findings: &mut Findings) {
    let text = format!("A producer still writes to topic '{topic}' at the source.");
    findings.block(finding::ACTIVE_PRODUCER, topic, text);
}

/// Whether the topic has been cut over at known end offsets, so that later writes to its source topic can be detected.
pub(super) fn is_watched(topic: &MirrorTopic) -> bool {
    !topic.is_read_only() && topic.end_sum >= 0
}

/// Warns of producers that still write to the source after the cut-over. Holds the topics that were already reported.
#[derive(Default)]
pub(super) struct StrayProducers(BTreeSet<String>);

impl StrayProducers {
    /// Reports topics that have grown at the source since their cut-over. Errors are ignored, because the source may
    /// have been shut down.
    pub async fn check(&mut self, pass: &Pass<'_>, listing: &Listing, findings: &mut Findings) {
        let (image, mirror) = (pass.image(), pass.mirror.name.as_str());
        let stopped = image.topics_of_mirror(mirror).filter(|topic| is_watched(topic));
        let stopped: Vec<MirrorTopic> = stopped.cloned().collect();
        let (ends, _) = read(pass.source, &source_counts(&stopped, listing), false).await;
        let grown = stopped.iter().filter_map(|topic| {
            let offsets = sum(ends.get(&topic.name)?).saturating_sub(topic.end_sum);
            (offsets > 0).then(|| (topic.name.clone(), offsets))
        });
        let grown: BTreeMap<String, i64> = grown.collect();
        if grown.is_empty() {
            return;
        }
        // Skip topics that the source now mirrors back from this cluster. They grow at the source only because it
        // copies this cluster's records.
        let names: Vec<String> = grown.keys().cloned().collect();
        let origins = pass.source.mirror_origins(&names).await.unwrap_or_default();
        let own_id = image.cluster_id().map_or("", |id| &**id);
        for (name, offsets) in grown {
            if origins
                .get(&name)
                .is_some_and(|it| it.is_read_only && it.source_cluster_id == own_id)
            {
                continue;
            }
            let text = format!(
                "Topic '{name}' has grown by {offsets} offsets at the source since its stop. Those records are not here."
            );
            if self.0.insert(name.clone()) {
                tracing::warn!(mirror, "{text}");
            }
            findings.warn(finding::FORGOTTEN_PRODUCER, &name, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(offsets: &[i64]) -> EndOffsets {
        [("orders".to_owned(), offsets.to_vec())].into()
    }

    #[test]
    fn a_copy_is_complete_only_with_equal_partitions_and_no_open_transaction() {
        let is_reached = |local: &[i64], stable: &[i64]| {
            let all = Positions { source: ends(&[5, 0]), local: ends(local), stable: ends(stable) };
            all.reached("orders").is_some()
        };
        assert!(is_reached(&[5, 0], &[5, 0]));
        assert!(!is_reached(&[4, 0], &[4, 0]));
        assert!(!is_reached(&[5, 0], &[3, 0]));
        assert!(!is_reached(&[5], &[5]));
        assert_eq!(Positions::default().reached("orders"), None);
    }

    #[test]
    fn a_producer_is_reported_until_the_end_offsets_stop_changing() {
        let mut growth = SourceActivity::default();
        let counts = [(1, 0), (2, 100), (2, 200), (2, 100 + QUIET_MS)].map(|(end, now_ms)| {
            let mut findings = Findings::default();
            growth.check(&ends(&[end]), now_ms, &mut findings);
            findings.finish().len()
        });
        assert_eq!(counts, [0, 1, 1, 0]);
    }
}
