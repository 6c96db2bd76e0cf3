//! Scripts for one broker's clock. Each test compares the age that a stamp appears to have with its true age.

use super::*;

const DAY_MS: i64 = 86_400_000;
const WEEK_MS: i64 = 7 * DAY_MS;
const MONTH_MS: i64 = 30 * DAY_MS;

/// A broker, with the true time and the error of its system clock.
struct Broker {
    keeper: Timekeeper,
    true_ms: i64,
    monotonic_ms: u64,
    error_ms: i64,
    file: Option<Saved>,
}

impl Broker {
    fn new(error_ms: i64) -> Self {
        let true_ms = 1_700_000_000_000;
        let keeper = Timekeeper::start(Now { wall_ms: true_ms + error_ms, monotonic_ms: 0 }, None);
        let mut broker = Self { keeper, true_ms, monotonic_ms: 0, error_ms, file: None };
        broker.save();
        broker
    }

    fn single() -> Self {
        let mut broker = Self::new(0);
        broker.keeper.set_alone(true, 0);
        broker
    }

    fn in_cluster() -> Self {
        let mut broker = Self::new(0);
        broker.hears(&[0, 0]);
        broker
    }

    fn system(&self) -> Now {
        Now { wall_ms: self.true_ms + self.error_ms, monotonic_ms: self.monotonic_ms }
    }

    fn stamp(&mut self) -> i64 {
        self.keeper.read(self.system()).wall_ms
    }

    /// The error of the steady time.
    fn steady_error_ms(&mut self) -> i64 {
        self.stamp() - self.true_ms
    }

    fn set_error(&mut self, error_ms: i64) {
        self.error_ms = error_ms;
        self.stamp();
    }

    fn run(&mut self, ms: i64) {
        self.true_ms += ms;
        self.monotonic_ms += ms.unsigned_abs();
    }

    fn save(&mut self) {
        let saved = self.keeper.begin_save(self.monotonic_ms);
        self.keeper.end_save(saved.time_ms, self.monotonic_ms);
        self.file = Some(saved);
    }

    fn restart(&mut self, down_ms: i64, error_ms: i64) {
        self.true_ms += down_ms;
        (self.monotonic_ms, self.error_ms) = (0, error_ms);
        self.keeper = Timekeeper::start(self.system(), self.file.clone());
    }

    /// A round with brokers 2, 3 and so on, whose system and steady times have these errors.
    fn hears_each(&mut self, errors_ms: &[(i64, i64)]) {
        let right_ms = offset_of(Now { wall_ms: self.true_ms, monotonic_ms: self.monotonic_ms });
        let clocks = (2..).zip(errors_ms).map(|(id, (system_ms, steady_ms))| PeerClock {
            broker: BrokerId(id),
            system_offset_ms: right_ms + system_ms,
            steady_offset_ms: right_ms + steady_ms,
        });
        let round = Round { clocks: clocks.collect(), has_answer_without_time: false };
        self.keeper.compare(&round, self.monotonic_ms);
    }

    fn hears(&mut self, errors_ms: &[i64]) {
        self.hears_each(&errors_ms.iter().map(|ms| (*ms, *ms)).collect::<Vec<_>>());
    }

    /// The age of a stamp that lasts for `period_ms`.
    fn age_ms(&mut self, stamp_ms: i64, period_ms: i64) -> i64 {
        let now = self.keeper.read(self.system());
        self.keeper.expiry_ms(now, period_ms.unsigned_abs()) - stamp_ms
    }

    fn skew(&self) -> Option<(i64, ClockReference)> {
        self.keeper.skew(self.monotonic_ms).map(|skew| (skew.ahead_ms, skew.reference))
    }
}

#[test]
fn a_jump_in_a_cluster_and_its_correction_change_no_age() {
    for jump_ms in [MONTH_MS, -MONTH_MS] {
        let mut broker = Broker::in_cluster();
        let stamp_ms = broker.stamp();
        broker.set_error(jump_ms);
        assert_eq!(broker.skew(), Some((jump_ms, ClockReference::OwnPast)));
        broker.run(DAY_MS);
        assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (0, DAY_MS));
        broker.hears(&[0, 0]);
        assert_eq!(broker.skew(), Some((jump_ms, ClockReference::Cluster)));
        // The clock is still wrong after the others have left.
        broker.run(DAY_MS);
        broker.hears(&[]);
        assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (0, 2 * DAY_MS));
        broker.set_error(0);
        assert_eq!((broker.skew(), broker.age_ms(stamp_ms, WEEK_MS)), (None, 2 * DAY_MS));
    }
}

#[test]
fn one_wrong_peer_changes_nothing() {
    for error_ms in [MONTH_MS, -MONTH_MS] {
        let mut broker = Broker::in_cluster();
        let stamp_ms = broker.stamp();
        broker.run(DAY_MS);
        broker.hears(&[error_ms, 0]);
        assert_eq!((broker.skew(), broker.age_ms(stamp_ms, WEEK_MS)), (None, DAY_MS));
        broker.hears_each(&[(error_ms, 0)]);
        assert_eq!((broker.skew(), broker.age_ms(stamp_ms, WEEK_MS)), (None, DAY_MS));
    }
}

#[test]
fn a_start_expires_nothing_until_the_clocks_are_compared() {
    for error_ms in [0, MONTH_MS] {
        let mut broker = Broker::in_cluster();
        let stamp_ms = broker.stamp();
        broker.restart(DAY_MS, error_ms);
        broker.hears(&[]);
        assert!(broker.age_ms(stamp_ms, 0) < 0);
        broker.save();
        broker.hears(&[0, 0]);
        assert!(broker.age_ms(stamp_ms, WEEK_MS) <= DAY_MS);
        broker.save();
        broker.hears(&[0, 0]);
        assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (0, DAY_MS));
    }
}

#[test]
fn an_empty_broker_that_starts_ahead_does_not_age_the_stamps_of_others() {
    let mut broker = Broker::new(MONTH_MS);
    broker.hears(&[0, 0]);
    assert_eq!(broker.age_ms(broker.true_ms, WEEK_MS), 0);
    broker.save();
    assert_eq!((broker.steady_error_ms(), broker.age_ms(broker.true_ms, WEEK_MS)), (0, 0));
}

#[test]
fn stamps_of_a_start_with_a_clock_behind_do_not_expire_early() {
    let mut restarted = Broker::in_cluster();
    restarted.restart(DAY_MS, -MONTH_MS);
    assert_eq!(restarted.steady_error_ms(), -DAY_MS);
    for mut broker in [restarted, Broker::new(-MONTH_MS)] {
        let stamp_ms = broker.stamp();
        broker.hears(&[0, 0]);
        assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (0, 0));
        broker.run(DAY_MS);
        broker.save();
        broker.restart(0, 0);
        broker.hears(&[0, 0]);
        assert_eq!(broker.age_ms(stamp_ms, WEEK_MS), DAY_MS);
    }
}

#[test]
fn two_brokers_that_disagree_expire_by_the_earlier_clock() {
    let mut ahead = Broker::new(MONTH_MS);
    ahead.hears(&[0]);
    assert_eq!(ahead.skew(), Some((MONTH_MS, ClockReference::Broker(BrokerId(2)))));
    assert_eq!(ahead.age_ms(ahead.true_ms, WEEK_MS), 0);

    let mut right = Broker::new(0);
    right.hears(&[-MONTH_MS]);
    let peer_stamp_ms = right.true_ms - MONTH_MS;
    right.run(DAY_MS);
    right.hears(&[0]);
    assert_eq!((right.skew(), right.age_ms(peer_stamp_ms, WEEK_MS)), (None, DAY_MS));
}

#[test]
fn of_two_brokers_the_one_that_jumped_keeps_its_time() {
    let mut broker = Broker::new(0);
    broker.hears(&[0]);
    broker.set_error(MONTH_MS);
    broker.hears(&[0]);
    assert_eq!(broker.steady_error_ms(), 0);
    assert_eq!(broker.skew(), Some((MONTH_MS, ClockReference::OwnPast)));
}

#[test]
fn without_a_majority_a_broker_that_is_behind_takes_the_time_that_the_others_keep() {
    let mut broker = Broker::new(-MONTH_MS);
    broker.hears_each(&[(0, 0), (DAY_MS, 0)]);
    assert_eq!(broker.steady_error_ms(), 0);
}

#[test]
fn the_earliest_of_three_different_clocks_keeps_its_time_and_allows_for_the_others() {
    let mut broker = Broker::new(0);
    broker.hears(&[DAY_MS, MONTH_MS]);
    assert_eq!((broker.steady_error_ms(), broker.keeper.behind_ms()), (0, MONTH_MS));
    broker.hears(&[0, MONTH_MS]);
    assert_eq!((broker.steady_error_ms(), broker.keeper.behind_ms()), (0, 0));
}

#[test]
fn a_jump_of_all_clocks_is_followed_and_adds_no_age() {
    let mut broker = Broker::in_cluster();
    let stamp_ms = broker.stamp();
    broker.set_error(MONTH_MS);
    broker.hears(&[MONTH_MS, MONTH_MS]);
    assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (MONTH_MS, 0));
}

#[test]
fn a_single_broker_counts_only_its_running_time() {
    let suspended = |broker: &mut Broker| broker.true_ms += MONTH_MS;
    let jumped = |broker: &mut Broker| broker.set_error(MONTH_MS);
    let restarted = |broker: &mut Broker| broker.restart(MONTH_MS, 0);
    let restarted_ahead = |broker: &mut Broker| broker.restart(0, MONTH_MS);
    let events: [fn(&mut Broker); 4] = [suspended, jumped, restarted, restarted_ahead];
    for event in events {
        let mut broker = Broker::single();
        let old_ms = broker.stamp();
        event(&mut broker);
        broker.keeper.set_alone(true, broker.monotonic_ms);
        let new_ms = broker.stamp();
        assert_eq!(new_ms, broker.system().wall_ms, "clients' timestamps are checked against it");
        broker.run(DAY_MS);
        broker.save();
        broker.restart(0, broker.error_ms);
        broker.keeper.set_alone(true, 0);
        assert_eq!(broker.age_ms(old_ms, WEEK_MS), DAY_MS);
        assert_eq!(broker.age_ms(new_ms, DAY_MS - 1), DAY_MS, "a shorter retention has resumed");
        broker.run(6 * DAY_MS + 1);
        assert!(broker.age_ms(old_ms, WEEK_MS) > WEEK_MS);
        assert_eq!(broker.age_ms(new_ms, WEEK_MS), 6 * DAY_MS + 1 + DAY_MS);
    }
}

#[test]
fn a_single_broker_reports_a_jump_until_it_is_corrected_or_old() {
    let mut broker = Broker::single();
    let stamp_ms = broker.stamp();
    broker.set_error(MONTH_MS);
    assert_eq!(broker.skew(), Some((MONTH_MS, ClockReference::OwnPast)));
    broker.run(1_000);
    let before_correction = broker.system();
    broker.set_error(0);
    assert_eq!((broker.skew(), broker.age_ms(stamp_ms, WEEK_MS)), (None, 1_000));
    assert!(broker.keeper.expiry_ms(before_correction, WEEK_MS.unsigned_abs()) - stamp_ms < 5_000);
    broker.set_error(MONTH_MS);
    broker.run(signed(REPORTED_FOR_MS));
    assert_eq!(broker.skew(), None);
}

#[test]
fn a_single_broker_saves_a_step_back_before_it_stamps_by_it() {
    let mut broker = Broker::single();
    broker.set_error(-MONTH_MS);
    broker.run(signed(PATIENCE_MS));
    broker.keeper.set_alone(true, broker.monotonic_ms);
    assert_eq!(broker.steady_error_ms(), 0);
    broker.save();
    assert_eq!(broker.steady_error_ms(), -MONTH_MS);
    let stamp_ms = broker.stamp();
    broker.restart(0, 0);
    broker.keeper.set_alone(true, 0);
    assert_eq!(broker.age_ms(stamp_ms, WEEK_MS), 0);
}

#[test]
fn a_boot_with_an_old_time_leaves_out_only_the_downtime() {
    let mut broker = Broker::single();
    let stamp_ms = broker.stamp();
    broker.run(DAY_MS);
    broker.save();
    broker.restart(DAY_MS, -MONTH_MS);
    broker.keeper.set_alone(true, 0);
    broker.save();
    broker.run(60_000);
    broker.set_error(0);
    assert_eq!((broker.steady_error_ms(), broker.age_ms(stamp_ms, WEEK_MS)), (0, DAY_MS + 60_000));
}

#[test]
fn retention_goes_on_beside_older_or_absent_brokers() {
    let mut broker = Broker::new(0);
    let stamp_ms = broker.stamp();
    broker.keeper.compare(&Round { clocks: Vec::new(), has_answer_without_time: true }, 0);
    assert!(!broker.keeper.is_trusted());
    broker.run(DAY_MS);
    broker.set_error(MONTH_MS);
    assert_eq!(broker.age_ms(stamp_ms, WEEK_MS), DAY_MS);

    let mut broker = Broker::new(0);
    broker.run(signed(PATIENCE_MS) - 1);
    broker.hears(&[]);
    assert!(broker.age_ms(stamp_ms, 0) < 0);
    broker.run(1);
    broker.hears(&[]);
    assert_eq!(broker.age_ms(stamp_ms, WEEK_MS), signed(PATIENCE_MS));
}
