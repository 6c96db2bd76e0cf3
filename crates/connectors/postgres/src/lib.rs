//! Connections to PostgreSQL for connectors: TLS, quoting and errors with their cure.
//!
//! ```
//! use headwater_postgres::{Target, quote_name, quote_text};
//!
//! let mut target = Target::new("db", 5432, "shop", "cdc");
//! target.password = Some("hunter2".to_owned());
//! target.ssl_mode = "verify-full".parse()?;
//! assert!(!format!("{target:?}").contains("hunter2"));
//! assert_eq!(quote_name(r#"a"b"#), r#""a""b""#);
//! assert_eq!(quote_text(r"it's \"), r"E'it''s \\'");
//! # Ok::<(), headwater_connector::Error>(())
//! ```

mod error;
mod guard;
mod quote;
mod target;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;

pub use error::{classify, classify_io, classify_state};
pub use quote::{quote_name, quote_text};
pub use target::{Socket, SslMode, Stream, Target};
