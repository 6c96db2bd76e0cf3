//! Reassigns the partitions of a topic, or balances all topics. The preview and the change make the same plan.

use super::moves::{self, Moves, PATIENCE};
use super::{SURVEY_TIME_MAX, own_admin, selection, shown_failure, within};
use crate::api::internal_topics;
use crate::calls::Calls;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::{AdminClient, BrokerId};
use headwater_operations::reassign::{self, Change, Plan, Report};
use headwater_operations::{Error, Status};
use serde::Deserialize;
use std::num::{NonZeroU16, NonZeroU32};
use std::sync::Arc;
use tokio::sync::oneshot;
use ts_rs::TS;

#[derive(Deserialize, TS)]
struct Reassignment {
    /// `None` means all topics, which can only be balanced.
    topic: Option<String>,
    /// An empty list means all.
    partitions: Vec<i32>,
    to: ReassignmentTarget,
    /// The KiB a second that each broker may copy.
    throttle_kib: Option<NonZeroU32>,
}

#[derive(Deserialize, TS)]
#[serde(rename_all = "snake_case")]
enum ReassignmentTarget {
    Balance,
    ReplicationFactor(NonZeroU16),
    /// The preferred leader comes first.
    Brokers(Vec<i32>),
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("reassign.plan", preview);
    calls.change("reassign.start", start);
}

async fn plan(session: &Session, admin: &AdminClient, wanted: Reassignment) -> Outcome<Plan> {
    let Reassignment { topic, partitions, to, throttle_kib } = wanted;
    let selection = selection(session, topic.as_deref(), partitions).await?;
    let change = match to {
        ReassignmentTarget::Balance => Change::Balance,
        _ if topic.is_none() => return Err(Failure::bad("Choose a topic for this reassignment")),
        ReassignmentTarget::ReplicationFactor(count) => Change::ReplicationFactor(count),
        ReassignmentTarget::Brokers(ids) => Change::To(ids.into_iter().map(BrokerId).collect()),
    };
    let plan = reassign::plan(admin, &selection, change);
    let plan = within(SURVEY_TIME_MAX, "active controller", plan).await?.patient(PATIENCE);
    let loses_replicas =
        plan.report().partitions.iter().any(|it| it.replicas.len() < it.from.len());
    if let Some(topic) = topic.filter(|_| loses_replicas) {
        internal_topics::refuse(session, &topic, "headwater partition reassign").await?;
    }
    Ok(match throttle_kib {
        Some(rate) => plan.throttled(i64::from(rate.get()) << 10),
        None => plan,
    })
}

async fn preview(session: Arc<Session>, wanted: Reassignment) -> Outcome<Moves> {
    let plan = plan(&session, &own_admin(&session), wanted).await?;
    let permissions = session.permissions().await?;
    Ok(moves::moves(plan.report(), &permissions))
}

/// Answers with the number of moves once they have begun. A task then waits for their end, and removes their throttle.
async fn start(session: Arc<Session>, wanted: Reassignment) -> Outcome<usize> {
    let admin = own_admin(&session);
    let plan = plan(&session, &admin, wanted).await?;
    let place = moves::place()?;
    let (sender, begun) = oneshot::channel();
    tokio::spawn(async move {
        follow(&admin, plan, sender).await;
        drop(place);
    });
    let report = begun.await.map_err(|_| Failure::unavailable("The console is stopping"))?;
    let permissions = session.permissions().await?;
    let report = report.map_err(|error| shown_failure(error, &permissions))?;
    let (moving, all) = (report.count(Status::Moving), report.partitions.len());
    let Some(error) = report.errors.into_iter().next() else { return Ok(moving) };
    let mut failure = shown_failure(error, &permissions);
    if moving > 0 {
        failure.message = format!("Only {moving} of {all} partitions move: {}", failure.message);
    }
    Err(failure)
}

async fn follow(admin: &AdminClient, plan: Plan, begun: oneshot::Sender<Result<Report, Error>>) {
    let mut begun = Some(begun);
    let progress = |report: &Report| {
        if let Some(begun) = begun.take() {
            drop(begun.send(Ok(report.clone())));
        }
    };
    let outcome = plan.execute(admin, progress).await;
    if let Err(error) = outcome {
        match begun {
            Some(begun) => drop(begun.send(Err(error))),
            None => tracing::warn!(%error, "cannot follow a reassignment; its throttle may remain"),
        }
    }
}
