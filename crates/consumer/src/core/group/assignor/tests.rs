//! Tests of the guarantees that all assignors share, and of each one's own behaviour.

use super::*;
use proptest::prelude::*;

fn topics(counts: &[(&str, i32)]) -> Topics {
    counts.iter().map(|&(topic, count)| (Arc::from(topic), count)).collect()
}

fn member(topics: &[&str]) -> Subscription {
    let topics = topics.iter().map(|&topic| Arc::from(topic)).collect();
    Subscription { topics, generation: -1, ..Default::default() }
}

fn members(subscriptions: &[(&'static str, Subscription)]) -> Members {
    subscriptions
        .iter()
        .map(|(id, subscription)| (Str::from_static(id), subscription.clone()))
        .collect()
}

fn shown(assignments: &Assignments, member: &str) -> Vec<String> {
    assignments[member].iter().map(ToString::to_string).collect()
}

#[test]
fn range_assigns_consecutive_partitions_and_the_remainder_to_the_first_members() {
    let members = members(&[("a", member(&["t", "u"])), ("b", member(&["t", "u"]))]);
    let assignments =
        Assignor::Range.assign(&topics(&[("t", 3), ("u", 3)]), &members, &Racks::new());
    assert_eq!(shown(&assignments, "a"), ["t-0", "t-1", "u-0", "u-1"]);
    assert_eq!(shown(&assignments, "b"), ["t-2", "u-2"]);
}

#[test]
fn round_robin_continues_across_topics() {
    let members = members(&[("a", member(&["t", "u"])), ("b", member(&["t", "u"]))]);
    let assignments =
        Assignor::RoundRobin.assign(&topics(&[("t", 3), ("u", 3)]), &members, &Racks::new());
    assert_eq!(shown(&assignments, "a"), ["t-0", "t-2", "u-1"]);
    assert_eq!(shown(&assignments, "b"), ["t-1", "u-0", "u-2"]);
}

#[test]
fn static_members_come_first_sorted_by_instance_id() {
    let named = |name: &'static str| Subscription {
        instance_id: Some(Str::from_static(name)),
        ..member(&["t"])
    };
    let members = members(&[("1", member(&["t"])), ("2", named("y")), ("3", named("x"))]);
    let assignments = Assignor::Range.assign(&topics(&[("t", 3)]), &members, &Racks::new());
    assert_eq!(shown(&assignments, "3"), ["t-0"]);
    assert_eq!(shown(&assignments, "2"), ["t-1"]);
    assert_eq!(shown(&assignments, "1"), ["t-2"]);
}

#[test]
fn a_cooperative_move_takes_two_rounds() {
    let topics = topics(&[("t", 4)]);
    let old: BTreeSet<_> = (0..4).map(|at| TopicPartition::new("t", at)).collect();
    let had_all = Subscription { owned: old, generation: 1, ..member(&["t"]) };
    let mut members = members(&[("a", had_all), ("b", member(&["t"]))]);
    let first = Assignor::CooperativeSticky.assign(&topics, &members, &Racks::new());
    assert_eq!((first["a"].len(), first["b"].len()), (2, 0), "b waits until a has let go");
    members.get_mut("a").unwrap().owned = first["a"].clone();
    let second = Assignor::CooperativeSticky.assign(&topics, &members, &Racks::new());
    assert_eq!(second["a"], first["a"]);
    assert_eq!(second["b"].len(), 2);
}

#[test]
fn assignor_names_match_the_java_client() {
    for assignor in Assignor::ALL {
        assert_eq!(Assignor::from_name(assignor.name()), Some(assignor));
    }
    let class = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
    assert_eq!(Assignor::from_name(class), Some(Assignor::CooperativeSticky));
    assert_eq!(Assignor::from_name("uniform"), None);
}

const NAMES: [&str; 4] = ["t0", "t1", "t2", "t3"];
const IDS: [&str; 5] = ["m0", "m1", "m2", "m3", "m4"];

prop_compose! {
    fn group()(
        counts in prop::collection::vec(0..9i32, 1..=NAMES.len()),
        subscriptions in prop::collection::vec(1..16u8, 1..=IDS.len()),
    ) -> (Topics, Members) {
        let topics = NAMES.iter().zip(&counts).map(|(name, &count)| (Arc::from(*name), count));
        let members = IDS.iter().zip(&subscriptions).map(|(id, &bits)| {
            let chosen = (0..).zip(NAMES).filter(|(at, _)| bits & (1 << at) != 0);
            let names: Vec<_> = chosen.map(|(_, name)| name).collect();
            (Str::from_static(id), member(&names))
        });
        (topics.collect(), members.collect())
    }
}

proptest! {
    #[test]
    fn each_partition_has_one_owner_who_subscribes((topics, members) in group()) {
        for assignor in Assignor::ALL {
            let assignments = assignor.assign(&topics, &members, &Racks::new());
            prop_assert_eq!(assignments.len(), members.len());
            let mut seen = BTreeSet::new();
            for (member, assignment) in &assignments {
                for partition in assignment {
                    prop_assert!(members[member].topics.contains(&partition.topic));
                    prop_assert!(seen.insert(partition.clone()), "{} twice", partition);
                }
            }
            let wanted = topics.iter().filter(|(topic, _)| {
                members.values().any(|subscription| subscription.topics.contains(*topic))
            });
            let wanted: i32 = wanted.map(|(_, count)| count).sum();
            prop_assert_eq!(i32::try_from(seen.len()).unwrap(), wanted, "{:?}", assignor);
        }
    }

    #[test]
    fn a_sticky_assignment_is_balanced_and_stable((topics, mut members) in group()) {
        let first = Assignor::Sticky.assign(&topics, &members, &Racks::new());
        for (member, subscription) in &mut members {
            subscription.owned = first[member].clone();
            subscription.generation = 1;
        }
        prop_assert_eq!(&Assignor::Sticky.assign(&topics, &members, &Racks::new()), &first);
        // Check that moving a partition to another subscriber would not improve the balance.
        for (owner, assignment) in &first {
            for partition in assignment {
                let takers = members.iter().filter(|(_, subscription)| subscription.topics.contains(&partition.topic));
                for (taker, _) in takers {
                    prop_assert!(first[taker].len() + 2 > assignment.len(), "{} {}", owner, taker);
                }
            }
        }
    }

    #[test]
    fn a_member_that_joins_takes_only_its_share(partitions in 1..40i32, before in 1..4usize) {
        let topics = topics(&[("t", partitions)]);
        let mut members: Members =
            IDS.iter().take(before).map(|id| (Str::from_static(id), member(&["t"]))).collect();
        let first = Assignor::Sticky.assign(&topics, &members, &Racks::new());
        for (member, subscription) in &mut members {
            subscription.owned = first[member].clone();
            subscription.generation = 1;
        }
        members.insert(Str::from_static("new"), member(&["t"]));
        let second = Assignor::Sticky.assign(&topics, &members, &Racks::new());
        for (member, assignment) in &first {
            prop_assert!(second[member].is_subset(assignment), "{} got another's", member);
        }
    }
}

/// Builds a group with two members in each of two racks. Bit `n` of `places` selects the rack of partition `n`.
fn in_racks(partitions: i32, places: u64) -> (Topics, Members, Racks) {
    let rack = |right: bool| Str::from_static(if right { "b" } else { "a" });
    let members = IDS.iter().take(4).zip([false, false, true, true]).map(|(id, right)| {
        (Str::from_static(id), Subscription { rack: Some(rack(right)), ..member(&["t"]) })
    });
    let racks = (0..partitions).map(|at| {
        let racks = [rack(places & (1 << at) != 0)].into();
        (TopicPartition::new("t", at), racks)
    });
    (topics(&[("t", partitions)]), members.collect(), racks.collect())
}

fn near(assignments: &Assignments, members: &Members, racks: &Racks) -> usize {
    let is_near = |(member, at)| racks[at].contains(members[member].rack.as_ref().unwrap());
    let all = assignments
        .iter()
        .flat_map(|(member, assignment)| assignment.iter().map(move |at| (member, at)));
    all.filter(|one| is_near(*one)).count()
}

proptest! {
    #[test]
    fn partitions_are_rack_local_as_far_as_balance_allows(
        partitions in 1..40i32,
        places in any::<u64>(),
    ) {
        let (topics, mut members, racks) = in_racks(partitions, places);
        for assignor in [Assignor::RoundRobin, Assignor::Sticky] {
            let blind = assignor.assign(&topics, &members, &Racks::new());
            let assignments = assignor.assign(&topics, &members, &racks);
            let counts = |assignments: &Assignments| assignments.values().map(BTreeSet::len).collect::<Vec<_>>();
            prop_assert_eq!(counts(&assignments), counts(&blind));
            // Compute the highest possible number of rack-local partitions. In each rack, it is the lesser of the
            // partitions hosted there and the partitions assigned to the members there.
            let taken: usize = counts(&assignments).iter().take(2).sum();
            let left = racks.values().filter(|racks| racks.contains("a")).count();
            let all = racks.len();
            let most = left.min(taken) + (all - left).min(all - taken);
            prop_assert_eq!(near(&assignments, &members, &racks), most);
        }
        let first = Assignor::Sticky.assign(&topics, &members, &racks);
        for (member, subscription) in &mut members {
            subscription.owned = first[member].clone();
            subscription.generation = 1;
        }
        prop_assert_eq!(Assignor::Sticky.assign(&topics, &members, &racks), first);
    }
}
