//! The broker without sockets, threads or clock.
//!
//! The state that all workers share: the metadata image, the local partitions and the subsystems.
//! Requests enter through a [`Worker`](crate::Worker). Other inputs (a committed image, a completed sync, a tick) enter
//! through the methods here.

mod applying;
mod closing;
mod maintenance;

use crate::authorizer::Authorizer;
use crate::balancer::BalancerSubsystem;
use crate::clients::ClientSubsystem;
use crate::clients::request_counts::RequestCounts;
use crate::clock::SteadyClock;
use crate::events::{NodeEvent, NodeEvents};
use crate::groups::{self, GroupSubsystem};
use crate::memory::MemorySubsystem;
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::quorum::{QuorumSource, QuorumStatus};
use crate::replication::ReplicationSubsystem;
use crate::replication::fetchers;
use crate::security::SecuritySubsystem;
use crate::settings::{NetworkSettings, layers};
use crate::share::ShareSubsystem;
use crate::storage::StorageSubsystem;
use crate::storage::log_dir::BrokerLogDir;
use crate::storage::placement::LogDirs;
use crate::transactions::TransactionSubsystem;
use arc_swap::ArcSwap;
use headwater_log::{Completion, LogIdentity};
use headwater_metadata::config::{BrokerConfig, ServerConfig};
use headwater_metadata::image::{BrokerImage, Image, TopicImage};
use headwater_protocol::extension::WaitingProducer;
use headwater_types::{BrokerId, Now, PartitionIndex, TopicId, TopicPartition, Uuid};
use parking_lot::Mutex;
use rpds::RedBlackTreeMapSync;
use std::sync::{Arc, OnceLock};

/// The inputs for starting a node.
pub struct NodeStart {
    /// This broker's id.
    pub me: BrokerId,
    /// The broker's startup configuration.
    pub server: Arc<ServerConfig>,
    /// The broker's log directories, opened and locked.
    pub folders: Vec<Arc<BrokerLogDir>>,
    /// Authorizes requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// Provides the state of the metadata quorum.
    pub quorum: Arc<dyn QuorumSource>,
    /// The random seed for values that must differ from run to run.
    pub seed: u64,
}

/// The cluster as this broker sees it, at one position of the metadata log.
#[derive(Clone)]
pub struct View {
    /// The cluster's metadata.
    pub image: Arc<Image>,
    /// The partitions that this broker hosts.
    pub partitions: RedBlackTreeMapSync<TopicPartition, Arc<Partition>>,
    /// The broker's settings in force.
    pub settings: Arc<BrokerConfig>,
    /// The group coordinator's part of the settings.
    pub(crate) group_settings: headwater_group::Settings,
    /// Whether the metadata includes everything that was committed before this broker started.
    pub(crate) has_caught_up: bool,
    /// The node's clock, for the coordinators.
    pub(crate) clock: Arc<SteadyClock>,
}

impl View {
    /// The partition, if this broker hosts it.
    pub fn partition(&self, topic: TopicId, partition: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(&TopicPartition { topic, partition: PartitionIndex(partition) })
    }
}

/// One broker.
pub struct Node {
    me: BrokerId,
    server: Arc<ServerConfig>,
    incarnation: OnceLock<Uuid>,
    quorum: Arc<dyn QuorumSource>,
    view: ArcSwap<View>,
    /// Held while a new view is made, so that images are applied one after the other.
    applying: Mutex<()>,
    events: Arc<NodeEvents>,
    pub(crate) clock: Arc<SteadyClock>,

    // New state belongs in one of these subsystems. Each has a directory, whose `mod.rs` describes it.
    pub(crate) clients: ClientSubsystem,
    pub(crate) security: SecuritySubsystem,
    pub(crate) storage: StorageSubsystem,
    pub(crate) replication: ReplicationSubsystem,
    pub(crate) groups: GroupSubsystem,
    pub(crate) transactions: TransactionSubsystem,
    pub(crate) shares: ShareSubsystem,
    pub(crate) balancer: BalancerSubsystem,
    pub(crate) memory: MemorySubsystem,
}

/// Dropping a node does not fsync its logs. Only a clean shutdown does.
impl Drop for Node {
    fn drop(&mut self) {
        // Break the `Arc` cycles formed by replica moves, waiting cleaners and dirty partitions, which would otherwise
        // never be freed.
        self.stop_background();
        self.log_dirs().iter().for_each(|log_dir| log_dir.clear_partitions());
    }
}

impl Node {
    /// Creates a broker with an empty metadata image.
    pub fn new(start: NodeStart) -> Self {
        let image = Arc::new(Image::default());
        let settings = Arc::new(BrokerConfig::resolve(layers(&start.server, &image, start.me)));
        let log_dirs = LogDirs::new(start.folders, start.server.log_dirs.clone());
        let events = Arc::<NodeEvents>::default();
        let pool = headwater_settings::Pool::of_broker(settings.memory);
        let clock = Arc::<SteadyClock>::default();
        Self {
            clients: ClientSubsystem::new(&settings, start.seed),
            security: SecuritySubsystem::new(&start.server, start.authorizer),
            storage: StorageSubsystem::new(log_dirs, &settings, start.seed, &events, &pool),
            replication: ReplicationSubsystem::default(),
            groups: GroupSubsystem::new(start.seed, &events, &pool),
            transactions: TransactionSubsystem::new(&events, &pool),
            shares: ShareSubsystem::new(&events, &pool),
            balancer: BalancerSubsystem::default(),
            memory: MemorySubsystem::new(pool, &settings),
            me: start.me,
            server: start.server,
            incarnation: OnceLock::new(),
            quorum: start.quorum,
            view: ArcSwap::from_pointee(View {
                image,
                partitions: RedBlackTreeMapSync::new_sync(),
                group_settings: groups::settings(&settings),
                has_caught_up: false,
                clock: Arc::clone(&clock),
                settings,
            }),
            applying: Mutex::new(()),
            events,
            clock,
        }
    }

    /// This broker's id.
    pub fn me(&self) -> BrokerId {
        self.me
    }

    /// The broker's startup configuration.
    pub fn server(&self) -> &Arc<ServerConfig> {
        &self.server
    }

    /// The log directories.
    pub fn log_dirs(&self) -> &[Arc<BrokerLogDir>] {
        self.storage.log_dirs.all()
    }

    /// Whether any log directory held this partition when the broker started.
    pub(crate) fn was_found_at_startup(&self, key: TopicPartition) -> bool {
        self.storage.log_dirs.found(key).next().is_some()
    }

    /// The embedding program's authorizer from [`NodeStart`]. It does not apply the cluster's ACLs.
    pub fn authorizer(&self) -> &dyn Authorizer {
        &*self.security.authorization.embedded
    }

    /// The status of the metadata quorum.
    pub fn quorum(&self) -> QuorumStatus {
        self.quorum.status()
    }

    /// Whether this broker's metadata is stale. See [`QuorumSource::is_left_behind`].
    pub(crate) fn is_metadata_stuck(&self) -> bool {
        self.quorum.is_left_behind()
    }

    /// See [`QuorumSource::epoch_with_two_leaders`].
    pub(crate) fn epoch_with_two_leaders(&self) -> Option<i32> {
        self.quorum.epoch_with_two_leaders()
    }

    /// The current view of the cluster.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Records the incarnation id with which this broker is about to register.
    pub(crate) fn set_incarnation(&self, id: Uuid) {
        // Ignore a repeated call, because a broker process that registers again uses the same incarnation id.
        let _ = self.incarnation.set(id);
    }

    /// The incarnation id under which this broker process registers. `None` until registration begins.
    pub fn incarnation(&self) -> Option<Uuid> {
        self.incarnation.get().copied()
    }

    /// Whether this incarnation of the broker is registered in the metadata. Registration gives a new epoch to the
    /// partitions that an earlier incarnation led.
    pub(crate) fn is_registered(&self, image: &Image) -> bool {
        self.own_registration(image).is_some()
    }

    /// The registration of this incarnation of the broker. `None` if another process has taken the node id, because
    /// this one must not act on its behalf.
    pub fn own_registration<'i>(&self, image: &'i Image) -> Option<&'i Arc<BrokerImage>> {
        image.broker(self.me).filter(|own| Some(own.incarnation_id) == self.incarnation())
    }

    /// The epoch of this broker's registration; -1 before it is known.
    pub fn broker_epoch(&self) -> i64 {
        self.view.load().image.broker(self.me).map_or(-1, |broker| broker.epoch)
    }

    /// How many fetch sessions there are, and how many partitions they hold together.
    pub fn fetch_sessions(&self) -> (usize, usize) {
        self.clients.fetch_sessions.counts()
    }

    /// The number of requests for a fetch session that found no room.
    pub fn declined_fetch_sessions(&self) -> u64 {
        self.clients.fetch_sessions.declined()
    }

    /// Some of the producers that, in the last minute, spent most of their time waiting for disk syncs with one request
    /// in flight.
    pub fn waiting_producers(&self, now: Now) -> Vec<WaitingProducer> {
        self.clients.waiting_producers.all(now)
    }

    /// The number of requests by API name and version. Zero counts are omitted.
    pub fn request_counts_by_version(&self) -> impl Iterator<Item = (&'static str, usize, u64)> {
        self.clients.request_counts.by_version()
    }

    /// Error codes in responses since startup, by API name and error name; `NONE` is success. A response about several
    /// partitions has a code for each.
    pub fn error_counts(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        self.clients.request_counts.by_error()
    }

    /// Another broker's inter-broker host and port. `None` if the metadata has none.
    pub fn address_of(&self, broker: BrokerId) -> Option<(String, u16)> {
        fetchers::address_of(&self.view.load().image, broker, &self.server.inter_broker_listener)
    }

    /// The events since the last call that the operator should know about.
    pub fn take_events(&self) -> Vec<NodeEvent> {
        self.events.take()
    }

    /// Bytes of closed segments that the scrubber has checked since the start.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.storage.scrubber.scrubbed_bytes()
    }

    /// Bytes of unread replicas that were evicted from the page cache since the start.
    pub fn evicted_bytes(&self) -> u64 {
        self.storage.unread_cache.evicted_bytes()
    }

    pub(crate) fn events(&self) -> &Arc<NodeEvents> {
        &self.events
    }

    pub(crate) fn counts(&self) -> &RequestCounts {
        &self.clients.request_counts
    }

    /// The network limits that the shell enforces.
    pub fn network_settings(&self) -> NetworkSettings {
        NetworkSettings::of(&self.view.load().settings)
    }

    /// Starts a disk sync in each log directory for the writes of the requests that were just handled.
    pub fn end_round(&self, out: &mut Outbox) {
        for log_dir in self.log_dirs() {
            log_dir.begin_sync(out);
        }
    }

    /// Handles the completion of a disk task.
    pub fn complete(&self, completion: Completion, out: &mut Outbox) {
        if let Some(log_dir) = self.log_dir_with_token(completion.token) {
            log_dir.complete(completion, out);
        }
        self.report_changes(out);
    }

    /// The partitions of `__consumer_offsets` that have group timers due at `now`. When several threads call
    /// [`Node::poll_groups`], this shows whether any work remains.
    pub fn groups_due(&self, now: Now) -> Vec<i32> {
        self.groups.coordinator.due_partitions(now)
    }

    /// Runs the group coordinator's due work for one `__consumer_offsets` partition, as requested by
    /// [`Timer::Groups`](crate::Timer::Groups).
    pub fn poll_groups(&self, partition: i32, now: Now, out: &mut Outbox) {
        self.groups.coordinator.poll(self, partition, now, out);
        // Start syncing any records that the groups have appended, so that the caller need not do it.
        self.end_round(out);
    }

    /// Whether a log directory is cordoned, meaning that no new replicas are placed in it (KIP-1066).
    pub(crate) fn is_cordoned(&self, log_dir: &Arc<BrokerLogDir>, settings: &BrokerConfig) -> bool {
        self.storage.log_dirs.is_cordoned(log_dir, settings)
    }

    /// The paths in `list` that are not log directories of this broker. `list` names the directories to cordon.
    pub(crate) fn unknown_log_dirs<'n>(&self, list: &'n str) -> Vec<&'n str> {
        self.storage.log_dirs.unknown(list)
    }
}

pub(crate) fn identity_of(topic: &TopicImage, partition: PartitionIndex) -> LogIdentity {
    LogIdentity { topic: topic.name.to_string(), topic_id: topic.id, partition }
}

fn partitions_in<'a>(
    view: &'a View,
    log_dir: &'a Arc<BrokerLogDir>,
) -> impl Iterator<Item = &'a Arc<Partition>> {
    view.partitions.values().filter(|partition| Arc::ptr_eq(&partition.log_dir(), log_dir))
}
