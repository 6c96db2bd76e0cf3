//! Gives the worker's schema registry, with its TLS settings and its login, to the converters that use it.
//!
//! The login goes only to the URLs in the worker's own settings. If a connector names the registry of another node, the
//! worker calls the one on its own node instead, because both serve the same topic.

use super::environment::below;
use headwater_connector::{Finding, Kind, Properties, Setting};
use headwater_registry_client::RegistryClient;
use std::collections::BTreeSet;
use std::net::IpAddr;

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
    if !urls(named).all(|one| urls(url).any(|it| it.0 == one.0)) {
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

/// The URL of the worker's registry, if that is on the worker's `host` and needs its login or TLS settings.
///
/// Without those, a converter can call any node itself, and its URL stays as it is.
pub(super) fn on_host(worker: &Properties, host: &str) -> Option<String> {
    if select(worker, &[TLS, USER, TOKEN]).is_empty() {
        return None;
    }
    let [(url, "")] = urls(worker.get(URL.name)?).collect::<Vec<_>>()[..] else { return None };
    let (own, port) = url.split_once("://")?.1.rsplit_once(':')?;
    let own = own.trim_matches(['[', ']']);
    let is_loopback = own == "localhost" || own.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    (port.parse::<u16>().is_ok() && (is_loopback || own.eq_ignore_ascii_case(host)))
        .then(|| url.to_owned())
}

/// A connector's config, with the worker's registry in each converter that names only registries of `nodes`.
pub(super) fn with_own_node(
    worker: &Properties,
    nodes: &BTreeSet<String>,
    config: &Properties,
) -> Properties {
    let mut config = config.clone();
    let Some((own, _)) = worker.get(URL.name).and_then(|list| urls(list).next()) else {
        return config;
    };
    for prefix in ["key.converter.", "value.converter."] {
        let settings = below(&config, prefix);
        let named: Vec<_> = settings.get(URL.name).into_iter().flat_map(|it| urls(it)).collect();
        // The connector's own stores may fit only the node that it names.
        if let Some((_, context)) = named.first()
            && named.iter().all(|it| it.1 == *context && nodes.contains(it.0))
            && select(&settings, &[TLS]).is_empty()
        {
            config.insert(format!("{prefix}{}", URL.name), format!("{own}{context}"));
        }
    }
    config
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

/// Each URL of a list, split before its `/contexts/NAME`. The second part is empty without a context.
fn urls(list: &str) -> impl Iterator<Item = (&str, &str)> {
    let each = list.split(',').map(|it| it.trim().trim_end_matches('/'));
    each.filter(|it| !it.is_empty()).map(|url| {
        // An `@` in the name would turn all before it into a login, and the rest into the host.
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-:".contains(it);
        match url.rsplit_once("/contexts/") {
            Some((base, name)) if name.chars().all(is_plain) => url.split_at(base.len()),
            _ => (url, ""),
        }
    })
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
            ("schema.registry.url=https://b/contexts/.eu", Origin::Connector, "LOGIN KEY"),
            ("schema.registry.url=https://b/contexts/x@c", Origin::Connector, ""),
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

    #[test]
    fn only_a_registry_on_the_workers_host_is_that_of_its_node() {
        for (urls, is_own) in [
            ("https://a:1", true),
            ("http://[::1]:1", true),
            ("https://b:1", false),
            ("https://a:1,https://b:1", false),
            ("https://user:secret@a:1", false),
            ("https://a:1/contexts/.eu", false),
        ] {
            let open = format!("schema.registry.url={urls}");
            assert_eq!(on_host(&properties(&open), "a"), None);
            let worker = properties(&format!("{open} basic.auth.user.info=u:p"));
            assert_eq!(on_host(&worker, "a").as_deref(), is_own.then_some(urls));
        }
    }

    #[test]
    fn the_registry_of_another_node_becomes_the_workers_own() {
        let worker = properties("schema.registry.url=https://a:1");
        let nodes = BTreeSet::from(["https://a:1", "https://b:1"].map(str::to_owned));
        for (named, more, expected) in [
            ("https://b:1/", "", "https://a:1"),
            ("https://b:1,https://a:1", "", "https://a:1"),
            ("https://b:1/contexts/.eu", "", "https://a:1/contexts/.eu"),
            ("https://b:2", "", "https://b:2"),
            ("https://b:1,https://c:1", "", "https://b:1,https://c:1"),
            ("https://b:1", "value.converter.schema.registry.ssl.ca.location=ca", "https://b:1"),
        ] {
            let name = "value.converter.schema.registry.url";
            let config = properties(&format!("{name}={named} {more}"));
            assert_eq!(with_own_node(&worker, &nodes, &config)[name], expected);
        }
    }
}
