//! Apache Kafka's own integration tests in Java. The suite starts our broker itself, for each test class.
//!
//! The lists hold the classes of which every test passes. The others need several brokers, a way to restart one
//! broker of several, access lists, or objects inside a Java broker. The tests of Streams and Connect also run whole on three
//! nodes.

use super::rounds::{BASE, Program, Round};

/// Tests that need a Java plug-in or an object inside the broker, SASL, or a feature level that the suite does not set.
/// The last two are tests of 4.3 that fail with Kafka Streams 4.4, also on Apache Kafka.
macro_rules! skipped {
    () => {
        "shouldPush(GlobalThread)?MetricsToBroker|testDynamicProducerIdExpirationMs|\
         testTasksFailOnInabilityToFence|AfterProducerIdExpiresWithTV1|\
         verifyStore.*storeToTest=ROCKS_KV, kind=PAPI, groupProtocol|\
         PromotedToActiveTaskAndNotRestore.*useNewProtocol=true"
    };
}

const fn classes(set: &'static str, only: &'static str) -> [&'static str; 15] {
    arguments(set, only, skipped!())
}

/// The arguments of a round. `{broker}` is the path of our program. An empty `only` means all classes.
const fn arguments(
    set: &'static str,
    only: &'static str,
    skipped: &'static str,
) -> [&'static str; 15] {
    // The tests of expiry do not wait for the default delay of the first search for idle producers.
    let broker = "{broker} --set metrics.listener= --set log.initial.task.delay.ms=1000";
    [
        "run",
        "--broker",
        broker,
        "--set",
        set,
        "--only",
        only,
        "--skip",
        skipped,
        "--jobs",
        "2",
        "--limit",
        "1500",
        "--log",
        "{scratch}",
    ]
}

const STREAMS_SHORT: &[&str] = &classes(
    "streams",
    "WordCountTest,PurgeRepartitionTopicIntegrationTest,StandbyTaskCreationIntegrationTest",
);

/// Offsets and records of a consumer, and a pattern that the broker evaluates.
const CLIENTS_SHORT: &[&str] = &classes(
    "clients",
    "PlaintextConsumerFetchTest,\
     PlaintextConsumerSubscriptionTest#testAsyncConsumerRe2JPatternSubscriptionFetch",
);

const STREAMS: &[&str] = &classes(
    "streams",
    "AdjustStreamThreadCountTest,AtLeastOnceDeliveryMessageLossIntegrationTest,\
     ConsistencyVectorIntegrationTest,DeadLetterQueueIntegrationTest,EmitOnChangeIntegrationTest,\
     FineGrainedAutoResetIntegrationTest,GlobalKTableIntegrationTest,GlobalStateReprocessTest,\
     GlobalThreadShutDownOrderTest,HeadersStoreUpgradeIntegrationTest,TimestampedStoreUpgradeIntegrationTest,\
     InMemoryStoreMetricsIntegrationTest,\
     JoinGracePeriodDurabilityIntegrationTest,JoinStoreIntegrationTest,\
     KStreamAggregationDedupIntegrationTest,KStreamAggregationIntegrationTest,\
     KStreamKStreamIntegrationTest,KTableEfficientRangeQueryTest,\
     KTableKTableForeignKeyInnerJoinCustomPartitionerIntegrationTest,\
     KTableKTableForeignKeyInnerJoinMultiIntegrationTest,KTableKTableForeignKeyJoinDistributedTest,\
     KTableKTableForeignKeyJoinIntegrationTest,KTableKTableForeignKeyJoinMaterializationIntegrationTest,\
     KafkaStreamsCloseOptionsIntegrationTest,LagFetchIntegrationTest,MetricsReporterIntegrationTest,\
     NamedTopologyIntegrationTest,OptimizedKTableIntegrationTest,PapiDslIntegrationTest,\
     PauseResumeIntegrationTest,PositionRestartIntegrationTest,ProcessingExceptionHandlerIntegrationTest,\
     PurgeRepartitionTopicIntegrationTest,QueryableStateIntegrationTest,RangeQueryIntegrationTest,\
     RebalanceIntegrationTest,RebalanceTaskClosureIntegrationTest,RegexSourceIntegrationTest,\
     RelaxedNullKeyRequirementJoinTest,ResetPartitionTimeIntegrationTest,SelfJoinUpgradeIntegrationTest,\
     SessionsStoreWithHeadersTest,SlidingWindowedKStreamIntegrationTest,StateDirectoryIntegrationTest,\
     StateUpdaterFailureIntegrationTest,StoreQueryIntegrationTest,StreamStreamJoinIntegrationTest,\
     StreamTableJoinIntegrationTest,StreamTableJoinTopologyOptimizationIntegrationTest,\
     StreamTableJoinWithGraceIntegrationTest,StreamsUpgradeTestIntegrationTest,\
     SuppressionDurabilityIntegrationTest,SuppressionIntegrationTest,\
     SwallowUnknownTopicErrorIntegrationTest,TableTableJoinIntegrationTest,TaskAssignorIntegrationTest,\
     TaskMetadataIntegrationTest,TimeWindowedKStreamIntegrationTest,\
     TimestampedKeyValueStoreWithHeadersTest,TimestampedWindowStoreWithHeadersTest,\
     VersionedKeyValueStoreIntegrationTest,WordCountTest",
);

/// Classes with exactly once, or with streams groups.
const STREAMS_NEWER: &[&str] = &classes(
    "streams",
    "EOSUncleanShutdownIntegrationTest,EosIntegrationTest,GlobalKTableEOSIntegrationTest,\
     HandlingSourceTopicDeletionIntegrationTest,IQv2EndpointToPartitionsIntegrationTest,IQv2IntegrationTest,\
     IQv2StoreIntegrationTest,IQv2VersionedStoreIntegrationTest,OuterJoinListValueStoreRestorationTest,\
     InternalTopicIntegrationTest,JoinWithIncompleteMetadataIntegrationTest,\
     KStreamRepartitionIntegrationTest,KTableSourceTopicRestartIntegrationTest,MetricsIntegrationTest,\
     RebalanceProtocolMigrationIntegrationTest,RestoreIntegrationTest,SmokeTestDriverIntegrationTest,\
     StandbyTaskCreationIntegrationTest,StreamsUncaughtExceptionHandlerIntegrationTest",
);

const CONNECT: &[&str] = &classes(
    "connect",
    "BlockingConnectorTest,ConnectWorkerIntegrationTest,ConnectorClientPolicyIntegrationTest,\
     ConnectorRestartApiIntegrationTest,ConnectorTopicsIntegrationTest,\
     ConnectorValidationIntegrationTest,ErrorHandlingIntegrationTest,ExampleConnectIntegrationTest,\
     ExactlyOnceSourceIntegrationTest,OffsetsApiIntegrationTest,\
     InternalTopicsIntegrationTest#testFailToCreateInternalTopicsWithMoreReplicasThanBrokers,\
     MonitorableSinkIntegrationTest,MonitorableSourceIntegrationTest,\
     RebalanceSourceConnectorsIntegrationTest,RestExtensionIntegrationTest,\
     RestForwardingIntegrationTest,SessionedProtocolIntegrationTest,SinkConnectorsIntegrationTest,\
     SourceConnectorsIntegrationTest,StandaloneWorkerIntegrationTest,TransformationIntegrationTest",
);

const MIRROR: &[&str] =
    &classes("mirror", "IdentityReplicationIntegrationTest,MirrorConnectorsIntegrationBaseTest");

/// One test stops three brokers, so it runs in [`CLIENTS_REPLICATED`].
const CLIENTS: &[&str] = &arguments(
    "clients",
    "ConcurrentListOffsetsRequestTest,ConsumerTopicCreationTest,PlaintextConsumerAssignTest,\
     PlaintextConsumerCallbackTest,PlaintextConsumerCloseTest,PlaintextConsumerCommitTest,\
     PlaintextConsumerFetchTest,PlaintextConsumerPollTest,PlaintextConsumerSubscriptionTest,\
     ProducerCompressionTest,DynamicGroupConfigIntegrationTest,AdminFenceProducersTest,ProducerIdExpirationTest,\
     ProducerIntegrationTest,TransactionsExpirationTest,TransactionsWithMaxInFlightOneTest",
    concat!(skipped!(), "|testCommitAsyncFailsWhenCoordinatorUnavailableDuringClose"),
);

/// The one test of all forms of `kafka-streams-groups --describe` is skipped. It ends with `--topology`, which needs a Java
/// plug-in in the broker.
const TOOLS: &[&str] = &arguments(
    "tools",
    "DeleteConsumerGroupsTest,DeleteRecordsCommandTest,ListConsumerGroupTest,LogDirsCommandTest,\
     ResetIntegrationTest,DeleteOffsetsConsumerGroupCommandIntegrationTest,TransactionsCommandTest,\
     DeleteStreamsGroupOffsetTest,DescribeStreamsGroupTest,ListStreamsGroupTest,ResetStreamsGroupOffsetTest,\
     StreamsGroupCommandTest",
    concat!(skipped!(), r"|testDescribeStreamsGroups\(ClusterInstance"),
);

/// These classes ask for three brokers.
const CLIENTS_REPLICATED: &[&str] = &classes(
    "clients",
    "PlaintextConsumerAssignTest,PlaintextConsumerFetchTest,PlaintextConsumerCallbackTest,\
     PlaintextConsumerCommitTest#testCommitAsyncFailsWhenCoordinatorUnavailableDuringClose",
);

/// One test reads three of six records and expects all keys among them. That holds only if one fetch brings all six.
const STREAMS_REPLICATED: &[&str] =
    &arguments("streams", "", concat!(skipped!(), "|shouldBeInitializedWithDefaultSerde"));

/// One test demands a cluster of one broker.
const CONNECT_REPLICATED: &[&str] =
    &arguments("connect", "", concat!(skipped!(), "|WithMoreReplicasThanBrokers"));

/// The tests of `ShareConsumerTest` that ask for three brokers.
macro_rules! share_replicated {
    () => {
        "testShareConsumerAfterCoordinatorMovement|testComplexShareConsumer|\
         testSharePartitionLagOnGroupCoordinatorMovement|testSharePartitionLagOnShareCoordinatorMovement"
    };
}

/// Of the tests that run in neither round, four read the meter of renewals inside Java's broker. Three tests of 4.3 expect
/// another exception after a restart than the client of 4.4 throws.
const SHARE: &[&str] = &share(
    "ShareConsumerTest",
    concat!(
        "testRenewAcknowledgementOnPoll|testRenewAcknowledgementOnCommitSync|\
         testRenewAcknowledgementInvalidStateRecord|testRenewAcknowledgementNoResultInPoll|\
         testLeaderRestartWithoutLeadershipChange|",
        share_replicated!()
    ),
    "8",
);

const SHARE_REPLICATED: &[&str] =
    &share(concat!("ShareConsumerTest#", share_replicated!()), "", "2");

/// These tests mostly wait, so several Java processes share the class.
const fn share(
    only: &'static str,
    skipped: &'static str,
    processes: &'static str,
) -> [&'static str; 15] {
    [
        "run",
        "--broker",
        "{broker} --set metrics.listener=",
        "--set",
        "clients",
        "--only",
        only,
        "--skip",
        skipped,
        "--split",
        processes,
        "--limit",
        "1500",
        "--log",
        "{scratch}",
    ]
}

const fn round(name: &'static str, words: &'static [&'static str]) -> Round {
    Round { name, bounded: false, program: Program::JavaSuite, words, limit_s: 14_400, ..BASE }
}

const fn short(name: &'static str, words: &'static [&'static str]) -> Round {
    Round { bounded: true, limit_s: 600, ..round(name, words) }
}

pub const ROUNDS: &[Round] = &[
    round("java-streams-short", STREAMS_SHORT),
    short("java-clients-short", CLIENTS_SHORT),
    round("java-streams", STREAMS),
    round("java-streams-newer", STREAMS_NEWER),
    round("java-connect", CONNECT),
    round("java-mirror", MIRROR),
    round("java-clients", CLIENTS),
    round("java-tools", TOOLS),
    round("java-share", SHARE),
    Round { nodes: 3, ..round("java-share-replicated", SHARE_REPLICATED) },
    Round { nodes: 3, ..round("java-clients-replicated", CLIENTS_REPLICATED) },
    Round { nodes: 3, ..round("java-streams-replicated", STREAMS_REPLICATED) },
    Round { nodes: 3, ..round("java-connect-replicated", CONNECT_REPLICATED) },
];
