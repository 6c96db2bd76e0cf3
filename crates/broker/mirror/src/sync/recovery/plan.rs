//! Compares a failed topic with its source, and decides between cuts and a new copy. It changes nothing.

use super::calls::epoch_ends;
use super::divergence::{EpochEnd, Outcome, Search, Tail};
use super::save::has_batches;
use super::{Pass, at_source, here};
use headwater_client::admin::{
    ConfigResource, DescribeConfigs, ListOffsets, ListedOffset, OffsetSpec, PartitionKey,
};
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::extension::{Cut, MirrorTopic};
use headwater_metadata::image::TopicImage;
use headwater_metadata::version;
use headwater_protocol::extension::mirror::SAVED_PREFIX;
use headwater_protocol::records::crc32c;
use headwater_types::mirrors::MISSED_TOMBSTONES;
use headwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;

/// The most leader epochs in a tail. A cut lists them, and must fit into a metadata record.
const TAIL_EPOCHS_MAX: usize = 1_000;
/// The longest part of a topic's name in the name of its saved tail, so that the whole is a valid name.
const NAME_CHARS_MAX: usize = 200;

const NO_TAIL: &str =
    "the leader epochs of a failed partition show no tail that a cut could remove";

pub(super) enum Plan {
    Cut(Cuts),
    Copy(Replacement),
}

/// The plan to replace a topic by a new copy.
pub(super) struct Replacement {
    pub reason: &'static str,
    /// It is false if the source has deleted the missing records on purpose.
    pub saves_tails: bool,
    /// The first offsets of the tails that leader epochs show, by partition.
    pub known_tails: BTreeMap<i32, Offset>,
    pub source_partitions: usize,
}

/// The planned cuts of a topic.
pub(super) struct Cuts {
    /// Each cut, with the first offset that its partition still has.
    pub cuts: Vec<(Cut, Offset)>,
    /// The topic for the tails. The same tails always get the same name, so that a later attempt continues there.
    pub saved_in: String,
    /// Whether replicas may have to discard their logs, because they are compacted or start after the cut.
    pub may_discard: bool,
}

impl Replacement {
    /// The reason, and what becomes of the old records.
    pub fn describe(&self) -> String {
        let fate = if self.saves_tails { "are saved first" } else { "are not saved" };
        format!("{}. The records that the source lacks {fate}", self.reason)
    }
}

impl Cuts {
    pub fn new(topic: &TopicImage, cuts: Vec<(Cut, Offset)>, may_discard: bool) -> Self {
        Self { saved_in: saved_name(topic, &cuts), cuts, may_discard }
    }
}

/// The error tells the operator why the topic cannot recover now.
pub(super) async fn plan(pass: &Pass<'_>, entry: &MirrorTopic) -> Result<Plan, String> {
    let (image, name) = (pass.image(), &entry.name);
    let topic = image.topic(entry.id).ok_or("the copy was deleted")?;
    let source = match pass.source.describe_topics([name.clone()]).await.remove(name) {
        Some(Ok(source)) => source,
        Some(Err(error)) if error.error_code() != Some(ErrorCode::UnknownTopicOrPartition) => {
            return Err(at_source(error));
        }
        _ => {
            return Err(format!(
                "the source lacks it. To keep the copy, run `headwater mirror stop {} --topic \
                 {name} --force --execute`",
                entry.mirror
            ));
        }
    };
    let source_partitions = source.partitions.len();
    let replacement = |reason, saves_tails| Replacement {
        reason,
        saves_tails,
        known_tails: BTreeMap::new(),
        source_partitions,
    };
    let copy = |reason| Ok(Plan::Copy(replacement(reason, true)));
    if entry.source_id.is_zero() || source.id.is_zero() {
        return copy("the source has no topic ids, so its topic may be another one");
    }
    if source.id != entry.source_id {
        return Ok(Plan::Copy(replacement("the source's topic was recreated", false)));
    }
    if source_partitions < topic.partition_count() {
        return copy("the source's topic has lost partitions");
    }
    if check_nodes_support(&image, version::RECOVERY).is_err() {
        return copy("a node of this cluster is too old to cut a log");
    }

    let source_epochs = source.partitions.iter().map(|one| (one.index, one.leader_epoch)).collect();
    let count = topic.partition_count();
    let starts = list(pass.local, name, count, OffsetSpec::Earliest).await.map_err(here)?;
    let ends = list(pass.local, name, count, OffsetSpec::Latest).await.map_err(here)?;
    let source_starts =
        list(pass.source, name, count, OffsetSpec::Earliest).await.map_err(at_source)?;
    let latest = ends.iter().filter(|(_, end)| end.offset > Some(0));
    let latest = latest.filter_map(|(&index, end)| Some((index, end.leader_epoch?)));
    let log_ends = local_ends(pass, topic, latest).await?;
    let searches = log_ends.into_iter().filter_map(|(index, end)| {
        let source_epoch = epoch_in(&source_epochs, index);
        let [start, source_start] = [&starts, &source_starts].map(|it| offset_in(it, index));
        Some((index, Search::new(start, end?, source_epoch, source_start)))
    });
    let Some(tails) = find_tails(pass, topic, searches.collect()).await? else {
        return copy("its leader epochs do not show where it has diverged");
    };

    let missed_tombstones = |reason: &String| reason.starts_with(MISSED_TOMBSTONES);
    if tails.is_empty() && entry.failures.values().all(missed_tombstones) {
        return Ok(Plan::Copy(replacement("it may have missed tombstones", false)));
    }
    // The cuts would clear the failure of a partition that has no tail. That is right only if the source has deleted
    // all of its records.
    let mut failed = entry.failures.keys().map(|index| index.0);
    if failed.any(|index| {
        !tails.contains_key(&index) && offset_in(&source_starts, index) < offset_in(&ends, index)
    }) {
        let known_tails = tails.iter().map(|(&index, tail)| (index, tail.offset)).collect();
        return Ok(Plan::Copy(Replacement { known_tails, ..replacement(NO_TAIL, true) }));
    }

    let local_starts =
        list(pass.local, name, count, OffsetSpec::EarliestLocal).await.map_err(here)?;
    let is_compacted = is_compacted(pass, topic).await?;
    let (mut cuts, mut may_discard) = (Vec::new(), is_compacted);
    for (index, tail) in tails {
        let Tail { offset, end, .. } = tail;
        let (key, start) = (PartitionKey::new(name, index), offset_in(&starts, index));
        if ends.get(&index).and_then(|one| one.offset) != Some(end.0) {
            return Err(format!(
                "{key} has uncommitted records, because too few replicas are in sync"
            ));
        }
        // Placeholders for a gap at the source may have another epoch than the source's, and are no divergence.
        if is_compacted && offset >= start && !has_batches(pass, &key, offset, end).await? {
            continue;
        }
        may_discard |= offset < offset_in(&local_starts, index);
        cuts.push((cut_of(topic, index, tail), start));
    }
    if cuts.is_empty() {
        return copy(NO_TAIL);
    }
    Ok(Plan::Cut(Cuts::new(topic, cuts, may_discard)))
}

/// The cut of a tail that is not saved yet.
pub(super) fn cut_of(topic: &TopicImage, index: i32, Tail { offset, end, epochs }: Tail) -> Cut {
    let partition = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
    let leader_epoch = LeaderEpoch(leader_epoch(topic, index).0.saturating_add(1));
    Cut {
        partition,
        offset,
        old_end: end,
        epochs,
        leader_epoch,
        saved_in: String::new(),
        records: 0,
    }
}

fn epoch_in(epochs: &BTreeMap<i32, Option<LeaderEpoch>>, index: i32) -> Option<LeaderEpoch> {
    epochs.get(&index).copied().flatten()
}

/// Runs the searches of all partitions together. Returns `None` if one of them finds no common prefix.
async fn find_tails(
    pass: &Pass<'_>,
    topic: &TopicImage,
    mut searches: BTreeMap<i32, Search>,
) -> Result<Option<BTreeMap<i32, Tail>>, String> {
    let mut tails = BTreeMap::new();
    for _ in 0..TAIL_EPOCHS_MAX {
        if searches.is_empty() {
            return Ok(Some(tails));
        }
        let asked = searches.iter().map(|(&index, one)| (index, one.epoch, LeaderEpoch::NONE));
        let theirs = epoch_ends(pass.source, &topic.name, asked).await.map_err(at_source)?;
        let before = searches.iter().map(|(&index, one)| (index, LeaderEpoch(one.epoch.0 - 1)));
        let previous = local_ends(pass, topic, before).await?;
        for (index, search) in std::mem::take(&mut searches) {
            let [theirs, previous] = [&theirs, &previous].map(|all| all.get(&index).copied());
            match search.step(theirs.flatten(), previous.flatten()) {
                Outcome::Continue(search) => drop(searches.insert(index, search)),
                Outcome::Diverged(tail) => drop(tails.insert(index, tail)),
                Outcome::Same => {}
                Outcome::Unknown => return Ok(None),
            }
        }
    }
    Ok(None)
}

/// Looks up epochs in the copy. Only the leaders that `topic` names answer.
pub(in crate::sync) async fn local_ends(
    pass: &Pass<'_>,
    topic: &TopicImage,
    epochs: impl Iterator<Item = (i32, LeaderEpoch)>,
) -> Result<BTreeMap<i32, EpochEnd>, String> {
    let asked = epochs.map(|(index, epoch)| (index, epoch, leader_epoch(topic, index)));
    epoch_ends(pass.local, &topic.name, asked).await.map_err(here)
}

fn leader_epoch(topic: &TopicImage, index: i32) -> LeaderEpoch {
    topic.partition(PartitionIndex(index)).map_or(LeaderEpoch::NONE, |one| one.leader_epoch)
}

pub(super) type Listed = BTreeMap<i32, ListedOffset>;

/// Lists an offset of each of a topic's first `count` partitions.
pub(super) async fn list(
    admin: &AdminClient,
    topic: &str,
    count: usize,
    spec: OffsetSpec,
) -> Result<Listed, AdminError> {
    let keys = (0..).take(count).map(|index| (PartitionKey::new(topic, index), spec));
    let call = ListOffsets { partitions: keys.collect(), ..Default::default() };
    let listed = admin.list_offsets(call).await.into_iter();
    listed.map(|(key, outcome)| Ok((key.partition, outcome?))).collect()
}

/// A partition that is not listed counts as empty.
pub(super) fn offset_in(listed: &Listed, index: i32) -> Offset {
    Offset(listed.get(&index).and_then(|one| one.offset).unwrap_or(0))
}

async fn is_compacted(pass: &Pass<'_>, topic: &TopicImage) -> Result<bool, String> {
    let resources = [(ConfigResource::topic(&*topic.name), None)].into();
    let call = DescribeConfigs { resources, ..Default::default() };
    let mut is_compacted = false;
    for entries in pass.local.describe_configs(call).await.into_values() {
        is_compacted |= entries.map_err(here)?.iter().any(|entry| {
            entry.name == "cleanup.policy"
                && entry.value.as_ref().is_some_and(|policy| policy.contains("compact"))
        });
    }
    Ok(is_compacted)
}

fn saved_name(topic: &TopicImage, cuts: &[(Cut, Offset)]) -> String {
    let mut identity = topic.id.0.to_vec();
    for (cut, _) in cuts {
        let epoch = cut.epochs.last().map_or(-1, |(epoch, _)| epoch.0);
        let numbers = [cut.partition.partition.0.into(), cut.offset.0, cut.old_end.0, epoch.into()];
        identity.extend(numbers.into_iter().flat_map(i64::to_be_bytes));
    }
    let name: String = topic.name.chars().take(NAME_CHARS_MAX).collect();
    format!("{SAVED_PREFIX}{name}.{:08x}", crc32c(&identity))
}
