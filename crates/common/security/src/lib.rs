//! Kafka's security without I/O or clock: principals, key stores, SASL for servers and clients, and ACLs.
//! The caller reads the files, and passes in the time and random bytes.
//!
//! ```
//! use headwater_security::{Principal, Secret};
//!
//! assert_eq!(Principal::parse("User:alice"), Some(Principal::user("alice")));
//! assert_eq!(format!("{:?}", Secret::from("password")), "[hidden]");
//! ```
//!
//! # Internals
//!
//! Start reading at `acl/policy.rs`, `sasl/server.rs` and `tls/listener.rs`. The crate does not know requests.
//!
//! - Each part parses its own settings under Kafka's names, including those for TLS and JAAS.
//! - A `Secret` never prints.
//! - An ACL decision allocates nothing.
//! - Only `tls/legacy.rs` accepts certificates that rustls refuses.
//!
#![doc = include_str!("../manual/details.md")]
pub mod acl;
#[cfg(feature = "server")]
pub mod browsers;
#[cfg(feature = "issue")]
pub mod issue;
pub mod jaas;
mod principal;
pub mod sasl;
mod secret;
#[cfg(feature = "tls")]
pub mod tls;

pub use principal::Principal;
#[cfg(feature = "server")]
pub use sasl::jwt::{ExpectedToken, verify_token};
pub use secret::Secret;
