//! The rules of a run, and the comparison of a seed's two runs. They use only requests, metadata and the disks' bytes.

use crate::Attempt;
use crate::clients::{Key, Write};
use crate::operator::{Operator, keys};
use crate::plan::{FAILED_LOG_DIR, HEAL_TIME, REST_TIME};
use crate::world::World;
use headwater_log::{Disk, read_whole};
use headwater_simulation::Micros;
use headwater_simulation::internal::{MachineId, SECOND};
use std::collections::BTreeSet;
use std::path::Path;

/// The moves must stop within this time after the last step.
const SETTLE_TIME_MAX: Micros = 20 * REST_TIME;
/// They have stopped if none runs for this long. It is longer than a cycle of retention.
const QUIET_TIME: Micros = 5 * REST_TIME;
/// A crash may lose the `acks=1` records of this last time.
const CRASH_WINDOW: Micros = HEAL_TIME + SECOND;

/// The harm that a run's faults may do, with or without the balancer.
#[derive(Default)]
pub struct Excuses {
    /// The brokers that were killed or have lost a log directory, and when.
    pub crashes: Vec<(MachineId, Micros)>,
    /// The partitions whose only replica was on a broker when it failed without a warning.
    pub only_copies: BTreeSet<Key>,
    /// The partitions with an unclean election. Their lost records must be set aside.
    pub unclean: BTreeSet<Key>,
}

pub struct Outcome {
    violations: Vec<String>,
    /// The partitions that take no record at the end.
    unavailable: BTreeSet<Key>,
    only_copies: BTreeSet<Key>,
    pub moves: usize,
    pub seconds: u64,
    pub events: u64,
    pub hash: u64,
}

/// The violations of a seed.
pub fn compare(on: &Outcome, off: &Outcome) -> Vec<String> {
    let mut violations: Vec<_> = on.violations.iter().map(|it| format!("on: {it}")).collect();
    violations.extend(off.violations.iter().map(|it| format!("off: {it}")));
    let worse = &(&on.unavailable - &off.unavailable) - &on.only_copies;
    if !worse.is_empty() {
        violations.push(format!("no partition ends less available: {worse:?}"));
    }
    violations
}

impl Operator {
    pub fn finish(mut self) -> Attempt<Outcome> {
        self.settle();
        self.check_placements();
        let world = &mut self.world;
        world.clients.loads.clear();
        world.run_for(3 * SECOND);
        let mut unavailable = BTreeSet::new();
        for key in keys() {
            if !self.world.write(key, 0)? {
                unavailable.insert(key);
            }
            self.check_records(key)?;
        }
        let World { violations, moves, trace, .. } = &self.world;
        Ok(Outcome {
            violations: violations.iter().take(5).cloned().collect(),
            unavailable,
            only_copies: self.excuses.only_copies.clone(),
            moves: moves.len(),
            seconds: self.world.now() / SECOND,
            events: trace.events(),
            hash: trace.hash(),
        })
    }

    fn settle(&mut self) {
        let began = self.world.now();
        let world = &mut self.world;
        if !self.is_on {
            return world.run_for(REST_TIME);
        }
        loop {
            let last = world.moves.last().map_or(began, |(at, _)| began.max(*at));
            // A move whose source is down waits for it.
            let is_running = world.image.automatic_moves().any(|(_, it)| it.leader.is_some());
            if !is_running && world.now() >= last + QUIET_TIME {
                return;
            }
            if last > began + SETTLE_TIME_MAX || world.now() > last + 2 * QUIET_TIME {
                let text = format!("the moves stop: the last began at {} s", last / SECOND);
                return world.violations.push(text);
            }
            world.run_for(SECOND);
        }
    }

    fn check_placements(&mut self) {
        let world = &mut self.world;
        let is_limited = world.machines.iter().any(|machine| {
            machine
                .disk()
                .space(Path::new("/"))
                .is_ok_and(|it| it.usable_bytes < it.total_bytes / 4)
        });
        for (key, placement) in &self.placements {
            let mut machines = placement.iter().filter_map(|id| MachineId::of_broker(*id));
            let can_return =
                machines.all(|id| !world.off.contains(&id) && !world.impaired.contains(&id));
            let replicas = world.state(*key).replicas;
            if can_return && !is_limited && replicas != *placement {
                let text = format!("a pinned partition returns: {key:?} is on {replicas:?}");
                world.violations.push(text);
            }
        }
    }

    fn check_records(&mut self, key: Key) -> Attempt {
        let Some((start, records)) = self.world.read(key)? else { return Ok(()) };
        let is_excused = |write: &Write| {
            let is_before = |at: &Micros| (write.at..write.at + CRASH_WINDOW).contains(at);
            let mut crashes = self.excuses.crashes.iter();
            write.acks == 1 && crashes.any(|(id, at)| *id == write.broker && is_before(at))
                || self.excuses.unclean.contains(&key) && self.is_on_a_disk(write)
        };
        // A partition that cannot commit hides its newest `acks=1` records.
        let state = self.world.state(key);
        let is_stalled = state.isr.len() < state.min_in_sync(0);
        let end = records.last().map_or(start, |(offset, _)| offset + 1);
        let mut lost = self.world.clients.acknowledged.iter().filter(|write| {
            write.key == key
                && write.offset >= start
                && !(is_stalled && write.offset >= end)
                && !records.contains(&(write.offset, write.text()))
                && !is_excused(write)
        });
        if let Some(write) = lost.next() {
            let text = format!("no record is lost: {write:?} and {} more", lost.count());
            self.world.violations.push(text);
        }
        Ok(())
    }

    fn is_on_a_disk(&self, write: &Write) -> bool {
        let text = write.text();
        let has_text = |disk: &dyn Disk, path: &Path| {
            let bytes = read_whole(disk, path, u64::MAX).ok().flatten().unwrap_or_default();
            bytes.windows(text.len()).any(|window| window == text.as_bytes())
        };
        self.world.machines.iter().any(|machine| {
            let (disk, log_dirs) = (machine.disk(), &machine.config().server.log_dirs);
            let list = |dir: &Path| {
                let entries = disk.list(dir).unwrap_or_default();
                entries.into_iter().map(|entry| dir.join(entry.name)).collect::<Vec<_>>()
            };
            let dirs =
                log_dirs.iter().flat_map(|dir| list(dir)).chain(list(Path::new(FAILED_LOG_DIR)));
            let mut dirs = dirs.filter(|dir| dir.to_string_lossy().contains(write.key.0));
            dirs.any(|dir| list(&dir).iter().any(|file| has_text(disk, file)))
        })
    }
}
