//! The configs of topics, of brokers, and of the cluster as the default of its brokers.

use super::resource::{Resource, collection};
use super::{ALL, brokers};
use crate::call::{Call, answer, no_content};
use crate::lenient;
use crate::lookup::only;
use crate::members::Members;
use crate::refusal::{Outcome, Refusal, code};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceKind,
    ConfigSource,
};
use headwater_http::Operation;
use serde::Deserialize;
use serde_json::{Value, json};

const BATCH: Members = Members { known: &["data", "validate_only"], prefixes: &["valid", "dry"] };

#[derive(Deserialize)]
struct Batch {
    data: Vec<Change>,
    validate_only: Option<bool>,
}

/// A misspelt `value` must not reset the config, so other fields are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    name: Option<String>,
    #[serde(default, deserialize_with = "lenient::text")]
    value: Option<String>,
    operation: Option<String>,
}

/// The owner of the path's configs.
async fn owner(call: &Call) -> Outcome<ConfigResource> {
    Ok(match (call.param("topic"), call.param("broker")) {
        (Some(_), _) => ConfigResource::topic(call.topic_name()?),
        (_, Some(_)) => ConfigResource::broker(brokers::find(call).await?.id),
        _ => ConfigResource::cluster_default(),
    })
}

fn kind(call: &Call) -> &'static str {
    match (call.param("topic"), call.param("broker")) {
        (Some(_), _) => "KafkaTopicConfig",
        (_, Some(_)) => "KafkaBrokerConfig",
        _ => "KafkaClusterConfig",
    }
}

pub(crate) async fn list(call: Call) -> Outcome {
    let is_all = call.param("topic").or(call.param("broker")) == Some(ALL);
    let owners = if !is_all {
        if let Some(topic) = call.param("topic") {
            call.caller.need_topic(Operation::DescribeConfigs, topic)?;
        }
        vec![owner(&call).await?]
    } else if call.param("topic").is_some() {
        let topics = call.topics().await?.into_iter().filter(|it| {
            call.caller
                .allows(Operation::DescribeConfigs, headwater_http::Resource::Topic(&it.name))
        });
        topics.filter(|it| !it.internal).map(|it| ConfigResource::topic(it.name)).collect()
    } else {
        call.cluster().await?.brokers.iter().map(|it| ConfigResource::broker(it.id)).collect()
    };
    let mut found = Vec::new();
    for (owner, entries) in call.configs(owners).await {
        match entries.map_err(Refusal::from) {
            Err(deleted) if is_all && deleted.error_code == code::UNKNOWN_TOPIC_OR_PARTITION => {}
            entries => found.push((owner, entries?)),
        }
    }
    let (call, cluster) = (&call, &Resource::cluster(&call));
    let described = found.iter().flat_map(|(owner, entries)| {
        entries.iter().map(move |entry| describe(cluster, kind(call), owner, entry))
    });
    Ok(collection(call, kind(call), described))
}

pub(crate) async fn one(call: Call) -> Outcome {
    let (owner, name) = (owner(&call).await?, call.name("name"));
    let entries = only(call.configs(vec![owner.clone()]).await)?;
    let entry = entries.iter().find(|entry| entry.name == name);
    let entry =
        entry.ok_or_else(|| Refusal::new(404, format_args!("There is no config {name}")))?;
    Ok(answer(&describe(&Resource::cluster(&call), kind(&call), &owner, entry)))
}

pub(crate) async fn set(call: Call) -> Outcome {
    let value = call.json::<Change>()?.value;
    let value = value.ok_or_else(|| Refusal::new(422, "The body lacks the value"))?;
    change_one(&call, ConfigOperation::Set(value)).await
}

pub(crate) async fn reset(call: Call) -> Outcome {
    change_one(&call, ConfigOperation::Delete).await
}

async fn change_one(call: &Call, operation: ConfigOperation) -> Outcome {
    change(call, vec![ConfigChange { name: call.name("name").to_owned(), operation }], false).await
}

pub(crate) async fn alter(call: Call) -> Outcome {
    let Batch { data, validate_only } = call.json()?;
    BATCH.check(&call.body)?;
    let mut changes = Vec::new();
    for Change { name, value, operation } in data {
        let name = name.ok_or_else(|| Refusal::new(422, "An entry lacks its name"))?;
        let operation = match (operation.as_deref(), value) {
            (Some("DELETE"), _) => ConfigOperation::Delete,
            (None | Some("SET"), Some(value)) => ConfigOperation::Set(value),
            _ => return Err(Refusal::new(422, "Give a value, or the operation DELETE").at(name)),
        };
        changes.push(ConfigChange { name, operation });
    }
    change(&call, changes, validate_only.unwrap_or_default()).await
}

async fn change(call: &Call, changes: Vec<ConfigChange>, validate_only: bool) -> Outcome {
    let resources = [(owner(call).await?, changes)].into();
    only(call.shared.admin.alter_configs(AlterConfigs { resources, validate_only }).await)?;
    Ok(no_content())
}

fn describe(cluster: &Resource, kind: &str, owner: &ConfigResource, entry: &ConfigEntry) -> Value {
    let synonyms = entry.synonyms.iter();
    let synonyms = synonyms
        .map(|it| json!({ "name": it.name, "value": it.value, "source": source(it.source) }));
    let mut fields = json!({
        "value": entry.value,
        "is_default": entry.source == ConfigSource::Default,
        "is_read_only": entry.read_only,
        "is_sensitive": entry.sensitive,
        "source": source(entry.source),
        "synonyms": synonyms.collect::<Value>(),
    });
    let below = |above: Resource| above.child("configs", "config", "name", entry.name.as_str());
    let own = match (owner.kind, owner.name.parse()) {
        (ConfigResourceKind::Topic, _) => below(cluster.topic(&owner.name)),
        (_, Ok(broker)) => below(cluster.broker(broker)),
        (_, Err(_)) => {
            fields.as_object_mut().map(|it| it.insert("config_type".to_owned(), "BROKER".into()));
            cluster.child("broker-configs", "broker-config", "name", entry.name.as_str())
        }
    };
    own.describe(kind, fields)
}

fn source(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        _ => "UNKNOWN",
    }
}
