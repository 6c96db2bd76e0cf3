//! The settings of one connector, checked against each other.

use crate::settings::*;
use crate::tables::Selection;
use crate::time::Times;
use headwater_connector::{Finding, Settings};
use headwater_jdbc::Url;
use std::time::Duration;

const TOPIC_LENGTH_MAX: usize = 249;

pub(crate) struct Config<'a> {
    pub settings: &'a Settings,
    pub url: Url,
    pub query: Option<&'a str>,
    pub selection: Selection<'a>,
    pub times: Times,
    pub uses_time: bool,
    pub uses_id: bool,
    pub suffix: &'a str,
    /// The `LIMIT` of `query.suffix`.
    pub page_rows: Option<u64>,
}

impl<'a> Config<'a> {
    pub(crate) fn new(settings: &'a Settings) -> Result<Self, Finding> {
        let mode = settings.text(MODE);
        let (suffix, page_rows) = match settings.text(QUERY_SUFFIX) {
            suffix if mode == "bulk" => (suffix, None),
            suffix => split_limit(suffix)?,
        };
        let url = Url::new(settings)?;
        let database = match &url.target {
            headwater_jdbc::Target::Postgres(target) => Some(target.database.clone()),
            _ => None,
        };
        let config = Self {
            settings,
            url,
            query: query(settings),
            selection: Selection::new(settings, database.as_deref())?,
            times: Times::new(settings)?,
            uses_time: mode.starts_with("timestamp"),
            uses_id: mode.ends_with("incrementing"),
            suffix,
            page_rows,
        };
        config.check()?;
        Ok(config)
    }

    fn check(&self) -> Result<(), Finding> {
        let (has, is_query) = (|it| self.settings.get(it).is_some(), self.query.is_some());
        let prefix = self.settings.text(TOPIC_PREFIX);
        let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        let for_tables = [WHITELIST, BLACKLIST, INCLUDE, EXCLUDE, ID_MAPPING, TIME_MAPPING];
        let (setting, rule) = if prefix.len() > TOPIC_LENGTH_MAX || !prefix.chars().all(is_legal) {
            (TOPIC_PREFIX, "use at most 249 letters, digits, dots, underscores and hyphens")
        } else if is_query && prefix.is_empty() {
            (TOPIC_PREFIX, "a query needs it as its topic")
        } else if has(QUERY) && has(QUERY_MASKED) {
            (QUERY, "set either query or query.masked")
        } else if let Some(setting) = for_tables.into_iter().find(|it| is_query && has(*it)) {
            (setting, "it does not apply to a query: remove one of them")
        } else if self.uses_time && !has(TIME_COLUMNS) && !has(TIME_MAPPING) {
            (TIME_COLUMNS, "this mode needs it")
        } else if self.uses_id && is_query && !has(ID_COLUMN) {
            (ID_COLUMN, "this mode needs it for a query")
        } else {
            return Ok(());
        };
        Err(Finding::new(setting.name, rule))
    }

    pub(crate) fn is_bulk(&self) -> bool {
        !self.uses_time && !self.uses_id
    }

    pub(crate) fn is_aiven(&self) -> bool {
        self.settings.given().get("connector.class").is_some_and(|it| it.contains("io.aiven."))
    }

    pub(crate) fn is_query_masked(&self) -> bool {
        self.settings.get(QUERY_MASKED).is_some()
    }

    /// A negative number means no limit.
    pub(crate) fn duration(&self, millis: headwater_connector::Setting) -> Duration {
        self.settings.number(millis).try_into().map_or(Duration::MAX, Duration::from_millis)
    }
}

pub(crate) fn query(settings: &Settings) -> Option<&str> {
    let query = settings.get(QUERY_MASKED).or(settings.get(QUERY))?;
    Some(query.trim_end_matches(|it: char| it == ';' || it.is_whitespace()))
}

/// A limit in the SQL could end a result between two rows with the same timestamp, so it becomes the size of a page.
fn split_limit(suffix: &str) -> Result<(&str, Option<u64>), Finding> {
    let lower = suffix.to_ascii_lowercase();
    let words: Vec<_> =
        lower.split([' ', '\t', '\r', '\n', ';']).filter(|it| !it.is_empty()).collect();
    let rows = match words.as_slice() {
        ["limit", rows] | ["fetch", "first" | "next", rows, "row" | "rows", "only"] => {
            rows.parse().ok()
        }
        _ if ["limit", "fetch", "offset"].iter().any(|word| lower.contains(word)) => None,
        _ => return Ok((suffix, None)),
    };
    let rule = "it could skip rows: write it as LIMIT n, with n above 0";
    let rows =
        rows.filter(|rows: &u32| *rows > 0).ok_or_else(|| Finding::new(QUERY_SUFFIX.name, rule))?;
    Ok(("", Some(rows.into())))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn settings(more: &[(&str, &str)]) -> Settings {
        let base =
            [("connection.url", "jdbc:postgresql://db/shop?user=a"), ("mode", "incrementing")];
        let given = base.iter().chain(more).map(|it| (it.0.to_owned(), it.1.to_owned()));
        Settings::parse(&TABLE, &given.collect()).unwrap()
    }

    #[test]
    fn settings_that_cannot_be_honoured_are_named() {
        let query =
            [("query", "select 1"), ("topic.prefix", "t"), ("incrementing.column.name", "id")];
        for (base, name, value, named) in [
            (&[][..], "topic.prefix", "a b", "topic.prefix"),
            (&[], "query", "select 1", "topic.prefix"),
            (&[], "mode", "timestamp", "timestamp.column.name"),
            (&[], "query.suffix", "limit 5 offset 5", "query.suffix"),
            (&[], "query.suffix", "limit 0", "query.suffix"),
            (&[], "db.timezone", "Mars/Olympus", "db.timezone"),
            (&[], "table.types", "SYNONYM", "table.types"),
            (&[], "table.include.list", "(", "table.include.list"),
            (&[], "incrementing.column.mapping", "orders", "incrementing.column.mapping"),
            (&query, "table.blacklist", "secrets", "table.blacklist"),
            (&query, "query.masked", "select 2", "query"),
            (&query, "incrementing.column.name", "", "incrementing.column.name"),
        ] {
            let settings = settings(&[base, &[(name, value)]].concat());
            assert_eq!(Config::new(&settings).err().unwrap().name, named, "{name}={value}");
        }
    }

    #[test]
    fn a_limit_becomes_the_size_of_a_page() {
        assert_eq!(split_limit("LIMIT 10;"), Ok(("", Some(10))));
        assert_eq!(split_limit("fetch first 7 rows only"), Ok(("", Some(7))));
        assert_eq!(split_limit("/* report */"), Ok(("/* report */", None)));
    }
}
