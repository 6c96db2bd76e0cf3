//! The paths under `/connector-plugins`. Their answers come from the tables of settings.

use super::answer::Refusal;
use super::connectors::{check_name, given, split_nulls};
use super::{Api, VERSION};
use crate::connector_config::{COMMON, Checked, NAME, SINK, SOURCE};
use crate::plugins::Plugin;
use crate::reference::{helpers, kind_name};
use headwater_connector::{Finding, Json, Properties, Setting, json};
use headwater_http::{Operation, Permissions, Resource};

const CLASS: &str = "connector.class";

/// A setting as a form shows it.
struct Row {
    name: String,
    group: String,
    setting: Setting,
}

pub(super) fn type_name(plugin: &Plugin) -> &'static str {
    match plugin {
        Plugin::Source(_) => "source",
        Plugin::Sink(_) => "sink",
    }
}

impl Api {
    pub(super) fn plugins(&self, connectors_only: bool) -> Json {
        let mut all = Vec::new();
        for plugin in self.runtime.plugins().all() {
            all.extend(plugin.connector().classes().iter().map(|it| (*it, type_name(plugin))));
        }
        if !connectors_only {
            all.extend(helpers().into_iter().map(|it| (it.class, it.role)));
        }
        all.iter()
            .map(|(class, role)| json!({"class": class, "type": role, "version": VERSION}))
            .collect()
    }

    pub(super) fn plugin_settings(&self, class: &str) -> Result<Json, Refusal> {
        let rows = match self.runtime.plugins().find(class) {
            Ok(plugin) => connector_rows(&plugin),
            Err(_) => {
                let unknown = || Refusal::missing(format!("Unknown plugin {class}."));
                rows("", "Plugin", helper_settings(class).ok_or_else(unknown)?)
            }
        };
        Ok(rows.iter().enumerate().map(|(order, row)| row.definition(order)).collect())
    }

    pub(super) async fn validate(
        &self,
        caller: &Permissions,
        class: &str,
        body: &str,
    ) -> Result<Json, Refusal> {
        let (config, mut errors) = split_nulls(given(body)?);
        // Java's worker answers 500 to both mistakes.
        let named =
            config.get(CLASS).ok_or_else(|| Refusal::failed("connector.class is required"))?;
        let find = |class: &str| self.runtime.plugins().find(class);
        let plugin = find(named).map_err(Refusal::failed)?;
        if !find(class).is_ok_and(|it| it.connector().classes() == plugin.connector().classes()) {
            return Err(Refusal::invalid(format!(
                "The path names {class}, but the config names {named}"
            )));
        }
        // A config without a name is invalid, so its validation connects nowhere.
        let name = config.get(NAME.name).map(String::as_str).filter(|it| !it.trim().is_empty());
        if let Some(name) = name {
            caller.need(Operation::AlterConfigs, Resource::Connector(name))?;
            errors.extend(check_name(name));
        }
        let checked = match self.admit(caller, name, &config).await? {
            Ok(whole) => {
                self.runtime.authorize(caller, &whole).map_err(Refusal::forbidden)?;
                self.runtime.validate(&whole).await.of_new_config()
            }
            Err(errors) => Checked { errors, ..Checked::default() },
        };
        let shown = self.masked(&config).config;
        errors.extend(checked.errors);

        let mut all = connector_rows(&plugin);
        for (list, title) in [("transforms", "Transforms"), ("predicates", "Predicates")] {
            for alias in config.get(list).into_iter().flat_map(|it| it.split(',')).map(str::trim) {
                let prefix = format!("{list}.{alias}.");
                let table = config.get(&format!("{prefix}type")).and_then(|it| helper_settings(it));
                all.extend(rows(&prefix, &format!("{title}: {alias}"), table.unwrap_or_default()));
            }
        }
        for Finding { name, .. } in &errors {
            if !all.iter().any(|row| row.name == *name) {
                // No table says whether the value is a secret, so the answer leaves it out.
                let setting = Setting::text("", "");
                all.push(Row { name: name.clone(), group: "Other".to_owned(), setting });
            }
        }
        let mut groups: Vec<&str> = all.iter().map(|row| row.group.as_str()).collect();
        groups.dedup();
        let entry = |(order, row): (usize, &Row)| json!({"definition": row.definition(order), "value": row.value(&shown, &errors)});
        Ok(json!({
            "name": named,
            "error_count": errors.len(),
            "groups": groups,
            "configs": all.iter().enumerate().map(entry).collect::<Json>(),
            "warnings": checked.warnings.iter().map(Finding::to_string).collect::<Json>(),
        }))
    }
}

/// The table of a converter, a transform or a predicate.
pub(super) fn helper_settings(class: &str) -> Option<&'static [Setting]> {
    let is_it = |full: &str| full == class.trim() || full.rsplit('.').next() == Some(class.trim());
    helpers().into_iter().find(|it| is_it(it.class)).map(|it| it.settings)
}

fn connector_rows(plugin: &Plugin) -> Vec<Row> {
    let shared = if matches!(plugin, Plugin::Source(_)) { SOURCE } else { SINK };
    let own = plugin.connector().settings();
    let tables = [("Common", COMMON), ("Common", shared), ("Connector", own)];
    tables.into_iter().flat_map(|(group, table)| rows("", group, table)).collect()
}

/// The settings that a person can fill in.
fn rows(prefix: &str, group: &str, table: &[Setting]) -> Vec<Row> {
    let offered =
        table.iter().filter(|it| !it.is_ignored && !it.is_refused && !it.name.contains('*'));
    offered
        .map(|it| Row {
            name: format!("{prefix}{}", it.name),
            group: group.to_owned(),
            setting: *it,
        })
        .collect()
}

impl Row {
    fn definition(&self, order: usize) -> Json {
        let Setting { kind, doc, default, is_required, .. } = self.setting;
        json!({
            "name": self.name,
            "type": kind_name(kind),
            "required": is_required,
            "default_value": default,
            "importance": if is_required { "HIGH" } else { "MEDIUM" },
            "documentation": doc,
            "group": self.group,
            "order_in_group": order,
            "width": "NONE",
            "display_name": self.name,
            "dependents": [],
        })
    }

    fn value(&self, shown: &Properties, errors: &[Finding]) -> Json {
        let Setting { name, default, choices, .. } = self.setting;
        let value = shown.get(&self.name).filter(|_| !name.is_empty());
        let value = value.map(String::as_str).or(default);
        let errors = errors.iter().filter(|it| it.name == self.name).map(|it| it.message.as_str());
        json!({
            "name": self.name,
            "value": value,
            "recommended_values": choices,
            "errors": errors.collect::<Json>(),
            "visible": true,
        })
    }
}
