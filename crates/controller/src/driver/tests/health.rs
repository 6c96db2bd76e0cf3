//! Tests how the quorum handles hanging disks, and when a node reports itself as ready.

use super::cluster::{Cluster, NO_FAULTS, register};
use crate::core::{DiskWatch, node_of};
use std::time::Duration;

/// A test cluster of three voters and an observer. Each node has a registered broker, and a `DiskWatch` that monitors
/// its disk health.
struct WatchedCluster {
    cluster: Cluster,
    watches: [DiskWatch; 4],
}

impl WatchedCluster {
    fn new() -> Self {
        let mut cluster = Cluster::growing(3, 4, 5, NO_FAULTS);
        cluster.machines.get_mut(&4).unwrap().profile.vote = headwater_metadata::image::Vote::Never;
        cluster.session_ticks = Some(90);
        cluster.stop_requests();
        cluster.run_for(5_000);
        (1..=4).for_each(|id| cluster.command(&register(node_of(id), 3)));
        cluster.run_for(500);
        Self { cluster, watches: [(); 4].map(|()| DiskWatch::new(Duration::from_secs(5))) }
    }

    /// Runs the cluster with two disk checks per second. `probe(machine, check)` identifies the disk probe that is
    /// still unfinished at that check, if any.
    fn run(&mut self, seconds: u64, probe: impl Fn(u64, u64) -> Option<u64>) {
        for look in 0..2 * seconds {
            for (id, watch) in (1..).zip(&mut self.watches) {
                let health = watch.check(probe(id, look), None);
                self.cluster.with(id, |driver, _| driver.set_disk_health(health));
                if self.cluster.leader().is_some() {
                    self.cluster.heartbeat(node_of(id));
                }
            }
            self.cluster.run_for(500);
        }
    }

    fn leader(&self) -> u64 {
        self.cluster.leader().unwrap()
    }

    fn fenced(&self) -> Vec<u64> {
        let image = self.cluster.driver(self.leader()).image();
        (1..=4).filter(|id| !image.is_active(node_of(*id))).collect()
    }

    /// The end offset of the leader's metadata log. If it has not changed, no election was held and no broker was
    /// fenced.
    fn log_end(&self) -> i64 {
        self.cluster.driver(self.leader()).metrics().log_end.0
    }
}

#[test]
fn a_node_whose_disk_hangs_hands_over_in_every_role_and_returns() {
    for (sick, holds_metadata) in (1..=4).flat_map(|id| [(id, true), (id, false)]) {
        let mut all = WatchedCluster::new();
        if holds_metadata {
            all.cluster.machines.get_mut(&sick).unwrap().stalled_until_ms =
                all.cluster.now_ms + 27_000;
            all.cluster.command(&super::cluster::create("unwritten"));
        }
        let hanging = |id, _| (id == sick).then_some(0);
        all.run(7, hanging);
        assert_ne!(all.leader(), sick);
        assert_eq!(all.fenced(), [sick]);
        let end = all.log_end();
        all.cluster.with(all.leader(), |driver, _| assert!(driver.transfer_leadership()));
        all.run(20, hanging);
        assert_eq!(all.log_end(), end + 1, "the next leader keeps {sick} fenced");
        all.run(10, |_, _| None);
        assert_eq!(all.fenced(), [0; 0]);
    }
}

#[test]
fn leaders_stay_if_all_disks_are_slow() {
    for looks in [8, 13, 40, 1_000] {
        let mut all = WatchedCluster::new();
        let end = all.log_end();
        // Each machine starts its slow disk probes at a different time, and is idle for two checks between probes.
        all.run(60, |id, look| {
            let (since, round) = (look.checked_sub(id)?, looks + 2 * id);
            (since % round < round - 2).then_some(since / round)
        });
        all.run(10, |_, _| None);
        assert_eq!(all.log_end(), end, "{looks}");
    }
}

#[test]
fn a_node_with_a_hanging_disk_hands_over_to_nodes_with_slow_disks() {
    let mut all = WatchedCluster::new();
    let sick = all.leader();
    all.run(12, |id, look| Some(if id == sick { 0 } else { look / 6 }));
    assert_ne!(all.leader(), sick);
    assert_eq!(all.fenced(), [sick]);
}

#[test]
fn the_next_voter_may_lose_its_disk_as_soon_as_the_last_one_is_ready() {
    for seed in super::seeds(super::SEEDS) {
        let mut cluster = Cluster::new(3, seed, NO_FAULTS);
        cluster.run_for(3_000);
        for id in [1, 2, 3, 2, 1, 3] {
            cluster.replace_disk(id, None);
            let is_ready = (0..30_000).any(|_| {
                cluster.run_for(1);
                let driver = cluster.machines[&id].driver.as_ref();
                driver.is_some_and(|one| {
                    one.quorum().leader.is_some() && one.not_ready_reason().is_none()
                })
            });
            assert!(is_ready, "seed {seed}: the quorum is lost");
        }
        cluster.heal();
    }
}
