//! The caller of one request, with the settings and the variables of the request.

use crate::access::Caller;
use crate::compatibility::current_value;
use crate::config::STREAMS;
use crate::limits::SETTING_NAME_CHARS_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use headwater_client::Security;
use headwater_sql_plan::Settings;
use headwater_sql_syntax::{SourceKind, Variables, nearest};
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;

pub(crate) const OFFSET_RESET: &str = "auto.offset.reset";

/// The settings of Kafka Streams that a query may have for itself, besides [`OFFSET_RESET`].
pub(crate) const OF_STREAMS: [&str; 5] = [
    "processing.guarantee",
    "commit.interval.ms",
    "max.task.idle.ms",
    "cache.max.bytes.buffering",
    "statestore.cache.max.bytes",
];

/// The settings that the planner, the functions and pull queries read. Any other name causes a warning.
pub(crate) const OF_SQL: [&str; 22] = [
    "ksql.fail.on.deserialization.error",
    "ksql.fail.on.production.error",
    "ksql.functions.collect_list.limit",
    "ksql.functions.collect_set.limit",
    "ksql.json.strict.booleans",
    "ksql.new.query.planner.enabled",
    "ksql.output.topic.name.prefix",
    "ksql.persistence.default.format.key",
    "ksql.persistence.default.format.value",
    "ksql.persistence.wrap.single.values",
    "ksql.pull.queries.enable",
    "ksql.query.overflow.wraps",
    "ksql.query.pull.enable.standby.reads",
    "ksql.query.pull.limit.clause.enabled",
    "ksql.query.pull.range.scan.enabled",
    "ksql.query.pull.stream.enabled",
    "ksql.query.pull.table.scan.enabled",
    "ksql.query.repartition.results",
    "ksql.query.repartition.sources",
    "ksql.query.standard.aggregates",
    "ksql.query.standard.nulls",
    "ksql.timestamp.throw.on.invalid",
];

/// No request may set these.
const OF_SERVER: [&str; 3] = ["bootstrap.servers", "ksql.service.id", "ksql.pull.queries.enable"];

/// The body of a request to `/ksql`, `/query` or `/query-stream`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Request {
    #[serde(alias = "ksql")]
    pub sql: String,
    #[serde(alias = "streamsProperties")]
    properties: Option<BTreeMap<String, Json>>,
    session_variables: Option<BTreeMap<String, Json>>,
    pub command_sequence_number: Option<i64>,
}

#[derive(Clone)]
pub(crate) struct Session {
    pub caller: Caller,
    pub settings: Settings,
    pub variables: Variables,
}

impl Session {
    pub fn new(shared: &Shared, caller: Caller) -> Self {
        let settings = shared.config.settings.clone();
        Self { caller, settings, variables: Variables::default() }
    }

    pub fn of(shared: &Shared, caller: Caller, request: &Request) -> Outcome<Self> {
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let mut session = Self::new(shared, caller);
        for (name, value) in request.properties.iter().flatten().filter(|it| !it.1.is_null()) {
            // Clients repeat their properties in each request, and a query's answer has no place for warnings.
            if let Some(warning) = session.set(shared, name, &text(value))?
                && shared.setting_warnings.admits()
            {
                tracing::warn!(warning, "the server ignores a property of a request");
            }
        }
        for (name, value) in request.session_variables.iter().flatten() {
            session.variables.define(name, &text(value));
        }
        Ok(session)
    }

    /// Gives a warning if the setting has no effect.
    pub fn set(&mut self, shared: &Shared, name: &str, value: &str) -> Outcome<Option<String>> {
        check_name(shared, name)?;
        let name = short(name);
        self.settings.set(name, current_value(name, value));
        check_reset(&self.settings)?;
        let known = || OF_STREAMS.into_iter().chain([OFFSET_RESET]).chain(OF_SQL);
        Ok(known().all(|it| it != name).then(|| {
            let meant = headwater_types::nearest(name, known());
            let hint = meant.map(|it| format!(" Did you mean {it}?")).unwrap_or_default();
            format!("The setting {name:.SETTING_NAME_CHARS_MAX$} has no effect in a request.{hint}")
        }))
    }

    /// Returns to the server's value.
    pub fn unset(&mut self, shared: &Shared, name: &str) {
        match shared.config.settings.get(short(name)) {
            Some(value) => self.settings.set(short(name), value),
            None => self.settings.unset(short(name)),
        }
    }
}

/// Refuses a setting that no request may change, and a misspelt setting of Kafka Streams.
pub(crate) fn check_name(shared: &Shared, name: &str) -> Outcome {
    let name = short(name);
    let is_fixed = shared.config.guards.fixed_settings.iter().any(|it| it == name);
    if is_fixed || Security::reads(name) || OF_SERVER.contains(&name) {
        return Err(Refusal::bad_statement(format_args!("only the server may set {name}")));
    }
    let known = OF_STREAMS.into_iter().chain([OFFSET_RESET]);
    if let Some(meant) = nearest(name, known).filter(|meant| is_slip(name, meant)) {
        let message = format!("there is no setting {name}. Did you mean {meant}?");
        return Err(Refusal::bad_statement(message));
    }
    Ok(())
}

/// Other settings of Kafka are near to ours too, but they differ in a whole word.
fn is_slip(name: &str, meant: &str) -> bool {
    let differing = name.split('.').zip(meant.split('.')).filter(|(one, other)| one != other);
    name != meant && differing.into_iter().all(|(one, other)| nearest(one, [other]).is_some())
}

/// The name of a setting without the prefixes that mean nothing.
pub(crate) fn short(name: &str) -> &str {
    let name = name.trim();
    let name = name.strip_prefix(STREAMS).unwrap_or(name);
    name.strip_prefix("consumer.").unwrap_or(name)
}

pub(crate) fn check_reset(settings: &Settings) -> Outcome {
    let is_known = |it: &str| ["earliest", "latest"].contains(&&*it.to_ascii_lowercase());
    match settings.get(OFFSET_RESET).is_none_or(is_known) {
        true => Ok(()),
        false => Err(Refusal::bad_statement("auto.offset.reset must be earliest or latest")),
    }
}

/// Whether a new query leaves out the records that a source has already. By default it reads all of a table.
pub(crate) fn starts_at_end(settings: &Settings, kind: SourceKind) -> bool {
    let is_latest = |reset: &str| reset.eq_ignore_ascii_case("latest");
    settings.get(OFFSET_RESET).map_or(kind == SourceKind::Stream, is_latest)
}
