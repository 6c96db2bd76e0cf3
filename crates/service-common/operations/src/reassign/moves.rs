//! Starts a plan of reassignments, and follows it to its end.

use super::pace::{Pace, Slots};
use super::planner::{ALL_FOLDERS, CORDONED, Planner, Targets};
use super::{pinning, throttle};
use crate::layout::{LOOK_EVERY, Layout, config_values, unless_deleted, without};
use crate::report::noted;
use crate::{Error, ItemError, Status};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, PartitionKey,
};
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::extension::balancer::Pinning;
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Looks in a row that must find a partition at rest on other brokers than planned. One is not enough, because a
/// broker's metadata may be a moment behind.
const LOOKS_ASTRAY_MAX: u32 = 10;

/// Looks in a row that must fail before the operation stops waiting.
const LOOKS_FAILED_MAX: u32 = 5;

/// Some reassignments, planned or running.
#[derive(Debug)]
pub struct Plan {
    /// As of the last look at the cluster.
    layout: Layout,
    moves: BTreeMap<PartitionKey, Move>,
    purpose: Purpose,
    throttle: Option<i64>,
    /// Whether the topics list the moves as throttled, by the plan's rate or by an earlier one.
    is_listed: bool,
    moves_per_broker_max: usize,
    /// The drained brokers that have confirmed their cordon.
    cordoned: BTreeSet<BrokerId>,
    /// Consecutive looks that found more replicas than a waiting move had.
    looks_unsettled: u32,
    patience: Duration,
    errors: Vec<Error>,
}

/// The changes that a plan makes beside its moves.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// The user has chosen the brokers, so these partitions are pinned, also if they do not move.
    Place(Vec<PartitionKey>),
    /// These partitions are unpinned, also if they do not move.
    Balance(Vec<PartitionKey>),
    /// These brokers are cordoned.
    Drain(Vec<BrokerId>),
    Other,
}

impl Purpose {
    fn pinning(&self) -> Option<Pinning> {
        match self {
            Self::Place(_) => None,
            Self::Balance(_) => Some(Pinning::Unpin),
            Self::Drain(_) | Self::Other => Some(Pinning::Keep),
        }
    }

    /// Whether other replicas than planned will do. The balancer may move a partition again before the next look.
    fn is_served_by(&self, one: &Move, replicas: &[BrokerId]) -> bool {
        let are = |other: &[BrokerId]| {
            other.len() == replicas.len() && without(other, replicas).is_empty()
        };
        // A deleted topic has left the drained brokers too.
        replicas.is_empty() && matches!(self, Self::Drain(_))
            || !matches!(self, Self::Place(_))
                && replicas.len() == one.to.len()
                && (are(&one.to) || !are(&one.from))
                && !replicas.iter().any(|id| self.drained().contains(id))
    }

    fn drained(&self) -> &[BrokerId] {
        if let Self::Drain(brokers) = self { brokers } else { &[] }
    }
}

#[derive(Debug)]
struct Move {
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    status: Status,
    /// For all new replicas together; `None` if no broker has told the partition's size.
    bytes_left: Option<u64>,
    looks_astray: u32,
    error: Option<ItemError>,
}

impl Plan {
    pub(crate) async fn new(
        admin: &AdminClient,
        layout: Layout,
        targets: Targets,
        purpose: Purpose,
    ) -> Self {
        let (moves, patience, errors) = (BTreeMap::new(), Duration::ZERO, Vec::new());
        let mut plan = Self {
            layout,
            moves,
            purpose,
            throttle: None,
            is_listed: false,
            cordoned: BTreeSet::new(),
            looks_unsettled: 0,
            moves_per_broker_max: usize::MAX,
            patience,
            errors,
        };
        plan.add(targets);
        plan.measure(admin).await;
        plan
    }

    /// Takes the partitions that are not at their targets yet.
    fn add(&mut self, targets: Targets) {
        let layout = &self.layout;
        let moves = targets.into_iter().filter_map(|(key, to)| {
            let status = match to == layout.target(&key) {
                true => layout.moving.contains_key(&key).then_some(Status::Moving)?,
                false => Status::Planned,
            };
            let from = layout.original(&key);
            Some((key, Move { from, to, status, bytes_left: None, looks_astray: 0, error: None }))
        });
        self.moves.extend(moves);
    }

    /// Limits the speed at which each broker copies.
    #[must_use]
    pub fn throttled(self, bytes_per_second: i64) -> Self {
        Self { throttle: Some(bytes_per_second), is_listed: true, ..self }
    }

    /// Lets [`Plan::execute`] wait at least so long for a cluster that has stopped answering. A caller that nobody
    /// watches needs this, because a wait that ends early leaves the throttle set.
    #[must_use]
    pub fn patient(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The moves of the plan.
    pub fn report(&self) -> Report {
        let numbers = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let rows = self.moves.iter().map(|(key, one)| Row {
            topic: key.topic.clone(),
            partition: key.partition,
            from: numbers(&one.from),
            replicas: numbers(&one.to),
            bytes_left: one.bytes_left,
            status: one.status,
            error: one.error.clone(),
        });
        let open = || self.with(Status::Planned).chain(self.with(Status::Moving));
        let brokers = open().flat_map(|(_, one)| one.to.iter().copied());
        Report {
            version: 1,
            partitions: rows.collect(),
            brokers_down: brokers.filter(|&id| !self.layout.is_active(id)).collect(),
            leaderless: self.layout.leaderless(open().map(|(key, _)| key)),
            stranded: self.layout.stranded(open().map(|(key, _)| key)),
            errors: self.errors.clone(),
        }
    }

    /// Starts the moves and returns. A throttle stays until [`throttle`] removes it.
    ///
    /// # Errors
    /// The cluster refuses the cordon or the throttle. No move has begun then.
    pub async fn start(mut self, admin: &AdminClient) -> Result<Report, Error> {
        self.begin(admin).await?;
        Ok(self.report())
    }

    /// Starts the moves, waits for their end without a time limit, and removes their throttle. Calls `progress` when
    /// they have begun, and after each later look at the cluster.
    ///
    /// If Headwater's balancer is on, a drain starts only as many moves at once as the balancer would, and has its
    /// throttle by default.
    ///
    /// # Errors
    /// Those of [`Plan::start`], or the cluster stops answering. Moves that have begun go on.
    pub async fn execute(
        mut self,
        admin: &AdminClient,
        mut progress: impl FnMut(&Report),
    ) -> Result<Report, Error> {
        if matches!(self.purpose, Purpose::Drain(_)) && !self.moves.is_empty() {
            self.adopt_pace(admin).await;
        }
        self.begin(admin).await?;
        progress(&self.report());
        loop {
            self.layout = look(admin, self.patience).await?;
            self.settle();
            match self.continue_drain(admin).await {
                Err(Error::Admin(error)) if is_transient(&error) => {}
                outcome => self.errors.extend(outcome.err()),
            }
            let has = |status| self.with(status).next().is_some();
            if !has(Status::Moving) && (!self.errors.is_empty() || !has(Status::Planned)) {
                break;
            }
            self.measure(admin).await;
            progress(&self.report());
            tokio::time::sleep(LOOK_EVERY).await;
        }
        if self.is_listed && !self.moves.is_empty() {
            throttle::release(admin, &self.layout, &self.targets(), self.throttle).await?;
        }
        Ok(self.report())
    }

    /// Cancels those moves of the plan that run. Their partitions stay on the old brokers.
    pub async fn cancel(mut self, admin: &AdminClient) -> Report {
        let running = self.with(Status::Moving).map(|(key, _)| (key.clone(), None)).collect();
        self.alter(admin, running, Status::Cancelled).await;
        self.report()
    }

    async fn adopt_pace(&mut self, admin: &AdminClient) {
        let Some(pace) = Pace::read(admin, &self.layout).await else { return };
        self.moves_per_broker_max = pace.moves_per_broker_max;
        // The user has not asked for this throttle, and may lack the permission to set it.
        if !self.is_listed
            && (pace.has_rate || pace.throttle.is_some())
            && throttle::may_set(admin, &self.layout, &self.targets(), pace.throttle).await
        {
            (self.throttle, self.is_listed) = (pace.throttle, true);
        }
    }

    /// Starts the next moves of a drain, unless one has failed or was cancelled. It plans the rest again if the cluster
    /// has changed, or if replicas have reached a drained broker before its cordon.
    async fn continue_drain(&mut self, admin: &AdminClient) -> Result<(), Error> {
        if !self.errors.is_empty() {
            return Ok(());
        }
        let layout = &self.layout;
        let has_more = |id: &BrokerId| layout.held_by(*id).any(|key| !self.moves.contains_key(key));
        let has_more = self.purpose.drained().iter().any(has_more);
        // A broker's metadata may still show the old and the new replicas of a move that has ended.
        let is_unsettled =
            self.with(Status::Planned).any(|(key, one)| layout.target(key).len() > one.from.len());
        self.looks_unsettled =
            if is_unsettled { self.looks_unsettled.saturating_add(1) } else { 0 };
        if (1..LOOKS_ASTRAY_MAX).contains(&self.looks_unsettled) {
            return Ok(());
        }
        let has_moved = self.with(Status::Planned).any(|(key, one)| layout.target(key) != one.from);
        let new: BTreeSet<_> =
            self.with(Status::Planned).flat_map(|(_, one)| without(&one.to, &one.from)).collect();
        let may_return = new.iter().any(|id| layout.brokers.get(id).is_some_and(|one| one.fenced));
        let is_open = self.check_cordons(admin, &new).await?;
        if has_more || has_moved || !is_open {
            match self.plan_again(admin).await {
                Err(Error::TooFewBrokers { .. } | Error::NoRoom { .. }) if may_return => {
                    return Ok(());
                }
                outcome => outcome?,
            }
        }
        let due = self.due();
        if self.is_listed && !due.is_empty() {
            // A change of the throttle lists only the moves that run at that time.
            let targets =
                due.iter().filter_map(|(key, to)| Some((key.clone(), to.clone()?))).collect();
            throttle::set(admin, &self.layout, &targets, None).await?;
        }
        self.alter(admin, due, Status::Moving).await;
        Ok(())
    }

    /// Returns whether all `targets` still take replicas. Fails if the operator has removed a drained broker's cordon.
    async fn check_cordons(
        &mut self,
        admin: &AdminClient,
        targets: &BTreeSet<BrokerId>,
    ) -> Result<bool, Error> {
        let Some(next) = self.with(Status::Planned).next().map(|(key, _)| key.clone()) else {
            return Ok(true);
        };
        let drained: Vec<_> =
            self.layout.active().filter(|id| self.purpose.drained().contains(id)).collect();
        let asked = self
            .layout
            .active()
            .filter(|id| targets.contains(id) || drained.contains(id))
            .map(ConfigResource::broker)
            .collect();
        let values = config_values(admin, asked, CORDONED).await?;
        let is_cordoned =
            |id| values.get(&ConfigResource::broker(id)).is_some_and(|list| list == ALL_FOLDERS);
        for id in drained {
            if is_cordoned(id) {
                self.cordoned.insert(id);
            } else if self.cordoned.contains(&id) {
                return Err(Error::NotMoved(next));
            }
        }
        Ok(targets.iter().all(|&id| self.layout.is_active(id) && !is_cordoned(id)))
    }

    async fn plan_again(&mut self, admin: &AdminClient) -> Result<(), Error> {
        self.layout.probe(admin).await;
        let mut targets = Planner::new(admin, &self.layout).await?.drain(self.purpose.drained())?;
        targets
            .retain(|key, _| self.moves.get(key).is_none_or(|one| one.status == Status::Planned));
        // The balancer has healed those that the new plan lacks, or their topic was deleted.
        for (key, one) in self.moves.iter_mut().filter(|(_, one)| one.status == Status::Planned) {
            (one.status, one.to, one.bytes_left) = (Status::Done, self.layout.target(key), Some(0));
        }
        self.add(targets);
        Ok(())
    }

    /// The planned moves that may start now. One that replaces a running move does not wait.
    fn due(&self) -> BTreeMap<PartitionKey, Option<Vec<BrokerId>>> {
        let mut slots = Slots::default();
        let due =
            self.with(Status::Moving).chain(self.with(Status::Planned)).filter(|(key, one)| {
                let is_running =
                    one.status == Status::Moving || self.layout.moving.contains_key(*key);
                let max = if is_running { usize::MAX } else { self.moves_per_broker_max };
                slots.take(&self.layout, key, without(&one.to, &one.from), max)
                    && one.status == Status::Planned
            });
        due.map(|(key, one)| (key.clone(), Some(one.to.clone()))).collect()
    }

    async fn begin(&mut self, admin: &AdminClient) -> Result<(), Error> {
        for &broker in self.purpose.drained() {
            // Only the broker itself accepts its configs.
            if self.layout.is_active(broker) {
                cordon(admin, broker).await?;
            }
        }
        if let Purpose::Place(keys) | Purpose::Balance(keys) = &self.purpose {
            let staying =
                keys.iter().filter(|key| !self.moves.contains_key(key)).cloned().collect();
            pinning::set(admin, staying, self.purpose.pinning()).await?;
        }
        if self.is_listed && !self.moves.is_empty() {
            throttle::set(admin, &self.layout, &self.targets(), self.throttle).await?;
        }
        // After an automatic unclean election the controller ends a move only when it is asked again.
        // A plan takes its running moves over, because the balancer may cancel its own.
        let again = self.with(Status::Moving).filter(|(key, one)| {
            !matches!(self.purpose, Purpose::Other)
                || self
                    .layout
                    .partitions
                    .get(*key)
                    .is_some_and(|partition| partition.in_sync == one.to)
        });
        let mut planned = self.due();
        planned.extend(again.map(|(key, one)| (key.clone(), Some(one.to.clone()))));
        self.alter(admin, planned, Status::Moving).await;
        Ok(())
    }

    fn targets(&self) -> Targets {
        self.moves.iter().map(|(key, one)| (key.clone(), one.to.clone())).collect()
    }

    fn with(&self, status: Status) -> impl Iterator<Item = (&PartitionKey, &Move)> {
        self.moves.iter().filter(move |(_, one)| one.status == status)
    }

    async fn alter(
        &mut self,
        admin: &AdminClient,
        partitions: BTreeMap<PartitionKey, Option<Vec<BrokerId>>>,
        then: Status,
    ) {
        let pinning = self.purpose.pinning();
        for (key, outcome) in pinning::reassign(admin, partitions, pinning).await {
            let Some(one) = self.moves.get_mut(&key) else { continue };
            // A paced drain sends the move again with its next ones.
            if self.moves_per_broker_max < usize::MAX && outcome.as_ref().is_err_and(is_transient) {
                continue;
            }
            let outcome = match self.purpose {
                Purpose::Drain(_) => unless_deleted(outcome).map(drop),
                _ => outcome,
            };
            one.error = outcome.err().map(|error| noted(&mut self.errors, error));
            one.status = if one.error.is_none() { then } else { Status::Failed };
        }
    }

    fn settle(&mut self) {
        let layout = &self.layout;
        for (key, one) in self.moves.iter_mut().filter(|(_, one)| one.status == Status::Moving) {
            let target = layout.target(key);
            if one.looks_astray + 1 == LOOKS_ASTRAY_MAX && self.purpose.is_served_by(one, &target) {
                one.to.clone_from(&target);
            }
            one.looks_astray = if target == one.to { 0 } else { one.looks_astray + 1 };
            if one.looks_astray == 0 && !layout.moving.contains_key(key) {
                (one.status, one.bytes_left) = (Status::Done, Some(0));
            } else if one.looks_astray == LOOKS_ASTRAY_MAX {
                one.status = Status::Cancelled;
                self.errors.push(Error::NotMoved(key.clone()));
            }
        }
    }

    /// Compares the sizes of the new replicas with those of the old ones.
    async fn measure(&mut self, admin: &AdminClient) {
        let open = self.with(Status::Planned).chain(self.with(Status::Moving));
        let keys = open.map(|(key, _)| key.clone()).collect();
        let mut sizes: BTreeMap<PartitionKey, BTreeMap<BrokerId, u64>> = BTreeMap::new();
        for (broker, folders) in self.layout.log_dirs(admin, keys).await {
            let replicas = folders.into_iter().flatten().flat_map(|folder| folder.replicas);
            for (key, log) in replicas.filter(|(_, log)| !log.future) {
                sizes
                    .entry(key)
                    .or_default()
                    .insert(broker, u64::try_from(log.size_bytes).unwrap_or(0));
            }
        }
        for (key, sizes) in sizes {
            let Some(one) = self.moves.get_mut(&key) else { continue };
            let whole = one.from.iter().filter_map(|id| sizes.get(id)).max();
            let copied = without(&one.to, &one.from)
                .into_iter()
                .map(|id| sizes.get(&id).copied().unwrap_or(0));
            one.bytes_left = whole.map(|whole| {
                copied.map(|has| whole.saturating_sub(has)).fold(0, u64::saturating_add)
            });
        }
    }
}

fn is_transient(error: &AdminError) -> bool {
    error.is_unreachable() || error.error_code() == Some(ErrorCode::RequestTimedOut)
}

/// Reads the layout. A failover of the controller must not end a wait of hours.
async fn look(admin: &AdminClient, patience: Duration) -> Result<Layout, Error> {
    let began = Instant::now();
    for _ in (1..).take_while(|&look| look < LOOKS_FAILED_MAX || began.elapsed() < patience) {
        if let Ok(layout) = Layout::read(admin).await {
            return Ok(layout);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Layout::read(admin).await
}

/// Keeps new partitions away from a broker.
async fn cordon(admin: &AdminClient, broker: BrokerId) -> Result<(), Error> {
    let operation = ConfigOperation::Set(ALL_FOLDERS.to_owned());
    let change = ConfigChange { name: CORDONED.to_owned(), operation };
    let resources = [(ConfigResource::broker(broker), vec![change])].into();
    let outcomes = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    Ok(outcomes.into_values().collect::<Result<(), _>>()?)
}

/// The state of some moves. Its JSON is also a plan for kafka-reassign-partitions.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The version of Kafka's file format.
    pub version: u8,
    /// The partitions, in order.
    pub partitions: Vec<Row>,
    /// The brokers that are down and that a move waits for.
    #[serde(skip)]
    pub brokers_down: BTreeSet<BrokerId>,
    /// The partitions that cannot move, because they have no leader to copy from.
    #[serde(skip)]
    pub leaderless: Vec<PartitionKey>,
    /// Those of them with a single replica. If it is lost, an unclean election frees the move.
    #[serde(skip)]
    pub stranded: Vec<PartitionKey>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

impl Report {
    /// The number of partitions with a status.
    pub fn count(&self, status: Status) -> usize {
        self.partitions.iter().filter(|row| row.status == status).count()
    }

    /// The bytes that the running moves still have to copy, as far as brokers have told.
    pub fn bytes_left(&self) -> u64 {
        let moving = self.partitions.iter().filter(|row| row.status == Status::Moving);
        moving.filter_map(|row| row.bytes_left).fold(0, u64::saturating_add)
    }
}

/// The move of one partition.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The brokers before the move.
    pub from: Vec<i32>,
    /// The brokers after the move, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The bytes that all new replicas lack, if a broker has told the size.
    pub bytes_left: Option<u64>,
    /// How far the change has come.
    pub status: Status,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}
