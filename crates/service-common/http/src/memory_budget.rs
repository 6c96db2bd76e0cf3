//! Bounds and reports the memory that clients make a service keep beyond a request.

use crate::limits::STATE_BYTES;
use crate::settings::HttpSettings;
use headwater_client::internal::Page;
use headwater_settings::full_name;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// A limit in bytes. A service either holds [`Charge`]s, or counts its state itself and calls [`MemoryBudget::admit`].
#[derive(Debug)]
pub struct MemoryBudget {
    /// The label of its metrics.
    name: &'static str,
    limit: Option<usize>,
    /// The service whose setting replaces the limit.
    service: Option<&'static str>,
    charged: AtomicUsize,
    rejections: AtomicU64,
}

/// Growth beyond a budget. Its text continues a sentence such as "The schemas".
#[derive(Debug)]
pub struct OverBudget {
    limit: usize,
    service: Option<&'static str>,
}

/// Bytes that return to their budget when this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl MemoryBudget {
    /// A budget without a limit admits everything, and has no metrics.
    pub fn new(name: &'static str, limit: Option<usize>) -> Arc<Self> {
        Self::with(name, limit, None)
    }

    /// The budget for the stored state of a service. `max.state.memory.size` wins over `derived`.
    pub fn of_state(
        service: &'static str,
        name: &'static str,
        settings: &HttpSettings,
        derived: Option<usize>,
    ) -> Arc<Self> {
        Self::with(name, settings.limits.state_bytes.or(derived), Some(service))
    }

    fn with(name: &'static str, limit: Option<usize>, service: Option<&'static str>) -> Arc<Self> {
        let (charged, rejections) = Default::default();
        Arc::new(Self { name, limit, service, charged, rejections })
    }

    /// Whether it can reject anything.
    pub fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Its size in bytes.
    pub fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// Decides on a change of the used bytes. A state above the limit may stay or shrink.
    ///
    /// # Errors
    /// The state would grow beyond the limit.
    pub fn admit(&self, before: usize, after: usize) -> Result<(), OverBudget> {
        let Some(limit) = self.limit.filter(|limit| after > before.max(*limit)) else {
            return Ok(());
        };
        self.count_rejection();
        Err(OverBudget { limit, service: self.service })
    }

    /// Counts a rejection that the caller has decided.
    pub fn count_rejection(&self) {
        self.rejections.fetch_add(1, Relaxed);
    }

    /// An empty charge.
    pub fn charge(self: &Arc<Self>) -> Charge {
        Charge { budget: Arc::clone(self), bytes: 0 }
    }

    /// The sum of all charges.
    pub fn charged_bytes(&self) -> usize {
        self.charged.load(Relaxed)
    }

    pub(crate) fn add_metrics(&self, service: &str, used: impl Fn() -> usize, page: &mut Page) {
        let Some(limit) = self.limit else { return };
        let labels = [("service", service), ("budget", self.name)];
        page.add("headwater_service_memory_budget_bytes", &labels, limit);
        page.add("headwater_service_memory_used_bytes", &labels, used());
        let rejections = self.rejections.load(Relaxed);
        page.add("headwater_service_memory_rejections_total", &labels, rejections);
    }
}

impl Charge {
    /// Its size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes its size.
    ///
    /// # Errors
    /// All charges would grow beyond the limit. This one then keeps its size.
    pub fn resize(&mut self, bytes: usize) -> Result<(), OverBudget> {
        let (budget, mut outcome) = (&self.budget, Ok(()));
        if bytes != self.bytes && budget.is_limited() {
            // `outcome` has the reason of a failure.
            let _ = budget.charged.fetch_update(Relaxed, Relaxed, |before| {
                let after = (before - self.bytes).saturating_add(bytes);
                outcome = budget.admit(before, after);
                outcome.is_ok().then_some(after)
            });
        }
        outcome.map(|()| self.bytes = bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        // A charge can always shrink.
        let _ = self.resize(0);
    }
}

impl fmt::Display for OverBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "need more than {:.1} MiB of memory", self.limit as f64 / f64::from(1 << 20))?;
        let setting = self.service.map(|service| full_name(service, STATE_BYTES.name));
        setting.map_or(Ok(()), |setting| write!(f, " ({setting})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_beyond_the_limit_is_rejected() {
        let budget = MemoryBudget::new("a", Some(10));
        let admitted = [(0, 10), (10, 11), (20, 20), (20, 15), (20, 21)]
            .map(|(before, after)| budget.admit(before, after).is_ok());
        assert_eq!(admitted, [true, false, true, true, false]);
        assert_eq!(budget.rejections.load(Relaxed), 2);
        assert!(MemoryBudget::new("a", None).admit(0, usize::MAX).is_ok());
    }

    #[test]
    fn charges_share_the_limit_until_they_are_dropped() {
        let budget = MemoryBudget::new("a", Some(10));
        let (mut one, mut other) = (budget.charge(), budget.charge());
        assert!(one.resize(6).is_ok() && other.resize(4).is_ok() && other.resize(5).is_err());
        drop(one);
        assert_eq!(budget.charged_bytes(), 4);
        assert!(other.resize(10).is_ok());
    }
}
