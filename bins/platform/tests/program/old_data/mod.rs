//! The platform continues from the data of earlier releases, and loses or doubles nothing.
//!
//! Each module is a scenario whose input comes in rounds. Its `write` gives round 0 to a release, and
//! `cargo xtask old-data` archives the result. Its tests give later rounds to this version, and compare the output with
//! a computation over all input. The archives never change, so round 0 must not change either.
//!
//! The ignored tests need the platform's default features, and the tools of `xtask/interop/install`.

mod cdc_views;
mod files;
// It builds on `warehouse`.
#[cfg(all(target_os = "linux", feature = "iceberg"))]
mod gaps;
mod generator;
pub mod iceberg;
mod jdbc;
mod mongodb;
mod mysql;
pub mod postgres;
mod registry;
mod s3;
mod security;
mod sorted_runs;
mod sources;
mod sql;
mod sql_defaults;
pub mod support;
mod views;
// It needs the connector, and a `/tmp` that is no symbolic link.
#[cfg(all(target_os = "linux", feature = "iceberg"))]
mod warehouse;

/// These also run without a release, so that the scenarios still work when the next release needs them.
mod each_scenario_starts_from_nothing {
    use super::*;

    macro_rules! scenarios {
        ($($name:ident: $write:path,)*) => {$(
            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "writes a part of the archive; some parts start a database or an S3 server"]
            async fn $name() {
                support::Platform::record(stringify!($name), $write).await;
            }
        )*};
    }

    scenarios! {
        cdc_views: cdc_views::write,
        distributed: files::write_distributed,
        generator: generator::write,
        iceberg: iceberg::write,
        jdbc: jdbc::write,
        mongodb: mongodb::write,
        mysql: mysql::write,
        postgres: postgres::write,
        registry: registry::write,
        s3: s3::write,
        security: security::write,
        sorted_runs: sorted_runs::write,
        sql: sql::write,
        sql_defaults: sql_defaults::write,
        standalone: files::write_standalone,
        views: views::write,
    }

    #[cfg(all(target_os = "linux", feature = "iceberg"))]
    scenarios! {
        gaps: gaps::write,
        warehouse: warehouse::write,
    }
}
