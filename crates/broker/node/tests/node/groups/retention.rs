//! Tests how long the offsets of an idle group stay.

use super::*;
use crate::admin::records::delete;
use crate::support::produce;
use headwater_group::Event;
use headwater_node::{NodeEvent, PeerRequest, PeerResponse};
use headwater_protocol::extension::monitoring::LogBounds;
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use headwater_types::{BrokerId, PartitionIndex, Uuid};

const DAY_MS: u64 = 86_400_000;

fn wait(broker: &mut Broker, ms: u64) {
    broker.advance_time(ms);
    broker.tick();
}

#[test]
fn an_idle_group_keeps_its_offset_until_the_log_start_has_passed_it() {
    let mut broker = coordinator();
    produce(&mut broker, "t", 0, 10);
    commit(&mut broker, "g", "t", 5);
    for (start, offset) in [(0, 5), (5, 5), (6, -1)] {
        assert_eq!(delete(&mut broker, &[("t", &[(0, start)])])[0].3, start);
        wait(&mut broker, 30 * DAY_MS);
        assert_eq!(committed(&mut broker, "g", "t"), Ok(offset), "log start {start}");
    }
}

#[test]
fn a_retention_that_is_set_keeps_kafkas_meaning() {
    let settings = vec![("offsets.retention.minutes", "10080")];
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    produce(&mut broker, "t", 0, 10);
    commit(&mut broker, "g", "t", 5);
    wait(&mut broker, 7 * DAY_MS);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(-1));
}

#[test]
fn an_offset_stays_while_the_leader_of_its_partition_does_not_answer() {
    let mut broker = coordinator();
    broker.register(BrokerId(7), vec![Uuid([7; 16])]);
    let assignments = vec![(PartitionIndex(0), vec![BrokerId(7)])];
    let topic = NewTopic {
        name: "far".into(),
        partitions: -1,
        replication_factor: -1,
        assignments,
        configs: Vec::new(),
    };
    broker
        .command(Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false }));
    commit(&mut broker, "g", "far", 5);

    let mut partition = ListOffsetsPartitionResponse::default();
    LogBounds { log_start: 6, records_end: 9, high_watermark: 9, log_end: 9 }
        .add_to(&mut partition.unknown_tagged_fields);
    let (name, partitions) = ("far".into(), vec![partition]);
    let topics = vec![ListOffsetsTopicResponse { name, partitions, ..Default::default() }];
    let passed = PeerResponse::ListOffsets(ListOffsetsResponse { topics, ..Default::default() });
    for (response, offset) in [(Err("unreachable".to_owned()), 5), (Ok(passed), -1)] {
        wait(&mut broker, 30 * DAY_MS);
        let mut asks = std::mem::take(&mut broker.asks).into_iter();
        let query = asks.find(|ask| matches!(ask.body, PeerRequest::ListOffsets(_)));
        broker.peer_responds(&query.expect("a query"), response);
        broker.tick();
        assert_eq!(committed(&mut broker, "g", "far"), Ok(offset));
    }
}

#[test]
fn the_longest_abandoned_groups_give_way_to_new_ones() {
    let settings = vec![("group.coordinator.memory.bytes", "400000")];
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    let old = Vec::from_iter((0..40).rev().map(|number| format!("old{number}")));
    for group in &old {
        commit(&mut broker, group, "t", 0);
        wait(&mut broker, 1_000);
    }
    wait(&mut broker, 30 * DAY_MS);
    assert_eq!(evicted(&broker), [""; 0], "the budget has room");

    let mut gone = Vec::new();
    let mut young = 0;
    while broker.request(8, &committing(&format!("new{young}"), "t", 0)).topics[0].partitions[0]
        .error_code
        == 0
    {
        young += 1;
        wait(&mut broker, 1_000);
        let mut latest = evicted(&broker);
        latest.sort_by_key(|group| old.iter().position(|it| it == group));
        gone.extend(latest);
        assert!(young < 1_000, "the budget has no effect");
    }
    assert_eq!(gone, old, "all went before the first refusal, the oldest first");
    wait(&mut broker, 60_000);
    assert_eq!(committed(&mut broker, "old0", "t"), Ok(-1));
    assert!((0..young).all(|it| committed(&mut broker, &format!("new{it}"), "t") == Ok(0)));
}

#[test]
fn without_a_limit_abandoned_groups_give_way_only_if_the_machine_is_short() {
    let machines: [fn() -> Option<usize>; 3] = [|| None, || Some(1 << 20), || Some(0)];
    let offsets = machines.map(|free_bytes| {
        let mut broker = coordinator();
        broker.node.memory().watch_machine(free_bytes);
        commit(&mut broker, "old", "t", 0);
        wait(&mut broker, 30 * DAY_MS);
        commit(&mut broker, "new", "t", 0);
        wait(&mut broker, 60_000);
        ["old", "new"].map(|group| committed(&mut broker, group, "t").unwrap())
    });
    assert_eq!(offsets, [[0, 0], [0, 0], [-1, 0]]);
}

fn evicted(broker: &Broker) -> Vec<String> {
    let groups = broker.node.take_events().into_iter().filter_map(|event| match event {
        NodeEvent::Group { event: Event::Evicted { group, .. } } => Some(group.to_string()),
        _ => None,
    });
    groups.collect()
}
