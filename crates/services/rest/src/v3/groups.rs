//! Consumer groups, with their members, assignments and lags.

use super::mixed::mixed_groups;
use super::resource::{Resource, collection};
use crate::call::{Call, answer};
use crate::lookup::only;
use crate::refusal::{Outcome, Refusal, code};
use headwater_client::admin::{GroupDescription, GroupMember, GroupState, GroupType, PartitionKey};
use headwater_http::Operation;
use headwater_operations::Error;
use headwater_operations::groups::lag::{self, Partition};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn missing(thing: &str) -> Refusal {
    Refusal::new(404, format_args!("There is no such {thing}"))
}

fn group_at(cluster: &Resource, id: &str) -> Resource {
    cluster.child("consumer-groups", "consumer-group", "consumer_group_id", id)
}

fn consumer_at(group: &Resource, id: &str) -> Resource {
    group.child("consumers", "consumer", "consumer_id", id)
}

fn lag_at(group: &Resource, topic: &str, partition: i32) -> Resource {
    group.child("lags", "lag", "topic_name", topic).partition(partition)
}

/// The path's group, and its place.
async fn find(call: &Call) -> Outcome<(GroupDescription, Resource)> {
    let id = call.name("group");
    let group = only(call.shared.admin.describe_groups([id.to_owned()]).await)?;
    if group.state == GroupState::Dead || group.kind == GroupType::Share {
        return Err(missing("consumer group"));
    }
    Ok((group, group_at(&Resource::cluster(call), id)))
}

pub(crate) async fn list(call: Call) -> Outcome {
    let (admin, mut ids) = (&call.shared.admin, Vec::new());
    for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
        let consumers =
            listed?.into_iter().filter(|it| ["", "consumer"].contains(&&*it.protocol_type));
        ids.extend(consumers.map(|it| it.group));
    }
    ids.retain(|id| call.caller.allows(Operation::Describe, headwater_http::Resource::Group(id)));
    let mut groups = Vec::new();
    for group in admin.describe_groups(ids).await.into_values() {
        match group.map_err(Refusal::from) {
            Err(deleted) if deleted.error_code == 404 => {}
            group => groups.push(group?),
        }
    }
    let mixed = mixed_groups(admin, &groups).await?;
    Ok(collection(&call, "KafkaConsumerGroup", groups.iter().map(|it| describe(&call, it, &mixed))))
}

pub(crate) async fn one(call: Call) -> Outcome {
    let (group, _) = find(&call).await?;
    let mixed = mixed_groups(&call.shared.admin, std::slice::from_ref(&group)).await?;
    Ok(answer(&describe(&call, &group, &mixed)))
}

fn describe(call: &Call, group: &GroupDescription, mixed: &BTreeSet<String>) -> Value {
    let cluster = Resource::cluster(call);
    let own = group_at(&cluster, &group.group);
    let coordinator = call.shared.admin.client().cluster().coordinator(&group.group);
    let state = match group.state {
        GroupState::PreparingRebalance => "PREPARING_REBALANCE".to_owned(),
        GroupState::CompletingRebalance => "COMPLETING_REBALANCE".to_owned(),
        GroupState::Other(_) => "UNKNOWN".to_owned(),
        _ => group.state.name().to_uppercase(),
    };
    let kind = if let GroupType::Other(_) = group.kind { "unknown" } else { group.kind.name() };
    let fields = json!({
        "is_simple": group.protocol_type.is_empty(),
        "partition_assignor": group.assignor,
        "state": state,
        "type": kind.to_uppercase(),
        "is_mixed_consumer_group": mixed.contains(&group.group),
        "coordinator": coordinator.map(|id| cluster.broker(id.0).link()),
        "consumers": own.link_to("/consumers"),
        "lag_summary": own.link_to("/lag-summary"),
    });
    own.describe("KafkaConsumerGroup", fields)
}

pub(crate) async fn consumers(call: Call) -> Outcome {
    let (group, own) = find(&call).await?;
    Ok(collection(&call, "KafkaConsumer", group.members.iter().map(|it| describe_member(&own, it))))
}

/// The path's member, and the place of its group.
async fn find_member(call: &Call) -> Outcome<(GroupMember, Resource)> {
    let (group, own) = find(call).await?;
    let member = group.members.into_iter().find(|member| member.id == call.name("consumer"));
    Ok((member.ok_or_else(|| missing("consumer"))?, own))
}

pub(crate) async fn consumer(call: Call) -> Outcome {
    let (member, group) = find_member(&call).await?;
    Ok(answer(&describe_member(&group, &member)))
}

fn describe_member(group: &Resource, member: &GroupMember) -> Value {
    let own = consumer_at(group, &member.id);
    let fields = json!({
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "assignments": own.link_to("/assignments"),
    });
    own.describe("KafkaConsumer", fields)
}

pub(crate) async fn assignments(call: Call) -> Outcome {
    let (member, group) = find_member(&call).await?;
    let visible = member.assignment.iter().filter(|key| call.caller.may_describe(&key.topic));
    let described = visible.map(|key| describe_assignment(&call, &group, key));
    Ok(collection(&call, "KafkaConsumerAssignment", described))
}

pub(crate) async fn assignment(call: Call) -> Outcome {
    call.caller.need_topic(Operation::Describe, call.name("topic"))?;
    let key = PartitionKey::new(call.name("topic"), call.number("partition")?);
    match find_member(&call).await? {
        (member, group) if member.assignment.contains(&key) => {
            Ok(answer(&describe_assignment(&call, &group, &key)))
        }
        _ => Err(missing("assignment")),
    }
}

fn describe_assignment(call: &Call, group: &Resource, key: &PartitionKey) -> Value {
    let PartitionKey { topic, partition } = key;
    let fields = json!({
        "partition": Resource::cluster(call).topic(topic).partition(*partition).link(),
        "lag": lag_at(group, topic, *partition).link(),
    });
    let consumer = consumer_at(group, call.name("consumer"));
    let own = consumer.child("assignments", "assignment", "topic_name", topic.as_str());
    own.partition(*partition).describe("KafkaConsumerAssignment", fields)
}

/// The partitions in which a group has committed an offset and that the caller may describe, with the largest lag first.
struct Lags {
    group: GroupDescription,
    own: Resource,
    rows: Vec<Partition>,
}

impl Lags {
    async fn of(call: &Call) -> Outcome<Self> {
        let (group, own) = find(call).await?;
        let ids = [group.group.clone()];
        let report = lag::describe(&call.shared.admin, &ids).await.map_err(refusal)?;
        let rows = report.groups.into_iter().flat_map(|group| group.partitions);
        let (mut rows, hidden): (Vec<_>, Vec<_>) =
            rows.partition(|row| call.caller.may_describe(&row.topic));
        check_complete(report.errors, &hidden)?;
        rows.retain(|row| row.lag.is_some());
        rows.sort_by_key(|row| std::cmp::Reverse(row.lag));
        Ok(Self { group, own, rows })
    }

    /// The owner's id, its instance id and its client id. The first and the last are empty without an owner.
    fn owner<'a>(&'a self, row: &'a Partition) -> (&'a str, Option<&'a str>, &'a str) {
        let id = row.member.as_deref().unwrap_or_default();
        let member = self.group.members.iter().find(|member| member.id == id);
        let instance = member.and_then(|member| member.instance_id.as_deref());
        (id, instance, row.client_id.as_deref().unwrap_or_default())
    }

    fn describe(&self, row: &Partition) -> Value {
        let (consumer, instance, client) = self.owner(row);
        let fields = json!({
            "current_offset": row.committed,
            "log_end_offset": row.end,
            "lag": row.lag,
            "consumer_id": consumer,
            "instance_id": instance,
            "client_id": client,
        });
        lag_at(&self.own, &row.topic, row.partition).describe("KafkaConsumerLag", fields)
    }
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::Admin(cause) => Refusal::from(cause),
        other => Refusal::new(code::KAFKA, other),
    }
}

/// A sum without some partitions would look better than it is. A deleted topic has no lag.
fn check_complete<T>(errors: Vec<Error>, hidden: &[T]) -> Outcome<()> {
    let mut errors = errors.into_iter().map(refusal);
    match errors.find(|it| it.error_code != code::UNKNOWN_TOPIC_OR_PARTITION) {
        None => Ok(()),
        Some(error) if hidden.is_empty() => Err(error),
        // The text may name a topic that the caller may not describe.
        Some(error) => Err(Refusal::new(error.error_code, "The end of a partition is unknown")),
    }
}

pub(crate) async fn lags(call: Call) -> Outcome {
    let lags = Lags::of(&call).await?;
    Ok(collection(&call, "KafkaConsumerLag", lags.rows.iter().map(|row| lags.describe(row))))
}

pub(crate) async fn lag(call: Call) -> Outcome {
    call.caller.need_topic(Operation::Describe, call.name("topic"))?;
    let (index, lags) = (call.number("partition")?, Lags::of(&call).await?);
    let row = lags.rows.iter().find(|it| it.topic == call.name("topic") && it.partition == index);
    Ok(answer(&lags.describe(row.ok_or_else(|| missing("committed offset"))?)))
}

pub(crate) async fn lag_summary(call: Call) -> Outcome {
    let lags = Lags::of(&call).await?;
    let worst = lags.rows.first().ok_or_else(|| missing("committed offset"))?;
    let (consumer, instance, client) = lags.owner(worst);
    let fields = json!({
        "max_lag_consumer_id": consumer,
        "max_lag_instance_id": instance,
        "max_lag_client_id": client,
        "max_lag_topic_name": worst.topic,
        "max_lag_partition_id": worst.partition,
        "max_lag": worst.lag,
        "total_lag": lags.rows.iter().filter_map(|row| row.lag).fold(0, i64::saturating_add),
        "max_lag_consumer": consumer_at(&lags.own, consumer).link(),
        "max_lag_partition": Resource::cluster(&call).topic(&worst.topic).partition(worst.partition).link(),
    });
    Ok(answer(&lags.own.single("lag-summary").describe("KafkaConsumerGroupLagSummary", fields)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_no_hidden_topic() {
        for (hidden, is_named) in [(&[][..], true), (&["secret"][..], false)] {
            let errors = vec![Error::NoLog(PartitionKey::new("secret", 0))];
            let error = check_complete(errors, hidden).err().unwrap();
            assert_eq!(error.message.contains("secret"), is_named);
        }
    }
}
