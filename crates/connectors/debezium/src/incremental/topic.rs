//! Debezium's Kafka channel for signals: its settings, and the form of its records.

use headwater_connector::{Finding, Json, Properties, Setting, Settings, SignalTopic, Syntax};

/// The offset's field for the position in the topic. Debezium ignores it.
pub(super) const POSITION: &str = "signal_headwater";

pub(super) const CHANNELS: Setting = Setting::list(
    "signal.enabled.channels",
    "The origins of signals: `source` (signal.data.collection) and `kafka` (signal.kafka.topic).",
)
.or("source");
pub(super) const TOPIC: Setting = Setting::text(
    "signal.kafka.topic",
    "The topic for signals. Their key is topic.prefix. The default is that prefix with `-signal`.",
)
.of(Syntax::Topic);
pub(super) const SERVERS: Setting = Setting::text(
    "signal.kafka.bootstrap.servers",
    "The brokers of that topic. The default is the worker's.",
);
pub(super) const GROUP: Setting = Setting::text(
    "signal.kafka.groupId",
    "The first start reads that topic from the offsets of this group. Later starts use the connector's offset.",
)
.or("kafka-signal");
pub(super) const CONSUMER: Setting =
    Setting::text("signal.consumer.*", "A setting of the consumer of that topic.");

/// Rejects a channel that the connector would not listen to.
pub(crate) fn check_channels(settings: &Settings) -> Result<(), Finding> {
    match settings.list(CHANNELS).into_iter().find(|it| !["source", "kafka"].contains(it)) {
        Some(other) => Err(Finding::new(
            CHANNELS.name,
            format!("the channel '{other}' is not supported; use source or kafka"),
        )),
        None => Ok(()),
    }
}

pub(super) fn is_enabled(settings: &Settings, channel: &str) -> bool {
    settings.list(CHANNELS).contains(&channel)
}

/// The topic, and the key of this connector's signals. It has no `Debug`, because it may hold secrets.
#[derive(Clone)]
pub(super) struct Channel {
    pub topic: SignalTopic,
    pub key: String,
}

impl Channel {
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        let key = settings.text(crate::settings::PREFIX).to_owned();
        let name = settings.get(TOPIC).map_or_else(|| format!("{key}-signal"), str::to_owned);
        let servers = settings.get(SERVERS).map(|it| ("bootstrap.servers", it));
        let all = servers.into_iter().chain([("group.id", settings.text(GROUP))]);
        let all = all.chain(settings.each(CONSUMER));
        let consumer: Properties = all.map(|(name, it)| (name.to_owned(), it.to_owned())).collect();
        is_enabled(settings, "kafka").then(|| Self { topic: SignalTopic::new(name, consumer), key })
    }
}

/// The id, the type and the data of a record's value.
pub(super) fn parts(value: &[u8]) -> Result<[String; 3], String> {
    let signal: Json =
        serde_json::from_slice(value).map_err(|error| format!("it is not JSON: {error}"))?;
    if !signal.get("type").is_some_and(Json::is_string) {
        return Err("it is not a JSON object with a type".to_owned());
    }
    Ok(["id", "type", "data"].map(|name| match signal.get(name) {
        None | Some(Json::Null) => String::new(),
        Some(Json::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }))
}
