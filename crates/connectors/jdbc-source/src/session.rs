//! The requests that the connector makes to a database of either kind.

use crate::config::Config;
use crate::layout::Column;
use crate::mysql::Mysql;
use crate::postgres::Postgres;
use crate::spool::{Row, Spool};
use crate::tables::TableId;
use headwater_connector::{Error, async_trait};
use headwater_jdbc::Target;
use jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet};

/// The identities of a server and of some of its tables.
#[derive(Default)]
pub(crate) struct Identities {
    pub server: String,
    pub tables: BTreeMap<TableId, String>,
}

/// A write passes through both stages, and the server lists it under another name in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// PostgreSQL's open transactions, or MySQL's running statements.
    Early,
    /// PostgreSQL's prepared transactions, or MySQL's open transactions.
    Late,
}

pub(crate) enum Activity {
    /// The writes that may not have committed yet, each under a name that a person can look up.
    Open(BTreeSet<String>),
    /// The server has answered from an old cache.
    Stale,
    /// The server cannot tell, for this reason.
    Unknown(&'static str),
}

/// No call leaves a transaction open.
#[async_trait]
pub(crate) trait Session: Send {
    /// The tables and views that pass `catalog.pattern` and `schema.pattern`, each with JDBC's name for its type.
    async fn tables(&mut self) -> Result<Vec<(TableId, String)>, Error>;

    /// A table that no longer exists is left out.
    async fn identities(&mut self, tables: &[TableId]) -> Result<Identities, Error>;

    /// The server's time since 1970.
    async fn now(&mut self) -> Result<SignedDuration, Error>;

    async fn activity(&mut self, stage: Stage) -> Result<Activity, Error>;

    /// The column names and the row of a query with at most one row.
    async fn row(&mut self, sql: &str) -> Result<Option<(Vec<String>, Row)>, Error>;

    /// Writes all rows of a query to the spool.
    async fn read(&mut self, sql: &str, spool: &mut Spool) -> Result<Vec<Column>, Error>;
}

pub(crate) async fn open<'a>(config: &'a Config<'a>) -> Result<Box<dyn Session + 'a>, Error> {
    Ok(match &config.url.target {
        Target::Postgres(target) => Box::new(Postgres::open(config, target).await?),
        Target::Mysql(target) => Box::new(Mysql::open(config, target).await?),
    })
}

/// The same error with another text.
pub(crate) fn reword(error: &Error, text: String) -> Error {
    if error.is_transient() { Error::transient(text) } else { Error::fatal(text) }
}

/// The server's message may quote the query, so only its code is shown.
pub(crate) fn mask(error: &Error, code: impl std::fmt::Display) -> Error {
    reword(error, format!("the server reports the error {code}, whose text query.masked hides"))
}
