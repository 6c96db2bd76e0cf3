//! Tiered storage: the state of uploads, a check of the stored objects, and the restore of topics from the store.
//!
//! The brokers call the store, so the client needs no credentials for it. An empty list of topics means all.
//!
//! ```no_run
//! use headwater_client::AdminClient;
//! use headwater_operations::{Error, tier};
//!
//! async fn is_sound(admin: &AdminClient) -> Result<bool, Error> {
//!     let verified = tier::verify(admin, &[], |bytes| println!("{bytes} bytes so far")).await?;
//!     Ok(verified.problems.is_empty())
//! }
//! ```

mod backup;
mod cut;
mod offsets;
mod owner;
mod restore;
mod resume;
pub mod schemas;
mod status;
mod tables;
mod verify;

pub use backup::{BackupPlan, RegistryPlan};
pub use cut::restore_cut;
pub use headwater_tier::Loss;
pub use owner::StoreOwner;
pub use restore::{RestorePlan, StoredTopic, plan_restore};
pub use resume::{ResumeOptions, Resumed, plan_resume, resume};
pub use status::{BrokerStatus, PartitionStatus, Status, status};
pub use verify::{Verified, verify};

use crate::Error;
use headwater_client::{AdminError, CallError, SendError};
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::wire::Str;

fn request(action: i8, topics: &[String]) -> TierRequest {
    let topics = topics.iter().map(|name| Str::from(name.as_str())).collect();
    TierRequest { action, topics, ..TierRequest::default() }
}

fn explained(error: AdminError) -> Error {
    match error {
        AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. }) => {
            Error::NoTieredStorage
        }
        error => error.into(),
    }
}

fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
