//! The offsets of a sink in its consumer group, in the JSON of Java's REST API.

use super::OffsetsError;
use crate::task::admin_error;
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteGroupOffsets, DeleteGroups, ListGroupOffsets,
    PartitionKey,
};
use headwater_client::{AdminClient, AdminError, ErrorCode};
use headwater_connector::{Error, Json, TopicPartition, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A change waits so long for the tasks of a stopped connector to leave their group.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// `None` resets a partition.
pub(crate) type Changes = BTreeMap<TopicPartition, Option<i64>>;

pub(crate) async fn list(admin: &AdminClient, group: String) -> Result<Vec<(Json, Json)>, Error> {
    let call = ListGroupOffsets { groups: vec![group], require_stable: false };
    let mut rows = Vec::new();
    for outcome in admin.list_group_offsets(call).await.into_values() {
        let offsets = match outcome {
            Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => continue,
            outcome => outcome.map_err(|error| admin_error(&error))?,
        };
        rows.extend(offsets.into_iter().map(|(key, committed)| {
            let partition = json!({"kafka_topic": key.topic, "kafka_partition": key.partition});
            (partition, json!({"kafka_offset": committed.offset}))
        }));
    }
    Ok(rows)
}

/// As in Java, a number may be given as text.
pub(crate) fn parse(rows: &[(Json, Option<Json>)]) -> Result<Changes, OffsetsError> {
    let number = |json: &Json, name| {
        let field = json.get(name)?;
        field.as_i64().or_else(|| field.as_str()?.parse().ok()).filter(|it| *it >= 0)
    };
    let invalid = |rule: &str| OffsetsError::Invalid(rule.to_owned());
    let row = |(partition, offset): &(Json, Option<Json>)| {
        let topic = partition.get("kafka_topic").and_then(Json::as_str);
        let index = number(partition, "kafka_partition").and_then(|it| i32::try_from(it).ok());
        let (topic, index) = topic.zip(index).ok_or_else(|| {
            invalid("a sink's partition needs a kafka_topic, and a kafka_partition of 0 or more")
        })?;
        let offset = offset.as_ref().filter(|it| !it.is_null()).map(|offset| {
            number(offset, "kafka_offset").ok_or_else(|| {
                invalid("a sink's offset is null, or has a kafka_offset of 0 or more")
            })
        });
        Ok(((topic.into(), index), offset.transpose()?))
    };
    rows.iter().map(row).collect()
}

/// Without changes, it deletes the group.
pub(crate) async fn alter(
    admin: &AdminClient,
    group: &str,
    changes: Option<&Changes>,
) -> Result<(), Error> {
    let deadline = Instant::now() + LEAVE_TIME_MAX;
    loop {
        let Some(error) = attempt(admin, group, changes).await else { return Ok(()) };
        let has_members = matches!(
            error.error_code(),
            Some(
                ErrorCode::UnknownMemberId
                    | ErrorCode::NonEmptyGroup
                    | ErrorCode::GroupSubscribedToTopic
            )
        );
        if !has_members {
            return Err(admin_error(&error));
        }
        if Instant::now() >= deadline {
            return Err(Error::transient(format_args!(
                "the group {group} still has members; try again when all tasks have stopped"
            )));
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns the first error.
async fn attempt(
    admin: &AdminClient,
    group: &str,
    changes: Option<&Changes>,
) -> Option<AdminError> {
    let mut outcomes = Vec::new();
    let (mut offsets, mut partitions) = (BTreeMap::new(), Vec::new());
    for ((topic, index), offset) in changes.into_iter().flatten() {
        let key = PartitionKey::new(&**topic, *index);
        match offset {
            Some(offset) => drop(offsets.insert(key, CommittedOffset::new(*offset))),
            None => partitions.push(key),
        }
    }
    if changes.is_none() {
        let call = DeleteGroups { groups: vec![group.to_owned()] };
        outcomes.extend(admin.delete_groups(call).await.into_values());
    }
    if !offsets.is_empty() {
        let call = AlterGroupOffsets { group: group.to_owned(), offsets };
        outcomes.extend(admin.alter_group_offsets(call).await.into_values());
    }
    if !partitions.is_empty() {
        let call = DeleteGroupOffsets { group: group.to_owned(), partitions };
        outcomes.extend(admin.delete_group_offsets(call).await.into_values());
    }
    let mut errors = outcomes.into_iter().filter_map(Result::err);
    errors.find(|error| error.error_code() != Some(ErrorCode::GroupIdNotFound))
}
