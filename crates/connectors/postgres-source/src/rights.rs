//! Names each permission and each setting of the server that the connector lacks, with the fix.

use crate::catalog::{self, Listed, named};
use crate::settings::{Autocreate, Config, HOST, PUBLICATION, SLOT, SnapshotMode, USER};
use crate::task::Task;
use crate::wire::{Wire, has_state};
use crate::{masks, partitions, publication, slot};
use headwater_connector::{Error, Finding};
use headwater_postgres::quote_name;

/// The oldest server whose catalog has all that the queries read.
const VERSION_MIN: u32 = 120_000;

/// Logs in, and checks all that a first start needs. It changes nothing on the server.
pub(crate) async fn validate(config: &Config) -> Result<Vec<Finding>, Error> {
    let mut wire = config.connect().await?;
    let mut findings = masks::validate(&mut wire, config).await?;
    if config.snapshot == SnapshotMode::InitialOnly {
        findings.extend(to_read(&mut wire, config).await?);
        return Ok(findings);
    }
    let has_slot = match slot::find(&mut wire, config).await {
        Err(error) if !error.is_transient() => return Ok(vec![Finding::new(SLOT.name, error)]),
        found => found?.is_some(),
    };
    findings.extend(to_stream(&mut wire, config, has_slot).await?);
    findings
        .extend(misnamed(&mut wire, config).await?.map(|it| Finding::new(PUBLICATION.name, it)));
    // A connector that has its slot may be past its snapshot.
    if config.snapshot == SnapshotMode::Always
        || (!has_slot && config.snapshot != SnapshotMode::NoData)
    {
        findings.extend(to_read(&mut wire, config).await?);
    }
    Ok(findings)
}

/// The complaint about partitions, where it is certain before the task has prepared the publication.
async fn misnamed(wire: &mut Wire, config: &Config) -> Result<Option<String>, Error> {
    let published = match (publication::find(wire, config).await?, config.autocreate) {
        (Some(found), Autocreate::Filtered) if !found.has_all_tables => return Ok(None),
        (Some(_), _) => Some(publication::names(wire, config).await?),
        (None, Autocreate::AllTables | Autocreate::Filtered) if !config.publishes_via_root => None,
        (None, _) => return Ok(None),
    };
    Ok(partitions::complaint(config, &partitions::find(wire, None).await?, published.as_ref()))
}

/// Stops a task that lacks anything.
pub(crate) fn demand(findings: Vec<Finding>) -> Result<(), Error> {
    let messages: Vec<_> = findings.into_iter().map(|finding| finding.message).collect();
    if messages.is_empty() { Ok(()) } else { Err(Error::fatal(messages.join("; "))) }
}

pub(crate) async fn to_read(wire: &mut Wire, config: &Config) -> Result<Vec<Finding>, Error> {
    let tables = partitions::streamed(wire, config).await?;
    let read: Vec<_> =
        tables.iter().filter(|it| config.common.is_in_snapshot(&it.full_name())).collect();
    Ok(unreadable(config, &read).into_iter().map(|it| Finding::new(USER.name, it)).collect())
}

/// The reasons why a snapshot would not get all rows of these tables.
pub(crate) fn unreadable(config: &Config, tables: &[&Listed]) -> Vec<String> {
    let user = quote_name(&config.target.user);
    let those = |test: fn(&Listed) -> bool| {
        let has_query = |it: &Listed| config.common.snapshot_query(&it.full_name()).is_some();
        named(tables.iter().filter(|it| test(it) && !has_query(it)).map(|it| it.quoted()))
    };
    let closed = those(|it| !it.may_read).map(|names| {
        format!(
            "the snapshot may not read all tables: run GRANT SELECT ON {names} TO {user}, and grant USAGE on \
             their schemas"
        )
    });
    let secured = those(|it| it.hides_rows).map(|names| {
        format!(
            "row-level security may hide rows of {names} from the snapshot: run ALTER ROLE {user} BYPASSRLS, or \
             accept the policies with a query in snapshot.select.statement.overrides"
        )
    });
    closed.into_iter().chain(secured).collect()
}

/// Stops the snapshot of a table that hides rows, unless the config has a query for it.
pub(crate) fn demand_rows(task: &Task<'_>, table: &Listed) -> Result<(), Error> {
    if let Some(reason) = unreadable(task.config, &[table]).pop() {
        return Err(Error::fatal(reason));
    }
    if table.hides_rows {
        task.warn(format!(
            "row-level security applies to the snapshot of {}, but not to its changes: give the user BYPASSRLS \
             if the policies hide rows",
            table.full_name()
        ));
    }
    Ok(())
}

pub(crate) async fn to_stream(
    wire: &mut Wire,
    config: &Config,
    has_slot: bool,
) -> Result<Vec<Finding>, Error> {
    let (user, name) = (quote_name(&config.target.user), quote_name(&config.publication));
    let sql = "select current_setting('server_version_num'), current_setting('wal_level'), \
        (select count(*) from pg_replication_slots) < current_setting('max_replication_slots')::int, \
        has_database_privilege(current_database(), 'create')";
    let row = wire.row(sql).await?;
    let mut findings = Vec::new();
    let mut lacks = |setting: &str, message: String| findings.push(Finding::new(setting, message));
    if row.parse::<u32>(0)? < VERSION_MIN {
        lacks(HOST.name, "the server is older than PostgreSQL 12: upgrade it".to_owned());
    }
    if row.text(1) != "logical" {
        let fix = "run ALTER SYSTEM SET wal_level = logical, and restart the server";
        lacks(HOST.name, format!("the server has wal_level={}: {fix}", row.text(1)));
    }
    if !has_slot && !row.flag(2) {
        let fix = "drop one that is not used, or raise max_replication_slots";
        lacks(SLOT.name, format!("the server has no free replication slot: {fix}"));
    }
    // Hosted servers give this right in their own ways, so only an attempt tells.
    match config.connect_to_replicate().await {
        Ok(_) => {}
        Err(error) if has_state(&error, "42501") => {
            lacks(
                USER.name,
                format!("the user may not replicate: run ALTER ROLE {user} REPLICATION"),
            );
        }
        Err(error) if error.is_transient() && row.text(1) == "logical" => return Err(error),
        Err(error) => lacks(USER.name, error.to_string()),
    }
    let found = publication::find(wire, config).await?;
    let by_hand = format!("let the tables' owner run CREATE PUBLICATION {name} FOR TABLE ...");
    if found.is_none() {
        if config.autocreate == Autocreate::Disabled {
            lacks(PUBLICATION.name, format!("the publication does not exist: {by_hand}"));
        } else if config.autocreate == Autocreate::AllTables && !is_administrator(wire).await? {
            let fix = format!("{by_hand}, or set publication.autocreate.mode=filtered");
            lacks(PUBLICATION.name, format!("only a superuser may publish all tables: {fix}"));
        } else if !row.flag(3) {
            let database = quote_name(&config.target.database);
            let fix = format!("run GRANT CREATE ON DATABASE {database} TO {user}, or {by_hand}");
            lacks(PUBLICATION.name, format!("the user may not create the publication: {fix}"));
        }
    }
    if config.autocreate == Autocreate::Filtered {
        let captured = catalog::needed(wire, config).await?;
        let (mut missing, surplus) = publication::difference(found.as_ref(), &captured);
        if found.as_ref().is_some_and(|it| !it.is_owned) && missing.len() + surplus.len() > 0 {
            let fix = format!("run ALTER PUBLICATION {name} OWNER TO {user}");
            lacks(
                PUBLICATION.name,
                format!("the user may not change the publication's tables: {fix}"),
            );
        }
        missing.retain(|table| !table.is_owned);
        if let Some(names) = named(missing.iter().map(|table| table.quoted())) {
            let fix =
                format!("grant the owner's role to {user}, or let the owner add them to {name}");
            lacks(PUBLICATION.name, format!("only their owner may publish {names}: {fix}"));
        }
    }
    Ok(findings)
}

/// Hosted servers let the members of a role such as `rds_superuser` publish all tables.
async fn is_administrator(wire: &mut Wire) -> Result<bool, Error> {
    let sql = "select current_setting('is_superuser') = 'on' or exists (select from pg_roles \
        where rolname ~ 'superuser$|^azure_pg_admin$|^supabase_' and pg_has_role(oid, 'member'))";
    Ok(wire.row(sql).await?.flag(0))
}
