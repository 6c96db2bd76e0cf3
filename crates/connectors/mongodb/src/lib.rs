//! The code that the MongoDB sources and sinks share: the login, commands, errors and extended JSON.
//!
//! Any release may change its items. Applications use `headwater-mongodb-source` or `headwater-mongodb-sink`.
//!
//! ```
//! let filter = headwater_mongodb::parse::document("{paid: true}")?;
//! assert_eq!(filter.get_bool("paid").ok(), Some(true));
//! # Ok::<(), String>(())
//! ```

pub mod login;
mod options;
pub mod parse;
pub mod server;
pub mod settings;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;
