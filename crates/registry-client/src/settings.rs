//! The client's settings, by the names of Confluent's clients. No error here shows a secret.

use crate::error::RegistryError;
use crate::limits;
use headwater_client::ConfigError;
use headwater_client::core::warn_without_effect;
use headwater_client::http::{Authorization, ServiceClient};
use headwater_client::typed::Part;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// Each name may have this prefix. The URL and the settings of TLS need it.
const PREFIX: &str = "schema.registry.";
const URL: &str = "schema.registry.url";

const NAMES: &[&str] = &[
    "auto.register.schemas",
    "basic.auth.credentials.source",
    "basic.auth.user.info",
    "bearer.auth.credentials.source",
    "bearer.auth.identity.pool.id",
    "bearer.auth.logical.cluster",
    "bearer.auth.token",
    "http.connect.timeout.ms",
    "http.read.timeout.ms",
    "key.subject.name.strategy",
    "max.retries",
    "max.schemas.per.subject",
    "normalize.schemas",
    "retries.max.wait.ms",
    "retries.wait.ms",
    "use.latest.version",
    "use.schema.id",
    "value.subject.name.strategy",
];

/// Gives the subject of a record's schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    TopicName,
    /// The full name of the Avro record or the Protobuf message.
    RecordName,
    /// `TOPIC-NAME`, with that full name.
    TopicRecordName,
}

impl SubjectStrategy {
    pub(crate) fn subject(
        self,
        topic: &str,
        part: Part,
        name: Option<&str>,
    ) -> Result<String, RegistryError> {
        match (self, name) {
            (Self::TopicName, _) => Ok(format!("{topic}-{part}")),
            (Self::RecordName, Some(name)) => Ok(name.to_owned()),
            (Self::TopicRecordName, Some(name)) => Ok(format!("{topic}-{name}")),
            (_, None) => Err(RegistryError::schema(
                "the subject needs the name of a record or message, and there is none",
            )),
        }
    }
}

/// Says which schema a writer names in its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriterSchema {
    /// Its own, which it registers if the subject lacks it.
    #[default]
    Register,
    /// Its own, which the subject must have (`auto.register.schemas=false`).
    Lookup,
    /// The subject's latest version at the first record (`use.latest.version`).
    Latest,
    /// The schema with this id (`use.schema.id`).
    Id(i32),
}

pub(crate) struct Settings {
    pub service: ServiceClient,
    pub headers: Vec<(&'static str, String)>,
    pub timeout: Duration,
    pub retries: u32,
    pub pause: Duration,
    pub pause_max: Duration,
    pub cached_max: usize,
    pub normalizes: bool,
    pub writer_schema: WriterSchema,
    key_subjects: SubjectStrategy,
    value_subjects: SubjectStrategy,
}

/// Whether a setting of this name belongs to the registry's client.
pub(crate) fn reads(name: &str) -> bool {
    [PREFIX, "basic.auth.", "bearer.auth."].iter().any(|start| name.starts_with(start))
        || NAMES.contains(&name)
}

/// The given values by their names without the prefix.
struct Given(BTreeMap<String, String>);

impl Settings {
    pub fn new(properties: impl Iterator<Item = (String, String)>) -> Result<Self, ConfigError> {
        let given = Given::new(properties)?;
        let login = given.login()?;
        let urls =
            given.get("url").ok_or_else(|| ConfigError::value(URL, "", "the registry's URL"))?;
        let ssl = given.0.iter().filter(|(name, _)| name.starts_with("ssl."));
        let service = ServiceClient::from_settings(urls, ssl).map_err(|error| match error {
            ConfigError::Conflict { .. } => ConfigError::Conflict {
                what: "the registry's URL must be like localhost:8081 or https://HOST:PORT/PATH, and \
                       not begin with http:// if schema.registry.ssl.* names a store",
            },
            other => other,
        })?;
        Self::of(&given, service.with_login(login))
    }

    /// The defaults.
    pub fn over(service: ServiceClient) -> Result<Self, ConfigError> {
        Self::of(&Given::new(std::iter::empty())?, service)
    }

    fn of(given: &Given, service: ServiceClient) -> Result<Self, ConfigError> {
        let time = |name| {
            Ok::<_, ConfigError>(
                given.number::<u32>(name)?.map(|ms| Duration::from_millis(ms.into())),
            )
        };
        let header = |header, name| Some((header, given.get(name)?.to_owned()));
        let headers = [
            header("target-sr-cluster", "bearer.auth.logical.cluster"),
            header("confluent-identity-pool-id", "bearer.auth.identity.pool.id"),
        ];
        Ok(Self {
            service,
            headers: headers.into_iter().flatten().collect(),
            timeout: time("http.read.timeout.ms")?
                .filter(|time| !time.is_zero())
                .unwrap_or(limits::REQUEST_TIMEOUT)
                + time("http.connect.timeout.ms")?.unwrap_or_default(),
            retries: given.number("max.retries")?.unwrap_or(limits::RETRIES),
            pause: time("retries.wait.ms")?.unwrap_or(limits::RETRY_PAUSE),
            pause_max: time("retries.max.wait.ms")?.unwrap_or(limits::RETRY_PAUSE_MAX),
            cached_max: given.number("max.schemas.per.subject")?.unwrap_or(limits::CACHED_MAX),
            normalizes: given.flag("normalize.schemas")? == Some(true),
            writer_schema: given.writer_schema()?,
            key_subjects: given.strategy("key.subject.name.strategy")?,
            value_subjects: given.strategy("value.subject.name.strategy")?,
        })
    }

    pub fn subjects(&self, part: Part) -> SubjectStrategy {
        if part == Part::Key { self.key_subjects } else { self.value_subjects }
    }
}

impl Given {
    fn new(properties: impl Iterator<Item = (String, String)>) -> Result<Self, ConfigError> {
        let mut values = BTreeMap::new();
        for (name, value) in properties.filter(|(name, _)| reads(name)) {
            let short = name.strip_prefix(PREFIX).unwrap_or(&name);
            if short == "url" || short.starts_with("ssl.") || NAMES.contains(&short) {
                values.insert(short.to_owned(), value.trim().to_owned());
                continue;
            }
            let unknown = ConfigError::unknown(&name, NAMES.iter().copied().chain([URL]));
            match unknown {
                _ if short.starts_with("bearer.auth.") => {
                    return Err(ConfigError::not_supported(
                        &name,
                        "give a token in bearer.auth.token",
                    ));
                }
                ConfigError::Unknown { nearest: None, .. } if !short.contains("auth") => {
                    warn_without_effect(&name);
                }
                _ => return Err(unknown),
            }
        }
        Ok(Self(values))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn number<N: FromStr>(&self, name: &str) -> Result<Option<N>, ConfigError> {
        let parse =
            |value: &str| value.parse().map_err(|_| ConfigError::value(name, value, "a number"));
        self.get(name).map(parse).transpose()
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, ConfigError> {
        let parse = |value: &str| {
            value
                .to_ascii_lowercase()
                .parse()
                .map_err(|_| ConfigError::value(name, value, "true or false"))
        };
        self.get(name).map(parse).transpose()
    }

    fn login(&self) -> Result<Option<Authorization>, ConfigError> {
        let conflict = |what| Err(ConfigError::Conflict { what });
        let source = |name| self.get(name).map(str::to_ascii_uppercase);
        let (user, token) = (self.get("basic.auth.user.info"), self.get("bearer.auth.token"));
        match source("basic.auth.credentials.source").as_deref() {
            Some("USER_INFO") if user.is_none() => {
                return conflict("USER_INFO needs basic.auth.user.info");
            }
            None | Some("URL" | "USER_INFO") => {}
            _ => return conflict("basic.auth.credentials.source must be USER_INFO or URL"),
        }
        match source("bearer.auth.credentials.source").as_deref() {
            Some("STATIC_TOKEN") if token.is_none() => {
                return conflict("STATIC_TOKEN needs bearer.auth.token");
            }
            None | Some("STATIC_TOKEN") => {}
            _ => return conflict("bearer.auth.credentials.source must be STATIC_TOKEN"),
        }
        match (user, token) {
            (Some(_), Some(_)) => {
                conflict("set basic.auth.user.info or bearer.auth.token, not both")
            }
            (Some(user), _) if !user.contains(':') => {
                conflict("basic.auth.user.info must be USER:PASSWORD")
            }
            (Some(user), _) => Ok(Some(Authorization::basic(user))),
            (_, Some(token)) if !token.bytes().all(|byte| byte.is_ascii_graphic()) => {
                conflict("bearer.auth.token must be the token alone, without `Bearer` or spaces")
            }
            (_, token) => Ok(token.map(Authorization::bearer)),
        }
    }

    /// As in Confluent's serializers, an explicit `auto.register.schemas=true` counts most.
    fn writer_schema(&self) -> Result<WriterSchema, ConfigError> {
        let id = self.number::<i32>("use.schema.id")?.filter(|id| *id >= 0);
        Ok(match (self.flag("auto.register.schemas")?, id, self.flag("use.latest.version")?) {
            (Some(true), ..) => WriterSchema::Register,
            (_, Some(id), _) => WriterSchema::Id(id),
            (_, _, Some(true)) => WriterSchema::Latest,
            (Some(false), ..) => WriterSchema::Lookup,
            (None, ..) => WriterSchema::Register,
        })
    }

    fn strategy(&self, name: &str) -> Result<SubjectStrategy, ConfigError> {
        let value = self.get(name).unwrap_or("TopicNameStrategy");
        match value.rsplit('.').next() {
            Some("TopicNameStrategy") => Ok(SubjectStrategy::TopicName),
            Some("RecordNameStrategy") => Ok(SubjectStrategy::RecordName),
            Some("TopicRecordNameStrategy") => Ok(SubjectStrategy::TopicRecordName),
            _ => Err(ConfigError::value(
                name,
                value,
                "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, ConfigError> {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        Settings::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    #[test]
    fn a_protection_that_cannot_be_honoured_is_refused_without_its_secret() {
        for line in [
            "schema.registry.url=",
            "schema.registry.url=ftp://a",
            "schema.registry.url=http://u:hunter2",
            "schema.registry.ssl.truststore.location=hunter2",
            "basic.auth.user.info=hunter2",
            "basic.auth.userinfo=u:hunter2",
            "basic.auth.credentials.source=USER_INFO",
            "basic.auth.credentials.source=SASL_INHERIT",
            "bearer.auth.client.secret=hunter2",
            "bearer.auth.token=hunter2 basic.auth.user.info=u:hunter2",
        ] {
            let error = read(&format!("schema.registry.url=http://a:1 {line}")).err().expect(line);
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_settings_of_serializers_choose_the_schema() {
        let chosen = |line| read(&format!("schema.registry.url=a {line}")).unwrap().writer_schema;
        assert_eq!(chosen("use.schema.id=-1"), WriterSchema::Register);
        assert_eq!(chosen("auto.register.schemas=false"), WriterSchema::Lookup);
        assert_eq!(
            chosen("auto.register.schemas=false use.latest.version=true"),
            WriterSchema::Latest
        );
        assert_eq!(chosen("use.latest.version=true use.schema.id=7"), WriterSchema::Id(7));
        let line = "schema.registry.url=a key.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy";
        assert_eq!(read(line).unwrap().key_subjects, SubjectStrategy::RecordName);
    }
}
