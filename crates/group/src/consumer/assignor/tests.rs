//! Tests that every assignment is complete, balanced and sticky, and assigns no partition twice.

use super::*;
use headwater_types::Uuid;
use proptest::prelude::*;

type Assignment = BTreeSet<TopicPartition>;

/// A mutable group member, which a test can pass to the assignor repeatedly.
#[derive(Clone, Debug, Default)]
struct Member {
    id: String,
    instance_id: Option<String>,
    topics: Vec<TopicId>,
    assigned: Assignment,
}

fn topic(number: u8) -> TopicId {
    Uuid((u128::from(number) + 1).to_be_bytes())
}

fn member(id: &str, topics: impl IntoIterator<Item = u8>) -> Member {
    Member {
        id: id.to_owned(),
        topics: topics.into_iter().map(topic).collect(),
        ..Member::default()
    }
}

fn counts(sizes: &[i32]) -> PartitionCounts {
    (0..).map(topic).zip(sizes.iter().copied()).collect()
}

/// Runs the assignor, and returns how many partitions moved away from their previous owners.
fn assign(assignor: Assignor, members: &mut [Member], sizes: &[i32]) -> usize {
    let specs: Vec<MemberSpec<'_>> = members
        .iter()
        .map(|member| MemberSpec {
            id: &member.id,
            instance_id: member.instance_id.as_deref(),
            topics: &member.topics,
            previous: &member.assigned,
        })
        .collect();
    let assignments = assignor.assign(&specs, &counts(sizes));
    assert_eq!(assignments.len(), members.len());
    let mut lost = 0;
    for (member, assignment) in members.iter_mut().zip(assignments) {
        lost += member.assigned.difference(&assignment).count();
        member.assigned = assignment;
    }
    lost
}

fn indexes(member: &Member, of: u8) -> Vec<i32> {
    member.assigned.iter().filter(|p| p.topic == topic(of)).map(|p| p.partition.0).collect()
}

fn sizes_of(members: &[Member]) -> Vec<usize> {
    members.iter().map(|member| member.assigned.len()).collect()
}

/// Asserts that each partition of a subscribed topic is assigned exactly once, and that no other partition is assigned.
fn check_complete(members: &[Member], sizes: &[i32]) {
    let mut seen = BTreeSet::new();
    for member in members {
        for partition in &member.assigned {
            assert!(
                member.topics.contains(&partition.topic),
                "{} gets what it subscribes to",
                member.id
            );
            assert!(seen.insert(*partition), "{partition} has one owner");
        }
    }
    let subscribed: BTreeSet<TopicId> =
        members.iter().flat_map(|member| member.topics.iter().copied()).collect();
    let all = subscribed.into_iter().flat_map(|topic| partitions_of(topic, &counts(sizes)));
    assert_eq!(seen, all.collect(), "no partition is left out");
}

#[test]
fn uniform_balances_partition_counts() {
    let mut members = vec![member("a", [0, 1]), member("b", [0, 1]), member("c", [0, 1])];
    assign(Assignor::Uniform, &mut members, &[5, 3]);
    assert_eq!(sizes_of(&members), [3, 3, 2]);
    assert_eq!(indexes(&members[0], 0), [0, 3], "neighbours are spread");
}

#[test]
fn uniform_moves_only_the_partitions_that_a_new_member_needs() {
    let mut members = vec![member("a", [0, 1]), member("b", [0, 1])];
    assign(Assignor::Uniform, &mut members, &[6, 6]);
    members.insert(0, member("0", [0, 1]));
    assert_eq!(assign(Assignor::Uniform, &mut members, &[6, 6]), 4);
    assert_eq!(sizes_of(&members), [4, 4, 4]);
    assert_eq!(indexes(&members[0], 0).len(), 2, "of each topic alike");
}

#[test]
fn uniform_leaves_the_larger_share_where_it_is() {
    let mut members = vec![member("a", [0]), member("b", [0])];
    assign(Assignor::Uniform, &mut members, &[3]);
    members.reverse();
    assert_eq!(assign(Assignor::Uniform, &mut members, &[3]), 0);
}

#[test]
fn uniform_balances_across_topics_when_subscriptions_differ() {
    let mut members = vec![member("a", [0]), member("b", [0, 1]), member("c", [1])];
    assign(Assignor::Uniform, &mut members, &[2, 10]);
    assert_eq!(sizes_of(&members), [2, 5, 5]);
    check_complete(&members, &[2, 10]);
}

#[test]
fn range_splits_topics_of_equal_size_the_same_way() {
    let mut members = vec![member("a", [0, 1]), member("b", [0, 1]), member("c", [1])];
    assign(Assignor::Range, &mut members[..2], &[5, 5]);
    assert_eq!((indexes(&members[0], 0), indexes(&members[0], 1)), (vec![0, 1, 2], vec![0, 1, 2]));
    assert_eq!((indexes(&members[1], 0), indexes(&members[1], 1)), (vec![3, 4], vec![3, 4]));
    assign(Assignor::Range, &mut members, &[5, 5]);
    assert_eq!(indexes(&members[0], 0), [0, 1, 2]);
    assert_eq!(indexes(&members[2], 1), [4]);
}

#[test]
fn range_puts_static_members_first() {
    let mut members = vec![member("b", [0]), member("a", [0])];
    members.push(Member { instance_id: Some("j".into()), ..member("y", [0]) });
    members.push(Member { instance_id: Some("i".into()), ..member("z", [0]) });
    assign(Assignor::Range, &mut members, &[4]);
    let first: Vec<i32> = members.iter().map(|member| indexes(member, 0)[0]).collect();
    assert_eq!(first, [3, 2, 1, 0]);
}

#[test]
fn assignors_handle_empty_groups_and_empty_topics() {
    for assignor in Assignor::ALL {
        assert_eq!(assignor.assign(&[], &counts(&[3])), Vec::<Assignment>::new());
        let mut members = vec![member("a", []), member("b", [0, 7])];
        assign(assignor, &mut members, &[0]);
        assert_eq!(sizes_of(&members), [0, 0]);
        assert_eq!(Assignor::by_name(assignor.name()), Some(assignor));
    }
    assert_eq!(Assignor::by_name("sticky"), None);
}

fn any_members() -> impl Strategy<Value = Vec<Member>> {
    let topics = proptest::collection::btree_set(0..5_u8, 0..5);
    let one = ("[a-f]{3}", proptest::option::of("[a-c]"), topics);
    proptest::collection::vec(one, 1..9).prop_map(|all| {
        let mut members: BTreeMap<String, Member> = BTreeMap::new();
        for (id, instance_id, topics) in all {
            members.insert(id.clone(), Member { instance_id, ..member(&id, topics) });
        }
        members.into_values().collect()
    })
}

proptest! {
    #[test]
    fn every_partition_has_one_owner_after_members_and_topics_change(
        before in any_members(),
        after in any_members(),
        sizes in proptest::collection::vec(0..12, 5),
        grown in proptest::collection::vec(0..12, 5),
        assignor in proptest::sample::select(&Assignor::ALL[..]),
    ) {
        let mut members = before;
        assign(assignor, &mut members, &sizes);
        check_complete(&members, &sizes);
        // Some members change their subscriptions, some leave, and some are new. New members may claim partitions that
        // they never had.
        let had: BTreeMap<String, Assignment> =
            members.iter().map(|member| (member.id.clone(), member.assigned.clone())).collect();
        let any = members[0].assigned.clone();
        members = after;
        for member in &mut members {
            member.assigned = had.get(&member.id).unwrap_or(&any).clone();
        }
        assign(assignor, &mut members, &grown);
        check_complete(&members, &grown);
        prop_assert_eq!(assign(assignor, &mut members, &grown), 0, "what is settled stays");
    }

    #[test]
    fn uniform_is_even_and_moves_no_more_than_it_must(
        sizes in proptest::collection::vec(1..20, 1..4),
        before in 1..8_usize,
        after in 1..8_usize,
    ) {
        let topics = 0..u8::try_from(sizes.len()).unwrap();
        let mut members: Vec<Member> =
            (0..before).map(|number| member(&format!("{number}"), topics.clone())).collect();
        assign(Assignor::Uniform, &mut members, &sizes);
        let all = sizes_of(&members).iter().sum::<usize>();
        members.resize_with(after, || member("new", topics.clone()));
        // The new members need at least this many partitions. The existing members may give up only these, plus one per
        // new member if the division leaves a remainder.
        let lacking = all / after * after.saturating_sub(before);
        let lost = assign(Assignor::Uniform, &mut members, &sizes);
        prop_assert!(lost <= lacking + after.saturating_sub(before).min(all % after));
        let shares = sizes_of(&members);
        prop_assert!(shares.iter().max().unwrap() - shares.iter().min().unwrap() <= 1);
    }

    #[test]
    fn uniform_leaves_no_move_that_would_improve_balance_with_mixed_subscriptions(
        mut members in any_members(),
        sizes in proptest::collection::vec(0..12, 5),
    ) {
        assign(Assignor::Uniform, &mut members, &sizes);
        for giver in &members {
            for partition in &giver.assigned {
                for taker in members.iter().filter(|member| member.topics.contains(&partition.topic)) {
                    prop_assert!(giver.assigned.len() <= taker.assigned.len() + 1);
                }
            }
        }
    }
}
