//! Limits the memory of the clients' commands that wait for the controller. A command outlives its connection.

use headwater_metadata::command::{Command, CommandError};
use headwater_settings::{Account, Budget, Charge, Pool};
use headwater_types::ErrorCode;

/// A smaller command always passes, and only the controller's queue limits their number.
const FREE_BYTES: usize = 1 << 10;
/// A larger command leaves the budget's reserve to the ordinary ones.
const ORDINARY_BYTES_MAX: usize = 64 << 10;
/// A command of up to this size passes if it is alone, even if the pool is short.
const ASSURED_BYTES_MAX: usize = 1 << 20;
/// The memory of one encoded byte: the command is held decoded, and encoded on its way.
const MEMORY_FACTOR: usize = 8;

pub(crate) struct CommandBudget {
    account: Account,
    reserve_bytes: usize,
}

impl CommandBudget {
    /// There is no budget without a memory limit.
    pub fn new(pool: &Pool) -> Option<Self> {
        pool.memory().limit()?;
        let reserve_bytes = pool.memory().reserve(Budget::Commands);
        Some(Self { account: pool.account(Budget::Commands), reserve_bytes })
    }

    pub fn reserve(&self, command: &Command) -> Result<Charge, CommandError> {
        let length = command.encoded_len();
        let bytes = if length < FREE_BYTES { 0 } else { length * MEMORY_FACTOR };
        let left_bytes = if length > ORDINARY_BYTES_MAX { self.reserve_bytes } else { 0 };
        if self.account.has_room(bytes + left_bytes) {
            return Ok(self.account.charge(bytes));
        }
        if self.account.used() == 0 && length <= ASSURED_BYTES_MAX {
            return Ok(self.account.charge(bytes.min(self.reserve_bytes / 2)));
        }
        let text = format!("{} Try again later, or ask for less at a time.", self.account.refuse());
        Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::command::{Command, CreateTopics, NewTopic};
    use headwater_settings::{Memory, Servers};

    fn command(bytes: usize) -> Command {
        let topic = NewTopic { name: "n".repeat(bytes), ..NewTopic::default() };
        Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: true })
    }

    #[test]
    fn a_large_command_blocks_only_other_large_ones() {
        let pool = Pool::new(Memory::new(256 << 20, Servers::Broker));
        let budget = CommandBudget::new(&pool).unwrap();
        let borrowed = [(); 5].map(|()| budget.reserve(&command(1 << 20)).unwrap());
        drop(borrowed);
        let _state = pool.account(Budget::Groups).charge(256 << 20);
        assert!(budget.reserve(&command(5 << 20)).is_err());
        let huge = budget.reserve(&command(900_000)).unwrap();
        let refused = budget.reserve(&command(100_000)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ThrottlingQuotaExceeded);
        assert!(budget.reserve(&command(30_000)).is_ok());
        drop(huge);
        assert!(budget.reserve(&command(100_000)).is_ok());
        assert_eq!(budget.account.used(), 0);
    }
}
