//! Tests streams groups under random membership changes, restarts of static members, lost responses, failed writes and
//! coordinator failovers. No task may be active on two members at once, and the group must converge.

use crate::harness::Coordinator;
use crate::streams::{Beat, alive, coordinator, having, joining, numbers};
use headwater_types::ErrorCode;
use proptest::prelude::*;

const NAMES: [&str; 4] = ["a1", "a2", "b1", "c1"];
/// The members that have an instance id.
const STATIC: [&str; 2] = ["a2", "b1"];
const TASKS: i32 = 5;

#[derive(Clone, Debug, Default)]
struct Member {
    /// Counts the restarts, because each gives a new member id.
    life: u32,
    epoch: i32,
    active: Vec<i32>,
    standby: Vec<i32>,
}

#[derive(Clone, Debug)]
enum Step {
    Beat { seat: usize, is_lost: bool, write_fails: bool },
    Leave(usize),
    // A static member leaves temporarily, and may come back under a new member id.
    Restart { seat: usize, keeps_id: bool },
    Move,
}

fn step() -> impl Strategy<Value = Step> {
    let rare = || prop::bool::weighted(0.15);
    prop_oneof![
        12 => (0..NAMES.len(), rare(), rare()).prop_map(|(seat, is_lost, write_fails)| Step::Beat { seat, is_lost, write_fails }),
        1 => (0..NAMES.len()).prop_map(Step::Leave),
        2 => (1..3_usize, rare()).prop_map(|(seat, keeps_id)| Step::Restart { seat, keeps_id }),
        1 => Just(Step::Move),
    ]
}

/// Gives a request the ids of this member.
fn signed(name: &str, member: &Member, request: Beat) -> Beat {
    let instance_id = STATIC.contains(&name).then(|| name.into());
    Beat { member_id: format!("{name}-{}", member.life).into(), instance_id, ..request }
}

fn beat(group: &mut Coordinator, name: &str, member: &mut Member, is_lost: bool) {
    let request = match member.epoch {
        0 => joining(name),
        epoch => having(name, epoch, &member.active, &member.standby),
    };
    let answer = group.streams_heartbeat(signed(name, member, request)).response;
    match ErrorCode::from_code(answer.error_code).unwrap() {
        ErrorCode::None if is_lost => {}
        ErrorCode::None => {
            member.epoch = answer.member_epoch;
            member.active = numbers(answer.active_tasks).unwrap_or(member.active.clone());
            member.standby = numbers(answer.standby_tasks).unwrap_or(member.standby.clone());
        }
        ErrorCode::FencedMemberEpoch => *member = Member { life: member.life, ..Member::default() },
        error => assert!(group.append_error.is_some(), "{error:?}"),
    }
}

/// Returns the active tasks of all members, sorted. Also asserts that the first two members, which share a process,
/// have no active or standby task in common.
fn active(members: &[Member]) -> Vec<i32> {
    let mut shared: Vec<_> =
        members[..2].iter().flat_map(|one| one.active.iter().chain(&one.standby)).collect();
    shared.sort();
    assert!(shared.is_sorted_by(|one, other| one < other), "{members:?}");
    let mut all: Vec<_> = members.iter().flat_map(|one| one.active.clone()).collect();
    all.sort_unstable();
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_task_is_active_twice_and_the_group_settles(steps in prop::collection::vec(step(), 0..80)) {
        let mut group = coordinator(&[("in", TASKS), ("store", TASKS)]);
        group.cluster.settings.streams.standby_replicas = 1;
        let mut members = vec![Member::default(); NAMES.len()];
        for step in steps {
            match step {
                Step::Beat { seat, is_lost, write_fails } => {
                    let before = group.streams_describe();
                    group.append_error = write_fails.then_some(ErrorCode::KafkaStorageError);
                    beat(&mut group, NAMES[seat], &mut members[seat], is_lost);
                    group.append_error = None;
                    prop_assert!(!write_fails || group.streams_describe() == before);
                }
                Step::Leave(seat) => {
                    group.streams_heartbeat(signed(NAMES[seat], &members[seat], alive("", -1)));
                    members[seat] = Member { life: members[seat].life, ..Member::default() };
                }
                Step::Restart { seat, keeps_id } => {
                    group.streams_heartbeat(signed(NAMES[seat], &members[seat], alive("", -2)));
                    members[seat] = Member { life: members[seat].life + u32::from(!keeps_id), ..Member::default() };
                }
                Step::Move => {
                    let before = group.streams_describe();
                    group.fail_over(0);
                    prop_assert_eq!(group.streams_describe(), before);
                }
            }
            prop_assert!(active(&members).is_sorted_by(|one, other| one < other), "{:?}", members);
        }
        for _ in 0..6 {
            for (name, member) in NAMES.iter().zip(&mut members) {
                beat(&mut group, name, member, false);
            }
        }
        prop_assert_eq!(group.streams_state(), "Stable");
        prop_assert_eq!(group.streams_describe().members.len(), NAMES.len());
        prop_assert_eq!(active(&members), Vec::from_iter(0..TASKS));
        prop_assert_eq!(members.iter().flat_map(|one| &one.standby).count(), 5);
    }
}
