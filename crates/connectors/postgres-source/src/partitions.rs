//! Refuses lists with which the changes of a captured table would arrive under a name that is not captured.
//!
//! A publication sends the changes of a partition under its own name, or under the name of its root.

use crate::publication;
use crate::settings::Config;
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
