//! The rounds: which foreign client, with which words, against which settings.
//!
//! Everything named here passes against Apache Kafka too.

use crate::brokers::Setting;

/// One foreign client's round, on a broker of its own.
pub struct Round {
    pub name: &'static str,
    /// Whether the gate runs it.
    pub bounded: bool,
    /// What the broker is started with.
    pub settings: &'static [Setting<'static>],
    /// How many nodes its cluster has.
    pub nodes: u16,
    pub program: Program,
    /// Whether it is always Apache Kafka that it runs against: our client is under test.
    pub on_kafka: bool,
    pub words: &'static [&'static str],
    /// The round is run once for each value of this variable.
    pub each: Option<(&'static str, &'static [&'static str])>,
    /// Tests that skip on Apache Kafka too. Any other skip is a failure at the gate.
    pub skips: &'static [&'static str],
    /// Seconds after which it is ended.
    pub limit_s: u64,
}

/// What runs a round.
#[derive(Debug, Clone, Copy)]
pub enum Program {
    /// A tool in the suites' folder.
    Suite(&'static str),
    /// librdkafka's own suite: these of its tests and sets.
    Librdkafka(&'static str),
    /// A Python script of ours, and the module that it drives.
    Python { script: &'static str, module: &'static str },
    /// A Python script of ours that drives this program.
    PythonDriving { script: &'static str, program: &'static str },
    /// A Python script of ours that drives our own command line.
    CommandLine { script: &'static str },
    /// A Python script of ours that starts our broker itself, again and again.
    Process { script: &'static str },
    /// The same, with members of groups in every language beside it.
    Members { script: &'static str },
    /// The same, with Apache Kafka's tools, kcat, and the clients for Python and Node.
    Clients { script: &'static str },
    /// The same, and Apache Kafka, and both sides' tools on the folders that are left.
    Folders { script: &'static str },
    /// A Python script of ours that drives Apache Kafka's own tools.
    KafkaTools { script: &'static str },
    /// A Python script of ours that starts our schema registry, and drives its foreign clients.
    Registry { script: &'static str },
    /// A Python script of ours that starts workers of Connect, a broker and the connectors' servers.
    Connectors { script: &'static str },
    /// The same, with a catalogue and the readers of Iceberg tables.
    Iceberg { script: &'static str },
    /// Apache Kafka's own integration tests, which start our broker themselves.
    JavaSuite,
    /// A script of ours for Node and kafkajs.
    Node { script: &'static str },
}

/// New groups do not wait for more members, so that tests do not wait for them.
const AT_ONCE: Setting<'static> = ("group.initial.rebalance.delay.ms", "0");

const FOUR: &[Setting<'static>] = &[("num.partitions", "4"), AT_ONCE];

const AUTHORIZER: Setting<'static> =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const OPEN_WITHOUT_ACLS: Setting<'static> = ("allow.everyone.if.no.acl.found", "true");

pub(super) const BASE: Round = Round {
    name: "",
    bounded: true,
    settings: FOUR,
    nodes: 1,
    program: Program::Suite(""),
    on_kafka: false,
    words: &[],
    each: None,
    skips: &[],
    limit_s: 300,
};

/// A part of librdkafka's suite, three tests at a time.
const LIBRDKAFKA: Round =
    Round { words: &["--parallel", "3", "--limit", "200"], limit_s: 600, ..BASE };

/// Another project's suite on three nodes. Too long for the gate.
const REPLICATED: Round = Round {
    bounded: false,
    nodes: 3,
    settings: &[
        ("num.partitions", "4"),
        ("default.replication.factor", "3"),
        ("group.initial.rebalance.delay.ms", "1000"),
    ],
    limit_s: 900,
    ..LIBRDKAFKA
};

/// A whole system from Maven Central, on three nodes that its script starts. Too long for the gate.
const fn system(name: &'static str, script: &'static str) -> Round {
    Round { name, bounded: false, program: Program::Folders { script }, limit_s: 1_200, ..BASE }
}

const CONNECTORS: Round = Round {
    name: "connectors-under-fire",
    program: Program::Connectors { script: "round_connectors_under_fire.py" },
    limit_s: 1_800,
    ..BASE
};

const PIPELINES: Round = Round {
    name: "pipelines",
    program: Program::Connectors { script: "round_pipelines.py" },
    limit_s: 3_600,
    ..CONNECTORS
};

const ICEBERG_GAPS: Round = iceberg("iceberg-gaps", "round_iceberg_gaps.py");

const fn iceberg(name: &'static str, script: &'static str) -> Round {
    Round { name, program: Program::Iceberg { script }, ..CONNECTORS }
}

/// librdkafka's core set without 0055, which asserts latencies.
const LIBRDKAFKA_CORE: &str = "0001-0003,0005,0007,0008,0011-0013,0015,0017,0020-0022,0031,0034-0036,\
0038-0042,0044,0048,0053,0054,0057,0059,0060,0063-0065,0070,0073,0083-0086,0110,0112,0114,0123,0125,0127";

/// librdkafka's set of groups without those that begin a transaction (0061 0137: see their round), those that take long
/// (0033 0089 0091 0102 0113: see the round for them), and 0153, which is for the newer protocol.
const LIBRDKAFKA_GROUPS: &str = "0014,0018,0019,0026,0029,0030,0045,0050,0051,0056,0067,0069,0093,\
0099,0118,0122,0130,0132,0140";

/// The same for groups whose coordinator assigns (KIP-848), without two that fail on Apache Kafka
/// itself (0045 0118), one that is for the classic protocol (0132), and two that mostly wait for the
/// client's own timer (0089 0091).
const LIBRDKAFKA_GROUPS_848: &str =
    "0014,0018,0019,0026,0029,0030,0050,0051,0056,0067,0069,0093,0099,0122,0130,0140,0153";

/// The core set with every producer idempotent, without 0001: it wants a producer to begin, write and
/// end within 999 ms, and the client asks for its producer id by a timer of 500 ms, sometimes twice.
const LIBRDKAFKA_IDEMPOTENT: &str = "0002P,0003P,0005P,0008P,0011P,0012P,0013P,0017P,0036P,\
0038P,0039P,0044P,0048P,0070P,0073P,0086P,0112P,0114P";

/// rdkafka's tests without two: test_base_producer_timeout wants a new
/// topic to take longer than 100 ms, and test_produce_consume_message_queue_nonempty_callback splits
/// a queue off while the client still assigns it, and fails on Apache Kafka as often.
macro_rules! rdkafka_tests {
    ($of_metadata:literal) => {
        concat!(
            "rdkafka::(test_metadata::",
            $of_metadata,
            "|test_(admin|high_consumers|high_producers|transactions|\
topic_partition_list)::test_|test_low_consumers::test_(consume_partition_order|\
invalid_consumer_position|pause_resume|produce_consume_(iter|seek))|\
test_low_producers::test_(base_producer_(headers|opaque_arc|queue_full)|\
custom_partitioner|fatal_errors|register_custom|threaded_producer_send))"
        )
    };
}

const RDKAFKA: &str = rdkafka_tests!("test_");

/// The same without test_metadata, which asserts that there is one broker.
const RDKAFKA_REPLICATED: &str = rdkafka_tests!("test_(subscription|group_|client_config)");

/// rskafka's tests without those that want SASL or a Java client.
const RSKAFKA: &str = "rskafka::(client::test_(client_|consume_|delete_|get_|non_|partition_|plain|\
produce_|topic_)|consumer::|producer::|\
produce_consume::test_produce_(rdkafka|rskafka)_consume_(rdkafka|rskafka)_)";

/// The arguments that run these tests of a Rust client.
const fn rust_tests(client: &'static str, tests: &'static str) -> [&'static str; 9] {
    ["run", "--which", client, "--run", tests, "--bootstrap", "{bootstrap}", "--log", "{scratch}"]
}

/// The first run builds the suite, which takes too long for the gate. There `crates/tests/foreign-clients` and the
/// rounds of chaos use both clients.
const RUST_SUITE: Round =
    Round { bounded: false, program: Program::Suite("rust-clients-suite"), limit_s: 1_200, ..BASE };

const RDKAFKA_ROUND: Round = Round {
    name: "rust-rdkafka",
    settings: &[("num.partitions", "3"), ("node.id", "0"), AT_ONCE],
    words: &rust_tests("rdkafka", RDKAFKA),
    ..RUST_SUITE
};

const RSKAFKA_ROUND: Round = Round {
    name: "rskafka",
    settings: &[("num.partitions", "1"), ("auto.create.topics.enable", "false"), AT_ONCE],
    words: &rust_tests("rskafka", RSKAFKA),
    // Whatever its name says, it wants the Java client.
    skips: &["rskafka::produce_consume::test_produce_rdkafka_consume_rdkafka_nocompression"],
    ..RUST_SUITE
};

/// The rounds on a broker that is started for them, the quickest first.
pub const ROUNDS: &[Round] = &[
    Round { name: "process", program: Program::Process { script: "round_process.py" }, ..BASE },
    Round { name: "folders", program: Program::Folders { script: "round_folders.py" }, ..BASE },
    Round {
        name: "folders-replicated",
        bounded: false,
        program: Program::Folders { script: "round_folders_replicated.py" },
        ..BASE
    },
    Round {
        name: "compaction",
        program: Program::Folders { script: "round_compaction.py" },
        ..BASE
    },
    Round {
        name: "headwater-cli",
        program: Program::CommandLine { script: "round_cli.py" },
        ..BASE
    },
    Round {
        name: "headwater-cli-on-kafka",
        bounded: false,
        program: Program::CommandLine { script: "round_cli.py" },
        on_kafka: true,
        ..BASE
    },
    Round {
        name: "kcat",
        program: Program::PythonDriving { script: "round_kcat.py", program: "kcat" },
        ..BASE
    },
    Round {
        name: "kafka-python",
        program: Program::Python { script: "round_kafka_python.py", module: "kafka" },
        ..BASE
    },
    Round {
        name: "aiokafka",
        bounded: false,
        program: Program::Python { script: "round_aiokafka.py", module: "aiokafka" },
        ..BASE
    },
    Round {
        name: "confluent-kafka",
        program: Program::Python { script: "round_confluent.py", module: "confluent_kafka" },
        ..BASE
    },
    Round { name: "kafkajs", program: Program::Node { script: "round_kafkajs.mjs" }, ..BASE },
    Round { name: "registry", program: Program::Registry { script: "round_registry.py" }, ..BASE },
    Round {
        name: "registry-under-fire",
        program: Program::Registry { script: "round_registry_under_fire.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "registry-costs",
        bounded: false,
        program: Program::Registry { script: "round_registry_costs.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "sql",
        // A group soon gives up a killed server.
        settings: &[
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.min.session.timeout.ms", "6000"),
            ("group.streams.session.timeout.ms", "6000"),
            ("group.streams.min.heartbeat.interval.ms", "500"),
            ("group.streams.heartbeat.interval.ms", "500"),
        ],
        program: Program::Registry { script: "round_sql.py" },
        limit_s: 900,
        ..BASE
    },
    iceberg("tutorial", "round_tutorial.py"),
    iceberg("iceberg", "round_iceberg.py"),
    iceberg("iceberg-values", "round_iceberg_values.py"),
    iceberg("iceberg-warehouse", "round_iceberg_warehouse.py"),
    iceberg("iceberg-current-rows", "round_iceberg_current_rows.py"),
    ICEBERG_GAPS,
    Round { bounded: false, ..iceberg("iceberg-spark", "round_iceberg_spark.py") },
    Round { bounded: false, limit_s: 3_600, ..iceberg("iceberg-costs", "round_iceberg_costs.py") },
    Round {
        name: "sql-costs",
        bounded: false,
        program: Program::Registry { script: "round_sql_costs.py" },
        limit_s: 2_400,
        ..BASE
    },
    Round {
        name: "view-costs",
        bounded: false,
        program: Program::Connectors { script: "round_view_costs.py" },
        ..PIPELINES
    },
    Round { name: "rest", program: Program::Registry { script: "round_rest.py" }, ..BASE },
    Round {
        name: "rest-costs",
        bounded: false,
        program: Program::Registry { script: "round_rest_costs.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "security",
        program: Program::Clients { script: "round_security.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "acls",
        program: Program::Folders { script: "round_acls.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "kafka-tools",
        program: Program::KafkaTools { script: "round_java_tools.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "cluster-tools",
        nodes: 3,
        program: Program::KafkaTools { script: "round_cluster_tools.py" },
        limit_s: 600,
        ..BASE
    },
    Round {
        name: "mirror",
        program: Program::Registry { script: "round_mirror.py" },
        limit_s: 900,
        ..BASE
    },
    Round { bounded: true, ..system("migration", "round_migration.py") },
    Round { limit_s: 2_400, ..system("mirror-costs", "round_mirror_costs.py") },
    Round { bounded: true, ..system("tier", "round_tier.py") },
    system("tier-costs", "round_tier_costs.py"),
    Round { limit_s: 2_400, ..system("balancer", "round_balancer.py") },
    Round {
        name: "java-clients-under-fire",
        bounded: false,
        program: Program::Folders { script: "round_java_clients_under_fire.py" },
        limit_s: 900,
        ..BASE
    },
    Round {
        name: "transactions",
        bounded: false,
        program: Program::Folders { script: "round_transactions.py" },
        limit_s: 1_200,
        ..BASE
    },
    // It builds the last release, which takes too long for the gate.
    Round {
        name: "upgrade",
        bounded: false,
        program: Program::Folders { script: "round_upgrade.py" },
        limit_s: 2_400,
        ..BASE
    },
    Round {
        name: "connectors-under-fire-long",
        bounded: false,
        each: Some(("SEED", &["1", "2", "3"])),
        limit_s: 3_600,
        ..CONNECTORS
    },
    Round {
        name: "pipelines-long",
        bounded: false,
        each: Some(("SEEDS", &["0..50"])),
        limit_s: 14_400,
        ..PIPELINES
    },
    Round {
        name: "iceberg-gaps-long",
        bounded: false,
        each: Some(("SEEDS", &["0..100", "100..200"])),
        ..ICEBERG_GAPS
    },
    Round {
        name: "failback",
        bounded: false,
        program: Program::Connectors { script: "round_failback.py" },
        ..CONNECTORS
    },
    Round { bounded: false, ..iceberg("drill", "round_drill.py") },
    system("streams-under-fire", "round_streams.py"),
    system("connect-under-fire", "round_connect.py"),
    system("rust-streams", "round_rust_streams.py"),
    Round { limit_s: 2_400, ..system("rust-streams-costs", "round_rust_streams_costs.py") },
    system("flink-under-fire", "round_flink.py"),
    system("spark-under-fire", "round_spark.py"),
    Round {
        name: "franz-go-replicated",
        program: Program::Suite("kgo-suite"),
        words: &[
            "run",
            "--bootstrap",
            "{bootstrap}",
            "--set",
            "core,groups",
            "--rf",
            "3",
            "--records",
            "20000",
            "--log",
            "{scratch}",
        ],
        skips: &["TestIssueProduceBrokerTooOldFailsRecords"],
        ..REPLICATED
    },
    Round {
        name: "librdkafka-core-replicated",
        program: Program::Librdkafka(LIBRDKAFKA_CORE),
        ..REPLICATED
    },
    Round {
        name: "librdkafka-groups-replicated",
        program: Program::Librdkafka(LIBRDKAFKA_GROUPS),
        skips: &[
            "0045_subscribe_update_topic_remove",
            "0045_subscribe_update_non_exist_and_partchange",
        ],
        ..REPLICATED
    },
    Round {
        name: "franz-go",
        program: Program::Suite("kgo-suite"),
        words: &[
            "run",
            "--bootstrap",
            "{bootstrap}",
            "--set",
            "core,groups",
            "--records",
            "20000",
            "--log",
            "{scratch}",
        ],
        skips: &["TestIssueProduceBrokerTooOldFailsRecords"],
        ..BASE
    },
    Round {
        name: "franz-go-transactions",
        nodes: 3,
        program: Program::Suite("kgo-suite"),
        words: &[
            "run",
            "--bootstrap",
            "{bootstrap}",
            "--set",
            "txn",
            "--rf",
            "3",
            "--records",
            "5000",
            "--log",
            "{scratch}",
        ],
        ..BASE
    },
    Round {
        name: "librdkafka-transactions",
        program: Program::Librdkafka("0061,0090,0137"),
        ..LIBRDKAFKA
    },
    Round {
        name: "librdkafka-transactions-replicated",
        program: Program::Librdkafka("0098,0103"),
        words: &["--parallel", "2", "--limit", "600"],
        ..REPLICATED
    },
    Round {
        name: "groups-under-fire",
        program: Program::Members { script: "round_groups_under_fire.py" },
        limit_s: 600,
        ..BASE
    },
    Round { name: "librdkafka-core", program: Program::Librdkafka(LIBRDKAFKA_CORE), ..LIBRDKAFKA },
    Round {
        name: "librdkafka-groups",
        // 0118 tells its two members apart by who joins first, which is anybody's guess where a new
        // group does not wait: it failed in one of five runs so.
        settings: &[("num.partitions", "4"), ("group.initial.rebalance.delay.ms", "1000")],
        program: Program::Librdkafka(LIBRDKAFKA_GROUPS),
        // They want topics not to be created automatically.
        skips: &[
            "0045_subscribe_update_topic_remove",
            "0045_subscribe_update_non_exist_and_partchange",
        ],
        ..LIBRDKAFKA
    },
    Round {
        name: "librdkafka-groups-848",
        program: Program::Librdkafka(LIBRDKAFKA_GROUPS_848),
        words: &["--group-protocol", "consumer", "--parallel", "3", "--limit", "200"],
        limit_s: 600,
        ..BASE
    },
    Round {
        // More than two minutes for one test: not for the gate.
        name: "librdkafka-compaction",
        bounded: false,
        program: Program::Folders { script: "round_librdkafka_compaction.py" },
        ..BASE
    },
    Round {
        // Ten minutes, and alone on its broker: not for the gate.
        name: "librdkafka-groups-slow",
        bounded: false,
        // They count rebalances, and members come one by one.
        settings: &[("num.partitions", "4"), ("group.initial.rebalance.delay.ms", "3000")],
        program: Program::Librdkafka("0033,0089,0091,0102,0113"),
        words: &["--limit", "900"],
        skips: &["0113_cooperative_rebalance"],
        limit_s: 1_500,
        ..BASE
    },
    Round {
        name: "librdkafka-idempotent",
        bounded: false,
        program: Program::Librdkafka(LIBRDKAFKA_IDEMPOTENT),
        ..LIBRDKAFKA
    },
    Round {
        name: "librdkafka-faults",
        program: Program::Librdkafka("0068,0075,0088"),
        limit_s: 300,
        ..LIBRDKAFKA
    },
    Round {
        name: "librdkafka-admin",
        program: Program::Librdkafka("0081"),
        words: &["--limit", "200"],
        each: Some((
            "SUBTESTS",
            &[
                "do_test_unclean_destroy",
                "do_test_CreateTopics",
                "do_test_DeleteTopics",
                "do_test_CreatePartitions",
                "do_test_AlterConfigs",
                "do_test_IncrementalAlterConfigs",
                "do_test_DescribeConfigs",
                "do_test_DeleteRecords",
                "do_test_DescribeTopics",
                "do_test_DescribeCluster",
                "do_test_ListOffsets",
                "do_test_DeleteGroups",
                "do_test_DeleteConsumerGroupOffsets",
                "do_test_AlterConsumerGroupOffsets",
            ],
        )),
        limit_s: 200,
        ..BASE
    },
    Round {
        // Too long for the gate, because the tests start a dozen of Kafka's tools.
        name: "librdkafka-acls",
        bounded: false,
        settings: &[("num.partitions", "4"), AT_ONCE, AUTHORIZER, OPEN_WITHOUT_ACLS],
        program: Program::Librdkafka("0109,0115,0119"),
        limit_s: 1_200,
        ..BASE
    },
    Round {
        // The whole test takes minutes. Without a login it would skip the parts about a user's rights.
        name: "librdkafka-admin-secured",
        bounded: false,
        settings: &[
            ("num.partitions", "4"),
            AT_ONCE,
            AUTHORIZER,
            OPEN_WITHOUT_ACLS,
            ("super.users", "User:node;User:ANONYMOUS"),
            ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            (
                "listener.name.plaintext.plain.sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=node password=secret user_node=secret user_alice=secret;",
            ),
        ],
        program: Program::Librdkafka("0081"),
        words: &[
            "--conf",
            "security.protocol=SASL_PLAINTEXT",
            "--conf",
            "sasl.mechanism=PLAIN",
            "--conf",
            "sasl.username=alice",
            "--conf",
            "sasl.password=secret",
        ],
        limit_s: 1_200,
        ..BASE
    },
    PIPELINES,
    CONNECTORS,
    RDKAFKA_ROUND,
    RSKAFKA_ROUND,
    Round {
        name: "rust-rdkafka-replicated",
        nodes: 3,
        words: &rust_tests("rdkafka", RDKAFKA_REPLICATED),
        ..RDKAFKA_ROUND
    },
    Round { name: "rskafka-replicated", nodes: 3, ..RSKAFKA_ROUND },
];
