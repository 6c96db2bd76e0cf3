//! DescribeConfigs: the effective configs of topics, brokers, groups and metrics subscriptions, and their sources.

use super::configs::{BROKER_LOGGER, check_allowed};
use super::support::Refusal;
use crate::authorizer::Operation;
use crate::call::{Call, Step};
use crate::reply::Reply;
use crate::settings::{described_topic, layers};
use headwater_metadata::config::{
    ConfigSpec, ConfigTable, DescribedConfig, Layers, describe_broker, describe_client_metrics,
    describe_cluster_default, describe_group,
};
use headwater_metadata::decide::check_topic_name;
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs};
use headwater_protocol::header::encode_described_configs;
use headwater_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResult, DescribeConfigsSynonym,
};
use headwater_protocol::wire::{DecodeError, Reader, Str, Writer};
use headwater_protocol::{ApiKey, Message};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) const VERSIONS: (i16, i16) =
    (*DescribeConfigsRequest::VERSIONS.start(), *DescribeConfigsRequest::VERSIONS.end());

/// The maximum number of configs in one response, enough for 10,000 topics. The limit is needed because each topic
/// takes a few bytes in the request, but kilobytes in the response.
const RESPONSE_CONFIGS_MAX: usize = 400_000;
/// The maximum number of resources in one response. This also bounds the resources with an error, which do not count
/// toward `RESPONSE_CONFIGS_MAX`.
const RESPONSE_RESOURCES_MAX: usize = 100_000;

/// Encodes each result at once, because its struct takes several times the memory of its bytes.
pub(super) fn handle(call: &mut Call<'_>, reader: &mut Reader) -> Result<Step, DecodeError> {
    let mut request = DescribeConfigsRequest::decode(reader, call.api_version)?;
    let known = |resource: &DescribeConfigsResource| {
        resource.resource_type == BROKER_LOGGER
            || ConfigResourceKind::from_code(resource.resource_type).is_some()
    };
    // As in Kafka, one unknown resource type fails the whole request.
    let all_known = request.resources.iter().all(known);
    let options = DescribeOptions {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    request.resources.truncate(RESPONSE_RESOURCES_MAX);
    let mut capacity = RESPONSE_CONFIGS_MAX;
    let bytes_max = call.node.clients.response_items_max(1, usize::MAX);
    let result = |resource: &DescribeConfigsResource, written_bytes: usize| {
        let described = if !all_known {
            let text = "This most likely occurs because of a request being malformed by the \
                        client library or the message was sent to an incompatible broker. See the \
                        broker logs for more details.";
            Err((ErrorCode::InvalidRequest, Some(Str::from_static(text))))
        } else if written_bytes > bytes_max {
            let text = "The response exceeds the broker's memory budget; ask for less at a time.";
            Err((ErrorCode::PolicyViolation, Some(Str::from_static(text))))
        } else {
            describe(call, resource, options, &mut capacity)
        };
        let (error, message, configs) = match described {
            Ok(configs) => (ErrorCode::None, None, configs),
            Err((error, message)) => (error, message, Vec::new()),
        };
        DescribeConfigsResult {
            error_code: error.code(),
            // Kafka sends an empty string rather than null if there is no message.
            error_message: Some(message.unwrap_or_default()),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
            ..DescribeConfigsResult::default()
        }
    };
    let (mut writer, header) = (Writer::new(), (call.api_version, call.correlation_id));
    let delay_ms = call.throttle_time_ms().unwrap_or(0);
    let encoded =
        encode_described_configs(&mut writer, header, delay_ms, &request.resources, result);
    call.node.counts().count_errors(ApiKey::DescribeConfigs, writer.error_codes());
    let frame = encoded.and_then(|()| writer.finish_frame());
    Ok(frame.map_or(Step::Close, |frame| Step::Ready(Reply::in_memory(frame))))
}

/// The optional details that the request wants for each config.
#[derive(Clone, Copy)]
struct DescribeOptions {
    synonyms: bool,
    documentation: bool,
}

fn describe(
    call: &Call<'_>,
    resource: &DescribeConfigsResource,
    options: DescribeOptions,
    capacity: &mut usize,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let kind = ConfigResourceKind::from_code(resource.resource_type);
    check_allowed(call, Operation::DescribeConfigs, kind, &resource.resource_name)?;
    if *capacity == 0 {
        let text = format!(
            "The request asks for more than {RESPONSE_CONFIGS_MAX} configs; ask for less at a time."
        );
        return Err((ErrorCode::PolicyViolation, Some(Str::from(text))));
    }
    let keys = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty());
    let keys: Option<BTreeSet<&str>> = keys.map(|keys| keys.iter().map(|key| &**key).collect());
    let wanted =
        |config: &DescribedConfig| keys.as_ref().is_none_or(|keys| keys.contains(&*config.name));
    let all = match kind {
        Some(kind) => resource_configs(call, kind, &resource.resource_name)?,
        None => loggers_of(call, &resource.resource_name)?,
    };
    let configs: Vec<_> = all
        .into_iter()
        .filter(wanted)
        .take(*capacity)
        .map(|config| to_wire(config, options))
        .collect();
    *capacity = capacity.saturating_sub(configs.len());
    Ok(configs)
}

fn resource_configs(
    call: &Call<'_>,
    kind: ConfigResourceKind,
    name: &str,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let image = &call.view.image;
    let layers = layers(call.node.server(), image, call.node.me());
    let invalid = |text| Err((ErrorCode::InvalidRequest, Some(Str::from_static(text))));
    let set = || {
        let resource = ConfigResource { kind, name: Arc::from(name) };
        image.configs(&resource).map(Arc::clone).unwrap_or_default()
    };
    match kind {
        ConfigResourceKind::Topic => {
            check_topic_name(name).map_err(super::support::refusal_of)?;
            let topic =
                image.topic_named(name).ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
            let rules = &call.view.settings.topic_rules;
            Ok(described_topic(layers, rules, name, &topic.configs, topic.replication_factor()))
        }
        ConfigResourceKind::Broker => broker_configs(call, layers, name),
        ConfigResourceKind::ClientMetrics if name.is_empty() => {
            invalid("Client metrics subscription name must not be empty")
        }
        ConfigResourceKind::ClientMetrics => Ok(describe_client_metrics(&set())),
        ConfigResourceKind::Group if name.is_empty() => invalid("Group name must not be empty"),
        ConfigResourceKind::Group => {
            let set: Arc<Configs> = set();
            Ok(describe_group(layers, &set))
        }
    }
}

/// The configs of this broker, or the cluster-wide defaults if the name is empty.
fn broker_configs(
    call: &Call<'_>,
    layers: Layers<'_>,
    name: &str,
) -> Result<Vec<DescribedConfig>, Refusal> {
    if name.is_empty() {
        return Ok(describe_cluster_default(layers));
    }
    let me = call.node.me().0;
    let text = match name.parse::<i32>() {
        Ok(id) if id == me => return Ok(describe_broker(layers)),
        // Reject another broker's id, because only that broker knows its static configuration.
        Ok(_) => {
            format!("Unexpected broker id, expected {me} or empty string, but received {name}")
        }
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err((ErrorCode::InvalidRequest, Some(Str::from(text))))
}

/// Describes a BROKER_LOGGER resource. The list is always empty, because Headwater has no named loggers. Fails unless
/// `name` is this broker's id.
fn loggers_of(call: &Call<'_>, name: &str) -> Result<Vec<DescribedConfig>, Refusal> {
    let me = call.node.me().0;
    let text = match name.parse::<i32>() {
        Ok(id) if id == me => return Ok(Vec::new()),
        Ok(_) => format!("Unexpected broker id, expected {me} but received {name}"),
        Err(_) if name.is_empty() => String::from("Broker id must not be empty"),
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err((ErrorCode::InvalidRequest, Some(Str::from(text))))
}

fn to_wire(config: DescribedConfig, options: DescribeOptions) -> DescribeConfigsResourceResult {
    let synonyms = if options.synonyms { config.synonyms } else { Vec::new() };
    DescribeConfigsResourceResult {
        value: config.value.map(|value| interned_value(&config.name, value)),
        name: interned_name(config.name),
        read_only: config.read_only,
        config_source: config.source.code(),
        is_sensitive: config.sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|synonym| DescribeConfigsSynonym {
                value: synonym.value.map(|value| interned_value(&synonym.name, value)),
                name: interned_name(synonym.name),
                source: synonym.source.code(),
                ..DescribeConfigsSynonym::default()
            })
            .collect(),
        config_type: config.config_type.map_or(0, |kind| kind.code()),
        documentation: config.documentation.filter(|_| options.documentation).map(Str::from_static),
        ..DescribeConfigsResourceResult::default()
    }
}

fn spec_of(name: &str) -> Option<&'static ConfigSpec> {
    let table = ConfigTable::get();
    table.topic(name).or_else(|| table.broker(name)).or_else(|| table.group(name))
}

/// Uses the config table's static string if possible, so that a response for thousands of topics does not hold
/// thousands of copies of the name.
fn interned_name(name: String) -> Str {
    spec_of(&name).map_or_else(|| Str::from(name), |spec| Str::from_static(spec.name))
}

/// Uses the config table's static string if the value is the default. This saves memory, because most values are
/// defaults.
fn interned_value(name: &str, value: String) -> Str {
    match spec_of(name).and_then(ConfigSpec::default_text) {
        Some(default) if default == value => Str::from_static(default),
        _ => Str::from(value),
    }
}
