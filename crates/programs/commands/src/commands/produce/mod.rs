//! `headwater produce`: records from lines, JSON, CSV or whole files.

mod array;
mod cells;
mod command;
mod csv;
mod hints;
mod input;
mod json;
mod parsed;
mod schemas;
mod tombstones;
mod transactions;

pub use command::Produce;

use crate::connect::{block_on, with_admin};
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::registry::{self, RegistryOption};
use headwater_client::AdminClient;
use headwater_producer::TransactionalConfig;
use parsed::Parsed;

impl Produce {
    /// Carries it out.
    ///
    /// # Errors
    /// Input that is none, and records that were not written.
    pub fn run(mut self, global: &Global) -> Result<(), Failures> {
        let mut properties = self.settings.properties(global);
        properties.extend(self.transactional_id.clone().map(|id| ("transactional.id", id)));
        let is_transactional = properties.iter().any(|(name, _)| *name == "transactional.id");
        if self.transaction_records.is_some() && !is_transactional {
            return Err(Failure::usage("--transaction-records needs --transactional-id").into());
        }
        if is_transactional {
            let config =
                TransactionalConfig::from_properties(properties).map_err(Failure::usage)?;
            self.find_schemas(global)?;
            return with_admin(global, |admin| async move {
                self.hint(&admin, global).await;
                self.write_transactions(admin, config, global).await
            });
        }
        let config = self.settings.config(global)?;
        self.find_schemas(global)?;
        with_admin(global, |admin| async move {
            self.hint(&admin, global).await;
            self.write(admin, config, global).await
        })
    }

    /// The registry that converts the records, or that knows whether tombstones need that.
    pub fn registry(&self) -> Option<RegistryOption> {
        self.schemas.registry().or(self.deletes_plain_keys().then(RegistryOption::default))
    }

    async fn hint(&self, admin: &AdminClient, global: &Global) {
        if self.deletes_plain_keys() {
            tombstones::hint(admin, global, &self.topic).await;
        }
    }

    fn find_schemas(&mut self, global: &Global) -> Result<(), Failures> {
        if let Some(option) = self.schemas.registry() {
            let registry = registry::checked_client(&option, global)?;
            block_on(async {
                self.writers = self.schemas.writers(&registry, &self.topic).await?.into();
                Ok(())
            })?;
        }
        let common = Parsed { key: self.key.clone().map(String::into_bytes), ..Parsed::default() };
        self.common_key = self
            .writers
            .encode(common)
            .map_err(|error| Failure::usage(format!("--key: {error}")))?
            .key;
        Ok(())
    }
}
