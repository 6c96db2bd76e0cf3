//! The rules for TLS certificates. Open connections outlive an expiry, so the cluster seems to work until a restart.

use super::checks;
use super::findings::{Finding, Severity};
use super::reports::Reports;
use super::survey::Survey;
use headwater_protocol::extension::monitoring::ListenerCertificate;
use headwater_types::BrokerId;

const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;

/// An expiry within this time is advice. The broker's log and the alert use the same limit.
const ADVICE_S: i64 = 14 * DAY_S;

/// An expiry within this time is a warning, if also less than [`WARNING_LIFETIME_PERCENT`] of the lifetime is left.
/// A short-lived certificate that is renewed on time must not fail scripts.
const WARNING_S: i64 = 7 * DAY_S;
const WARNING_LIFETIME_PERCENT: i64 = 20;

/// The findings, some of them without subjects.
pub fn findings(reports: &Reports) -> [Finding; 5] {
    let with = |wanted| subjects(reports, |_, one| severity(one) == Some(wanted));
    [
        expired(with(Severity::Critical)),
        untrusted(reports),
        expiring(with(Severity::Warning)),
        checks::CERTIFICATE_DUE.finding(with(Severity::Advice)),
        not_reloaded(subjects(reports, |_, one| one.has_reload_failed)),
    ]
}

/// A node needs its own certificates to return, and those of the nodes that it connects to.
pub fn before_stop(survey: &Survey, node: BrokerId) -> [Finding; 5] {
    let reports = &survey.reports;
    let with = |wanted| {
        subjects(reports, |id, one| {
            (id == node || one.is_inter_node) && severity(one) == Some(wanted)
        })
    };
    let uses_tls = !subjects(reports, |_, one| one.is_inter_node).is_empty();
    let unchecked =
        survey.controllers.iter().filter(|id| uses_tls && !survey.layout.brokers.contains_key(id));
    [
        expired(with(Severity::Critical)),
        untrusted(reports),
        Finding { severity: Severity::Advice, ..expiring(with(Severity::Warning)) },
        not_reloaded(subjects(reports, |id, one| id == node && one.has_reload_failed)),
        checks::CERTIFICATES_UNCHECKED.finding(unchecked.map(ToString::to_string).collect()),
    ]
}

impl Reports {
    /// Whether a broker's expired certificate keeps it from connecting to other nodes.
    pub fn is_locked_out(&self, broker: BrokerId) -> bool {
        let mut all = self.answered.get(&broker).into_iter().flat_map(|it| &it.health.certificates);
        all.any(|one| one.is_inter_node && severity(one) == Some(Severity::Critical))
    }
}

fn expired(subjects: Vec<String>) -> Finding {
    checks::CERTIFICATE_EXPIRED.finding(subjects)
}

fn untrusted(reports: &Reports) -> Finding {
    checks::CERTIFICATE_REJECTED
        .finding(reports.untrusted.iter().map(|(id, error)| format!("{id} ({error})")).collect())
}

fn expiring(subjects: Vec<String>) -> Finding {
    checks::CERTIFICATE_EXPIRING.finding(subjects)
}

/// This is only advice, because a restart is also the way to load a certificate with another name.
fn not_reloaded(subjects: Vec<String>) -> Finding {
    checks::CERTIFICATE_NOT_RELOADED.finding(subjects)
}

fn severity(certificate: &ListenerCertificate) -> Option<Severity> {
    let last_part_s = certificate.lifetime_s.saturating_mul(WARNING_LIFETIME_PERCENT) / 100;
    match certificate.remaining_s {
        ..=0 => Some(Severity::Critical),
        left_s if left_s < WARNING_S.min(last_part_s) => Some(Severity::Warning),
        left_s => (left_s < ADVICE_S).then_some(Severity::Advice),
    }
}

fn subjects(
    reports: &Reports,
    select: impl Fn(BrokerId, &ListenerCertificate) -> bool,
) -> Vec<String> {
    let mut subjects = Vec::new();
    for (&id, report) in &reports.answered {
        for one in report.health.certificates.iter().filter(|one| select(id, one)) {
            let left = match one.remaining_s {
                ..=0 => String::new(),
                s if s < 2 * HOUR_S => format!(" ({} min left)", s / 60),
                s if s < 2 * DAY_S => format!(" ({} hours left)", s / HOUR_S),
                s => format!(" ({} days left)", s / DAY_S),
            };
            subjects.push(format!("listener {} of node {id}{left}", one.listener));
        }
    }
    subjects
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_is_renewed_on_time_is_no_warning() {
        for (lifetime_s, remaining_s, expected) in [
            (90 * DAY_S, 30 * DAY_S, None),
            (90 * DAY_S, WARNING_S, Some(Severity::Advice)),
            (90 * DAY_S, WARNING_S - 1, Some(Severity::Warning)),
            (DAY_S, 8 * HOUR_S, Some(Severity::Advice)),
            (DAY_S, 4 * HOUR_S, Some(Severity::Warning)),
            (DAY_S, 0, Some(Severity::Critical)),
        ] {
            let certificate = ListenerCertificate { remaining_s, lifetime_s, ..Default::default() };
            assert_eq!(severity(&certificate), expected, "{certificate:?}");
        }
    }

    #[test]
    fn an_expired_certificate_blocks_the_stop_of_each_node_that_needs_it() {
        for (is_inter_node, expected) in [(false, [true, false]), (true, [true, true])] {
            let mut survey = Survey::default();
            let report = survey.reports.answered.entry(BrokerId(1)).or_default();
            report.health.certificates =
                vec![ListenerCertificate { is_inter_node, ..Default::default() }];
            let is_blocked = |node| {
                survey.before_stop(BrokerId(node)).iter().any(|it| it.kind == "certificate_expired")
            };
            assert_eq!([1, 2].map(is_blocked), expected);
        }
    }
}
