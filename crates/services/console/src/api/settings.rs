//! The settings of a topic or a broker.

use super::changes::{outdated, until_shown};
use super::internal_topics;
use super::topics::only;
use crate::calls::Calls;
use crate::failure::Outcome;
use crate::session::Session;
use headwater_client::BrokerId;
use headwater_client::acl::Operation;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, ConfigSource,
    DescribeConfigs,
};
use headwater_http::Resource;
use headwater_operations::PROBE_TIMEOUT;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::time::timeout;
use ts_rs::TS;

/// These settings of a topic can make the brokers delete its records.
const DELETING: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// A topic's setting whose default a broker may have under other names, each with its factor. The first that is set wins.
/// Brokers list only the first name as a synonym.
const INHERITED: [(&str, &[(&str, i64)]); 4] = [
    (
        "retention.ms",
        &[
            ("log.retention.ms", 1),
            ("log.retention.minutes", MINUTE_MS),
            ("log.retention.hours", HOUR_MS),
        ],
    ),
    ("segment.ms", &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)]),
    ("segment.jitter.ms", &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)]),
    ("flush.ms", &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)]),
];
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

#[derive(Deserialize, TS)]
#[serde(rename_all = "lowercase")]
enum SettingsOwner {
    Topic(String),
    Broker(i32),
}

#[derive(Serialize, TS)]
struct SettingRow {
    name: String,
    value: Option<String>,
    source: String,
    /// Whether the value was set on this very topic or broker, so that it can be reset.
    is_own: bool,
    /// The value that holds without an own one.
    default: Option<String>,
    kind: String,
    is_read_only: bool,
    is_secret: bool,
    documentation: Option<String>,
}

#[derive(Deserialize, TS)]
struct SettingChange {
    owner: SettingsOwner,
    name: String,
    /// The value when the form was opened.
    was: Option<String>,
    /// `None` resets the setting.
    value: Option<String>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("settings.list", list);
    calls.change("settings.alter", alter);
}

impl SettingsOwner {
    fn in_acls(&self) -> Resource<'_> {
        match self {
            Self::Topic(name) => Resource::Topic(name),
            Self::Broker(_) => Resource::Cluster,
        }
    }

    /// The resource, and the source of its own values.
    fn resource(self) -> (ConfigResource, ConfigSource) {
        match self {
            Self::Topic(name) => (ConfigResource::topic(name), ConfigSource::DynamicTopic),
            Self::Broker(id) => (ConfigResource::broker(BrokerId(id)), ConfigSource::DynamicBroker),
        }
    }
}

async fn list(session: Arc<Session>, owner: SettingsOwner) -> Outcome<Vec<SettingRow>> {
    session.need(Operation::DescribeConfigs, owner.in_acls()).await?;
    let (resource, own) = owner.resource();
    let resources = [(resource, None)].into();
    let call = DescribeConfigs { resources, synonyms: true, documentation: true };
    let entries = only(session.admin.describe_configs(call).await)?;
    let mut rows: Vec<_> = entries.into_iter().map(|entry| row(entry, own)).collect();
    for row in &mut rows {
        let names = INHERITED.iter().find(|it| it.0 == row.name).map(|it| it.1);
        if let Some(names) = names.filter(|_| row.is_own && row.default.is_none()) {
            row.default = timeout(PROBE_TIMEOUT, inherited(&session, names)).await.ok().flatten();
        }
    }
    rows.sort_by(|one, other| (!one.is_own, &one.name).cmp(&(!other.is_own, &other.name)));
    Ok(rows)
}

/// The default in milliseconds, if the user may read a broker's settings.
async fn inherited(session: &Session, names: &[(&str, i64)]) -> Option<String> {
    session.may_on_cluster(Operation::DescribeConfigs).await.ok().filter(|may| *may)?;
    let broker = session.admin.describe_cluster(Default::default()).await.ok()?.brokers.first()?.id;
    let wanted: Vec<String> = names.iter().map(|it| it.0.to_owned()).collect();
    let resources = [(ConfigResource::broker(broker), Some(wanted))].into();
    let call = DescribeConfigs { resources, ..Default::default() };
    let entries = only(session.admin.describe_configs(call).await).ok()?;
    names.iter().find_map(|(name, factor)| {
        let value = entries.iter().find(|entry| entry.name == *name)?.value.as_ref()?;
        // A negative time means "no limit" in each unit.
        Some(value.parse::<i64>().ok()?.saturating_mul(*factor).max(-1).to_string())
    })
}

fn row(entry: ConfigEntry, own: ConfigSource) -> SettingRow {
    let is_own = entry.source == own;
    // A synonym may count in another unit than the setting, and then only its name makes it clear.
    let unit = |name: &str| name.rsplit('.').next().map(str::to_owned);
    let below = entry.synonyms.into_iter().find(|it| it.source != own).and_then(|it| {
        let value = it.value?;
        let is_other_unit = matches!(unit(&it.name).as_deref(), Some("hours" | "minutes"))
            && unit(&it.name) != unit(&entry.name);
        Some(if is_other_unit { format!("{}={value}", it.name) } else { value })
    });
    SettingRow {
        default: if is_own { below } else { entry.value.clone() },
        name: entry.name,
        value: entry.value,
        source: entry.source.to_string(),
        is_own,
        kind: entry.kind.to_string(),
        is_read_only: entry.read_only,
        is_secret: entry.sensitive,
        documentation: entry.documentation,
    }
}

async fn alter(session: Arc<Session>, input: SettingChange) -> Outcome<()> {
    let SettingChange { owner, name, was, value } = input;
    session.need(Operation::AlterConfigs, owner.in_acls()).await?;
    if let SettingsOwner::Topic(topic) = &owner
        && DELETING.contains(&name.trim())
    {
        internal_topics::refuse(&session, topic, "headwater config alter").await?;
    }
    let (resource, own) = owner.resource();
    // The value, and whether it is an own one. A secret has no value here.
    let look = || async {
        let resources = [(resource.clone(), Some(vec![name.clone()]))].into();
        let call = DescribeConfigs { resources, ..Default::default() };
        let entries = only(session.admin.describe_configs(call).await)?;
        let entry = entries.into_iter().find(|entry| entry.name == name);
        Outcome::Ok(entry.map_or((None, false), |entry| (entry.value, entry.source == own)))
    };
    let before = look().await?;
    let (old, is_own) = &before;
    let is_same = *is_own == value.is_some() && (old.is_none() || !is_own || *old == value);
    if *old != was && !is_same {
        return Err(outdated(&name));
    }
    let operation = value.map_or(ConfigOperation::Delete, ConfigOperation::Set);
    let changes = vec![ConfigChange { name: name.clone(), operation }];
    let resources = [(resource.clone(), changes)].into();
    only(session.admin.alter_configs(AlterConfigs { resources, validate_only: false }).await)?;
    if !is_same {
        // A broker may spell the new value in its own way.
        until_shown(|| async { look().await.map(|now| now != before) }).await;
    }
    Ok(())
}
