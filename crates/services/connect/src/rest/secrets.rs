//! Keeps the secrets of connectors from callers. Each config passes `masked` on its way out, and `admit` on its way in.
//!
//! A connector from an earlier release may name any environment variable. Nothing marks such a connector: its stored
//! config is its only claim, so an update keeps a variable only in an unchanged setting with unchanged addresses.

use super::Api;
use super::answer::{Outcome, Refusal, json_answer};
use super::plugins::helper_settings;
use crate::iceberg::is_managed;
use axum::http::header;
use axum::response::Response;
use headwater_connector::{Finding, Json, Properties, Setting, json};
use headwater_http::Permissions;
use headwater_settings::{
    ChangedAddresses, Declared, HIDDEN, Masked, plugin_classes, restore_secrets,
};
use std::collections::BTreeMap;

impl Api {
    pub(super) fn masked(&self, config: &Properties) -> Masked {
        // The worker has written a table's config itself, so it shows even if this worker lacks the sink.
        if is_managed(config) {
            return Masked::without_plugins(config);
        }
        let tables: BTreeMap<&str, Vec<&[Setting]>> =
            plugin_classes(config).into_iter().map(|it| (it, self.tables_of(it))).collect();
        Masked::new(config, |class, name| {
            let tables = tables.get(class).into_iter().flatten();
            let rows: Vec<_> = tables.map(|table| Declared::in_table(table, name)).collect();
            if rows.contains(&Declared::Password) {
                Declared::Password
            } else {
                rows.first().copied().unwrap_or(Declared::NoTable)
            }
        })
    }

    /// Plugins of different kinds may share a short name.
    fn tables_of(&self, class: &str) -> Vec<&'static [Setting]> {
        let connector = self.runtime.plugins().find(class).ok().map(|it| it.connector().settings());
        [connector, crate::convert::settings(class), helper_settings(class)]
            .into_iter()
            .flatten()
            .collect()
    }

    /// A task of Java's worker may lack the classes that say which settings are passwords.
    pub(super) fn masked_task(&self, connector: &Properties, task: &Properties) -> Properties {
        let mut both = connector.clone();
        both.extend(task.clone());
        let mut shown = self.masked(&both).config;
        shown.retain(|name, _| task.contains_key(name));
        shown
    }

    /// A leader of an earlier release answers a change with the whole config.
    pub(super) async fn masked_answer(&self, response: Response) -> Outcome {
        let (parts, body) = response.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Refusal::failed)?;
        let mut info: Json = serde_json::from_slice(&body).unwrap_or_default();
        let Some(config) = info.get_mut("config") else {
            return Ok(Response::from_parts(parts, body.into()));
        };
        let given: Properties = serde_json::from_value(config.take()).unwrap_or_default();
        *config = json!(self.masked(&given).config);
        let mut response = json_answer(parts.status, &info);
        if let Some(location) = parts.headers.get(header::LOCATION) {
            response.headers_mut().insert(header::LOCATION, location.clone());
        }
        Ok(response)
    }

    /// The caller's config for the connector `name`, with the stored secrets in the place of their placeholders.
    ///
    /// The inner error has the settings with a secret or a variable that the caller may not use. Call this before
    /// anything resolves the config's references.
    pub(super) async fn admit(
        &self,
        caller: &Permissions,
        name: Option<&str>,
        given: &Properties,
    ) -> Result<Result<Properties, Vec<Finding>>, Refusal> {
        let providers = self.runtime.providers();
        let is_free = |value: &String| !value.contains(HIDDEN) && providers.offers(value).is_ok();
        if given.values().all(is_free) {
            return Ok(Ok(given.clone()));
        }
        self.herder.catch_up().await;
        let stored = name.and_then(|it| self.herder.connector(it));
        let stored = stored.map(|it| it.config).unwrap_or_default();
        let config = match restore_secrets(given, &stored, &self.masked(&stored).config) {
            Ok(config) => config,
            Err(refused) => return Ok(Err(refused)),
        };
        self.runtime.authorize_settings(caller, &config).map_err(Refusal::forbidden)?;
        let (changed, mut refused) = (ChangedAddresses::between(&stored, &config), Vec::new());
        for (setting, value) in &config {
            let Err(reason) = providers.offers(value) else { continue };
            if stored.get(setting) != Some(value) {
                refused.push(Finding::new(setting, reason));
            } else if let Some(address) = changed.of(setting) {
                refused.push(Finding::new(setting, format!("{address} has changed, and {reason}")));
            }
        }
        Ok(if refused.is_empty() { Ok(config) } else { Err(refused) })
    }
}
