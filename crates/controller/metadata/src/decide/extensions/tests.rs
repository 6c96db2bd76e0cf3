//! These tests encode and decode each command, and round-trip each image through a snapshot.

use super::*;
use crate::command::{
    Command, CommandOutcome, InitializeCluster, RegisterBroker, decode_outcome, encode_outcome,
};
use crate::decide::tests::{TestCluster, broker};
use crate::decide::{DecideContext, Policy, decide};
use crate::extension::{QuotaChange, QuotaEntity, QuotaKey, describe_if_secret};
use crate::image::{ApplyError, FeatureRange, apply};
use crate::record::{ConfigRecord, FeatureLevelRecord, Kind, MetadataEntry};
use crate::version;
use headwater_security::acl::Fields;
use headwater_security::sasl::{ScramCredential, ScramHash};
use proptest::prelude::*;
use prost::Message as _;

fn run(image: &mut Image, now_ms: i64, command: Command) -> CommandOutcome {
    let command = Command::decode(&command.encode()).unwrap();
    let (mut ids, policy) = (|| [now_ms as u8; 16], Policy::free());
    let decision = decide(image, &command, &mut DecideContext::new(now_ms, &mut ids, &policy))?;
    *image =
        decision.records.iter().try_fold(image.clone(), |image, one| apply(&image, one)).unwrap();
    let loaded = image.to_records().try_fold(Image::default(), |image, one| apply(&image, &one));
    assert_eq!(loaded.unwrap(), *image);
    assert_eq!(image.config_resources().count(), 0, "DescribeConfigs shows none of it");
    decode_outcome(&encode_outcome(&Ok(decision.reply))).unwrap()
}

fn codes(image: &mut Image, command: Command) -> Vec<i16> {
    let items = run(image, 0, command).unwrap().into_items().unwrap();
    items.into_iter().map(|item| item.err().map_or(0, |error| error.code.code())).collect()
}

fn acl(name: &str) -> Acl {
    Acl::from_fields(Fields {
        resource_type: 2,
        name,
        pattern: 3,
        principal: "User:a",
        host: "*",
        operation: 3,
        permission: 3,
    })
    .unwrap()
}

fn scram(user: &str, iterations: Option<u32>) -> ScramChange {
    let credential = iterations
        .map(|count| ScramCredential::new(vec![1], "hunter2".into(), "hunter2".into(), count));
    ScramChange { user: user.into(), hash: ScramHash::Sha512, credential }
}

/// A cluster at the first level, whose broker supports the levels up to `max_level`.
fn cluster(max_level: i16) -> Image {
    let mut world = TestCluster::default();
    let features = vec![(version::FEATURE.into(), version::FIRST)];
    world
        .run(Command::InitializeCluster(InitializeCluster { cluster_id: "c".into(), features }))
        .unwrap();
    let features = vec![(version::FEATURE.into(), FeatureRange { min_level: 1, max_level })];
    world.run(Command::RegisterBroker(RegisterBroker { features, ..broker(7) })).unwrap();
    world.image
}

#[test]
fn a_new_subnet_must_be_valid_and_known_to_all_nodes() {
    let from = |host| acl("a").with_host(host).unwrap();
    let hosts = ["10.0.0.0/8", "10.0.0.0/33", "", "10.0.0.1"];
    let create = Command::CreateAcls(hosts.map(from).into());
    for (max_level, expected, level) in [(7, [35, 42, 42, 0], 3), (8, [0, 42, 42, 0], 8)] {
        let mut image = cluster(max_level);
        assert_eq!(codes(&mut image, create.clone()), expected);
        assert_eq!(image.feature_level(version::FEATURE), level);
    }
}

#[test]
fn the_subnets_of_an_older_release_load_and_can_be_deleted() {
    let stored = ["10.0.0.0/8", "10.0.0.0/33", ""].map(|host| acl("a").with_host(host).unwrap());
    let store = |image, acl: &Acl| apply(&image, &Record::Acl(acl.clone()).wrap().into());
    let image = &mut stored.iter().try_fold(cluster(7), store).unwrap();
    assert_eq!(codes(image, Command::CreateAcls(stored.to_vec())), [0, 42, 42]);
    let delete = Command::DeleteAcls(stored.iter().map(AclFilter::from).collect());
    assert_eq!(run(image, 0, delete).unwrap().into_acls().unwrap().concat(), stored);
    assert!(image.acls().is_empty());
}

#[test]
fn the_first_record_raises_the_level_once_all_nodes_support_it() {
    let create = Command::CreateAcls(vec![acl("a")]);
    let error = run(&mut cluster(2), 0, create.clone()).unwrap_err();
    assert_eq!(error.code, ErrorCode::UnsupportedVersion);
    assert!(error.to_string().contains("Broker 7 only supports versions 1-2"), "{error}");

    let mut image = cluster(3);
    assert_eq!(codes(&mut image, Command::AlterScram(vec![scram("nobody", None)])), [91]);
    assert_eq!(image.feature_level(version::FEATURE), version::FIRST);
    assert_eq!(codes(&mut image, create), [0]);
    assert_eq!(image.feature_level(version::FEATURE), version::SECURITY);
}

#[test]
fn an_unknown_record_is_damage_unless_the_level_explains_it() {
    let Kind::Config(known) = Record::Acl(acl("a")).wrap() else { panic!("no config") };
    let unknown = Kind::Config(ConfigRecord { value: Some("egA".into()), ..known }).into();
    let apply_at = |level: i16| {
        let level = FeatureLevelRecord { name: version::FEATURE.into(), level: level.into() };
        apply(&apply(&Image::default(), &Kind::FeatureLevel(level).into())?, &unknown)
    };
    assert_eq!(apply_at(version::SUPPORTED.max_level), Err(ApplyError::UnknownKind));
    assert!(apply_at(version::SUPPORTED.max_level + 1).is_ok());
}

#[test]
fn an_acl_exists_once_and_each_filter_lists_it() {
    let image = &mut Image::default();
    let acls = vec![acl("a"), acl("a"), acl(&"x".repeat(30_000))];
    assert_eq!(codes(image, Command::CreateAcls(acls)), [0, 0, 42]);
    let delete = |filters| Command::DeleteAcls(vec![AclFilter::default(); filters]);
    assert_eq!(
        run(image, 0, delete(RECORDS_PER_COMMAND_MAX + 1)).unwrap_err().code,
        ErrorCode::InvalidRequest
    );
    assert_eq!(run(image, 0, delete(2)).unwrap().into_acls().unwrap(), [[acl("a")], [acl("a")]]);
    assert!(image.acls().is_empty());
}

#[test]
fn each_scram_change_succeeds_or_fails_on_its_own() {
    let image = &mut Image::default();
    let users = [
        ("a", 4096),
        ("b", 16_384),
        ("c", 4095),
        ("d", 16_385),
        ("", 4096),
        ("e", 4096),
        ("e", 4096),
    ];
    let changes = users.map(|(user, count)| scram(user, Some(count))).into();
    assert_eq!(codes(image, Command::AlterScram(changes)), [0, 0, 93, 93, 93, 92, 92]);
    assert_eq!(
        codes(image, Command::AlterScram(vec![scram("a", None), scram("e", None)])),
        [0, 91]
    );
    assert!(image.scram_users().eq(["b"]));
}

#[test]
fn no_debug_and_no_dump_shows_a_key() {
    let (mut image, change) = (Image::default(), scram("alice", Some(4096)));
    let command = Command::AlterScram(vec![change.clone()]);
    run(&mut image, 0, command.clone()).unwrap();
    let password = ConfigRecord {
        resource_type: 4,
        name: "listener.name.a.ssl.key.password".into(),
        value: Some("hunter2".into()),
        ..Default::default()
    };
    let records = image.to_records().chain([Kind::Config(password).into()]).collect();
    let entry = MetadataEntry { records, continues: false };
    let stored = Record::Scram(change).stored_value();
    for shown in [
        format!("{command:?}"),
        format!("{image:?}"),
        format!("{entry:?}"),
        describe_if_secret(&entry.encode_to_vec()).unwrap(),
    ] {
        assert!(shown.contains("alice"), "{shown}");
        assert!(["hunter2", "104, 117", &stored].iter().all(|key| !shown.contains(key)), "{shown}");
    }
}

#[test]
fn a_token_is_valid_until_it_times_out_or_its_owner_expires_it() {
    let image = &mut Image::default();
    let create = Command::CreateToken {
        owner: "User:o".into(),
        requester: "User:q".into(),
        renewers: vec!["User:r".into()],
        lifetime_ms: 100,
        period_ms: 10,
    };
    let id = run(image, 1, create.clone()).unwrap().into_token().unwrap().id;
    let renew =
        |by: &str, period_ms| Command::RenewToken { id: id.clone(), by: by.into(), period_ms };
    let expire =
        |by: &str, period_ms| Command::ExpireToken { id: id.clone(), by: by.into(), period_ms };
    for (now_ms, command, expected) in [
        (2, renew("User:x", 5), Err(63)),
        (2, expire("User:x", -1), Err(63)),
        (11, renew("User:r", i64::MAX), Ok(101)),
        (12, expire("User:o", 3), Ok(15)),
        (16, renew("User:o", 5), Err(66)),
        (16, expire("User:o", 5), Err(66)),
        (16, expire("User:o", -1), Ok(16)),
        (16, renew("User:o", 5), Err(62)),
        (20, create.clone(), Ok(30)),
        (21, create, Ok(31)),
    ] {
        let expiry_ms =
            run(image, now_ms, command).map(|reply| reply.into_token().unwrap().expiry_ms);
        assert_eq!(expiry_ms.map_err(|error| error.code.code()), expected, "at {now_ms}");
    }
    run(image, 31, Command::RemoveExpiredTokens).unwrap();
    assert!(image.delegation_tokens().map(|token| token.expiry_ms).eq([31]));
}

#[test]
fn the_most_specific_quota_applies() {
    let (user, id, default) = (Some("u"), Some("c"), Some(""));
    let order = [
        (user, id),
        (user, default),
        (user, None),
        (default, id),
        (default, default),
        (default, None),
        (None, id),
        (None, default),
    ];
    let order = order.map(|(user, id)| QuotaEntity {
        user: user.map(Into::into),
        client_id: id.map(Into::into),
        ip: None,
    });
    let image = &mut Image::default();
    for entity in order.iter().rev() {
        let changes = vec![QuotaChange {
            entity: entity.clone(),
            values: vec![(QuotaKey::Fetch, Some(5.0))],
        }];
        assert_eq!(codes(image, Command::AlterQuotas { changes, validate_only: false }), [0]);
        assert_eq!(image.quotas().find(&order[0], QuotaKey::Fetch), Some((5.0, entity.clone())));
    }
    assert_eq!(image.quotas().find(&order[0], QuotaKey::Produce), None);
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_decided_or_rejected(kind in 1..10u8, body in proptest::collection::vec(0..40u8, 0..8)) {
        // The first three bytes begin the field `extension`.
        let bytes = [&[0xc2, 0x02, body.len() as u8 + 2, kind << 3 | 2, body.len() as u8], &body[..]].concat();
        let mut cluster = TestCluster::default();
        let _ = cluster.run(Command::decode(&bytes).unwrap());
        prop_assert_eq!(cluster.image.cluster_id(), None);
    }
}

#[test]
fn a_deleted_user_loses_the_tokens_that_it_owns_or_has_requested() {
    let image = &mut Image::default();
    let other_hash = |iterations| ScramChange { hash: ScramHash::Sha512, ..scram("a", iterations) };
    let own_hash = |iterations| ScramChange { hash: ScramHash::Sha256, ..scram("a", iterations) };
    for change in [own_hash(Some(4096)), other_hash(Some(4096))] {
        assert_eq!(codes(image, Command::AlterScram(vec![change])), [0]);
    }
    for (now_ms, owner, requester) in [(1, "a", "b"), (2, "b", "a"), (3, "b", "b")] {
        let (owner, requester) = (format!("User:{owner}"), format!("User:{requester}"));
        let (renewers, lifetime_ms, period_ms) = (vec!["User:a".into()], 100, 100);
        let create = Command::CreateToken { owner, requester, renewers, lifetime_ms, period_ms };
        run(image, now_ms, create).unwrap();
    }
    let before = image.clone();
    assert!(image.shares_credentials_with(&before));
    // `b` has never had a password, and `a` keeps one.
    assert_eq!(codes(image, Command::AlterScram(vec![own_hash(None), scram("b", None)])), [0, 91]);
    assert!(!image.shares_credentials_with(&before));
    assert_eq!(image.delegation_tokens().len(), 3);
    assert_eq!(codes(image, Command::AlterScram(vec![other_hash(None)])), [0]);
    assert_eq!(Vec::from_iter(image.delegation_tokens().map(|token| token.issued_ms)), [3]);
}
