//! Decides on the steady time.
//!
//! Each clock is held as its *offset*: its wall time minus this broker's monotonic time. An offset changes only when a
//! clock jumps or drifts.
//!
//! | situation | the steady time |
//! |---|---|
//! | most of the compared system clocks agree | follows them |
//! | they do not, or no other broker answers | goes on by the monotonic clock |
//! | there is no other broker, or none sends its time | follows the system clock, so that clients' timestamps stay valid |
//!
//! Each step forward leaves a [gap](super::gaps). So does the time before a start, until other clocks confirm it.

use super::file::Saved;
use super::gaps::{Gaps, SavedGap, signed};
use headwater_protocol::extension::clock::{ClockReading, ClockReference, ClockSkew};
use headwater_types::{BrokerId, Now};

/// A larger change of the system clock is a jump.
pub(super) const JUMP_MS: u64 = 1_000;
/// Two brokers' clocks agree if they differ by at most this.
const AGREEMENT_MS: u64 = 5_000;
/// If no other broker answers for this long, the broker acts as a single one. A single one waits as long before it
/// follows a jump back, because a machine may boot with an old time until NTP sets it.
const PATIENCE_MS: u64 = 10 * 60_000;
/// A single broker reports a jump above this size, and for this long.
const REPORTED_JUMP_MS: u64 = 60_000;
const REPORTED_FOR_MS: u64 = 60 * 60_000;

pub(super) fn offset_of(now: Now) -> i64 {
    now.wall_ms.saturating_sub_unsigned(now.monotonic_ms)
}

/// The answers to one round of probes.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub clocks: Vec<PeerClock>,
    /// Whether a broker of an older release has answered.
    pub has_answer_without_time: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClock {
    pub broker: BrokerId,
    pub system_offset_ms: i64,
    pub steady_offset_ms: i64,
}

/// The outcome of the last comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// Nothing was compared since the start or the last jump.
    Unknown,
    /// There is no other clock.
    Alone,
    /// The system clock belongs to the majority.
    Agreed,
    /// The majority has another time.
    Outvoted,
    /// There is no majority. The value is a broker whose steady time differs, with its offset.
    Split(Option<(BrokerId, i64)>),
}

#[derive(Debug)]
pub(super) struct Timekeeper {
    steady_offset_ms: i64,
    system_offset_ms: i64,
    standing: Standing,
    /// False until the first comparison of this run. Nothing expires before it.
    has_compared: bool,
    /// Whether the metadata has no other broker.
    is_single: bool,
    /// The time of the start or the last jump, on the monotonic clock.
    jumped_ms: u64,
    /// The time of the start, the last jump or the last answer, on the monotonic clock.
    silent_since_ms: u64,
    gaps: Gaps,
    /// Without a majority, the lowest steady offset of another broker, if it is behind. That broker stamps by it.
    lagging_offset_ms: Option<i64>,
    /// Without a majority, the highest steady offset of another broker. That one may be the right one.
    leading_offset_ms: Option<i64>,
    /// The time in the file. The steady time never steps below it, so the next start finds a large enough gap.
    saved_ms: i64,
    /// An offset to step back to, once the file allows it.
    wanted_offset_ms: Option<i64>,
    /// The sum of a single broker's recent steps, and the time of the last one.
    stepped: Option<(i64, u64)>,
}

impl Timekeeper {
    pub fn start(system: Now, saved: Option<Saved>) -> Self {
        let Saved { time_ms, gaps } =
            saved.unwrap_or(Saved { time_ms: system.wall_ms, gaps: Vec::new() });
        let steady = Now { wall_ms: system.wall_ms.max(time_ms), ..system };
        Self {
            steady_offset_ms: offset_of(steady),
            system_offset_ms: offset_of(system),
            standing: Standing::Unknown,
            has_compared: false,
            is_single: false,
            jumped_ms: system.monotonic_ms,
            silent_since_ms: system.monotonic_ms,
            gaps: Gaps::restore(&gaps, steady.wall_ms.abs_diff(time_ms), system.monotonic_ms),
            lagging_offset_ms: None,
            leading_offset_ms: None,
            saved_ms: time_ms,
            wanted_offset_ms: None,
            stepped: None,
        }
    }

    /// Notices a jump of the system clock, and returns the steady time.
    pub fn read(&mut self, system: Now) -> Now {
        if offset_of(system).abs_diff(self.system_offset_ms) > JUMP_MS {
            self.system_offset_ms = offset_of(system);
            (self.wanted_offset_ms, self.jumped_ms) = (None, system.monotonic_ms);
            if self.standing == Standing::Alone {
                self.follow_system(system.monotonic_ms);
            } else {
                (self.standing, self.silent_since_ms) = (Standing::Unknown, system.monotonic_ms);
            }
        }
        match self.followed_offset_ms() {
            Some(_) => system,
            None => Now { wall_ms: self.steady_ms(system.monotonic_ms), ..system },
        }
    }

    /// The system clock's offset, if the steady time follows it.
    pub fn followed_offset_ms(&self) -> Option<i64> {
        let is_followed = self.steady_offset_ms.abs_diff(self.system_offset_ms) <= JUMP_MS;
        is_followed.then_some(self.system_offset_ms)
    }

    /// Tells whether the cluster has no other broker.
    pub fn set_alone(&mut self, is_alone: bool, now_ms: u64) {
        self.is_single = is_alone;
        if is_alone {
            self.follow_system(now_ms);
        }
    }

    /// Takes the clocks of other brokers.
    pub fn compare(&mut self, round: &Round, now_ms: u64) {
        if round.clocks.is_empty() {
            let is_deserted = now_ms.saturating_sub(self.silent_since_ms) >= PATIENCE_MS;
            // A clock that is known to be wrong stays wrong when the others leave.
            if self.standing != Standing::Outvoted && (is_deserted || round.has_answer_without_time)
            {
                self.follow_system(now_ms);
            }
            return;
        }
        (self.has_compared, self.silent_since_ms, self.stepped) = (true, now_ms, None);
        let (own_ms, steady_ms) = (self.system_offset_ms, self.steady_offset_ms);
        let systems = round.clocks.iter().map(|peer| peer.system_offset_ms);
        let (standing, target_ms) = match majority(own_ms, systems) {
            Some(agreed_ms) if agreed_ms == own_ms => (Standing::Agreed, own_ms),
            // Do not step for the error of each measurement.
            Some(agreed_ms) if agree(agreed_ms, steady_ms) => (Standing::Outvoted, steady_ms),
            Some(agreed_ms) => (Standing::Outvoted, agreed_ms),
            None => {
                let distance_ms = |offset_ms: i64| {
                    round.clocks.iter().map(|peer| peer.system_offset_ms.abs_diff(offset_ms)).min()
                };
                // After a jump, the other clocks tell whether it was a correction.
                let is_nearer = distance_ms(own_ms) <= distance_ms(steady_ms);
                let mut target_ms = if is_nearer { own_ms } else { steady_ms };
                // Do not stay behind a time that most brokers still keep, because clients' timestamps would be refused.
                let kept = round.clocks.iter().map(|peer| peer.steady_offset_ms);
                target_ms = majority(target_ms, kept).map_or(target_ms, |ms| ms.max(target_ms));
                let offsets = round.clocks.iter().map(|peer| (peer.broker, peer.steady_offset_ms));
                let differing = offsets.filter(|(_, offset_ms)| !agree(*offset_ms, target_ms));
                (Standing::Split(differing.min_by_key(|(_, offset_ms)| *offset_ms)), target_ms)
            }
        };
        self.standing = standing;
        self.leading_offset_ms = match standing {
            Standing::Split(Some(_)) => round.clocks.iter().map(|peer| peer.steady_offset_ms).max(),
            _ => None,
        };
        self.step_to(target_ms, now_ms);
        if self.awaits_save() {
            // The steady time is still ahead of the others' stamps.
            self.lagging_offset_ms =
                Some(self.lagging_offset_ms.unwrap_or(target_ms).min(target_ms));
        }
        match standing {
            Standing::Split(Some((_, offset_ms))) if offset_ms < target_ms => {
                self.set_lagging(Some(offset_ms), now_ms);
            }
            _ if self.awaits_save() => {}
            Standing::Agreed | Standing::Outvoted => {
                self.gaps.confirm_downtime();
                self.set_lagging(None, now_ms);
            }
            _ => self.set_lagging(None, now_ms),
        }
    }

    /// How far the steady time may be behind. Clients' timestamps get this allowance. A step forward would accept them
    /// too, but would expire records early if this broker's time is the right one.
    pub fn behind_ms(&self) -> i64 {
        let leading_ms = self.leading_offset_ms.unwrap_or(self.steady_offset_ms);
        leading_ms.saturating_sub(self.steady_offset_ms).max(0)
    }

    pub fn has_compared(&self) -> bool {
        self.has_compared
    }

    pub fn is_trusted(&self) -> bool {
        match self.standing {
            Standing::Agreed | Standing::Outvoted | Standing::Split(None) => true,
            Standing::Alone => self.is_single,
            Standing::Unknown | Standing::Split(Some(_)) => false,
        }
    }

    /// Whether the next comparison can wait.
    pub fn is_settled(&self) -> bool {
        matches!(self.standing, Standing::Alone | Standing::Agreed)
            && self.lagging_offset_ms.is_none()
    }

    pub fn expiry_ms(&self, now: Now, period_ms: u64) -> i64 {
        if !self.has_compared {
            return 0;
        }
        // The caller's time may be from before a step back, which has undone its gap.
        let steady_ms = self.steady_ms(now.monotonic_ms).saturating_add_unsigned(2 * JUMP_MS);
        let gaps_ms = self.gaps.total_ms(period_ms, now.monotonic_ms);
        now.wall_ms.min(steady_ms).saturating_sub_unsigned(gaps_ms.max(self.lag_ms())).max(0)
    }

    pub fn skew(&self, now_ms: u64) -> Option<ClockSkew> {
        let own_ms = self.system_offset_ms;
        let error_ms =
            own_ms.saturating_sub(self.wanted_offset_ms.unwrap_or(self.steady_offset_ms));
        let (ahead_ms, reference) = match self.standing {
            Standing::Outvoted => (error_ms, ClockReference::Cluster),
            _ if error_ms.unsigned_abs() > AGREEMENT_MS => (error_ms, ClockReference::OwnPast),
            Standing::Split(Some((broker, offset_ms))) => {
                (own_ms.saturating_sub(offset_ms), ClockReference::Broker(broker))
            }
            _ => match self.recent_steps_ms(now_ms) {
                steps_ms if steps_ms.unsigned_abs() > REPORTED_JUMP_MS => {
                    (steps_ms, ClockReference::OwnPast)
                }
                _ => return None,
            },
        };
        Some(ClockSkew { ahead_ms, reference })
    }

    pub fn reading(&self, now_ms: u64, advanced_ms: i64) -> ClockReading {
        let real_ms = signed(now_ms).saturating_sub(advanced_ms);
        ClockReading {
            system_ms: real_ms.saturating_add(self.system_offset_ms),
            steady_ms: real_ms.saturating_add(self.steady_offset_ms),
        }
    }

    /// Whether a step back waits for a save.
    pub fn awaits_save(&self) -> bool {
        self.wanted_offset_ms.is_some()
    }

    /// Returns the state to write.
    pub fn begin_save(&mut self, now_ms: u64) -> Saved {
        let offset_ms = self.wanted_offset_ms.unwrap_or(self.steady_offset_ms);
        let time_ms = offset_ms.saturating_add_unsigned(now_ms);
        // Either time may be in the file until the write ends.
        self.saved_ms = self.saved_ms.max(time_ms);
        let mut gaps = self.gaps.to_saved(now_ms);
        if self.lag_ms() > self.gaps.total_ms(0, now_ms) {
            gaps.push(SavedGap { size_ms: self.lag_ms(), age_ms: 0 });
        }
        Saved { time_ms, gaps }
    }

    /// Records that the file has `time_ms`.
    pub fn end_save(&mut self, time_ms: i64, now_ms: u64) {
        self.saved_ms = time_ms;
        if let Some(offset_ms) = self.wanted_offset_ms {
            self.step_to(offset_ms, now_ms);
        }
    }

    fn steady_ms(&self, now_ms: u64) -> i64 {
        self.steady_offset_ms.saturating_add_unsigned(now_ms)
    }

    fn follow_system(&mut self, now_ms: u64) {
        (self.standing, self.has_compared) = (Standing::Alone, true);
        self.leading_offset_ms = None;
        let back_ms = self.steady_offset_ms.saturating_sub(self.system_offset_ms);
        let undone_ms = self.gaps.total_ms(REPORTED_FOR_MS, now_ms).saturating_add(JUMP_MS);
        if back_ms > signed(undone_ms) && now_ms.saturating_sub(self.jumped_ms) < PATIENCE_MS {
            return;
        }
        self.step_to(self.system_offset_ms, now_ms);
        if !self.awaits_save() {
            self.set_lagging(None, now_ms);
        }
    }

    fn step_to(&mut self, offset_ms: i64, now_ms: u64) {
        let step_ms = offset_ms.saturating_sub(self.steady_offset_ms);
        if step_ms < 0 && offset_ms.saturating_add_unsigned(now_ms) < self.saved_ms {
            self.wanted_offset_ms = Some(offset_ms);
            return;
        }
        (self.steady_offset_ms, self.wanted_offset_ms) = (offset_ms, None);
        if step_ms < 0 {
            self.gaps.undo(step_ms.unsigned_abs());
        } else {
            self.gaps.add(step_ms.unsigned_abs(), now_ms);
        }
        if step_ms != 0 && self.standing == Standing::Alone {
            self.stepped = Some((self.recent_steps_ms(now_ms).saturating_add(step_ms), now_ms));
        }
    }

    fn recent_steps_ms(&self, now_ms: u64) -> i64 {
        match self.stepped {
            Some((sum_ms, at_ms)) if now_ms.saturating_sub(at_ms) < REPORTED_FOR_MS => sum_ms,
            _ => 0,
        }
    }

    /// How far the steady time is ahead of the lagging broker's.
    fn lag_ms(&self) -> u64 {
        let lagging_ms = self.lagging_offset_ms.unwrap_or(self.steady_offset_ms);
        u64::try_from(self.steady_offset_ms.saturating_sub(lagging_ms)).unwrap_or(0)
    }

    /// If the lagging broker has stepped forward or left, its stamps remain. So that lag becomes a gap.
    fn set_lagging(&mut self, offset_ms: Option<i64>, now_ms: u64) {
        let before_ms = self.lag_ms();
        self.lagging_offset_ms = offset_ms;
        if before_ms.saturating_sub(self.lag_ms()) > AGREEMENT_MS {
            self.gaps.add(before_ms, now_ms);
        }
    }
}

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= AGREEMENT_MS
}

/// A clock that agrees with more than half of all, itself included. It is this broker's own if possible.
fn majority(own_ms: i64, peers: impl Iterator<Item = i64> + Clone) -> Option<i64> {
    let all = || std::iter::once(own_ms).chain(peers.clone());
    all().find(|one| 2 * all().filter(|other| agree(*one, *other)).count() > all().count())
}

#[cfg(test)]
mod tests;
