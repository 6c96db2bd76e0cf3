//! Brings cut segments back, as a stored topic that can be restored like any other.

use crate::chunk::{CHUNK_BYTES, verify_segment};
use crate::error::{Error, if_found};
use crate::format::{load, save};
use crate::manifest::{Manifest, RemoteLocation, Segment};
use crate::store::Store;
use headwater_protocol::records::crc32c;
use headwater_types::{PartitionIndex, Uuid};
use std::collections::BTreeMap;

/// Copies the next of `source`'s cut segments to the stored topic `name`. Each run of adjacent segments becomes one
/// partition, and keeps its offsets. Returns the topic's tier id and the copied bytes, or no bytes once the topic is
/// complete. It is safe to repeat. `store` must be a `Guard`.
pub fn copy_cut(
    store: &dyn Store,
    source: &Manifest,
    name: &str,
) -> Result<(Uuid, Option<u64>), Error> {
    let tier_id = tier_id_of(source, name);
    let runs: Vec<_> = source.cut.chunk_by(|one, next| one.end.next() == next.base).collect();
    for (index, run) in (0..).zip(&runs) {
        let location =
            RemoteLocation { topic: name.into(), tier_id, partition: PartitionIndex(index) };
        if if_found(load(store, &location))?.is_some() {
            continue;
        }
        let segments: Vec<_> = run.iter().map(|one| Segment { snapshot: None, ..*one }).collect();
        let (prefix, stored) = (location.prefix(), store.list(&location.prefix())?);
        let is_copied = |one: &&Segment| {
            let key = location.key(one, "chunks");
            key.strip_prefix(&prefix)
                .is_some_and(|name| stored.binary_search_by(|it| it.as_str().cmp(name)).is_ok())
        };
        if let Some(segment) = segments.iter().find(|one| !is_copied(one)) {
            copy_segment(store, &source.location, &location, segment)?;
            return Ok((tier_id, Some(segment.bytes)));
        }
        let mut manifest = Manifest {
            location,
            start: segments.first().map(|first| first.base).unwrap_or_default(),
            segments,
            epochs: Vec::new(),
            cut: Vec::new(),
            partitions: i32::try_from(runs.len()).unwrap_or(i32::MAX),
            configs: BTreeMap::new(),
            cluster_id: source.cluster_id.clone(),
            ..*source
        };
        save(store, &mut manifest, None)?;
    }
    Ok((tier_id, None))
}

/// Derives the id from the request, so that a repeated one continues the same copy.
fn tier_id_of(source: &Manifest, name: &str) -> Uuid {
    let names = source.cut.iter().map(|one| format!("{}-{} ", one.base, one.term));
    let text = source.location.prefix() + name + &names.collect::<String>();
    let (mut id, checksum) =
        (source.location.tier_id.0, (crc32c(text.as_bytes()) | 1).to_be_bytes());
    id.iter_mut().rev().zip(checksum).for_each(|(byte, mask)| *byte ^= mask);
    Uuid(id)
}

/// The index is written last, so it marks a finished copy.
fn copy_segment(
    store: &dyn Store,
    from: &RemoteLocation,
    to: &RemoteLocation,
    segment: &Segment,
) -> Result<(), Error> {
    let (key, mut position) = (from.key(segment, "log"), 0);
    store.upload(&to.key(segment, "log"), &mut || {
        let range = position..segment.bytes.min(position + CHUNK_BYTES as u64);
        position = range.end;
        (!range.is_empty()).then(|| store.get_range(&key, range)).transpose()
    })?;
    let mut index = Some(segment.index.read(store, &from.key(segment, "chunks"))?);
    store.upload(&to.key(segment, "chunks"), &mut || Ok(index.take()))?;
    verify_segment(store, to, segment, &mut |_| Ok(())).map(drop).inspect_err(|_| {
        let _ = to.delete(store, segment.name());
    })
}
