//! The tokio shell: sockets, the clock and tasks around the [`core`](crate::core).
//!
//! [`Client`] holds the connections to a cluster's brokers and the cached metadata; [`AdminClient`] has a method for
//! each admin call. A single [`Connection`] may also be used alone.

mod acls;
mod admin;
pub(crate) mod backoff;
mod blocking;
mod client;
mod connection;
pub mod environment;
#[cfg(feature = "tls")]
pub mod http;
pub(crate) mod latency;
pub(crate) mod librdkafka;
pub(crate) mod meter;
pub mod names;
mod own_runtime;
pub(crate) mod record_writer;
mod security;
#[cfg(feature = "tls")]
pub(crate) mod token_response;
mod transport;

pub use admin::{AdminClient, Outcomes};
pub use blocking::BlockingAdminClient;
pub use client::Client;
pub use connection::{Connection, Pending};
pub use own_runtime::OwnRuntime;
pub use security::{OAuthToken, Security, properties_text, read_properties};
pub use transport::{ConnectFuture, Streams, TcpTransport, Transport};
