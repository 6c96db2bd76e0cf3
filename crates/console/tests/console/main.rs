//! The console without a browser. `web/tests` has the tests with one.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod settings;
mod types;
