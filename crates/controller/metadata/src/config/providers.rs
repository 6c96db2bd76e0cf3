//! Applies `config.providers` to the broker's settings.

use super::external::ExternalSources;
use super::server::{ServerConfig, ServerConfigError};
use super::sources::Setting;
use headwater_settings::{PROVIDERS, Providers, Secrets};
use std::collections::BTreeMap;

/// Replaces all references to the listed providers, and returns the errors.
pub(super) fn resolve(
    settings: &mut BTreeMap<String, Setting>,
    external: &ExternalSources,
) -> Vec<ServerConfigError> {
    let Some(list) = settings.get(PROVIDERS) else { return Vec::new() };
    let given = settings.values().map(|it| (it.name.clone(), it.value.clone())).collect();
    let providers = match Providers::parse(&given) {
        Ok(providers) => providers,
        Err(finding) => return vec![list.error(finding)],
    };
    let mut errors = Vec::new();
    for setting in settings.values_mut() {
        match providers.replace(&setting.value, external, |_| Ok(())) {
            Ok(value) => setting.value = value,
            Err(why) => errors.push(setting.error(format!("{}: {why}", setting.name))),
        }
    }
    errors
}

impl ServerConfig {
    /// Resolves the references in a client's settings, using this broker's config providers, which reread their files.
    /// Returns the resolved settings, and the secrets among their values.
    ///
    /// # Errors
    /// A reference has no value, or its provider is not listed.
    pub fn resolve_references(
        &self,
        settings: &BTreeMap<String, String>,
    ) -> Result<(BTreeMap<String, String>, Secrets), String> {
        let given = self.given().iter().map(|(name, text)| (name.to_string(), text.to_string()));
        let given: BTreeMap<String, String> = given.collect();
        let providers = Providers::parse(&given).map_err(|finding| finding.to_string())?;
        let mut secrets = Secrets::default();
        let resolved = providers.resolve(settings, &self.external, &mut secrets);
        let resolved = resolved.map_err(|finding| finding.to_string())?;
        for (name, text) in settings {
            if has_reference(text) && resolved.get(name) == Some(text) {
                return Err(format!("{name} refers to a provider that {PROVIDERS} does not list"));
            }
        }
        secrets.add_passwords(&[], &resolved);
        Ok((resolved, secrets))
    }
}

/// Whether a text still holds something like `${NAME:KEY}`.
pub(super) fn has_reference(text: &str) -> bool {
    let mut names =
        text.split("${").skip(1).filter_map(|rest| rest.split_once('}')?.0.split_once(':'));
    names.any(|(name, _)| name.len() > 2 && name.chars().all(|c| c.is_ascii_alphabetic()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_references_are_resolved_with_the_brokers_providers() {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let server = ServerConfig::builder()
            .environment([("WORD".to_owned(), "open-sesame".to_owned())])
            .set("config.providers", "env")
            .set("config.providers.env.class", class)
            .build()
            .unwrap();
        let resolve = |text: &str| {
            server.resolve_references(&BTreeMap::from([(
                "sasl.password".to_owned(),
                text.to_owned(),
            )]))
        };
        let (resolved, secrets) = resolve("${env:WORD}").unwrap();
        assert_eq!(resolved["sasl.password"], "open-sesame");
        assert_eq!(secrets.hide("bad open-sesame"), "bad [hidden]");
        assert!(!format!("{server:?}").contains("open-sesame"));
        assert!(resolve("${env:OTHER}").err().unwrap().contains("OTHER is not set"));
        assert!(resolve("${vault:WORD}").err().unwrap().contains("does not list"));
    }
}
