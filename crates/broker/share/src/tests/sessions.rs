//! Tests the share session cache.

use super::topic_partition;
use crate::sessions::next_epoch;
use crate::{SESSION_PARTITIONS_MAX, SessionRequest, Sessions};
use headwater_types::{ErrorCode, TopicPartition};
use std::sync::Arc;

fn fetch<'a>(member: &'a str, epoch: i32, named: &'a [TopicPartition]) -> SessionRequest<'a> {
    SessionRequest {
        group: "g",
        member,
        epoch,
        connection: (0, 1),
        is_fetch: true,
        has_acks: false,
        named,
        forgotten: &[],
    }
}

fn acknowledge(member: &str, epoch: i32) -> SessionRequest<'_> {
    SessionRequest { is_fetch: false, has_acks: true, ..fetch(member, epoch, &[]) }
}

#[test]
fn a_session_adds_forgets_and_rotates_partitions() {
    let [a, b, c] = [0, 1, 2].map(|index| topic_partition(1, index));
    let mut sessions = Sessions::default();
    let mut step = |request: &SessionRequest<'_>| {
        let step = sessions.step(request, 1).unwrap();
        (step.partitions, step.added, step.is_final)
    };
    assert_eq!(step(&fetch("m", 0, &[a, b, a])), (vec![a, b], vec![a, b], false));
    assert_eq!(step(&fetch("m", 1, &[b, c])), (vec![b, c, a], vec![c], false));
    assert_eq!(step(&acknowledge("m", 2)), (vec![], vec![], false));
    assert_eq!(step(&fetch("m", 3, &[])), (vec![c, a, b], vec![], false));
    let forgets = step(&SessionRequest { forgotten: &[a, b], ..fetch("m", 4, &[a]) });
    assert_eq!(forgets, (vec![c], vec![], false));
    assert_eq!(step(&fetch("m", -1, &[c])), (vec![], vec![], true));
    assert_eq!(sessions.counts(), (0, 0));
    assert_eq!([0, 1, i32::MAX].map(next_epoch), [1, 2, 1]);
}

#[test]
fn a_rejected_request_changes_nothing() {
    let all: Vec<_> =
        (0..).take(SESSION_PARTITIONS_MAX + 1).map(|n| topic_partition(1, n)).collect();
    let long = "x".repeat(40_000);
    let mut sessions = Sessions::default();
    sessions.step(&fetch("m", 0, &all[..1]), 1).unwrap();
    for (request, error) in [
        (fetch("m", 2, &all[..2]), ErrorCode::InvalidShareSessionEpoch),
        (fetch("m", -2, &[]), ErrorCode::InvalidShareSessionEpoch),
        (acknowledge("m", 0), ErrorCode::InvalidShareSessionEpoch),
        (fetch("other", 1, &[]), ErrorCode::ShareSessionNotFound),
        (acknowledge("other", -1), ErrorCode::ShareSessionNotFound),
        (SessionRequest { group: "h", ..fetch("m", 1, &[]) }, ErrorCode::ShareSessionNotFound),
        (fetch("other", 0, &[]), ErrorCode::ShareSessionLimitReached),
        (SessionRequest { has_acks: true, ..fetch("m", 0, &[]) }, ErrorCode::InvalidRequest),
        (fetch("m", 0, &all), ErrorCode::InvalidRequest),
        (fetch("m", 1, &all[1..]), ErrorCode::InvalidRequest),
        (fetch("", 0, &[]), ErrorCode::InvalidRequest),
        (fetch(&long[..256], 0, &[]), ErrorCode::InvalidRequest),
        (SessionRequest { group: &long, ..fetch("m", 0, &[]) }, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(sessions.step(&SessionRequest { connection: (0, 2), ..request }, 1), Err(error));
        assert_eq!(sessions.counts(), (1, 1));
    }
    assert!(sessions.disconnect((0, 2)).is_empty());
    let swap = SessionRequest { forgotten: &all[..1], ..fetch("m", 1, &all[1..]) };
    sessions.step(&swap, 1).unwrap();
    assert_eq!(sessions.counts(), (1, SESSION_PARTITIONS_MAX));
}

#[test]
fn a_session_ends_with_the_connection_that_used_it_last() {
    let mut sessions = Sessions::default();
    for member in ["kept", "moved", "replaced"] {
        sessions.step(&fetch(member, 0, &[]), 3).unwrap();
    }
    for request in [acknowledge("moved", 1), fetch("replaced", 0, &[])] {
        sessions.step(&SessionRequest { connection: (1, 1), ..request }, 3).unwrap();
    }
    let named = |member: &str| (Arc::<str>::from("g"), Arc::<str>::from(member));
    assert_eq!(sessions.disconnect((0, 1)), [named("kept")]);
    assert_eq!(sessions.disconnect((1, 1)), [named("moved"), named("replaced")]);
    assert_eq!(sessions.counts(), (0, 0));
}

#[test]
fn sessions_share_a_memory_budget() {
    let all: Vec<_> = (0..200).map(|index| topic_partition(1, index)).collect();
    let mut sessions = Sessions::default();
    sessions.bytes_max = Some(8 << 10);
    let full = Err(ErrorCode::ShareSessionLimitReached);
    sessions.step(&fetch("a", 0, &all[..100]), 9).unwrap();
    assert_eq!(sessions.step(&fetch("a", 1, &all), 9), full);
    assert_eq!(sessions.step(&fetch("b", 0, &[]), 9), full);
    sessions.step(&fetch("a", 1, &all[..100]), 9).unwrap();
    sessions.step(&fetch("a", 0, &all[100..]), 9).unwrap();
    sessions.step(&fetch("a", -1, &[]), 9).unwrap();
    let open = fetch("b", 0, &all[..100]);
    sessions.step(&open, 9).unwrap();
    sessions.disconnect(open.connection);
    sessions.step(&fetch("c", 0, &all[..100]), 9).unwrap();
}
