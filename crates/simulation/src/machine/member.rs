//! The controller of a machine in a quorum of several voters, and the broker's membership in that cluster. It replaces
//! the shells of the controller and the broker for the first start, command forwarding, registration, heartbeats and
//! controlled shutdown.

mod joining;
mod left_behind;
mod probe;

pub(super) use left_behind::LeftBehind;

use super::Todo;
use super::controller::{ControllerWorld, Waiter, Wishes};
use super::links::{Broken, Links};
use super::parcels::{Body, Parcel};
use super::process::{Output, Step};
use crate::agenda::{MS, Micros, SECOND};
use crate::network::{MachineId, PipeId};
use crate::random::Random;
use headwater_controller::core::{VoterStatus, raft_id_of};
use headwater_controller::first_start::{FirstStart, Next, Report, VoterFolder};
use headwater_controller::storage::SnapshotJob;
use headwater_controller::{
    ControllerOptions, DiskJob, Driver, Heartbeat, Membership, SessionState,
};
use headwater_metadata::command::{
    AlterPartition, BrokerStateChange, ChangeBrokerState, Command, CommandError, RegisterBroker,
};
use headwater_metadata::internal::{OpenCommand, OpenOutcome};
use headwater_node::{Asker, Node, Now, Outbox, Ticket};
use headwater_types::{EndOffset, ErrorCode, Uuid};
use joining::Joining;
use probe::Probe;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A tick of Raft's clock, as in the shell.
pub const CONTROLLER_TICK: Micros = 100 * MS;
/// How often a write is tried again while the disk is full, as in the shell.
const FULL_RETRY: Micros = 500 * MS;
/// How long a command waits for an active controller, as in the shell.
const LEADER_WAIT: Micros = 10 * SECOND;
/// How long a forwarded command may take, as in the shell.
const FORWARD_TIME_MAX: Micros = 30 * SECOND;
/// The timeout of all other requests to a peer, as in the shell.
const ANSWER_TIME_MAX: Micros = 2 * SECOND;
/// How long a command's result waits for this node's own metadata to catch up, as in the shell.
const APPLY_TIME_MAX: Micros = 5 * SECOND;
/// The heartbeat interval while the broker is not active, as in the shell.
const BEAT_SOON: Micros = 100 * MS;
/// How long a broker that stops waits until others have taken over, as in the shell.
const HAND_OVER_TIME_MAX: Micros = 3 * SECOND;
/// How long an active controller that stops waits until another one is active, as in the shell.
const ELECTION_TIME_MAX: Micros = SECOND;

/// The context in which a member runs.
pub struct Hands<'a> {
    /// The broker.
    pub node: &'a Node,
    /// The time.
    pub now: Micros,
    /// The time according to the machine's clocks.
    pub told: Now,
    /// The random number generator.
    pub random: &'a mut Random,
    /// The effects that the node requests.
    pub out: &'a mut Outbox,
    /// The effects that the process requests.
    pub step: &'a mut Step,
}

/// The controller of one machine in a cluster.
pub struct Member {
    raft_id: u64,
    stage: Stage,
    /// The report on this node's metadata directory that other voters receive.
    report: Report,
    links: Links,
    /// The in-flight requests to peers, by request number.
    asked: BTreeMap<u64, Asked>,
    last_number: u64,
    /// Commands that wait to be executed locally or forwarded.
    requests: VecDeque<Request>,
    /// Command results that wait until this node's own metadata includes the change.
    held: Vec<Held>,
    /// Command results for parked requests.
    answers: Vec<(Ticket, OpenOutcome)>,
    /// This broker's latest AlterPartition command, until its result arrives.
    in_sync_asked: Option<AlterPartition>,
    /// AlterPartition commands are delayed until this time.
    wishes_held_until: Micros,
    joining: Joining,
    registration: RegisterBroker,
    cluster_id: String,
    beat_at: Micros,
    beat_every: Micros,
    session_ticks: u32,
    retry_at: Micros,
    pub(super) probe: Probe,
    /// Set once the broker is to stop.
    leaving: Option<Leaving>,
}

/// The stage of a controlled shutdown, with its deadline.
#[derive(Clone, Copy, Debug)]
enum Leaving {
    /// Waits for other brokers to take over the partition leaderships.
    Partitions(Micros),
    /// Waits for another controller to become active.
    Quorum(Micros),
}

enum Stage {
    /// The controller is agreeing with the others on the initial voters.
    Agrees(Box<(FirstStart, VoterFolder, ControllerOptions)>),
    Votes(Box<Driver<Waiter>>),
}

struct Asked {
    peer: u64,
    until: Micros,
    what: Question,
}

enum Question {
    Report,
    /// A request for a snapshot chunk from the member with this Raft id.
    Piece(u64),
    Command(Request),
    Session,
}

struct Request {
    waiter: Waiter,
    command: OpenCommand,
    /// The deadline for finding an active controller.
    until: Micros,
    /// The earliest time of the next attempt.
    not_before: Micros,
}

struct Held {
    end: EndOffset,
    until: Micros,
    waiter: Waiter,
    outcome: OpenOutcome,
}

/// The settings for starting a member.
pub struct MemberStart {
    /// The options of the controller's driver.
    pub options: ControllerOptions,
    /// The other voters, by their Raft ids.
    pub peers: Vec<(u64, MachineId)>,
    /// The broker's registration command.
    pub registration: RegisterBroker,
    /// Time between heartbeats.
    pub beat_every: Micros,
    /// The broker's session timeout.
    pub session: Micros,
}

impl Member {
    /// Opens the metadata directory. A voter that has completed its first start votes at once.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open(start: MemberStart, hands: &mut Hands<'_>) -> Result<Self, String> {
        let MemberStart { options, peers, registration, beat_every, session } = start;
        let new = (Uuid::from_random(hands.random.bytes()), options.initialize.cluster_id.clone());
        let opened =
            VoterFolder::open(Arc::clone(&options.disk), &options.log_folder, options.node, new);
        let (folder, record) = opened.map_err(|error| error.to_string())?;
        let node = options.node;
        let cluster_id = options.initialize.cluster_id.clone();
        let listed = registration_peers(&peers);
        let first_start = FirstStart::new(node, listed, record);
        let ticks = session.div_ceil(CONTROLLER_TICK);
        let mut member = Self {
            raft_id: raft_id_of(node),
            report: first_start.report(),
            stage: Stage::Agrees(Box::new((first_start, folder, options))),
            links: Links::new(peers.into_iter()),
            asked: BTreeMap::new(),
            last_number: 0,
            requests: VecDeque::new(),
            held: Vec::new(),
            answers: Vec::new(),
            in_sync_asked: None,
            wishes_held_until: 0,
            joining: Joining::Begins,
            registration,
            cluster_id,
            beat_at: 0,
            beat_every,
            session_ticks: u32::try_from(ticks).unwrap_or(u32::MAX),
            retry_at: 0,
            probe: Probe::new(hands.node),
            leaving: None,
        };
        member.agree(hands)?;
        Ok(member)
    }

    /// Whether the broker takes requests of clients.
    pub fn serves(&self) -> bool {
        matches!(self.joining, Joining::Serves | Joining::GivesUpFolders)
    }

    /// Whether this controller knows that it is a voter.
    pub fn is_voter(&self) -> bool {
        let Stage::Votes(driver) = &self.stage else { return false };
        driver.quorum().voters.iter().any(|voter| voter.raft_id == self.raft_id)
    }

    /// The connections to other controllers.
    pub fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    /// Takes the command results for parked requests.
    pub fn take_answers(&mut self) -> Vec<(Ticket, OpenOutcome)> {
        std::mem::take(&mut self.answers)
    }

    /// Queues a command for the active controller.
    pub fn submit(&mut self, waiter: Waiter, command: OpenCommand, now: Micros) {
        let mut not_before = now;
        if let OpenCommand::Plain(Command::AlterPartition(asked)) = &command
            && waiter == Waiter::InSync
        {
            self.in_sync_asked = Some(asked.clone());
            not_before = now.max(self.wishes_held_until);
        }
        self.requests.push_back(Request { waiter, command, until: now + LEADER_WAIT, not_before });
    }

    /// Delays all new AlterPartition commands until `until`.
    pub fn hold_wishes(&mut self, until: Micros) {
        self.wishes_held_until = until;
    }

    /// Starts a controlled shutdown. [`Output::Stopped`] signals when the process may end.
    pub fn hand_over(&mut self, hands: &mut Hands<'_>) {
        if self.leaving.is_some() {
            return;
        }
        if !self.serves() {
            return self.hand_over_quorum(hands);
        }
        self.leaving = Some(Leaving::Partitions(hands.now + HAND_OVER_TIME_MAX));
        let leaving = ChangeBrokerState {
            broker: hands.node.me(),
            broker_epoch: hands.node.broker_epoch(),
            change: BrokerStateChange::ControlledShutdown,
        };
        self.submit(Waiter::Stop, Command::ChangeBrokerState(leaving).into(), hands.now);
        self.work(hands);
    }

    /// Transfers the quorum's leadership if this controller is active.
    fn hand_over_quorum(&mut self, hands: &mut Hands<'_>) {
        let is_active = match &mut self.stage {
            Stage::Agrees(_) => false,
            Stage::Votes(driver) => driver.hand_over(),
        };
        if !is_active {
            return hands.step.outputs.push(Output::Stopped);
        }
        self.leaving = Some(Leaving::Quorum(hands.now + ELECTION_TIME_MAX));
        self.drive(hands, |_, _| Ok(()));
    }

    /// Advances the shutdown when its current stage has completed or timed out.
    fn leave(&mut self, hands: &mut Hands<'_>) {
        match self.leaving {
            Some(Leaving::Partitions(until)) if until <= hands.now => self.hand_over_quorum(hands),
            Some(Leaving::Quorum(until)) if until <= hands.now || !self.leads_quorum() => {
                hands.step.outputs.push(Output::Stopped);
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn leads_quorum(&self) -> bool {
        match &self.stage {
            Stage::Agrees(_) => false,
            Stage::Votes(driver) => driver.quorum().leader == Some(self.raft_id),
        }
    }

    /// Handles one controller tick.
    pub fn tick(&mut self, hands: &mut Hands<'_>) {
        let now = hands.now;
        for broken in self.links.tick(now, hands.step) {
            self.broken(broken, now);
        }
        let late: Vec<u64> =
            self.asked.iter().filter(|(_, asked)| asked.until <= now).map(|(n, _)| *n).collect();
        for number in late {
            self.unanswered(number, false, now);
        }
        self.ask_for_reports(now);
        match &mut self.stage {
            Stage::Agrees(_) => {}
            Stage::Votes(driver) => {
                driver.note_disk(self.probe.look(now));
                driver.tick();
                if driver.stalled().is_some() && self.retry_at <= now {
                    self.retry_at = now + FULL_RETRY;
                    self.drive(hands, |driver, world| driver.retry(world));
                }
            }
        }
        self.join(hands);
        self.beat(hands);
        self.leave(hands);
        self.work(hands);
        hands.step.todo.push((CONTROLLER_TICK, Todo::ControllerTick));
    }

    /// Processes the pending commands, results and messages.
    pub fn work(&mut self, hands: &mut Hands<'_>) {
        let requests = std::mem::take(&mut self.requests);
        for request in requests {
            self.decide(request, hands);
        }
        self.drive(hands, |_, _| Ok(()));
        let applied = hands.node.view().image.position().end;
        let held = std::mem::take(&mut self.held);
        for one in held {
            if one.end <= applied || one.until <= hands.now {
                self.answer(one.waiter, one.outcome, hands);
            } else {
                self.held.push(one);
            }
        }
        self.links.flush(hands.now, hands.step);
    }

    /// Calls `act` on the driver, and carries out the resulting effects.
    fn drive(
        &mut self,
        hands: &mut Hands<'_>,
        act: impl FnOnce(
            &mut Driver<Waiter>,
            &mut ControllerWorld<'_>,
        ) -> Result<(), headwater_controller::driver::DriveError>,
    ) {
        let Stage::Votes(driver) = &mut self.stage else { return };
        let mut world = ControllerWorld::new(hands.node, hands.told, hands.random, hands.out);
        let outcome = act(driver, &mut world).and_then(|()| driver.work(&mut world));
        let wishes = std::mem::take(&mut world.wishes);
        if let Err(error) = outcome {
            let reason = format!("the metadata cannot be kept: {error}");
            return hands.step.outputs.push(Output::Dies(reason));
        }
        self.grant(wishes, hands);
    }

    fn grant(&mut self, wishes: Wishes, hands: &mut Hands<'_>) {
        let Wishes { answers, snapshots, messages, fetches, jobs } = wishes;
        for job in jobs {
            hands.step.todo.push((0, Todo::ControllerJob(job)));
        }
        for job in snapshots {
            hands.step.todo.push((0, Todo::Snapshot(job)));
        }
        for message in messages {
            hands.step.raft_messages.push(message.clone());
            self.links.send(link_of(message.to), 0, Body::Raft(message));
        }
        for (from, request) in fetches {
            self.ask(from, Question::Piece(from), Body::AskPiece(request), hands.now);
        }
        for (waiter, outcome) in answers {
            self.answer(waiter, outcome, hands);
        }
    }

    /// Runs a disk job for the metadata directory that is now due.
    pub fn run_job(&mut self, job: DiskJob, hands: &mut Hands<'_>) {
        let ended = job.run();
        self.drive(hands, |driver, world| driver.job_ended(ended, world));
        self.work(hands);
    }

    /// Writes a metadata snapshot.
    pub fn write_snapshot(&mut self, job: SnapshotJob, hands: &mut Hands<'_>) {
        let (written, now_ms) = (job.run(), hands.told.wall_ms);
        self.drive(hands, |driver, _| {
            driver.snapshot_ended(written, now_ms);
            Ok(())
        });
        self.work(hands);
    }

    /// Executes a command locally, or forwards it to the active controller.
    fn decide(&mut self, request: Request, hands: &mut Hands<'_>) {
        let now = hands.now;
        let Stage::Votes(driver) = &self.stage else {
            let error = CommandError::new(ErrorCode::NotController, "The controllers agree.");
            return self.answer(request.waiter, Err(error), hands);
        };
        if request.not_before > now {
            return self.requests.push_back(request);
        }
        if driver.is_active() || matches!(request.waiter, Waiter::Peer(..)) {
            let Request { waiter, command, .. } = request;
            return self.drive(hands, |driver, world| {
                driver.take_open(waiter, command, world);
                Ok(())
            });
        }
        if request.until <= now {
            return self.answer(request.waiter, Err(no_leader()), hands);
        }
        match driver.quorum().leader.filter(|leader| *leader != self.raft_id) {
            Some(leader) => {
                let body = Body::Submit(request.command.clone());
                self.ask(leader, Question::Command(request), body, now);
            }
            None => {
                self.requests.push_back(Request { not_before: now + CONTROLLER_TICK, ..request });
            }
        }
    }

    fn answer(&mut self, waiter: Waiter, outcome: OpenOutcome, hands: &mut Hands<'_>) {
        match waiter {
            Waiter::Nobody => {}
            Waiter::Request(ticket) => self.answers.push((ticket, outcome)),
            Waiter::InSync => {
                if let Some(asked) = self.in_sync_asked.take() {
                    hands.node.handle_command_reply(Asker::InSync(asked), outcome, hands.out);
                }
            }
            Waiter::Peer(pipe, number) => {
                // The decision is committed here by now.
                let end = hands.node.view().image.position().end;
                let body = Body::Outcome(outcome, end);
                let bytes = Parcel { number, body }.encode();
                hands.step.outputs.push(Output::Send(pipe, bytes));
            }
            Waiter::Stop => {
                if let Some(Leaving::Partitions(_)) = self.leaving {
                    self.hand_over_quorum(hands);
                }
            }
            Waiter::Start => self.joined_further(outcome, hands),
        }
    }

    /// Sends a broker heartbeat if one is due.
    fn beat(&mut self, hands: &mut Hands<'_>) {
        let now = hands.now;
        let is_asked = self.asked.values().any(|asked| matches!(asked.what, Question::Session));
        // A broker that was paused learns from its metadata that it is fenced, and sends a heartbeat at once.
        let is_fenced = || {
            let view = hands.node.view();
            view.image.broker(hands.node.me()).is_none_or(|own| own.fenced)
        };
        if !self.serves() || is_asked || self.beat_at > now && !is_fenced() {
            return;
        }
        if !self.is_registered(hands.node) {
            let reason = "the cluster has removed this broker, or another process has registered";
            return hands.step.outputs.push(Output::Dies(reason.to_owned()));
        }
        let view = hands.node.view();
        let Some(own) = view.image.broker(hands.node.me()) else { return };
        let applied = view.image.position().end;
        let heartbeat = Heartbeat { broker: own.id, epoch: own.epoch, applied };
        let Stage::Votes(driver) = &mut self.stage else { return };
        match driver.quorum().leader.filter(|leader| *leader != self.raft_id) {
            Some(leader) => {
                self.ask(leader, Question::Session, Body::Beat(heartbeat), now);
            }
            None => {
                let state = driver.heartbeat(&heartbeat);
                self.beaten(state.ok(), now);
            }
        }
    }

    fn beaten(&mut self, state: Option<SessionState>, now: Micros) {
        let is_active = state == Some(SessionState::Active);
        self.beat_at = now + if is_active { self.beat_every } else { BEAT_SOON };
    }

    /// Sends a request to another controller.
    fn ask(&mut self, peer: u64, what: Question, body: Body, now: Micros) {
        let peer = link_of(peer);
        self.last_number += 1;
        let time = match &what {
            Question::Command(_) => FORWARD_TIME_MAX,
            _ => ANSWER_TIME_MAX,
        };
        self.asked.insert(self.last_number, Asked { peer, until: now + time, what });
        self.links.send(peer, self.last_number, body);
    }

    /// Handles the end of a connection to another controller.
    pub fn broken(&mut self, broken: Broken, now: Micros) {
        let Broken { peer, is_refused } = broken;
        let lost = self.asked.iter().filter(|(_, asked)| asked.peer == peer);
        for number in lost.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.unanswered(number, is_refused, now);
        }
        if is_refused && let Stage::Votes(driver) = &mut self.stage {
            driver.refused(peer);
        }
    }

    /// Handles a request that gets no response. If `is_refused`, the peer never received it.
    fn unanswered(&mut self, number: u64, is_refused: bool, now: Micros) {
        let Some(Asked { what, .. }) = self.asked.remove(&number) else { return };
        match what {
            Question::Report | Question::Piece(_) => {}
            Question::Session => self.beaten(None, now),
            Question::Command(request) if is_refused => self.again(request, now),
            Question::Command(request) => {
                let text = "The outcome is unknown.";
                let outcome = Err(CommandError::new(ErrorCode::RequestTimedOut, text));
                let end = EndOffset(0);
                self.held.push(Held { end, until: now, waiter: request.waiter, outcome });
            }
        }
    }

    /// Retries a command that definitely was not executed.
    fn again(&mut self, request: Request, now: Micros) {
        self.requests.push_back(Request { not_before: now + 50 * MS, ..request });
    }

    /// Handles bytes from another controller.
    pub fn receive(&mut self, pipe: PipeId, bytes: &[u8], hands: &mut Hands<'_>) {
        for (peer, parcel) in self.links.receive(pipe, bytes) {
            let Parcel { number, body } = parcel;
            match peer {
                None => self.serve(pipe, number, body, hands),
                Some(_) => self.take_answer(number, body, hands),
            }
        }
        self.work(hands);
    }

    /// Handles a request from another controller.
    fn serve(&mut self, pipe: PipeId, number: u64, body: Body, hands: &mut Hands<'_>) {
        let reply = match body {
            Body::AskReport(asking) => match &mut self.stage {
                Stage::Votes(driver) => driver.answer_to(&asking).map(Body::Report),
                Stage::Agrees(_) => Some(Body::Report(self.report.clone())),
            },
            Body::Raft(message) => {
                self.drive(hands, |driver, world| {
                    // A message from before a restart may contradict what the node knows now.
                    let _ = driver.receive(message, world);
                    Ok(())
                });
                None
            }
            Body::AskPiece(request) => match &mut self.stage {
                Stage::Votes(driver) => driver.read_piece(&request).run().ok().map(Body::Piece),
                Stage::Agrees(_) => None,
            },
            Body::Submit(command) => {
                self.submit(Waiter::Peer(pipe, number), command, hands.now);
                None
            }
            Body::Beat(heartbeat) => match &mut self.stage {
                Stage::Votes(driver) => Some(Body::Session(driver.heartbeat(&heartbeat))),
                Stage::Agrees(_) => None,
            },
            Body::Report(_) | Body::Piece(_) | Body::Outcome(..) | Body::Session(_) => None,
        };
        if let Some(body) = reply {
            let bytes = Parcel { number, body }.encode();
            hands.step.outputs.push(Output::Send(pipe, bytes));
        }
    }

    fn take_answer(&mut self, number: u64, body: Body, hands: &mut Hands<'_>) {
        let Some(Asked { what, .. }) = self.asked.remove(&number) else { return };
        let now = hands.now;
        match (what, body) {
            (Question::Report, Body::Report(report)) => {
                if let Stage::Votes(driver) = &mut self.stage {
                    driver.take_report(report);
                } else if let Stage::Agrees(parts) = &mut self.stage {
                    parts.0.take(report);
                    if let Err(reason) = self.agree(hands) {
                        hands.step.outputs.push(Output::Refuses(reason));
                    }
                }
            }
            (Question::Piece(peer), Body::Piece(piece)) => {
                self.drive(hands, |driver, world| driver.take_piece(peer, piece, world));
            }
            (Question::Session, Body::Session(state)) => self.beaten(state.ok(), now),
            (Question::Command(request), Body::Outcome(outcome, end)) => match outcome {
                Err(error) if error.code == ErrorCode::NotController => self.again(request, now),
                outcome => {
                    let until = now + APPLY_TIME_MAX;
                    self.held.push(Held { end, until, waiter: request.waiter, outcome });
                }
            },
            _ => {}
        }
    }

    fn ask_for_reports(&mut self, now: Micros) {
        let report = match &self.stage {
            Stage::Agrees(_) => Some(self.report.clone()),
            Stage::Votes(driver) => {
                driver.question().filter(|_| (now / CONTROLLER_TICK).is_multiple_of(2))
            }
        };
        let Some(report) = report else { return };
        for peer in self.links.peers() {
            let is_asked =
                |asked: &Asked| asked.peer == peer && matches!(asked.what, Question::Report);
            if !self.asked.values().any(is_asked) {
                self.ask(peer, Question::Report, Body::AskReport(report.clone()), now);
            }
        }
    }

    /// Advances the first start, and begins to vote once it is complete.
    fn agree(&mut self, hands: &mut Hands<'_>) -> Result<(), String> {
        let Stage::Agrees(parts) = &mut self.stage else { return Ok(()) };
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
        let report = first_start.report();
        let membership = set.membership(options.node, report.record.folder);
        self.report = report;
        self.raft_id = membership.raft_id;
        options.initialize.cluster_id.clone_from(&set.cluster_id);
        self.cluster_id.clone_from(&set.cluster_id);
        let options = options.clone();
        self.vote(options, membership, hands)
    }

    fn vote(
        &mut self,
        options: ControllerOptions,
        membership: Membership,
        hands: &mut Hands<'_>,
    ) -> Result<(), String> {
        let seed = hands.random.draw();
        let mut world = ControllerWorld::new(hands.node, hands.told, hands.random, hands.out);
        let opened = Driver::open_member(options, membership, seed, &mut world);
        let wishes = std::mem::take(&mut world.wishes);
        let mut driver = opened.map_err(|error| error.to_string())?;
        driver.keep_sessions(self.session_ticks);
        self.stage = Stage::Votes(Box::new(driver));
        self.grant(wishes, hands);
        Ok(())
    }

    /// Closes the controller cleanly. All disk jobs on the metadata directory must have finished.
    ///
    /// # Errors
    /// A write failed.
    pub fn close(&mut self) -> Result<(), String> {
        match &mut self.stage {
            Stage::Votes(driver) => driver.close().map_err(|error| error.to_string()),
            Stage::Agrees(_) => Ok(()),
        }
    }
}

fn registration_peers(
    peers: &[(u64, MachineId)],
) -> std::collections::BTreeSet<headwater_types::BrokerId> {
    let node = |raft_id: u64| i32::try_from(raft_id.saturating_sub(1)).unwrap_or(0);
    peers.iter().map(|(raft_id, _)| headwater_types::BrokerId(node(*raft_id))).collect()
}

fn no_leader() -> CommandError {
    CommandError::new(ErrorCode::NotController, "There is no active controller at present.")
}

/// The key of the link to a member: the Raft id of its node's first metadata directory.
fn link_of(raft_id: u64) -> u64 {
    raft_id_of(VoterStatus { raft_id, log_end: EndOffset(0) }.node())
}
