//! Gaps: forward steps of the steady time that may not have been real time.
//!
//! A stamp from before a gap looks older than it is, by the gap's size. So expiry subtracts the gap. Once the broker has
//! run for a whole retention period since the gap, all such stamps have expired in any case, and the gap no longer
//! matters for that period. Thus a gap delays nothing by more than its size, or by more than one period.

/// Beyond this number, a gap is merged into the next one, which only makes it count for longer.
const GAPS_MAX: usize = 16;

/// The gaps, oldest first.
#[derive(Debug, Default)]
pub(super) struct Gaps(Vec<Gap>);

#[derive(Debug)]
struct Gap {
    size_ms: u64,
    /// When it happened, on the monotonic clock. Negative for a gap of an earlier run.
    at_ms: i64,
    is_downtime: bool,
}

/// A gap in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SavedGap {
    pub size_ms: u64,
    /// How long the broker has run since.
    pub age_ms: u64,
}

impl Gaps {
    /// The gaps of earlier runs, and the apparent time since the last one.
    pub fn restore(saved: &[SavedGap], downtime_ms: u64, now_ms: u64) -> Self {
        let mut gaps = Self::default();
        for gap in saved {
            let at_ms = signed(now_ms).saturating_sub_unsigned(gap.age_ms);
            gaps.push(Gap { size_ms: gap.size_ms, at_ms, is_downtime: false });
        }
        gaps.push(Gap { size_ms: downtime_ms, at_ms: signed(now_ms), is_downtime: true });
        gaps
    }

    pub fn to_saved(&self, now_ms: u64) -> Vec<SavedGap> {
        let saved = |gap: &Gap| SavedGap { size_ms: gap.size_ms, age_ms: gap.age_ms(now_ms) };
        self.0.iter().map(saved).collect()
    }

    /// Records a step forward.
    pub fn add(&mut self, size_ms: u64, now_ms: u64) {
        self.push(Gap { size_ms, at_ms: signed(now_ms), is_downtime: false });
    }

    /// Records a step back, which undoes the newest steps forward.
    pub fn undo(&mut self, mut size_ms: u64) {
        while let Some(newest) = self.0.last_mut() {
            if newest.size_ms > size_ms {
                newest.size_ms -= size_ms;
                return;
            }
            size_ms -= newest.size_ms;
            self.0.pop();
        }
    }

    /// Counts the time before this run as real, because other clocks agree.
    pub fn confirm_downtime(&mut self) {
        self.0.retain(|gap| !gap.is_downtime);
    }

    /// The total of the gaps in the last `period_ms` of running time.
    pub fn total_ms(&self, period_ms: u64, now_ms: u64) -> u64 {
        let recent = self.0.iter().filter(|gap| gap.age_ms(now_ms) <= period_ms);
        recent.fold(0, |total, gap| total.saturating_add(gap.size_ms))
    }

    fn push(&mut self, gap: Gap) {
        if gap.size_ms == 0 {
            return;
        }
        if self.0.len() >= GAPS_MAX {
            self.merge_nearest(gap.at_ms);
        }
        self.0.push(gap);
    }

    /// Merges the gap whose size and distance to the next are smallest for its age. The gaps then thin out with age, and
    /// each period counts only a fraction too much.
    fn merge_nearest(&mut self, now_ms: i64) {
        let pairs = self.0.iter().zip(self.0.iter().skip(1)).enumerate();
        let nearest = pairs.min_by_key(|(_, (older, newer))| {
            let distance_ms = u128::from(newer.at_ms.abs_diff(older.at_ms));
            let age_ms = u128::from(now_ms.abs_diff(older.at_ms)) + 1;
            distance_ms.saturating_mul(older.size_ms.into()).saturating_mul(1_000) / age_ms / age_ms
        });
        let Some((index, _)) = nearest else { return };
        let older = self.0.remove(index);
        if let Some(newer) = self.0.get_mut(index) {
            newer.size_ms = newer.size_ms.saturating_add(older.size_ms);
            newer.is_downtime = false;
        }
    }
}

impl Gap {
    fn age_ms(&self, now_ms: u64) -> u64 {
        u64::try_from(signed(now_ms).saturating_sub(self.at_ms)).unwrap_or(0)
    }
}

pub(super) fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daily_restarts_for_a_year_count_about_as_much_as_without_merging() {
        let (up_ms, down_ms, mut saved) = (8 * 3_600_000, 16 * 3_600_000, Vec::new());
        for day in 1..=365 {
            let gaps = Gaps::restore(&saved, down_ms, 0);
            for nights in [3, 21, 90] {
                assert!(
                    gaps.total_ms(nights * up_ms, up_ms) <= 2 * nights * down_ms,
                    "{day} {nights}"
                );
            }
            saved = gaps.to_saved(up_ms);
        }
    }

    #[test]
    fn merged_gaps_never_count_less() {
        let (mut gaps, mut all) = (Gaps::default(), Vec::new());
        for at_ms in 1..=100 {
            let size_ms = 1 + at_ms * 7 % 13;
            gaps.add(size_ms, at_ms);
            all.push((at_ms, size_ms));
        }
        assert_eq!(gaps.to_saved(100).len(), GAPS_MAX);
        let exact = |period_ms: u64| -> u64 {
            all.iter().filter(|(at_ms, _)| 100 - at_ms <= period_ms).map(|(_, size)| size).sum()
        };
        assert!((0..100).all(|period_ms| gaps.total_ms(period_ms, 100) >= exact(period_ms)));
        assert_eq!(gaps.total_ms(100, 100), exact(100));
    }
}
