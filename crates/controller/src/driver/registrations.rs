//! Keeps a copied cluster away from the original's brokers.
//!
//! The copy's metadata has the original's registrations, and some may be unfenced. Brokers would fetch from their
//! addresses, and send clients there. So a registration with new addresses waits until each other unfenced broker has
//! sent a heartbeat, or is fenced. No process sends heartbeats under a copied registration. A broker serves nothing
//! before its own registration, and by then the log has fenced all copied ones.

use super::Driver;
use crate::core::node_of;
use crate::sessions::SilentBrokers;
use headwater_metadata::command::{BrokerStateChange, Command, CommandError};
use headwater_types::{BrokerId, ErrorCode};
use std::sync::Arc;

impl<T> Driver<T> {
    /// If `command` registers new addresses, fences the brokers whose addresses are not confirmed. Returns `false` if the
    /// command must wait, because some of them may still send a heartbeat.
    pub(super) fn fence_unconfirmed_brokers(&mut self, command: &Command) -> bool {
        let (registration, replaced_epoch) = match command {
            Command::RegisterBroker(registration) => (registration, None),
            Command::RegisterBrokerAfter { registration, replaced_epoch } => {
                (registration, Some(*replaced_epoch))
            }
            _ => return true,
        };
        let Some(sessions) = self.sessions.as_mut().filter(|_| self.core.is_active()) else {
            return true;
        };
        let image = Arc::clone(self.core.committed());
        if let Some(known) = image.broker(registration.broker) {
            if known.incarnation_id != registration.incarnation_id
                && replaced_epoch.is_none_or(|epoch| epoch == known.epoch)
            {
                sessions.record_restart(known);
            }
            if known.endpoints == registration.endpoints {
                return true;
            }
        }
        match sessions.unconfirmed_brokers(&image, node_of(self.raft_id), registration.broker) {
            SilentBrokers::TooEarly => false,
            SilentBrokers::Gone(gone) => {
                for known in gone.into_iter().filter_map(|broker| image.broker(broker)) {
                    self.change_state(known, BrokerStateChange::Fence);
                }
                true
            }
        }
    }

    /// Checks that a tool works on the directory of the stopped `broker`, and not on a copy. `epoch` is the broker epoch
    /// in that directory, or 0 if the tool does not tell.
    ///
    /// # Errors
    /// `StaleBrokerEpoch` if the broker has registered again, and `DuplicateBrokerRegistration` while it may run.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub(crate) fn check_stopped(&self, broker: BrokerId, epoch: i64) -> Result<(), CommandError> {
        let Some(sessions) = self.sessions.as_ref().filter(|_| self.core.is_active()) else {
            return Ok(());
        };
        let registered = self.core.committed().broker(broker).map_or(0, |known| known.epoch);
        let (code, finding) = if (1..registered).contains(&epoch) {
            (ErrorCode::StaleBrokerEpoch, "has started since this directory was last used")
        } else if broker == node_of(self.raft_id) || sessions.may_run(broker) {
            (ErrorCode::DuplicateBrokerRegistration, "is running")
        } else {
            return Ok(());
        };
        let text = format!(
            "Node {broker} {finding}, so this directory may be a copy, and its cluster was not changed. Start the \
             directory's cluster with its own settings, and then stop only this node."
        );
        Err(CommandError::new(code, text))
    }

    /// Whether a broker's registered addresses belong to this cluster, so that this node may connect to them.
    #[cfg(feature = "net")]
    pub(crate) fn may_probe(&self, broker: &headwater_metadata::image::BrokerImage) -> bool {
        !self.introductions.addresses.may_be_copied(broker)
            || self.sessions.as_ref().is_some_and(|sessions| sessions.has_heartbeat(broker))
    }
}
