//! Decides from a seed which requests get which fault. It does no I/O.
//!
//! Faults follow request counts and not time, so a test of a few milliseconds meets them too. Each API has its own
//! sequence, so the order of requests across APIs changes nothing. The gaps grow, so a long test still makes progress.
//! Each test on a shared cluster therefore needs a schedule of its own.

use crate::kinds::{Kind, Kinds};
use Change::{ExpelMember, MoveLeader, Restart};
use Fault::{Before, LoseResponse, LoseResponseAnd, Refuse};
use headwater_protocol::ApiKey;
use headwater_types::{ErrorCode, SplitMix64};
use std::ops::RangeInclusive;

/// The first fault of an API hits one of its first two requests.
const FIRST_SPREAD: u64 = 2;

/// The gap after a fault is at least this long, so that the client's retry gets through.
const GAP_MIN: u64 = 3;

/// The range of a gap's random part grows by half with each fault, up to this.
const SPREAD_MAX: u64 = 1000;

/// The limit if all tests of a command share one schedule, so that the later tests meet faults too.
const SHARED_SPREAD_MAX: u64 = 30;

/// The gaps between an API's faults in a shared schedule.
pub(crate) const SHARED_GAPS: RangeInclusive<u64> = GAP_MIN..=GAP_MIN + SHARED_SPREAD_MAX - 1;

/// The faults of each API. The first one always comes first, because it exposes the most common mistake.
///
/// No Produce request is refused, because the broker would then accept the later batches that are already in flight.
/// No member is expelled within a transaction, because a further fault during the abort stalls librdkafka for a minute.
/// Admin requests get no faults, because their retries fail by design.
pub(crate) const FAULTS: [(ApiKey, &[Fault]); 5] = [
    (
        ApiKey::Produce,
        &[LoseResponse, Before(MoveLeader), LoseResponseAnd(MoveLeader), LoseResponseAnd(Restart)],
    ),
    (ApiKey::Fetch, &[Before(MoveLeader), LoseResponse, Refuse(ErrorCode::NotLeaderOrFollower)]),
    (
        ApiKey::OffsetCommit,
        &[
            LoseResponseAnd(ExpelMember),
            Before(ExpelMember),
            LoseResponse,
            Before(MoveLeader),
            Refuse(ErrorCode::CoordinatorLoadInProgress),
        ],
    ),
    (ApiKey::TxnOffsetCommit, &[LoseResponse]),
    (
        ApiKey::EndTxn,
        &[LoseResponse, Before(MoveLeader), Refuse(ErrorCode::CoordinatorLoadInProgress)],
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Refuse(ErrorCode),
    /// The cluster changes before the broker handles the request.
    Before(Change),
    LoseResponse,
    /// The cluster changes after the request has taken effect, and before the client can retry.
    LoseResponseAnd(Change),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The leader of a partition in the request moves, or the request's coordinator.
    MoveLeader,
    /// The sender is removed from its group.
    ExpelMember,
    /// The broker that got the request crashes and starts again.
    Restart,
}

impl Fault {
    /// Replaces a fault that aiokafka 0.14 cannot survive.
    ///
    /// A closing consumer never looks for its coordinator again, so it would retry its last commit forever. A
    /// transactional producer fails for good if a connection closes while it looks for a coordinator.
    pub fn for_aiokafka(self, api: ApiKey, is_transactional_produce: bool) -> Self {
        match self {
            LoseResponseAnd(ExpelMember) | Before(ExpelMember) => Before(ExpelMember),
            _ if api == ApiKey::OffsetCommit => Refuse(ErrorCode::CoordinatorLoadInProgress),
            _ if is_transactional_produce => Before(MoveLeader),
            LoseResponseAnd(Restart) => LoseResponseAnd(MoveLeader),
            _ => self,
        }
    }

    pub fn has(self, kind: Kind) -> bool {
        match self {
            Refuse(_) => kind == Kind::Refuse,
            Before(change) => kind == change.kind(),
            LoseResponse => kind == Kind::LoseResponse,
            LoseResponseAnd(change) => kind == Kind::LoseResponse || kind == change.kind(),
        }
    }

    /// The form of this fault that has only chosen kinds.
    fn within(self, is_chosen: impl Fn(Kind) -> bool) -> Option<Self> {
        match self {
            Refuse(_) => is_chosen(Kind::Refuse).then_some(self),
            LoseResponse => is_chosen(Kind::LoseResponse).then_some(self),
            Before(change) | LoseResponseAnd(change) if !is_chosen(change.kind()) => None,
            LoseResponseAnd(change) if !is_chosen(Kind::LoseResponse) => Some(Before(change)),
            Before(_) | LoseResponseAnd(_) => Some(self),
        }
    }
}

impl Change {
    fn kind(self) -> Kind {
        match self {
            MoveLeader => Kind::MoveLeader,
            ExpelMember => Kind::ExpelMember,
            Restart => Kind::Restart,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Schedule([Sequence; FAULTS.len()]);

/// The faults of one API.
#[derive(Debug)]
struct Sequence {
    api: ApiKey,
    random: SplitMix64,
    all: Vec<Fault>,
    /// No fault repeats before all have occurred.
    remaining: Vec<Fault>,
    requests: u64,
    /// The number of the request that gets the next fault.
    due: u64,
    spread: u64,
    spread_max: u64,
}

impl Schedule {
    /// The name of the test may be empty.
    pub fn new(seed: u64, test: &str, kinds: &Kinds) -> Self {
        let seed = test.bytes().fold(seed, |seed, byte| SplitMix64::mix(seed) ^ u64::from(byte));
        let mut seeds = SplitMix64::new(seed);
        Self(FAULTS.map(|(api, possible)| {
            let mut random = SplitMix64::new(seeds.draw());
            let mut all = Vec::new();
            for fault in
                possible.iter().filter_map(|it| it.within(|kind| kinds.contains(kind, api)))
            {
                if !all.contains(&fault) {
                    all.push(fault);
                }
            }
            let due = 1 + random.draw() % FIRST_SPREAD;
            Sequence {
                api,
                random,
                all,
                remaining: Vec::new(),
                requests: 0,
                due,
                spread: FIRST_SPREAD,
                spread_max: SPREAD_MAX,
            }
        }))
    }

    /// A schedule for many tests. Its gaps stay short.
    pub fn shared(seed: u64, kinds: &Kinds) -> Self {
        let sequences = Self::new(seed, "", kinds).0;
        Self(sequences.map(|it| Sequence { spread_max: SHARED_SPREAD_MAX, ..it }))
    }

    /// Counts a request. If it gets a fault, returns its number and the fault.
    pub fn step(&mut self, api: ApiKey) -> Option<(u64, Fault)> {
        let sequence = self.0.iter_mut().find(|it| it.api == api && !it.all.is_empty())?;
        sequence.requests += 1;
        (sequence.requests == sequence.due).then(|| (sequence.requests, sequence.draw()))
    }
}

impl Sequence {
    fn draw(&mut self) -> Fault {
        if self.remaining.is_empty() {
            self.remaining.clone_from(&self.all);
        }
        let choices = if self.spread == FIRST_SPREAD { 1 } else { self.remaining.len() as u64 };
        self.spread = (self.spread * 3 / 2).min(self.spread_max);
        self.due += GAP_MIN + self.random.draw() % self.spread;
        self.remaining.remove((self.random.draw() % choices) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults_of(schedule: &mut Schedule, api: ApiKey, requests: usize) -> Vec<(u64, Fault)> {
        (0..requests).filter_map(|_| schedule.step(api)).collect()
    }

    #[test]
    fn a_seed_fixes_the_faults_in_any_order_of_apis() {
        let [mut first, mut same, mut other] =
            [7, 7, 8].map(|seed| Schedule::new(seed, "", &Kinds::all()));
        faults_of(&mut same, ApiKey::Fetch, 100);
        let expected = faults_of(&mut first, ApiKey::Produce, 100);
        assert_eq!(faults_of(&mut same, ApiKey::Produce, 100), expected);
        assert_ne!(faults_of(&mut other, ApiKey::Produce, 100), expected);
        assert_eq!(faults_of(&mut first, ApiKey::CreateTopics, 100), []);
    }

    #[test]
    fn each_name_has_its_own_schedule() {
        let faults = |seed, name: &str| {
            faults_of(&mut Schedule::new(seed, name, &Kinds::all()), ApiKey::Produce, 1000)
        };
        assert_eq!(faults(7, "test_a"), faults(7, "test_a"));
        for (seed, name) in [(8, "test_a"), (7, "test_b"), (7, "a_test"), (7, "")] {
            assert_ne!(faults(seed, name), faults(7, "test_a"));
        }
    }

    #[test]
    fn the_gaps_of_a_shared_schedule_stay_short() {
        let faults = faults_of(&mut Schedule::shared(7, &Kinds::all()), ApiKey::Produce, 10_000);
        let gaps = || faults.windows(2).map(|pair| pair[1].0 - pair[0].0);
        assert_eq!(gaps().min().unwrap()..=gaps().max().unwrap(), SHARED_GAPS);
    }

    #[test]
    fn only_the_chosen_kinds_occur() {
        for (list, api, expected) in [
            ("restart", ApiKey::Produce, &[Before(Restart)][..]),
            ("restart", ApiKey::Fetch, &[]),
            ("expel_member", ApiKey::OffsetCommit, &[Before(ExpelMember)]),
            ("lose_response", ApiKey::OffsetCommit, &[LoseResponse]),
            ("lose_response,-lose_response:Fetch", ApiKey::Fetch, &[]),
        ] {
            let mut schedule = Schedule::new(7, "", &Kinds::parse(list).unwrap());
            let mut faults =
                Vec::from_iter(faults_of(&mut schedule, api, 1000).iter().map(|it| it.1));
            faults.dedup();
            assert_eq!(faults, expected, "{list}");
        }
    }

    #[test]
    fn aiokafka_keeps_its_coordinator_and_its_transactional_produce_responses() {
        for (api, all) in FAULTS {
            for fault in all.iter().map(|it| it.for_aiokafka(api, false)) {
                assert_ne!(fault, LoseResponseAnd(Restart));
                assert!(
                    api != ApiKey::OffsetCommit || matches!(fault, Refuse(_) | Before(ExpelMember))
                );
            }
        }
        assert_eq!(LoseResponse.for_aiokafka(ApiKey::Produce, false), LoseResponse);
        assert_eq!(LoseResponse.for_aiokafka(ApiKey::Produce, true), Before(MoveLeader));
    }

    #[test]
    fn a_short_test_meets_all_possible_faults_and_a_long_one_makes_progress() {
        for (seed, brokers) in (0..30).zip([1, 2, 3].into_iter().cycle()) {
            for (api, all) in FAULTS {
                let kinds = Kinds::all().for_brokers(brokers).unwrap();
                let faults = faults_of(&mut Schedule::new(seed, "", &kinds), api, 10_000);
                assert!(faults[0].0 <= 2 && faults.len() < 60, "{faults:?}");
                assert!(faults.windows(2).all(|pair| pair[1].0 - pair[0].0 >= GAP_MIN));
                for fault in all {
                    let first = faults.iter().find(|(_, it)| it == fault).map(|(at, _)| *at <= 32);
                    let needs_more = (brokers < 2 && fault.has(Kind::MoveLeader))
                        || (brokers < 3 && fault.has(Kind::Restart));
                    assert_eq!(first, (!needs_more).then_some(true));
                }
            }
        }
    }
}
