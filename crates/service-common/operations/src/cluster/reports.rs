//! Asks each broker for the facts that only it knows: disk space, memory, certificates and slow producers.
//!
//! Fenced brokers are asked too, because one that still runs can name the cause.

use super::disks::Disk;
use crate::layout::PROBE_TIMEOUT;
use futures_util::future::join_all;
use headwater_client::admin::BrokerDescription;
use headwater_client::{Address, AdminClient, CallError, Client, Connection, ConnectionConfig};
use headwater_protocol::extension::WaitingProducer;
use headwater_protocol::extension::balancer::{BalancerState, Reserve};
use headwater_protocol::extension::memory::NodeMemory;
use headwater_protocol::extension::monitoring::{HEALTH_SOFTWARE, NodeHealth};
use headwater_protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// How long to wait for a fenced broker. Most of them are down.
const FENCED_TIMEOUT: Duration = Duration::from_secs(2);

/// The answers of all brokers.
#[derive(Debug, Default)]
pub struct Reports {
    pub answered: BTreeMap<BrokerId, BrokerReport>,
    /// The brokers whose TLS handshake has failed on a certificate, with the error.
    pub untrusted: BTreeMap<BrokerId, String>,
    /// The other brokers without an answer, with the reason.
    pub failed: BTreeMap<BrokerId, String>,
}

/// One broker's answer. Apache Kafka reports only its disks.
#[derive(Debug, Default)]
pub struct BrokerReport {
    /// The log directories that work and whose size is known.
    pub disks: Vec<Disk>,
    pub health: NodeHealth,
    pub memory: NodeMemory,
    pub waiting_producers: Vec<WaitingProducer>,
    pub balancer: Option<BalancerState>,
}

impl Reports {
    /// Asks those of `brokers` that have not answered yet, all at once.
    pub async fn ask(&mut self, admin: &AdminClient, mut brokers: Vec<BrokerDescription>) {
        let active = Vec::from_iter(brokers.iter().filter(|broker| !broker.fenced).cloned());
        brokers.retain(|broker| !self.answered.contains_key(&broker.id));
        let asked: Vec<_> = brokers.iter().map(|broker| ask(admin, broker, &active)).collect();
        for (broker, outcome) in brokers.iter().zip(join_all(asked).await) {
            self.untrusted.remove(&broker.id);
            self.failed.remove(&broker.id);
            let error = match outcome {
                Ok(Some(report)) => {
                    self.answered.insert(broker.id, report);
                    continue;
                }
                Ok(None) => "no answer in time".to_owned(),
                Err(error) => error.to_string(),
            };
            // The client has only a text for TLS errors. At a fenced broker's address, a certificate that is wrong in
            // another way probably belongs to another server.
            let is_untrusted = error.contains("certificate is not trusted")
                && (!broker.fenced || error.contains("certificate expired"));
            let errors = if is_untrusted { &mut self.untrusted } else { &mut self.failed };
            errors.insert(broker.id, error);
        }
    }
}

async fn ask(
    admin: &AdminClient,
    broker: &BrokerDescription,
    active: &[BrokerDescription],
) -> Result<Option<BrokerReport>, CallError> {
    let patience = if broker.fenced { FENCED_TIMEOUT } else { PROBE_TIMEOUT };
    let Ok(port) = u16::try_from(broker.port) else { return Ok(None) };
    let address = Address { host: broker.host.clone(), port };
    let mut request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    NodeHealth::request(&mut request.unknown_tagged_fields);
    BalancerState::request(&mut request.unknown_tagged_fields);
    NodeMemory::request(&mut request.unknown_tagged_fields);
    let first = async {
        let connection = connect(admin.client(), broker.id, &address).await?;
        describe(&connection, request).await.map(|response| (connection, response))
    };
    let Ok(outcome) = timeout(patience, first).await else { return Ok(None) };
    let (connection, response) = outcome?;
    let fields = &response.unknown_tagged_fields;
    let health = NodeHealth::find_in(fields);
    // Another node may have taken over the address of a fenced broker.
    if broker.fenced && health.as_ref().is_none_or(|health| health.node != broker.id.0) {
        return Ok(None);
    }
    if broker.fenced && is_of_other_cluster(&connection, active).await == Some(true) {
        return Ok(None);
    }
    let mut disks: Vec<_> = response.results.iter().filter_map(disk).collect();
    if disks.iter().any(Disk::depends_on_replicas) {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        match describe(&connection, request).await {
            Ok(all) if all.error_code == 0 => disks = all.results.iter().filter_map(disk).collect(),
            Ok(_) | Err(_) => disks.iter_mut().for_each(Disk::assume_only_replicas),
        }
    }
    Ok(Some(BrokerReport {
        disks,
        health: health.unwrap_or_default(),
        memory: NodeMemory::find_in(fields).unwrap_or_default(),
        waiting_producers: WaitingProducer::find_all(fields),
        balancer: BalancerState::find_in(fields),
    }))
}

/// Whether a broker knows this cluster's `active` brokers only at other addresses. In a copy of a cluster, a fenced broker
/// has the address of the original's. `None` if the broker does not tell.
async fn is_of_other_cluster(
    connection: &Connection,
    active: &[BrokerDescription],
) -> Option<bool> {
    let version = connection.version::<DescribeClusterRequest>().ok()?;
    let request =
        DescribeClusterRequest { include_fenced_brokers: version >= 2, ..Default::default() };
    let response = connection.call(&request, version, FENCED_TIMEOUT).await.ok()?;
    let has_moved = response.brokers.iter().filter_map(|theirs| {
        let ours = active.iter().find(|ours| ours.id.0 == theirs.broker_id)?;
        Some(*theirs.host != *ours.host || theirs.port != ours.port)
    });
    has_moved.reduce(|all, one| all && one)
}

/// A new connection also tests the listener's certificate. No other request may use it, because the broker's metadata
/// may be stale.
async fn connect(
    client: &Client,
    id: BrokerId,
    address: &Address,
) -> Result<Connection, CallError> {
    let config = ConnectionConfig {
        software_name: HEALTH_SOFTWARE.into(),
        ..client.config().of_connection()
    };
    Connection::open(client.transport(), address, Some(id), config, PROBE_TIMEOUT).await
}

async fn describe(
    connection: &Connection,
    mut request: DescribeLogDirsRequest,
) -> Result<DescribeLogDirsResponse, CallError> {
    let version = connection.version::<DescribeLogDirsRequest>()?;
    if version < Reserve::FROM_VERSION {
        request.unknown_tagged_fields = Default::default();
    }
    connection.call(&request, version, PROBE_TIMEOUT).await
}

fn disk(result: &DescribeLogDirsResult) -> Option<Disk> {
    let replicas = result.topics.iter().flat_map(|topic| &topic.partitions);
    let sizes = replicas.filter_map(|one| u64::try_from(one.partition_size).ok());
    let disk = Disk {
        path: result.log_dir.to_string(),
        total_bytes: result.total_bytes.try_into().ok()?,
        usable_bytes: result.usable_bytes.try_into().ok()?,
        replica_bytes: sizes.fold(0, u64::saturating_add),
        reserve: Reserve::find_in(&result.unknown_tagged_fields).unwrap_or_default(),
    };
    (result.error_code == 0 && disk.total_bytes > 0).then_some(disk)
}
