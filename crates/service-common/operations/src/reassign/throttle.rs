//! Limits the speed of moves by Kafka's four configs (KIP-73): topics list the throttled replicas, and brokers
//! have the rates.

use super::planner::Targets;
use crate::Error;
use crate::layout::{Layout, config_values, unless_deleted, without};
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, PartitionKey,
};
use headwater_types::hidden::is_alias;
use headwater_types::topics::CONFIG_VALUE_BYTES_MAX;
use serde::Serialize;
use std::collections::BTreeMap;

pub(super) const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Values of configs by resource and name. `None` removes a config.
type Values = BTreeMap<(ConfigResource, &'static str), Option<String>>;

/// The wanted change of the throttle.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    /// Each broker may copy so many bytes a second for the running moves.
    Rate(i64),
    /// Removes the throttle from all topics and brokers.
    Off,
}

/// The configs that a change sets or removes.
#[derive(Debug)]
pub struct Plan {
    values: Values,
}

/// The configs of a throttle.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Whether the plan was carried out.
    pub executed: bool,
    /// The configs, by resource and name.
    pub configs: Vec<Row>,
}

/// One config.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The topic or broker.
    pub resource: String,
    /// The config's name.
    pub name: &'static str,
    /// `None` if the plan removes the config.
    pub value: Option<String>,
}

/// Reads the present throttle.
///
/// # Errors
/// The cluster does not answer, or refuses.
pub async fn describe(admin: &AdminClient) -> Result<Report, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    Ok(Plan { values: current(admin, &layout).await? }.report())
}

/// Plans a change.
///
/// # Errors
/// The cluster does not answer, or a rate is given while nothing moves.
pub async fn plan(admin: &AdminClient, change: Change) -> Result<Plan, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    let values = match change {
        Change::Rate(_) if layout.moving.is_empty() => return Err(Error::NothingMoves),
        Change::Rate(rate) => {
            if let count @ 1.. = layout.moving.keys().filter(|key| is_alias(&key.topic)).count() {
                return Err(Error::HiddenPartitions(count));
            }
            throttled(&layout, layout.moving.keys().collect(), &Targets::new(), Some(rate))
        }
        Change::Off => {
            let set = current(admin, &layout).await?.into_keys();
            // Apache Kafka does not tell the rates.
            set.map(|key| (key, None)).chain(rates(&layout, None)).collect()
        }
    };
    Ok(Plan { values })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> Report {
        let rows = self.values.iter().map(|((resource, name), value)| Row {
            resource: resource.to_string(),
            name,
            value: value.clone(),
        });
        Report { executed: false, configs: rows.collect() }
    }

    /// Changes the configs.
    ///
    /// # Errors
    /// The cluster does not answer, or refuses. Some configs may have changed.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        let report = Report { executed: true, ..self.report() };
        alter(admin, self.values).await?;
        Ok(report)
    }
}

/// Throttles the moves of a plan, in addition to those that are throttled already. Without a `rate`, the brokers keep
/// theirs.
pub(super) async fn set(
    admin: &AdminClient,
    layout: &Layout,
    planned: &Targets,
    rate: Option<i64>,
) -> Result<(), Error> {
    let running = still_throttled(admin, layout).await;
    alter(admin, throttled(layout, running, planned, rate)).await
}

/// Whether the cluster would accept [`set`].
pub(super) async fn may_set(
    admin: &AdminClient,
    layout: &Layout,
    planned: &Targets,
    rate: Option<i64>,
) -> bool {
    let call = AlterConfigs {
        validate_only: true,
        ..changes(throttled(layout, Vec::new(), planned, rate))
    };
    admin.alter_configs(call).await.values().all(Result::is_ok)
}

/// Removes the throttle of moves that have ended. Configs that other moves need stay.
pub(super) async fn release(
    admin: &AdminClient,
    layout: &Layout,
    ended: &Targets,
    own_rate: Option<i64>,
) -> Result<(), Error> {
    let lists = |topic: &str| REPLICAS.map(|name| (ConfigResource::topic(topic), name));
    let mut values: Values =
        ended.keys().flat_map(|key| lists(&key.topic)).map(|list| (list, None)).collect();
    let others = still_throttled(admin, layout).await;
    for list in others.iter().flat_map(|key| lists(&key.topic)) {
        values.remove(&list);
    }
    if others.is_empty() && own_rate.is_some() {
        values.extend(rates(layout, None));
    }
    alter(admin, values).await
}

/// The running moves that their topics list as throttled. The balancer's moves need no config, and remove none. The moves
/// of hidden topics may be throttled, so they count.
async fn still_throttled<'l>(admin: &AdminClient, layout: &'l Layout) -> Vec<&'l PartitionKey> {
    let ([of_leaders, _], topic) =
        (REPLICAS, |key: &PartitionKey| ConfigResource::topic(&key.topic));
    let topics = layout.moving.keys().filter(|key| !is_alias(&key.topic)).map(topic).collect();
    let Ok(lists) = config_values(admin, topics, of_leaders).await else {
        return layout.moving.keys().collect();
    };
    let is_listed = |key: &&PartitionKey| {
        let prefix = format!("{}:", key.partition);
        is_alias(&key.topic)
            || lists.get(&topic(key)).is_some_and(|list| {
                list == "*" || list.split(',').any(|one| one.trim().starts_with(&prefix))
            })
    };
    layout.moving.keys().filter(is_listed).collect()
}

/// The topics that list throttled replicas.
pub(crate) async fn throttled_topics(
    admin: &AdminClient,
    layout: &Layout,
) -> Result<Vec<String>, Error> {
    let [of_leaders, _] = REPLICAS;
    Ok(config_values(admin, layout.topics(), of_leaders)
        .await?
        .into_keys()
        .map(|topic| topic.name)
        .collect())
}

fn throttled(
    layout: &Layout,
    running: Vec<&PartitionKey>,
    planned: &Targets,
    rate: Option<i64>,
) -> Values {
    let running = running.into_iter().filter(|key| !is_alias(&key.topic));
    let running = running.map(|key| (key.clone(), layout.target(key)));
    let mut lists: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (key, to) in running.chain(planned.clone()).collect::<Targets>() {
        let from = layout.original(&key);
        let new = without(&to, &from);
        for (name, brokers) in REPLICAS.into_iter().zip([from, new]) {
            let list = lists.entry((ConfigResource::topic(&key.topic), name)).or_default();
            list.extend(brokers.iter().map(|id| format!("{}:{id}", key.partition)));
        }
    }
    let value = |list: Vec<String>| match list.join(",") {
        text if text.len() > CONFIG_VALUE_BYTES_MAX => Some("*".to_owned()),
        text => Some(text).filter(|text| !text.is_empty()),
    };
    lists
        .into_iter()
        .map(|(key, list)| (key, value(list)))
        .chain(rates(layout, rate).into_iter().filter(|_| rate.is_some()))
        .collect()
}

fn rates(layout: &Layout, rate: Option<i64>) -> Values {
    let keys = layout.active().flat_map(|id| RATES.map(|name| (ConfigResource::broker(id), name)));
    keys.map(|key| (key, rate.map(|rate| rate.to_string()))).collect()
}

async fn current(admin: &AdminClient, layout: &Layout) -> Result<Values, Error> {
    let brokers: Vec<_> = layout.active().map(ConfigResource::broker).collect();
    let mut values = Values::new();
    for (names, resources) in [(RATES, brokers), (REPLICAS, layout.topics())] {
        for name in names {
            let set = config_values(admin, resources.clone(), name).await?;
            values.extend(set.into_iter().map(|(resource, value)| ((resource, name), Some(value))));
        }
    }
    Ok(values)
}

fn changes(values: Values) -> AlterConfigs {
    let mut call = AlterConfigs::default();
    for ((resource, name), value) in values {
        let operation = value.map_or(ConfigOperation::Delete, ConfigOperation::Set);
        call.resources
            .entry(resource)
            .or_default()
            .push(ConfigChange { name: name.to_owned(), operation });
    }
    call
}

async fn alter(admin: &AdminClient, values: Values) -> Result<(), Error> {
    let outcomes = admin.alter_configs(changes(values)).await.into_values().map(unless_deleted);
    outcomes.collect::<Result<Vec<_>, _>>()?;
    Ok(())
}
