//! An adoption as its caller sees it.

use super::topics::{How, OpenTransaction, TopicPlan};
use crate::Error;
use headwater_log::check::RepairStep;
use serde::Serialize;

/// The steps of an adoption.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Whether all topics were adopted.
    pub executed: bool,
    /// The topics.
    pub topics: Vec<Topic>,
    /// The sources hold committed offsets of groups, which are not adopted.
    pub groups_left_behind: bool,
    /// The cluster has other brokers. They get no replica of the topics.
    #[serde(skip)]
    pub has_other_brokers: bool,
    /// The error that has ended the execution. Topics that are not adopted can be adopted again.
    #[serde(skip)]
    pub error: Option<Error>,
}

/// The adoption of one topic.
#[derive(Debug, Serialize)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id after the adoption.
    pub id: String,
    /// The id is new: the folders name none or a deleted topic, or the cluster has other brokers.
    pub new_id: bool,
    /// The partitions that the sources hold.
    pub partitions: Vec<Partition>,
    /// Partitions that are made empty.
    pub empty: Vec<i32>,
    /// The reasons why it cannot be adopted.
    pub refused: Vec<String>,
    /// Whether the metadata has it now.
    pub adopted: bool,
}

/// The adoption of one partition.
#[derive(Debug, Serialize)]
pub struct Partition {
    /// Its index.
    pub partition: i32,
    /// The folder that it comes from.
    pub source: String,
    /// `copy`, `rename` or `in-place`.
    pub how: &'static str,
    /// The size of its segments.
    pub bytes: u64,
    /// The first offset.
    pub start_offset: i64,
    /// The offset behind the last record.
    pub end_offset: i64,
    /// The repairs that it needs, in words.
    pub steps: Vec<String>,
    /// The transactions that were open when its broker stopped.
    pub open_transactions: Vec<OpenTransaction>,
}

impl Report {
    /// Whether a topic is refused. Then an execution adopts none.
    pub fn is_refused(&self) -> bool {
        self.topics.iter().any(|topic| !topic.refused.is_empty())
    }
}

impl Topic {
    pub(super) fn of(topic: &TopicPlan) -> Self {
        Self {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            new_id: topic.new_id,
            partitions: topic
                .partitions
                .values()
                .map(|partition| Partition {
                    partition: partition.source.partition.0,
                    source: partition.source.folder.display().to_string(),
                    how: match partition.how {
                        How::Copy => "copy",
                        How::Rename => "rename",
                        How::InPlace => "in-place",
                    },
                    bytes: partition.bytes,
                    start_offset: partition.start,
                    end_offset: partition.end,
                    steps: partition.steps.iter().map(RepairStep::to_string).collect(),
                    open_transactions: partition.open_transactions.clone(),
                })
                .collect(),
            empty: topic.missing.clone(),
            refused: topic.refused.clone(),
            adopted: topic.adopted,
        }
    }
}
