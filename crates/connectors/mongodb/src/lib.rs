//! The code that the MongoDB sources and sinks share: the login, commands, errors and extended JSON.
//!
//! It has no public API. Use `headwater-mongodb-source` or `headwater-mongodb-sink`.
//!
//! ```
//! let filter = headwater_mongodb::parse::document("{paid: true}")?;
//! assert_eq!(filter.get_bool("paid").ok(), Some(true));
//! # Ok::<(), String>(())
//! ```

#[doc(hidden)]
pub mod login;
mod options;
#[doc(hidden)]
pub mod parse;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod settings;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod testing;
