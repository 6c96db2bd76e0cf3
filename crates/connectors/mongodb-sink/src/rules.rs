//! Turns a record into the statements that write it. It does no I/O, and reads no clock.

use crate::cdc::Handler;
use crate::documents::{Nulls, Parts};
use crate::ids::{Ids, Position};
use crate::namespace::Namespace;
use crate::processors::Chain;
use crate::settings::*;
use crate::statement::{Encoded, Statement};
use crate::strategy::Strategy;
use crate::time_series::TimeSeries;
use headwater_connector::{Finding, Setting, Settings};
use headwater_mongodb::server::Name;
use mongodb::bson::DateTime;
use std::time::Duration;

/// The original ignores these beside a handler, although they place or hide data.
const NOT_FOR_EVENTS: &[Setting] = &[
    CHAIN,
    KEY_LIST,
    VALUE_LIST,
    RENAME_MAPPING,
    RENAME_REGEXP,
    ID_STRATEGY,
    STRATEGY,
    TIME_FIELD,
];

/// The settings for one topic.
pub(crate) struct Rules {
    pub namespace: Namespace,
    mode: Mode,
    nulls: Nulls,
    pub time_series: Option<TimeSeries>,
    /// 0 is no limit.
    pub batch_size: usize,
    /// The task pauses for this time after so many commands.
    pub pause: Option<(Duration, u64)>,
    /// Without it, the worker decides.
    pub tolerates_errors: Option<bool>,
}

enum Mode {
    Documents { ids: Ids, chain: Chain, write: Strategy, delete: Option<Strategy> },
    Events { handler: Handler, removes_nulls: bool },
}

/// The result for a record.
pub(crate) enum Outcome {
    Write(Name, Vec<Encoded>),
    /// The record is an event of this kind, for which there is no write.
    Ignore(String),
}

impl Rules {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let time_series = TimeSeries::new(settings)?;
        let mode = match (Handler::new(settings), first_changed(settings, NOT_FOR_EVENTS)) {
            (Some(_), Some(name)) => {
                let rule = format!("it has no effect together with {}: remove it", HANDLER.name);
                return Err(Finding::new(name, rule));
            }
            (Some(handler), None) => {
                Mode::Events { handler, removes_nulls: settings.flag(HANDLER_NULLS) }
            }
            (None, _) => {
                let ids = Ids::new(settings)?;
                let (write, delete) = Strategy::both(settings, &ids)?;
                Mode::Documents { chain: Chain::new(settings, &ids)?, ids, write, delete }
            }
        };
        let tolerates_errors = settings.get(TOLERANCE).map(|it| it != "none");
        let given = |name| settings.given().get(name).map_or("", |it| it.trim());
        if tolerates_errors == Some(true)
            && !given("errors.deadletterqueue.topic.name").is_empty()
            && !given("errors.tolerance").eq_ignore_ascii_case("all")
        {
            let rule = "dead letters are written only with errors.tolerance=all: set that too";
            return Err(Finding::new(TOLERANCE.name, rule));
        }
        let number = |setting| settings.number(setting).unsigned_abs();
        let pause = (Duration::from_millis(number(PAUSE)), number(PAUSE_EVERY));
        Ok(Self {
            namespace: Namespace::new(settings)?,
            mode,
            nulls: if settings.flag(DEFAULTS) { Nulls::Default } else { Nulls::Keep },
            time_series,
            batch_size: usize::try_from(number(BATCH_SIZE)).unwrap_or(0),
            pause: Some(pause).filter(|(time, every)| !time.is_zero() && *every > 0),
            tolerates_errors,
        })
    }

    pub fn of_debezium(settings: &Settings) -> Result<Self, Finding> {
        Ok(Self {
            namespace: Namespace::of_debezium(settings)?,
            mode: Mode::Events { handler: Handler::Rows, removes_nulls: false },
            nulls: Nulls::Keep,
            time_series: None,
            batch_size: usize::try_from(settings.number(DEBEZIUM_BATCH_SIZE)).unwrap_or(0),
            pause: None,
            tolerates_errors: None,
        })
    }

    /// Whether a document, filter or name comes from a record's key.
    pub fn uses_keys(&self) -> bool {
        let Mode::Documents { ids, delete: None, .. } = &self.mode else { return true };
        ids.is_from_key() || self.namespace.uses_key() || self.actions().contains(&"remove")
    }

    /// Whether a record replaces the document of an earlier one.
    pub fn copies_table(&self) -> bool {
        let Mode::Documents { ids, write, .. } = &self.mode else { return true };
        write.actions().contains(&"update")
            && !matches!(ids, Ids::ObjectId | Ids::Uuid { .. } | Ids::KafkaMetaData)
    }

    /// The server's names for the permissions that the writes need.
    pub fn actions(&self) -> Vec<&'static str> {
        match &self.mode {
            Mode::Events { .. } => vec!["insert", "update", "remove"],
            Mode::Documents { write, delete, .. } => {
                let mut all = [write.actions(), delete.map_or(&[], Strategy::actions)].concat();
                all.dedup();
                all
            }
        }
    }

    /// The error is the reason for which the record is rejected.
    pub fn apply(&self, position: &Position<'_>, now: DateTime) -> Result<Outcome, String> {
        let is_event = matches!(self.mode, Mode::Events { .. });
        // In a change event, a default in place of null would differ from the source's row.
        let mut parts = match is_event {
            true => Parts::new(position.record, Nulls::Keep, Nulls::Keep)?,
            // Another key would not find the stored document.
            false => Parts::new(position.record, Nulls::Default, self.nulls)?,
        };
        if is_event && parts.value.is_none() {
            // A tombstone only follows the event of a delete.
            return Ok(Outcome::Write(Name::default(), Vec::new()));
        }
        let name = self.namespace.of(&position.record.topic, &mut parts)?;
        let statements = match &self.mode {
            Mode::Events { handler, removes_nulls } => {
                match handler.apply(parts, position, *removes_nulls)? {
                    Ok(all) if *removes_nulls => {
                        all.into_iter().filter_map(Statement::without_nulls).collect()
                    }
                    Ok(all) => all,
                    Err(kind) => return Ok(Outcome::Ignore(kind)),
                }
            }
            Mode::Documents { ids, chain, write, delete } => {
                let is_derived = chain.apply(&mut parts, ids, position)?;
                if let (Some(series), Some(value)) = (&self.time_series, &mut parts.value) {
                    series.convert_time(value, position.record.value.schema.as_ref());
                }
                let no_deletes = "the record has no value: set delete.on.null.values=true, or filter tombstones out, which loses the deletes";
                let strategy =
                    if parts.value.is_some() { *write } else { delete.ok_or(no_deletes)? };
                let mut statement = strategy.apply(parts, ids, position, now)?;
                if let Statement::Insert { is_unique, .. } = &mut statement {
                    *is_unique |= is_derived;
                }
                vec![statement]
            }
        };
        let encoded = statements.into_iter().map(Statement::encode).collect::<Result<_, _>>()?;
        Ok(Outcome::Write(name, encoded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::formats::{SchemaBuilder, Type, Value};
    use headwater_connector::{Data, Record};

    fn rules(more: &str) -> Rules {
        let line = format!("connection.uri=mongodb://127.0.0.1 database=d {more}");
        let pairs = line.split(' ').filter_map(|it| it.split_once('='));
        let given = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Rules::new(&Settings::parse(&TABLE, &given).unwrap()).unwrap()
    }

    #[test]
    fn nulls_and_times_keep_their_meaning() {
        let count = SchemaBuilder::new(Type::Int32).optional().default_value(3).build().unwrap();
        let at = SchemaBuilder::new(Type::Int64).name("io.debezium.time.MicroTimestamp");
        let schema = SchemaBuilder::new(Type::Struct).field("n", count);
        let schema = schema.field("at", at.build().unwrap()).build().unwrap();
        let value = Data::new(schema.clone(), Value::Struct(vec![Value::Null, 7_000_i64.into()]));
        let record = Record::new("t", Data::NULL, value);
        let series = "timeseries.timefield=at timeseries.timefield.auto.convert=true";
        for (more, count) in [("", None), ("replace.null.with.default=true", Some(3))] {
            let rules = rules(&format!("{series} {more}"));
            let mut document =
                Parts::new(&record, Nulls::Default, rules.nulls).unwrap().value.unwrap();
            rules.time_series.unwrap().convert_time(&mut document, Some(&schema));
            assert_eq!(document, mongodb::bson::doc! {"n": count, "at": DateTime::from_millis(7)});
        }
    }

    #[test]
    fn an_id_from_the_key_uses_the_key() {
        let class = "com.mongodb.kafka.connect.sink.processor.id.strategy.FullKeyStrategy";
        assert!(!rules("").uses_keys());
        assert!(rules(&format!("document.id.strategy={class}")).uses_keys());
    }
}
