//! Finds, creates and adjusts the publication.

use crate::catalog::{self, Listed};
use crate::partitions::{self, Name};
use crate::settings::{Autocreate, Config};
use crate::task::Task;
use crate::wire::{Row, Wire};
use headwater_connector::Error;
use headwater_postgres::{quote_name, quote_text};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct Publication {
    pub has_all_tables: bool,
    pub is_owned: bool,
    /// The tables that it names, by their OIDs, with their names in quotes.
    tables: BTreeMap<u32, String>,
}

pub(crate) async fn find(wire: &mut Wire, config: &Config) -> Result<Option<Publication>, Error> {
    let sql = format!(
        "select p.puballtables, pg_has_role(p.pubowner, 'usage'), r.prrelid, r.prrelid::regclass \
        from pg_publication p left join pg_publication_rel r on r.prpubid = p.oid where p.pubname = {}",
        quote_text(&config.publication)
    );
    let rows = wire.query(&sql).await?;
    let table = |row: &Row| Some((row.parse(2).ok()?, row.text(3).to_owned()));
    Ok(rows.first().map(|first| Publication {
        has_all_tables: first.flag(0),
        is_owned: first.flag(1),
        tables: rows.iter().filter_map(table).collect(),
    }))
}

pub(crate) fn lost(config: &Config) -> Error {
    Error::fatal(format!(
        "the publication {} does not exist, and the slot {} cannot use a new one: correct publication.name, or drop the slot \
         and reset the connector's offsets",
        config.publication, config.slot
    ))
}

/// The tables that the mode `filtered` must add to a publication, and the names of those that it must drop.
pub(crate) fn difference<'a>(
    publication: Option<&'a Publication>,
    captured: &'a [Listed],
) -> (Vec<&'a Listed>, Vec<&'a str>) {
    if publication.is_some_and(|it| it.has_all_tables) {
        return (Vec::new(), Vec::new());
    }
    let is_named =
        |table: &Listed| publication.is_some_and(|it| it.tables.contains_key(&table.oid));
    let named = publication.into_iter().flat_map(|it| &it.tables);
    let surplus = named.filter(|(oid, _)| !captured.iter().any(|table| table.oid == **oid));
    (
        captured.iter().filter(|table| table.is_logged && !is_named(table)).collect(),
        surplus.map(|(_, name)| name.as_str()).collect(),
    )
}

/// The names under which the publication sends changes.
pub(crate) async fn names(wire: &mut Wire, config: &Config) -> Result<BTreeSet<Name>, Error> {
    let sql = format!(
        "select schemaname, tablename from pg_publication_tables where pubname = {}",
        quote_text(&config.publication)
    );
    let rows = wire.query(&sql).await?;
    Ok(rows.iter().map(|row| (row.text(0).to_owned(), row.text(1).to_owned())).collect())
}

/// Makes the publication what the mode asks for.
pub(crate) async fn prepare(task: &Task<'_>, wire: &mut Wire) -> Result<(), Error> {
    let config = task.config;
    let (found, captured) = (find(wire, config).await?, catalog::needed(wire, config).await?);
    let name = quote_name(&config.publication);
    // A refusal leaves no publication behind, so that a changed setting can cure it.
    let mut statements = vec!["begin".to_owned()];
    if found.is_none() {
        let tables = if config.autocreate == Autocreate::AllTables { "for all tables" } else { "" };
        let options =
            if config.publishes_via_root { "with (publish_via_partition_root = true)" } else { "" };
        statements.push(format!("create publication {name} {tables} {options}"));
    }
    if config.autocreate == Autocreate::Filtered {
        let (missing, surplus) = difference(found.as_ref(), &captured);
        let add = missing.iter().map(|table| format!("add table only {}", table.quoted()));
        let changes = add.chain(surplus.iter().map(|table| format!("drop table only {table}")));
        statements.extend(changes.map(|change| format!("alter publication {name} {change}")));
    }
    wire.query(&statements.join("; ")).await?;
    let (published, kin) = (names(wire, config).await?, partitions::find(wire, None).await?);
    if let Some(complaint) = partitions::complaint(config, &kin, Some(&published)) {
        return Err(Error::fatal(complaint));
    }
    wire.query("commit").await?;
    // A publication names either a root or its partitions.
    let related =
        kin.iter().filter(|it| published.contains(&it.root) || published.contains(&it.partition));
    let arriving: BTreeSet<_> =
        related.flat_map(|it| [&it.root, &it.partition]).chain(&published).collect();
    for table in &captured {
        if !arriving.contains(&(table.schema.clone(), table.name.clone())) {
            task.warn(format!(
                "no change of {} arrives, because the publication {} lacks it",
                table.full_name(),
                config.publication
            ));
        }
    }
    for name in config.signals.channels() {
        if !captured.iter().any(|table| table.full_name() == *name) {
            task.warn(format!("the table {name} of signal.data.collection does not exist"));
        }
    }
    if !captured.iter().any(|table| config.captures(&table.schema, &table.name)) {
        task.warn("no table matches the lists of schemas and tables".to_owned());
    }
    Ok(())
}
