//! The rule for wrong system clocks. Each broker compares its own with the others'.

use super::checks;
use super::findings::Finding;
use super::reports::Reports;

/// The finding, which has no subjects in a healthy cluster.
pub fn finding(reports: &Reports) -> Finding {
    let answered = reports.answered.iter();
    let subjects =
        answered.filter_map(|(id, one)| Some(format!("{id} ({})", one.health.clock_skew?)));
    checks::CLOCK_SKEW.finding(subjects.collect())
}

#[cfg(test)]
mod tests {
    use crate::cluster::health::{Severity, spare_restarts};
    use crate::cluster::survey::Survey;
    use crate::layout::Layout;
    use headwater_protocol::extension::clock::{ClockReference, ClockSkew};
    use headwater_types::BrokerId;

    #[test]
    fn a_wrong_clock_is_named_with_its_difference_and_blocks_no_restart() {
        let mut survey =
            Survey { layout: Layout::example("aaa", &[&[1, 2, 3]]), ..Survey::default() };
        let find =
            |survey: &Survey| survey.findings().into_iter().find(|one| one.kind == "clock_skew");
        assert!(find(&survey).is_none());
        let skew = ClockSkew { ahead_ms: 30 * 86_400_000, reference: ClockReference::Cluster };
        survey.reports.answered.entry(BrokerId(3)).or_default().health.clock_skew = Some(skew);
        assert_eq!(find(&survey).unwrap().subjects, ["3 (30 d ahead of the other brokers)"]);
        assert!(survey.before_stop(BrokerId(3)).iter().all(|one| one.kind != "clock_skew"));
        let mut found = [find(&survey).unwrap()];
        spare_restarts(&mut found);
        assert_eq!(found[0].severity, Severity::Advice);
    }
}
