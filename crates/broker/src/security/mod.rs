//! TLS in the broker: the certificates of the listeners, their reload, and encrypted connections.

mod certificates;
pub(crate) mod reload;
mod session;

pub(crate) use certificates::Certificates;
pub use certificates::check_certificates;
pub(crate) use session::{Session, handshake};
