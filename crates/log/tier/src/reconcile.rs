//! Compares a stored manifest with the leader's log. Only an event in the cluster's metadata may resolve a difference,
//! or the operator's mark in the manifest, because the log of a backup looks like the log after an unclean election.

use crate::chunk::Chunk;
use crate::decide;
use crate::error::{Error, ErrorKind};
use crate::index::Index;
use crate::local::{LocalLog, LocalState};
use crate::manifest::Manifest;
use crate::store::Store;
use crate::take_over::Precedence;
use headwater_types::{EndOffset, LeaderEpoch, Offset};

/// The entry of a manifest's `configs` in which a resume leaves its [`Precedence`]. The next claim removes it.
const PRECEDENCE_CONFIG: &str = "headwater.resume.keeps";
const PRECEDENCES: [(Precedence, &str); 2] =
    [(Precedence::LocalRecords, "records"), (Precedence::LocalLog, "log")];

/// The relation between a leader's log and its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// The manifest is not loaded yet.
    #[default]
    Unknown,
    /// The log continues the stored manifest.
    Settled,
    /// The log continues the manifest, but the store does not have the manifest's changes yet.
    Unclaimed,
    /// The log must restart at the manifest's end. It must first save its records from this offset on, if any.
    Restart(Option<Offset>),
    /// The log must restart once this broker knows that its cluster is current. It takes no writes.
    Waiting,
    /// The store has records that the log lacks, or may get some. The log takes no writes, for this reason.
    Behind(String),
}

/// Applies the recorded events to `manifest`, and compares it with the log. Returns `Unclaimed` if that has cut the
/// manifest.
pub(crate) fn reconcile(
    store: &dyn Store,
    log: &dyn LocalLog,
    local: &LocalState,
    leader_epoch: LeaderEpoch,
    manifest: &mut Manifest,
) -> Result<Standing, Error> {
    let (events, mut stored_epoch) = (&local.events, manifest.leader_epoch);
    if stored_epoch > leader_epoch {
        return Ok(behind(&format!("the store has the later leader epoch {stored_epoch}")));
    }
    if let Some((start, epoch)) = events.start
        && stored_epoch <= epoch
        && start > manifest.start
    {
        // The offsets between the end and such a start are not from the manifest's last writer. The leader that chose
        // the start would have claimed the manifest, if the store had let it.
        if start > manifest.end().next() {
            (manifest.leader_epoch, stored_epoch) = (epoch, epoch);
        }
        decide::move_start(manifest, start);
    }
    let cuts = events.cuts.iter().filter(|(_, epoch)| *epoch > stored_epoch);
    let cut = cuts.map(|(offset, _)| *offset).min().filter(|cut| manifest.end().covers(*cut));
    if let Some(cut) = cut {
        decide::truncate(manifest, cut);
    }
    let agrees = if cut.is_some() { Standing::Unclaimed } else { Standing::Settled };
    let (end, precedence) = (manifest.end(), take_precedence(manifest));
    if decide::is_blank(local) {
        return Ok(if end > EndOffset(0) { Standing::Restart(None) } else { agrees });
    }
    let divergence = decide::divergence(manifest, local);
    let is_resumed = awaits_resume(local, leader_epoch) && end.covers(local.start);
    if is_resumed || precedence != Precedence::Store {
        // Two copies of a cluster count through the same epochs, so equal epochs do not prove equal records.
        let shared_end = divergence.unwrap_or(end.next());
        let differs = has_other_batch(store, log, local, manifest, Offset(shared_end.0 - 1))?;
        let first = if differs { Some(local.start) } else { divergence };
        let own = first.filter(|first| local.end.covers(*first));
        if precedence == Precedence::LocalLog
            || (precedence == Precedence::LocalRecords && own.is_some())
        {
            keep_log(manifest, local, first);
            return Ok(Standing::Unclaimed);
        } else if is_resumed {
            return Ok(first.map_or(agrees, |_| Standing::Restart(own)));
        }
    }
    Ok(match divergence {
        None => agrees,
        Some(limit) if events.unclean_epoch.is_some_and(|epoch| epoch > stored_epoch) => {
            decide::truncate(manifest, limit);
            Standing::Unclaimed
        }
        Some(limit) => {
            behind(&format!("the store has the offsets {limit}..{end}, and this log does not"))
        }
    })
}

/// Cuts all from the manifest that the log does not continue. `first` is the first offset at which they differ.
fn keep_log(manifest: &mut Manifest, local: &LocalState, first: Option<Offset>) {
    let deleted =
        local.events.start.map_or(local.requested_start, |it| it.0.max(local.requested_start));
    let start = local.start.max(deleted.min(local.end.next()));
    // If the other cluster has deleted records that the log still has, the leader uploads the whole log again.
    if let Some(limit) = if manifest.start > start { Some(start) } else { first } {
        decide::truncate(manifest, limit);
    }
    if manifest.segments.is_empty() && manifest.start < start {
        decide::move_start(manifest, start);
    }
}

pub(crate) fn set_precedence(manifest: &mut Manifest, precedence: Precedence) {
    take_precedence(manifest);
    let named = PRECEDENCES.iter().find(|(it, _)| *it == precedence);
    manifest
        .configs
        .extend(named.map(|(_, name)| (PRECEDENCE_CONFIG.to_owned(), (*name).to_owned())));
}

/// Removes the mark of a resume, and returns its meaning.
pub(crate) fn take_precedence(manifest: &mut Manifest) -> Precedence {
    let mark = manifest.configs.remove(PRECEDENCE_CONFIG);
    let named = PRECEDENCES.iter().find(|(_, name)| Some(*name) == mark.as_deref());
    named.map_or(Precedence::Store, |(precedence, _)| *precedence)
}

fn behind(finding: &str) -> Standing {
    Standing::Behind(format!(
        "{finding}, so the partition takes no writes. If no other copy of this cluster runs, `headwater \
         tier resume` continues behind the store's end"
    ))
}

/// Whether the operator has resumed the topic, and the log has taken no record since.
fn awaits_resume(local: &LocalState, leader_epoch: LeaderEpoch) -> bool {
    local.events.resume_epoch.is_some_and(|resumed| {
        let mut with_records = local.epochs.iter().filter(|one| local.end.covers(one.start));
        leader_epoch >= resumed && with_records.all(|one| one.epoch < resumed)
    })
}

/// Whether both tiers have a batch at `offset`, and the two differ.
fn has_other_batch(
    store: &dyn Store,
    log: &dyn LocalLog,
    local: &LocalState,
    manifest: &Manifest,
    offset: Offset,
) -> Result<bool, Error> {
    let Some(segment) = manifest.segment_of(offset).filter(|_| offset >= local.start) else {
        return Ok(false);
    };
    let stored = Index::load(store, &manifest.location, segment).and_then(|index| {
        let (mut loaded, number) = (None, index.chunk_of(offset));
        let numbers = number.map_or(0..0, |number| number..number + 1);
        Chunk::load(store, &manifest.location, segment, &index, numbers, &mut |it| {
            loaded = Some(it)
        });
        loaded.transpose()
    });
    let batch = match stored {
        Ok(chunk) => chunk.map(|chunk| chunk.read(offset, EndOffset::after(offset), 0, true).0),
        // Readers report the damage. The epochs are then the only evidence.
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => None,
        Err(error) => return Err(error),
    };
    match batch.filter(|batch| !batch.is_empty()) {
        Some(batch) => Ok(batch != log.batch_at(offset)?),
        None => Ok(false),
    }
}
