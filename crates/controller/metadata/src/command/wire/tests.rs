//! Tests that every command and every reply survives encoding and decoding.

use super::*;
use crate::command::{
    AdoptTopic, AdoptedPartition, AllocateProducerIds, AlterConfigs, AlterPartition,
    AlteredPartition, AssignReplicasToDirs, BrokerStateChange, ChangeBrokerState, CommandReply,
    ConfigChange, ConfigOp, CreatePartitions, CreateTopics, CreatedTopic, DeleteTopics,
    DeletedTopic, ElectLeaders, ElectionType, FeatureUpdate, IncrementalAlterConfigs,
    InitializeCluster, LoseDirectories, MemberProgress, MorePartitions, NewTopic,
    PartitionAlteration, QuorumProgress, ReassignPartitions, Reassignment, RegisterBroker,
    ReplicaDirectory, ResourceChanges, TopicRef, UpdateFeatures, UpgradeType, VoterKey,
    decode_outcome, encode_outcome,
};
use crate::image::{ConfigResource, Endpoint, FeatureRange, SecurityProtocol};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, ProducerId};

const ID: Uuid = Uuid([7; 16]);
const VOTER: VoterKey = VoterKey { node: BrokerId(4), directory: ID };
const PARTITION: TopicPartition = TopicPartition { topic: ID, partition: PartitionIndex(3) };

fn resources() -> Vec<ResourceChanges> {
    let change = |op, value: Option<&str>| ConfigChange {
        name: "retention.ms".into(),
        op,
        value: value.map(str::to_owned),
    };
    let changes = vec![
        change(ConfigOp::Set, Some("5")),
        change(ConfigOp::Delete, None),
        change(ConfigOp::Append, Some("")),
        change(ConfigOp::Subtract, Some("x")),
    ];
    vec![ResourceChanges { resource: ConfigResource::topic("t"), changes }]
}

fn change_state(change: BrokerStateChange) -> Command {
    let (broker, broker_epoch) = (BrokerId(3), i64::MAX);
    Command::ChangeBrokerState(ChangeBrokerState { broker, broker_epoch, change })
}

fn commands() -> Vec<Command> {
    let settings = vec![("a".to_owned(), Some("1".to_owned())), ("b".to_owned(), None)];
    let endpoint = Endpoint {
        name: "PLAINTEXT".into(),
        host: "host".into(),
        port: u16::MAX,
        security_protocol: SecurityProtocol::from_code(1).unwrap(),
    };
    let range = FeatureRange { min_level: 1, max_level: i16::MAX };
    vec![
        Command::AddVoter(VOTER),
        Command::RemoveVoter(VOTER),
        Command::DescribeQuorum,
        Command::InitializeCluster(InitializeCluster {
            cluster_id: "c".into(),
            features: vec![("f".into(), 3)],
        }),
        Command::RegisterBroker(RegisterBroker {
            broker: BrokerId(4),
            cluster_id: Some("c".into()),
            incarnation_id: ID,
            endpoints: vec![endpoint],
            features: vec![("f".into(), range)],
            rack: Some(String::new()),
            log_dirs: vec![ID, Uuid::ZERO],
            fenced: true,
        }),
        Command::UnregisterBroker(BrokerId(0)),
        Command::FenceBroker(BrokerId(1)),
        Command::UnfenceBroker(BrokerId(2)),
        Command::ControlledShutdown(BrokerId(3)),
        Command::LoseDirectories(LoseDirectories {
            broker: BrokerId(3),
            broker_epoch: 7,
            directories: vec![ID, Uuid::ZERO],
            crashed: vec![ID],
            unsynced: vec![Uuid([8; 16])],
            syncs_by_default: true,
        }),
        change_state(BrokerStateChange::Fence),
        change_state(BrokerStateChange::Unfence),
        change_state(BrokerStateChange::ControlledShutdown),
        Command::CreateTopics(CreateTopics {
            topics: vec![
                NewTopic::default(),
                NewTopic {
                    name: "t".into(),
                    assignments: vec![(PartitionIndex(0), vec![BrokerId(1), BrokerId(2)])],
                    configs: settings.clone(),
                    ..NewTopic::default()
                },
            ],
            validate_only: true,
        }),
        Command::AdoptTopic(AdoptTopic {
            name: "t".into(),
            id: ID,
            broker: BrokerId(1),
            partitions: vec![
                AdoptedPartition { directory: ID, last_epoch: None },
                AdoptedPartition { directory: ID, last_epoch: Some(LeaderEpoch(0)) },
            ],
            last_producer: Some(ProducerId(0)),
            configs: settings,
            validate_only: false,
        }),
        Command::DeleteTopics(DeleteTopics {
            topics: vec![TopicRef::Name("t".into()), TopicRef::Id(ID)],
        }),
        Command::CreatePartitions(CreatePartitions {
            topics: vec![
                MorePartitions { name: "t".into(), count: 9, assignments: None },
                MorePartitions {
                    name: "u".into(),
                    count: 2,
                    assignments: Some(vec![vec![BrokerId(5)], Vec::new()]),
                },
                MorePartitions { assignments: Some(Vec::new()), ..MorePartitions::default() },
            ],
            validate_only: true,
        }),
        Command::AlterConfigs(AlterConfigs { resources: resources(), validate_only: true }),
        Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
            resources: resources(),
            validate_only: false,
        }),
        Command::UpdateFeatures(UpdateFeatures {
            updates: vec![FeatureUpdate {
                name: "f".into(),
                level: -1,
                upgrade_type: UpgradeType::SafeDowngrade,
            }],
            validate_only: true,
        }),
        Command::AllocateProducerIds(AllocateProducerIds { broker: BrokerId(1), broker_epoch: -1 }),
        Command::AlterPartition(AlterPartition {
            broker: BrokerId(1),
            broker_epoch: 2,
            partitions: vec![PartitionAlteration {
                partition: PARTITION,
                leader_epoch: LeaderEpoch(4),
                partition_epoch: 5,
                new_isr: vec![(BrokerId(1), -1), (BrokerId(2), 6)],
                leader_recovering: true,
            }],
        }),
        Command::AssignReplicasToDirs(AssignReplicasToDirs {
            broker: BrokerId(1),
            broker_epoch: 2,
            replicas: vec![ReplicaDirectory { partition: PARTITION, directory: ID }],
        }),
        Command::ReassignPartitions(ReassignPartitions {
            partitions: [None, Some(vec![]), Some(vec![BrokerId(2)])]
                .map(|replicas| Reassignment {
                    topic: "t".into(),
                    partition: PartitionIndex(3),
                    replicas,
                })
                .into(),
            allow_replication_factor_change: true,
        }),
        Command::ElectLeaders(ElectLeaders { election: ElectionType::Unclean, partitions: None }),
        Command::ElectLeaders(ElectLeaders {
            election: ElectionType::Preferred,
            partitions: Some(vec![PARTITION]),
        }),
    ]
}

fn replies() -> Vec<CommandReply> {
    let error = || CommandError::new(ErrorCode::InvalidConfig, "no");
    let bare = || CommandError::bare(ErrorCode::InvalidConfig);
    let topic =
        CreatedTopic { id: ID, name: "t".into(), partitions: 3, replication_factor: i16::MAX };
    let altered = AlteredPartition {
        leader: Some(BrokerId(0)),
        leader_epoch: LeaderEpoch(1),
        isr: vec![BrokerId(0), BrokerId(2)],
        partition_epoch: 3,
        leader_recovering: true,
    };
    let leaderless = AlteredPartition { leader: None, ..altered.clone() };
    vec![
        CommandReply::Done,
        CommandReply::Quorum(QuorumProgress {
            leader: BrokerId(4),
            epoch: LeaderEpoch(2),
            high_watermark: EndOffset(8),
            voters: vec![MemberProgress {
                key: VOTER,
                log_end: EndOffset(9),
                last_heard_ms: 5,
                last_caught_up_ms: -1,
            }],
            observers: Vec::new(),
        }),
        CommandReply::ClusterInitialized { cluster_id: "c".into() },
        CommandReply::BrokerRegistered { epoch: i64::MAX },
        CommandReply::TopicsCreated(vec![Ok(topic), Err(error())]),
        CommandReply::TopicsDeleted(vec![
            DeletedTopic { id: ID, name: Some("t".into()), outcome: Ok(()) },
            DeletedTopic { id: Uuid::ZERO, name: None, outcome: Err(bare()) },
        ]),
        CommandReply::PartitionsCreated(vec![Ok(()), Err(error())]),
        CommandReply::ConfigsAltered(vec![
            (ConfigResource::all_brokers(), Ok(())),
            (ConfigResource::topic("t"), Err(bare())),
        ]),
        CommandReply::ProducerIds { first: ProducerId(1000), count: 1000 },
        CommandReply::PartitionsAltered(vec![
            (PARTITION, Ok(altered)),
            (PARTITION, Ok(leaderless)),
            (PARTITION, Err(error())),
        ]),
        CommandReply::ReplicasAssigned(vec![(PARTITION, Ok(())), (PARTITION, Err(error()))]),
        CommandReply::PartitionsReassigned(vec![Ok(()), Err(error())]),
        CommandReply::LeadersElected(vec![(PARTITION, Err(bare()))]),
    ]
}

#[test]
fn every_command_round_trips() {
    for command in commands() {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).as_ref(), Ok(&command));
        assert_eq!(command.encode(), bytes);
        // A truncated message may decode as another command or fail, but must never panic.
        (0..bytes.len()).for_each(|end| drop(Command::decode(&bytes[..end])));
    }
}

#[test]
fn every_outcome_round_trips() {
    let refused = Err(CommandError::new(ErrorCode::NotController, "elsewhere"));
    for outcome in replies().into_iter().map(Ok).chain([refused]) {
        let bytes = encode_outcome(&outcome);
        assert_eq!(decode_outcome(&bytes).as_ref(), Ok(&outcome));
        (0..bytes.len()).for_each(|end| drop(decode_outcome(&bytes[..end])));
    }
}

#[test]
fn unknown_kinds_and_codes_are_rejected() {
    assert_eq!(Command::decode(&[]), Err(WireError::Invalid("kind")));
    assert_eq!(decode_outcome(&[]), Err(WireError::Invalid("kind")));
    assert!(matches!(Command::decode(&[0xff]), Err(WireError::Malformed(_))));
    let unknown = message::ElectLeaders { election: 9, partitions: None };
    assert_eq!(ElectLeaders::read(unknown), Err(WireError::Invalid("election type")));
    let unknown = message::Error { code: 32_000, message: None };
    assert_eq!(CommandError::read(unknown), Err(WireError::Invalid("error code")));
}
