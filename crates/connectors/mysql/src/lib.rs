//! Connections to MySQL and MariaDB for connectors: TLS, quoting and errors.
//!
//! Only Headwater's own connectors use this crate. Any release may change its items.
//! A `Target` opens a connection of the driver, and a `Session` adds time limits to it.
//!
//! ```
//! use headwater_mysql::{Target, quote_name};
//!
//! let mut target = Target::new("db", 3306, "cdc");
//! target.password = Some("hunter2".to_owned());
//! target.ssl_mode = "VERIFY_IDENTITY".parse()?;
//! assert!(!format!("{target:?}").contains("hunter2"));
//! assert_eq!(quote_name("a`b"), "`a``b`");
//! # Ok::<(), headwater_connector::Error>(())
//! ```

mod error;
mod session;
mod target;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;
mod wire;

pub use error::{Fault, LOG_UNREADABLE, classify, within};
pub use session::{Row, Rows, Session, quote_name};
pub use target::{SettingNames, Target};
pub use tls::{SslMode, Store};
pub use wire::Wire;
