//! Finds the settings of a connector that take no effect.
//!
//! A new config with such a setting is refused. A stored one keeps running, and the health check reports it. The
//! converters, the transforms and the clients find their own.

use crate::WorkerConfig;
use crate::connector_config::{COMMON, ELSEWHERE, GROUPS, SINK, SOURCE};
use crate::plugins::Plugin;
use crate::task::Environment;
use headwater_connector::{Finding, Properties, Setting, Settings};
use headwater_settings::{full_name, is_harmless, is_secret, list};

const CREATION: &str = "topic.creation.";

/// The unknown names, and the values that match nothing.
pub(crate) fn find(worker: &Environment, plugin: &Plugin, config: &Properties) -> Vec<Finding> {
    let is_source = matches!(plugin, Plugin::Source(_));
    let shared = [COMMON, if is_source { SOURCE } else { SINK }].concat();
    let (own, is_complete) =
        (plugin.connector().settings(), plugin.connector().declares_all_settings());
    let known = [&shared, own, ELSEWHERE].concat();
    let mut findings = Settings::unknown(&known, config.keys().map(String::as_str));
    for finding in &mut findings {
        let is_typo = finding.message.contains("did you mean");
        let is_spare = is_harmless(&finding.name) || (is_credential(&finding.name) && !is_typo);
        finding.is_ineffective = is_complete && !is_spare;
        if let Some(place) = right_place(&finding.name) {
            finding.message = place;
        }
    }
    findings.extend(Settings::ineffective(&shared, config));
    if is_complete {
        findings.extend(Settings::ineffective(own, config));
    }
    findings.extend(creation_rules(worker, is_source, config));
    findings
}

/// A login that the connector does not use changes no result.
fn is_credential(name: &str) -> bool {
    let last = name.rsplit('.').next().unwrap_or(name);
    ["user", "username"].contains(&last) || is_secret(name)
}

/// Says where a setting of another level belongs.
fn right_place(name: &str) -> Option<String> {
    let has = |table: &[Setting]| table.iter().any(|it| it.has_name(name));
    match name.split_once('.') {
        Some((client @ ("producer" | "consumer" | "admin"), rest)) => {
            Some(format!("it is the worker's name; a connector has {client}.override.{rest}"))
        }
        _ if has(SINK) => Some("only a sink has this setting; remove it".to_owned()),
        _ if has(SOURCE) => Some("only a source has this setting; remove it".to_owned()),
        _ if WorkerConfig::settings().iter().any(|it| it.name == name) => {
            Some("it is the worker's setting; move it to the worker's file".to_owned())
        }
        _ => None,
    }
}

/// The rules for new topics that no task would apply.
fn creation_rules(worker: &Environment, is_source: bool, config: &Properties) -> Vec<Finding> {
    let groups = config.get(GROUPS.name).map_or("", String::as_str);
    let mut findings = Vec::new();
    for (name, value) in config {
        let Some(rest) = name.strip_prefix(CREATION) else { continue };
        let is_in = |group: &str| rest.strip_prefix(group).is_some_and(|it| it.starts_with('.'));
        let reason = if rest == "enable" {
            // Many published configs repeat the worker's default.
            if value.trim().eq_ignore_ascii_case("true") == worker.creates_topics {
                continue;
            }
            "it is the worker's setting; move it to the worker's file".to_owned()
        } else if !is_source {
            "only a source creates topics; remove it".to_owned()
        } else if !worker.creates_topics {
            format!("the worker has {}=false", full_name("connect", "topic.creation.enable"))
        } else if rest == "groups" || is_in("default") || list(groups).any(is_in) {
            continue;
        } else {
            format!("{GROUPS} does not list its group; write {CREATION}default.NAME for all topics")
        };
        findings.push(Finding::ineffective(name, reason));
    }
    findings
}
