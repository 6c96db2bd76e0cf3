//! Access control lists with the rules of Kafka's `StandardAuthorizer`. [`Acls`] holds the ACLs of a
//! cluster, and [`Policy`] decides with them.
//!
//! ```
//! use headwater_security::acl::{Access, Acl, Acls, Operation, Policy, Resource, ResourceType};
//!
//! let orders = Resource::prefixed(ResourceType::Topic, "orders-");
//! let acls = Acls::from_iter([Acl::allow("User:alice", Operation::Write, orders)?]);
//! let host = [10, 0, 0, 1].into();
//! let access = Access::new("User:alice", host, Operation::Describe, ResourceType::Topic, "orders-eu");
//! assert!(Policy::default().decide(Some(&acls), &access).is_allowed());
//! # Ok::<(), headwater_security::acl::InvalidAcl>(())
//! ```

mod by_host;
mod codes;
pub mod derived;
#[doc(hidden)]
pub mod effect;
mod entry;
mod filter;
mod foreign;
mod host;
mod index;
mod policy;
mod trie;

pub use codes::{Operation, PatternType, Permission, ResourceType};
pub use entry::{Acl, Fields, InvalidAcl, Resource};
pub use filter::AclFilter;
pub use foreign::HostRules;
pub use host::{InvalidHost, Subnet};
pub use index::Acls;
pub use policy::{Access, Decision, Policy};

/// The name of the one resource of the type [`ResourceType::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";

/// The wildcard for a host or a literal resource name.
pub const WILDCARD: &str = "*";

/// The wildcard principal.
pub const EVERYONE: &str = "User:*";

#[cfg(test)]
mod host_tests;
#[cfg(test)]
mod tests;
