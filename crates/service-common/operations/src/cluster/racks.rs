//! The rules for the loss of a rack. They give only advice, because the cluster works until a whole rack fails.

use super::checks;
use super::findings::Finding;
use super::sites;
use super::survey::Survey;
use crate::layout::Layout;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// Empty unless the brokers are in several racks.
pub fn findings(survey: &Survey) -> Vec<Finding> {
    let layout = &survey.layout;
    let racks = per_rack(layout, layout.brokers.keys().copied()).len();
    if racks < 2 {
        return Vec::new();
    }
    // A broker that is down counts, because other findings name it, and it may return.
    let open = layout.brokers.keys().copied().filter(|id| !survey.cordoned.contains(id));
    let open = per_rack(layout, open);
    let (mut misplaced, mut too_few) = (Vec::new(), BTreeSet::new());
    for key in layout.partitions.keys() {
        let (replicas, minimum) = (layout.target(key), survey.minimums.get(&key.topic));
        let spare = replicas.len().saturating_sub(minimum.copied().unwrap_or(1).max(1));
        let held = per_rack(layout, replicas.iter().copied());
        // Without a spare replica, the loss of any broker stops writes. That is not a matter of racks.
        if spare == 0 || held.iter().all(|&count| count <= spare) {
            continue;
        }
        let places: usize = open.iter().map(|&brokers| brokers.min(spare)).sum();
        // At two sites, such a topic stops on purpose, so that no commit is at only one of them.
        let is_intended = racks == 2 && sites::spans(Some(&replicas.len()), minimum) == Some(true);
        if places >= replicas.len() {
            misplaced.push(key.to_string());
        } else if !is_intended {
            too_few.insert(key.topic.clone());
        }
    }
    vec![
        checks::RACK_LOSS.finding(misplaced),
        checks::FEW_RACKS.finding(too_few.into_iter().collect()),
        // With two racks, one of them always has half of the voters.
        checks::RACK_QUORUM.finding(if racks > 2 { needed_by_quorum(survey) } else { Vec::new() }),
    ]
}

/// The brokers that lack a rack, unless all do.
pub fn missing(layout: &Layout) -> Finding {
    let (without, with): (Vec<_>, Vec<_>) =
        layout.brokers.values().partition(|one| one.rack.is_none());
    let named = without.iter().filter(|_| !with.is_empty());
    checks::NO_RACK.finding(named.map(|one| one.id.to_string()).collect())
}

/// Only brokers register a rack, so a controller without one counts as being elsewhere.
fn needed_by_quorum(survey: &Survey) -> Vec<String> {
    let voters = survey.quorum.iter().flat_map(|quorum| &quorum.voters);
    let racks: Vec<_> = voters.map(|voter| survey.layout.rack(voter.id)).collect();
    let is_needed =
        |rack: &&str| 2 * racks.iter().filter(|it| **it == Some(rack)).count() >= racks.len();
    let needed: BTreeSet<_> = racks.iter().flatten().copied().filter(is_needed).collect();
    needed.into_iter().map(str::to_owned).collect()
}

/// How many of these brokers each rack has. Brokers without a rack count as one rack.
fn per_rack(layout: &Layout, brokers: impl Iterator<Item = BrokerId>) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    for id in brokers {
        *counts.entry(layout.rack(id)).or_default() += 1;
    }
    counts.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_is_named_exactly_if_it_fails_with_a_rack_and_another_would_not() {
        for racks in ["ab", "aab", "abca", "aabb", "aaabc", "aabbcc", "aaaabc", "abcdaa"] {
            let brokers = || (1..).zip(racks.chars());
            let subset = |bits: i32| {
                brokers().map(|it| it.0).filter(|id| (bits >> (id - 1)) & 1 == 1).collect()
            };
            let placements: Vec<Vec<i32>> = (1..1 << racks.len()).map(subset).collect();
            for minimum in 1..=3 {
                let survives = |replicas: &[i32]| {
                    racks.chars().all(|lost| {
                        brokers()
                            .filter(|(id, rack)| *rack != lost && replicas.contains(id))
                            .count()
                            >= minimum
                    })
                };
                for replicas in &placements {
                    let layout = Layout::example(racks, &[replicas]);
                    let minimums = [("t".into(), minimum)].into();
                    let found = findings(&Survey { layout, minimums, ..Survey::default() });
                    let could =
                        placements.iter().any(|it| it.len() == replicas.len() && survives(it));
                    let is_named = !found[0].subjects.is_empty();
                    assert_eq!(
                        is_named,
                        could && !survives(replicas),
                        "{racks} {replicas:?} {minimum}"
                    );
                    assert!(found[1].subjects.is_empty() || !could);
                }
            }
        }
    }
}
