//! `headwater produce`: records from lines, JSON lines or whole files.

mod command;
mod input;
mod json;
mod parsed;
mod transactions;

pub use command::Produce;

use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use headwater_producer::TransactionalConfig;

impl Produce {
    /// Carries it out.
    ///
    /// # Errors
    /// Input that is none, and records that were not written.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let mut properties = self.settings.properties(global);
        properties.extend(self.transactional_id.clone().map(|id| ("transactional.id", id)));
        let is_transactional = properties.iter().any(|(name, _)| *name == "transactional.id");
        if self.transaction_records.is_some() && !is_transactional {
            return Err(Failure::usage("--transaction-records needs --transactional-id").into());
        }
        if is_transactional {
            let config =
                TransactionalConfig::from_properties(properties).map_err(Failure::usage)?;
            return with_admin(global, |admin| self.write_transactions(admin, config, global));
        }
        let config = self.settings.config(global)?;
        with_admin(global, |admin| self.write(admin, config, global))
    }
}
