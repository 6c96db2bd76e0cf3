//! Clients for the tests of services.

#![expect(clippy::expect_used, reason = "only tests use it")]

mod open_post;
mod routes;

pub use open_post::{END, OpenPost};
pub use routes::{basic, check_routes, route_users};

/// Only a failing test waits for this long.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(180);
