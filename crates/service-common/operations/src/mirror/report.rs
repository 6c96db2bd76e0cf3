//! The descriptions of mirrors.

use headwater_protocol::extension::mirror::{difference_id, finding, state};
use headwater_protocol::messages::mirror::MirrorFinding;
use headwater_types::hidden;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The state of a mirror or of one of its topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum State {
    /// Records are copied.
    Mirroring,
    /// Nothing is copied.
    Paused,
    /// The cut-over waits for the last record.
    Stopping,
    /// The topics take writes. This is final.
    Stopped,
    /// The topic is about to be copied again.
    Recovering,
    /// A partition of the topic cannot be copied. A mirror never has this state.
    Failed,
    /// The source has deleted the topic, and the copy is kept. A mirror never has this state.
    Deleted,
}

impl State {
    pub(super) fn of(code: i8) -> Self {
        match code {
            state::PAUSED => Self::Paused,
            state::STOPPING => Self::Stopping,
            state::STOPPED => Self::Stopped,
            state::RECOVERING => Self::Recovering,
            _ => Self::Mirroring,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Something that an operator should know about a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A stable word, such as `lag`, `failure`, `source` or `active-group`.
    pub kind: String,
    /// The topic, group or user that it is about. It may be empty.
    pub subject: String,
    /// The text for people.
    pub message: String,
    /// Whether it is in the way of a cut-over, or of a new mirror.
    pub is_blocker: bool,
    /// The id for [`accept`](super::accept), if it is a difference, an open transaction or a job that blocks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

impl Finding {
    pub(super) fn new(kind: &str, subject: &str, message: String, is_blocker: bool) -> Self {
        let id = difference_id(kind, subject, &message);
        // The id is a checksum of the text, so that of a changed text would accept nothing.
        let is_changed = message.contains("[hidden:") || message.starts_with(hidden::NAMELESS);
        let id = id.filter(|_| !is_changed && (is_blocker || kind != finding::ACTIVE_JOB));
        Self { kind: kind.to_owned(), subject: subject.to_owned(), message, is_blocker, id }
    }

    pub(super) fn of(told: &MirrorFinding) -> Self {
        Self::new(&told.kind, &told.subject, told.message.to_string(), told.is_blocker)
    }
}

/// One partition. Its numbers are `None` after the stop, and while its leader has not told them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionReport {
    /// The partition's number.
    pub partition: i32,
    /// The copy's high watermark.
    pub end: Option<i64>,
    /// The copy's last stable offset. It is below `end` while a transaction is open.
    pub last_stable: Option<i64>,
    /// The source's high watermark at the last contact.
    pub source_end: Option<i64>,
    /// The offsets from `end` to `source_end`. It is `None` while `source_end` may be out of date: during a pause, after a
    /// failure, and while the source does not answer.
    pub lag: Option<i64>,
    /// The time since the source last answered.
    pub contact_age_ms: Option<i64>,
    /// Why the partition is not copied any more.
    pub failure: Option<String>,
}

impl PartitionReport {
    /// The offsets from `end` to `source_end`, however old that is.
    pub fn last_known_lag(&self) -> Option<i64> {
        Some(self.source_end?.saturating_sub(self.end?).max(0))
    }
}

/// One topic of a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TopicReport {
    /// The topic's name in both clusters.
    pub name: String,
    /// Its state.
    pub state: State,
    /// The sum over its partitions, or `None` while one is unknown. It is 0 after the stop, and for a deleted topic.
    pub lag: Option<i64>,
    /// All its partitions, in order.
    pub partitions: Vec<PartitionReport>,
}

impl TopicReport {
    /// The lag at the last contact with the source. The source may have grown since.
    pub fn last_known_lag(&self) -> Option<i64> {
        self.lag.or_else(|| sum(self.partitions.iter().map(PartitionReport::last_known_lag)))
    }
}

pub(super) fn sum(mut lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.try_fold(0_i64, |sum, lag| Some(sum.saturating_add(lag?)))
}

/// One mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MirrorReport {
    /// The mirror's name.
    pub name: String,
    /// It governs new topics, ACLs and quotas. Each topic has a state of its own.
    pub state: State,
    /// The mirror reads no other cluster.
    pub source_cluster_id: String,
    /// Its settings, with `[hidden]` in the place of each secret.
    pub settings: BTreeMap<String, String>,
    /// The sum over its topics. It is `None` while one is unknown, and while the source may have topics but none is copied.
    pub lag: Option<i64>,
    /// The time until the lag is gone, if it shrinks.
    pub seconds_left: Option<u64>,
    /// Its topics, by name.
    pub topics: Vec<TopicReport>,
    /// The blockers come first.
    pub findings: Vec<Finding>,
}

/// The outlook for a new mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CheckReport {
    /// The id of the cluster that has answered.
    pub source_cluster_id: String,
    /// The included topics.
    pub topics: Vec<String>,
    /// The number of their partitions.
    pub partitions: usize,
    /// Missing permissions, missing disk space, name conflicts and unsupported settings.
    pub findings: Vec<Finding>,
}
