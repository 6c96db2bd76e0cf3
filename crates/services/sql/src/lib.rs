//! A server for streaming SQL that speaks the language and the REST API of ksqlDB.
//!
//! `headwater-platform` has this server. A program that embeds it can add functions:
//!
//! ```no_run
//! use headwater_sql::{SqlConfig, SqlServer, Value};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let settings = [("bootstrap.servers".to_owned(), "localhost:9092".to_owned())];
//! let config = SqlConfig::from_properties(settings.into())?.function(
//!     "GROSS",
//!     "(net DOUBLE) -> DOUBLE",
//!     "Adds the tax to a price.",
//!     |arguments| match arguments {
//!         [Value::Float64(net)] => Ok(Value::Float64(net * 1.19)),
//!         _ => Err("the price is no number".to_owned()),
//!     },
//! )?;
//! let server = SqlServer::start(config).await?;
//! println!("listening on {}", server.url());
//! Err(server.failed().await.into())
//! # }
//! ```
//!
//! A request enters in `api`, and `access` checks its caller. `statements` changes the `catalogue`, which all servers of
//! a service follow. `persistent` runs the queries of the catalog, and `transient` answers pull and push queries.
//!
//! # Internals
//!
//! Start reading at `statements/change.rs`, then `persistent/keeper.rs`.
//!
//! - A server commits a change only if no other server has written to the catalog since it decided.
//! - A pull query fails if it cannot read a partition.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
#![warn(missing_docs)]

mod access;
mod api;
mod budgets;
mod catalogue;
mod compatibility;
mod config;
mod limits;
mod log;
mod memory;
mod persistent;
mod refusal;
mod registry;
mod server;
mod session;
mod shared;
mod statements;
mod throttle;
mod topics;
mod transient;

pub use config::{ConfigError, SqlConfig};
pub use headwater_formats::Value;
pub use headwater_http::StartError;
pub use server::SqlServer;

/// Guides to the details of the language and the server. These modules hold only documentation.
pub mod guide {
    #[doc = include_str!("../manual/formats.md")]
    pub mod formats {}

    #[doc = include_str!("../manual/from-ksqldb.md")]
    pub mod from_ksqldb {}

    #[doc = include_str!("../manual/joins.md")]
    pub mod joins {}

    #[doc = include_str!("../manual/queries.md")]
    pub mod queries {}

    #[doc = include_str!("../manual/testing.md")]
    pub mod testing {}

    #[doc = include_str!("../manual/views.md")]
    pub mod views {}
}

/// For the reference page of permissions. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::access::statements_in_markdown;
    pub use crate::api::ROUTES;
    pub use crate::persistent::check_state_dir;

    /// A client of the service's brokers, with the service's login.
    pub fn admin(config: &crate::SqlConfig) -> headwater_client::AdminClient {
        headwater_client::AdminClient::on(config.cluster.client())
    }
}
