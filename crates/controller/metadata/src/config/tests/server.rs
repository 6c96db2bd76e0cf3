//! Tests a broker's static config: precedence, warnings, strict mode, and Kafka's own config files.

use crate::config::{Role, ServerConfig, ServerConfigBuilder, ServerConfigError, Warning};
use headwater_types::BrokerId;

fn warnings(config: &ServerConfig) -> Vec<String> {
    config.warnings.iter().map(ToString::to_string).collect()
}

fn refused(builder: ServerConfigBuilder) -> String {
    builder.build().expect_err("must be refused").to_string()
}

fn file(text: &str) -> ServerConfigBuilder {
    ServerConfig::builder().file("server.properties", text).unwrap()
}

#[test]
fn an_empty_config_gives_a_working_broker() {
    let config = ServerConfig::builder().strict(true).build().unwrap();
    assert_eq!(config, ServerConfig::default());
    assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
    assert_eq!(config.log_dirs[0].to_str(), Some("./headwater-data"));
    assert_eq!(config.metadata_log_dir, config.log_dirs[0]);
    assert_eq!(config.node_id, BrokerId(1));
    assert_eq!(config.metrics_listener.unwrap().port, 9404);
    let embedded = ServerConfig::embedded().build().unwrap();
    assert_eq!(embedded.listeners[0].port, 0);
    assert_eq!(embedded.metrics_listener, None);
}

#[test]
fn the_command_line_wins_over_environment_over_file_over_program() {
    let names = ["num.partitions", "log.dirs", "broker.rack", "worker.threads"];
    let program = names.iter().fold(ServerConfig::builder(), |b, name| b.preset(name, "1"));
    let config = program
        .assignment("num.partitions=4")
        .unwrap()
        .environment([
            ("HEADWATER_NUM_PARTITIONS".to_owned(), "3".to_owned()),
            ("HEADWATER_LOG_DIRS".to_owned(), "3".to_owned()),
        ])
        .file("x.properties", "num.partitions=2\nlog.dirs=2\nbroker.rack=2")
        .unwrap()
        .build()
        .unwrap();
    let given: Vec<&str> = names.iter().map(|name| config.given()[*name].as_ref()).collect();
    assert_eq!(given, ["4", "3", "2", "1"]);
    assert_eq!(config.log_dirs[0].to_str(), Some("3"));
    assert_eq!(config.rack.as_deref(), Some("2"));
    assert_eq!(config.worker_threads, Some(1));
}

#[test]
fn the_last_of_several_wins_within_a_source() {
    let config = file("num.partitions=1\nnum.partitions=2")
        .assignment("broker.rack=a")
        .unwrap()
        .assignment("broker.rack=b")
        .unwrap()
        .build()
        .unwrap();
    assert_eq!(config.given()["num.partitions"].as_ref(), "2");
    assert_eq!(config.rack.as_deref(), Some("b"));
}

#[test]
fn toml_files_are_recognised_by_their_extension() {
    let text = "log.dirs = ['/a', '/b']\n[num]\npartitions = 4\n";
    for name in ["headwater.toml", "HEADWATER.TOML"] {
        let config = ServerConfig::builder().file(name, text).unwrap().build().unwrap();
        assert_eq!(config.log_dirs.len(), 2);
        assert_eq!(config.given()["num.partitions"].as_ref(), "4");
    }
}

#[test]
fn unknown_names_get_a_suggestion_and_are_errors_in_strict_mode() {
    let text = "num.partition=4\nentirely.unheard.of=1\n";
    let config = file(text).build().unwrap();
    let expected = [
        "server.properties:2: unknown configuration key entirely.unheard.of",
        "server.properties:1: unknown configuration key num.partition; did you mean \
         num.partitions?",
    ];
    assert_eq!(warnings(&config), expected);
    assert_eq!(refused(file(text).strict(true)), expected.join("\n"));
    let from_environment = ServerConfig::builder()
        .environment([("HEADWATER_LOG_DRIS".to_owned(), "x".to_owned())])
        .build()
        .unwrap();
    assert_eq!(
        warnings(&from_environment),
        ["environment variable HEADWATER_LOG_DRIS: unknown configuration key log.dris; did you \
          mean log.dirs?"]
    );
}

#[test]
fn settings_without_effect_only_warn_even_in_strict_mode() {
    let text = "num.io.threads=8\nzookeeper.connect=z\nrsm.config.a=b\n\
                listener.name.plaintext.of.a.plugin=x\ntelemetry.max.bytes=5\n";
    let config = file(text).strict(true).build().unwrap();
    let said = warnings(&config);
    assert_eq!(said.len(), 5, "{said:?}");
    assert!(
        said.contains(&"server.properties:1: num.io.threads has no effect in Headwater".into())
    );
    assert!(said.iter().any(|w| w.contains("zookeeper.connect is no longer part of Kafka")));
    let later = config.warnings.iter().filter(|w| matches!(w, Warning::NotYet { .. })).count();
    assert_eq!(later, 3, "{said:?}");
}

#[test]
fn bad_values_say_where_and_why() {
    for (text, expected) in [
        (
            "\nnum.partitions=abc",
            "server.properties:2: Invalid value abc for configuration num.partitions: Not a number of type INT",
        ),
        ("num.partitions=0", "Value must be at least 1"),
        (
            "log.retention.hours=0",
            "log.retention.hours must be unlimited (-1) or, greater than or equal to 1",
        ),
        ("log.roll.ms=0", "log.roll.ms must be greater than or equal to 1"),
        ("max.connections.per.ip=0", "can be set to zero only if"),
        ("max.connections.per.ip.overrides=foo", "expected host:count"),
        ("max.connections.per.ip.overrides=a:1,b:x", "expected host:count"),
        ("log.dirs=", "Configuration 'log.dirs' must not be empty."),
        ("log.dirs=/a, ,/b", "Configuration 'log.dirs' values must not be empty."),
        ("metrics.listener=9404", "expected host:port"),
        ("metrics.listener=h:99999", "expected host:port"),
        ("process.roles=foo", "String must be one of: broker, controller"),
        ("process.roles=", "Configuration 'process.roles' must not be empty."),
        ("process.roles=broker", "needs controller.quorum.bootstrap.servers"),
        ("node.id=-1", "Value must be at least 0"),
        ("broker.id=-2", "Value must be at least 0"),
        ("node.id=1\nbroker.id=-1", "You must set `node.id` to the same value as `broker.id`."),
        ("node.id=1\nbroker.id=2", "You must set `node.id` to the same value as `broker.id`."),
        ("controller.quorum.voters=2@h:1", "the node id 1 must be included in the set of voters"),
        ("controller.quorum.voters=x", "expected id@host:port"),
        ("controller.quorum.voters=1@localhost", "expected id@host:port"),
        ("controller.quorum.bootstrap.servers=localhost", "expected host:port"),
        ("cluster.id=my cluster", "expected only letters, digits, '.', '_' and '-'"),
        ("cluster.id=a=b", "expected only letters"),
        ("durability=maybe", "String must be one of: fsync, replicated"),
        ("worker.threads=1025", "Value must be no more than 1024"),
    ] {
        let error = refused(file(text));
        assert!(error.contains(expected), "{text:?} gave {error:?}");
        assert!(!error.contains('\n'), "{error:?} is one line");
    }
}

#[test]
fn unsupported_policy_and_quota_classes_are_rejected() {
    for name in [
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
        "client.quota.callback.class",
    ] {
        let error = refused(file(&format!("\n{name}=a")));
        let expected = format!("server.properties:2: {name} is not yet supported, and without it ");
        assert!(error.starts_with(&expected), "{error}");
        assert_eq!(error.contains("topic.rules"), name.contains("policy"), "{error}");
        assert!(
            file(&format!("{name}=")).build().is_ok(),
            "{name} without a value asks for nothing"
        );
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = "node.id=x\ncontroller.quorum.voters=1@h:1\nlisteners=TLS://h:1\nnum.partitions=0\n\
                metrics.listener=9404\nqueued.max.request.bytes=5\nnope=1\n";
    let errors = file(text).strict(true).build_or_errors().unwrap_err();
    let all: Vec<String> = errors.all().map(ToString::to_string).collect();
    let expected = [
        "configuration node.id: Not a number",
        "configuration num.partitions: Value must be at least 1",
        "unknown configuration key nope",
        "No security protocol defined for listener TLS",
        "expected host:port, e.g. 127.0.0.1:9404",
        "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
    ];
    assert_eq!(
        all.len(),
        expected.len(),
        "each once, and none that follows from another: {all:#?}"
    );
    for (error, expected) in all.iter().zip(expected) {
        assert!(error.contains(expected), "{error:?} is not {expected:?}");
    }
    assert_eq!(refused(file(text).strict(true)), all[0], "build gives the first");
    let empty = file("listeners=\nlog.dirs=").build_or_errors().unwrap_err();
    assert_eq!(empty.all().count(), 2, "{empty:?}");
}

/// The expected results and error messages come from Apache Kafka 4.3.1.
#[test]
fn constraints_across_settings_match_kafkas() {
    for (text, expected) in [
        ("log.roll.jitter.ms=-1", "log.roll.jitter.ms must be greater than or equal to 0"),
        (
            "log.cleaner.dedupe.buffer.size=1048576",
            "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
        ),
        ("log.cleaner.threads=128", "must be at least 1MB per cleaner thread."),
        ("log.cleaner.threads=0", "log.cleaner.threads must be at least 1"),
        ("queued.max.request.bytes=1000", "must be larger or equal to socket.request.max.bytes"),
        (
            "connections.max.idle.ms=100",
            "connection.failed.authentication.delay.ms=100 should always be less than \
             connections.max.idle.ms=100",
        ),
        ("cordoned.log.dirs=*,/a", "When cordoned.log.dirs is set to *"),
        ("log.dirs=/a\ncordoned.log.dirs=/b,/c", "Missing entries : /b, /c"),
        ("offsets.topic.compression.codec=9", "Unknown compression type id: 9"),
        ("max.connections.per.ip.overrides=a b:1", "expected host:count"),
        (
            "max.connections.per.ip=0\nmax.connections.per.ip.overrides=",
            "can be set to zero only if",
        ),
        (
            "group.consumer.heartbeat.interval.ms=50000",
            "group.consumer.heartbeat.interval.ms must be less than or equal to \
             group.consumer.max.heartbeat.interval.ms",
        ),
        (
            "group.consumer.min.session.timeout.ms=61000",
            "group.consumer.max.session.timeout.ms must be greater than or equal to \
             group.consumer.min.session.timeout.ms",
        ),
    ] {
        let error = refused(file(text));
        assert!(error.contains(expected), "{text:?} gave {error:?}");
        assert!(error.contains("server.properties:"), "{error:?} says where");
        assert!(!error.contains('\n'), "{error:?} is one line");
    }
    for text in [
        "log.cleaner.dedupe.buffer.size=1048577",
        "log.cleaner.threads=127",
        "replica.fetch.wait.max.ms=30000",
        "queued.max.request.bytes=0",
        "queued.max.request.bytes=104857600",
        "connections.max.idle.ms=-1",
        "cordoned.log.dirs=*",
        "log.dirs=/a,/b\ncordoned.log.dirs=/b",
        "early.start.listeners=PLAINTEXT",
        "group.consumer.min.session.timeout.ms=1000\ngroup.consumer.session.timeout.ms=5001",
        "group.share.max.share.sessions=1\ngroup.share.max.size=1",
        "broker.heartbeat.interval.ms=5000",
        "max.connections.per.ip.overrides=::1:5",
    ] {
        file(text).build().unwrap_or_else(|error| panic!("{text:?} gave {error}"));
    }
}

/// Apache Kafka rejects these configs. Here they cause only warnings, because a single node does not use the settings
/// involved.
#[test]
fn violated_constraints_on_settings_without_effect_are_warnings() {
    for (text, expected) in [
        ("replica.fetch.wait.max.ms=30001", "should always be at least replica.fetch.wait.max.ms"),
        ("replica.lag.time.max.ms=400", "should always be less than or equal to"),
        ("early.start.listeners=FOO", "early.start.listeners contains listener FOO"),
        (
            "group.share.min.session.timeout.ms=1000\ngroup.share.session.timeout.ms=5000",
            "group.share.heartbeat.interval.ms must be less than group.share.session.timeout.ms",
        ),
        (
            "group.streams.num.standby.replicas=5",
            "group.streams.num.standby.replicas must be less than or equal to \
             group.streams.max.standby.replicas",
        ),
        (
            "group.share.max.share.sessions=1",
            "group.share.max.share.sessions must be greater than or equal to group.share.max.size",
        ),
    ] {
        let config = file(text).build().unwrap_or_else(|error| panic!("{text:?} gave {error}"));
        let told: Vec<String> = config.doubts.iter().map(ToString::to_string).collect();
        assert!(told.iter().any(|lint| lint.contains(expected)), "{text:?} gave {told:?}");
        assert!(told.iter().all(|lint| lint.starts_with("server.properties:")), "{told:?}");
    }
}

#[test]
fn removed_kafka_settings_cause_a_warning() {
    for (name, instead) in [
        ("port", "listeners=PLAINTEXT://HOST:PORT"),
        ("host.name", "listeners=PLAINTEXT://HOST:PORT"),
        ("advertised.port", "advertised.listeners=PLAINTEXT://HOST:PORT"),
        ("advertised.host.name", "advertised.listeners=PLAINTEXT://HOST:PORT"),
        ("leader.imbalance.per.broker.percentage", "delete"),
        ("controlled.shutdown.max.retries", "delete"),
        ("controlled.shutdown.retry.backoff.ms", "delete"),
        ("quota.producer.default", "headwater quota set"),
        ("quota.consumer.default", "headwater quota set"),
        ("group.coordinator.new.enable", "delete"),
        ("group.share.enable", "delete"),
        ("delegation.token.master.key", "delegation.token.secret.key"),
    ] {
        let config = file(&format!("{name}=1")).strict(true).build().unwrap();
        let [note] = &warnings(&config)[..] else { panic!("{name}: {:?}", config.warnings) };
        assert!(note.contains("is no longer part of Kafka") && note.contains(instead), "{note}");
    }
}

#[test]
fn suspicious_settings_cause_a_warning() {
    for (text, expected) in [
        ("log.dirs=D:/kafka/data", "looks like a path of Windows"),
        ("log.dirs=/a,C:\\kafka\\temp\\new", "looks like a path of Windows"),
        ("metadata.log.dir=C:\\\\meta", "looks like a path of Windows"),
        ("default.replication.factor=3", "one node cannot hold 3 replicas"),
        ("controller.listener.names=CONTROLLER", "CONTROLLER, which is not in listeners"),
    ] {
        let config = file(text).build().unwrap();
        let [lint] = &config.doubts[..] else { panic!("{text}: {:?}", config.doubts) };
        let told = lint.to_string();
        assert!(told.starts_with("server.properties:1: ") && told.contains(expected), "{told}");
        assert!(!told.contains(char::is_control), "{told:?}");
    }
    let ordinary =
        "log.dirs=/a,b,./c\ndefault.replication.factor=1\noffsets.topic.replication.factor=3";
    assert_eq!(file(ordinary).build().unwrap().doubts, []);
}

fn variables(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn variables_of_kafkas_images_are_read_when_asked_for() {
    let given = variables(&[
        ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
        ("KAFKA_NUM_PARTITIONS", "3"),
        ("KAFKA_CFG_BROKER_RACK", "of Bitnami"),
        ("KAFKA_LOG_DIRS", "/theirs"),
        ("HEADWATER_LOG_DIRS", "/ours"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_SERVICE_HOST", "10.0.0.1"),
    ]);
    let config = ServerConfig::builder()
        .environment(given.clone())
        .kafka_environment(given.clone())
        .file("f", "num.partitions=2\nlog.dirs=/file")
        .unwrap()
        .strict(true)
        .build()
        .unwrap();
    assert_eq!(config.given()["num.partitions"].as_ref(), "3", "stronger than the file");
    assert_eq!(config.log_dirs[0].to_str(), Some("/ours"));
    assert_eq!(config.rack.as_deref(), Some("of Bitnami"));
    assert_eq!(config.cluster_id.as_deref(), Some("4L6g3nShT-eMCtK--X86sw"));
    assert_eq!(config.doubts, []);

    let config = ServerConfig::builder().environment(given).build().unwrap();
    assert_eq!(config.cluster_id, None);
    let [lint] = &config.doubts[..] else { panic!("{:?}", config.doubts) };
    let told = lint.to_string();
    let expected = "environment variable KAFKA_CFG_BROKER_RACK: not read, nor are KAFKA_LOG_DIRS, \
                    KAFKA_NUM_PARTITIONS; start with --env kafka";
    assert!(told.starts_with(expected), "{told}");
    let of_others =
        variables(&[("KAFKA_BROKERS", "a:1"), ("CLUSTER_ID", "x"), ("KAFKA_HOME", "/k")]);
    assert_eq!(ServerConfig::builder().environment(of_others).build().unwrap().doubts, []);
}

#[test]
fn an_advertised_address_alone_listens_on_every_interface() {
    let given = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka.example:9095")];
    let config = ServerConfig::builder().kafka_environment(variables(&given)).build().unwrap();
    assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://0.0.0.0:9095");
    assert_eq!(config.advertised_listeners[0].to_string(), "PLAINTEXT://kafka.example:9095");
}

#[test]
fn a_preset_advertised_address_is_dropped_when_listeners_is_overridden() {
    let program = || {
        ServerConfig::builder()
            .preset("listeners", "PLAINTEXT://0.0.0.0:9092")
            .preset("advertised.listeners", "PLAINTEXT://localhost:9092")
    };
    let alone = program().build().unwrap();
    assert_eq!(alone.advertised_listeners[0].to_string(), "PLAINTEXT://localhost:9092");
    let with_file =
        program().properties("f", "listeners=PLAINTEXT://h:9095").unwrap().build().unwrap();
    assert_eq!(with_file.advertised_listeners[0].to_string(), "PLAINTEXT://h:9095");
}

#[test]
fn preset_log_directories_are_overridden_by_log_dir_or_log_dirs() {
    let program = || ServerConfig::builder().preset("log.dirs", "/of-the-program");
    let folder = |builder: ServerConfigBuilder| builder.build().unwrap().log_dirs[0].clone();
    assert_eq!(folder(program()).to_str(), Some("/of-the-program"));
    let variable = variables(&[("HEADWATER_LOG_DIR", "/mine")]);
    for given in [
        program().properties("f", "log.dir=/mine").unwrap(),
        program().environment(variable),
        program().assignment("log.dir=/mine").unwrap(),
        program().properties("f", "log.dirs=/mine").unwrap(),
    ] {
        assert_eq!(folder(given).to_str(), Some("/mine"));
    }
}

#[test]
fn a_preset_for_remote_changes_applies_only_to_the_preset_metrics_port() {
    let program = || {
        ServerConfig::builder()
            .preset("metrics.listener", "0.0.0.0:9404")
            .preset("metrics.remote.changes", "false")
    };
    assert!(!program().build().unwrap().metrics_remote_changes);
    let chosen = program().assignment("metrics.listener=0.0.0.0:9404").unwrap();
    assert_eq!(chosen.build().unwrap().setting("metrics.remote.changes"), None);
    assert!(!file("").build().unwrap().metrics_remote_changes);
    assert!(!file("metrics.remote.changes=false").build().unwrap().metrics_remote_changes);
}

#[test]
fn booleans_are_case_insensitive() {
    let built = |text: &str| file(text).build().unwrap();
    for (word, expected) in [("True", true), ("TRUE", true), ("False", false), (" false ", false)] {
        let config =
            built(&format!("log.dirs.create.enable={word}\nmetrics.remote.changes={word}"));
        let found = (config.log_dirs_create, config.metrics_remote_changes);
        assert_eq!(found, (expected, expected), "{word}");
    }
}

#[test]
fn an_advertised_address_does_not_replace_the_listeners_of_a_file() {
    let given = variables(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka.example:9095")]);
    let program = ServerConfig::builder()
        .preset("listeners", "PLAINTEXT://0.0.0.0:9092")
        .kafka_environment(given);
    let alone = program.clone().build().unwrap();
    assert_eq!(alone.listeners[0].to_string(), "PLAINTEXT://0.0.0.0:9095");
    let of_a_file = |text: &str| program.clone().properties("f", text).unwrap();
    let plain = of_a_file("listeners=PLAINTEXT://127.0.0.1:9093").build().unwrap();
    assert_eq!(plain.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9093");
    let secured = refused(of_a_file("listeners=SSL://0.0.0.0:9093"));
    assert!(secured.ends_with("the current configuration are SSL"), "{secured}");
}

#[test]
fn a_topic_config_name_gets_the_broker_config_as_a_suggestion() {
    for (name, of_brokers) in
        [("retention.ms", "log.retention.ms"), ("max.message.bytes", "message.max.bytes")]
    {
        let config = file(&format!("{name}=5")).build().unwrap();
        let expected = format!(
            "server.properties:1: unknown configuration key {name}; did you mean {of_brokers}?"
        );
        assert_eq!(warnings(&config), [expected]);
    }
}

#[test]
fn kafkas_default_server_properties_are_accepted() {
    let text = "\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\\
    SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";
    let config = file(text).strict(true).build().unwrap();
    assert_eq!(config.roles.len(), 2);
    assert!(config.roles.contains(&Role::Controller));
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.advertised_listeners[0].host, "localhost");
    assert_eq!(config.log_dirs[0].to_str(), Some("/tmp/kraft-combined-logs"));
}

#[test]
fn older_setting_names_are_accepted() {
    let chosen = file("broker.id=-1").build().unwrap();
    assert_eq!(chosen.node_id, BrokerId(1), "Kafka once took -1 as \"choose one\"");
    assert_eq!(chosen.given().get("broker.id"), None);
    let config = file("broker.id=7\nlog.dir=/one\nmetadata.log.dir=/meta").build().unwrap();
    assert_eq!(config.node_id, BrokerId(7));
    assert_eq!(config.given()["node.id"].as_ref(), "7", "shown under both names");
    assert_eq!(config.log_dirs[0].to_str(), Some("/one"));
    assert_eq!(config.metadata_log_dir.to_str(), Some("/meta"));
    let config = file("log.dir=/one\nlog.dirs=/two,/three").build().unwrap();
    assert_eq!(config.log_dirs.len(), 2, "log.dirs wins");
}

#[test]
fn sources_that_cannot_be_read_are_refused() {
    let escape = ServerConfig::builder().file("a.properties", "x=1\ny=\\u12").unwrap_err();
    assert_eq!(
        escape.to_string(),
        "a.properties:2: malformed \\uxxxx encoding (write \\\\ for a backslash)"
    );
    let toml = ServerConfig::builder().file("a.toml", "x =").unwrap_err();
    assert!(toml.to_string().starts_with("a.toml: line 1: "), "{toml}");
    let set = ServerConfig::builder().assignment("novalue").unwrap_err();
    assert!(matches!(set, ServerConfigError::Source(_)), "{set}");
}

/// Builds a config from properties text and environment variables. Returns its lint warnings, or all errors if it is
/// invalid.
fn diagnostics(file: &str, variables: &[(&str, &str)]) -> String {
    let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    let builder = ServerConfig::builder().properties("f", file).unwrap().environment(variables);
    match builder.build_or_errors() {
        Ok(server) => server.doubts.iter().map(ToString::to_string).collect(),
        Err(errors) => errors.all().map(ToString::to_string).collect(),
    }
}

#[test]
fn a_directory_with_shell_syntax_causes_a_warning() {
    for name in ["log.dirs", "log.dir", "metadata.log.dir"] {
        for dir in ["\"/srv/kafka\"", "'/srv'", "~/kafka", "${DATA}", "/srv/$NODE"] {
            let said = diagnostics(&format!("{name}={dir}"), &[]);
            assert!(said.contains("write the full path"), "{name}={dir}: {said}");
        }
        assert_eq!(diagnostics(&format!("{name}=/srv/a~b"), &[]), "");
    }
}

#[test]
fn a_variable_does_not_silently_replace_a_secured_listener() {
    let plain = [("HEADWATER_LISTENERS", "PLAINTEXT://h:1")];
    let mapped = "listeners=OUT://h:2\nlistener.security.protocol.map=OUT:SSL,PLAINTEXT:PLAINTEXT";
    for (file, variables) in [
        ("listeners=SSL://h:2", plain),
        ("listeners=SSL://h:2\nadvertised.listeners=SSL://h:2", plain),
        (mapped, plain),
        (mapped, [("HEADWATER_LISTENER_SECURITY_PROTOCOL_MAP", "OUT:PLAINTEXT")]),
    ] {
        let said = diagnostics(file, &variables);
        assert!(
            said.contains("replaces the SSL listener") && said.contains(variables[0].0),
            "{said}"
        );
    }
    assert_eq!(diagnostics("listeners=PLAINTEXT://h:2", &plain), "");
    assert_eq!(diagnostics("listeners=SSL://h:2", &[("HEADWATER_LISTENERS", "SSL://h:3")]), "");
}

#[test]
fn a_broker_warns_about_settings_that_belong_on_the_controller() {
    let broker = "node.id=1\nlisteners=PLAINTEXT://b:9092\nprocess.roles=broker\n\
         controller.quorum.voters=2@h:9093\ncontroller.listener.names=C\n";
    for line in ["num.partitions=6", "unclean.leader.election.enable=true"] {
        assert!(diagnostics(&format!("{broker}{line}"), &[]).contains("on the controllers too"));
        assert_eq!(diagnostics(line, &[]), "");
    }
    assert_eq!(diagnostics(&format!("{broker}num.partitions=1"), &[]), "");
}

#[test]
fn the_cluster_id_of_bitnamis_image_is_read() {
    let variables = [("KAFKA_KRAFT_CLUSTER_ID".to_owned(), "abc".to_owned())];
    let server = ServerConfig::builder().kafka_environment(variables).strict(true).build().unwrap();
    assert_eq!(server.cluster_id.as_deref(), Some("abc"));
}
