//! Deletes all records of a topic, or of some of its partitions. The topic, its configs and its end offsets stay.

use crate::groups::TopicPartitions;
use crate::groups::places::logs;
use crate::groups::selection::existing;
use crate::report::noted;
use crate::{Error, ItemError, Status};
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, DeleteRecords, DescribeConfigs, PartitionKey};
use headwater_types::topics::DELETION_PROTECTION;
use headwater_types::{EndOffset, ErrorCode};
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::Range;

/// The records to delete.
#[derive(Debug)]
pub struct Plan {
    report: Report,
}

/// The partitions that have something to delete.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The partitions, in order.
    pub partitions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The offsets to delete in one partition.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The log's first offset before the change.
    pub start: i64,
    /// Its first offset afterwards.
    pub end: i64,
    /// How far the change has come.
    pub status: Status,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// Looks up where the logs end. Records that arrive later stay.
///
/// # Errors
/// The topic or a partition does not exist, the topic is compacted or protected, or a leader does not answer.
pub async fn plan(admin: &AdminClient, topic: &TopicPartitions) -> Result<Plan, Error> {
    Ok(Plan::deleting(deletable_logs(admin, topic).await?))
}

/// The offsets of each selected log, if the brokers may delete its records.
pub(crate) async fn deletable_logs(
    admin: &AdminClient,
    topic: &TopicPartitions,
) -> Result<BTreeMap<PartitionKey, Range<i64>>, Error> {
    let mut errors = Vec::new();
    let keys = existing(admin, std::slice::from_ref(topic), &mut errors).await;
    let logs = logs(admin, &keys, &mut errors).await;
    if let Some(error) = errors.into_iter().next() {
        return Err(error);
    }
    if let Some(key) = logs.keys().next() {
        check_configs(admin, &key.topic).await?;
    }
    Ok(logs)
}

/// A deletion does not need `DESCRIBE_CONFIGS`. If the configs are unknown, the brokers decide at execution.
async fn check_configs(admin: &AdminClient, topic: &str) -> Result<(), Error> {
    let names = ["cleanup.policy", DELETION_PROTECTION].map(str::to_owned);
    let resource = (ConfigResource::topic(topic), Some(names.into()));
    let call = DescribeConfigs { resources: [resource].into(), ..Default::default() };
    for entry in admin.describe_configs(call).await.into_values().flatten().flatten() {
        let value = entry.value.unwrap_or_default();
        if entry.name == DELETION_PROTECTION && value == "true" {
            return Err(Error::Protected(topic.to_owned()));
        } else if value.contains("compact") && !value.contains("delete") {
            return Err(Error::Compacted(topic.to_owned()));
        }
    }
    Ok(())
}

impl Plan {
    /// A plan that deletes these offsets. Each range begins at the start of its log.
    pub(crate) fn deleting(ranges: BTreeMap<PartitionKey, Range<i64>>) -> Self {
        let rows = ranges.into_iter().filter(|(_, range)| !range.is_empty());
        let rows = rows.map(|(key, range)| Row {
            topic: key.topic,
            partition: key.partition,
            start: range.start,
            end: range.end,
            status: Status::Planned,
            error: None,
        });
        Self { report: Report { partitions: rows.collect(), errors: Vec::new() } }
    }

    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Deletes the records.
    ///
    /// # Errors
    /// The topic is compacted, so the brokers delete nothing.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        let mut report = self.report;
        let key = |row: &Row| PartitionKey::new(&row.topic, row.partition);
        let before = report.partitions.iter().map(|row| (key(row), Some(EndOffset(row.end))));
        let call = DeleteRecords { before: before.collect(), timeout_ms: 0 };
        let mut outcomes = admin.delete_records(call).await;
        for row in &mut report.partitions {
            (row.status, row.error) = match outcomes.remove(&key(row)) {
                None => continue,
                Some(Ok(_)) => (Status::Done, None),
                Some(Err(error)) if error.error_code() == Some(ErrorCode::PolicyViolation) => {
                    return Err(Error::Compacted(row.topic.clone()));
                }
                Some(Err(error)) => (Status::Failed, Some(noted(&mut report.errors, error))),
            };
        }
        Ok(report)
    }
}
