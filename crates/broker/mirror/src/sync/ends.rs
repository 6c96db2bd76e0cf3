//! Reads the end offsets in the source cluster and the local cluster, and detects producers that still write to the
//! source.

use super::findings::{Findings, Side};
use super::topics::{Listing, original};
use super::{Pass, split_outcomes};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::extension::MirrorTopic;
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use std::collections::{BTreeMap, BTreeSet};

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

/// The partition counts of these topics in this cluster.
pub(super) fn local_counts(topics: &[MirrorTopic], image: &Image) -> Vec<(String, usize)> {
    let count =
        |topic: &MirrorTopic| Some((topic.name.clone(), image.topic(topic.id)?.partition_count()));
    topics.iter().filter_map(count).collect()
}

fn partitions(topic: &str, count: usize) -> impl Iterator<Item = PartitionKey> {
    (0..).take(count).map(move |index| PartitionKey::new(topic, index))
}

/// The offset of a partition that [`read`] asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    Start,
    /// The last stable offset.
    Stable,
    /// The high watermark.
    End,
}

pub(super) async fn read(
    admin: &AdminClient,
    counts: &[(String, usize)],
    bound: Bound,
) -> (EndOffsets, Option<AdminError>) {
    let spec = || if bound == Bound::Start { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    let all = counts.iter().flat_map(|(name, count)| partitions(name, *count));
    let all = all.map(|key| (key, spec())).collect();
    let call =
        ListOffsets { partitions: all, read_committed: bound == Bound::Stable, timeout_ms: 0 };
    let (listed, error) = split_outcomes(admin.list_offsets(call).await);
    let ends = counts.iter().filter_map(|(name, count)| {
        let ends = partitions(name, *count).map(|key| listed.get(&key)?.offset);
        Some((name.clone(), ends.collect::<Option<Vec<i64>>>()?))
    });
    (ends.collect(), error)
}

/// Like [`read`], and adds a blocker if a topic is missing from the result.
pub(super) async fn read_or_report(
    pass: &Pass<'_>,
    side: Side,
    counts: &[(String, usize)],
    bound: Bound,
    findings: &mut Findings,
) -> EndOffsets {
    let admin = if side == Side::Source { pass.source } else { pass.local };
    let (offsets, error) = read(admin, counts, bound).await;
    let action = if bound == Bound::Start { "read start offsets" } else { "read end offsets" };
    if let Some(error) = error {
        findings.record_failure(side, action, &error, true);
    } else if offsets.len() < counts.len() {
        let text = format!("Cannot {action} {}: a partition has none", side.place());
        findings.block(finding::ERROR, "", text);
    }
    offsets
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
        let counts = source_counts(topics, listing);
        let source = read_or_report(pass, Side::Source, &counts, Bound::End, findings).await;
        let mut counts = local_counts(topics, &pass.image());
        let local = read_or_report(pass, Side::Local, &counts, Bound::End, findings).await;
        // Skip topics whose first read failed, to avoid waiting twice for a leaderless partition.
        counts.retain(|(name, _)| local.contains_key(name));
        let stable = read_or_report(pass, Side::Local, &counts, Bound::Stable, findings).await;
        let positions = Self { source, local, stable };
        positions.report_open_transactions(pass, findings).await;
        positions
    }

    /// Whether the local topic has the same partitions as the source and all their records, and its open transactions
    /// are known.
    pub fn has_caught_up(&self, topic: &str) -> bool {
        self.source.get(topic).is_some_and(|ends| self.local.get(topic) == Some(ends))
            && self.stable.contains_key(topic)
    }

    /// Adds a blocker for each open transaction. The operator can accept one that hangs, and the stop then aborts it.
    async fn report_open_transactions(&self, pass: &Pass<'_>, findings: &mut Findings) {
        let mut open = BTreeMap::new();
        for (name, stable) in &self.stable {
            let offsets = stable.iter().zip(self.local.get(name).into_iter().flatten());
            let unstable = partitions(name, stable.len())
                .zip(offsets)
                .filter(|(_, (stable, end))| stable < end);
            open.extend(unstable.map(|(key, (stable, _))| (key, *stable)));
        }
        if open.is_empty() {
            return;
        }
        let keys: Vec<PartitionKey> = open.keys().cloned().collect();
        let (producers, error) = split_outcomes(pass.local.describe_producers(keys).await);
        if let Some(error) = error {
            findings.record_failure(Side::Local, "describe producers", &error, false);
        }
        for (key, stable) in open {
            let own = producers.get(&key).into_iter().flatten();
            let mut texts: Vec<String> = own
                .filter_map(|one| {
                    Some(format!("of producer {} from offset {}", one.id.0, one.transaction_start?))
                })
                .collect();
            if texts.is_empty() {
                texts.push(format!("from offset {stable}"));
            }
            for text in texts {
                let text = format!("Partition {key} has an open transaction {text}.");
                findings.block(finding::OPEN_TRANSACTION, &key.topic, text);
            }
        }
    }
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
        let (ends, _) = read(pass.source, &source_counts(&stopped, listing), Bound::End).await;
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
    fn a_copy_has_caught_up_only_with_equal_partitions_and_ends() {
        let has_caught_up = |local: &[i64]| {
            Positions { source: ends(&[5, 0]), local: ends(local), stable: ends(local) }
                .has_caught_up("orders")
        };
        assert!(has_caught_up(&[5, 0]));
        assert!(!has_caught_up(&[4, 0]) && !has_caught_up(&[5]));
        assert!(!Positions::default().has_caught_up("orders"));
    }
}
