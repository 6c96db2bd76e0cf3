//! Runs one command.

use crate::cluster::{Cluster, WAIT_MAX};
use crate::interceptor::is_internal;
use crate::kinds::Kinds;
use crate::protocol::Command;
use crate::{groups, options, readiness, reset};
use headwater_broker::internal::testing::{
    self, RequestFault, TOPIC_APIS, TestResult, healthy_broker,
};
use headwater_broker::testing::{Api, TestBroker};
use headwater_protocol::ApiKey;
use headwater_types::{ErrorCode, PartitionIndex, nearest};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The clocks may be this many years ahead. A much larger sum would overflow a timestamp.
const YEARS_AHEAD_MAX: u32 = 100;
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The report lists these commands. `refuse` and `lose_response` are listed with their counts.
const LISTED: [&str; 14] = [
    "advance",
    "cut_connections",
    "delay",
    "expel_member",
    "kill",
    "lose_disk",
    "move_leader",
    "pause",
    "reset",
    "restart",
    "resume",
    "set_disk",
    "start",
    "stop",
];

const NULL_LEADER: &str = "`broker` is null, and `leader` has found a partition without a leader: \
    to act on all brokers, leave the field out";

/// Returns the fields of the response.
pub(crate) fn execute(shared: &Mutex<Cluster>, command: Command) -> TestResult<Value> {
    let faults = Arc::clone(&shared.lock().faults);
    let mut fields = serde_json::to_value(&command).unwrap_or_default();
    let result = run(shared, command)?;
    if let Some(fields) = fields.as_object_mut()
        && let Some(Value::String(name)) = fields.remove("command")
        && LISTED.contains(&&*name)
    {
        fields.extend(result.as_object().cloned().unwrap_or_default());
        let words = fields.iter().filter_map(|(field, value)| match value {
            Value::Null => (field == "broker").then(|| "all brokers".to_owned()),
            Value::String(text) => Some(format!("{field} {text}")),
            _ => Some(format!("{field} {value}")),
        });
        faults.record_manual(&name, words.collect::<Vec<_>>().join(", "));
    }
    Ok(result)
}

fn run(shared: &Mutex<Cluster>, command: Command) -> TestResult<Value> {
    let mut guard = shared.lock();
    let cluster = &mut *guard;
    match command {
        Command::WithNullBroker(_) if cluster.faults.has_reported_no_leader.load(Relaxed) => {
            return Err(NULL_LEADER.into());
        }
        Command::WithNullBroker(command) => {
            drop(guard);
            return execute(shared, *command);
        }
        Command::WaitForAssignment { group, members, timeout_ms } => {
            drop(guard);
            let timeout =
                timeout_ms.map_or(WAIT_MAX, |it| Duration::from_millis(it.into()).min(WAIT_MAX));
            return Ok(
                json!({ "members": groups::wait_for_assignment(shared, &group, members, timeout)? }),
            );
        }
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
        Command::Refuse { api, error, count, broker, topic } => {
            queue(cluster, &api, Some(error_named(&error)?), count, broker, topic)?;
        }
        Command::LoseResponse { api, count, broker } => {
            queue(cluster, &api, None, count, broker, None)?
        }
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
        Command::Reset {} => reset::reset(cluster)?,
        Command::BeginTest { name, kinds } => {
            cluster.faults.begin_test(name, kinds.as_deref().map(Kinds::parse).transpose()?)?;
        }
        Command::SetFaultKinds { kinds } => cluster.faults.set_kinds(Kinds::parse(&kinds)?)?,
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
    cluster.faults.has_reported_no_leader.fetch_or(state.leader.is_none(), Relaxed);
    Ok(json!({ "broker": state.leader.map(|id| id.0) }))
}

fn queue(
    cluster: &mut Cluster,
    api_name: &str,
    code: Option<ErrorCode>,
    count: Option<u32>,
    broker: Option<i32>,
    topic: Option<String>,
) -> TestResult<()> {
    let (api, id) = (api_named(api_name)?, cluster.id(broker)?);
    if topic.is_some() && !TOPIC_APIS.contains(&api) {
        return Err(format!("`topic` works only with the APIs {TOPIC_APIS:?}").into());
    }
    let details = [
        Some(api_name.to_owned()),
        topic.as_ref().map(|it| format!("for {it}")),
        id.map(|it| format!("at broker {it}")),
        code.map(|it| format!("with {}", it.name())),
    ];
    let text = details.into_iter().flatten().collect::<Vec<_>>().join(" ");
    let remaining = (count.unwrap_or(1) as usize).into();
    let fault = Arc::new(RequestFault { api, code, topic, spares: is_internal, remaining });
    let command = if code.is_some() { "refuse" } else { "lose_response" };
    cluster.faults.record_queued(command, text, Arc::clone(&fault))?;
    cluster.select(broker)?.for_each(|it| fault.queue(it));
    Ok(())
}

fn advance(cluster: &mut Cluster, by: Duration) -> TestResult<Value> {
    cluster.require_working_disks(None)?;
    let ahead = cluster.now().duration_since(SystemTime::now());
    if ahead.unwrap_or_default() + by > YEAR * YEARS_AHEAD_MAX {
        return Err(format!("the clocks can be at most {YEARS_AHEAD_MAX} years ahead").into());
    }
    // Advance every clock even if one broker times out, so that they stay equal.
    let outcomes: Vec<_> = cluster.select(None)?.map(|it| testing::advance(it, by)).collect();
    outcomes.into_iter().collect::<TestResult<()>>()?;
    now(cluster)
}

fn now(cluster: &mut Cluster) -> TestResult<Value> {
    let now = cluster.now().duration_since(UNIX_EPOCH)?;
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
