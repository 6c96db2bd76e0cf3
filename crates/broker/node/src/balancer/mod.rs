//! Runs the balancer on the active broker with the lowest id.
//!
//! A round asks each broker for its loads, plans on a background thread, and sends the moves to the controller. It
//! stores no plan and awaits no reply, because the next round starts from the metadata again. So another broker can
//! take over at any time. While the balancer is off, rounds run only to add replicas to topics that grow.

mod growth;
mod loads;
mod planner;
mod rates;
mod schedule;

use crate::api::describe_log_dirs::measure_log_dirs;
use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::peers::{OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_balancer::{Move, Problem, Status};
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::image::Image;
use headwater_metadata::version;
use headwater_protocol::extension::balancer::{BalancerState, Downtime, Traffic};
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use headwater_types::{BrokerId, Now};
use loads::Reports;
use parking_lot::Mutex;
use planner::{Outcome, Planner};
use schedule::Schedule;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How long a round waits for the brokers' loads, in ms. It then plans without the missing ones.
const LOADS_TIMEOUT_MS: u64 = 10_000;

/// The size limit of one broker's loads. A replica takes about 40 bytes, and its topic's name up to 250 more.
const LOADS_BYTES_MAX: usize = 300 << 20;

/// Older counts of downtime are not continued, because the balancer was off meanwhile. In ms.
const DOWNTIMES_AGE_MAX_MS: u64 = 600_000;

/// Something that the balancer has done or found, for the broker's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancerEvent {
    /// It has sent a move to the controller.
    Move(Move),
    /// It has found a new obstacle.
    Problem(Problem),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Off,
    ReportOnly,
    On,
}

#[derive(Default)]
pub(crate) struct BalancerSubsystem(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None` unless this broker runs the balancer.
    runner: Option<Runner>,
    /// Numbers the requests for loads. It outlives the runner, because the numbers of a connection must rise.
    round: u64,
    /// The last counts of the broker that runs the balancer, and when they came.
    downtimes: Option<(Vec<Downtime>, u64)>,
}

#[derive(Default)]
struct Runner {
    schedule: Schedule,
    collection: Option<Collection>,
    /// The background task has a second reference until it ends, and only it takes the lock meanwhile.
    planner: Arc<Mutex<Planner>>,
    status: Option<Arc<Status>>,
}

/// The loads of a round, while they arrive.
struct Collection {
    awaited: BTreeSet<BrokerId>,
    reports: Reports,
    /// What the brokers remember of the previous balancer.
    downtimes: Vec<Downtime>,
    deadline_ms: u64,
}

impl BalancerSubsystem {
    /// Publishes the outcome of the last round, and starts the next one if it is due.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let State { runner, round, downtimes } = &mut *self.0.lock();
        if !runs_here(node, view) {
            *runner = None;
            return;
        }
        let runner = runner.get_or_insert_default();
        if Arc::strong_count(&runner.planner) > 1 {
            return;
        }
        if let Some(Outcome { status, events, activity, downtimes: counted }) =
            runner.planner.lock().outcome.take()
        {
            runner.schedule.activity = activity;
            runner.status = (!is_off(node, view)).then(|| Arc::new(status));
            *downtimes = Some((counted, now.monotonic_ms));
            events.into_iter().for_each(|event| node.events().record(NodeEvent::Balancer(event)));
        }
        if runner.collection.is_none() && runner.schedule.is_due(view, now.monotonic_ms) {
            *round += 1;
            let downtimes = recent(downtimes.as_ref(), now);
            let counted = runner.status.is_some().then_some(downtimes.as_slice());
            let collection = request_loads(node.me(), &view.image, counted, *round, now, out);
            runner.collection = Some(Collection { downtimes, ..collection });
        }
        runner.plan_if_ready(node, now, out);
    }

    /// Handles a broker's loads. `None` means that the request has failed.
    pub fn handle_response(
        &self,
        node: &Node,
        id: RequestId,
        response: Option<DescribeLogDirsResponse>,
        now: Now,
        out: &mut Outbox,
    ) {
        let State { runner, round, .. } = &mut *self.0.lock();
        if let Some(runner) = runner.as_mut().filter(|_| id.number == *round)
            && let Some(collection) = &mut runner.collection
            && collection.awaited.remove(&id.broker)
        {
            let response = response.filter(|one| one.error_code == 0);
            let known =
                response.iter().filter_map(|one| Downtime::find_all(&one.unknown_tagged_fields));
            collection.downtimes.extend(known.flatten());
            collection.reports.extend(response.map(|one| (id.broker, one.results)));
            runner.plan_if_ready(node, now, out);
        }
    }

    /// Stores the counts in a request for loads, and returns the earlier ones.
    pub fn exchange_downtimes(&self, new: Option<Vec<Downtime>>, now: Now) -> Vec<Downtime> {
        let downtimes = &mut self.0.lock().downtimes;
        let earlier = recent(downtimes.as_ref(), now);
        if let Some(new) = new {
            *downtimes = Some((new, now.monotonic_ms));
        }
        earlier
    }
}

fn recent(downtimes: Option<&(Vec<Downtime>, u64)>, now: Now) -> Vec<Downtime> {
    let is_recent = |at_ms: u64| now.monotonic_ms.saturating_sub(at_ms) < DOWNTIMES_AGE_MAX_MS;
    downtimes.filter(|(_, at_ms)| is_recent(*at_ms)).map(|(all, _)| all.clone()).unwrap_or_default()
}

impl Runner {
    fn plan_if_ready(&mut self, node: &Node, now: Now, out: &mut Outbox) {
        let is_ready =
            |one: &mut Collection| one.awaited.is_empty() || one.deadline_ms <= now.monotonic_ms;
        let Some(Collection { mut reports, downtimes, .. }) = self.collection.take_if(is_ready)
        else {
            return;
        };
        let (view, me, planner) = (node.view(), node.me(), Arc::clone(&self.planner));
        let mode = mode(node, &view);
        let measure = measure_log_dirs(node, &view, now);
        self.schedule.record_round(&view, now.monotonic_ms);
        let server = Arc::clone(node.server());
        let task = move |out: &mut Outbox| {
            reports.insert(me, measure());
            let planner = &mut *planner.lock();
            planner.inherit(&downtimes);
            let source = loads::Source { view: &view, server: &server, me };
            planner.plan(&source, &reports, mode, now.monotonic_ms, out);
        };
        out.run_task(Pool::Background, Box::new(task));
    }
}

fn request_loads(
    me: BrokerId,
    image: &Image,
    downtimes: Option<&[Downtime]>,
    round: u64,
    now: Now,
    out: &mut Outbox,
) -> Collection {
    let others = image.brokers().filter(|one| one.is_active() && one.id != me);
    let awaited: BTreeSet<_> = others.map(|one| one.id).collect();
    for &broker in &awaited {
        let mut request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        Traffic::request(&mut request.unknown_tagged_fields);
        if let Some(downtimes) = downtimes {
            Downtime::add_all(downtimes, &mut request.unknown_tagged_fields);
        }
        out.send(OutboundRequest {
            id: RequestId { broker, connection: PeerConnection::Loads, number: round },
            timeout_ms: LOADS_TIMEOUT_MS,
            response_bytes_max: LOADS_BYTES_MAX,
            body: PeerRequest::DescribeLogDirs(request),
        });
    }
    let deadline_ms = now.monotonic_ms.saturating_add(LOADS_TIMEOUT_MS);
    Collection { awaited, reports: Reports::new(), downtimes: Vec::new(), deadline_ms }
}

/// An operator cannot know which broker plans, so the override of any broker turns the balancer off.
fn is_off(node: &Node, view: &View) -> bool {
    !view.settings.balancer_enable.unwrap_or(node.server().balances_by_default)
        || view.image.has_broker_without_balancer()
}

fn mode(node: &Node, view: &View) -> Mode {
    let is_wanted = view.settings.balancer_enable.unwrap_or(view.image.balances_by_default());
    if is_off(node, view) {
        Mode::Off
    } else if is_wanted && check_nodes_support(&view.image, version::BALANCER).is_ok() {
        Mode::On
    } else {
        Mode::ReportOnly
    }
}

/// The active broker with the lowest id.
fn runner_of(image: &Image) -> Option<BrokerId> {
    image.brokers().find(|one| one.is_active()).map(|one| one.id)
}

/// Whether this broker runs the rounds. A single broker has nothing to plan.
fn runs_here(node: &Node, view: &View) -> bool {
    view.image.broker_count() > 1
        && runner_of(&view.image) == Some(node.me())
        && node.is_registered(&view.image)
        && (!is_off(node, view) || growth::is_pending(view))
}

impl Node {
    /// The status after the balancer's last round, if this broker runs it.
    pub fn balancer_status(&self) -> Option<Arc<Status>> {
        self.balancer.0.lock().runner.as_ref()?.status.clone()
    }

    /// The bytes that this broker has sent for the balancer's moves since it started.
    pub fn balancer_copied_bytes(&self) -> u64 {
        self.replication.move_throttle.copied_bytes()
    }

    /// The balancer's state, for a client. `shown` gives the name under which the client sees a topic.
    pub(crate) fn balancer_state(
        &self,
        view: &View,
        shown: impl Fn(&str) -> String,
    ) -> BalancerState {
        let mode = mode(self, view);
        let is_enabled = mode == Mode::On;
        match runner_of(&view.image) {
            _ if mode == Mode::Off => BalancerState::Off,
            Some(other) if other != self.me() => BalancerState::Elsewhere(other.0),
            _ if view.image.broker_count() == 1 => {
                BalancerState::Running(Status { is_enabled, ..Status::default() }.to_json())
            }
            _ => match self.balancer_status().filter(|status| status.is_enabled == is_enabled) {
                Some(status) if self.quorum().leader.is_none() => {
                    BalancerState::Running(status.without_quorum().renamed(shown).to_json())
                }
                Some(status) => BalancerState::Running(status.renamed(shown).to_json()),
                None => BalancerState::Starting,
            },
        }
    }
}
