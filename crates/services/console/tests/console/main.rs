//! The console without a browser. `web/tests` has the tests with one.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod clusters;
mod logins;
mod operations;
mod permissions;
mod security;
mod services;
mod settings;
mod shares;
mod support;
mod types;
