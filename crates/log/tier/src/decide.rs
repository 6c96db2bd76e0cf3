//! Decides what a partition leader uploads, truncates and deletes in tiered storage, based on the manifest and the
//! local log. It does no I/O.

use crate::local::{LocalSegment, LocalState, Retention};
use crate::manifest::{EpochStart, Manifest, Segment, SegmentName, epoch_at};
use headwater_types::{EndOffset, Offset};

/// An arrival that is further in the future than this was dated by a wrong clock.
const ARRIVAL_AHEAD_MS_MAX: i64 = 300_000;

/// Whether the local log is empty although the partition has uploaded segments. The log has then lost or never had
/// those records.
pub(crate) fn is_blank(local: &LocalState) -> bool {
    local.end == EndOffset(0) && local.has_uploads
}

/// Removes the producer snapshots from the manifest. This is used when the leader starts without the old local log,
/// because the transactions that are open in those snapshots would never end.
pub(crate) fn drop_snapshots(manifest: &mut Manifest) {
    for segment in &mut manifest.segments {
        segment.snapshot = None;
    }
}

/// The offset at which the manifest diverges from this log, if it does.
pub(crate) fn divergence(manifest: &Manifest, local: &LocalState) -> Option<Offset> {
    // Find the first local leader epoch that is newer than the manifest's. The manifest's writer cannot have seen that
    // epoch's records, so anything in the manifest from that epoch's start offset on diverges.
    let later = local.epochs.iter().find(|one| one.epoch > manifest.leader_epoch);
    // Below the local log start there are no local epochs to compare with. But epochs never decrease, so a manifest
    // epoch in that range diverges if it is higher than the first local epoch.
    let unknown = local.epochs.first().and_then(|first| {
        let above = manifest.epochs.iter().find(|one| one.epoch > first.epoch);
        above.filter(|one| one.start < local.start)
    });
    let differs = |offset: &Offset| {
        let both = manifest.epoch_of(*offset).zip(epoch_at(&local.epochs, *offset));
        both.is_some_and(|(stored, ours)| stored != ours)
    };
    let changes = manifest.epochs.iter().chain(&local.epochs).map(|one| one.start);
    let borders = changes.chain(manifest.segments.iter().map(|one| one.base)).chain([local.start]);
    let different = borders.filter(|offset| *offset >= local.start).filter(differs);
    let limits = later.into_iter().chain(unknown).map(|one| one.start).chain(different);
    let limit = limits.fold(local.end.next(), Ord::min);
    manifest.end().covers(limit).then_some(limit)
}

/// Truncates the manifest at `limit`. The removed segments move to `manifest.cut`, which keeps them for the operator.
///
/// The remaining segments keep their lists of aborted transactions. The coordinator's decision to abort stands even if
/// the new log has lost the marker.
pub(crate) fn truncate(manifest: &mut Manifest, limit: Offset) {
    // Lower the start offset too, or the new records from `limit` on would count as deleted.
    manifest.start = manifest.start.min(limit);
    let whole = manifest.segments.partition_point(|one| !one.end.covers(limit));
    for segment in manifest.segments.split_off(whole) {
        if !manifest.references(segment.name()) {
            manifest.cut.push(segment);
        }
        if segment.base.max(manifest.start) < limit {
            manifest.segments.push(Segment { end: limit.as_end(), snapshot: None, ..segment });
        }
    }
    trim_epochs(manifest);
}

/// Advances the manifest's start offset. Returns the names of the segments that this removes from the manifest.
pub(crate) fn move_start(manifest: &mut Manifest, start: Offset) -> Vec<SegmentName> {
    manifest.start = start;
    let entries = manifest.segments.iter().chain(&manifest.cut);
    let dropped = entries.filter(|one| !one.end.covers(start)).map(Segment::name).collect();
    manifest.segments.retain(|one| one.end.covers(start));
    manifest.cut.retain(|one| one.end.covers(start));
    trim_epochs(manifest);
    dropped
}

fn trim_epochs(manifest: &mut Manifest) {
    let (start, end) = (manifest.start, manifest.end());
    let old = std::mem::take(&mut manifest.epochs);
    add_epochs(&mut manifest.epochs, &old, start, end);
}

/// Appends to `epochs` the leader epochs in `from` that cover the offsets `start..end`.
fn add_epochs(epochs: &mut Vec<EpochStart>, from: &[EpochStart], start: Offset, end: EndOffset) {
    for one in from.iter().filter(|one| end.covers(one.start.max(start))) {
        let start = one.start.max(start);
        // Drop the previous epoch if it has no records, because this epoch replaces it.
        epochs.pop_if(|last| last.start >= start);
        if epochs.last().is_none_or(|last| last.epoch != one.epoch) {
            epochs.push(EpochStart { epoch: one.epoch, start });
        }
    }
}

pub(crate) fn add_segment(manifest: &mut Manifest, segment: Segment, local: &LocalState) {
    add_epochs(&mut manifest.epochs, &local.epochs, segment.base, segment.end);
    manifest.segments.push(segment);
}

/// The local segment to upload next, and the first offset to take from it.
pub(crate) fn next_upload(
    manifest: &Manifest,
    local: &LocalState,
    now_ms: i64,
) -> Option<(Offset, LocalSegment)> {
    let from = manifest.end().next().max(local.start);
    let segment = local.segments.iter().find(|one| one.end.covers(from))?;
    if segment.end > local.last_stable || local.is_copy_disabled {
        return None;
    }
    let newer = local.segments.iter().filter(|one| one.end > segment.end);
    let newer_bytes = local.active_bytes + newer.map(|one| one.bytes).sum::<u64>();
    match local.copy_lag.is_over(segment.modified_ms, newer_bytes, now_ms) {
        true => Some((from, *segment)),
        false => None,
    }
}

/// The new log start offset after applying retention to the remote and local segments together, or `None` if no segment
/// has expired.
pub(crate) fn retained_start(
    manifest: &Manifest,
    local: &LocalState,
    now_ms: i64,
) -> Option<Offset> {
    // As in Kafka, do not count the size of a local segment whose start is already uploaded, so that no byte is counted
    // twice.
    let remote_end = manifest.end();
    let counted = |base: Offset, bytes: u64| if remote_end.covers(base) { 0 } else { bytes };
    let since_ms = |one: &Segment| match one.max_timestamp {
        largest @ 0.. if local.retention_by_timestamp => largest,
        _ => one.newest_ms,
    };
    let remote = manifest.segments.iter().map(|one| (one.end, one.bytes, since_ms(one)));
    let beyond = local.segments.iter().filter(|one| one.end > remote_end);
    let beyond = beyond.map(|one| (one.end, counted(one.base, one.bytes), one.newest_ms));
    let active_base = local.segments.last().map_or(local.start, |last| last.end.next());
    let active_bytes = counted(active_base, local.active_bytes);
    let limit = local.last_stable.max(remote_end);
    let end = expired_end(remote.chain(beyond), active_bytes, limit, local.retention, now_ms)?;
    // If the manifest has a gap of lost offsets after the expired segments, move the start offset past the gap too.
    // Those records are older than the next segment, and no consumer could read past them.
    let next = manifest.segments.iter().find(|one| one.end > end);
    Some(end.next().max(next.map_or(local.start, |one| one.base)))
}

/// The manifest without the arrivals that a clock has stamped while it was ahead, because they would stop retention.
/// `None` if it has none.
pub(crate) fn without_future_arrivals(manifest: &Manifest, local: &LocalState) -> Option<Manifest> {
    let limit_ms = local.trusted_now_ms?.saturating_add(ARRIVAL_AHEAD_MS_MAX);
    let latest_ms = |one: &Segment| limit_ms.max(one.max_timestamp);
    if manifest.segments.iter().all(|one| one.newest_ms <= latest_ms(one)) {
        return None;
    }
    let mut lowered = manifest.clone();
    for one in &mut lowered.segments {
        one.newest_ms = one.newest_ms.min(latest_ms(one));
    }
    Some(lowered)
}

/// The offset before which the local log may delete everything.
pub(crate) fn local_start(manifest: &Manifest, local: &LocalState, now_ms: i64) -> Offset {
    // Apply no local retention until the cluster metadata says that this partition has uploads. Until then, a missing
    // manifest would go unnoticed.
    if !local.has_uploads {
        return manifest.start;
    }
    let segments = local.segments.iter().filter(|one| one.end.covers(manifest.start));
    // If a segment's newest timestamp is in the future, use only its arrival, as Kafka does. A future timestamp
    // would keep an uploaded segment on the local disk beyond its retention.
    let segments = segments.map(|one| {
        let since_ms = if one.newest_ms > now_ms { one.modified_ms } else { one.newest_ms };
        (one.end, one.bytes, since_ms.max(one.modified_ms))
    });
    let end =
        expired_end(segments, local.active_bytes, manifest.end(), local.local_retention, now_ms);
    end.map_or(manifest.start, EndOffset::next)
}

/// Applies Kafka's retention rules to closed segments, each given as `(end offset, size, start of its age)`. Returns
/// the end offset of the last expired segment, which is at most `limit`.
fn expired_end(
    segments: impl Iterator<Item = (EndOffset, u64, i64)> + Clone,
    active_bytes: u64,
    limit: EndOffset,
    retention: Retention,
    now_ms: i64,
) -> Option<EndOffset> {
    let mut left = active_bytes + segments.clone().map(|(_, bytes, _)| bytes).sum::<u64>();
    let mut last = None;
    for (end, bytes, newest_ms) in segments {
        left -= bytes;
        let age_ms = u64::try_from(now_ms.saturating_sub(newest_ms)).unwrap_or(0);
        let goes = retention.ms.is_some_and(|ms| age_ms > ms)
            || retention.bytes.is_some_and(|most| left >= most);
        if !goes || end > limit {
            break;
        }
        last = Some(end);
    }
    last
}

/// Whether the remote objects of segment `name` may be deleted. `manifest` must have been written by this leader.
///
/// Objects after the manifest's last segment or in a gap are kept, so that rolling the manifest back to an older
/// version destroys no data.
pub(crate) fn is_garbage(manifest: &Manifest, name: SegmentName) -> bool {
    let (base, term) = name;
    term <= manifest.term
        && (base < manifest.start || manifest.segment_of(base).is_some())
        && !manifest.references(name)
}
