//! Tests each extension against its released encoding. The expected bytes were produced independently of prost, and
//! must never change.

use super::*;
use crate::command::{
    Command, CommandError, CommandReply, NewTopic, ReassignPartitions, decode_outcome,
    encode_outcome,
};
use crate::decide::{DecideContext, Policy, decide};
use crate::image::Image;
use crate::record::{ConfigRecord, MetadataRecord};
use headwater_security::acl::{AclFilter, Fields};
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid,
};
use prost::Message as _;

const ID: Uuid = Uuid([1; 16]);
const STORE: TierStore = TierStore { id: ID, generation: 3, token: SOURCE_ID, previous_token: ID };
const PARTITION: TopicPartition =
    TopicPartition { topic: ID, partition: headwater_types::PartitionIndex(1) };
const SOURCE_ID: Uuid = Uuid([2; 16]);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

fn acl() -> Acl {
    Acl::from_fields(Fields {
        resource_type: 2,
        name: "t",
        pattern: 3,
        principal: "U:a",
        host: "*",
        operation: 4,
        permission: 3,
    })
    .unwrap()
}

fn scram() -> ScramChange {
    let credential = ScramCredential::new(b"s".to_vec(), "k".into(), "v".into(), 4096);
    ScramChange { user: "u".into(), hash: ScramHash::Sha512, credential: Some(credential) }
}

fn quota() -> QuotaChange {
    let entity = QuotaEntity { user: Some("u".into()), client_id: Some("".into()), ip: None };
    QuotaChange { entity, values: vec![(QuotaKey::Produce, Some(5.0))] }
}

fn token() -> DelegationToken {
    DelegationToken {
        id: "i".into(),
        owner: "o".into(),
        requester: "q".into(),
        renewers: vec!["r".into()],
        issued_ms: 1,
        expiry_ms: 2,
        max_ms: 3,
    }
}

fn cut() -> Cut {
    Cut {
        partition: TopicPartition { topic: ID, partition: PartitionIndex(1) },
        offset: Offset(7),
        old_end: EndOffset(9),
        epochs: vec![(LeaderEpoch(2), Offset(7))],
        leader_epoch: LeaderEpoch(5),
        saved_in: "s".into(),
        records: 2,
    }
}

fn settings() -> MirrorSettings {
    MirrorSettings([("k".to_owned(), "v".to_owned())].into())
}

#[test]
fn commands_keep_their_bytes() {
    let mirror = |change| Command::Mirror { name: "m".into(), change };
    let topic = NewTopic {
        name: "t".into(),
        partitions: 2,
        replication_factor: 3,
        assignments: Vec::new(),
        configs: vec![("k".into(), Some("v".into()))],
    };
    let source = SourceTopic { topic, source_id: SOURCE_ID, epoch: LeaderEpoch(5) };
    let partition = TopicPartition { topic: ID, partition: PartitionIndex(1) };
    let create_token = Command::CreateToken {
        owner: "o".into(),
        requester: "q".into(),
        renewers: vec!["r".into()],
        lifetime_ms: 1,
        period_ms: 2,
    };
    let restore = TierChange::Restore {
        name: "t".into(),
        tier_id: ID,
        partitions: 2,
        replication_factor: 3,
        epoch: LeaderEpoch(5),
        uploaded: vec![1],
        configs: vec![("k".into(), "v".into())],
    };
    for (command, expected) in [
        (Command::CreateAcls(vec![acl()]), "c202170a150a13080212017418032203553a612a012a30043803"),
        (Command::DeleteAcls(vec![AclFilter::default()]), "c2020c120a0a080801180130013801"),
        (
            Command::AlterScram(vec![scram()]),
            "c202171a150a130a017510021a0c0a017312016b1a0176208020",
        ),
        (
            Command::AlterQuotas { changes: vec![quota()], validate_only: true },
            "c2022a22280a240a01751200221d0a1270726f64756365725f627974655f726174651100000000000014401001",
        ),
        (create_token, "c2020f2a0d0a016f1201711a017220012802"),
        (
            Command::RenewToken { id: "i".into(), by: "o".into(), period_ms: 1 },
            "c2020a32080a016912016f1801",
        ),
        (
            Command::ExpireToken { id: "i".into(), by: "o".into(), period_ms: 1 },
            "c2020a3a080a016912016f1801",
        ),
        (Command::RemoveExpiredTokens, "c202024200"),
        (
            mirror(MirrorChange::Create { source_cluster_id: "c".into(), settings: settings() }),
            "c202144a120a016d120d0a016312080a060a016b120176",
        ),
        (mirror(MirrorChange::Alter(settings())), "c2020f4a0d0a016d1a080a060a016b120176"),
        (mirror(MirrorChange::Delete), "c202074a050a016d2200"),
        (
            mirror(MirrorChange::SetState {
                topics: vec!["t".into()],
                state: MirrorState::Stopping,
                fences_source: true,
            }),
            "c2020e4a0c0a016d2a070a017410021801",
        ),
        (
            mirror(MirrorChange::AddTopics(vec![source])),
            "c2022e4a2c0a016d32270a250a0f0a0174100218032a060a016b1201761210020202020202020202020202020202021805",
        ),
        (
            mirror(MirrorChange::RaiseEpochs(vec![(ID, LeaderEpoch(5))])),
            "c2021d4a1b0a016d3a160a140a10010101010101010101010101010101011005",
        ),
        (
            mirror(MirrorChange::Fail(vec![(partition, "r".into())])),
            "c202224a200a016d421b0a190a140a10010101010101010101010101010101011001120172",
        ),
        (
            mirror(MirrorChange::Stop { topics: vec![(ID, 7)], is_forced: true, is_whole: true }),
            "c202214a1f0a016d4a1a0a140a1001010101010101010101010101010101100710011801",
        ),
        (
            mirror(MirrorChange::Mark { keys: vec!["k".into()], is_set: true }),
            "c2020c4a0a0a016d52050a016b1001",
        ),
        (
            mirror(MirrorChange::Cut { cuts: vec![cut()], shrinks_isr: true }),
            "c202324a300a016d5a2b0a270a140a1001010101010101010101010101010101100110071809220408021007280532017338021001",
        ),
        (
            mirror(MirrorChange::Recovered(ID)),
            "c202174a150a016d621001010101010101010101010101010101",
        ),
        (
            Command::Tier(TierChange::Uploaded(vec![(ID, SOURCE_ID, 1)])),
            "c2022c522a0a280a260a10010101010101010101010101010101011210020202020202020202020202020202021801",
        ),
        (Command::Tier(TierChange::Deleted(ID)), "c202145212121001010101010101010101010101010101"),
        (
            Command::Tier(TierChange::Renew { replaces: ID, store: STORE }),
            "c20250524e524c0a100101010101010101010101010101010112380a100101010101010101010101010101010110031a1002020202020202020202020202020202221001010101010101010101010101010101",
        ),
        (
            Command::Tier(TierChange::Resume { topic: ID, epoch: LeaderEpoch(5) }),
            "c2021852165a140a10010101010101010101010101010101011005",
        ),
        (
            Command::Tier(TierChange::MoveStart {
                partition: PARTITION,
                tier_id: SOURCE_ID,
                start: headwater_types::Offset(4),
                epoch: LeaderEpoch(5),
            }),
            "c2022e522c622a0a100101010101010101010101010101010110011a100202020202020202020202020202020220042805",
        ),
        (
            Command::Tier(restore),
            "c2022a52281a260a01741210010101010101010101010101010101011802200328053201013a060a016b120176",
        ),
    ] {
        let bytes = command.encode();
        assert_eq!(hex(&bytes), expected, "{command:?}");
        assert_eq!(Command::decode(&bytes).unwrap(), command);
    }
}

#[test]
fn the_balancers_commands_keep_their_bytes() {
    let replicas = vec![headwater_types::BrokerId(4)];
    let moves = vec![AutomaticMove { partition: PARTITION, partition_epoch: 7, replicas }];
    let command =
        ReassignPartitions { partitions: Vec::new(), allow_replication_factor_change: false };
    for (command, expected) in [
        (
            Command::Balance { moves, moves_per_broker_max: 5 },
            "c202215a1f0a1b0a140a1001010101010101010101010101010101100110071a01041005",
        ),
        (Command::ReassignPlanned { command, unpins: true }, "c2020662040a001001"),
        (Command::UnregisterController(headwater_types::BrokerId(4)), "c202026804"),
    ] {
        assert_eq!(hex(&command.encode()), expected);
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    }
}

#[test]
fn replies_keep_their_bytes() {
    for (reply, expected) in [
        (CommandReply::Items(vec![Ok(())]), "c202040a020a00"),
        (
            CommandReply::Acls(vec![vec![acl()]]),
            "c2021912170a150a13080212017418032203553a612a012a30043803",
        ),
        (CommandReply::Token(token()), "c202141a120a016912016f1a0171220172280130023803"),
    ] {
        let bytes = encode_outcome(&Ok(reply.clone()));
        assert_eq!(hex(&bytes), expected, "{reply:?}");
        assert_eq!(decode_outcome(&bytes).unwrap().unwrap(), reply);
    }
}

#[test]
fn records_keep_their_bytes() {
    let mirror = Mirror {
        name: "m".into(),
        source_cluster_id: "c".into(),
        settings: settings(),
        state: MirrorState::Paused,
        fences_source: true,
    };
    let topic = MirrorTopic {
        name: "t".into(),
        id: ID,
        mirror: "m".into(),
        source_cluster_id: "c".into(),
        source_id: SOURCE_ID,
        state: MirrorState::Stopped,
        failures: [(PartitionIndex(1), "r".to_owned())].into(),
        stop_epoch: LeaderEpoch(5),
        end_sum: 7,
    };
    for (record, expected) in [
        (Record::Acl(acl()), "ChMIAhIBdBgDIgNVOmEqASowBDgD"),
        (Record::RemoveAcl(acl()), "EhMIAhIBdBgDIgNVOmEqASowBDgD"),
        (Record::Scram(scram()), "GhMKAXUQAhoMCgFzEgFrGgF2IIAg"),
        (Record::Quota(quota()), "IiQKAXUSACIdChJwcm9kdWNlcl9ieXRlX3JhdGURAAAAAAAAFEA"),
        (Record::Token(token()), "KhIKAWkSAW8aAXEiAXIoATACOAM"),
        (Record::RemoveToken("i".into()), "MgFp"),
        (Record::Mirror(mirror), "OhQKAW0SAWMaCAoGCgFrEgF2IAEoAQ"),
        (Record::RemoveMirror("m".into()), "QgFt"),
        (
            Record::MirrorTopic(topic),
            "Sk4KAXQSEAEBAQEBAQEBAQEBAQEBAQEaAW0iAWMqEAICAgICAgICAgICAgICAgIwAzoZChQKEAEBAQEBAQEBAQEBAQEBAQEQARIBckAFSAc",
        ),
        (Record::RemoveMirrorTopic("t".into()), "UgF0"),
        (
            Record::MirrorMark { mirror: "m".into(), key: "k".into(), is_set: true },
            "WggKAW0SAWsYAQ",
        ),
        (Record::EarlyProducerIds(1000), "YOgH"),
        (Record::Cut(cut()), "igEnChQKEAEBAQEBAQEBAQEBAQEBAQEQARAHGAkiBAgCEAcoBTIBczgC"),
        (
            Record::TierTopic(TierTopic {
                topic_id: ID,
                tier_id: SOURCE_ID,
                uploaded: [1].into(),
                resume_epoch: None,
            }),
            "aicKEAEBAQEBAQEBAQEBAQEBAQESEAICAgICAgICAgICAgICAgIaAQE",
        ),
        (
            Record::TierStore(STORE),
            "ogE4ChABAQEBAQEBAQEBAQEBAQEBEAMaEAICAgICAgICAgICAgICAgIiEAEBAQEBAQEBAQEBAQEBAQE",
        ),
        (
            Record::TierPartition(
                PARTITION,
                TierPartition {
                    unclean_epoch: Some(LeaderEpoch(0)),
                    start: Some((headwater_types::Offset(4), LeaderEpoch(5))),
                },
            ),
            "qgEaChABAQEBAQEBAQEBAQEBAQEBEAEYACAEKAU",
        ),
        (Record::RemoveTierTopic(ID), "chABAQEBAQEBAQEBAQEBAQEB"),
        (
            Record::TierDeletion(TierDeletion { name: "t".into(), tier_id: ID }),
            "ehUKAXQSEAEBAQEBAQEBAQEBAQEBAQE",
        ),
        (Record::RemoveTierDeletion(ID), "ggEQAQEBAQEBAQEBAQEBAQEBAQ"),
        (
            Record::MoveMark { partition: PARTITION, is_set: true },
            "sgEYChQKEAEBAQEBAQEBAQEBAQEBAQEQARAB",
        ),
        (
            Record::Pins { topic: ID, partitions: vec![PartitionIndex(3)], is_set: true },
            "ugEXChABAQEBAQEBAQEBAQEBAQEBEgEDGAE",
        ),
        (
            Record::Placement {
                partition: PARTITION,
                replicas: vec![headwater_types::BrokerId(3)],
            },
            "wgEZChQKEAEBAQEBAQEBAQEBAQEBAQEQARIBAw",
        ),
        (Record::GrowthMark { topic: ID, is_set: true }, "ygEUChABAQEBAQEBAQEBAQEBAQEBEAE"),
    ] {
        assert_eq!(record.stored_value(), expected, "{record:?}");
        let kind = record.wrap();
        let Ok(OpenKind::Extension(read)) = OpenKind::read(&kind) else { panic!("{kind:?}") };
        assert_eq!(read, record);
    }
    let stored = MetadataRecord::from(Record::RemoveToken("i".into()).wrap()).encode_to_vec();
    assert_eq!(stored, b"\x42\x15\x08\x10\x12\x00\x22\x09extension\x2a\x04MgFp");
}

#[test]
fn a_real_config_is_plain() {
    let Kind::Config(wrapped) = Record::Acl(acl()).wrap() else { panic!("no config") };
    let config = Kind::Config(ConfigRecord { topic_id: None, ..wrapped });
    assert!(matches!(OpenKind::read(&config), Ok(OpenKind::Plain(_))));
}

#[test]
fn a_command_of_a_newer_version_is_passed_on_but_not_read() {
    // These bytes encode an extension command whose only field, number 1000, is unknown to this version.
    let bytes = b"\xc2\x02\x03\xc2\x3e\x00";
    let command = Command::decode(bytes).unwrap();
    assert_eq!(command.encode(), bytes);
    assert_eq!(format!("{command:?}"), r#"Unreadable(Invalid("kind"))"#, "the bytes may be secret");

    let (mut ids, policy) = (|| [1; 16], Policy::free());
    let context = &mut DecideContext::new(0, &mut ids, &policy);
    let error = decide(&Image::default(), &command, context).unwrap_err();
    let text = "a command or its outcome has no valid kind";
    assert_eq!(error, CommandError::new(ErrorCode::UnsupportedVersion, text));
}

#[test]
fn a_reply_of_a_newer_version_is_passed_on_but_not_read() {
    let bytes = b"\xc2\x02\x03\xc2\x3e\x00";
    let reply = decode_outcome(bytes).unwrap().unwrap();
    assert_eq!(reply.clone().into_items(), None);
    assert_eq!(encode_outcome(&Ok(reply)), bytes);
}
