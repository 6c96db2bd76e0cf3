//! `headwater profile`: the addresses and options of clusters, kept under names, and which of them
//! a command uses.

mod store;

pub use store::path;

use crate::client_settings::{ClientSettings, Pairs};
use crate::exit::{Failure, Failures};
use crate::foreign_settings::check_addresses;
use crate::login::{CONNECT, REGISTRY, SQL, Saved};
use crate::options::{Format, Given, Global};
use crate::output::{Table, joined, print};
use crate::registry::{self, Addresses};
use clap::Subcommand;
use headwater_client::ConfigError;
use headwater_registry_client::RegistryClient;
use serde::Serialize;
use store::{Hidden, Profile, Profiles};

/// What to do with profiles.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Save the given --bootstrap-server, --registry, --connect, --sql, --command-config, -X, --timeout and --output under a name; others keep their value
    Set {
        /// The profile's name
        name: String,
        /// HOST:PORT or URL of the schema registry
        #[arg(long, value_name = "URL", value_parser = parse_registry)]
        registry: Option<Hidden>,
        /// HOST:PORT or URL of a Connect worker
        #[arg(long, value_name = "URL", value_parser = parse_url)]
        connect: Option<Hidden>,
        /// HOST:PORT or URL of a SQL server
        #[arg(long, value_name = "URL", value_parser = parse_url)]
        sql: Option<Hidden>,
        /// Forget a saved -X setting, `registry`, `connect`, `sql` or `command-config`; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
    },
    /// Use a profile by default; without a name, none
    Use {
        /// The profile's name
        name: Option<String>,
    },
    /// List the profiles
    List,
    /// Delete a profile
    Delete {
        /// The profile's name
        name: String,
    },
}

#[derive(Debug, Serialize)]
struct Report {
    profiles: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    current: bool,
    bootstrap_server: Option<String>,
    /// The same under the name of its option. The reference of the JSON output shows both.
    #[serde(rename = "bootstrap-server")]
    bootstrap_server_option: Option<String>,
    /// Without user and password.
    #[serde(skip_serializing_if = "Option::is_none")]
    registry: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connect: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sql: Option<String>,
    timeout: Option<String>,
    output: Option<Format>,
    command_config: Option<String>,
    /// The names of its `-X` settings. Their values may be passwords.
    settings: Vec<String>,
}

impl Command {
    /// Carries it out.
    ///
    /// # Errors
    /// A profile that is not there, or a file that cannot be read or written.
    pub fn run(self, given: &Given) -> Result<(), Failures> {
        let path = store::path()?;
        let mut profiles = Profiles::read(&path)?;
        match self {
            Self::Set { name, registry, connect, sql, unset } => {
                let profile = profiles.entries.entry(name).or_default();
                profile.settings.retain(|name, _| !unset.contains(name));
                profile
                    .command_config
                    .take_if(|_| unset.iter().any(|name| name == "command-config"));
                for (service, saved, url) in [
                    (REGISTRY, &mut profile.registry, registry),
                    (CONNECT, &mut profile.connect, connect),
                    (SQL, &mut profile.sql, sql),
                ] {
                    saved.take_if(|_| unset.iter().any(|name| name == service.name));
                    *saved = url.or(saved.take());
                }
                profile.take_over(given);
            }
            Self::Use { name } => {
                if let Some(name) = &name {
                    profiles.named(name)?;
                }
                profiles.current = name;
            }
            Self::Delete { name } => {
                profiles.named(&name)?;
                profiles.entries.remove(&name);
                profiles.current.take_if(|current| *current == name);
            }
            Self::List => return list(profiles, given.output.unwrap_or(Format::Table)),
        }
        profiles.write(&path)
    }
}

fn parse_registry(url: &str) -> Result<Hidden, ConfigError> {
    RegistryClient::new(url).map(|_| Hidden(url.to_owned()))
}

fn parse_url(url: &str) -> Result<Hidden, &'static str> {
    headwater_client::internal::http::ServiceUrl::parse(url).map(|_| Hidden(url.to_owned()))
}

fn without_login(url: &str) -> String {
    let Some((front, host)) = url.rsplit_once('@') else { return url.to_owned() };
    front.split_once("://").map_or(host.to_owned(), |(scheme, _)| format!("{scheme}://{host}"))
}

fn list(profiles: Profiles, format: Format) -> Result<(), Failures> {
    let Profiles { current, entries } = profiles;
    let row = |(name, profile): (String, Profile)| Row {
        current: current.as_ref() == Some(&name),
        name,
        bootstrap_server: profile.bootstrap_server.clone(),
        bootstrap_server_option: profile.bootstrap_server,
        registry: profile.registry.map(|urls| joined(urls.0.split(',').map(without_login))),
        connect: profile.connect.map(|url| without_login(&url.0)),
        sql: profile.sql.map(|url| without_login(&url.0)),
        timeout: profile.timeout,
        output: profile.output,
        command_config: profile.command_config.map(|path| path.display().to_string()),
        settings: profile.settings.into_keys().collect(),
    };
    let report = Report { profiles: entries.into_iter().map(row).collect() };
    print(format, &report, |report, out| {
        let mut table =
            Table::new(["NAME", "CURRENT", "BOOTSTRAP SERVER", "TIMEOUT", "OUTPUT", "SETTINGS"]);
        for row in &report.profiles {
            let output = row.output.map(|output| format!("{output:?}").to_lowercase());
            let urls = [&row.registry, &row.connect, &row.sql].into_iter().flatten();
            table.row([
                row.name.clone(),
                if row.current { "yes".to_owned() } else { String::new() },
                row.bootstrap_server.clone().unwrap_or_default(),
                row.timeout.clone().unwrap_or_default(),
                output.unwrap_or_default(),
                joined(urls.chain(&row.command_config).chain(&row.settings)),
            ]);
        }
        table.write(out)
    })
}

/// The names of all profiles; none where the file cannot be read.
pub fn names() -> Vec<String> {
    let profiles = store::path().and_then(|path| Profiles::read(&path)).unwrap_or_default();
    profiles.entries.into_keys().collect()
}

/// What holds for a command: what was given on the command line, then what the profile says that was
/// named there, then the environment, then the current profile.
///
/// # Errors
/// The profile that is asked for is not there, or the file cannot be read.
pub fn resolve(given: &Given) -> Result<Global, Failures> {
    // Without a home there is no current profile, and no reason to complain.
    let profiles = match store::path() {
        Ok(path) => Profiles::read(&path)?,
        Err(failure) if given.profile.is_some() => return Err(failure),
        Err(_) => Profiles::default(),
    };
    let address = variable("HEADWATER_BOOTSTRAP_SERVER");
    Ok(chosen(given, &profiles, address, variable("HEADWATER_PROFILE"))?)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

/// The same for a command that needs no broker: a file of profiles that cannot be read does not stop it,
/// unless the command line asks for a profile.
///
/// # Errors
/// As [`resolve`], for a profile that is named.
pub fn resolve_offline(given: &Given) -> Result<Global, Failures> {
    match resolve(given) {
        Err(_) if given.profile.is_none() && given.settings.0.is_empty() => Ok(chosen(
            &Given { command_config: None, ..given.clone() },
            &Profiles::default(),
            None,
            None,
        )?),
        resolved => resolved,
    }
}

fn chosen(
    given: &Given,
    profiles: &Profiles,
    address_variable: Option<String>,
    profile_variable: Option<String>,
) -> Result<Global, Failure> {
    let name = given.profile.as_ref().or(profile_variable.as_ref()).or(profiles.current.as_ref());
    let profile = name.map(|name| profiles.named(name)).transpose()?.cloned().unwrap_or_default();
    let mut told = Pairs::of_own_client(given.command_config.as_deref())?;
    told.0.extend(given.settings.0.clone());
    let mut saved = profile.client_settings()?;
    let mut services = services(given, &profile, &saved, &told, address_variable.as_deref());
    // A profile with a registry has its settings on purpose, so other commands do not warn of them.
    let mut registry = Pairs::default();
    if given.registry.is_some() || profile.registry.is_some() {
        let addresses = Addresses {
            option: given.registry.clone().and_then(|option| option.registry),
            variable: REGISTRY.of_environment(),
            profile: profile.registry.clone().map(|url| url.0),
            is_profile_named: given.profile.is_some(),
        };
        registry = registry::take_settings(&mut saved, &mut told, addresses);
    }
    let saved_address = profile.bootstrap_server.clone().or(saved.bootstrap());
    // A variable that says where counts more than one profile among others, less than this very one.
    let (first, second) = match given.profile {
        Some(_) => (saved_address.clone(), address_variable),
        None => (address_variable, saved_address.clone()),
    };
    let address = given.bootstrap_server.clone().or(told.bootstrap()).or(first).or(second);
    let default = Global::default();
    let brokers = address.as_ref().unwrap_or(&default.bootstrap_server);
    // An ignored address does no harm if a nearer option names the cluster.
    if given.bootstrap_server.is_none()
        && given.settings.bootstrap().is_none()
        && given.producer_address.is_none()
    {
        check_addresses(&given.settings, brokers)?;
    }
    // A profile's password must not reach another cluster unasked, nor mix with another login.
    let is_elsewhere =
        given.profile.is_none() && saved_address.is_some() && saved_address != address;
    let mut files = [&profile.command_config, &given.command_config].map(Option::as_deref);
    if is_elsewhere || told.get("security.protocol").is_some() {
        (saved, files[0]) = (Pairs::default(), None);
    }
    if told.get("sasl.jaas.config").is_some() {
        saved.0.retain(|(name, _)| name != "sasl.username" && name != "sasl.password");
    }
    let is_time_told = told.get("default.api.timeout.ms").is_some();
    saved.0.extend(told.0);
    let client = ClientSettings::new(saved).map_err(|error| {
        let files = files.iter().flatten().map(|path| format!("{}: ", path.display()));
        let is_missing = error.to_string().contains("No such file");
        let places =
            "a relative path counts from the current directory, or from the file with the setting";
        Failure::usage(format!("{}{error}", files.collect::<String>()))
            .with_better_remedy(is_missing.then(|| places.to_owned()))
    })?;
    let saved_timeout = profile.timeout()?.filter(|_| !is_time_told);
    // Scripts give a producer another address of the same cluster, so it changes no login.
    services.login_brokers =
        given.producer_address.as_ref().map(|_| client.security.without_scheme(brokers));
    let address = given.bootstrap_server.clone().or(given.producer_address.clone()).or(address);
    Ok(Global {
        bootstrap_server: client
            .security
            .without_scheme(&address.unwrap_or(default.bootstrap_server)),
        output: given.output.or(profile.output).unwrap_or(default.output),
        timeout: given.timeout.or(saved_timeout).or(client.timeout()).unwrap_or(default.timeout),
        client,
        registry,
        services,
    })
}

/// `saved` has the profile's settings, and `told` those of the command line.
fn services(
    given: &Given,
    profile: &Profile,
    saved: &Pairs,
    told: &Pairs,
    address_variable: Option<&str>,
) -> Saved {
    let url = |url: &Option<Hidden>| url.clone().map(|url| url.0);
    let registry = url(&profile.registry).or(saved.get(registry::URL).map(str::to_owned));
    let urls = [(REGISTRY, registry), (CONNECT, url(&profile.connect)), (SQL, url(&profile.sql))];
    let urls = urls.into_iter().filter_map(|(service, url)| Some((service.name.to_owned(), url?)));
    let logins = ["security.protocol", "sasl.jaas.config", "sasl.password"];
    let own = profile.bootstrap_server.clone().or(saved.bootstrap());
    let named =
        given.bootstrap_server.clone().or(given.producer_address.clone()).or(told.bootstrap());
    let is_other = |named: &str| {
        let is_named = |one: &str| named.split(',').any(|other| one.trim() == other.trim());
        own.as_ref().is_some_and(|own| !own.split(',').any(is_named))
    };
    Saved {
        has_other_brokers: named.as_deref().is_some_and(is_other),
        has_other_variable: named.is_none() && address_variable.is_some_and(is_other),
        is_strict: given.is_rpk_address,
        login_brokers: None,
        urls: Pairs(urls.collect()),
        is_profile_named: given.profile.is_some(),
        is_login_given: logins.iter().any(|name| told.get(name).is_some()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn profiles() -> Profiles {
        Profiles::parse(
            r#"
            current = "home"
            [profiles.home]
            bootstrap-server = "home:1"
            output = "json"
            [profiles.home.settings]
            "security.protocol" = "SASL_PLAINTEXT"
            "sasl.mechanism" = "PLAIN"
            "sasl.username" = "alice"
            "sasl.password" = "hunter2"
            [profiles.prod]
            bootstrap-server = "prod:1"
            timeout = "2m"
            "#,
        )
        .unwrap()
    }

    fn address(given: &Given, address: Option<&str>, profile: Option<&str>) -> String {
        let variable = |text: Option<&str>| text.map(str::to_owned);
        chosen(given, &profiles(), variable(address), variable(profile)).unwrap().bootstrap_server
    }

    #[test]
    fn the_nearest_word_counts() {
        let nothing = Given::default();
        let named = Given { profile: Some("prod".to_owned()), ..Default::default() };
        let told = Given { bootstrap_server: Some("told:1".to_owned()), ..named.clone() };
        assert_eq!(address(&told, Some("env:1"), Some("home")), "told:1");
        assert_eq!(address(&named, Some("env:1"), Some("home")), "prod:1");
        assert_eq!(address(&nothing, Some("env:1"), Some("prod")), "env:1");
        assert_eq!(address(&nothing, None, Some("prod")), "prod:1");
        assert_eq!(address(&nothing, None, None), "home:1");
        assert_eq!(
            format!("{:?}", chosen(&nothing, &Profiles::default(), None, None).unwrap()),
            format!("{:?}", Global::default()),
            "without profiles all is as ever"
        );
    }

    #[test]
    fn a_password_reaches_another_address_only_if_its_profile_is_named() {
        let protocol =
            |given| chosen(&given, &profiles(), None, None).unwrap().client.security.protocol();
        let elsewhere = Given { bootstrap_server: Some("told:1".to_owned()), ..Default::default() };
        assert_eq!(protocol(Given::default()), "SASL_PLAINTEXT");
        assert_eq!(protocol(elsewhere.clone()), "PLAINTEXT");
        assert_eq!(
            protocol(Given { profile: Some("home".to_owned()), ..elsewhere }),
            "SASL_PLAINTEXT"
        );
        assert!(!format!("{:?}", profiles()).contains("hunter2"));
    }

    #[test]
    fn a_profile_brings_its_other_options() {
        let named = Given { profile: Some("prod".to_owned()), ..Default::default() };
        let global = chosen(&named, &profiles(), None, None).unwrap();
        assert_eq!((global.timeout, global.output), (Duration::from_secs(120), Format::Table));
        let output = chosen(&Given::default(), &profiles(), None, None).unwrap().output;
        assert_eq!(output, Format::Json);
    }

    #[test]
    fn a_profile_that_is_not_there_is_no_default() {
        let named = Given { profile: Some("pord".to_owned()), ..Default::default() };
        let failure = chosen(&named, &profiles(), None, None).unwrap_err();
        assert!(failure.to_string().contains("pord"), "{failure}");
    }
}
