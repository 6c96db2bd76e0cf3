//! Tests config validation. Each case is a request that was sent to Apache Kafka 4.3.1, with Kafka's response.

use super::{overrides, server};
use crate::command::CommandError;
use crate::config::{Overrides, TableRules};
use crate::decide::ConfigRules;
use crate::image::{ConfigResource, ConfigResourceKind};
use headwater_types::ErrorCode;

fn resource(kind: ConfigResourceKind, name: &str) -> ConfigResource {
    ConfigResource { kind, name: name.into() }
}

fn ask(kind: ConfigResourceKind, name: &str, pairs: &[(&str, &str)]) -> Result<(), CommandError> {
    let existing = Overrides::new();
    TableRules::default().validate(&resource(kind, name), &overrides(pairs), &existing)
}

/// The error code and message, or `None` if the config is accepted.
type Answer = Option<(ErrorCode, String)>;

fn answer(kind: ConfigResourceKind, name: &str, pairs: &[(&str, &str)]) -> Answer {
    ask(kind, name, pairs).err().map(|error| (error.code, error.message.unwrap_or_default()))
}

#[test]
fn topic_values_are_judged_as_kafka_does() {
    const ALLOWED: &[(&str, &str)] = &[
        ("cleanup.policy", ""),
        ("cleanup.policy", "delete,delete"),
        ("cleanup.policy", "delete, compact"),
        ("compression.gzip.level", "-1"),
        ("internal.segment.bytes", "1000"),
        ("leader.replication.throttled.replicas", "*"),
        ("leader.replication.throttled.replicas", "0:1,1:2"),
        ("leader.replication.throttled.replicas", ""),
        ("local.retention.ms", "5"),
        ("preallocate", "TRUE"),
        ("remote.log.copy.disable", "true"),
        ("retention.bytes", "-5"),
        ("retention.ms", " 77 "),
        ("retention.ms", "+5"),
        ("retention.ms", "0"),
        ("retention.ms", "-1"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    for (name, value) in ALLOWED {
        let found = answer(ConfigResourceKind::Topic, "t", &[(name, value)]);
        assert_eq!(found, None, "{name}={value}");
    }
    const REFUSED: &[(&str, &str, &str)] = &[
        ("retention.ms", "abc", "Not a number of type LONG"),
        ("retention.ms", "1_0", "Not a number of type LONG"),
        ("retention.ms", "", "Not a number of type LONG"),
        ("retention.ms", "-2", "Value must be at least -1"),
        ("cleanup.policy", "foo", "String must be one of: compact, delete"),
        ("cleanup.policy", "DELETE", "String must be one of: compact, delete"),
        ("segment.bytes", "1", "Value must be at least 1048576"),
        ("segment.bytes", "1048575", "Value must be at least 1048576"),
        ("segment.bytes", "99999999999", "Not a number of type INT"),
        (
            "compression.type",
            "GZIP",
            "String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
        ),
        ("compression.gzip.level", "0", "Value must be between 1 and 9 or equal to -1"),
        ("compression.gzip.level", "10", "Value must be between 1 and 9 or equal to -1"),
        ("compression.lz4.level", "18", "Value must be no more than 17"),
        ("min.cleanable.dirty.ratio", "1.5", "Value must be no more than 1"),
        ("min.cleanable.dirty.ratio", "-1.0", "Value must be at least 0"),
        ("min.cleanable.dirty.ratio", "x", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", "inf", "Not a number of type DOUBLE"),
        ("preallocate", "yes", "Expected value to be either true or false"),
        ("message.timestamp.type", "foo", "String must be one of: CreateTime, LogAppendTime"),
        ("min.insync.replicas", "0", "Value must be at least 1"),
        ("local.retention.ms", "-3", "Value must be at least -2"),
        ("max.message.bytes", "-1", "Value must be at least 0"),
        ("segment.index.bytes", "3", "Value must be at least 4"),
        ("flush.messages", "0", "Value must be at least 1"),
        ("segment.jitter.ms", "-1", "Value must be at least 0"),
    ];
    for (name, value, why) in REFUSED {
        let text = format!("Invalid value {value} for configuration {name}: {why}");
        let found = answer(ConfigResourceKind::Topic, "t", &[(name, value)]);
        assert_eq!(found, Some((ErrorCode::InvalidConfig, text)), "{name}={value}");
    }
}

#[test]
fn a_dynamic_security_setting_that_needs_a_restart_is_rejected() {
    let rules = TableRules::default();
    let ask = |configs: &[(&str, &str)], existing: &[(&str, &str)]| {
        let broker = resource(ConfigResourceKind::Broker, "1");
        rules.validate(&broker, &overrides(configs), &overrides(existing))
    };
    let providers = ("config.providers", "file");
    let refused = ask(&[providers], &[]).unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
    let why = refused.message.unwrap();
    assert!(why.starts_with("A running broker cannot apply this config.providers"), "{why}");
    assert!(ask(&[("config.providers", "")], &[]).is_ok(), "asks for nothing");
    assert!(ask(&[("sasl.kerberos.min.time.before.relogin", "58000")], &[]).is_ok());
    assert!(ask(&[("sasl.login.refresh.buffer.seconds", "100")], &[]).is_ok());
    assert!(ask(&[("ssl.secure.random.implementation", "SHA1PRNG")], &[]).is_ok());
    let with_another = [providers, ("log.cleaner.threads", "2")];
    assert!(ask(&with_another, &[providers]).is_ok(), "it was stored before");
}

#[test]
fn segment_bytes_must_not_be_below_the_configured_minimum() {
    let rules = TableRules::of(server(&[("log.segment.bytes.min", "5000")]));
    let ask = |bytes: &str| {
        let topic = resource(ConfigResourceKind::Topic, "t");
        rules.validate(&topic, &overrides(&[("segment.bytes", bytes)]), &Overrides::new())
    };
    assert!(ask("5000").is_ok());
    let refused = ask("4999").unwrap_err();
    assert_eq!(
        refused.message.as_deref(),
        Some("Invalid value 4999 for configuration segment.bytes: Value must be at least 5000")
    );
}

#[test]
fn a_tables_history_and_retention_are_milliseconds_or_minus_one() {
    for name in ["headwater.iceberg.history.ms", "headwater.iceberg.retention.ms"] {
        let code = |value| answer(ConfigResourceKind::Topic, "t", &[(name, value)]).map(|it| it.0);
        assert_eq!(["-1", "0", "9223372036854775807"].map(code), [None; 3]);
        assert_eq!(["-2", "7d"].map(code), [Some(ErrorCode::InvalidConfig); 2]);
    }
}

#[test]
fn a_wrong_partition_spec_is_refused_unless_it_is_stored() {
    let (name, kind) = ("headwater.iceberg.partition.spec", ConfigResourceKind::Topic);
    for spec in ["", "region, day(_kafka.timestamp)", "(bucket(16, id))"] {
        assert_eq!(answer(kind, "t", &[(name, spec)]), None, "{spec}");
    }
    for spec in ["week(a)", "day(a", "bucket(a, 0)"] {
        let (code, text) = answer(kind, "t", &[(name, spec)]).unwrap();
        let start = format!("Invalid value {spec} for configuration {name}: {spec} is not COLUMN");
        assert!(code == ErrorCode::InvalidConfig && text.starts_with(&start), "{text}");
    }
    let (topic, stored) = (resource(kind, "t"), overrides(&[(name, "week(a)")]));
    let alter = |spec: &str| {
        let wanted = overrides(&[(name, spec), ("retention.ms", "5")]);
        TableRules::default().validate(&topic, &wanted, &stored)
    };
    assert!(alter("week(a)").is_ok() && alter("day(a)").is_ok() && alter("week(b)").is_err());
}

#[test]
fn topic_overrides_are_validated_against_inherited_values() {
    let rules = TableRules::of(server(&[("log.cleaner.max.compaction.lag.ms", "5000")]));
    let ask = |name: &str, value: &str| {
        let topic = resource(ConfigResourceKind::Topic, "t");
        rules.validate(&topic, &overrides(&[(name, value)]), &Overrides::new())
    };
    assert!(ask("min.compaction.lag.ms", "5000").is_ok());
    assert_eq!(
        ask("min.compaction.lag.ms", "6000").unwrap_err().message.as_deref(),
        Some(
            "conflict topic config setting min.compaction.lag.ms (6000) > max.compaction.lag.ms (5000)"
        )
    );
}

#[test]
fn topic_configs_are_validated_together() {
    const REFUSED: &[(&[(&str, &str)], &str)] = &[
        (&[("nope", "1")], "Unknown topic config name: nope"),
        (&[("retention.ms", "abc"), ("zzz", "1")], "Unknown topic config name: zzz"),
        (
            &[("message.downconversion.enable", "true")],
            "Unknown topic config name: message.downconversion.enable",
        ),
        (
            &[("cleanup.policy", "delete,,compact")],
            "Configuration 'cleanup.policy' values must not be empty.",
        ),
        (
            &[("min.compaction.lag.ms", "100"), ("max.compaction.lag.ms", "50")],
            "conflict topic config setting min.compaction.lag.ms (100) > max.compaction.lag.ms (50)",
        ),
        (
            &[("remote.storage.enable", "true")],
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with \
          remote log storage. Set remote.log.storage.system.enable=true and \
          remote.log.storage.url on every node, and restart them.",
        ),
        (
            &[("leader.replication.throttled.replicas", "x, 0:1")],
            "Invalid value [x, 0:1] for configuration leader.replication.throttled.replicas: \
          leader.replication.throttled.replicas must be the literal '*' or a list of replicas in \
          the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
        ),
    ];
    for (pairs, text) in REFUSED {
        let found = answer(ConfigResourceKind::Topic, "t", pairs);
        assert_eq!(found, Some((ErrorCode::InvalidConfig, (*text).to_owned())), "{pairs:?}");
    }
}

#[test]
fn broker_configs_are_validated_as_in_kafka() {
    const ALLOWED: &[(&str, &str, &str)] = &[
        ("1", "nope.x", "5"),
        ("", "nope.x", "5"),
        ("1", "listener.name.plaintext.ssl.keystore.location", "/a"),
        ("", "listener.name.plaintext.max.connections", "5"),
        ("1", "log.cleanup.policy", ""),
        ("1", "log.cleanup.policy", "delete,delete"),
        ("", "min.insync.replicas", "2"),
        ("", "leader.replication.throttled.rate", "5"),
        ("1", "max.connections.per.ip.overrides", "127.0.0.1:5"),
        ("1", "log.retention.ms", "-1"),
        // Kafka treats any negative retention time as -1 (unlimited).
        ("1", "log.retention.ms", "-2"),
        ("", "log.cleaner.dedupe.buffer.size", "1048577"),
    ];
    for (broker, name, value) in ALLOWED {
        let found = answer(ConfigResourceKind::Broker, broker, &[(name, value)]);
        assert_eq!(found, None, "{broker:?} {name}={value}");
    }
    const NOT_DYNAMIC: &str = "Cannot update these configs dynamically";
    const PER_LISTENER: &str = "These security configs can be dynamically updated only \
                                per-listener using the listener prefix";
    const PER_BROKER: &str =
        "Cannot update these configs at default cluster level, broker id must be specified";
    const CLEANER_MEMORY: &str = "requirement failed: log.cleaner.dedupe.buffer.size must be at \
                                  least 1MB per cleaner thread.";
    type Pairs<'a> = &'a [(&'a str, &'a str)];
    let refused: &[(&str, Pairs<'_>, String)] = &[
        ("1", &[("log.retention.hours", "5")], format!("{NOT_DYNAMIC}: [log.retention.hours]")),
        ("1", &[("node.id", "7"), ("log.dirs", "/a")], format!("{NOT_DYNAMIC}: [log.dirs, node.id]")),
        ("1", &[("num.partitions", "5")], format!("{NOT_DYNAMIC}: [num.partitions]")),
        ("1", &[("advertised.listeners", "A://a:1")], format!("{NOT_DYNAMIC}: [advertised.listeners]")),
        ("", &[("ssl.keystore.location", "/a")], format!("{PER_LISTENER}: [ssl.keystore.location]")),
        ("1", &[("ssl.keystore.location", "/a")], format!("{PER_LISTENER}: [ssl.keystore.location]")),
        ("", &[("listeners", "PLAINTEXT://:1")], format!("{PER_BROKER}: [listeners]")),
        (
            "",
            &[("listener.name.plaintext.ssl.keystore.location", "/a")],
            format!("{PER_BROKER}: [listener.name.plaintext.ssl.keystore.location]"),
        ),
        (
            "1",
            &[("log.retention.ms", "abc")],
            "Invalid value abc for configuration log.retention.ms: Not a number of type LONG".into(),
        ),
        (
            "1",
            &[("log.retention.ms", "0")],
            "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal \
             to 1"
                .into(),
        ),
        (
            "",
            &[("log.cleaner.dedupe.buffer.size", "1048576")],
            CLEANER_MEMORY.into(),
        ),
        (
            "",
            &[("log.cleaner.dedupe.buffer.size", "2097153"), ("log.cleaner.threads", "3")],
            CLEANER_MEMORY.into(),
        ),
        (
            "1",
            &[("max.connections.per.ip", "0")],
            "requirement failed: max.connections.per.ip can be set to zero only if \
             max.connections.per.ip.overrides property is set."
                .into(),
        ),
        (
            "1",
            &[("log.roll.ms", "0")],
            "requirement failed: log.roll.ms must be greater than or equal to 1".into(),
        ),
        (
            "",
            &[("min.insync.replicas", "0")],
            "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1".into(),
        ),
        (
            "1",
            &[("leader.replication.throttled.rate", "-1")],
            "Invalid value -1 for configuration leader.replication.throttled.rate: Value must be \
             at least 0"
                .into(),
        ),
        (
            "1",
            &[("unclean.leader.election.enable", "maybe")],
            "Invalid value maybe for configuration unclean.leader.election.enable: Expected value \
             to be either true or false"
                .into(),
        ),
    ];
    for (broker, pairs, text) in refused {
        let found = answer(ConfigResourceKind::Broker, broker, pairs);
        assert_eq!(found, Some((ErrorCode::InvalidRequest, text.clone())), "{broker:?} {pairs:?}");
    }
}

#[test]
fn dynamic_configs_are_validated_together_with_the_static_config() {
    let rules = TableRules::of(server(&[
        ("log.cleaner.dedupe.buffer.size", "2097152"),
        ("log.cleaner.max.compaction.lag.ms", "50"),
    ]));
    let ask = |kind, name, pairs: &[(&str, &str)]| {
        let answer = rules.validate(&resource(kind, name), &overrides(pairs), &Overrides::new());
        answer.err().and_then(|refused| refused.message)
    };
    let threads = |count| ask(ConfigResourceKind::Broker, "1", &[("log.cleaner.threads", count)]);
    assert_eq!(threads("1"), None);
    assert_eq!(
        threads("2").as_deref(),
        Some(
            "requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner \
             thread."
        )
    );
    let lag = |ms| ask(ConfigResourceKind::Topic, "t", &[("min.compaction.lag.ms", ms)]);
    assert_eq!(lag("50"), None);
    assert_eq!(
        lag("51").as_deref(),
        Some(
            "conflict topic config setting min.compaction.lag.ms (51) > max.compaction.lag.ms (50)"
        )
    );
}

#[test]
fn min_insync_replicas_is_one_number_for_the_cluster() {
    let table = TableRules::default();
    let two = overrides(&[("min.insync.replicas", "2")]);
    let none = Overrides::new();
    let one_broker = resource(ConfigResourceKind::Broker, "1");
    let cluster = resource(ConfigResourceKind::Broker, "");
    let refused = table.validate(&one_broker, &two, &none).unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidConfig);
    assert_eq!(
        refused.message.unwrap_or_default(),
        "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
    );
    let refused = table.validate(&cluster, &none, &two).unwrap_err();
    assert_eq!(
        refused.message.unwrap_or_default(),
        "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
    );
    assert!(table.validate(&cluster, &two, &none).is_ok());
    assert!(table.validate(&cluster, &two, &two).is_ok());
}

#[test]
fn group_configs_are_validated_as_in_kafka() {
    let at_least = "must be greater than or equal to";
    let at_most = "must be less than or equal to";
    let refused: &[(&str, &str, String)] = &[
        ("nope", "1", "Unknown group config name: nope".into()),
        ("consumer.session.timeout.ms", "abc",
         "Invalid value abc for configuration consumer.session.timeout.ms: Not a number of type INT"
             .into()),
        ("consumer.session.timeout.ms", "1",
         format!("consumer.session.timeout.ms {at_least} group.consumer.min.session.timeout.ms")),
        ("consumer.session.timeout.ms", "60001",
         format!("consumer.session.timeout.ms {at_most} group.consumer.max.session.timeout.ms")),
        ("consumer.heartbeat.interval.ms", "1",
         format!("consumer.heartbeat.interval.ms {at_least} group.consumer.min.heartbeat.interval.ms")),
        ("consumer.assignment.interval.ms", "20000",
         format!("consumer.assignment.interval.ms {at_most} group.consumer.max.assignment.interval.ms")),
        ("share.record.lock.duration.ms", "1000",
         format!("share.record.lock.duration.ms {at_least} group.share.min.record.lock.duration.ms")),
        ("share.delivery.count.limit", "1",
         "Invalid value 1 for configuration share.delivery.count.limit: Value must be at least 2"
             .into()),
        ("share.delivery.count.limit", "11",
         format!("share.delivery.count.limit {at_most} group.share.max.delivery.count.limit")),
        ("share.partition.max.record.locks", "4001",
         format!("share.partition.max.record.locks {at_most} group.share.max.partition.max.record.locks")),
        ("streams.num.standby.replicas", "3",
         format!("streams.num.standby.replicas {at_most} group.streams.max.standby.replicas")),
        ("streams.num.warmup.replicas", "21",
         format!("streams.num.warmup.replicas {at_most} group.streams.max.warmup.replicas")),
        ("streams.task.offset.interval.ms", "1",
         format!("streams.task.offset.interval.ms {at_least} group.streams.min.task.offset.interval.ms")),
        ("streams.assignor.name", "mine",
         "streams.assignor.name 'mine' is not a registered task assignor. Registered assignors are: [sticky].".into()),
        ("streams.rack.aware.assignment.tags", "a, a",
         "streams.rack.aware.assignment.tags must not contain duplicate tag keys.".into()),
        ("share.isolation.level", "foo",
         "Invalid value foo for configuration share.isolation.level: String must be one of: \
          read_committed, read_uncommitted".into()),
        ("share.auto.offset.reset", "by_duration:-PT1H",
         "Invalid value by_duration:-PT1H for configuration share.auto.offset.reset: Invalid value \
          `by_duration:-PT1H` for configuration share.auto.offset.reset. The value must be either \
          'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.".into()),
    ];
    for (name, value, text) in refused {
        let found = answer(ConfigResourceKind::Group, "g", &[(name, value)]);
        assert_eq!(found, Some((ErrorCode::InvalidConfig, text.clone())), "{name}={value}");
    }
    for (name, value) in [
        ("consumer.session.timeout.ms", "60000"),
        ("share.auto.offset.reset", "by_duration:PT1H"),
        ("share.auto.offset.reset", "by_duration:P1DT2H3M4.5S"),
        ("share.auto.offset.reset", "earliest"),
    ] {
        let found = answer(ConfigResourceKind::Group, "g", &[(name, value)]);
        assert_eq!(found, None, "{name}={value}");
    }
    for bad in ["P", "PT", "1H", "PT1", "PT1M1H", "P1H", "PT1.5H", "PTS"] {
        let value = format!("by_duration:{bad}");
        let found = answer(ConfigResourceKind::Group, "g", &[("share.auto.offset.reset", &value)]);
        assert!(found.is_some(), "{value}");
    }
}

#[test]
fn a_dead_letter_topic_needs_a_usable_name() {
    let name = "errors.deadletterqueue.topic.name";
    for bad in ["dlq.a b", "dlq.a,dlq.b", "..", "__consumer_offsets"] {
        let text = format!(
            "Invalid value {bad} for configuration {name}: The value must be a valid topic name \
             that does not begin with __"
        );
        let found = answer(ConfigResourceKind::Group, "g", &[(name, bad)]);
        assert_eq!(found, Some((ErrorCode::InvalidConfig, text)));
    }
    for good in ["", "dlq.jobs", " dlq.jobs ", "failed-jobs"] {
        assert_eq!(answer(ConfigResourceKind::Group, "g", &[(name, good)]), None, "{good}");
    }
}

#[test]
fn a_groups_configs_keep_to_the_bounds_of_its_brokers() {
    let rules = TableRules::of(server(&[
        ("group.consumer.min.session.timeout.ms", "6000"),
        ("group.consumer.session.timeout.ms", "12000"),
        ("group.consumer.max.heartbeat.interval.ms", "7000"),
    ]));
    let ask = |name: &str, value: &str| {
        let group = resource(ConfigResourceKind::Group, "g");
        let outcome = rules.validate(&group, &overrides(&[(name, value)]), &Overrides::new());
        outcome.map_err(|error| error.message.unwrap())
    };
    assert_eq!(ask("consumer.session.timeout.ms", "6000"), Ok(()));
    let text = "consumer.session.timeout.ms must be greater than or equal to \
                group.consumer.min.session.timeout.ms";
    assert_eq!(ask("consumer.session.timeout.ms", "5999"), Err(text.to_owned()));
    let text = "consumer.heartbeat.interval.ms must be less than or equal to \
                group.consumer.max.heartbeat.interval.ms";
    assert_eq!(ask("consumer.heartbeat.interval.ms", "7001"), Err(text.to_owned()));
    // A config that the group does not override is checked with the broker's value.
    let text = "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms";
    let rules = TableRules::of(server(&[
        ("group.consumer.session.timeout.ms", "12000"),
        ("group.consumer.min.session.timeout.ms", "6000"),
    ]));
    let group = resource(ConfigResourceKind::Group, "g");
    let slow = overrides(&[("consumer.heartbeat.interval.ms", "13000")]);
    let refused = rules.validate(&group, &slow, &Overrides::new()).unwrap_err();
    assert_eq!(refused.message.as_deref(), Some(text));
}

#[test]
fn client_metrics_configs_are_validated_as_in_kafka() {
    use ErrorCode::{InvalidConfig, InvalidRequest};
    let refused: &[(&str, &str, ErrorCode, &str)] = &[
        (
            "interval.ms",
            "50",
            InvalidRequest,
            "Invalid value 50 for interval.ms, interval must be between 100 and 3600000 (1 hour)",
        ),
        (
            "interval.ms",
            "abc",
            InvalidConfig,
            "Invalid value abc for configuration interval.ms: Not a number of type INT",
        ),
        ("nope", "1", InvalidRequest, "Unknown client metrics configuration: nope"),
        ("metrics", "a,,b", InvalidConfig, "Configuration 'metrics' values must not be empty."),
        ("match", "foo=x", InvalidConfig, "Illegal client matching pattern: foo=x"),
        ("match", "client_id", InvalidConfig, "Illegal client matching pattern: client_id"),
    ];
    for (name, value, code, text) in refused {
        let found = answer(ConfigResourceKind::ClientMetrics, "c", &[(name, value)]);
        assert_eq!(found, Some((*code, (*text).to_owned())), "{name}={value}");
    }
    for (name, value) in
        [("interval.ms", "100"), ("metrics", ""), ("metrics", "a,b"), ("match", "client_id=x")]
    {
        let found = answer(ConfigResourceKind::ClientMetrics, "c", &[(name, value)]);
        assert_eq!(found, None, "{name}={value}");
    }
}

#[test]
fn list_configs_are_recognised_per_resource_type() {
    let table = TableRules::default();
    let topic = resource(ConfigResourceKind::Topic, "t");
    assert!(table.is_list(&topic, "cleanup.policy"));
    assert!(!table.is_list(&topic, "retention.ms"));
    assert!(!table.is_list(&topic, "nope"));
    assert_eq!(table.default_value(&topic, "cleanup.policy").as_deref(), Some("delete"));
    assert!(table.is_list(&resource(ConfigResourceKind::Broker, ""), "log.cleanup.policy"));
    assert!(!table.is_list(&resource(ConfigResourceKind::ClientMetrics, "c"), "metrics"));
}

#[test]
fn a_value_that_was_stored_under_an_unknown_name_blocks_no_other_change() {
    let (rules, all) = (TableRules::default(), resource(ConfigResourceKind::Broker, ""));
    for stored in
        [("max.decompressed.message.bytes", "1 MB"), ("group.streams.assignors", "sticky")]
    {
        let wanted = overrides(&[stored, ("log.retention.ms", "5")]);
        assert_eq!(rules.validate(&all, &wanted, &overrides(&[stored])), Ok(()));
        assert!(rules.validate(&all, &wanted, &Overrides::new()).is_err());
    }
}

#[test]
fn a_broker_does_not_start_with_java_plugins_for_groups() {
    for name in [
        "group.streams.assignors",
        "group.streams.topology.description.plugin.class",
        "group.share.dlq.manager.class.name",
    ] {
        let error =
            super::ServerConfig::builder().set(name, "com.example.Mine").build().unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}
