//! Reads and writes the manifest as JSON.
//!
//! In every version the text begins with `{"crc32c":"XXXXXXXX",`, and that checksum covers all bytes after it. So a
//! damaged manifest is never taken for a newer one.

use crate::error::Error;
use crate::manifest::{BlobDigest, EpochStart, Manifest, RemoteLocation, Segment};
use crate::store::{Store, Version};
use bytes::Bytes;
use headwater_protocol::records::crc32c;
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex};
use serde_json::Value;
use std::collections::BTreeMap;

const VERSION: u64 = 1;

pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 << 20;

/// The maximum number of segments in a manifest, counting both `segments` and the truncated ones in `cut`. This leaves
/// a quarter of the manifest's size limit for its other fields.
pub(crate) const SEGMENTS_MAX: usize = 200_000;

/// The maximum size of an index or a producer snapshot. It bounds memory use, because each is read into memory whole.
const BLOB_BYTES_MAX: u64 = 1 << 30;

/// The size limit of a segment's batches, so that no sum of sizes overflows.
const SEGMENT_BYTES_MAX: u64 = 1 << 40;

/// Reads and checks a partition's manifest.
pub fn load(store: &dyn Store, location: &RemoteLocation) -> Result<Manifest, Error> {
    load_with_version(store, location).map(|(manifest, _)| manifest)
}

pub(crate) fn load_with_version(
    store: &dyn Store,
    location: &RemoteLocation,
) -> Result<(Manifest, Version), Error> {
    let (bytes, version) = store.get(&location.manifest_key(), MANIFEST_BYTES_MAX)?;
    Ok((decode(&bytes, location)?, version))
}

/// Increments the manifest's revision and writes the manifest, provided that the stored object's version is still
/// `expected`.
pub(crate) fn save(
    store: &dyn Store,
    manifest: &mut Manifest,
    expected: Option<&Version>,
) -> Result<Version, Error> {
    manifest.revision += 1;
    let (key, bytes) = (manifest.location.manifest_key(), encode(manifest));
    let is_large = bytes.len() as u64 > MANIFEST_BYTES_MAX;
    if let Some(flaw) =
        violated_invariant(manifest).or(is_large.then_some("it is larger than 64 MiB"))
    {
        return Err(Error::misconfigured(format!("a new {key} cannot be written: {flaw}")));
    }
    store.put_if(&key, bytes, expected)
}

fn head(crc: u32) -> String {
    format!(r#"{{"crc32c":"{crc:08x}","#)
}

pub(crate) fn with_checksum(rest: &str) -> Bytes {
    Bytes::from(head(crc32c(rest.as_bytes())) + rest)
}

pub(crate) fn has_checksum(bytes: &[u8]) -> bool {
    let parts = bytes.split_at_checked(head(0).len());
    parts.is_some_and(|(first, rest)| first == head(crc32c(rest)).as_bytes())
}

/// Encodes the manifest as JSON, with one line per segment.
pub(crate) fn encode(manifest: &Manifest) -> Bytes {
    let Manifest { location, leader_epoch, term, revision, start, partitions, .. } = manifest;
    let text = |text: &str| Value::from(text).to_string();
    let (topic, cluster_id) = (text(&location.topic), text(&manifest.cluster_id));
    let (tier_id, partition) = (location.tier_id, location.partition);
    let configs = manifest.configs.iter().map(|(name, value)| text(name) + ":" + &text(value));
    let configs = join(configs);
    let epochs = join(manifest.epochs.iter().map(|one| format!("[{},{}]", one.epoch, one.start)));
    let segments = join(manifest.segments.iter().map(encode_segment));
    let cut = join(manifest.cut.iter().map(encode_segment));
    with_checksum(&format!(
        r#""version":{VERSION},"topic":{topic},"tier_id":"{tier_id}","partition":{partition},
"cluster_id":{cluster_id},"leader_epoch":{leader_epoch},"term":{term},"revision":{revision},
"partitions":{partitions},"configs":{{{configs}}},
"start":{start},"epochs":[{epochs}],
"segments":[{segments}],
"cut":[{cut}]}}
"#
    ))
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(",")
}

fn encode_segment(segment: &Segment) -> String {
    let Segment { base, end, term, bytes, max_timestamp, newest_ms, .. } = segment;
    let blob = |blob: BlobDigest| format!("[{},{}]", blob.bytes, blob.crc);
    let index = blob(segment.index);
    let snapshot = segment.snapshot.map_or_else(|| "null".to_owned(), blob);
    format!(
        "\n{{\"base\":{base},\"end\":{end},\"term\":{term},\"bytes\":{bytes},\
         \"max_timestamp\":{max_timestamp},\"newest_ms\":{newest_ms},\
         \"index\":{index},\"snapshot\":{snapshot}}}"
    )
}

pub(crate) fn decode(bytes: &[u8], location: &RemoteLocation) -> Result<Manifest, Error> {
    let key = location.manifest_key();
    if !has_checksum(bytes) {
        return Err(Error::damaged(&key, "its checksum is wrong"));
    }
    let json: Value = serde_json::from_slice(bytes).map_err(|error| Error::damaged(&key, error))?;
    let version: Option<u64> = number(json.get("version"));
    if let Some(newer) = version.filter(|version| *version > VERSION) {
        return Err(Error::newer_format(&key, newer));
    }
    let Some(manifest) = parse(&json).filter(|_| version == Some(VERSION)) else {
        return Err(Error::damaged(&key, "a field is missing or malformed"));
    };
    if manifest.location != *location {
        return Err(Error::damaged(
            &key,
            format!("it belongs into {}", manifest.location.prefix()),
        ));
    }
    match violated_invariant(&manifest) {
        Some(flaw) => Err(Error::damaged(&key, flaw)),
        None => Ok(manifest),
    }
}

fn number<T: TryFrom<i64>>(json: Option<&Value>) -> Option<T> {
    T::try_from(json?.as_i64()?).ok()
}

fn list<T>(json: Option<&Value>, parse: fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    json?.as_array()?.iter().map(parse).collect()
}

fn parse(json: &Value) -> Option<Manifest> {
    let mut configs = BTreeMap::new();
    for (name, value) in json.get("configs")?.as_object()? {
        configs.insert(name.clone(), value.as_str()?.to_owned());
    }
    Some(Manifest {
        location: RemoteLocation {
            topic: json.get("topic")?.as_str()?.into(),
            tier_id: json.get("tier_id")?.as_str()?.parse().ok()?,
            partition: PartitionIndex(number(json.get("partition"))?),
        },
        cluster_id: json.get("cluster_id")?.as_str()?.to_owned(),
        leader_epoch: LeaderEpoch(number(json.get("leader_epoch"))?),
        term: number(json.get("term"))?,
        revision: number(json.get("revision"))?,
        start: Offset(number(json.get("start"))?),
        segments: list(json.get("segments"), parse_segment)?,
        epochs: list(json.get("epochs"), parse_epoch)?,
        cut: list(json.get("cut"), parse_segment)?,
        partitions: number(json.get("partitions"))?,
        configs,
    })
}

fn parse_segment(json: &Value) -> Option<Segment> {
    let snapshot = json.get("snapshot")?;
    Some(Segment {
        base: Offset(number(json.get("base"))?),
        end: EndOffset(number(json.get("end"))?),
        term: number(json.get("term"))?,
        bytes: number(json.get("bytes"))?,
        max_timestamp: number(json.get("max_timestamp"))?,
        newest_ms: number(json.get("newest_ms"))?,
        index: parse_blob(json.get("index")?)?,
        snapshot: if snapshot.is_null() { None } else { Some(parse_blob(snapshot)?) },
    })
}

fn parse_blob(json: &Value) -> Option<BlobDigest> {
    let [bytes, crc] = json.as_array()?.as_slice() else { return None };
    Some(BlobDigest { bytes: number(Some(bytes))?, crc: number(Some(crc))? })
}

fn parse_epoch(json: &Value) -> Option<EpochStart> {
    let [epoch, start] = json.as_array()?.as_slice() else { return None };
    let (epoch, start) = (number(Some(epoch))?, number(Some(start))?);
    Some(EpochStart { epoch: LeaderEpoch(epoch), start: Offset(start) })
}

/// Describes the first invariant that the manifest violates, or returns `None` if the manifest is valid.
fn violated_invariant(manifest: &Manifest) -> Option<&'static str> {
    let Manifest { segments, cut, epochs, start, .. } = manifest;
    let is_sound = |one: &Segment| {
        let blobs = one.index.bytes.max(one.snapshot.map_or(0, |blob| blob.bytes));
        one.base.0 >= 0
            && one.end.covers(one.base.max(*start))
            && one.term <= manifest.term
            && one.bytes <= SEGMENT_BYTES_MAX
            && blobs <= BLOB_BYTES_MAX
    };
    let rules = [
        (start.0 >= 0, "its start is negative"),
        (manifest.term <= manifest.revision, "its term is above its revision"),
        (segments.iter().chain(cut).all(is_sound), "a segment has an impossible entry"),
        (segments.is_sorted_by(|a, b| !a.end.covers(b.base)), "its segments overlap"),
        (epochs.is_sorted_by(|a, b| a.start < b.start), "its epochs are not sorted"),
        (epochs.iter().all(|one| manifest.end().covers(one.start)), "an epoch has no segment"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, flaw)| flaw)
}
