//! Runs one command.

use crate::cluster::Cluster;
use crate::interceptor::Queued;
use crate::protocol::Command;
use crate::{options, readiness};
use headwater_broker::internal::testing::{self, TestResult, healthy_broker};
use headwater_broker::testing::{Api, TestBroker};
use headwater_protocol::ApiKey;
use headwater_types::{ErrorCode, PartitionIndex, nearest};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The clocks may be this many years ahead. A much larger sum would overflow a timestamp.
const YEARS_AHEAD_MAX: u32 = 100;
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Returns the fields of the response.
pub(crate) fn execute(cluster: &mut Cluster, command: Command) -> TestResult<Value> {
    match command {
        Command::Kill { broker } => cluster.kill(broker)?,
        Command::Stop { broker } => cluster.stop(broker)?,
        Command::Restart { broker } => cluster.restart(broker)?,
        Command::Start { broker } => cluster.start(broker)?,
        Command::Pause { broker } => cluster.select(broker)?.for_each(|it| it.pause()),
        Command::Resume { broker } => cluster.select(broker)?.for_each(|it| it.resume()),
        Command::CutConnections { broker } => {
            cluster.select(broker)?.for_each(|it| it.cut_connections())
        }
        Command::Delay { ms, broker } => {
            cluster
                .select(broker)?
                .for_each(|it| it.delay_requests(Duration::from_millis(ms.into())));
        }
        Command::SetDisk { state, broker } => cluster.set_disk(broker, state)?,
        Command::LoseDisk { broker } => cluster.lose_disk(broker)?,
        Command::Set { name, value, broker } => {
            cluster.set(broker, &[options::setting(&name, &value)?])?
        }
        Command::Refuse { api, error, count, broker } => {
            queue(cluster, &api, Some(error_named(&error)?), count, broker)?;
        }
        Command::LoseResponse { api, count, broker } => queue(cluster, &api, None, count, broker)?,
        Command::Advance { ms } => return advance(cluster, Duration::from_millis(ms)),
        Command::Now {} => return now(cluster),
        Command::CreateTopic { topic, partitions, configs } => {
            let configs = configs.iter().flatten().map(|(name, value)| (&**name, &**value));
            testing::create_topic(admin(cluster)?, &topic, partitions.unwrap_or(1), configs)?;
            readiness::wait_for_topic(cluster, &topic)?;
        }
        Command::SetGroupConfig { group, name, value } => {
            testing::set_group_config(admin(cluster)?, &group, &name, &value)?;
            testing::wait_for_metadata(&cluster.brokers, "the config", |_| true)?;
        }
        Command::Leader { topic, partition } => {
            return leader(cluster, &topic, partition.unwrap_or(0));
        }
        Command::MoveLeader { topic, partition, broker } => {
            let to = cluster.id(broker)?;
            cluster.wait_for_failover()?;
            let leader =
                testing::move_leader(&cluster.brokers, &topic, partition.unwrap_or(0), to)?;
            return Ok(json!({ "broker": leader.0 }));
        }
        Command::ExpelMember { group, member } => {
            return expel_member(cluster, &group, member.as_deref());
        }
        Command::WaitUntilInSync {} => cluster.wait_until_in_sync()?,
        Command::Faults {} => return Ok(cluster.faults.report()),
        Command::StopFaults {} | Command::Shutdown {} => cluster.faults.stop(),
    }
    Ok(Value::Null)
}

/// A broker that can reach the controller.
fn admin(cluster: &mut Cluster) -> TestResult<&TestBroker> {
    cluster.wait_for_failover()?;
    Ok(healthy_broker(&cluster.brokers)?.0)
}

fn expel_member(cluster: &mut Cluster, group: &str, member: Option<&str>) -> TestResult<Value> {
    cluster.wait_for_failover()?;
    let (broker, image) = healthy_broker(&cluster.brokers)?;
    let coordinator = headwater_node::coordinator_of(&image, group);
    if !coordinator.is_some_and(|id| testing::healthy_ids(&cluster.brokers).contains(&id)) {
        return Err(format!("group {group} has no healthy coordinator").into());
    }
    Ok(json!({ "member": testing::expel_member(broker, group, member)? }))
}

fn leader(cluster: &mut Cluster, topic: &str, partition: i32) -> TestResult<Value> {
    cluster.wait_for_failover()?;
    let (_, image) = healthy_broker(&cluster.brokers)?;
    let state = image.topic_named(topic).and_then(|it| it.partition(PartitionIndex(partition)));
    let state = state.ok_or(format!("partition {topic}-{partition} does not exist"))?;
    Ok(json!({ "broker": state.leader.map(|id| id.0) }))
}

fn queue(
    cluster: &Cluster,
    api: &str,
    error: Option<ErrorCode>,
    count: Option<u32>,
    broker: Option<i32>,
) -> TestResult<()> {
    let (api, broker) = (api_named(api)?, cluster.id(broker)?);
    cluster.faults.queue(Queued { api, error, count: count.unwrap_or(1), broker })
}

fn advance(cluster: &mut Cluster, by: Duration) -> TestResult<Value> {
    cluster.require_working_disks(None)?;
    let ahead = cluster.brokers.broker(1).now().duration_since(SystemTime::now());
    if ahead.unwrap_or_default() + by > YEAR * YEARS_AHEAD_MAX {
        return Err(format!("the clocks can be at most {YEARS_AHEAD_MAX} years ahead").into());
    }
    // Advance every clock even if one broker times out, so that they stay equal.
    let outcomes: Vec<_> = cluster.select(None)?.map(|it| testing::advance(it, by)).collect();
    outcomes.into_iter().collect::<TestResult<()>>()?;
    now(cluster)
}

fn now(cluster: &mut Cluster) -> TestResult<Value> {
    let now = cluster.brokers.broker(1).now().duration_since(UNIX_EPOCH)?;
    Ok(json!({ "now_ms": u64::try_from(now.as_millis())? }))
}

fn api_named(name: &str) -> TestResult<Api> {
    let known = || ApiKey::ALL.iter().filter_map(|key| Some((key.name(), testing::api_of(*key)?)));
    known().find(|(known, _)| *known == name).map(|(_, api)| api).ok_or_else(|| {
        let names: Vec<_> = known().map(|(name, _)| name).collect();
        format!("the API {name} has no faults: choose one of {}", names.join(", ")).into()
    })
}

fn error_named(name: &str) -> TestResult<ErrorCode> {
    let known = || ErrorCode::ALL.iter().copied().filter(|code| code.is_error());
    known().find(|code| code.name() == name).ok_or_else(|| {
        let similar = nearest(&name.to_uppercase(), known().map(ErrorCode::name));
        let example = similar.unwrap_or("NOT_LEADER_OR_FOLLOWER");
        format!("unknown error {name}: use Kafka's name, such as {example}").into()
    })
}
