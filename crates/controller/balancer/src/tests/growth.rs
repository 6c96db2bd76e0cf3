//! Topics that began on one broker gain replicas.

use super::world::{MIB, World};
use crate::{ProblemKind, Reason};

/// Broker 0 has twelve partitions of a topic that grows, and one of a topic that does not.
fn world(racks: &str, steps: &[usize]) -> World {
    let mut world = World::new(racks);
    world.topic(vec![([0], 10 * MIB); 12]).growth_steps = steps.to_vec();
    world.topic([([0], MIB)]);
    world
}

fn factors(world: &World) -> Vec<usize> {
    world.partitions().map(|one| one.replicas.len()).collect()
}

#[test]
fn a_topic_grows_over_the_racks_whether_or_not_the_balancer_is_on() {
    for is_enabled in [true, false] {
        let mut world = world("aabbc", &[2, 3]);
        world.settings.is_enabled = is_enabled;
        world.settle();
        assert_eq!(factors(&world), [[3; 12].as_slice(), &[1]].concat());
        for partition in &world.cluster.topics[0].partitions {
            assert_eq!(world.racks(partition.target()), 3);
        }
        assert!(is_enabled || world.moves.iter().all(|one| one.reason == Reason::Growth));
    }
}

#[test]
fn growth_skips_a_number_that_is_no_step() {
    for (steps, with_two_brokers) in [([2, 3].as_slice(), 2), (&[3], 1)] {
        let mut world = world("aa", steps);
        world.settle();
        assert_eq!(factors(&world)[..12], [with_two_brokers; 12]);
        world.join('a', &[1 << 40]);
        world.settle();
        assert_eq!(factors(&world)[..12], [3; 12]);
    }
}

#[test]
fn growth_stops_at_the_limits_of_disk_and_memory_until_there_is_room() {
    let mut world = world("a", &[2, 3]);
    world.settings.is_enabled = false;
    world.join('a', &[55 * MIB]);
    world.join('a', &[1 << 40]);
    world.cluster.brokers[2].replicas_max = Some(7);
    world.settle();
    assert_eq!(world.counts(0, 3), [12, 4, 7]);
    assert!(world.logged.contains(&ProblemKind::NoRoomToGrow));
    (world.disks[1][0], world.cluster.brokers[2].replicas_max) = (1 << 40, None);
    world.settle();
    assert_eq!(world.counts(0, 3), [12; 3]);
}

#[test]
fn growth_waits_for_loads() {
    let mut world = world("aaa", &[2, 3]);
    world.has_loads = false;
    world.settle();
    assert_eq!(world.moves, []);
}

#[test]
fn a_dead_target_is_replaced() {
    for is_enabled in [true, false] {
        let mut world = world("aaaa", &[2, 3]);
        (world.speed, world.settings.is_enabled) = (MIB, is_enabled);
        world.round();
        assert!(world.counts(0, 3)[1] > 0);
        world.set_active(1, false);
        world.settle();
        assert_eq!(world.counts(0, 3), [12, 0, 12, 12]);
    }
}
