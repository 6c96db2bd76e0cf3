//! `config.providers` (KIP-297): replaces `${NAME:PATH:KEY}` and `${NAME:KEY}` in the settings.
//!
//! Kafka leaves a reference in place if it finds no value. Here that is an error, because the reference would
//! become a password that anybody can guess.

use super::outside::Outside;
use super::server::ServerConfigError;
use super::sources::Setting;
use super::spec::split_list;
use headwater_types::properties;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::path::{Component, Path};

pub(super) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// A provider, with the paths or the variables that it may read. An empty list allows all paths.
enum Provider {
    File(Vec<String>),
    Directory(Vec<String>),
    Environment(Option<Regex>),
}

/// Replaces all references to the listed providers, and returns the faults.
pub(super) fn resolve(
    settings: &mut BTreeMap<String, Setting>,
    outside: &Outside,
) -> Vec<ServerConfigError> {
    let Some(list) = settings.get(PROVIDERS) else { return Vec::new() };
    let parse = |name: String| Provider::parse(&name, settings).map(|provider| (name, provider));
    let providers = match split_list(&list.value).into_iter().map(parse).collect() {
        Ok(providers) => providers,
        Err(why) => return vec![list.fault(why)],
    };
    let mut faults = Vec::new();
    for setting in settings.values_mut() {
        match replace(&setting.value, &providers, outside) {
            Ok(value) => setting.value = value,
            Err(why) => faults.push(setting.fault(format!("{}: {why}", setting.name))),
        }
    }
    faults
}

/// A value from a provider is not searched for further references.
fn replace(
    mut text: &str,
    providers: &BTreeMap<String, Provider>,
    outside: &Outside,
) -> Result<String, String> {
    let mut replaced = String::new();
    while let Some((before, rest)) = text.split_once("${") {
        let Some((reference, after)) = rest.split_once('}') else { break };
        let known =
            reference.split_once(':').and_then(|(name, at)| Some((providers.get(name)?, at)));
        replaced += before;
        replaced += &match known {
            Some((provider, at)) => provider.value(at, outside)?,
            None => format!("${{{reference}}}"),
        };
        text = after;
    }
    Ok(replaced + text)
}

/// Whether a text still holds something like `${NAME:KEY}`.
pub(super) fn has_reference(text: &str) -> bool {
    let mut names =
        text.split("${").skip(1).filter_map(|rest| rest.split_once('}')?.0.split_once(':'));
    names.any(|(name, _)| name.len() > 2 && name.chars().all(|c| c.is_ascii_alphabetic()))
}

impl Provider {
    fn parse(name: &str, settings: &BTreeMap<String, Setting>) -> Result<Provider, String> {
        let own =
            |rest| settings.get(&format!("{PROVIDERS}.{name}.{rest}")).map(|one| one.value.trim());
        let paths = split_list(own("param.allowed.paths").unwrap_or_default());
        match own("class").and_then(|class| class.strip_prefix(PACKAGE)) {
            Some("FileConfigProvider") => Ok(Provider::File(paths)),
            Some("DirectoryConfigProvider") => Ok(Provider::Directory(paths)),
            Some("EnvVarConfigProvider") => own("param.allowlist.pattern")
                .map(|pattern| {
                    RegexBuilder::new(&format!("^(?:{pattern})$")).unicode(false).build()
                })
                .transpose()
                .map(Provider::Environment)
                .map_err(|_| {
                    format!("{PROVIDERS}.{name}.param.allowlist.pattern is no regular expression")
                }),
            _ => Err(format!(
                "{PROVIDERS}.{name}.class is {}, and Headwater has only Kafka's own providers: put the secrets into \
                 files or variables, and name FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider \
                 with {PACKAGE} in front",
                own("class").unwrap_or("not set")
            )),
        }
    }

    fn value(&self, at: &str, outside: &Outside) -> Result<String, String> {
        match (self, at.split_once(':').unwrap_or(("", at))) {
            (Provider::Environment(Some(allowed)), ("", key))
                if !allowed.is_match(key.as_bytes()) =>
            {
                Err(format!("the provider's allowlist.pattern does not match the variable {key}"))
            }
            (Provider::Environment(_), ("", key)) => (outside.variable(key).map(str::to_owned))
                .ok_or_else(|| format!("the environment variable {key} is not set")),
            (Provider::Environment(_), _) => Err("expected ${PROVIDER:VARIABLE}".to_owned()),
            (_, ("", _)) => Err("expected ${PROVIDER:PATH:KEY}".to_owned()),
            (Provider::Directory(allowed), (path, key)) => {
                read(&format!("{path}/{key}"), allowed, outside)
            }
            (Provider::File(allowed), (path, key)) => {
                let entries = properties::parse(&read(path, allowed, outside)?)
                    .map_err(|bad| format!("{path}:{}: malformed \\uxxxx encoding", bad.line))?;
                let entry = entries.into_iter().rfind(|entry| entry.key == key);
                entry
                    .map(|entry| entry.value)
                    .ok_or_else(|| format!("the file {path} has no key {key}"))
            }
        }
    }
}

fn read(path: &str, allowed: &[String], outside: &Outside) -> Result<String, String> {
    let climbs = Path::new(path).components().any(|part| part == Component::ParentDir);
    let is_within = |folder: &String| !folder.is_empty() && Path::new(path).starts_with(folder);
    if !allowed.is_empty() && (climbs || !allowed.iter().any(is_within)) {
        return Err(format!("the file {path} is outside the provider's allowed.paths"));
    }
    outside.text(path)
}
