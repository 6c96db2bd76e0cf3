//! Limits the memory of the clients' commands that wait for the controller. A command outlives its connection.

use headwater_metadata::command::CommandError;
use headwater_metadata::internal::OpenCommand;
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes of one permit. A smaller command always passes, and only the controller's queue limits their number.
const UNIT_BYTES: usize = 1 << 10;

pub(crate) struct CommandBudget {
    units: u32,
    free: Arc<Semaphore>,
    pub rejections: AtomicU64,
}

impl CommandBudget {
    pub fn new(bytes: usize) -> Self {
        let units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX);
        Self { units, free: Arc::new(Semaphore::new(units as usize)), rejections: 0.into() }
    }

    pub fn budget_bytes(&self) -> usize {
        self.units as usize * UNIT_BYTES
    }

    pub fn used_bytes(&self) -> usize {
        self.budget_bytes() - self.free.available_permits() * UNIT_BYTES
    }

    /// A command that is larger than the budget takes all of it.
    pub fn reserve(&self, command: &OpenCommand) -> Result<OwnedSemaphorePermit, CommandError> {
        let units = (command.encode().len() / UNIT_BYTES).min(self.units as usize);
        Arc::clone(&self.free).try_acquire_many_owned(units as u32).map_err(|_| {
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

    fn command(bytes: usize) -> OpenCommand {
        let topic = NewTopic {
            name: "n".repeat(bytes),
            partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: true }).into()
    }

    #[test]
    fn a_large_command_blocks_only_other_large_ones() {
        let budget = CommandBudget::new(1 << 20);
        let huge = budget.reserve(&command(5 << 20)).unwrap();
        let refused = budget.reserve(&command(2_000)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ThrottlingQuotaExceeded);
        assert!(budget.reserve(&command(249)).is_ok());
        drop(huge);
        assert!(budget.reserve(&command(2_000)).is_ok());
        assert_eq!(budget.used_bytes(), 0);
    }
}
