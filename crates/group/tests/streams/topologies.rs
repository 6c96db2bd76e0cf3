//! Tests how streams topologies are resolved against the cluster's topics.

use crate::streams::{Beat, alive, coordinator, counting, internal, joining, topology};
use headwater_protocol::messages::streams_group_heartbeat::{CopartitionGroup, Subtopology};
use headwater_types::ErrorCode;

/// Builds a topology that repartitions the topic `left` and joins the result with the topic `in`.
fn join() -> Vec<Subtopology> {
    let first = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["left".into()],
        repartition_sink_topics: vec!["keyed".into()],
        ..Default::default()
    };
    let group = CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    };
    vec![
        first,
        Subtopology {
            repartition_source_topics: vec![internal("keyed")],
            copartition_groups: vec![group],
            ..counting()
        },
    ]
}

fn joining_with(subtopologies: Vec<Subtopology>) -> Beat {
    Beat { topology: topology(subtopologies), ..joining("a") }
}

#[test]
fn a_group_is_not_ready_until_its_topics_fit() {
    let mut group = coordinator(&[("in", 3)]);
    let answer = group.streams_heartbeat(joining_with(join())).response;
    assert_eq!(&*answer.status.unwrap()[0].status_detail, "Source topics left are missing.");
    assert_eq!(group.streams_state(), "NotReady");

    group.cluster.put_topic("left", 5);
    group.topics_changed();
    let answer = group.streams_heartbeat(alive("a", answer.member_epoch));
    let missing: Vec<_> =
        answer.missing_topics.iter().map(|it| (&*it.name, it.partitions)).collect();
    assert_eq!(missing, [("keyed", 3), ("store", 3)]);

    group.cluster.put_topic("keyed", 3);
    group.cluster.put_topic("store", 3);
    group.topics_changed();
    let (epoch, tasks) = group.streams_beat(alive("a", answer.response.member_epoch));
    assert_eq!((tasks, &*group.streams_state()), (Some(vec![0, 1, 2, 0, 1, 2, 3, 4]), "Stable"));

    group.cluster.put_topic("in", 4);
    group.topics_changed();
    assert_eq!(group.statuses(alive("a", epoch)), [2]);
    assert_eq!(group.streams_state(), "NotReady");
}

#[test]
fn a_fixed_partition_count_of_a_repartition_topic_must_match_its_copartition_group() {
    let mut subtopologies = join();
    subtopologies[1].repartition_source_topics[0].partitions = 2;
    let answer = coordinator(&[("in", 3), ("left", 1)])
        .streams_heartbeat(joining_with(subtopologies))
        .response;
    let told = &answer.status.unwrap()[0].status_detail;
    assert!(
        told.starts_with("Number of partitions [2] of repartition topic [keyed] doesn't match"),
        "{told}"
    );
}

#[test]
fn invalid_topologies_are_rejected_and_create_no_group() {
    let mut group = coordinator(&[("in", 3), ("left", 60_000)]);
    let unwritten =
        Subtopology { repartition_source_topics: vec![internal("keyed")], ..counting() };
    let circle = Subtopology {
        source_topics: vec![],
        repartition_sink_topics: vec!["keyed".into()],
        ..unwritten.clone()
    };
    let stray = CopartitionGroup { source_topics: vec![-1], ..Default::default() };
    for subtopologies in [
        vec![counting(), counting()],
        vec![unwritten],
        vec![circle],
        vec![Subtopology { source_topics: vec![], ..counting() }],
        vec![Subtopology { copartition_groups: vec![stray], ..counting() }],
        join(),
    ] {
        assert_eq!(
            group.streams_refusal(joining_with(subtopologies.clone())),
            ErrorCode::StreamsInvalidTopology,
            "{subtopologies:?}"
        );
    }
    assert!(!group.state_contains("app"));
}

#[test]
fn a_group_keeps_its_first_topology() {
    let mut group = coordinator(&[("in", 3), ("left", 1)]);
    group.streams_beat(joining_with(join()));
    group.streams_beat(joining_with(join().into_iter().rev().collect()));
    assert_eq!(group.streams_refusal(joining("b")), ErrorCode::InvalidRequest);
}
