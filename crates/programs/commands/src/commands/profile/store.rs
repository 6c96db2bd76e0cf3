//! The file in which profiles are kept: TOML that people may edit. Only its owner may read it, because it may hold passwords.

use crate::client_settings::Pairs;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Given};
use crate::time::parse_duration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::NamedTempFile;

/// All profiles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The one that is used where none is asked for.
    pub current: Option<String>,
    /// By name.
    #[serde(default, rename = "profiles")]
    pub entries: BTreeMap<String, Profile>,
}

/// The options of one cluster; what is missing has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Profile {
    /// As in `--bootstrap-server`.
    pub bootstrap_server: Option<String>,
    /// As in `--registry`. A URL may hold a password.
    pub registry: Option<Hidden>,
    /// As in `--connect`.
    pub connect: Option<Hidden>,
    /// As in `--sql`.
    pub sql: Option<Hidden>,
    /// As in `--timeout`.
    pub timeout: Option<String>,
    /// As in `--output`.
    pub output: Option<Format>,
    /// As in `--command-config`.
    pub command_config: Option<PathBuf>,
    /// As in `-X`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, Hidden>,
}

/// A value that `Debug` does not show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hidden(pub String);

impl std::fmt::Debug for Hidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

impl Profile {
    /// Notes the options that were given, and keeps the others.
    pub fn take_over(&mut self, given: &Given) {
        let shown = |time: Duration| match time.as_millis() {
            ms if ms % 1_000 == 0 => format!("{}s", ms / 1_000),
            ms => format!("{ms}ms"),
        };
        // An older address would count more than a new one in `-X`.
        let older = self.bootstrap_server.take();
        let older = older.map(|older| given.settings.bootstrap().unwrap_or(older));
        self.bootstrap_server = given.bootstrap_server.clone().or(older);
        self.timeout = given.timeout.map(shown).or(self.timeout.take());
        self.output = given.output.or(self.output);
        // Later commands run in other folders.
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        self.command_config =
            given.command_config.as_deref().map(absolute).or(self.command_config.take());
        for (name, value) in &given.settings.0 {
            let value = crate::store_paths::absolute(name, value);
            self.settings.insert(name.clone(), Hidden(value));
        }
    }

    /// The settings of its file, then its own.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn client_settings(&self) -> Result<Pairs, Failure> {
        let own = self.settings.iter().map(|(name, value)| (name.clone(), value.0.clone()));
        let mut own = Pairs(own.collect());
        for file in path().ok().iter().chain(&self.command_config) {
            own = own.with_stores_beside(file);
        }
        let mut settings = Pairs::of_own_client(self.command_config.as_deref())?;
        settings.0.extend(own.0);
        Ok(settings)
    }

    /// How long a command may take.
    ///
    /// # Errors
    /// The file says something else.
    pub fn timeout(&self) -> Result<Option<Duration>, Failure> {
        let wrong = |error| Failure::usage(format!("the profile's timeout: {error}"));
        self.timeout.as_deref().map(parse_duration).transpose().map_err(wrong)
    }
}

impl Profiles {
    /// The profile of this name.
    ///
    /// # Errors
    /// There is none.
    pub fn named(&self, name: &str) -> Result<&Profile, Failure> {
        self.entries.get(name).ok_or_else(|| {
            Failure::usage(format!("there is no profile {name}"))
                .with_remedy("`headwater profile list` shows them, `profile set` makes one")
        })
    }

    /// Understands the file's text.
    ///
    /// # Errors
    /// It is not what it should be; says where.
    pub fn parse(text: &str) -> Result<Self, String> {
        // The parser's own text repeats the line, which may hold a password.
        let signs_of_secrets = ["settings", "sasl", "ssl", "password", "secret"];
        toml::from_str(text).map_err(|error| {
            if !signs_of_secrets.iter().any(|word| text.contains(word)) {
                return error.to_string();
            }
            let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
            let fault = match error.message() {
                fault if fault.starts_with("invalid type") => {
                    "a value, and a name with dots, need quotes"
                }
                fault => fault,
            };
            format!("line {}: {fault}", before.matches('\n').count() + 1)
        })
    }

    /// Reads the file; one that is not there holds nothing.
    ///
    /// # Errors
    /// It cannot be read, or makes no sense.
    pub fn read(path: &Path) -> Result<Self, Failures> {
        match crate::text_file::read(path) {
            Ok(text) => Self::parse(&text).map_err(|error| wrong(path, error)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(wrong(path, error)),
        }
    }

    /// Writes the file, whole or not at all.
    ///
    /// # Errors
    /// The folder cannot be made or written.
    pub fn write(&self, path: &Path) -> Result<(), Failures> {
        let text = toml::to_string(self).map_err(|error| wrong(path, error))?;
        let folder = path.parent().unwrap_or(Path::new("."));
        let written = || {
            headwater_types::private::Access::Owner.create_dir(folder)?;
            let mut file = NamedTempFile::new_in(folder)?;
            file.write_all(text.as_bytes())?;
            file.persist(path).map_err(|error| error.error)
        };
        written().map_err(|error| wrong(path, error))?;
        Ok(())
    }
}

fn wrong(path: &Path, error: impl std::fmt::Display) -> Failures {
    Failure::failed(format!("{}: {error}", path.display())).into()
}

/// Where the file is: `HEADWATER_PROFILES`, else below the user's folder for configuration.
///
/// # Errors
/// Nothing says where that is.
pub fn path() -> Result<PathBuf, Failures> {
    let folder = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let below = |folder: PathBuf| folder.join("headwater/profiles.toml");
    folder("HEADWATER_PROFILES")
        .or_else(|| folder("XDG_CONFIG_HOME").map(below))
        .or_else(|| folder("HOME").map(|home| below(home.join(".config"))))
        .ok_or_else(|| {
            let text = "no place for profiles: neither HEADWATER_PROFILES nor HOME is set";
            Failure::failed(text).into()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/profiles.toml");
        assert_eq!(Profiles::read(&path).unwrap(), Profiles::default());
        let mut profiles = Profiles { current: Some("a.b".to_owned()), ..Default::default() };
        let given = Given {
            bootstrap_server: Some("[::1]:9092".to_owned()),
            timeout: Some(Duration::from_millis(1_500)),
            ..Default::default()
        };
        profiles.entries.entry("a.b".to_owned()).or_default().take_over(&given);
        profiles.write(&path).unwrap();
        assert_eq!(Profiles::read(&path).unwrap(), profiles);
        let later = Given { output: Some(Format::Json), ..Default::default() };
        let profile = profiles.entries.get_mut("a.b").unwrap();
        profile.take_over(&later);
        assert_eq!(profile.bootstrap_server.as_deref(), Some("[::1]:9092"), "it stays");
        assert_eq!(profile.timeout().unwrap(), Some(Duration::from_millis(1_500)));
    }

    #[test]
    fn a_word_that_nobody_knows_is_told_with_its_line() {
        let error = Profiles::parse("[profiles.a]\nbootstrap.servers = \"x\"").unwrap_err();
        assert!(error.contains("line 2"), "{error}");
        for line in ["'sasl.password' = 4711", "'sasl.password' = '4711", "sasl.password = '4711'"]
        {
            let error = Profiles::parse(&format!("[profiles.a.settings]\n{line}")).unwrap_err();
            assert!(error.contains("line 2") && !error.contains("4711"), "{error}");
        }
    }
}
