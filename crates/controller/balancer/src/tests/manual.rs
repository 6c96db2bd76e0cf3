//! An operator's plans.

use super::world::{MIB, World, ids};
use crate::*;
use headwater_types::BrokerId;

#[test]
fn no_plan_copies_more_than_its_targets_can_hold() {
    let mut world = World::even("aaaa", 8, 3);
    let three = ids(&[0, 1, 2]);
    for usable_bytes in [20 * MIB, 20 * MIB - 1] {
        world.disks[1] = vec![60 * MIB + usable_bytes];
        let (cluster, needed_bytes) = (world.measured(), 20 * MIB);
        let refusal = Refusal::NoRoom { broker: BrokerId(1), needed_bytes, usable_bytes };
        let refusal = (usable_bytes < needed_bytes).then_some(refusal);
        assert_eq!(drain(&cluster, &world.settings, &ids(&[3])).err(), refusal);
        assert_eq!(resize(&cluster, &world.settings, |_, _| Some(4)).1, refusal);
        assert_eq!(check_room(&cluster, |_, _| Some(&three)).err(), refusal);
    }
}

#[test]
fn a_running_move_takes_its_whole_size_and_frees_nothing() {
    let mut world = World::even("aa", 2, 1);
    world.join('a', &[15 * MIB]);
    (world.disks[0], world.disks[1]) = (vec![15 * MIB], vec![15 * MIB]);
    world.start(&drain(&world.measured(), &world.settings, &ids(&[0])).unwrap());
    let outcome = drain(&world.measured(), &world.settings, &ids(&[1]));
    assert!(matches!(outcome, Err(Refusal::NoRoom { .. })), "{outcome:?}");
    let back = drain(&world.measured(), &world.settings, &ids(&[2])).unwrap();
    assert_eq!((&back[0].to, back[0].bytes), (&ids(&[0]), Some(0)));
}

#[test]
fn a_balance_of_one_topic_spreads_that_topic() {
    let mut world = World::new("aa");
    world.topic([([0], MIB); 4]);
    world.topic([([1], 100 * MIB); 4]);
    world.start(&balance(&world.measured(), &world.settings, |topic, _| topic.name == "t0"));
    world.copy();
    assert_eq!(world.bytes(), [2 * MIB, 402 * MIB]);
}

#[test]
fn a_preview_tells_the_cost_of_a_loss() {
    let world = World::even("aaaa", 8, 2);
    let preview = |lost| preview_loss(&world.measured(), &world.settings, &ids(lost));
    let (status, bytes) = preview(&[3]);
    assert_eq!((status.planned_count, bytes, status.problems), (4, Some(40 * MIB), vec![]));
    assert_eq!(status.brokers.iter().map(|one| one.replicas).sum::<u64>(), 16);
    let kinds: Vec<_> = preview(&[2, 3]).0.problems.iter().map(|one| one.kind).collect();
    assert_eq!(kinds, [ProblemKind::Outage, ProblemKind::NoLeader]);
}

#[test]
fn a_plan_may_fill_several_directories_but_a_replica_must_fit_into_one() {
    for (count, bytes, fits) in [(4, 5 * MIB, true), (5, 5 * MIB, false), (1, 11 * MIB, false)] {
        let mut world = World::new("a");
        world.join('a', &[10 * MIB; 2]);
        world.topic(vec![([0], bytes); count]);
        assert_eq!(drain(&world.measured(), &world.settings, &ids(&[0])).is_ok(), fits);
        assert_eq!(check_room(&world.measured(), |_, _| Some(&[BrokerId(1)])).is_ok(), fits);
    }
}
