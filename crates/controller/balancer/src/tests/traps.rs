//! The automatic balancer's goals, and the mistakes that other balancers have made.

use super::world::{MIB, World, ids};
use crate::*;
use std::time::Duration;

const ALL: usize = usize::MAX;

fn kinds(status: &Status) -> Vec<ProblemKind> {
    status.problems.iter().map(|one| one.kind).collect()
}

/// Three brokers with 120 MiB each, and an empty one.
fn with_new_broker(disks: &[u64]) -> World {
    let mut world = World::even("aaa", 12, 3);
    world.round();
    world.join('a', disks);
    world
}

#[test]
fn a_rolling_restart_of_an_even_cluster_moves_nothing() {
    let mut world = World::even("abcd", 12, 3);
    for broker in 0..4 {
        for is_active in [false, false, false, true] {
            world.set_active(broker, is_active);
            world.round();
        }
    }
    assert_eq!(kinds(&world.settle()), []);
    assert_eq!(world.moves, []);
}

#[test]
fn old_loads_cause_no_second_move() {
    let mut world = with_new_broker(&[1 << 40]);
    (world.delay, world.speed) = (2, 4 * MIB);
    let status = world.settle();
    assert_eq!((world.bytes(), world.copied), (vec![90 * MIB; 4], 90 * MIB));
    assert_eq!(world.counts(0, 1), [3; 4]);
    assert_eq!(status.recent.len(), world.moves.len());
}

#[test]
fn old_loads_do_not_empty_a_disk_that_was_above_the_limit() {
    let mut world = World::even("aaaa", 40, 1);
    (world.delay, world.disks[0]) = (2, vec![101 * MIB]);
    assert_eq!(kinds(&world.settle()), []);
    assert_eq!((world.bytes()[0], world.copied), (80 * MIB, 20 * MIB));
}

#[test]
fn a_short_imbalance_moves_nothing_but_a_lasting_one_does() {
    let mut world = World::even("aaa", 3, 1);
    world.round();
    world.topic([([0], 10 * MIB); 3]);
    assert_eq!(kinds(&world.round().status), [ProblemKind::Uneven]);
    world.settings.balances_any_load = false;
    world.settle();
    assert_eq!(world.moves, []);
    world.settings.balances_any_load = true;
    world.settle();
    assert_eq!(world.bytes(), [20 * MIB; 3]);
}

#[test]
fn only_healing_exceeds_the_replica_limit_of_a_broker() {
    let mut world = with_new_broker(&[1 << 40]);
    (world.cluster.brokers[3].replicas_max, world.speed) = (Some(4), 4 * MIB);
    world.settle();
    assert_eq!((world.bytes()[3], world.copied), (40 * MIB, 40 * MIB));
    world.set_active(0, false);
    (0..100).for_each(|_| drop(world.round()));
    assert_eq!(world.bytes()[3], 120 * MIB);
}

#[test]
fn no_single_disk_of_a_broker_passes_the_limit() {
    let mut world = with_new_broker(&[30 * MIB, 15 * MIB, 9 * MIB]);
    world.settle();
    assert_eq!(world.used()[3], [20 * MIB, 10 * MIB, 0]);
}

#[test]
fn a_move_leaves_room_for_growth_during_the_copy() {
    let mut world = with_new_broker(&[15 * MIB]);
    world.partitions_mut().for_each(|one| one.bytes_in_per_second = 5 * MIB);
    world.settle();
    assert_eq!(world.copied, 0);
}

#[test]
fn a_new_balancer_counts_the_downtime_from_its_own_start() {
    let mut world = World::even("aaaa", 8, 3);
    world.set_active(3, false);
    for _ in 0..2 {
        world.take_over();
        assert!((0..9).all(|_| world.round().moves.is_empty()));
    }
    assert_eq!(world.round().moves[0].reason, Reason::Heal);
    assert_eq!(kinds(&world.settle()), []);
    assert_eq!(world.counts(0, ALL), [8, 8, 8, 0]);
}

#[test]
fn a_large_outage_moves_nothing() {
    let mut world = World::even("aaaaaaa", 14, 3);
    [0, 2, 4].into_iter().for_each(|broker| world.set_active(broker, false));
    assert_eq!(kinds(&world.settle()), [ProblemKind::Outage]);
    world.set_active(0, true);
    world.round();
    assert_eq!(world.moves, [], "the others get time to return too");
    world.settle();
    world.set_active(0, false);
    assert_eq!(kinds(&world.settle()), [], "healed brokers do not count");
}

#[test]
fn balancing_waits_for_a_broker_that_is_down_or_behind() {
    let mut world = with_new_broker(&[1 << 40]);
    world.settings.heal_after = None;
    world.set_active(0, false);
    assert_eq!(kinds(&world.settle()), [ProblemKind::Down]);
    world.cluster.brokers[0].is_active = true;
    assert_eq!(kinds(&world.settle()), [ProblemKind::CatchingUp]);
    assert_eq!(world.moves, []);
    world.set_active(0, true);
    assert!(!world.round().moves.is_empty());
}

#[test]
fn healing_needs_no_loads_and_passes_impossible_moves() {
    let mut world = World::new("aaaa");
    world.topic([(&[3][..], MIB), (&[0, 1, 2, 3], MIB), (&[3, 0], MIB)]);
    world.has_loads = false;
    world.set_active(3, false);
    let status = world.settle();
    assert_eq!(world.moves.iter().map(|one| one.partition).collect::<Vec<_>>(), [2]);
    assert_eq!(kinds(&status)[..2], [ProblemKind::NoLeader, ProblemKind::TooFewBrokers]);
    assert!(status.problems[0].message.contains("t0-0. Start their brokers"));
    assert_eq!(world.logged.len(), status.problems.len(), "each is reported once");
}

#[test]
fn healing_passes_the_disk_limit_only_to_restore_commits() {
    for (min_in_sync, load) in [(1, 84), (2, 93)] {
        let mut world = World::even("aaaa", 40, 3);
        world.disks = vec![vec![390 * MIB]; 4];
        world.partitions_mut().for_each(|one| one.min_in_sync = min_in_sync + 1);
        world.set_active(3, false);
        assert_eq!(kinds(&world.settle())[0], ProblemKind::NoRoom);
        let loads: Vec<_> = world.bytes().iter().map(|bytes| bytes * 100 / (390 * MIB)).collect();
        assert!(loads[..3].iter().all(|one| (load..load + 2).contains(one)), "{loads:?}");
    }
}

#[test]
fn internal_and_small_partitions_heal_first() {
    let mut world = World::new("aaa");
    for (bytes, is_internal) in [(9 * MIB, false), (MIB, false), (5 * MIB, true)] {
        world.topic([([0, 1], bytes)]).is_internal = is_internal;
    }
    world.settings.moves_per_broker_max = 1;
    world.set_active(1, false);
    world.settle();
    let healed = world.moves.iter().filter(|one| one.reason == Reason::Heal);
    assert_eq!(healed.map(|one| &one.topic).collect::<Vec<_>>(), ["t2", "t1", "t0"]);
}

#[test]
fn a_broker_that_is_mostly_down_is_healed_whoever_plans() {
    for (down_rounds, is_healed) in [(3, true), (1, false)] {
        let mut world = World::even("aaaa", 8, 3);
        for round in 0..40 {
            world.set_active(3, round % 4 >= down_rounds);
            world.round();
            if round % 4 == 1 {
                let downtimes = world.balancer.downtimes();
                world.take_over();
                downtimes.into_iter().for_each(|(id, time)| world.balancer.inherit(id, time));
                world.round();
            }
        }
        assert_eq!(world.moves.iter().any(|one| one.reason == Reason::Heal), is_healed);
    }
}

#[test]
fn the_status_tells_when_healing_starts_and_maintenance_stops_it() {
    let mut world = World::even("aaaa", 8, 3);
    world.set_active(3, false);
    world.round();
    assert!(world.round().status.problems[0].message.contains("3 (healing starts in 14 min)"));
    world.cluster.brokers[3].is_in_maintenance = true;
    assert!(world.settle().notes[0].starts_with("Brokers that are in maintenance: 3."));
    world.cluster.brokers[3].is_in_maintenance = false;
    assert!(world.round().moves.is_empty() && world.moves.is_empty());
}

#[test]
fn an_emptied_broker_gets_nothing_until_it_is_released() {
    let mut world = with_new_broker(&[1 << 40]);
    world.cluster.brokers[3].is_emptied = true;
    assert!(world.settle().notes[0].contains("emptied") && world.moves.is_empty());
    world.cluster.brokers[3].is_emptied = false;
    assert!(!world.round().moves.is_empty());
}

#[test]
fn a_returned_broker_gets_an_only_copy_once_it_is_stable() {
    let mut world = World::even("aaaa", 8, 2);
    world.set_active(3, false);
    world.settle();
    world.topic((0..12).map(|first| ([first % 3], 10 * MIB)));
    world.set_active(3, true);
    for _ in 0..9 {
        world.round();
    }
    assert!(world.counts(0, ALL)[3] > 0 && world.counts(1, ALL)[3] == 0);
    world.topic((0..12).map(|first| ([first % 3], 10 * MIB)));
    world.settle();
    assert!(world.counts(1, ALL)[3] + world.counts(2, ALL)[3] > 0);
}

#[test]
fn a_broker_that_failed_while_it_was_empty_gets_no_only_copy_at_once() {
    let mut world = World::new("aaaa");
    world.round();
    world.set_active(3, false);
    world.topic((0..12).map(|first| ([first % 3], 10 * MIB)));
    world.settle();
    world.set_active(3, true);
    for _ in 0..9 {
        world.round();
    }
    assert_eq!(world.moves, []);
}

#[test]
fn a_target_that_keeps_failing_rests_longer_each_time() {
    let mut world = with_new_broker(&[1 << 40]);
    world.speed = 0;
    let mut attempts = 0;
    for _ in 0..100 {
        attempts += usize::from(world.round().moves.iter().any(|one| one.reason == Reason::Bytes));
        world.replicas_on(3).for_each(|one| one.is_failed = true);
    }
    assert!((2..=6).contains(&attempts), "{attempts}");
}

#[test]
fn a_healed_partition_returns_to_its_placement_or_to_its_racks() {
    for (returns, expected) in [(true, [0, 1, 2]), (false, [0, 1, 4])] {
        let mut world = World::new("abca");
        let partition = &mut world.topic([([0, 1, 2], MIB)]).partitions[0];
        (partition.is_pinned, partition.placement) = (true, Some(ids(&[0, 1, 2])));
        world.set_active(2, false);
        world.settle();
        world.join('c', &[1 << 40]);
        world.set_active(2, returns);
        world.settle();
        assert_eq!((world.moves.len(), &world.moves[1].to), (2, &ids(&expected)));
    }
}

#[test]
fn a_dead_only_replica_keeps_no_pinned_partition_from_returning() {
    let mut world = World::new("aaaaa");
    world.topic([([4], MIB)]);
    let partition = &mut world.topic([([0, 1, 3], MIB)]).partitions[0];
    (partition.is_pinned, partition.placement) = (true, Some(ids(&[0, 1, 2])));
    world.set_active(4, false);
    world.settle();
    assert_eq!((world.moves.len(), &world.moves[0].to), (1, &ids(&[0, 1, 2])));
}

#[test]
fn the_cycles_of_retention_move_nothing() {
    for (bytes, rounds_to_learn) in [(Some(2 * MIB), 0), (None, 20)] {
        let mut world = World::even("aaaaaa", 12, 3);
        let (segment_time, check_interval) = (Duration::from_secs(1 << 20), Duration::ZERO);
        world.cluster.topics[0].retention =
            Some(Retention { bytes, segment_bytes: 20 * MIB, segment_time, check_interval });
        for round in 0..100 {
            world.settings.balances_any_load = round >= rounds_to_learn;
            for one in world.partitions_mut() {
                let bytes = (2 + (round + one.index as u64 * 3) % 20) * MIB;
                one.replicas.iter_mut().for_each(|it| it.log = Some(Log { directory: 0, bytes }));
                one.bytes_in_per_second = MIB / 100;
            }
            world.round();
        }
        assert_eq!(world.moves, []);
    }
}

#[test]
fn the_partition_with_the_fewest_copies_heals_first_and_keeps_its_racks() {
    let mut world = World::new("abcabc");
    world.topic([(&[0, 1, 2][..], 9 * MIB), (&[0, 2], MIB)]);
    (world.settings.heal_after, world.settings.moves_per_broker_max) = (Some(Duration::ZERO), 1);
    world.set_active(2, false);
    assert_eq!(world.round().moves.iter().map(|one| one.partition).collect::<Vec<_>>(), [1]);
    assert_eq!(world.round().moves[0].to, ids(&[0, 1, 5]));
}

#[test]
fn a_replica_in_a_failed_directory_is_rebuilt() {
    let mut world = World::even("aaa", 3, 2);
    let replica = world.replicas_on(1).next().unwrap();
    (replica.is_failed, replica.is_in_sync) = (true, false);
    world.settle();
    assert_eq!((world.moves[0].reason, &world.moves[0].to), (Reason::Heal, &ids(&[0, 2])));
}

#[test]
fn racks_are_repaired_once_all_brokers_have_one() {
    let mut world = World::new("aaabbb");
    world.topic([([0, 1, 2, 3], MIB)]);
    let rack = world.cluster.brokers[5].rack.take();
    assert_eq!(world.round().moves, []);
    world.cluster.brokers[5].rack = rack;
    world.settle();
    assert_eq!((world.counts(0, ALL)[..3].iter().sum::<usize>(), world.copied), (2, MIB));
}

#[test]
fn moves_are_limited_on_the_source_too() {
    let mut world = World::new("aaaaa");
    world.topic([([0], MIB); 50]);
    world.speed = 0;
    let status = world.settle();
    assert_eq!((world.moves.len(), status.running_count, status.planned_count), (5, 5, 35));
    assert_eq!(kinds(&status), [ProblemKind::Stalled]);
}

#[test]
fn a_move_gets_another_target_if_its_own_is_dead_cordoned_or_full() {
    let faults: [fn(&mut World, usize); 3] = [
        |world, target| world.set_active(target, false),
        |world, target| world.cluster.brokers[target].is_cordoned = true,
        |world, target| world.disks[target] = vec![2 * MIB],
    ];
    for fault in faults {
        let mut world = World::new("aaaaaa");
        world.topic([([0, 1], 10 * MIB)]);
        (world.speed, world.settings.heal_after) = (MIB, Some(Duration::ZERO));
        world.set_active(1, false);
        let target = world.round().moves[0].to[1].0 as usize;
        fault(&mut world, target);
        assert_eq!(kinds(&world.settle()), []);
        assert_eq!([1, target].map(|broker| world.bytes()[broker]), [0, 0]);
    }
}

#[test]
fn traffic_evens_out_in_steps_and_without_copying() {
    let mut world = World::even("aaa", 360, 3);
    world.partitions_mut().step_by(3).for_each(|one| one.bytes_out_per_second = MIB);
    let status = world.settle_with(|world| {
        let round = world.round();
        assert!(round.moves.len() <= 50);
        round
    });
    assert!(status.brokers.iter().all(|one| one.bytes_per_second.abs_diff(40 * MIB) <= 4 * MIB));
    assert_eq!(world.copied, 0);
}

#[test]
fn traffic_moves_neither_replicas_nor_the_leaders_of_internal_topics() {
    for (factor, is_internal) in [(1, false), (3, true)] {
        let mut world = World::even("aaa", 12, factor);
        world.cluster.topics[0].is_internal = is_internal;
        world.partitions_mut().step_by(3).for_each(|one| one.bytes_in_per_second = MIB);
        world.settle();
        assert_eq!(world.moves, []);
    }
}

#[test]
fn a_manual_placement_moves_only_to_heal() {
    let mut world = World::new("aabb");
    world.topic([([0, 1], 10 * MIB); 4]).is_internal = true;
    world.partitions_mut().for_each(|one| one.is_pinned = true);
    world.disks[0] = vec![41 * MIB];
    assert_eq!(kinds(&world.settle()), [ProblemKind::DiskLimit]);
    assert_eq!(world.moves, []);
    world.cluster.brokers[2].is_cordoned = true;
    world.set_active(1, false);
    world.settle();
    assert_eq!(world.counts(0, ALL), [4, 0, 0, 4]);
}

#[test]
fn an_operators_reassignment_is_never_replaced() {
    let mut world = World::new("aaaa");
    let running = Reassignment { adding: ids(&[1]), removing: ids(&[0]), is_automatic: false };
    world.topic([([1, 0], MIB)]).partitions[0].reassignment = Some(running);
    world.set_active(1, false);
    assert_eq!(kinds(&world.settle())[0], ProblemKind::Stalled);
    assert_eq!(world.moves, []);
    assert_eq!(drain(&world.measured(), &world.settings, &ids(&[0])).unwrap()[0].to, ids(&[2]));
}

#[test]
fn healing_waits_neither_for_optional_moves_nor_for_those_without_a_leader() {
    for source in [0, 1] {
        let mut world = World::new("aaa");
        world.topic([([source], 10 * MIB); 20]);
        world.topic([([0, 1], MIB)]).partitions[0].is_pinned = true;
        (world.speed, world.settings.heal_after) = (0, Some(Duration::ZERO));
        world.cluster.brokers[1 - source].is_cordoned = true;
        assert_eq!(world.round().moves.len(), 5);
        world.set_active(1, false);
        world.settle();
        assert_eq!(world.moves.last().unwrap().reason, Reason::Heal);
    }
}

#[test]
fn a_partition_that_cannot_heal_does_not_suspend_the_disk_limit() {
    let mut world = World::even("aaa", 6, 1);
    world.disks[0] = vec![21 * MIB];
    world.set_active(2, false);
    world.settle();
    assert_eq!(world.counts(0, ALL), [1, 3, 2]);
}

#[test]
fn a_new_balancer_does_not_take_a_light_broker_for_a_new_one() {
    let mut world = World::even("aaa", 3, 1);
    world.topic([([0], 10 * MIB); 6]);
    assert_eq!(world.round().moves, []);
}

#[test]
fn a_new_broker_gets_its_share_of_a_tiered_topic_although_its_replicas_stay_empty() {
    let mut world = with_new_broker(&[1 << 40]);
    world.cluster.topics[0].is_tiered = true;
    world.settle_with(|world| {
        world.replicas_on(3).for_each(|one| one.log = Some(Log { directory: 0, bytes: 0 }));
        world.round()
    });
    assert_eq!((world.counts(0, ALL), world.copied), (vec![9; 4], 90 * MIB));
}

#[test]
fn a_new_broker_in_one_of_three_racks_takes_only_from_its_rack() {
    let mut world = World::even("abcabc", 60, 3);
    world.join('a', &[1 << 40]);
    world.settle();
    assert_eq!((world.counts(0, ALL), world.copied), (vec![20, 30, 30, 20, 30, 30, 20], 200 * MIB));
}

#[test]
fn a_balancer_that_only_reports_proposes_its_moves() {
    let mut world = with_new_broker(&[1 << 40]);
    world.settings.is_enabled = false;
    assert_eq!((world.settle().planned_count, world.moves.len()), (9, 0));
}

#[test]
fn absurd_input_does_not_panic() {
    let mut cluster = with_new_broker(&[u64::MAX]).measured();
    for partition in &mut cluster.topics[0].partitions {
        (partition.bytes_in_per_second, partition.bytes_out_per_second) = (u64::MAX, u64::MAX);
        partition.replicas[0].log = Some(Log { directory: 9, bytes: u64::MAX });
    }
    cluster.topics[0].partitions[0].replicas.clear();
    for (disk_load_max, throttle_bytes_per_second) in [(9.0, u64::MAX), (f64::NAN, 0)].repeat(3) {
        let settings = Settings {
            disk_load_max,
            throttle_bytes_per_second,
            moves_per_broker_max: 0,
            ..Settings::default()
        };
        assert_eq!(Balancer::default().step(&cluster, &settings, Duration::MAX).moves, []);
        balance(&cluster, &settings, |_, _| true);
        cluster.brokers.pop();
    }
}
