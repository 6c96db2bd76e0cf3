//! `config.providers` (KIP-297): replaces `${NAME:PATH:KEY}` and `${NAME:KEY}` in a config.
//!
//! Kafka leaves a reference in place if it finds no value. Here that is an error, because the reference would
//! become a password that anybody can guess.

use crate::secrets::Secrets;
use crate::table::list;
use crate::{Finding, Properties};
use headwater_types::{properties, text};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

/// The setting that lists the providers.
pub const PROVIDERS: &str = "config.providers";
/// The Java package of Kafka's providers.
pub const PROVIDER_PACKAGE: &str = "org.apache.kafka.common.config.provider.";

const PATHS: &str = "param.allowed.paths";
const PATTERN: &str = "param.allowlist.pattern";
/// The longest file that a service reads for a provider.
const FILE_BYTES_MAX: usize = 1 << 20;
/// The most that references may add to the config of a service or a connector.
const ADDED_BYTES_MAX: usize = 4 << 20;

/// The files and variables of a program. The defaults suit a config that the program's owner has written.
pub trait Source {
    /// The value of an environment variable.
    fn env(&self, name: &str) -> Result<String, String>;

    /// The text of a file. It must be inside one of the `allowed` paths, if there is such a list.
    fn read(&self, path: &str, allowed: Option<&[PathBuf]>) -> Result<String, String>;

    /// Splits the text before a `}` at the `${` that belongs to it.
    fn split<'a>(&self, head: &'a str) -> Option<(&'a str, &'a str)> {
        head.split_once("${")
    }

    /// Rejects a reference to a provider that is not listed, or lets it stay as text.
    fn check_unlisted(&self, _provider: &str) -> Result<(), String> {
        Ok(())
    }

    /// Checks the key for a `DirectoryConfigProvider`.
    fn check_file_name(&self, _key: &str) -> Result<(), String> {
        Ok(())
    }
}

/// The listed providers, by their names.
#[derive(Clone, Debug)]
pub struct Providers(BTreeMap<String, Provider>);

/// A provider, with the paths or the variables that it may read.
#[derive(Clone, Debug)]
enum Provider {
    File(Option<Vec<PathBuf>>),
    Directory(Option<Vec<PathBuf>>),
    Environment(Option<Regex>),
}

impl Providers {
    /// The names in `config.providers`.
    pub fn names(given: &Properties) -> impl Iterator<Item = &str> {
        list(given.get(PROVIDERS).map_or("", String::as_str))
    }

    /// Reads `config.providers` and the settings below it.
    pub fn parse(given: &Properties) -> Result<Self, Finding> {
        let parse = |name: &str| Provider::parse(name, given).map(|it| (name.to_owned(), it));
        Self::names(given).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// The same, but it rejects an unknown parameter. A misspelled limit would allow everything.
    pub fn parse_strictly(given: &Properties) -> Result<Self, Finding> {
        let providers = Self::parse(given)?;
        for (name, provider) in &providers.0 {
            let prefix = format!("{PROVIDERS}.{name}.");
            let limit = if matches!(provider, Provider::Environment(_)) { PATTERN } else { PATHS };
            let is_other = |rest: &str| rest != "class" && rest != limit;
            if let Some(other) =
                given.keys().find(|it| it.strip_prefix(&prefix).is_some_and(is_other))
            {
                let rule = format!("this provider takes only {prefix}{limit}");
                return Err(Finding::new(other, rule));
            }
        }
        Ok(providers)
    }

    /// The names of these providers.
    pub fn listed(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether a provider has this name.
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Replaces all references, and adds their values to `secrets`.
    pub fn resolve(
        &self,
        given: &Properties,
        source: &impl Source,
        secrets: &mut Secrets,
    ) -> Result<Properties, Finding> {
        let mut room = ADDED_BYTES_MAX;
        let mut admit = |value: &str| {
            secrets.add(value);
            let left = room.checked_sub(value.len()).map(|left| room = left);
            left.ok_or_else(|| format!("the references give more than {ADDED_BYTES_MAX} bytes"))
        };
        let resolve =
            |(name, text): (&String, &String)| match self.replace(text, source, &mut admit) {
                Ok(value) => Ok((name.clone(), value)),
                Err(reason) => Err(Finding::new(name, reason)),
            };
        given.iter().map(resolve).collect()
    }

    /// Replaces the references in one text with the values that `admit` accepts. It does not search those values for
    /// further references.
    pub fn replace(
        &self,
        mut text: &str,
        source: &impl Source,
        mut admit: impl FnMut(&str) -> Result<(), String>,
    ) -> Result<String, String> {
        let mut replaced = String::new();
        while let Some((head, after)) = text.split_once('}') {
            text = after;
            if let Some((before, inner)) = source.split(head)
                && let Some((name, place)) = inner.split_once(':')
            {
                if let Some(provider) = self.0.get(name) {
                    let value = provider.value(place, source)?;
                    admit(&value)?;
                    replaced.extend([before, &value]);
                    continue;
                }
                source.check_unlisted(name)?;
            }
            replaced.extend([head, "}"]);
        }
        Ok(replaced + text)
    }
}

impl Provider {
    fn parse(name: &str, given: &Properties) -> Result<Self, Finding> {
        let own = |rest: &str| format!("{PROVIDERS}.{name}.{rest}");
        let get = |rest: &str| given.get(&own(rest)).map(|value| value.trim());
        let paths = get(PATHS).filter(|it| !it.is_empty());
        let paths = paths.map(|it| list(it).map(PathBuf::from).collect());
        let compile = |it| RegexBuilder::new(&format!("^(?:{it})$")).unicode(false).build();
        let class = get("class").unwrap_or("not set");
        match class.strip_prefix(PROVIDER_PACKAGE).unwrap_or(class) {
            "FileConfigProvider" => Ok(Self::File(paths)),
            "DirectoryConfigProvider" => Ok(Self::Directory(paths)),
            "EnvVarConfigProvider" => match get(PATTERN).map(compile).transpose() {
                Ok(pattern) => Ok(Self::Environment(pattern)),
                Err(_) => Err(Finding::new(own(PATTERN), "it is no regular expression")),
            },
            _ => {
                let reason = format!(
                    "it is {class}, and Headwater has only Kafka's own providers: put the secrets into files or \
                     variables, and name FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider with \
                     {PROVIDER_PACKAGE} in front"
                );
                Err(Finding::new(own("class"), reason))
            }
        }
    }

    fn value(&self, place: &str, source: &impl Source) -> Result<String, String> {
        match (self, place.split_once(':').unwrap_or(("", place))) {
            (Self::Environment(Some(allowed)), ("", key)) if !allowed.is_match(key.as_bytes()) => {
                Err(format!("the provider's allowlist.pattern does not match the variable {key}"))
            }
            (Self::Environment(_), ("", key)) => source.env(key),
            (Self::Environment(_), _) => Err("expected ${PROVIDER:VARIABLE}".to_owned()),
            (_, ("", _)) => Err("expected ${PROVIDER:PATH:KEY}".to_owned()),
            (Self::Directory(allowed), (path, key)) => {
                source.check_file_name(key)?;
                source.read(&format!("{path}/{key}"), allowed.as_deref())
            }
            (Self::File(allowed), (path, key)) => {
                let entries = properties::parse(&source.read(path, allowed.as_deref())?)
                    .map_err(|bad| format!("{path}:{}: malformed \\uxxxx encoding", bad.line))?;
                let repeats = properties::repeated_entries(&entries).into_iter();
                let texts = repeats.filter(|it| it.key == key).map(|it| it.warning(path));
                crate::record_ineffective(&format!("{path}:{key}"), texts.collect());
                let entry = entries.into_iter().rfind(|entry| entry.key == key);
                entry.map(|it| it.value).ok_or_else(|| format!("the file {path} has no key {key}"))
            }
        }
    }
}

/// Compares the text of a path with `allowed.paths`. It does not resolve links.
pub fn check_path(path: &str, allowed: Option<&[PathBuf]>) -> Result<(), String> {
    let climbs = Path::new(path).components().any(|part| part == Component::ParentDir);
    let is_within = |directory: &PathBuf| Path::new(path).starts_with(directory);
    match allowed.is_some_and(|allowed| climbs || !allowed.iter().any(is_within)) {
        true => Err(format!("the file {path} is outside the provider's allowed.paths")),
        false => Ok(()),
    }
}

/// The text of a file, without a byte order mark and final line ends.
pub fn file_text(path: &str, bytes: io::Result<Vec<u8>>) -> Result<String, String> {
    let bytes = bytes.map_err(|error| format!("the file {path} cannot be read: {error}"))?;
    let text = text::decode(&bytes).map_err(|error| format!("the file {path}: {error}"))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// All bytes of a file, unless it is too long for a provider.
pub fn read_bounded(file: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)? {
        ..=FILE_BYTES_MAX => Ok(bytes),
        _ => Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes"))),
    }
}
