//! The rule for two active controllers in one epoch. Each broker reports what any member of the quorum has seen.

use super::checks;
use super::findings::Finding;
use super::reports::Reports;
use std::collections::BTreeSet;

/// The finding, which has no subjects in a healthy cluster.
pub fn finding(reports: &Reports) -> Finding {
    let epochs = reports.answered.values().filter_map(|one| one.health.epoch_with_two_leaders);
    checks::TWO_LEADERS.finding(BTreeSet::from_iter(epochs).iter().map(i32::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::super::findings::Severity;
    use super::super::survey::Survey;
    use headwater_types::BrokerId;

    #[test]
    fn two_leaders_in_one_epoch_are_critical() {
        let mut survey = Survey::default();
        for (broker, epoch) in [(1, Some(7)), (2, None), (3, Some(7))] {
            let report = survey.reports.answered.entry(BrokerId(broker)).or_default();
            report.health.epoch_with_two_leaders = epoch;
        }
        let found = survey.findings().into_iter().find(|one| one.kind == "two_leaders").unwrap();
        assert_eq!((found.severity, found.subjects), (Severity::Critical, vec!["7".to_owned()]));
    }
}
