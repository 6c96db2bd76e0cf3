//! A leader's uploads and deletions for one partition in the store.
//!
//! The uploader claims (takes ownership of) the manifest before anything else, and again after each error. It does so
//! with a conditional write that increments the manifest's `term`. So an earlier write with an unknown outcome has
//! either taken effect before the claim, or never will.
//!
//! Without a claim it still reads the manifest, so that a full store stays readable. It then frees space by recording
//! the new start offset in the cluster's metadata, and deletes the objects before that offset afterwards.

use crate::chunk::verify_segment;
use crate::decide;
use crate::error::{Error, ErrorKind, if_found};
use crate::format::{SEGMENTS_MAX, load_with_version, save};
use crate::local::{LocalLog, LocalSegment, LocalState};
use crate::manifest::{MANIFEST_NAME, Manifest, RemoteLocation, SegmentName, parse_object_name};
use crate::reconcile::{Standing, reconcile};
use crate::store::{Store, ThrottleFn, Version};
use crate::upload::upload;
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of segments whose objects one uploader step deletes.
const DELETIONS_MAX: usize = 16;

/// The same limit for a step without a claim, which has to read the manifest and list the objects each time.
const UNCLAIMED_DELETIONS_MAX: usize = 256;

/// The changes that a broker may make in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// None, and its partitions take no writes, because its cluster is not current.
    Outdated,
    /// None yet.
    Read,
    /// Only deletions, because the store refuses writes.
    Delete,
    /// All.
    Write,
}

/// The result of [`Uploader::step`].
#[derive(Clone, Debug)]
pub struct Step {
    /// The manifest for readers. Steps return the same `Arc` until it changes.
    pub manifest: Arc<Manifest>,
    /// The relation between the log and the manifest.
    pub standing: Standing,
    /// A new start offset that the store cannot take. The broker records it in the cluster's metadata.
    pub start_to_record: Option<Offset>,
    /// The local log may delete everything before this offset, which is at most the manifest's end.
    pub local_start: Offset,
    /// Whether the next step should follow at once.
    pub has_more: bool,
    /// The size of the objects that this step has added.
    pub uploaded_bytes: u64,
    /// Messages for the broker's log.
    pub messages: Vec<LogMessage>,
}

/// A message for the broker's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogMessage {
    /// Records were deleted on purpose.
    Deletion(String),
    /// Reports an unintended loss of records.
    Loss(String),
}

/// Uploads and deletes the segments of one partition during one leader epoch.
#[derive(Debug)]
pub struct Uploader {
    location: RemoteLocation,
    cluster_id: String,
    leader_epoch: LeaderEpoch,
    claim: Option<Claim>,
    /// The manifest of the last step without a claim.
    loaded: Option<Arc<Manifest>>,
    /// Whether the last write of the manifest has failed. The next step then only reads and deletes.
    is_refused: bool,
    /// Whether the log restarts behind the manifest, so that the next claim must drop the producer snapshots.
    drops_snapshots: bool,
    /// The manifest's revision after the last confirmed write, or 0.
    revision: u64,
    /// The offsets last reported to the broker: the remote log's start and end, and the offset before which the local
    /// log may be deleted.
    reported: Option<(Offset, EndOffset, Offset)>,
    /// Whether to delete orphaned objects before the next upload. Each upload sets it, so that neither a backlog nor a
    /// failing upload holds up deletions.
    cleans_next: bool,
    /// Log messages that the next successful step returns. They are kept here because a step may fail after the
    /// manifest write that they describe.
    messages: Vec<LogMessage>,
}

/// This leader's ownership of the manifest during one term.
#[derive(Debug)]
struct Claim {
    manifest: Arc<Manifest>,
    version: Version,
    /// `Settled`, or `Restart` while the uploader waits for the log to restart at the manifest's end.
    standing: Standing,
    is_listed: bool,
    /// Segments that the manifest does not list, but that may still have objects in the remote store.
    orphans: BTreeSet<SegmentName>,
}

/// A manifest that was read from the store and compared with the log.
struct Loaded {
    manifest: Manifest,
    /// `None` if the store has no manifest yet.
    version: Option<Version>,
    /// The manifest's end in the store.
    stored_end: EndOffset,
    standing: Standing,
}

enum Work {
    Idle,
    Done,
    Uploaded(u64),
}

impl Uploader {
    /// Creates an uploader that has not claimed the partition's manifest yet.
    pub fn new(location: RemoteLocation, cluster_id: String, leader_epoch: LeaderEpoch) -> Self {
        Self {
            location,
            cluster_id,
            leader_epoch,
            claim: None,
            loaded: None,
            is_refused: false,
            drops_snapshots: false,
            revision: 0,
            reported: None,
            cleans_next: false,
            messages: Vec::new(),
        }
    }

    /// Does one of these: claims the manifest, advances its start offset, uploads one segment, or deletes a bounded
    /// number of objects. An idle step does not call the store. `throttle` gets the size of each chunk, index or
    /// snapshot that is uploaded or verified. It may block, and its error ends the step. `store` must be a `Guard`.
    ///
    /// After an error, the next step claims the manifest again. If the claim finds no new offsets to report, that step
    /// also retries the work, so that a persistent problem fails every step.
    pub fn step(
        &mut self,
        store: &dyn Store,
        log: &dyn LocalLog,
        access: Access,
        now_ms: i64,
        throttle: &mut ThrottleFn<'_>,
    ) -> Result<Step, Error> {
        let (local, is_refused) = (log.state()?, std::mem::take(&mut self.is_refused));
        let access = if is_refused && access == Access::Write { Access::Delete } else { access };
        let held = self.claim.take().filter(|claim| {
            let is_waiting = claim.standing != Standing::Settled;
            access == Access::Write
                && (is_waiting || decide::divergence(&claim.manifest, &local).is_none())
        });
        let is_new = held.is_none();
        let mut claim = match held {
            Some(claim) => claim,
            None => {
                let loaded = self.load(store, log, &local, access)?;
                if access != Access::Write || matches!(loaded.standing, Standing::Behind(_)) {
                    let step = self.step_unclaimed(store, loaded, &local, access, now_ms)?;
                    self.is_refused = is_refused && step.has_more;
                    return Ok(step);
                }
                self.new_claim(store, loaded, &local)?
            }
        };
        if local.start >= claim.manifest.end().next() {
            claim.standing = Standing::Settled;
        }
        let news = |manifest: &Manifest| {
            (manifest.start, manifest.end(), decide::local_start(manifest, &local, now_ms))
        };
        let work = if claim.standing != Standing::Settled {
            if is_new { Work::Done } else { Work::Idle }
        } else if is_new && self.reported != Some(news(&claim.manifest)) {
            Work::Done
        } else {
            self.work(&mut claim, store, log, &local, now_ms, throttle)?
        };
        let (start, end, local_start) = news(&claim.manifest);
        let (manifest, standing) = (Arc::clone(&claim.manifest), claim.standing.clone());
        self.reported = Some((start, end, local_start));
        self.claim = Some(claim);
        Ok(Step {
            manifest,
            standing,
            start_to_record: None,
            local_start,
            has_more: !matches!(work, Work::Idle),
            uploaded_bytes: if let Work::Uploaded(bytes) = work { bytes } else { 0 },
            messages: std::mem::take(&mut self.messages),
        })
    }

    fn load(
        &mut self,
        store: &dyn Store,
        log: &dyn LocalLog,
        local: &LocalState,
        access: Access,
    ) -> Result<Loaded, Error> {
        let (mut manifest, version) = match if_found(load_with_version(store, &self.location))? {
            Some((manifest, version)) => (manifest, Some(version)),
            None => (self.first_manifest(store, local)?, None),
        };
        // A former owner still reads its own part of a manifest that another cluster has taken over.
        if access != Access::Outdated {
            self.check_claimable(&manifest)?;
        }
        if matches!(access, Access::Delete | Access::Write) {
            manifest.date_by_uploads(store)?;
        }
        let stored_end = manifest.end();
        let standing = match access {
            Access::Outdated => Standing::Behind(format!(
                "this cluster is not the store's current owner, so the partition takes no writes. Its \
                 log ends at {}, and the store at {stored_end}",
                local.end
            )),
            _ => reconcile(store, log, local, self.leader_epoch, &mut manifest)?,
        };
        Ok(Loaded { manifest, version, stored_end, standing })
    }

    /// Gives readers the manifest without writing it. With `Access::Delete` it also applies retention.
    fn step_unclaimed(
        &mut self,
        store: &dyn Store,
        Loaded { mut manifest, mut standing, .. }: Loaded,
        local: &LocalState,
        access: Access,
        now_ms: i64,
    ) -> Result<Step, Error> {
        if matches!(standing, Standing::Restart(_)) && access != Access::Delete {
            standing = Standing::Waiting;
        }
        let (mut local_start, mut start_to_record, mut has_more) = (Offset(0), None, false);
        match standing {
            // Readers get only the part before the local log, because the rest may be another copy's.
            Standing::Waiting | Standing::Behind(_) => {
                let cut = std::mem::take(&mut manifest.cut);
                decide::truncate(&mut manifest, local.start);
                manifest.cut = cut;
            }
            Standing::Restart(_) => self.drops_snapshots = true,
            Standing::Settled if access == Access::Delete => {
                let requested = local.requested_start.min(local.end.next());
                let start = decide::retained_start(&manifest, local, now_ms).max(Some(requested));
                start_to_record = start.filter(|start| *start > manifest.start);
                local_start = decide::local_start(&manifest, local, now_ms);
                has_more = delete_before_start(store, &manifest)?;
            }
            Standing::Unknown | Standing::Settled | Standing::Unclaimed => {}
        }
        if standing == Standing::Settled && self.drops_snapshots {
            standing = Standing::Unclaimed;
        }
        let known = self.loaded.take().filter(|known| **known == manifest);
        let manifest = Arc::clone(self.loaded.insert(known.unwrap_or_else(|| Arc::new(manifest))));
        let (uploaded_bytes, messages) = (0, Vec::new());
        Ok(Step {
            manifest,
            standing,
            start_to_record,
            local_start,
            has_more,
            uploaded_bytes,
            messages,
        })
    }

    fn new_claim(
        &mut self,
        store: &dyn Store,
        Loaded { mut manifest, version, stored_end, mut standing }: Loaded,
        local: &LocalState,
    ) -> Result<Claim, Error> {
        if self.drops_snapshots || matches!(standing, Standing::Restart(_)) {
            decide::drop_snapshots(&mut manifest);
        }
        if manifest.end() < stored_end {
            self.report(LogMessage::Loss(format!(
                "An unclean election, a cut or a take-over has removed the offsets {}..{stored_end}. The \
                 manifest keeps their segments as cut, and the start is {}.",
                manifest.end(),
                manifest.start
            )));
        }
        if self.revision == 0 && !manifest.segments.is_empty() {
            self.report_gap(manifest.end(), local.start);
        }
        manifest.leader_epoch = self.leader_epoch;
        manifest.term += 1;
        let version = self.save(store, &mut manifest, version.as_ref())?;
        (self.loaded, self.drops_snapshots) = (None, false);
        if standing == Standing::Unclaimed {
            standing = Standing::Settled;
        }
        let manifest = Arc::new(manifest);
        Ok(Claim { manifest, version, standing, is_listed: false, orphans: BTreeSet::new() })
    }

    fn save(
        &mut self,
        store: &dyn Store,
        manifest: &mut Manifest,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let version = save(store, manifest, expected).inspect_err(|error| {
            self.is_refused =
                matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Misconfigured);
        })?;
        self.revision = manifest.revision;
        Ok(version)
    }

    /// Creates the partition's first manifest. Fails if a manifest has ever existed, because an empty one would hide
    /// the records in the store and lead to their deletion.
    fn first_manifest(&self, store: &dyn Store, local: &LocalState) -> Result<Manifest, Error> {
        let key = self.location.manifest_key();
        let names = store.list(&self.location.prefix())?;
        if names.iter().any(|name| name == MANIFEST_NAME) {
            return Err(Error::new(ErrorKind::Conflict, format!("{key} has just been created")));
        } else if local.has_uploads || self.revision > 0 || !names.is_empty() {
            let message = format!("the manifest {key} is missing; put its last version back");
            return Err(Error::new(ErrorKind::NotFound, message));
        }
        Ok(Manifest {
            location: self.location.clone(),
            cluster_id: self.cluster_id.clone(),
            leader_epoch: self.leader_epoch,
            term: 0,
            revision: 0,
            start: local.start,
            segments: Vec::new(),
            epochs: Vec::new(),
            cut: Vec::new(),
            partitions: local.partitions,
            configs: local.configs.clone(),
        })
    }

    fn check_claimable(&self, manifest: &Manifest) -> Result<(), Error> {
        let key = self.location.manifest_key();
        let Manifest { cluster_id, revision, .. } = manifest;
        if *cluster_id != self.cluster_id {
            Err(Error::misconfigured(format!("{key} belongs to the cluster {cluster_id}")))
        } else if *revision < self.revision {
            let reason = format!("it went back from revision {} to {revision}", self.revision);
            Err(Error::damaged(&key, reason))
        } else {
            Ok(())
        }
    }

    fn work(
        &mut self,
        claim: &mut Claim,
        store: &dyn Store,
        log: &dyn LocalLog,
        local: &LocalState,
        now_ms: i64,
        pace: &mut ThrottleFn<'_>,
    ) -> Result<Work, Error> {
        let manifest = Arc::clone(&claim.manifest);
        if self.apply_requested_start(claim, store, local)? {
            return Ok(Work::Done);
        }
        if manifest.segments.is_empty() && local.start > manifest.start {
            // Move the manifest's start up to the local log start, unless the store has unlisted objects between the
            // two. Those show that the manifest was rolled back, and moving the start would delete them.
            claim.list_orphans(store)?;
            let mut between = claim.orphans.range((manifest.start, 0u64)..(local.start, 0u64));
            if !local.has_uploads || between.next().is_none() {
                return self.move_start(claim, store, local.start, "where the local log starts");
            }
        }
        if manifest.configs != local.configs || manifest.partitions != local.partitions {
            let (configs, partitions) = (local.configs.clone(), local.partitions);
            let next = Manifest { configs, partitions, ..Manifest::clone(&manifest) };
            return self.write(claim, store, next).map(|()| Work::Done);
        }
        if let Some(next) = decide::without_future_arrivals(&manifest, local) {
            return self.write(claim, store, next).map(|()| Work::Done);
        }
        if let Some(start) = decide::retained_start(&manifest, local, now_ms) {
            return self.move_start(claim, store, start, "because of retention");
        }
        if std::mem::take(&mut self.cleans_next) && claim.delete_orphans(store)? {
            return Ok(Work::Done);
        }
        let Some((from, segment)) = decide::next_upload(&manifest, local, now_ms) else {
            return Ok(if claim.delete_orphans(store)? { Work::Done } else { Work::Idle });
        };
        self.cleans_next = true;
        // An upload may take minutes, so apply a new start offset while it runs. If each DeleteRecords aborted the
        // upload instead, frequent requests would stop all uploads.
        let mut before_piece = |bytes: usize| -> Result<(), Error> {
            pace(bytes)?;
            if self.apply_requested_start(claim, store, &log.state()?)? {
                log.start_moved(Arc::clone(&claim.manifest));
            }
            match segment.end.covers(claim.manifest.start) {
                true => Ok(()),
                false => Err(Error::new(ErrorKind::Local, "the segment was deleted")),
            }
        };
        let copied = copy_segment(store, log, &manifest, local, from, segment, &mut before_piece);
        if !segment.end.covers(claim.manifest.start) {
            claim.orphans.insert((from, manifest.term));
            return Ok(Work::Done);
        }
        let (mut next, bytes) = copied?;
        next.revision = claim.manifest.revision;
        decide::move_start(&mut next, claim.manifest.start);
        self.report_gap(manifest.end(), from);
        self.write(claim, store, next).map(|()| Work::Uploaded(bytes))
    }

    /// Advances the manifest's start to the requested log start offset. Returns whether it moved.
    fn apply_requested_start(
        &mut self,
        claim: &mut Claim,
        store: &dyn Store,
        local: &LocalState,
    ) -> Result<bool, Error> {
        let start = local.requested_start.min(local.end.next());
        if start <= claim.manifest.start {
            return Ok(false);
        }
        self.move_start(claim, store, start, "as was requested").map(|_| true)
    }

    fn move_start(
        &mut self,
        claim: &mut Claim,
        store: &dyn Store,
        start: Offset,
        reason: &str,
    ) -> Result<Work, Error> {
        let mut next = Manifest::clone(&claim.manifest);
        let text = format!("The start moves from {} to {start}, {reason}.", next.start);
        self.report(LogMessage::Deletion(text));
        let dropped = decide::move_start(&mut next, start);
        self.write(claim, store, next)?;
        claim.orphans.extend(dropped);
        Ok(Work::Done)
    }

    fn write(
        &mut self,
        claim: &mut Claim,
        store: &dyn Store,
        mut next: Manifest,
    ) -> Result<(), Error> {
        claim.version = self.save(store, &mut next, Some(&claim.version))?;
        claim.manifest = Arc::new(next);
        Ok(())
    }

    fn report_gap(&mut self, remote_end: EndOffset, local_start: Offset) {
        if local_start > remote_end.next() {
            let text = format!("The offsets {remote_end}..{local_start} are in neither tier.");
            self.report(LogMessage::Loss(text));
        }
    }

    fn report(&mut self, message: LogMessage) {
        if !self.messages.contains(&message) {
            self.messages.push(message);
        }
    }
}

/// Uploads a local segment, starting at offset `from`, and reads it back to verify it. Returns the manifest to write,
/// and the size of the uploaded objects.
fn copy_segment(
    store: &dyn Store,
    log: &dyn LocalLog,
    manifest: &Manifest,
    local: &LocalState,
    from: Offset,
    segment: LocalSegment,
    throttle: &mut ThrottleFn<'_>,
) -> Result<(Manifest, u64), Error> {
    let (location, name) = (&manifest.location, (from, manifest.term));
    if manifest.segments.len() + manifest.cut.len() >= SEGMENTS_MAX {
        return Err(Error::misconfigured(format!(
            "{} has {SEGMENTS_MAX} segments, which is the limit; lower the topic's retention, and \
             raise its segment.bytes or segment.ms",
            location.manifest_key()
        )));
    }
    let source = log.open(from, segment.end)?;
    let copied = upload(store, location, name, segment, source, throttle).and_then(|uploaded| {
        let bytes = verify_segment(store, location, &uploaded, throttle)?;
        let mut next = manifest.clone();
        decide::add_segment(&mut next, uploaded, local);
        // Compare the uploaded segment with the local log again, because the log may have been truncated during the
        // upload.
        if decide::divergence(&next, &log.state()?).is_some() {
            let key = location.key(&uploaded, "log");
            return Err(Error::new(ErrorKind::Local, format!("the log has changed under {key}")));
        }
        Ok((next, bytes))
    });
    if copied.is_err() {
        // Delete the failed upload's objects, which no manifest lists. If that fails too, they are deleted as orphans
        // after a later claim of the manifest.
        let _ = location.delete(store, name);
    }
    copied
}

/// Deletes some of the objects before the manifest's start. It needs no claim, because that start is in the store or in
/// the cluster's metadata. Returns whether any are left.
fn delete_before_start(store: &dyn Store, manifest: &Manifest) -> Result<bool, Error> {
    let objects = store.list(&manifest.location.prefix())?;
    let names = objects.iter().filter_map(|object| parse_object_name(object));
    let expired =
        names.filter(|name| name.0 < manifest.start && decide::is_garbage(manifest, *name));
    let mut expired = BTreeSet::from_iter(expired).into_iter();
    for name in expired.by_ref().take(UNCLAIMED_DELETIONS_MAX) {
        manifest.location.delete(store, name)?;
    }
    Ok(expired.next().is_some())
}

impl Claim {
    /// Adds the stored objects that are not in the manifest to `orphans`. Scans the store only once each time that this
    /// leader takes ownership of the manifest.
    fn list_orphans(&mut self, store: &dyn Store) -> Result<(), Error> {
        if !self.is_listed {
            let objects = store.list(&self.manifest.location.prefix())?;
            let names = objects.iter().filter_map(|object| parse_object_name(object));
            self.orphans.extend(names.filter(|name| !self.manifest.references(*name)));
            self.is_listed = true;
        }
        Ok(())
    }

    /// Deletes the objects of up to `DELETIONS_MAX` orphaned segments. Returns whether it deleted any.
    fn delete_orphans(&mut self, store: &dyn Store) -> Result<bool, Error> {
        self.list_orphans(store)?;
        let unnamed = self.orphans.iter().copied();
        let garbage = unnamed.filter(|name| decide::is_garbage(&self.manifest, *name));
        let garbage: Vec<SegmentName> = garbage.take(DELETIONS_MAX).collect();
        for name in &garbage {
            self.manifest.location.delete(store, *name)?;
            self.orphans.remove(name);
        }
        Ok(!garbage.is_empty())
    }
}
