//! Replaces a topic by a new copy, after it has saved the records that the source lacks.
//!
//! Leader epochs do not show those records here, so both clusters are read from the start. Each partition is saved from
//! its first difference on.

use super::divergence::Tail;
use super::plan::{self, Cuts, Replacement};
use super::{Notes, Pass, at_source, bare, here, record_saved, save_tails};
use crate::sync::compare::{Progress, first_differences};
use crate::sync::topics;
use headwater_client::admin::{OffsetSpec, PartitionKey};
use headwater_metadata::extension::{Cut, MirrorTopic};
use headwater_metadata::image::TopicImage;
use headwater_protocol::extension::mirror::finding;
use headwater_types::{EndOffset, Offset};
use std::pin::pin;
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn replace(
    pass: &Pass<'_>,
    entry: &MirrorTopic,
    plan: &Replacement,
    notes: &Notes,
) -> Result<(), String> {
    let (image, name) = (pass.image(), &entry.name);
    let topic = image.topic(entry.id).ok_or("the copy was deleted")?;
    if plan.saves_tails {
        let saving = async {
            let tails = compare(pass, entry, topic, plan, notes).await?;
            save_tails(pass, topic, &Cuts::new(topic, tails, false), notes).await
        };
        let saved = saving.await.map_err(|reason| {
            format!(
                "{}. If the copy is damaged, stop the topic with --force, delete it, and copy it with another mirror",
                bare(&reason)
            )
        })?;
        record_saved(pass, name, &saved);
    }
    topics::copy_again(pass, std::slice::from_ref(name)).await?;
    let (mirror, reason) = (&pass.mirror.name, plan.reason);
    tracing::warn!(%mirror, topic = name, %reason, "a topic is copied again");
    Ok(())
}

/// Returns each tail with the first offset that its partition still has.
async fn compare(
    pass: &Pass<'_>,
    entry: &MirrorTopic,
    topic: &TopicImage,
    plan: &Replacement,
    notes: &Notes,
) -> Result<Vec<(Cut, Offset)>, String> {
    let (name, count) = (&entry.name, topic.partition_count());
    let starts = plan::list(pass.local, name, count, OffsetSpec::Earliest).await.map_err(here)?;
    let ends = plan::list(pass.local, name, count, OffsetSpec::Latest).await.map_err(here)?;
    let source_ends = plan::list(pass.source, name, plan.source_partitions, OffsetSpec::Latest);
    let source_ends = source_ends.await.map_err(at_source)?;
    let common = starts.keys().map(|&index| {
        let [start, end, source_end] =
            [&starts, &ends, &source_ends].map(|listed| plan::offset_in(listed, index));
        let known = plan.known_tails.get(&index).copied().unwrap_or(end);
        (PartitionKey::new(name, index), start.0..source_end.min(end).min(known).max(start).0)
    });

    let progress = Progress::default();
    let mut comparing = pin!(first_differences(pass, entry, common.collect(), &progress));
    let differences = loop {
        if let Ok(outcome) = tokio::time::timeout(PROGRESS_INTERVAL, &mut comparing).await {
            break outcome?;
        }
        let (done, total) = (progress.done.get(), progress.total.get());
        let text = format!("Topic '{name}' is being compared: {done} of {total} offsets.");
        notes.lock().insert(name.clone(), (finding::RECOVERY, text));
    };
    let tails = differences.into_iter().filter_map(|(PartitionKey { partition, .. }, first)| {
        let (offset, end) = (Offset(first), EndOffset(plan::offset_in(&ends, partition).0));
        let cut = plan::cut_of(topic, partition, Tail { offset, end, epochs: Vec::new() });
        end.covers(offset).then(|| (cut, plan::offset_in(&starts, partition)))
    });
    Ok(tails.collect())
}
