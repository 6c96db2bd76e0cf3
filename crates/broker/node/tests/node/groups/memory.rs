//! Tests the memory budgets of the coordinators, and of automatic topic creation.

use super::*;
use headwater_metadata::command::{Command, CommandReply, CreateTopics, NewTopic};
use headwater_node::NodeEvent;
use headwater_node::start::registration;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_settings::Budget;
use headwater_types::{BrokerId, Uuid};

const BUDGET_BYTES: usize = 400_000;

fn limited() -> Broker {
    let mut settings = AT_ONCE.to_vec();
    settings.push(("group.coordinator.memory.bytes", "400000"));
    settings.push(("transaction.coordinator.memory.bytes", "400000"));
    coordinator_with(Options { settings, ..Options::default() })
}

/// Commits for the principal on a new connection.
fn commit_as(broker: &mut Broker, principal: &str, group: &str) -> ErrorCode {
    let connection = broker.connect();
    broker.worker.connection(connection).expect("connected").context.principal = principal.into();
    let response = broker.request_on(connection, 8, &committing(group, "t", 1));
    broker.disconnect(connection);
    code(response.topics[0].partitions[0].error_code)
}

/// Creates groups until the broker refuses one, and returns their number.
fn fill(broker: &mut Broker, principal: &str) -> usize {
    let is_refused =
        |number: &usize| match commit_as(broker, principal, &format!("{principal}{number}")) {
            ErrorCode::None => false,
            ErrorCode::PolicyViolation => true,
            other => panic!("{other:?}"),
        };
    (0..1_000).find(is_refused).expect("a rejection")
}

/// The used bytes and the rejections of a budget.
fn usage(broker: &Broker, name: &str) -> (usize, u64) {
    let all = broker.node.memory_usage(broker.now);
    let usage = all.iter().find(|usage| usage.name == name).expect("a budget");
    (usage.used_bytes, usage.refusals)
}

#[test]
fn one_principal_leaves_a_reserve_for_the_others() {
    let mut broker = limited();
    fill(&mut broker, "User:careless");
    let (used, rejections) = usage(&broker, "groups");
    assert!((BUDGET_BYTES * 3 / 4..BUDGET_BYTES * 7 / 8).contains(&used), "{used}");
    assert_eq!(rejections, 1);
    broker.advance_time(60_000);
    assert_eq!(commit_as(&mut broker, "User:careless", "later"), ErrorCode::PolicyViolation);
    assert!(fill(&mut broker, "User:other") > 0);
}

#[test]
fn a_full_budget_stops_only_growth() {
    let mut broker = limited();
    let joined = member_of(&mut broker, "g");
    let counts = ["a", "b", "c", "d", "e", "f"].map(|user| fill(&mut broker, user));
    assert_eq!(counts[5], 0, "{counts:?}");
    assert!(usage(&broker, "groups").0 <= BUDGET_BYTES);
    assert_eq!(code(broker.request(5, &joining("new", "")).error_code), ErrorCode::PolicyViolation);

    assert_eq!(commit_as(&mut broker, "a", "a0"), ErrorCode::None);
    let again = broker.request(5, &joining("g", &joined.member_id));
    assert_eq!((code(again.error_code), again.generation_id), (ErrorCode::None, 2));
    assert_eq!(
        code(broker.request(3, &syncing("g", &again, Vec::new())).error_code),
        ErrorCode::None
    );

    let groups_names = (0..counts[0]).map(|number| format!("a{number}").into()).collect();
    broker.request(2, &DeleteGroupsRequest { groups_names, ..Default::default() });
    broker.advance_time(1_000);
    assert!(fill(&mut broker, "z") > counts[0] / 2);
}

/// Commits the offset of partition 0 with metadata of this length.
fn commit_long(broker: &mut Broker, group: &str, bytes: usize) -> ErrorCode {
    let mut request = committing(group, "t", 1);
    request.topics[0].partitions[0].committed_metadata = Some("m".repeat(bytes).into());
    code(broker.request(8, &request).topics[0].partitions[0].error_code)
}

#[test]
fn existing_groups_have_a_bounded_overdraft() {
    let mut broker = limited();
    let counts = ["a", "b", "c", "d", "e", "f"].map(|user| fill(&mut broker, user));
    assert_eq!(commit_long(&mut broker, "new", 4_096), ErrorCode::PolicyViolation);

    // A restarted consumer has a new member id.
    let given = broker.request(5, &joining("a0", ""));
    assert_eq!(code(given.error_code), ErrorCode::MemberIdRequired);
    let joined = broker.request(5, &joining("a0", &given.member_id));
    let assignment = SyncGroupRequestAssignment {
        member_id: joined.member_id.clone(),
        assignment: vec![0; 10_000].into(),
        ..Default::default()
    };
    let synced = broker.request(3, &syncing("a0", &joined, vec![assignment]));
    assert_eq!(code(synced.error_code), ErrorCode::None);

    let grown = (1..counts[0])
        .take_while(|it| commit_long(&mut broker, &format!("a{it}"), 4_096) == ErrorCode::None);
    assert!((5..20).contains(&grown.count()));
    assert!((BUDGET_BYTES..BUDGET_BYTES * 5 / 4).contains(&usage(&broker, "groups").0));
}

#[test]
fn a_rejected_principal_causes_one_measurement_in_100_ms() {
    let mut broker = limited();
    fill(&mut broker, "a");
    assert_eq!(commit_as(&mut broker, "b", "b0"), ErrorCode::None);
    let groups_names = (0..20).map(|number| format!("a{number}").into()).collect();
    broker.request(2, &DeleteGroupsRequest { groups_names, ..Default::default() });
    assert_eq!(commit_as(&mut broker, "a", "new"), ErrorCode::PolicyViolation);
    broker.advance_time(100);
    assert_eq!(commit_as(&mut broker, "a", "new"), ErrorCode::None);
}

#[test]
fn a_known_producer_begins_a_wide_transaction_when_the_budget_is_full() {
    use headwater_protocol::messages::add_partitions_to_txn::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
    };
    let mut settings = AT_ONCE.to_vec();
    settings
        .extend([("transaction.coordinator.memory.bytes", "100000"), ("num.partitions", "800")]);
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    let topic = MetadataRequestTopic { name: Some("wide".into()), ..Default::default() };
    broker.request(9, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
    broker
        .request(3, &FindCoordinatorRequest { key: "a".into(), key_type: 1, ..Default::default() });
    let mut init = |number: usize| {
        let transactional_id = Some(number.to_string().into());
        let usual = InitProducerIdRequest { transaction_timeout_ms: 60_000, ..Default::default() };
        broker.request(5, &InitProducerIdRequest { transactional_id, ..usual })
    };
    let first = init(0);
    assert!((1..100).any(|number| code(init(number).error_code) == ErrorCode::PolicyViolation));
    let partitions = (0..800).collect();
    let topic = AddPartitionsToTxnTopic { name: "wide".into(), partitions, ..Default::default() };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "0".into(),
        v3_and_below_producer_id: first.producer_id,
        v3_and_below_producer_epoch: first.producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let added = broker.request(3, &request).results_by_topic_v3_and_below;
    assert_eq!(code(added[0].results_by_partition[0].partition_error_code), ErrorCode::None);
}

#[test]
fn loaded_groups_count() {
    let mut broker = limited();
    let count = fill(&mut broker, "a");
    broker.kill_and_restart();
    assert!(fill(&mut broker, "b") < count / 4);
    assert_eq!(committed(&mut broker, "a0", "t"), Ok(1));
}

#[test]
fn transactional_ids_count_by_their_length() {
    let mut broker = limited();
    broker
        .request(3, &FindCoordinatorRequest { key: "a".into(), key_type: 1, ..Default::default() });
    let mut init = |number: usize| {
        let request = InitProducerIdRequest {
            transactional_id: Some(format!("{number}{}", "n".repeat(30_000)).into()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        code(broker.request(5, &request).error_code)
    };
    let codes: Vec<_> = (0..10).map(&mut init).collect();
    assert_eq!(codes[8..], [ErrorCode::None, ErrorCode::PolicyViolation]);
    assert_eq!(init(0), ErrorCode::None, "a known producer restarts");
    assert_eq!(usage(&broker, "transactions").1, 1);
    let reports = [(); 2].map(|()| {
        broker.tick();
        broker.node.take_events().into_iter().find_map(|event| match event {
            NodeEvent::MemoryShortage(shortage) => Some(shortage.to_string()),
            _ => None,
        })
    });
    assert!(
        matches!(&reports, [Some(text), None] if text.contains("transaction.coordinator.memory.bytes"))
    );
}

#[test]
fn without_a_limit_no_budget_has_a_ceiling_and_the_holders_are_shown() {
    let mut broker = coordinator();
    for group in ["job-1", "job-2", "v2"] {
        assert_eq!(commit_as(&mut broker, "a", group), ErrorCode::None);
    }
    let all = broker.node.memory_usage(broker.now);
    assert!(all.iter().all(|usage| usage.ceiling_bytes.is_none()));
    let groups = all.iter().find(|usage| usage.name == "groups").expect("a budget");
    let names: Vec<_> = groups.holders.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["job-*", "v2"]);
}

#[test]
fn groups_borrow_from_the_pool_and_a_shortage_is_retriable() {
    let mut settings = AT_ONCE.to_vec();
    settings.push(("memory.limit.bytes", "67108864"));
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    let long = |number: usize| format!("{number}{}", "n".repeat(30_000));
    let mut outcomes = (0..1_000).map(|number| commit_as(&mut broker, "a", &long(number)));
    assert_eq!(
        outcomes.find(|code| *code != ErrorCode::None),
        Some(ErrorCode::CoordinatorLoadInProgress)
    );
    let share = broker.node.memory().memory().bytes(Budget::Groups).expect("a limit");
    assert!((3 * share..8 * share).contains(&usage(&broker, "groups").0));
    broker.advance_time(60_000);
    broker.tick();
    assert_eq!(commit_as(&mut broker, "a", &long(1_000)), ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(commit_as(&mut broker, "b", "other"), ErrorCode::None);
}

#[test]
fn a_list_that_would_copy_a_full_pool_is_refused() {
    let mut settings = AT_ONCE.to_vec();
    settings.extend([("memory.limit.bytes", "67108864"), ("group.coordinator.memory.bytes", "-1")]);
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    let codes = [0..100, 100..200].map(|numbers| {
        for number in numbers {
            assert_eq!(
                commit_as(&mut broker, "a", &format!("{number}{}", "n".repeat(30_000))),
                ErrorCode::None
            );
        }
        code(broker.request(3, &ListGroupsRequest::default()).error_code)
    });
    assert_eq!(codes, [ErrorCode::None, ErrorCode::CoordinatorLoadInProgress]);
}

#[test]
fn new_replicas_wait_while_other_state_fills_the_pool() {
    let settings = vec![("memory.limit.bytes", "268435456")];
    let broker = Broker::start_with(Options { settings, ..Options::default() });
    let admit = |name: &str, partitions| {
        let topics = vec![NewTopic { name: name.into(), partitions, ..NewTopic::default() }];
        let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });
        broker.node.admit_replicas(&command).map_err(|error| error.code)
    };
    assert_eq!(admit("t", 7_000), Ok(()));
    let _state = broker.node.memory().account(Budget::Groups).charge(200 << 20);
    assert_eq!(admit("t", 7_000), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!([admit("t", 1_000), admit("__consumer_offsets", 7_000)], [Ok(()); 2]);
}

#[test]
fn the_controller_gives_no_replicas_to_a_broker_whose_pool_is_full() {
    let settings = vec![("memory.limit.bytes", "268435456")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    let (me, other) = (broker.node.me(), BrokerId(7));
    let own = broker.image.broker(me).unwrap().clone();
    let registration = registration(&broker.node, own.endpoints.clone(), own.incarnation_id);
    broker.command(Command::RegisterBroker(registration));
    broker.register(other, vec![Uuid([7; 16])]);
    // The other broker has received this request, so only the controller checks it.
    let create = |broker: &mut Broker| {
        broker.advance_time(5_000);
        broker.tick();
        let topics = vec![NewTopic {
            name: "t".into(),
            partitions: 6_000,
            replication_factor: 2,
            ..NewTopic::default()
        }];
        let reply =
            broker.command(Command::CreateTopics(CreateTopics { topics, validate_only: true }));
        let CommandReply::TopicsCreated(mut results) = reply else { panic!("{reply:?}") };
        results.remove(0).map(drop).map_err(|error| error.code)
    };
    assert_eq!(create(&mut broker), Ok(()));
    let state = broker.node.memory().account(Budget::Groups).charge(200 << 20);
    assert_eq!(create(&mut broker), Err(ErrorCode::ThrottlingQuotaExceeded));
    drop(state);
    assert_eq!(create(&mut broker), Ok(()));
    assert_eq!(
        (broker.image.broker(me).unwrap().epoch, broker.image.is_active(me)),
        (own.epoch, true)
    );
}

#[test]
fn a_memory_limit_paces_automatic_topic_creation() {
    let settings = vec![("memory.limit.bytes", "1073741824"), ("num.partitions", "11")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    let request = |broker: &mut Broker, first: usize, count: usize| {
        let topic = |number: usize| MetadataRequestTopic {
            name: Some(format!("t{number}").into()),
            ..Default::default()
        };
        let topics = Some((first..first + count).map(topic).collect());
        broker.request(9, &MetadataRequest { topics, ..Default::default() });
        broker.image.topic_count()
    };
    // The controller rejects these two commands, because each has too many partitions.
    assert_eq!(request(&mut broker, 0, 1_000), 0);
    assert_eq!(request(&mut broker, 1_000, 1_000), 0);
    assert_eq!(request(&mut broker, 2_000, 1), 0);
    broker.advance_time(1_000);
    assert_eq!(request(&mut broker, 2_000, 1), 1);

    // Repeated names do not count, and another principal does not wait.
    (0..3).for_each(|_| assert_eq!(request(&mut broker, 0, 1_000), 1));
    assert_eq!(request(&mut broker, 2_001, 1), 2);
    assert_eq!(request(&mut broker, 1_000, 1_000), 2);
    let other = broker.connect();
    broker.worker.connection(other).expect("connected").context.principal = "User:other".into();
    let topic = MetadataRequestTopic { name: Some("own".into()), ..Default::default() };
    broker.request_on(
        other,
        9,
        &MetadataRequest { topics: Some(vec![topic]), ..Default::default() },
    );
    assert_eq!(broker.image.topic_count(), 3);
}

#[test]
fn only_a_few_copies_of_the_offsets_wait_for_a_commit() {
    let mut broker = limited();
    let mut long = committing("g", "t", 1);
    long.topics[0].partitions[0].committed_metadata = Some("m".repeat(4_000).into());
    broker.hold_disk(true);
    broker.send(8, &long);
    for _ in 0..2 {
        let reader = broker.connect();
        broker.send_on(reader, 8, &fetching("g", "t"));
        broker.disconnect(reader);
    }
    let reader = broker.connect();
    let postponed = broker.request_on(reader, 8, &fetching("g", "t"));
    assert_eq!(code(postponed.groups[0].error_code), ErrorCode::CoordinatorLoadInProgress);
    broker.hold_disk(false);
    assert!(broker.response::<OffsetCommitRequest>(8).is_some());
    assert_eq!(committed(&mut broker, "g", "t"), Ok(1));
}
