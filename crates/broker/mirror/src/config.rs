//! Parses a mirror's settings, and builds the client for its source cluster.

use crate::shared::Shared;
use headwater_client::{AdminClient, ClientConfig, ConfigError, Security, parse_bootstrap};
use headwater_metadata::extension::MirrorSettings;
use headwater_protocol::extension::mirror::SAVED_PREFIX;
use headwater_types::topics::INTERNAL_TOPICS;
use regex::Regex;
use std::collections::BTreeMap;
use std::time::Duration;

const BOOTSTRAP: &str = "bootstrap.servers";
const THROTTLE: &str = "mirror.replication.throttled.rate";
const REPLICATION_FACTOR: &str = "mirror.replication.factor";
const INTERVAL: &str = "mirror.sync.interval.ms";
const ACLS: &str = "mirror.sync.acls";
const TIERING: &str = "mirror.remote.storage.enable";
const QUOTAS: &str = "mirror.sync.quotas";
const QUIET: &str = "mirror.cutover.quiet.ms";

/// The settings that the mirror itself interprets. All others configure the client for the source cluster.
const OWN_SETTINGS: [&str; 12] = [
    "topics.include",
    "topics.exclude",
    "groups.include",
    "groups.exclude",
    THROTTLE,
    REPLICATION_FACTOR,
    INTERVAL,
    ACLS,
    QUOTAS,
    TIERING,
    QUIET,
    MirrorSettings::REVERSE,
];

/// Topics with these prefixes are not mirrored, because they describe the source cluster's own brokers.
const BROKER_TOPICS: [&str; 7] = [
    "__amazon_msk_canary",
    "__cluster_metadata",
    "__remote_log_metadata",
    "_confluent-balancer",
    "_confluent_balancer",
    "_confluent-metrics",
    "_confluent-telemetry",
];

const INTERVAL_MS: u32 = 5_000;
const INTERVAL_MS_MIN: u32 = 50;
const QUIET_MS: u32 = 10_000;
/// The timeout of each request that a mirror's admin clients send. The caller retries a failed request, and reports the
/// error until it succeeds.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const BOOTSTRAP_ATTEMPTS_MAX: u32 = 3;
const CLIENT_ID: &str = "headwater-mirror";

/// A mirror's parsed settings, without those that configure the client for the source cluster.
#[derive(Clone)]
pub(super) struct Config {
    /// The rate limit for copying records from the source, in bytes per second. It applies to each broker separately.
    pub throttle: Option<u64>,
    /// The replication factor of mirror topics, or -1 for this cluster's default.
    pub replication_factor: i16,
    pub interval: Duration,
    pub copies_acls: bool,
    pub copies_quotas: bool,
    /// Whether new copies use tiered storage.
    pub tiers_copies: bool,
    /// How long a source topic without a fence must stay unchanged before its cut-over.
    pub quiet_ms: u64,
    topics: Filter,
    groups: Filter,
}

impl Config {
    /// Parses the settings that control mirroring. [`connect`] checks those that configure the client for the source
    /// cluster.
    pub fn parse(settings: &MirrorSettings) -> Result<Self, String> {
        if value(settings, BOOTSTRAP).is_none() {
            return Err(format!("{BOOTSTRAP} must name the source"));
        }
        let flag =
            |name: &str| read(settings, name, "true or false", |text| text.parse::<bool>().ok());
        flag(MirrorSettings::REVERSE)?;
        let throttle = read(settings, THROTTLE, "a positive number of bytes a second", |text| {
            text.parse::<u64>().ok().filter(|rate| *rate > 0)
        })?;
        let factor = read(settings, REPLICATION_FACTOR, "-1 or a positive number", |text| {
            text.parse::<i16>().ok().filter(|factor| *factor == -1 || *factor > 0)
        })?;
        let interval = read(settings, INTERVAL, &format!("at least {INTERVAL_MS_MIN}"), |text| {
            text.parse::<u32>().ok().filter(|ms| *ms >= INTERVAL_MS_MIN)
        })?;
        let quiet_ms = read(settings, QUIET, "at least 0", |text| text.parse::<u32>().ok())?;
        Ok(Self {
            throttle,
            replication_factor: factor.unwrap_or(-1),
            interval: Duration::from_millis(u64::from(interval.unwrap_or(INTERVAL_MS))),
            copies_acls: flag(ACLS)?.unwrap_or(true),
            copies_quotas: flag(QUOTAS)?.unwrap_or(true),
            quiet_ms: u64::from(quiet_ms.unwrap_or(QUIET_MS)),
            tiers_copies: flag(TIERING)?.unwrap_or(false),
            topics: Filter::parse(settings, "topics")?,
            groups: Filter::parse(settings, "groups")?,
        })
    }

    pub fn includes_topic(&self, name: &str) -> bool {
        !INTERNAL_TOPICS.contains(&name)
            && !has_reserved_prefix(name)
            && (self.topics.includes(name) || self.includes_dead_letters(name))
    }

    /// Whether the filter itself selects the topic.
    pub fn selects_topic(&self, name: &str) -> bool {
        self.topics.includes(name)
    }

    /// The dead letters of a topic's table come along with the topic.
    fn includes_dead_letters(&self, name: &str) -> bool {
        name.strip_suffix(".iceberg-dlq").is_some_and(|topic| self.topics.includes(topic))
            && !self.topics.exclude.iter().any(|pattern| pattern.is_match(name))
    }

    pub fn includes_group(&self, name: &str) -> bool {
        self.groups.includes(name)
    }
}

/// Whether no mirror copies a topic whose name begins like this.
pub(super) fn has_reserved_prefix(name: &str) -> bool {
    name.starts_with(SAVED_PREFIX) || BROKER_TOPICS.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns a setting's value. An empty value counts as unset.
fn value<'a>(settings: &'a MirrorSettings, name: &str) -> Option<&'a str> {
    settings.get(name).filter(|text| !text.is_empty())
}

fn read<T>(
    settings: &MirrorSettings,
    name: &str,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    let Some(text) = value(settings, name) else { return Ok(None) };
    parse(text).map(Some).ok_or_else(|| format!("{name} must be {expected}"))
}

#[derive(Clone)]
struct Filter {
    /// An empty list includes all names.
    include: Vec<Regex>,
    exclude: Vec<Regex>,
}

impl Filter {
    fn parse(settings: &MirrorSettings, kind: &str) -> Result<Self, String> {
        let compiled = |name: String| -> Result<Vec<Regex>, String> {
            let compile = |pattern: &str| {
                // Compile the bare pattern first, so that `a)|(b` cannot escape the anchors.
                let whole =
                    Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
                whole.map_err(|_| format!("{name}: '{pattern}' is not a regular expression"))
            };
            patterns(settings, &name).into_iter().map(compile).collect()
        };
        Ok(Self {
            include: compiled(format!("{kind}.include"))?,
            exclude: compiled(format!("{kind}.exclude"))?,
        })
    }

    fn includes(&self, name: &str) -> bool {
        let matches = |patterns: &[Regex]| patterns.iter().any(|pattern| pattern.is_match(name));
        (self.include.is_empty() || matches(&self.include)) && !matches(&self.exclude)
    }
}

/// The regular expressions in a setting such as `topics.include`.
fn patterns<'a>(settings: &'a MirrorSettings, name: &str) -> Vec<&'a str> {
    split(settings.get(name).unwrap_or_default(), ',', ("{[", "}]"))
}

/// The same, with `a|b` as two. `(a|b)` stays one.
pub(super) fn alternatives<'a>(settings: &'a MirrorSettings, name: &str) -> Vec<&'a str> {
    let patterns = patterns(settings, name).into_iter();
    patterns.flat_map(|pattern| split(pattern, '|', ("([", ")]"))).collect()
}

/// Splits at each `separator` that is neither escaped nor inside these kinds of brackets.
fn split<'a>(list: &'a str, separator: char, (opening, closing): (&str, &str)) -> Vec<&'a str> {
    let (mut patterns, mut start, mut depth, mut is_escaped) =
        (Vec::<&str>::new(), 0, 0_usize, false);
    for (at, letter) in list.char_indices() {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            _ if opening.contains(letter) => depth += 1,
            _ if closing.contains(letter) => depth = depth.saturating_sub(1),
            _ if letter == separator && depth == 0 => {
                patterns.extend(list.get(start..at));
                start = at + 1;
            }
            _ => {}
        }
    }
    patterns.extend(list.get(start..));
    patterns.into_iter().map(str::trim).filter(|pattern| !pattern.is_empty()).collect()
}

/// Builds a new client for the source cluster. The error contains no secret.
pub(super) fn connect(shared: &Shared, settings: &MirrorSettings) -> Result<AdminClient, String> {
    let mut given = settings.0.clone();
    given.retain(|name, _| !OWN_SETTINGS.contains(&name.as_str()));
    shared.host.source_client(given)
}

/// Builds a client for the source cluster from settings whose config references are resolved.
///
/// # Errors
/// A setting is unknown or invalid. The error may quote a secret.
pub fn client(mut settings: BTreeMap<String, String>) -> Result<AdminClient, ConfigError> {
    let has_timeout = ["default.api.timeout.ms", "request.timeout.ms"]
        .into_iter()
        .any(|name| settings.contains_key(name));
    let bootstrap = settings.remove(BOOTSTRAP).unwrap_or_default();
    settings.entry("client.id".to_owned()).or_insert_with(|| CLIENT_ID.to_owned());
    let (security, others) = Security::split(settings)?;
    let mut config = ClientConfig::from_properties(others).map_err(|error| match error {
        ConfigError::Unknown { name, nearest: None } => ConfigError::unknown(&name, OWN_SETTINGS),
        other => other,
    })?;
    config.bootstrap = parse_bootstrap(&security.without_scheme(&bootstrap))?;
    config.bootstrap_attempts_max = BOOTSTRAP_ATTEMPTS_MAX;
    if !has_timeout {
        config.call_timeout = CALL_TIMEOUT;
    }
    Ok(AdminClient::with_security(config, security))
}

/// Returns an admin client for the local cluster, which authenticates with the inter-broker credentials.
pub(super) fn connect_locally(shared: &Shared) -> Result<AdminClient, String> {
    let address = shared.node.address_of(shared.node.me());
    let (host, port) = address.ok_or("this broker has no address for other brokers")?;
    let config = ClientConfig::new(vec![headwater_client::Address { host, port }]);
    let config = config.client_id(CLIENT_ID).call_timeout(CALL_TIMEOUT);
    Ok(AdminClient::with_security(config, shared.host.local_security()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> MirrorSettings {
        let all = [(BOOTSTRAP, "127.0.0.1:9")].into_iter().chain(pairs.iter().copied());
        MirrorSettings(all.map(|(name, text)| (name.to_owned(), text.to_owned())).collect())
    }

    #[test]
    fn by_default_everything_but_the_brokers_own_topics_is_copied() {
        let config = Config::parse(&settings(&[])).unwrap();
        assert_eq!((config.throttle, config.replication_factor), (None, -1));
        assert!(config.copies_acls && config.copies_quotas && config.includes_group("any"));
        for name in ["orders", "_schemas", "_confluent-ksql-default__command_topic"] {
            assert!(config.includes_topic(name), "{name}");
        }
        for name in [
            "__consumer_offsets",
            "__amazon_msk_canary_state",
            "__transaction_state",
            "_confluent-metrics",
        ] {
            assert!(!config.includes_topic(name), "{name}");
        }
    }

    #[test]
    fn patterns_match_whole_names_and_an_exclusion_wins() {
        let given = [("topics.include", "a{1,2}, b.*"), ("topics.exclude", "bad")];
        let config = Config::parse(&settings(&given)).unwrap();
        let included = ["a", "aa", "aaa", "bad", "badge", "cb"].map(|it| config.includes_topic(it));
        assert_eq!(included, [true, true, false, false, true, false]);
        let list = MirrorSettings([("list".into(), r"[a,b],c\,d,,e".into())].into());
        assert_eq!(patterns(&list, "list"), ["[a,b]", r"c\,d", "e"]);
    }

    #[test]
    fn the_error_for_a_bad_value_names_the_setting() {
        for (name, text) in [
            (BOOTSTRAP, ""),
            (THROTTLE, "0"),
            (REPLICATION_FACTOR, "0"),
            (INTERVAL, "49"),
            (ACLS, "yes"),
            (MirrorSettings::REVERSE, "TRUE"),
            ("groups.exclude", "a)|(b"),
        ] {
            let error = Config::parse(&settings(&[(name, text)])).err().unwrap();
            assert!(error.starts_with(name), "{error}");
        }
    }

    #[test]
    fn the_error_for_an_unknown_setting_hides_its_value() {
        let error = client(settings(&[("passwort", "open-sesame")]).0).unwrap_err().to_string();
        assert!(error.starts_with("there is no setting passwort"), "{error}");
        assert!(!error.contains("open-sesame"), "{error}");
    }
}
