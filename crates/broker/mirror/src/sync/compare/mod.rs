//! Compares a mirror's two clusters, for a cut-over and for `headwater mirror verify`.
//!
//! It reads both clusters afresh and changes nothing. A part that cannot be read gives a blocker, so it never counts as
//! equal. Of a stopped topic only the records are compared, because its configs and groups now belong to this cluster.

mod copies;
mod fetch;
mod records;

pub(super) use copies::first_differences;
pub(crate) use copies::{CopyOutcomes, Depth, compare_copies};

use super::ends::{self, Bound, EndOffsets};
use super::findings::{Findings, Side};
use super::topics::{self, Listing};
use super::{Pass, configs, group_configs, missed, offsets, security, visibility};
use headwater_client::admin::PartitionKey;
use headwater_metadata::config::{Layers, TopicConfig};
use headwater_metadata::extension::{MirrorState, MirrorTopic};
use headwater_metadata::image::{ConfigResource, Configs, Image};
use headwater_protocol::extension::mirror::finding;
use records::{RecordComparison, Rules};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of each partition's newest offsets whose records every comparison reads.
const NEWEST_OFFSETS: i64 = 10;
/// A record counts as expired this much earlier, because retention goes on during the comparison, by another clock.
const CLOCK_SKEW_MS: i64 = 60_000;
/// The pause before a part that differs is compared again, while the mirror may still copy it.
const RETRY_AFTER: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Scope {
    /// The topics to compare. `None` is the whole mirror, with the source's topics that have no copy.
    pub topics: Option<BTreeSet<String>>,
    /// Whether to read all records.
    pub is_deep: bool,
    /// Whether groups may have members at the source.
    pub allows_members: bool,
    /// How long to wait for the mirror to copy records, and then the rest.
    pub wait_ms: u64,
}

/// The offsets whose records were compared, and all that will be.
#[derive(Default)]
pub(super) struct Progress {
    pub done: Cell<u64>,
    pub total: Cell<u64>,
}

impl Progress {
    fn add(&self, offsets: u64) {
        self.done.set(self.done.get().saturating_add(offsets));
    }
}

/// A topic that both clusters have.
struct CommonTopic {
    entry: MirrorTopic,
    /// The offset up to which both clusters have each partition.
    ends: Vec<i64>,
}

/// Compares the clusters. The result has a blocker unless each difference is by design or accepted.
pub(super) async fn run(pass: &Pass<'_>, scope: &Scope, progress: &Progress) -> Findings {
    // The copy must reach the ends that the source had at first. A source that is still written has grown since.
    let mut targets = EndOffsets::new();
    let deadline_ms = pass.now_ms().saturating_add(scope.wait_ms);
    let (common, mut findings) = loop {
        let mut findings = Findings::default();
        let common = compare_topics(pass, scope, &mut targets, &mut findings).await;
        if !should_retry(pass, &mut findings, deadline_ms).await {
            break (common, findings);
        }
    };
    let Some(common) = common else { return findings };
    compare_records(pass, &common, scope.is_deep, progress, &mut findings).await;

    // Group offsets come last, so that a cut-over follows their comparison at once.
    let copies = common.into_iter().map(|topic| topic.entry).filter(MirrorTopic::is_read_only);
    let copies: Vec<MirrorTopic> = copies.collect();
    let deadline_ms = pass.now_ms().saturating_add(scope.wait_ms);
    loop {
        let mut rest = Findings::default();
        compare_settings_and_groups(pass, &copies, &mut rest).await;
        if scope.allows_members {
            rest.allow(finding::ACTIVE_GROUP);
        }
        if !should_retry(pass, &mut rest, deadline_ms).await {
            findings.extend(&rest);
            break;
        }
    }
    findings.apply_accepted(&pass.image(), &pass.mirror.name);
    findings
}

/// Waits a moment and returns `true` if there is a blocker that the mirror may still remove by itself.
async fn should_retry(pass: &Pass<'_>, findings: &mut Findings, deadline_ms: u64) -> bool {
    findings.apply_accepted(&pass.image(), &pass.mirror.name);
    let is_due =
        findings.has_blocker() && pass.mirror.state.is_copying() && pass.now_ms() < deadline_ms;
    if is_due {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    is_due
}

/// Compares the topics, their partitions and their end offsets. Returns `None` if the source lists no topics.
async fn compare_topics(
    pass: &Pass<'_>,
    scope: &Scope,
    targets: &mut EndOffsets,
    findings: &mut Findings,
) -> Option<Vec<CommonTopic>> {
    let listing = topics::list(pass.source)
        .await
        .inspect_err(|error| report_unreadable(error, findings))
        .ok()?;
    let image = pass.image();
    if scope.topics.is_none() {
        for topic in topics::uncopied(pass, &image, &listing) {
            topics::report_uncopied(topic, findings);
        }
    }
    visibility::check(pass, scope.topics.is_none().then_some(&listing), findings).await;
    let is_chosen = |name: &String| scope.topics.as_ref().is_none_or(|all| all.contains(name));
    let mut entries = Vec::new();
    for entry in image.topics_of_mirror(&pass.mirror.name).filter(|entry| is_chosen(&entry.name)) {
        if (entry.is_read_only() || pass.config.includes_topic(&entry.name))
            && compare_identity(entry, &listing, findings)
        {
            entries.push(entry.clone());
        }
    }
    let source_counts = ends::source_counts(&entries, &listing);
    let mut source =
        ends::read_or_report(pass, Side::Source, &source_counts, Bound::End, findings).await;
    for (name, ends) in &source {
        let known = targets.entry(name.clone()).or_default();
        known.extend(ends.iter().skip(known.len()));
    }
    let local_counts = ends::local_counts(&entries, &image);
    let local = ends::read_or_report(pass, Side::Local, &local_counts, Bound::End, findings).await;
    let is_ahead = |(name, ours): (&String, &Vec<i64>)| {
        ours.iter().zip(source.get(name).into_iter().flatten()).any(|(ours, theirs)| ours > theirs)
    };
    if local.iter().any(is_ahead) {
        // The mirror may have copied more since the first read.
        source =
            ends::read_or_report(pass, Side::Source, &source_counts, Bound::End, findings).await;
    }
    let common = entries.into_iter().filter_map(|entry| {
        let name = &entry.name;
        let (targets, source, local) = (targets.get(name)?, source.get(name)?, local.get(name)?);
        let ends = compare_ends(&entry, targets, source, local, findings);
        Some(CommonTopic { entry, ends })
    });
    Some(common.collect())
}

pub(super) fn report_unreadable(cause: &impl std::fmt::Display, findings: &mut Findings) {
    let text = format!("Nothing was compared, because the source cannot be read: {cause}");
    findings.block(finding::NOT_COMPARED, "", text);
}

/// Returns whether the source still has the topic that `entry` was copied from.
fn compare_identity(entry: &MirrorTopic, listing: &Listing, findings: &mut Findings) -> bool {
    let name = &entry.name;
    let Some(topic) = listing.get(name) else {
        if entry.is_read_only() && entry.is_deleted_at_source() {
            topics::report_deleted(entry, findings);
        } else if entry.is_read_only() {
            let text = format!("The source does not list topic '{name}'.");
            findings.block(finding::FAILURE, name, text);
        }
        return false;
    };
    if let Some(reason) = entry.failures.values().next().filter(|_| entry.is_read_only()) {
        findings.block(finding::FAILURE, name, format!("Topic '{name}' has failed: {reason}"));
    }
    let is_replaced = entry.is_replaced_by(topic.id);
    if is_replaced && entry.is_read_only() {
        findings.block(
            finding::FAILURE,
            name,
            format!("Topic '{name}' is no copy of the source's topic."),
        );
    } else if is_replaced {
        topics::report_uncopied(topic, findings);
    }
    !is_replaced
}

/// Compares a topic's end offsets, and returns those up to which both clusters have each partition. The copy must have
/// reached `targets`, and must not be beyond `source` unless it takes writes.
fn compare_ends(
    entry: &MirrorTopic,
    targets: &[i64],
    source: &[i64],
    local: &[i64],
    findings: &mut Findings,
) -> Vec<i64> {
    let (name, is_copy) = (&entry.name, entry.is_read_only());
    // A read-only copy can still be repaired, so its missing records cannot be accepted.
    let mut report = |kind, text| match is_copy {
        true => findings.block(kind, name, text),
        false => findings.differ(name, text),
    };
    let (theirs, ours) = (source.len(), local.len());
    if theirs > ours || (is_copy && theirs < ours) {
        let kind = if theirs > ours { finding::LAG } else { finding::FAILURE };
        report(
            kind,
            format!("Topic '{name}' has {theirs} partitions at the source, and {ours} here."),
        );
    }
    let mut common = Vec::new();
    for (index, ((&target, &theirs), &ours)) in targets.iter().zip(source).zip(local).enumerate() {
        let text = |theirs: i64| {
            format!(
                "Partition {name}-{index} ends at offset {theirs} at the source, and at {ours} here."
            )
        };
        if ours < target {
            report(finding::LAG, text(target));
        } else if is_copy && ours > theirs {
            report(finding::FAILURE, text(theirs));
        }
        common.push(target.min(theirs).min(ours));
    }
    common
}

async fn compare_records(
    pass: &Pass<'_>,
    topics: &[CommonTopic],
    is_deep: bool,
    progress: &Progress,
    findings: &mut Findings,
) {
    let counts = topics.iter().map(|topic| (topic.entry.name.clone(), topic.ends.len()));
    let counts: Vec<_> = counts.collect();
    // The local start follows the source's, so it is read first.
    let local = ends::read_or_report(pass, Side::Local, &counts, Bound::Start, findings).await;
    let source = ends::read_or_report(pass, Side::Source, &counts, Bound::Start, findings).await;
    let (image, mut newest, mut oldest) = (pass.image(), Vec::new(), Vec::new());
    for CommonTopic { entry, ends } in topics {
        let (Some(source), Some(local)) = (source.get(&entry.name), local.get(&entry.name)) else {
            continue;
        };
        let rules = rules(pass, &image, entry);
        for (index, ((&theirs, &ours), &end)) in (0..).zip(source.iter().zip(local).zip(ends)) {
            let key = PartitionKey::new(&entry.name, index);
            let start = if rules.expired_before_ms == i64::MAX { theirs.max(ours) } else { theirs };
            let from = if is_deep { start } else { start.max(end - NEWEST_OFFSETS) };
            // If the copy starts later than the source, the last records that it lacks must have expired.
            let lacking = start.max(ours - NEWEST_OFFSETS)..ours.min(from);
            if !lacking.is_empty() && !rules.is_compacted && !rules.is_stopped {
                oldest.push((key.clone(), RecordComparison::new(rules, lacking, ours)));
            }
            newest.push((key, RecordComparison::new(rules, from..end, ours)));
        }
    }
    let sizes = newest.iter().chain(&oldest).map(|(_, comparison)| comparison.remaining());
    progress.total.set(sizes.fold(0, u64::saturating_add));
    fetch::run(pass, newest, is_deep, progress, findings).await;
    fetch::run(pass, oldest, is_deep, progress, findings).await;
}

fn rules(pass: &Pass<'_>, image: &Image, entry: &MirrorTopic) -> Rules {
    let none = Configs::new();
    let cluster_default = image.configs(&ConfigResource::all_brokers()).map_or(&none, |set| &**set);
    let layers = Layers { server: pass.shared.node.server(), cluster_default, broker: &none };
    let config = match image.topic(entry.id) {
        Some(topic) => TopicConfig::resolve(layers, &topic.configs),
        None => TopicConfig::resolve(layers, &none),
    };
    let expired_before_ms = match config.cleanup_policy.delete {
        // Segments end at other offsets in each cluster, so a size limit can explain any start.
        true if config.retention_bytes >= 0 => i64::MAX,
        true if config.retention_ms >= 0 => pass
            .shared
            .host
            .now()
            .wall_ms
            .saturating_sub(config.retention_ms)
            .saturating_add(CLOCK_SKEW_MS),
        _ => i64::MIN,
    };
    let is_stopped = !entry.is_read_only();
    Rules { is_compacted: config.cleanup_policy.compact, expired_before_ms, is_stopped }
}

async fn compare_settings_and_groups(
    pass: &Pass<'_>,
    copies: &[MirrorTopic],
    findings: &mut Findings,
) {
    if pass.mirror.state == MirrorState::Stopped {
        return;
    }
    let counts = ends::local_counts(copies, &pass.image());
    missed::report(
        &pass.image(),
        &pass.mirror.name,
        |id| copies.iter().any(|it| it.id == id),
        findings,
    );
    configs::compare(pass, copies, findings).await;
    group_configs::compare(pass, findings).await;
    security::compare(pass, findings).await;
    let ends = ends::read_or_report(pass, Side::Local, &counts, Bound::End, findings).await;
    offsets::compare(pass, copies, &ends, findings).await;
}
