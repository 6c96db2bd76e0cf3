//! The rule for running brokers that their peers cannot reach. Each broker reports its own failed probes.

use super::checks;
use super::findings::Finding;
use super::survey::Survey;
use headwater_types::BrokerId;

/// The finding, which has no subjects in a healthy cluster.
pub fn finding(survey: &Survey) -> Finding {
    let subjects = survey.layout.active().filter_map(|id| {
        let from: Vec<_> = failing_to(survey, id).iter().map(BrokerId::to_string).collect();
        (!from.is_empty()).then(|| format!("{id} (from {})", from.join(" and ")))
    });
    checks::BROKER_UNREACHABLE.finding(subjects.collect())
}

/// The brokers that cannot reach this one.
pub fn failing_to(survey: &Survey, broker: BrokerId) -> Vec<BrokerId> {
    let reports = survey.reports.answered.iter();
    let failing = reports.filter(|(_, one)| one.health.unreachable_brokers.contains(&broker.0));
    failing.map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Layout;

    #[test]
    fn an_unreachable_broker_is_named_and_not_proposed_as_a_leader() {
        let mut survey =
            Survey { layout: Layout::example("aaa", &[&[1, 2, 3]]), ..Survey::default() };
        survey.layout.partitions.values_mut().for_each(|one| one.leader = Some(BrokerId(2)));
        survey.layout.brokers.get_mut(&BrokerId(3)).unwrap().rack = None;
        let subjects = |survey: &Survey, kind| {
            survey.findings().into_iter().find(|one| one.kind == kind).map(|one| one.subjects)
        };
        assert_eq!(subjects(&survey, "no_rack").unwrap(), ["3"]);
        assert_eq!(subjects(&survey, "not_preferred_leader").unwrap(), ["t-0"]);
        for id in [2, 3] {
            survey.reports.answered.entry(BrokerId(id)).or_default().health.unreachable_brokers =
                vec![1];
        }
        assert_eq!(subjects(&survey, "broker_unreachable").unwrap(), ["1 (from 2 and 3)"]);
        assert_eq!(subjects(&survey, "not_preferred_leader"), None);
    }
}
