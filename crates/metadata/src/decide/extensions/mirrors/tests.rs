//! These tests encode and decode each change, and round-trip each image through a snapshot.

use super::*;
use crate::command::{
    AllocateProducerIds, Command, CommandReply, CreatePartitions, CreateTopics, DeleteTopics,
    MorePartitions, NewTopic, TopicRef,
};
use crate::decide::tests::{World, broker, create as new_topic};
use crate::extension::{Extension, SourceTopic};
use crate::image::apply;
use headwater_types::{BrokerId, PartitionIndex, Uuid};

const SOURCE_ID: TopicId = Uuid([7; 16]);

/// The codes of the items, or the code of the whole command.
fn run(world: &mut World, change: MirrorChange) -> Result<Vec<ErrorCode>, ErrorCode> {
    let command = Command::from(Extension::Mirror { name: "old".into(), change });
    let reply =
        world.run(Command::decode(&command.encode()).unwrap()).map_err(|error| error.code)?;
    let loaded =
        world.image.to_records().try_fold(Image::default(), |image, one| apply(&image, &one));
    assert_eq!(loaded.unwrap(), world.image);
    let items = Reply::items(reply).unwrap().into_iter();
    Ok(items.map(|item| item.err().map_or(ErrorCode::None, |error| error.code)).collect())
}

fn creation(settings: &[(&str, &str)]) -> MirrorChange {
    let settings = settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    MirrorChange::Create {
        source_cluster_id: "source".into(),
        settings: MirrorSettings(settings.collect()),
    }
}

fn orders(partitions: i32, source_id: TopicId) -> MirrorChange {
    let topic = NewTopic { partitions, ..new_topic("orders") };
    MirrorChange::AddTopics(vec![SourceTopic { topic, source_id, epoch: LeaderEpoch(40) }])
}

fn state(state: MirrorState) -> MirrorChange {
    MirrorChange::SetState { topics: Vec::new(), state, fences_source: false }
}

fn stopping(is_forced: bool) -> MirrorChange {
    MirrorChange::Stop { topics: vec![(SOURCE_ID, 9)], is_forced, is_whole: true }
}

fn failure(partition: i32) -> MirrorChange {
    let at = TopicPartition { topic: SOURCE_ID, partition: PartitionIndex(partition) };
    MirrorChange::Fail(vec![(at, "truncated".into())])
}

fn one_broker() -> World {
    let mut world = World::default();
    world.run(Command::RegisterBroker(broker(1))).unwrap();
    world
}

fn mirroring() -> World {
    let mut world = one_broker();
    run(&mut world, creation(&[])).unwrap();
    assert_eq!(run(&mut world, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::None]));
    world
}

fn epochs(world: &World) -> Vec<i32> {
    let topic = world.image.topic_named("orders").unwrap();
    topic.partitions().map(|(_, partition)| partition.leader_epoch.0).collect()
}

fn entry(world: &World) -> &MirrorTopic {
    world.image.mirror_topic("orders").unwrap()
}

fn delete_orders(world: &mut World) -> Result<(), ErrorCode> {
    let topics = vec![TopicRef::Name("orders".into())];
    let reply = world.run(Command::DeleteTopics(DeleteTopics { topics })).unwrap();
    let CommandReply::TopicsDeleted(mut results) = reply else { panic!("{reply:?}") };
    results.remove(0).outcome.map_err(|error| error.code)
}

#[test]
fn a_copy_keeps_its_id_and_only_the_source_changes_it() {
    let mut world = mirroring();
    assert_eq!((entry(&world).id, epochs(&world)), (SOURCE_ID, vec![40, 40]));
    run(&mut world, MirrorChange::RaiseEpochs(vec![(SOURCE_ID, LeaderEpoch(50))])).unwrap();
    run(&mut world, orders(3, SOURCE_ID)).unwrap();
    assert_eq!(epochs(&world), [50, 50, 40]);
    assert_eq!(run(&mut world, orders(4, Uuid([8; 16]))), Ok(vec![ErrorCode::InvalidRequest]));
    assert_eq!(delete_orders(&mut world), Err(ErrorCode::PolicyViolation));
    let topics = vec![MorePartitions { name: "orders".into(), count: 9, assignments: None }];
    world
        .run(Command::CreatePartitions(CreatePartitions { topics, validate_only: false }))
        .unwrap();
    assert_eq!(epochs(&world).len(), 3);
    assert_eq!(run(&mut world, MirrorChange::Delete), Err(ErrorCode::PolicyViolation));
}

#[test]
fn a_stop_raises_the_epochs_once_and_is_final() {
    let mut world = mirroring();
    assert_eq!(run(&mut world, stopping(false)), Err(ErrorCode::InvalidRequest));
    run(&mut world, state(MirrorState::Stopping)).unwrap();
    for _ in 0..2 {
        run(&mut world, stopping(false)).unwrap();
        assert_eq!((entry(&world).stop_epoch.0, epochs(&world)), (1040, vec![1040, 1040]));
    }
    assert_eq!(world.image.mirror("old").unwrap().state, MirrorState::Stopped);
    assert_eq!(run(&mut world, state(MirrorState::Mirroring)), Err(ErrorCode::InvalidRequest));
    assert_eq!(delete_orders(&mut world), Ok(()));
    run(&mut world, orders(2, SOURCE_ID)).unwrap();
    assert_eq!(world.image.topic_count(), 0, "a deleted topic does not come back");
    run(&mut world, MirrorChange::Delete).unwrap();
    assert_eq!(world.image.mirror_entries().count(), 0);
}

#[test]
fn a_failed_topic_stops_only_by_force() {
    let mut world = mirroring();
    run(&mut world, failure(1)).unwrap();
    assert_eq!([0, 1].map(|index| entry(&world).is_fetched(PartitionIndex(index))), [true, false]);
    run(&mut world, state(MirrorState::Stopping)).unwrap();
    assert_eq!(run(&mut world, stopping(false)), Err(ErrorCode::InvalidRequest));
    run(&mut world, stopping(true)).unwrap();
    assert!(!entry(&world).is_read_only());
}

#[test]
fn recovery_replaces_the_topic_or_keeps_it() {
    let mut world = mirroring();
    run(&mut world, state(MirrorState::Recovering)).unwrap();
    assert_eq!(entry(&world).state, MirrorState::Mirroring, "it has not failed");
    run(&mut world, failure(0)).unwrap();
    run(&mut world, state(MirrorState::Recovering)).unwrap();
    let topic = NewTopic { partitions: 2, replication_factor: 3, ..new_topic("orders") };
    let too_wide = SourceTopic { topic, source_id: SOURCE_ID, epoch: LeaderEpoch(0) };
    let codes = run(&mut world, MirrorChange::AddTopics(vec![too_wide]));
    assert_eq!(
        (codes, entry(&world).id),
        (Ok(vec![ErrorCode::InvalidReplicationFactor]), SOURCE_ID)
    );
    run(&mut world, orders(2, SOURCE_ID)).unwrap();
    run(&mut world, failure(0)).unwrap();
    assert!(world.image.was_deleted(SOURCE_ID) && entry(&world).is_fetched(PartitionIndex(0)));
    assert_eq!((entry(&world).source_id, epochs(&world)), (SOURCE_ID, vec![41, 41]));
}

#[test]
fn only_a_reverse_mirror_takes_over_a_topic() {
    let mut world = one_broker();
    let topics = vec![new_topic("orders")];
    world.run(Command::CreateTopics(CreateTopics { topics, validate_only: false })).unwrap();
    let id = world.image.topic_id("orders").unwrap();
    run(&mut world, creation(&[])).unwrap();
    assert_eq!(run(&mut world, orders(2, id)), Ok(vec![ErrorCode::TopicAlreadyExists]));
    let reverse = MirrorSettings([(MirrorSettings::REVERSE.to_owned(), "true".to_owned())].into());
    run(&mut world, MirrorChange::Alter(reverse)).unwrap();
    assert_eq!(run(&mut world, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::TopicAlreadyExists]));
    run(&mut world, orders(2, id)).unwrap();
    assert_eq!((entry(&world).is_read_only(), epochs(&world)), (true, vec![40, 40]));
}

#[test]
fn the_first_mirror_moves_the_producer_ids() {
    let mut world = one_broker();
    let broker_epoch = world.image.broker(BrokerId(1)).unwrap().epoch;
    let block = AllocateProducerIds { broker: BrokerId(1), broker_epoch };
    world.run(Command::AllocateProducerIds(block)).unwrap();
    run(&mut world, creation(&[])).unwrap();
    let next = world.image.next_producer_id();
    assert!(next > 0 && next % MIRROR_PRODUCER_ID_STEP == 0, "{next}");
    run(&mut world, MirrorChange::Delete).unwrap();
    run(&mut world, creation(&[])).unwrap();
    assert_eq!(
        (world.image.next_producer_id(), world.image.early_producer_ids_end()),
        (next, 1000)
    );
}

#[test]
fn marks_are_set_and_cleared() {
    let mut world = mirroring();
    run(&mut world, MirrorChange::Mark { keys: vec!["a".into(), "b".into()], is_set: true })
        .unwrap();
    run(&mut world, MirrorChange::Mark { keys: vec!["a".into()], is_set: false }).unwrap();
    assert!(world.image.mirror_marks("old").eq(["b"]));
}

#[test]
fn debug_shows_no_secret() {
    let mut world = one_broker();
    let change = creation(&[("sasl.jaas.config", "hunter2"), ("bootstrap.servers", "kafka:9092")]);
    run(&mut world, change.clone()).unwrap();
    let text = format!("{change:?} {:?} {:?}", world.records, world.image);
    assert!(text.contains("kafka:9092") && !text.contains("hunter2"), "{text}");
}

#[test]
fn raising_the_leader_epoch_keeps_the_former_isr() {
    let mut world = one_broker();
    world.run(Command::RegisterBroker(broker(2))).unwrap();
    run(&mut world, creation(&[])).unwrap();
    run(&mut world, orders(1, SOURCE_ID)).unwrap();
    world.run(Command::FenceBroker(BrokerId(2))).unwrap();
    run(&mut world, MirrorChange::RaiseEpochs(vec![(SOURCE_ID, LeaderEpoch(50))])).unwrap();
    assert_eq!(epochs(&world), [50]);
    let topic = world.image.topic(SOURCE_ID).unwrap();
    assert_eq!(topic.partition_state(PartitionIndex(0)).unwrap().former_isr, [BrokerId(2)]);
}
