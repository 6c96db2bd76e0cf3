//! Keeps the secrets of connectors away from pages, and puts them back when a page returns their placeholders.
//!
//! Headwater's worker does both itself. Java's worker answers with the secrets, so the console applies the same rules.

use super::Config;
use super::form::definitions;
use crate::failure::Failure;
use crate::services::Link;
use headwater_settings::{
    Declared, Finding, HIDDEN, Masked, Secrets, plugin_classes, restore_secrets,
};
use std::collections::BTreeMap;

/// The plugins of one connector whose tables are read. All settings of further plugins count as secrets.
const PLUGINS_MAX: usize = 32;

/// Asks the worker for the tables of the connector, its converters and its transforms.
pub(super) async fn masked(connect: &Link, config: &Config) -> Masked {
    let mut tables = BTreeMap::new();
    let classes: Vec<String> = plugin_classes(config).into_iter().map(str::to_owned).collect();
    for class in classes.into_iter().take(PLUGINS_MAX) {
        if let Ok(table) = definitions(connect, &class).await {
            tables.insert(class, table);
        }
    }
    Masked::new(config, |class, name| match tables.get(class) {
        Some(table) => {
            Declared::of_type(table.iter().find(|it| it.name == name).map(|it| it.kind.as_str()))
        }
        None => Declared::NoTable,
    })
}

pub(super) fn scrubbed(secrets: &Secrets, failure: Failure) -> Failure {
    Failure { message: secrets.hide(&failure.message), ..failure }
}

/// The draft with the stored value in the place of each placeholder, or the settings that the user must type again.
pub(super) async fn restore(
    connect: &Link,
    draft: &Config,
    stored: &Config,
) -> Result<Config, Vec<Finding>> {
    if !draft.values().any(|it| it.contains(HIDDEN)) {
        return Ok(draft.clone());
    }
    restore_secrets(draft, stored, &masked(connect, stored).await.config)
}
