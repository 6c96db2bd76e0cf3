//! Gathers all that the rules of health judge. A node that is down or hangs must not end the survey.

use super::reports::Reports;
use super::services::Services;
use super::{drain, identity, quorum};
use crate::layout::{Layout, Moving, PROBE_TIMEOUT, moving};
use crate::reassign::throttle::throttled_topics;
use crate::{Error, tier};
use headwater_client::admin::{
    BrokerDescription, ConfigResource, DescribeConfigs, QuorumDescription,
};
use headwater_client::{AdminClient, Destination, Disposition};
use headwater_protocol::extension::WaitingProducer;
use headwater_protocol::messages::list_transactions::ListTransactionsRequest;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// All that the cluster has told.
#[derive(Debug, Default)]
pub struct Survey {
    /// Empty if the broker has named none.
    pub cluster_id: String,
    /// A broker that does not answer counts as fenced.
    pub layout: Layout,
    /// `None` if no active controller answers.
    pub quorum: Option<QuorumDescription>,
    /// `min.insync.replicas` by topic.
    pub minimums: BTreeMap<String, usize>,
    /// Each as `broker:path`.
    pub failed_folders: Vec<String>,
    /// The disks and certificates of the brokers that run.
    pub reports: Reports,
    /// Topics with throttled replicas.
    pub throttled: Vec<String>,
    /// Brokers that cannot coordinate some of their transactional ids.
    pub failed_coordinators: Vec<BrokerId>,
    /// Producers whose speed the syncs decide, with the broker that names them.
    pub waiting_producers: Vec<(BrokerId, WaitingProducer)>,
    /// Each cluster id with its bootstrap servers, if there are several.
    pub separate_clusters: Vec<String>,
    /// Each address that several unfenced brokers advertise, with their ids.
    pub shared_addresses: Vec<String>,
    /// The members of the quorum that could vote.
    pub controllers: BTreeSet<BrokerId>,
    /// Voters that were watched and did not show that they run.
    pub silent_voters: BTreeSet<BrokerId>,
    /// Unfenced brokers that the quorum hears from, but that do not answer at their advertised address.
    pub unresponsive: BTreeSet<BrokerId>,
    /// Brokers that get no new replicas.
    pub cordoned: BTreeSet<BrokerId>,
    /// A broker's values of [`SETTINGS`].
    pub settings: BTreeMap<String, usize>,
    /// Empty with Apache Kafka.
    pub tier: tier::Status,
    /// Empty unless the caller has filled it.
    pub services: Services,
}

/// The broker settings that decide the replicas of later topics.
const SETTINGS: [&str; 4] = [
    "default.replication.factor",
    "min.insync.replicas",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

/// How long the survey watches voters before it takes the controller for lost.
const WATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the cluster. The client is replaced if its connections are held up.
pub async fn survey(admin: &mut AdminClient) -> Result<Survey, Error> {
    // The search for a broker that answers must not count against the controller.
    let (cluster, separate_clusters) = tokio::join!(
        admin.describe_cluster(Default::default()),
        identity::separate_clusters(admin)
    );
    let cluster = cluster?;
    let shared_addresses = shared_addresses(&cluster.brokers);
    let of_controller = async {
        tokio::try_join!(admin.describe_quorum(), quorum::controllers(admin), moving(admin))
    };
    let (mut quorum, controllers, moving) = match timeout(PROBE_TIMEOUT, of_controller).await {
        Ok(Ok((quorum, controllers, moving))) => (Some(quorum), controllers, moving),
        Ok(Err(error))
            if !error.is_unreachable() && error.disposition() != Disposition::Retriable =>
        {
            return Err(error.into());
        }
        Ok(Err(_)) | Err(_) => {
            reconnect(admin);
            (None, BTreeSet::new(), Moving::new())
        }
    };
    let mut layout = Layout { moving, ..Layout::read_without_controller(admin).await? };
    let mut unresponsive: BTreeSet<_> = layout.active().filter(|_| quorum.is_some()).collect();
    let (failed_folders, reports) = probe(admin, &mut layout).await;
    unresponsive.retain(|id| !layout.is_active(*id));
    let voters = quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| voter.id);
    let mut silent_voters: BTreeSet<_> = voters.filter(|&id| !layout.is_active(id)).collect();
    let watch = timeout(WATCH_TIMEOUT, quorum::running(admin, &silent_voters | &unresponsive));
    let running = watch.await.ok().and_then(Result::ok).unwrap_or_else(|| {
        reconnect(admin);
        quorum = None;
        BTreeSet::new()
    });
    silent_voters.retain(|id| !running.contains(id));
    // The probe may have waited for a broker that was restarting, and that has left its in-sync sets meanwhile.
    let latest = Layout::read_without_controller(admin).await?;
    unresponsive.retain(|id| running.contains(id) && latest.is_active(*id));
    (layout.partitions, layout.hidden) = (latest.partitions, latest.hidden);
    let minimums = layout.minimums(admin).await?;
    let active: Vec<_> = layout.active().collect();
    Ok(Survey {
        cluster_id: cluster.cluster_id.unwrap_or_default(),
        throttled: throttled_topics(admin, &layout).await?,
        failed_coordinators: coordinators_out_of_service(admin, &active).await,
        waiting_producers: waiting_producers(&reports),
        cordoned: drain::cordoned(admin, &active).await,
        settings: settings(admin, &active).await.unwrap_or_default(),
        tier: tier::Status::gather(admin, &active, &[]).await,
        layout,
        quorum,
        minimums,
        failed_folders,
        reports,
        separate_clusters,
        shared_addresses,
        controllers,
        silent_voters,
        unresponsive,
        services: Services::default(),
    })
}

/// A request that still waits for the controller holds up all later ones on its connection.
fn reconnect(admin: &mut AdminClient) {
    *admin = AdminClient::on(admin.client().with_own_connections());
}

fn shared_addresses(brokers: &[BrokerDescription]) -> Vec<String> {
    let mut at: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for broker in brokers {
        at.entry((broker.host.to_lowercase(), broker.port))
            .or_default()
            .push(broker.id.to_string());
    }
    at.retain(|_, ids| ids.len() > 1);
    at.iter().map(|((host, port), ids)| format!("{} at {host}:{port}", ids.join(" and "))).collect()
}

/// `None` if the first broker does not tell. The caller may lack the right to ask.
async fn settings(admin: &AdminClient, active: &[BrokerId]) -> Option<BTreeMap<String, usize>> {
    let broker = ConfigResource::broker(*active.first()?);
    let resources = [(broker, Some(SETTINGS.map(str::to_owned).into()))].into();
    let call = admin.describe_configs(DescribeConfigs { resources, ..Default::default() });
    let entries = timeout(PROBE_TIMEOUT, call).await.ok()?.into_values().flatten().flatten();
    Some(entries.filter_map(|one| Some((one.name, one.value?.parse().ok()?))).collect())
}

/// Returns the failed log directories and the brokers' reports.
async fn probe(admin: &AdminClient, layout: &mut Layout) -> (Vec<String>, Reports) {
    let (mut reports, all) = (Reports::default(), layout.brokers.values().cloned().collect());
    let (failed_folders, ()) = tokio::join!(layout.probe(admin), reports.ask(admin, all));
    // Only the layout's probe retries, so it may have reached a broker that was restarting.
    let active = layout.brokers.values().filter(|broker| !broker.fenced).cloned().collect();
    reports.ask(admin, active).await;
    (failed_folders, reports)
}

fn waiting_producers(reports: &Reports) -> Vec<(BrokerId, WaitingProducer)> {
    let all = reports.answered.iter();
    all.flat_map(|(&id, report)| report.waiting_producers.iter().map(move |one| (id, one.clone())))
        .collect()
}

/// The brokers that lead a partition of `__transaction_state` and cannot read it.
async fn coordinators_out_of_service(admin: &AdminClient, active: &[BrokerId]) -> Vec<BrokerId> {
    // No id has this producer, so the answers are short.
    let request = ListTransactionsRequest { producer_id_filters: vec![-1], ..Default::default() };
    let mut brokers = Vec::new();
    for &broker in active {
        let destination = Destination::Broker(broker);
        let answer = timeout(PROBE_TIMEOUT, admin.client().call(&destination, &request)).await;
        if matches!(answer, Ok(Ok(answer)) if answer.error_code == ErrorCode::CoordinatorNotAvailable.code())
        {
            brokers.push(broker);
        }
    }
    brokers
}
