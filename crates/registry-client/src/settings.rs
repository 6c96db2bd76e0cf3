//! The client's settings, by the names of Confluent's clients. No error here shows a secret.

use crate::error::RegistryError;
use crate::limits;
use headwater_client::ConfigError;
use headwater_client::internal::core::warn_without_effect;
use headwater_client::internal::http::{Authorization, ServiceClient};
use headwater_client::typed::Part;
use headwater_settings::{Kind, Properties, Setting, Settings as Checked, flag, number, text};
use std::time::Duration;

/// Each name may have this prefix. The URL and the settings of TLS need it.
const PREFIX: &str = "schema.registry.";
const URL: &str = "schema.registry.url";

const U32_MAX: i64 = u32::MAX as i64;

headwater_settings::table! {
    TABLE:
    REGISTERS = flag("auto.register.schemas");
    USER_SOURCE = text("basic.auth.credentials.source");
    USER = text("basic.auth.user.info");
    TOKEN_SOURCE = text("bearer.auth.credentials.source");
    POOL = text("bearer.auth.identity.pool.id");
    CLUSTER = text("bearer.auth.logical.cluster");
    TOKEN = text("bearer.auth.token");
    CONTEXTS = text("context.name.strategy");
    CONNECT_TIMEOUT = number("http.connect.timeout.ms", 0, U32_MAX);
    READ_TIMEOUT = number("http.read.timeout.ms", 0, U32_MAX);
    KEY_STRATEGY = text("key.subject.name.strategy").or("TopicNameStrategy");
    LATEST_TTL = Setting::new("latest.cache.ttl.sec", Kind::Int, "");
    RETRIES = number("max.retries", 0, U32_MAX);
    CACHED = number("max.schemas.per.subject", 0, i64::MAX);
    NORMALIZES = flag("normalize.schemas");
    PAUSE_MAX = number("retries.max.wait.ms", 0, U32_MAX);
    PAUSE = number("retries.wait.ms", 0, U32_MAX);
    USES_LATEST = flag("use.latest.version");
    SCHEMA_ID = Setting::new("use.schema.id", Kind::Int, "");
    VALUE_STRATEGY = text("value.subject.name.strategy").or("TopicNameStrategy");
}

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
    pub rules_interval: Duration,
    pub normalizes: bool,
    pub writer_schema: WriterSchema,
    key_subjects: SubjectStrategy,
    value_subjects: SubjectStrategy,
}

/// Whether a setting of this name belongs to the registry's client.
pub(crate) fn reads(name: &str) -> bool {
    [PREFIX, "basic.auth.", "bearer.auth."].iter().any(|start| name.starts_with(start))
        || TABLE.iter().any(|it| it.name == name)
}

impl Settings {
    pub fn new(properties: impl Iterator<Item = (String, String)>) -> Result<Self, ConfigError> {
        let given = check(properties)?;
        // Without its Java class the client would read and write in another context.
        if given
            .get(CONTEXTS)
            .is_some_and(|it| !it.is_empty() && !it.ends_with("NullContextNameStrategy"))
        {
            let fix = "end the registry's URL with /contexts/.NAME";
            return Err(ConfigError::not_supported(CONTEXTS.name, fix));
        }
        let login = login(&given)?;
        let urls = given.given().get("url").filter(|urls| !urls.is_empty());
        let urls = urls.ok_or_else(|| ConfigError::value(URL, "", "the registry's URL"))?;
        let ssl = given.given().iter().filter(|(name, _)| name.starts_with("ssl."));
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
        Self::of(&Checked::default(), service)
    }

    fn of(given: &Checked, service: ServiceClient) -> Result<Self, ConfigError> {
        let header = |header, setting| Some((header, given.get(setting)?.to_owned()));
        let headers =
            [header("target-sr-cluster", CLUSTER), header("confluent-identity-pool-id", POOL)];
        let read_timeout = given.millis(READ_TIMEOUT).filter(|time| !time.is_zero());
        Ok(Self {
            service,
            headers: headers.into_iter().flatten().collect(),
            timeout: read_timeout.unwrap_or(limits::REQUEST_TIMEOUT)
                + given.millis(CONNECT_TIMEOUT).unwrap_or_default(),
            retries: given.value(RETRIES).unwrap_or(limits::RETRIES),
            pause: given.millis(PAUSE).unwrap_or(limits::RETRY_PAUSE),
            pause_max: given.millis(PAUSE_MAX).unwrap_or(limits::RETRY_PAUSE_MAX),
            cached_max: given.value(CACHED).unwrap_or(limits::CACHED_MAX),
            // Confluent's default of -1 means never. Here it gives our default, so the time has a bound.
            rules_interval: given
                .value(LATEST_TTL)
                .map_or(limits::RULES_INTERVAL, Duration::from_secs)
                .max(limits::RULES_INTERVAL_MIN),
            normalizes: given.flag(NORMALIZES),
            writer_schema: writer_schema(given),
            key_subjects: strategy(given, KEY_STRATEGY)?,
            value_subjects: strategy(given, VALUE_STRATEGY)?,
        })
    }

    pub fn subjects(&self, part: Part) -> SubjectStrategy {
        if part == Part::Key { self.key_subjects } else { self.value_subjects }
    }
}

/// Checks the client's settings, under their names without the prefix.
fn check(properties: impl Iterator<Item = (String, String)>) -> Result<Checked, ConfigError> {
    let (mut values, names) = (Properties::new(), TABLE.iter().map(|it| it.name));
    for (name, value) in properties.filter(|(name, _)| reads(name)) {
        let short = name.strip_prefix(PREFIX).unwrap_or(&name);
        if short == "url" || short.starts_with("ssl.") || names.clone().any(|it| it == short) {
            values.insert(short.to_owned(), value.trim().to_owned());
            continue;
        }
        match ConfigError::unknown(&name, names.clone().chain([URL])) {
            _ if short.starts_with("bearer.auth.") => {
                return Err(ConfigError::not_supported(&name, "give a token in bearer.auth.token"));
            }
            ConfigError::Unknown { nearest: None, .. } if !short.contains("auth") => {
                warn_without_effect(&name)
            }
            unknown => return Err(unknown),
        }
    }
    // Callers match on the variants of Kafka's clients.
    Checked::parse(TABLE, &values).map_err(|findings| {
        let name = findings.first().map_or("", |finding| finding.name.as_str());
        let is_flag = TABLE.iter().any(|it| it.name == name && it.kind == Kind::Boolean);
        let value = values.get(name).map_or("", String::as_str);
        ConfigError::value(name, value, if is_flag { "true or false" } else { "a number" })
    })
}

fn login(given: &Checked) -> Result<Option<Authorization>, ConfigError> {
    let conflict = |what| Err(ConfigError::Conflict { what });
    let source = |setting| given.get(setting).map(str::to_ascii_uppercase);
    let (user, token) = (given.get(USER), given.get(TOKEN));
    match source(USER_SOURCE).as_deref() {
        Some("USER_INFO") if user.is_none() => {
            return conflict("USER_INFO needs basic.auth.user.info");
        }
        None | Some("URL" | "USER_INFO") => {}
        _ => return conflict("basic.auth.credentials.source must be USER_INFO or URL"),
    }
    match source(TOKEN_SOURCE).as_deref() {
        Some("STATIC_TOKEN") if token.is_none() => {
            return conflict("STATIC_TOKEN needs bearer.auth.token");
        }
        None | Some("STATIC_TOKEN") => {}
        _ => return conflict("bearer.auth.credentials.source must be STATIC_TOKEN"),
    }
    match (user, token) {
        (Some(_), Some(_)) => conflict("set basic.auth.user.info or bearer.auth.token, not both"),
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
fn writer_schema(given: &Checked) -> WriterSchema {
    let id = given.value::<i32>(SCHEMA_ID).filter(|id| *id >= 0);
    match (given.value::<bool>(REGISTERS), id, given.flag(USES_LATEST)) {
        (Some(true), ..) => WriterSchema::Register,
        (_, Some(id), _) => WriterSchema::Id(id),
        (_, _, true) => WriterSchema::Latest,
        (Some(false), ..) => WriterSchema::Lookup,
        (None, ..) => WriterSchema::Register,
    }
}

fn strategy(given: &Checked, setting: Setting) -> Result<SubjectStrategy, ConfigError> {
    let value = given.text(setting);
    match value.rsplit('.').next() {
        Some("TopicNameStrategy") => Ok(SubjectStrategy::TopicName),
        Some("RecordNameStrategy") => Ok(SubjectStrategy::RecordName),
        Some("TopicRecordNameStrategy") => Ok(SubjectStrategy::TopicRecordName),
        _ => Err(ConfigError::value(
            setting.name,
            value,
            "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy",
        )),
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
            "context.name.strategy=com.example.ByRegion",
            "bearer.auth.token=hunter2 basic.auth.user.info=u:hunter2",
        ] {
            let error = read(&format!("schema.registry.url=http://a:1 {line}")).err().expect(line);
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_pause_between_checks_of_the_rules_has_bounds() {
        for (line, seconds) in [
            ("", 60),
            ("latest.cache.ttl.sec=-1", 60),
            ("latest.cache.ttl.sec=0", 1),
            ("latest.cache.ttl.sec=5", 5),
        ] {
            let settings = read(&format!("schema.registry.url=a {line}")).unwrap();
            assert_eq!(settings.rules_interval.as_secs(), seconds, "{line}");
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
