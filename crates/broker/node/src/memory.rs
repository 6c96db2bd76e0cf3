//! The broker's view of the memory pool: the replicas' account, the refusals, and who holds each budget.
//!
//! The other subsystems open their own accounts, and so does the shell.

mod replica_room;

use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::start::{registration, registration_command};
use headwater_metadata::command::{Command, CommandError};
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::decide::{replica_limit, replica_room_feature};
use headwater_settings::{Account, Budget, Charge, Holders, Pool, Usage};
use headwater_types::{ErrorCode, Now};
use parking_lot::Mutex;
use replica_room::{ReplicaRoom, Replicas};
use std::collections::BTreeMap;

/// A holder's name is cut after this many characters.
const NAME_CHARS_MAX: usize = 100;
/// A response that copies state may always have this fraction of the memory limit, so that a full pool can be examined.
const RESPONSE_DIVISOR: usize = 16;
/// The memory of a listed group or transactional id without its texts.
pub(crate) const LISTED_BYTES: usize = 24;

pub(crate) struct MemorySubsystem {
    pool: Pool,
    responses: Account,
    replicas: Account,
    hosted_replicas: Mutex<Charge>,
    replica_room: Mutex<ReplicaRoom>,
}

impl MemorySubsystem {
    pub fn new(pool: Pool, settings: &BrokerConfig) -> Self {
        let replicas = pool.account(Budget::Replicas);
        let max_bytes = settings.max_replicas_set;
        let max_bytes = max_bytes.map(|count| count.saturating_mul(BrokerConfig::REPLICA_BYTES));
        replicas.set_max(max_bytes, "max.replicas");
        let responses = pool.account(Budget::Response);
        let (hosted_replicas, replica_room) = (replicas.charge(0).into(), Mutex::default());
        Self { hosted_replicas, replica_room, replicas, responses, pool }
    }

    /// Whether there is room to encode a response of `bytes`. State can fill the pool, and a response would copy it.
    pub fn admits_response(&self, view: &View, bytes: usize) -> bool {
        let Some(limit) = view.settings.memory.limit() else { return true };
        let fits = bytes <= limit / RESPONSE_DIVISOR || self.responses.has_room(bytes);
        if !fits {
            self.responses.refuse();
        }
        fits
    }

    /// Brings the counts up to date, and reports the refusals.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.count_replicas(view);
        node.groups.coordinator.tick_memory(&view.settings, now);
        node.transactions.coordinator.tick_memory(&view.settings, now);
        node.shares.coordinator.tick_memory(&view.settings, now);
        for shortage in self.pool.tick(now.monotonic_ms) {
            node.events().record(NodeEvent::MemoryShortage(shortage));
        }
        self.register_room(node, view, now, out);
    }

    /// Tells the controller how many replicas the pool can hold, because any broker may receive the request for them.
    fn register_room(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let (Some(max), None) = (view.settings.max_replicas, self.replicas.max()) else { return };
        let Some(own) = node.own_registration(&view.image).filter(|own| !own.fenced) else {
            return;
        };
        let Some(registered) = replica_limit(own) else { return };
        let hosted = view.partitions.size();
        let room = match view.image.broker_count() {
            // A single broker checks each request itself, and without a delay.
            1 => usize::MAX,
            _ => self.replicas.room() / BrokerConfig::REPLICA_BYTES,
        };
        let replicas = Replicas { hosted, room, max, registered };
        let Some(count) = self.replica_room.lock().next(replicas, now.monotonic_ms) else { return };
        let mut again = registration(node, own.endpoints.clone(), own.incarnation_id);
        if count < max {
            again.features.push(replica_room_feature(count));
        }
        out.submit(registration_command(node, again), None);
    }

    fn count_replicas(&self, view: &View) {
        let mut bytes = view.partitions.size() * BrokerConfig::REPLICA_BYTES;
        // An operator who raises the maximum knows that the replicas are mostly idle. They must not empty the pool.
        if self.replicas.max().is_some() {
            bytes = view.settings.memory.cap(Budget::Replicas, bytes);
        }
        self.hosted_replicas.lock().resize(bytes);
    }
}

impl Node {
    /// The memory pool of the process, or of this broker if it is embedded.
    pub fn memory(&self) -> &Pool {
        &self.memory.pool
    }

    /// The state of each budget of the pool, measured now.
    pub fn memory_usage(&self, now: Now) -> Vec<Usage> {
        let view = self.view();
        self.memory.count_replicas(&view);
        let mut replicas = Families::default();
        replicas.extend(
            view.partitions.values().map(|one| (&**one.name(), BrokerConfig::REPLICA_BYTES)),
        );
        let mut holders = [
            (Budget::Replicas, replicas.into_holders()),
            (Budget::ProducerIds, self.storage.producer_ceiling.measure_holders(&view)),
            (Budget::Groups, self.groups.coordinator.measure_holders(&view.settings, now)),
            (
                Budget::Transactions,
                self.transactions.coordinator.measure_holders(&view.settings, now),
            ),
            (Budget::ShareStates, self.shares.coordinator.measure_holders(&view.settings, now)),
        ];
        let mut all = self.memory.pool.usage();
        for usage in &mut all {
            if let Some((_, found)) = holders.iter_mut().find(|(budget, _)| *budget == usage.budget)
            {
                usage.set_holders(std::mem::take(found));
            }
        }
        all
    }

    /// Checks that the pool has room for this broker's part of the replicas that a command would create. The
    /// controller learns of a shortage only after the next tick.
    ///
    /// # Errors
    /// The memory is short.
    pub fn admit_replicas(&self, command: &Command) -> Result<(), CommandError> {
        let (view, account) = (self.view(), &self.memory.replicas);
        let (Some(max), None) = (view.settings.max_replicas, account.max()) else { return Ok(()) };
        let count = new_replicas(&view, command, max).div_ceil(view.image.broker_count().max(1));
        // The controller refuses those beyond the maximum.
        let count = count.min(max.saturating_sub(view.partitions.size()));
        if count == 0 {
            return Ok(());
        }
        self.memory.count_replicas(&view);
        if account.has_room(count * BrokerConfig::REPLICA_BYTES) {
            return Ok(());
        }
        Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, account.refuse().to_string()))
    }
}

/// The replicas that a command would add to users' topics. A topic that exceeds `max` on each broker is left to the
/// controller, whose refusal is final.
fn new_replicas(view: &View, command: &Command, max: usize) -> usize {
    let (image, mut sum) = (&view.image, 0usize);
    let mut add = |partitions: usize, factor: usize| {
        let count = partitions.saturating_mul(factor);
        if count <= max.saturating_mul(image.broker_count().max(1)) {
            sum = sum.saturating_add(count);
        }
    };
    let given = |number: i32| usize::try_from(number).ok().filter(|number| *number > 0);
    match command {
        Command::CreateTopics(create) if !create.validate_only => {
            for topic in &create.topics {
                let is_internal = headwater_types::topics::INTERNAL_TOPICS.contains(&&*topic.name);
                if is_internal || image.topic_named(&topic.name).is_some() {
                    continue;
                }
                let partitions = given(topic.partitions).unwrap_or(topic.assignments.len().max(1));
                let factor =
                    given(topic.replication_factor.into()).unwrap_or(image.broker_count().min(3));
                add(partitions, factor);
            }
        }
        Command::CreatePartitions(create) if !create.validate_only => {
            for more in &create.topics {
                let Some(topic) = image.topic_named(&more.name) else { continue };
                let factor = topic.partitions().next().map_or(0, |(_, one)| one.replicas.len());
                let added =
                    given(more.count).unwrap_or(0).saturating_sub(topic.partitions().count());
                add(added, factor);
            }
        }
        _ => {}
    }
    sum
}

/// Sums memory by names. Names that agree up to their first digit form a family, such as a job's transactional ids.
#[derive(Default)]
pub(crate) struct Families(BTreeMap<String, Family>);

struct Family {
    /// Its member's name, as long as it has only one.
    only: Option<String>,
    bytes: usize,
}

impl Families {
    pub fn extend<'a>(&mut self, sizes: impl Iterator<Item = (&'a str, usize)>) {
        for (name, bytes) in sizes {
            let end = name.char_indices().nth(NAME_CHARS_MAX).map_or(name.len(), |(at, _)| at);
            let name = name.get(..end).unwrap_or_default();
            let prefix = name.split(|one: char| one.is_ascii_digit()).next().unwrap_or_default();
            match self.0.get_mut(prefix) {
                Some(family) => {
                    family.only.take_if(|only| only != name);
                    family.bytes += bytes;
                }
                None => {
                    self.0.insert(prefix.to_owned(), Family { only: Some(name.to_owned()), bytes });
                }
            }
        }
    }

    /// A family of several names is shown as its prefix and `*`.
    pub fn into_holders(self) -> Holders {
        let named =
            |(prefix, Family { only, bytes })| (only.unwrap_or(format!("{prefix}*")), bytes);
        self.0.into_iter().map(named).collect()
    }
}
