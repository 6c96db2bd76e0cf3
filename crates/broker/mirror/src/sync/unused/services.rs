//! Recognises the topics of the registry, Connect and SQL, and the records that these services write without a user.

use headwater_metadata::image::{Image, TopicImage};

const SQL_PREFIX: &str = "_headwater-sql-";
const CATALOG_ENDING: &str = "_catalog";
const LOG_ENDING: &str = "ksql_processing_log";
const LOG_STREAM_KEY: &[u8] = b"source/KSQL_PROCESSING_LOG";

/// The content of a service's topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Schemas,
    Connectors,
    Statuses,
    Catalog,
    /// Connect's offsets, or SQL's processing log. Each record is a user's.
    Data,
}

impl Content {
    /// Whether a record with this key exists only because a user has used the service.
    pub fn is_user_state(self, key: &[u8]) -> bool {
        let is_own = match self {
            Self::Schemas => key.starts_with(br#"{"keytype":"NOOP""#),
            Self::Connectors => key == b"session-key",
            Self::Statuses => key.starts_with(b"status-registry-"),
            Self::Catalog => key.strip_prefix(b"creator/").unwrap_or(key) == LOG_STREAM_KEY,
            Self::Data => false,
        };
        !is_own
    }
}

/// The topics of the service that has its definitions in `main`, which comes first. Empty for any other topic.
///
/// A broker does not know the services' settings, so the names decide. A service needs all its topics, so they are
/// replaced together or not at all.
pub(super) fn topics_of<'a>(image: &'a Image, main: &TopicImage) -> Vec<(&'a TopicImage, Content)> {
    let is_compacted = main.configs.get("cleanup.policy").is_some_and(|it| &**it == "compact");
    if !is_compacted {
        return Vec::new();
    }
    let names = names_of(&main.name, |name| image.topic_named(name).is_some());
    let found = names.into_iter().filter_map(|(name, content)| {
        let topic: &TopicImage = image.topic_named(&name)?;
        Some((topic, content))
    });
    found.collect()
}

fn names_of(main: &str, exists: impl Fn(&str) -> bool) -> Vec<(String, Content)> {
    if let Some(id) = main.strip_prefix(SQL_PREFIX).and_then(|it| it.strip_suffix(CATALOG_ENDING)) {
        return vec![
            (main.to_owned(), Content::Catalog),
            (format!("{id}{LOG_ENDING}"), Content::Data),
        ];
    }
    if let Some(start) = main.strip_suffix("configs").or_else(|| main.strip_suffix("config")) {
        let find = |endings: [&str; 2]| {
            endings.into_iter().map(|ending| format!("{start}{ending}")).find(|name| exists(name))
        };
        if let Some((offsets, statuses)) =
            find(["offsets", "offset"]).zip(find(["status", "statuses"]))
        {
            let own = (main.to_owned(), Content::Connectors);
            return vec![own, (offsets, Content::Data), (statuses, Content::Statuses)];
        }
    }
    Vec::from_iter(main.contains("schemas").then(|| (main.to_owned(), Content::Schemas)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_known_by_the_names_of_all_its_topics() {
        let names = |main| {
            let exists = |name: &str| ["g-offsets", "g-status", "app-status"].contains(&name);
            names_of(main, exists).into_iter().map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(names("g-configs"), ["g-configs", "g-offsets", "g-status"]);
        assert_eq!(names("_schemas"), ["_schemas"]);
        let catalog = "_headwater-sql-default__catalog";
        assert_eq!(names(catalog), [catalog, "default_ksql_processing_log"]);
        for other in ["app-configs", "g-status", "orders", "default_ksql_processing_log"] {
            assert!(names(other).is_empty(), "{other}");
        }
    }

    #[test]
    fn an_unknown_record_is_user_state() {
        for (content, own, users) in [
            (Content::Schemas, r#"{"keytype":"NOOP","magic":0}"#, r#"{"keytype":"CONFIG"}"#),
            (Content::Connectors, "session-key", "connector-session-key"),
            (Content::Statuses, "status-registry-a:1", "status-connector-a"),
            (Content::Catalog, "source/KSQL_PROCESSING_LOG", "source/ORDERS"),
        ] {
            let found = [own, users, ""].map(|key| content.is_user_state(key.as_bytes()));
            assert_eq!(found, [false, true, true], "{content:?}");
        }
    }
}
