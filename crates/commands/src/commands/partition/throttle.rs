//! `headwater partition throttle`, by Kafka's four configs (KIP-73): topics list the throttled replicas, and brokers
//! have the rates.

use super::plan::Targets;
use crate::exit::{Failure, Failures};
use crate::layout::{Layout, config_values, unless_deleted, without};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_metadata::limits::CONFIG_VALUE_BYTES_MAX;
use serde::Serialize;
use std::collections::BTreeMap;

const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Values of configs by resource and name. `None` removes a config.
type Values = BTreeMap<(ConfigResource, &'static str), Option<String>>;

/// Shows or changes the throttle.
#[derive(Debug, Args)]
pub struct Throttle {
    /// Bytes a second that each broker may copy for the running moves, e.g. 50M
    #[arg(value_name = "RATE", value_parser = parse_rate, group = "change")]
    rate: Option<i64>,

    /// Remove the throttle from all topics and brokers
    #[arg(long, group = "change")]
    off: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long, requires = "change")]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    executed: bool,
    configs: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    resource: String,
    name: &'static str,
    value: Option<String>,
}

impl Throttle {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut layout = Layout::read(admin).await?;
        layout.probe(admin).await;
        let mut values = match self.rate {
            Some(_) if layout.moving.is_empty() => {
                let remedy = "give --throttle to `headwater partition reassign` or `headwater cluster drain`";
                return Err(Failure::failed("no partition moves").with_remedy(remedy).into());
            }
            Some(rate) => throttled(&layout, &Targets::new(), rate),
            None => current(admin, &layout).await?,
        };
        if self.off {
            values.values_mut().for_each(|value| *value = None);
            // Apache Kafka does not tell the rates.
            values.extend(rates(&layout, None));
        }
        if self.execute {
            alter(admin, values.clone()).await?;
        }
        let is_plan = !self.execute && (self.off || self.rate.is_some());
        let rows = values.into_iter().map(|((resource, name), value)| Row {
            resource: resource.to_string(),
            name,
            value,
        });
        print(format, &Report { executed: self.execute, configs: rows.collect() }, |report, out| {
            if report.configs.is_empty() {
                return writeln!(out, "Nothing is throttled.");
            }
            let mut table = Table::new(["RESOURCE", "CONFIG", "VALUE"]);
            for row in &report.configs {
                table.row([
                    row.resource.clone(),
                    row.name.to_owned(),
                    row.value.clone().unwrap_or_default(),
                ]);
            }
            table.write(out)?;
            if is_plan { writeln!(out, "\n{NOT_EXECUTED}") } else { Ok(()) }
        })
    }
}

/// Throttles the running moves and those that are about to begin.
pub(super) async fn set(
    admin: &AdminClient,
    layout: &Layout,
    planned: &Targets,
    rate: i64,
) -> Result<(), Failures> {
    alter(admin, throttled(layout, planned, rate)).await
}

/// Removes the throttle of moves that have ended. Configs that other moves need stay.
pub(super) async fn release(
    admin: &AdminClient,
    layout: &Layout,
    ended: &Targets,
) -> Result<(), Failures> {
    let lists = |topic: &str| REPLICAS.map(|name| (ConfigResource::topic(topic), name));
    let mut values: Values =
        ended.keys().flat_map(|key| lists(&key.topic)).map(|list| (list, None)).collect();
    for list in layout.moving.keys().flat_map(|key| lists(&key.topic)) {
        values.remove(&list);
    }
    if layout.moving.is_empty() {
        values.extend(rates(layout, None));
    }
    alter(admin, values).await
}

/// The topics that list throttled replicas.
pub async fn throttled_topics(
    admin: &AdminClient,
    layout: &Layout,
) -> Result<Vec<String>, Failures> {
    let [of_leaders, _] = REPLICAS;
    Ok(config_values(admin, layout.topics(), of_leaders)
        .await?
        .into_keys()
        .map(|topic| topic.name)
        .collect())
}

fn throttled(layout: &Layout, planned: &Targets, rate: i64) -> Values {
    let running = layout.moving.keys().map(|key| (key.clone(), layout.target(key)));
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
        .chain(rates(layout, Some(rate)))
        .collect()
}

fn rates(layout: &Layout, rate: Option<i64>) -> Values {
    let keys = layout.active().flat_map(|id| RATES.map(|name| (ConfigResource::broker(id), name)));
    keys.map(|key| (key, rate.map(|rate| rate.to_string()))).collect()
}

async fn current(admin: &AdminClient, layout: &Layout) -> Result<Values, Failures> {
    let brokers: Vec<_> = layout.active().map(ConfigResource::broker).collect();
    let mut values = Values::new();
    for (names, resources) in [(RATES, brokers), (REPLICAS, layout.topics().collect())] {
        for name in names {
            let set = config_values(admin, resources.iter().cloned(), name).await?;
            values.extend(set.into_iter().map(|(resource, value)| ((resource, name), Some(value))));
        }
    }
    Ok(values)
}

async fn alter(admin: &AdminClient, values: Values) -> Result<(), Failures> {
    let mut call = AlterConfigs::default();
    for ((resource, name), value) in values {
        let operation = value.map_or(ConfigOperation::Delete, ConfigOperation::Set);
        call.resources
            .entry(resource)
            .or_default()
            .push(ConfigChange { name: name.to_owned(), operation });
    }
    let outcomes = admin.alter_configs(call).await.into_values().map(unless_deleted);
    Failures::check(outcomes.filter_map(Result::err).map(Failure::from).collect())
}

/// Reads bytes a second. `K`, `M` and `G` are powers of 1024.
pub(super) fn parse_rate(text: &str) -> Result<i64, String> {
    let units = [(['K', 'k'], 1 << 10), (['M', 'm'], 1 << 20), (['G', 'g'], 1 << 30)];
    let split =
        units.into_iter().find_map(|(letter, unit)| Some((text.strip_suffix(letter)?, unit)));
    let (number, unit) = split.unwrap_or((text, 1));
    let rate = number.parse::<i64>().ok().and_then(|number| number.checked_mul(unit));
    rate.filter(|&rate| rate > 0)
        .ok_or_else(|| "write bytes a second above 0, like 500K, 50M or 1G".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_positive_number_with_a_unit() {
        assert_eq!(["7", "2k", "50M"].map(parse_rate), [Ok(7), Ok(2048), Ok(50 << 20)]);
        for text in ["", "0", "-1", "M", "1.5M", "1T", "9223372036854775807K"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }
}
