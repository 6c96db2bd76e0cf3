//! Tests the coordinator shard with a minimal state machine: a map of counters.

use crate::{Loader, LogRecord, Machine, Replies, Shard, Turn};
use bytes::Bytes;
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, EndTransactionMarker, NewRecord, ProducerStamp, ReceivedBatch,
    ValidBatch,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Writer};
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Ticket, WorkerId,
};
use std::collections::BTreeMap;

/// A test state machine. A request adds an amount to a counter, and gets the counter's value. An amount of 0 only
/// reads, and a request with -1 waits forever.
#[derive(Default)]
struct Counters {
    values: BTreeMap<i16, i64>,
    waiting: Vec<Ticket>,
}

type Answer = Result<i64, ErrorCode>;

impl Machine for Counters {
    type Record = (i16, Option<i64>);
    type Request = (i16, i64);
    type Response = Answer;
    type World = ();
    type News = ();
    type Event = std::convert::Infallible;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError> {
        let key = Reader::new(key).i16()?;
        let value = value.map(|value| Reader::new(value).i64()).transpose()?;
        Ok((key != 99).then_some((key, value)))
    }

    fn encode((key, value): &Self::Record) -> Result<LogRecord, EncodeError> {
        if *key == 66 {
            return Err(EncodeError::TooLong { length: 66 });
        }
        let mut writer = Writer::new();
        writer.i16(*key);
        let value = value.map(|value| Bytes::copy_from_slice(&value.to_be_bytes()));
        Ok(LogRecord { key: writer.into_bytes()?, value })
    }

    fn apply(&mut self, (key, value): Self::Record) -> Self::Record {
        let before = match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
        (key, before)
    }

    fn loaded(&mut self, _: Now, _: &()) {}

    fn handle(&mut self, turn: &mut Turn<'_, Self>, ticket: Ticket, (key, more): (i16, i64)) {
        if more == -1 {
            return self.waiting.push(ticket);
        }
        let value = self.values.get(&key).copied().unwrap_or(0) + more;
        if more != 0 {
            turn.emit(self, (key, Some(value)));
        }
        turn.reply(ticket, Ok(value));
    }

    fn learn(&mut self, turn: &mut Turn<'_, Self>, (): ()) {
        for key in self.values.keys().copied().collect::<Vec<_>>() {
            turn.emit(self, (key, None));
        }
    }

    fn tick(&mut self, _: &mut Turn<'_, Self>) {}

    fn next_deadline_ms(&self) -> Option<u64> {
        None
    }

    fn reverted(&mut self, _: Now, (): &(), reverted: &[Self::Record]) -> Replies<Answer> {
        assert!(!reverted.is_empty());
        Vec::new()
    }

    fn abandon(self) -> Replies<Answer> {
        let waiting = self.waiting.into_iter();
        waiting.map(|ticket| (ticket, Err(ErrorCode::NotCoordinator))).collect()
    }

    fn refuse(_: &(i16, i64), error: ErrorCode) -> Answer {
        Err(error)
    }

    fn fail(_: Answer, error: ErrorCode) -> Answer {
        Err(error)
    }
}

fn ticket(place: u32) -> Ticket {
    Ticket { worker: WorkerId(0), place, generation: 0 }
}

fn empty() -> Shard<Counters> {
    Loader::new(Counters::default()).finish(Now::default(), &(), EndOffset(0))
}

impl Shard<Counters> {
    fn request(&mut self, place: u32, request: (i16, i64)) -> (usize, Replies<Answer>) {
        let output = self.handle(Now::default(), &(), ticket(place), request);
        (output.records.len(), output.replies)
    }

    fn fail_append(&mut self, error: ErrorCode) -> Replies<Answer> {
        self.append_failed(Now::default(), &(), error)
    }
}

#[test]
fn a_response_waits_only_for_the_commit_of_earlier_records() {
    let mut shard = empty();
    assert_eq!(shard.request(1, (7, 0)), (0, vec![(ticket(1), Ok(0))]), "nothing was written yet");
    assert_eq!(shard.request(2, (7, 5)), (1, vec![]));
    assert_eq!(shard.appended(EndOffset(1)), []);
    assert_eq!(shard.request(3, (7, 0)), (0, vec![]), "a read of what is not committed");
    assert_eq!(shard.request(4, (7, 1)), (1, vec![]));
    assert_eq!(shard.appended(EndOffset(2)), []);
    assert!(shard.awaits_commit());
    assert_eq!(shard.committed(EndOffset(0)), []);
    assert_eq!(shard.committed(EndOffset(1)), [(ticket(2), Ok(5)), (ticket(3), Ok(5))]);
    assert_eq!(shard.committed(EndOffset(9)), [(ticket(4), Ok(6))]);
    assert!(!shard.awaits_commit());
    assert_eq!(shard.request(5, (7, 0)), (0, vec![(ticket(5), Ok(6))]));
}

#[test]
fn a_response_times_out_if_its_commit_takes_too_long() {
    let mut shard = empty();
    let at = |monotonic_ms| Now { monotonic_ms, ..Now::default() };
    for (place, ms) in [(1, 10), (2, 500)] {
        let output = shard.handle(at(ms), &(), ticket(place), (7, 1));
        assert_eq!(output.records.len(), 1);
        assert_eq!(shard.appended(EndOffset(place.into())), []);
    }
    assert_eq!(shard.next_deadline_ms(), Some(5_010));
    assert_eq!(shard.tick(at(5_009), &()).replies, []);
    let late = (ticket(1), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(shard.tick(at(5_010), &()).replies, [late]);
    assert_eq!(shard.committed(EndOffset(2)), [(ticket(2), Ok(2))]);
    assert_eq!(shard.next_deadline_ms(), None);
}

#[test]
fn an_append_that_is_committed_at_once_is_answered_at_once() {
    let mut shard = empty();
    assert_eq!(shard.request(1, (7, 5)), (1, vec![]));
    assert_eq!(shard.committed(EndOffset(1)), [], "the commit may be told first");
    assert_eq!(shard.appended(EndOffset(1)), [(ticket(1), Ok(5))]);
}

#[test]
fn a_failed_append_rolls_back_only_its_own_step() {
    let mut shard = empty();
    shard.request(1, (7, 5));
    shard.appended(EndOffset(1));
    shard.request(2, (8, 1));
    assert_eq!(
        shard.fail_append(ErrorCode::NotEnoughReplicas),
        [(ticket(2), Err(ErrorCode::CoordinatorNotAvailable))]
    );
    assert_eq!(shard.machine().values, BTreeMap::from([(7, 5)]));
    let output = shard.notify(Now::default(), &(), ());
    assert_eq!((output.records.len(), shard.machine().values.len()), (1, 0));
    shard.fail_append(ErrorCode::KafkaStorageError);
    assert_eq!(shard.machine().values, BTreeMap::from([(7, 5)]), "deletions come back, too");
}

#[test]
fn append_errors_are_mapped_to_coordinator_errors() {
    use ErrorCode as Code;
    for (of_the_log, replies) in [
        (Code::UnknownTopicOrPartition, Code::CoordinatorNotAvailable),
        (Code::RequestTimedOut, Code::CoordinatorNotAvailable),
        (Code::NotLeaderOrFollower, Code::NotCoordinator),
        (Code::KafkaStorageError, Code::NotCoordinator),
        (Code::MessageTooLarge, Code::UnknownServerError),
        (Code::PolicyViolation, Code::PolicyViolation),
    ] {
        let mut shard = empty();
        shard.request(1, (7, 5));
        assert_eq!(shard.fail_append(of_the_log), [(ticket(1), Err(replies))]);
    }
}

#[test]
fn a_record_that_cannot_be_encoded_fails_its_step() {
    let mut shard = empty();
    let (records, replies) = shard.request(1, (66, 5));
    assert_eq!((records, replies), (0, vec![(ticket(1), Err(ErrorCode::UnknownServerError))]));
    assert!(shard.machine().values.is_empty());
    assert_eq!(shard.request(2, (7, 1)), (1, vec![]), "the next one is not held up");
}

#[test]
fn waiting_requests_get_not_coordinator_on_unload() {
    let mut shard = empty();
    shard.request(1, (7, -1));
    shard.request(2, (7, 5));
    shard.appended(EndOffset(1));
    shard.request(3, (8, 5));
    let mut replies = shard.unload();
    replies.sort_by_key(|(ticket, _)| *ticket);
    let away = |place| (ticket(place), Err(ErrorCode::NotCoordinator));
    assert_eq!(replies, [away(1), away(2), away(3)]);
}

/// Builds a log batch, which is transactional if `producer` is given.
fn batch(base: i64, producer: Option<i64>, records: &[(i16, Option<i64>)]) -> ValidBatch {
    let stamp =
        |id| ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: 0 };
    let options = BatchOptions {
        base_offset: Offset(base),
        producer: producer.map(stamp),
        transactional: producer.is_some(),
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let LogRecord { key, value } = Counters::encode(record).expect("spelled");
        let (key, value) = (Some(&*key), value.as_deref());
        builder.push(NewRecord { key, value, ..NewRecord::default() }).expect("room");
    }
    builder.finish().expect("a batch")
}

fn marker_batch(base: i64, producer: i64, commit: bool) -> ValidBatch {
    let marker = EndTransactionMarker { commit, coordinator_epoch: 0 };
    let batch = marker.to_batch(ProducerId(producer), ProducerEpoch(0), 0).expect("a marker");
    let placed = batch.with_place(Offset(base), LeaderEpoch(0)).to_bytes();
    let received = ReceivedBatch::from_bytes(placed).expect("a batch");
    received.validate().expect("valid")
}

#[test]
fn loading_replays_the_whole_log() {
    let mut loader = Loader::new(Counters::default());
    loader.apply(&batch(0, None, &[(1, Some(10)), (2, Some(20)), (3, None)]));
    loader.apply(&batch(5, None, &[(1, None), (99, Some(1)), (4, Some(40))]));
    assert_eq!(loader.skipped().count, 0);
    let mut shard = loader.finish(Now::default(), &(), EndOffset(3));
    assert_eq!(shard.machine().values, BTreeMap::from([(2, 20), (4, 40)]));
    assert_eq!(shard.request(1, (2, 0)), (0, vec![]), "offset 7 is not committed yet");
    assert_eq!(shard.committed(EndOffset(8)), [(ticket(1), Ok(20))]);
}

#[test]
fn transactional_records_apply_at_commit_unless_overwritten() {
    let mut loader = Loader::new(Counters::default());
    loader.apply(&batch(0, Some(1), &[(1, Some(10)), (4, Some(40))]));
    loader.apply(&batch(1, Some(2), &[(2, Some(20))]));
    loader.apply(&batch(2, Some(3), &[(3, Some(30))]));
    loader.apply(&batch(3, None, &[(1, Some(11))]));
    loader.apply(&marker_batch(4, 1, true));
    loader.apply(&marker_batch(5, 2, false));
    let shard = loader.finish(Now::default(), &(), EndOffset(6));
    assert_eq!(shard.machine().values, BTreeMap::from([(1, 11), (4, 40)]));
}

#[test]
fn unreadable_records_are_skipped_and_reported() {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { key: Some(&[0]), ..NewRecord::default() }).expect("room");
    builder.push(NewRecord { key: None, ..NewRecord::default() }).expect("room");
    builder
        .push(NewRecord { key: Some(&[0, 1]), value: Some(&[0; 8]), ..NewRecord::default() })
        .expect("room");
    let mut loader = Loader::new(Counters::default());
    loader.apply(&builder.finish().expect("a batch"));
    let skipped = loader.skipped().clone();
    assert_eq!((skipped.count, skipped.first.map(|(offset, _)| offset)), (2, Some(Offset(0))));
    let shard = loader.finish(Now::default(), &(), EndOffset(3));
    assert_eq!(shard.machine().values, BTreeMap::from([(1, 0)]));
}

#[test]
fn the_later_record_wins_when_two_transactions_write_a_key() {
    let mut loader = Loader::new(Counters::default());
    loader.apply(&batch(0, Some(1), &[(1, Some(10))]));
    loader.apply(&batch(1, Some(2), &[(1, Some(20))]));
    loader.apply(&marker_batch(2, 2, true));
    loader.apply(&marker_batch(3, 1, true));
    let shard = loader.finish(Now::default(), &(), EndOffset(4));
    assert_eq!(shard.machine().values, BTreeMap::from([(1, 20)]));
}

#[test]
fn a_transaction_that_was_open_during_loading_can_continue() {
    let mut loader = Loader::new(Counters::default());
    loader.apply(&batch(0, Some(1), &[(1, Some(10))]));
    let mut shard = loader.finish(Now::default(), &(), EndOffset(1));
    let mut write = |key, is_appended| {
        let output =
            shard.handle_in_transaction(Now::default(), &(), ticket(1), (key, 5), ProducerId(1));
        assert_eq!(output.records.len(), 1);
        match is_appended {
            true => assert_eq!(shard.appended(EndOffset(2)), []),
            false => assert_eq!(
                shard.fail_append(ErrorCode::InvalidTxnState),
                [(ticket(1), Err(ErrorCode::InvalidTxnState))]
            ),
        }
    };
    write(2, true);
    write(3, false);
    assert_eq!(shard.committed(EndOffset(2)), [(ticket(1), Ok(5))]);
    assert_eq!(shard.machine().values, BTreeMap::new());
    shard.transaction_ended(ProducerId(1), true, EndOffset(3));
    assert_eq!(shard.machine().values, BTreeMap::from([(1, 10), (2, 5)]));
    assert_eq!(shard.request(2, (1, 0)), (0, vec![]), "the marker is not committed yet");
}
