//! This worker's membership in the group: its claim, the last plan, and the moments to join again.

use super::plan::{Claim, Plan, Round, Works};
use super::reconcile::wanted;
use super::shared::{Role, Shared};
use crate::config::WorkerConfig;
use bytes::Bytes;
use headwater_client::{AdminClient, ErrorCode};
use headwater_consumer::internal::membership::{
    Assignor, Candidate, Error, Event, GroupOptions, Membership,
};
use headwater_settings::full_name;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const PROTOCOL_TYPE: &str = "connect";
/// Java's workers do not offer it, so the coordinator never lets both kinds into one group.
const PROTOCOL: &str = "headwater-v1";

/// The facts that the membership's own task reads in a rebalance.
struct Memory {
    claim: Claim,
    plan: Plan,
    received: Instant,
    /// The wanted tasks when this worker last made a plan.
    planned_for: Works,
}

struct Planner {
    shared: Arc<Shared>,
    memory: Arc<Mutex<Memory>>,
    delay: Duration,
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Assignor for Planner {
    fn protocols(&mut self) -> Vec<(String, Bytes)> {
        let claim = serde_json::to_vec(&self.memory.lock().claim).unwrap_or_default();
        vec![(PROTOCOL.to_owned(), claim.into())]
    }

    fn assign(&mut self, _: &str, _: &str, members: &[Candidate]) -> Vec<(String, Bytes)> {
        let claim =
            |it: &Candidate| Some((it.id.clone(), serde_json::from_slice(&it.metadata).ok()?));
        let claims: BTreeMap<String, Claim> = members.iter().filter_map(claim).collect();
        if claims.values().map(|it| &it.url).collect::<BTreeSet<_>>().len() < claims.len() {
            tracing::warn!(
                "two workers have the same address; give each its own {}",
                full_name("connect", "rest.advertised.host.name")
            );
        }
        let (wanted, offset) =
            self.shared.configs.read(|it| (wanted(it, self.shared.fences), it.offset));
        let mut memory = self.memory.lock();
        let (elapsed_ms, delay_ms) = (ms(memory.received.elapsed()), ms(self.delay));
        let round = Round {
            wanted: &wanted,
            offset,
            claims: &claims,
            before: &memory.plan,
            elapsed_ms,
            delay_ms,
        };
        let plan = Plan { leader_url: memory.claim.url.clone(), ..round.plan() };
        memory.planned_for = wanted;
        let plan = Bytes::from(serde_json::to_vec(&plan).unwrap_or_default());
        members.iter().map(|it| (it.id.clone(), plan.clone())).collect()
    }
}

/// One membership of this worker. While it lasts, no other worker gets the tasks that this one runs.
#[derive(Clone)]
pub(super) struct Seat {
    admin: AdminClient,
    group: String,
    member_id: String,
}

impl Seat {
    /// Asks the coordinator, because a worker that has stalled does not know yet that it was removed.
    pub async fn is_held(&self) -> Result<bool, headwater_client::AdminError> {
        let described = self.admin.describe_groups([self.group.clone()]).await;
        let group = described.into_values().next().transpose()?;
        Ok(group.is_some_and(|it| it.members.iter().any(|member| member.id == self.member_id)))
    }
}

pub(super) struct Group {
    pub membership: Membership,
    memory: Arc<Mutex<Memory>>,
    pub seat: Seat,
    /// The tasks that this worker may run.
    pub share: Works,
    /// It has an assignment, and has not begun to join again.
    is_stable: bool,
    leads: bool,
    rounds: u64,
}

impl Group {
    pub fn join(shared: Arc<Shared>, config: &WorkerConfig, url: String) -> Self {
        let memory = Arc::new(Mutex::new(Memory {
            claim: Claim { url, ..Claim::default() },
            plan: Plan::default(),
            received: Instant::now(),
            planned_for: Works::new(),
        }));
        let options = GroupOptions::new(&config.group_id, PROTOCOL_TYPE)
            .session_timeout(config.timers.session)
            .heartbeat_interval(config.timers.heartbeat)
            .rebalance_timeout(config.timers.rebalance);
        let planner = Planner { shared, memory: memory.clone(), delay: config.timers.delay };
        Self {
            membership: Membership::join(config.connect.client(), options, planner),
            memory,
            seat: Seat {
                admin: AdminClient::on(config.connect.client()),
                group: config.group_id.clone(),
                member_id: String::new(),
            },
            share: Works::new(),
            is_stable: false,
            leads: false,
            rounds: 0,
        }
    }

    /// Takes a new plan, and gives this worker's role in it.
    pub fn assigned(&mut self, assignment: &[u8], member_id: &str, leader: &str) -> Role {
        let Ok(plan) = serde_json::from_slice::<Plan>(assignment) else {
            self.lost();
            return Role::Outside(format!(
                "The leader of group {} has sent no usable assignment.",
                self.seat.group
            ));
        };
        member_id.clone_into(&mut self.seat.member_id);
        self.share = plan.shares.get(member_id).map(|it| it.works.clone()).unwrap_or_default();
        (self.is_stable, self.leads, self.rounds) = (true, member_id == leader, self.rounds + 1);
        let role = match self.leads {
            true => Role::Leader { round: self.rounds },
            false => Role::Follower(plan.leader_url.clone()),
        };
        let mut memory = self.memory.lock();
        (memory.plan, memory.received) = (plan, Instant::now());
        role
    }

    /// The worker joins again with the tasks that it runs. Until the next plan it starts no others.
    pub fn claim(&mut self, running: Works) {
        self.memory.lock().claim.works = running.clone();
        (self.share, self.is_stable) = (running, false);
    }

    /// Others may have the tasks already.
    pub fn lost(&mut self) {
        self.claim(Works::new());
        self.memory.lock().plan = Plan::default();
    }

    /// The sentence for a refusal of the group.
    pub fn explain(&self, error: &Error) -> String {
        match error.error_code() {
            Some(ErrorCode::InconsistentGroupProtocol) => format!(
                "group {} has members of another program, such as Java's Connect workers, and this worker cannot \
                 share a group with them: stop them all first, or set another {} and other topics",
                self.seat.group,
                full_name("connect", "group.id")
            ),
            _ => format!("the worker cannot join group {}: {error}", self.seat.group),
        }
    }

    /// The time at which this worker, as the leader, gives reserved tasks away.
    pub fn delay_ends(&self) -> Option<Instant> {
        let memory = self.memory.lock();
        let ms = memory.plan.reserved.iter().map(|(_, ms)| *ms).min();
        memory
            .received
            .checked_add(Duration::from_millis(ms.filter(|_| self.is_stable && self.leads)?))
    }

    /// Begins a rebalance if the plan is outdated. The caller has stopped all tasks outside the share.
    pub fn review(&mut self, wanted: &Works) {
        let has_waited = self.delay_ends().is_some_and(|end| end <= Instant::now());
        let memory = self.memory.lock();
        let has_given_up = !memory.claim.works.is_subset(&self.share);
        let is_outdated =
            has_given_up || has_waited || (self.leads && memory.planned_for != *wanted);
        drop(memory);
        if is_outdated {
            self.rejoin();
        }
    }

    pub fn rejoin(&mut self) {
        if std::mem::take(&mut self.is_stable) {
            self.membership.rejoin();
        }
    }

    /// The connectors that may have a task on some worker.
    pub fn active(&self) -> BTreeSet<String> {
        let plan = &self.memory.lock().plan;
        let shares = plan.shares.values().chain(plan.reserved.iter().map(|(share, _)| share));
        let names = shares.flat_map(|it| &it.works).map(|it| &it.connector);
        names.chain(&plan.stopping).cloned().collect()
    }

    /// The number of workers in the last plan.
    pub fn size(&self) -> usize {
        self.memory.lock().plan.shares.len()
    }

    /// The caller has stopped all tasks. One more round tells the others that they need not wait for this worker.
    pub async fn leave(mut self, patience: Duration) {
        if self.size() > 1 {
            self.claim(Works::new());
            self.memory.lock().claim.is_leaving = true;
            self.membership.rejoin();
            let handover = async {
                while let Ok(event) = self.membership.next().await {
                    if let Event::Assigned { assignment, member_id, .. } = event {
                        let plan = serde_json::from_slice::<Plan>(&assignment).unwrap_or_default();
                        if !plan.shares.contains_key(&member_id) {
                            break;
                        }
                    }
                }
            };
            drop(timeout(patience, handover).await);
        }
        self.membership.leave().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_broker::testing::TestBroker;
    use headwater_state_topic::Connect;

    struct Idle;

    impl Assignor for Idle {
        fn protocols(&mut self) -> Vec<(String, Bytes)> {
            vec![(PROTOCOL.to_owned(), Bytes::new())]
        }

        fn assign(&mut self, _: &str, _: &str, _: &[Candidate]) -> Vec<(String, Bytes)> {
            Vec::new()
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_seat_is_held_only_by_a_present_member() {
        let broker = TestBroker::start();
        let client = Connect::new(broker.bootstrap()).unwrap().client();
        let options =
            GroupOptions::new("g", PROTOCOL_TYPE).session_timeout(Duration::from_secs(180));
        let mut membership = Membership::join(client.clone(), options, Idle);
        let Ok(Event::Assigned { member_id, .. }) = membership.next().await else { panic!() };
        let seat = Seat { admin: AdminClient::on(client), group: "g".into(), member_id };
        let removed = Seat { member_id: "earlier".into(), ..seat.clone() };
        assert_eq!((seat.is_held().await, removed.is_held().await), (Ok(true), Ok(false)));
    }
}
