//! A record without the secrets that services keep in their topics. Pages, filters and downloads get no other kind.
//!
//! Connect's records are known by their form, so neither the name of their topic nor a copy in another one matters.

use headwater_protocol::records::RecordHeader;
use headwater_settings::{HIDDEN, is_secret, is_surely_plain};
use serde_json::Value;

/// The beginnings of the keys of Connect's records that may hold a secret.
const CONNECT_KEYS: [&str; 5] =
    ["connector-", "task-", "session-key", "status-connector-", "status-task-"];

pub(super) struct Record {
    read: headwater_consumer::Record,
    /// The value to show, if the one that was read has secrets.
    masked: Option<String>,
}

impl Record {
    pub fn new(read: headwater_consumer::Record) -> Record {
        let key = read.key().unwrap_or_default();
        Record { masked: read.value().and_then(|value| masked(read.topic(), key, value)), read }
    }

    pub fn topic(&self) -> &str {
        self.read.topic()
    }

    pub fn partition(&self) -> i32 {
        self.read.partition()
    }

    pub fn offset(&self) -> i64 {
        self.read.offset()
    }

    pub fn timestamp(&self) -> i64 {
        self.read.timestamp()
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.read.key()
    }

    pub fn value(&self) -> Option<&[u8]> {
        self.masked.as_ref().map(String::as_bytes).or_else(|| self.read.value())
    }

    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        self.read.headers()
    }

    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.read.header(name)
    }

    /// The text of the last header with this name.
    pub fn last_text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers().filter(|it| it.key == name.as_bytes()).last()?.value?).ok()
    }

    /// Whether [`Record::value`] differs from the stored bytes.
    pub fn has_secrets(&self) -> bool {
        self.masked.is_some()
    }
}

/// The value with its secrets masked. Gives `None` if it has none.
pub(in crate::api) fn masked(topic: &str, key: &[u8], value: &[u8]) -> Option<String> {
    let is_of_connect = CONNECT_KEYS.iter().any(|start| key.starts_with(start.as_bytes()));
    if !is_of_connect && !is_command_topic(topic) {
        return None;
    }
    let read: Value = serde_json::from_slice(value).ok()?;
    let has = |pointer| read.pointer(pointer).is_some();
    let mut shown = read.clone();
    let mut hide = |object: &str, hides: &dyn Fn(&str, &str) -> bool| {
        let members = shown.pointer_mut(object).and_then(Value::as_object_mut);
        for (name, value) in members.into_iter().flatten().filter(|it| !it.1.is_null()) {
            if hides(name, value.as_str().unwrap_or(HIDDEN)) {
                *value = HIDDEN.into();
            }
        }
    };
    if !is_of_connect {
        for settings in ["/streamsProperties", "/originalProperties"] {
            hide(settings, &|name, value| is_secret(name) || value.contains('@'));
        }
    } else if has("/properties/connector.class") || has("/properties/task.class") {
        // Only a plugin knows which of its settings are secrets, and the record may outlast the plugin.
        hide("/properties", &|name, value| !is_surely_plain(name, value));
    } else if key == b"session-key" && has("/algorithm") {
        hide("", &|name, _| name == "key");
    } else if key.starts_with(b"status-") && has("/worker_id") && has("/generation") {
        // An error may quote a secret. The connector's page shows the error without it.
        hide("", &|name, _| name == "trace");
        hide("/details", &|name, _| name == "last_error");
    }
    (shown != read).then(|| shown.to_string())
}

/// ksqlDB stores each statement there with all its settings. Headwater's catalogue stores no secret one.
pub(in crate::api) fn is_command_topic(topic: &str) -> bool {
    topic.starts_with("_confluent-ksql-") && topic.ends_with("_command_topic")
}
