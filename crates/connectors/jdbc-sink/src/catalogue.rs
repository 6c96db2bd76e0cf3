//! Reads, creates and widens tables.

use crate::change::table_of_confluent;
use crate::config::Config;
use crate::layout::{Column, Failure};
use crate::text::Form;
use headwater_connector::Error;
use headwater_postgres::{classify, quote_name, quote_text};
use std::collections::BTreeMap;
use tokio_postgres::Client;

/// Each column's type without domain and without length. A cast to a length would cut a long text in silence.
const TYPES: &str = "WITH RECURSIVE c(name, type) AS (
    SELECT attname::text, atttypid FROM pg_attribute
    WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT name, typbasetype FROM c JOIN pg_type t ON t.oid = type AND typtype = 'd')
    SELECT name, format_type(type, -1) FROM c JOIN pg_type t ON t.oid = type AND typtype <> 'd'";

/// Connects, and sets the session up.
pub(crate) async fn connect(config: &Config) -> Result<Client, Error> {
    let client = config.target.connect().await?;
    let zone = quote_text(&config.zone);
    // The timeout frees the locks of a worker that hangs in a transaction.
    let set = format!(
        "SET idle_in_transaction_session_timeout = '5min'; SET client_min_messages = warning; \
         SET default_transaction_isolation = 'read committed'; SET timezone = {zone}"
    );
    // PostgreSQL reads the sign in `GMT+2` the other way round than Java.
    if config.zone.contains(['+', '-']) && !config.zone.contains('/') {
        return Err(Error::fatal("the time zone is an offset: give a name such as Europe/Paris"));
    }
    client.batch_execute(&set).await.map_err(|error| classify(&error))?;
    Ok(client)
}

/// Runs DDL while no other task does, because `IF NOT EXISTS` fails in a race.
pub(crate) async fn define(client: &Client, ddl: &str) -> Result<(), tokio_postgres::Error> {
    client
        .batch_execute(&format!("SELECT pg_advisory_xact_lock(hashtext('headwater')); {ddl}"))
        .await
}

pub(crate) async fn exists(client: &Client, table: &str) -> Result<bool, tokio_postgres::Error> {
    client.query_one("SELECT to_regclass($1) IS NOT NULL", &[&table]).await?.try_get(0)
}

/// The table for the name, and whether it exists. A table that Confluent's class has filled stays in use.
pub(crate) async fn locate(
    client: &Client,
    config: &Config,
    topic: &str,
    table: &str,
) -> Result<(String, bool), Error> {
    for name in [Some(table.to_owned()), table_of_confluent(config, topic)].into_iter().flatten() {
        if exists(client, &name).await.map_err(|error| classify(&error))? {
            return Ok((name, true));
        }
    }
    Ok((table.to_owned(), false))
}

pub(crate) fn missing(config: &Config, table: &str) -> String {
    let cure = if config.is_debezium { "schema.evolution=basic" } else { "auto.create=true" };
    format!("the table {table} does not exist: create it, or set {cure}")
}

pub(crate) async fn create(
    client: &Client,
    config: &Config,
    table: &str,
    columns: &[Column],
) -> Result<(), Failure> {
    let parts = columns.iter().map(|column| column.definition(config));
    let mut parts = parts.collect::<Result<Vec<_>, _>>()?;
    let keys = columns.iter().filter(|column| column.is_key);
    let keys: Vec<_> = keys.map(|column| quote_name(&column.name)).collect();
    parts.extend((!keys.is_empty()).then(|| format!("PRIMARY KEY ({})", keys.join(", "))));
    alter(client, &format!("CREATE TABLE IF NOT EXISTS {table} ({})", parts.join(", "))).await
}

/// Adds the columns that the table lacks, and gives each column the cast to its type.
pub(crate) async fn fit(
    client: &Client,
    config: &Config,
    table: &str,
    columns: &mut [Column],
) -> Result<(), Failure> {
    let mut known = types(client, table).await?;
    let mut additions = Vec::new();
    for column in columns.iter().filter(|column| !known.contains_key(&column.name)) {
        let cure = match () {
            () if column.is_key => "add it, or correct the key's fields",
            () if !config.widens && config.is_debezium => "add it, or set schema.evolution=basic",
            () if !config.widens => "add it, or set auto.evolve=true",
            () if !column.is_optional && column.default.is_none() => {
                "add it by hand, because the field is not optional and has no default"
            }
            () => {
                additions.push(format!("ADD COLUMN IF NOT EXISTS {}", column.definition(config)?));
                continue;
            }
        };
        let name = quote_name(&column.name);
        return Err(Error::fatal(format_args!("{table} has no column {name}: {cure}")).into());
    }
    if !additions.is_empty() {
        alter(client, &format!("ALTER TABLE {table} {}", additions.join(", "))).await?;
        known = types(client, table).await?;
    }
    for column in columns {
        let changed = || Error::transient(format_args!("{table} changes at this moment"));
        let kind = known.get(&column.name).ok_or_else(changed)?;
        let is_zoned = column.is_instant && (kind == "date" || kind.starts_with("time"));
        let is_zoned = is_zoned && !kind.ends_with(']');
        column.cast = format!("{}::{kind}", if is_zoned { "::timestamptz" } else { "" });
        if column.form == Form::Hstore && !kind.ends_with("hstore") {
            column.form = Form::JsonObject;
        }
    }
    Ok(())
}

async fn alter(client: &Client, ddl: &str) -> Result<(), Failure> {
    define(client, ddl).await.map_err(|error| classify(&error).into())
}

async fn types(client: &Client, table: &str) -> Result<BTreeMap<String, String>, Error> {
    let pairs = client
        .query(TYPES, &[&table])
        .await
        .and_then(|rows| rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect());
    pairs.map_err(|error| classify(&error))
}
