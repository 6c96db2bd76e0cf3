//! Compares the captured tables with the publication, and warns of each table whose changes do not all arrive.

use crate::catalog::{self, Listed, named};
use crate::coverage::{Missed, Observed, TABLES_MAX};
use crate::publication::Published;
use crate::settings::{Config, SnapshotMode};
use crate::structure::Structures;
use crate::task::Task;
use crate::wire::Wire;
use crate::{partitions, publication, snapshot};
use headwater_connector::Error;
use headwater_postgres::{quote_name, quote_text};
use std::collections::{BTreeMap, BTreeSet};

/// An audit looks for a row that the stream has missed among so many of a table's first rows.
const SAMPLE_ROWS: usize = 1000;

/// Two audits must not overlap, because the older result could be applied last.
pub(crate) async fn run(task: &Task<'_>, wire: &mut Wire) -> Result<(), Error> {
    let config = task.config;
    let sql = format!(
        "{}; select pubinsert, pubupdate, pubdelete, pubtruncate, greatest(oid, \
            (select max(oid) from pg_class where relkind in ('r', 'p') and relpersistence <> 't')) \
        from pg_publication where pubname = {}",
        snapshot::BEGIN,
        quote_text(&config.publication)
    );
    let row = wire.query(&sql).await?.pop().ok_or_else(|| publication::lost(config))?;
    let published = publication::published(wire, config).await?;
    let mut tables = catalog::needed(wire, config).await?;
    partitions::retain_streamed(wire, config, &mut tables).await?;
    let captured: Vec<_> =
        tables.iter().filter(|it| config.captures(&it.schema, &it.name)).collect();
    let structures = Structures::read(wire, config, &captured).await?;
    wire.query("commit").await?;

    let mut warnings = lacks(config, &tables, &published);
    let publication = quote_name(&config.publication);
    let operations = [("c", "insert"), ("u", "update"), ("d", "delete"), ("t", "truncate")];
    for (index, (letter, operation)) in operations.into_iter().enumerate() {
        if !row.flag(index) && !config.common.skips(letter) {
            warnings.push(format!(
                "no {operation} arrives, because the publication {publication} does not publish it: change its \
                 option publish, or accept the loss and add {letter} to skipped.operations"
            ));
        }
    }
    let keyless = published.values().filter(|it| !it.has_identity && (row.flag(1) || row.flag(2)));
    warnings.extend(named(keyless.map(|it| format!("{}.{}", it.name.0, it.name.1))).map(|names| {
        format!(
            "PostgreSQL rejects updates and deletes in {names}, because the publication {publication} has these \
             tables and they have no replica identity: add a primary key that is not deferrable, run ALTER TABLE \
             ... REPLICA IDENTITY FULL, or publish fewer tables"
        )
    }));
    warnings.extend(structures.risks(config, &captured));
    warnings.extend(structures.describe(task, &captured));

    let (mut observed, mut missed) = (Vec::new(), BTreeSet::new());
    for table in &captured {
        let name = table.full_name();
        let since = published.get(&table.oid).map(|it| it.since);
        let wants_rows =
            config.snapshot != SnapshotMode::NoData && config.common.is_in_snapshot(&name);
        let own = Observed { name, oid: table.oid, since, wants_rows };
        let question = task.coverage.lock().question(&own);
        if let Some(rows) = question
            && may_have(wire, table, since.filter(|_| rows == Missed::RowsBeforePublication))
                .await?
        {
            missed.insert(table.oid);
        }
        observed.push(own);
    }
    if observed.is_empty() {
        warnings.push("no table matches the lists of schemas and tables".to_owned());
    } else if observed.len() > TABLES_MAX {
        warnings.push(format!(
            "the connector captures more than {TABLES_MAX} tables, so a restart forgets the warnings about gaps: \
             divide the tables among several connectors"
        ));
    }
    let newest = published.values().map(|it| it.since).fold(row.parse(4)?, u32::max);
    structures.note_gaps(task, wire, &captured, newest).await?;
    task.coverage.lock().update(&observed, newest, &missed);
    task.show_audit(Some(warnings));
    Ok(())
}

/// Warnings about the tables that the publication lacks.
fn lacks(config: &Config, tables: &[Listed], published: &BTreeMap<u32, Published>) -> Vec<String> {
    let absent = |is_logged: bool| {
        let absent = tables.iter().filter(|it| !published.contains_key(&it.oid));
        named(absent.filter(|it| it.is_logged == is_logged).map(Listed::full_name))
    };
    let mut warnings = Vec::from_iter(absent(true).map(|names| {
        format!(
            "no change of {names} arrives, because the publication lacks it: run ALTER PUBLICATION {} ADD TABLE \
             ..., and then send a signal for a snapshot",
            quote_name(&config.publication)
        )
    }));
    warnings.extend(absent(false).map(|names| {
        format!(
            "no change of {names} arrives, because it is unlogged: run ALTER TABLE ... SET LOGGED"
        )
    }));
    for name in config.signals.channels() {
        if !tables.iter().any(|table| table.full_name() == *name) {
            warnings.push(format!("the table {name} of signal.data.collection does not exist"));
        }
    }
    warnings
}

/// Whether the table may have a row that is older than this entry of the publication, or any row without an entry.
async fn may_have(wire: &mut Wire, table: &Listed, entry: Option<u32>) -> Result<bool, Error> {
    let sql = format!(
        "set local lock_timeout = '1s'; set local row_security = off; \
        select exists (select from (select age(xmin) from {} limit {SAMPLE_ROWS}) sample (age) \
            where (age >= (select age(xmin) from pg_publication_rel where oid = {})) is not false)",
        table.source(),
        entry.unwrap_or_default()
    );
    Ok(wire.try_query(&sql).await?.map_or(true, |rows| rows.iter().any(|row| row.flag(0))))
}
