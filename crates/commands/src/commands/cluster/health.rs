//! `headwater cluster health`.

use super::findings::{Finding, Severity, Survey};
use crate::commands::partition::throttle::throttled_topics;
use crate::exit::{FAILED, Failures};
use crate::layout::{LOOK_EVERY, Layout, PROBE_TIMEOUT, config_values, moving, no_such_node};
use crate::options::Global;
use crate::output::{alarming, print, printable};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::{Destination, Disposition};
use headwater_protocol::messages::list_transactions::ListTransactionsRequest;
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::io::{self, Write};
use std::time::Instant;

/// Subjects of a finding that the table names. JSON has all.
const SUBJECTS_SHOWN_MAX: usize = 8;

/// Judges the cluster.
#[derive(Debug, Args)]
pub struct Health {
    /// Judge only whether the cluster can go on without this node
    #[arg(long, value_name = "NODE")]
    before_stop: Option<i32>,

    /// Look again until the answer is good, at most for --timeout
    #[arg(long)]
    wait: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    ok: bool,
    before_stop: Option<i32>,
    findings: Vec<Finding>,
}

impl Health {
    pub async fn run(self, admin: &AdminClient, global: &Global) -> Result<(), Failures> {
        let (began, mut admin) = (Instant::now(), admin.clone());
        let report = loop {
            let report = match survey(&mut admin).await {
                Ok(survey) => Ok(self.judge(&survey)?),
                Err(failures) => Err(failures),
            };
            let is_good = report.as_ref().is_ok_and(|report| report.ok);
            if is_good || !self.wait || began.elapsed() >= global.timeout {
                break report?;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        };
        let printed = print(global.output, &report, table);
        if report.ok { printed } else { Err(Failures::Told(FAILED)) }
    }

    fn judge(&self, survey: &Survey) -> Result<Report, Failures> {
        let findings = match self.before_stop.map(BrokerId) {
            Some(node) if !survey.may_have(node) => return Err(no_such_node(node)),
            Some(node) => survey.before_stop(node),
            None => survey.findings(),
        };
        let ok = findings.iter().all(|finding| finding.severity == Severity::Advice);
        Ok(Report { ok, before_stop: self.before_stop, findings })
    }
}

async fn survey(admin: &mut AdminClient) -> Result<Survey, Failures> {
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
    for broker in layout.active() {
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

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    match (report.before_stop, report.ok) {
        (None, true) => writeln!(out, "The cluster is healthy.")?,
        (None, false) => writeln!(out, "The cluster is {} healthy.", alarming("not"))?,
        (Some(node), true) => writeln!(out, "Node {node} may be stopped.")?,
        (Some(node), false) => {
            writeln!(out, "Node {node} must {} be stopped now.", alarming("not"))?
        }
    }
    for Finding { severity, message, subjects, remedy, .. } in &report.findings {
        let severity = match severity {
            Severity::Critical => alarming("critical"),
            Severity::Warning => "warning".to_owned(),
            Severity::Advice => "advice".to_owned(),
        };
        let shown: Vec<_> =
            subjects.iter().take(SUBJECTS_SHOWN_MAX).map(|one| printable(one)).collect();
        write!(out, "\n{severity}: {message}: {}", shown.join(", "))?;
        if subjects.len() > shown.len() {
            write!(out, " and {} more", subjects.len() - shown.len())?;
        }
        writeln!(out, "\n  help: {}", printable(remedy))?;
    }
    Ok(())
}
