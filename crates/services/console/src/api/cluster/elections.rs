//! Preferred and unclean leader elections. The preview and the change make the same plan.

use super::{SURVEY_TIME_MAX, own_admin, selection, within};
use crate::api::internal_topics;
use crate::calls::Calls;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::AdminClient;
use headwater_client::acl::Operation::Describe;
use headwater_client::admin::ElectionType;
use headwater_http::Resource;
use headwater_operations::Status;
use headwater_operations::elect::{self, Plan, Report};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

/// The rows that the page gets. The counts include all.
const ROWS_MAX: usize = 2_000;

#[derive(Deserialize, TS)]
struct ElectionWanted {
    /// `None` means all topics. An unclean election needs one.
    topic: Option<String>,
    /// An empty list means all.
    partitions: Vec<i32>,
    is_unclean: bool,
}

#[derive(Serialize, TS)]
struct Elections {
    rows: Vec<Election>,
    /// The partitions that need an election.
    needed: usize,
    /// Those of them that can get, or have got, their new leader.
    possible: usize,
    /// The reason why the first of the others cannot.
    failure: Option<Failure>,
}

#[derive(Serialize, TS)]
struct Election {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    /// The brokers that can win.
    candidates: Vec<i32>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("leaders.plan", preview);
    calls.change("leaders.elect", execute);
}

async fn plan(session: &Session, admin: &AdminClient, wanted: ElectionWanted) -> Outcome<Plan> {
    let ElectionWanted { topic, partitions, is_unclean } = wanted;
    let selection = selection(session, topic.as_deref(), partitions).await?;
    let election = match (is_unclean, &topic) {
        (false, _) => ElectionType::Preferred,
        (true, None) => return Err(Failure::bad("Choose a topic for an unclean election")),
        (true, Some(topic)) => {
            internal_topics::refuse(session, topic, "headwater partition elect --unclean").await?;
            ElectionType::Unclean
        }
    };
    within(SURVEY_TIME_MAX, "active controller", elect::plan(admin, &selection, election)).await
}

async fn preview(session: Arc<Session>, wanted: ElectionWanted) -> Outcome<Elections> {
    let plan = plan(&session, &own_admin(&session), wanted).await?;
    shown(&session, plan.report()).await
}

async fn execute(session: Arc<Session>, wanted: ElectionWanted) -> Outcome<Elections> {
    let admin = own_admin(&session);
    let report = plan(&session, &admin, wanted).await?.execute(&admin).await;
    session.cluster.health.forget().await;
    match shown(&session, &report).await? {
        Elections { possible: 0, failure: Some(failure), .. } => Err(failure),
        elections => Ok(elections),
    }
}

/// The rows and the failure name only the topics that the user may see.
async fn shown(session: &Session, report: &Report) -> Outcome<Elections> {
    let permissions = session.permissions().await?;
    let all = || report.partitions.iter();
    let is_shown = |row: &&elect::Row| permissions.allows(Describe, Resource::Topic(&row.topic));
    let hides_some = all().any(|row| !is_shown(&row));
    let failure = report.errors.first().map(|error| match Failure::from(error.clone()) {
        failure if hides_some => Failure::new(failure.status, "Some elections have failed"),
        failure => failure,
    });
    let rows = all().filter(is_shown).take(ROWS_MAX).map(|row| Election {
        topic: row.topic.clone(),
        partition: row.partition,
        leader: row.leader,
        candidates: if row.status == Status::Spared { Vec::new() } else { row.candidates.clone() },
    });
    Ok(Elections {
        rows: rows.collect(),
        needed: all().len(),
        possible: all().filter(|it| matches!(it.status, Status::Planned | Status::Elected)).count(),
        failure,
    })
}
