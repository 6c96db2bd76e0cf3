//! The pages of Connect's settings and of the services' permissions are made from their tables.

#![cfg(all(
    feature = "registry",
    feature = "rest",
    feature = "sql",
    feature = "console",
    feature = "postgres-source",
    feature = "mongodb-source",
    feature = "mysql-source",
    feature = "mongodb-sink",
    feature = "jdbc-source",
    feature = "jdbc-sink",
    feature = "s3-sink",
    feature = "iceberg",
    feature = "search-sink"
))]

use headwater_http::routes_in_markdown;
use headwater_iceberg_sink::IcebergSink;
use headwater_jdbc_sink::JdbcSink;
use headwater_jdbc_source::JdbcSource;
use headwater_mongodb_sink::{MongodbDebeziumSink, MongodbSink};
use headwater_mongodb_source::{MongodbEventSource, MongodbSource};
use headwater_mysql_source::MysqlSource;
use headwater_postgres_source::PostgresSource;
use headwater_s3_sink::{HdfsSink, S3Sink};
use headwater_search_sink::SearchSink;
use std::collections::BTreeMap;
use std::path::Path;

const HEAD: &str = "# Connect's settings

`cargo xtask codegen` writes this page from the tables that the worker reads. [Kafka Connect](../services/connect.md) is the manual.
A `*` in a name stands for any text. A refused setting may have only its default value.
Settings that several plugins have in common are under [Shared settings](#shared-settings), and each of those plugins links to them.
";

const TABLE_HEAD: &str = "\n| Setting | Type | Default | Meaning |\n|---|---|---|---|\n";

/// Fewer common rows stay in each plugin's table, because they are not worth a link.
const SHARED_ROWS_MIN: usize = 5;

const PERMISSIONS_HEAD: &str = "# Permissions

`cargo xtask codegen` writes this page from the tables that the services check. [Users and ACLs in the services](../operating/service-access.md) is the manual.
On a cluster with ACLs, a request that fits no row gets 404 or 405. The registry's paths below `/contexts/{context}` need the same as those without it.
";

/// Set `HEADWATER_UPDATE_DOCS` to write the page instead of comparing it.
fn is_fresh(name: &str, fresh: &str) -> std::io::Result<bool> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(name);
    if std::env::var_os("HEADWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&page, fresh)?;
    }
    Ok(std::fs::read_to_string(&page)? == fresh)
}

/// The rows of a section's table, each with its line break.
fn rows(section: &str) -> impl Iterator<Item = &str> {
    section.split_inclusive('\n').filter(|line| line.starts_with("| `"))
}

/// The rows that several plugins share, by the positions of those plugins.
fn shared_rows<'a>(plugins: &[&'a str]) -> BTreeMap<Vec<usize>, Vec<&'a str>> {
    let mut tables: BTreeMap<Vec<usize>, Vec<&'a str>> = BTreeMap::new();
    for (position, plugin) in plugins.iter().copied().enumerate() {
        for row in rows(plugin) {
            let all = plugins.iter().copied().enumerate();
            let owners: Vec<usize> = all
                .filter(|&(_, other)| rows(other).any(|it| it == row))
                .map(|(owner, _)| owner)
                .collect();
            if owners.len() > 1 && owners.first() == Some(&position) {
                tables.entry(owners).or_default().push(row);
            }
        }
    }
    tables.retain(|_, table| table.len() >= SHARED_ROWS_MIN);
    tables
}

/// Moves shared rows to sections at the page's end.
fn with_shared_rows_once(page: &str) -> String {
    let mut sections = page.split("\n### ");
    let mut text = sections.next().unwrap_or_default().to_owned();
    let plugins: Vec<&str> = sections.collect();
    let tables = shared_rows(&plugins);
    let names = |owners: &[usize]| -> String {
        let titles: Vec<&str> =
            owners.iter().filter_map(|&it| plugins.get(it)?.lines().next()).collect();
        titles.join(", ")
    };
    for (position, plugin) in plugins.iter().copied().enumerate() {
        let (mut own, mut head) = (plugin.to_owned(), String::new());
        for (owners, table) in tables.iter().filter(|(owners, _)| owners.contains(&position)) {
            own = own.split_inclusive('\n').filter(|line| !table.contains(line)).collect();
            let titles = names(owners.as_slice());
            let anchor = titles.to_lowercase().replace(", ", "-");
            head +=
                &format!("\nIt also has the settings [shared by {titles}](#shared-by-{anchor}).\n");
        }
        if rows(&own).next().is_some() {
            head += TABLE_HEAD;
        }
        text += &format!("\n### {}", own.replacen(TABLE_HEAD, &head, 1));
    }
    text += "\n## Shared settings\n";
    for (owners, table) in &tables {
        text += &format!(
            "\n### Shared by {}\n{TABLE_HEAD}{}",
            names(owners.as_slice()),
            table.concat()
        );
    }
    text
}

#[test]
fn enough_common_rows_are_printed_once() {
    let table = |count: usize| -> String {
        (0..count).map(|it| format!("| `s{it}` |\n")).collect::<Vec<String>>().concat()
    };
    let page = |common: &str| -> String {
        format!("\n### A\n{TABLE_HEAD}| `a` |\n{common}\n### B\n{TABLE_HEAD}{common}")
    };
    let few = page(&table(SHARED_ROWS_MIN - 1));
    assert_eq!(with_shared_rows_once(&few), format!("{few}\n## Shared settings\n"));

    let common = table(SHARED_ROWS_MIN);
    let link = "\nIt also has the settings [shared by A, B](#shared-by-a-b).\n";
    let plugins = format!("\n### A\n{link}{TABLE_HEAD}| `a` |\n\n### B\n{link}");
    let shared = format!("\n## Shared settings\n\n### Shared by A, B\n{TABLE_HEAD}{common}");
    assert_eq!(with_shared_rows_once(&page(&common)), format!("{plugins}{shared}"));
}

#[test]
fn the_reference_page_is_fresh_for_permissions() {
    let sections = [
        ("Schema registry", routes_in_markdown(headwater_registry::ROUTES)),
        ("REST proxy", routes_in_markdown(headwater_rest::ROUTES)),
        ("Connect", routes_in_markdown(headwater_connect::internal::ROUTES)),
        ("SQL routes", routes_in_markdown(headwater_sql::internal::ROUTES)),
        ("SQL statements", headwater_sql::internal::statements_in_markdown().to_owned()),
        ("Console", routes_in_markdown(headwater_console::ROUTES)),
    ];
    let sections = sections.map(|(title, table)| format!("\n## {title}\n\n{table}")).concat();
    let is_fresh = is_fresh("permissions.md", &format!("{PERMISSIONS_HEAD}{sections}"));
    assert!(is_fresh.unwrap(), "docs/reference/permissions.md is stale: run `cargo xtask codegen`");
}

#[test]
fn the_reference_page_is_fresh_for_connect() {
    let sections = headwater_connect::settings_in_markdown(&[
        &PostgresSource,
        &MongodbSource,
        &MongodbEventSource,
        &MysqlSource,
        &JdbcSource,
        &JdbcSink,
        &MongodbSink,
        &MongodbDebeziumSink,
        &S3Sink::default(),
        &HdfsSink::default(),
        &IcebergSink::default(),
        &SearchSink,
    ]);
    let sections = with_shared_rows_once(&sections);
    let is_fresh = is_fresh("connect-settings.md", &format!("{HEAD}{sections}"));
    assert!(
        is_fresh.unwrap(),
        "docs/reference/connect-settings.md is stale: run `cargo xtask codegen`"
    );
}
