//! Deletes all records of a topic or of some partitions. The preview and the change make the same plan.

use super::internal_topics;
use super::topics::described;
use crate::calls::{Calls, Long};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_operations::Status;
use headwater_operations::delete_records::{self, Plan, Report};
use headwater_operations::groups::TopicPartitions;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

#[derive(Deserialize, TS)]
struct EmptyWanted {
    topic: String,
    /// An empty list means all.
    partitions: Vec<i32>,
}

#[derive(Serialize, TS)]
struct EmptyRow {
    partition: i32,
    start: Long,
    /// The first offset afterwards.
    end: Long,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("topics.preview_empty", preview);
    calls.change("topics.empty", execute);
}

async fn preview(session: Arc<Session>, wanted: EmptyWanted) -> Outcome<Vec<EmptyRow>> {
    rows(plan(&session, wanted).await?.report())
}

async fn execute(session: Arc<Session>, wanted: EmptyWanted) -> Outcome<Vec<EmptyRow>> {
    rows(&plan(&session, wanted).await?.execute(&session.admin).await?)
}

async fn plan(session: &Session, wanted: EmptyWanted) -> Outcome<Plan> {
    let EmptyWanted { topic, partitions } = wanted;
    internal_topics::refuse(session, &topic, "headwater topic delete-records --force").await?;
    // The plan would wait a minute for a leader.
    for it in described(session, &topic).await?.partitions {
        if it.leader.is_none() && (partitions.is_empty() || partitions.contains(&it.index)) {
            return Err(Failure::unavailable(format!("Partition {} has no leader", it.index))
                .remedy("Start the brokers that are down, or choose other partitions."));
        }
    }
    let some = (!partitions.is_empty()).then(|| partitions.into_iter().collect());
    Ok(delete_records::plan(&session.admin, &TopicPartitions::new(topic, some)).await?)
}

/// The rows of a report that has no error.
fn rows(report: &Report) -> Outcome<Vec<EmptyRow>> {
    if let Some(error) = report.errors.first() {
        let mut failure = Failure::from(error.clone());
        let done = report.partitions.iter().filter(|row| row.status == Status::Done).count();
        if done > 0 {
            let all = report.partitions.len();
            failure.message = format!("Only {done} of {all} partitions were emptied: {error}");
        }
        return Err(failure);
    }
    let rows = report.partitions.iter().map(|row| EmptyRow {
        partition: row.partition,
        start: Long(row.start),
        end: Long(row.end),
    });
    Ok(rows.collect())
}
