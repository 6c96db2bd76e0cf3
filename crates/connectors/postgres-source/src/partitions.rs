//! Chooses between a partitioned table and its partitions, and rejects lists that do not capture the chosen name.
//!
//! A publication sends the changes of a partition under its own name, or under the name of its root.

use crate::catalog::{self, Listed};
use crate::publication;
use crate::settings::{Config, SnapshotMode};
use crate::wire::Wire;
use headwater_connector::Error;
use std::collections::BTreeSet;

/// A schema and a table.
pub(crate) type Name = (String, String);

/// A partition, and a table above it.
pub(crate) struct Kin {
    pub partition: Name,
    pub root: Name,
    is_leaf: bool,
}

/// All pairs, or those to which `table` belongs.
pub(crate) async fn find(wire: &mut Wire, table: Option<u32>) -> Result<Vec<Kin>, Error> {
    let only = table.map_or(String::new(), |oid| format!("and {oid} in (c.oid, r.oid)"));
    let start = table.map_or("true".to_owned(), |oid| {
        format!("c.oid = {oid} or (select relkind = 'p' from pg_class where oid = {oid})")
    });
    let sql = format!(
        "select n.nspname, c.relname, m.nspname, r.relname, c.relkind = 'r' \
        from pg_class c join pg_namespace n on n.oid = c.relnamespace, pg_partition_ancestors(c.oid) up \
            join pg_class r on r.oid = up.relid join pg_namespace m on m.oid = r.relnamespace \
        where c.relispartition and c.relkind in ('r', 'p') and ({start}) and r.oid <> c.oid {only} \
        order by 1, 2"
    );
    let rows = wire.query(&sql).await?;
    let kin = rows.iter().map(|row| {
        let name = |first| (row.text(first).to_owned(), row.text(first + 1).to_owned());
        Kin { partition: name(0), root: name(2), is_leaf: row.flag(4) }
    });
    Ok(kin.collect())
}

/// The captured tables that a snapshot reads.
pub(crate) async fn streamed(wire: &mut Wire, config: &Config) -> Result<Vec<Listed>, Error> {
    let mut tables = catalog::tables(wire, config).await?;
    retain_streamed(wire, config, &mut tables).await?;
    Ok(tables)
}

/// Removes the tables whose rows arrive under the name of a captured root or of captured partitions.
pub(crate) async fn retain_streamed(
    wire: &mut Wire,
    config: &Config,
    tables: &mut Vec<Listed>,
) -> Result<(), Error> {
    let kin = find(wire, None).await?;
    if kin.is_empty() {
        return Ok(());
    }
    let covered: BTreeSet<_> = if config.snapshot != SnapshotMode::InitialOnly {
        let published = publication::names(wire, config).await?;
        let pairs =
            kin.iter().flat_map(|it| [(&it.root, &it.partition), (&it.partition, &it.root)]);
        let is_covered = |(own, other): &(&Name, &Name)| {
            !published.contains(own) && published.contains(other) && captures(config, other)
        };
        pairs.filter(is_covered).map(|(own, _)| own).collect()
    } else if config.publishes_via_root {
        kin.iter().filter(|it| captures(config, &it.root)).map(|it| &it.partition).collect()
    } else {
        let uncaptured = kin.iter().filter(|it| it.is_leaf && !captures(config, &it.partition));
        let needed: BTreeSet<_> = uncaptured.map(|it| &it.root).collect();
        kin.iter().map(|it| &it.root).filter(|root| !needed.contains(root)).collect()
    };
    tables.retain(|table| !covered.contains(&(table.schema.clone(), table.name.clone())));
    Ok(())
}

/// Checks a table that has appeared in the stream, and that is not captured. It may be a new partition.
pub(crate) async fn check(wire: &mut Wire, config: &Config, table: u32) -> Result<(), Error> {
    let kin = find(wire, Some(table)).await?;
    if !kin.iter().any(|it| captures(config, &it.partition) || captures(config, &it.root)) {
        return Ok(());
    }
    let published = publication::names(wire, config).await?;
    complaint(config, &kin, Some(&published)).map_or(Ok(()), |it| Err(Error::fatal(it)))
}

/// `published` is `None` for a future publication that sends each partition under its own name.
pub(crate) fn complaint(
    config: &Config,
    kin: &[Kin],
    published: Option<&BTreeSet<Name>>,
) -> Option<String> {
    let show = |(schema, table): &Name| format!("{schema}.{table}");
    kin.iter().find_map(|Kin { partition, root, is_leaf }| {
        match (captures(config, root), captures(config, partition)) {
            (true, false)
                if published.map_or(*is_leaf, |names| names.contains(partition))
                    && !config.excludes(&partition.0, &partition.1) =>
            {
                Some(format!(
                    "the changes of {} arrive under the name of its partition {}, which is not captured: add the \
                     partitions to the include lists, or take a new snapshot with a new publication and \
                     publish.via.partition.root=true",
                    show(root),
                    show(partition)
                ))
            }
            (false, true) if published.is_some_and(|names| names.contains(root)) => Some(format!(
                "the changes of {} arrive under the name of its root {}, which is not captured: capture the root, \
                 or take a new snapshot with a new publication and publish.via.partition.root=false",
                show(partition),
                show(root)
            )),
            _ => None,
        }
    })
}

fn captures(config: &Config, (schema, table): &Name) -> bool {
    config.captures(schema, table)
}
