//! Tests the task offsets, warm-up tasks and client tags that the members of a streams group report.

use crate::harness::Coordinator;
use crate::streams::{Beat, alive, coordinator, having, joining};
use headwater_group::{Api, Caller, Groups, Request, Response};
use headwater_protocol::messages::streams_group_heartbeat::{KeyValue, TaskOffset};
use headwater_types::{ErrorCode, Uuid};

/// The offsets of these partitions of subtopology 0.
fn offsets(all: impl IntoIterator<Item = (i32, i64)>) -> Option<Vec<TaskOffset>> {
    let one = |(partition, offset)| TaskOffset {
        subtopology_id: "0".into(),
        partition,
        offset,
        ..Default::default()
    };
    Some(all.into_iter().map(one).collect())
}

#[test]
fn after_a_restart_each_task_goes_to_its_newest_state() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.settings.streams.initial_rebalance_delay_ms = 1;
    let (a, _) =
        group.streams_beat(Beat { task_offsets: offsets([(0, 5), (1, 90)]), ..joining("a") });
    let (b, _) =
        group.streams_beat(Beat { task_offsets: offsets([(0, 70), (7, 1)]), ..joining("b") });
    group.advance_time(1);
    assert_eq!(group.streams_beat(alive("a", a)).1, Some(vec![1]));
    assert_eq!(group.streams_beat(alive("b", b)).1, Some(vec![0]));
}

#[test]
fn the_latest_offsets_are_described_and_cause_no_write() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let join = Beat {
        task_offsets: offsets([(0, 1)]),
        task_end_offsets: offsets([(0, 9)]),
        ..joining("a")
    };
    let (epoch, _) = group.streams_beat(join);
    let writes = group.writes();
    group.streams_beat(Beat { task_offsets: offsets([(1, 4), (0, 3)]), ..alive("a", epoch) });
    let warmup_tasks = having("a", epoch, &[1], &[]).active_tasks;
    group.streams_beat(Beat { warmup_tasks, ..having("a", epoch, &[0], &[]) });
    assert_eq!(group.writes(), writes);
    for list in [offsets([(0, 1), (0, 2)]), offsets((0..=50_000).map(|it| (it, 0)))] {
        let beat = Beat { task_end_offsets: list, ..alive("a", epoch) };
        assert_eq!(group.streams_refusal(beat), ErrorCode::InvalidRequest);
    }
    let member = group.streams_describe().members.remove(0);
    let pairs = [member.task_offsets, member.task_end_offsets]
        .map(|list| Vec::from_iter(list.iter().map(|it| (it.partition, it.offset))));
    assert_eq!(pairs, [vec![(0, 3), (1, 4)], vec![(0, 9)]]);
}

#[test]
fn offsets_count_as_memory() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let (epoch, _) = group.streams_beat(joining("a"));
    let beat = Beat { task_offsets: offsets((0..1_000).map(|it| (it, 0))), ..alive("a", epoch) };
    let caller = Caller {
        client_id: "test".into(),
        host: [127, 0, 0, 1].into(),
        api_version: 1,
        fresh_id: Uuid([1; 16]),
    };
    let request = Request { caller, api: Api::StreamsGroupHeartbeat(Box::new(beat.clone())) };
    let measure = |groups: &Groups| {
        (groups.group_bytes("app"), groups.growth(&request, false).map_or(0, |it| it.1))
    };
    let (before, estimate) = measure(group.groups());
    group.streams_beat(beat);
    let (after, repeated) = measure(group.groups());
    assert!(
        estimate > 100_000 && (after - before).abs_diff(estimate) <= 4_096,
        "{before} {after} {estimate}"
    );
    assert_eq!(repeated, 0);
}

#[test]
fn only_clients_that_know_the_status_hear_of_missing_tags() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.required_client_tags = vec!["zone".into(), "rack".into()];
    let tagged = |keys: &[&str]| {
        let tags = keys.iter().map(|&key| KeyValue { key: key.into(), ..Default::default() });
        Api::StreamsGroupHeartbeat(Box::new(Beat {
            client_tags: Some(tags.collect()),
            ..joining("a")
        }))
    };
    let statuses = |group: &mut Coordinator, version, api| {
        let Response::StreamsGroupHeartbeat(answer) = group.request_at(version, api) else {
            panic!()
        };
        Vec::from_iter(
            answer
                .response
                .status
                .unwrap()
                .iter()
                .map(|it| (it.status_code, it.status_detail.to_string())),
        )
    };
    let missing = (6, "The group requires client tags. Set client.tag.rack.".to_owned());
    assert_eq!(statuses(&mut group, 1, tagged(&["zone"])), [missing]);
    assert_eq!(statuses(&mut group, 0, tagged(&["zone"])), []);
    assert_eq!(statuses(&mut group, 1, tagged(&["rack", "zone"])), []);
}
