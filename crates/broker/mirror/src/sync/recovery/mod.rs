//! Recovers failed topics. It saves and cuts off their diverged tails, or replaces them if no cut can repair them.
//!
//! The steps are: plan, save the tails, rewind the groups, record the cuts, wait for the leaders, and resume the mirror.
//! Each step can be repeated, and only a recorded cut or a replacement removes records. So any broker can start again
//! after a crash.

mod calls;
mod divergence;
mod groups;
mod plan;
mod replace;
mod save;

pub(super) use calls::{FetchOptions, fetch};
pub(super) use plan::local_ends;
pub(super) use save::{DECOMPRESSED_BYTES_MAX, Reader};

use super::Pass;
use super::findings::Findings;
use crate::shared::change;
use groups::CutOffsets;
use headwater_client::AdminError;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_metadata::extension::{Cut, MirrorChange, MirrorState, MirrorTopic};
use headwater_metadata::image::TopicImage;
use headwater_protocol::extension::mirror::finding;
use headwater_protocol::extension::recovery::Step;
use parking_lot::Mutex;
use plan::{Cuts, Plan};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// The most topics that recover at once. Each holds a few MiB of records in memory.
const TOPICS_AT_ONCE_MAX: usize = 16;

/// Each recovering topic's progress, or the reason why its last attempt has failed.
type Notes = Arc<Mutex<BTreeMap<String, (&'static str, String)>>>;

/// Runs the recoveries of a mirror beside its sync passes, because saving a tail can take long.
#[derive(Default)]
pub(super) struct Recoveries {
    /// The workers of the current attempt. Dropping them cancels it.
    workers: JoinSet<()>,
    notes: Notes,
}

impl Recoveries {
    /// Begins an attempt for all recovering topics, unless one is running. Reports how far they are.
    pub fn advance(&mut self, pass: &Pass<'_>, findings: &mut Findings) {
        while self.workers.try_join_next().is_some() {}
        let image = pass.image();
        let topics = image.topics_of_mirror(&pass.mirror.name);
        let names: Vec<String> = topics
            .filter(|entry| entry.state == MirrorState::Recovering)
            .map(|entry| entry.name.clone())
            .collect();
        let mut notes = self.notes.lock();
        notes.retain(|name, _| names.contains(name));
        for (name, (kind, text)) in notes.iter() {
            findings.block(kind, name, text.clone());
        }
        drop(notes);
        if self.workers.is_empty() {
            let count = names.len().min(TOPICS_AT_ONCE_MAX);
            let queue = Arc::new(Mutex::new(names));
            (0..count).for_each(|_| self.start_worker(pass, Arc::clone(&queue)));
        }
    }

    fn start_worker(&mut self, pass: &Pass<'_>, queue: Arc<Mutex<Vec<String>>>) {
        let (shared, mirror, config) =
            (Arc::clone(pass.shared), pass.mirror.clone(), pass.config.clone());
        let (source, local, notes) =
            (pass.source.clone(), pass.local.clone(), Arc::clone(&self.notes));
        self.workers.spawn_local(async move {
            let (shared, mirror, config) = (&shared, &mirror, &config);
            let pass = Pass { shared, mirror, config, source: &source, local: &local };
            let next = || queue.lock().pop();
            while let Some(name) = next() {
                if let Err(reason) = recover(&pass, &name, &notes).await {
                    let text = format!("Topic '{name}' cannot recover yet: {}.", bare(&reason));
                    notes.lock().insert(name, (finding::ERROR, text));
                }
            }
        });
    }
}

/// Tells what a recovery of these topics would do now.
pub(super) async fn describe(pass: &Pass<'_>, names: &[String]) -> Vec<(String, Step)> {
    let (image, mut steps) = (pass.image(), Vec::new());
    let entries = names.iter().filter_map(|name| image.mirror_topic(name));
    for entry in entries.filter(|one| one.mirror == pass.mirror.name && !one.failures.is_empty()) {
        let mut own = Vec::new();
        if let Err(reason) = describe_topic(pass, entry, &mut own).await {
            own.push(Step::Wait { reason: bare(&reason).to_owned() });
        }
        steps.extend(own.into_iter().map(|step| (entry.name.clone(), step)));
    }
    steps
}

async fn describe_topic(
    pass: &Pass<'_>,
    entry: &MirrorTopic,
    steps: &mut Vec<Step>,
) -> Result<(), String> {
    let plan = match plan::plan(pass, entry).await? {
        Plan::Cut(plan) => plan,
        Plan::Copy(plan) => {
            steps.push(Step::Copy { reason: plan.describe() });
            return Ok(());
        }
    };
    steps.extend(plan.cuts.iter().map(|(cut, _)| Step::Cut {
        partition: cut.partition.partition.0,
        offset: cut.offset.0,
        end: cut.old_end.0,
        saved_in: plan.saved_in.clone(),
        records: None,
        leader_epoch: cut.leader_epoch.0,
    }));
    let offsets = offsets_of(pass, &entry.name, plan.cuts.iter().map(|(cut, _)| cut)).await?;
    let rewinds = groups::find(pass, &offsets).await?;
    steps.extend(rewinds.iter().map(|one| Step::Rewind { group: one.group.clone() }));
    groups::check_idle(&rewinds)
}

async fn recover(pass: &Pass<'_>, name: &str, notes: &Notes) -> Result<(), String> {
    let image = pass.image();
    let entry = image.mirror_topic(name).filter(|entry| entry.state == MirrorState::Recovering);
    let Some(entry) = entry else { return Ok(()) };
    if !entry.is_being_cut() {
        match plan::plan(pass, entry).await? {
            Plan::Cut(plan) => cut(pass, entry, &plan, notes).await?,
            Plan::Copy(plan) => return replace::replace(pass, entry, &plan, notes).await,
        }
    }
    finish(pass, entry).await
}

async fn cut(
    pass: &Pass<'_>,
    entry: &MirrorTopic,
    plan: &Cuts,
    notes: &Notes,
) -> Result<(), String> {
    let (image, name, mirror) = (pass.image(), &entry.name, &pass.mirror.name);
    let topic = image.topic(entry.id).ok_or("the copy was deleted")?;
    let offsets = offsets_of(pass, name, plan.cuts.iter().map(|(cut, _)| cut)).await?;
    groups::check_idle(&groups::find(pass, &offsets).await?)?;
    let cuts = save_tails(pass, topic, plan, notes).await?;
    groups::rewind(pass, name, &offsets_of(pass, name, cuts.iter()).await?).await?;
    record_saved(pass, name, &cuts);
    let command = MirrorChange::Cut { cuts, shrinks_isr: plan.may_discard };
    change(pass.shared, mirror, command).await.map(drop).map_err(|error| error.to_string())
}

async fn save_tails(
    pass: &Pass<'_>,
    topic: &TopicImage,
    plan: &Cuts,
    notes: &Notes,
) -> Result<Vec<Cut>, String> {
    save::save(pass, topic, plan, |key, offset, end| {
        let text = format!("The tail of {key} is saved up to offset {offset} of {end}.");
        notes.lock().insert(key.topic.clone(), (finding::RECOVERY, text));
    })
    .await
}

/// Logs and counts saved tails. Call it before the command that removes them, because its response may get lost.
fn record_saved(pass: &Pass<'_>, topic: &str, cuts: &[Cut]) {
    let mirror = &pass.mirror.name;
    for cut in cuts {
        let Cut { offset, old_end, saved_in, records, .. } = cut;
        let partition = cut.partition.partition.0;
        tracing::warn!(
            %mirror, %topic, partition, %offset, end = %old_end, records, %saved_in,
            "a diverged tail is saved, and is being removed"
        );
    }
    let records: u64 = cuts.iter().map(|cut| cut.records).sum();
    pass.shared.status.stats.lock().entry(mirror.clone()).or_default().diverged_records += records;
}

/// Resumes the topic once its leaders have applied the cuts.
async fn finish(pass: &Pass<'_>, entry: &MirrorTopic) -> Result<(), String> {
    let image = pass.image();
    let (Some(topic), Some(cuts)) = (image.topic(entry.id), image.cuts(entry.id)) else {
        return Ok(());
    };
    let latest: Vec<&Cut> = topic.partitions().filter_map(|(at, _)| cuts.of(at).last()).collect();
    // A leader answers only after it has cut its log.
    let asked = topic.partitions().map(|(index, one)| (index.0, one.leader_epoch));
    let ends = plan::local_ends(pass, topic, asked).await?;
    // A group may have committed again since its rewind. A log that has grown has its cut from an earlier recovery.
    let fresh = latest.into_iter().filter(|cut| {
        let end = ends.get(&cut.partition.partition.0).copied().flatten();
        end.is_some_and(|(_, end)| !end.covers(cut.offset))
    });
    groups::rewind(pass, &entry.name, &offsets_of(pass, &entry.name, fresh).await?).await?;
    let recovered = change(pass.shared, &pass.mirror.name, MirrorChange::Recovered(entry.id)).await;
    recovered.map(drop).map_err(|error| error.to_string())
}

/// Each cut's offset, or the source's start if that is later. A read before that start would be out of range.
async fn offsets_of(
    pass: &Pass<'_>,
    topic: &str,
    cuts: impl Iterator<Item = &Cut>,
) -> Result<CutOffsets, String> {
    let mut offsets: CutOffsets = cuts
        .map(|cut| (PartitionKey::new(topic, cut.partition.partition.0), cut.offset.0))
        .collect();
    let partitions = offsets.keys().map(|key| (key.clone(), OffsetSpec::Earliest)).collect();
    let call = ListOffsets { partitions, ..Default::default() };
    for (key, listed) in pass.source.list_offsets(call).await {
        let start = listed.map_err(at_source)?.offset.unwrap_or(0);
        offsets.entry(key).and_modify(|offset| *offset = start.max(*offset));
    }
    Ok(offsets)
}

fn here(error: AdminError) -> String {
    format!("a request to this cluster has failed: {error}")
}

fn at_source(error: AdminError) -> String {
    format!("a request to the source has failed: {error}")
}

/// The text without its final full stop.
fn bare(text: &str) -> &str {
    text.trim_end_matches('.')
}
