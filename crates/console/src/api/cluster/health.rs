//! The findings of `headwater cluster health`, and the quick question whether any broker answers.

use super::{ANSWER_TIME_MAX, SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::admin::DescribeCluster;
use headwater_operations::cluster::health::{self, Options, Severity};
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

/// The subjects of a finding that the page gets. A dead broker can put each partition on the list.
const SUBJECTS_MAX: usize = 200;

#[derive(Clone, Serialize, TS)]
pub(super) struct Health {
    is_ok: bool,
    findings: Vec<Finding>,
}

#[derive(Clone, Serialize, TS)]
struct Finding {
    #[ts(type = r#""critical" | "warning" | "advice""#)]
    severity: Severity,
    kind: &'static str,
    message: &'static str,
    subjects: Vec<String>,
    /// The number of subjects, those that are left out too.
    count: usize,
    remedy: String,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("cluster.id", id);
    calls.read("cluster.health", check);
}

async fn id(session: Arc<Session>, _: Nothing) -> Outcome<Option<String>> {
    let admin = own_admin(&session);
    let answer = admin.describe_cluster(DescribeCluster::default());
    if let Ok(answer) = tokio::time::timeout(ANSWER_TIME_MAX, answer).await {
        return Ok(answer?.cluster_id);
    }
    Err(match admin.client().unreachable_brokers().into_values().next() {
        Some(cause) => Failure::unavailable(cause),
        None => Failure::unavailable("No broker answers"),
    })
}

async fn check(session: Arc<Session>, _: Nothing) -> Outcome<Health> {
    session.cluster.health.or(survey(&session)).await
}

async fn survey(session: &Session) -> Outcome<Health> {
    let (admin, options) = (own_admin(session), Options::default());
    let report = within(SURVEY_TIME_MAX, "broker", health::check(&admin, &options)).await?;
    let findings = report.findings.into_iter().map(|one| Finding {
        severity: one.severity,
        kind: one.kind,
        message: one.message,
        count: one.subjects.len(),
        subjects: one.subjects.into_iter().take(SUBJECTS_MAX).collect(),
        remedy: one.remedy,
    });
    Ok(Health { is_ok: report.ok, findings: findings.collect() })
}
