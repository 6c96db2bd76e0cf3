//! The HTTP server that the services of Headwater share: limits, TLS, login, metrics and health.
//!
//! A service gives its routes. The server adds `/metrics`, `/healthz` and `/readyz`, and passes on only the requests
//! that are within the limits, have a login where one is needed, and are no change from a page of another site.
//! The module `request` shows the way of a request.
//!
//! ```
//! use axum::{Router, routing::get};
//! use headwater_http::{HttpSettings, Server, Service};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let server = Server::bind(HttpSettings::loopback()).await?;
//! assert_eq!(server.urls()[0].host, "127.0.0.1");
//! let service = Service::new("hello", Router::new().route("/", get("hello")));
//! let stop = async {};
//! server.serve(service, stop).await;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Internals
//!
//! The crate knows no service's routes. No request reaches a handler before the checks of Host, Origin,
//! authentication and size. A listener that other machines can reach starts only with authentication, or if it is
//! declared open. A service that gives the server a table of its routes has them checked against the cluster's ACLs:
//! see the module `access`. The module `memory` bounds the memory of parsed bodies, `waiting` that of
//! connections, and `budgets` that of a service's state. All count in the memory pool of the process.

mod access;
mod body;
mod browsers;
mod budgets;
mod config;
mod connection;
mod endpoint;
mod fault;
mod files;
mod forward;
mod http2;
mod inflow;
mod kafka_login;
mod limits;
mod login;
mod long_response;
mod memory;
mod metrics;
mod peers;
mod pieces;
mod ports;
mod quote;
mod repoll;
mod request;
mod scan;
mod server;
mod service;
mod settings;
mod shape;
mod socket;
mod spelling;
#[cfg(feature = "testing")]
pub mod testing;
mod throttle;
mod tls;
mod users;
mod waiting;

pub use access::{
    Authorizer, Denial, ENABLED as AUTHORIZATION_ENABLED, Need, ON_BEHALF_OF, PeerAddress,
    Permissions, Resource, Route, WHOAMI, failed_login, on_behalf_of, routes_in_markdown,
    topic_of_subject,
};
pub use budgets::{BATCH_BYTES, StoredState};
pub use config::{
    log_warnings, read_service_file, report_repeated_options, report_repeats, unknown_settings,
    with_providers,
};
pub use endpoint::Endpoint;
pub use fault::{Fault, StartError};
pub use forward::{ForwardError, Forwarder, is_forwarded};
pub use headwater_security::Principal;
pub use headwater_security::acl::Operation;
pub use login::NODE_LOGIN;
pub use long_response::EndsWithLogin;
pub use memory::{Estimate, Memory, Reservation, Tier};
pub use peers::{PeerGroup, sender_of, set_sender};
pub use pieces::Pieces;
pub use ports::Ports;
pub use quote::shortened;
pub use server::{BindError, Server};
pub use service::Service;
pub use settings::{
    HttpSettings, SettingsError, idle_time, parse as http_settings, table as http_table,
};
pub use shape::{Shape, TOKEN_WEIGHT, text_cost};
pub use spelling::spell_etag;
pub use throttle::LoginThrottle;
pub use waiting::Receipt;
