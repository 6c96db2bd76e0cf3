//! Simulates how a controller finds the others. It dials the addresses that a real one does, also stored ones.

use super::{CONTROLLER_TICK, InFlightRequest, Member, MemberContext, RequestKind, Stage};
use crate::machine::controller::ControllerEnvironment;
use crate::machine::envelope::Body;
use crate::machine::process::Output;
use crate::network::MachineId;
use headwater_controller::core::raft_id_of;
use headwater_controller::driver::{Incarnation, PeerSettings};
use headwater_controller::first_start::{Next, Report};
use headwater_controller::{ControllerOptions, Driver, Membership};
use headwater_metadata::config::ServerConfig;

/// The address of a machine's controller listener.
fn address_of(machine: MachineId) -> String {
    format!("{}:9093", machine.host())
}

fn machine_at(address: &str) -> Option<MachineId> {
    MachineId::of_host(address.rsplit_once(':')?.0)
}

pub(super) fn settings_of(server: &ServerConfig) -> PeerSettings {
    PeerSettings {
        voters: server.other_voters().map(|(node, address)| (node, address.to_string())).collect(),
        bootstrap: server.bootstrap_controllers.iter().map(ToString::to_string).collect(),
    }
}

impl Member {
    /// Updates the links to the addresses that the controller knows.
    pub(super) fn route(&mut self, context: &mut MemberContext<'_>) {
        let mut controllers = match &self.stage {
            Stage::Bootstrapping(parts) => parts.0.controllers(),
            Stage::Voting(driver) => driver.controllers(),
        };
        controllers.remove(&context.node.me());
        let link = |(node, address): (_, String)| Some((raft_id_of(node), machine_at(&address)?));
        let machines = controllers.into_iter().filter_map(link).collect();
        for broken in self.links.route(machines, context.step) {
            self.handle_disconnect(broken, context.now);
        }
    }

    /// Sends this node's report to each controller that has answered the last one.
    pub(super) fn introduce_to_all(&mut self, context: &mut MemberContext<'_>) {
        let now = context.now;
        let report = match &self.stage {
            Stage::Bootstrapping(_) => Some(self.report.clone()),
            Stage::Voting(driver) => {
                driver.introduction().filter(|_| (now / CONTROLLER_TICK).is_multiple_of(2))
            }
        };
        let Some(report) = report else { return };
        for machine in self.links.introduced() {
            self.introduce_to(machine, &report, context);
        }
    }

    /// Asks the controllers at known addresses which process they are, after a message from an unknown one.
    pub(super) fn check_peers(&mut self, context: &mut MemberContext<'_>) {
        let Stage::Voting(driver) = &mut self.stage else { return };
        let Some((report, addresses)) = driver.take_peer_checks() else { return };
        for machine in addresses.iter().filter_map(|address| machine_at(address)) {
            self.introduce_to(machine, &report, context);
        }
    }

    fn introduce_to(&mut self, to: MachineId, report: &Report, context: &mut MemberContext<'_>) {
        let is_asked =
            |it: &InFlightRequest| matches!(it.kind, RequestKind::Report(id) if id == to);
        if to == self.machine {
            // The network has no connections from a machine to itself.
            if let Some(response) = self.handle_introduction(self.incarnation, report) {
                self.take_report(to, self.incarnation, response, context);
            }
        } else if !self.in_flight.values().any(is_asked) {
            let (key, body) = (self.links.introducer(to), Body::ReportRequest(report.clone()));
            self.send_request(key, RequestKind::Report(to), body, context.now);
        }
    }

    pub(super) fn handle_introduction(
        &mut self,
        sender: Incarnation,
        request: &Report,
    ) -> Option<Report> {
        match &mut self.stage {
            Stage::Voting(driver) => driver.handle_introduction(sender, request),
            Stage::Bootstrapping(_) => Some(self.report.clone()),
        }
    }

    /// Handles the response to an introduction.
    pub(super) fn take_report(
        &mut self,
        from: MachineId,
        sender: Incarnation,
        report: Report,
        context: &mut MemberContext<'_>,
    ) {
        let address = address_of(from);
        match &mut self.stage {
            Stage::Voting(driver) => driver.take_report(&address, sender, report),
            Stage::Bootstrapping(parts) => {
                parts.0.take_from(&address, report);
                if let Err(reason) = self.advance_bootstrap(context) {
                    context.step.outputs.push(Output::Refuses(reason));
                }
            }
        }
        self.route(context);
    }

    /// Advances the quorum's bootstrap, in which the controllers agree on the initial voters. Starts Raft once it is
    /// complete.
    pub(super) fn advance_bootstrap(
        &mut self,
        context: &mut MemberContext<'_>,
    ) -> Result<(), String> {
        let Stage::Bootstrapping(parts) = &mut self.stage else { return Ok(()) };
        let (first_start, folder, options) = &mut **parts;
        let set = loop {
            match first_start.next() {
                Next::Vote(set) => break set,
                Next::Write(record) => {
                    folder.save(&record).map_err(|error| error.to_string())?;
                    first_start.written(record);
                }
                Next::Wait(_) => {
                    self.report = first_start.report();
                    return Ok(());
                }
            }
        };
        let membership = first_start.membership(&set);
        self.report = first_start.report();
        self.raft_id = membership.raft_id;
        options.initialize.cluster_id.clone_from(&set.cluster_id);
        self.cluster_id.clone_from(&set.cluster_id);
        let options = options.clone();
        self.start_voting(options, membership, context)
    }

    fn start_voting(
        &mut self,
        options: ControllerOptions,
        membership: Membership,
        context: &mut MemberContext<'_>,
    ) -> Result<(), String> {
        let seed = context.random.draw();
        let mut environment = ControllerEnvironment::new(
            context.node,
            context.local_now,
            context.random,
            context.out,
        );
        let opened = Driver::open_member(options, membership, seed, &mut environment);
        let effects = std::mem::take(&mut environment.effects);
        let mut driver = opened.map_err(|error| error.to_string())?;
        driver.verify_peers(self.settings.clone());
        driver.keep_sessions(self.session_ticks);
        self.stage = Stage::Voting(Box::new(driver));
        self.apply_effects(effects, context);
        Ok(())
    }
}
