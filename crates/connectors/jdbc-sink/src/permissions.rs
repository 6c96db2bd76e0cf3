//! Logs in, and names each permission that the connector will miss.

use crate::change::table_name;
use crate::config::{Config, Mode, ONCE};
use crate::database::{self, Database, Failure, TableName};
use crate::{catalogue, offsets};
use headwater_connector::{Error, Finding, Settings};
use headwater_jdbc::{URL, USER, finding};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) async fn check(settings: &Settings, config: &Arc<Config>) -> Vec<Finding> {
    let mut database = match database::connect(config).await {
        Ok(database) => database,
        Err(error) => return vec![finding(settings, URL, error)],
    };
    let mut findings = Vec::new();
    let mut report = |setting, problems: Result<Vec<String>, Failure>| {
        let problems = problems.unwrap_or_else(|failure| vec![Error::from(failure).to_string()]);
        findings.extend(problems.into_iter().map(|problem| finding(settings, setting, problem)));
    };
    for (table, topic) in tables(settings, config) {
        report(USER, of_data(&mut *database, config, topic, table).await);
    }
    if let Some(table) = config.offsets_table.as_ref().filter(|_| config.requires_once) {
        let problems = match database.columns(table).await {
            Ok(Some(_)) => of_table(&mut *database, table, &offsets::PERMISSIONS).await,
            Ok(None) => of_creation(&mut *database, table).await,
            Err(failure) => Err(failure),
        };
        report(ONCE, problems);
    }
    findings
}

/// The tables that the config alone names, each with a topic. A transform may send records elsewhere.
pub(crate) fn tables<'a>(settings: &'a Settings, config: &Config) -> BTreeMap<TableName, &'a str> {
    let given = |name: &str| settings.given().get(name).map_or("", |value| value.trim());
    let topics = match () {
        () if !config.table_format.contains("${") => vec![""],
        () if given("transforms").is_empty() => {
            given("topics").split(',').map(str::trim).filter(|topic| !topic.is_empty()).collect()
        }
        () => Vec::new(),
    };
    let named = |topic| Some((table_name(config, topic, |_| None).ok()?, topic));
    topics.into_iter().filter_map(named).collect()
}

/// `auto.evolve` needs no permission until a column is missing, so it is not checked.
async fn of_data(
    database: &mut dyn Database,
    config: &Config,
    topic: &str,
    table: TableName,
) -> Result<Vec<String>, Failure> {
    let needs = [
        ("SELECT", config.mode != Mode::Insert || config.deletes),
        ("INSERT", config.mode != Mode::Update),
        ("UPDATE", config.mode != Mode::Insert),
        ("DELETE", config.deletes),
        ("TRUNCATE", config.truncates),
    ];
    let needs: Vec<&str> = needs.iter().filter(|need| need.1).map(|need| need.0).collect();
    match catalogue::locate(database, config, topic, table).await? {
        (table, Some(_)) => of_table(database, &table, &needs).await,
        (table, None) if config.creates => of_creation(database, &table).await,
        (table, None) => Ok(vec![catalogue::missing(config, &table)]),
    }
}

async fn of_table(
    database: &mut dyn Database,
    table: &TableName,
    permissions: &[&str],
) -> Result<Vec<String>, Failure> {
    database.check_table(table, &[]).await?;
    let grants = database.missing_grants(table, permissions).await?;
    Ok(grants.iter().map(|grant| format!("the user lacks a permission: {grant}")).collect())
}

async fn of_creation(
    database: &mut dyn Database,
    table: &TableName,
) -> Result<Vec<String>, Failure> {
    let fix = database.creation_fix(table).await?;
    Ok(fix.iter().map(|fix| format!("the user cannot create {table}: {fix}")).collect())
}
