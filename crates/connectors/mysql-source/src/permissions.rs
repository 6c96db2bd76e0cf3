//! Names each permission that the user lacks, and each setting of the server that does not fit.

use crate::catalog::{self, Listed};
use crate::log::Log;
use crate::masks;
use crate::name::Name;
use crate::position::{FILE_START, Place};
use crate::server::{self, Server};
use crate::settings::{Config, HOST, Locking, QUERY, SnapshotMode, USER};
use headwater_connector::{Error, Finding};
use headwater_mysql::{Fault, Session, quote_name};

/// No more tables are named as unreadable.
const NAMED_TABLES_MAX: usize = 20;
/// One query opens no more tables.
const OPENED_TABLES_MAX: usize = 100;

pub(crate) async fn validate(config: &Config) -> Result<Vec<Finding>, Error> {
    let mut session = config.connect().await?;
    let server = Server::read(&mut session).await?;
    let tables = catalog::tables(&mut session, config).await?;
    let mut findings = to_stream(&mut session, config, &server, &tables).await?;
    findings.extend(masks::validate(&mut session, config, &tables).await?);
    use SnapshotMode::{Never, NoData, Recovery};
    if !matches!(config.snapshot, NoData | Never | Recovery) {
        findings.extend(to_read(&mut session, config, &server, &tables).await?);
    }
    Ok(findings)
}

pub(crate) fn demand(findings: &[Finding]) -> Result<(), Error> {
    let messages: Vec<_> = findings.iter().map(|it| it.message.as_str()).collect();
    if messages.is_empty() { Ok(()) } else { Err(Error::fatal(messages.join("; "))) }
}

pub(crate) async fn to_stream(
    session: &mut Session,
    config: &Config,
    server: &Server,
    tables: &[Listed],
) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    let mut wrong = |message: String| findings.push(Finding::new(HOST.name, message));
    for (name, wanted) in
        [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_value_options", "")]
    {
        let value = server.variable(name);
        if value != wanted {
            wrong(format!("the server has {name}={value}: set {name}='{wanted}'"));
        }
    }
    if server.variable("log_bin") != "ON" {
        wrong("the server writes no binary log: start it with --log-bin".to_owned());
        return Ok(findings);
    }
    if ["log_slave_updates", "log_replica_updates"].iter().any(|it| server.variable(it) == "OFF")
        && session.query("show replica status").await.is_ok_and(|rows| !rows.is_empty())
    {
        wrong("the replica does not log its source's changes: set log_slave_updates=ON".to_owned());
    }
    let (user, mut missing) = (user(session).await?, Vec::new());
    let mut file = String::new();
    match server::status(session).await {
        Ok(status) => {
            file = status.text(0).to_owned();
            let has = |index, name: &str| status.text(index).split(',').any(|it| it == name);
            let mut databases = tables.iter().map(|it| it.name.database.as_str());
            if let Some(name) =
                databases.find(|it| has(3, it) || !(status.text(2).is_empty() || has(2, it)))
            {
                wrong(format!(
                    "the binary log lacks the database {name}: change binlog-do-db or binlog-ignore-db, or exclude it"
                ));
            }
        }
        Err(fault) if fault.is_denied() => missing.push("REPLICATION CLIENT"),
        Err(fault) => return Err(fault.into()),
    }
    match Log::peek(config, server, &Place { file: file.into(), pos: FILE_START }, None).await {
        Err(fault) if fault.is_denied() => missing.push("REPLICATION SLAVE"),
        outcome => drop(outcome?),
    }
    findings.extend(missing.iter().map(|permission| lacks(&user, permission, "*.*")));
    if config.includes_query && server.is_mariadb {
        findings.push(Finding::new(
            QUERY.name,
            "MariaDB's statements cannot be read: remove include.query",
        ));
    }
    Ok(findings)
}

pub(crate) async fn to_read(
    session: &mut Session,
    config: &Config,
    server: &Server,
    tables: &[Listed],
) -> Result<Vec<Finding>, Error> {
    let names = tables.iter().map(|it| &it.name);
    let names: Vec<_> = names.filter(|it| config.common.is_in_snapshot(&it.to_string())).collect();
    let (user, denied) = (user(session).await?, unreadable(session, &names).await?);
    let named = denied.iter().take(NAMED_TABLES_MAX);
    let mut findings: Vec<_> = named.map(|it| lacks(&user, "SELECT", &it.quoted())).collect();
    if config.sends_prepared && session.query("xa recover").await.is_err() {
        findings.push(lacks(&user, "XA_RECOVER_ADMIN", "*.*"));
    }
    if config.needs_lock(server) {
        let grants = session.query("show grants").await?;
        let permissions = ["ALL PRIVILEGES", "RELOAD", "FLUSH_TABLES", "LOCK TABLES"];
        if !grants
            .iter()
            .any(|row| permissions.iter().any(|permission| row.text(0).contains(permission)))
        {
            findings.push(lacks(&user, "RELOAD", "*.*"));
        }
    }
    Ok(findings)
}

/// The tables that the user may not read.
pub(crate) async fn unreadable<'a>(
    session: &mut Session,
    names: &[&'a Name],
) -> Result<Vec<&'a Name>, Fault> {
    let mut denied = Vec::new();
    for names in names.chunks(OPENED_TABLES_MAX) {
        if open(session, names).await.is_ok() {
            continue;
        }
        for name in names {
            match open(session, &[name]).await {
                Err(fault) if fault.is_denied() => denied.push(*name),
                Err(fault) if fault.is_missing_table() => {}
                outcome => outcome?,
            }
        }
    }
    Ok(denied)
}

/// Opens tables without reading a row. A transaction keeps DDL away from them from then on.
pub(crate) async fn open(session: &mut Session, names: &[&Name]) -> Result<(), Fault> {
    for names in names.chunks(OPENED_TABLES_MAX) {
        let selects = names.iter().map(|it| format!("select 1 from {} where false", it.quoted()));
        session.query(&selects.collect::<Vec<_>>().join(" union all ")).await?;
    }
    Ok(())
}

impl Config {
    /// MariaDB tells the position of a transaction's view without a lock, but not the XA transactions of that moment.
    pub(crate) fn needs_lock(&self, server: &Server) -> bool {
        self.locking == Locking::Extended
            || (self.locking == Locking::Minimal && (!server.is_mariadb || self.sends_prepared))
    }
}

async fn user(session: &mut Session) -> Result<String, Error> {
    let row = session.row("select current_user()").await?;
    let (name, host) = row.text(0).rsplit_once('@').unwrap_or_default();
    Ok(format!("{}@{}", quote_name(name), quote_name(host)))
}

fn lacks(user: &str, permission: &str, object: &str) -> Finding {
    Finding::new(
        USER.name,
        format!("the user lacks a permission: GRANT {permission} ON {object} TO {user}"),
    )
}
