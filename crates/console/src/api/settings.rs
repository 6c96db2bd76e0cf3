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
use headwater_http::internal::Resource;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

/// These settings of a topic can make the brokers delete its records.
const DELETING: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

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
    rows.sort_by(|one, other| (!one.is_own, &one.name).cmp(&(!other.is_own, &other.name)));
    Ok(rows)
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
