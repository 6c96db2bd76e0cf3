//! Finds the stored records that a resuming cluster would delete sooner than the store's last owner.
//!
//! A backup has the retention of its day. So each leader notes its retention in the manifest, and a resume compares the
//! two before it changes anything. Records that both would delete are no loss.

use crate::decide::retained_start;
use crate::local::{LocalState, Retention};
use crate::manifest::Manifest;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The entry of a manifest's `configs` that holds the leader's retention as `MS,BYTES`, even if the topic inherits it.
/// Release 0.1.4 does not write it.
pub const RETENTION_CONFIG: &str = "headwater.retention";

const MS: &str = "retention.ms";
const BYTES: &str = "retention.bytes";
const NO_LIMIT: i64 = -1;

impl Retention {
    /// The value of [`RETENTION_CONFIG`].
    pub fn to_config(self) -> String {
        format!("{},{}", config_value(self.ms), config_value(self.bytes))
    }
}

/// A limit of one topic that deletes records which the store's last owner would keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The topic's name.
    pub topic: String,
    /// `retention.ms` or `retention.bytes`.
    pub config: String,
    /// Its value in this cluster.
    pub value: i64,
    /// A value that keeps the records.
    pub keeping_value: i64,
    /// The size of the stored segments that would be deleted at once. Others follow as they reach the limit.
    pub bytes_at_once: u64,
}

impl Loss {
    /// The list as JSON.
    pub fn encode_all(losses: &[Self]) -> Bytes {
        serde_json::json!(losses).to_string().into()
    }

    /// Reads the JSON of [`Loss::encode_all`].
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        serde_json::from_slice(bytes).ok()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {} has {}={}", self.topic, self.config, self.value)
    }
}

/// A topic's retention in the resuming cluster.
#[derive(Clone, Copy, Debug)]
pub struct TopicRetention {
    /// The limits in effect.
    pub limits: Retention,
    /// Whether the topic itself sets `retention.ms`.
    pub has_own_ms: bool,
    /// Whether the topic itself sets `retention.bytes`.
    pub has_own_bytes: bool,
}

impl TopicRetention {
    /// The losses in one topic's manifests.
    pub fn losses(self, manifests: &[Manifest], now_ms: i64) -> Vec<Loss> {
        let (mut by_age, mut by_size) = (self.limits, self.limits);
        (by_age.bytes, by_size.ms) = (None, None);
        let limits = [
            Limit { config: MS, value: by_age.ms, is_own: self.has_own_ms, alone: by_age },
            Limit {
                config: BYTES,
                value: by_size.bytes,
                is_own: self.has_own_bytes,
                alone: by_size,
            },
        ];
        limits.iter().filter_map(|limit| limit.loss(manifests, now_ms)).collect()
    }
}

struct Limit {
    config: &'static str,
    value: Option<u64>,
    is_own: bool,
    /// The retention without the other limit.
    alone: Retention,
}

impl Limit {
    fn loss(&self, manifests: &[Manifest], now_ms: i64) -> Option<Loss> {
        let (value, mut found) = (self.value?, None);
        for manifest in manifests.iter().filter(|one| !one.segments.is_empty()) {
            let bytes = self.expired_bytes(manifest, now_ms);
            let Some(keeping_value) = self.keeping_value(value, manifest, bytes) else { continue };
            let loss = found.get_or_insert_with(|| Loss {
                topic: manifest.location.topic.to_string(),
                config: self.config.to_owned(),
                value: config_value(self.value),
                keeping_value,
                bytes_at_once: 0,
            });
            loss.bytes_at_once += bytes;
            // The manifests differ if the owner stopped during a change. As unsigned, no limit is the largest.
            if keeping_value.cast_unsigned() > loss.keeping_value.cast_unsigned() {
                loss.keeping_value = keeping_value;
            }
        }
        found
    }

    /// `None` if `value` keeps all that the manifest's writer would keep.
    fn keeping_value(&self, value: u64, manifest: &Manifest, expired_bytes: u64) -> Option<i64> {
        let was_own = manifest.configs.contains_key(self.config);
        let is_in_doubt = match self.stored(manifest) {
            Some(stored) if stored < 0 => return Some(NO_LIMIT),
            Some(stored) if value < stored.cast_unsigned() => return Some(stored),
            // A topic's own `retention.ms` counts from the records' timestamps, and an inherited one from their arrival.
            Some(_) => self.config == MS && self.is_own && !was_own && expired_bytes > 0,
            // The writer's default is unknown.
            None => self.is_own || expired_bytes > 0,
        };
        if is_in_doubt { Some(NO_LIMIT) } else { None }
    }

    /// The limit of the manifest's writer, if it is known.
    fn stored(&self, manifest: &Manifest) -> Option<i64> {
        let noted = manifest.configs.get(RETENTION_CONFIG).and_then(|text| text.split_once(','));
        let text = match noted {
            Some((ms, _)) if self.config == MS => ms,
            Some((_, bytes)) => bytes,
            None => manifest.configs.get(self.config)?,
        };
        text.trim().parse().ok()
    }

    fn expired_bytes(&self, manifest: &Manifest, now_ms: i64) -> u64 {
        let local = LocalState {
            retention: self.alone,
            retention_by_timestamp: self.is_own,
            ..LocalState::default()
        };
        let Some(start) = retained_start(manifest, &local, now_ms) else { return 0 };
        manifest.segments.iter().filter(|one| !one.end.covers(start)).map(|one| one.bytes).sum()
    }
}

fn config_value(limit: Option<u64>) -> i64 {
    limit.map_or(NO_LIMIT, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{BlobDigest, RemoteLocation, Segment};
    use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex, Uuid};

    const NOW_MS: i64 = 1_000;

    /// One segment of 10 bytes. It arrived 100 ms ago, with timestamps from 500 ms ago.
    fn manifest(configs: &[(&str, &str)]) -> Manifest {
        let segment = Segment {
            base: Offset(0),
            end: EndOffset(1),
            term: 1,
            bytes: 10,
            max_timestamp: NOW_MS - 500,
            newest_ms: NOW_MS - 100,
            index: BlobDigest { bytes: 0, crc: 0 },
            snapshot: None,
        };
        let partition = PartitionIndex(0);
        Manifest {
            location: RemoteLocation { topic: "t".into(), tier_id: Uuid::ZERO, partition },
            cluster_id: String::new(),
            leader_epoch: LeaderEpoch(0),
            term: 1,
            revision: 1,
            start: Offset(0),
            segments: vec![segment],
            epochs: Vec::new(),
            cut: Vec::new(),
            partitions: 1,
            configs: configs.iter().map(|&(name, text)| (name.into(), text.into())).collect(),
        }
    }

    #[test]
    fn only_records_that_the_last_owner_would_keep_are_a_loss() {
        let noted = |text| [(RETENTION_CONFIG, text)].to_vec();
        for (stored, ms, has_own_ms, expected) in [
            (noted("50,-1"), 50, false, None),
            (noted("9000,-1"), 50, false, Some((9_000, 10))),
            (noted("9000,-1"), 200, false, Some((9_000, 0))),
            (noted("-1,-1"), 200, false, Some((-1, 0))),
            (noted("200,-1"), 200, true, Some((-1, 10))),
            // Release 0.1.4 has written these.
            (vec![(MS, "50")], 50, true, None),
            (vec![(MS, "9000")], 50, true, Some((9_000, 10))),
            (vec![], 200, false, None),
            (vec![], 50, false, Some((-1, 10))),
            (vec![], 9_000, true, Some((-1, 0))),
        ] {
            let limits = Retention { ms: Some(ms), bytes: None };
            let retention = TopicRetention { limits, has_own_ms, has_own_bytes: false };
            let losses = retention.losses(&[manifest(&stored)], NOW_MS);
            let found: Vec<_> =
                losses.iter().map(|it| (it.keeping_value, it.bytes_at_once)).collect();
            assert_eq!(found, Vec::from_iter(expected), "{stored:?} {ms} {has_own_ms}");
        }
    }
}
