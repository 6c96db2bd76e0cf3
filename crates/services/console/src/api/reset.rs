//! Resets the offsets of a group. The preview and the change make the same plan.

use super::groups::admin_for;
use crate::calls::{Calls, Long};
use crate::failure::{Failure, Outcome};
use crate::history::{self, Counted};
use crate::session::Session;
use headwater_client::AdminClient;
use headwater_client::acl::Operation;
use headwater_http::Resource;
use headwater_operations::groups::reset::{self, Plan, Report, Target};
use headwater_operations::groups::{StoredOffsets, TopicPartitions};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ts_rs::TS;

#[derive(Deserialize, TS)]
struct OffsetReset {
    group: String,
    /// `TOPIC` or `TOPIC:0,2`. `None` means each partition in which the group has an offset.
    topic: Option<String>,
    to: ResetTarget,
}

#[derive(Deserialize, TS)]
#[serde(rename_all = "lowercase")]
enum ResetTarget {
    Earliest,
    Latest,
    /// Milliseconds since 1970.
    Time(i64),
    Offset(Long),
    Shift(Long),
}

#[derive(Serialize, TS)]
struct ResetRow {
    topic: String,
    partition: i32,
    current: Option<Long>,
    new: Long,
    /// The lag after the reset.
    lag: Option<Counted>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("groups.preview_reset", preview);
    calls.change("groups.reset", execute);
}

async fn preview(session: Arc<Session>, input: OffsetReset) -> Outcome<Vec<ResetRow>> {
    let sample = history::latest(&session).await?;
    let admin = admin_for(&session, &sample, &input.group);
    let topics = selection(&session, &input, Operation::Describe).await?;
    rows(plan(&admin, &topics, input).await?.report())
}

async fn execute(session: Arc<Session>, input: OffsetReset) -> Outcome<Vec<ResetRow>> {
    let topics = selection(&session, &input, Operation::Read).await?;
    rows(&plan(&session.admin, &topics, input).await?.execute(&session.admin).await?)
}

/// The partitions to reset, if the user has the permission `needed` on their topics. An empty list means all of the group.
async fn selection(
    session: &Session,
    input: &OffsetReset,
    needed: Operation,
) -> Outcome<Vec<TopicPartitions>> {
    let permissions = session.permissions().await?;
    let topics = match &input.topic {
        Some(text) => vec![text.parse::<TopicPartitions>().map_err(Failure::bad)?],
        None if !permissions.is_enforced() => Vec::new(),
        // A broker leaves out the topics that its client may not describe.
        None => {
            let stored = StoredOffsets::read(&session.admin, &input.group).await?;
            let mut seen = BTreeMap::<_, BTreeSet<_>>::new();
            for key in stored.partitions.into_keys() {
                seen.entry(key.topic).or_default().insert(key.partition);
            }
            seen.retain(|topic, _| permissions.allows(Operation::Describe, Resource::Topic(topic)));
            if seen.is_empty() {
                return Err(headwater_operations::Error::NoOffsets(input.group.clone()).into());
            }
            seen.into_iter().map(|(topic, all)| TopicPartitions::new(topic, Some(all))).collect()
        }
    };
    topics.iter().try_for_each(|it| permissions.check(needed, Resource::Topic(&it.topic)))?;
    Ok(topics)
}

async fn plan(
    admin: &AdminClient,
    topics: &[TopicPartitions],
    input: OffsetReset,
) -> Outcome<Plan> {
    let target = match input.to {
        ResetTarget::Earliest => Target::Earliest,
        ResetTarget::Latest => Target::Latest,
        ResetTarget::Time(ms) => Target::Since(ms),
        ResetTarget::Offset(Long(offset)) => Target::Offset(offset),
        ResetTarget::Shift(Long(by)) => Target::Shift(by),
    };
    Ok(reset::plan(admin, &input.group, topics, &target).await?)
}

/// The rows of a report that has no error.
fn rows(report: &Report) -> Outcome<Vec<ResetRow>> {
    if let Some(error) = report.errors.first() {
        let mut failure = Failure::from(error.clone());
        let changed = report.partitions.iter().filter(|row| row.error.is_none()).count();
        if report.executed && changed > 0 {
            let all = report.partitions.len();
            failure.message = format!("Only {changed} of {all} offsets were reset: {error}");
        }
        return Err(failure);
    }
    let rows = report.partitions.iter().map(|row| ResetRow {
        topic: row.topic.clone(),
        partition: row.partition,
        current: row.current.map(Long),
        new: Long(row.new),
        lag: row.lag.map(|lag| Counted { value: Long(lag), is_estimate: row.lag_is_estimate }),
    });
    Ok(rows.collect())
}
