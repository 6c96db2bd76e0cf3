//! Says whether a cluster is healthy, or whether it can go on without a node.

use super::mirrors::Mirrors;
use super::reports::Reports;
use super::services::{Probes, Services};
use super::survey::{Survey, survey};
use super::{checks, drain, entries, memory, shares};
use crate::layout::LOOK_EVERY;
use crate::{Error, tier};
use headwater_client::AdminClient;
use headwater_types::{BrokerId, ErrorCode, drill};
use serde::Serialize;
use std::time::{Duration, Instant};

pub use super::findings::{Finding, Severity};

/// The findings that say that a part was not checked, each with the name of that part.
const UNCHECKED: [(&str, &str); 5] = [
    (checks::TIER_UNCHECKED.kind, "store"),
    (checks::MIRRORS_UNCHECKED.kind, "mirrors"),
    (checks::SHARE_GROUPS_UNCHECKED.kind, "share groups"),
    (checks::SERVICES_UNCHECKED.kind, "services"),
    (checks::TOPICS_HIDDEN.kind, "hidden topics"),
];

/// The question.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Judge only whether the cluster can go on without this node.
    pub before_stop: Option<BrokerId>,
    /// Look again for so long, until the answer is good.
    pub wait: Duration,
    /// Leave out the mirrors, the registry, Connect, SQL and share groups. A shortage of memory and a wrong clock are then
    /// only advice.
    pub brokers_only: bool,
    /// Also ask `/readyz` at these addresses, such as `https://HOST:8081`.
    pub service_urls: Vec<String>,
}

/// The verdict.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Whether all findings are only advice.
    pub ok: bool,
    /// The node that the question was about.
    pub before_stop: Option<i32>,
    /// Whether the cluster only rehearses a restore.
    pub is_drill: bool,
    /// The parts whose health is unknown, although `ok` may be true: `store`, `mirrors`, `share groups`, `services` or
    /// `hidden topics`.
    pub unchecked: Vec<&'static str>,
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
            Ok(survey) => Ok(judge(&admin, options, survey).await?),
            Err(error) => Err(error),
        };
        let is_good = report.as_ref().is_ok_and(|report| report.ok);
        if is_good || began.elapsed() >= options.wait {
            return report;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A rolling restart must not wait for findings that waiting does not end, and that make no stop unsafe. For memory, a
/// restart with a higher limit is often the fix.
pub(super) fn spare_restarts(findings: &mut [Finding]) {
    let kinds = [checks::MEMORY_REFUSED.kind, checks::MEMORY_LOW.kind, checks::CLOCK_SKEW.kind];
    for finding in findings.iter_mut().filter(|finding| kinds.contains(&finding.kind)) {
        finding.severity = Severity::Advice;
    }
    findings.sort_by_key(|finding| finding.severity as u8);
}

async fn judge(
    admin: &AdminClient,
    options: &Options,
    mut survey: Survey,
) -> Result<Report, Error> {
    let is_drill = drill::is_drill(&survey.cluster_id);
    let always = [
        checks::DRILL.finding(Vec::from_iter(is_drill.then(|| survey.cluster_id.clone()))),
        unchecked_store(&survey.tier),
        checks::TOPICS_HIDDEN.finding(survey.layout.hidden.keys().cloned().collect()),
    ];
    let mut of_memory = memory::findings::findings(&survey.reports);
    let findings = match options.before_stop {
        Some(node) if !survey.may_have(node) => return Err(Error::NoSuchNode(node)),
        Some(node) => survey.before_stop(node),
        None if options.brokers_only => {
            let mut findings = survey.findings_with(always.into_iter().chain(of_memory));
            spare_restarts(&mut findings);
            findings
        }
        None => {
            let (mirrors, services, probes, shares, entries) = tokio::join!(
                Box::pin(Mirrors::read(admin)),
                Services::read(admin, &survey.layout),
                Probes::ask(admin, &options.service_urls),
                shares::findings(admin, &survey.layout),
                Box::pin(entries::finding(admin, &survey.layout))
            );
            survey.services = services;
            survey.services.read_only = mirrors.read_only_topics();
            survey.services.read_risks(admin).await;
            of_memory.iter_mut().for_each(|finding| probes.add_subjects(finding));
            let mut of_files = ineffective_settings(&survey.reports);
            probes.add_subjects(&mut of_files);
            let more = always.into_iter().chain(of_memory).chain([of_files]);
            let more = more.chain(mirrors.findings(is_drill));
            survey.findings_with(more.chain([probes.not_ready(), entries]).chain(shares))
        }
    };
    let ok = findings.iter().all(|finding| finding.severity == Severity::Advice);
    if ok && let Some(node) = options.before_stop {
        drain::check_unlisted(admin, &survey.layout, node).await?;
    }
    let unchecked = UNCHECKED.iter().filter(|it| findings.iter().any(|one| one.kind == it.0));
    let unchecked = unchecked.map(|(_, part)| *part).collect();
    Ok(Report {
        ok,
        before_stop: options.before_stop.map(|id| id.0),
        is_drill,
        unchecked,
        findings,
    })
}

fn ineffective_settings(reports: &Reports) -> Finding {
    let subjects = reports.answered.iter().flat_map(|(id, report)| {
        report.health.ineffective_settings.iter().map(move |text| format!("{id} ({text})"))
    });
    checks::INEFFECTIVE_SETTINGS.finding(subjects.collect())
}

/// A broker without tiered storage has nothing to report.
fn unchecked_store(status: &tier::Status) -> Finding {
    let may_have_store =
        status.brokers.is_empty() || status.brokers.iter().any(|it| it.url.is_some());
    let errors = status.errors.iter().filter(|error| match error {
        Error::Admin(error) => {
            may_have_store && error.error_code() != Some(ErrorCode::InvalidConfig)
        }
        _ => false,
    });
    checks::TIER_UNCHECKED.finding(errors.map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::timed_out;
    use headwater_protocol::ApiKey;

    #[test]
    fn a_silent_broker_leaves_the_store_unchecked_and_an_old_one_does_not() {
        let count = |error| {
            unchecked_store(&tier::Status { errors: vec![error], ..Default::default() })
                .subjects
                .len()
        };
        assert_eq!(count(timed_out(ApiKey::Tier).into()), 1);
        assert_eq!(count(Error::NoTieredStorage), 0);
    }
}
