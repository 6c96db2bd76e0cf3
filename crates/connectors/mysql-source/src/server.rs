//! The server's settings, and the state of its log.

use crate::gtid::GtidSet;
use crate::position::{Place, Position};
use bytestring::ByteString;
use headwater_connector::Error;
use headwater_mysql::{Fault, Row, Session};
use std::collections::BTreeMap;

const SYNTAX_ERROR: u16 = 1064;

pub(crate) struct Server {
    variables: BTreeMap<String, String>,
    pub is_mariadb: bool,
    /// It tells this server from others.
    pub identity: ByteString,
}

impl Server {
    pub(crate) async fn read(session: &mut Session) -> Result<Self, Fault> {
        let sql = "show global variables where variable_name in ('version', 'server_id', 'server_uuid', \
            'log_bin', 'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'binlog_row_value_options', \
            'gtid_mode', 'log_slave_updates', 'log_replica_updates', 'lower_case_table_names')";
        let pair = |row: &Row| (row.text(0).to_owned(), row.text(1).to_owned());
        let variables: BTreeMap<_, _> = session.query(sql).await?.iter().map(pair).collect();
        let identity = variables.get("server_uuid").or_else(|| variables.get("server_id"));
        Ok(Self {
            is_mariadb: variables.get("version").is_some_and(|it| it.contains("MariaDB")),
            identity: identity.cloned().unwrap_or_default().into(),
            variables,
        })
    }

    pub(crate) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    pub(crate) fn has_gtids(&self) -> bool {
        self.is_mariadb || self.variable("gtid_mode") == "ON"
    }

    /// The end of the log. Its ids are those of the transactions that a new query sees, or in MariaDB a few more.
    pub(crate) async fn end(&self, session: &mut Session) -> Result<Position, Error> {
        let row = status(session).await?;
        let place = Place { file: row.text(0).into(), pos: row.number(1) };
        if self.is_mariadb {
            return self.at(session, place).await;
        }
        let gtids = GtidSet::parse(row.text(4)).filter(|_| self.has_gtids());
        Ok(Position { place, gtids, server: Some(self.identity.clone()), ..Position::default() })
    }

    /// The position of a place between two transactions. Only MariaDB can tell its ids.
    pub(crate) async fn at(&self, session: &mut Session, place: Place) -> Result<Position, Error> {
        let mut gtids = None;
        if self.is_mariadb {
            let sql = format!("select binlog_gtid_pos(?, {})", place.pos);
            let mut rows = session.select(&sql, &[&place.file]).await?;
            while let Some(row) = rows.next().await? {
                gtids = Row::new(row).get(0).and_then(GtidSet::parse);
            }
        }
        Ok(Position { place, gtids, server: Some(self.identity.clone()), ..Position::default() })
    }
}

/// The newest file, its size, the databases that the log has, those that it lacks, and MySQL's ids.
pub(crate) async fn status(session: &mut Session) -> Result<Row, Fault> {
    // MySQL 8.4 has only the first name, and older servers have only the second.
    match session.row("show binary log status").await {
        Err(fault) if fault.code == SYNTAX_ERROR => session.row("show master status").await,
        outcome => outcome,
    }
}

pub(crate) async fn log_end(session: &mut Session) -> Result<Place, Fault> {
    let row = status(session).await?;
    Ok(Place { file: row.text(0).into(), pos: row.number(1) })
}

/// The end of each file of the log, oldest first.
pub(crate) async fn files(session: &mut Session) -> Result<Vec<Place>, Fault> {
    let rows = session.query("show binary logs").await?;
    Ok(rows.iter().map(|row| Place { file: row.text(0).into(), pos: row.number(1) }).collect())
}
