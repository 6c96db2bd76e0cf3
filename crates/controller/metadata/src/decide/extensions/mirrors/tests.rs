//! Tests the controller's handling of mirror changes. Each change is also encoded and decoded, and each image is
//! round-tripped through a snapshot.

use super::*;
use crate::command::{
    AllocateProducerIds, Command, CommandReply, CreatePartitions, CreateTopics, DeleteTopics,
    MorePartitions, NewTopic, TopicRef,
};
use crate::decide::tests::{TestCluster, broker, create as new_topic};
use crate::extension::{Cut, SourceTopic};
use crate::image::apply;
use crate::limits::MIRROR_PRODUCER_ID_STEP;
use headwater_types::{BrokerId, EndOffset, Offset, PartitionIndex, Uuid};

const SOURCE_ID: TopicId = Uuid([7; 16]);

/// Runs a change to a mirror. Returns each item's error code, or the code that rejected the whole command.
fn run(cluster: &mut TestCluster, change: MirrorChange) -> Result<Vec<ErrorCode>, ErrorCode> {
    let command = Command::Mirror { name: "old".into(), change };
    let reply =
        cluster.run(Command::decode(&command.encode()).unwrap()).map_err(|error| error.code)?;
    let loaded =
        cluster.image.to_records().try_fold(Image::default(), |image, one| apply(&image, &one));
    assert_eq!(loaded.unwrap(), cluster.image);
    let items = reply.into_items().unwrap().into_iter();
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

fn one_broker() -> TestCluster {
    let mut cluster = TestCluster::default();
    cluster.run(Command::RegisterBroker(broker(1))).unwrap();
    cluster
}

fn mirroring() -> TestCluster {
    let mut cluster = one_broker();
    run(&mut cluster, creation(&[])).unwrap();
    assert_eq!(run(&mut cluster, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::None]));
    cluster
}

fn epochs(cluster: &TestCluster) -> Vec<i32> {
    let topic = cluster.image.topic_named("orders").unwrap();
    topic.partitions().map(|(_, partition)| partition.leader_epoch.0).collect()
}

fn entry(cluster: &TestCluster) -> &MirrorTopic {
    cluster.image.mirror_topic("orders").unwrap()
}

fn delete_orders(cluster: &mut TestCluster) -> Result<(), ErrorCode> {
    let topics = vec![TopicRef::Name("orders".into())];
    let reply = cluster.run(Command::DeleteTopics(DeleteTopics { topics })).unwrap();
    let CommandReply::TopicsDeleted(mut results) = reply else { panic!("{reply:?}") };
    results.remove(0).outcome.map_err(|error| error.code)
}

#[test]
fn a_copy_keeps_its_id_and_only_the_source_changes_it() {
    let mut cluster = mirroring();
    assert_eq!((entry(&cluster).id, epochs(&cluster)), (SOURCE_ID, vec![40, 40]));
    run(&mut cluster, MirrorChange::RaiseEpochs(vec![(SOURCE_ID, LeaderEpoch(50))])).unwrap();
    run(&mut cluster, orders(3, SOURCE_ID)).unwrap();
    assert_eq!(epochs(&cluster), [50, 50, 40]);
    assert_eq!(run(&mut cluster, orders(4, Uuid([8; 16]))), Ok(vec![ErrorCode::InvalidRequest]));
    assert_eq!(delete_orders(&mut cluster), Err(ErrorCode::PolicyViolation));
    let topics = vec![MorePartitions { name: "orders".into(), count: 9, assignments: None }];
    cluster
        .run(Command::CreatePartitions(CreatePartitions { topics, validate_only: false }))
        .unwrap();
    assert_eq!(epochs(&cluster).len(), 3);
    assert_eq!(run(&mut cluster, MirrorChange::Delete), Err(ErrorCode::PolicyViolation));
}

#[test]
fn only_another_topics_dead_letters_are_marked() {
    use headwater_security::acl::{Acl, Operation, Resource, ResourceType};
    let create = |cluster: &mut TestCluster, name: &str| {
        let topics = vec![new_topic(name)];
        cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false })).unwrap();
    };
    for (steps, marks) in [
        ("letters", &["Headwater:awaits-topic"][..]),
        ("letters create", &[]),
        ("letters mirror", &[]),
        ("mirror mirror-letters", &[]),
        ("mirror-letters create", &["Headwater:recreated"]),
        ("create letters delete", &[]),
        ("create letters delete return", &[]),
        ("create letters delete create", &["Headwater:recreated"]),
        ("letters create delete create", &["Headwater:recreated"]),
        ("create letters delete mirror", &["Headwater:recreated"]),
    ] {
        let (mut cluster, mut deleted) = (one_broker(), TopicId::ZERO);
        let acl = Acl::deny("User:a", Operation::Read, Resource::literal(ResourceType::Topic, "t"));
        cluster.run(Command::CreateAcls(vec![acl.unwrap()])).unwrap();
        run(&mut cluster, creation(&[])).unwrap();
        for step in steps.split(' ') {
            match step {
                "letters" => create(&mut cluster, "orders.iceberg-dlq"),
                "create" => create(&mut cluster, "orders"),
                "mirror-letters" => {
                    let topic = NewTopic { partitions: 1, ..new_topic("orders.iceberg-dlq") };
                    let change = MirrorChange::AddTopics(vec![SourceTopic {
                        topic,
                        source_id: Uuid([78; 16]),
                        epoch: LeaderEpoch(40),
                    }]);
                    assert_eq!(run(&mut cluster, change), Ok(vec![ErrorCode::None]));
                }
                "delete" => {
                    deleted = cluster.image.topic_named("orders").unwrap().id;
                    delete_orders(&mut cluster).unwrap();
                }
                _ => {
                    let id = if step == "return" { deleted } else { Uuid([77; 16]) };
                    assert_eq!(run(&mut cluster, orders(1, id)), Ok(vec![ErrorCode::None]));
                }
            }
        }
        let resource = Resource::literal(ResourceType::Topic, "@deleted:orders.iceberg-dlq");
        let acls = cluster.image.acls();
        let has = |it: &&str| acls.contains(&Acl::deny(it, Operation::Read, resource).unwrap());
        assert!(marks.iter().all(has) && acls.len() == marks.len() + 1, "{steps}");
    }
}

#[test]
fn a_stop_raises_the_epochs_once_and_is_final() {
    let mut cluster = mirroring();
    assert_eq!(run(&mut cluster, stopping(false)), Err(ErrorCode::InvalidRequest));
    run(&mut cluster, state(MirrorState::Stopping)).unwrap();
    for _ in 0..2 {
        run(&mut cluster, stopping(false)).unwrap();
        assert_eq!((entry(&cluster).stop_epoch.0, epochs(&cluster)), (1040, vec![1040, 1040]));
    }
    assert_eq!(cluster.image.mirror("old").unwrap().state, MirrorState::Stopped);
    assert_eq!(run(&mut cluster, state(MirrorState::Mirroring)), Err(ErrorCode::InvalidRequest));
    assert_eq!(delete_orders(&mut cluster), Ok(()));
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    assert_eq!(cluster.image.topic_count(), 0, "a deleted topic does not come back");
    run(&mut cluster, MirrorChange::Delete).unwrap();
    assert_eq!(cluster.image.mirror_entries().count(), 0);
}

#[test]
fn a_failed_topic_stops_only_by_force() {
    let mut cluster = mirroring();
    run(&mut cluster, failure(1)).unwrap();
    assert_eq!(
        [0, 1].map(|index| entry(&cluster).is_fetched(PartitionIndex(index))),
        [true, false]
    );
    run(&mut cluster, state(MirrorState::Stopping)).unwrap();
    assert_eq!(run(&mut cluster, stopping(false)), Err(ErrorCode::InvalidRequest));
    run(&mut cluster, stopping(true)).unwrap();
    assert!(!entry(&cluster).is_read_only());
}

#[test]
fn recovery_replaces_the_topic_or_keeps_it() {
    let mut cluster = mirroring();
    run(&mut cluster, state(MirrorState::Recovering)).unwrap();
    assert_eq!(entry(&cluster).state, MirrorState::Mirroring, "it has not failed");
    run(&mut cluster, failure(0)).unwrap();
    run(&mut cluster, state(MirrorState::Recovering)).unwrap();
    let topic = NewTopic { partitions: 2, replication_factor: 3, ..new_topic("orders") };
    let too_wide = SourceTopic { topic, source_id: SOURCE_ID, epoch: LeaderEpoch(0) };
    let codes = run(&mut cluster, MirrorChange::AddTopics(vec![too_wide]));
    assert_eq!(
        (codes, entry(&cluster).id),
        (Ok(vec![ErrorCode::InvalidReplicationFactor]), SOURCE_ID)
    );
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    run(&mut cluster, failure(0)).unwrap();
    assert!(cluster.image.was_deleted(SOURCE_ID) && entry(&cluster).is_fetched(PartitionIndex(0)));
    assert_eq!((entry(&cluster).source_id, epochs(&cluster)), (SOURCE_ID, vec![41, 41]));
}

fn cut(leader_epoch: i32, shrinks_isr: bool) -> MirrorChange {
    let cut = Cut {
        partition: TopicPartition { topic: SOURCE_ID, partition: PartitionIndex(0) },
        offset: Offset(7),
        old_end: EndOffset(9),
        epochs: vec![(LeaderEpoch(2), Offset(7))],
        leader_epoch: LeaderEpoch(leader_epoch),
        saved_in: "saved".into(),
        records: 2,
    };
    MirrorChange::Cut { cuts: vec![cut], shrinks_isr }
}

fn begin_recovery(cluster: &mut TestCluster) {
    run(cluster, failure(0)).unwrap();
    run(cluster, state(MirrorState::Recovering)).unwrap();
}

#[test]
fn a_cut_is_recorded_once_and_late_commands_do_not_disturb_it() {
    let mut cluster = mirroring();
    assert_eq!(run(&mut cluster, cut(41, false)), Err(ErrorCode::InvalidRequest));
    begin_recovery(&mut cluster);
    run(&mut cluster, MirrorChange::Recovered(SOURCE_ID)).unwrap();
    assert_eq!(run(&mut cluster, cut(40, false)), Err(ErrorCode::InvalidRequest));
    run(&mut cluster, cut(41, false)).unwrap();
    assert_eq!(run(&mut cluster, cut(42, false)), Err(ErrorCode::InvalidRequest));
    run(&mut cluster, failure(1)).unwrap();
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    assert!(entry(&cluster).is_being_cut());
    run(&mut cluster, MirrorChange::Recovered(SOURCE_ID)).unwrap();
    assert!(entry(&cluster).is_fetched(PartitionIndex(0)));
    assert_eq!((entry(&cluster).id, epochs(&cluster)), (SOURCE_ID, vec![41, 40]));
}

#[test]
fn the_latest_cuts_outlive_the_mirror_but_not_the_topic() {
    let mut cluster = mirroring();
    for epoch in 41..=60 {
        begin_recovery(&mut cluster);
        run(&mut cluster, cut(epoch, false)).unwrap();
        run(&mut cluster, MirrorChange::Recovered(SOURCE_ID)).unwrap();
    }
    run(&mut cluster, stopping(true)).unwrap();
    run(&mut cluster, MirrorChange::Delete).unwrap();
    let kept = cluster.image.cuts(SOURCE_ID).unwrap().iter().map(|cut| cut.leader_epoch.0);
    assert_eq!(kept.collect::<Vec<_>>(), (45..=60).collect::<Vec<_>>());
    delete_orders(&mut cluster).unwrap();
    assert_eq!(cluster.image.cuts(SOURCE_ID), None);
}

#[test]
fn a_new_copy_keeps_the_settings_that_the_mirror_does_not_set() {
    let mut cluster = one_broker();
    run(&mut cluster, creation(&[])).unwrap();
    let with = |configs: &[(&str, &str)], source_id| {
        let configs = configs.iter().map(|&(name, value)| (name.into(), Some(value.into())));
        let topic = NewTopic { configs: configs.collect(), ..new_topic("orders") };
        let topic = NewTopic { partitions: 1, ..topic };
        MirrorChange::AddTopics(vec![SourceTopic { topic, source_id, epoch: LeaderEpoch(0) }])
    };
    let old = [("min.insync.replicas", "3"), ("retention.ms", "5")];
    run(&mut cluster, with(&old, SOURCE_ID)).unwrap();
    begin_recovery(&mut cluster);
    run(&mut cluster, with(&[("retention.ms", "6")], Uuid([8; 16]))).unwrap();
    let topic = cluster.image.topic_named("orders").unwrap();
    let configs: Vec<_> = topic.configs.iter().map(|(name, value)| (&**name, &**value)).collect();
    assert_eq!(topic.id, Uuid([8; 16]));
    assert_eq!(configs, [("min.insync.replicas", "3"), ("retention.ms", "6")]);
}

#[test]
fn only_a_reverse_mirror_takes_over_a_topic() {
    let mut cluster = one_broker();
    let topics = vec![new_topic("orders")];
    cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false })).unwrap();
    let id = cluster.image.topic_id("orders").unwrap();
    run(&mut cluster, creation(&[])).unwrap();
    assert_eq!(run(&mut cluster, orders(2, id)), Ok(vec![ErrorCode::TopicAlreadyExists]));
    let reverse = MirrorSettings([(MirrorSettings::REVERSE.to_owned(), "true".to_owned())].into());
    run(&mut cluster, MirrorChange::Alter(reverse)).unwrap();
    assert_eq!(run(&mut cluster, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::TopicAlreadyExists]));
    run(&mut cluster, orders(2, id)).unwrap();
    assert_eq!((entry(&cluster).is_read_only(), epochs(&cluster)), (true, vec![40, 40]));
}

#[test]
fn the_first_mirror_moves_the_producer_ids() {
    let mut cluster = one_broker();
    let broker_epoch = cluster.image.broker(BrokerId(1)).unwrap().epoch;
    let block = AllocateProducerIds { broker: BrokerId(1), broker_epoch };
    cluster.run(Command::AllocateProducerIds(block)).unwrap();
    run(&mut cluster, creation(&[])).unwrap();
    let next = cluster.image.next_producer_id();
    assert!(next > 0 && next % MIRROR_PRODUCER_ID_STEP == 0, "{next}");
    run(&mut cluster, MirrorChange::Delete).unwrap();
    run(&mut cluster, creation(&[])).unwrap();
    assert_eq!(
        (cluster.image.next_producer_id(), cluster.image.early_producer_ids_end()),
        (next, 1000)
    );
}

#[test]
fn marks_are_set_and_cleared() {
    let mut cluster = mirroring();
    run(&mut cluster, MirrorChange::Mark { keys: vec!["a".into(), "b".into()], is_set: true })
        .unwrap();
    run(&mut cluster, MirrorChange::Mark { keys: vec!["a".into()], is_set: false }).unwrap();
    assert!(cluster.image.mirror_marks("old").eq(["b"]));
}

#[test]
fn debug_shows_no_secret() {
    let mut cluster = one_broker();
    let change = creation(&[("sasl.jaas.config", "hunter2"), ("bootstrap.servers", "kafka:9092")]);
    run(&mut cluster, change.clone()).unwrap();
    let text = format!("{change:?} {:?} {:?}", cluster.records, cluster.image);
    assert!(text.contains("kafka:9092") && !text.contains("hunter2"), "{text}");
}

#[test]
fn raising_the_leader_epoch_keeps_the_former_isr() {
    let mut cluster = one_broker();
    cluster.run(Command::RegisterBroker(broker(2))).unwrap();
    run(&mut cluster, creation(&[])).unwrap();
    run(&mut cluster, orders(1, SOURCE_ID)).unwrap();
    cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
    run(&mut cluster, MirrorChange::RaiseEpochs(vec![(SOURCE_ID, LeaderEpoch(50))])).unwrap();
    assert_eq!(epochs(&cluster), [50]);
    let topic = cluster.image.topic(SOURCE_ID).unwrap();
    assert_eq!(topic.partition(PartitionIndex(0)).unwrap().former_isr, [BrokerId(2)]);
}

#[test]
fn a_stopped_mirror_starts_again_only_in_reverse() {
    let mut cluster = mirroring();
    let keys = vec!["accepted:0123456789ab".into(), "acl:a".into()];
    run(&mut cluster, MirrorChange::Mark { keys, is_set: true }).unwrap();
    for _ in 0..2 {
        run(&mut cluster, stopping(true)).unwrap();
        assert_eq!(run(&mut cluster, creation(&[])), Err(ErrorCode::DuplicateResource));
        run(&mut cluster, creation(&[(MirrorSettings::REVERSE, "true")])).unwrap();
        assert_eq!(run(&mut cluster, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::None]));
        assert!(entry(&cluster).is_fetched(PartitionIndex(0)));
        assert!(cluster.image.mirror_marks("old").eq(["acl:a"]));
    }
}

#[test]
fn a_deleted_copy_is_replaced_only_by_another_topic_of_its_name() {
    let mut cluster = mirroring();
    let stop =
        MirrorChange::Stop { topics: vec![(SOURCE_ID, -1)], is_forced: true, is_whole: false };
    run(&mut cluster, stop).unwrap();
    delete_orders(&mut cluster).unwrap();
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    assert_eq!(cluster.image.topic_count(), 0);
    run(&mut cluster, orders(2, Uuid([8; 16]))).unwrap();
    assert_eq!((entry(&cluster).id, entry(&cluster).is_read_only()), (Uuid([8; 16]), true));
}

fn mark_unused(cluster: &TestCluster) -> MirrorChange {
    let keys = vec![Mirror::unused_mark(cluster.image.topic_named("orders").unwrap())];
    MirrorChange::Mark { keys, is_set: true }
}

/// A frozen local topic with one partition, and the mark that has allowed its freeze.
fn frozen() -> (TestCluster, MirrorChange) {
    let mut cluster = one_broker();
    let topics = vec![NewTopic { partitions: 1, ..new_topic("orders") }];
    cluster.run(Command::CreateTopics(CreateTopics { topics, validate_only: false })).unwrap();
    run(&mut cluster, creation(&[])).unwrap();
    assert_eq!(run(&mut cluster, orders(2, SOURCE_ID)), Ok(vec![ErrorCode::TopicAlreadyExists]));
    let mark = mark_unused(&cluster);
    run(&mut cluster, mark.clone()).unwrap();
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    (cluster, mark)
}

#[test]
fn only_a_check_after_the_freeze_lets_a_copy_replace_a_local_topic() {
    let (mut cluster, early) = frozen();
    let states = [MirrorState::Recovering, MirrorState::Stopping, MirrorState::Mirroring];
    for change in states.map(state).into_iter().chain([early]) {
        run(&mut cluster, change).unwrap();
        run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
        assert!(entry(&cluster).is_frozen() && entry(&cluster).id != SOURCE_ID);
        assert_eq!(epochs(&cluster), [1]);
    }
    let late = mark_unused(&cluster);
    run(&mut cluster, late).unwrap();
    run(&mut cluster, orders(2, SOURCE_ID)).unwrap();
    assert_eq!((entry(&cluster).id, epochs(&cluster)), (SOURCE_ID, vec![40, 40]));
    assert!(entry(&cluster).is_fetched(PartitionIndex(1)));
    assert_eq!(cluster.image.mirror_marks("old").count(), 0);
}

#[test]
fn a_release_and_a_forced_stop_leave_a_frozen_topic_as_it_was() {
    let forced =
        |id| MirrorChange::Stop { topics: vec![(id, -1)], is_forced: true, is_whole: true };
    for change in [MirrorChange::Recovered, forced] {
        let (mut cluster, _) = frozen();
        let (id, late) = (entry(&cluster).id, mark_unused(&cluster));
        for change in [change(id), late, orders(2, SOURCE_ID)] {
            run(&mut cluster, change).unwrap();
        }
        assert_eq!(cluster.image.topic_named("orders").unwrap().id, id);
        assert_eq!((cluster.image.mirror_entries().count(), epochs(&cluster)), (0, vec![2]));
    }
}
