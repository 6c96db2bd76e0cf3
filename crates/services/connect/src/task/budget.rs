//! Bounds the bytes that sources send ahead of Kafka's acknowledgements.
//!
//! A task may hold half of what the other tasks leave, and it always gets a credit while it holds less than one. So a task
//! waits only for its own acknowledgements, however many others are stuck. The total exceeds the budget by less than two
//! credits a task.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::sync::Notify;

/// A task takes so many bytes at once, or the bytes of one larger record.
const CREDIT_BYTES: usize = 64 << 10;

/// The budget of a worker.
pub(super) struct Budget {
    bytes_max: usize,
    used: AtomicUsize,
}

impl Budget {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, used: AtomicUsize::new(0) }
    }

    pub fn used_bytes(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub fn share(&self) -> Share<'_> {
        Share { budget: self, held: AtomicUsize::new(0), freed: Notify::new() }
    }
}

/// The part of the budget that one run of a task holds. It has one taker.
pub(super) struct Share<'a> {
    budget: &'a Budget,
    held: AtomicUsize,
    freed: Notify,
}

impl Share<'_> {
    /// Waits for a credit of at least so many bytes.
    pub async fn take(&self, bytes: usize) -> Credit<'_> {
        let Budget { bytes_max, used } = self.budget;
        let credit = CREDIT_BYTES.min(bytes_max / 2);
        let bytes = bytes.max(credit);
        loop {
            let held = self.held.load(SeqCst);
            let taken = used.fetch_update(SeqCst, SeqCst, |used| {
                let left = bytes_max.saturating_sub(used.saturating_sub(held));
                (held < credit || held + bytes <= left / 2).then_some(used + bytes)
            });
            if taken.is_ok() {
                self.held.fetch_add(bytes, SeqCst);
                return Credit { share: self, bytes };
            }
            self.freed.notified().await;
        }
    }
}

/// Bytes that return to the budget when the value is dropped.
pub(super) struct Credit<'a> {
    share: &'a Share<'a>,
    bytes: usize,
}

impl Credit<'_> {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns all but so many bytes.
    pub fn keep(&mut self, bytes: usize) {
        let spare = self.bytes.saturating_sub(bytes);
        self.bytes -= spare;
        self.share.held.fetch_sub(spare, SeqCst);
        self.share.budget.used.fetch_sub(spare, SeqCst);
        self.share.freed.notify_one();
    }
}

impl Drop for Credit<'_> {
    fn drop(&mut self) {
        self.keep(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    fn take_all<'a>(share: &'a Share<'_>) -> Vec<Credit<'a>> {
        std::iter::from_fn(|| share.take(1).now_or_never()).collect()
    }

    #[test]
    fn each_stuck_task_leaves_half_and_the_last_one_still_gets_a_credit() {
        let budget = Budget::new(16 * CREDIT_BYTES);
        let shares: Vec<_> = (0..7).map(|_| budget.share()).collect();
        let credits: Vec<_> = shares.iter().map(take_all).collect();
        assert_eq!(credits.iter().map(Vec::len).collect::<Vec<_>>(), [8, 4, 2, 1, 1, 1, 1]);
        assert_eq!(budget.used_bytes(), 18 * CREDIT_BYTES);
        drop(credits);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn a_record_above_the_budget_waits_until_its_task_holds_less_than_a_credit() {
        let budget = Budget::new(1000);
        let share = budget.share();
        let mut first = share.take(1).now_or_never().unwrap();
        let mut large = pin!(share.take(5000));
        assert!(large.as_mut().now_or_never().is_none());
        assert_eq!(budget.used_bytes(), 500);
        first.keep(499);
        assert_eq!(large.now_or_never().unwrap().bytes(), 5000);
    }
}
