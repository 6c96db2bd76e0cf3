//! The way to a schema registry: its option, the choice of its address and login, and its errors as failures.

use crate::client_settings::Pairs;
use crate::exit::{Failure, Failures};
use crate::login::{KafkaLogin, REGISTRY, is_private};
use crate::options::Global;
use clap::Args;
use headwater_client::internal::http::ServiceUrl;
use headwater_registry_client::{RegistryClient, RegistryError};

/// The setting that names the registry.
pub const URL: &str = "schema.registry.url";

/// The registry's address.
#[derive(Clone, Default, Args)]
pub struct RegistryOption {
    /// HOST:PORT or URL of the schema registry, several with commas [env: HEADWATER_REGISTRY] [default: 127.0.0.1:8081]
    #[arg(long, global = true, value_name = "URL")]
    pub registry: Option<String>,
}

/// A URL may hold a password.
impl std::fmt::Debug for RegistryOption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RegistryOption").finish_non_exhaustive()
    }
}

/// The options that turn the conversion of records on.
#[derive(Clone, Debug, Args)]
pub struct Converts {
    /// Convert between JSON and Avro, Protobuf or JSON Schema, with the schema registry at this HOST:PORT or URL
    #[arg(long, value_name = "URL", value_parser = |url: &str| Ok::<_, String>(RegistryOption { registry: Some(url.to_owned()) }))]
    registry: Option<RegistryOption>,

    /// The same with the registry of HEADWATER_REGISTRY, the profile or schema.registry.url
    #[arg(long)]
    schemas: bool,
}

impl Converts {
    /// `None` if records stay as they are. A registry in the profile or the environment alone converts nothing.
    pub fn registry(&self) -> Option<RegistryOption> {
        self.registry.clone().or(self.schemas.then(RegistryOption::default))
    }
}

/// The places that may name the registry, besides the settings.
pub struct Addresses {
    pub option: Option<String>,
    pub variable: Option<String>,
    pub profile: Option<String>,
    /// Whether the command line names the profile.
    pub is_profile_named: bool,
}

/// Takes the registry's settings out of the profile's and the command line's, and joins them. The order is the brokers'.
pub fn take_settings(saved: &mut Pairs, told: &mut Pairs, addresses: Addresses) -> Pairs {
    let take = |pairs: &mut Pairs| {
        Pairs(pairs.0.extract_if(.., |(name, _)| RegistryClient::reads(name)).collect())
    };
    let (mut saved, told) = (take(saved), take(told));
    let url = |pairs: &Pairs| pairs.get(URL).map(str::to_owned);
    let saved_address = addresses.profile.or(url(&saved));
    let (first, second) = match addresses.is_profile_named {
        true => (saved_address.clone(), addresses.variable),
        false => (addresses.variable, saved_address.clone()),
    };
    let address = addresses.option.or(url(&told)).or(first).or(second);
    // A profile's password must not reach another registry unasked, nor mix with another login.
    if !addresses.is_profile_named && saved_address.is_some() && saved_address != address {
        saved.0.clear();
    } else if told.0.iter().any(|(name, _)| name.contains("auth.")) {
        saved.0.retain(|(name, _)| !name.contains("auth."));
    }
    saved.0.extend(told.0.into_iter().chain(address.map(|address| (URL.to_owned(), address))));
    saved
}

/// [`client`], after the check that the registry fits the command's brokers.
///
/// # Errors
/// As [`client`] and [`crate::login::Saved::check_cluster`].
pub fn checked_client(option: &RegistryOption, global: &Global) -> Result<RegistryClient, Failure> {
    global.services.check_cluster(
        REGISTRY,
        option.registry.as_deref(),
        global.registry.get(URL),
    )?;
    client(global)
}

/// A client with the command's settings. It has not connected yet.
///
/// # Errors
/// The address or a setting makes no sense.
pub fn client(global: &Global) -> Result<RegistryClient, Failure> {
    let timeout_ms = global.timeout.as_millis().clamp(1, u32::MAX.into()).to_string();
    // A person waits, so an address where nobody listens is reported soon.
    let defaults = [
        (URL, REGISTRY.default_url),
        ("retries.wait.ms", "200"),
        ("http.read.timeout.ms", &timeout_ms),
    ];
    let inherited = inherited(global)?;
    let given = global
        .registry
        .0
        .iter()
        .chain(&inherited)
        .map(|(name, value)| (name.as_str(), value.as_str()));
    RegistryClient::from_properties(defaults.into_iter().chain(given)).map_err(Failure::usage)
}

/// The Kafka login and stores under the registry's names. A registry with a login of its own gets neither, because it
/// may have a certificate of another authority.
fn inherited(global: &Global) -> Result<Vec<(String, String)>, Failure> {
    let has = |part| global.registry.0.iter().any(|(name, _)| name.contains(part));
    let Some(urls) = global.registry.get(URL) else { return Ok(Vec::new()) };
    let Ok(servers) = urls.split(',').map(ServiceUrl::parse).collect::<Result<Vec<_>, _>>() else {
        return Ok(Vec::new());
    };
    let has_login = has("auth.") || servers.iter().any(|one| one.login.is_some());
    let brokers = global.services.login_brokers.as_ref().unwrap_or(&global.bootstrap_server);
    if has_login || !global.services.shares_login_with(REGISTRY, urls, brokers) {
        return Ok(Vec::new());
    }
    let mut settings = Vec::new();
    let is_https = servers.iter().all(ServiceUrl::is_https);
    // A registry on another host may have a public certificate, and the brokers a private one.
    let is_beside = crate::login::is_beside_brokers(urls, brokers);
    if is_https && is_beside && !has("ssl.") && global.client.security.protocol().ends_with("SSL") {
        let tls = global.client.security_settings.0.iter().filter(|it| it.0.starts_with("ssl."));
        settings
            .extend(tls.map(|(name, value)| (format!("schema.registry.{name}"), value.clone())));
    }
    if servers.iter().all(is_private) {
        settings.extend(KafkaLogin::of(&global.client)?.map(|login| match login {
            KafkaLogin::Password(pair) => ("basic.auth.user.info".to_owned(), pair),
            KafkaLogin::Token(token) => ("bearer.auth.token".to_owned(), token),
        }));
    }
    Ok(settings)
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        let remedy = match &error {
            RegistryError::Unreachable { reason, .. } if reason.contains("peer certificate") => {
                "use a host name of the certificate, and name its issuer with -X schema.registry.ssl.ca.location=FILE"
            }
            RegistryError::Unreachable { .. } => {
                return Self::unreachable(error)
                    .with_remedy("start the registry, or name it with --registry");
            }
            RegistryError::Refused { status: 401 | 403, .. } => {
                "give a login with -X basic.auth.user.info=USER:PASSWORD, or in --command-config. A profile's Kafka \
                 login counts after `headwater profile set NAME --registry https://HOST:PORT`"
            }
            RegistryError::Answer { .. } | RegistryError::Refused { code: 300..=405, .. } => {
                "check --registry; some registries have the API under a path, such as /apis/ccompat/v7"
            }
            RegistryError::Refused { code: 40401, .. } => {
                "`headwater schema list` shows the subjects"
            }
            RegistryError::Refused { code: 40402, .. } => {
                "`headwater schema list SUBJECT` shows its versions"
            }
            RegistryError::Refused { status: 409, .. } => {
                "`headwater schema diff SUBJECT --file FILE` shows the changes"
            }
            RegistryError::Conflicts(_) => "nothing was changed; import into an empty registry",
            _ => return Self::failed(error),
        };
        Self::failed(error).with_remedy(remedy)
    }
}

impl From<RegistryError> for Failures {
    fn from(error: RegistryError) -> Self {
        Failure::from(error).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_without_a_login_inherits_the_one_for_kafka() {
        let kafka = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\n\
                     ssl.enabled.protocols=TLSv1.3";
        let client = crate::client_settings::ClientSettings::parse(kafka).unwrap();
        let (tls, login) = ("schema.registry.ssl.enabled.protocols", "basic.auth.user.info");
        for (url, own, expected) in [
            ("https://a.example,https://b.example", None, &[tls, login][..]),
            ("https://a.example", Some("schema.registry.ssl.ca.location"), &[login]),
            ("localhost:1", None, &[login]),
            ("https://a.example,b.example", None, &[]),
            ("https://a.example,https://c.example", None, &[]),
            ("https://u:p@a.example", None, &[]),
            ("https://a.example", Some("bearer.auth.token"), &[]),
        ] {
            let given = [(URL, url)].into_iter().chain(own.map(|name| (name, "x")));
            let registry = Pairs(given.map(|(name, value)| (name.into(), value.into())).collect());
            let bootstrap_server = "a.example:9092,b.example:9092".to_owned();
            let global =
                Global { bootstrap_server, client: client.clone(), registry, ..Global::default() };
            let names: Vec<_> = inherited(&global).unwrap().into_iter().map(|it| it.0).collect();
            assert_eq!(names, expected, "{url} {own:?}");
        }
    }

    #[test]
    fn a_login_reaches_another_registry_only_if_its_profile_is_named() {
        let chosen = |option: Option<&str>, variable: Option<&str>, is_profile_named| {
            let mut saved = Pairs(vec![
                ("basic.auth.user.info".into(), "a:b".into()),
                ("acks".into(), "1".into()),
            ]);
            let (option, variable) = (option.map(str::to_owned), variable.map(str::to_owned));
            let addresses =
                Addresses { option, variable, profile: Some("home".into()), is_profile_named };
            let settings = take_settings(&mut saved, &mut Pairs::default(), addresses);
            assert_eq!(saved.0.len(), 1);
            (settings.get(URL).unwrap().to_owned(), settings.get("basic.auth.user.info").is_some())
        };
        assert_eq!(chosen(None, None, false), ("home".into(), true));
        assert_eq!(chosen(None, Some("env"), false), ("env".into(), false));
        assert_eq!(chosen(None, Some("env"), true), ("home".into(), true));
        assert_eq!(chosen(Some("told"), Some("env"), false), ("told".into(), false));
        assert_eq!(chosen(Some("told"), None, true), ("told".into(), true));
    }
}
