//! The connection, and the rules for each topic.

use crate::rules::Rules;
use crate::settings::{OVERRIDE, PER_TOPIC, URI};
use headwater_connector::{Finding, Properties, Setting, Settings};
use headwater_mongodb::login::Login;
use headwater_mongodb::settings::{CONNECTION, login};
use mongodb::bson::{RawDocumentBuf, raw::cstr, rawdoc};
use mongodb::options::Acknowledgment;
use std::collections::BTreeMap;
use std::time::Duration;

/// The wait for a majority, unless the connection string has `wtimeoutMS`. The worker then retries.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Config {
    pub login: Login,
    pub write_concern: RawDocumentBuf,
    /// The connection string asks for a number of members, which the task does not follow.
    pub ignores_w: bool,
    /// The names in the setting `topics`. A pattern gives none.
    topics: Vec<String>,
    /// It may be incomplete if each topic has overrides.
    base: Result<Rules, Finding>,
    overridden: BTreeMap<String, Rules>,
}

impl Config {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let login = Login::parse(URI, settings.text(URI))?;
        Self::with(settings, (login, URI), Rules::new(settings), overridden(settings)?)
    }

    pub fn of_debezium(settings: &Settings) -> Result<Self, Finding> {
        let login = (login(settings)?, CONNECTION);
        Self::with(settings, login, Rules::of_debezium(settings), BTreeMap::new())
    }

    fn with(
        settings: &Settings,
        (login, setting): (Login, Setting),
        base: Result<Rules, Finding>,
        overridden: BTreeMap<String, Rules>,
    ) -> Result<Self, Finding> {
        let given = login.parsed.write_concern.clone().unwrap_or_default();
        if matches!(given.w, Some(Acknowledgment::Custom(_))) {
            let rule = "a write concern with tags may not survive a failover: set w=majority";
            return Err(Finding::new(setting.name, rule));
        }
        let timeout = given.w_timeout.unwrap_or(MAJORITY_TIMEOUT).as_millis();
        let timeout = i32::try_from(timeout).unwrap_or(i32::MAX);
        let mut write_concern = rawdoc! {"w": "majority", "wtimeout": timeout};
        if given.journal == Some(true) {
            write_concern.append(cstr!("j"), true);
        }
        let topics = settings.given().get("topics").into_iter().flat_map(|it| it.split(','));
        let topics = topics.map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect();
        let ignores_w = matches!(given.w, Some(Acknowledgment::Nodes(_)));
        let config = Self { login, write_concern, ignores_w, topics, base, overridden };
        config.in_use()?;
        Ok(config)
    }

    /// `topic` is the name after the transforms.
    pub fn rules(&self, topic: &str) -> Result<&Rules, Finding> {
        self.overridden.get(topic).map_or_else(|| self.base.as_ref().map_err(Clone::clone), Ok)
    }

    /// The rules that the config's topics use.
    pub fn in_use(&self) -> Result<Vec<&Rules>, Finding> {
        let mut all: Vec<_> = self.overridden.values().collect();
        if self.topics.is_empty() || self.topics.iter().any(|it| !self.overridden.contains_key(it))
        {
            all.push(self.base.as_ref().map_err(Clone::clone)?);
        }
        Ok(all)
    }
}

fn overridden(settings: &Settings) -> Result<BTreeMap<String, Rules>, Finding> {
    let prefix = OVERRIDE.name.trim_end_matches('*');
    let mut topics = BTreeMap::<&str, Properties>::new();
    for (key, value) in settings.given() {
        let Some(rest) = key.strip_prefix(prefix) else { continue };
        // A topic's name may have dots, so the longest name of a setting counts.
        let mut splits =
            rest.match_indices('.').filter_map(|(at, _)| rest.get(..at).zip(rest.get(at + 1..)));
        let split = splits.find(|(_, name)| PER_TOPIC.iter().any(|it| it.has_name(name)));
        let rule = "it does not end with a setting that a topic may override";
        let (topic, name) = split.ok_or_else(|| Finding::new(key, rule))?;
        let own = topics.entry(topic).or_insert_with(|| settings.given().clone());
        own.insert(name.to_owned(), value.clone());
    }
    let rules = |(topic, own): (&str, Properties)| {
        let place = |it: Finding| Finding::new(format!("{prefix}{topic}.{}", it.name), it.message);
        let first = |all: Vec<Finding>| all.into_iter().next().unwrap_or(Finding::new("", ""));
        let rules = Settings::parse(PER_TOPIC, &own).map_err(first).and_then(|it| Rules::new(&it));
        Ok((topic.to_owned(), rules.map_err(place)?))
    };
    topics.into_iter().map(rules).collect()
}
