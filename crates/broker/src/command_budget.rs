//! Limits the memory of the clients' commands that wait for the controller. A command outlives its connection.

use headwater_metadata::command::{Command, CommandError};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes of one permit. A smaller command always passes, and only the controller's queue limits their number.
const UNIT_BYTES: usize = 1 << 10;
/// Larger commands have one half of the budget, so that they block no ordinary ones.
const ORDINARY_UNITS_MAX: usize = 64;

pub(crate) struct CommandBudget {
    /// The permits of each half.
    units: u32,
    ordinary: Arc<Semaphore>,
    large: Arc<Semaphore>,
    pub rejections: AtomicU64,
}

impl CommandBudget {
    pub fn new(bytes: usize) -> Self {
        let units = u32::try_from(bytes / 2 / UNIT_BYTES).unwrap_or(u32::MAX);
        let half = || Arc::new(Semaphore::new(units as usize));
        Self { units, ordinary: half(), large: half(), rejections: 0.into() }
    }

    pub fn budget_bytes(&self) -> usize {
        2 * self.units as usize * UNIT_BYTES
    }

    pub fn used_bytes(&self) -> usize {
        let free = self.ordinary.available_permits() + self.large.available_permits();
        self.budget_bytes() - free * UNIT_BYTES
    }

    /// A command that is larger than its half takes all of it.
    pub fn reserve(&self, command: &Command) -> Result<OwnedSemaphorePermit, CommandError> {
        let units = command.encode().len() / UNIT_BYTES;
        let half = if units <= ORDINARY_UNITS_MAX { &self.ordinary } else { &self.large };
        let units = units.min(self.units as usize) as u32;
        Arc::clone(half).try_acquire_many_owned(units).map_err(|_| {
            self.rejections.fetch_add(1, Relaxed);
            let text = "Other large requests wait for the controller; try again.";
            CommandError::new(ErrorCode::ThrottlingQuotaExceeded, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::command::{Command, CreateTopics, NewTopic};

    fn command(bytes: usize) -> Command {
        let topic = NewTopic {
            name: "n".repeat(bytes),
            partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: true })
    }

    #[test]
    fn a_large_command_blocks_only_other_large_ones() {
        let budget = CommandBudget::new(1 << 20);
        let huge = budget.reserve(&command(5 << 20)).unwrap();
        let refused = budget.reserve(&command(100_000)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ThrottlingQuotaExceeded);
        assert!(budget.reserve(&command(60_000)).is_ok());
        drop(huge);
        assert!(budget.reserve(&command(100_000)).is_ok());
        assert_eq!(budget.used_bytes(), 0);
    }
}
