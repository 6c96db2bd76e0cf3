//! The page of Connect's settings is made from their tables.

#![cfg(all(
    feature = "postgres-source",
    feature = "mongodb-source",
    feature = "mysql-source",
    feature = "mongodb-sink",
    feature = "jdbc-source",
    feature = "jdbc-sink",
    feature = "s3-sink",
    feature = "search-sink"
))]

use headwater_jdbc_sink::JdbcSink;
use headwater_jdbc_source::JdbcSource;
use headwater_mongodb_sink::{MongodbDebeziumSink, MongodbSink};
use headwater_mongodb_source::{MongodbEventSource, MongodbSource};
use headwater_mysql_source::MysqlSource;
use headwater_postgres_source::PostgresSource;
use headwater_s3_sink::S3Sink;
use headwater_search_sink::SearchSink;
use std::path::Path;

const HEAD: &str = "# Connect's settings

`cargo xtask codegen` writes this page from the tables that the worker reads. [Kafka Connect](connect.md) is the manual.
A `*` in a name stands for any text. A refused setting may have only its default value.
";

/// Set `HEADWATER_UPDATE_DOCS` to write the page instead of comparing it.
#[test]
fn the_reference_page_is_fresh() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/connect-settings.md");
    let sections = headwater_connect::settings_in_markdown(&[
        &PostgresSource::default(),
        &MongodbSource::default(),
        &MongodbEventSource::default(),
        &MysqlSource::default(),
        &JdbcSource::default(),
        &JdbcSink::default(),
        &MongodbSink::default(),
        &MongodbDebeziumSink::default(),
        &S3Sink::default(),
        &SearchSink::default(),
    ]);
    let fresh = format!("{HEAD}{sections}");
    if std::env::var_os("HEADWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&page, &fresh).unwrap();
    }
    let text = std::fs::read_to_string(&page).unwrap();
    assert!(text == fresh, "docs/connect-settings.md is stale: run `cargo xtask codegen`");
}
