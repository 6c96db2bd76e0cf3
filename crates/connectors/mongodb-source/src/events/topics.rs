//! The topic for a database and a collection.

use super::settings::{PREFIX, SEPARATOR, SUFFIX, TOPIC_MAP};
use headwater_connector::internal::{Needed, Pattern};
use headwater_connector::{ByteString, Finding, Settings};
use headwater_mongodb::parse;
use std::collections::BTreeMap;

/// The task forgets all topics when it has so many.
const TOPICS_MAX: usize = 10_000;

/// Further topics count as shared.
const OWNERS_MAX: usize = 100_000;

pub(super) struct Topics {
    separator: String,
    ends: [Option<String>; 2],
    /// By `database`, `database.collection` or `*`.
    exact: BTreeMap<String, String>,
    templates: Vec<(Pattern, String)>,
    known: BTreeMap<String, ByteString>,
    /// The database and the collection of each topic. It is `None` if several share the topic.
    owners: BTreeMap<ByteString, Option<[String; 2]>>,
}

impl Topics {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let refuse = |reason: String| Finding::new(TOPIC_MAP.name, reason);
        let mut topics = Self {
            separator: settings.text(SEPARATOR).to_owned(),
            ends: [PREFIX, SUFFIX].map(|it| settings.get(it).map(str::to_owned)),
            exact: BTreeMap::new(),
            templates: Vec::new(),
            known: BTreeMap::new(),
            owners: BTreeMap::new(),
        };
        for (name, topic) in
            parse::document(settings.get(TOPIC_MAP).unwrap_or("{}")).map_err(refuse)?
        {
            let topic = topic
                .as_str()
                .ok_or_else(|| refuse(format!("the topic for {name} is no string")))?;
            match name.strip_prefix('/') {
                _ if topic.is_empty() => {}
                None => drop(topics.exact.insert(name, topic.to_owned())),
                Some(_) if topics.expand(topic, "", "").contains(['{', '}']) => {
                    return Err(refuse(format!("{topic} has an unknown variable")));
                }
                Some(pattern) => {
                    let whole = Pattern::whole(pattern);
                    topics.templates.push((whole.map_err(refuse)?, topic.to_owned()));
                }
            }
        }
        Ok(topics)
    }

    /// An event about a whole database has no collection.
    pub fn get(&mut self, database: &str, collection: &str) -> ByteString {
        let name = join(&[database, collection], ".");
        if let Some(topic) = self.known.get(&name) {
            return topic.clone();
        }
        let under = |first: &str| join(&[first, collection], &self.separator);
        let template = || self.templates.iter().find(|(regex, _)| regex.matches(&name));
        let middle = (self.exact.get(&name).cloned())
            .or_else(|| self.exact.get(database).map(|it| under(it)))
            .or_else(|| template().map(|(_, it)| self.expand(it, database, collection)))
            .or_else(|| self.exact.get("*").cloned())
            .unwrap_or_else(|| under(database));
        let [prefix, suffix] = self.ends.each_ref().map(|it| it.as_deref().unwrap_or_default());
        let topic = join(&[prefix, &middle, suffix], &self.separator);
        let topic = ByteString::from(headwater_debezium::names::topic(&topic));
        if self.known.len() == TOPICS_MAX {
            self.known.clear();
        }
        self.known.insert(name, topic.clone());
        topic
    }

    /// Notes that a collection has this topic. An `_id` is unique only within its collection.
    pub fn needed(&mut self, topic: &ByteString, database: &str, collection: &str) -> Needed {
        let name = [database, collection];
        if self.owners.len() < OWNERS_MAX {
            self.owners.entry(topic.clone()).or_insert_with(|| Some(name.map(str::to_owned)));
        }
        let Some(owner) = self.owners.get_mut(topic) else { return Needed::All };
        owner.take_if(|it| *it != name);
        if owner.is_some() { Needed::LastOfKey } else { Needed::All }
    }

    fn expand(&self, template: &str, database: &str, collection: &str) -> String {
        let separator = &self.separator;
        let beside = if collection.is_empty() { "" } else { separator };
        template
            .replace("{sep}", separator)
            .replace("{sep_coll}", &format!("{beside}{{coll}}"))
            .replace("{coll_sep}", &format!("{{coll}}{beside}"))
            .replace("{sep_coll_sep}", &format!("{beside}{{coll}}{beside}"))
            .replace("{db}", database)
            .replace("{coll}", collection)
    }
}

fn join(parts: &[&str], separator: &str) -> String {
    parts.iter().copied().filter(|it| !it.is_empty()).collect::<Vec<_>>().join(separator)
}
