//! Parses consumer properties, which have the same names as in the Java client.

mod librdkafka;

use super::config::ConsumerConfig;
use crate::core::{Assignor, GroupProtocol, GroupSettings, Isolation, OffsetReset, Settings};
use headwater_client::internal::core::{
    CLIENT_SETTINGS, reconnects_evenly, setting_without_effect,
};
use headwater_client::{ClientConfig, ConfigError};
use std::str::FromStr;

type Setter = fn(&mut ConsumerConfig, &str) -> Result<(), &'static str>;
type GroupSetter = fn(&mut GroupSettings, &str) -> Result<(), &'static str>;

/// The supported consumer configs, each with its setter. Configs common to all clients are in `CLIENT_SETTINGS`.
const CONSUMER_SETTINGS: &[(&str, Setter)] = &[
    ("client.rack", |config, value| {
        config.settings.rack = (!value.is_empty()).then(|| value.to_owned());
        Ok(())
    }),
    ("metadata.max.age.ms", |config, value| {
        number(value).map(|ms| config.settings.metadata_age_max_ms = ms)
    }),
    ("auto.offset.reset", |config, value| {
        config.settings.offset_reset = match value {
            "earliest" => OffsetReset::Earliest,
            "latest" => OffsetReset::Latest,
            "none" => OffsetReset::None,
            other => {
                let age =
                    other.strip_prefix("by_duration:").and_then(headwater_types::duration::parse);
                OffsetReset::ByDuration(age.ok_or("earliest, latest, none or by_duration:PT1H")?)
            }
        };
        Ok(())
    }),
    ("isolation.level", |config, value| {
        config.settings.isolation = match value {
            "read_uncommitted" => Isolation::ReadUncommitted,
            "read_committed" => Isolation::ReadCommitted,
            _ => return Err("read_uncommitted or read_committed"),
        };
        Ok(())
    }),
    ("auto.commit.interval.ms", |config, value| {
        number(value).map(|ms: u64| config.settings.auto_commit_ms = Some(ms.max(1)))
    }),
    ("fetch.min.bytes", |config, value| {
        number(value).map(|bytes| config.settings.fetch_min_bytes = bytes)
    }),
    ("fetch.max.bytes", |config, value| {
        number(value).map(|bytes| config.settings.fetch_max_bytes = bytes)
    }),
    ("fetch.max.wait.ms", |config, value| {
        number(value).map(|ms| config.settings.fetch_max_wait_ms = ms)
    }),
    ("max.partition.fetch.bytes", |config, value| {
        number(value).map(|bytes| config.settings.partition_fetch_bytes = bytes)
    }),
    ("max.poll.records", |config, value| {
        number(value).map(|count| config.settings.poll_records_max = count)
    }),
    ("max.poll.interval.ms", |config, value| {
        number(value).map(|ms| config.settings.poll_interval_max_ms = ms)
    }),
    // This consumer never creates topics, and its patterns never match internal topics. Reject a value that asks for
    // either, so that the user is not misled.
    ("allow.auto.create.topics", |_, value| {
        if boolean(value)? { Err("false (consumers create no topics)") } else { Ok(()) }
    }),
    ("exclude.internal.topics", |_, value| {
        if boolean(value)? { Ok(()) } else { Err("true (patterns match no internal topics)") }
    }),
];

/// The configs of group members. They are applied once the group is known.
const GROUP_SETTINGS: &[(&str, GroupSetter)] = &[
    ("group.instance.id", |group, value| {
        group.instance_id = Some(value.to_owned());
        Ok(())
    }),
    ("group.protocol", |group, value| {
        group.protocol = match value.to_ascii_lowercase().as_str() {
            "consumer" => GroupProtocol::Consumer,
            "classic" => GroupProtocol::Classic,
            _ => return Err("consumer or classic"),
        };
        Ok(())
    }),
    ("group.remote.assignor", |group, value| {
        group.remote_assignor = Some(value.to_owned());
        Ok(())
    }),
    ("partition.assignment.strategy", |group, value| {
        let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
        let assignors: Option<Vec<_>> = names.map(Assignor::from_name).collect();
        group.assignors = assignors.ok_or("range, roundrobin, sticky or cooperative-sticky")?;
        Ok(())
    }),
    ("session.timeout.ms", |group, value| number(value).map(|ms| group.session_timeout_ms = ms)),
    ("heartbeat.interval.ms", |group, value| {
        number(value).map(|ms| group.heartbeat_interval_ms = ms)
    }),
];

/// The group configs that apply to only one group protocol.
const PROTOCOL_SETTINGS: &[(&str, GroupProtocol)] = &[
    ("group.remote.assignor", GroupProtocol::Consumer),
    ("heartbeat.interval.ms", GroupProtocol::Classic),
    ("partition.assignment.strategy", GroupProtocol::Classic),
    ("session.timeout.ms", GroupProtocol::Classic),
];

/// Java client configs that this client accepts but ignores.
const IGNORED_SETTINGS: &[&str] = &[
    "auto.include.jmx.reporter",
    "check.crcs",
    "internal.throw.on.fetch.stable.offset.unsupported",
    "key.deserializer",
    "share.acknowledgement.mode",
    "share.acquire.mode",
    "value.deserializer",
];

pub(super) fn read<K: AsRef<str>, V: AsRef<str>>(
    properties: impl IntoIterator<Item = (K, V)>,
) -> Result<ConsumerConfig, ConfigError> {
    let mut config = ConsumerConfig {
        // Override the connection settings of `ClientConfig::new`, because a consumer keeps idle connections open
        // longer than an admin client.
        client: ClientConfig { connection: Default::default(), ..ClientConfig::new(Vec::new()) },
        settings: Settings::default(),
        pending_group: None,
    };
    let mut of_group = Vec::new();
    let mut protocol = None;
    let mut of_protocols = Vec::new();
    let mut auto_commit = true;
    let properties: Vec<(K, V)> = properties.into_iter().collect();
    for (name, value) in &properties {
        let (name, value) = (name.as_ref(), value.as_ref().trim());
        let wrong = |expected| ConfigError::value(name, value, expected);
        if name == "enable.auto.commit" {
            auto_commit = boolean(value).map_err(wrong)?;
        } else if name == "group.id" {
            config = config.group(value);
        } else if let Some((_, set)) = CLIENT_SETTINGS.iter().find(|(known, _)| *known == name) {
            set(&mut config.client, value).map_err(wrong)?;
        } else if let Some((_, set)) = CONSUMER_SETTINGS.iter().find(|(known, _)| *known == name) {
            set(&mut config, value).map_err(wrong)?;
        } else if let Some((_, set)) = GROUP_SETTINGS.iter().find(|(known, _)| *known == name) {
            // The group may not be known yet, so validate the value on placeholder settings.
            let mut group = GroupSettings::new("");
            set(&mut group, value).map_err(wrong)?;
            of_group.push((*set, value.to_owned()));
            if name == "group.protocol" {
                protocol = Some(group.protocol);
            }
            if let Some((_, knows)) = PROTOCOL_SETTINGS.iter().find(|(known, _)| *known == name) {
                let expected = match knows {
                    GroupProtocol::Consumer => "group.protocol=consumer",
                    GroupProtocol::Classic => "group.protocol=classic",
                };
                of_protocols.push((*knows, wrong(expected)));
            }
        } else if name == "interceptor.classes" {
            if !value.is_empty() {
                let missing = "Java's classes cannot be loaded; ConsumerConfig::interceptor takes one in Rust";
                return Err(ConfigError::not_supported(name, missing));
            }
        } else if !IGNORED_SETTINGS.contains(&name) {
            setting_without_effect(name, value).unwrap_or_else(|| {
                let known = CLIENT_SETTINGS.iter().map(|(known, _)| *known);
                let known = known.chain(CONSUMER_SETTINGS.iter().map(|(known, _)| *known));
                let known = known.chain(GROUP_SETTINGS.iter().map(|(known, _)| *known));
                let known = known.chain(["enable.auto.commit", "group.id", "security.protocol"]);
                Err(ConfigError::unknown(name, known))
            })?;
        }
    }
    if reconnects_evenly(&properties) {
        config.client.reconnect_backoff.max_ms = config.client.reconnect_backoff.initial_ms;
    }
    if !auto_commit {
        config.settings.auto_commit_ms = None;
    }
    // Without `group.protocol`, the first protocol-specific config selects the protocol. Java defaults to classic, so a
    // Java program may set a classic-only config without naming the protocol.
    let protocol = protocol.or_else(|| Some(of_protocols.first()?.0)).unwrap_or_default();
    if let Some((_, error)) = of_protocols.into_iter().find(|(knows, _)| *knows != protocol) {
        return Err(error);
    }
    let group = config.group_settings();
    group.protocol = protocol;
    for (set, value) in of_group {
        // The value was validated above.
        let _ = set(group, &value);
    }
    config.settings.backoff = config.client.backoff;
    Ok(config)
}

fn number<T: FromStr>(value: &str) -> Result<T, &'static str> {
    value.parse().map_err(|_| "a number")
}

fn boolean(value: &str) -> Result<bool, &'static str> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("true or false"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_java_programs_properties_are_understood() {
        let config = read([
            ("enable.auto.commit", "false"),
            ("auto.commit.interval.ms", "100"),
            ("group.protocol", "CLASSIC"),
            (
                "partition.assignment.strategy",
                "range, org.apache.kafka.clients.consumer.StickyAssignor",
            ),
            ("group.id", "g"),
            ("bootstrap.servers", "a:1,b:2"),
            ("value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer"),
            ("isolation.level", "read_committed"),
            ("retry.backoff.ms", "7"),
            ("reconnect.backoff.ms", "5000"),
        ])
        .unwrap();
        assert_eq!(config.client.reconnect_backoff.max_ms, 5_000, "it does not grow");
        assert_eq!(config.settings.auto_commit_ms, None);
        assert_eq!(config.settings.isolation, Isolation::ReadCommitted);
        assert_eq!(config.settings.backoff.initial_ms, 7);
        assert_eq!(config.client.bootstrap.len(), 2);
        let group = config.settings.group.unwrap();
        assert_eq!((group.id.as_str(), group.protocol), ("g", GroupProtocol::Classic));
        assert_eq!(group.assignors, [Assignor::Range, Assignor::Sticky]);
    }

    #[test]
    fn a_protocol_specific_config_selects_the_group_protocol() {
        let protocol = |name, value| {
            let config = read([("group.id", "g"), (name, value)]).unwrap();
            config.settings.group.unwrap().protocol
        };
        assert_eq!(protocol("partition.assignment.strategy", "range"), GroupProtocol::Classic);
        assert_eq!(protocol("session.timeout.ms", "9000"), GroupProtocol::Classic);
        assert_eq!(protocol("group.remote.assignor", "uniform"), GroupProtocol::Consumer);
        assert_eq!(protocol("max.poll.records", "9"), GroupProtocol::default());
        let error = read([("session.timeout.ms", "9000"), ("group.protocol", "consumer")]);
        assert_eq!(
            error.unwrap_err().to_string(),
            "session.timeout.ms=9000: group.protocol=classic is expected"
        );
    }

    #[test]
    fn fixed_settings_reject_the_other_value() {
        for (name, always, never) in [
            ("allow.auto.create.topics", "false", "true"),
            ("exclude.internal.topics", "true", "false"),
        ] {
            assert!(read([(name, always)]).is_ok());
            assert!(matches!(read([(name, never)]), Err(ConfigError::Value { .. })), "{name}");
        }
    }

    #[test]
    fn auto_offset_reset_accepts_by_duration() {
        let reset = |value| {
            Ok::<_, ConfigError>(read([("auto.offset.reset", value)])?.settings.offset_reset)
        };
        let hour = Duration::from_secs(3_600);
        assert_eq!(reset("by_duration:PT1H"), Ok(OffsetReset::ByDuration(hour)));
        assert!(reset("by_duration:-PT1H").is_err() && reset("by_duration:").is_err());
    }

    #[test]
    fn interceptor_classes_are_rejected_rather_than_ignored() {
        assert!(read([("interceptor.classes", "")]).is_ok());
        let error = read([("interceptor.classes", "a.B")]).unwrap_err().to_string();
        assert!(error.contains("ConsumerConfig::interceptor"), "{error}");
    }

    #[test]
    fn errors_do_not_reveal_secrets() {
        let error = read([("sasl.jaas.config", "password=x")]).unwrap_err().to_string();
        assert_eq!(
            error,
            "sasl.jaas.config is not supported: this config is for PLAINTEXT connections; the client's own from_properties takes TLS and SASL"
        );
    }

    #[test]
    fn every_name_of_javas_client_is_known() {
        for name in JAVA_4_4.split_whitespace() {
            let outcome = read([(name, "1")]);
            assert!(!matches!(outcome, Err(ConfigError::Unknown { .. })), "{name}");
        }
    }

    /// `ConsumerConfig.configNames()` of Apache Kafka 4.4.0, without `ssl.*` and `sasl.*`.
    const JAVA_4_4: &str = "
        bootstrap.resolve.timeout.ms metadata.cluster.check.enable
        allow.auto.create.topics auto.commit.interval.ms auto.offset.reset bootstrap.servers
        check.crcs client.dns.lookup client.id client.rack config.providers connections.max.idle.ms
        default.api.timeout.ms enable.auto.commit enable.metrics.push exclude.internal.topics
        fetch.max.bytes fetch.max.wait.ms fetch.min.bytes group.id group.instance.id group.protocol
        group.remote.assignor heartbeat.interval.ms interceptor.classes
        internal.throw.on.fetch.stable.offset.unsupported isolation.level key.deserializer
        max.partition.fetch.bytes max.poll.interval.ms max.poll.records metadata.max.age.ms
        metadata.recovery.rebootstrap.trigger.ms metadata.recovery.strategy metric.reporters
        metrics.num.samples metrics.recording.level metrics.sample.window.ms
        partition.assignment.strategy receive.buffer.bytes reconnect.backoff.max.ms
        reconnect.backoff.ms request.timeout.ms retry.backoff.max.ms retry.backoff.ms
        security.protocol security.providers send.buffer.bytes session.timeout.ms
        share.acknowledgement.mode share.acquire.mode socket.connection.setup.timeout.max.ms
        socket.connection.setup.timeout.ms value.deserializer";

    #[test]
    fn errors_explain_wrong_names_and_values() {
        let error = |name: &str, value: &str| read([(name, value)]).unwrap_err().to_string();
        assert_eq!(
            error("auto.offset.rest", "earliest"),
            "there is no setting auto.offset.rest; did you mean auto.offset.reset?"
        );
        assert_eq!(error("acks", "all"), "there is no setting acks");
        assert_eq!(
            error("auto.offset.reset", "first"),
            "auto.offset.reset=first: earliest, latest, none or by_duration:PT1H is expected"
        );
        assert_eq!(
            error("security.protocol", "SSL"),
            "security.protocol is not supported: this config is for PLAINTEXT connections; the client's own from_properties takes TLS and SASL"
        );
        assert_eq!(error("session.timeout.ms", "x"), "session.timeout.ms=x: a number is expected");
    }
}
