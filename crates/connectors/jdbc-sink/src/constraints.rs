//! Names the constraints that a copy of a table can break, and their fixes.
//!
//! Kafka orders only the records of one partition. So a child may come before its parent, and a unique value may reach
//! its new row before it has left the old one.

use crate::config::{Config, Mode};
use crate::database::{self, Failure};
use crate::{catalogue, permissions};
use headwater_connector::{Finding, Settings};
use headwater_jdbc::{URL, finding};
use std::sync::Arc;

/// A constraint that the server checks for a table's rows.
#[derive(Debug, PartialEq)]
pub(crate) struct Constraint {
    pub name: String,
    /// The table that has it, with quotes.
    pub table: String,
    pub kind: Kind,
    /// The statement that removes it.
    pub removal: String,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Kind {
    /// A foreign key of the table.
    Foreign,
    /// A foreign key of another table that refers to this one.
    Referring,
    /// A unique index with its columns.
    Unique { is_primary: bool, columns: Vec<String> },
}

/// The server's report of a row that breaks a constraint.
#[derive(Debug)]
pub(crate) struct Breach {
    pub reason: String,
    pub is_foreign: bool,
    /// The server may leave it out.
    pub name: Option<String>,
}

impl Constraint {
    fn is_foreign(&self) -> bool {
        !matches!(self.kind, Kind::Unique { .. })
    }

    fn advice(&self) -> String {
        let Self { name, table, removal, .. } = self;
        let (kind, cause) = match self.is_foreign() {
            true => {
                ("foreign key", "the changes of a parent and its child can arrive in any order")
            }
            false => {
                ("unique constraint", "a value can reach its new row before it leaves the old one")
            }
        };
        format!(
            "the {kind} {name} of {table} can reject correct records, because {cause}: run {removal}"
        )
    }
}

/// The constraints that the order of records can break. `key` has the key's columns, if they are known.
fn risky<'a>(config: &Config, all: &'a [Constraint], key: &[String]) -> Vec<&'a Constraint> {
    let unique = all.iter().filter_map(|it| match &it.kind {
        Kind::Unique { is_primary, columns } => Some((!is_primary, columns.as_slice())),
        _ => None,
    });
    let key = if key.is_empty() { unique.min().map_or(key, |it| it.1) } else { key };
    let is_risky = |it: &&Constraint| match &it.kind {
        Kind::Foreign => true,
        Kind::Referring => config.deletes || config.truncates,
        Kind::Unique { is_primary, columns } => {
            let has = |name: &String| columns.iter().any(|it| it.eq_ignore_ascii_case(name));
            config.mode != Mode::Insert && !is_primary && !key.iter().all(has)
        }
    };
    all.iter().filter(is_risky).collect()
}

pub(crate) async fn warnings(
    settings: &Settings,
    config: &Arc<Config>,
) -> Result<Vec<Finding>, Failure> {
    let (tables, mut advice) = (permissions::tables(settings, config), Vec::new());
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let mut database = database::connect(config).await?;
    for (table, topic) in tables {
        if let (table, Some(_)) = catalogue::locate(&mut *database, config, topic, table).await? {
            let all = database.constraints(&table).await?;
            advice.extend(risky(config, &all, &config.key_fields).iter().map(|it| it.advice()));
        }
    }
    // A foreign key belongs to two tables.
    advice.sort();
    advice.dedup();
    Ok(advice.into_iter().map(|it| finding(settings, URL, it)).collect())
}

impl Breach {
    /// The reason with its fix. If the server has named no constraint of `all`, each possible one is named.
    pub fn explain(self, config: &Config, all: &[Constraint], key: &[String]) -> String {
        let is_named = |it: &Constraint| self.name.as_ref() == Some(&it.name);
        let is_known = all.iter().any(is_named);
        let mut suspects = risky(config, all, key);
        suspects.retain(|it| it.is_foreign() == self.is_foreign && (!is_known || is_named(it)));
        let mut parts = vec![self.reason];
        parts.extend(suspects.iter().map(|it| it.advice()));
        if !self.is_foreign && config.mode == Mode::Insert {
            parts.push("to replace the row of a key, set insert.mode=upsert".to_owned());
        }
        parts.join("; ")
    }
}
