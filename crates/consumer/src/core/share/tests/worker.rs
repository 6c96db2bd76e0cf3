//! Tests which records the worker loop runs, and when.

use super::super::jobs::{
    ISOLATION_MS_MAX, JobId, JobLimits, Jobs, LAST_FETCH_MS_MAX, RESULTS_MIN,
};
use super::*;
use Acknowledgement::{Accept, Reject, Release};

const LIMITS: JobLimits =
    JobLimits { concurrency: 4, records_max: 500, prefetch: 0, isolate_from: 3 };

struct Worker {
    rig: Rig,
    jobs: Jobs,
    started: Vec<ShareRecord>,
}

impl Worker {
    fn new(limits: JobLimits) -> Self {
        Self { rig: Rig::new(WORKER, &[1]), jobs: Jobs::new(limits), started: Vec::new() }
    }

    /// Returns the offsets of the jobs that start.
    fn poll(&mut self) -> Vec<i64> {
        let records = self.jobs.poll(&mut self.rig.consumer, self.rig.now_ms).unwrap().records;
        self.started.extend_from_slice(&records);
        records.iter().map(|record| record.offset()).collect()
    }

    /// Expects that no job starts, and returns the `max_records` of each fetch.
    fn fetches(&mut self) -> Vec<i32> {
        assert!(self.poll().is_empty());
        let records = |call| match call {
            Call::Fetch(_, request) => request.max_records,
            other => panic!("{other:?}"),
        };
        self.rig.calls().into_iter().map(records).collect()
    }

    /// Responds to the next fetch, and returns the offsets of the jobs that start.
    fn deliver(&mut self, ranges: &[(i64, i64, i16)]) -> Vec<i64> {
        assert!(!self.fetches().is_empty());
        self.rig.deliver(&[batch(0, ranges.last().unwrap().1 as usize + 1)], ranges);
        self.poll()
    }

    fn finish(&mut self, offset: i64, result: Acknowledgement) {
        let record = self.started.iter().find(|record| record.offset() == offset).unwrap();
        let consumer = &mut self.rig.consumer;
        let record = self.jobs.finish(consumer, JobId::of(record), result).unwrap();
        if result == Release {
            self.jobs.release(consumer, &record);
        }
    }

    /// Returns the next acknowledgements, which get `code` as their response.
    fn acknowledged(&mut self, code: ErrorCode) -> Vec<(i64, i64, i8)> {
        let (_, ranges) = self.rig.sent();
        self.rig.reply(code, ErrorCode::None);
        ranges
    }

    fn accept(&mut self, offset: i64) -> Vec<i64> {
        self.finish(offset, Accept);
        assert_eq!(self.acknowledged(ErrorCode::None), [(offset, offset, 1)]);
        self.poll()
    }

    fn stop(&mut self) {
        self.jobs.stop(&mut self.rig.consumer, self.rig.now_ms);
    }

    /// Renews the locks until `end_ms`, and expects that no job starts before then.
    fn renew_until(&mut self, end_ms: u64) {
        while self.rig.now_ms < end_ms {
            assert!(self.fetches().is_empty());
            self.rig.now_ms += LOCK_MS / 3;
            self.acknowledged(ErrorCode::None);
        }
    }

    /// Fails the next acknowledgements with their session, and lets the backoff pass.
    fn lose_session(&mut self) {
        self.acknowledged(ErrorCode::ShareSessionNotFound);
        self.rig.now_ms += 2_000;
    }
}

#[test]
fn a_suspect_runs_alone_after_the_others_are_confirmed() {
    let mut worker = Worker::new(LIMITS);
    assert_eq!(worker.deliver(&[(0, 0, 3), (1, 1, 2), (2, 2, 1)]), [1, 2]);
    assert!(worker.fetches().is_empty());
    assert!(worker.accept(1).is_empty());
    worker.finish(2, Accept);
    assert!(worker.poll().is_empty());
    worker.acknowledged(ErrorCode::None);
    assert_eq!(worker.poll(), [0]);
    assert!(worker.fetches().is_empty());
    assert!(worker.accept(0).is_empty());
    assert_eq!(worker.fetches(), [4]);
}

#[test]
fn a_suspect_waits_for_the_fetches_of_other_brokers() {
    let mut worker = Worker { rig: Rig::new(WORKER, &[1, 2]), ..Worker::new(LIMITS) };
    assert!(worker.deliver(&[(0, 0, 3)]).is_empty());
    worker.rig.respond(Outcome::Fetched(BrokerId(2), Ok((2, Default::default()))));
    assert_eq!(worker.poll(), [0]);
}

#[test]
fn higher_delivery_counts_run_first_and_equal_ones_alternate_their_order() {
    let mut worker = Worker::new(LIMITS);
    assert_eq!(worker.deliver(&[(0, 1, 3), (2, 3, 4)]), [3]);
    assert_eq!([3, 2, 0].map(|offset| worker.accept(offset)), [[2], [0], [1]]);
}

#[test]
fn jobs_that_failed_here_are_retried_in_parallel() {
    let mut worker = Worker::new(JobLimits { concurrency: 2, ..LIMITS });
    for count in 1..=5 {
        assert_eq!(worker.deliver(&[(0, 1, count)]), [0, 1]);
        worker.finish(0, Release);
        worker.finish(1, Release);
        assert_eq!(worker.acknowledged(ErrorCode::None), [(0, 1, 2)]);
    }
}

#[test]
fn no_job_is_isolated_if_the_broker_cannot_renew_locks() {
    let mut worker = Worker::new(LIMITS);
    worker.rig.version = 1;
    assert_eq!(worker.deliver(&[(0, 1, 4)]), [0, 1]);
}

#[test]
fn a_lost_session_repeats_neither_running_nor_finished_jobs() {
    let mut worker = Worker::new(JobLimits { concurrency: 3, ..LIMITS });
    assert_eq!(worker.deliver(&[(0, 2, 1)]), [0, 1, 2]);
    worker.finish(0, Accept);
    worker.finish(1, Reject);
    worker.lose_session();
    assert!(worker.deliver(&[(0, 2, 2)]).is_empty());
    worker.finish(2, Accept);
    worker.stop();
    assert_eq!(worker.rig.sent().1, [(0, 0, 1), (1, 1, 3), (2, 2, 1)]);
}

#[test]
fn a_finished_job_runs_again_after_an_offset_reset() {
    let mut worker = Worker::new(JobLimits { concurrency: 1, ..LIMITS });
    for _ in 0..2 {
        assert_eq!(worker.deliver(&[(0, 0, 1)]), [0]);
        worker.accept(0);
    }
}

#[test]
fn old_results_are_forgotten() {
    let last = 2 * RESULTS_MIN as i64;
    let mut worker = Worker::new(JobLimits { concurrency: 2 * RESULTS_MIN + 1, ..LIMITS });
    worker.deliver(&[(0, last, 1)]);
    for record in &worker.started {
        worker.jobs.finish(&mut worker.rig.consumer, JobId::of(record), Accept);
    }
    worker.lose_session();
    assert_eq!(worker.deliver(&[(0, last, 2)]), Vec::from_iter(0..last / 2));
}

#[test]
fn a_waiting_record_does_not_run_once_its_lock_is_lost() {
    let mut worker = Worker::new(LIMITS);
    assert_eq!(worker.deliver(&[(0, 1, 3)]), [0]);
    worker.finish(0, Accept);
    worker.lose_session();
    assert_eq!(worker.fetches(), [4]);
}

#[test]
fn prefetched_records_are_refilled_when_half_are_left() {
    let mut worker = Worker::new(JobLimits { concurrency: 1, prefetch: 4, ..LIMITS });
    assert_eq!(worker.deliver(&[(0, 4, 1)]), [0]);
    assert_eq!(worker.accept(0), [1]);
    assert!(worker.fetches().is_empty());
    assert_eq!(worker.accept(1), [2]);
    assert_eq!(worker.fetches(), [2]);
}

#[test]
fn a_stop_releases_waiting_records_but_runs_a_last_delivery() {
    let mut worker = Worker::new(JobLimits { concurrency: 1, prefetch: 4, ..LIMITS });
    assert_eq!(worker.deliver(&[(0, 1, 1)]), [0]);
    assert!(worker.deliver(&[(2, 2, 5)]).is_empty());
    worker.stop();
    assert_eq!(worker.acknowledged(ErrorCode::None), [(1, 1, 2)]);
    assert_eq!(worker.accept(0), [2]);
    assert!(!worker.jobs.is_stopped());
    worker.accept(2);
    assert!(worker.jobs.is_stopped());
}

#[test]
fn a_stop_runs_all_redeliveries_including_those_of_a_fetch_in_flight() {
    let mut worker = Worker::new(JobLimits { concurrency: 1, prefetch: 4, ..LIMITS });
    assert_eq!(worker.deliver(&[(0, 1, 2)]), [0]);
    assert_eq!(worker.fetches(), [3]);
    worker.stop();
    assert!(worker.fetches().is_empty());
    worker.rig.deliver(&[batch(0, 4)], &[(2, 2, 2), (3, 3, 1)]);
    assert!(worker.rig.calls().is_empty() && worker.poll().is_empty());
    assert_eq!(worker.acknowledged(ErrorCode::None), [(3, 3, 2)]);
    assert_eq!([0, 1].map(|offset| worker.accept(offset)), [[1], [2]]);
}

#[test]
fn a_stop_gives_up_on_a_fetch_without_a_response() {
    let mut worker = Worker::new(LIMITS);
    assert_eq!(worker.fetches(), [4]);
    worker.stop();
    for now_ms in [LAST_FETCH_MS_MAX - 1, LAST_FETCH_MS_MAX] {
        worker.rig.now_ms = now_ms;
        worker.poll();
        assert_eq!(worker.jobs.is_stopped(), now_ms == LAST_FETCH_MS_MAX);
    }
}

#[test]
fn a_refused_renewal_ends_isolation() {
    let mut worker = Worker::new(JobLimits { concurrency: 5, ..LIMITS });
    assert_eq!(worker.deliver(&[(0, 2, 3)]), [0]);
    worker.rig.now_ms += LOCK_MS / 3;
    assert_eq!(worker.rig.sent().1, [(0, 2, 4)]);
    worker.rig.reply(ErrorCode::None, ErrorCode::InvalidRecordState);
    assert_eq!(worker.poll(), [1, 2]);
    assert_eq!(worker.deliver(&[(3, 4, 3)]), [3, 4]);
}

#[test]
fn a_hung_job_holds_others_back_for_a_limited_time() {
    let mut worker = Worker::new(LIMITS);
    assert_eq!(worker.deliver(&[(0, 1, 3), (2, 2, 1)]), [2]);
    worker.renew_until(ISOLATION_MS_MAX);
    assert_eq!(worker.poll(), [0]);
    assert_eq!(worker.accept(0), [1]);
    worker.renew_until(2 * ISOLATION_MS_MAX);
    let started = worker.jobs.poll(&mut worker.rig.consumer, worker.rig.now_ms).unwrap();
    assert_eq!(started.not_isolated.unwrap().offset(), 1);
    assert_eq!(worker.fetches(), [2]);
}

#[test]
fn a_partition_that_is_assigned_during_an_outage_gets_a_slot() {
    let mut worker = Worker::new(JobLimits { concurrency: 2, records_max: 2, ..LIMITS });
    for first in [0, 2] {
        assert_eq!(worker.deliver(&[(first, first + 1, 1)]), [first, first + 1]);
        for record in worker.started.drain(..) {
            worker.jobs.finish(&mut worker.rig.consumer, JobId::of(&record), Release);
        }
    }
    assert!(worker.fetches().is_empty(), "the delayed records take both slots");
    worker.rig.cluster = cluster(&[1, 2]);
    worker.rig.consumer.subscribe(0, ["t", "u"].map(String::from));
    assert!(worker.rig.calls().is_empty());
    assert!(worker.poll().is_empty());
    let calls = worker.rig.calls();
    let [Call::Fetch(BrokerId(2), request)] = &calls[..] else { panic!("{calls:?}") };
    assert_eq!(request.max_records, 1);
    assert!(request.max_wait_ms > 0, "the paused partition's records must not shorten the wait");
}
