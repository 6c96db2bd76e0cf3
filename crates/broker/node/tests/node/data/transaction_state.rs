//! Tests the transaction coordinator when its log is damaged or has lost its tail, and when no producer ids are
//! available.

use super::transactions::{ID, OK, code, end, init, stable, started, state, write};
use crate::support::Broker;
use headwater_log::{Disk, DiskTask, OpenMode};
use headwater_node::NodeEvent;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_types::ErrorCode;
use std::path::PathBuf;

/// Returns the path and size of the `__transaction_state` segment that holds the test's records.
fn segment(broker: &Broker) -> (PathBuf, u64) {
    let is_segment = |(path, length): &(PathBuf, u64)| {
        let name = path.to_string_lossy();
        *length > 0 && name.contains("__transaction_state") && name.ends_with(".log")
    };
    broker.disk.files().into_iter().find(is_segment).expect("the id has a record")
}

#[test]
fn damage_is_reported_and_aborts_nothing() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    broker.node.close().expect("a clean stop");
    let (path, length) = segment(&broker);
    let file = broker.disk.open(&path, OpenMode::ReadWrite).expect("it is there");
    file.write_at(&[b"rot"], length - 10).expect("written");
    broker.kill_and_restart();
    broker.advance_time(60_000);
    assert_eq!(end(&mut broker, 5, producer, false).0, ErrorCode::NotCoordinator);
    assert_eq!(stable(&mut broker, 0), (0, 1, vec![]), "the damaged record may be a commit");
    let events = broker.node.take_events();
    assert!(
        events.iter().any(|event| matches!(event, NodeEvent::GroupsNotLoaded { .. })),
        "{events:?}"
    );
}

#[test]
fn an_id_that_has_lost_its_newest_records_undoes_no_commit_and_works_again() {
    let (mut broker, mut producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    let (path, kept) = segment(&broker);
    for _ in 0..2 {
        producer = end(&mut broker, 5, producer, true).1;
        assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    }
    broker.node.close().expect("a clean stop");
    broker.disk.open(&path, OpenMode::ReadWrite).and_then(|file| file.set_length(kept)).unwrap();
    // Remove the journal and the checkpoints, so that the broker cannot detect the truncation. A log repair leaves the
    // same state.
    for (file, _) in broker.disk.files() {
        let is_of_log =
            file.parent() == path.parent() && file.extension().is_some_and(|is| is == "snapshot");
        let is_of_folder =
            file.parent() == path.ancestors().nth(2) && !file.ends_with("meta.properties");
        if is_of_log || is_of_folder {
            broker.disk.run(&DiskTask::Unlink(file)).expect("it is there");
        }
    }
    broker.kill_and_restart();
    assert_eq!(state(&mut broker), "Ongoing");
    for _ in 0..40 {
        broker.advance_time(1_000);
    }
    assert_eq!(
        (state(&mut broker), stable(&mut broker, 0)),
        ("CompleteAbort".into(), (4, 5, vec![]))
    );
    let is_warning =
        |event: &NodeEvent| matches!(event, NodeEvent::MarkerNotWritten { id, .. } if *id == ID);
    assert!(broker.node.take_events().iter().any(is_warning));
    let next = init(&mut broker);
    assert_ne!(next.0, producer.0);
    assert_eq!((write(&mut broker, 12, next, 0, 0), end(&mut broker, 5, next, true).0), (OK, OK));
    assert_eq!(
        stable(&mut broker, 0),
        (4, 7, vec![]),
        "the lost transaction hangs, and is not committed"
    );
}

#[test]
fn a_request_does_not_wait_long_for_an_id_block_whose_requester_has_disconnected() {
    let mut broker = Broker::start();
    broker.controller_answers = false;
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let first = broker.connect();
    broker.send_on(first, 4, &request);
    broker.send(4, &request);
    broker.disconnect(first);
    broker.advance_time(1_001);
    let response = broker.response::<InitProducerIdRequest>(4).expect("an answer");
    assert_eq!(code(response.error_code), ErrorCode::CoordinatorLoadInProgress);
    broker.controller_answers = true;
    assert_eq!(code(broker.request(4, &request).error_code), OK);
}

#[test]
fn a_coordinator_that_loads_does_not_wait_for_producer_ids() {
    let (mut broker, producer) = started();
    broker.hold_tasks(true);
    broker.kill_and_restart();
    broker.controller_answers = false;
    assert_eq!(end(&mut broker, 5, producer, false).0, ErrorCode::CoordinatorLoadInProgress);
}
