//! Gives the worker's schema registry, with its TLS settings and its login, to the converters that use it.

use headwater_connector::{Finding, Kind, Properties, Setting};
use headwater_registry_client::RegistryClient;

pub(super) const URL: Setting =
    Setting::text("schema.registry.url", "The schema registry of each converter that names none.");
pub(super) const TLS: Setting = Setting::text(
    "schema.registry.ssl.*",
    "A TLS setting for that registry, such as schema.registry.ssl.truststore.location.",
);
pub(super) const USER: Setting = Setting::new(
    "schema.registry.basic.auth.user.info",
    Kind::Password,
    "USER:PASSWORD for that registry.",
)
.also(&["basic.auth.user.info"]);
pub(super) const USER_SOURCE: Setting =
    Setting::text("schema.registry.basic.auth.credentials.source", "USER_INFO or URL.")
        .also(&["basic.auth.credentials.source"]);
pub(super) const TOKEN: Setting =
    Setting::new("schema.registry.bearer.auth.token", Kind::Password, "A token for that registry.")
        .also(&["bearer.auth.token"]);

/// The place that has a converter's class and settings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Worker,
    Connector,
}

/// Completes a converter's settings, and returns whether it uses the worker's registry.
pub(super) fn inherit(worker: &Properties, own: &mut Properties, origin: Origin) -> bool {
    let Some(url) = worker.get(URL.name) else { return false };
    let named = own.entry(URL.name.to_owned()).or_insert_with(|| url.clone());
    if !urls(named).all(|one| urls(url).any(|it| it == one)) {
        return false;
    }
    let has_tls = !select(own, &[TLS]).is_empty();
    let has_login = select(own, &[USER, TOKEN]).values().any(|it| !it.trim().is_empty());
    if !has_tls {
        own.extend(select(worker, &[TLS]));
    }
    // A connector's own TLS settings could trust a server that only poses as the registry.
    if !has_login && (origin == Origin::Worker || !has_tls) {
        own.extend(select(worker, &[USER, USER_SOURCE, TOKEN]));
    }
    true
}

/// Checks the worker's settings for its registry, and gives a warning if they have no effect.
pub(super) fn check(worker: &Properties) -> Result<Option<Finding>, Finding> {
    let security = select(worker, &[TLS, USER, USER_SOURCE, TOKEN]);
    let Some(first) = security.keys().next() else { return Ok(None) };
    let mut all = Properties::new();
    if !inherit(worker, &mut all, Origin::Worker) {
        return Ok(Some(Finding::new(first, "it has no effect without schema.registry.url")));
    }
    let client = RegistryClient::from_properties(&all);
    client.map(|_| None).map_err(|error| Finding::new(URL.name, error))
}

fn urls(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(|it| it.trim().trim_end_matches('/')).filter(|it| !it.is_empty())
}

fn select(properties: &Properties, settings: &[Setting]) -> Properties {
    let selected = properties.iter().filter(|it| settings.iter().any(|one| one.has_name(it.0)));
    selected.map(|(name, value)| (name.clone(), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::tests::properties;

    #[test]
    fn the_workers_login_goes_only_to_its_registry() {
        let worker = properties(
            "schema.registry.url=https://a,https://b schema.registry.ssl.key.location=KEY
             schema.registry.basic.auth.user.info=LOGIN",
        );
        for (own, origin, expected) in [
            ("", Origin::Connector, "LOGIN KEY"),
            ("schema.registry.url=https://b/", Origin::Connector, "LOGIN KEY"),
            ("schema.registry.url=https://a,https://c", Origin::Connector, ""),
            ("schema.registry.url=http://a", Origin::Connector, ""),
            ("schema.registry.url=https://c", Origin::Worker, ""),
            ("basic.auth.user.info=own", Origin::Connector, "KEY"),
            ("schema.registry.ssl.endpoint.identification.algorithm=", Origin::Connector, ""),
            ("schema.registry.ssl.ca.location=ca", Origin::Worker, "LOGIN"),
        ] {
            let mut all = properties(own);
            inherit(&worker, &mut all, origin);
            let secrets = all.into_values().filter(|it| it == "LOGIN" || it == "KEY");
            assert_eq!(secrets.collect::<Vec<_>>().join(" "), expected, "{own}");
        }
    }
}
