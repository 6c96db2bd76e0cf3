//! The worker's config providers, and the limits on what a connector may read through them.
//!
//! A caller of the REST API can send each value that a provider gives to a server of their own. So
//! a worker without `config.providers` has the provider `env` only while it listens on loopback
//! alone. That provider offers callers only the variables with `OFFERED_PREFIX`. A config that is
//! stored already, or that the worker's owner has written, gets all but those that configure the platform.

use headwater_connector::internal::Folders;
use headwater_connector::{Finding, Properties};
use headwater_settings::{
    self as shared, PROVIDER_PACKAGE, PROVIDERS, Secrets, Source, full_name, list,
};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The beginnings of the variables that hold the platform's own settings and secrets.
const OWN_VARIABLES: [&str; 4] = ["CONNECT_", "HEADWATER_", "KAFKA_", "SCHEMA_REGISTRY_"];

/// The beginning of the variables that are meant for connectors.
const OFFERED_PREFIX: &str = "CONNECTOR_";

/// The providers of a worker.
#[derive(Clone, Debug)]
pub(crate) struct Providers {
    listed: shared::Providers,
    /// The worker has `env` without `config.providers`.
    is_implicit: bool,
}

impl Providers {
    /// Reads the worker's settings. An empty `config.providers` turns all providers off.
    pub(crate) fn from_properties(worker: &Properties) -> Result<Self, Finding> {
        let is_implicit = !worker.contains_key(PROVIDERS) && is_private(worker);
        let env = Properties::from([
            (PROVIDERS.to_owned(), "env".to_owned()),
            (format!("{PROVIDERS}.env.class"), "EnvVarConfigProvider".to_owned()),
        ]);
        let listed = shared::Providers::parse_strictly(if is_implicit { &env } else { worker })?;
        Ok(Self { listed, is_implicit })
    }

    /// Replaces all references, and adds their values to `secrets`.
    pub(crate) fn resolve(
        &self,
        config: &Properties,
        secrets: &mut Secrets,
    ) -> Result<Properties, Finding> {
        self.listed.resolve(config, self, secrets)
    }

    /// Checks that a caller may name the variables in this text. It reads none of them.
    pub(crate) fn offers(&self, text: &str) -> Result<(), String> {
        if !self.is_implicit {
            return Ok(());
        }
        self.listed.replace(text, &Offer(self), |_| Ok(())).map(drop)
    }

    pub(crate) fn has_reference(&self, text: &str) -> bool {
        let heads = text.split_inclusive('}').filter_map(|it| it.strip_suffix('}'));
        let mut references = heads.filter_map(|head| self.split(head)?.1.split_once(':'));
        references.any(|(name, _)| is_name(name) || self.listed.has(name))
    }
}

impl Source for Providers {
    fn env(&self, name: &str) -> Result<String, String> {
        if self.is_implicit && OWN_VARIABLES.iter().any(|it| name.starts_with(it)) {
            return Err(format!(
                "the variable {name} may hold a secret of the platform: \
                 give it another name, or set the worker's {}",
                full_name("connect", PROVIDERS)
            ));
        }
        std::env::var(name)
            .map_err(|_| format!("the worker has no text in the environment variable {name}"))
    }

    /// It resolves links before it checks the path. As in Java, the text keeps its final line end.
    fn read(&self, path: &str, allowed: Option<&[PathBuf]>) -> Result<String, String> {
        let allowed = allowed.map_or_else(|| vec![PathBuf::from("/")], <[PathBuf]>::to_vec);
        let folders = Folders::new(allowed, "the provider's allowed.paths");
        let file = folders.open_to_read(Path::new(path)).map_err(|error| error.to_string())?;
        let file = file.ok_or_else(|| format!("the file {path} does not exist"))?;
        let bytes = shared::read_bounded(file)
            .map_err(|error| format!("the file {path} cannot be read: {error}"))?;
        headwater_types::text::decode(&bytes).map_err(|error| format!("the file {path}: {error}"))
    }

    /// A connector's value may have a `${` of its own in front of a reference.
    fn split<'a>(&self, head: &'a str) -> Option<(&'a str, &'a str)> {
        head.rsplit_once("${")
    }

    fn check_unlisted(&self, name: &str) -> Result<(), String> {
        let setting = full_name("connect", PROVIDERS);
        // The new list must keep the providers that other connectors use.
        let kept = self.listed.listed().filter(|_| !self.is_implicit);
        let all = std::iter::once(name).chain(kept).collect::<Vec<_>>().join(",");
        let fix = match name {
            _ if !is_name(name) => return Ok(()),
            "env" => env_advice(&setting, &all),
            _ => format!("list it in the worker's {setting}, and set {setting}.{name}.class"),
        };
        Err(format!("the worker has no config provider '{name}': {fix}"))
    }

    fn check_file_name(&self, key: &str) -> Result<(), String> {
        match key.contains('/') {
            true => Err(format!("the key {key} must be the name of a file, without a directory")),
            false => Ok(()),
        }
    }
}

/// The implicit provider as callers have it, without values.
struct Offer<'a>(&'a Providers);

impl Source for Offer<'_> {
    fn env(&self, name: &str) -> Result<String, String> {
        if name.starts_with(OFFERED_PREFIX) {
            return Ok(String::new());
        }
        let setting = full_name("connect", PROVIDERS);
        Err(format!(
            "the worker offers connectors only variables that begin with {OFFERED_PREFIX}: \
             rename the variable to {OFFERED_PREFIX}{name}, or {}",
            env_advice(&setting, "env")
        ))
    }

    fn read(&self, _: &str, _: Option<&[PathBuf]>) -> Result<String, String> {
        Err("the implicit provider reads no files".to_owned())
    }

    fn split<'a>(&self, head: &'a str) -> Option<(&'a str, &'a str)> {
        self.0.split(head)
    }
}

/// Says how to list the provider `env`. `all` is the new value of the setting.
fn env_advice(setting: &str, all: &str) -> String {
    format!(
        "give the worker {setting}={all} and {setting}.env.class={PROVIDER_PACKAGE}EnvVarConfigProvider, \
         and list the variables that connectors may read in {setting}.env.param.allowlist.pattern"
    )
}

/// Whether a provider could have this name. A text such as `${1:2}` is no reference.
fn is_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
}

/// Whether only this machine can call the REST API. A worker without `listeners` is on loopback.
fn is_private(worker: &Properties) -> bool {
    let is_loopback = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
    };
    let texts = |name| list(worker.get(name).map_or("", String::as_str));
    let mut hosts = texts("listeners").map(|url| {
        let address = url.split_once("://").map_or(url, |(_, address)| address);
        address.rsplit_once(':').map_or(address, |(host, _)| host)
    });
    let mut names = texts("rest.advertised.host.name").chain(texts("rest.host.name"));
    hosts.all(is_loopback) && names.all(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves `text` on a worker with the settings `a=1 b=2`.
    fn resolve(worker: &str, text: &str) -> Result<String, String> {
        let pairs = worker.split(' ').filter_map(|pair| pair.split_once('='));
        let worker = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let config = Properties::from([("x".to_owned(), text.to_owned())]);
        let resolved = Providers::from_properties(&worker)
            .and_then(|it| it.resolve(&config, &mut Secrets::default()));
        resolved.map(|config| config["x"].clone()).map_err(|finding| finding.to_string())
    }

    fn worker(class: &str, parameter: &str) -> String {
        let class = format!("{PROVIDER_PACKAGE}{class}");
        format!("{PROVIDERS}=p {PROVIDERS}.p.class={class} {PROVIDERS}.p.param.{parameter}")
    }

    #[test]
    fn env_needs_no_settings_only_on_loopback() {
        let path = std::env::var("PATH").unwrap();
        for worker in ["", "listeners=HTTP://localhost:1,https://[::1]:2,http://127.0.0.1:0"] {
            assert_eq!(resolve(worker, "a${env:PATH}b").unwrap(), format!("a{path}b"));
            assert!(resolve(worker, "${env:CONNECT_X}").unwrap_err().contains("of the platform"));
            assert!(resolve(worker, "${env:NO_SUCH_VARIABLE}").unwrap_err().starts_with("x: "));
        }
        for worker in [
            "listeners=http://:8083",
            "listeners=http://localhost:1,http://0.0.0.0:2",
            "rest.advertised.host.name=connect.example",
            "config.providers=",
        ] {
            assert!(resolve(worker, "${env:PATH}").unwrap_err().contains("config.providers=env"));
        }
    }

    #[test]
    fn the_implicit_provider_offers_callers_only_its_prefix() {
        let implicit = Providers::from_properties(&Properties::new()).unwrap();
        for text in ["${env:CONNECTOR_A}", "a${topic}${env:CONNECTOR_A}b", "env:PATH"] {
            assert_eq!(implicit.offers(text), Ok(()), "{text}");
        }
        for text in
            ["${env:PATH}", "${env::PATH}", "${a${env:PATH}", "${env:CONNECTOR_A}${env:PATH}"]
        {
            let advice = implicit.offers(text).unwrap_err();
            assert!(advice.contains("CONNECTOR_PATH") && advice.contains("allowlist.pattern"));
        }
    }

    #[test]
    fn only_a_reference_is_replaced_and_an_unknown_provider_is_an_error() {
        for text in ["${topic}-${timestamp}", "$1${", "{\"a\":1}", "${1:2}", "}${"] {
            assert_eq!(resolve("", text).unwrap(), text);
        }
        assert!(resolve("", "${${vault:a:b}").unwrap_err().contains("'vault'"));
        assert!(resolve("", "${env:a:b}").unwrap_err().contains("expected"));
    }

    #[test]
    fn a_limit_holds_or_refuses_the_start() {
        let limited = worker("EnvVarConfigProvider", "allowlist.pattern=PA.H|H");
        assert!(resolve(&limited, "${p:PATH}").is_ok());
        assert!(resolve(&limited, "${p:HOME}").unwrap_err().contains("does not match"));
        for (class, parameter) in [
            ("EnvVarConfigProvider", "allowlist.pattern=("),
            ("EnvVarConfigProvider", "allowlist=A"),
            ("FileConfigProvider", "allowed.path=/a"),
            ("VaultProvider", "allowed.paths=/a"),
        ] {
            assert!(resolve(&worker(class, parameter), "").unwrap_err().starts_with(PROVIDERS));
        }
    }

    #[test]
    fn files_are_read_only_inside_the_allowed_paths() {
        let top = tempfile::tempdir().unwrap();
        let folder = top.path().join("in");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(top.path().join("out"), "key=hunter2").unwrap();
        std::fs::write(folder.join("db"), "key=old\nkey = ${p:a:b}\n").unwrap();
        std::fs::write(folder.join("large"), vec![b'a'; 1 << 20]).unwrap();
        // Kubernetes mounts each secret as a link inside its folder.
        std::os::unix::fs::symlink("db", folder.join("mounted")).unwrap();
        std::os::unix::fs::symlink("../out", folder.join("link")).unwrap();
        let ask = |class, allowed: &str, text: &str| {
            let fill = |text: &str| text.replace('@', folder.to_str().unwrap());
            resolve(&worker(class, &format!("allowed.paths={}", fill(allowed))), &fill(text))
        };
        let file = |text| ask("FileConfigProvider", "@", text);
        assert_eq!(file("${p:@/mounted:key}").unwrap(), "${p:a:b}");
        assert!(ask("FileConfigProvider", "@/db", "${p:@/db:key}").is_ok());
        assert_eq!(ask("FileConfigProvider", "", "${p:@/link:key}").unwrap(), "hunter2");
        assert!(file("${p:@/db:other}").unwrap_err().contains("no key other"));
        for text in ["${p:@/link:key}", "${p:@/../out:key}", "${p:@/../none:key}", "${p:@2/a:key}"]
        {
            assert!(file(text).unwrap_err().contains("outside"), "{text}");
        }
        let directory = |text: &str| ask("DirectoryConfigProvider", "@", text);
        assert!(directory("${p:@:db}").unwrap().ends_with("}\n"));
        for text in ["${p:@:link}", "${p:@:../out}", "${p:@:}", &"${p:@:large}".repeat(5)] {
            assert!(directory(text).is_err(), "{text}");
        }
    }
}
