//! The platform continues from the data of earlier releases, and loses or doubles nothing.
//!
//! Each module is a scenario whose input comes in rounds. Its `write` gives round 0 to a release, and
//! `cargo xtask old-data` archives the result. Its tests give later rounds to this version, and compare the output with
//! a computation over all input. The archives never change, so round 0 must not change either.

#![cfg(all(feature = "postgres-source", feature = "jdbc-sink", feature = "s3-sink"))]

mod files;
pub mod postgres;
mod registry;
mod s3;
mod security;
mod sql;
pub mod support;

use support::Platform;

/// Also runs without a release, so that the scenarios still work when the next release needs them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts PostgreSQL and an S3 server"]
async fn each_scenario_starts_from_nothing() {
    Platform::record("security", security::write).await;
    Platform::record("registry", registry::write).await;
    Platform::record("distributed", files::write_distributed).await;
    Platform::record("standalone", files::write_standalone).await;
    Platform::record("sql", sql::write).await;
    Platform::record("postgres", postgres::write).await;
    Platform::record("s3", s3::write).await;
}
