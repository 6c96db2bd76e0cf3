//! Tests the tiered storage commands. Each command is also encoded and decoded, and each image is round-tripped through
//! a snapshot.

use super::*;
use crate::command::{
    AdoptTopic, AdoptedPartition, Command, CommandReply, ConfigChange, ConfigOp, CreateTopics,
    DeleteTopics, IncrementalAlterConfigs, InitializeCluster, RegisterBroker, ResourceChanges,
    TopicRef,
};
use crate::decide::tests::{TestCluster, broker, create};
use crate::extension::{MirrorChange, MirrorSettings, MirrorState, TierStore};
use crate::image::{ConfigResource, FeatureRange, ImageBuilder, apply, delta};
use headwater_types::{BrokerId, LeaderEpoch, Offset, TopicPartition};

const STORED: Uuid = Uuid([7; 16]);

/// A cluster with one broker that supports `headwater.version` up to `max_level`.
fn cluster(max_level: i16) -> TestCluster {
    let mut cluster = TestCluster::default();
    let features = vec![(version::FEATURE.into(), version::FIRST)];
    let initialize = InitializeCluster { cluster_id: "c".into(), features };
    cluster.run(Command::InitializeCluster(initialize)).unwrap();
    let features = vec![(version::FEATURE.into(), FeatureRange { min_level: 1, max_level })];
    cluster.run(Command::RegisterBroker(RegisterBroker { features, ..broker(1) })).unwrap();
    cluster
}

fn run(cluster: &mut TestCluster, command: Command) -> Result<CommandReply, ErrorCode> {
    let command: Command = command;
    let reply = cluster.run(Command::decode(&command.encode()).unwrap());
    let loaded =
        cluster.image.to_records().try_fold(Image::default(), |image, one| apply(&image, &one));
    assert_eq!(loaded.unwrap(), cluster.image);
    reply.map_err(|error| error.code)
}

fn tiered(name: &str) -> NewTopic {
    let configs = vec![(REMOTE_STORAGE_ENABLE.to_owned(), Some("true".to_owned()))];
    NewTopic { partitions: 2, configs, ..create(name) }
}

fn creation(topics: Vec<NewTopic>) -> Command {
    Command::CreateTopics(CreateTopics { topics, validate_only: false })
}

fn switch(name: &str, value: &str) -> Command {
    let change = ConfigChange {
        name: REMOTE_STORAGE_ENABLE.to_owned(),
        op: ConfigOp::Set,
        value: Some(value.to_owned()),
    };
    let resource = ResourceChanges { resource: ConfigResource::topic(name), changes: vec![change] };
    let resources = vec![resource];
    Command::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only: false })
}

fn deletion(name: &str) -> Command {
    Command::DeleteTopics(DeleteTopics { topics: vec![TopicRef::Name(name.to_owned())] })
}

fn restoring(name: &str, tier_id: Uuid, partitions: i32) -> Command {
    Command::Tier(TierChange::Restore {
        name: name.to_owned(),
        tier_id,
        partitions,
        replication_factor: -1,
        epoch: LeaderEpoch(9),
        uploaded: vec![1],
        configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
    })
}

fn tier(cluster: &TestCluster, name: &str) -> Option<TierTopic> {
    cluster.image.tier_topic(cluster.image.topic_id(name)?).map(|tier| TierTopic::clone(tier))
}

fn deletions(cluster: &TestCluster) -> Vec<(&str, Uuid)> {
    cluster.image.tier_deletions().map(|one| (one.name.as_str(), one.tier_id)).collect()
}

#[test]
fn a_restored_cluster_avoids_the_producer_ids_of_its_original() {
    let mut world = cluster(version::TIERS);
    run(&mut world, restoring("t", Uuid([7; 16]), 2)).unwrap();
    assert!(world.image.next_producer_id() >= crate::limits::MIRROR_PRODUCER_ID_STEP);
}

#[test]
fn enabling_tiering_assigns_a_new_tier_id_and_ending_it_schedules_a_deletion() {
    let mut world = cluster(version::TIERS);
    run(&mut world, creation(vec![create("plain")])).unwrap();
    assert_eq!(world.image.feature_level(version::FEATURE), version::FIRST);
    run(&mut world, creation(vec![tiered("t")])).unwrap();
    assert_eq!(world.image.feature_level(version::FEATURE), version::TIERS);
    let first = tier(&world, "t").unwrap().tier_id;
    run(&mut world, switch("t", " TRUE")).unwrap();
    assert_eq!(tier(&world, "t").unwrap().tier_id, first);

    run(&mut world, switch("t", "false")).unwrap();
    assert_eq!((tier(&world, "t"), deletions(&world)), (None, vec![("t", first)]));
    run(&mut world, switch("t", "true")).unwrap();
    let second = tier(&world, "t").unwrap().tier_id;
    assert_ne!(second, first);

    run(&mut world, Command::Tier(TierChange::Deleted(first))).unwrap();
    run(&mut world, deletion("t")).unwrap();
    run(&mut world, deletion("plain")).unwrap();
    assert_eq!((world.image.tier_topics().count(), deletions(&world)), (0, vec![("t", second)]));
    assert_eq!(world.image.without_tier_deletions().tier_deletions().count(), 0);
}

#[test]
fn with_an_old_node_only_the_tiered_item_is_rejected() {
    let mut world = cluster(version::SECURITY);
    let reply = run(&mut world, creation(vec![tiered("t"), create("plain")])).unwrap();
    let CommandReply::TopicsCreated(results) = reply else { panic!("{reply:?}") };
    assert_eq!(results[0].as_ref().unwrap_err().code, ErrorCode::UnsupportedVersion);
    assert!(results[1].is_ok());
    let reply = run(&mut world, switch("plain", "true")).unwrap();
    let CommandReply::ConfigsAltered(results) = reply else { panic!("{reply:?}") };
    assert_eq!(results[0].1.as_ref().unwrap_err().code, ErrorCode::UnsupportedVersion);
    assert!(world.image.topic_named("plain").unwrap().configs.is_empty());
}

#[test]
fn an_upload_counts_only_for_the_current_tier_id_and_marks_the_topic_changed() {
    let mut world = cluster(version::TIERS);
    run(&mut world, creation(vec![tiered("t")])).unwrap();
    let TierTopic { topic_id, tier_id, .. } = tier(&world, "t").unwrap();
    let (before, count) = (world.image.clone(), world.records.len());
    let all = vec![(topic_id, tier_id, 1), (topic_id, STORED, 0), (topic_id, tier_id, 2)];
    for _ in 0..2 {
        run(&mut world, Command::Tier(TierChange::Uploaded(all.clone()))).unwrap();
    }
    assert_eq!(tier(&world, "t").unwrap().uploaded, BTreeSet::from([1]));
    assert_eq!(world.records.len(), count + 1);

    let mut builder = ImageBuilder::new(&before);
    builder.apply(&world.records[count]).unwrap();
    let (_, applied) = builder.finish_with_delta(&before, before.position());
    assert_eq!(applied, delta(&before, &world.image));
    assert!(applied.topics_changed.iter().map(|change| change.new.id).eq([topic_id]));
}

#[test]
fn a_topic_with_the_most_partitions_fits_its_record() {
    let uploaded = (0..).take(PARTITIONS_PER_TOPIC_MAX).collect();
    let topic = TierTopic { topic_id: STORED, tier_id: STORED, uploaded, resume_epoch: None };
    assert!(check_record_size(Record::TierTopic(topic)).is_ok());
}

#[test]
fn a_restore_creates_the_topic_once() {
    let mut world = cluster(version::TIERS);
    assert_eq!(run(&mut world, restoring("t", STORED, 1)), Err(ErrorCode::InvalidPartitions));
    for _ in 0..2 {
        run(&mut world, restoring("t", STORED, 2)).unwrap();
    }
    let topic = world.image.topic_named("t").unwrap().clone();
    assert!(topic.partitions().map(|(_, one)| one.leader_epoch.0).eq([9, 9]));
    assert!(topic.configs.keys().map(|name| &**name).eq([REMOTE_STORAGE_ENABLE, "retention.ms"]));
    let expected =
        TierTopic { topic_id: topic.id, tier_id: STORED, uploaded: [1].into(), resume_epoch: None };
    assert_eq!(tier(&world, "t"), Some(expected));

    assert_eq!(run(&mut world, restoring("other", STORED, 2)), Err(ErrorCode::InvalidRequest));
    let taken = run(&mut world, restoring("t", Uuid([8; 16]), 2));
    assert_eq!(taken, Err(ErrorCode::TopicAlreadyExists));
    run(&mut world, deletion("t")).unwrap();
    assert_eq!(run(&mut world, restoring("t", STORED, 2)), Err(ErrorCode::InvalidRequest));
}

#[test]
fn an_adopted_topic_is_tiered_by_its_configs() {
    let mut world = cluster(version::TIERS);
    let adopt = AdoptTopic {
        name: "t".to_owned(),
        id: STORED,
        broker: BrokerId(1),
        partitions: vec![AdoptedPartition { directory: broker(1).log_dirs[0], last_epoch: None }],
        last_producer: None,
        configs: tiered("t").configs,
        validate_only: false,
    };
    run(&mut world, Command::AdoptTopic(adopt)).unwrap();
    assert_eq!(tier(&world, "t").unwrap().topic_id, STORED);
}

#[test]
fn a_recovered_mirror_gets_a_new_tier_id_and_keeps_the_old_data() {
    let mut world = cluster(version::TIERS);
    let mirror = |change| Command::Mirror { name: "m".to_owned(), change };
    let source = SourceTopic { topic: tiered("t"), source_id: STORED, epoch: LeaderEpoch(1) };
    let add = mirror(MirrorChange::AddTopics(vec![source]));
    let settings = MirrorSettings::default();
    run(&mut world, mirror(MirrorChange::Create { source_cluster_id: "s".into(), settings }))
        .unwrap();
    run(&mut world, add.clone()).unwrap();
    let first = tier(&world, "t").unwrap().tier_id;

    let failed = TopicPartition { topic: STORED, partition: PartitionIndex(0) };
    run(&mut world, mirror(MirrorChange::Fail(vec![(failed, "cut".to_owned())]))).unwrap();
    let (topics, state) = (Vec::new(), MirrorState::Recovering);
    run(&mut world, mirror(MirrorChange::SetState { topics, state, fences_source: false }))
        .unwrap();
    run(&mut world, add).unwrap();
    assert_ne!(tier(&world, "t").unwrap().tier_id, first);
    assert_eq!((world.image.tier_topics().count(), deletions(&world)), (1, Vec::new()));
}

fn renewal(replaces: Uuid, token: u8) -> Command {
    let (generation, token) = (token.into(), Uuid([token; 16]));
    let store = TierStore { id: STORED, generation, token, previous_token: replaces };
    Command::Tier(TierChange::Renew { replaces, store })
}

/// A cluster with a recorded store, and a tiered partition on the brokers 1 and 2 that allows unclean elections.
fn replicated() -> (TestCluster, TopicPartition) {
    let mut world = cluster(version::RECOVERY);
    let features = vec![(version::FEATURE.into(), version::SUPPORTED)];
    run(&mut world, Command::RegisterBroker(RegisterBroker { features, ..broker(2) })).unwrap();
    let assignments = vec![(PartitionIndex(0), vec![BrokerId(1), BrokerId(2)])];
    let mut topic = NewTopic { assignments, configs: tiered("t").configs, ..create("t") };
    topic.configs.push(("unclean.leader.election.enable".into(), Some("true".into())));
    topic.configs.push(("min.insync.replicas".into(), Some("1".into())));
    run(&mut world, creation(vec![topic])).unwrap();
    run(&mut world, renewal(Uuid::ZERO, 1)).unwrap();
    let topic = world.image.topic_id("t").unwrap();
    (world, TopicPartition { topic, partition: PartitionIndex(0) })
}

fn state(world: &TestCluster, key: TopicPartition) -> crate::image::PartitionImage {
    world.image.topic(key.topic).unwrap().partition(key.partition).unwrap().clone()
}

#[test]
fn only_the_first_of_two_renewals_is_recorded() {
    let mut old = cluster(version::TIERS);
    assert_eq!(run(&mut old, renewal(Uuid::ZERO, 1)), Err(ErrorCode::UnsupportedVersion));
    let (mut world, _) = replicated();
    for token in [2, 3] {
        run(&mut world, renewal(Uuid([1; 16]), token)).unwrap();
        assert_eq!(world.image.tier_store().unwrap().token, Uuid([2; 16]));
    }
}

#[test]
fn an_unclean_election_is_recorded_until_tiering_ends() {
    let (mut world, key) = replicated();
    for id in [1, 2] {
        run(&mut world, Command::FenceBroker(BrokerId(id))).unwrap();
    }
    run(&mut world, Command::UnfenceBroker(BrokerId(2))).unwrap();
    assert_eq!(world.image.tier_partition(key).unclean_epoch, None);
    run(&mut world, Command::FenceBroker(BrokerId(2))).unwrap();
    run(&mut world, Command::UnfenceBroker(BrokerId(1))).unwrap();
    let elected = state(&world, key);
    assert_eq!(elected.leader, Some(BrokerId(1)));
    assert_eq!(world.image.tier_partition(key).unclean_epoch, Some(elected.leader_epoch));
    run(&mut world, deletion("t")).unwrap();
    assert_eq!(world.image.tier_partition(key).unclean_epoch, None);
}

#[test]
fn a_resumed_partition_has_a_new_epoch_and_ignores_the_old_leaders_start() {
    let (mut world, key) = replicated();
    let resume = TierChange::Resume { topic: key.topic, epoch: LeaderEpoch(7) };
    run(&mut world, Command::Tier(resume)).unwrap();
    let (epoch, resumed) = (LeaderEpoch(1_000_007), state(&world, key));
    assert_eq!((resumed.leader_epoch, resumed.isr), (epoch, vec![BrokerId(1)]));
    let tier_id = tier(&world, "t").unwrap().tier_id;
    for (start, epoch) in [(5, epoch), (4, epoch), (9, LeaderEpoch(0))] {
        let change = TierChange::MoveStart { partition: key, tier_id, start: Offset(start), epoch };
        run(&mut world, Command::Tier(change)).unwrap();
    }
    assert_eq!(tier(&world, "t").unwrap().resume_epoch, Some(epoch));
    assert_eq!(world.image.tier_partition(key).start, Some((Offset(5), epoch)));
}
