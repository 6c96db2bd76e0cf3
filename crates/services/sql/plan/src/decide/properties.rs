//! The `WITH` clause of a stream or a table.

use super::{Environment, NewTopic, TopicInfo};
use crate::runtime::refusal;
use crate::{Source, TimeColumn, Windowing};
use headwater_sql_formats::{Format, FormatSpec, Part};
use headwater_sql_syntax::{Property, SourceKind, SqlError, parse_duration_ms, parse_name};

/// The properties of every stream and table, beside the options of the formats.
const COMMON: [&str; 11] = [
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "RETENTION_MS",
    "FORMAT",
    "KEY_FORMAT",
    "VALUE_FORMAT",
    "WRAP_SINGLE_VALUE",
    "TIMESTAMP",
    "TIMESTAMP_FORMAT",
    OLD_FULL_NAME,
];
/// An older name of `VALUE_SCHEMA_FULL_NAME`.
const OLD_FULL_NAME: &str = "VALUE_AVRO_SCHEMA_FULL_NAME";
const TOPIC_NAME_BYTES_MAX: usize = 249;

#[derive(Clone, Copy)]
pub(super) struct Properties<'a>(pub &'a [Property]);

impl<'a> Properties<'a> {
    /// The clause of a `CREATE`, which may also have the properties `more`.
    pub fn of_source(list: &'a [Property], more: &[&str]) -> Result<Self, SqlError> {
        let options = ["KEY", "VALUE"]
            .into_iter()
            .flat_map(|part| FormatSpec::OPTIONS.map(|option| format!("{part}_{option}")));
        let known = COMMON.iter().chain(more).map(|name| (*name).to_owned()).chain(options);
        Self::checked(list, &Vec::from_iter(known))
    }

    pub fn checked(list: &'a [Property], known: &[String]) -> Result<Self, SqlError> {
        for (index, Property { name, .. }) in list.iter().enumerate() {
            let is_same = |other: &str| other.eq_ignore_ascii_case(&name.text);
            if !known.iter().any(|known| is_same(known)) {
                let error = name.error(format!("this statement has no property {}", name.text));
                return Err(error.suggest(&name.text, known));
            }
            if list.iter().take(index).any(|earlier| is_same(&earlier.name.text)) {
                return Err(name.error(format!("the property {} occurs twice", name.text)));
            }
        }
        Ok(Self(list))
    }

    fn find(self, name: &str) -> Option<&'a Property> {
        self.0.iter().find(|property| property.name.text.eq_ignore_ascii_case(name))
    }

    pub fn text(self, name: &str) -> Option<String> {
        self.find(name).map(|property| property.value.text())
    }

    /// An error at a property.
    pub fn error(self, name: &str, message: impl Into<String>) -> SqlError {
        SqlError::at(self.find(name).map(|it| it.name.position).unwrap_or_default(), message)
    }

    pub fn parse<T>(
        self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, SqlError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let error = || self.error(name, format!("{name} must be {expected}, not '{text}'"));
        parse(&text).map(Some).ok_or_else(error)
    }

    /// The format that the clause names.
    pub fn format(self, part: Part) -> Result<Option<Format>, SqlError> {
        let own = format!("{}_FORMAT", part.prefix());
        if self.find("FORMAT").is_some() && self.find(&own).is_some() {
            let message = format!("FORMAT covers keys and values, so leave out FORMAT or {own}");
            return Err(self.error(&own, message));
        }
        let Some(Property { name, value }) = self.find("FORMAT").or(self.find(&own)) else {
            return Ok(None);
        };
        value.text().parse().map(Some).map_err(|error| refusal(error).or_at(name.position))
    }

    /// Adds the options of the clause to a format.
    pub fn options(self, part: Part, mut spec: FormatSpec) -> Result<FormatSpec, SqlError> {
        let name_of = |option| (format!("{}_{option}", part.prefix()), option);
        let old = (part == Part::Value).then(|| (OLD_FULL_NAME.to_owned(), "SCHEMA_FULL_NAME"));
        for (name, option) in old.into_iter().chain(FormatSpec::OPTIONS.map(name_of)) {
            if let Some(text) = self.text(&name) {
                spec.set(part, option, &text).map_err(|it| self.error(&name, it.to_string()))?;
            }
        }
        if part == Part::Value {
            let flag = |text: &str| text.to_ascii_lowercase().parse().ok();
            spec.wrap = self.parse("WRAP_SINGLE_VALUE", "true or false", flag)?;
        }
        Ok(spec)
    }

    pub fn timestamp(self) -> Result<Option<TimeColumn>, SqlError> {
        let format = self.text("TIMESTAMP_FORMAT");
        let column = self.parse("TIMESTAMP", "the name of a column", |text| {
            // The name of a column may be a reserved word here.
            Some(parse_name(text).unwrap_or_else(|_| text.to_uppercase()))
        })?;
        if column.is_none() && format.is_some() {
            return Err(self.error("TIMESTAMP_FORMAT", "TIMESTAMP_FORMAT needs TIMESTAMP"));
        }
        Ok(column.map(|column| TimeColumn { column, format }))
    }

    pub fn window(self) -> Result<Option<Windowing>, SqlError> {
        let size = self.parse("WINDOW_SIZE", "a length such as '10 SECONDS'", |text| {
            parse_duration_ms(text).ok().filter(|size| *size > 0)
        })?;
        match (self.text("WINDOW_TYPE").map(|it| it.to_ascii_uppercase()).as_deref(), size) {
            (None, None) => Ok(None),
            (Some("SESSION"), None) => Ok(Some(Windowing::Session)),
            (Some("TUMBLING"), Some(size_ms)) => Ok(Some(Windowing::Tumbling { size_ms })),
            (Some("HOPPING"), Some(size_ms)) => Ok(Some(Windowing::Hopping { size_ms })),
            (None | Some("SESSION"), Some(_)) => {
                Err(self.error("WINDOW_SIZE", "WINDOW_SIZE needs the type TUMBLING or HOPPING"))
            }
            (Some(kind @ ("TUMBLING" | "HOPPING")), None) => {
                Err(self.error("WINDOW_TYPE", format!("a {kind} window needs WINDOW_SIZE")))
            }
            (Some(_), _) => {
                Err(self.error("WINDOW_TYPE", "WINDOW_TYPE must be TUMBLING, HOPPING or SESSION"))
            }
        }
    }

    /// The topic to create for a source, unless it exists. A sink takes its counts from `model`.
    pub fn topic(
        self,
        source: &Source,
        model: Option<TopicInfo>,
        window_retention_ms: Option<i64>,
        environment: &Environment<'_>,
    ) -> Result<Option<NewTopic>, SqlError> {
        let name = &source.topic;
        if !is_legal(name) || name.len() > TOPIC_NAME_BYTES_MAX || [".", ".."].contains(&&**name) {
            let rule = format!("1 to {TOPIC_NAME_BYTES_MAX} letters, digits, '.', '_' or '-'");
            let message = format!("'{name}' cannot name a topic: KAFKA_TOPIC needs {rule}");
            return Err(self.error("KAFKA_TOPIC", message));
        }
        let positive = "a whole number above 0";
        let partitions =
            self.parse("PARTITIONS", positive, |it| it.parse().ok().filter(|it: &i32| *it > 0))?;
        let replicas =
            self.parse("REPLICAS", positive, |it| it.parse().ok().filter(|it: &i16| *it > 0))?;
        let retention = self.parse("RETENTION_MS", "milliseconds, or -1", |it| {
            it.parse().ok().filter(|it: &i64| *it >= -1)
        })?;
        let policy = match (source.kind, source.window) {
            (SourceKind::Stream, _) => "delete",
            (SourceKind::Table, Some(_)) => "compact,delete",
            (SourceKind::Table, None) if retention.is_none() => "compact",
            (SourceKind::Table, None) => {
                let message = "a table without windows keeps its rows, so it takes no RETENTION_MS";
                return Err(self.error("RETENTION_MS", message));
            }
        };
        if let Some(found) = environment.topics.get(name) {
            let counts = [
                ("PARTITIONS", partitions, found.partitions),
                ("REPLICAS", replicas.map(i32::from), found.replicas.into()),
            ];
            for (property, asked, found) in counts {
                if let Some(asked) = asked.filter(|asked| *asked != found) {
                    let message =
                        format!("{property} is {asked}, but the topic '{name}' has {found}");
                    return Err(self.error(property, message));
                }
            }
            return Ok(None);
        }
        let Some(partitions) = partitions.or(model.map(|model| model.partitions)) else {
            let message = format!("the topic '{name}' does not exist: add PARTITIONS to create it");
            return Err(self
                .error("KAFKA_TOPIC", message)
                .suggest(name, environment.topics.keys()));
        };
        let mut configs = vec![("cleanup.policy".to_owned(), policy.to_owned())];
        // A result has the timestamp of its rows, so the broker would delete those of a backfill before anybody reads them.
        if retention.is_none() && window_retention_ms.is_some() {
            configs.push(("headwater.retention.from.arrival".to_owned(), "true".to_owned()));
        }
        let retention = retention.or(window_retention_ms);
        configs.extend(retention.map(|ms| ("retention.ms".to_owned(), ms.to_string())));
        let inherits_replicas = replicas.is_none() && model.is_some();
        let replicas = replicas.or(model.map(|model| model.replicas));
        Ok(Some(NewTopic { name: name.clone(), partitions, replicas, inherits_replicas, configs }))
    }
}

/// Whether the text has only the characters of a topic's name, and at least one.
pub(super) fn is_legal(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
}
