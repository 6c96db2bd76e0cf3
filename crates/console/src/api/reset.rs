//! Resets the offsets of a group. The preview and the change make the same plan.

use super::groups::admin_for;
use crate::calls::{Calls, Long};
use crate::failure::{Failure, Outcome};
use crate::history;
use crate::session::Session;
use headwater_client::AdminClient;
use headwater_operations::groups::TopicPartitions;
use headwater_operations::groups::reset::{self, Plan, Report, Target};
use serde::{Deserialize, Serialize};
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
    lag: Option<Long>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("groups.preview_reset", preview);
    calls.change("groups.reset", execute);
}

async fn preview(session: Arc<Session>, input: OffsetReset) -> Outcome<Vec<ResetRow>> {
    let sample = history::latest(&session).await?;
    rows(plan(&admin_for(&session, &sample, &input.group), input).await?.report())
}

async fn execute(session: Arc<Session>, input: OffsetReset) -> Outcome<Vec<ResetRow>> {
    rows(&plan(&session.admin, input).await?.execute(&session.admin).await?)
}

async fn plan(admin: &AdminClient, input: OffsetReset) -> Outcome<Plan> {
    let topic = input.topic.map(|text| text.parse::<TopicPartitions>());
    let topic = topic.transpose().map_err(Failure::bad)?;
    let target = match input.to {
        ResetTarget::Earliest => Target::Earliest,
        ResetTarget::Latest => Target::Latest,
        ResetTarget::Time(ms) => Target::Since(ms),
        ResetTarget::Offset(Long(offset)) => Target::Offset(offset),
        ResetTarget::Shift(Long(by)) => Target::Shift(by),
    };
    Ok(reset::plan(admin, &input.group, topic.as_slice(), &target).await?)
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
        lag: row.lag.map(Long),
    });
    Ok(rows.collect())
}
