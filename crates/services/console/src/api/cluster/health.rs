//! The findings of `headwater cluster health` and of the services, and the quick question whether any broker answers.

use super::services::{self, Troubles};
use super::{ANSWER_TIME_MAX, SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::acl::Operation::{Alter, Describe};
use headwater_client::admin::DescribeCluster;
use headwater_http::{Permissions, Resource};
use headwater_operations::cluster::health::{self, Options, Severity};
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

/// The subjects of a finding that the page gets. A dead broker can put each partition on the list.
const SUBJECTS_MAX: usize = 200;

#[derive(Clone, Serialize, TS)]
pub(super) struct Health {
    is_ok: bool,
    /// The parts whose health is unknown.
    unchecked: Vec<&'static str>,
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
    let (report, Troubles { not_ready, connectors, queries }) = tokio::join!(
        within(SURVEY_TIME_MAX, "broker", health::check(&admin, &options)),
        services::troubles(session),
    );
    let (report, permissions) = (report?, session.permissions().await?);
    let mut findings: Vec<_> =
        report.findings.into_iter().map(|it| Finding::shown(it, &permissions)).collect();
    let of_services = [
        (
            "service_not_ready",
            "services that do not answer or are not ready",
            not_ready,
            "read the service's log",
        ),
        (
            "connector_failed",
            "connectors that have failed",
            connectors,
            "the connector's page shows the error, and restarts it",
        ),
        (
            "query_failed",
            "persistent queries that have failed",
            queries,
            "`EXPLAIN` with the query's id shows the error",
        ),
    ];
    for (kind, message, subjects, remedy) in of_services {
        if !subjects.is_empty() && findings.iter().all(|it| it.kind != kind) {
            let place = findings.iter().take_while(|it| it.severity != Severity::Advice).count();
            let finding =
                Finding::new(Severity::Warning, kind, message, subjects, remedy.to_owned());
            findings.insert(place, finding);
        }
    }
    let is_ok = findings.iter().all(|it| it.severity == Severity::Advice);
    Ok(Health { is_ok, unchecked: report.unchecked, findings })
}

/// The subjects of an unlisted kind are only for administrators who may describe all topics.
fn may_see(permissions: &Permissions, kind: &str, subject: &str) -> bool {
    let before = |ending: &str| subject.rsplit_once(ending).map_or(subject, |it| it.0);
    let resource = match kind {
        "broker_down"
        | "balancer_blocked"
        | "broker_fenced"
        | "broker_unchecked"
        | "broker_unreachable"
        | "broker_unresponsive"
        | "no_rack"
        | "certificate_due"
        | "certificate_expired"
        | "certificate_expiring"
        | "certificate_not_reloaded"
        | "certificate_rejected"
        | "clock_skew"
        | "cordoned"
        | "disk_filling"
        | "disk_full"
        | "disk_low"
        | "drill"
        | "few_voters"
        | "log_dir_offline"
        | "metadata_disk"
        | "no_quorum"
        | "rack_quorum"
        | "separate_clusters"
        | "shared_address"
        | "topics_hidden"
        | "transactions_out_of_service"
        | "voter_down"
        | "waits_for_syncs" => Resource::Cluster,
        "few_racks"
        | "few_replicas"
        | "iceberg_dead_letters"
        | "iceberg_paused"
        | "iceberg_refused"
        | "iceberg_unserved"
        | "one_site_commits"
        | "one_site_settings"
        | "registry_absent"
        | "service_few_replicas"
        | "throttled" => Resource::Topic(subject),
        "no_leader"
        | "not_preferred_leader"
        | "one_rack"
        | "rack_loss"
        | "reassigning"
        | "replica_lost"
        | "under_min_isr"
        | "under_replicated" => Resource::Topic(before("-")),
        "connector_failed" | "connector_retrying" => Resource::Connector(before(" (task ")),
        _ => {
            return permissions.allows(Alter, Resource::Cluster)
                && permissions.may_describe_all_topics();
        }
    };
    permissions.allows(Describe, resource)
}

impl Finding {
    /// Counts all subjects, and names only those that the user may see. The remedy may repeat the others.
    fn shown(mut found: health::Finding, permissions: &Permissions) -> Finding {
        let count = found.subjects.len();
        found.subjects.retain(|subject| may_see(permissions, found.kind, subject));
        if found.subjects.len() < count {
            found.remedy =
                "ask an administrator, because your ACLs hide some of the names".to_owned();
        }
        let shown =
            Finding::new(found.severity, found.kind, found.message, found.subjects, found.remedy);
        Finding { count, ..shown }
    }

    fn new(
        severity: Severity,
        kind: &'static str,
        message: &'static str,
        mut subjects: Vec<String>,
        remedy: String,
    ) -> Finding {
        let count = subjects.len();
        subjects.truncate(SUBJECTS_MAX);
        Finding { severity, kind, message, subjects, count, remedy }
    }
}
