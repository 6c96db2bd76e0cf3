//! Tests how the consumer handles fetch responses that arrive at awkward moments, such as while the application is
//! still processing earlier records.

use super::*;
use crate::core::limits::FETCH_BYTES_MIN;
use headwater_protocol::messages::fetch::EpochEndOffset;
use headwater_protocol::records::EndTransactionMarker;
use headwater_types::{LeaderEpoch, ProducerEpoch, ProducerId};

/// A batch with an invalid length.
const DAMAGED: &[u8] = &[0xff; 100];

/// Runs the consumer and takes its next Fetch request, if it has sent one.
fn next_fetch(harness: &mut Harness) -> Option<(BrokerId, FetchRequest)> {
    harness.pump();
    let is_fetch = |call: &Call| matches!(call, Call::Fetch { .. });
    match harness.in_flight.remove(harness.in_flight.iter().position(is_fetch)?) {
        Call::Fetch { broker, request } => Some((broker, request)),
        _ => None,
    }
}

/// The fetch offset of each partition. These tests use no fetch sessions, so a request lists all partitions.
fn offsets(request: &FetchRequest) -> BTreeMap<i32, i64> {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| (partition.partition, partition.fetch_offset)).collect()
}

fn respond(harness: &mut Harness, broker: i32, data: PartitionData) {
    let topic = FetchableTopicResponse {
        topic: Str::from_static("t"),
        partitions: vec![data],
        ..Default::default()
    };
    let response = FetchResponse { responses: vec![topic], ..Default::default() };
    harness.core.handle_response(harness.now_ms, Outcome::Fetched(BrokerId(broker), Ok(response)));
}

fn records(partition_index: i32, records: Records) -> PartitionData {
    PartitionData { partition_index, records: Some(records), ..Default::default() }
}

/// One record at offset 0 with a value of `bytes` bytes.
fn big(bytes: usize) -> Records {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let value = vec![b'x'; bytes];
    builder.push(NewRecord { timestamp: 0, key: None, value: Some(&value), headers: &[] }).unwrap();
    Records::in_memory(builder.finish().unwrap().into_bytes())
}

fn log_ends_at(end_offset: i64) -> PartitionData {
    let diverging_epoch = EpochEndOffset { epoch: 1, end_offset, ..Default::default() };
    PartitionData { diverging_epoch, ..Default::default() }
}

fn committable(harness: &Harness) -> i64 {
    harness.core.positions.get(&at(0)).unwrap().committable().unwrap().offset
}

#[test]
fn truncation_or_corruption_does_not_discard_fetched_records() {
    let refused = |code: ErrorCode| PartitionData { error_code: code.code(), ..Default::default() };
    let troubles: [&dyn Fn() -> PartitionData; 4] = [
        &|| refused(ErrorCode::OffsetOutOfRange),
        &|| log_ends_at(4),
        &|| records(0, Records::in_memory(DAMAGED.into())),
        &|| refused(ErrorCode::CorruptMessage),
    ];
    for (number, trouble) in troubles.into_iter().enumerate() {
        let mut harness = Harness::new(settings());
        harness.core.assign([(at(0), StartAt::Offset(0))]);
        next_fetch(&mut harness).unwrap();
        respond(&mut harness, 1, records(0, batch_at(0)));
        // Inject the faulty response twice: while the application processes the first three records, and while it
        // processes the remaining four.
        for done in [0, 3] {
            harness.take(3 + done);
            let (_, request) = next_fetch(&mut harness).unwrap();
            assert_eq!(offsets(&request), [(0, BATCH)].into());
            respond(&mut harness, 1, trouble());
            assert_eq!(committable(&harness), done as i64);
            assert!(next_fetch(&mut harness).is_none(), "the broker has some peace");
            harness.now_ms += settings().backoff.max_ms;
        }
        assert_eq!(harness.delivered[&0], BATCH);
        harness.take(1);
        next_fetch(&mut harness).unwrap();
        respond(&mut harness, 1, trouble());
        match number {
            0 => {
                harness.pump();
                let is_lookup = |call: &Call| matches!(call, Call::ListOffsets { .. });
                assert!(harness.in_flight.iter().any(is_lookup));
            }
            1 => assert_eq!(offsets(&next_fetch(&mut harness).unwrap().1), [(0, 4)].into()),
            2 => {
                let Next::Error(ConsumerError::Damaged { offset, .. }) = harness.core.take_next()
                else {
                    panic!("it must be told")
                };
                assert_eq!(offset, BATCH);
            }
            _ => {
                let Next::Error(error) = harness.core.take_next() else {
                    panic!("it must be told")
                };
                assert_eq!(error.disposition(), Disposition::Fatal);
            }
        }
    }
}

#[test]
fn a_transient_error_is_retried_and_listed_in_refused_partitions() {
    for code in [ErrorCode::KafkaStorageError, ErrorCode::UnknownServerError] {
        let mut harness = Harness::new(settings());
        harness.core.assign([(at(0), StartAt::Offset(0))]);
        next_fetch(&mut harness).unwrap();
        respond(&mut harness, 1, PartitionData { error_code: code.code(), ..Default::default() });
        assert!(matches!(harness.core.take_next(), Next::Nothing), "the application waits");
        let refused = harness.core.refused_partitions();
        assert_eq!(refused.get(&at(0)).and_then(|refusal| refusal.error_code()), Some(code));
        harness.now_ms += settings().backoff.max_ms;
        let (_, request) = next_fetch(&mut harness).unwrap();
        assert_eq!(offsets(&request), [(0, 0)].into());
        respond(&mut harness, 1, records(0, batch_at(0)));
        assert_eq!(harness.core.refused_partitions(), BTreeMap::new());
        harness.take(BATCH as usize);
    }
}

#[test]
fn corruption_is_reported_once_after_the_preceding_records() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    next_fetch(&mut harness).unwrap();
    let mut bytes = batch_at(0).into_memory().unwrap().to_vec();
    bytes.extend_from_slice(DAMAGED);
    respond(&mut harness, 1, records(0, Records::in_memory(bytes.into())));
    let (_, request) = next_fetch(&mut harness).unwrap();
    assert_eq!(offsets(&request), [(0, BATCH)].into());
    harness.take(BATCH as usize);
    assert_eq!(harness.delivered[&0], BATCH);

    harness.core.begin_poll();
    let Next::Records(_, mut fetched) = harness.core.take_next() else { panic!("it must be told") };
    assert!(fetched.take(1).is_err());
    assert_eq!(fetched.next_offset(), BATCH);
    harness.core.damaged(&at(0));
    respond(&mut harness, 1, records(0, Records::in_memory(DAMAGED.into())));
    assert!(matches!(harness.core.take_next(), Next::Nothing));
}

#[test]
fn held_records_are_not_committed_when_the_log_is_truncated() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    next_fetch(&mut harness).unwrap();
    respond(&mut harness, 1, records(0, batch_at(0)));
    harness.take(10);
    let held = harness.core.hold(&at(0), 3).unwrap();
    harness.take(10);
    next_fetch(&mut harness).unwrap();
    respond(&mut harness, 1, log_ends_at(5));
    assert_eq!(harness.core.assignment()[&at(0)], Some(5));
    assert_eq!(committable(&harness), 3);
    let incident = harness.core.fetcher.incidents.pop().unwrap().0;
    assert_eq!(incident, crate::core::incidents::Incident::Truncation);
    harness.core.release(&at(0), held, 3);
    assert_eq!(committable(&harness), 5);
}

#[test]
fn control_records_count_as_processed_without_being_delivered() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    next_fetch(&mut harness).unwrap();
    let mut bytes = batch_at(0).into_memory().unwrap().to_vec();
    let marker = EndTransactionMarker { commit: true, coordinator_epoch: 0 };
    let marker = marker.to_batch(ProducerId(1), ProducerEpoch(0), 0).unwrap();
    bytes.extend_from_slice(&marker.with_place(Offset(BATCH), LeaderEpoch(0)).to_bytes());
    respond(&mut harness, 1, records(0, Records::in_memory(bytes.into())));
    harness.take(BATCH as usize);
    assert_eq!(committable(&harness), 0);
    harness.take(1);
    assert_eq!(committable(&harness), BATCH + 1);
}

#[test]
fn undeliverable_buffered_records_do_not_block_fetching() {
    let prefetch_bytes = 4 * FETCH_BYTES_MIN;
    let mut harness = Harness::new(Settings { prefetch_bytes, ..settings() });
    harness.core.assign([0, 2].map(|partition| (at(partition), StartAt::Offset(0))));
    next_fetch(&mut harness).unwrap();
    respond(&mut harness, 1, records(0, big(prefetch_bytes / 2)));
    assert!(next_fetch(&mut harness).is_none(), "there is enough to go on with");

    harness.core.pause(&at(0), true).unwrap();
    let (_, request) = next_fetch(&mut harness).expect("the other one has nothing");
    assert_eq!(offsets(&request), [(2, 0)].into());
    respond(&mut harness, 1, records(2, big(prefetch_bytes / 2)));
    assert!(next_fetch(&mut harness).is_none());

    harness.core.seek(&at(2), StartAt::Offset(9)).unwrap();
    let (_, request) = next_fetch(&mut harness).expect("what came before the seek is in the way");
    assert_eq!(offsets(&request), [(2, 9)].into());
}

#[test]
fn paused_records_beyond_the_limit_are_fetched_again() {
    let prefetch_bytes = 4 * FETCH_BYTES_MIN;
    let mut harness = Harness::new(Settings { prefetch_bytes, ..settings() });
    harness.core.assign([0, 2].map(|partition| (at(partition), StartAt::Offset(0))));
    for partition in [0, 2] {
        next_fetch(&mut harness).unwrap();
        respond(&mut harness, 1, records(partition, big(prefetch_bytes * 2 / 3)));
        harness.core.pause(&at(partition), true).unwrap();
    }
    assert!(next_fetch(&mut harness).is_none(), "all are paused");
    harness.core.pause(&at(2), false).unwrap();
    let (_, request) = next_fetch(&mut harness).expect("there was no room for both");
    assert_eq!(offsets(&request), [(2, 0)].into());
    harness.core.pause(&at(0), false).unwrap();
    assert!(
        matches!(harness.core.take_next(), Next::Records(_, fetched) if *fetched.source() == at(0))
    );
}

#[test]
fn records_come_once_when_the_old_leader_still_answers() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    assert_eq!(next_fetch(&mut harness).unwrap().0, BrokerId(1));
    let moved = harness.cluster.after_hint(&LeaderHint {
        topic: "t".to_owned(),
        partition: 0,
        leader: BrokerId(2),
        epoch: LeaderEpoch(1),
        address: None,
    });
    harness.cluster = moved.unwrap();
    assert_eq!(next_fetch(&mut harness).unwrap().0, BrokerId(2));
    respond(&mut harness, 2, records(0, batch_at(0)));
    respond(&mut harness, 1, records(0, batch_at(0)));
    assert_eq!(offsets(&next_fetch(&mut harness).unwrap().1), [(0, BATCH)].into());
    // `take` asserts that the offsets are consecutive, so it would catch a duplicate.
    (0..4).for_each(|_| harness.take(5));
    assert_eq!(harness.delivered[&0], BATCH);
}

#[test]
fn an_unknown_preferred_replica_triggers_a_refresh_and_a_backoff() {
    let mut harness = Harness::new(Settings { rack: Some("r".to_owned()), ..settings() });
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    let go_to_replica = || PartitionData { preferred_read_replica: 3, ..Default::default() };
    for _ in 0..2 {
        assert_eq!(next_fetch(&mut harness).unwrap().0, BrokerId(1));
        respond(&mut harness, 1, go_to_replica());
    }
    assert!(next_fetch(&mut harness).is_none());
    assert!(harness.in_flight.iter().any(|call| matches!(call, Call::Refresh(_))));
    harness.now_ms += settings().backoff.initial_ms;
    assert!(next_fetch(&mut harness).is_some());
}

#[test]
fn an_abandoned_record_is_reported_and_delivered_again() {
    let mut harness = Harness::new(Settings { auto_commit_ms: None, ..settings() });
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    while harness.delivered.get(&0).is_none_or(|next| *next < 20) {
        harness.pump();
        harness.end(0, true);
        harness.take(20);
    }
    // Marking records as processed does not commit them yet, so `hold` can still block their commit.
    harness.core.mark_processed();
    let mut hold = |offset| harness.core.hold(&at(0), offset).unwrap();
    let since = hold(14);
    assert_eq!([hold(16), hold(17), hold(18)], [since; 3]);
    assert!(harness.core.abandon(&at(0), since, 17));
    assert!(harness.core.abandon(&at(0), since, 16));
    assert!(!harness.core.abandon(&at(0), since, 18), "it comes anyway");
    assert!(!harness.core.abandon(&at(0), since, 16), "once");
    let abandoned = ConsumerError::Abandoned { partition: at(0), offset: 16 };
    assert!(harness.core.read_on(0).is_none(), "the error comes first");
    assert!(matches!(harness.core.take_next(), Next::Error(error) if error == abandoned));
    assert_eq!(harness.core.position(&at(0)), Some(16));
    harness.delivered.insert(0, 16);
    while harness.delivered[&0] < LOG_END {
        harness.pump();
        harness.end(0, true);
        harness.take(20);
    }
    harness.core.mark_processed();
    let committed = |harness: &mut Harness| {
        harness.core.commit().unwrap();
        harness.pump();
        while !harness.in_flight.is_empty() {
            harness.end(0, true);
        }
        harness.committed.get(&0).copied()
    };
    assert_eq!(committed(&mut harness), Some(14), "the first one is still worked on");
    harness.core.release(&at(0), since, 14);
    assert_eq!(committed(&mut harness), Some(LOG_END));
}

#[test]
fn a_record_that_keeps_failing_is_fetched_after_a_growing_delay() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    for delay_ms in [0, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000] {
        next_fetch(&mut harness).unwrap();
        respond(&mut harness, 1, records(0, batch_at(0)));
        harness.delivered.insert(0, 0);
        harness.take(2);
        // A later record fails first, which must not reset the count.
        for (offset, generation) in [1, 0].map(|it| (it, harness.core.hold(&at(0), it).unwrap())) {
            assert!(harness.core.abandon(&at(0), generation, offset));
            harness.core.back_off(harness.now_ms, &at(0), offset);
        }
        assert!(matches!(harness.core.take_next(), Next::Error(_)));
        let resume_ms = harness.core.positions.resume_ms(harness.now_ms);
        harness.now_ms += delay_ms;
        assert_eq!(resume_ms, (delay_ms > 0).then_some(harness.now_ms));
    }
}

/// A consumer positioned after the first batch, with a fetch in flight to follower 2.
fn reading_from_a_follower() -> Harness {
    let mut harness = Harness::new(Settings { rack: Some("r".to_owned()), ..settings() });
    harness.core.assign([(at(0), StartAt::Offset(BATCH))]);
    next_fetch(&mut harness).unwrap();
    respond(&mut harness, 1, PartitionData { preferred_read_replica: 2, ..Default::default() });
    assert_eq!(next_fetch(&mut harness).unwrap().0, BrokerId(2));
    harness
}

#[test]
fn only_the_leader_proves_a_divergence() {
    for (of_leader, next) in [(PartitionData::default(), (BATCH, "r")), (log_ends_at(4), (4, ""))] {
        let mut harness = reading_from_a_follower();
        respond(&mut harness, 2, log_ends_at(2));
        let (broker, request) = next_fetch(&mut harness).unwrap();
        assert_eq!((broker, offsets(&request)[&0], &*request.rack_id), (BrokerId(1), BATCH, ""));
        respond(&mut harness, 1, of_leader);
        let (_, request) = next_fetch(&mut harness).unwrap();
        assert_eq!((offsets(&request)[&0], &*request.rack_id), next);
    }
}

#[test]
fn a_follower_that_fails_is_forgotten() {
    let cause = ConnectionError::ClosedByPeer;
    let cut = CallError::Connection { broker: Default::default(), api: ApiKey::Fetch, cause };
    let error_code = ErrorCode::UnknownServerError.code();
    for outcome in [Err(cut), Ok(FetchResponse { error_code, ..Default::default() })] {
        let mut harness = reading_from_a_follower();
        harness.core.handle_response(harness.now_ms, Outcome::Fetched(BrokerId(2), outcome));
        assert_eq!(next_fetch(&mut harness).unwrap().0, BrokerId(1));
    }
}
