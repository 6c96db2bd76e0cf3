//! Cluster mirroring: copies the topics of another cluster with their offsets, and carries out cut-overs.
//!
//! Each broker fetches the records of the partitions that it leads (`fetch`). One broker copies topics, configs,
//! offsets, ACLs and quotas, and finishes cut-overs (`sync`). The tasks keep their state in the metadata, so they may
//! be cancelled at any await.
//!
//! The simulation runs this code unchanged. So it starts no thread, reads no clock but tokio's and the host's, iterates
//! over no hash table, and each `select!` is `biased`. Start reading at `supervisor.rs`. The items are only for
//! Headwater's own crates.
//!
//! ```
//! use headwater_mirror::Status;
//!
//! assert_eq!(Status::default().fetch_stats("east").bytes, 0);
//! ```
//!
#![doc = include_str!("../manual/details.md")]

mod addresses;
mod config;
mod epochs;
mod fetch;
mod host;
mod missed;
mod shared;
mod supervisor;
mod sync;

pub use config::client;
pub use host::{FetchStats, Host, Status};
pub use missed::{MissedRanges, missed_ranges};
pub use shared::lag;
pub use supervisor::supervise;
