//! `config.providers` (KIP-297): replaces `${NAME:PATH:KEY}` and `${NAME:KEY}` in a config.
//!
//! Java leaves a reference in place if it finds no value. Here that is an error, because the
//! reference would become a password that anybody can guess.
//!
//! A caller of the REST API can send each value that a provider gives to a server of their own. So
//! a worker without `config.providers` has the provider `env` only while it listens on loopback
//! alone, and that provider never gives the variables that configure the platform.

use crate::builtin::folders::Folders;
use headwater_connector::{Finding, Properties};
use headwater_types::properties;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::io::Read;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// The longest file that a provider reads.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The most that references may add to one config.
const ADDED_BYTES_MAX: usize = 4 << 20;
/// The beginnings of the variables that hold the platform's own settings and secrets.
const OWN_VARIABLES: [&str; 4] = ["CONNECT_", "HEADWATER_", "KAFKA_", "SCHEMA_REGISTRY_"];

/// The providers of a worker, by their names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Providers(BTreeMap<String, Provider>);

#[derive(Clone, Debug)]
enum Provider {
    File(Folders),
    Directory(Folders),
    Environment(Option<Regex>),
    /// The `env` of a worker without `config.providers`.
    Implicit,
}

impl Providers {
    /// Reads the worker's settings. An empty `config.providers` turns all providers off.
    pub(crate) fn from_properties(worker: &Properties) -> Result<Self, Finding> {
        let Some(names) = worker.get(PROVIDERS) else {
            let implicit = is_private(worker).then(|| ("env".to_owned(), Provider::Implicit));
            return Ok(Self(implicit.into_iter().collect()));
        };
        let parse = |name: &str| Ok((name.to_owned(), Provider::parse(name, worker)?));
        list(names).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Replaces all references. A value from a provider is not searched for further ones.
    pub(crate) fn resolve(&self, config: &Properties) -> Result<Properties, Finding> {
        let mut room = ADDED_BYTES_MAX;
        let resolve = |(name, text): (&String, &String)| match self.replace(text, &mut room) {
            Ok(value) => Ok((name.clone(), value)),
            Err(reason) => Err(Finding::new(name, reason)),
        };
        config.iter().map(resolve).collect()
    }

    pub(crate) fn has_reference(&self, text: &str) -> bool {
        let mut heads = text.split_inclusive('}').filter_map(|it| it.strip_suffix('}'));
        heads.any(|head| self.reference(head).is_some())
    }

    /// Splits a text before a `}` into its start, a provider's name and the place of the value. Texts such as
    /// `${topic}` are no references.
    fn reference<'a>(&self, head: &'a str) -> Option<(&'a str, &'a str, &'a str)> {
        let (before, inner) = head.rsplit_once("${")?;
        let (name, place) = inner.split_once(':')?;
        let is_name = name.starts_with(|it: char| it.is_ascii_alphabetic())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
        (is_name || self.0.contains_key(name)).then_some((before, name, place))
    }

    fn replace(&self, mut text: &str, room: &mut usize) -> Result<String, String> {
        let mut replaced = String::new();
        while let Some((head, after)) = text.split_once('}') {
            match self.reference(head) {
                Some((before, name, place)) => {
                    let value = self.0.get(name).ok_or_else(|| missing(name))?.value(place)?;
                    *room = room.checked_sub(value.len()).ok_or_else(|| {
                        format!("the references give more than {ADDED_BYTES_MAX} bytes")
                    })?;
                    replaced.extend([before, &value]);
                }
                None => replaced.extend([head, "}"]),
            }
            text = after;
        }
        Ok(replaced + text)
    }
}

fn missing(name: &str) -> String {
    let cure = match name {
        "env" => format!(
            "give the worker {PROVIDERS}=env, {PROVIDERS}.env.class={PACKAGE}EnvVarConfigProvider, \
             and the variables that connectors may read in {PROVIDERS}.env.param.allowlist.pattern"
        ),
        _ => format!("list it in the worker's {PROVIDERS}, and set {PROVIDERS}.{name}.class"),
    };
    format!("the worker has no config provider '{name}': {cure}")
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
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

impl Provider {
    fn parse(name: &str, worker: &Properties) -> Result<Self, Finding> {
        let own = |rest: &str| format!("{PROVIDERS}.{name}.{rest}");
        let class = worker.get(&own("class")).map_or("", |class| class.trim());
        let class = class.strip_prefix(PACKAGE).unwrap_or(class);
        let is_env = class == "EnvVarConfigProvider";
        if !is_env && !matches!(class, "FileConfigProvider" | "DirectoryConfigProvider") {
            let reason = format!(
                "it must be FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider, \
                 with {PACKAGE} in front"
            );
            return Err(Finding::new(own("class"), reason));
        }
        let limit = own(if is_env { "param.allowlist.pattern" } else { "param.allowed.paths" });
        // A misspelt limit would let connectors read everything.
        let is_other = |it: &&String| it.starts_with(&own("")) && **it != own("class");
        if let Some(other) = worker.keys().filter(is_other).find(|it| **it != limit) {
            return Err(Finding::new(other, format_args!("this provider takes only {limit}")));
        }
        let given = worker.get(&limit).map(|value| value.trim());
        if is_env {
            let compile = |it| RegexBuilder::new(&format!("^(?:{it})$")).unicode(false).build();
            let pattern = given.map(compile).transpose();
            return (pattern.map(Self::Environment))
                .map_err(|_| Finding::new(limit, "it is no regular expression"));
        }
        let paths = list(given.filter(|it| !it.is_empty()).unwrap_or("/")).map(PathBuf::from);
        let folders = Folders::new(paths.collect(), "the provider's allowed.paths");
        Ok(if class == "FileConfigProvider" {
            Self::File(folders)
        } else {
            Self::Directory(folders)
        })
    }

    fn value(&self, place: &str) -> Result<String, String> {
        match (self, place.split_once(':').unwrap_or(("", place))) {
            (Self::Environment(Some(allowed)), ("", key)) if !allowed.is_match(key.as_bytes()) => {
                Err(format!("the provider's allowlist.pattern does not match the variable {key}"))
            }
            (Self::Implicit, ("", key)) if OWN_VARIABLES.iter().any(|it| key.starts_with(it)) => {
                Err(format!(
                    "the variable {key} may hold a secret of the platform: \
                     give it another name, or set the worker's {PROVIDERS}"
                ))
            }
            (Self::Environment(_) | Self::Implicit, ("", key)) => std::env::var(key)
                .map_err(|_| format!("the worker has no text in the environment variable {key}")),
            (Self::Environment(_) | Self::Implicit, _) => {
                Err("expected ${PROVIDER:VARIABLE}".to_owned())
            }
            (_, ("", _)) => Err("expected ${PROVIDER:PATH:KEY}".to_owned()),
            (Self::Directory(_), (_, key)) if key.contains('/') => {
                Err(format!("the key {key} must be the name of a file, without a folder"))
            }
            (Self::Directory(folders), (path, key)) => read(folders, &Path::new(path).join(key)),
            (Self::File(folders), (path, key)) => {
                let entries = properties::parse(&read(folders, Path::new(path))?)
                    .map_err(|bad| format!("{path}:{}: malformed \\uxxxx encoding", bad.line))?;
                let entry = entries.into_iter().rfind(|entry| entry.key == key);
                entry.map(|it| it.value).ok_or_else(|| format!("the file {path} has no key {key}"))
            }
        }
    }
}

fn read(folders: &Folders, path: &Path) -> Result<String, String> {
    let (shown, mut text) = (path.display(), String::new());
    let file = folders.open_to_read(path).map_err(|error| error.to_string())?;
    let file = file.ok_or_else(|| format!("the file {shown} does not exist"))?;
    match file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text) {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => Ok(text),
        Ok(_) => Err(format!("the file {shown} has more than {FILE_BYTES_MAX} bytes")),
        Err(error) => Err(format!("the file {shown} cannot be read: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves `text` on a worker with the settings `a=1 b=2`.
    fn resolve(worker: &str, text: &str) -> Result<String, String> {
        let pairs = worker.split(' ').filter_map(|pair| pair.split_once('='));
        let worker = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let config = Properties::from([("x".to_owned(), text.to_owned())]);
        let resolved = Providers::from_properties(&worker).and_then(|it| it.resolve(&config));
        resolved.map(|config| config["x"].clone()).map_err(|finding| finding.to_string())
    }

    fn worker(class: &str, parameter: &str) -> String {
        format!(
            "{PROVIDERS}=p {PROVIDERS}.p.class={PACKAGE}{class} {PROVIDERS}.p.param.{parameter}"
        )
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
