//! Says whether a cluster is healthy, or whether it can go on without a node.

use super::findings::Survey;
use crate::Error;
use crate::layout::moving;
use crate::layout::{LOOK_EVERY, Layout, PROBE_TIMEOUT, config_values};
use crate::reassign::throttle::throttled_topics;
use headwater_client::AdminClient;
use headwater_client::core::{Destination, Disposition};
use headwater_protocol::messages::list_transactions::ListTransactionsRequest;
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::time::{Duration, Instant};

pub use super::findings::{Finding, Severity};

/// The question.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Judge only whether the cluster can go on without this node.
    pub before_stop: Option<BrokerId>,
    /// Look again for so long, until the answer is good.
    pub wait: Duration,
}

/// The verdict.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// Whether all findings are only advice.
    pub ok: bool,
    /// The node that the question was about.
    pub before_stop: Option<i32>,
    /// The findings, the worst first.
    pub findings: Vec<Finding>,
}

/// Judges the cluster.
///
/// # Errors
/// No broker answers, the cluster refuses, or it does not know the node.
pub async fn check(admin: &AdminClient, options: &Options) -> Result<Report, Error> {
    let (began, mut admin) = (Instant::now(), admin.clone());
    loop {
        let report = match survey(&mut admin).await {
            Ok(survey) => Ok(judge(options, &survey)?),
            Err(error) => Err(error),
        };
        let is_good = report.as_ref().is_ok_and(|report| report.ok);
        if is_good || began.elapsed() >= options.wait {
            return report;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn judge(options: &Options, survey: &Survey) -> Result<Report, Error> {
    let findings = match options.before_stop {
        Some(node) if !survey.may_have(node) => return Err(Error::NoSuchNode(node)),
        Some(node) => survey.before_stop(node),
        None => survey.findings(),
    };
    let ok = findings.iter().all(|finding| finding.severity == Severity::Advice);
    Ok(Report { ok, before_stop: options.before_stop.map(|id| id.0), findings })
}

async fn survey(admin: &mut AdminClient) -> Result<Survey, Error> {
    // The search for a broker that answers must not count against the controller.
    admin.describe_cluster(Default::default()).await?;
    let of_controller = async { tokio::try_join!(admin.describe_quorum(), moving(admin)) };
    let (quorum, moving) = match tokio::time::timeout(PROBE_TIMEOUT, of_controller).await {
        Ok(Ok((quorum, moving))) => (Some(quorum), moving),
        Ok(Err(error))
            if !error.is_unreachable() && error.disposition() != Disposition::Retriable =>
        {
            return Err(error.into());
        }
        Ok(Err(_)) | Err(_) => Default::default(),
    };
    if quorum.is_none() {
        // A request that still waits for the controller holds up all later ones on its connection.
        *admin = AdminClient::on(admin.client().with_own_connections());
    }
    let mut layout = Layout { moving, ..Layout::read_without_controller(admin).await? };
    let failed_folders = layout.probe(admin).await;
    // The probe may have waited for a broker that was restarting, and that has left its in-sync sets meanwhile.
    layout.partitions = Layout::read_without_controller(admin).await?.partitions;
    let minimums = config_values(admin, layout.topics(), "min.insync.replicas").await?.into_iter();
    let minimums =
        minimums.filter_map(|(topic, value)| Some((topic.name, value.parse().ok()?))).collect();
    let throttled = throttled_topics(admin, &layout).await?;
    let failed_coordinators = coordinators_out_of_service(admin, &layout).await;
    Ok(Survey { layout, quorum, minimums, failed_folders, throttled, failed_coordinators })
}

/// The brokers that lead a partition of `__transaction_state` and cannot read it.
async fn coordinators_out_of_service(admin: &AdminClient, layout: &Layout) -> Vec<BrokerId> {
    // No id has this producer, so the answers are short.
    let request = ListTransactionsRequest { producer_id_filters: vec![-1], ..Default::default() };
    let mut brokers = Vec::new();
    for broker in layout.active().collect::<Vec<_>>() {
        let destination = Destination::Broker(broker);
        let answer =
            tokio::time::timeout(PROBE_TIMEOUT, admin.client().call(&destination, &request)).await;
        if matches!(answer, Ok(Ok(answer)) if answer.error_code == ErrorCode::CoordinatorNotAvailable.code())
        {
            brokers.push(broker);
        }
    }
    brokers
}
