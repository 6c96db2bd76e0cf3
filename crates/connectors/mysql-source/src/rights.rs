//! Names each right that the user lacks, and each setting of the server that does not fit.

use crate::catalog::{self, Listed};
use crate::log::Log;
use crate::position::{FILE_START, Place};
use crate::server::{self, Server};
use crate::settings::{Config, HOST, Locking, QUERY, SnapshotMode, USER};
use headwater_connector::{Error, Finding};
use headwater_mysql::{Session, quote_name};

/// No more tables are named as unreadable.
const NAMED_TABLES_MAX: usize = 20;

pub(crate) async fn validate(config: &Config) -> Result<Vec<Finding>, Error> {
    let mut session = config.connect().await?;
    let server = Server::read(&mut session).await?;
    let tables = catalog::tables(&mut session, config).await?;
    let mut findings = to_stream(&mut session, config, &server, &tables).await?;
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
    match Log::peek(config, server, &Place { file: file.into(), pos: FILE_START }).await {
        Err(fault) if fault.is_denied() => missing.push("REPLICATION SLAVE"),
        outcome => drop(outcome?),
    }
    findings.extend(missing.iter().map(|right| lacks(&user, right, "*.*")));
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
    let (user, mut findings) = (user(session).await?, Vec::new());
    for Listed { name, .. } in tables {
        if findings.len() < NAMED_TABLES_MAX && config.common.is_in_snapshot(&name.to_string()) {
            match session.query(&format!("select 1 from {} limit 0", name.quoted())).await {
                Err(fault) if fault.is_denied() => {
                    findings.push(lacks(&user, "SELECT", &name.quoted()));
                }
                Err(fault) if fault.is_missing_table() => {}
                outcome => drop(outcome?),
            }
        }
    }
    if config.sends_prepared && session.query("xa recover").await.is_err() {
        findings.push(lacks(&user, "XA_RECOVER_ADMIN", "*.*"));
    }
    if config.needs_lock(server) {
        let grants = session.query("show grants").await?;
        let rights = ["ALL PRIVILEGES", "RELOAD", "FLUSH_TABLES", "LOCK TABLES"];
        if !grants.iter().any(|row| rights.iter().any(|right| row.text(0).contains(right))) {
            findings.push(lacks(&user, "RELOAD", "*.*"));
        }
    } else if !server.has_gtids() {
        findings.push(Finding::new(HOST.name, NEEDS_GTIDS));
    }
    Ok(findings)
}

/// Without a lock, only the ids tell which of the logged transactions a snapshot sees.
pub(crate) const NEEDS_GTIDS: &str = "a snapshot without locks needs GTIDs without tags: set \
    gtid_mode=ON, or snapshot.locking.mode=minimal";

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

fn lacks(user: &str, right: &str, object: &str) -> Finding {
    Finding::new(USER.name, format!("the user lacks a right: GRANT {right} ON {object} TO {user}"))
}
