//! Reads the state of the automatic balancer, and previews the loss of brokers.

use crate::Error;
use crate::layout::{LOOK_EVERY, Layout, PROBE_TIMEOUT, timed_out};
use crate::reassign::planner::{EMPTIED, MAINTENANCE, Planner};
use headwater_client::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_client::{AdminClient, AdminError, Destination, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::balancer::BalancerState;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_types::BrokerId;
use serde::{Deserialize, Serialize};

/// The brokers disagree for a moment when another one takes the balancer over.
const ATTEMPTS_MAX: usize = 4;

/// The balancer's state after its last round.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// `off`, `starting`, `reporting`, `moving`, `blocked`, `waiting` or `balanced`.
    pub state: &'static str,
    /// The broker that runs it.
    pub broker: Option<i32>,
    /// Empty while it is off or starting.
    #[serde(flatten)]
    pub status: Status,
}

/// Loads, moves and problems. The lists of moves are cut.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Status {
    /// Whether the balancer starts its moves.
    pub enabled: bool,
    /// The loads once the running moves have ended.
    pub brokers: Vec<BrokerLoad>,
    pub running: Vec<Move>,
    pub running_count: usize,
    pub planned: Vec<Move>,
    pub planned_count: usize,
    /// The newest first.
    pub recent: Vec<Move>,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// The partitions and brokers that it leaves alone. They name no topic.
    pub notes: Vec<String>,
}

/// The load of one broker. `None` means unknown.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct BrokerLoad {
    pub id: i32,
    pub replicas: u64,
    pub leaders: u64,
    pub bytes: Option<u64>,
    pub bytes_per_second: Option<u64>,
    pub disk_percent: Option<u64>,
}

/// The move of one partition.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub bytes: Option<u64>,
    pub reason: String,
}

impl Move {
    /// The reason in words.
    pub fn purpose(&self) -> &str {
        match self.reason.as_str() {
            "heal" => "rebuild a lost replica",
            "redirect" => "cancel a move that is stuck or delays healing",
            "growth" => "add replicas for the new brokers",
            "placement" => "return to its pinned brokers",
            "rack" => "spread over the racks",
            "disk" => "a disk is above the limit",
            "leader" => "even out leaders and traffic",
            "bytes" => "even out bytes",
            "count" => "even out replica counts",
            "inherited" => "started by the previous balancer",
            newer => newer,
        }
    }
}

/// Something that holds the balancer back.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Problem {
    pub kind: String,
    pub needs_operator: bool,
    pub message: String,
    /// The topics that the message names.
    #[serde(default, skip_serializing)]
    pub topics: Vec<String>,
}

impl Problem {
    /// The start of the message, which names no topic.
    pub fn cause(&self) -> &str {
        self.message.split(':').next().unwrap_or_default()
    }
}

/// Asks the broker that runs the balancer.
///
/// # Errors
/// The cluster does not answer, refuses, or has no balancer.
pub async fn describe(admin: &AdminClient) -> Result<Report, Error> {
    let without_status = |state| Report { state, broker: None, status: Status::default() };
    let (broker, status) = match find(admin).await?.ok_or(Error::NoBalancer)? {
        (broker, BalancerState::Running(json)) => (Some(broker.0), parse(&json)?),
        (_, BalancerState::Off) => return Ok(without_status("off")),
        _ => return Ok(without_status("starting")),
    };
    let state = match status.problems.first() {
        _ if !status.enabled => "reporting",
        Some(worst) if worst.kind == "no-quorum" => "blocked",
        _ if status.running_count > 0 || status.planned_count > 0 => "moving",
        Some(worst) if worst.needs_operator => "blocked",
        Some(_) => "waiting",
        None => "balanced",
    };
    Ok(Report { state, broker, status })
}

fn parse(json: &str) -> Result<Status, Error> {
    serde_json::from_str(json).map_err(|_| Error::NoBalancer)
}

/// The broker that should run the balancer, and its answer. `None` if that broker has no balancer.
pub(crate) async fn find(admin: &AdminClient) -> Result<Option<(BrokerId, BalancerState)>, Error> {
    let (mut named, mut attempts) = (None, 0);
    loop {
        let lowest = Layout::read_brokers(admin).await?.active().next();
        let Some(broker) = named.take().or(lowest) else { return Ok(None) };
        attempts += 1;
        match ask(admin, broker).await {
            Ok(Some(BalancerState::Elsewhere(other))) if attempts < ATTEMPTS_MAX => {
                named = Some(BrokerId(other))
            }
            Err(error) if error.is_unreachable() && attempts < ATTEMPTS_MAX => {}
            outcome => return Ok(outcome?.map(|state| (broker, state))),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn ask(admin: &AdminClient, broker: BrokerId) -> Result<Option<BalancerState>, AdminError> {
    let (api, destination) = (ApiKey::DescribeLogDirs, Destination::Broker(broker));
    let mut request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    BalancerState::request(&mut request.unknown_tagged_fields);
    let call = tokio::time::timeout(PROBE_TIMEOUT, admin.client().call(&destination, &request));
    let response = call.await.map_err(|_| timed_out(api))??;
    match Refusal::from_code(api, || Subject::Broker(broker), response.error_code, None) {
        Some(refusal) => Err(refusal.into()),
        None => Ok(BalancerState::find_in(&response.unknown_tagged_fields)),
    }
}

/// Marks brokers as in maintenance, and releases others from maintenance and from being emptied.
///
/// # Errors
/// The cluster does not answer, refuses, or does not have one of the brokers.
pub async fn set_exclusions(
    admin: &AdminClient,
    maintenance: &[i32],
    release: &[i32],
) -> Result<(), Error> {
    lost_brokers(&Layout::read_brokers(admin).await?, &[maintenance, release].concat(), &[])?;
    let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let change = |name: &str, operation| ConfigChange { name: name.to_owned(), operation };
    let mark = vec![change(MAINTENANCE, ConfigOperation::Append(list(maintenance)))];
    let lift =
        [MAINTENANCE, EMPTIED].map(|name| change(name, ConfigOperation::Subtract(list(release))));
    for (ids, changes) in [(maintenance, mark), (release, lift.to_vec())] {
        if !ids.is_empty() {
            let resources = [(ConfigResource::cluster_default(), changes)].into();
            let outcomes =
                admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
            outcomes.into_values().collect::<Result<(), _>>()?;
        }
    }
    Ok(())
}

/// The effects of losing some brokers, in addition to those that are down.
#[derive(Clone, Debug, Serialize)]
pub struct Preview {
    pub lost: Vec<i32>,
    /// Whether a majority of the voters is left. `None` if the cluster does not tell.
    pub keeps_quorum: Option<bool>,
    /// The partitions that are left without a leader.
    pub offline: usize,
    /// The other partitions that reject `acks=all` until they are healed. `None` if the topics' configs are hidden.
    pub under_min_isr: Option<usize>,
    /// The bytes that healing copies. `None` if a size is unknown.
    pub bytes: Option<u64>,
    /// The loads after the healing.
    pub brokers: Vec<BrokerLoad>,
    pub planned: Vec<Move>,
    pub planned_count: usize,
    pub problems: Vec<Problem>,
}

/// Plans the healing after the loss of some brokers and racks. It changes nothing, and needs no running balancer.
///
/// # Errors
/// The cluster does not answer, or does not have one of the brokers or racks.
pub async fn preview_loss(
    admin: &AdminClient,
    brokers: &[i32],
    racks: &[String],
) -> Result<Preview, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    let lost = lost_brokers(&layout, brokers, racks)?;
    let minimums = layout.minimums(admin).await.unwrap_or_default();
    let (status, bytes) = Planner::new(admin, &layout).await?.preview_loss(&lost, &minimums);
    let Status { mut brokers, planned, planned_count, problems, .. } = parse(&status.to_json())?;
    // Only the running balancer measures traffic.
    brokers.iter_mut().for_each(|one| one.bytes_per_second = None);

    let quorum = admin.describe_quorum().await.ok();
    // A voter that is no broker counts as running.
    let survives =
        |id: &BrokerId| !lost.contains(id) && layout.brokers.get(id).is_none_or(|one| !one.fenced);
    let keeps_quorum = quorum.map(|quorum| {
        quorum.voters.iter().filter(|voter| survives(&voter.id)).count() * 2 > quorum.voters.len()
    });
    // Without a quorum no leader is elected, and nothing heals.
    let is_frozen = keeps_quorum == Some(false);
    let (brokers, planned, planned_count, bytes) = if is_frozen {
        (Vec::new(), Vec::new(), 0, Some(0))
    } else {
        (brokers, planned, planned_count, bytes)
    };
    let (mut offline, mut under_min_isr) = (0, Some(0));
    for (key, partition) in &layout.partitions {
        let is_led = !is_frozen || partition.leader.as_ref().is_some_and(survives);
        let left = partition.in_sync.iter().filter(|id| is_led && survives(id)).count();
        let minimum = minimums.get(&key.topic).copied();
        let is_under =
            minimum.map(|minimum| (1..layout.original(key).len().min(minimum)).contains(&left));
        offline += usize::from(left == 0);
        under_min_isr =
            under_min_isr.zip(is_under).map(|(count, is_under)| count + usize::from(is_under));
    }

    let lost = lost.iter().map(|id| id.0).collect();
    Ok(Preview {
        lost,
        keeps_quorum,
        offline,
        under_min_isr,
        bytes,
        brokers,
        planned,
        planned_count,
        problems,
    })
}

fn lost_brokers(
    layout: &Layout,
    brokers: &[i32],
    racks: &[String],
) -> Result<Vec<BrokerId>, Error> {
    let all = || layout.brokers.values();
    if let Some(&id) = brokers.iter().find(|&&id| all().all(|one| one.id.0 != id)) {
        return Err(Error::NoSuchNode(BrokerId(id)));
    }
    if let Some(rack) = racks.iter().find(|&rack| all().all(|one| one.rack.as_ref() != Some(rack)))
    {
        return Err(Error::NoSuchRack(rack.clone()));
    }
    let lost = all().filter(|one| {
        brokers.contains(&one.id.0) || one.rack.iter().any(|rack| racks.contains(rack))
    });
    Ok(lost.map(|one| one.id).collect())
}
