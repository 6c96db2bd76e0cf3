//! Limits the reads of the ACLs that requests wait for.

use headwater_security::Principal;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A caller gets this many reads, and then none until it pauses for a `WINDOW`.
const READS_IN_A_ROW_MAX: usize = 10;
/// The reads of all callers in a `WINDOW`.
const READS_IN_WINDOW_MAX: usize = 20;
const WINDOW: Duration = Duration::from_secs(1);
/// A read counts once more for each time that the cluster has this many ACLs.
const ACLS_PER_READ: usize = 1000;

#[derive(Default)]
pub(super) struct Budget {
    /// The start of the window, and the reads since then.
    window: Option<(Instant, usize)>,
    /// The last request of each caller, and its reads in a row. Denied requests count apart, so that a busy caller still
    /// gets a read before a denial.
    callers: BTreeMap<(Principal, bool), (Instant, usize)>,
}

impl Budget {
    /// Notes a request, and tells whether it gets a read of that many ACLs.
    pub fn spend(
        &mut self,
        now: Instant,
        caller: &Principal,
        is_denied: bool,
        acls: usize,
    ) -> bool {
        let is_recent = |at: Instant| now.saturating_duration_since(at) < WINDOW;
        if self.window.take_if(|(began, _)| !is_recent(*began)).is_some() {
            self.callers.retain(|_, (last, _)| is_recent(*last));
        }
        let (_, spent) = self.window.get_or_insert((now, 0));
        let key = (caller.clone(), is_denied);
        let own = self.callers.get(&key).filter(|(last, _)| is_recent(*last));
        let reads = own.map_or(0, |(_, reads)| *reads);
        let is_granted = reads < READS_IN_A_ROW_MAX && *spent < READS_IN_WINDOW_MAX;
        if is_granted {
            *spent += 1 + acls / ACLS_PER_READ;
            self.callers.insert(key, (now, reads + 1));
        } else if reads > 0 {
            self.callers.insert(key, (now, reads));
        }
        is_granted
    }

    /// Notes that a request no longer waits for its read. The wait is no pause, or slow reads would delay each request.
    pub fn end_wait(&mut self, now: Instant, caller: &Principal, is_denied: bool) {
        // A missing caller has waited for a whole window, which ends its reads in a row.
        let own = self.callers.entry((caller.clone(), is_denied));
        own.or_insert((now, READS_IN_A_ROW_MAX)).0 = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_who_is_denied_again_and_again_gets_ten_reads() {
        let (mut budget, start) = (Budget::default(), Instant::now());
        let at = |millis: u64| start + Duration::from_millis(millis);
        let (alice, bob) = (Principal::user("alice"), Principal::user("bob"));
        let reads = (0..6000_u64).filter(|n| budget.spend(at(n * 10), &bob, true, 3)).count();
        assert_eq!(reads, 10);
        assert!(budget.spend(at(60_000), &alice, true, 3));
        assert!(budget.spend(at(60_000), &bob, false, 3));
        assert!(!budget.spend(at(60_000), &bob, true, 3));
        assert!(budget.spend(at(61_000), &bob, true, 3));
    }

    #[test]
    fn slow_reads_delay_only_ten_requests_in_a_row() {
        let (mut budget, mut now) = (Budget::default(), Instant::now());
        let (alice, mut reads) = (Principal::user("alice"), 0);
        for _ in 0..30 {
            if budget.spend(now, &alice, false, 3) {
                (now, reads) = (now + 2 * WINDOW, reads + 1);
                budget.end_wait(now, &alice, false);
            }
        }
        assert_eq!(reads, 10);
    }

    #[test]
    fn all_callers_share_a_limit_that_falls_with_the_number_of_acls() {
        let (mut budget, mut now) = (Budget::default(), Instant::now());
        for (acls, expected) in [(3, 20), (4000, 4), (100_000, 1)] {
            let callers = (0..500).map(|n| Principal::user(&format!("{acls}-{n}")));
            let reads = callers.filter(|caller| budget.spend(now, caller, true, acls)).count();
            assert_eq!((reads, budget.callers.len()), (expected, expected));
            now += WINDOW;
        }
    }
}
