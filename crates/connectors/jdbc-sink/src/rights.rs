//! Logs in, and names each right that the connector will miss.

use crate::change::table_name;
use crate::config::{self, Config, Mode, finding};
use crate::{catalogue, offsets};
use headwater_connector::{Error, Finding, Settings};
use headwater_postgres::{classify, quote_name};
use std::collections::BTreeMap;
use tokio_postgres::Client;

/// The rights of `$2` that the user lacks on the table `$1`.
const LACKING: &str = "SELECT r FROM unnest($2::text[]) r WHERE NOT CASE
    WHEN r = 'OWNER' THEN (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = to_regclass($1))
    WHEN r IN ('DELETE', 'TRUNCATE') THEN has_table_privilege($1::text, r)
    ELSE has_any_column_privilege($1::text, r) END";

/// The schema in which the table `$1` would be created, and whether the user may do that.
const SCHEMA: &str =
    "SELECT s, (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = s)
    FROM parse_ident($1) p, coalesce(p[cardinality(p) - 1], current_schema()::text, 'public') s";

pub(crate) async fn check(settings: &Settings, config: &Config) -> Vec<Finding> {
    let client = match catalogue::connect(config).await {
        Ok(client) => client,
        Err(error) => return vec![finding(settings, config::URL, error)],
    };
    let mut findings = Vec::new();
    for (table, topic) in tables(settings, config) {
        let lacks = of_table(&client, config, topic, &table).await;
        let lacks = lacks.unwrap_or_else(|error| vec![error.to_string()]);
        findings.extend(lacks.into_iter().map(|lack| finding(settings, config::USER, lack)));
    }
    if let Some(table) = offsets::table(config).filter(|_| config.requires_once) {
        let lack = match catalogue::exists(&client, &table).await {
            Ok(true) => offsets::is_usable(&client, &table)
                .await
                .map(|is_usable| (!is_usable).then(|| offsets::cure(&table))),
            Ok(false) => of_creation(&client, config, &table).await,
            Err(error) => Err(error),
        };
        let lack = lack.unwrap_or_else(|error| Some(classify(&error).to_string()));
        findings.extend(lack.map(|lack| finding(settings, config::ONCE, lack)));
    }
    findings
}

/// The tables that the config alone names, each with a topic. A transform may send records elsewhere.
fn tables<'a>(settings: &'a Settings, config: &Config) -> BTreeMap<String, &'a str> {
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

async fn of_table(
    client: &Client,
    config: &Config,
    topic: &str,
    table: &str,
) -> Result<Vec<String>, Error> {
    let (table, exists) = catalogue::locate(client, config, topic, table).await?;
    if !exists && !config.creates {
        return Ok(vec![catalogue::missing(config, &table)]);
    }
    if !exists {
        let lack = of_creation(client, config, &table).await;
        return Ok(lack.map_err(|error| classify(&error))?.into_iter().collect());
    }
    let needs = [
        ("SELECT", config.mode != Mode::Insert || config.deletes),
        ("INSERT", config.mode != Mode::Update),
        ("UPDATE", config.mode != Mode::Insert),
        ("DELETE", config.deletes),
        ("TRUNCATE", config.truncates),
        ("OWNER", config.widens),
    ];
    let needs: Vec<&str> = needs.iter().filter(|need| need.1).map(|need| need.0).collect();
    let user = quote_name(&config.target.user);
    let cure = |right: &str| match right {
        "OWNER" => format!("only the owner may add columns: ALTER TABLE {table} OWNER TO {user}"),
        _ => format!("the user lacks a right: GRANT {right} ON {table} TO {user}"),
    };
    let lacks = client.query(LACKING, &[&table, &needs]).await;
    let lacks = lacks.and_then(|rows| rows.iter().map(|row| row.try_get(0).map(cure)).collect());
    lacks.map_err(|error| classify(&error))
}

async fn of_creation(
    client: &Client,
    config: &Config,
    table: &str,
) -> Result<Option<String>, tokio_postgres::Error> {
    let row = client.query_one(SCHEMA, &[&table]).await?;
    let (schema, user) = (quote_name(row.try_get(0)?), quote_name(&config.target.user));
    Ok(match row.try_get(1)? {
        Some(true) => None,
        Some(false) => Some(format!(
            "the user may not create {table}: GRANT CREATE ON SCHEMA {schema} TO {user}"
        )),
        None => Some(format!("the schema of {table} does not exist: CREATE SCHEMA {schema}")),
    })
}
