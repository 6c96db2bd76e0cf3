//! Reports the TLS certificates to `cluster health`. The shell owns the stores, and updates this copy every second.

use crate::node::Node;
use headwater_protocol::extension::monitoring::{ListenerCertificate, NodeHealth};

impl Node {
    /// Replaces the state of the listeners' certificates.
    pub fn set_certificates(&self, certificates: Vec<ListenerCertificate>) {
        *self.security.certificates.lock() = certificates;
    }

    pub(crate) fn health(&self) -> NodeHealth {
        NodeHealth {
            epoch_with_two_leaders: self.epoch_with_two_leaders(),
            unreachable_brokers: self.unreachable_brokers(),
            clock_skew: self.clock.skew(),
            ineffective_settings: headwater_settings::ineffective_settings(),
            node: self.me().0,
            is_metadata_stuck: self.is_metadata_stuck(),
            certificates: self.security.certificates.lock().clone(),
        }
    }
}
