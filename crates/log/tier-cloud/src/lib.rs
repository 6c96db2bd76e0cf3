//! Tiered storage backends for `s3://`, `gs://` and `az://`, built on the `object_store` crate.
//!
//! The embedding program passes `open` to the broker, so a broker without cloud stores need not compile the cloud
//! clients. Each call has a deadline, and no error message contains a secret. This API is only for Headwater's own
//! crates.
//!
//! ```
//! use headwater_tier::StoreSettings;
//!
//! let settings = StoreSettings { url: "ftp://bucket/prefix".into(), ..StoreSettings::default() };
//! assert!(headwater_tier_cloud::open(&settings).is_err());
//! ```

mod buffers;
mod client;
mod explain;
mod options;
mod pacing;
mod store;

#[cfg(test)]
mod tests;

pub use client::open;
