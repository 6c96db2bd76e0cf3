//! The changes to the cluster that a client request waits for.

use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::schedule::Change;
use crate::watch::{Cause, Member};
use crate::{groups, readiness};
use headwater_broker::internal::testing::{self, ClientRequest, TestResult, healthy_broker};
use headwater_node::topic_name::{is_internal, is_valid_topic_name};
use headwater_node::{
    Node, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of,
};
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, PartitionIndex};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// One request waits for this many new topics. The broker creates the rest in the background.
const NEW_TOPICS_MAX: usize = 100;

/// How often the thread looks for members that a fault has left behind.
const WATCH_EVERY: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Job {
    pub task: Task,
    /// The request, for the list of faults, as in "before Fetch request 2".
    pub occasion: String,
    /// The schedule that has drawn the fault.
    pub epoch: u64,
    /// The request goes on when this is dropped.
    pub waiting: oneshot::Sender<()>,
}

#[derive(Debug)]
pub(crate) enum Task {
    CreateTopics { names: Vec<Str>, partitions: i32 },
    MoveLeader { topic: String, partition: i32 },
    ExpelMember { group: Str, member: Str },
    Restart(BrokerId),
}

impl Task {
    /// Kafka responds to a Metadata request before it has created the topics, and clients wait up to a second before
    /// they ask again. Here the topics are created first. With ACLs the broker must decide, so they are not.
    pub fn for_new_topics(node: &Node, request: &ClientRequest) -> Option<Self> {
        let (request, view) = (request.decode::<MetadataRequest>()?, node.view());
        let creates = request.allow_auto_topic_creation
            && view.settings.auto_create_topics_enable
            && !node.server().given().contains_key("authorizer.class.name");
        let names: Vec<_> = (request.topics.filter(|_| creates)?.into_iter())
            .filter_map(|topic| topic.name)
            .filter(|it| {
                view.image.topic_named(it).is_none() && is_valid_topic_name(it) && !is_internal(it)
            })
            .take(NEW_TOPICS_MAX)
            .collect();
        (!names.is_empty())
            .then(|| Self::CreateTopics { names, partitions: view.settings.num_partitions })
    }

    /// Returns `None` if the change cannot apply to this request.
    pub fn for_change(change: Change, node: &Node, request: &ClientRequest) -> Option<Self> {
        match change {
            Change::Restart => Some(Self::Restart(node.me())),
            Change::MoveLeader if node.view().image.broker_count() == 1 => None,
            Change::MoveLeader => partition_of(node, request)
                .map(|(topic, partition)| Self::MoveLeader { topic, partition }),
            Change::ExpelMember => {
                let OffsetCommitRequest { group_id: group, member_id: member, .. } =
                    request.decode()?;
                (!member.is_empty()).then_some(Self::ExpelMember { group, member })
            }
        }
    }
}

/// The first partition in a request, or a partition that its coordinator leads.
fn partition_of(node: &Node, request: &ClientRequest) -> Option<(String, i32)> {
    let image = &node.view().image;
    let name_of =
        |name: &str, id| Some(image.topic_named(name).or(image.topic(id))?.name.to_string());
    if let Some(produce) = request.decode::<ProduceRequest>() {
        let topic = produce.topic_data.first()?;
        Some((name_of(&topic.name, topic.topic_id)?, topic.partition_data.first()?.index))
    } else if let Some(fetch) = request.decode::<FetchRequest>() {
        let topic = fetch.topics.first()?;
        Some((name_of(&topic.topic, topic.topic_id)?, topic.partitions.first()?.partition))
    } else if let Some(commit) = request.decode::<OffsetCommitRequest>() {
        let coordinator = coordinator_of(image, &commit.group_id);
        let mut partitions = image.topic_named(OFFSETS_TOPIC)?.partitions();
        let (index, _) = partitions.find(|(_, it)| it.leader == coordinator)?;
        Some((OFFSETS_TOPIC.to_owned(), index.0))
    } else {
        let id = request.decode::<EndTxnRequest>()?.transactional_id;
        Some((TRANSACTIONS_TOPIC.to_owned(), transaction_partition_of(image, &id).0))
    }
}

/// Starts the thread that runs the tasks, one at a time.
pub(crate) fn spawn(cluster: Arc<Mutex<Cluster>>, jobs: Receiver<Job>) -> std::io::Result<()> {
    let faults = Arc::clone(&cluster.lock().faults);
    let work = move || {
        loop {
            match jobs.recv_timeout(WATCH_EVERY) {
                Ok(job) => {
                    if let Err(error) = run(&mut cluster.lock(), &job) {
                        tracing::warn!(%error, task = ?job.task, "a change to the cluster has failed");
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let gone = faults.watch.lock().take_gone(Instant::now());
            gone.iter().for_each(|(member, cause)| remove(&mut cluster.lock(), member, *cause));
        }
    };
    std::thread::Builder::new().name("tasks".to_owned()).spawn(work).map(drop)
}

/// Removes a member that a fault has left behind. If the member is only slow, it joins again.
fn remove(cluster: &mut Cluster, Member { group, id }: &Member, cause: Cause) {
    // The test's own fault may be the reason for the silence.
    if cluster.has_faults() {
        return;
    }
    let expel = |(broker, _)| testing::expel_member(broker, group, Some(id));
    match healthy_broker(&cluster.brokers).and_then(expel) {
        Ok(_) => {
            let text = format!(
                "group {group} expelled its member {id}, which did not return after a fault"
            );
            cluster.faults.record_removal(cause, text);
        }
        Err(error) => tracing::debug!(%error, "the member has left by itself"),
    }
}

fn run(cluster: &mut Cluster, Job { task, occasion, epoch, waiting }: &Job) -> TestResult<()> {
    // A seeded fault on top of the test's own ones could be more than an application can survive.
    if waiting.is_closed() || cluster.has_faults() {
        return Ok(());
    }
    let faults = Arc::clone(&cluster.faults);
    let record = |kind, text: String| faults.record(kind, format!("{text} {occasion}"));
    let (broker, image) = healthy_broker(&cluster.brokers)?;
    match task {
        Task::CreateTopics { names, partitions } => {
            for name in names {
                if image.topic_named(name).is_none() {
                    testing::create_topic(broker, name, *partitions, [])?;
                }
            }
            names.iter().try_for_each(|name| readiness::wait_for_topic(cluster, name))
        }
        _ if !faults.is_current(*epoch) => Ok(()),
        Task::MoveLeader { topic, partition } => {
            let offsets = image.topic_named(topic).filter(|_| topic == OFFSETS_TOPIC);
            let coordinator =
                offsets.and_then(|it| it.partition(PartitionIndex(*partition))?.leader);
            disturb(cluster, *epoch, coordinator, |cluster| {
                let leader = testing::move_leader(&cluster.brokers, topic, *partition, None)?;
                record(
                    Kind::MoveLeader,
                    format!("broker {leader} became the leader of {topic}-{partition}"),
                );
                Ok(())
            })
        }
        Task::ExpelMember { group, member } => {
            testing::expel_member(broker, group, Some(member))?;
            record(Kind::ExpelMember, format!("group {group} expelled its member {member}"));
            Ok(())
        }
        Task::Restart(id) if cluster.is_reconfigured(*id) => Ok(()),
        Task::Restart(id) => {
            // The previous crash must be over, or this one could hit the only replica in sync.
            cluster.wait_for_followers()?;
            disturb(cluster, *epoch, Some(*id), |cluster| {
                cluster.kill(Some(id.0))?;
                record(Kind::Restart, format!("broker {id} crashed"));
                cluster.start(Some(id.0))
            })
        }
    }
}

/// Makes a change that may take a coordinator from its groups, unless one of them rebalances.
fn disturb(
    cluster: &mut Cluster,
    epoch: u64,
    coordinator: Option<BrokerId>,
    change: impl FnOnce(&mut Cluster) -> TestResult<()>,
) -> TestResult<()> {
    let Some(coordinator) = coordinator else { return change(cluster) };
    let affected = groups::list(&cluster.brokers, coordinator)?;
    if affected.iter().any(groups::is_rebalancing) {
        tracing::info!("skipped a fault, because a group rebalances");
        return Ok(());
    }
    let cause = cluster.faults.cause(epoch);
    let watch = |cluster: &Cluster, groups: &[_]| -> TestResult<()> {
        let members = groups::dynamic_members(&cluster.brokers, groups)?;
        cluster.faults.watch.lock().begin_fault(members, cause);
        Ok(())
    };
    watch(cluster, &affected)?;
    // The next coordinator may also load members that have joined or left just before the change.
    let outcome = change(cluster).and_then(|()| {
        testing::healthy_ids(&cluster.brokers).into_iter().try_for_each(|id| {
            let mut loaded = groups::list(&cluster.brokers, id)?;
            loaded.retain(|group| affected.iter().any(|it| it.group_id == group.group_id));
            watch(cluster, &loaded)
        })
    });
    cluster.faults.watch.lock().end_fault(Instant::now());
    outcome
}
