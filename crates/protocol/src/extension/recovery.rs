//! The steps of a mirror's recovery, as the `Mirror` API carries them.
//!
//! Each step travels as a `DescribedMirror` with the name of its topic, and its fields are the settings.

use crate::messages::mirror::{DescribedMirror, MirrorSetting};

/// Something that a recovery does to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The offsets from `offset` to `end` are saved and cut off. Only a recorded cut has `records`.
    Cut {
        /// The partition's index.
        partition: i32,
        /// The first offset that is cut off.
        offset: i64,
        /// The log's end offset before the cut.
        end: i64,
        /// The topic that holds the saved records.
        saved_in: String,
        /// The number of saved records.
        records: Option<u64>,
        /// The partition's first leader epoch after the cut.
        leader_epoch: i32,
    },
    /// The group's offsets go back to the cuts.
    Rewind {
        /// The group id.
        group: String,
    },
    /// The topic is replaced by a new copy.
    Copy {
        /// Why a cut is not enough.
        reason: String,
    },
    /// The topic cannot recover now.
    Wait {
        /// Why the topic must wait.
        reason: String,
    },
}

impl Step {
    /// Encodes a step of `topic` for a response.
    pub fn describe(&self, topic: &str) -> DescribedMirror {
        let fields = match self.clone() {
            Self::Cut { partition, offset, end, saved_in, records, leader_epoch } => vec![
                ("cut", partition.to_string()),
                ("offset", offset.to_string()),
                ("end", end.to_string()),
                ("saved.in", saved_in),
                ("records", records.map(|count| count.to_string()).unwrap_or_default()),
                ("leader.epoch", leader_epoch.to_string()),
            ],
            Self::Rewind { group } => vec![("rewind", group)],
            Self::Copy { reason } => vec![("copy", reason)],
            Self::Wait { reason } => vec![("wait", reason)],
        };
        let settings = fields.into_iter().map(|(name, value)| MirrorSetting {
            name: name.into(),
            value: value.into(),
            ..Default::default()
        });
        DescribedMirror { name: topic.into(), settings: settings.collect(), ..Default::default() }
    }

    /// `None` for a step that this release does not know.
    pub fn read(described: &DescribedMirror) -> Option<Self> {
        let field = |name: &str| {
            let setting = described.settings.iter().find(|one| *one.name == *name)?;
            Some(setting.value.to_string())
        };
        let first = described.settings.first()?;
        let value = first.value.to_string();
        Some(match &*first.name {
            "cut" => Self::Cut {
                partition: value.parse().ok()?,
                offset: field("offset")?.parse().ok()?,
                end: field("end")?.parse().ok()?,
                saved_in: field("saved.in")?,
                records: field("records")?.parse().ok(),
                leader_epoch: field("leader.epoch")?.parse().ok()?,
            },
            "rewind" => Self::Rewind { group: value },
            "copy" => Self::Copy { reason: value },
            "wait" => Self::Wait { reason: value },
            _ => return None,
        })
    }
}
