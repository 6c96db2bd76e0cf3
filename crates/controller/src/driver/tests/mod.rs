//! Fault-injection tests: a single driver with a disk failure at each possible step, and quorums that must agree
//! despite faults.

mod cluster;
mod copies;
mod crash;
mod health;
mod invariants;
mod members;

use self::cluster::{Cluster, Event, FAULTS_MS, FaultRates, NO_FAULTS, register};
use headwater_metadata::command::Command;
use headwater_types::{BrokerId, SplitMix64};
use std::collections::BTreeMap;

/// The number of seeds that a test runs when `FULL_SEEDS` is set.
const SEEDS: u64 = 4;

/// The seeds to run: `0..full` if the environment variable `FULL_SEEDS` is set, as `cargo xtask release` does, and
/// otherwise only seed 0.
fn seeds(full: u64) -> std::ops::Range<u64> {
    if std::env::var_os("FULL_SEEDS").is_some() { 0..full } else { 0..1 }
}

/// Runs a cluster with faults. Returns the event count, the checker's fingerprint and the number of acknowledged
/// commands, so that a test can check that runs are deterministic.
fn run_with_faults(nodes: u64, seed: u64) -> (u64, u64, usize) {
    let mut drawn = SplitMix64::new(seed ^ 0x5eed);
    let mut rate = |most: u64| drawn.draw() % most;
    let fault_rates =
        FaultRates { lost: rate(100), repeated: rate(100), late: rate(50), faults: true };
    let mut cluster = Cluster::new(nodes, seed, fault_rates);
    cluster.run_for(FAULTS_MS);
    cluster.heal();
    (cluster.events_count, cluster.checker.fingerprint(), cluster.acknowledged.len())
}

#[test]
fn three_voters_agree_despite_faults() {
    for seed in seeds(SEEDS) {
        println!("seed {seed}");
        run_with_faults(3, seed);
    }
}

#[test]
fn five_voters_agree_despite_faults() {
    for seed in seeds(SEEDS / 2) {
        println!("seed {seed}");
        run_with_faults(5, seed);
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(run_with_faults(3, 77), run_with_faults(3, 77));
}

#[test]
fn a_disk_that_stalls_for_two_seconds_causes_no_election() {
    let mut cluster = Cluster::new(3, 5, NO_FAULTS);
    cluster.run_for(5_000);
    let leader = cluster.leader().unwrap();
    let epoch =
        |cluster: &Cluster| cluster.machines[&leader].driver.as_ref().unwrap().quorum().epoch;
    let before = epoch(&cluster);
    for stalled in 1..=3 {
        cluster.machines.get_mut(&stalled).unwrap().stalled_until_ms = cluster.now_ms + 2_000;
        cluster.run_for(3_000);
        assert_eq!((cluster.leader(), epoch(&cluster)), (Some(leader), before), "disk {stalled}");
    }
    // Stall all disks at once, as on one shared device.
    for machine in cluster.machines.values_mut() {
        machine.stalled_until_ms = cluster.now_ms + 2_000;
    }
    let answered = cluster.acknowledged.len();
    cluster.run_for(1_900);
    assert!(cluster.acknowledged.len() <= answered + 1, "nothing is durable");
    cluster.run_for(1_100);
    assert_eq!((cluster.leader(), epoch(&cluster)), (Some(leader), before));
    assert!(cluster.acknowledged.len() > answered + 10);
}

#[test]
fn a_member_that_was_away_fetches_a_snapshot_in_spite_of_losses() {
    let fault_rates = FaultRates { lost: 150, repeated: 100, late: 0, faults: false };
    let mut cluster = Cluster::new(3, 9, fault_rates);
    cluster.run_for(5_000);
    let away = (1..=3).find(|id| Some(*id) != cluster.leader()).unwrap();
    cluster.cut_power(away);
    cluster.run_for(20_000);
    assert_eq!(cluster.snapshots_fetched, 0);
    cluster.after(0, Event::Start(away));
    cluster.heal();
    assert!(cluster.snapshots_fetched > 0);
}

#[test]
fn partitions_have_leaders_after_a_power_cut_from_which_one_machine_does_not_return() {
    let mut cluster = Cluster::new(3, 3, NO_FAULTS);
    cluster.session_ticks = Some(40);
    cluster.run_for(450);
    while cluster.leader().is_none() {
        cluster.run_for(50);
    }
    for node in 0..3 {
        cluster.command(&register(BrokerId(node), 3));
    }
    cluster.run_for(2_000);
    assert!(!cluster.acknowledged.is_empty());
    for id in 1..=3 {
        cluster.cut_power(id);
    }
    // Machine 3 stays off.
    for id in 1..=2 {
        cluster.after(0, Event::Start(id));
    }
    cluster.run_for(100);
    while cluster.leader().is_none() {
        cluster.run_for(50);
    }
    let living = [BrokerId(0), BrokerId(1)];
    for broker in living {
        let Command::RegisterBroker(mut registration) = register(broker, 4) else { panic!() };
        registration.fenced = true;
        cluster.command(&Command::RegisterBroker(registration));
    }
    for _ in 0..10 {
        cluster.run_for(1_000);
        living.into_iter().for_each(|broker| cluster.heartbeat(broker));
    }
    let leader = cluster.leader().unwrap();
    let image = cluster.machines[&leader].driver.as_ref().unwrap().image();
    for topic in image.topics() {
        for (index, partition) in topic.partitions() {
            assert!(partition.leader.is_some(), "{}-{index}: {partition:?}", topic.name);
        }
    }
}

#[test]
fn a_registration_is_a_departure_only_with_a_new_process_or_other_directories() {
    let mut cluster = Cluster::new(3, 3, NO_FAULTS);
    cluster.run_for(450);
    while cluster.leader().is_none() {
        cluster.run_for(50);
    }
    let broker = BrokerId(0);
    cluster.command(&register(broker, 3));
    cluster.run_for(2_000);
    let image = cluster.driver(cluster.leader().unwrap()).image();
    let Command::RegisterBroker(mut failed) = register(broker, 3) else { panic!() };
    failed.log_dirs.pop();
    let commands = [register(broker, 3), register(broker, 4), Command::RegisterBroker(failed)];
    let departing = commands.map(|command| super::departing_broker(&command, image));
    assert_eq!(departing, [None, Some(broker), Some(broker)]);
}

/// Replaces the machines' disks one at a time while the usual faults are injected. A machine first gets an empty disk,
/// and in a later round gets its old disk back.
#[test]
fn new_disks_take_the_place_of_lost_ones() {
    for seed in seeds(SEEDS) {
        println!("seed {seed}");
        let fault_rates = FaultRates { lost: 30, repeated: 30, late: 20, faults: true };
        let mut cluster = Cluster::new(3, seed, fault_rates);
        let mut lost = BTreeMap::new();
        for round in 0..6 {
            cluster.run_for(3_000);
            // Wait until the previously replaced machine votes again before losing another disk.
            while !cluster.all_vote() {
                cluster.run_for(500);
            }
            let machine = 1 + (seed + round) % 3;
            let older = lost.remove(&machine);
            lost.insert(machine, cluster.replace_disk(machine, older));
        }
        cluster.heal();
        assert!(cluster.all_vote());
    }
}
