//! Carries out the operators' actions on machines.

use super::World;
use super::brokers::Server;
use crate::addresses::{self, COPY, cluster_of, index_of, is_copy, is_service};
use crate::context::{self, Action};
use crate::copies::{CopyPlan, Kind};
use crate::copy_operator;
use crate::plan::{LOG_DIR, SitePlan};
use crate::store::{Bucket, SCRATCH_URL, with_bucket};
use headwater_log::MemoryDisk;
use headwater_offline::drill::{self, Directory};
use headwater_simulation::internal::{Clock, End, MachineConfig, MachineId};
use headwater_types::drill::cluster_id;
use std::sync::Arc;

/// The name of each drill.
const DRILL_NAME: &str = "simulated";

/// The files of a machine, and the identity of their file system.
pub(super) struct Disk {
    files: MemoryDisk,
    id: u64,
}

impl Disk {
    fn of(server: &Server) -> Self {
        Self { files: server.machine.disk().kill(), id: server.disk_id }
    }

    fn install(self, server: &mut Server) {
        server.machine.set_disk(self.files);
        server.disk_id = self.id;
    }
}

impl World {
    pub(super) fn act(&mut self, action: Action) {
        match action {
            Action::Stop(site) => {
                self.machines_of(site).into_iter().for_each(|id| self.turn_off(id, End::Stop));
            }
            Action::PowerOff(site) => {
                for id in self.machines_of(site) {
                    let seed = self.random.draw();
                    self.turn_off(id, End::PowerCut { seed });
                }
            }
            Action::Start(site) => self.machines_of(site).into_iter().for_each(|id| self.start(id)),
            Action::StopBroker(site, index) => self.turn_off(self.machine(site, index), End::Kill),
            Action::StartBroker(site, index) => self.start(self.machine(site, index)),
            Action::Move(site, index) => self.move_machine(site, index),
            Action::BackUp(site) => {
                let ids = self.machines_of(site);
                let servers = ids.iter().filter_map(|id| self.servers.get(id));
                let disks = servers.map(Disk::of).collect();
                if let Some(backup) = self.backups.get_mut(site) {
                    *backup = disks;
                }
                with_bucket(site, |bucket| bucket.has_grown = false);
            }
            Action::RollBack(site) => {
                let disks = self.restore(site, false);
                self.set_disks(site, disks);
            }
            Action::Wipe(site) => self.set_disks(site, Vec::new()),
            Action::CreateCopy(plan) => self.create_copy(plan),
            Action::RemoveCopy => self.remove_copy(),
            Action::Separate(time) => self.separate(time),
        }
        for (site, machines) in self.machines.iter().take(COPY).enumerate() {
            let has_outage =
                machines.iter().any(|id| self.servers.get(id).is_some_and(|it| it.is_off));
            with_bucket(site, |bucket| bucket.ownership.set_outage(has_outage, self.queue.now()));
        }
    }

    /// The machine that a program reaches at `address`.
    pub(super) fn resolve(&self, address: MachineId) -> MachineId {
        match is_service(address) {
            true => self.machine(cluster_of(address), index_of(address)),
            false => address,
        }
    }

    fn machines_of(&self, cluster: usize) -> Vec<MachineId> {
        self.machines.get(cluster).cloned().unwrap_or_default()
    }

    /// A cluster's machine, or else an address at which nothing listens.
    fn machine(&self, cluster: usize, index: usize) -> MachineId {
        let found = self.machines.get(cluster).and_then(|all| all.get(index));
        found.copied().unwrap_or(addresses::service(cluster, index))
    }

    /// Adds the machines of a cluster, which uses the bucket of `site`. They stay down.
    pub(super) fn create_cluster(
        &mut self,
        cluster: usize,
        site: usize,
        plan: SitePlan,
        more: &[(&str, &str)],
    ) {
        self.generation += usize::from(cluster == COPY);
        let address = |index| addresses::machine(cluster, self.generation, index);
        let all: Vec<_> = (0..plan.size).map(address).collect();
        for config in configs(plan, &all, more) {
            self.add_server(site, plan, config);
        }
        if let Some(machines) = self.machines.get_mut(cluster) {
            *machines = all;
        }
    }

    fn turn_off(&mut self, id: MachineId, end: End) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        server.is_off = true;
        server.machine.take_planned_crash();
        self.step_machine(id, |machine, now| machine.end(end, 0, now));
    }

    /// Copies the files of a site's backup, or its blocks if `keeps_ids`.
    fn restore(&mut self, site: usize, keeps_ids: bool) -> Vec<Disk> {
        let restore = |disk: &Disk| {
            self.serial += 1;
            Disk { files: disk.files.kill(), id: if keeps_ids { disk.id } else { self.serial } }
        };
        self.backups.get(site).into_iter().flatten().map(restore).collect()
    }

    /// Replaces the disks of a stopped cluster. A machine without one gets an empty disk.
    fn set_disks(&mut self, cluster: usize, disks: Vec<Disk>) {
        let mut disks = disks.into_iter();
        for id in self.machines_of(cluster) {
            let empty = Disk { files: MemoryDisk::new(), id: self.next_serial() };
            if let Some(server) = self.servers.get_mut(&id) {
                disks.next().unwrap_or(empty).install(server);
            }
        }
        self.isolation.forget_metadata(cluster);
    }

    fn move_machine(&mut self, site: usize, index: usize) {
        self.generation += 1;
        let (old, new) =
            (self.machine(site, index), addresses::machine(site, self.generation, index));
        let Some(former) = self.servers.remove(&old) else { return };
        // The old address refuses connections, or is silent.
        if self.random.per_mille(500) {
            self.network.power_off(old);
        }
        for id in self.machines.iter_mut().flatten().filter(|id| **id == old) {
            *id = new;
        }
        for config in configs(former.plan, &self.machines_of(site), &[]) {
            match self.servers.get_mut(&config.id) {
                Some(server) => server.machine.set_config(config),
                None => self.add_server(site, former.plan, config),
            }
        }
        if let Some(server) = self.servers.get_mut(&new) {
            Disk::of(&former).install(server);
        }
    }

    fn create_copy(&mut self, copy: CopyPlan) {
        let site = copy.original.index;
        let mut plan = self.plan.site(site);
        (plan.size, plan.has_voter_list) = (copy.size, copy.has_voter_list);
        let (scratch, id) =
            (("remote.log.storage.scratch.url", SCRATCH_URL), cluster_id("", DRILL_NAME));
        let (more, disks) = match copy.kind {
            Kind::Files => (Vec::new(), self.restore(site, false)),
            Kind::Blocks => (Vec::new(), self.restore(site, true)),
            Kind::DrillFromBackup => {
                let disks = self.restore(site, false).into_iter();
                (vec![scratch], disks.map(|disk| self.convert(&disk)).collect())
            }
            Kind::DrillFromBucket => (vec![scratch, ("cluster.id", id.as_str())], Vec::new()),
            Kind::NewCluster => (Vec::new(), Vec::new()),
        };
        self.create_cluster(COPY, site, plan, &more);
        self.set_disks(COPY, disks);
        context::with(|context| context.has_copy = true);
        with_bucket(COPY, |scratch| *scratch = Bucket::default());
        with_bucket(site, |bucket| bucket.ownership.begin_copy(copy.kind.is_drill()));
        self.start_program(Some(self.machine(COPY, 0)), None, copy_operator::run(copy));
    }

    /// Runs the command `drill prepare` for one machine.
    fn convert(&self, backup: &Disk) -> Disk {
        let files = MemoryDisk::new();
        let target: Arc<dyn headwater_log::Disk> = Arc::new(files.clone());
        let directories = [Directory { backup: LOG_DIR.into(), target: LOG_DIR.into() }];
        let now_ms = Clock::default().now(self.now()).wall_ms;
        if let Err(error) =
            drill::convert(&backup.files, &target, &directories, DRILL_NAME, now_ms, &mut ())
        {
            context::report(context::violation(
                "each backup can become a drill",
                error.to_string(),
            ));
        }
        Disk { files: files.kill(), id: backup.id }
    }

    fn remove_copy(&mut self) {
        context::with(|context| context.has_copy = false);
        let clients = self.programs.iter().filter(|(_, it)| it.machine.is_some_and(is_copy));
        for id in clients.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_program(id);
        }
        for id in self.machines_of(COPY) {
            self.turn_off(id, End::Kill);
            self.servers.remove(&id);
        }
    }
}

/// The settings of all machines of a cluster.
fn configs(plan: SitePlan, all: &[MachineId], more: &[(&str, &str)]) -> Vec<MachineConfig> {
    let configs = all.iter().map(|id| plan.config(*id, all, more));
    configs.collect::<Result<_, _>>().unwrap_or_else(|error| {
        context::report(context::violation("the settings are valid", error.to_string()));
        Vec::new()
    })
}
