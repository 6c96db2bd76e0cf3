//! Logs in, and names the missing tables, columns and permissions.

use crate::config::Config;
use crate::cursor::Cursor;
use crate::reader::Reader;
use crate::session;
use crate::settings::{INCLUDE, QUERY, QUERY_MASKED, WHITELIST};
use headwater_connector::{Error, Finding};

/// An error means that the server cannot be asked.
pub(crate) async fn validate(config: &Config<'_>) -> Result<Vec<Finding>, Error> {
    let (mut session, mut findings) = (session::open(config).await?, Vec::new());
    let given =
        [QUERY, QUERY_MASKED, INCLUDE].into_iter().find(|it| config.settings.get(*it).is_some());
    let setting = given.unwrap_or(WHITELIST).name;
    let tables = match config.query {
        Some(_) => vec![None],
        None => match config.selection.select(session.tables().await?) {
            Ok(tables) => {
                // A pattern may be meant for tables that come later.
                findings.extend(
                    config.selection.missing(&tables).filter(|it| it.name == WHITELIST.name),
                );
                tables.into_iter().map(Some).collect()
            }
            Err(error) => return Ok(vec![Finding::new(setting, error)]),
        },
    };
    for table in tables {
        let mut reader = Reader::new(config, table);
        let finding = match reader.describe(&mut *session).await {
            Ok(columns) => Cursor::new(config, reader.table.as_ref(), &columns).err(),
            Err(error) => Some(Finding::new(setting, error)),
        };
        findings.extend(
            finding.map(|it| Finding::new(it.name, format!("{}: {}", reader.name(), it.message))),
        );
    }
    Ok(findings)
}
